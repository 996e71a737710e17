// Records what the VM's guests have written and which writes were acknowledged. Any replica that
// the VM starts from is checked against this record.
#pragma once

#include <cstdint>
#include <vector>

#include "tests/sim/disks/replica_file.hpp"

namespace blixard::sim::disks {

using us = std::uint64_t;  // virtual microseconds

class memory {
 public:
  /// `lag` is how far replicas may lag behind the one that the guest runs on.
  memory(std::size_t cells, us lag) : cells_(cells), lag_(lag) {}

  /// Records the start of a write of `count` cells. Returns the write's number.
  record begins(std::size_t first, std::size_t count);
  /// Records that the relay has received a write, or a flush if `number` is 0.
  void given(record number);
  /// Records that a write, which began at `since`, was acknowledged to the guest.
  void done(std::size_t first, std::size_t count, record number, us since, us now);
  /// Returns the last acknowledged write of each cell. A flush that begins now makes these durable.
  [[nodiscard]] std::vector<record> all_done() const;
  void synced(const std::vector<record>& what, us now);

  /// Throws `failure` if a VM that starts from this file would miss an acknowledged write or find a
  /// write that should not be there. `power_lost` is when the file's host last lost power, and with
  /// it possibly unsynced writes.
  void check(const replica_file& file, us power_lost, node_id on) const;
  /// Checks a lagging replica. Can be called at any time.
  void check_late(const replica_file& file) const;
  /// Records that a repair has changed a cell. Throws `failure` if it has lost a write.
  void repaired(std::size_t cell, record value);
  /// Records that the disks were closed cleanly, so that all replicas have every write.
  void closed() noexcept { closed_ = true; }
  /// Records that the same guest has reopened the disks.
  void reopened() noexcept { closed_ = false; }
  /// Records that a guest starts from this file. Writes that the file lacks are forgotten.
  void restart(const replica_file& file, us now, node_id on);
  [[nodiscard]] node_id ran_on() const noexcept { return ran_on_; }
  [[nodiscard]] record last() const noexcept { return last_; }

 private:
  struct synced_write {
    record number;
    us at;
  };
  struct cell {
    record synced = 0;
    record done = 0;
    us done_since = 0;
    // Unlike the above, these ignore the unacknowledged writes that a guest finds at its start.
    record acknowledged = 0;
    record acknowledged_and_synced = 0;
    std::vector<record> possible{0};  // the writes that the cell may hold
    // Used only with a lag:
    std::vector<record> written;  // writes of the current or last guest
    std::vector<synced_write> was_synced;
  };
  [[nodiscard]] std::uint64_t epoch_of(record r) const;
  std::vector<cell> cells_;
  record last_ = 0;
  us lag_;
  node_id ran_on_;
  bool closed_ = false;
  us last_acknowledged_ = 0;
  record first_ = 1;                   // the first write of the current or last guest
  std::uint64_t flushes_ = 0;          // flushes that the relay has received
  std::vector<std::uint64_t> epochs_;  // by write: the number of flushes before it
};

}  // namespace blixard::sim::disks

// What the guests of a VM have written and were told: what has to be there wherever it starts.
#pragma once

#include <cstdint>
#include <vector>

#include "tests/sim/disks/replica_file.hpp"

namespace blixard::sim::disks {

using us = std::uint64_t;  // virtual microseconds

class memory {
 public:
  /// `lag`: how far copies may be behind, but for the one that the guest runs on.
  memory(std::size_t cells, us lag) : cells_(cells), lag_(lag) {}

  /// A write of `count` cells begins. Returns its number.
  record begins(std::size_t first, std::size_t count);
  /// The relay hears of a write, or of a flush (0).
  void given(record number);
  /// The guest was told that it is done; it began at `since`.
  void done(std::size_t first, std::size_t count, record number, us since, us now);
  /// All that is done: what a sync that begins now makes durable.
  [[nodiscard]] std::vector<record> all_done() const;
  void synced(const std::vector<record>& what, us now);

  /// Fails if a VM that starts from this file would miss what a guest was told, or find what is
  /// none of its own. `power_lost`: when its host last was without, and may have lost what was not
  /// synced.
  void check(const replica_file& file, us power_lost, node_id on) const;
  /// Of a copy that may be behind, at any time.
  void check_late(const replica_file& file) const;
  /// The guest has ended in order, and all copies have everything.
  void closed() noexcept { closed_ = true; }
  /// It had only been closed for a moment.
  void goes_on() noexcept { closed_ = false; }
  /// A guest begins with this file: what else there was is gone.
  void restart(const replica_file& file, us now, node_id on);
  [[nodiscard]] node_id ran_on() const noexcept { return ran_on_; }
  [[nodiscard]] record last() const noexcept { return last_; }

 private:
  struct told {
    record number;
    us at;
  };
  struct cell {
    record synced = 0;
    record done = 0;
    us done_since = 0;
    std::vector<record> possible{0};  // what it may hold
    // With a lag
    std::vector<record> written;  // by the guest that runs now, or ran last
    std::vector<told> was_synced;
  };
  [[nodiscard]] std::uint64_t epoch_of(record r) const;
  std::vector<cell> cells_;
  record last_ = 0;
  us lag_;
  node_id ran_on_;
  bool closed_ = false;
  us last_told_ = 0;
  record first_ = 1;                   // of the guest that runs now, or ran last
  std::uint64_t flushes_ = 0;          // that the relay has heard of
  std::vector<std::uint64_t> epochs_;  // by record: the flushes before it
};

}  // namespace blixard::sim::disks

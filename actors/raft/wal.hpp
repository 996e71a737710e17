// The WAL actor: consensus::disk_writer on a loop of its own, whose thread may block in the disk.
// One sync is in flight; what arrives meanwhile forms the next batch (group commit), because the
// sync message to itself queues behind it. On a loop, since a lone put took 7 % longer with a
// detached actor.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "actors/hosted.hpp"
#include "actors/links.hpp"
#include "metrics/registry.hpp"
#include "runtime/consensus/member/disk_writer.hpp"
#include "runtime/consensus/storage/sync_waits.hpp"

namespace blixard::actors {

/// Ends the process: exit code and why. Any thread; does not return to a node that goes on.
using fatal_fn = std::function<void(int code, const std::string& why)>;

class wal final : public hosted<wal_actor::base>, private consensus::disk_writer::listener {
 public:
  wal(caf::actor_config& config, host* where, const links& to, shared_info& info,
      std::unique_ptr<storage::store> disk, fatal_fn fatal);

  behavior_type make_behavior() override;
  void on_exit() override;

 private:
  void collect(persist_request& request);
  void write_and_sync();
  void keep(const keep_chunk& c);
  void count_waits(const std::vector<persist_request>& what, std::uint64_t now);
  void account(std::uint64_t sync_ns, std::size_t entries);

  // consensus::disk_writer::listener
  void written(const std::vector<persist_request>& what, persist_seq last, bool synced) override;
  void space_is(const disk_space& now, const std::string& updates) override;
  void file(snapshot_filing&& filing) override;
  void stored(snapshot&& s) override;
  void not_stored(log_index index, const storage::storage_error& why) override;
  void failed(const storage::storage_error& why) override;

  const links& to_;
  consensus::disk_writer disk_;
  fatal_fn fatal_;
  caf::actor filer_;              // writes the file of the snapshot that comes next
  bool sync_queued_ = false;      // a message to itself, or the pause of a refused write
  bool late_queued_ = false;      // one that comes later, for housekeeping
  std::uint64_t started_ns_ = 0;  // the write that is under way
  std::uint64_t written_bytes_ = 0;
  std::uint64_t written_entries_ = 0;
  metrics::histogram sync_duration_;
  metrics::histogram sync_entries_;
  metrics::counter syncs_;
  metrics::counter records_;
  metrics::counter bytes_;
  metrics::gauge segments_;
  storage::sync_waits waits_;
  std::atomic<std::uint64_t> waited_{0};  // sync_waits::one; writer: this actor; relaxed: a metric
  metrics::registry::binding waited_binding_;
};

}  // namespace blixard::actors

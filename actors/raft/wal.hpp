// The WAL (write-ahead log) actor runs consensus::disk_writer on a dedicated loop, whose thread may
// block on disk I/O.
//
// One sync runs at a time. Requests that arrive meanwhile form the next batch (group commit),
// because the actor's own sync message is queued behind them. The actor is hosted on a loop because
// a single put took 7 % longer with a detached CAF actor.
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

/// Exits the process with the given code and reason. May be called from any thread.
using fatal_fn = std::function<void(int code, const std::string& why)>;

class wal final : public hosted<wal_actor::base>, private consensus::disk_writer::listener {
 public:
  wal(caf::actor_config& config, host* where, const links& to, shared_info& info,
      std::unique_ptr<storage::store> disk, fatal_fn fatal);

  behavior_type make_behavior() override;
  void on_exit() override;

 private:
  void enqueue_write(persist_request& request);
  void write_and_sync();
  void probe_if_idle();
  void keep(const incoming_chunk& c);
  /// Sends it no job, if it still waits for one: on a full disk, this actor writes the file itself.
  void dismiss_file_writer();
  void count_waits(const std::vector<persist_request>& what, std::uint64_t now);
  void update_metrics(std::uint64_t sync_ns, std::size_t entries);

  // consensus::disk_writer::listener
  void written(const std::vector<persist_request>& what, persist_seq last, bool synced) override;
  void space_changed(const disk_space& now, const std::string& updates) override;
  void file(snapshot_write_job&& write_job) override;
  void stored(snapshot&& s) override;
  void on_snapshot_not_stored(log_index index, const storage::storage_error& why) override;
  void failed(const storage::storage_error& why) override;

  const links& to_;
  const status_page& page_;
  consensus::disk_writer disk_;
  fatal_fn fatal_;
  caf::actor file_writer_;    // the actor that writes the next snapshot file
  bool sync_queued_ = false;  // a sync_atom is pending, possibly delayed after a rejected write
  bool housekeeping_queued_ = false;  // a delayed sync_atom for housekeeping is pending
  std::uint64_t started_ns_ = 0;      // start of the current write
  std::uint64_t synced_ns_ = 0;       // end of the last sync or probe
  std::uint64_t written_bytes_ = 0;
  std::uint64_t written_entries_ = 0;
  metrics::histogram sync_duration_;
  metrics::histogram sync_entries_;
  metrics::counter syncs_;
  metrics::counter records_;
  metrics::counter bytes_;
  metrics::gauge segments_;
  storage::sync_waits waits_;
  /// Total sync waits, in units of sync_waits::one. Writer: this actor (relaxed, since it is only a
  /// metric).
  std::atomic<std::uint64_t> total_waits_{0};
  metrics::registry::binding waited_binding_;
};

}  // namespace blixard::actors

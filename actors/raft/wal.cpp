#include "actors/raft/wal.hpp"

#include <spdlog/spdlog.h>
#include <caf/send.hpp>

#include <algorithm>
#include <chrono>

#include "actors/watchdog.hpp"
#include "runtime/consensus/member/drive_meter.hpp"
#include "runtime/net/io/loop.hpp"

namespace blixard::actors {

using metrics::metric;

wal::wal(caf::actor_config& config, host* where, const links& to, shared_info& info,
         std::unique_ptr<storage::store> disk, fatal_fn fatal)
    : hosted(config, where),
      to_(to),
      page_(*info.flags),
      disk_(*this, std::move(disk), {}),
      fatal_(std::move(fatal)),
      sync_duration_(info.registry->histogram<metric::wal_fsync_duration>()),
      sync_entries_(info.registry->histogram<metric::wal_sync_entries>()),
      syncs_(info.registry->counter<metric::wal_syncs>()),
      records_(info.registry->counter<metric::wal_records>()),
      bytes_(info.registry->counter<metric::wal_bytes>()),
      segments_(info.registry->gauge<metric::wal_segments>()),
      waited_binding_(info.registry->bind<metric::wal_sync_waits>([this] {
        return static_cast<double>(total_waits_.load(std::memory_order_relaxed)) /
               static_cast<double>(storage::sync_waits::one);
      })) {
  set_exception_handler(must_not_throw("wal"));
}

wal::behavior_type wal::make_behavior() {
  return {
      [this](persist_request& request) { enqueue_write(request); },
      [this](sync_atom) { write_and_sync(); },
      [this](store_snapshot& request) {
        dismiss_file_writer();
        file_writer_ = std::move(request.file_writer);
        disk_.store(std::move(request.snap));
      },
      [this](const snapshot_file_written& f) { disk_.place(*f.write_job); },
      [this](const incoming_chunk& c) { keep(c); },
      [this](const compact_request& request) { disk_.compact(request.through); },
      [this](tick_atom) { probe_if_idle(); },
      [this](repaired_atom) { disk_.clear_damage_record(); },
  };
}

void wal::on_exit() {
  disk_.close();
  file_writer_ = nullptr;
}

void wal::enqueue_write(persist_request& request) {
  disk_.add(std::move(request));
  if (!std::exchange(sync_queued_, true)) send(this, sync_atom::value);
}

void wal::write_and_sync() {
  sync_queued_ = false;
  if (disk_.idle()) housekeeping_queued_ = false;
  started_ns_ = net::monotonic_ns();
  if (disk_.begin(started_ns_)) disk_.finish(started_ns_);
  const std::chrono::nanoseconds pause(disk_.pause_ns());
  if (pause.count() == 0) return;
  if (!std::exchange(disk_.refused() ? sync_queued_ : housekeeping_queued_, true))
    delayed_send(this, pause, sync_atom::value);
}

void wal::probe_if_idle() {
  const auto now = net::monotonic_ns();
  const bool is_sync_due = sync_queued_ && !disk_.refused();
  if (is_sync_due || now - synced_ns_ < consensus::drive_meter::probe_after_ns) return;
  page_.probe_drive();
  synced_ns_ = net::monotonic_ns();
  send(to_.raft, drive_probed{synced_ns_ - now});
}

void wal::keep(const incoming_chunk& c) {
  if (const auto kept = disk_.keep(c); !kept)
    spdlog::warn("cannot store a snapshot chunk: {}", kept.error().message);
}

// ---------------------------------------------------------------- results from the disk writer

void wal::written(const std::vector<persist_request>& what, persist_seq last, bool synced) {
  const auto now = net::monotonic_ns();
  if (synced) count_waits(what, now);
  const auto took = now - started_ns_;
  send<caf::message_priority::high>(to_.raft, persisted{last, synced ? took : 0});
  if (!synced) return;
  synced_ns_ = now;
  disk_.set_sync_time(took);
  std::size_t entries = 0;
  for (const auto& w : what) entries += w.entries.size();
  update_metrics(took, entries);
}

void wal::space_changed(const disk_space& now, const std::string& updates) {
  if (!updates.empty()) spdlog::log(now.full ? spdlog::level::err : spdlog::level::info, updates);
  send<caf::message_priority::high>(to_.raft, disk_space{now});
}

void wal::file(snapshot_write_job&& write_job) {
  caf::anon_send(std::exchange(file_writer_, nullptr),
                 write_snapshot_file{std::make_shared<snapshot_write_job>(std::move(write_job))});
}

void wal::dismiss_file_writer() {
  if (file_writer_) caf::anon_send(std::exchange(file_writer_, nullptr), write_snapshot_file{});
}

void wal::stored(snapshot&& s) {
  dismiss_file_writer();
  send(to_.raft, snapshot_stored{std::move(s)});
}

void wal::on_snapshot_not_stored(log_index index, const storage::storage_error& why) {
  dismiss_file_writer();
  spdlog::warn("snapshot at {} not stored: {}", index.value(), why.message);
  send(to_.raft, snapshot_stored{});
}

void wal::failed(const storage::storage_error& why) {
  fatal_(storage::exit_code(why.code), why.message);
}

void wal::count_waits(const std::vector<persist_request>& what, std::uint64_t now) {
  std::uint64_t sum = 0;
  for (const auto& w : what)
    sum += w.entries.size() * (w.asked_ns == 0 ? storage::sync_waits::one : waits_.of(w.asked_ns));
  total_waits_.fetch_add(sum, std::memory_order_relaxed);
  waits_.synced(started_ns_, now);
}

void wal::update_metrics(std::uint64_t sync_ns, std::size_t entries) {
  const auto& s = disk_.disk().stats();
  sync_duration_.observe(sync_ns);
  sync_entries_.observe(entries);
  syncs_.add();
  records_.add(s.entries - written_entries_);
  bytes_.add(s.bytes - written_bytes_);
  written_entries_ = s.entries;
  written_bytes_ = s.bytes;
  segments_.set(s.segments);
}

}  // namespace blixard::actors

#include "runtime/disks/io/relay_shell.hpp"

#include <fcntl.h>
#include <sys/file.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <utility>

#include "messages/check.hpp"
#include "messages/uuid.hpp"
#include "runtime/base/os/clocks.hpp"
#include "runtime/base/os/entropy.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/disks/files/stamp.hpp"
#include "runtime/net/tls/tls_credentials.hpp"

namespace blixard::disks {
namespace {

using mode = replication::replica_status::mode;

/// The buffers are allocated on demand, and the pools keep enough for the requests that QEMU can
/// have in flight. Each has room for its alignment; a large read buffer holds a huge page.
constexpr routing::buffer_classes write_classes{
    {{2 * page_bytes, 0, 64},
     {64 * limits::KiB + page_bytes, 0, 32},
     {nbd_server::request_max_bytes + page_bytes, 0, 16}}};
constexpr routing::buffer_classes read_classes{
    {{2 * page_bytes, 0, 64}, {128 * limits::KiB + page_bytes, 0, 32}, {4 * limits::MiB, 0, 16}}};

constexpr std::size_t notes_max = 100;  // log lines not yet taken; more are dropped

bool same_statuses(const std::vector<replication::replica_status>& a,
                   const std::vector<replication::replica_status>& b) {
  const auto all = [](const replication::replica_status& s) {
    return std::tie(s.node, s.status, s.connected, s.percent, s.why);
  };
  return std::ranges::equal(a, b, {}, all, all);
}

/// Sets or clears the lock by which QEMU's tools see that they may not write to an image.
void lock_image(int fd, short type) {
  constexpr off_t forbids_writes = 201;  // the byte that QEMU's file driver locks for this purpose
  struct flock range {};
  range.l_type = type;
  range.l_start = forbids_writes;
  range.l_len = 1;
  (void)::fcntl(fd, F_OFD_SETLK, &range);
}

}  // namespace

// ---------------------------------------------------------------- construction

relay_shell::relay_shell(relay_thread::settings s, int wake, const std::atomic<bool>& is_frozen)
    : wake_(wake),
      is_fenced_(is_frozen),
      lag_ms_(s.lag_ms),
      checkpoint_every_ms_(s.checkpoint_every_ms),
      write_buffers_(write_classes),
      read_buffers_(read_classes),
      io_(first_touch_tag + disks_max, wake) {
  writer_.self = s.self;
  writer_.cluster = s.cluster;
  writer_.owner = std::move(s.owner);
}

tl::expected<std::unique_ptr<relay_shell>, error> relay_shell::open(
    relay_thread::settings s, int wake, const std::atomic<bool>& is_frozen) {
  CHECK(!s.disks.empty());
  CHECK_LE(s.disks.size(), disks_max);
  auto disks = std::move(s.disks);
  const auto tls = s.tls;
  const bool closed = s.closed;
  std::unique_ptr<relay_shell> made{new relay_shell(std::move(s), wake, is_frozen)};
  if (tls.configured()) {
    auto loaded = net::tls_credentials::load(tls, made->writer_.self);
    if (!loaded) return tl::unexpected(loaded.error());
    made->writer_.tls = std::move(*loaded);
    made->scratch_.make();
  }
  if (auto ok = made->open_files(disks); !ok) return tl::unexpected(ok.error());
  if (!closed) made->allow_writes();
  if (auto ok = made->make_relay(); !ok) return tl::unexpected(ok.error());
  made->closing_ = closed;
  if (closed) made->relay_->quiesce(made->now());
  return made;
}

/// Opens all disks or none. If one fails, the previous disks stay open.
tl::expected<void, error> relay_shell::open_files(std::vector<relay_thread::disk>& disks) {
  layout where;
  std::vector<writer_info::disk> info;
  std::vector<local_disk> files;
  for (const auto& disk : disks) {
    const auto path = disk.directory + "/data";
    auto data = open_direct(path);
    if (!data) return tl::unexpected(data.error());
    const auto id = uuid_of(disk.directory.substr(disk.directory.rfind('/') + 1));
    if (id.empty() || data->bytes == 0)
      return tl::unexpected(make_error(errc::invalid_argument, path + " is not a disk"));
    where.add(data->bytes);
    info.push_back({id, data->bytes, disk.unstamped});
    files.push_back({disk.directory, std::move(*data), mark_of_checksums(disk.directory)});
  }
  std::vector<server> servers;
  for (std::size_t i = 0; i < disks.size(); ++i) {
    const auto index = static_cast<std::uint8_t>(i);
    for (auto& known : servers_)
      if (files_[known.disk].directory == disks[i].directory)
        servers.push_back({index, std::move(known.nbd)});
    if (!disks[i].qemu) continue;
    const auto& data = files[i].data;
    servers.push_back({index, std::make_unique<nbd_server>(std::move(disks[i].qemu), data.bytes,
                                                           data.alignment, write_buffers_)});
  }
  layout_ = std::move(where);
  writer_.disks = std::move(info);
  files_ = std::move(files);
  servers_ = std::move(servers);
  return {};
}

/// Writes in an io_uring can outlive a killed process. They keep the data file open, so its lock
/// holds off the next writer until they have finished (lock_replica()).
void relay_shell::allow_writes() {
  for (auto& file : files_) {
    (void)::flock(file.data.fd.get(), LOCK_SH);
    lock_image(file.data.fd.get(), F_RDLCK);
    file.changes = std::make_shared<change_file>(file.directory, file.data.bytes);
  }
}

/// Ends the use of the files that need the replicas' locks. Returns false while one is in use.
bool relay_shell::close_files() {
  const auto is_writing = [](const op& o) { return o.now == op::step::write; };
  const auto is_saving = [](const local_disk& f) {
    return f.is_saving_intents || f.is_saving_changes || f.is_touching;
  };
  if (std::ranges::any_of(ops_, is_writing) || std::ranges::any_of(files_, is_saving)) return false;
  for (auto& file : files_) {
    if (!file.changes) continue;
    std::exchange(file.changes, nullptr)->close();
    lock_image(file.data.fd.get(), F_UNLCK);
    (void)::flock(file.data.fd.get(), LOCK_UN);
  }
  return true;
}

/// After an error there is a relay too, which must stay closed.
tl::expected<void, error> relay_shell::make_relay() {
  const auto count = static_cast<std::uint32_t>(ops_per_disk * files_.size());
  ops_.assign(count, {});
  has_common_mark_ = false;
  checkpoint_ms_ = UINT64_MAX;
  free_ops_.clear();
  for (std::uint32_t i = count; i > 0; --i) free_ops_.push_back(i - 1);
  std::vector<std::string> directories;
  for (std::size_t i = 0; i < files_.size(); ++i)
    if (!writer_.disks[i].unstamped) directories.push_back(files_[i].directory);
  const auto own = read_stamps(directories);
  relay_ = std::make_unique<replication::relay>(
      replication::relay::settings{.self = writer_.self,
                                   .ranges = layout_.ranges(),
                                   .ops_max = count,
                                   .own = own.value_or(replication::stamp{}),
                                   .opener = random_bits(),
                                   .lag_ms = lag_ms_,
                                   .disks = static_cast<std::uint32_t>(files_.size()),
                                   .disk_starts = layout_.starts()});
  helper_ = std::make_unique<local_jobs>(files_, layout_, [this](local_result r) {
    {
      const std::scoped_lock lock{mutex_};
      results_.push_back(std::move(r));
    }
    const std::uint64_t one = 1;
    [[maybe_unused]] const auto n = ::write(wake_, &one, sizeof one);
  });
  return own.map([](const auto&) {});
}

/// Replaces the relay. The previous one must have finished, so that no guest request is in flight
/// and no replica is being written to.
void relay_shell::reopen(std::vector<relay_thread::disk>& disks) {
  CHECK(!disks.empty());
  CHECK_LE(disks.size(), disks_max);
  if (qemu_ended_ || !relay_->is_finished()) return;
  if (!drive_error_.empty()) return on_drive_error(make_error(errc::internal, drive_error_), true);
  helper_.reset();
  results_.clear();
  jobs_.clear();
  for (auto& w : connections_) w->to.close();
  for (auto& w : connections_) close(*w);
  connections_.clear();
  cancelled_repair_ = 0;
  while (io_.in_flight() > 0) {  // QEMU may read from a closed disk
    (void)io_.flush();
    pollfd ring{io_.fd(), POLLIN, 0};
    (void)::poll(&ring, 1, 1);
    process_file_results();
  }
  (void)close_files();
  auto opened = open_files(disks);
  if (auto made = make_relay(); opened) opened = std::move(made);
  if (opened) allow_writes();
  if (!opened) {  // stay closed, so that the guard can retry
    note(opened.error().message);
    return relay_->quiesce(now_ms_);
  }
  closing_ = false;
  updates_.should = relay_thread::guest::waits;
  may_have_updates_ = changed_ = true;
}

// ---------------------------------------------------------------- event loop

/// The relay's clock, which excludes the time spent frozen.
std::uint64_t relay_shell::now() const noexcept { return monotonic_ms() - frozen_total_ms_; }

int relay_shell::wait_ms() const {
  if (is_io_stuck_) return 1;
  auto until = std::min({relay_->wake_ms(), checkpoint_ms_, watch_ms_, release_ms_});
  for (const auto& w : connections_)
    if (w->to.now() != link::state::closed && w->to.now() != link::state::ready)
      until = std::min(until, w->last_activity_ms + replication::silence_ms);
  if (reads_ > 0) until = std::min(until, now_ms_ + replication::silence_ms / 4);
  if (until == UINT64_MAX) return -1;
  const auto at = now();
  return until <= at ? 0 : static_cast<int>(std::min<std::uint64_t>(until - at, 60'000));
}

void relay_shell::wait() {
  polled_.clear();
  polled_.push_back({wake_, POLLIN, 0});
  if (!is_frozen()) {
    drop_replaced_servers();
    polled_.push_back({io_.fd(), POLLIN, 0});
    for (const auto& s : servers_) polled_.push_back({s.nbd->fd(), s.nbd->events(), 0});
    for (const auto& w : connections_) polled_.push_back({w->to.fd(), w->to.events(), 0});
  }
  (void)::poll(polled_.data(), polled_.size(), is_frozen() ? -1 : wait_ms());
  if (polled_[0].revents == 0) return;
  std::uint64_t count = 0;
  [[maybe_unused]] const auto n = ::read(wake_, &count, sizeof count);
}

void relay_shell::turn(commands& o) {
  now_ms_ = now();
  if (auto disks = std::exchange(o.reopen, std::nullopt); disks && closing_) {
    reopen(*disks);
    apply_commands(o);  // pending decisions are for the new relay
    run_actions();
    is_io_stuck_ = !io_.flush();
    return refresh_updates();  // polled_ refers to the old sockets
  }
  apply_commands(o);
  if (polled_[0].revents != 0) process_helper_results();
  read_qemu();
  (void)io_.flush();
  process_file_results();
  poll_connections();
  run_actions();
  // Run timers last, so that a reply that has already arrived is not taken for a timeout.
  if (now_ms_ >= watch_ms_) watch_drives();
  if (now_ms_ >= relay_->wake_ms()) {
    for (const auto& j : jobs_)  // the replica is not to blame for a slow local drive
      if (j.left == 0 && !j.is_local_done && j.what != action::kind::verify &&
          j.what != action::kind::look_up)
        relay_->keepalive(j.replica, now_ms_);
    relay_->tick(now_ms_);
    may_have_updates_ = true;
  }
  run_actions();
  if (qemu_ended_ && !exit_reported_) report_qemu_exit();
  share_kept_marks();
  if (const auto wanted = std::exchange(o.keep, std::nullopt)) keep_mark(*wanted);
  if (now_ms_ >= checkpoint_ms_) checkpoint();
  report_mark();
  flush_connections();
  is_io_stuck_ = !io_.flush();
  if (io_.in_flight() > 0 || !jobs_.empty()) watch_drives_soon();
  for (const auto& s : servers_) s.nbd->flush();
  if (now_ms_ >= release_ms_) release_buffers();
  if (std::exchange(may_have_updates_, false) || closing_ || exit_reported_) refresh_updates();
}

void relay_shell::freeze(bool frozen) {
  if (frozen == is_frozen()) return;
  if (frozen) {
    frozen_ms_ = monotonic_ms();
    for (auto& w : connections_) {
      w->was_reset = w->to.now() != link::state::closed;
      w->to.reset();
    }
    return;
  }
  frozen_total_ms_ += monotonic_ms() - std::exchange(frozen_ms_, 0);
  now_ms_ = now();
  for (auto& w : connections_)
    if (std::exchange(w->was_reset, false))
      on_connection_lost(*w,
                         make_error(errc::unavailable, "this node was cut off from the cluster"));
  const std::uint64_t one = 1;  // wake up to process what arrived during the freeze
  [[maybe_unused]] const auto n = ::write(wake_, &one, sizeof one);
}

void relay_shell::apply_commands(commands& o) {
  may_have_updates_ = may_have_updates_ || o.decided || o.paused;
  if (o.decided) relay_->decide(*std::exchange(o.decided, std::nullopt), now_ms_);
  const auto confirmed_pause = std::exchange(o.paused, std::nullopt);
  if (confirmed_pause && *confirmed_pause == updates_.pause_request &&
      updates_.should == relay_thread::guest::is_paused)
    relay_->paused(now_ms_);
  if (const auto suppressed = std::exchange(o.suppress_pauses, std::nullopt)) {
    may_have_updates_ = true;
    relay_->suppress_pauses(*suppressed, now_ms_);
  }
  if (std::exchange(o.close, false) && !closing_) {
    closing_ = may_have_updates_ = true;
    relay_->quiesce(now_ms_);
  }
  qemu_ended_ = o.qemu_ended;
}

/// After QEMU has exited, passes its remaining requests to the relay and then reports the exit.
void relay_shell::report_qemu_exit() {
  bool clean = true;
  for (const auto& [number, code] : std::exchange(held_, {})) answer(number, code);
  for (const auto& s : servers_) {
    while (s.nbd->fd() >= 0) {
      const auto more = s.nbd->read();
      read_requests();
      if (!more || !*more) break;
    }
    clean = clean && s.nbd->has_disconnected();
  }
  run_actions();
  if (std::ranges::any_of(servers_, [](const server& s) { return s.nbd->has_next(); }))
    return;  // try again when an op slot is free
  exit_reported_ = true;
  relay_->ended(clean, now_ms_);
  may_have_updates_ = true;
  run_actions();
}

// ---------------------------------------------------------------- the relay's actions

void relay_shell::run_actions() {
  for (;;) {
    if (cancelled_repair_ != 0)
      relay_->repaired(std::exchange(cancelled_repair_, 0), false, now_ms_);
    relay_->take_actions(actions_);
    if (actions_.empty()) return;
    // An action may produce more actions; the next iteration handles them.
    for (const auto& a : actions_) run_action(a);
    read_requests();
  }
}

void relay_shell::run_action(const action& a) {
  switch (a.what) {
    case action::kind::forward:
      return forward(a);
    case action::kind::flush:
      return send_flush(a);
    case action::kind::answer:
      ops_[a.op].awaits_relay = false;
      return advance(a.op);
    case action::kind::dial:
      return dial(a.replica);
    case action::kind::hang_up:
      if (auto* w = find_connection(a.replica)) close(*w);
      return;
    case action::kind::list_changes:
    case action::kind::compare:
    case action::kind::verify:
    case action::kind::check_ranges:
    case action::kind::copy_ranges:
    case action::kind::sync:
    case action::kind::write_stamp:
      return start_job(a);
    case action::kind::send_checksums:
    case action::kind::look_up:
    case action::kind::repair_local:
    case action::kind::repair_remote:
      return start_range_job(a);
    case action::kind::begin_checksums:
      return begin_checksums();
    case action::kind::keep_checksums:
      return keep_checksums();
    case action::kind::go_diskless:
      return go_diskless();
    case action::kind::kill_guest:
      is_holding_ = true;
      updates_.drive_error = drive_error_.empty() ? "its replica is out of date" : drive_error_;
      break;
    case action::kind::mark_changed:
      return layout_.for_each_extent(a.ranges,
                                     [this](const place& part, auto) { (void)announce(part); });
    case action::kind::pause_guest:
      ++updates_.pause_request;
      updates_.should = relay_thread::guest::is_paused;
      break;
    case action::kind::begin:
      for (auto& disk : writer_.disks) disk.unstamped = false;  // the start has stamped them
      [[fallthrough]];
    case action::kind::resume_guest:
      updates_.should = relay_thread::guest::runs;
      break;
  }
  changed_ = may_have_updates_ = true;
}

void relay_shell::note(std::string text) {
  if (updates_.notes.size() >= notes_max) return;
  updates_.notes.push_back(std::move(text));
  changed_ = true;
}

void relay_shell::refresh_updates() {
  if (!relay_->may_set_mark()) has_common_mark_ = false;
  if (!has_common_mark_ && relay_->may_set_mark()) schedule_checkpoint();
  const auto& proposal = relay_->wanted();
  auto replicas = relay_->replica_statuses();
  const bool finished = exit_reported_ && relay_->is_finished() && close_files();
  const bool closed = closing_ && relay_->is_finished() && close_files();
  const auto drained = exit_reported_ ? relay_->drained_opener() : 0;
  if (proposal == updates_.proposal && drained == updates_.drained_opener &&
      finished == updates_.finished && closed == updates_.closed &&
      same_statuses(replicas, updates_.replicas))
    return;
  updates_.proposal = proposal;
  updates_.replicas = std::move(replicas);
  updates_.finished = finished;
  updates_.closed = closed;
  updates_.drained_opener = drained;
  changed_ = true;
}

}  // namespace blixard::disks

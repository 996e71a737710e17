#include "runtime/vm/host/snapshot.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <utility>

#include "runtime/base/files/sparse.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/guard/shared/machine_shape.hpp"

namespace blixard::vm {
namespace {

using nlohmann::json;

constexpr std::uint64_t copy_poll_ms = 100;    // poll interval while the view is being read
constexpr std::uint64_t guest_every_ms = 2;    // poll interval while the guest is waiting
constexpr std::uint64_t settle_max_ms = 2000;  // timeout for pausing the guest
constexpr std::uint64_t save_mark_max_ms = 60'000;
constexpr const char* connect_device_to = "connect";
constexpr const char* node_prefix = "\"snapshot-";  // prefix of the block node names

std::string name(const char* what, std::size_t disk) {
  return std::string{"snapshot-"} + what + "-" + std::to_string(disk);
}

std::string file_of(const std::string& prefix, std::size_t disk) {
  return prefix + "-" + std::to_string(disk);
}

tl::expected<void, error> make_file(const std::string& path, std::uint64_t bytes) {
  const unique_fd fd{::open(path.c_str(), O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0600)};
  if (fd && ::ftruncate(fd.get(), static_cast<off_t>(bytes)) == 0) return {};
  return tl::unexpected(system_error("cannot create " + path));
}

/// The filter asks whether a cluster is a hole before the guest's first write to it, which commits
/// a ZFS pool (sparse.hpp). If the question fails, the filter reads the cluster instead. An unnamed
/// node is removed with the filter.
json filtered_node(const std::string& node, const std::string& file) {
  if (!is_on_zfs(unique_fd{::open(file.c_str(), O_PATH | O_CLOEXEC)}.get())) return node;
  return {{"driver", "blkdebug"},
          {"image", node},
          {"inject-error", json::array({{{"event", "none"}, {"iotype", "block-status"}}})}};
}

}  // namespace

disk_snapshot::disk_snapshot(std::vector<place> places, guest g)
    : block_names_(std::move(places)), guest_(std::move(g)) {}

disk_snapshot::~disk_snapshot() {
  failure_ = make_error(errc::unavailable, "the VM has left this node, or the node is stopping");
  finish();
}

// ------------------------------------------------------------------ QMP command lists

disk_snapshot::steps disk_snapshot::cleanup_steps() const {
  steps out{{"nbd-server-stop", {}, {}}};
  for (std::size_t i = 0; i < block_names_.size(); ++i) {
    const auto remove = [&](const char* what) {
      out.push_back({"blockdev-del", json{{"node-name", name(what, i)}}.dump(), {}});
    };
    remove("view");
    out.push_back({connect_device_to, std::to_string(i), block_names_[i].node});
    remove("filter");
    remove("saved");
  }
  return out;
}

disk_snapshot::steps disk_snapshot::filter_steps() const {
  steps out;
  for (std::size_t i = 0; i < block_names_.size(); ++i) {
    out.push_back({"blockdev-add",
                   json{{"driver", "file"},
                        {"node-name", name("saved", i)},
                        {"filename", fdset_path(file_of(request_.saved, i))}}
                       .dump(),
                   {},
                   {passed_file::kind::writable, file_of(request_.saved, i)}});
    out.push_back({"blockdev-add",
                   json{{"driver", "copy-before-write"},
                        {"node-name", name("filter", i)},
                        {"file", filtered_node(block_names_[i].node, info_.view.disks[i].file)},
                        {"target", name("saved", i)},
                        {"on-cbw-error", "break-snapshot"},
                        {"cbw-timeout", write_timeout_s}}
                       .dump(),
                   {}});
  }
  return out;
}

disk_snapshot::steps disk_snapshot::export_steps() const {
  const json address{{"type", "fd"}, {"data", {{"str", socket_name}}}};
  steps out{{"nbd-server-start",
             json{{"addr", address}}.dump(),
             {},
             {passed_file::kind::listener, socket_name}}};
  for (std::size_t i = 0; i < block_names_.size(); ++i) {
    out.push_back({"blockdev-add",
                   json{{"driver", "snapshot-access"},
                        {"node-name", name("view", i)},
                        {"file", name("filter", i)}}
                       .dump(),
                   {}});
    out.push_back(
        {"block-export-add",
         json{{"type", "nbd"}, {"id", name("export", i)}, {"node-name", name("view", i)}}.dump(),
         {}});
  }
  return out;
}

/// Attaches a disk's device to the block node `to`. Checks first, because QEMU 7.2 aborts if the
/// device is already attached to that node.
void disk_snapshot::connect_device(std::size_t disk, const std::string& to,
                                   qmp_client::answer_handler done) {
  json where{{"path", block_names_[disk].device}, {"property", "drive"}};
  const auto asked = where.dump();
  guest_.execute({"qom-get", asked},
                 [this, to, where = std::move(where), done](const auto& a) mutable {
                   if (!a || json::parse(*a, nullptr, false) == to) return done(a);
                   where["value"] = to;
                   guest_.execute({"qom-set", where.dump()}, done);
                 });
}

void disk_snapshot::run(steps all, std::size_t at, bool stop_on_error,
                        const std::function<void()>& then) {
  if (at == all.size()) return then();
  const step now = all[at];
  const auto next = [this, all = std::move(all), at, stop_on_error, then](const auto& a) mutable {
    if (!a && stop_on_error) return fail(a.error());
    run(std::move(all), at + 1, stop_on_error, then);
  };
  if (now.command == connect_device_to)
    return connect_device(std::stoul(now.arguments), now.to, next);
  guest_.execute({now.command, now.arguments, now.file}, next);
}

// ------------------------------------------------------------------ stages

void disk_snapshot::enter(stage s, std::uint64_t wait_ms) {
  stage_ = s;
  poll_ms_ = guest_.now_ms() + wait_ms;
}

void disk_snapshot::start(snapshot_request order, snapshot_info info) {
  request_ = std::move(order);
  info_ = std::move(info);
  if (!guest_.pause_guest && info_.view.disks.size() > 1) resumes_at_pause_ = guest_.resumes();
  enter(stage::steps, copy_poll_ms);
  for (std::size_t i = 0; i < block_names_.size(); ++i)
    if (auto made = make_file(file_of(request_.saved, i), info_.view.disks[i].bytes); !made) {
      failure_ = made.error();
      finish();
      return enter(stage::ended, 0);
    }
  // The installed QEMU may be newer than the one that runs the guest.
  guest_.execute({"query-version", {}}, [this](const auto& a) {
    if (!a) return fail(a.error());
    info_.view.qemu_version = qemu_version_in(*a);
    run(cleanup_steps(), 0, false, [this] { run(filter_steps(), 0, true, [this] { freeze(); }); });
  });
}

/// Repeats the removal until no block node is left.
void disk_snapshot::clear() {
  enter(stage::steps, copy_poll_ms);
  guest_.execute({"query-named-block-nodes", R"({"flat":true})"}, [this](const auto& a) {
    const bool has_nodes = a && a->find(node_prefix) != std::string::npos;
    if (!has_nodes || clear_attempts_++ >= clear_attempts_max)
      return enter(agent_ ? stage::thawing : stage::ended, 0);
    find_agent([this] {
      release_guest();
      run(cleanup_steps(), 0, false, [this] { enter(stage::clearing, copy_poll_ms); });
    });
  });
}

/// Uses the agent only if it is listening, because each request would otherwise time out.
void disk_snapshot::find_agent(const std::function<void()>& then) {
  guest_.execute({"query-chardev", {}}, [this, then](const auto& a) {
    if (a && agent_listens(*a)) agent_ = guest_.agent;
    then();
  });
}

void disk_snapshot::freeze() {
  if (!guest_.pause_guest) return pause_if_needed();
  find_agent([this] {
    if (guest_.is_pausing()) agent_ = nullptr;
    if (!agent_) return pause_if_needed();
    agent_->freeze(request_.freeze_ms, guest_.now_ms());
    enter(stage::freezing, guest_every_ms);
  });
}

void disk_snapshot::pause_if_needed() {
  const bool needs_pause = guest_.keep_mark || info_.view.disks.size() > 1;
  holds_guest_ = needs_pause && guest_.pause_guest;
  if (holds_guest_) guest_.pause_guest(true);
  hold_until_ms_ = guest_.now_ms() + settle_max_ms;
  if (!guest_.keep_mark) return holds_guest_ ? enter(stage::settling, settle_ms) : insert_filters();
  resumes_at_mark_ = guest_.resumes();
  guest_.keep_mark();
  enter(stage::marking, guest_every_ms);
}

/// The guard sets the mark only after the guest has paused. Without a mark, the snapshot is still
/// correct, but costs more.
void disk_snapshot::poll_mark() {
  const auto now = guest_.marking();
  const bool is_late = guest_.now_ms() >= hold_until_ms_;
  if (stage_ == stage::saving_mark && (now != mark_step::set || is_late))
    return serve(now == mark_step::saved);
  if (stage_ == stage::saving_mark || (!now && !is_late)) return enter(stage_, guest_every_ms);
  if (now.value_or(mark_step::refused) != mark_step::refused) return insert_filters();
  resumes_at_mark_.reset();
  hold_until_ms_ = guest_.now_ms() + settle_max_ms;
  holds_guest_ ? enter(stage::settling, settle_ms) : insert_filters();
}

void disk_snapshot::poll_guest() {
  enter(stage::settling, guest_every_ms);
  guest_.execute({"query-status", {}}, [this](const auto& a) {
    if (stage_ != stage::settling) return;
    const auto status = a ? json_text(*a, "status") : std::string{};
    if (status == "io-error") resumes_at_pause_ = guest_.resumes();  // `stop` keeps this status
    if (status == "paused" || status == "io-error") return insert_filters();
    if (a && guest_.now_ms() < hold_until_ms_) return;
    fail(a ? make_error(errc::unavailable, "its guest could not be paused for the snapshot")
           : a.error());
  });
}

/// Inserts the filters, which fixes the snapshot's point in time.
void disk_snapshot::insert_filters() {
  enter(stage::steps, copy_poll_ms);
  steps all;
  for (std::size_t i = 0; i < block_names_.size(); ++i)
    all.push_back({connect_device_to, std::to_string(i), name("filter", i)});
  run(std::move(all), 0, true, [this] {
    if (const auto then = resumes_at_mark_ ? resumes_at_mark_ : resumes_at_pause_;
        then && then != guest_.resumes())
      return fail(make_error(errc::unavailable, "its guest was resumed during the snapshot"));
    if (auto copied = copy_small_disks(); !copied) return fail(copied.error());
    release_guest();
    if (!guest_.save_memory) return export_views();
    guest_.save_memory([this](tl::expected<saved_memory, error> saved) {
      if (!saved) return fail(saved.error());
      info_.memory = std::move(*saved);
      export_views();
    });
  });
}

void disk_snapshot::export_views() {
  run(export_steps(), 0, true, [this] {
    hold_until_ms_ = guest_.now_ms() + save_mark_max_ms;
    resumes_at_mark_ ? enter(stage::saving_mark, 0) : serve(false);
  });
}

/// Delivers the view. It stays readable until the reader drops the lease.
void disk_snapshot::serve(bool has_mark) {
  for (std::size_t i = 0; i < block_names_.size(); ++i) {
    auto& disk = info_.view.disks[i];
    disk.mark = has_mark ? request_.mark.mark : 0;
    disk.saved = file_of(request_.saved, i);
    disk.export_name = name("view", i);
    disk.connect = [directory = guest_.directory] { return connect_unix(directory, socket_name); };
  }
  lease_ = info_.view.lease = std::make_shared<disks::view_lease>();
  enter(stage::serving, guest_every_ms);
  std::exchange(request_.done, nullptr)(std::exchange(info_, {}));
}

tl::expected<void, error> disk_snapshot::copy_small_disks() {
  for (std::size_t i = block_names_.size(); i < info_.view.disks.size(); ++i) {
    auto& disk = info_.view.disks[i];
    auto bytes = read_file(disk.file, disk.bytes);
    if (!bytes) return tl::unexpected(bytes.error());
    bytes->resize(bytes->find_last_not_of('\0') + 1);  // the rest counts as zeroes
    disk.file = file_of(request_.saved, i);
    if (auto written = write_file(disk.file, *bytes, false); !written) return written;
  }
  return {};
}

void disk_snapshot::revoke(bool insists) {
  const auto lease = lease_.lock();
  if (stage_ != stage::serving || !lease || (!lease->is_revocable && !insists)) return;
  lease->is_revoked = true;
  end();
}

void disk_snapshot::release_guest() {
  if (std::exchange(holds_guest_, false)) guest_.pause_guest(false);
  if (agent_ && !std::exchange(thawed_, true)) agent_->thaw(guest_.now_ms());
}

void disk_snapshot::tick(std::uint64_t now_ms) {
  if (stage_ == stage::ended || now_ms < poll_ms_) return;
  poll_ms_ = now_ms + copy_poll_ms;
  switch (stage_) {
    case stage::freezing:
      poll_ms_ = now_ms + guest_every_ms;
      if (const auto frozen = agent_->is_frozen()) {
        info_.view.is_frozen = *frozen;
        pause_if_needed();
      } else if (request_.should_continue && !request_.should_continue()) {
        fail(make_error(errc::cancelled, "the snapshot was cancelled"));
      }
      return;
    case stage::settling:
      return poll_guest();
    case stage::marking:
    case stage::saving_mark:
      return poll_mark();
    case stage::serving:
      if (lease_.expired()) end();
      return;
    case stage::clearing:
      return clear();
    case stage::thawing:
      if (!agent_->holds_guest()) enter(stage::ended, 0);
      return;
    case stage::steps:
    case stage::ended:
      return;
  }
}

std::optional<std::uint64_t> disk_snapshot::deadline() const {
  return stage_ == stage::ended ? std::nullopt : std::optional{poll_ms_};
}

void disk_snapshot::fail(error why) {
  failure_ = std::move(why);
  end();
}

void disk_snapshot::end() {
  enter(stage::steps, copy_poll_ms);
  release_guest();
  run(cleanup_steps(), 0, false, [this] {
    const bool thaws = agent_ && agent_->holds_guest();
    enter(thaws ? stage::thawing : stage::ended, guest_every_ms);
    finish();
  });
}

/// Removes the temporary files, and reports the failure if the view was never delivered.
void disk_snapshot::finish() {
  constexpr std::size_t small_disks_max = 1;
  const auto saved = std::exchange(request_.saved, {});
  for (std::size_t i = 0; !saved.empty() && i < block_names_.size() + small_disks_max; ++i)
    ::unlink(file_of(saved, i).c_str());
  const auto done = std::exchange(request_.done, nullptr);
  if (!done) return;
  if (info_.memory)
    for (const auto& path : {info_.memory->ram, info_.memory->state}) ::unlink(path.c_str());
  done(tl::unexpected(failure_));
}

}  // namespace blixard::vm

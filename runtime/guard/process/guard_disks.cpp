#include "runtime/guard/process/guard_disks.hpp"

#include <sys/file.h>

#include <algorithm>
#include <string>
#include <tuple>
#include <utility>

#include "runtime/base/os/log.hpp"
#include "runtime/disks/io/nbd.hpp"
#include "runtime/guard/shared/disk_replicas.hpp"

namespace blixard::vm {
namespace {

/// Describes local read errors and problems with replicas, for the user.
std::string describe_updates(const disks::relay_thread::updates& updates) {
  std::string out = updates.unreadable;
  for (const auto node : updates.slow)
    out += (out.empty() ? "" : "; ") + ("the drive on node " + to_string(node) + " is slow");
  for (const auto& c : updates.replicas) {
    if (c.why.empty()) continue;
    out += (out.empty() ? "" : "; ") + std::string{"the replica on node "} + to_string(c.node) +
           ": " + c.why;
  }
  return out;
}

}  // namespace

tl::expected<std::unique_ptr<guard_disks>, error> guard_disks::start(const replicated_disks& plan,
                                                                     std::vector<unique_fd> locks) {
  std::vector<disk> all;
  std::vector<unique_fd> remote;
  locks.resize(plan.directories.size());
  for (std::size_t i = 0; i < plan.directories.size(); ++i) {
    auto pair = disks::make_nbd_pair();
    if (!pair) return tl::unexpected(pair.error());
    const auto& directory = plan.directories[i];
    all.push_back({directory, std::move(pair->first), std::move(locks[i]),
                   std::ranges::find(plan.unstamped, directory) != plan.unstamped.end()});
    remote.push_back(std::move(pair->second));
  }
  auto out = start(plan, std::move(all));
  if (out) (*out)->remote = std::move(remote);
  return out;
}

tl::expected<std::unique_ptr<guard_disks>, error> guard_disks::start(const replicated_disks& how,
                                                                     std::vector<disk> disks) {
  auto out = std::make_unique<guard_disks>();
  disks::relay_thread::settings s;
  for (auto& d : disks) {
    out->directories_.push_back(d.directory);
    out->locks_.push_back(std::move(d.lock));
    s.disks.push_back({std::move(d.directory), std::move(d.socket), d.unstamped});
  }
  s.closed = !out->has_locks();
  s.self = node_id{how.node};
  s.cluster = cluster_id{how.cluster};
  s.tls = how.tls;
  s.owner = how.owner;
  s.lag_ms = std::uint64_t{how.lag_seconds} * 1'000;
  auto relay = disks::relay_thread::start(std::move(s));
  if (!relay) return tl::unexpected(relay.error());
  out->relay_ = std::move(*relay);
  return out;
}

int guard_disks::lock_of(const std::string& directory) const noexcept {
  const auto known = std::ranges::find(directories_, directory);
  return known == directories_.end()
             ? -1
             : locks_[static_cast<std::size_t>(known - directories_.begin())].get();
}

void guard_disks::reopen(std::vector<disk> disks) {
  std::vector<disks::relay_thread::disk> all;
  std::vector<std::string> directories;
  std::vector<unique_fd> locks;
  for (auto& d : disks) {
    const auto known = std::ranges::find(directories_, d.directory);
    if (known != directories_.end() && !d.lock)
      d.lock = std::move(locks_[static_cast<std::size_t>(known - directories_.begin())]);
    directories.push_back(d.directory);
    locks.push_back(std::move(d.lock));
    all.push_back({std::move(d.directory), std::move(d.socket), d.unstamped});
  }
  // Unlock explicitly. Closing is not enough, because QEMU has inherited descriptors for these
  // locks.
  for (const auto& lock : locks_)
    if (lock) ::flock(lock.get(), LOCK_UN);
  directories_ = std::move(directories);
  locks_ = std::move(locks);
  relay_->reopen(std::move(all));
}

void guard_disks::release_locks() {
  for (auto& lock : locks_) ::flock(std::exchange(lock, {}).get(), LOCK_UN);
}

void guard_disks::open_again(std::vector<unique_fd> locks) {
  locks.resize(directories_.size());
  std::vector<disk> all;
  all.reserve(locks.size());
  for (std::size_t i = 0; i < locks.size(); ++i)
    all.push_back({directories_[i], {}, std::move(locks[i])});
  reopen(std::move(all));
  relay_->decide(decision_);
}

void guard_disks::read_updates(guard_state& state) {
  const auto updates = relay_->take_updates();
  desired_guest_state_ = updates.should;
  pause_ = updates.pause_request;
  finished_ = updates.finished;
  drive_error_ = updates.drive_error;
  closed_ = updates.closed;
  state.halted = desired_guest_state_ != guest::runs;
  state.closed = closed_;
  state.drained_opener = updates.drained_opener;
  state.proposal = updates.proposal ? encode(*updates.proposal) : std::string{};
  // The guard refuses some marks itself, which an older report must not overwrite.
  const std::pair marking{updates.mark, static_cast<mark_step>(updates.marking)};
  if (std::exchange(marking_, marking) != marking) std::tie(state.mark, state.marking) = marking;
  state.replicas = describe_updates(updates);
  for (const auto& note : updates.notes) logger{}.about("guard").info(note);
}

void guard_disks::update_qemu(guard_monitor& qemu) {
  if (desired_guest_state_ == guest::is_paused && pause_ != applied_pause_) {
    applied_pause_ = pause_;
    qemu.hold(guard_monitor::cause::replicas);
  } else if (desired_guest_state_ == guest::runs && applied_guest_state_ != guest::runs) {
    qemu.release_guest(guard_monitor::cause::replicas);
  }
  applied_guest_state_ = desired_guest_state_;
  check_paused(qemu);
}

void guard_disks::check_paused(guard_monitor& qemu) {
  if (qemu.take_pause_confirmation()) relay_->paused(applied_pause_);
}

}  // namespace blixard::vm

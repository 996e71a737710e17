#include "runtime/guard/process/disk_hotplug.hpp"

#include <algorithm>
#include <filesystem>
#include <utility>

#include "runtime/disks/io/nbd.hpp"
#include "runtime/guard/shared/files.hpp"
#include "runtime/guard/shared/qemu_names.hpp"

namespace blixard::vm {

disk_hotplug::disk_hotplug(const launch_plan& plan, guard_monitor& qemu,
                           std::unique_ptr<guard_disks>& replicas, guard_state& state)
    : qemu_(qemu), replicas_(replicas), state_(state), qemu_hotplug_(qemu, plan) {
  state_.disks = plan.disks;
  state_.ports = plan.ports;
  state_.disk_bytes = qemu_hotplug_.sizes();
}

bool disk_hotplug::has_disk(const std::string& disk) const {
  return std::ranges::find(qemu_hotplug_.disks(), disk) != qemu_hotplug_.disks().end();
}

/// Returns the disk's entry for the relay. A disk that the guest does not have yet, or whose file
/// has grown, is also queued for plug_pending().
tl::expected<guard_disks::disk, error> disk_hotplug::prepare(const disk_set::disk& disk,
                                                             bool copied, unique_fd lock) {
  guard_disks::disk out{disk.directory, {}, std::move(lock), disk.unstamped};
  plugged_disk fresh{disk.id, disk.name, disk.directory + "/data", {}, {}};
  std::error_code unknown;
  if (const auto bytes = std::filesystem::file_size(fresh.path, unknown); !unknown)
    fresh.bytes = bytes;
  const auto seen = qemu_hotplug_.sizes().find(disk.id);
  const bool has_grown = seen != qemu_hotplug_.sizes().end() && fresh.bytes > seen->second;
  if (has_disk(disk.id) && !has_grown) return out;
  if (copied) {
    auto pair = disks::make_nbd_pair();
    if (!pair) return tl::unexpected(pair.error());
    out.socket = std::move(pair->first);
    fresh.replicas = std::move(pair->second);
    const int held = out.lock    ? out.lock.get()
                     : replicas_ ? replicas_->lock_of(disk.directory)
                                 : -1;
    fresh.lock = duplicate(held);
  }
  pending_.push_back(std::move(fresh));
  return out;
}

tl::expected<void, error> disk_hotplug::set_disks(std::string_view text,
                                                  std::vector<unique_fd> locks) {
  const auto wanted = decode_disks(text);
  if (!wanted) return tl::unexpected(wanted.error());
  const bool copied = wanted->copied.node != 0;
  std::vector<guard_disks::disk> all;
  pending_.clear();
  auto next = locks.begin();
  for (const auto& disk : wanted->disks) {
    const bool has_lock = disk.lock && next != locks.end();
    auto one = prepare(disk, copied, has_lock ? std::move(*next++) : unique_fd{});
    if (!one) return tl::unexpected(one.error());
    all.push_back(std::move(*one));
  }
  if (copied) return replicate(wanted->copied, std::move(all));
  plug_pending();
  return {};
}

tl::expected<void, error> disk_hotplug::replicate(const replicated_disks& how,
                                                  std::vector<guard_disks::disk> all) {
  if (all.empty()) {  // the last disk was removed
    replicas_.reset();
    state_.halted = state_.closed = false;
    state_.proposal.clear();
    qemu_.release_guest(guard_monitor::cause::replicas);
    changed_ = true;
    return {};
  }
  if (replicas_) {
    replicas_->reopen(std::move(all));
    return {};
  }
  auto made = guard_disks::start(how, std::move(all));
  if (!made) return tl::unexpected(made.error());
  replicas_ = std::move(*made);
  return {};
}

void disk_hotplug::plug_backup(unique_fd socket) {
  if (socket && std::ranges::count(qemu_hotplug_.ports(), backup_disk) == 0)
    qemu_hotplug_.plug({backup_disk, backup_disk, {}, std::move(socket), {}});
}

void disk_hotplug::plug_pending() {
  for (auto& disk : std::exchange(pending_, {})) {
    if (has_disk(disk.id))
      qemu_hotplug_.grow(std::move(disk));
    else
      qemu_hotplug_.plug(std::move(disk));
  }
}

bool disk_hotplug::tick(std::uint64_t now_ms) {
  qemu_hotplug_.tick(now_ms);
  const bool same =
      state_.disks == qemu_hotplug_.disks() && state_.ports == qemu_hotplug_.ports() &&
      state_.disk_bytes == qemu_hotplug_.sizes() && state_.disks_reason == qemu_hotplug_.why();
  state_.disks = qemu_hotplug_.disks();
  state_.ports = qemu_hotplug_.ports();
  state_.disk_bytes = qemu_hotplug_.sizes();
  state_.disks_reason = qemu_hotplug_.why();
  return std::exchange(changed_, false) || !same;
}

}  // namespace blixard::vm

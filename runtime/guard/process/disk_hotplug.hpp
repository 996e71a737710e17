// Changes the disks of a running guest and their sizes, by coordinating the relay and QEMU.
//
//   supervisor ─ disks, unplug ─► disk_hotplug ─┬─► guard_disks: starts a relay for the new set
//                                               └─► qemu_disk_hotplug: plugs in and grows disks
//
// The supervisor controls the order of the steps (runtime/vm/hooks/disks_hook.hpp).
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "messages/unique_fd.hpp"
#include "runtime/guard/process/guard_disks.hpp"
#include "runtime/guard/process/monitor.hpp"
#include "runtime/guard/process/qemu_disk_hotplug.hpp"
#include "runtime/guard/shared/record.hpp"

namespace blixard::vm {

class disk_hotplug {
 public:
  /// The arguments must outlive this object. `replicas` is created with the first replicated disk
  /// and reset when the last one is removed.
  disk_hotplug(const launch_plan& plan, guard_monitor& qemu, std::unique_ptr<guard_disks>& replicas,
               guard_state& state);

  /// Applies a new set of disks. `text` is an encoded disk_set, and `locks` are the locks that it
  /// lists.
  [[nodiscard]] tl::expected<void, error> set_disks(std::string_view text,
                                                    std::vector<unique_fd> locks);
  void unplug(std::string_view id, std::uint64_t now_ms) {
    qemu_hotplug_.unplug(std::string{id}, now_ms);
  }
  /// Plugs in backup_disk. It is listed in the ports and, once the guest has it, in the sizes.
  void plug_backup(unique_fd socket);
  void handle(const std::vector<qmp_message>& events) { qemu_hotplug_.handle(events); }
  /// Plugs in the new disks, and grows the larger ones. Call this once the guest may write to them.
  void plug_pending();
  /// Returns true if the guard's state has changed and must be published.
  [[nodiscard]] bool tick(std::uint64_t now_ms);
  [[nodiscard]] std::optional<std::uint64_t> deadline() const { return qemu_hotplug_.deadline(); }

 private:
  [[nodiscard]] bool has_disk(const std::string& disk) const;
  [[nodiscard]] tl::expected<guard_disks::disk, error> prepare(const disk_set::disk& disk,
                                                               bool copied, unique_fd lock);
  [[nodiscard]] tl::expected<void, error> replicate(const replicated_disks& how,
                                                    std::vector<guard_disks::disk> all);

  guard_monitor& qemu_;
  std::unique_ptr<guard_disks>& replicas_;
  guard_state& state_;
  qemu_disk_hotplug qemu_hotplug_;
  std::vector<plugged_disk> pending_;  // plugged in or grown once the guest may write to them
  bool changed_ = false;
};

}  // namespace blixard::vm

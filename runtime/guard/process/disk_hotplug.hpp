// The guard's part in giving its guest other disks while it runs.
//
//   supervisor ─ disks, unplug ─► disk_hotplug ─┬─► guard_disks: another relay, with all of them
//                                              └─► disk_plugs: what is new, once that is ready
//
// The supervisor sees to the order (runtime/vm/hooks/disks_hook.hpp).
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
  /// All outlive this. `copies` is made with the first disk that has some, and goes with the last.
  disk_hotplug(const launch_plan& plan, guard_monitor& qemu, std::unique_ptr<guard_disks>& copies,
               guard_state& state);

  /// fitted_disks in text, with the locks that it speaks of.
  [[nodiscard]] tl::expected<void, error> fit(std::string_view text, std::vector<unique_fd> locks);
  void unplug(std::string_view id, std::uint64_t now_ms) { plugs_.unplug(std::string{id}, now_ms); }
  void hear(const std::vector<qmp_message>& events) { plugs_.hear(events); }
  /// The guest may write to the disks that it is to have.
  void go_on();
  /// True: the state has changed, and is to be told.
  [[nodiscard]] bool tick(std::uint64_t now_ms);
  [[nodiscard]] std::optional<std::uint64_t> deadline() const { return plugs_.deadline(); }

 private:
  [[nodiscard]] bool has(const std::string& disk) const;
  [[nodiscard]] tl::expected<guard_disks::disk, error> prepare(const fitted_disks::disk& disk,
                                                               bool copied, unique_fd lock);
  [[nodiscard]] tl::expected<void, error> copy(const copied_disks& how,
                                               std::vector<guard_disks::disk> all);

  guard_monitor& qemu_;
  std::unique_ptr<guard_disks>& copies_;
  guard_state& state_;
  disk_plugs plugs_;
  std::vector<plugged_disk> coming_;  // once the guest may write to them
  bool changed_ = false;
};

}  // namespace blixard::vm

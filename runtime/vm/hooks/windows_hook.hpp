// Run-time support for Windows guests. Their virtual hardware is defined in windows.hpp.
//
//   keys       presses Enter at boot: the installer CD boots only if a key is pressed in time
//   clock      records the guest's offset from UTC, for the next start
//   driver     detects whether the guest has a virtio driver for the probe disk. The firmware
//              uses that disk too, so this is checked only while the guest agent responds
//   shutdown   goes through the agent, because Windows may ignore the power button
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

#include "runtime/guard/shared/machine_shape.hpp"
#include "runtime/vm/hooks/agent_hook.hpp"
#include "runtime/vm/hooks/qemu_hook.hpp"

namespace blixard::vm {

/// Returns the offset from UTC of QEMU's `rtc-time` property in seconds, rounded to 15 minutes.
/// Returns nullopt if no time zone has such an offset. Pure.
[[nodiscard]] std::optional<std::int32_t> clock_offset_in(std::string_view rtc_time,
                                                          std::int64_t now_seconds);

class windows_hook final : public vm_hook {
 public:
  static constexpr std::uint64_t poll_interval_ms = 10'000;
  static constexpr std::uint64_t key_every_ms = 1000;
  static constexpr std::uint32_t key_presses_kvm = 15;
  static constexpr std::uint32_t key_presses_emulated =
      45;  // the firmware is slower under emulation

  windows_hook(vm_common& vm, qemu_hook& qemu, agent_hook& agent)
      : vm_hook(vm), qemu_(qemu), agent_(agent) {}

  /// Asks the agent to shut Windows down, in addition to the power button. Ignores other guests.
  void shut_down();

  void on_start() override;
  void on_qmp_connected() override;
  void reconcile() override;
  void on_exit() override;
  void on_time() override;
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override;
  void add_to_report(pb::VmReport_One& report) const override;

 private:
  void poll_clock();
  void poll_probe();

  qemu_hook& qemu_;
  agent_hook& agent_;
  windows_machine machine_;  // the hardware of this run; set once QMP is connected
  std::uint32_t keys_left_ = 0;
  std::optional<std::uint64_t> key_ms_;
  std::optional<std::uint64_t> poll_ms_;
  std::optional<std::int32_t> clock_offset_seconds_;
  bool has_driver_ = false;
  bool is_shutting_down_ = false;  // `guest-shutdown` is pending
};

}  // namespace blixard::vm

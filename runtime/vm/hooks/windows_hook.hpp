// What is done for a guest that is Windows while it runs (windows.hpp has its machine).
//
//   keys       its installer starts from a CD only if a key is pressed within seconds
//   clock      how far ahead of UTC the guest has set it, for its next start
//   driver     whether it has taken the probe into use. Firmware does that, too, so it counts only
//              while the guest's agent runs
//   shutdown   by the agent: Windows may ignore the power button
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

#include "runtime/guard/shared/machine_shape.hpp"
#include "runtime/vm/hooks/agent_hook.hpp"
#include "runtime/vm/hooks/qemu_hook.hpp"

namespace blixard::vm {

/// Of QEMU's property `rtc-time`, to a quarter of an hour. Nothing: no zone is like that. Pure.
[[nodiscard]] std::optional<std::int32_t> clock_offset_in(std::string_view rtc_time,
                                                          std::int64_t now_seconds);

class windows_hook final : public vm_hook {
 public:
  static constexpr std::uint64_t look_every_ms = 10'000;
  static constexpr std::uint64_t key_every_ms = 1000;
  static constexpr std::uint32_t keys_under_kvm = 15;
  static constexpr std::uint32_t keys_emulated = 45;  // its firmware takes longer

  windows_hook(vm_common& vm, qemu_hook& qemu, agent_hook& agent)
      : vm_hook(vm), qemu_(qemu), agent_(agent) {}

  /// Beside the power button. Does nothing to other guests.
  void shut_down();

  void starts() override;
  void connected() override;
  void settle() override;
  void ended() override;
  void on_time() override;
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override;
  void describe(pb::VmReport_One& report) const override;

 private:
  void look_at_clock();
  void look_at_probe();

  qemu_hook& qemu_;
  agent_hook& agent_;
  windows_machine machine_;  // of this run, once its QEMU is there
  std::uint32_t keys_left_ = 0;
  std::optional<std::uint64_t> key_ms_;
  std::optional<std::uint64_t> look_ms_;
  std::optional<std::int32_t> clock_offset_seconds_;
  bool has_driver_ = false;
  bool is_shutting_down_ = false;  // the agent was told
};

}  // namespace blixard::vm

// Keeps a VM's CDs and disk I/O limits in their desired state (devices.hpp). It updates QEMU
// whenever the desired state, the VM's disks or the QMP connection change.
//
// CD files are fetched like any other image, one at a time. A start and an incoming migration wait
// for them. In a running VM, a drive keeps its current CD until the new one has been fetched.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "runtime/vm/hooks/qemu_hook.hpp"

namespace blixard::pb {
class Medium;
}

namespace blixard::vm {

/// Returns the first of the VM's CDs that this node lacks, or null if it has all of them.
[[nodiscard]] const pb::Medium* missing_medium(const vm_common& vm);

class devices_hook final : public vm_hook {
 public:
  devices_hook(vm_common& vm, qemu_hook& qemu) : vm_hook(vm), qemu_(qemu) {}

  /// Starts fetching the next missing CD. Returns a progress message, or an empty string if no CD
  /// is missing.
  [[nodiscard]] std::string fetch();
  /// Receives the progress of that fetch.
  void on_media_progress(const disk_progress& updates);

  void on_guard_state(const guard_state& before) override;
  void on_qmp_connected() override { applied_vm_.reset(); }
  void reconcile() override;
  void on_exit() override;
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override { return poll_ms_; }
  void add_to_report(pb::VmReport_One& report) const override;

 private:
  static constexpr std::uint64_t poll_interval_ms = 250;  // how often to check for a fetched file
  static constexpr std::uint64_t retry_ms = 5000;         // retry delay after a failure

  void change_machine();
  void on_command_done(const qmp_client::answer& answer);

  qemu_hook& qemu_;
  /// The desired state that was last applied; null forces another pass.
  std::shared_ptr<const pb::Vm> applied_vm_;
  std::optional<std::uint64_t> poll_ms_;
  int pending_ = 0;                  // QMP commands in flight
  std::string fetching_;             // hash of the file that is being fetched
  std::uint64_t next_fetch_ms_ = 0;  // earliest time for the next fetch
  std::string progress_text_;        // progress message of the fetch
  std::string waiting_for_;          // what a drive of the running VM is waiting for
  std::string last_error_;           // QEMU's error in the last completed pass
  std::string current_error_;        // QEMU's error in the current pass
};

}  // namespace blixard::vm

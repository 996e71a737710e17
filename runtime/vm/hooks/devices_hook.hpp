// The CDs of a VM, and the limits of its disks: its QEMU is brought to what the cluster wants
// (devices.hpp) whenever that, its disks or the line to it are new.
//
// The file of a CD is fetched as that of any image, one after the other. A start and a guest that
// comes from another node wait for it; a drive of a guest that runs keeps what it has meanwhile.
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

/// The first of the VM's CDs that this node does not have; null: it has all.
[[nodiscard]] const pb::Medium* missing_medium(const vm_common& vm);

class devices_hook final : public vm_hook {
 public:
  devices_hook(vm_common& vm, qemu_hook& qemu) : vm_hook(vm), qemu_(qemu) {}

  /// Sees to it that its CDs come. How far that is, for a person; empty: all are here.
  [[nodiscard]] std::string fetch();
  /// News of that.
  void media_are(const disks_made& updates);

  void heard(const guard_state& before) override;
  void connected() override { seen_.reset(); }
  void settle() override;
  void ended() override;
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override { return look_ms_; }
  void describe(pb::VmReport_One& report) const override;

 private:
  static constexpr std::uint64_t look_every_ms = 250;  // whether a file has come
  static constexpr std::uint64_t again_ms = 5000;      // after a failure

  void change_machine();
  void one_ended(const qmp_client::answer& answer);

  qemu_hook& qemu_;
  std::shared_ptr<const pb::Vm> seen_;  // the wish that was acted on; null: none counts
  std::optional<std::uint64_t> look_ms_;
  int under_way_ = 0;           // commands
  std::string ordered_;         // hash of the file that is being fetched
  std::uint64_t order_ms_ = 0;  // not before
  std::string how_far_;         // of that
  std::string waits_;           // what a drive of the running guest waits for
  std::string refused_;         // by QEMU, the last time
  std::string refusing_;        // this time
};

}  // namespace blixard::vm

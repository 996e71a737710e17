// Feeds the node's statistics recorder (runtime/stats). It registers where a running VM's counters
// are, and passes on the memory and file system use that the guest reports. It also reports the
// guest's IP addresses, if it has a NIC on a LAN.
//
// All guests of a node are polled at the same instants, so that the supervisor wakes up only once.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "runtime/vm/hooks/agent_hook.hpp"
#include "runtime/vm/hooks/qemu_hook.hpp"

namespace blixard::vm {

class stats_hook final : public vm_hook {
 public:
  stats_hook(vm_common& vm, qemu_hook& qemu, agent_hook& agent)
      : vm_hook(vm), qemu_(qemu), agent_(agent), recorder_(vm.environment.options().recorder) {}
  ~stats_hook() override;
  stats_hook(const stats_hook&) = delete;
  stats_hook& operator=(const stats_hook&) = delete;

  void on_qmp_connected() override { has_balloon_.reset(); }
  void on_exit() override { addresses_.clear(); }
  void reconcile() override;
  void on_time() override;
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override;
  void add_to_report(pb::VmReport_One& report) const override;

 private:
  void track();
  void poll_balloon();
  void poll_file_systems();
  void poll_addresses();

  qemu_hook& qemu_;
  agent_hook& agent_;
  stats::recorder* const recorder_;  // null disables this hook

  // The values that were last passed to the recorder.
  std::shared_ptr<const pb::Vm> tracked_vm_;
  std::uint64_t tracked_pid_ = 0;
  std::vector<std::string> tracked_disks_;

  // The times of the next polls; nullopt while the guest is not running.
  std::optional<std::uint64_t> memory_ms_;
  std::optional<std::uint64_t> files_ms_;
  std::optional<std::uint64_t> addresses_ms_;
  std::vector<std::string> addresses_;
  std::optional<bool> has_balloon_;  // nullopt until this QEMU has been queried
  std::uint64_t memory_reported_at_ = 0;
};

}  // namespace blixard::vm

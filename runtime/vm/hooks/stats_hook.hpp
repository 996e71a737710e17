// Tells the node's recorder (runtime/stats) of a VM: where its counters are while it runs, and
// what its guest says of its memory and its file systems.
//
// All guests of a node are asked at the same instants, so that the supervisor wakes for them once.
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

  void connected() override { has_balloon_.reset(); }
  void settle() override;
  void on_time() override;
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override;

 private:
  void track();
  void ask_balloon();
  void ask_agent();

  qemu_hook& qemu_;
  agent_hook& agent_;
  stats::recorder* const recorder_;  // null: nothing is done

  // As the recorder was told last.
  std::shared_ptr<const pb::Vm> told_vm_;
  std::uint64_t told_pid_ = 0;
  std::vector<std::string> told_disks_;

  // The next questions; nothing: no guest runs.
  std::optional<std::uint64_t> memory_ms_;
  std::optional<std::uint64_t> files_ms_;
  std::optional<bool> has_balloon_;  // nothing: this QEMU was not asked yet
  std::uint64_t memory_said_at_ = 0;
};

}  // namespace blixard::vm

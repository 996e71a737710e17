// The health check of a VM that runs: carries out one check after the other, and gives the results
// to a judge (health.hpp). The cluster hears only of the judge's verdict, and the lifecycle shuts a
// VM down that is unwell, unless nobody would start it again.
#pragma once

#include <cstdint>
#include <optional>

#include "runtime/vm/guest/agent_work.hpp"
#include "runtime/vm/guest/health.hpp"
#include "runtime/vm/guest/port_check.hpp"
#include "runtime/vm/hooks/hook.hpp"

namespace blixard::vm {

class health_hook final : public vm_hook {
 public:
  /// A node that comes so much later than it wanted to has stood still itself.
  static constexpr std::uint64_t late_ms = 1000;

  health_hook(vm_common& vm, ask_agent ask, const guest_agent& channel);

  void reboots() override;
  void settle() override;
  void ended() override;
  void on_event(fd_role /*role*/) override { on_time(); }
  void on_time() override;
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override { return due_ms_; }
  void describe(pb::VmReport_One& report) const override;

 private:
  [[nodiscard]] bool runs() const { return vm_.lifecycle_state.now() == condition::running; }
  [[nodiscard]] bool is_checking() const { return port_ || command_ || ping_.is_open(); }
  [[nodiscard]] pb::Health first_verdict() const;
  [[nodiscard]] std::optional<std::uint64_t> next_ms() const;
  void begin_check();
  void begin_port_check();
  void look_at_check();
  void agent_failed(const error& e);
  void conclude(const pb::Why& failure);
  void drop_check();

  const guest_agent& channel_;
  const ask_agent ask_;
  pb::HealthCheck check_;              // that the judge is about
  std::optional<health_judge> judge_;  // nothing: it has no check, or is not up
  bool was_up_ = false;                // in this run
  std::optional<std::uint64_t> due_ms_;

  // The check that is under way: one of the three.
  std::optional<port_check> port_;
  std::optional<guest_command> command_;
  agent_call ping_;
  std::uint64_t until_ms_ = 0;
};

}  // namespace blixard::vm

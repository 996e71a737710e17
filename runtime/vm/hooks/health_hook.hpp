// Runs the health checks of a running VM, one at a time, and passes the results to a health_tracker
// (health.hpp). Only the resulting health is reported to the cluster. The VM's start/stop state
// machine (lifecycle.hpp) shuts down an unhealthy VM, unless the restart policy is `never`.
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
  /// If a timer fires this much too late, the node itself is assumed to have been paused.
  static constexpr std::uint64_t late_ms = 1000;

  health_hook(vm_common& vm, agent_sender submit, const guest_agent& channel);

  void on_reboot() override;
  void reconcile() override;
  void on_exit() override;
  void on_event(fd_role /*role*/) override { on_time(); }
  void on_time() override;
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override { return due_ms_; }
  void add_to_report(pb::VmReport_One& report) const override;

 private:
  [[nodiscard]] bool runs() const { return vm_.lifecycle_state.now() == condition::running; }
  [[nodiscard]] bool is_checking() const { return port_ || command_ || ping_.is_open(); }
  [[nodiscard]] pb::Health initial_health() const;
  [[nodiscard]] std::optional<std::uint64_t> next_ms() const;
  void begin_check();
  void begin_port_check();
  void poll_check();
  void agent_failed(const error& e);
  void finish_check(const pb::Why& failure);
  void drop_check();

  const guest_agent& channel_;
  const agent_sender send_to_agent_;
  pb::HealthCheck check_;                  // the check that tracker_ belongs to
  std::optional<health_tracker> tracker_;  // nullopt if the VM has no check or has not come up yet
  bool was_up_ = false;                    // during this run
  std::optional<std::uint64_t> due_ms_;

  // The check in progress. At most one of these three is active.
  std::optional<port_check> port_;
  std::optional<guest_command> command_;
  agent_call ping_;
  std::uint64_t check_deadline_ms_ = 0;
};

}  // namespace blixard::vm

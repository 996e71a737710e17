#include "runtime/vm/hooks/health_hook.hpp"

#include <algorithm>
#include <utility>

#include "messages/domain/vm_health.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/describe/reasons.hpp"
#include "runtime/describe/text.hpp"
#include "runtime/guard/shared/console.hpp"

namespace blixard::vm {

health_hook::health_hook(vm_common& vm, agent_sender submit, const guest_agent& channel)
    : vm_hook(vm), channel_(channel), send_to_agent_(std::move(submit)), ping_(send_to_agent_) {}

// ------------------------------------------------------------------ scheduling

pb::Health health_hook::initial_health() const {
  if (was_up_) return pb::HEALTH_UNKNOWN;
  // An earlier node process reported this same run as healthy.
  const bool is_known = vm_.wanted->health() == pb::HEALTH_WELL && vm_.state.pid != 0 &&
                        vm_.wanted->pid() == vm_.state.pid;
  // The VM was healthy on the source node of its live migration.
  const bool has_migrated = vm_.wanted->health() == pb::HEALTH_WELL && vm_.state.downtime_ms;
  return is_known || has_migrated ? pb::HEALTH_WELL : pb::HEALTH_STARTING;
}

void health_hook::reconcile() {
  if (!vm_.wanted) return;
  const auto& wanted = vm_.wanted->spec().health();
  if (!is_same_probe(wanted, check_)) {
    drop_check();
    tracker_.reset();
    check_ = wanted;
  }
  if (tracker_)
    tracker_->set_rules(rules_of(wanted));
  else if (runs() && has_health_check(vm_.wanted->spec()))
    tracker_.emplace(rules_of(wanted), initial_health(), vm_.now_ms);
  was_up_ = was_up_ || runs();
  const bool is_held = vm_.state.frozen || vm_.state.halted || vm_.state.stopping ||
                       channel_.holds_guest() || vm_.processes_frozen;
  // If there is no deadline and no check in progress, the VM was paused until now.
  if (tracker_ && (is_held || !runs() || (!due_ms_ && !is_checking())))
    tracker_->paused(vm_.now_ms);
  if (!runs()) drop_check();
  due_ms_ = next_ms();
}

std::optional<std::uint64_t> health_hook::next_ms() const {
  if (!tracker_ || !runs()) return std::nullopt;
  // Agent requests have their own timeouts. This deadline only detects whether the node was paused.
  auto at = tracker_->next_check_ms();
  if (is_checking())
    at = check_deadline_ms_ > vm_.now_ms ? check_deadline_ms_ : vm_.now_ms + late_ms;
  if (command_) at = std::min(at, command_->deadline().value_or(at));
  return ping_.is_answered() ? vm_.now_ms : std::max(at, vm_.now_ms);
}

void health_hook::on_time() {
  if (!tracker_ || !runs()) return;
  const bool is_due = !is_checking() && vm_.now_ms >= tracker_->next_check_ms();
  if (due_ms_ && vm_.now_ms > *due_ms_ + late_ms) tracker_->paused(vm_.now_ms);
  if (is_due) begin_check();
  poll_check();
}

void health_hook::on_reboot() {
  drop_check();
  if (tracker_) tracker_->on_reboot(vm_.now_ms);
}

void health_hook::on_exit() {
  drop_check();
  tracker_.reset();
  was_up_ = false;
  due_ms_.reset();
}

void health_hook::add_to_report(pb::VmReport_One& report) const {
  if (!tracker_) return;
  report.set_health(tracker_->health());
  if (tracker_->why().code() != pb::Why::NOTHING) *report.mutable_health_why() = tracker_->why();
}

// ------------------------------------------------------------------ running a check

void health_hook::begin_check() {
  const auto timeout_ms = tracker_->rules().timeout_ms;
  tracker_->begin_check();
  check_deadline_ms_ = vm_.now_ms + timeout_ms;
  if (check_.kind() == pb::HealthCheck::HTTP || check_.kind() == pb::HealthCheck::TCP)
    return begin_port_check();
  if (!vm_.is_qemu())
    return tracker_->cannot_check(describe::make_reason(pb::Why::NO_GUEST), vm_.now_ms);
  if (check_.kind() != pb::HealthCheck::EXEC)
    return ping_.submit({.command = "guest-ping", .within_ms = timeout_ms});
  pb::GuestExec order;
  order.add_argv("/bin/sh");
  order.add_argv("-c");
  order.add_argv(check_.command());
  order.set_timeout_ms(static_cast<std::uint32_t>(timeout_ms));
  // Discard the command's output, because anyone who can view the VM can see why it is unhealthy.
  command_.emplace(send_to_agent_, order, guest_command::output::dropped, vm_.now_ms);
}

void health_hook::begin_port_check() {
  const auto route = route_for_check(*vm_.wanted, vm_.plan);
  if (!route) return tracker_->cannot_check(route.error(), vm_.now_ms);
  auto begun = port_check::begin(check_, *route, vm_.plan.network_space);
  if (!begun) return tracker_->inconclusive(vm_.now_ms);
  port_ = std::move(*begun);
  vm_.environment.watch(vm_.id, fd_role::probe, port_->fd());
}

void health_hook::poll_check() {
  if (port_) {
    if (const auto why =
            port_->result(vm_.now_ms >= check_deadline_ms_ ? tracker_->rules().timeout_ms : 0))
      finish_check(*why);
  } else if (command_) {
    command_->work(vm_.now_ms);
    const auto end = command_->end();
    if (!end) return;
    if (!*end) return agent_failed(end->error());
    const auto code = (*end)->exit_code();
    finish_check(code == 0 ? pb::Why{} : describe::make_reason(pb::Why::CHECK_EXITED, {code}));
  } else if (const auto answer = ping_.take()) {
    *answer ? finish_check({}) : agent_failed(answer->error());
  }
}

void health_hook::agent_failed(const error& e) {
  constexpr std::size_t detail_max_bytes = 200;
  const auto timeout_ms = tracker_->rules().timeout_ms;
  if (e.code == errc::unavailable) {
    drop_check();
    return tracker_->inconclusive(vm_.now_ms);
  }
  if (e.code == errc::cancelled)
    return finish_check(describe::make_reason(pb::Why::CHECK_TOO_SLOW, {timeout_ms}));
  if (e.code == errc::timeout)
    return finish_check(describe::make_reason(pb::Why::AGENT_SILENT, {timeout_ms}));
  if (e.code == errc::unsupported) return finish_check(describe::make_reason(pb::Why::NO_AGENT));
  auto why = describe::make_reason(pb::Why::AGENT_REFUSES);
  why.set_said(describe::bounded(clean_line(e.message), detail_max_bytes));
  finish_check(why);
}

void health_hook::finish_check(const pb::Why& failure) {
  drop_check();
  if (failure.code() == pb::Why::NOTHING) return tracker_->passed(vm_.now_ms);
  tracker_->failed(failure, vm_.now_ms);
  if (tracker_->health() == pb::HEALTH_UNWELL &&
      vm_.lifecycle_state.desired().policy.when != restart_when::never)
    vm_.lifecycle_state.unhealthy(tracker_->why(), tracker_->was_healthy_ms(), vm_.now_ms);
}

void health_hook::drop_check() {
  port_.reset();
  command_.reset();
  if (ping_.is_open()) ping_ = agent_call{send_to_agent_};
}

}  // namespace blixard::vm

#include "runtime/vm/hooks/health_hook.hpp"

#include <algorithm>
#include <utility>

#include "messages/domain/vm_health.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/describe/reasons.hpp"
#include "runtime/describe/text.hpp"
#include "runtime/guard/shared/console.hpp"

namespace blixard::vm {

health_hook::health_hook(vm_common& vm, ask_agent ask, const guest_agent& channel)
    : vm_hook(vm), channel_(channel), ask_(std::move(ask)), ping_(ask_) {}

// ------------------------------------------------------------------ when it is checked

pb::Health health_hook::first_verdict() const {
  if (was_up_) return pb::HEALTH_UNKNOWN;
  // An earlier process of this node has seen this very run.
  const bool is_known = vm_.wanted->health() == pb::HEALTH_WELL && vm_.state.pid != 0 &&
                        vm_.wanted->pid() == vm_.state.pid;
  // So has the node that it comes from.
  const bool has_come = vm_.wanted->health() == pb::HEALTH_WELL && vm_.state.still_ms;
  return is_known || has_come ? pb::HEALTH_WELL : pb::HEALTH_STARTING;
}

void health_hook::settle() {
  if (!vm_.wanted) return;
  const auto& wanted = vm_.wanted->spec().health();
  if (!asks_the_same(wanted, check_)) {
    drop_check();
    judge_.reset();
    check_ = wanted;
  }
  if (judge_)
    judge_->follow(rules_of(wanted));
  else if (runs() && has_health_check(vm_.wanted->spec()))
    judge_.emplace(rules_of(wanted), first_verdict(), vm_.now_ms);
  was_up_ = was_up_ || runs();
  const bool is_held = vm_.state.frozen || vm_.state.halted || vm_.state.stopping ||
                       channel_.holds_guest() || vm_.holds_programs;
  // Without a deadline it was paused until now.
  if (judge_ && (is_held || !runs() || (!due_ms_ && !is_checking()))) judge_->paused(vm_.now_ms);
  if (!runs()) drop_check();
  due_ms_ = next_ms();
}

std::optional<std::uint64_t> health_hook::next_ms() const {
  if (!judge_ || !runs()) return std::nullopt;
  // The agent's line has a deadline for each question; this one shows whether the node stood still.
  auto at = judge_->next_check_ms();
  if (is_checking()) at = until_ms_ > vm_.now_ms ? until_ms_ : vm_.now_ms + late_ms;
  if (command_) at = std::min(at, command_->deadline().value_or(at));
  return ping_.is_answered() ? vm_.now_ms : std::max(at, vm_.now_ms);
}

void health_hook::on_time() {
  if (!judge_ || !runs()) return;
  const bool is_due = !is_checking() && vm_.now_ms >= judge_->next_check_ms();
  if (due_ms_ && vm_.now_ms > *due_ms_ + late_ms) judge_->paused(vm_.now_ms);
  if (is_due) begin_check();
  look_at_check();
}

void health_hook::reboots() {
  drop_check();
  if (judge_) judge_->reboots(vm_.now_ms);
}

void health_hook::ended() {
  drop_check();
  judge_.reset();
  was_up_ = false;
  due_ms_.reset();
}

void health_hook::describe(pb::VmReport_One& report) const {
  if (!judge_) return;
  report.set_health(judge_->health());
  if (judge_->why().code() != pb::Why::NOTHING) *report.mutable_health_why() = judge_->why();
}

// ------------------------------------------------------------------ one check

void health_hook::begin_check() {
  const auto timeout_ms = judge_->rules().timeout_ms;
  judge_->asks();
  until_ms_ = vm_.now_ms + timeout_ms;
  if (check_.kind() == pb::HealthCheck::HTTP || check_.kind() == pb::HealthCheck::TCP)
    return begin_port_check();
  if (!vm_.is_qemu())
    return judge_->is_impossible(describe::make_reason(pb::Why::NO_GUEST), vm_.now_ms);
  if (check_.kind() != pb::HealthCheck::EXEC)
    return ping_.ask({.command = "guest-ping", .within_ms = timeout_ms});
  pb::GuestExec order;
  order.add_argv("/bin/sh");
  order.add_argv("-c");
  order.add_argv(check_.command());
  order.set_timeout_ms(static_cast<std::uint32_t>(timeout_ms));
  // Whoever may see the VM may see why it is unwell: nothing that the command prints is part of it.
  command_.emplace(ask_, order, guest_command::output::dropped, vm_.now_ms);
}

void health_hook::begin_port_check() {
  const auto way = way_to_check(*vm_.wanted, vm_.plan);
  if (!way) return judge_->is_impossible(way.error(), vm_.now_ms);
  auto begun = port_check::begin(check_, *way, vm_.plan.network_space);
  if (!begun) return judge_->was_void(vm_.now_ms);
  port_ = std::move(*begun);
  vm_.environment.watch(vm_.id, fd_role::probe, port_->fd());
}

void health_hook::look_at_check() {
  if (port_) {
    if (const auto why = port_->result(vm_.now_ms >= until_ms_ ? judge_->rules().timeout_ms : 0))
      conclude(*why);
  } else if (command_) {
    command_->work(vm_.now_ms);
    const auto end = command_->end();
    if (!end) return;
    if (!*end) return agent_failed(end->error());
    const auto code = (*end)->exit_code();
    conclude(code == 0 ? pb::Why{} : describe::make_reason(pb::Why::CHECK_EXITED, {code}));
  } else if (const auto answer = ping_.take()) {
    *answer ? conclude({}) : agent_failed(answer->error());
  }
}

void health_hook::agent_failed(const error& e) {
  constexpr std::size_t said_max_bytes = 200;
  const auto timeout_ms = judge_->rules().timeout_ms;
  if (e.code == errc::unavailable) {
    drop_check();
    return judge_->was_void(vm_.now_ms);
  }
  if (e.code == errc::cancelled)
    return conclude(describe::make_reason(pb::Why::CHECK_TOO_SLOW, {timeout_ms}));
  if (e.code == errc::timeout)
    return conclude(describe::make_reason(pb::Why::AGENT_SILENT, {timeout_ms}));
  if (e.code == errc::unsupported) return conclude(describe::make_reason(pb::Why::NO_AGENT));
  auto why = describe::make_reason(pb::Why::AGENT_REFUSES);
  why.set_said(describe::bounded(clean_line(e.message), said_max_bytes));
  conclude(why);
}

void health_hook::conclude(const pb::Why& failure) {
  drop_check();
  if (failure.code() == pb::Why::NOTHING) return judge_->passed(vm_.now_ms);
  judge_->failed(failure, vm_.now_ms);
  if (judge_->health() == pb::HEALTH_UNWELL &&
      vm_.lifecycle_state.wish().policy.when != restart_when::never)
    vm_.lifecycle_state.unhealthy(judge_->why(), judge_->was_well_ms(), vm_.now_ms);
}

void health_hook::drop_check() {
  port_.reset();
  command_.reset();
  if (ping_.is_open()) ping_ = agent_call{ask_};
}

}  // namespace blixard::vm

// See jobs.hpp.
#include "runtime/state/rules/vm/jobs.hpp"

#include <algorithm>
#include <string>
#include <utility>

#include "messages/domain/levels.hpp"
#include "messages/domain/vm_job.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/base/faults/injected_bugs.hpp"
#include "runtime/base/text/utf8.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/rules/cluster/events.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

bool names_field(const pb::VmSet& request, int field) {
  return std::ranges::count(request.fields(), static_cast<std::uint32_t>(field)) != 0;
}

void start_ttl_timer(const moment& now, pb::Vm& vm) {
  const auto seconds = vm.spec().ttl_seconds();
  auto& lifetime = *vm.mutable_lifetime();
  lifetime.set_since_index(seconds == 0 ? 0 : now.index.value());
  lifetime.set_ends_ms(seconds == 0 ? 0 : now.time_ms + std::int64_t{seconds} * 1000);
}

reason ended_as(job_end how) {
  return make_reason(reason::JOB_ENDED, {static_cast<std::uint64_t>(how)});
}

job_end job_deletion_cause(const pb::Vm& vm) {
  return vm.lifetime().expired() ? job_end::time_up : job_end::deleted;
}

/// Adds the last lines of the job's output to `end`, as many as fit in an event.
void add_output(const pb::VmEnd& reported_end, reason& end) {
  std::size_t bytes_left = job_limits::output_bytes;
  const auto& lines = reported_end.output();
  for (auto line = lines.rbegin(); line != lines.rend(); ++line) {
    if (bytes_left == 0 || static_cast<std::size_t>(end.names_size()) == job_limits::output_lines)
      break;
    end.add_names(std::string{utf8_tail(*line, bytes_left)});
    bytes_left -= std::min(bytes_left, line->size());
  }
  std::reverse(end.mutable_names()->begin(), end.mutable_names()->end());
}

/// Shortens the reported cause: keeps its first line and drops the node's next step, because the
/// event also has to hold the output.
reason cause_of_end(const reason& why) {
  auto out = make_reason(why.code());
  if (!why.n().empty()) out.add_n(why.n(0));
  out.set_said(bounded(why.said().substr(0, why.said().find('\n')), limits::vm_event_max_bytes));
  return out;
}

reason reported_job_end(const pb::Vm& vm, const pb::VmReport::One& report) {
  if (report.gone() && !report.end().has_exit_code()) return ended_as(job_deletion_cause(vm));
  auto end = ended_as(report.end().of_command() ? job_end::with_command : job_end::by_itself);
  if (report.end().has_exit_code()) {
    end.add_n(std::min(report.end().exit_code(), job_limits::exit_code));
    return end;
  }
  return report.end().of_command() ? end : because(std::move(end), cause_of_end(report.why()));
}

void emit_job_end(const command_context& w, const pb::Vm& vm, reason end) {
  emit_event(w, {"vm", vm.spec().tenant(), vm.spec().name(), vm.node()}, std::move(end));
}

void remove_job(const command_context& w, const pb::Vm& vm, reason::Code why) {
  pb::VmAction how;
  how.set_action(pb::VM_DELETE);
  how.set_force(true);
  how.set_now(!vm.lifetime().to_trash());
  delete_vm_with_reason(w, vm, how, why);
}

void expire_vm(const command_context& w, const pb::VmExpire& request, pb::Answer& answer) {
  const auto vm = w.vms_and_nodes.vm(vm_id{request.vm()});
  if (!vm) return refuse(answer, errc::not_found, "there is no VM " + std::to_string(request.vm()));
  const bool is_current_ttl =
      request.since_index() != 0 && request.since_index() == vm->lifetime().since_index();
  if (!is_current_ttl && !injected(bug::old_limit_counts))
    return refuse(answer, errc::conflict, "the VM's TTL has changed");
  if (w.level() >= one_clock_level && w.time_ms < vm->lifetime().ends_ms() && is_current_ttl)
    return refuse(answer, errc::invalid_state, "the VM's TTL has not expired");
  if (vm->workflow() != 0) return refuse(answer, errc::conflict, "the VM is locked by a task");
  answer.mutable_done();
  if (vm->desired() == pb::DESIRED_DELETED) return;
  pb::Vm next = *vm;
  next.mutable_lifetime()->set_expired(true);
  remove_job(w, next, reason::TIME_IS_UP);
}

}  // namespace

tl::expected<void, error> check_job(const pb::VmSpec& spec) {
  const auto reject = [](std::string why, std::string hint) {
    return tl::unexpected(make_error(errc::invalid_argument, std::move(why), std::move(hint)));
  };
  if (!pb::OnExit_IsValid(spec.on_exit())) return reject("unknown --on-exit", "use keep or delete");
  if (spec.ttl_seconds() > job_limits::ttl_seconds)
    return reject("the TTL is longer than a year", "use a shorter one, such as --ttl 10m");
  if (spec.is_protected() && is_job(spec))
    return reject("a protected VM cannot delete itself",
                  "omit --ttl and --on-exit, or --protection");
  if (is_deleted_on_exit(spec) && spec.restart().when() == pb::RESTART_ALWAYS)
    return reject("a VM with --restart always never exits, so --on-exit delete would not delete it",
                  "use --restart never or --restart on-failure");
  return {};
}

void begin_job(const pb::VmCreate& create, const moment& now, pb::Vm& vm) {
  if (now.level < jobs_level || !is_job(vm.spec())) return;
  if (create.has_restored())
    clear_job_settings(vm, now);
  else
    start_ttl_timer(now, vm);
}

void update_job_lifetime(const pb::VmSet& request, const moment& now, pb::Vm& vm) {
  if (now.level < jobs_level) return;
  const bool has_new_ttl = names_field(request, pb::VmSpec::kTtlSecondsFieldNumber);
  if (!has_new_ttl && !names_field(request, pb::VmSpec::kOnExitFieldNumber)) return;
  if (!is_job(vm.spec())) return vm.clear_lifetime();
  // A VM that becomes a job later goes to the trash when it is deleted: it may hold years of data,
  // and the command may have named the wrong VM.
  if (!vm.has_lifetime()) vm.mutable_lifetime()->set_to_trash(true);
  if (has_new_ttl) start_ttl_timer(now, vm);
}

void clear_job_settings(pb::Vm& vm, const moment& now) {
  if (!is_job(vm.spec())) return;
  vm.mutable_spec()->clear_ttl_seconds();
  vm.mutable_spec()->clear_on_exit();
  vm.clear_lifetime();
  emit_event(vm, now, reason::JOB_LIFTED);
}

bool apply_job_report(const command_context& w, const pb::Vm& vm, const pb::VmReport::One& report) {
  if (!report.has_end() || !vm.has_lifetime() || vm.lifetime().has_end()) return false;
  const bool is_deleting = vm.desired() == pb::DESIRED_DELETED;
  const bool deletes_on_exit = is_deleted_on_exit(vm.spec());
  // Without --on-exit delete, a job that its node gave up on is retried on another node.
  if (is_deleting ? !report.gone()
                  : (report.gave_up() || report.end().of_command()) && !deletes_on_exit)
    return false;
  const bool is_wanted = vm.desired() == pb::DESIRED_RUNNING || vm.desired() == pb::DESIRED_PAUSED;
  // A cold migration stopped the job, and it restarts on the target node.
  if (!is_deleting && is_leaving(vm) && !report.end().of_command()) return false;
  pb::Vm next = vm;
  auto end = reported_job_end(vm, report);
  *next.mutable_lifetime()->mutable_end() = end;
  add_output(report.end(), end);
  emit_job_end(w, vm, std::move(end));
  // --on-exit delete does not apply to a failure that was recorded before the flag was set.
  const bool had_already_failed =
      vm.phase() == pb::PHASE_FAILED && vm.why().then().code() != reason::RESTARTS;
  if (deletes_on_exit && is_wanted && !had_already_failed)
    remove_job(w, next, reason::GOES_ON_EXIT);
  else
    w.vms_and_nodes.put_vm(std::move(next));
  return true;
}

void emit_job_deleted(const command_context& w, const pb::Vm& vm) {
  if (vm.has_lifetime() && !vm.lifetime().has_end())
    emit_job_end(w, vm, ended_as(job_deletion_cause(vm)));
}

const rule_set& job_rules() {
  using c = pb::Command;
  static const rule_set jobs{
      .commands = {{c::kVmExpireFieldNumber, jobs_level, proposer::node, size_check::not_needed,
                    replica_effect::run, data_flow::none, needs::nodes_only,
                    run<&c::vm_expire, expire_vm>}}};
  return jobs;
}

}  // namespace blixard::state

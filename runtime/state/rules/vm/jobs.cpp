// See jobs.hpp.
#include "runtime/state/rules/vm/jobs.hpp"

#include <algorithm>
#include <string>
#include <utility>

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

void count_from(const moment& now, pb::Vm& vm) {
  const auto seconds = vm.spec().ttl_seconds();
  auto& lifetime = *vm.mutable_lifetime();
  lifetime.set_since_index(seconds == 0 ? 0 : now.index.value());
  lifetime.set_ends_ms(seconds == 0 ? 0 : now.time_ms + std::int64_t{seconds} * 1000);
}

reason ended_as(job_end how) {
  return make_reason(reason::JOB_ENDED, {static_cast<std::uint64_t>(how)});
}

job_end how_it_goes(const pb::Vm& vm) {
  return vm.lifetime().expired() ? job_end::time_up : job_end::deleted;
}

/// Adds the last lines of the job's output to `end`, as many as fit in an event.
void add_output(const pb::VmEnd& said_by_node, reason& end) {
  std::size_t bytes_left = job_limits::output_bytes;
  const auto& lines = said_by_node.output();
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

reason end_in(const pb::Vm& vm, const pb::VmReport::One& one) {
  if (one.gone() && !one.end().has_exit_code()) return ended_as(how_it_goes(vm));
  auto end = ended_as(one.end().of_command() ? job_end::with_command : job_end::by_itself);
  if (one.end().has_exit_code()) {
    end.add_n(std::min(one.end().exit_code(), job_limits::exit_code));
    return end;
  }
  return one.end().of_command() ? end : because(std::move(end), cause_of_end(one.why()));
}

void tell_end(const at_work& w, const pb::Vm& vm, reason end) {
  note(w, {"vm", vm.spec().tenant(), vm.spec().name(), vm.node()}, std::move(end));
}

void remove_job(const at_work& w, const pb::Vm& vm, reason::Code why) {
  pb::VmAction how;
  how.set_action(pb::VM_DELETE);
  how.set_force(true);
  how.set_now(!vm.lifetime().to_trash());
  remove_for(w, vm, how, why);
}

void expire_vm(const at_work& w, const pb::VmExpire& request, pb::Answer& answer) {
  const auto vm = w.vms_and_nodes.vm(vm_id{request.vm()});
  if (!vm) return refuse(answer, errc::not_found, "there is no VM " + std::to_string(request.vm()));
  const bool is_its =
      request.since_index() != 0 && request.since_index() == vm->lifetime().since_index();
  if (!is_its && !injected(bug::old_limit_counts))
    return refuse(answer, errc::conflict, "the VM's TTL has changed");
  answer.mutable_done();
  if (vm->desired() == pb::DESIRED_DELETED) return;
  pb::Vm next = *vm;
  next.mutable_lifetime()->set_expired(true);
  remove_job(w, next, reason::TIME_IS_UP);
}

}  // namespace

tl::expected<void, error> check_job(const pb::VmSpec& spec) {
  const auto no = [](std::string why, std::string hint) {
    return tl::unexpected(make_error(errc::invalid_argument, std::move(why), std::move(hint)));
  };
  if (!pb::OnExit_IsValid(spec.on_exit())) return no("unknown --on-exit", "use keep or delete");
  if (spec.ttl_seconds() > job_limits::ttl_seconds)
    return no("the TTL is longer than a year", "use a shorter one, such as --ttl 10m");
  if (goes_on_exit(spec) && spec.restart().when() == pb::RESTART_ALWAYS)
    return no("a VM with --restart always never exits, so --on-exit delete would not delete it",
              "use --restart never or --restart on-failure");
  return {};
}

void begin_job(const pb::VmCreate& create, const moment& now, pb::Vm& vm) {
  if (now.level < jobs_level || !is_job(vm.spec())) return;
  if (create.has_restored())
    lift_job(vm, now);
  else
    count_from(now, vm);
}

void change_job(pb::VmSpec& to, const pb::VmSet& request) {
  if (names_field(request, pb::VmSpec::kTtlSecondsFieldNumber))
    to.set_ttl_seconds(request.spec().ttl_seconds());
  if (names_field(request, pb::VmSpec::kOnExitFieldNumber))
    to.set_on_exit(request.spec().on_exit());
}

void follow_job_change(const pb::VmSet& request, const moment& now, pb::Vm& vm) {
  if (now.level < jobs_level) return;
  const bool has_new_time = names_field(request, pb::VmSpec::kTtlSecondsFieldNumber);
  if (!has_new_time && !names_field(request, pb::VmSpec::kOnExitFieldNumber)) return;
  if (!is_job(vm.spec())) return vm.clear_lifetime();
  // A VM that becomes a job later goes to the trash when it is deleted: it may hold years of data,
  // and the command may have named the wrong VM.
  if (!vm.has_lifetime()) vm.mutable_lifetime()->set_to_trash(true);
  if (has_new_time) count_from(now, vm);
}

void lift_job(pb::Vm& vm, const moment& now) {
  if (!is_job(vm.spec())) return;
  vm.mutable_spec()->clear_ttl_seconds();
  vm.mutable_spec()->clear_on_exit();
  vm.clear_lifetime();
  note(vm, now, reason::JOB_LIFTED);
}

bool hear_of_job(const at_work& w, const pb::Vm& vm, const pb::VmReport::One& one) {
  if (!one.has_end() || !vm.has_lifetime() || vm.lifetime().has_end()) return false;
  const bool is_deleting = vm.desired() == pb::DESIRED_DELETED;
  const bool goes = goes_on_exit(vm.spec());
  // Without --on-exit delete, a job that its node gave up on is retried on another node.
  if (is_deleting ? !one.gone() : (one.gave_up() || one.end().of_command()) && !goes) return false;
  const bool is_wanted = vm.desired() == pb::DESIRED_RUNNING || vm.desired() == pb::DESIRED_PAUSED;
  // A cold migration stopped the job, and it restarts on the target node.
  if (!is_deleting && is_leaving(vm) && !one.end().of_command()) return false;
  pb::Vm next = vm;
  auto end = end_in(vm, one);
  *next.mutable_lifetime()->mutable_end() = end;
  add_output(one.end(), end);
  tell_end(w, vm, std::move(end));
  // --on-exit delete does not apply to a failure that was recorded before the flag was set.
  const bool was_over =
      vm.phase() == pb::PHASE_FAILED && vm.why().then().code() != reason::RESTARTS;
  if (goes && is_wanted && !was_over)
    remove_job(w, next, reason::GOES_ON_EXIT);
  else
    w.vms_and_nodes.put_vm(std::move(next));
  return true;
}

void note_job_is_gone(const at_work& w, const pb::Vm& vm) {
  if (vm.has_lifetime() && !vm.lifetime().has_end()) tell_end(w, vm, ended_as(how_it_goes(vm)));
}

const rule_set& job_rules() {
  using c = pb::Command;
  static const rule_set jobs{
      .commands = {{c::kVmExpireFieldNumber, jobs_level, proposer::node, room::not_needed,
                    needs::a_node, run<&c::vm_expire, expire_vm>}}};
  return jobs;
}

}  // namespace blixard::state

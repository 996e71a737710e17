#include "runtime/cli/core/suspension.hpp"

#include <algorithm>

#include "messages/domain/vm_suspension.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {
namespace {

/// Returns the VM's newest event of kind `what` after log index `since`, or null.
const pb::VmEvent* event_since(const pb::Vm& vm, log_index since, pb::Why::Code what) {
  const auto found = std::find_if(vm.events().rbegin(), vm.events().rend(), [&](const auto& e) {
    return e.index() > since.value() && e.why().code() == what;
  });
  return found == vm.events().rend() ? nullptr : &*found;
}

const char* suspension_step_name(pb::Suspension::Step step) {
  if (step == pb::Suspension::SAVING) return "saving";
  return step == pb::Suspension::LOADING ? "loading" : "saved";
}

}  // namespace

std::string shown_phase(const pb::Vm& vm) {
  return is_suspended(vm) ? suspended_phase : phase_name(vm.phase());
}

std::string shown_desired(const pb::Vm& vm) {
  return should_be_suspended(vm) ? suspended_phase : desired_name(vm.desired());
}

std::string host_stop_name(pb::OnHostStop what) {
  if (what == pb::HOST_STOP_SUSPEND) return "suspend";
  return what == pb::HOST_STOP_SHUTDOWN ? "shutdown" : "move";
}

std::string suspension_text(const pb::Vm& vm) {
  if (!vm.has_suspension()) return {};
  const auto& s = vm.suspension();
  if (s.step() == pb::Suspension::LOADING)
    return "being loaded, " + std::to_string(s.percent()) + " %";
  const auto size = format_size(s.bytes() / limits::MiB * limits::MiB);
  if (s.step() == pb::Suspension::SAVING)
    return s.bytes() < limits::MiB ? "being saved" : "being saved, " + size + " so far";
  if (s.saved_ms() == 0) return "was being saved when its node last reported";
  return size + ", saved " + format_utc(s.saved_ms());
}

json suspension_json(const pb::Vm& vm) {
  if (!vm.has_suspension()) return nullptr;
  const auto& s = vm.suspension();
  return {{"step", suspension_step_name(s.step())},
          {"bytes", s.bytes()},
          {"percent", s.percent()},
          {"saved_ms", s.saved_ms()}};
}

std::optional<error> suspension_failure(const pb::Vm& vm, log_index since) {
  const auto& spec = vm.spec();
  const auto typed = [&](const char* command, const char* flag = "") {
    return "`" + command_about(command, spec.tenant(), spec.name()) + flag + "`";
  };
  const auto failure = [&](const pb::VmEvent& e, std::string hint) {
    return make_error(errc::invalid_state, shown_name(spec) + ": " + e.text(), std::move(hint));
  };
  if (const auto* e = event_since(vm, since, pb::Why::NOT_SUSPENDED))
    return failure(*e, "the guest continues as before");
  const auto boots =
      typed("vm start", " --discard-memory") + " boots the VM without its saved memory";
  for (const auto what : {pb::Why::NOT_RESUMED, pb::Why::WAITS_WITH_MEMORY})
    if (const auto* e = event_since(vm, since, what)) return failure(*e, boots);
  const auto* lost = event_since(vm, since, pb::Why::MEMORY_LOST);
  if (lost != nullptr && vm.desired() == pb::DESIRED_STOPPED)
    return failure(*lost, typed("vm start") + " boots the VM");
  return std::nullopt;
}

std::string lost_memory_note(const pb::Vm& vm, log_index since) {
  const auto* lost = event_since(vm, since, pb::Why::MEMORY_LOST);
  return lost == nullptr ? "" : shown_name(vm.spec()) + ": " + printable(lost->text());
}

}  // namespace blixard::cli

#include "runtime/state/rules/vm/allowed.hpp"

#include <optional>
#include <string>
#include <utility>

#include "messages/domain/error_details.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/verification.hpp"
#include "runtime/describe/reasons.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

using model::vm_state;

/// Below stored_checksums_level, a verification needs a guest, as a restart does.
std::optional<vm_state> obstacle_at(std::uint32_t level, operation what, const pb::Vm& vm) {
  const auto obstacle = model::obstacle_to(what, vm);
  const bool needs_guest =
      level < stored_checksums_level && (what == operation::verify || what == operation::repair);
  const auto lacks_guest = needs_guest ? model::obstacle_to(operation::restart, vm) : std::nullopt;
  return lacks_guest ? std::min(*lacks_guest, obstacle.value_or(*lacks_guest)) : obstacle;
}

/// Returns the obstacle below operations_level, where the released versions differ from the table.
std::optional<vm_state> released_obstacle(operation what, const pb::Vm& vm) {
  const auto obstacle = obstacle_at(0, what, vm);
  const auto is = [&](vm_state state) { return obstacle == state; };
  if (what == operation::pause && !is(vm_state::deleting) && !vm.has_suspension()) {
    if (vm.desired() == pb::DESIRED_PAUSED) return std::nullopt;
    if (!obstacle && vm.phase() == pb::PHASE_PAUSED) return vm_state::stalled;
  }
  const bool should_run = vm.desired() == pb::DESIRED_RUNNING || vm.desired() == pb::DESIRED_PAUSED;
  const bool is_exception =
      what == operation::migrate || what == operation::run_backup ||
      (is(vm_state::deleting) &&
       (what == operation::attach_disk || what == operation::grow_disk)) ||
      (is(vm_state::migrating) &&
       (what == operation::set_firmware || what == operation::restore_snapshot ||
        (what == operation::set_cd && !vm.moving().live()))) ||
      (vm.has_suspension() && should_run &&
       (what == operation::verify ||
        (what == operation::repair && vm.node() != 0 && vm.move_to() == 0)));
  return is_exception ? std::nullopt : obstacle;
}

/// Returns the message after the VM's name, and the hint, at the levels that replicate them.
std::pair<std::string, std::string> released_refusal(operation what, const pb::Vm& vm) {
  const std::string phase = "is " + std::string{phase_name(vm.phase())};
  const auto stop_first = "`vm stop " + vm.spec().name() + "` first";
  const bool detaches = what == operation::detach_disk || what == operation::detach_system_disk;
  if (what == operation::restore_snapshot) return {phase + ", not stopped", stop_first};
  if (vm.desired() == pb::DESIRED_DELETED && detaches)
    return {vm.keep_disks() ? "is being deleted, and leaves its disks"
                            : "is being deleted with its disks",
            {}};
  if (vm.desired() == pb::DESIRED_DELETED) return {"is being deleted", {}};
  if (detaches)
    return {phase + ", and keeps the disk that it was created with while it is", stop_first};
  if (what == operation::start) return {"is paused, not stopped", "resume it"};
  if (what == operation::restart) return {"is stopped", "start it"};
  if (what == operation::resume) return {"is stopped, not paused", "start it"};
  return {phase + ", not running", {}};
}

}  // namespace

bool check_allowed(operation what, const pb::Vm& vm, std::uint32_t level, pb::Answer& answer) {
  const auto obstacle =
      level < operations_level ? released_obstacle(what, vm) : obstacle_at(level, what, vm);
  if (!obstacle) return true;
  if (level < codes_level) {
    auto [why, hint] = released_refusal(what, vm);
    refuse(answer, errc::invalid_state, vm_label(vm) + " " + why, std::move(hint));
  } else {
    auto why = model::refusal_of(what, *obstacle, vm.spec());
    if (const auto id = std::to_string(vm.workflow()); obstacle == vm_state::locked)
      why.hint = "`task show " + id + "` shows its steps, and `task cancel " + id + "` cancels it";
    set_error(answer, why);
  }
  return false;
}

bool is_at_rest(const pb::Vm& vm) noexcept {
  if (vm.has_suspension()) return false;
  if (vm.has_left_behind() && vm.left_behind().generation() == vm.generation()) return false;
  return vm.node() == 0 || (vm.desired() == pb::DESIRED_STOPPED && vm.phase() == pb::PHASE_STOPPED);
}

bool check_hardware_may_change(const pb::Vm& vm, std::uint32_t level, pb::Answer& answer) {
  if (level < operations_level && is_at_rest(vm)) return true;
  if (!check_allowed(operation::set_hardware, vm, level, answer)) return false;
  if (is_at_rest(vm)) return true;
  refuse(
      answer, errc::invalid_state,
      vm_label(vm) + " may still be paused on a node that is down, so its hardware cannot change",
      "`vm stop " + vm.spec().name() + "` first");
  return false;
}

}  // namespace blixard::state

#include "runtime/model/vm_operations.hpp"

#include <algorithm>
#include <string>

#include "messages/domain/vm_suspension.hpp"
#include "runtime/base/text/names.hpp"

namespace blixard::model {
namespace {

using op = operation;
using in = vm_state;

// clang-format off
constexpr state_row state_rows[] = {
  {in::never_started, "new", "created with `--stopped`, imported or given new disks, and not started since",
   "is stopped and has no node yet"},
  {in::stopped, "stopped", "shut down or powered off", "is stopped"},
  {in::pending, "pending", "should run, but waits for a node", "is waiting for a node"},
  {in::starting, "starting", "being started or restarted on its node", "is starting"},
  {in::running, "running", "up", "is running"},
  {in::paused, "paused", "paused by a user", "is paused"},
  {in::stalled, "stalled", "paused by its node, because the host's disk is full or has failed",
   "has been paused by its node"},
  {in::stopping, "stopping", "shutting down", "is stopping"},
  {in::failed, "failed", "should run, but has crashed or could not be started", "has failed"},
  {in::suspending, "suspending", "its memory is being saved or loaded",
   "is being suspended or resumed"},
  {in::suspended, "suspended", "stopped, with its memory saved on its node", "is suspended"},
  {in::migrating, "migrating", "on its way to another node; the VM is also in another state",
   "is migrating"},
  {in::locked, "locked", "a task rolls it back or replaces its disks; the VM is also in another state",
   "is locked by a task"},
  {in::is_protected, "protected", "has `--protection on`; the VM is also in another state",
   "is protected"},
  {in::has_protected_disk, "protected disk",
   "an attached disk has `--protection on`; the VM is also in another state", "has a protected disk"},
  {in::deleting, "deleting", "being powered off and deleted", "is being deleted"},
  {in::in_trash, "in trash", "deleted, but its disk is still kept", "is in the trash"},
};

constexpr operation_row operation_rows[] = {
  //                        new
  //                        | stopped
  //                        | | pending
  //                        | | | starting
  //                        | | | | running
  //                        | | | | | paused
  //                        | | | | | | stalled
  //                        | | | | | | | stopping
  //                        | | | | | | | | failed
  //                        | | | | | | | | | suspending
  //                        | | | | | | | | | | suspended
  //                        | | | | | | | | | | | migrating
  //                        | | | | | | | | | | | | locked
  //                        | | | | | | | | | | | | | protected
  //                        | | | | | | | | | | | | | | protected disk
  //                        | | | | | | | | | | | | | | | deleting
  //                        | | | | | | | | | | | | | | | | in trash
  {op::start,              "y y y y y - y y y y y y - y y - -", "vm start", "it cannot be started"},
  {op::stop,               "y y y y y y y y y - - y - y y - -", "vm stop", "it cannot be shut down"},
  {op::power_off,          "y y y y y y y y y y y y y y y - -", "vm stop --force",
   "it cannot be powered off"},
  {op::restart,            "- - y y y y y - y - - y - y y - -", "vm restart", "it cannot be restarted"},
  {op::pause,              "- - - - y y y - - - - y - y y - -", "vm pause", "it cannot be paused"},
  {op::resume,             "- - y y y y y - y y y y - y y - -", "vm resume", "it cannot be resumed"},
  {op::suspend,            "- - - - y y y - - y y - - y y - -", "vm suspend", "it cannot be suspended"},
  {op::migrate,            "- y - y y y y y y - - y - y y - -", "vm migrate", "it cannot migrate"},
  {op::remove,             "y y y y y y y y y y y y - - y y -", "vm delete", "it cannot be deleted"},
  {op::undelete,           "- - - - - - - - - - - - - - - - y", "vm undelete", {}},
  {op::purge,              "- - - - - - - - - - - - - - - - y", "trash delete", {}},
  {op::set,                "y y y y y y y y y y y y - y y - -", "vm set",
   "its settings cannot be changed"},
  {op::rename,             "y y y y y y y y y - y - - y y - -", "vm rename", "it cannot be renamed"},
  {op::set_cd,             "y y y y y y y y y - - - - y y - -", "vm set --cdrom",
   "its CDs cannot be changed"},
  {op::set_hardware,       "y y y - - - - - - - - - - y y - -",
   "vm set --tpm|vm set --os|vm set --device|vm set --user",
   "its TPM, --os, host devices and first-boot settings cannot be changed"},
  {op::set_firmware,       "y y - - - - - - - - - - - y y - -", "vm set --firmware",
   "its firmware cannot be changed"},
  {op::attach_disk,        "y y y y y y y y y - - y - y y - -", "disk attach",
   "no disk can be attached to it"},
  {op::detach_disk,        "y y y y y y y y y - - y - y y - -", "disk detach",
   "its disks cannot be detached"},
  {op::detach_system_disk, "y y - - - - - - - - - y - y y - -", "disk detach VM",
   "its system disk cannot be detached"},
  {op::grow_disk,          "y y y y y y y y y - - y - y y - -", "disk set --size|vm set --disk",
   "its disks cannot be enlarged"},
  {op::move_disk,          "y y y y y y y y y - - - - y y - -", "disk move",
   "its disks cannot be moved to another pool"},
  {op::verify,             "- y y y y y y - y - y y - y y - -", "disk verify",
   "its replicas cannot be compared"},
  {op::repair,             "- y - y y y y - y - y - - y y - -", "disk verify --repair",
   "its replicas cannot be repaired"},
  {op::snapshot,           "y y y y y y y y y y y y y y y - -", "snapshot create|backup create|vm export",
   "its disks cannot be copied"},
  {op::snapshot_memory,    "- - - - y - - - - - - - - y y - -", "snapshot create --memory",
   "its memory cannot be saved"},
  {op::restore_snapshot,   "y y - - - - - - - - - - - - - - -", "snapshot restore",
   "it cannot be rolled back"},
  {op::accept_loss,        "y y y y y - y y y y y y - - - - -", "vm start --accept-loss",
   "no loss of its data can be accepted"},
  {op::new_tpm,            "y y y - - - - - - - - - - - y - -", "vm set --new-tpm",
   "its TPM cannot be replaced"},
  {op::expire,             "y y y y y y y y y y y y - - y - -", "vm set --ttl|vm set --on-exit",
   "it cannot be set to delete itself"},
  {op::run_backup,         "y y y y y y y y y y y y y y y - -", "backup run",
   "it cannot be backed up"},
};
// clang-format on

const operation_row& row_of(operation what) {
  return operation_rows[static_cast<std::size_t>(what)];
}

bool has_never_run(const pb::Vm& vm) {
  return vm.node() == 0 && vm.placed_index() == 0 &&
         std::ranges::all_of(vm.disks(), [](const pb::Disk& d) { return d.copies().empty(); });
}

/// Returns the state of a VM that should be running or paused.
vm_state state_by_phase(const pb::Vm& vm) {
  const auto phase = vm.phase();
  if (phase == pb::PHASE_PENDING) return in::pending;
  if (phase == pb::PHASE_FAILED || phase == pb::PHASE_STOPPED) return in::failed;
  if (phase != pb::PHASE_RUNNING && phase != pb::PHASE_PAUSED) return in::starting;
  if (vm.desired() == pb::DESIRED_PAUSED) return in::paused;
  return phase == pb::PHASE_RUNNING ? in::running : in::stalled;
}

/// Returns a command for the VM in backticks, such as "`vm stop web --tenant shop --force`".
std::string command_for(const pb::VmSpec& vm, std::string_view command,
                        std::string_view flags = {}) {
  std::string out = "`" + std::string{command} + " " + vm.name();
  if (tenant_or_default(vm.tenant()) != default_tenant) out += " --tenant " + vm.tenant();
  return out + (flags.empty() ? "" : " ") + std::string{flags} + "`";
}

/// Returns the hint for an operation that a running VM allows.
std::string how_to_run(operation what, vm_state state, const pb::VmSpec& vm) {
  const bool wants_to_run = what == op::start || what == op::restart || what == op::resume;
  if (state == in::pending || state == in::starting) return command_for(vm, "wait vm") + " first";
  if (state == in::stalled) return command_for(vm, "vm show") + " shows why";
  if (state == in::stopping)
    return command_for(vm, "wait vm", "--for stopped") + ", then " + command_for(vm, "vm start");
  if (state == in::paused)
    return command_for(vm, "vm resume") + (wants_to_run ? " resumes it" : " first");
  if (state != in::suspending && state != in::suspended)
    return command_for(vm, "vm start") + (wants_to_run ? " starts it" : " first");
  const auto resume = command_for(vm, "vm resume") + " first";
  if (what == op::restart)
    return resume + "; " + command_for(vm, "vm start", "--discard-memory") +
           " boots it without its memory";
  if (!row_of(what).allows(in::stopped)) return resume;
  return resume + "; " + command_for(vm, "vm stop", "--force") + " discards its memory";
}

/// Returns the hint for an operation that only a stopped VM allows.
std::string how_to_stop(vm_state state, const pb::VmSpec& vm) {
  if (state == in::stopping) return command_for(vm, "wait vm", "--for stopped") + " first";
  if (state != in::suspending && state != in::suspended)
    return command_for(vm, "vm stop") + " first";
  return command_for(vm, "vm resume") + " and " + command_for(vm, "vm stop") + " first; " +
         command_for(vm, "vm stop", "--force") + " discards its memory";
}

}  // namespace

bool operation_row::allows(vm_state state) const noexcept {
  return cells[2 * static_cast<std::size_t>(state)] == 'y';
}

std::span<const state_row> vm_states() { return state_rows; }
std::span<const operation_row> vm_operations() { return operation_rows; }

std::vector<vm_state> states_of(const pb::Vm& vm) {
  if (vm.desired() == pb::DESIRED_DELETED) return {in::deleting};
  std::vector<vm_state> out;
  if (vm.workflow() != 0) out.push_back(in::locked);
  if (vm.spec().is_protected()) out.push_back(in::is_protected);
  if (std::ranges::any_of(vm.disks(), &pb::Disk::is_protected))
    out.push_back(in::has_protected_disk);
  if (vm.has_suspension())
    out.push_back(is_suspended(vm) ? in::suspended : in::suspending);
  else if (vm.desired() != pb::DESIRED_STOPPED)
    out.push_back(state_by_phase(vm));
  else if (vm.phase() != pb::PHASE_STOPPED)
    out.push_back(in::stopping);
  else
    out.push_back(has_never_run(vm) ? in::never_started : in::stopped);
  if (vm.has_suspension()) return out;
  if (vm.desired() == pb::DESIRED_PAUSED && out.back() != in::paused) out.push_back(in::paused);
  if (vm.move_to() != 0) out.push_back(in::migrating);
  return out;
}

std::optional<vm_state> obstacle_to(operation what, const pb::Vm& vm) {
  for (const auto state : states_of(vm))
    if (!row_of(what).allows(state)) return state;
  return std::nullopt;
}

error refusal_of(operation what, vm_state state, const pb::VmSpec& vm) {
  std::string hint;
  if (state == in::migrating)
    hint = "wait for the migration, or cancel it with " + command_for(vm, "vm migrate", "--abort");
  else if (state == in::is_protected)
    hint = "an admin of its tenant can run " + command_for(vm, "vm set", "--protection off");
  else if (state == in::has_protected_disk)
    hint = command_for(vm, "vm show") +
           " lists its disks; an admin of its tenant can lift their protection";
  else if (state != in::deleting && state != in::locked)
    hint = row_of(what).allows(in::running) ? how_to_run(what, state, vm) : how_to_stop(state, vm);
  return make_error(errc::invalid_state,
                    "VM '" + vm.name() + "' " +
                        std::string{state_rows[static_cast<std::size_t>(state)].predicate} +
                        ", so " + std::string{row_of(what).refusal},
                    std::move(hint));
}

error in_trash_error(const pb::VmSpec& vm) {
  return make_error(errc::not_found, "VM '" + vm.name() + "' was deleted and is in the trash",
                    command_for(vm, "vm undelete") + " restores it");
}

}  // namespace blixard::model

// VMs with disks: how their node handles the files, and the commands that their owner sends through
// the leader. driver_state.cpp places and runs the VMs without disks.
#include <algorithm>

#include "messages/domain/levels.hpp"
#include "messages/domain/removals.hpp"
#include "messages/domain/vm_health.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/health.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "tests/sim/driver/driver.hpp"
#include "tests/sim/failure.hpp"
#include "tests/sim/models/hardware_model.hpp"
#include "tests/sim/models/policy_model.hpp"

namespace blixard::sim {
namespace {

constexpr std::uint64_t owned = 2;

std::string drawn_id(dice& d) {
  std::string out;
  for (int i = 0; i < 16; ++i) out.push_back(static_cast<char>(d.below(256)));
  return out;
}

void act(const pb::Vm& vm, pb::VmActionKind what, pb::Command& out) {
  out.mutable_vm_action()->set_name(vm.spec().name());
  out.mutable_vm_action()->set_action(what);
}

/// Checks that a VM's health matches its phase, although health reports arrive late, twice, and
/// from nodes that the VM has left.
void check_health_of(const pb::Vm& vm) {
  const bool may_have_it = vm.health() == pb::HEALTH_UNWELL ? vm.phase() != pb::PHASE_STOPPED
                                                            : vm.phase() == pb::PHASE_RUNNING;
  if (vm.health() != pb::HEALTH_UNKNOWN && !(may_have_it && has_health_check(vm.spec())))
    throw failure("health", vm.spec().name() + " is " + std::string{health_name(vm.health())} +
                                " in " + pb::Phase_Name(vm.phase()));
}

/// In seeds with drains, reports a VM without a disk as running, or stops it if it has to migrate.
void report_without_disk(const pb::Vm& vm, site& where, pb::VmReport& to) {
  if (is_leaving(vm))
    where.end_vm(vm.id());
  else if (!where.running.contains(vm.id()) || vm.phase() == pb::PHASE_RUNNING)
    return;
  if (where.runs(vm.id()) == is_leaving(vm)) return;  // an orphaned instance is still running
  auto& one = *to.add_vms();
  one.set_vm(vm.id());
  one.set_generation(vm.generation());
  one.set_phase(is_leaving(vm) ? pb::PHASE_STOPPED : pb::PHASE_RUNNING);
}

}  // namespace

/// Sends a command to the current leader. The command may be lost.
void driver::send_command(const pb::Command& c) { send_own(slice::copy_of(c.SerializeAsString())); }

/// Returns true if the VM can start. A disk that has been used must exist here; it is never
/// recreated.
bool driver::open_disk(std::uint64_t id) {
  const auto vm = machine().vm(vm_id{id});
  if (is_pc(*vm)) return starts_pc(*vm);
  if (vm->disks().empty()) return common_.tasks == 0 || !is_leaving(*vm);
  if (vm->desired() != pb::DESIRED_RUNNING) return false;
  if (vm->spec().name() == migrating_vm_name) return !is_leaving(*vm);
  const auto& disk = vm->disks(0);
  if (!disk.format().empty() && !where_.files.contains(disk.id())) {
    world_.misses_disk(where_, id, disk.id());
    return false;
  }
  world_.data().starts(id, disk.id(), where_.files);
  where_.files.emplace(disk.id(), 0);
  return true;
}

void driver::remove_file(const std::string& disk) {
  if (!where_.files.contains(disk)) return;
  world_.data().removes(disk);
  where_.files.erase(disk);
}

void driver::supervise_vms() {
  if (!state_->registration().registered() || ticks_ % 10 != 0) return;
  pb::Command c;
  auto& all = *c.mutable_vm_report();
  all.set_node(where_.id.value());
  const bool has_lease = now_ns() < where_.lease_end;
  for (const auto& vm : machine().vms_on(where_.id)) {
    if (is_pc(*vm)) continue;
    if (vm->disks().empty()) {
      if (common_.tasks != 0) report_without_disk(*vm, where_, all);
      continue;
    }
    if (vm->spec().name() == migrating_vm_name) continue;
    const auto& disk = vm->disks(0);
    const bool runs = where_.running.contains(vm->id()) || where_.frozen.contains(vm->id());
    // The guest starts writing only once the cluster knows that the disk is in use.
    if (runs && !disk.format().empty()) where_.writing.insert(vm->id());
    pb::VmReport::One one;
    one.set_vm(vm->id());
    one.set_generation(vm->generation());
    one.set_phase(pb::PHASE_RUNNING);
    one.set_health(static_cast<pb::Health>(ticks_ / 10 % pb::Health_ARRAYSIZE));
    if (vm->desired() == pb::DESIRED_DELETED) {
      where_.end_vm(vm->id());
      if (!vm->has_trashing()) remove_file(disk.id());
      one.set_gone(true);
    } else if (vm->desired() == pb::DESIRED_STOPPED) {
      continue;
    } else if (!runs && has_lease && !disk.format().empty() && !where_.files.contains(disk.id())) {
      one.set_phase(pb::PHASE_FAILED);
      one.set_gave_up(true);
    } else if (!runs || vm->phase() == pb::PHASE_RUNNING) {
      continue;
    }
    *all.add_vms() = one;
  }
  if (!all.vms().empty()) send_command(c);
  carry_out_removals();
}

void driver::carry_out_removals() {
  const auto self = machine().node(where_.id);
  pb::Command c;
  auto& files = *c.mutable_node_files();
  files.set_node(where_.id.value());
  files.set_incarnation(state_->registration().incarnation());
  for (const auto& removal : self->removals()) {
    remove_file(std::string{removal_file_id(removal)});
    files.add_removed(removal);
  }
  for (const auto& known : self->trash()) {
    const bool whole = known.needed().empty() || where_.files.contains(known.disks(0));
    const auto seen = whole ? pb::TrashedFiles::THERE : pb::TrashedFiles::MISSING;
    if (seen == known.seen()) continue;
    files.add_trash()->set_key(known.key());
    files.mutable_trash()->rbegin()->set_seen(seen);
  }
  if (!files.removed().empty() || !files.trash().empty()) send_command(c);
}

/// Fills `c` with a command that undeletes a VM in the trash or deletes it permanently. Sometimes
/// the node also tries to reclaim the VM's space. Returns false if the trash has no VM of that
/// name.
bool driver::use_trash(const std::string& name, pb::Command& c) {
  auto& chance = world_.chance();
  const auto all = machine().trash_after({}, 100);
  const auto found = std::find_if(all.rbegin(), all.rend(), [&](const auto& deleted) {
    return deleted->vm().spec().name() == name;
  });
  if (found == all.rend()) return false;
  pb::Command reclaim;  // sent separately, so that it races with `c`
  reclaim.mutable_trash_expire()->set_key((*found)->key());
  reclaim.mutable_trash_expire()->set_room(where_.id.value());
  if (chance.one_in(4)) send_command(reclaim);
  const bool gives_up = chance.one_in(6);
  auto& which = gives_up ? *c.mutable_trash_delete() : *c.mutable_vm_undelete()->mutable_which();
  which.set_name(name);
  which.set_vm((*found)->vm().id());
  if (!gives_up) c.mutable_vm_undelete()->set_force(chance.one_in(3));
  return true;
}

/// Acts as the owner of two VMs with disks: creates them, occasionally deletes and undeletes one,
/// and accepts the loss of a disk that stays unavailable.
void driver::manage_vms() {
  if (!is_leader() || ticks_ % 20 != 0 || machine().applied_index() < core().commit() ||
      machine().inventory()->level == 0)
    return;
  auto& chance = world_.chance();
  for (std::uint64_t i = 0; i < owned; ++i) {
    const std::string name = "db" + std::to_string(i);
    const auto vm = machine().vm("default", name);
    if (vm) check_health_of(*vm);
    pb::Command c;
    if (!vm && !chance.one_in(3) && use_trash(name, c)) {
      // use_trash() has filled in the command.
    } else if (!vm) {
      auto& spec = *c.mutable_vm_create()->mutable_spec();
      spec.set_name(name);
      spec.set_disk_bytes(1ULL << 20);
      if (common_.policy_checks) {  // policies do not back up process VMs
        spec.set_copies(1);
      } else {
        spec.set_backend(pb::BACKEND_PROCESS);
        spec.mutable_process()->add_argv("/bin/true");
      }
      if (i == 0 && !common_.policy_checks && machine().inventory()->level >= health_level) {
        spec.mutable_health()->set_kind(pb::HealthCheck::TCP);
        spec.mutable_health()->set_port(1);
      }
      c.mutable_vm_create()->set_uuid(drawn_id(chance));
      c.mutable_vm_create()->set_disk_id(drawn_id(chance));
    } else if (vm->desired() == pb::DESIRED_STOPPED) {  // an undeleted VM is stopped
      world_.data().undeleted(vm->id(), vm->generation());
      act(*vm, pb::VM_START, c);
    } else if (chance.one_in(40)) {
      world_.data().deletes(vm->id(), vm->generation());
      act(*vm, pb::VM_DELETE, c);
      c.mutable_vm_action()->set_now(chance.one_in(4));
      c.mutable_vm_action()->set_trash_only(!c.vm_action().now() && vm->generation() % 2 == 0);
    } else if (vm->phase() == pb::PHASE_PENDING && chance.one_in(8) && !is_disk_available(*vm)) {
      world_.data().accepts_loss(vm->id());
      act(*vm, pb::VM_START, c);
      c.mutable_vm_action()->set_accept_loss(true);
    } else {
      continue;
    }
    propose_own(slice::copy_of(c.SerializeAsString()));
  }
}

bool driver::is_disk_available(const pb::Vm& vm) const {
  const auto locations = state::locations_of(vm, *machine().inventory());
  return vm.gave_up().empty() && std::ranges::any_of(locations, [this](std::uint64_t home) {
           const auto node = machine().node(node_id{home});
           return node && node->state() == pb::NODE_READY;
         });
}

}  // namespace blixard::sim

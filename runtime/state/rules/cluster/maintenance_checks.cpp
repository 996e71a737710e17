// Decides whether the current step of a maintenance is complete, has to wait, or has failed
// (maintenance.hpp). Only the leader runs this code, outside `apply`, so it may change between
// versions.
#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "messages/domain/drains.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/describe/drains.hpp"
#include "runtime/state/core/majority.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/usability.hpp"
#include "runtime/state/placement/replica_placement.hpp"
#include "runtime/state/rules/cluster/drains.hpp"
#include "runtime/state/rules/cluster/maintenance.hpp"
#include "runtime/state/rules/cluster/simulated_nodes.hpp"
#include "runtime/state/rules/network/services.hpp"

namespace blixard::state {
namespace {

class step_check {
 public:
  step_check(const machine::tables& t, const pb::Maintenance& m, const pb::Node& node,
             const node_observer& observer)
      : t_(t), all_(t.vms_and_nodes), m_(m), node_(node), id_(node.id()), observer_(observer) {}

  pb::MaintenanceUpdate run() {
    for (const auto id : m_.vms())
      if (const auto vm = all_.vm(vm_id{id})) check_health(*vm);
    if (m_.step() == pb::Maintenance::CHECKING) check_before_drain();
    if (m_.step() == pb::Maintenance::DRAINING) check_may_go_down();
    if (m_.step() == pb::Maintenance::RUNNING_HOOK) check_hook();
    if (m_.step() == pb::Maintenance::REBOOTING && m_.host() != pb::Maintenance::REBOOTED)
      wait(about_node(reason::HOST_REBOOTS));
    if (m_.step() == pb::Maintenance::SYNCING) check_caught_up();
    if (m_.step() == pb::Maintenance::RETURNING) check_returned();
    return std::move(out_);
  }

 private:
  [[nodiscard]] reason about_node(reason::Code code) const {
    return make_reason(code, {id_.value()});
  }
  static reason about_vm(const pb::Vm& vm, const reason& why) {
    return because(make_reason(reason::WAITS_FOR_VM, {}, {vm.spec().tenant(), vm.spec().name()}),
                   why);
  }
  void wait(reason why) {
    if (out_.waits_size() < maintenance_waits_max) *out_.add_waits() = std::move(why);
  }
  void fail(reason why) {
    if (!out_.has_failure()) *out_.mutable_failure() = std::move(why);
  }
  [[nodiscard]] condition node_condition() const {
    return condition_of(node_, observer_ ? observer_(id_) : node_observation{});
  }

  void check_health(const pb::Vm& vm) {
    if (vm.desired() != pb::DESIRED_RUNNING && vm.desired() != pb::DESIRED_PAUSED) return;
    const bool is_host_in_service =
        m_.step() <= pb::Maintenance::DRAINING || m_.step() == pb::Maintenance::RETURNING;
    if (!is_host_in_service && (vm.node() == id_.value() || vm.node() == 0)) return;
    if (vm.phase() == pb::PHASE_FAILED || vm.health() == pb::HEALTH_UNWELL)
      return fail(
          about_vm(vm, because(make_reason(reason::VM_IS_FAILING),
                               vm.phase() == pb::PHASE_FAILED ? why_of(vm) : vm.health_why())));
    const auto& moved = vm.moved();
    if (m_.allow_restarts() || moved.index() <= m_.step_index()) return;
    if (moved.outcome() == pb::Moved::FAILED)
      fail(about_vm(vm, because(make_reason(reason::NEEDS_RESTART), moved.why())));
    if (moved.outcome() == pb::Moved::STARTED_ANEW)
      fail(about_vm(vm, because(make_reason(reason::VM_IS_FAILING),
                                make_reason(reason::MOVED_WITHOUT, {moved.from(), moved.to()}))));
  }

  void check_majority() {
    const auto then = voters{all_.inventory(), observer_}.without(id_);
    if (describe::can_do_without(then)) return;
    const auto why = then.cut_off().empty()
                         ? about_node(reason::NO_MAJORITY_WITHOUT)
                         : make_reason(reason::CUT_OFF_WITHOUT, {id_.value(), then.cut_off(0)});
    const auto& path = then.broken_path();
    wait(path.empty() ? why
                      : because(why, make_reason(reason::PATH_IS_BROKEN, {path[0], path[1]})));
  }

  /// Returns true if there are other replicas, but none that could take over from this node's.
  [[nodiscard]] bool depends_on_node(const pb::Disk& disk) const {
    const auto& copies = disk.copies();
    return copies.size() > 1 && is_in_sync_on(copies, id_) &&
           std::ranges::none_of(copies, [&](const pb::Disk::Copy& c) {
             const node_id holder{c.node()};
             return holder != id_ && is_readable(usability_of(all_.inventory(), disk, c)) &&
                    !all_.node(holder)->draining();
           });
  }

  /// Waits for each disk whose replicas pass `test`, unless nothing could resynchronise them.
  template <class Test>
  void wait_for_disks(reason::Code why, const Test& test) {
    all_.vms().for_each([&](const vm_item& i) {
      const auto& vm = *i.vm;
      if (vm.disks().empty() || vm.disks(0).format().empty() ||
          std::ranges::none_of(vm.disks(), test))
        return;
      const bool is_starting =
          vm.phase() == pb::PHASE_SCHEDULED || vm.phase() == pb::PHASE_STARTING;
      if (is_starting || replicas_can_change(vm, t_.level())) wait(about_vm(vm, about_node(why)));
    });
    all_.detached_disks().items().for_each([&](const disk_table::item& i) {
      const auto& disk = i.message->disk();
      if (test(disk))
        wait(make_reason(reason::WAITS_FOR_DISK, {}, {tenant_of_disk(*i.message), disk.name()}));
    });
  }

  void check_rest_of_cluster() {
    check_majority();
    wait_for_disks(reason::ONLY_GOOD_REPLICA,
                   [this](const pb::Disk& disk) { return depends_on_node(disk); });
  }

  void check_before_drain() {
    const bool is_drained = node_condition() == condition::draining && node_.keeps_replicas();
    if (node_condition() != condition::ready && !is_drained)
      return wait(about_node(reason::NODE_NOT_READY));
    if (!node_.has_maintenance_hook()) return fail(about_node(reason::HAS_NO_HOOK));
    check_rest_of_cluster();
    if (m_.allow_restarts() || !out_.waits().empty()) return;
    // The VMs take up room one after the other, so each is planned in what the others have left.
    simulated_nodes simulation{all_.inventory()};
    simulation.drain(id_, true);
    for (const vm_id id : all_.vms_on(id_)) {
      pb::Vm vm = *all_.vm(id);
      if (!needs_its_host(vm) || vm.move_to() != 0) continue;
      const auto target = live_drain_target_of(simulation.nodes(), vm);
      if (target.to)
        simulation.move(vm, target.to);
      else
        wait(about_vm(vm, target.stays));
    }
  }

  void wait_for_vms_to_run(bool includes_node) {
    for (const auto id : m_.vms())
      if (const auto vm = all_.vm(vm_id{id});
          vm && is_awaited(node_, *vm) && (includes_node || vm->node() != id_.value()))
        wait(about_vm(*vm, awaited_reason(*vm)));
  }

  /// The hook and the reboot both need a host that the cluster can do without.
  void check_may_go_down() {
    if (!is_draining_only_vms(node_)) return fail(about_node(reason::DRAIN_WAS_ENDED));
    if (node_condition() != condition::draining) wait(about_node(reason::NODE_NOT_READY));
    if (is_releasing_address(t_, id_)) wait(about_node(reason::RELEASES_ADDRESS));
    for (const vm_id id : all_.vms_on(id_)) {
      const auto vm = all_.vm(id);
      if (!needs_its_host(*vm) || out_.waits_size() == maintenance_waits_max) continue;
      if (vm->move_to() != 0)
        wait(about_vm(*vm, make_reason(reason::IS_MOVING, {vm->move_to()})));
      else if (const auto target = drain_target_of(all_.inventory(), *vm); target.to)
        wait(about_vm(*vm, make_reason(reason::HAS_ITS_TURN)));
      else if (!m_.allow_restarts())
        wait(about_vm(*vm, target.stays));
    }
    wait_for_vms_to_run(false);
    check_rest_of_cluster();
  }

  void check_hook() {
    if (m_.host() == pb::Maintenance::NEEDS_REBOOT) check_may_go_down();
    if (m_.host() == pb::Maintenance::NO_REPORT) wait(about_node(reason::HOOK_RUNS));
  }

  void check_caught_up() {
    if (node_condition() != condition::draining && node_condition() != condition::ready)
      return wait(about_node(reason::NODE_NOT_READY));
    wait_for_disks(reason::LACKS_COPY, [this](const pb::Disk& disk) {
      const auto& copies = disk.copies();
      return replica_on(copies, id_) != nullptr && !is_in_sync_on(copies, id_);
    });
  }

  void check_returned() {
    if (node_.returning()) wait(about_node(reason::VMS_RETURN));
    wait_for_vms_to_run(true);
  }

  const machine::tables& t_;
  const fleet& all_;
  const pb::Maintenance& m_;
  const pb::Node& node_;
  const node_id id_;
  const node_observer& observer_;
  pb::MaintenanceUpdate out_;
};

}  // namespace

pb::MaintenanceUpdate check_step(const machine::tables& t, const pb::Maintenance& m,
                                 const node_observer& observer) {
  pb::MaintenanceUpdate out;
  if (const auto node = t.vms_and_nodes.node(node_id{current_node_of(m)}); node && !node->removed())
    out = step_check{t, m, *node, observer}.run();
  else
    *out.mutable_failure() = make_reason(reason::NODE_REMOVED, {current_node_of(m)});
  if (out.has_failure()) out.clear_waits();
  out.set_step_index(m.step_index());
  return out;
}

}  // namespace blixard::state

// Turns the state of one cluster into the initial state of a new one. The source is either a
// surviving node after the majority was lost (`recover`) or a backup (`restore`).
//
// The former cluster may have continued beyond this state, so four things are unknown:
// - Which numbers it issued. None may be reused: nodes identify a VM's directory by its id and a
//   run by its generation, and a client may still hold a log index as the version of a key. So all
//   three counters restart at a higher value (recovery.hpp).
// - Where it started which VM. So no node gets a lease until all former leases have expired. The
//   leader tracks them as the lease of an extra node with id 0 (lease_table.hpp).
// - Which of its members will come back. After `recover` they must not continue, so each is
//   labelled with the former cluster's id until it registers with this one.
// - What it did to the disks. They are surveyed (survey.hpp), and nothing that would destroy data
//   stays pending.
#include <algorithm>
#include <cstdlib>

#include "messages/domain/vm_replicas.hpp"
#include "messages/domain/vm_suspension.hpp"
#include "messages/uuid.hpp"
#include "runtime/base/faults/injected_access_bugs.hpp"
#include "runtime/base/faults/injected_recovery_bugs.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/replicas.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/rules/access/enrollment.hpp"
#include "runtime/state/rules/cluster/event_record.hpp"
#include "runtime/state/rules/cluster/events.hpp"
#include "runtime/state/rules/cluster/recovery.hpp"
#include "runtime/state/rules/cluster/saved_state.hpp"
#include "runtime/state/rules/cluster/tasks.hpp"
#include "runtime/state/rules/data/policies.hpp"
#include "runtime/state/rules/data/survey.hpp"
#include "runtime/state/rules/data/trash.hpp"
#include "runtime/state/rules/level_steps.hpp"
#include "runtime/state/rules/network/services.hpp"
#include "runtime/state/rules/vm/firmware.hpp"
#include "runtime/state/rules/vm/jobs.hpp"
#include "runtime/state/rules/vm/suspension.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

constexpr const char* former_nodes = "former nodes";    // row in the settings table
constexpr const char* ended_cluster = "ended cluster";  // label key; the value is the cluster id

class recovery_builder : command_context {
 public:
  recovery_builder(const command_context& w, const recovery& how) : command_context(w), how_(how) {}

  void run() {
    // No member with an older version remains. Raise the level first, because it determines what
    // binds a VM to a lost node.
    if (level() < limits::level) enter_level(*this, limits::level, how_.former);
    for (const vm_id id : all_vms()) vms_and_nodes.put_vm(recovered_vm(*vms_and_nodes.vm(id)));
    mark_detached_disks_uncertain();
    hold_trash();
    if (!how_.keeps_directory) clear_enrollment(*this);
    for (const node_id id : all_nodes()) {
      ask_for_disks(id);
      label_former_cluster(id);
      if (id == how_.member)
        readmit(id);
      else
        remove(id);
    }
  }

 private:
  [[nodiscard]] std::vector<vm_id> all_vms() const {
    std::vector<vm_id> out;
    vms_and_nodes.vms().for_each([&](const vm_item& i) { out.push_back(i.id); });
    return out;
  }
  [[nodiscard]] std::vector<node_id> all_nodes() const {
    std::vector<node_id> out;
    vms_and_nodes.inventory().nodes.for_each([&](const node_usage& n) { out.push_back(n.id); });
    return out;
  }

  /// Makes a VM's record independent of the former cluster. For example, the file ids of VMs from
  /// the first release are derived from the cluster id, which changes now.
  [[nodiscard]] pb::Vm recovered_vm(pb::Vm vm) const {
    adopt_disks(vm);
    assign_file_ids(vm, how_.former);
    vm.clear_placed_index();  // the former cluster may have placed it elsewhere since
    vm.clear_left_behind();
    if (!vm.joining().empty()) emit_event(vm, now(), reason::GETS_NO_DISK);
    vm.clear_joining();
    vm.clear_verifying();  // the authoritative replica may have changed
    if (vm.desired() == pb::DESIRED_DELETED && !vm.keep_disks() && has_any_disk(vm))
      send_to_trash(vm);
    if (vm.has_trashing()) vm.mutable_trashing()->set_held(true);
    if (!vm.tpm_disk().empty()) vm.mutable_spec()->clear_new_tpm();
    discard_saved_memory(vm);
    clear_job_settings(vm,
                       now());  // a user may have cleared these settings after this state was saved
    recheck_replicas(vm);
    // If the VM's node keeps its log, keep the generation: an exit that the node observed but could
    // not report must still be accepted.
    const bool keeps_log = how_.keeps_directory && node_id{vm.node()} == how_.member;
    if (!keeps_log) vm.set_generation(first_number(vm.generation(), how_.unix_ms));
    return vm;
  }

  /// Discards saved memory, which is valid for only one placement. A suspended VM that was waiting
  /// for its node becomes pending and can start on any node.
  void discard_saved_memory(pb::Vm& vm) const {
    const bool waited = is_suspended(vm) && !should_be_suspended(vm);
    lose_memory(vm, now(), describe::make_reason(reason::CLUSTER_IS_NEW));
    if (!waited) return;
    leave_files(vm, false);
    vm.set_node(0);
    vm.clear_why();
    enter_phase(vm, now(), pb::PHASE_PENDING);
  }

  /// The replicas are also marked as uncertain, for the case that the survey is given up.
  void recheck_replicas(pb::Vm& vm) const {
    if (!can_be_replicated(vm)) return;
    for (auto& disk : *vm.mutable_disks()) begin_survey(disk, vm.copies_generation());
    if (is_replicated(vm))
      mark_replicas_uncertain(vm, first_number(vm.copies_generation(), how_.unix_ms));
    if (vm.node() == 0 || vm.desired() == pb::DESIRED_DELETED) return;
    leave_files(vm, false);
    vm.set_node(0);
    vm.set_pid(0);
    vm.clear_move_to();
    vm.clear_moving();
    const bool is_stopped = vm.desired() == pb::DESIRED_STOPPED;
    enter_phase(vm, now(), is_stopped ? pb::PHASE_STOPPED : pb::PHASE_PENDING);
  }

  /// Like recheck_replicas(), for detached disks.
  void mark_detached_disks_uncertain() const {
    std::vector<pb::NamedDisk> all;
    vms_and_nodes.detached_disks().items().for_each(
        [&](const disk_table::item& i) { all.push_back(*i.message); });
    for (auto& disk : all) {
      disk.set_open(true);
      disk.set_node(0);
      disk.clear_waits_for();
      disk.set_doubted(true);
      begin_survey(*disk.mutable_disk(), disk.generation());
      disk.set_generation(first_number(disk.generation(), how_.unix_ms));
      vms_and_nodes.put_disk(std::move(disk));
    }
  }

  /// Stops VMs in the trash from expiring: the former cluster may have undeleted one and used it
  /// since.
  void hold_trash() {
    auto& trash = std::get<trash_table>(tables.all);
    std::vector<pb::DeletedVm> all;
    trash.items().for_each([&](const trash_table::item& i) { all.push_back(*i.message); });
    for (auto& deleted : all) {
      *deleted.mutable_vm() = recovered_vm(deleted.vm());
      trash.put(std::move(deleted));
    }
    for (const node_id id : all_nodes()) {
      pb::Node node = *vms_and_nodes.node(id);
      if (node.trash().empty()) continue;
      list_trash(tables, node);
      vms_and_nodes.put_node(std::move(node));
    }
  }

  /// The node's pending removals are dropped: the former cluster may have used those files again.
  void ask_for_disks(node_id id) {
    pb::Node node = *vms_and_nodes.node(id);
    node.clear_removals();
    node.clear_kept();
    const bool may_return = node.survey().is_wanted() || node.state() != pb::NODE_LEFT;
    node.clear_survey();
    if (node.incarnation() != 0 && may_return) request_listing(node, applied, 0);
    node.mutable_survey();  // see has_had_survey()
    vms_and_nodes.put_node(std::move(node));
  }

  void label_former_cluster(node_id id) {
    pb::Node now = *vms_and_nodes.node(id);
    const auto of = [](const pb::Label& l) { return l.key() == ended_cluster; };
    auto& labels = *now.mutable_labels();
    const bool was_member = id != how_.member && !now.removed() && now.state() != pb::NODE_LEFT;
    if (!how_.keeps_directory || was_member)
      labels.erase(std::remove_if(labels.begin(), labels.end(), of), labels.end());
    if (how_.keeps_directory && was_member) {
      auto& end = *labels.Add();
      end.set_key(ended_cluster);
      end.set_value(hex_digits(how_.former.value()));
    }
    vms_and_nodes.put_node(std::move(now));
  }

  /// Readmits the node if this state lists it as removed, whether the removal was part of the
  /// former cluster's history or of an earlier recovery.
  void readmit(node_id id) {
    const auto old = vms_and_nodes.node(id);
    if (!old->removed() && old->state() != pb::NODE_LEFT) return;
    pb::NodeAddress who;
    who.set_node(id.value());
    who.set_address(old->address());
    pb::ConfChange change;
    change.set_context(who.SerializeAsString());
    apply_membership_change(*this, change);
  }

  /// Removes the node as `cluster remove` does: it becomes `left`, and its VMs are released, once
  /// its lease has certainly expired.
  void remove(node_id id) {
    if (how_.others_are_off || injected(recovery_bug::former_leases_forgotten)) {
      pb::Node down = *vms_and_nodes.node(id);
      down.set_state(pb::NODE_DOWN);
      down.set_is_gone(!how_.keeps_directory);
      vms_and_nodes.put_node(std::move(down));
    }
    pb::ConfChange change;
    auto& one = *change.add_changes();
    one.set_op(pb::CONF_REMOVE);
    one.set_node(id.value());
    apply_membership_change(*this, change);
  }

  const recovery how_;
};

}  // namespace

void machine::begin_cluster(const recovery& how) {
  auto& t = *t_;
  const auto begin = [&](std::uint64_t known) {
    if (injected(recovery_bug::numbers_by_state)) return known + recovery_gap;
    return first_number(known, how.unix_ms);
  };
  const auto last = t.applied;
  record_saved_state(t, how);
  t.applied = log_index{begin(std::max(t.applied.value(), t.kv.last_version()))};
  t.applied_term = t.applied_term.next();
  if (!injected(recovery_bug::vm_numbers_again)) t.next_vm_id = begin(t.next_vm_id);
  t.who.Clear();
  t.time_ms = how.unix_ms;
  if (injected(access_bug::events_not_in_backup)) std::get<event_table>(t.all) = {};
  changes made;
  t.vms_and_nodes.begin(t.applied, &made);
  recovery_builder{command_context{t}, how}.run();
  t.vms_and_nodes.begin(t.applied, nullptr);
  emit_event(command_context{t}, {"cluster", {}, {}, how.member.value()},
             make_reason(how.keeps_directory ? reason::CLUSTER_RECOVERED : reason::CLUSTER_RESTORED,
                         {how.member.value(), last.value()}));
  end_all_runs(command_context{t});
  update_policies(command_context{t}, {});
  end_all_jobs(command_context{t});
  update_tasks(command_context{t}, false);
  record_events(t, 0);
  pb::ClusterSettings others;
  others.set_name(former_nodes);
  if (!how.others_are_off && !injected(recovery_bug::unknown_leases_forgotten))
    std::get<settings_table>(t.all).put(std::move(others));
}

bool may_former_nodes_run(const machine::tables& t) {
  return std::get<settings_table>(t.all).find(former_nodes) != nullptr;
}

bool machine::former_nodes_may_run() const { return may_former_nodes_run(*t_); }

std::vector<blixard::cluster_id> replaced_clusters(const inventory& now) {
  std::vector<blixard::cluster_id> out;
  now.nodes.for_each([&](const node_usage& n) {
    if (!n.info->removed() && n.info->state() != pb::NODE_LEFT) return;
    for (const auto& l : n.info->labels())
      if (const cluster_id id{std::strtoull(l.value().c_str(), nullptr, 16)};
          l.key() == ended_cluster && std::ranges::find(out, id) == out.end())
        out.push_back(id);
  });
  return out;
}

bool mark_former_nodes_stopped(const command_context& w, applied_result& out) {
  if (!std::get<settings_table>(w.tables.all).erase(former_nodes)) return false;
  update_floating_addresses(w);
  out.answer->mutable_done();
  return true;
}

}  // namespace blixard::state

// The rules that refuse a drain or a removal which would cost data or availability (drains.hpp).
#include <algorithm>
#include <optional>
#include <string>
#include <utility>

#include "messages/domain/error_details.hpp"
#include "messages/domain/verification.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/describe/drains.hpp"
#include "runtime/describe/tasks.hpp"
#include "runtime/state/core/majority.hpp"
#include "runtime/state/core/replica_gate.hpp"
#include "runtime/state/core/usability.hpp"
#include "runtime/state/placement/replica_placement.hpp"
#include "runtime/state/rules/cluster/drains.hpp"
#include "runtime/state/rules/data/trash.hpp"
#include "runtime/state/tables/dry_run.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

/// A replica that is out of reach replaces another such replica, but not one that can be used.
bool has_last_replica(const inventory& in, const pb::Disk& disk, node_id node) {
  const bool is_up = is_healthy(*in.find(node)->info);
  return is_in_sync_on(disk.copies(), node) &&
         std::ranges::none_of(disk.copies(), [&](const pb::Disk::Copy& c) {
           const auto* holder = in.find(node_id{c.node()});
           return c.node() != node.value() && holder != nullptr && !holder->info->removed() &&
                  (is_up ? is_readable(usability_of(in, disk, c)) : holds_the_data(c));
         });
}

bool has_last_replica(const inventory& in, const pb::Vm& vm, node_id node) {
  if (has_known_damage(vm) && replica_on(vm, node) != nullptr &&
      hindrance_to_drop(in, vm, node) == hindrance::last_good_block)
    return true;
  return std::ranges::any_of(vm.disks(), [&](const pb::Disk& disk) {
    return has_last_replica(in, disk, node) ||
           (disk.has_former() && has_last_replica(in, disk.former(), node));
  });
}

bool has_only_file(const inventory& in, const pb::Image& snapshot, node_id node) {
  const auto is_other_member = [&](std::uint64_t id) {
    const auto* holder = in.find(node_id{id});
    return id != node.value() && holder != nullptr && !holder->info->removed();
  };
  const auto is_only_here = [&](const pb::ImageFile& file) {
    return std::ranges::contains(file.nodes(), node.value()) &&
           std::ranges::none_of(file.nodes(), is_other_member);
  };
  return std::ranges::any_of(snapshot.files(), is_only_here) ||
         std::ranges::any_of(snapshot.memory_files(), is_only_here);
}

std::string name_with_tenant(const pb::Vm& vm) {
  return describe::with_tenant(vm.spec().tenant(), vm.spec().name());
}

}  // namespace

bool add_voters(const inventory& in, const node_observer& observer, pb::Command& c) {
  if (c.has_checked_drain())
    *c.mutable_checked_drain()->mutable_voters() = voters{in, observer}.list();
  else if (c.workflow_start().has_removal())
    *c.mutable_workflow_start()->mutable_voters() = voters{in, observer}.list();
  return c.has_checked_drain() || c.has_workflow_start();
}

void drain_node_if_safe(const command_context& w, const pb::CheckedDrain& request,
                        pb::Answer& answer) {
  pb::Query q;
  *q.mutable_who() = w.tables.who;
  q.mutable_cluster_plan()->add_drain(request.drain().node());
  q.mutable_cluster_plan()->set_keep_replicas(request.drain().keep_replicas_seconds() != 0);
  pb::Answer planned;
  if (!request.leave()) w.tables.answer(q, planned);
  auto& forecast = *planned.mutable_forecast();
  forecast.clear_off();
  forecast.MergeFrom(voters{w.vms_and_nodes.inventory(), request.voters()}.without(
      node_id{request.drain().node()}));
  const auto node = w.vms_and_nodes.node(node_id{request.drain().node()});
  if (const auto why = describe::refusal_of_drain(request, forecast);
      why && node && node->state() != pb::NODE_LEFT)
    return set_error(answer, *why);
  auto wanted = request.drain();
  wanted.set_drain(true);
  drain_node(w, wanted, answer);
}

std::optional<error> obstacle_to_removal(const machine::tables& t, node_id node) {
  const auto& all = t.vms_and_nodes;
  const auto& in = all.inventory();
  name_list running;
  name_list suspended;
  name_list replicas;
  name_list deleted;
  all.vms().for_each([&](const vm_item& i) {
    const auto& vm = *i.vm;
    if (vm.node() == node.value() && vm.has_suspension())
      suspended.add(name_with_tenant(vm));
    else if (vm.node() == node.value() && vm.desired() != pb::DESIRED_DELETED &&
             vm.phase() != pb::PHASE_STOPPED)
      running.add(name_with_tenant(vm));
    if (has_last_replica(in, vm, node)) replicas.add(name_with_tenant(vm));
  });
  all.detached_disks().items().for_each([&](const disk_table::item& i) {
    if (const auto& disk = i.message->disk(); has_last_replica(in, disk, node))
      replicas.add("disk " + describe::with_tenant(tenant_of_disk(*i.message), disk.name()));
  });
  std::get<trash_table>(t.all).items().for_each([&](const trash_table::item& i) {
    if (const auto vm = as_stopped_vm(*i.message); has_last_replica(in, vm, node))
      deleted.add(name_with_tenant(vm));
  });
  name_list snapshots;
  std::get<image_table>(t.all).items().for_each([&](const image_table::item& i) {
    if (i.message->has_source() && !i.message->passing() && has_only_file(in, *i.message, node))
      snapshots.add(i.message->name());
  });
  std::string text;
  const auto add = [&text](const std::string& what, const name_list& names) {
    if (!names.empty()) text += (text.empty() ? " " : ", and ") + what + names.text();
  };
  add("still runs ", running);
  add("has the saved memory of ", suspended);
  add("has the last usable replica of ", replicas);
  add("has the last usable replica of the deleted ", deleted);
  add("has the only files of the snapshot ", snapshots);
  if (text.empty()) return std::nullopt;
  return make_error(errc::invalid_state, "node " + to_string(node) + text,
                    "`cluster plan --drain " + to_string(node) +
                        "` shows what cannot leave; --no-drain removes the node anyway, and gives "
                        "up what only it has");
}

pb::Answer losses_of_forced_removal(const machine::tables& t, const pb::Command& c) {
  pb::Answer out;
  permission_check j{c.who(), t.permissions_of(c.who())};
  needs::admin_of_all(t, c, j);
  if (const auto& why = j.refusal()) {
    set_error(out, *why);
    return out;
  }
  out.mutable_tasks();  // none would start
  auto& found = *out.mutable_consequences();
  if (const node_id id{c.node_retire()}; t.vms_and_nodes.node(id))
    if (const auto why = obstacle_to_removal(t, id))
      found.add_destroys("Without a drain, " + why->message + ".");
  return out;
}

bool is_moving_last_deleted_replica(const machine::tables& t, node_id node) {
  const auto& in = t.vms_and_nodes.inventory();
  bool out = false;
  std::get<trash_table>(t.all).items().for_each([&](const trash_table::item& i) {
    if (out || replica_on(i.message->vm(), node) == nullptr) return;
    const auto vm = as_stopped_vm(*i.message);
    if (!has_last_replica(in, vm, node) || has_known_damage(vm)) return;
    const auto is_being_filled = [&](const pb::Disk::Copy& c) {
      return !is_in_sync(c) && c.failing_ms() == 0 && t.vms_and_nodes.is_present(node_id{c.node()});
    };
    out = replicas_can_change(vm, in.level) &&
          (std::ranges::any_of(vm.disks(0).copies(), is_being_filled) || node_for_replica(in, vm));
  });
  return out;
}

void retire_node(const command_context& w, const pb::Command& c, applied_result& out) {
  pb::NodeCordon cordon;
  cordon.set_node(c.node_retire());
  cordon.set_cordon(true);
  const node_id id{cordon.node()};
  if (const auto why = w.vms_and_nodes.node(id) ? obstacle_to_removal(w.tables, id) : std::nullopt)
    return set_error(*out.answer, *why);
  cordon_node(w, cordon, *out.answer);
}

}  // namespace blixard::state

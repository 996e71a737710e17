// Commands for nodes, and the effect of Raft configuration changes on node records.
//
// `node_down` frees the node's VMs to start elsewhere. It may therefore be proposed only when none
// of them can still be running, that is, after the node's lease has expired (runtime/vm/README.md).
// For a removed node, `node_down` also sets the state to `left`.
#include <algorithm>

#include "messages/domain/labels.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/newest_replica.hpp"
#include "messages/domain/node_name.hpp"
#include "runtime/base/faults/injected_bugs.hpp"
#include "runtime/state/core/condition.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/network_status.hpp"
#include "runtime/state/core/node_names.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/replicas.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/mobility.hpp"
#include "runtime/state/rules/access/enrollment.hpp"
#include "runtime/state/rules/cluster/drains.hpp"
#include "runtime/state/rules/cluster/node_queries.hpp"
#include "runtime/state/rules/cluster/settings.hpp"
#include "runtime/state/rules/cluster/tasks.hpp"
#include "runtime/state/rules/data/disks.hpp"
#include "runtime/state/rules/data/files.hpp"
#include "runtime/state/rules/data/images.hpp"
#include "runtime/state/rules/data/survey.hpp"
#include "runtime/state/rules/data/trash.hpp"
#include "runtime/state/rules/network/networks.hpp"
#include "runtime/state/rules/vm/firmware.hpp"
#include "runtime/state/rules/vm/spec.hpp"
#include "runtime/state/rules/vm/suspension.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

constexpr std::size_t text_max_bytes = 1024;
constexpr std::uint64_t amount_max = 1ULL << 50;  // sums over nodes_max nodes cannot overflow

void no_such_node(node_id id, pb::Answer& answer) {
  refuse(answer, errc::not_found, "there is no node " + to_string(id), "see `node list`");
}

bool is_registrable(const pb::Node& n, pb::Answer& answer) {
  const auto& c = n.capacity();
  if (n.id() == 0) {
    refuse(answer, errc::invalid_argument, "a node's id is not 0");
  } else if (c.vcpus() > amount_max || c.memory_bytes() > amount_max ||
             c.disk_bytes() > amount_max) {
    refuse(answer, errc::invalid_argument, "a node's capacity is at most 2^50");
  } else if (n.name().size() > text_max_bytes || n.address().size() > text_max_bytes ||
             n.version().size() > text_max_bytes || n.labels_size() > spec_limits::labels) {
    refuse(answer, errc::too_large, "the node's name, address, version or labels are too long");
  } else {
    return true;
  }
  return false;
}

/// Returns true if the node's latest incarnation may still hold a lease.
bool may_run_vms(const pb::Node& node) {
  return node.incarnation() != 0 && node.state() != pb::NODE_DOWN && node.state() != pb::NODE_LEFT;
}

/// Returns the state of a node that is up. A removed node may still run VMs until its lease
/// expires.
pb::NodeState state_while_up(const pb::Node& node) {
  if (node.removed()) return pb::NODE_DRAINING;
  if (node.disk_full()) return pb::NODE_DISK_FULL;
  return node.cordoned() || node.shuts_down() ? pb::NODE_CORDONED : pb::NODE_READY;
}

/// Records the node's new data directory and adds the previous one to `former_disks`. From that
/// list, the previous holder of the node id can tell that it is no longer a member, however many
/// entries it missed. A witness does not register, so its data directory is recorded when it is
/// admitted.
void replace_disk(const pb::Node* before, std::uint64_t disk, pb::Node& node) {
  std::vector<std::uint64_t> former;
  if (before != nullptr) {
    former.assign(before->former_disks().begin(), before->former_disks().end());
    if (before->disk() != 0) former.push_back(before->disk());
  }
  std::erase(former, disk);
  if (former.size() > limits::former_disks_max) former.erase(former.begin());
  node.set_disk(disk);
  node.mutable_former_disks()->Assign(former.begin(), former.end());
}

bool is_former_disk(const pb::Node& node, std::uint64_t disk) {
  return std::ranges::find(node.former_disks(), disk) != node.former_disks().end();
}

/// Keeps what the node has reported since it started: its files in the trash, and a planned stop.
void carry_over_reports(const pb::Node& old, pb::Node& now) {
  now.set_evacuating(old.evacuating());
  now.set_shuts_down(old.shuts_down());
  if (old.state() == pb::NODE_CORDONED && !old.cordoned()) now.set_state(pb::NODE_CORDONED);
}

void mark_left(pb::Node& node) {
  node.set_state(pb::NODE_LEFT);
  node.set_cordoned(false);
  node.set_draining(false);
}

/// Adds the node to the answer. Descriptive text is added when the answer is sent (machine.cpp).
void show_node(const node_usage& n, pb::Answer& answer) {
  write_node(n, *answer.mutable_nodes()->add_nodes());
}

class node_commands : command_context {
 public:
  explicit node_commands(const command_context& w) : command_context(w) {}

  void register_node(const pb::NodeRegister& reg, pb::Answer& answer);
  void down(const pb::NodeDown& down, pb::Answer& answer);
  void cordon(const pb::NodeCordon& cordon, pb::Answer& answer);
  void disk(const pb::NodeDisk& disk, pb::Answer& answer);
  void lease(const pb::NodeLease& lease, pb::Answer& answer);
  void record_address(const pb::ConfChange& change);
  void apply_removals(const pb::ConfChange& change);

 private:
  void check_registration(const pb::Node* old, const pb::Node& now, pb::Answer& answer) const;
  void carry_over_files(const pb::Node* old, pb::Node& now);
  void carry_over_survey(const pb::Node* old, pb::Node& now) const;
  void release_vms_of(node_id node, bool removed);
  void return_vms_to_node(node_id node);
  [[nodiscard]] bool has_replica_and_capacity(const pb::Vm& vm, node_id node) const;
  [[nodiscard]] pb::Vm returned_to_node(const pb::Vm& vm) const;
  [[nodiscard]] pb::Vm without_node(const pb::Vm& vm, bool removed) const;
};

/// Keeps the lists of a node's files and data directories across its restart.
void node_commands::carry_over_files(const pb::Node* old, pb::Node& now) {
  now.clear_kept();
  now.clear_removals();
  if (old == nullptr) return;
  *now.mutable_kept() = old->kept();
  *now.mutable_removals() = old->removals();
  *now.mutable_former_disks() = old->former_disks();
  if (old->disk() == now.disk()) return;
  if (old->disk() != 0) invalidate_replicas(*this, node_id{now.id()}, [](auto&) { return true; });
  replace_disk(old, now.disk(), now);
}

/// Once the cluster has been recovered, any data directory that is new to it may hold newer files.
void node_commands::carry_over_survey(const pb::Node* old, pb::Node& now) const {
  now.clear_survey();
  if (!has_had_survey(vms_and_nodes.inventory())) return;
  if (old != nullptr) *now.mutable_survey() = old->survey();
  if (old == nullptr || old->disk() != now.disk() || now.survey().is_wanted() ||
      now.survey().index() == 0)
    request_listing(now, applied, time_ms);
}

/// Sets the error in `answer` if `now` may not replace the node's record `old`, which may be null.
void node_commands::check_registration(const pb::Node* old, const pb::Node& now,
                                       pb::Answer& answer) const {
  const node_id id{now.id()};
  if (old != nullptr) {
    if (old->state() == pb::NODE_LEFT)
      return refuse(answer, errc::invalid_state,
                    "node " + to_string(id) + " was removed from the cluster", "let it join again");
    if (now.incarnation() < old->incarnation())
      return refuse(answer, errc::conflict,
                    "node " + to_string(id) + " has registered as incarnation " +
                        std::to_string(old->incarnation()) + " already");
    // A node that starts with another data directory cannot see the VMs that its previous
    // incarnation still runs, and could start them a second time. It has to wait until that
    // incarnation's lease expires and the node is declared down.
    if (may_run_vms(*old) && old->disk() != 0 && now.disk() != old->disk() &&
        !injected(bug::other_disk_takes_over))
      return refuse(answer, errc::conflict,
                    "node " + to_string(id) +
                        worded(" started with a different data directory, and VMs from the "
                               "previous one may run until its lease expires",
                               " starts with another data directory, and VMs of the former one may "
                               "run until its lease has ended"),
                    worded("the node retries automatically", "it registers again by itself"));
    // The node's VMs may already run elsewhere. A node that registers with the same incarnation has
    // not seen that yet: it could get a lease and start the VMs that its stale state assigns to it.
    if (now.incarnation() == old->incarnation() && old->state() == pb::NODE_DOWN)
      return refuse(answer, errc::conflict,
                    "node " + to_string(id) + " was declared down as incarnation " +
                        std::to_string(old->incarnation()),
                    worded("register with a higher incarnation", "register as a higher one"));
  } else if (vms_and_nodes.inventory().nodes.size() >= limits::nodes_max) {
    return refuse(answer, errc::quota_exceeded, "the cluster has 10000 nodes, its limit");
  }
  // Reject a replaced data directory. Its log lacks entries that the replacement has acknowledged,
  // so the other members could not replicate to it.
  if (level() != 0 && old != nullptr && is_former_disk(*old, now.disk()))
    return refuse(answer, errc::conflict,
                  "node " + to_string(id) +
                      worded(" has since registered with a different data directory",
                             " has started with another data directory since"));
  if (now.level() < level())
    return refuse(answer, errc::unsupported,
                  worded("the Blixard version on node ", "the program of node ") + to_string(id) +
                      " is too old for the cluster",
                  worded("upgrade Blixard on that node", "start the newer one there"));
}

void node_commands::register_node(const pb::NodeRegister& reg, pb::Answer& answer) {
  pb::Node now = reg.node();
  if (!is_registrable(now, answer)) return;
  const node_id id{now.id()};
  const auto old = vms_and_nodes.node(id);
  check_registration(old.get(), now, answer);
  if (answer.error() != 0) return;
  const bool is_same_process = old && old->incarnation() == now.incarnation();
  const bool is_update = is_same_process && level() >= node_update_level;
  // A delayed registration must not shorten a lease that has been extended since.
  if (is_same_process &&
      !(is_update && old->updated_index() != 0 && old->updated_index() == now.updated_index()))
    now.set_lease_seconds(std::max(now.lease_seconds(), old->lease_seconds()));
  now.set_lease_seconds(std::max(now.lease_seconds(), usual_lease_seconds(tables)));
  now.set_cordoned(old && old->cordoned());
  now.set_draining(old && old->draining());
  if (level() >= drains_level) carry_over_drain(old.get(), now);
  now.set_removed(old && old->removed());
  now.set_state(state_while_up(now));
  if (old) *now.mutable_link_faults() = old->link_faults();
  if (now.address().empty() && old) now.set_address(old->address());
  // A node cannot set its own key.
  if (level() >= permissions_level) now.set_key(old ? old->key() : "");
  if (level() != 0) carry_over_files(old.get(), now);
  if (level() >= survey_level) carry_over_survey(old.get(), now);
  if (level() >= node_update_level) now.set_updated_index(applied.value());
  if (level() >= pools_level) {
    now.clear_pools();
    if (old) *now.mutable_pools() = old->pools();
  }
  // A node that has just started has not looked at its LANs yet.
  if (level() >= lans_level && !now.has_lans() && old && old->has_lans())
    *now.mutable_lans() = old->lans();
  if (level() >= problems_level) {
    now.set_has_had_kvm(old && (old->has_had_kvm() || has_kvm(*old)));
    find_missing_networks(tables, now);
  }
  if (is_update) carry_over_reports(*old, now);
  carry_over_trash(tables, old.get(), is_update, now);
  if (level() >= node_names_level) {
    now.set_name(free_node_name(vms_and_nodes.inventory(), id, now.name(), is_update));
    record_former_name(old.get(), applied, now);
  }
  const bool same_disk = old && old->disk() == now.disk();
  vms_and_nodes.put_node(std::move(now));
  if (same_disk && level() >= return_vms_level) return_vms_to_node(id);
  show_node(*vms_and_nodes.inventory().find(id), answer);
}

/// Returns the VM to the node that left it behind. The VM was frozen there while the node was down,
/// and has not been changed since.
pb::Vm node_commands::returned_to_node(const pb::Vm& vm) const {
  pb::Vm out = vm;
  const auto& left = vm.left_behind();
  out.set_generation(vm.generation() + 1);
  emit_event(out, now(), make_reason(reason::GOT_BACK, {left.node()}));
  assign(*this, out, node_id{left.node()});
  out.set_placed_index(left.placed_index());
  // The VM continues with the resources that it had.
  if (vm.has_runs_as()) *out.mutable_runs_as() = vm.runs_as();
  out.set_outgrown(vm.outgrown());
  return out;
}

/// Checks the replica and the capacity again, because the host may have fewer resources than
/// before.
bool node_commands::has_replica_and_capacity(const pb::Vm& vm, node_id node) const {
  const auto& n = *vms_and_nodes.inventory().find(node);
  const bool is_counted = reserved_node_of(vm) == node;
  const auto more = is_counted ? resources{} : needs_of(with_effective_spec(vm).spec(), level());
  return (vm.disks().empty() || is_in_sync_on(vm, node)) &&
         n.allocated.vcpus + more.vcpus <= n.capacity.vcpus &&
         n.allocated.memory_bytes + more.memory_bytes <= n.capacity.memory_bytes;
}

void node_commands::return_vms_to_node(node_id node) {
  std::vector<vm_ptr> left;
  for (const auto& next : vms_and_nodes.by<node_index>().pending()) {
    auto vm = vms_and_nodes.vm(next.id);
    const auto& was = vm->left_behind();
    const bool is_unchanged = node_id{was.node()} == node && was.generation() == vm->generation();
    if (is_unchanged && !is_newest_replica_unknown(*vm)) left.push_back(std::move(vm));
  }
  for (const auto& vm : left)
    if (has_replica_and_capacity(*vm, node)) vms_and_nodes.put_vm(returned_to_node(*vm));
}

/// Builds the DISK_AWAY reason: the VM's previous node, then the nodes with an older replica that
/// `vm start --accept-loss` could use.
reason disk_away_reason(const pb::Vm& vm, std::uint64_t from) {
  auto out = make_reason(reason::DISK_AWAY, {from});
  if (!vm.disks().empty())
    for (const auto& c : vm.disks(0).copies())
      if (c.state() == pb::Disk::COPY_OUT && c.stamp() != 0) out.add_n(c.node());
  return out;
}

pb::Vm node_commands::without_node(const pb::Vm& vm, bool removed) const {
  const auto gone = make_reason(removed ? reason::NODE_REMOVED : reason::NODE_DOWN, {vm.node()});
  pb::Vm out = vm;
  const auto silent_seconds = settings_in_effect(tables).failover_after_seconds();
  begin_outage(out, now(), gone, time_ms - std::int64_t{silent_seconds} * 1000);
  lose_memory(out, now(), gone);
  if (level() != 0) leave_files(out, false);
  const auto locations = locations_of(out, level());
  const bool bound = std::ranges::find(locations, vm.node()) != locations.end() &&
                     std::ranges::none_of(locations, [&](std::uint64_t home) {
                       return home != vm.node() && vms_and_nodes.is_present(node_id{home});
                     });
  out.set_generation(vm.generation() + 1);
  out.set_node(0);
  out.clear_move_to();
  out.set_pid(0);
  out.clear_accelerator();
  clear_verdict(out);
  const bool stopped = vm.desired() == pb::DESIRED_STOPPED;
  enter_phase(out, now(), stopped ? pb::PHASE_STOPPED : pb::PHASE_PENDING);
  auto why = gone;
  if (!stopped && bound)
    why = because(disk_away_reason(out, vm.node()), gone);
  else if (!stopped && level() != 0 && vm.spec().placement().node() == vm.node())
    why = because(make_reason(reason::WAITS_FOR_ITS), gone);
  else if (!stopped)
    why = because(make_reason(reason::WAITS_FOR_OTHER), gone);
  emit_event(out, now(), why);
  // A stopped VM gets no reason, because the reason would still be shown after the node is back.
  set_why(out, now(), stopped && level() != 0 ? reason{} : why);
  if (!stopped && !removed && vm.placed_index() != 0) {
    auto& left = *out.mutable_left_behind();
    left.set_node(vm.node());
    left.set_placed_index(vm.placed_index());
    left.set_generation(out.generation());
  }
  return out;
}

/// Takes all VMs off the node. VMs that should run wait for another node, or for this one if it has
/// their disk. VMs that are being deleted are removed; their files are deleted when the node is
/// back.
void node_commands::release_vms_of(node_id node, bool removed) {
  const auto ids = vms_and_nodes.vms_on(node);
  removal_lists removals;
  for (const vm_id id : ids) {
    const auto vm = vms_and_nodes.vm(id);
    // A stopped VM with a disk can start only on this node, so it keeps its reservation there.
    const bool stays = level() != 0 && !removed && vm->phase() == pb::PHASE_STOPPED &&
                       vm->desired() == pb::DESIRED_STOPPED && has_any_disk(*vm);
    if (vm->desired() == pb::DESIRED_DELETED && level() >= keep_attached_disks_level) {
      delete_vm(*this, *vm, {}, removals);
    } else if (vm->desired() == pb::DESIRED_DELETED) {
      if (level() != 0) add_removals(*vm, {}, removals);
      vms_and_nodes.remove_vm(id);
    } else if (vm->has_suspension() && !removed) {
      vms_and_nodes.put_vm(waiting_with_memory(*this, *vm));
    } else if (!stays) {
      vms_and_nodes.put_vm(without_node(*vm, removed));
    }
  }
  request_removals(vms_and_nodes, removals);
  if (removed && level() >= replica_repair_level) forget_image_files_on(*this, node);
}

void node_commands::down(const pb::NodeDown& down, pb::Answer& answer) {
  const node_id id{down.node()};
  const auto old = vms_and_nodes.node(id);
  if (!old) return no_such_node(id, answer);
  if (old->incarnation() != down.incarnation())
    return refuse(answer, errc::conflict,
                  "node " + to_string(id) + " is incarnation " +
                      std::to_string(old->incarnation()) + " by now");
  if (old->state() == pb::NODE_LEFT || old->state() == pb::NODE_JOINING)
    return refuse(answer, errc::invalid_state,
                  "node " + to_string(id) + " is " + std::string{node_state_name(old->state())});
  if (old->state() != pb::NODE_DOWN) {
    release_vms_of(id, old->removed());
    pb::Node now = *vms_and_nodes.node(id);
    now.set_state(pb::NODE_DOWN);
    if (level() >= drains_level) now.clear_evacuating();
    if (now.removed()) mark_left(now);
    vms_and_nodes.put_node(std::move(now));
  }
  show_node(*vms_and_nodes.inventory().find(id), answer);
}

void node_commands::cordon(const pb::NodeCordon& cordon, pb::Answer& answer) {
  const node_id id{cordon.node()};
  const auto old = vms_and_nodes.node(id);
  if (!old || old->state() == pb::NODE_LEFT) return no_such_node(id, answer);
  if (old->cordoned() != cordon.cordon()) {
    pb::Node now = *old;
    now.set_cordoned(cordon.cordon());
    if (!cordon.cordon()) now.set_draining(false);
    if (!cordon.cordon() && now.awaited_until_ms() != 0) return_to_service(*this, now);
    if (!cordon.cordon() && !now.returning()) now.clear_live_only();
    // A joining or down node keeps that state, and shows as cordoned once it is up.
    if (is_healthy(now)) now.set_state(state_while_up(now));
    vms_and_nodes.put_node(std::move(now));
  }
  show_node(*vms_and_nodes.inventory().find(id), answer);
}

/// Applies a disk status report. Reports from an earlier incarnation or from a down node are stale
/// and are rejected.
void node_commands::disk(const pb::NodeDisk& disk, pb::Answer& answer) {
  const node_id id{disk.node()};
  const auto old = vms_and_nodes.node(id);
  if (!old) return no_such_node(id, answer);
  if (old->incarnation() != disk.incarnation() || !is_healthy(*old))
    return refuse(answer, errc::conflict,
                  "node " + to_string(id) +
                      worded(" is not up with incarnation ", " is not there as incarnation ") +
                      std::to_string(disk.incarnation()));
  const bool read_only = level() >= read_only_level ? disk.read_only() : old->read_only();
  if (old->disk_full() != disk.full() || old->read_only() != read_only) {
    pb::Node now = *old;
    now.set_disk_full(disk.full());
    now.set_read_only(read_only);
    now.set_state(state_while_up(now));
    vms_and_nodes.put_node(std::move(now));
  }
  show_node(*vms_and_nodes.inventory().find(id), answer);
}

/// Extends the lease of a node that is about to stop briefly, so that its VMs keep running. The
/// extension stays in force until the node registers with its next incarnation, and leaders wait
/// for it to expire (lease_table.hpp).
void node_commands::lease(const pb::NodeLease& lease, pb::Answer& answer) {
  constexpr auto longest = limits::planned_lease_max.count();
  const node_id id{lease.node()};
  const auto old = vms_and_nodes.node(id);
  if (!old) return no_such_node(id, answer);
  if (old->incarnation() != lease.incarnation() || !is_healthy(*old) || old->removed())
    return refuse(answer, errc::conflict,
                  "node " + to_string(id) +
                      worded(" is not up with incarnation ", " is not there as incarnation ") +
                      std::to_string(lease.incarnation()));
  if (lease.lease_seconds() > longest)
    return refuse(answer, errc::invalid_argument,
                  "a lease has at most " + std::to_string(longest) + " s");
  pb::Node now = *old;
  now.set_lease_seconds(std::max(old->lease_seconds(), lease.lease_seconds()));
  if (level() >= node_update_level) now.set_updated_index(applied.value());
  now.set_state(pb::NODE_CORDONED);  // place nothing new there until the node is back
  vms_and_nodes.put_node(std::move(now));
  if (lease.shuts_down()) begin_host_shutdown(*this, id);
  evacuate(*this, id, lease.evacuate());
  show_node(*vms_and_nodes.inventory().find(id), answer);
}

/// Applies node removals. A node that holds no lease is `left` immediately. A node that may hold
/// one is stored as draining until the lease expires, because its VMs cannot start elsewhere before
/// that.
void node_commands::apply_removals(const pb::ConfChange& change) {
  for (const auto& c : change.changes()) {
    const auto old = vms_and_nodes.node(node_id{c.node()});
    if (c.op() != pb::CONF_REMOVE || !old || old->state() == pb::NODE_LEFT) continue;
    if (old->state() == pb::NODE_DOWN) release_vms_of(node_id{c.node()}, true);
    pb::Node now = *old;
    now.set_removed(true);
    if (old->state() == pb::NODE_DOWN || old->state() == pb::NODE_JOINING)
      mark_left(now);
    else
      now.set_state(state_while_up(now));
    vms_and_nodes.put_node(std::move(now));
  }
}

/// Records the address from a configuration change that adds a node. The node is `joining` until it
/// registers. A node that has left can return this way, as a new node.
void node_commands::record_address(const pb::ConfChange& change) {
  pb::NodeAddress who;
  if (change.context().empty() || !who.ParseFromString(change.context())) return;
  const node_id id{who.node()};
  if (!id || who.address().size() > text_max_bytes) return;
  const auto old = vms_and_nodes.node(id);
  if (!old && vms_and_nodes.inventory().nodes.size() >= limits::nodes_max) return;
  pb::Node now;
  if (old && old->state() != pb::NODE_LEFT) now = *old;
  if (old && old->survey().is_wanted()) {  // a recovery has removed it
    *now.mutable_survey() = old->survey();
    *now.mutable_pools() = old->pools();
  }
  if (level() >= workflows_level && old && !old->survey().given_up().empty())
    *now.mutable_survey()->mutable_given_up() = old->survey().given_up();
  if (level() >= node_names_level)
    who.set_name(free_node_name(vms_and_nodes.inventory(), id, who.name(), false));
  const bool other_disk = who.disk() != 0 && (!old || old->disk() != who.disk());
  const bool other_name = level() >= witness_name_level && !who.name().empty() &&
                          who.name().size() <= text_max_bytes && who.name() != now.name();
  const bool has_addresses = level() >= host_protection_level && who.has_host_addresses();
  if (old && now.address() == who.address() && !now.removed() && !other_disk && !other_name &&
      !has_addresses)
    return;
  if (has_addresses) *now.mutable_host_addresses() = who.host_addresses();
  if (other_name) now.set_name(who.name());
  if (level() >= node_names_level) record_former_name(old.get(), applied, now);
  if (other_disk) replace_disk(old.get(), who.disk(), now);
  if (level() >= drains_level && now.removed()) {  // it was drained only to be removed
    now.set_cordoned(false);
    now.set_draining(false);
  }
  now.set_removed(false);
  if (now.state() == pb::NODE_DRAINING) now.set_state(state_while_up(now));
  now.set_id(id.value());
  now.set_address(who.address());
  vms_and_nodes.put_node(std::move(now));
}

}  // namespace

void write_node(const node_usage& n, pb::Node& out) {
  out = *n.info;
  to_proto(n.allocated, *out.mutable_allocated());
  if (!n.info->pools().empty()) to_proto(n.capacity, *out.mutable_capacity());
}

void apply_membership_change(const command_context& w, const pb::ConfChange& change) {
  node_commands{w}.record_address(change);
  node_commands{w}.apply_removals(change);
  update_enrollment(w, change);
}

void cordon_node(const command_context& w, const pb::NodeCordon& cordon, pb::Answer& answer) {
  node_commands{w}.cordon(cordon, answer);
}

const rule_set& node_rules() {
  using c = pb::Command;
  using q = pb::Query;
  static const rule_set nodes{
      .commands = {{c::kNodeRegisterFieldNumber, 0, proposer::node, size_check::not_needed,
                    replica_effect::run, data_flow::none, needs::nodes_only,
                    run<&c::node_register, &node_commands::register_node>},
                   {c::kNodeDownFieldNumber, 0, proposer::node, size_check::not_needed,
                    replica_effect::run, data_flow::none, needs::nodes_only,
                    [](const command_context& w, const c& command, applied_result& out) {
                      if (command.node_down().node() != 0 || !mark_former_nodes_stopped(w, out))
                        node_commands{w}.down(command.node_down(), *out.answer);
                    }},
                   {c::kNodeCordonFieldNumber, 0, proposer::client, size_check::not_needed,
                    replica_effect::none, data_flow::none, needs::operator_of_all,
                    run<&c::node_cordon, &node_commands::cordon>},
                   {c::kNodeDiskFieldNumber, 0, proposer::node, size_check::not_needed,
                    replica_effect::none, data_flow::none, needs::nodes_only,
                    run<&c::node_disk, &node_commands::disk>},
                   {c::kNodeLeaseFieldNumber, 1, proposer::node, size_check::not_needed,
                    replica_effect::none, data_flow::none, needs::nodes_only,
                    run<&c::node_lease, &node_commands::lease>}},
      .queries = {{.field = q::kNodeShowFieldNumber,
                   .needs = needs::any_role_or_itself,
                   .answer = reply_filtered<&q::node_show, query_node>},
                  {.field = q::kNodeListFieldNumber, .needs = needs::any_role, .list = list_nodes}},
      .names = {{pb::Complete::NODES, complete_nodes}}};
  return nodes;
}

}  // namespace blixard::state

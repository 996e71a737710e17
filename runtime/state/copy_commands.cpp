// Copies of disks, and moves of VMs: the commands. The rules for one VM are in copies.hpp, where
// copies go in copy_places.hpp.
//
// A move is: have a copy there, end here, start there. Each step follows from the one before when
// that is applied, so that nobody has to see it through:
//
//   `vm move` ─► a copy on the target ─► in sync ─► told to end ─► ended ─► assigned to the target
//                (if it has a disk)                  (is_leaving)            (vm_reports.cpp)
//
// A VM whose disk is on one node is restarted first: without copies nobody remembers what it
// writes.
//
// A node that drains is cordoned; the leader moves its VMs, a few at a time, and has other nodes
// get the copies of disks that it keeps (runtime/consensus/copy_requests.cpp).
#include <algorithm>
#include <array>
#include <set>

#include "messages/doubt.hpp"
#include "messages/removals.hpp"
#include "runtime/state/copies.hpp"
#include "runtime/state/copy_places.hpp"
#include "runtime/state/disk_fitting.hpp"
#include "runtime/state/files.hpp"
#include "runtime/state/level.hpp"
#include "runtime/state/loose_copies.hpp"
#include "runtime/state/needs.hpp"
#include "runtime/state/placement.hpp"
#include "runtime/state/reasons.hpp"
#include "runtime/state/tables.hpp"
#include "runtime/state/tasks.hpp"
#include "runtime/state/text.hpp"
#include "runtime/state/verify.hpp"
#include "runtime/state/vm_files.hpp"

namespace blixard::state {
namespace {

std::string node_label(std::uint64_t id) { return "node " + std::to_string(id); }

/// What a person wants to know of a change; none: it is part of each start and end.
reason told_of(const pb::CopiesChange& change) {
  switch (change.what()) {
    case pb::CopiesChange::OUT:
      return make_reason(reason::COPY_OUT, {change.copy()});
    case pb::CopiesChange::IN_SYNC:
      return make_reason(reason::COPY_WHOLE, {change.copy(), change.differed()});
    case pb::CopiesChange::PROGRESS:
    case pb::CopiesChange::OPEN:
    case pb::CopiesChange::CLOSE:
    case pb::CopiesChange::REWRITE:
    case pb::CopiesChange::REFIT:
    case pb::CopiesChange::VERIFY:
    case pb::CopiesChange::HAND_OVER:
    case pb::CopiesChange_What_CopiesChange_What_INT_MIN_SENTINEL_DO_NOT_USE_:
    case pb::CopiesChange_What_CopiesChange_What_INT_MAX_SENTINEL_DO_NOT_USE_:
      break;
  }
  return {};
}

/// Of what_binds().
std::string way_out(const pb::Vm& vm) {
  if (vm.spec().placement().node() != 0) return "one that was created without --node can move";
  if (can_be_copied(vm))
    return "`vm start " + vm.spec().name() + "` first: a copy is made while it runs";
  if (!vm.spec().qemu().disk_image().empty())
    return "`image add NAME FILE` makes an image of it; the disk of a VM that was created with "
           "--image can move";
  return "what a process writes is in its folder";
}

/// Whether a VM could go to that node, where its disk is there already or not.
bool can_take(const inventory& in, const pb::Vm& vm, node_id to) {
  const std::array home{to.value()};
  plan_options options;
  if (is_good_on(vm, to)) options.homes = home;
  return fits(in, vm.spec(), to, options) ||
         (vm.outgrown() && fits(in, as_it_runs_here(vm).spec(), to, options));
}

class copy_commands : at_work {
 public:
  explicit copy_commands(const at_work& w) : at_work(w) {}

  void change(const pb::CopiesChange& change, pb::Answer& answer);
  void place(const pb::CopyPlace& request, pb::Answer& answer);
  void move(const pb::VmMove& request, pb::Answer& answer);
  void drain(const pb::NodeDrain& request, pb::Answer& answer);

 private:
  [[nodiscard]] node_id target_of(const pb::Vm& vm, const pb::VmMove& request,
                                  pb::Answer& answer) const;
  void leave_bad_copy(pb::Vm& vm, reason::Code why) const;
  [[nodiscard]] bool doubt_all(const pb::Vm& old, const pb::CopiesChange& change, pb::Vm& vm) const;
  [[nodiscard]] bool may_move(const pb::Vm& vm, pb::Answer& answer) const;
  void cancel_move(pb::Vm& vm) const;
  void drop_file(const pb::Vm& vm, node_id node);
};

/// The copy of the node that runs it has turned out to be old: it goes where a good one is.
void copy_commands::leave_bad_copy(pb::Vm& vm, reason::Code what) const {
  const auto from = vm.node();
  leave_files(vm, false);
  vm.set_generation(vm.generation() + 1);
  vm.set_node(0);
  vm.set_pid(0);
  const bool stopped = vm.desired() == pb::DESIRED_STOPPED;
  enter(vm, now(), stopped ? pb::PHASE_STOPPED : pb::PHASE_PENDING);
  const auto why = make_reason(what, {from});
  set_why(vm, now(), why);
  note(vm, now(), why);
}

/// The last good copy is no good either, as where all nodes were put back from backups: then the
/// copies have to show which of them is the newest. False: that is not what the change says.
bool copy_commands::doubt_all(const pb::Vm& old, const pb::CopiesChange& change, pb::Vm& vm) const {
  const bool gives_up = change.what() == pb::CopiesChange::OUT && change.copy() == change.node();
  const auto is_other_good = [&](const auto& c) { return c.node() != old.node() && is_good(c); };
  if (level() < doubt_level || !gives_up || change.node() != old.node() || old.node() == 0 ||
      change.generation() != old.copies_generation() || is_unsure_of_copies(old) ||
      !is_good_on(old, node_id{old.node()}) ||
      std::ranges::any_of(old.disks(0).copies(), is_other_good))
    return false;
  vm = old;
  doubt_copies(vm, old.copies_generation() + 1);
  return true;
}

void copy_commands::change(const pb::CopiesChange& change, pb::Answer& answer) {
  if (!change.disk().empty()) return change_loose_copy(*this, change, answer);
  const auto old = vms_and_nodes.vm(vm_id{change.vm()});
  if (!old) return refuse(answer, errc::not_found, "there is no VM " + std::to_string(change.vm()));
  pb::Vm next = *old;
  if (doubt_all(*old, change, next)) {
    leave_bad_copy(next, reason::COPIES_OLDER);
    vms_and_nodes.put_vm(std::move(next));
    answer.mutable_done();
    return;
  }
  if (const auto done = change_copies(next, change, time_ms); !done)
    return refuse(answer, done.error().code, done.error().message);
  if (change.what() == pb::CopiesChange::REFIT)
    refit(*this, next);
  else if (old->has_verifying() && !next.has_verifying())
    note_verified(*this, next);
  else if (change.what() == pb::CopiesChange::OUT && change.copy() == old->node())
    leave_bad_copy(next, reason::COPY_OLDER);
  else if (auto told = told_of(change); told.code() != reason::NOTHING)
    note_seen(next, now(), std::move(told));
  // Its node has to be told to end it: that is a new wish.
  if (!is_leaving(*old) && is_leaving(next)) next.set_generation(old->generation() + 1);
  vms_and_nodes.put_vm(std::move(next));
  answer.mutable_done();
}

/// Nobody's any more: another copy has all of it.
void copy_commands::drop_file(const pb::Vm& vm, node_id node) {
  std::vector<std::string> ids;
  for (const auto& disk : vm.disks())
    if (!disk.id().empty()) ids.push_back(removal_of_copy(disk.id(), vm.copies_generation()));
  ask_for_removals(vms_and_nodes, {{node, std::move(ids)}});
}

void copy_commands::place(const pb::CopyPlace& request, pb::Answer& answer) {
  if (!request.disk().empty()) return place_loose_copy(*this, request, answer);
  const auto old = vms_and_nodes.vm(vm_id{request.vm()});
  if (!old)
    return refuse(answer, errc::not_found, "there is no VM " + std::to_string(request.vm()));
  if (request.add() != 0 && !vms_and_nodes.is_there(node_id{request.add()}))
    return refuse(answer, errc::conflict, node_label(request.add()) + " is not there");
  pb::Vm next = *old;
  if (const auto done = place_copy(next, request, time_ms); !done)
    return refuse(answer, done.error().code, done.error().message);
  add_copies(vms_and_nodes.inventory(), next, time_ms);
  for (const auto& copy : next.disks(0).copies())
    if (copy_on(*old, node_id{copy.node()}) == nullptr)
      withdraw_removals(vms_and_nodes, next, node_id{copy.node()});
  if (request.drop() != 0 && copy_on(next, node_id{request.drop()}) == nullptr)
    drop_file(next, node_id{request.drop()});
  vms_and_nodes.put_vm(std::move(next));
  answer.mutable_done();
}

bool copy_commands::may_move(const pb::Vm& vm, pb::Answer& answer) const {
  const auto& name = vm.spec().name();
  const auto no = [&](std::string why, std::string hint) {
    refuse(answer, errc::invalid_state, "VM " + quote(name) + " " + std::move(why),
           std::move(hint));
    return false;
  };
  if (vm.node() == 0 || !vms_and_nodes.is_there(node_id{vm.node()}))
    return no(worded("is not on a node that is up", "does not run on a node that is there"),
              "`vm start " + name + "` places it");
  if (const auto what = what_binds(vm); !what.empty())
    return no(std::string{what} + " " + node_label(vm.node()), way_out(vm));
  return true;
}

/// The node that is asked for, or the best one. 0: there is none, as the answer says.
node_id copy_commands::target_of(const pb::Vm& vm, const pb::VmMove& request,
                                 pb::Answer& answer) const {
  const auto& in = vms_and_nodes.inventory();
  const node_id to{request.to()};
  if (to && !vms_and_nodes.is_there(to)) {
    refuse(answer, errc::invalid_state, node_label(to.value()) + " is not there",
           "see `node list`");
    return {};
  }
  if (to && can_take(in, vm, to)) return to;
  if (!to) {
    const auto plan = plan_of_move(in, vm, {.listed_max = 1, .rejected_max = 0});
    if (plan.node() != 0) return node_id{plan.node()};
  }
  refuse(answer, errc::unplaceable,
         (to ? node_label(to.value()) : std::string{"no other node"}) + " can take VM " +
             quote(vm.spec().name()),
         "`vm explain " + vm.spec().name() + "` says what each node lacks");
  return {};
}

void copy_commands::cancel_move(pb::Vm& vm) const {
  if (vm.move_to() != 0 && level() >= tasks_level)
    note(vm, now(), make_reason(reason::MOVE_CANCELLED, {vm.node()}));
  vm.clear_move_to();
}

void copy_commands::move(const pb::VmMove& request, pb::Answer& answer) {
  const auto tenant = tenant_or_default(request.tenant());
  const auto old = vms_and_nodes.vm(tenant, request.name());
  if (!old) return no_such_vm(answer, tenant, request.name());
  pb::Vm next = *old;
  const bool stays = !request.anywhere() && (request.to() == 0 || request.to() == old->node());
  if (stays) {
    cancel_move(next);
  } else {
    if (!may_move(*old, answer)) return;
    const node_id to = target_of(*old, request, answer);
    if (!to) return;
    if (old->desired() == pb::DESIRED_STOPPED && can_be_copied(*old) && !is_good_on(*old, to))
      return refuse(answer, errc::invalid_state,
                    "VM " + quote(request.name()) + " is stopped, and " + node_label(to.value()) +
                        " has no good copy of its disk",
                    advise(*this, old->spec(),
                           {"start", " first: a copy is made while it runs",
                            "start it first: a copy is made while it runs"}));
    next.set_move_to(to.value());
    if (next.move_to() != old->move_to()) begin_move(*this, next);
    const bool is_no_clients = tables.who.name().empty() && tables.who.from().empty();
    if (request.anywhere() && is_no_clients)
      join_drain(*vms_and_nodes.node(node_id{old->node()}), next);
    // What runs without copies goes by their rules from its next start on.
    if (can_be_copied(next) && !is_copied(next) && next.desired() != pb::DESIRED_STOPPED)
      next.set_restarts(next.restarts() + 1);
    if (can_be_copied(next) && copy_on(next, to) == nullptr) {
      pb::CopyPlace place;
      place.set_generation(next.copies_generation());
      place.set_add(to.value());
      if (const auto done = place_copy(next, place, time_ms); !done)
        return refuse(answer, done.error().code, done.error().message);
      withdraw_removals(vms_and_nodes, next, to);
    }
    note(next, now(), make_reason(reason::TOLD_TO_MOVE, {to.value()}));
  }
  if (is_leaving(next) != is_leaving(*old) || next.restarts() != old->restarts())
    next.set_generation(old->generation() + 1);
  *answer.mutable_vm() = next;
  vms_and_nodes.put_vm(std::move(next));
}

void copy_commands::drain(const pb::NodeDrain& request, pb::Answer& answer) {
  const node_id id{request.node()};
  const auto old = vms_and_nodes.node(id);
  if (!old || old->state() == pb::NODE_LEFT)
    return refuse(answer, errc::not_found, "there is no node " + to_string(id), "see `node list`");
  pb::NodeCordon cordon;
  cordon.set_node(id.value());
  cordon.set_cordon(request.drain());
  pb::Node next = *old;
  next.set_draining(request.drain());
  if (request.drain()) begin_drain(*this, next);
  vms_and_nodes.put_node(std::move(next));
  cordon_node(*this, cordon, answer);
  if (request.drain()) return;
  // Who has not left yet stays.
  const std::set<vm_id> here = vms_and_nodes.vms_on(id);
  for (const vm_id vm : here) {
    pb::Vm stays = *vms_and_nodes.vm(vm);
    if (stays.move_to() == 0) continue;
    if (is_leaving(stays)) stays.set_generation(stays.generation() + 1);
    cancel_move(stays);
    vms_and_nodes.put_vm(std::move(stays));
  }
}

}  // namespace

void move_vm(const at_work& w, const pb::VmMove& request, pb::Answer& answer) {
  copy_commands{w}.move(request, answer);
}

const noun& copy_noun() {
  using c = pb::Command;
  static const noun copies{
      .commands = {{c::kCopiesChangeFieldNumber, 1, proposer::node, room::not_needed, needs::a_node,
                    run<&c::copies_change, &copy_commands::change>},
                   {c::kCopyPlaceFieldNumber, 1, proposer::node, room::not_needed, needs::a_node,
                    run<&c::copy_place, &copy_commands::place>},
                   {c::kVmMoveFieldNumber, 1, proposer::client, room::not_needed,
                    needs::its_operator, run<&c::vm_move, &copy_commands::move>},
                   {c::kNodeDrainFieldNumber, 1, proposer::client, room::not_needed,
                    needs::operator_of_all, run<&c::node_drain, &copy_commands::drain>}}};
  return copies;
}

}  // namespace blixard::state

#include "runtime/consensus/member/state_replica.hpp"

#include "messages/schema/cluster.pb.h"
#include "runtime/base/faults/fault.hpp"
#include "runtime/base/faults/injected_bugs.hpp"
#include "runtime/consensus/member/start_order.hpp"
#include "runtime/state/core/inventory.hpp"

namespace blixard::consensus {
namespace {

constexpr std::uint64_t early_ticks = 2;

}  // namespace

replica::replica(listener& to, state::machine m, std::shared_ptr<const pb::Node> self,
                 registration::pace p)
    : to_(to),
      machine_(std::move(m)),
      self_(self->id()),
      longest_lease_ns_(p.longest_lease_ns),
      registration_(std::move(self), p),
      start_order_(std::make_unique<start_order>(self_)) {}

replica::~replica() = default;

// ---------------------------------------------------------------- entries

void replica::apply(committed&& batch) {
  if (loading_) return (void)behind_.emplace_back(std::move(batch));
  auto& entries = batch.entries;
  if (injected(bug::reorder_applied) && entries.size() > 2)
    std::swap(entries[0].data, entries[1].data);
  auto waiting = batch.origins.begin();
  for (const auto& e : entries) {
    if (e.index <= machine_.applied_index()) continue;  // covered by a snapshot
    apply_one(e);
    while (waiting != batch.origins.end() && waiting->first < e.index) ++waiting;
    if (waiting != batch.origins.end() && waiting->first == e.index) answer(waiting->second, e);
  }
  end_batch();
}

void replica::apply_one(const entry& e) {
  (void)BLIXARD_FAULT("apply.before");
  machine_.apply(e, result_);
  (void)BLIXARD_FAULT("apply.after");
  const auto& c = result_.changed;
  changed_vms_.insert(changed_vms_.end(), c.vms.begin(), c.vms.end());
  changed_disks_.insert(changed_disks_.end(), c.disks.begin(), c.disks.end());
  nodes_changed_ = nodes_changed_ || !c.nodes.empty();
  inventory_changed_ = inventory_changed_ || c.inventory || c.summary;
  to_.entry_applied(e);
}

void replica::answer(const origin& to, const entry& e) {
  if (to.where == origin::kind::nobody) return;
  if (e.kind != entry_kind::normal || !e.data.empty()) return to_.answer(to, e, *result_.answer);
  // Raft replaced a rejected membership change with an empty entry.
  to_.refuse(to,
             make_error(errc::conflict, "another membership change is in progress", "try again"));
}

void replica::end_batch() {
  to_.new_state();
  tell_changes();
  read_early();
  to_.state_applied(machine_.applied_index());
}

// ---------------------------------------------------------------- change notifications

void replica::tell_changes() {
  if (std::exchange(inventory_changed_, false)) to_.new_inventory();
  const agreed now{machine_.inventory()->level, machine_.voters_wanted(),
                   machine_.former_nodes_may_run(), machine_.usual_lease_seconds()};
  const bool others_hold = std::exchange(agreed_, now) != now;
  const bool nodes_changed = std::exchange(nodes_changed_, false) || others_hold;
  if (nodes_changed) tell_nodes();
  tell_vms(nodes_changed);
}

void replica::tell_nodes() {
  std::vector<state::leaseholder> holders;
  // Assume the longest lease for the former cluster's nodes, because this state may predate their
  // last lease settings.
  if (machine_.former_nodes_may_run())
    holders.push_back({.id = {}, .incarnation = 1, .lease_ns = longest_lease_ns_});
  machine_.inventory()->nodes.for_each([&](const state::node_usage& n) {
    const auto& f = *n.info;
    if (f.state() == pb::NODE_LEFT) return;
    holders.push_back({n.id, f.incarnation(), f.state() == pb::NODE_DOWN,
                       std::uint64_t{f.lease_seconds()} * 1'000'000'000});
  });
  to_.new_nodes(std::move(holders), voter_set_of(machine_));
  if (!registration_.follow(machine_)) return;
  told_node_ = machine_.node(self_);
  to_.all_vms({.incarnation = registration_.incarnation(),
               .list = start_order_->begin(machine_),
               .node = told_node_,
               .nodes = machine_.inventory(),
               .usual_lease_s = machine_.usual_lease_seconds()});
}

void replica::tell_vms(bool nodes_changed) {
  start_order_->follow(machine_, changed_vms_);
  auto node = machine_.node(self_);
  if (changed_vms_.empty() && changed_disks_.empty() && node == told_node_ && !nodes_changed)
    return;
  vm_update update;
  for (auto& key : std::exchange(changed_disks_, {})) {
    auto disk = machine_.disk(key);
    update.disks[std::move(key)] = std::move(disk);
  }
  for (const auto id : std::exchange(changed_vms_, {})) {
    auto vm = machine_.vm(id);
    const bool ours = vm && vm->node() == self_.value();
    update.list.push_back({start_order_->told(std::move(vm)), id.value(), ours});
  }
  if (nodes_changed) {
    update.nodes = machine_.inventory();
    update.usual_lease_s = machine_.usual_lease_seconds();
  }
  if (registration_.registered() && node != told_node_) update.node = told_node_ = std::move(node);
  to_.some_vms(std::move(update));
}

// ---------------------------------------------------------------- snapshots

void replica::install(const snapshot& s) {
  if (loading_) return (void)behind_.emplace_back(s);
  loading_ = true;
  to_.load(s);
}

void replica::loaded(state::machine& m) {
  std::swap(machine_, m);
  loading_ = false;
  nodes_changed_ = inventory_changed_ = true;
  registration_.forget();
  changed_vms_.clear();
  changed_disks_.clear();
  end_batch();
  for (auto& next : std::exchange(behind_, {})) {
    auto* batch = std::get_if<committed>(&next);
    if (batch == nullptr) {
      install(std::get<snapshot>(next));
      continue;
    }
    if (injected(bug::skip_after_install)) batch->entries.front().data = {};
    apply(std::move(*batch));
  }
}

// ---------------------------------------------------------------- reads

// Local Raft delivers reads after the entries that they must see, but an index from a remote leader
// may be ahead of this state.
void replica::read(const ready_reads& r) {
  if (machine_.applied_index() < r.index)
    early_.push_back({r, ticks_ + early_ticks});
  else
    to_.evaluate(r);
}

void replica::read_early() {
  if (early_.empty()) return;
  std::erase_if(early_, [this](early& e) {
    const bool is_here = machine_.applied_index() >= e.reads.index;
    if (is_here) to_.evaluate(e.reads);
    if (is_here || ticks_ < e.last_tick) return is_here;
    for (auto& r : e.reads.list) to_.ask_elsewhere(r);
    return true;
  });
}

void replica::tick() {
  read_early();
  if (start_order_->tick()) tell_vms(false);
  ++ticks_;
}

}  // namespace blixard::consensus

#include "runtime/consensus/member/state_replica.hpp"

#include "messages/schema/cluster.pb.h"
#include "runtime/base/faults/fault.hpp"
#include "runtime/base/faults/injected_bugs.hpp"
#include "runtime/consensus/member/start_order.hpp"
#include "runtime/state/core/inventory.hpp"
#include "runtime/state/tables/key_requests.hpp"

namespace blixard::consensus {
namespace {

constexpr std::uint64_t pending_read_ticks = 2;

}  // namespace

state_replica::state_replica(listener& to, state::machine m, std::shared_ptr<const pb::Node> self,
                             registration::pace p)
    : listener_(to),
      machine_(std::move(m)),
      self_(self->id()),
      longest_lease_ns_(p.longest_lease_ns),
      registration_(std::move(self), p),
      start_order_(std::make_unique<start_order>(self_)) {}

state_replica::~state_replica() = default;

// ---------------------------------------------------------------- entries

void state_replica::apply(committed&& batch) {
  if (loading_) return (void)queued_.emplace_back(std::move(batch));
  auto& entries = batch.entries;
  if (injected(bug::reorder_applied) && entries.size() > 2)
    std::swap(entries[0].data, entries[1].data);
  const auto applied_before = machine_.applied_index();
  for (auto& e : entries) {
    if (e.index <= machine_.applied_index()) continue;  // covered by a snapshot
    const callers waiting{
        std::ranges::equal_range(batch.origins, e.index, {}, &std::pair<log_index, origin>::first)};
    const bool has_puts = !waiting.empty() && state::read_plain_puts(machine_.contents(), e, puts_);
    if (has_puts && state::cannot_fail(machine_.contents(), puts_, answered_bytes_)) {
      const auto first = state::first_version(machine_.contents(), e.index, answered_version_);
      answer_puts(waiting, e, first, {});
      answered_version_ = first + puts_.size() - 1;
      answered_.push_back(std::move(e));
      continue;
    }
    apply_answered_entries();
    const auto first = state::first_version(machine_.contents(), e.index);
    apply_one(e);
    if (has_puts)
      answer_puts(waiting, e, first, result_.refused_puts);
    else
      for (const auto& caller : waiting) answer(caller.second, e);
  }
  if (machine_.applied_index() == applied_before && !answered_.empty())
    listener_.new_state();
  else
    end_batch();
}

void state_replica::apply_answered() {
  if (answered_.empty()) return;
  apply_answered_entries();
  end_batch();
}

void state_replica::apply_answered_entries() {
  for (const auto& e : answered_) {
    apply_one(e);
    CHECK(result_.refused_puts.empty());
  }
  // The last put's version proves that the promised versions are the stored ones.
  if (!answered_.empty()) CHECK_EQ(result_.answer->kv().version(), answered_version_);
  dispose(answered_);
  answered_bytes_ = answered_version_ = 0;
}

void state_replica::answer_puts(callers all, const entry& e, std::uint64_t first_version,
                                std::span<const std::pair<std::size_t, std::string>> refused) {
  outcomes_.clear();
  for (const auto& put : puts_)
    outcomes_.emplace_back(put.key, "", first_version + outcomes_.size());
  for (const auto& [position, answer] : refused)
    outcomes_[position] = {.key = {}, .value = {}, .version = 0, .refusal = answer};
  std::span<const batches::key_outcome> rest = outcomes_;
  for (const auto& [index, to] : all) {
    CHECK_LE(to.operations(), rest.size());
    const auto form = to.batch_size == 0 ? batches::form::lone : batches::form::batch;
    if (to.where != origin::kind::nobody)
      listener_.answer_puts(
          to, batches::encode_answer(form, {index, e.term, self_}, rest.first(to.operations())));
    rest = rest.subspan(to.operations());
  }
}

void state_replica::apply_one(const entry& e) {
  (void)BLIXARD_FAULT("apply.before");
  machine_.apply(e, result_);
  (void)BLIXARD_FAULT("apply.after");
  const auto& c = result_.changed;
  changed_vms_.insert(changed_vms_.end(), c.vms.begin(), c.vms.end());
  changed_disks_.insert(changed_disks_.end(), c.disks.begin(), c.disks.end());
  nodes_changed_ = nodes_changed_ || !c.nodes.empty();
  inventory_changed_ = inventory_changed_ || c.inventory || c.summary;
  listener_.entry_applied(e);
}

void state_replica::answer(const origin& to, const entry& e) {
  if (to.where == origin::kind::nobody) return;
  if (e.kind != entry_kind::normal || !e.data.empty())
    return listener_.answer(to, e, *result_.answer);
  // Raft replaced a rejected membership change with an empty entry.
  listener_.refuse(
      to, make_error(errc::conflict, "another membership change is in progress", "try again"));
}

void state_replica::end_batch() {
  listener_.new_state();
  report_changes();
  serve_pending_reads();
  listener_.state_applied(machine_.applied_index());
}

// ---------------------------------------------------------------- change notifications

void state_replica::report_changes() {
  if (std::exchange(inventory_changed_, false)) listener_.on_inventory_changed();
  const shared_settings now{machine_.inventory()->level, machine_.voters_wanted(),
                            machine_.former_nodes_may_run(), machine_.usual_lease_seconds()};
  const bool settings_changed = std::exchange(shared_settings_, now) != now;
  const bool nodes_changed = std::exchange(nodes_changed_, false) || settings_changed;
  if (nodes_changed) report_nodes();
  report_vms(nodes_changed);
}

void state_replica::report_nodes() {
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
  listener_.on_nodes_changed(std::move(holders), voter_set_of(machine_));
  if (!registration_.on_state_changed(machine_)) return;
  reported_node_ = machine_.node(self_);
  listener_.all_vms({.incarnation = registration_.incarnation(),
                     .list = start_order_->begin(machine_),
                     .node = reported_node_,
                     .nodes = machine_.inventory(),
                     .usual_lease_s = machine_.usual_lease_seconds(),
                     .resync_bandwidth = machine_.settings().resync_bandwidth()});
}

void state_replica::report_vms(bool nodes_changed) {
  start_order_->on_state_changed(machine_, changed_vms_);
  auto node = machine_.node(self_);
  const auto bandwidth = machine_.settings().resync_bandwidth();
  nodes_changed = std::exchange(reported_bandwidth_, bandwidth) != bandwidth || nodes_changed;
  if (changed_vms_.empty() && changed_disks_.empty() && node == reported_node_ && !nodes_changed)
    return;
  vm_update update;
  for (auto& key : std::exchange(changed_disks_, {})) {
    auto disk = machine_.disk(key);
    update.disks[std::move(key)] = std::move(disk);
  }
  for (const auto id : std::exchange(changed_vms_, {})) {
    auto vm = machine_.vm(id);
    const bool ours = vm && vm->node() == self_.value();
    update.list.push_back({start_order_->with_waits_for(std::move(vm)), id.value(), ours});
  }
  if (nodes_changed) {
    update.nodes = machine_.inventory();
    update.usual_lease_s = machine_.usual_lease_seconds();
    update.resync_bandwidth = bandwidth;
  }
  if (registration_.registered() && node != reported_node_) {
    update.node = reported_node_ = std::move(node);
    update.trash = machine_.trash_on(self_);  // each change to these VMs also changes the node
  }
  listener_.vms_changed(std::move(update));
}

// ---------------------------------------------------------------- snapshots

void state_replica::install(const snapshot& s) {
  if (loading_) return (void)queued_.emplace_back(s);
  apply_answered();
  loading_ = true;
  listener_.load(s);
}

void state_replica::loaded(state::machine& m) {
  std::swap(machine_, m);
  loading_ = false;
  nodes_changed_ = inventory_changed_ = true;
  registration_.forget();
  changed_vms_.clear();
  changed_disks_.clear();
  end_batch();
  for (auto& next : std::exchange(queued_, {})) {
    auto* batch = std::get_if<committed>(&next);
    if (batch == nullptr) {
      install(std::get<snapshot>(next));
      continue;
    }
    if (injected(bug::skip_after_install)) batch->entries.front().data = {};
    apply(std::move(*batch));
  }
  apply_answered();
}

// ---------------------------------------------------------------- reads

// Local Raft delivers reads after the entries that they must see, but an index from a remote leader
// may be ahead of this state.
void state_replica::read(const ready_reads& r) {
  if (injected(bug::read_misses_answered_puts) && r.index <= last_answered())
    return listener_.evaluate(r);
  if (machine_.applied_index() < r.index) apply_answered();
  if (machine_.applied_index() < r.index)
    pending_reads_.push_back({r, ticks_ + pending_read_ticks});
  else
    listener_.evaluate(r);
}

void state_replica::serve_pending_reads() {
  if (pending_reads_.empty()) return;
  std::erase_if(pending_reads_, [this](pending_reads& e) {
    const bool is_reached = machine_.applied_index() >= e.reads.index;
    if (is_reached) listener_.evaluate(e.reads);
    if (is_reached || ticks_ < e.last_tick) return is_reached;
    for (auto& r : e.reads.list) listener_.forward_read(r);
    return true;
  });
}

void state_replica::tick() {
  apply_answered();
  serve_pending_reads();
  if (start_order_->tick()) report_vms(false);
  ++ticks_;
}

}  // namespace blixard::consensus

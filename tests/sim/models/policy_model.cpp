#include "tests/sim/models/policy_model.hpp"

#include <algorithm>

#include "messages/domain/vm_replicas.hpp"
#include "messages/proto.hpp"
#include "runtime/state/rules/data/policy_view.hpp"
#include "tests/sim/failure.hpp"

namespace blixard::sim {
namespace {

constexpr std::uint32_t attempts_of_a_date = 4;

/// VM id 0 stands for the cluster state.
bool is_backed_up(const state::machine& m, std::uint64_t id) {
  const auto vm = m.vm(vm_id{id});
  return id == 0 ||
         (vm && vm->desired() != pb::DESIRED_DELETED &&
          std::ranges::count(vm->spec().labels(), backed_up_label, &pb::Label::key) != 0);
}

std::string run_text(const pb::Run& run) {
  return "run " + std::to_string(run.id()) + " of VM " + std::to_string(run.vm_id()) + " on node " +
         std::to_string(run.node());
}

/// While the VM's node is ready, a run must start there: any other replica may lack recent writes.
void check_place(const pb::Run& run, const state::machine& m) {
  const auto vm = m.vm(vm_id{run.vm_id()});
  if (!vm || vm->node() == run.node()) return;
  const auto home = m.node(node_id{vm->node()});
  if (home && home->state() == pb::NODE_READY)
    throw failure("a run has the disk",
                  run_text(run) + " begins, but its VM is on node " + std::to_string(vm->node()));
  if (!is_in_sync_on(*vm, node_id{run.node()}))
    throw failure("a run has the disk", run_text(run) + " begins without an in-sync replica there");
}

bool is_state_owed(const state::machine& m, const std::string& policy) {
  pb::Query q;
  q.mutable_policy_show()->set_name(policy);
  return m.answer_own(q).policies().items(0).state().owed();
}

}  // namespace

void policy_model::applied(const entry& e, const pb::Answer& answer, const state::machine& after) {
  if (e.index <= last_) return;
  last_ = e.index;
  pb::Command c;
  if (e.kind != entry_kind::normal || !parse(c, e.data)) c.Clear();
  const bool is_done = answer.error() == 0;
  if (c.has_policy_due() && is_done) take_due(c.policy_due(), e.index);
  if (c.has_run_begin() && is_done)
    take_begin(*after.policies().run_on(node_id{c.run_begin().node()}), after);
  if (c.has_run_end()) take_end(c.run_end(), is_done);
  std::erase_if(good_, [&](const auto& each) { return !is_backed_up(after, each.first.second); });
  follow_nodes(after);
}

void policy_model::take_due(const pb::PolicyDue& due, log_index index) {
  auto& last = nights_[due.name()];
  if (due.rewinds()) last.date = 0;
  if (due.date() == 0) return;
  if (due.date() <= last.date)
    throw failure("one backup a night", due.name() + " is due for " + std::to_string(due.date()) +
                                            " after " + std::to_string(last.date));
  last = {due.date(), index.value()};
}

void policy_model::take_begin(const pb::Run& run, const state::machine& after) {
  for (const auto& [node, other] : running_)
    if (node == run.node() || other.vm_id() == run.vm_id())
      throw failure("one run per VM", run_text(run) + " begins during " + run_text(other));
  if (!is_backed_up(after, run.vm_id()))
    throw failure("backups make progress",
                  run_text(run) + " is for a VM that the policy does not select");
  check_place(run, after);
  const auto good = good_.find({run.policy(), run.vm_id()});
  if (run.is_owed() && good != good_.end() && good->second > nights_[run.policy()].index)
    throw failure("one backup a night",
                  run_text(run) + " follows the successful run " + std::to_string(good->second));
  running_[run.node()] = run;
}

void policy_model::take_end(const pb::RunEnd& end, bool was_taken) {
  const auto it = running_.find(end.node());
  if (was_taken != (it != running_.end() && it->second.id() == end.id()))
    throw failure("runs match the log",
                  "the report of run " + std::to_string(end.id()) + " was " +
                      (was_taken ? "accepted after the run had ended" : "refused"));
  if (!was_taken) return;
  if (end.error() == 0) {
    good_[{it->second.policy(), it->second.vm_id()}] = end.id();
    newest_good_ = std::max(newest_good_, end.id());
  }
  running_.erase(it);
}

void policy_model::follow_nodes(const state::machine& after) {
  std::erase_if(running_, [&](const auto& each) {
    const pb::Run& run = each.second;
    const auto node = after.node(node_id{run.node()});
    const bool is_lost = node->incarnation() != run.incarnation() ||
                         node->state() == pb::NODE_DOWN || node->state() == pb::NODE_LEFT;
    if (is_lost == (after.policies().run_on(node_id{run.node()}) != nullptr))
      throw failure("runs match the log",
                    run_text(run) + (is_lost ? " has outlived its node" : " has vanished"));
    if (is_lost && run.vm_id() == 0 && run.is_owed() && run.attempt() < attempts_of_a_date &&
        !is_state_owed(after, run.policy()))
      throw failure("backups make progress", "no retry is owed for the lost " + run_text(run));
    return is_lost;
  });
}

void policy_model::works(const pb::Run& run) {
  auto& latest = worked_[run.vm_id()];
  if (run.id() < latest)
    throw failure("one run per VM", run_text(run) + " continues, although run " +
                                        std::to_string(latest) + " has begun");
  latest = run.id();
}

}  // namespace blixard::sim

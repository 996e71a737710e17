// The end of a run. All faults are healed; then the cluster must make progress, every member must
// reach the same state, and the results that clients received must be linearizable.
#include <algorithm>

#include "messages/schema/cluster.pb.h"
#include "tests/sim/models/policy_model.hpp"
#include "tests/sim/models/task_model.hpp"
#include "tests/sim/world.hpp"

namespace blixard::sim {
namespace {

constexpr std::uint64_t search_steps = 20'000;
// Formats a history for a failure message: each operation with its start, end and result.
std::string format_history(const std::vector<operation>& history) {
  std::string out;
  for (const auto& o : history)
    out += "\n    " + std::to_string(o.invoked / us) + " to " +
           (o.returned == UINT64_MAX ? std::string{"?"} : std::to_string(o.returned / us)) +
           " us  " + to_string(o);
  return out;
}

constexpr std::uint64_t timeout = 10 * 30 * tick_ns;  // ten election timeouts

}  // namespace

void world::end() {
  clients_->stop();
  heal();
  expect_progress();
  expect_voter_limit();
  clients_->close();
  check_acknowledged();
  const auto values = values_in(leader()->machine());
  for (std::uint64_t key = 0; key < values.size(); ++key)
    clients_->final_read(key, values[key], now_);
  check_histories();
  const auto healed = leader()->machine().applied_index();
  // Nodes keep starting jobs, which can grow the state faster than a rate-limited snapshot
  // transfers it. So the checks below only apply without a rate limit.
  const bool all_catch_up = generation() == 0 && settings_.snapshot_rate == 0;
  // The checks give up if a node cannot report. The jobs of a node that was removed or lost its
  // disk end only when its lease expires, and a node that catches up from snapshot to snapshot
  // never sees the answers to its commands.
  constexpr std::uint64_t far = 100;
  const auto has_silent_node = [&] {
    bool any = leader() == nullptr;
    if (!any)
      leader()->machine().inventory()->nodes.for_each([&](const state::node_usage& n) {
        if (n.info->state() == pb::NODE_DOWN || n.info->state() == pb::NODE_LEFT) return;
        const auto* m = members_.find(n.id);
        any = any || n.info->removed() || m == nullptr || !m->process ||
              m->process->machine().applied_index() < healed ||
              m->process->machine().applied_index().value() + far <
                  leader()->machine().applied_index().value();
      });
    return any;
  };
  for (const auto until = now_ + timeout; tasks_ && all_catch_up && tasks_->has_job_of(healed);
       step()) {
    if (now_ > until && has_silent_node()) break;
    if (now_ > until + 30 * timeout)  // the node may have to wait for its old lease to register
      throw failure("tasks end", "a task has outlived its job" + describe_nodes());
  }
  for (const auto until = now_ + timeout; tasks_ && all_catch_up; step()) {
    const auto due = leader() == nullptr ? "a VM" : vm_due_to_migrate(leader()->machine());
    if (due.empty() || (now_ > until && has_silent_node())) break;
    if (now_ > until + 30 * timeout)
      throw failure("drains make progress", due + " is not migrated" + describe_nodes());
  }
  const auto& backups = settings_.policy_checks;
  for (const auto until = now_ + 10 * timeout;
       backups && all_catch_up && !backups->has_success_since(healed); step()) {
    if (now_ > until && has_silent_node()) break;
    if (now_ > until + 30 * timeout)
      throw failure("backups make progress", "no scheduled backup succeeds" + describe_nodes());
  }
  if (all_catch_up) expect_settled_time();
  check_failover_forecast();
}

void world::heal() {
  healing_ = true;
  cuts_.clear();
  flapping_ = {};
  comeback_ = {};
  for (auto& [id, m] : members_) {
    m.where.disk.set_faults(settings_.disk);
    m.where.disk.fail_sync(0, 0);
    m.where.disk.lose_power_in(0);
    m.where.disk.lose_write(0);
    m.where.disk.misdirect_write(0);
    m.where.sync_ns = 0;
    m.stalled_until = 0;
  }
  trace("heal", {}, 0, 0);
  if (addresses_change_) set_join_addresses();
  update_all();
  // Let delayed messages arrive and pauses end. A removed node that missed its removal stays up.
  for (const auto until = now_ + 1000 * ms; now_ < until;) step();
  for (auto& [id, m] : members_)
    if (!m.process && leader() != nullptr && leader()->core().configuration().contains(id))
      start(id);
}

std::string world::describe_nodes() const {
  std::string out;
  for (const auto& [id, m] : members_) {
    out += "\n    node " + to_string(id) + ": ";
    if (!m.process) {
      out += "down";
      continue;
    }
    const auto s = m.process->core().status();
    out += std::string{raft::to_string(s.role)} + ", term " + to_string(s.hard.term) + ", leader " +
           to_string(s.lead) + ", committed " + to_string(s.hard.commit) + ", applied " +
           to_string(s.applied) + ", last " + to_string(s.last) + " of term " +
           to_string(s.last_term) + (s.recovering ? ", recovering" : "") + ", voters";
    for (const auto v : s.conf.voters) out += " " + to_string(v);
    for (const auto v : s.conf.outgoing) out += " -" + to_string(v);
    for (const auto& [to, l] : m.links)
      if (!is_up(l, members_.at(to)) && members_.at(to).process)
        out += ", " + to_string(to) + " not found at " + l.at.now().to_string();
    if (addresses_change_) out += ", is at " + m.where.at.to_string();
  }
  return out;
}

// Checks that every voter applies a proposal within ten election timeouts of the slowest clock. If
// snapshots are rate-limited, their transfer time is added.
void world::expect_progress() {
  const auto begun = now_;
  // Allow more time if a node was restored from a copy: it waits for intact members before it
  // votes.
  const auto is_restored = [](const auto& each) {
    const auto& process = each.second.process;
    return process && process->core().recovering() && process->core().was_restored();
  };
  const auto waits = std::ranges::any_of(members_, is_restored) ? timeout : 0;
  const auto bytes_before = bulk_bytes_;
  const auto deadline = [&] {
    const auto rate = settings_.snapshot_rate;
    const auto on_the_way = rate == 0 ? 0 : (bulk_bytes_ - bytes_before) * 1000 / rate * ms;
    return begun + timeout / 9 * 10 + waits + std::min(on_the_way, 100 * timeout);
  };
  log_index goal;
  blixard::term goal_term;
  const auto everywhere = [&] {
    auto* lead = leader();
    if (lead == nullptr || !goal || !clusters_.back().checks.is_committed(goal, goal_term))
      return false;
    const auto& c = lead->core().configuration();
    return std::ranges::all_of(members_, [&](const auto& each) {
      const auto& m = each.second;
      return !c.is_voter(each.first) || (m.process && m.process->machine().applied_index() >= goal);
    });
  };
  while (!everywhere()) {
    if (now_ > deadline())
      throw failure("liveness",
                    std::string{"no proposal was committed and applied by all voters within ten "} +
                        "election timeouts after healing" + describe_nodes());
    auto* lead = leader();
    if (lead != nullptr && (!goal || lead->core().current_term() != goal_term)) {
      goal = {};
      run_now(lead->core().id(), [](driver& d) {
        d.request({.client = 0, .attempt = UINT64_MAX, .read = false, .body = {}});
      });
      const auto& log = lead->core().log();
      if (log.last_term() == lead->core().current_term()) goal = log.last();
      goal_term = goal ? lead->core().current_term() : blixard::term{};
    }
    step();
  }
}

// Checks that surplus voters are demoted. Clusters with witnesses are exempt, because a demoted
// witness would be a learner without data.
void world::expect_voter_limit() {
  const auto until = now_ + timeout;
  const auto are_few = [this] {
    const auto* lead = leader();
    return lead != nullptr && !lead->core().configuration().joint() &&
           lead->core().configuration().voters.size() <= settings_.voters;
  };
  while (!witnesses_ && !are_few()) {
    if (now_ > until)
      throw failure("voter limit", "more than " + std::to_string(settings_.voters) +
                                       " members are still voters" + describe_nodes());
    step();
  }
}

void world::check_acknowledged() const {
  for (const auto& a : clients_->acknowledged())
    if (!clusters_.back().checks.is_committed(a.index, a.term))
      throw failure("acknowledged writes",
                    "index " + to_string(a.index) + " was acknowledged and is not committed");
}

std::vector<std::uint64_t> world::values_in(const state::machine& machine) const {
  std::vector<std::uint64_t> out;
  for (std::uint64_t key = 0; key < clients_->keys(); ++key) {
    pb::Query q;
    q.mutable_kv_get()->set_key(clients::key_name(key));
    const auto a = machine.answer(q);
    out.push_back(a.error() != 0 ? 0 : std::strtoull(a.kv().value().c_str(), nullptr, 10));
  }
  return out;
}

void world::check_histories() {
  for (const auto& [key, history] : clients_->history()) {
    const auto v = check_register(history, search_steps);
    if (v == verdict::broken)
      throw failure("linearizability", "the history of key " + clients::key_name(key) + " (" +
                                           std::to_string(history.size()) + " operations)" +
                                           format_history(history));
    if (v == verdict::too_hard) ++counts_.undecided;
  }
}

outcome world::result() const {
  outcome out = counts_;
  out.hash = hash_;
  for (const auto& c : clusters_) out.commits += c.checks.commits();
  out.virtual_ms = now_ / ms;
  out.answered = clients_->answered();
  const auto shown = std::min<std::uint64_t>(recorded_, recent_.size());
  for (auto i = recorded_ - shown; out.failed && i < recorded_; ++i) {
    const auto& r = recent_[i % recent_.size()];
    out.last_events.push_back(std::to_string(r.time / us) + " us  " + r.what + " node " +
                              std::to_string(r.node) + "  " + std::to_string(r.a) + "  " +
                              std::to_string(r.b));
  }
  return out;
}

}  // namespace blixard::sim

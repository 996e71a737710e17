#include "runtime/consensus/member/reads.hpp"

#include <algorithm>

#include "messages/limits.hpp"
#include "runtime/base/faults/injected_bugs.hpp"

namespace blixard::consensus {
namespace {

std::size_t operations_of(std::span<const read_request> all) noexcept {
  std::size_t sum = 0;
  for (const auto& r : all) sum += r.from.operations();
  return sum;
}

}  // namespace

void read_rounds::submit(reads& list) {
  if (next_.queries.empty()) next_.queries.reserve(list.list.size());
  for (auto& r : list.list) {
    if (waiting_ + r.from.operations() > limits::reads_max) {
      auto e = make_error(errc::overloaded, "this node has more waiting reads than it can queue");
      e.retry_after_ms = 20;
      ctx_.env.refuse(r.from, e);
      continue;
    }
    waiting_ += r.from.operations();
    next_.queries.push_back(std::move(r));
  }
}

void read_rounds::begin() {
  if (next_.queries.empty() && next_.leases.empty()) return;
  if (injected(bug::lease_without_quorum) && ctx_.core.is_leader())
    grant(std::exchange(next_.leases, {}));
  const auto context = ++last_context_;
  if (!ctx_.core.is_leader() || !ctx_.core.read_index(context)) {
    route(next_);
    next_ = {};
    return;
  }
  ctx_.note(member_event::read_round_started, {}, context);
  rounds_.emplace(context, std::exchange(next_, {}));
}

/// Routes a round's reads elsewhere, because this node cannot serve them.
void read_rounds::route(round& r) {
  waiting_ -= operations_of(r.queries);
  for (auto& q : r.queries) ctx_.env.route(q.from, std::move(q.query));
}

void read_rounds::confirmed(const std::vector<raft::read_state>& states) {
  for (const auto& s : states) {
    const auto it = rounds_.find(s.context);
    if (it == rounds_.end()) continue;
    auto done = std::move(it->second);
    rounds_.erase(it);
    ctx_.note(member_event::read_round_finished, {}, s.context, s.index.value());
    ctx_.note(s.by_lease ? member_event::reads_by_lease : member_event::reads_by_round, {},
              operations_of(done.queries));
    if (!done.queries.empty()) reads_.emplace_back(s.index, std::move(done.queries));
    if (!done.leases.empty()) leases_.emplace_back(s.index, std::move(done.leases));
  }
  grant_applied();
}

void read_rounds::release() {
  while (!reads_.empty() && reads_.front().first <= ctx_.dispatched) {
    auto& [index, list] = reads_.front();
    waiting_ -= operations_of(list);
    ctx_.env.read({index, std::move(list)});
    reads_.pop_front();
  }
}

void read_rounds::grant_applied() {
  while (!leases_.empty() && leases_.front().first <= ctx_.applied) {
    grant(leases_.front().second);
    leases_.pop_front();
  }
}

void read_rounds::grant(const std::vector<lease_request>& list) {
  for (const auto& l : list) {
    const bool is_entitled =
        ctx_.core.configuration().contains(l.node) && !ctx_.hosts.withholds_lease_of(l.node);
    ctx_.env.grant(l,
                   is_entitled ? ctx_.leases.grant(l.node, l.incarnation, ctx_.env.now_ns()) : 0);
  }
}

void read_rounds::expire() {
  const auto timed_out = [now = ctx_.env.now_ns()](const read_request& q) {
    return q.from.is_late(now);
  };
  for (auto& [context, r] : rounds_) {
    if (!std::ranges::all_of(r.queries, timed_out)) continue;
    waiting_ -= operations_of(r.queries);
    r.queries.clear();
  }
  std::erase_if(rounds_,
                [](const auto& r) { return r.second.queries.empty() && r.second.leases.empty(); });
}

void read_rounds::stop_leading() {
  for (auto& [context, r] : rounds_) route(r);
  rounds_.clear();
  leases_.clear();
}

}  // namespace blixard::consensus

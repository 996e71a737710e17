#include "runtime/consensus/member/voter_set.hpp"

#include <algorithm>
#include <string_view>
#include <utility>

#include "messages/domain/labels.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/faults/injected_bugs.hpp"
#include "runtime/base/text/hash_text.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::consensus {
namespace {

using raft::conf_op;
using raft::peer_status;

std::uint64_t hash_of(std::string_view text) noexcept { return text.empty() ? 0 : hash_text(text); }

/// A tentative set of voters, and its distribution over zones and hosts.
class voter_distribution {
 public:
  voter_distribution(const voter_set& who, const conf_state& conf)
      : who_(who), voters_(conf.voters) {}

  /// Scores how many other voters share a member's location. A shared zone weighs more than a
  /// shared host.
  [[nodiscard]] std::size_t colocation_score(node_id id) const {
    const auto own = slot_of(id);
    std::size_t zone = 0;
    std::size_t host = 0;
    for (const node_id v : voters_) {
      if (v == id) continue;
      const auto other = slot_of(v);
      zone += own.zone != 0 && other.zone == own.zone ? 1 : 0;
      host += own.host != 0 && other.host == own.host ? 1 : 0;
    }
    return zone * limits::voters_max + host;
  }
  void add(node_id id) { voters_.push_back(id); }
  void remove(node_id id) { std::erase(voters_, id); }
  [[nodiscard]] std::size_t size() const noexcept { return voters_.size(); }

 private:
  [[nodiscard]] voter_set::slot slot_of(node_id id) const {
    const auto at = std::ranges::lower_bound(who_.slots, id, {}, &voter_set::slot::id);
    return at != who_.slots.end() && at->id == id ? *at : voter_set::slot{.id = id};
  }
  const voter_set& who_;
  std::vector<node_id> voters_;
};

/// Returns the best member to promote: the lowest colocation score, then the lowest ID. Returns
/// null if `from` is empty.
const peer_status* best_to_promote(const voter_distribution& now,
                                   const std::vector<const peer_status*>& from) {
  const auto it = std::ranges::min_element(from, {}, [&](const peer_status* p) {
    return std::pair{now.colocation_score(p->id), p->id};
  });
  return it == from.end() ? nullptr : *it;
}

/// Returns the best voter to demote: unresponsive first, then the highest colocation score, then
/// the highest ID.
const peer_status* best_to_demote(const voter_distribution& now,
                                  const std::vector<const peer_status*>& from) {
  const auto it = std::ranges::max_element(from, {}, [&](const peer_status* p) {
    return std::tuple{!p->recent_active, now.colocation_score(p->id), p->id};
  });
  return it == from.end() ? nullptr : *it;
}

}  // namespace

voter_set voter_set_of(const state::machine& m) {
  voter_set out{.wanted = m.voters_wanted(), .slots = {}};
  m.inventory()->nodes.for_each([&](const state::node_usage& n) {
    if (n.info->state() == pb::NODE_LEFT) return;
    voter_set::slot slot{.id = n.id};
    for (const auto& l : n.info->labels())
      if (l.key() == zone_label) slot.zone = hash_of(l.value());
    const std::string_view address = n.info->address();
    slot.host = hash_of(address.substr(0, address.rfind(':')));
    out.slots.push_back(slot);
  });
  return out;
}

raft::conf_change next_change(const voter_set& who, const conf_state& conf,
                              std::span<const peer_status> peers, node_id leader,
                              log_index enough) {
  std::vector<const peer_status*> ready;
  std::vector<const peer_status*> voting;  // voters that may be demoted
  for (const auto& p : peers) {
    const bool is_responsive = p.recent_active && p.state == raft::progress_state::replicate;
    if (p.learner && is_responsive && !p.recovering && p.match >= enough) ready.push_back(&p);
    if (!p.learner && !p.witness && p.id != leader) voting.push_back(&p);
  }
  raft::conf_change out;
  voter_distribution now(who, conf);
  const auto promote = [&](const peer_status* p) {
    out.changes.push_back({conf_op::voter, p->id});
    now.add(p->id);
    std::erase(ready, p);
  };
  const auto demote = [&](const peer_status* p) {
    out.changes.push_back({conf_op::learner, p->id});
    now.remove(p->id);
    std::erase(voting, p);
  };
  while (!ready.empty() && (now.size() < who.wanted || injected(bug::everybody_votes)))
    promote(best_to_promote(now, ready));
  while (!voting.empty() && now.size() > who.wanted && !injected(bug::everybody_votes))
    demote(best_to_demote(now, voting));
  if (!out.changes.empty() || ready.empty() || voting.empty()) return out;
  const auto* replaced = best_to_demote(now, voting);
  voter_distribution without = now;
  without.remove(replaced->id);
  const auto* in = best_to_promote(without, ready);
  if (replaced->recent_active &&
      without.colocation_score(in->id) >= now.colocation_score(replaced->id))
    return out;
  promote(in);
  demote(replaced);
  return out;
}

}  // namespace blixard::consensus

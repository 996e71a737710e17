#include "runtime/consensus/member/path_handover.hpp"

#include <algorithm>
#include <utility>

namespace blixard::consensus {
namespace {

bool is_silent_among(std::span<const raft::peer_status> peers, node_id node) {
  const auto p = std::ranges::find(peers, node, &raft::peer_status::id);
  return p != peers.end() && !p->recent_active;
}

}  // namespace

/// Considers the nodes that this leader reaches.
bool path_handover::reaches_all(node_id voter, std::span<const raft::peer_status> peers) const {
  const auto is_cut = [this](node_id from, node_id to) {
    return ctx_.hosts.of(from).paths.verdict_on(to) == path_verdict::unreachable;
  };
  return std::ranges::none_of(peers, [&](const raft::peer_status& p) {
    return p.recent_active && (is_cut(voter, p.id) || is_cut(p.id, voter));
  });
}

bool path_handover::reaches_stranded(node_id voter, std::span<const node_id> stranded) const {
  const bool has_led_long = ctx_.env.now_ns() - ctx_.leading_since_ns >= 60 * times_.renew_ns;
  const auto worst = has_led_long ? path_verdict::flapping : path_verdict::lossy;
  const auto& paths = ctx_.hosts.of(voter).paths;
  return std::ranges::all_of(stranded, [&](node_id node) {
    return std::ranges::count(paths.stranded, node) != 0 && paths.verdict_on(node) <= worst;
  });
}

void path_handover::tick() {
  const auto since_ns = std::exchange(since_ns_, 0);
  if (!ctx_.core.is_leader()) return;
  const auto& voters = ctx_.core.configuration().voters;
  std::vector<node_id> stranded;
  bool has_faults = false;
  for (const auto voter : voters) {
    const auto& paths = ctx_.hosts.of(voter).paths;
    stranded.insert(stranded.end(), paths.stranded.begin(), paths.stranded.end());
    has_faults = has_faults || !paths.faults.empty();
  }
  if (!has_faults && stranded.empty()) return ctx_.core.set_unfit_to_lead({});
  const auto all = ctx_.peers(times_.gap_ns());
  std::vector<node_id> unfit{voters.begin(), voters.end()};
  std::erase_if(unfit, [&](node_id voter) { return reaches_all(voter, all); });
  ctx_.core.set_unfit_to_lead(std::move(unfit));
  std::erase_if(stranded, [&](node_id node) {
    return node == ctx_.core.id() || !is_silent_among(all, node);
  });
  const auto better = std::ranges::find_if(all, [&](const raft::peer_status& p) {
    return p.id != ctx_.core.id() && !p.learner && !p.witness && !p.recovering && p.recent_active &&
           !ctx_.hosts.of(p.id).drive.is_slow() && ctx_.core.is_fit_to_lead(p.id) &&
           reaches_stranded(p.id, stranded);
  });
  if (stranded.empty() || better == all.end()) return;
  // A node that returns after a long time has no lease to lose, and may reach this one a moment
  // later.
  const auto lately = ctx_.peers(ctx_.opts.lease_ns + ctx_.opts.lease_margin_ns);
  const bool is_urgent =
      std::ranges::any_of(stranded, [&](node_id node) { return !is_silent_among(lately, node); });
  const auto now_ns = ctx_.env.now_ns();
  since_ns_ = since_ns != 0 ? since_ns : now_ns;
  if (now_ns - since_ns_ < (is_urgent ? times_.renew_ns / 2 : 5 * times_.renew_ns)) return;
  since_ns_ = 0;
  if (ctx_.core.transfer(better->id))
    ctx_.note(member_event::hands_over, better->id, stranded.front().value());
}

}  // namespace blixard::consensus

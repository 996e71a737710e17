// See majority.hpp.
#include "runtime/state/core/majority.hpp"

#include <algorithm>
#include <bit>
#include <span>
#include <utility>

#include "messages/domain/link_faults.hpp"
#include "messages/limits.hpp"
#include "runtime/base/faults/injected_bugs.hpp"
#include "runtime/describe/drains.hpp"

namespace blixard::state {
namespace {

using node_numbers = std::vector<std::uint64_t>;

/// What one voter could do as the leader.
struct leadership {
  std::uint64_t leader = 0;  // 0 if no voter can lead
  std::uint32_t votes = 0;
  bool has_majority = false;
  bool is_witness = false;
  node_numbers missed = {};  // the remaining nodes that it does not reach, sorted
  node_numbers lost_voters = {};
  node_numbers lost_hosts = {};  // nodes with VMs
};

/// As in consensus/member/path_handover.cpp: a leader gives way only to a voter that reaches every
/// node of which it hears, whether that has VMs or not.
bool hands_over(const leadership& from, std::span<const leadership> all) {
  const auto is_heard = [&](const leadership& l) {
    return !std::ranges::contains(from.missed, l.leader);
  };
  return std::ranges::any_of(all, [&](const leadership& to) {
    return to.missed.size() < from.missed.size() && !to.is_witness && is_heard(to) &&
           std::ranges::all_of(all, [&](const leadership& other) {
             return !is_heard(other) || std::ranges::includes(other.missed, to.missed);
           });
  });
}

/// Returns the voters that could win an election and then stay the leader. If there is none, it
/// returns the one that comes closest to a majority.
std::vector<leadership> possible_leaders(const voter_list& all, const node_numbers& off,
                                         const node_numbers& with_vms) {
  const auto is_left = [&](const pb::Voter& v) {
    return v.answers() && !std::ranges::contains(off, v.node());
  };
  const auto left = static_cast<std::uint32_t>(std::ranges::count_if(all, is_left));
  const auto half = static_cast<std::uint32_t>(all.size()) / 2;
  std::vector<leadership> each;
  for (const auto& candidate : all) {
    if (!is_left(candidate)) continue;
    leadership one{.leader = candidate.node(), .is_witness = candidate.is_witness()};
    for (const auto node : candidate.unreached()) {
      const auto voter = std::ranges::find(all, node, &pb::Voter::node);
      if (std::ranges::contains(off, node)) continue;
      one.missed.push_back(node);
      if (voter != all.end() && is_left(*voter)) one.lost_voters.push_back(node);
      if (std::ranges::binary_search(with_vms, node)) one.lost_hosts.push_back(node);
    }
    one.votes = left - std::min(left, static_cast<std::uint32_t>(one.lost_voters.size()));
    one.has_majority = one.votes > half;
    each.push_back(std::move(one));
  }
  std::vector<leadership> out;
  leadership closest{.votes = std::min(left, half)};
  for (const auto& one : each) {
    if (one.is_witness) continue;
    if (one.has_majority && !hands_over(one, each)) out.push_back(one);
    if (closest.leader == 0 || one.votes > closest.votes) closest = one;
  }
  if (out.empty()) out.push_back(std::move(closest));
  return out;
}

std::size_t harm_of(const leadership& l) { return l.lost_hosts.size(); }

voter_list observed_voters(const inventory& in, const node_observer& observer) {
  voter_list out;
  if (!observer) return out;
  std::vector<std::pair<const pb::Node*, path_report>> answering;
  in.nodes.for_each([&](const node_usage& n) {
    auto seen = observer(n.id);
    const bool responds = is_responsive(*n.info, seen);
    if (seen.votes) {
      auto& voter = *out.Add();
      voter.set_node(n.id.value());
      voter.set_answers(responds && !seen.recovering && !seen.host.drive.is_stalled());
      voter.set_is_witness(seen.witness);
    }
    if (responds) answering.emplace_back(n.info.get(), std::move(seen.host.paths));
  });
  for (auto& voter : out) {
    const auto own =
        std::ranges::find(answering, voter.node(), [](const auto& one) { return one.first->id(); });
    if (own == answering.end() || injected(bug::forecast_ignores_paths)) continue;
    for (const auto& [node, paths] : answering)
      if (are_apart(*own->first, *node) ||
          is_path_broken(node_id{voter.node()}, own->second, node_id{node->id()}, paths))
        voter.add_unreached(node->id());
  }
  return out;
}

}  // namespace

bool is_path_broken(node_id a, const path_report& of_a, node_id b,
                    const path_report& of_b) noexcept {
  return std::min(of_a.verdict_on(b), of_b.verdict_on(a)) >= path_verdict::flapping;
}

voters::voters(const inventory& in, const node_observer& observer)
    : voters(in, observed_voters(in, observer)) {}

voters::voters(const inventory& in, voter_list all) : all_(std::move(all)) {
  for (const auto& voter : all_) {
    const auto* own = in.find(node_id{voter.node()});
    if (own != nullptr && voter.answers() && (own->info->draining() || own->info->removed()))
      drained_.push_back(voter.node());
    for (const auto node : voter.unreached())
      if (const auto* n = in.find(node_id{node}); n != nullptr && n->vms != phase_counts{})
        with_vms_.push_back(node);
  }
  std::ranges::sort(with_vms_);
}

bool voters::answers(node_id node) const {
  const auto voter = std::ranges::find(all_, node.value(), &pb::Voter::node);
  return voter != all_.end() && voter->answers();
}

void voters::count(pb::Forecast& out) const { count_among(all_, out); }

void voters::count_among(const voter_list& remaining, pb::Forecast& out) const {
  const auto now = std::ranges::min(possible_leaders(all_, {}, with_vms_), {}, harm_of);
  const auto without_nodes = [&](const node_numbers& off) {
    const bool may_elect =
        remaining.size() != all_.size() ||
        std::ranges::any_of(off, [this](std::uint64_t node) { return answers(node_id{node}); });
    auto leaders = may_elect ? possible_leaders(remaining, off, with_vms_) : std::vector{now};
    // A node that is already out of every leader's reach is no reason to keep another.
    for (auto& one : leaders)
      std::erase_if(one.lost_hosts, [&](std::uint64_t node) {
        return std::ranges::contains(now.lost_hosts, node);
      });
    return std::ranges::max(leaders, {}, harm_of);
  };
  node_numbers off{out.off().begin(), out.off().end()};
  const auto then = without_nodes(off);
  out.set_voters(static_cast<std::uint32_t>(remaining.size()));
  out.set_voters_left(then.votes);
  const bool lacks_paths = then.votes + then.lost_voters.size() > out.voters() / 2;
  if (const auto& lost = then.has_majority ? then.lost_hosts : then.lost_voters;
      !lost.empty() && lacks_paths) {
    out.add_broken_path(std::min(then.leader, lost.front()));
    out.add_broken_path(std::max(then.leader, lost.front()));
  }
  if (!then.has_majority) return;
  out.mutable_cut_off()->Add(then.lost_hosts.begin(), then.lost_hosts.end());
  // A drained node may be switched off at any moment.
  auto drained = drained_;
  std::erase_if(drained, [&](std::uint64_t node) { return std::ranges::contains(off, node); });
  if (drained.empty()) return;
  off.insert(off.end(), drained.begin(), drained.end());
  if (const auto later = without_nodes(off); !later.has_majority || harm_of(later) > harm_of(then))
    out.mutable_needs_drained()->Add(drained.begin(), drained.end());
}

pb::Forecast voters::without(node_id node) const {
  pb::Forecast out;
  out.add_off(node.value());
  count(out);
  return out;
}

pb::Forecast voters::after_removal(node_id node) const {
  const auto own = std::ranges::find(all_, node.value(), &pb::Voter::node);
  if (own == all_.end()) return {};
  auto before = *this;
  before.drained_.clear();
  // The paths of the others already carry the cluster, however badly.
  if (!own->answers())
    for (auto& voter : before.all_) voter.clear_unreached();
  auto remaining = before.all_;
  remaining.DeleteSubrange(static_cast<int>(own - all_.begin()), 1);
  pb::Forecast out;
  out.add_off(node.value());
  before.count_among(remaining, out);
  return out;
}

std::uint32_t voters::spare() const {
  node_numbers answering;
  for (const auto& voter : all_)
    if (voter.answers()) answering.push_back(voter.node());
  auto out = static_cast<int>(answering.size()) - (all_.size() / 2 + 1);
  const bool must_try =
      answering.size() <= limits::voters_max &&
      std::ranges::any_of(all_, [](const pb::Voter& v) { return !v.unreached().empty(); });
  for (unsigned set = 0; must_try && set < 1U << answering.size(); ++set) {
    if (std::popcount(set) > out) continue;
    node_numbers off;
    for (std::size_t i = 0; i < answering.size(); ++i)
      if ((set >> i & 1U) != 0) off.push_back(answering[i]);
    if (!possible_leaders(all_, off, {}).front().has_majority) out = std::popcount(set) - 1;
  }
  return static_cast<std::uint32_t>(std::max(out, 0));
}

std::optional<error> refusal_of_removal(const voters& all, node_id node) {
  if (all.list().size() == 1 && all.list()[0].node() == node.value())
    return make_error(errc::invalid_state, "the last voter cannot be removed");
  const auto then = all.after_removal(node);
  return describe::refusal_of_absence(
      node.value(), then,
      then.broken_path().empty() ? ", or first remove those that are permanently down" : "");
}

}  // namespace blixard::state

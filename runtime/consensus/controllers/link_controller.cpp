#include "runtime/consensus/controllers/link_controller.hpp"

#include <algorithm>
#include <iterator>
#include <set>
#include <utility>

#include "messages/domain/link_faults.hpp"
#include "runtime/consensus/controllers/stamped.hpp"

namespace blixard::consensus {
namespace {

constexpr std::uint64_t diagnosis_ns = 450'000'000;

/// In a large cluster, an idle node needs up to 7 s to notice that another one has died. A host
/// that flaps must be known before it gets a VM.
std::uint64_t confirmation_ns(const path_fault& f) {
  if (f.verdict == path_verdict::flapping && !f.peer) return 0;
  return f.verdict == path_verdict::unreachable || f.peer ? 8'000'000'000 : 2'000'000'000;
}

/// Several short outages are not a long one, but they do not interrupt the flapping.
std::uint64_t remembered_ns(const path_fault& f, bool is_recorded) {
  if (f.verdict == path_verdict::flapping) return 12'000'000'000;
  return f.verdict == path_verdict::unreachable && !is_recorded ? 0 : 5'000'000'000;
}

}  // namespace

state::link_diagnosis link_controller::lasting(const state::link_diagnosis& recorded) const {
  state::link_diagnosis out;
  std::map<node_id, int> counts;
  for (const auto& [one, when] : seen_)
    if ((recorded.contains(one) || when.last_ns - when.first_ns >= confirmation_ns(one.second)) &&
        ++counts[one.first] <= link_faults_max)
      out.insert(one);
  return out;
}

slice link_controller::due(const state::inventory& in, const state::node_observer& observer,
                           std::int64_t unix_ms, std::uint64_t now_ns) {
  if (!observer || now_ns - checked_ns_ < diagnosis_ns) return {};
  const auto recorded = state::recorded_link_faults(in);
  if (now_ns - std::exchange(checked_ns_, now_ns) > 4 * diagnosis_ns) {  // a new leader
    seen_.clear();
    for (const auto& one : recorded) seen_[one] = {now_ns, now_ns};
  }
  for (const auto& one : state::diagnose_links(in, observer))
    seen_.try_emplace(one, sighting{now_ns}).first->second.last_ns = now_ns;
  std::erase_if(seen_, [&](const auto& one) {
    return now_ns - one.second.last_ns >
           remembered_ns(one.first.second, recorded.contains(one.first));
  });
  const auto wanted = lasting(recorded);
  state::link_diagnosis changes;
  std::ranges::set_symmetric_difference(wanted, recorded, std::inserter(changes, changes.end()));
  std::set<node_id> nodes;
  for (const auto& one : changes) nodes.insert(one.first);
  if (nodes.empty()) return {};
  pb::Command c;
  for (const auto node : nodes) {
    auto& item = *c.mutable_links_change()->add_nodes();
    item.set_node(node.value());
    for (const auto& [id, fault] : wanted)
      if (id == node) write_fault(fault, *item.add_faults());
  }
  return stamped(std::move(c), unix_ms);
}

}  // namespace blixard::consensus

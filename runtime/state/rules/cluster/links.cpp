#include "runtime/state/rules/cluster/links.hpp"

#include <algorithm>
#include <map>

#include "messages/domain/levels.hpp"
#include "messages/domain/link_faults.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

using path_reports = std::map<node_id, path_report>;
/// By node and peer, with the worse of both directions.
using faulty_paths = std::map<node_id, std::map<node_id, path_fault>>;

/// Returns the nodes that report, or that another one reaches.
std::set<node_id> running_nodes(const path_reports& all) {
  std::set<node_id> out;
  for (const auto& one : all) {
    const auto reaches_it = [&](const auto& other) {
      return other.second.peers + 1 >= all.size() &&
             other.second.verdict_on(one.first) != path_verdict::unreachable;
    };
    if (one.second.peers != 0 || std::ranges::any_of(all, reaches_it)) out.insert(one.first);
  }
  return out;
}

/// Has an entry for each running node on that network.
faulty_paths paths_among(const std::set<node_id>& running, const path_reports& all,
                         bool is_second) {
  faulty_paths out;
  for (const auto id : running) {
    if (!is_second || all.at(id).has_second) out[id];
    for (const auto& f : all.at(id).faults) {
      if (f.is_second != is_second || !running.contains(f.peer) || f.peer == id) continue;
      for (const auto& [from, to] : {std::pair{id, f.peer}, std::pair{f.peer, id}}) {
        auto& known = out[from].try_emplace(to, f).first->second;
        known = {to, is_second, std::max(known.verdict, f.verdict),
                 known.has_detour && f.has_detour};
      }
    }
  }
  return out;
}

/// Returns what all of a node's faulty paths have in common.
path_fault common_fault(const std::map<node_id, path_fault>& paths) {
  auto out = paths.begin()->second;
  for (const auto& [peer, f] : paths)
    out = {{}, f.is_second, std::min(out.verdict, f.verdict), out.has_detour || f.has_detour};
  return out;
}

void assign_blame(faulty_paths all, link_diagnosis& to) {
  const auto is_to_blame = [&all](const auto& one) {
    return one.second.size() >= std::clamp<std::size_t>(all.size() - 1, 2, 4);
  };
  const auto is_alone = [&all](const auto& one) { return one.second.size() + 1 == all.size(); };
  if (all.size() > 2 && std::ranges::all_of(all, is_alone)) {  // the whole network
    for (const auto& [id, paths] : all) to.emplace(id, common_fault(paths));
    return;
  }
  while (!all.empty()) {
    const auto worst =
        std::ranges::max_element(all, {}, [](const auto& one) { return one.second.size(); });
    if (!is_to_blame(*worst)) break;
    const auto common = common_fault(worst->second);
    // The paths that still work are needed for replicas.
    const bool is_partly_cut =
        common.verdict == path_verdict::unreachable && !common.has_detour && !is_alone(*worst);
    if (!is_partly_cut) to.emplace(worst->first, common);
    for (const auto& [peer, f] : worst->second) {
      all.at(peer).erase(worst->first);
      // A milder fault of the host does not explain a broken path.
      if (f.verdict == path_verdict::unreachable && !f.has_detour &&
          (is_partly_cut || common.verdict < path_verdict::failing || common.has_detour))
        to.emplace(std::min(worst->first, peer),
                   path_fault{std::max(worst->first, peer), f.is_second, f.verdict});
    }
    all.erase(worst);
  }
  for (const auto& [id, paths] : all)
    for (const auto& [peer, f] : paths)
      if (id < peer) to.emplace(id, f);
}

/// A host is not cleared because its peers have died, or have restarted and forgotten its
/// interruptions. Nor does it stop flapping while its link is down.
void keep_blame(node_id host, const path_fault& known, const link_diagnosis& fresh,
                link_diagnosis& to) {
  const bool flaps_alone = known.verdict == path_verdict::flapping && !known.has_detour;
  for (const auto& [id, f] : fresh) {
    const bool is_same =
        f.peer ? f.verdict == known.verdict : flaps_alone && f.verdict == path_verdict::unreachable;
    if (!is_same || (id != host && f.peer != host) || f.is_second != known.is_second ||
        f.has_detour != known.has_detour)
      continue;
    to.erase({id, f});
    to.emplace(host, known);
  }
}

void change_links(const command_context& w, const pb::LinksChange& change, pb::Answer& answer) {
  for (const auto& item : change.nodes()) {
    const auto old = w.vms_and_nodes.node(node_id{item.node()});
    if (!old || item.faults_size() > link_faults_max) continue;
    pb::Node now = *old;
    *now.mutable_link_faults() = item.faults();
    w.vms_and_nodes.put_node(std::move(now));
  }
  answer.mutable_done();
}

}  // namespace

link_diagnosis diagnose_links(const inventory& in, const node_observer& observer) {
  path_reports all;
  in.nodes.for_each([&](const node_usage& n) {
    if (n.id && n.info->state() != pb::NODE_LEFT) all[n.id] = observer(n.id).host.paths;
  });
  const auto running = running_nodes(all);
  // A host that flaps stays suspect while it is away.
  const auto recorded = recorded_link_faults(in);
  auto out = recorded;
  std::erase_if(out, [&](const auto& one) {
    return !all.contains(one.first) || running.contains(one.first) || one.second.peer ||
           one.second.verdict == path_verdict::unreachable;
  });
  for (const bool is_second : {false, true})
    assign_blame(paths_among(running, all, is_second), out);
  const auto fresh = out;
  for (const auto& [id, f] : recorded)
    if (!f.peer && (f.verdict == path_verdict::flapping || running.size() == 2))
      keep_blame(id, f, fresh, out);
  return out;
}

link_diagnosis recorded_link_faults(const inventory& in) {
  link_diagnosis out;
  in.nodes.for_each([&](const node_usage& n) {
    for (const auto& f : n.info->link_faults()) out.emplace(n.id, blixard::from_proto(f));
  });
  return out;
}

const rule_set& link_rules() {
  using c = pb::Command;
  static const rule_set all{
      .commands = {{c::kLinksChangeFieldNumber, links_level, proposer::node, size_check::not_needed,
                    replica_effect::none, data_flow::none, needs::nodes_only,
                    run<&c::links_change, change_links>}}};
  return all;
}

}  // namespace blixard::state

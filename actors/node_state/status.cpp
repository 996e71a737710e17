#include "actors/node_state/status.hpp"

#include <algorithm>
#include <functional>
#include <string>
#include <string_view>

#include "messages/schema/cluster.pb.h"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/net/io/loop.hpp"
#include "runtime/net/tls/token.hpp"

namespace blixard::actors {
namespace {

void set_progress_fields(const raft::peer_status& p, pb::MemberStatus& m) {
  m.set_match_index(p.match.value());
  m.set_rank(p.rank);
  m.set_progress(std::string(raft::to_string(p.state)));
  m.set_inflight(p.inflight);
  m.set_inflight_bytes(p.inflight_bytes);
  m.set_window_messages(p.window_messages);
  m.set_window_bytes(p.window_bytes);
  m.set_ack_delay_us(p.delay_us);
}

// Uses a binary search: the list is sorted by id and may have thousands of entries.
template <class List, class Id>
auto find_in(const List& list, node_id id, Id id_of) -> decltype(list.data()) {
  const auto it = std::ranges::lower_bound(list, id, {}, id_of);
  return it != list.end() && std::invoke(id_of, *it) == id ? &*it : nullptr;
}

std::string_view role_in(const raft_view& view, node_id id, const raft::peer_status* peer) {
  if (peer == nullptr && !view.conf.contains(id)) return "none";
  if (id == view.leader) return "leader";
  if (peer != nullptr ? peer->learner : !view.conf.is_voter(id)) return "learner";
  return view.conf.is_witness(id) ? "witness" : "follower";
}

bool is_connected(const link_view* links, node_id id) {
  if (links == nullptr) return true;
  const auto* link = find_in(links->links, id, &link_view::one::node);
  return link != nullptr && link->connected && !link->silent;
}

/// Returns this node's view of node `id`, which may be this node itself.
state::node_observation view_of(const raft_view& view, const link_view* links, node_id id,
                                bool is_self) {
  const auto* peer = find_in(view.peers, id, &raft::peer_status::id);
  state::node_observation out;
  out.linked = is_self || is_connected(links, id);
  // The leader uses heartbeat responses. Other nodes use the state of their connections, which also
  // reveals an unresponsive leader.
  out.answers = is_self || (peer != nullptr ? peer->recent_active : out.linked);
  out.witness =
      peer != nullptr ? peer->witness : view.conf.is_voter(id) && view.conf.is_witness(id);
  out.recovering = (is_self && view.recovering) || (peer != nullptr && peer->recovering);
  out.votes = view.conf.is_voter(id);
  out.disk_full = is_self && view.disk_full;
  out.host = view.hosts.of(id);
  if (is_self) out.host.drive = view.drive;
  if (const auto wrong = view.clock.errors_ms.find(id); wrong != view.clock.errors_ms.end())
    out.host.clock_error_ms = wrong->second;
  return out;
}

/// Returns the expiry time of the certificate that node `id` presented to this node, or 0 if it is
/// unknown. Needed for witnesses, which do not register their certificates.
std::int64_t certificate_expiry(const shared_info& info, node_id id) {
  if (id == info.self) return info.certificate_ends.load(std::memory_order_relaxed);
  const auto view = info.links.load();
  const auto* link = view ? find_in(view->links, id, &link_view::one::node) : nullptr;
  return link != nullptr ? link->certificate_ends : 0;
}

/// Clears the expiry time unless it is within 14 days. This node's clock decides, because the
/// client's clock may differ.
void hide_distant_expiry(pb::MemberStatus& m) {
  constexpr std::int64_t soon_s = 14 * 86'400;
  if (m.certificate_ends() - unix_time_ms() / 1000 > soon_s) m.clear_certificate_ends();
}

void set_node_totals(const state::node_counts& seen, pb::Summary& summary) {
  summary.set_nodes_healthy(seen.healthy);
  state::to_proto(seen.capacity, *summary.mutable_total());
  state::to_proto(seen.allocated, *summary.mutable_used());
}

}  // namespace

state::node_observer current_node_view(const shared_info& info) {
  const auto view = info.raft.load();
  if (!view) return {};
  const bool has_lease =
      info.witness || net::boottime_ns() < info.lease_ends_ns.load(std::memory_order_relaxed);
  return [view, links = info.links.load(), self = info.self, has_lease](node_id id) {
    auto out = view_of(*view, links.get(), id, id == self);
    if (const auto* link =
            out.witness && links ? find_in(links->links, id, &link_view::one::node) : nullptr)
      out.certificate_ends = link->certificate_ends;
    out.cut_off = id == self && !has_lease;
    return out;
  };
}

void complete_status(const raft_view& view, const shared_info& info, const state::inventory& nodes,
                     pb::ClusterStatus& status) {
  const auto node_view = current_node_view(info);
  status.set_leader(view.leader.value());
  status.set_term(view.term.value());
  status.set_commit_index(view.commit.value());
  status.set_reads(view.lease_reads ? "lease" : "quorum");
  for (auto& m : *status.mutable_members()) {
    const node_id id{m.id()};
    const auto* peer = find_in(view.peers, id, &raft::peer_status::id);
    m.set_role(std::string{role_in(view, id, peer)});
    if (peer != nullptr) set_progress_fields(*peer, m);
    if (view.conf.is_witness(id)) m.set_certificate_ends(certificate_expiry(info, id));
    hide_distant_expiry(m);
    const auto* node = nodes.find(id);
    if (node == nullptr) continue;
    const auto current = condition_of(*node->info, node_view(id));
    m.set_state(std::string{to_string(current)});
    m.set_is_drained(current == state::condition::draining && !node->info->has_drain());
  }
  set_node_totals(count_nodes(nodes, node_view), *status.mutable_summary());
}

std::vector<std::string> addresses_for_clients(const shared_info& info,
                                               const state::inventory& nodes) {
  const auto raft = info.raft.load();
  const auto view = info.links.load();
  std::vector<std::string> out;
  if (const auto* self = nodes.find(info.self)) out.push_back(self->info->address());
  if (info.second_address.valid()) out.push_back(info.second_address.to_string());
  nodes.nodes.for_each_from(node_id{}, [&](const state::node_usage& n) {
    if (n.id == info.self || !state::is_healthy(*n.info) || (raft && raft->conf.is_witness(n.id)))
      return true;
    const auto* link = view ? find_in(view->links, n.id, &link_view::one::node) : nullptr;
    const bool takes_second = link != nullptr && link->has_second_path && out.size() % 2 == 1;
    out.push_back(takes_second ? link->second.to_string() : n.info->address());
    return out.size() < net::token::addresses_max;
  });
  return out;
}

bool is_lowest_reachable_node(const shared_info& info) {
  const auto raft = info.raft.load();
  const auto view = info.links.load();
  return !raft || !view || std::ranges::none_of(view->links, [&](const link_view::one& l) {
    return l.node < info.self && l.connected && !l.silent && !raft->conf.is_witness(l.node);
  });
}

std::vector<std::uint64_t> up_to_date_witnesses(const shared_info& info) {
  std::vector<std::uint64_t> out;
  const auto raft = info.raft.load();
  const auto view = info.links.load();
  if (!raft || !view) return out;
  for (const auto& l : view->links)
    if (l.connected && l.level >= limits::level && raft->conf.is_witness(l.node))
      out.push_back(l.node.value());
  return out;
}

}  // namespace blixard::actors

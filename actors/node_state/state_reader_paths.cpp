// The method of state_reader that answers with this node's part of `cluster network`.
#include <map>

#include "actors/node_state/state_reader.hpp"

namespace blixard::actors {
namespace {

void write_path(const net::peer_status& peer, bool is_second, pb::PathItems::Path& out) {
  const auto& measured = peer.paths[is_second ? 1 : 0];
  out.set_to(peer.node.value());
  out.set_is_second(is_second);
  out.set_verdict(static_cast<pb::PathVerdict>(measured.verdict));
  if (measured.verdict == path_verdict::unreachable) return;
  out.set_carries_disks(peer.uses_second == is_second);
  out.set_rtt_us(measured.rtt_us);
  out.set_loss_permille(measured.loss_permille);
  out.set_packet_bytes(measured.packet_bytes);
  out.set_bytes_per_second(measured.bytes_per_second);
  out.set_is_measuring(measured.is_measuring);
}

}  // namespace

void state_reader::list_paths(const origin& from, const pb::Query& q, const frame_ptr& /*frame*/) {
  pb::Answer a;
  complete_header(a);
  auto& out = *a.mutable_paths();
  std::map<node_id, std::pair<std::string, net::address>> members{
      {info_.self, {info_.address, info_.second_address}}};
  const auto raft = info_.raft.load();
  for (const auto& peer : info_.measure_paths(q.path_list().measures_speed())) {
    if (!raft || !raft->conf.contains(peer.node)) continue;
    members[peer.node] = {peer.where.to_string(), peer.second};
    write_path(peer, false, *out.add_paths());
    if (peer.has_second_path) write_path(peer, true, *out.add_paths());
  }
  for (auto& path : *out.mutable_paths()) path.set_from(info_.self.value());
  for (const auto& [id, addresses] : members) {
    auto& member = *out.add_members();
    member.set_id(id.value());
    if (const auto* node = machine_.inventory()->find(id)) member.set_name(node->info->name());
    member.set_address(addresses.first);
    if (addresses.second.valid()) member.set_second_address(addresses.second.to_string());
  }
  answer(from, a);
}

}  // namespace blixard::actors

// The router's methods for peer keys (runtime/net/routing/peer_keys.hpp): they keep the table of
// trusted keys up to date, and filter frames from peers that are not members.
//
// The transport consults the table during each handshake, so an unknown peer cannot connect. A
// removed node can connect; the Raft actor is notified of the contact, but does not receive the
// node's messages.
//
// A node asks a peer for another node's key with a `node_show` query that has no target; a
// forwarded client request always has one. The router answers from its table, and an older version
// answers from its state.
#include <spdlog/spdlog.h>

#include <algorithm>
#include <utility>

#include "actors/frames.hpp"
#include "actors/routing/router.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/os/system.hpp"
#include "runtime/state/core/inventory.hpp"
#include "runtime/state/rules/access/enrollment.hpp"
#include "runtime/state/tables/permissions_view.hpp"

namespace blixard::actors {
namespace {

using routing::peer_keys;
using routing::peer_trust;

/// Returns true for frames that only a member may send. Requests and lease renewals are rejected
/// elsewhere, with an error.
bool requires_member(const frame_ptr& f) {
  const auto kind = f->header().kind;
  return kind == frame_kind::raft || kind == frame_kind::removed || kind == frame_kind::lease_grant;
}

}  // namespace

// ---------------------------------------------------------------- the key table

void router::load_peer_keys() {
  if (!auth_.has_tls || io_ == nullptr) return;
  if (const auto text = read_file(info_.data_dir + routing::peer_keys_file))
    keys_ = peer_keys::decode(*text, info_.cluster).value_or(peer_keys{});
  io_->set_peer_check([this](node_id id, const std::string& key) {
    refresh_permissions();
    const auto status = keys_.trust_of(id, key);
    if (status != peer_trust::member || keys_.find(id) == nullptr) keys_.schedule_lookup(id);
    return status;
  });
}

void router::update_keys_from_state() {
  if (!auth_.has_tls || info_.witness || !auth_.known) return;
  peer_keys::key_records all;
  auth_.known->nodes->nodes.for_each([&](const state::node_usage& n) {
    const bool removed = !state::is_member(*n.info);
    all[n.id] = {removed ? n.info->key() : auth_.known->recorded_key(n.id), removed};
  });
  apply_key_changes(keys_.apply_node_list(auth_.known->index, std::move(all)));
}

void router::apply_key_changes(const peer_keys::updates& changed) {
  if (!changed.any || io_ == nullptr) return;
  for (const auto id : changed.replaced) io_->key_replaced(id);
  // A failed write is retried on the next change. The keys are also in the state.
  info_.write_later([path = info_.data_dir + routing::peer_keys_file,
                     text = keys_.encode(info_.cluster)] { (void)write_file(path, text, false); });
}

// ---------------------------------------------------------------- frames

bool router::filter_peer_frames(inbound& in) {
  const auto status = keys_.trust_of(in.peer, in.credentials->key);
  if (status == peer_trust::member) {
    std::erase_if(in.frames, [&](const frame_ptr& f) { return handle_key_frame(in, *f); });
    return true;
  }
  if (status == peer_trust::unknown_peer) {  // its key was just replaced
    invalid_count_.add(in.frames.size());
    if (io_ != nullptr) io_->close(in.connection);
    return false;
  }
  if (keys_.accepts_raft_messages_from(in.peer, info_.flags->leader())) return true;
  const auto dropped = std::erase_if(in.frames, requires_member);
  if (dropped == 0) return true;
  invalid_count_.add(dropped);
  keys_.schedule_lookup(in.peer);
  send(to_.raft, raft_frames{in.peer, {}});  // Raft notifies the node of its removal
  return true;
}

/// Returns true if the frame was a key query or the answer to one, and has been handled.
bool router::handle_key_frame(const inbound& in, const frame& f) {
  const auto& h = f.header();
  if (h.kind == frame_kind::answer && h.request == key_query_id_) {
    pb::Answer a;
    if (!parse(a, f.body()) || a.nodes().nodes().empty()) return true;
    const auto& node = a.nodes().nodes(0);
    const auto changed = keys_.apply_record(
        node_id{node.id()}, {node.key(), !state::is_member(node), log_index{a.index()}});
    if (changed.any && !node.key().empty() && state::is_member(node))
      spdlog::info("node {} has confirmed the key of node {}", in.peer.value(), node.id());
    apply_key_changes(changed);
    return true;
  }
  if (h.kind != frame_kind::local || h.target) return false;
  pb::Query q;
  if (!parse(q, f.body()) || !q.has_node_show()) return false;
  const auto* known = keys_.find(node_id{q.node_show().id()});
  if (known == nullptr || io_ == nullptr) return true;
  pb::Answer a;
  a.set_index(known->as_of.value());
  auto& node = *a.mutable_nodes()->add_nodes();
  node.set_id(q.node_show().id());
  node.set_key(known->key);
  node.set_removed(known->removed);
  (void)io_->send(in.connection, answer_frame(h.request, a));
  return true;
}

// ---------------------------------------------------------------- key queries

/// A witness has no state, so it uses the Raft configuration to find the keys that need checking.
void router::check_keys_against_configuration() {
  const auto& conf = auth_.conf;
  if (conf.voters.empty()) return;
  for (const auto& [id, known] : keys_.all())
    if (known.removed == conf.contains(id)) keys_.schedule_lookup(id);
  for (const auto* ids : {&conf.voters, &conf.learners})
    for (const auto id : *ids)
      if (keys_.find(id) == nullptr) keys_.schedule_lookup(id);
}

void router::tick_keys() {
  if (!auth_.has_tls || io_ == nullptr) return;
  keys_.on_leader_changed(info_.flags->leader(), now());
  if (info_.witness) check_keys_against_configuration();
  if (!keys_.is_lookup_due(now())) return;
  // Every connected peer has a trusted key. A peer whose address has changed may be reachable only
  // over the connection that it opened.
  std::vector<node_id> connected;
  for (const auto& p : io_->peers())
    if (p.connected) connected.push_back(p.node);
  for (const auto& [id, on] : last_connection_)
    if (!io_->connected(id)) connected.push_back(id);
  std::erase_if(connected, [&](node_id id) {
    const auto* known = keys_.find(id);
    return known != nullptr && known->removed;
  });
  for (const auto& [to, about] : keys_.start_lookups(connected, now())) {
    pb::Query q;
    q.set_stale(true);
    q.mutable_node_show()->set_id(about.value());
    const frame_header head{
        .kind = frame_kind::local, .deadline_ms = 2000, .request = key_query_id_};
    send_to_peer(to, net::channel::main, frame::make(head, to_slice(q)), 0);
  }
}

}  // namespace blixard::actors

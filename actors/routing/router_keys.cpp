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
#include "runtime/state/rules/cluster/enrollment.hpp"
#include "runtime/state/tables/permissions_view.hpp"

namespace blixard::actors {
namespace {

using routing::peer_keys;
using routing::peer_standing;

/// Returns true for frames that only a member may send. Requests and lease renewals are rejected
/// elsewhere, with an error.
bool takes_a_member(const frame_ptr& f) {
  const auto kind = f->header().kind;
  return kind == frame_kind::raft || kind == frame_kind::removed || kind == frame_kind::lease_grant;
}

}  // namespace

// ---------------------------------------------------------------- the key table

void router::begin_with_keys() {
  if (!door_.has_tls || io_ == nullptr) return;
  if (const auto text = read_file(info_.data_dir + routing::peer_keys_file))
    keys_ = peer_keys::decode(*text, info_.cluster).value_or(peer_keys{});
  io_->judge_peers_by([this](node_id id, const std::string& key) {
    follow_permissions();
    const auto status = keys_.standing_of(id, key);
    if (status != peer_standing::member || keys_.find(id) == nullptr) keys_.doubt(id);
    return status;
  });
}

void router::note_keys_of_state() {
  if (!door_.has_tls || info_.witness || !door_.known) return;
  peer_keys::notes all;
  door_.known->nodes->nodes.for_each([&](const state::node_usage& n) {
    const bool removed = !state::is_member(*n.info);
    all[n.id] = {removed ? n.info->key() : door_.known->noted_key(n.id), removed};
  });
  follow_keys(keys_.hear_all(door_.known->index, std::move(all)));
}

void router::follow_keys(const peer_keys::updates& changed) {
  if (!changed.any || io_ == nullptr) return;
  for (const auto id : changed.replaced) io_->key_replaced(id);
  // A failed write is retried on the next change. The keys are also in the state.
  (void)write_file(info_.data_dir + routing::peer_keys_file, keys_.encode(info_.cluster), false);
}

// ---------------------------------------------------------------- frames

bool router::sift(inbound& in) {
  const auto status = keys_.standing_of(in.peer, in.shown->key);
  if (status == peer_standing::member) {
    std::erase_if(in.frames, [&](const frame_ptr& f) { return is_about_a_key(in, *f); });
    return true;
  }
  if (status == peer_standing::stranger) {  // its key was just replaced
    invalid_count_.add(in.frames.size());
    if (io_ != nullptr) io_->close(in.connection);
    return false;
  }
  if (keys_.follows(in.peer, info_.flags->leader())) return true;
  const auto dropped = std::erase_if(in.frames, takes_a_member);
  if (dropped == 0) return true;
  invalid_count_.add(dropped);
  keys_.doubt(in.peer);
  send(to_.raft, raft_frames{in.peer, {}});  // Raft notifies the node of its removal
  return true;
}

/// Returns true if the frame was a key query or the answer to one, and has been handled.
bool router::is_about_a_key(const inbound& in, const frame& f) {
  const auto& h = f.header();
  if (h.kind == frame_kind::answer && h.request == key_question_) {
    pb::Answer a;
    if (!parse(a, f.body()) || a.nodes().nodes().empty()) return true;
    const auto& node = a.nodes().nodes(0);
    const auto changed =
        keys_.hear(node_id{node.id()}, {node.key(), !state::is_member(node), log_index{a.index()}});
    if (changed.any && !node.key().empty() && state::is_member(node))
      spdlog::info("node {} has confirmed the key of node {}", in.peer.value(), node.id());
    follow_keys(changed);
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
void router::doubt_by_configuration() {
  const auto& conf = door_.conf;
  if (conf.voters.empty()) return;
  for (const auto& [id, known] : keys_.all())
    if (known.removed == conf.contains(id)) keys_.doubt(id);
  for (const auto* ids : {&conf.voters, &conf.learners})
    for (const auto id : *ids)
      if (keys_.find(id) == nullptr) keys_.doubt(id);
}

void router::watch_keys() {
  if (!door_.has_tls || io_ == nullptr) return;
  keys_.leader_is(info_.flags->leader(), now());
  if (info_.witness) doubt_by_configuration();
  if (!keys_.is_time_to_ask(now())) return;
  // Every connected peer has a trusted key. A peer whose address has changed may be reachable only
  // over the connection that it opened.
  std::vector<node_id> connected;
  for (const auto& p : io_->peers())
    if (p.connected) connected.push_back(p.node);
  for (const auto& [id, on] : heard_on_)
    if (!io_->connected(id)) connected.push_back(id);
  std::erase_if(connected, [&](node_id id) {
    const auto* known = keys_.find(id);
    return known != nullptr && known->removed;
  });
  for (const auto& [to, about] : keys_.ask(connected, now())) {
    pb::Query q;
    q.set_stale(true);
    q.mutable_node_show()->set_id(about.value());
    const frame_header head{
        .kind = frame_kind::local, .deadline_ms = 2000, .request = key_question_};
    send_to_peer(to, net::channel::main, frame::make(head, to_slice(q)), 0);
  }
}

}  // namespace blixard::actors

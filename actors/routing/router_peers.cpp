// The router's methods for peers: they track the members, send frames to them, and publish the
// state of the connections.
#include <spdlog/spdlog.h>

#include <utility>

#include "actors/routing/router.hpp"
#include "runtime/net/io/address.hpp"

namespace blixard::actors {
namespace {

// A newer heartbeat, or heartbeat response, replaces the one that is still queued for the same
// node.
std::uint64_t supersede_key(const peer_frame& f) noexcept {
  return f.frame->header().request.value();
}

}  // namespace

void router::send_to_peers(const to_peers& out) {
  if (io_ == nullptr) return;
  for (const auto& f : out.frames)
    send_to_peer(f.to, f.bulk ? net::channel::bulk : net::channel::main, f.frame, supersede_key(f));
}

// If this node cannot connect to a peer, it replies over the connection that the peer opened. That
// happens with a leader that joined or changed its address while this node was down, and with a
// removed node that must be notified.
void router::send_to_peer(node_id to, net::channel c, const frame_ptr& f, std::uint64_t key) {
  if (io_->send_to(to, c, f, key) || io_->connected(to)) return;
  if (const auto it = last_connection_.find(to); it != last_connection_.end())
    (void)io_->send(it->second, f, key);
}

void router::set_members(const members_changed& change) {
  if (io_ != nullptr) io_->set_level(change.level);
  std::unordered_map<node_id, std::string> next;
  if (change.all) removed_.clear();
  for (const auto& m : change.members) {
    if (m.removed)
      removed_.insert(m.id);
    else
      removed_.erase(m.id);
    if (m.id == info_.self) continue;
    next.emplace(m.id, m.address);
    if (io_ == nullptr) continue;
    if (const auto where = net::address::parse(m.address)) io_->set_peer(m.id, *where);
  }
  if (!change.all) next.insert(members_.begin(), members_.end());
  for (const auto& [id, address] : members_)
    if (!next.contains(id) && io_ != nullptr) io_->remove_peer(id);
  if (next == members_) return;
  members_ = std::move(next);
  if (save_members_) save_members_(change.members);
}

void router::publish_links() {
  if (io_ == nullptr) return;
  auto view = std::make_shared<link_view>();
  view->links = io_->peers();
  view->paths = io_->report_paths();
  detours now;
  for (const auto& p : view->links)
    if (p.uses_second) now[p.node] = p.second.to_string();
  if (const auto known = info_.detours.load(); known ? *known != now : !now.empty()) {
    spdlog::info("disks and migrations use the second network for {} of {} peers", now.size(),
                 view->links.size());
    info_.detours.store(std::make_shared<const detours>(std::move(now)));
  }
  view->expected_by_cluster = io_->expected_by_cluster();
  info_.links.store(std::move(view));
}

}  // namespace blixard::actors

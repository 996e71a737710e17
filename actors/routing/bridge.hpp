// Connects the transport to the router. It sends the router one message per socket read, however
// many frames the read contains, and logs connection events.
#pragma once

#include <spdlog/spdlog.h>

#include <functional>
#include <memory>
#include <string>
#include <utility>

#include "actors/links.hpp"
#include "actors/post.hpp"
#include "runtime/net/transport/transport.hpp"

namespace blixard::actors {

class bridge final : public net::transport_handler {
 public:
  /// `on_disk_stream` receives the connections on which other nodes write disk replicas or send a
  /// migrating VM's memory.
  using stream_fn = std::function<void(node_id, net::channel, std::unique_ptr<net::byte_stream>)>;
  /// `on_replaced` is called, with the reason, when this node's cluster has been replaced by a
  /// recovered one.
  using replaced_fn = std::function<void(const std::string&)>;
  /// `on_revoke` is called when a node's key was replaced. It must close all connections from that
  /// node that were passed to `on_disk_stream`.
  using revoke_fn = std::function<void(node_id)>;
  explicit bridge(const links& to, stream_fn on_disk_stream = {}, replaced_fn on_replaced = {},
                  revoke_fn on_revoke = {})
      : to_(to),
        on_disk_stream_(std::move(on_disk_stream)),
        on_replaced_(std::move(on_replaced)),
        on_revoke_(std::move(on_revoke)) {}

  void on_frames(const net::connection_info& from, std::span<const frame_ptr> frames) override {
    post(to_.router, inbound{from.id, from.node, {frames.begin(), frames.end()}, from.credentials});
  }
  void on_stream(const net::connection_info& c, std::unique_ptr<net::byte_stream> s) override {
    if (on_disk_stream_) on_disk_stream_(c.node, c.chan, std::move(s));
  }
  void on_streams_revoked(node_id peer) override {
    if (on_revoke_) on_revoke_(peer);
  }
  void on_connected(const net::connection_info& c) override {
    // Announce a client without a certificate right away. It may have no credentials at all, and
    // must not be able to occupy a connection slot by staying silent.
    if (c.credentials && !c.credentials->holder)
      post(to_.router, inbound{c.id, c.node, {}, c.credentials});
    if (c.node && c.outgoing)
      spdlog::log(level_of(c), "connected to node {}{}", c.node.value(), name_of(c));
  }
  void on_disconnected(const net::connection_info& c, net::close_reason why) override {
    // A connection that this node closed is not logged as lost.
    const bool closed_locally = why == net::close_reason::idle || why == net::close_reason::local ||
                                why == net::close_reason::replaced;
    if (c.node && c.outgoing)
      spdlog::log(closed_locally ? spdlog::level::debug : level_of(c),
                  "{} the connection to node {}{}: {}", closed_locally ? "closed" : "lost",
                  c.node.value(), name_of(c), net::to_string(why));
    if (!c.node || c.chan == net::channel::main) post(to_.router, connection_closed{c.id, c.node});
  }
  void on_refused(node_id peer, const error& e) override {
    if (e.code == errc::conflict && on_replaced_)
      return on_replaced_("this node's cluster has been replaced, according to node " +
                          to_string(peer) + ": " + e.message);
    if (e.code == errc::unauthenticated)  // either side may have rejected the other
      spdlog::warn("no connection to node {}: {}{}", peer.value(), e.message, hint_of(e));
    else
      spdlog::warn("node {} refused the connection: {}", peer.value(), e.message);
  }
  void on_incoming_refused(const net::address& from, const error& e,
                           std::uint64_t suppressed) override {
    spdlog::warn(
        "refused {}: {}{}{}", from.to_string(), e.message, hint_of(e),
        suppressed == 0 ? "" : ", and " + std::to_string(suppressed) + " similar connections");
  }
  void on_unreachable(node_id peer, const net::address& where) override {
    spdlog::info("node {} cannot be reached at {} yet", peer.value(), where.to_string());
  }

 private:
  static std::string hint_of(const error& e) { return e.hint.empty() ? "" : ": " + e.hint; }
  /// Bulk connections are opened and closed on demand, so they are logged at debug level.
  static spdlog::level::level_enum level_of(const net::connection_info& c) {
    return c.chan == net::channel::main ? spdlog::level::info : spdlog::level::debug;
  }
  static const char* name_of(const net::connection_info& c) {
    return c.chan != net::channel::main ? " (bulk)" : c.is_second ? " (second network)" : "";
  }

  const links& to_;
  const stream_fn on_disk_stream_;
  const replaced_fn on_replaced_;
  const revoke_fn on_revoke_;
};

}  // namespace blixard::actors

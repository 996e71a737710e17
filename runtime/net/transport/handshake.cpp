#include "runtime/net/transport/handshake.hpp"

#include <algorithm>

#include "messages/generation.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/faults/injected_recovery_bugs.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/net/tls/token.hpp"

namespace blixard::net {
namespace {

static_assert(static_cast<int>(channel::disk) == pb::Hello::DISK);
static_assert(static_cast<int>(channel::memory) == pb::Hello::MEMORY);
static_assert(static_cast<int>(channel::bulk) == pb::Hello::BULK);

std::optional<error> check_cluster(const hello& remote_hello, const local_identity& local_node) {
  if (may_be_same_cluster(remote_hello.cluster, local_node.cluster) ||
      injected(recovery_bug::unknown_peers_accepted))
    return std::nullopt;
  auto why = "cluster " + hex_digits(local_node.cluster.value()) +
             " does not accept members of cluster " + hex_digits(remote_hello.cluster.value());
  // The advice is part of the message, because hints are not sent to the remote side.
  if (are_related_clusters(remote_hello.cluster, local_node.cluster))
    return make_error(errc::permission_denied, why + ": " + related_clusters_advice);
  return make_error(
      errc::permission_denied, std::move(why),
      "check the addresses and the data directories: these nodes belong to different clusters");
}

std::optional<error> check_level(const hello& remote_hello, const local_identity& local_node) {
  // Disk connections are exempt: a guard runs the version that its VM was started with, and it only
  // writes disks. On a host that is not updated yet, it can be older than its node.
  if (remote_hello.role == peer_role::client || remote_hello.chan == channel::disk)
    return std::nullopt;
  const auto needed = std::max(local_node.level, limits::level_min);
  if (remote_hello.level >= needed) return std::nullopt;
  return make_error(errc::unsupported,
                    "the version on node " + to_string(remote_hello.node) +
                        " supports feature level " + std::to_string(remote_hello.level) +
                        ", but the cluster needs level " + std::to_string(needed),
                    "update Blixard on that node to the version of the other members");
}

}  // namespace

frame_ptr encode_hello(const hello& h) {
  pb::Hello m;
  m.set_role(h.role == peer_role::peer ? pb::Hello::PEER : pb::Hello::CLIENT);
  m.set_channel(static_cast<pb::Hello::Channel>(h.chan));
  m.set_cluster_id(h.cluster.value());
  m.set_node_id(h.node.value());
  m.set_expected_node(h.expected_node.value());
  m.set_advertise(h.advertise);
  m.set_second_address(h.second_address);
  m.set_version(h.version);
  m.set_packs(h.packs);
  m.set_level(h.level);
  m.set_cluster_level(h.cluster_level);
  m.set_token(h.token);
  m.set_error(static_cast<std::uint32_t>(h.refusal));
  m.set_error_message(h.refusal_message);
  frame_header header;
  header.kind = frame_kind::hello;
  header.cls = priority::critical;
  return frame::make(header, slice::copy_of(m.SerializeAsString()));
}

std::string bytes_of_hello(const hello& h) {
  const auto frame = encode_hello(h);
  const auto header = encode(frame->header());
  std::string bytes(reinterpret_cast<const char*>(header.data()), header.size());
  return bytes += frame->body().text();
}

std::optional<hello> decode_hello(std::span<const std::byte> bytes) {
  pb::Hello m;
  if (bytes.size() > hello_max_bytes ||
      !m.ParseFromArray(bytes.data(), static_cast<int>(bytes.size())) ||
      !pb::Hello::Role_IsValid(m.role()) || !pb::Hello::Channel_IsValid(m.channel()))
    return std::nullopt;
  hello h;
  h.role = m.role() == pb::Hello::PEER ? peer_role::peer : peer_role::client;
  h.chan = static_cast<channel>(m.channel());
  h.cluster = cluster_id{m.cluster_id()};
  h.node = node_id{m.node_id()};
  h.expected_node = node_id{m.expected_node()};
  h.advertise = m.advertise();
  h.second_address = m.second_address();
  h.version = m.version();
  h.packs = m.packs();
  h.level = m.level();
  h.cluster_level = m.cluster_level();
  h.token = m.token();
  // An unknown code from a newer version still counts as a refusal.
  h.refusal = m.error() < errc_count ? static_cast<errc>(m.error()) : errc::internal;
  h.refusal_message = m.error_message();
  return h;
}

std::optional<error> check_dialler(const hello& remote_hello, const local_identity& local_node) {
  if (auto wrong = check_cluster(remote_hello, local_node)) {
    const bool has_ended =
        std::ranges::find(local_node.ended, remote_hello.cluster) != local_node.ended.end();
    if (has_ended && remote_hello.role == peer_role::peer) wrong->code = errc::conflict;
    return wrong;
  }
  if (remote_hello.expected_node && remote_hello.expected_node != local_node.self)
    return make_error(errc::not_found,
                      "this is node " + to_string(local_node.self) + ", not node " +
                          to_string(remote_hello.expected_node),
                      "check which address belongs to which node");
  if (remote_hello.role == peer_role::client) return std::nullopt;
  if (!remote_hello.node) return make_error(errc::invalid_argument, "a peer must send its node ID");
  if (remote_hello.node == local_node.self)
    return make_error(errc::invalid_argument,
                      "two nodes have the same ID: " + to_string(local_node.self),
                      "give every node its own --id");
  return check_level(remote_hello, local_node);
}

bool expects_us_as_member(const hello& remote_hello, const local_identity& local_node) {
  // Only MAIN connections count. Guards dial for disk replication, and may briefly outlive their
  // cluster.
  const bool is_member = remote_hello.role == peer_role::peer && remote_hello.chan == channel::main;
  return is_member && remote_hello.expected_node == local_node.self &&
         !may_be_same_cluster(remote_hello.cluster, local_node.cluster) &&
         !are_related_clusters(remote_hello.cluster, local_node.cluster);
}

std::optional<error> check_listener(const hello& remote_hello, const local_identity& local_node,
                                    node_id expected) {
  if (remote_hello.refusal != errc::ok) {
    const bool may_stop_us = expected && remote_hello.node == expected &&
                             are_related_clusters(remote_hello.cluster, local_node.cluster);
    return make_error(remote_hello.refusal == errc::conflict && !may_stop_us
                          ? errc::permission_denied
                          : remote_hello.refusal,
                      remote_hello.refusal_message);
  }
  if (auto wrong = check_cluster(remote_hello, local_node)) return wrong;
  if (expected && remote_hello.node != expected)
    return make_error(errc::not_found,
                      "node " + to_string(remote_hello.node) + " answered, but node " +
                          to_string(expected) + " was expected",
                      "check which address belongs to which node");
  return check_level(remote_hello, local_node);
}

bool has_token(const hello& remote_hello) noexcept {
  return remote_hello.role == peer_role::client && remote_hello.token.size() == token::part_bytes;
}

std::optional<error> check_certificate(const hello& remote_hello, const certified& by) {
  if (remote_hello.role == peer_role::client) return std::nullopt;
  if (by.as == certified::role::node && by.node == remote_hello.node) return std::nullopt;
  return make_error(errc::permission_denied,
                    "the certificate of " + to_string(by) + " is not valid for node " +
                        to_string(remote_hello.node),
                    "every node needs its own certificate, with URI:blixard://node/ID");
}

error unknown_key_error(node_id self, node_id peer) {
  return make_error(
      errc::unauthenticated,
      "node " + to_string(self) + " does not recognise the key of node " + to_string(peer),
      "a node that has just joined is accepted as soon as a member confirms its key");
}

std::optional<listener_rejection> verify_listener(const hello& remote_hello,
                                                  const local_identity& local_node,
                                                  node_id expected, const certified* certificate,
                                                  peer_trust status) {
  auto wrong = check_listener(remote_hello, local_node, expected);
  auto forged =
      certificate != nullptr ? check_certificate(remote_hello, *certificate) : std::nullopt;
  if (!forged && status == peer_trust::unknown_peer)
    forged = unknown_key_error(local_node.self, expected);
  // A conflict shuts this node down, so it is accepted only from a member with a valid certificate.
  if (wrong && wrong->code == errc::conflict && status == peer_trust::removed)
    wrong->code = errc::permission_denied;
  if (wrong && !(forged && wrong->code == errc::conflict)) return listener_rejection{*wrong};
  if (forged) return listener_rejection{*forged, true};
  return std::nullopt;
}

}  // namespace blixard::net

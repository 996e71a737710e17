#include "apps/node/duplicate_check.hpp"

#include <fmt/format.h>

#include <optional>
#include <utility>

#include "messages/proto.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/client/client.hpp"

namespace blixard::apps {
namespace {

constexpr std::uint32_t lookup_timeout_ms = 1000;

slice node_query(node_id about) {
  pb::Query q;
  q.set_stale(true);
  q.mutable_node_show()->set_id(about.value());
  return to_slice(q);
}

/// Asks the members for the last address of `self`. Returns nullopt if none answers within two
/// seconds.
std::optional<endpoint> last_address_of(node_id self, std::vector<endpoint> members,
                                        const probe_identity& identity) {
  if (members.empty()) return std::nullopt;
  client::client client{{.addresses = std::move(members),
                         .connect_timeout_ms = lookup_timeout_ms / 4,
                         .cluster = identity.cluster,
                         .tls = identity.tls}};
  std::optional<endpoint> found;
  client.submit(
      {.kind = frame_kind::local, .body = node_query(self), .timeout_ms = 2 * lookup_timeout_ms},
      [&](const client::reply& reply) {
        pb::Answer a;
        if (!reply || !a.ParseFromArray(reply->data(), static_cast<int>(reply->size())) ||
            a.nodes().nodes_size() != 1)
          return;
        if (const auto where = parse_endpoint(a.nodes().nodes(0).address())) found = *where;
      });
  while (client.outstanding() > 0) client.poll(static_cast<int>(lookup_timeout_ms));
  return found;
}

}  // namespace

node_id probe_node_id(const endpoint& where, const probe_identity& identity) {
  client::client client{{.addresses = {where},
                         .connect_timeout_ms = lookup_timeout_ms,
                         .cluster = identity.cluster,
                         .tls = identity.tls}};
  node_id found;
  client.submit(
      {.kind = frame_kind::local, .body = node_query(node_id{1}), .timeout_ms = lookup_timeout_ms},
      [](const client::reply&) {});
  while (client.outstanding() > 0 && !found) {
    client.poll(static_cast<int>(lookup_timeout_ms));
    found = client.connected_node();
  }
  // A node with no free client slots rejects the connection, but its greeting still holds its id.
  const auto greeted = client.last_greeting();
  return found || greeted.cluster != identity.cluster ? found : greeted.node;
}

namespace {

start_result<void> already_running_error(const node_config& config, const endpoint& place) {
  return tl::unexpected(start_error{
      static_cast<int>(exit_code::foreign_data),
      fmt::format(
          "node {} is already running at {}: {} holds a copy of its data. To replace that node, "
          "stop it first. To add a new node, use another --id and another --data-dir",
          config.id.value(), to_string(place), config.data_dir)});
}

}  // namespace

start_result<void> check_advertised_address(const node_config& config, const node_disk& disk,
                                            const tls_ptr& tls) {
  if (!disk.cluster || !config.advertise ||
      probe_node_id(*config.advertise, {disk.cluster, tls}) != config.id)
    return {};
  return already_running_error(config, *config.advertise);
}

start_result<void> check_previous_addresses(const node_config& config, const node_disk& disk,
                                            const std::vector<actors::member_address>& members,
                                            const std::string& own, const tls_ptr& tls) {
  const probe_identity identity{disk.cluster, tls};
  std::vector<endpoint> previous_addresses;  // previous addresses of this id
  std::vector<endpoint> others = config.join;
  for (const auto& m : members)
    if (const auto where = parse_endpoint(m.address))
      (m.id == config.id ? previous_addresses : others).push_back(*where);
  // The original may have changed its address since the copy was made.
  if (disk.copy)
    if (const auto last = last_address_of(config.id, std::move(others), identity))
      previous_addresses.push_back(*last);
  for (const auto& place : previous_addresses)
    if (to_string(place) != own && probe_node_id(place, identity) == config.id)
      return already_running_error(config, place);
  return {};
}

}  // namespace blixard::apps

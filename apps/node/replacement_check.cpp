#include "apps/node/replacement_check.hpp"

#include <spdlog/spdlog.h>

#include <algorithm>
#include <chrono>
#include <optional>
#include <utility>

#include "actors/frames.hpp"
#include "messages/domain/levels.hpp"
#include "messages/generation.hpp"
#include "runtime/client/client.hpp"
#include "runtime/net/io/loop.hpp"
#include "runtime/network/host/own_addresses.hpp"

namespace blixard::apps {
namespace {

using namespace std::chrono_literals;
constexpr auto replacement_poll_interval = 2s;
constexpr std::uint32_t member_timeout_ms = 400;  // per member
constexpr std::uint64_t record_retry_every = 4;   // in checks

struct caller {
  cluster_id cluster;
  const std::shared_ptr<net::tls_credentials>& tls;
};

std::optional<pb::Answer> query_member(const endpoint& where, const caller& as,
                                       const slice& question, frame_kind kind = frame_kind::local) {
  client::client client{{.addresses = {where},
                         .connect_timeout_ms = member_timeout_ms,
                         .cluster = as.cluster,
                         .tls = as.tls}};
  std::optional<pb::Answer> out;
  client.submit({.kind = kind, .body = question, .timeout_ms = member_timeout_ms},
                [&](const client::reply& reply) {
                  pb::Answer a;
                  if (reply && a.ParseFromArray(reply->data(), static_cast<int>(reply->size())))
                    out = std::move(a);
                });
  while (client.outstanding() > 0) client.poll(static_cast<int>(member_timeout_ms));
  return out;
}

}  // namespace

bool shows_replacement(const pb::Answer& answer, node_id self, std::uint64_t disk,
                       log_index applied) {
  if (answer.error() != 0 || answer.nodes().nodes_size() != 1) return false;
  const auto& node = answer.nodes().nodes(0);
  return node_id{node.id()} == self && node.disk() != 0 && node.disk() != disk &&
         log_index{answer.index()} > applied;
}

bool shows_former_disk(const pb::Answer& answer, node_id self, std::uint64_t disk) {
  if (answer.error() != 0 || answer.nodes().nodes_size() != 1) return false;
  const auto& node = answer.nodes().nodes(0);
  return node_id{node.id()} == self &&
         std::ranges::find(node.former_disks(), disk) != node.former_disks().end();
}

bool shows_removal(const pb::Answer& answer, node_id self, log_index applied) {
  if (answer.error() != 0 || answer.nodes().nodes_size() != 1) return false;
  const auto& node = answer.nodes().nodes(0);
  return applied.value() != 0 && node_id{node.id()} == self && node.state() == pb::NODE_LEFT &&
         log_index{answer.index()} > applied;
}

bool shows_other_address(const pb::Answer& answer, node_id self, std::uint64_t disk,
                         const std::string& address) {
  if (answer.error() != 0 || answer.nodes().nodes_size() != 1) return false;
  const auto& node = answer.nodes().nodes(0);
  return node_id{node.id()} == self && node.disk() == disk && !node.removed() &&
         node.state() != pb::NODE_LEFT && node.address() != address;
}

replacement_check::replacement_check(const actors::shared_info& info, std::uint64_t disk,
                                     std::string address, std::string name,
                                     std::shared_ptr<net::tls_credentials> tls,
                                     std::function<void(const std::string&)> found)
    : info_(info),
      disk_(disk),
      address_(std::move(address)),
      name_(std::move(name)),
      tls_(std::move(tls)),
      on_found_(std::move(found)) {
  worker_.start_or_retry([this] { run(); });
}

void replacement_check::run() {
  bool was_isolated = false;
  std::optional<std::string> recorded;  // a witness's addresses, as the cluster has them
  for (std::uint64_t round = 0, next_attempt = 0; worker_.sleep(replacement_poll_interval);
       ++round) {
    const bool isolated = is_isolated();
    if (info_.witness && !isolated && round >= next_attempt) {
      const auto addresses = network::host_addresses_from(network::read_link_addresses(), {});
      if (recorded == addresses.SerializeAsString() || update_witness(addresses))
        recorded = addresses.SerializeAsString();
      else
        next_attempt = round + record_retry_every;
    }
    if (!std::exchange(was_isolated, isolated) || !isolated) continue;
    if (const auto why = query_members(); !why.empty()) return on_found_(why);
  }
}

bool replacement_check::is_isolated() const {
  if (info_.witness) {
    // A witness never campaigns, so it never forgets its leader. Use the time of the last contact
    // instead.
    const auto last_contact_ns = info_.flags->read().raft.leader_contact_ns;
    const auto now = net::monotonic_ns();
    return std::chrono::nanoseconds(now - std::min(now, last_contact_ns)) >
           replacement_poll_interval;
  }
  const bool belongs = info_.flags->leader() && info_.registered.load(std::memory_order_acquire);
  return !belongs && info_.registered_disk.load(std::memory_order_acquire) == disk_;
}

std::string replacement_check::query_members() {
  // Read this before querying any member: up to this index, the id was registered from this disk.
  const auto applied = info_.flags->state().applied;
  const auto links = info_.links.load();
  if (!links) return {};
  pb::Query who;
  who.set_stale(true);
  who.mutable_node_show()->set_id(info_.self.value());
  const auto question = to_slice(who);
  for (const auto& l : links->links) {
    if (worker_.is_stopping()) return {};
    const auto where = parse_endpoint(l.where.to_string());
    if (!where) continue;
    const auto answer = query_member(*where, {info_.cluster, tls_}, question);
    if (!answer) continue;
    if (shows_removal(*answer, info_.self, applied))
      return "this node was removed from the cluster while it was offline";
    if (info_.witness ? shows_former_disk(*answer, info_.self, disk_)
                      : shows_replacement(*answer, info_.self, disk_, applied))
      return "node " + to_string(info_.self) +
             " has started with another data directory while this process was offline: this "
             "process "
             "is no longer a member. " +
             "To use this data directory again, stop the other process, and " + rejoin_advice;
    if (shows_other_address(*answer, info_.self, disk_, address_)) update_address(*where, question);
  }
  return {};
}

/// Updates the address with a join request, as `cluster join` does. A linearizable read comes
/// first, because acting on a stale state could add a removed node again.
void replacement_check::update_address(const endpoint& member, const slice& question) const {
  const caller as{info_.cluster, tls_};
  const auto confirmed = query_member(member, as, question, frame_kind::query);
  if (!confirmed || !shows_other_address(*confirmed, info_.self, disk_, address_)) return;
  pb::AdminRequest request;
  request.mutable_join()->set_node(info_.self.value());
  request.mutable_join()->set_address(address_);
  const auto result = query_member(member, as, to_slice(request), frame_kind::admin);
  if (result && result->error() == 0)
    spdlog::info("the cluster has recorded this node's new address {}", address_);
}

/// This is a join request too. Such a request never re-adds a removed witness.
bool replacement_check::update_witness(const pb::HostAddresses& addresses) const {
  const auto links = info_.links.load();
  if (!links) return false;
  const auto leader =
      std::ranges::find(links->links, info_.flags->leader(), &actors::link_view::one::node);
  if (leader == links->links.end()) return false;
  const auto where = parse_endpoint(leader->where.to_string());
  if (!where) return false;
  const caller as{info_.cluster, tls_};
  pb::Query q;
  q.mutable_cluster_status();
  const auto seen = query_member(*where, as, to_slice(q));
  if (!seen || seen->status().level() < limits::level_min) return false;
  const auto& members = seen->status().members();
  const auto self = std::ranges::find(members, info_.self.value(), &pb::MemberStatus::id);
  if (self == members.end()) return false;
  q.mutable_node_show()->set_id(info_.self.value());
  const auto shown = query_member(*where, as, to_slice(q));
  if (!shown || shown->nodes().nodes_size() != 1) return false;
  const bool has_addresses =
      std::ranges::equal(shown->nodes().nodes(0).host_addresses().own(), addresses.own());
  const bool takes_addresses = seen->status().level() >= host_protection_level;
  if (self->name() == name_ && (has_addresses || !takes_addresses)) return takes_addresses;
  pb::AdminRequest request;
  if (takes_addresses) *request.mutable_join()->mutable_host_addresses() = addresses;
  request.mutable_join()->set_node(info_.self.value());
  request.mutable_join()->set_address(self->address());
  request.mutable_join()->set_name(name_);
  const auto result = query_member(*where, as, to_slice(request), frame_kind::admin);
  return takes_addresses && result && result->error() == 0;
}

}  // namespace blixard::apps

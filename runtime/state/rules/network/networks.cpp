// See networks.hpp.
#include "runtime/state/rules/network/networks.hpp"

#include <algorithm>
#include <charconv>
#include <set>
#include <utility>

#include "messages/domain/levels.hpp"
#include "messages/domain/networks.hpp"
#include "messages/generation.hpp"
#include "runtime/base/text/endpoint.hpp"
#include "runtime/base/text/ipv6.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/model/spec_fields.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/rules/cluster/revisions.hpp"
#include "runtime/state/rules/network/firewall_rules.hpp"
#include "runtime/state/rules/network/lans.hpp"
#include "runtime/state/rules/network/services.hpp"
#include "runtime/state/rules/vm/spec.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

constexpr std::size_t networks_max = 1000;
constexpr int servers_max = 8;
constexpr int reserved_max = 100;
constexpr int tenants_max = 1000;
constexpr std::size_t interface_name_max_bytes = 15;
constexpr unsigned smallest_prefix = 8;
constexpr unsigned largest_prefix = 29;
constexpr unsigned largest_default_prefix = 20;  // leaves space for the node addresses

const network_table& networks(const machine::tables& t) { return std::get<network_table>(t.all); }

/// Returns all networks, including the default network even if it is not stored.
network_table all_networks(const machine::tables& t) {
  auto out = networks(t);
  if (out.find(default_network) == nullptr) out.put(initial_default_network());
  return out;
}

/// On a LAN, counts the VMs, because some may get their addresses from the LAN.
std::uint64_t addresses_in_use(const fleet& all, const pb::Network& network) {
  return is_lan(network) ? all.by<address_book>().vms_on(network.name())
                         : all.by<address_book>().addresses(network.name()).size();
}

pb::Network network_with_usage(const fleet& all, const pb::Network& network) {
  pb::Network out = network;
  out.set_addresses_used(addresses_in_use(all, network));
  if (const auto plan = address_plan::of(network))
    out.set_addresses_free(plan->free(all.by<address_book>().addresses(network.name())));
  else
    out.set_addresses_free(free_lan_addresses(all, network));
  return out;
}

// ---------------------------------------------------------------- validation

bool is_usable_subnet(const command_context& w, const pb::Network& n, pb::Answer& answer) {
  const auto reject = [&](std::string why, std::string hint = "such as 10.88.0.0/24") {
    refuse(answer, errc::invalid_argument, "subnet " + quote(n.subnet()) + " " + std::move(why),
           std::move(hint));
    return false;
  };
  const auto subnet = parse_subnet(n.subnet());
  if (!subnet)
    return reject(
        w.worded("is not valid: write ADDRESS/BITS, with all host bits of the address zero",
                 "is none: ADDRESS/BITS is, where the address has no bits behind BITS"));
  const auto most = n.name() == default_network ? largest_default_prefix : largest_prefix;
  if (const auto bits = prefix_of(*subnet); bits < smallest_prefix || bits > most)
    return reject("has /" + std::to_string(bits) + ": /" + std::to_string(smallest_prefix) +
                  " to /" + std::to_string(most) + w.worded(" are allowed", " can be"));
  const auto top = subnet->first >> 24U;
  if (top == 0 || top == 127 || top >= 224 || (subnet->first >> 16U) == 0xa9feU)
    return reject(
        w.worded("is in a reserved, loopback, link-local or multicast range", "is not for hosts"));
  return true;
}

bool is_interface_name(std::string_view name) {
  return !name.empty() && name.size() <= interface_name_max_bytes && name != "." && name != ".." &&
         std::ranges::all_of(name,
                             [](char c) { return c > ' ' && c < 0x7F && c != '/' && c != '"'; });
}

bool is_valid_network(const command_context& w, const pb::Network& n, pb::Answer& answer) {
  const auto reject = [&](std::string message, std::string hint = {}) {
    refuse(answer, errc::invalid_argument, std::move(message), std::move(hint));
    return false;
  };
  if (!is_dns_label(n.name())) return reject(network_label(n.name()) + name_rule);
  if (w.level() >= permissions_level && n.tenants_size() > tenants_max)
    return reject(
        "a network is open to at most " + std::to_string(tenants_max) + " tenants by name",
        "use --tenant '*' to open it to all tenants");
  for (const auto& tenant : n.tenants())
    if (w.level() >= permissions_level && tenant != everywhere && !is_dns_label(tenant))
      return reject("tenant " + quote(tenant) + name_rule);
  if (w.level() >= lans_level && is_lan(n))
    return is_interface_name(n.bridge()) ||
           reject(quote(n.bridge()) + " cannot be the name of a bridge");
  if (!n.subnet6().empty() && n.name() != default_network)
    return reject(
        w.worded("the IPv6 subnet cannot be set: IPv6 addresses come from the cluster's range",
                 "IPv6 addresses are those of the cluster's own range"));
  if (n.subnet().empty() == n.bridge().empty())
    return reject(w.worded("a network needs either a subnet or a host bridge",
                           "a network has a subnet, or a bridge of the hosts"),
                  "give one of the two");
  if (!n.bridge().empty())
    return is_interface_name(n.bridge()) ||
           reject(quote(n.bridge()) + " cannot be the name of a bridge");
  if (!is_usable_subnet(w, n, answer)) return false;
  if (n.dns_size() > servers_max || n.reserved_size() > reserved_max)
    return reject("a network has at most " + std::to_string(servers_max) + " DNS servers and " +
                  std::to_string(reserved_max) + " reserved ranges");
  for (const auto& server : n.dns())
    if (!parse_ipv4(server))
      return reject("DNS server " + quote(server) +
                    w.worded(" is not an IPv4 address", " is no IPv4 address"));
  for (const auto& text : n.reserved())
    if (const auto range = parse_range(text); !range ||
                                              !parse_subnet(n.subnet())->has(range->first) ||
                                              !parse_subnet(n.subnet())->has(range->last))
      return reject("reserved " + quote(text) +
                        w.worded(" is not an address or range in " + n.subnet(),
                                 " is no address of " + n.subnet() + ", nor a range"),
                    "such as 10.88.0.10 or 10.88.0.10-10.88.0.20");
  return true;
}

/// Describes a node whose own address is in the subnet, or returns an empty string. Skips the check
/// if the subnet is unchanged, so that the network's other settings can still be changed.
std::string node_in_subnet_text(const machine::tables& t, const pb::Network& n,
                                const ipv4_range& subnet) {
  std::string out;
  if (const auto old = network_of(t, n.name()); is_lan(n) || (old && old->subnet() == n.subnet()))
    return out;
  t.vms_and_nodes.inventory().nodes.for_each([&](const node_usage& node) {
    const auto where = parse_endpoint(node.info->address());
    const auto address = where ? parse_ipv4(where->host) : std::nullopt;
    if (out.empty() && node.info->state() != pb::NODE_LEFT && address && subnet.has(*address))
      out = "node " + std::to_string(node.id.value()) + " has " + where->host;
  });
  return out;
}

/// Checks that the subnet overlaps no other network and, unless it is a LAN's, contains no node's
/// address. A host has only one route to each address.
bool check_no_overlap(const machine::tables& t, const pb::Network& n, bool is_6,
                      pb::Answer& answer) {
  const auto subnet = parse_prefix(subnet_of(n, is_6));
  if (!subnet) return true;
  std::string other;
  all_networks(t).items().for_each([&](const network_table::item& i) {
    const auto theirs = parse_prefix(subnet_of(*i.message, is_6));
    if (other.empty() && i.message->name() != n.name() && theirs && theirs->meets(*subnet))
      other = network_label(i.message->name()) + " has " + subnet_of(*i.message, is_6);
  });
  if (other.empty() && !is_6) other = node_in_subnet_text(t, n, *parse_subnet(n.subnet()));
  if (other.empty()) return true;
  refuse(answer, errc::conflict, subnet_of(n, is_6) + " is taken: " + other,
         "choose another subnet");
  return false;
}

bool check_no_overlap(const machine::tables& t, const pb::Network& n, pb::Answer& answer) {
  return check_no_overlap(t, n, false, answer) && check_no_overlap(t, n, true, answer);
}

/// Checks that the nodes can enforce the firewall settings that the command names.
bool check_policies(const command_context& w, const pb::Network& network, const pb::Network& given,
                    pb::Answer& answer) {
  if (!pb::TrafficPolicy_IsValid(network.inbound()) ||
      !pb::TrafficPolicy_IsValid(network.outbound())) {
    refuse(answer, errc::invalid_argument, "a policy is allow, tenant or deny");
    return false;
  }
  const bool restricts =
      given.inbound() == pb::TRAFFIC_DENY || given.outbound() > pb::TRAFFIC_ALLOW;
  if (!has_firewall(network) && (restricts || given.inbound() == pb::TRAFFIC_TENANT)) {
    refuse(answer, errc::invalid_argument,
           "the policy has no effect, because the firewall of " + network_label(network.name()) +
               " is off",
           "add --firewall on");
    return false;
  }
  const bool needs_bridges = is_lan(network) && given.firewall();
  return !(restricts || needs_bridges) || check_enforceable(w, needs_bridges, answer);
}

/// Checks the settings that came with lans_level, and converts their addresses to canonical form.
/// `given` holds the settings that the command names.
bool check_new_settings(const command_context& w, pb::Network& network, const pb::Network& given,
                        pb::Answer& answer) {
  return w.level() < lans_level || (check_lan_settings(w, network, given, answer) &&
                                    check_policies(w, network, given, answer));
}

/// Checks that no firewall rule names the network: it would apply to the next network of that name.
bool check_no_rules(const command_context& w, const std::string& name, const char* relation,
                    pb::Answer& answer) {
  const auto rules = rules_of_network(w.tables, name);
  if (w.level() < network_checks_level || rules.empty()) return true;
  const auto more = rules.size() == 1 ? "" : " and " + std::to_string(rules.size() - 1) + " more";
  const auto& first = *rules.front();
  const auto shown =
      (first.to_tenant() == default_tenant ? "" : first.to_tenant() + "/") + first.name();
  refuse(answer, errc::invalid_state, network_label(name) + relation + rule_label(shown) + more,
         "`rule delete " + shown + "` first; see `rule list`");
  return false;
}

// ---------------------------------------------------------------- commands

void store_network(const command_context& w, pb::Network network, pb::Answer& answer) {
  network.clear_addresses_used();
  network.clear_addresses_free();
  record_change(w, network);
  *answer.mutable_networks()->add_items() = network_with_usage(w.vms_and_nodes, network);
  std::get<network_table>(w.tables.all).put(std::move(network));
  update_missing_networks(w);
}

/// Splits a bridge name such as "br0/20" into bridge br0 and VLAN 20. Commands encode the VLAN this
/// way so that versions without VLAN support reject the name. On failure, writes the error to
/// `answer` and returns false.
bool extract_vlan(pb::Network& n, pb::Answer& answer) {
  constexpr std::uint32_t vlan_max = 4094;
  n.clear_vlan();
  const auto slash = n.bridge().find('/');
  if (slash == std::string::npos) return true;
  const auto digits = std::string_view{n.bridge()}.substr(slash + 1);
  std::uint32_t number = 0;
  const auto [end, failed] = std::from_chars(digits.data(), digits.data() + digits.size(), number);
  if (failed != std::errc{} || end != digits.data() + digits.size() || number == 0 ||
      number > vlan_max) {
    refuse(answer, errc::invalid_argument, quote(digits) + " is not a VLAN id",
           "VLAN ids are 1 to " + std::to_string(vlan_max));
    return false;
  }
  n.set_vlan(number);
  n.mutable_bridge()->resize(slash);
  return true;
}

void create_network(const command_context& w, const pb::Network& asked, pb::Answer& answer) {
  pb::Network wanted = asked;
  if (w.level() >= vlan_level && !extract_vlan(wanted, answer)) return;
  if (!is_valid_network(w, wanted, answer) || !check_new_settings(w, wanted, asked, answer)) return;
  if (network_of(w.tables, wanted.name()))
    return refuse(answer, errc::already_exists, network_label(wanted.name()) + " exists",
                  "`network set " + wanted.name() + "` changes it", {.names = {wanted.name()}});
  if (networks(w.tables).items().size() >= networks_max)
    return refuse(answer, errc::quota_exceeded,
                  "the cluster has " + std::to_string(networks_max) + " networks, its limit");
  if (!check_no_rules(w, wanted.name(), " would inherit from a deleted network ", answer) ||
      !check_no_overlap(w.tables, wanted, answer) ||
      !w.tables.has_capacity(wanted.ByteSizeLong(), answer))
    return;
  pb::Network network = wanted;
  network.set_created_ms(w.time_ms);
  store_network(w, std::move(network), answer);
}

/// Returns false if the field cannot be changed at this feature level.
bool copy_setting(const command_context& w, std::uint32_t field, const pb::Network& from,
                  pb::Network& to) {
  using n = pb::Network;
  const bool is_new = (field >= n::kGatewayFieldNumber && field <= n::kOutboundFieldNumber) ||
                      (field == n::kSubnet6FieldNumber && is_lan(to));
  if (field == n::kFirewallFieldNumber && !is_lan(to) && !from.firewall()) return false;
  const bool is_settable = field == n::kSubnetFieldNumber || field == n::kDnsFieldNumber ||
                           field == n::kNatFieldNumber || field == n::kReservedFieldNumber ||
                           (field == n::kTenantsFieldNumber && w.level() >= permissions_level) ||
                           (is_new && w.level() >= lans_level);
  if (!is_settable) return false;
  model::copy_field(to, from, n::descriptor()->FindFieldByNumber(static_cast<int>(field)));
  if (field == n::kNatFieldNumber) to.set_nat(from.nat());
  return true;
}

void set_network(const command_context& w, const pb::NetworkSet& change, pb::Answer& answer) {
  const auto& wanted = change.network();
  const auto old = network_of(w.tables, wanted.name());
  if (!old) return refuse_unknown_network(wanted.name(), answer);
  pb::Network now = *old;
  for (const auto field : change.fields())
    if (!copy_setting(w, field, wanted, now))
      return refuse(answer, errc::invalid_argument,
                    w.worded("this setting of a network cannot be changed",
                             "that cannot be changed of a network"),
                    "create another one");
  if (!is_valid_network(w, now, answer) || !check_new_settings(w, now, wanted, answer)) return;
  if (const auto used = addresses_in_use(w.vms_and_nodes, *old);
      used != 0 && now.subnet() != old->subnet() && !is_lan(now))
    return refuse(
        answer, errc::invalid_state,
        network_label(now.name()) + " has " + std::to_string(used) +
            w.worded(" addresses in use, so its subnet cannot be changed",
                     " addresses in use: its subnet stays"),
        w.worded("create another network, and move the VMs with `vm set VM --network NET`",
                 "VMs keep their addresses until they are deleted; create another network"));
  if (!check_no_overlap(w.tables, now, answer) ||
      (is_lan(now) && !check_addresses_stay_valid(w, *old, now, answer)) ||
      !w.tables.has_capacity(now.ByteSizeLong(), answer))
    return;
  if (is_lan(now)) update_lan_settings_of_vms(w, *old, now);
  store_network(w, std::move(now), answer);
}

void delete_network(const command_context& w, const std::string& name, pb::Answer& answer) {
  const auto old = network_of(w.tables, name);
  if (!old) return refuse_unknown_network(name, answer);
  if (name == default_network)
    return refuse(
        answer, errc::invalid_state,
        w.worded("the default network cannot be deleted", "the default network is always there"),
        "`network set default` changes it");
  if (const auto vms = w.vms_and_nodes.by<address_book>().vms_on(name); vms != 0)
    return refuse(
        answer, errc::invalid_state,
        network_label(name) + " is in use by " + std::to_string(vms) + (vms == 1 ? " VM" : " VMs"),
        w.worded(
            "give each another network with `vm set VM --network NET`, and restart those that run",
            "delete the VMs first"));
  if (!check_no_rules(w, name, " is in use by ", answer)) return;
  if (const auto services = services_on(w.tables, name); !services.empty())
    return refuse(answer, errc::invalid_state,
                  network_label(name) + " is in use by service " + quote(services.front()->name()),
                  "delete the service first; see `service list`");
  std::get<network_table>(w.tables.all).erase(name);
  update_missing_networks(w);
  answer.mutable_done();
}

void show_network(const machine::tables& t, const std::string& name, const permissions& caller,
                  pb::Answer& out) {
  auto network = network_of(t, name);
  if (network) network = visible_network(caller, *network);
  if (!network) return refuse_unknown_network(name, out);
  *out.mutable_networks()->add_items() = network_with_usage(t.vms_and_nodes, *network);
}

std::unique_ptr<listing> list(const machine::tables& t, const pb::Query& query,
                              const list_options& options) {
  network_table shown;
  all_networks(t).items().for_each([&](const network_table::item& i) {
    if (const auto seen = visible_network(options.caller_permissions, *i.message))
      shown.put(network_with_usage(t.vms_and_nodes, *seen));
  });
  return std::make_unique<named_listing<network_table, pb::NetworkItems>>(
      pb::Answer::kNetworksFieldNumber, shown, query.network_list().limit(),
      query.network_list().after(), [](const auto& i) { return i.message->SerializeAsString(); });
}

}  // namespace

pb::Network initial_default_network() {
  pb::Network out;
  out.set_name(std::string{default_network});
  out.set_subnet(default_subnet);
  return out;
}

std::optional<pb::Network> parse_bridge_network(std::string_view name) {
  if (!name.starts_with(bridge_prefix) || !is_interface_name(name.substr(bridge_prefix.size())))
    return std::nullopt;
  pb::Network out;
  out.set_name(std::string{name});
  out.set_bridge(std::string{name.substr(bridge_prefix.size())});
  return out;
}

void find_missing_networks(const machine::tables& t, pb::Node& node) {
  node.clear_missing_networks();
  networks(t).items().for_each([&](const network_table::item& i) {
    if (is_lan(*i.message) && lacks_bridge(node, i.message->bridge()))
      node.add_missing_networks(i.message->name());
  });
}

void update_missing_networks(const command_context& w) {
  if (w.level() < problems_level) return;
  std::vector<pb::Node> changed;
  w.vms_and_nodes.inventory().nodes.for_each([&](const node_usage& n) {
    pb::Node next = *n.info;
    find_missing_networks(w.tables, next);
    if (!std::ranges::equal(next.missing_networks(), n.info->missing_networks()))
      changed.push_back(std::move(next));
  });
  for (auto& node : changed) w.vms_and_nodes.put_node(std::move(node));
}

std::vector<std::string> full_networks(const machine::tables& t) {
  std::vector<std::string> out;
  all_networks(t).items().for_each([&](const network_table::item& i) {
    if (is_lan(*i.message) && i.message->ranges().empty()) return;
    if (const auto shown = network_with_usage(t.vms_and_nodes, *i.message);
        shown.addresses_used() != 0 && shown.addresses_free() == 0)
      out.push_back(shown.name());
  });
  return out;
}

std::optional<pb::Network> network_of(const machine::tables& t, std::string_view name) {
  if (name.empty()) name = default_network;
  if (const auto* known = networks(t).find(name)) return *known;
  return name == default_network ? std::optional(initial_default_network()) : std::nullopt;
}

std::optional<pb::Network> network_or_bridge(const machine::tables& t, std::string_view name) {
  auto direct = parse_bridge_network(name);
  return direct ? direct : network_of(t, name);
}

std::optional<pb::Network> network_with(const machine::tables& t, const ip_address& address) {
  std::optional<pb::Network> out;
  all_networks(t).items().for_each([&](const network_table::item& i) {
    const auto subnet = parse_prefix(subnet_of(*i.message, address.is_6));
    if (subnet && subnet->has(address)) out = *i.message;
  });
  return out;
}

std::string network_label(std::string_view name) { return "network " + quote(name); }

void refuse_unknown_network(std::string_view name, pb::Answer& answer) {
  refuse(answer, errc::not_found, "there is no " + network_label(name), "see `network list`",
         {.names = {std::string{name}}});
}

std::optional<address_plan> address_plan::of(const pb::Network& network) {
  const auto subnet = parse_subnet(network.subnet());
  if (!subnet || is_lan(network)) return std::nullopt;
  address_plan out;
  out.subnet_ = *subnet;
  std::vector<ipv4_range> kept{{subnet->first, out.gateway()}, {subnet->last, subnet->last}};
  if (network.name() == default_network) {
    const auto many = static_cast<ipv4>(subnet->size() / 16);
    out.nodes_ = {subnet->last - many + 1, subnet->last};
    kept.push_back(*out.nodes_);
  }
  for (const auto& text : network.reserved())
    if (const auto range = parse_range(text)) kept.push_back(*range);
  std::ranges::sort(kept, {}, &ipv4_range::first);
  for (const auto& range : kept) {
    if (!out.excluded_.empty() && range.first <= out.excluded_.back().last)
      out.excluded_.back().last = std::max(out.excluded_.back().last, range.last);
    else
      out.excluded_.push_back(range);
  }
  return out;
}

bool address_plan::is_for_vms(ipv4 address) const noexcept {
  return subnet_.has(address) && address > gateway() && address != subnet_.last &&
         !(nodes_ && nodes_->has(address));
}

std::optional<ipv4> address_plan::next_free(const address_book::taken& taken, ipv4 from) const {
  ipv4 at = subnet_.has(from) ? from : subnet_.first;
  const ipv4 begin = at;
  for (bool around = false; !around || at < begin;) {
    const auto kept =
        std::ranges::find_if(excluded_, [&](const ipv4_range& range) { return range.has(at); });
    if (kept == excluded_.end() && !taken.contains(at)) return at;
    const ipv4 last = kept == excluded_.end() ? at : kept->last;
    if (last == subnet_.last && around) return std::nullopt;
    around = around || last == subnet_.last;
    at = last == subnet_.last ? subnet_.first : last + 1;
  }
  return std::nullopt;
}

std::uint64_t address_plan::free(const address_book::taken& taken) const {
  std::uint64_t out = subnet_.size() - taken.size();
  for (const auto& range : excluded_) {
    out -= range.size();
    out += static_cast<std::uint64_t>(
        std::distance(taken.lower_bound(range.first), taken.upper_bound(range.last)));
  }
  return out;
}

std::map<node_id, ipv4> node_addresses(const inventory& in, const address_plan& plan) {
  std::map<node_id, ipv4> out;
  if (!plan.nodes()) return out;
  const auto& range = *plan.nodes();
  // Numbers 1 to 254 map to the last addresses of the range; higher numbers continue downwards.
  const auto place = [&](std::uint64_t n) {
    return range.last - static_cast<ipv4>(n < 255 ? 255 - n : n);
  };
  const auto places = range.size() - 1;
  std::set<ipv4> taken;
  in.nodes.for_each([&](const node_usage& n) {
    if (taken.size() >= places) return;
    auto number = (n.id.value() - 1) % places;
    while (!taken.insert(place(number + 1)).second) number = (number + 1) % places;
    out.emplace(n.id, place(number + 1));
  });
  return out;
}

void assign_ipv6_range(const command_context& w, cluster_id cluster) {
  auto usual = *network_of(w.tables, default_network);
  usual.set_subnet6(unique_local_range(cluster.value() >> generation_bits));
  std::get<network_table>(w.tables.all).put(std::move(usual));
}

std::string mac_of(ipv4 address) {
  std::string out{"\x02\xbb"};
  for (unsigned shift = 32; shift != 0; shift -= 8)
    out.push_back(static_cast<char>(address >> (shift - 8)));
  return out;
}

const rule_set& network_rules() {
  using c = pb::Command;
  using q = pb::Query;
  static const rule_set all{
      .commands = {{c::kNetworkCreateFieldNumber, 1, proposer::client, size_check::asked,
                    replica_effect::none, data_flow::none, needs::admin_of_all,
                    run<&c::network_create, create_network>},
                   {c::kNetworkSetFieldNumber, 1, proposer::client, size_check::asked,
                    replica_effect::none, data_flow::none, needs::admin_of_all,
                    run<&c::network_set, set_network>},
                   {c::kNetworkDeleteFieldNumber, 1, proposer::client, size_check::not_needed,
                    replica_effect::none, data_flow::none, needs::admin_of_all,
                    run<&c::network_delete, delete_network>}},
      .queries = {{.field = q::kNetworkShowFieldNumber,
                   .needs = needs::any_role,
                   .answer = reply_filtered<&q::network_show, show_network>},
                  {.field = q::kNetworkListFieldNumber, .needs = needs::any_role, .list = list}}};
  return all;
}

}  // namespace blixard::state

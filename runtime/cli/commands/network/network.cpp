// The `network` commands, which manage the networks of VMs.
#include <algorithm>

#include "messages/domain/networks.hpp"
#include "runtime/base/text/ipv4.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/cli/commands/access/access.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/format_helpers.hpp"

namespace blixard::cli {
namespace {

using namespace build;

constexpr std::array new_network_arg{arg_spec{.name = "NAME", .kind = completes::name}};
constexpr std::array network_arg{
    arg_spec{.name = "NAME", .kind = completes::listed, .choices = "network"}};
constexpr flag_spec subnet{
    .name = "--subnet", .value = "RANGE", .help = "address range, such as 10.88.0.0/24"};
constexpr flag_spec dns{.name = "--dns",
                        .value = "ADDRESS",
                        .help = "DNS server, or none to reset",
                        .repeated = true,
                        .by_default = "the host's servers"};
constexpr flag_spec nat{.name = "--nat",
                        .value = "on|off",
                        .help = "let VMs reach outside networks through NAT",
                        .kind = completes::choice,
                        .choices = "on|off",
                        .by_default = "on"};
constexpr flag_spec reserved{
    .name = "--reserve",
    .value = "RANGE",
    .help = "address (A) or range (A-B or A/BITS) that VMs get only with --ip, or none",
    .repeated = true};
constexpr flag_spec network_tenant_flag{
    .name = "--tenant",
    .value = "T",
    .help = "tenant that may use the network, '*' for all, or none; replaces the current list",
    .kind = completes::name,
    .repeated = true};
constexpr flag_spec subnet6{
    .name = "--subnet6", .value = "RANGE", .help = "IPv6 subnet of a LAN, such as 2001:db8:1::/64"};
constexpr flag_spec gateway{
    .name = "--gateway", .value = "ADDRESS", .help = "default gateway of a LAN, or none"};
constexpr flag_spec gateway6{
    .name = "--gateway6", .value = "ADDRESS", .help = "IPv6 default gateway of a LAN, or none"};
constexpr flag_spec vm_range{
    .name = "--range",
    .value = "RANGE",
    .help = "addresses (A-B or A/BITS) of a LAN that the cluster assigns to VMs, or none",
    .repeated = true};
constexpr flag_spec floating_range{
    .name = "--floating",
    .value = "RANGE",
    .help = "addresses (A-B or A/BITS) of a LAN that the cluster assigns to services, or none",
    .repeated = true};
constexpr flag_spec firewall{.name = "--firewall",
                             .value = "on|off",
                             .help = "apply rules and policies to the VMs on a LAN",
                             .kind = completes::choice,
                             .choices = "on|off",
                             .by_default = "off"};
constexpr flag_spec inbound_policy{.name = "--inbound",
                                   .value = "POLICY",
                                   .help =
                                       "connections to VMs that no rule matches; tenant allows "
                                       "those from the tenant's VMs on this network",
                                   .kind = completes::choice,
                                   .choices = "allow|tenant|deny",
                                   .by_default = "tenant"};
constexpr flag_spec outbound_policy{.name = "--outbound",
                                    .value = "POLICY",
                                    .help = "connections from VMs that no rule matches",
                                    .kind = completes::choice,
                                    .choices = "allow|tenant|deny",
                                    .by_default = "allow"};
constexpr std::array new_network_flags{
    subnet,
    dns,
    nat,
    reserved,
    network_tenant_flag,
    flag_spec{.name = "--bridge",
              .value = "LINK",
              .help = "connect VMs to your LAN through this bridge on every host"},
    flag_spec{.name = "--vlan",
              .value = "N",
              .help = "VLAN ID on the bridge: 1 to 4094",
              .kind = completes::number},
    subnet6,
    gateway,
    gateway6,
    vm_range,
    floating_range,
    firewall,
    inbound_policy,
    outbound_policy};
constexpr std::array network_set_flags{subnet,
                                       without_default(dns),
                                       without_default(nat),
                                       reserved,
                                       network_tenant_flag,
                                       subnet6,
                                       gateway,
                                       gateway6,
                                       vm_range,
                                       floating_range,
                                       without_default(firewall),
                                       without_default(inbound_policy),
                                       without_default(outbound_policy)};

struct network_field {
  const char* flag;
  int number;
};
constexpr auto network_fields = std::to_array<network_field>({
    {"--subnet", pb::Network::kSubnetFieldNumber},
    {"--dns", pb::Network::kDnsFieldNumber},
    {"--nat", pb::Network::kNatFieldNumber},
    {"--reserve", pb::Network::kReservedFieldNumber},
    {"--tenant", pb::Network::kTenantsFieldNumber},
    {"--subnet6", pb::Network::kSubnet6FieldNumber},
    {"--gateway", pb::Network::kGatewayFieldNumber},
    {"--gateway6", pb::Network::kGateway6FieldNumber},
    {"--range", pb::Network::kRangesFieldNumber},
    {"--floating", pb::Network::kFloatingFieldNumber},
    {"--firewall", pb::Network::kFirewallFieldNumber},
    {"--inbound", pb::Network::kInboundFieldNumber},
    {"--outbound", pb::Network::kOutboundFieldNumber},
});
constexpr std::array network_list_flags{limit, after, stale};

checked check_network_name(const invocation& i) {
  for (const auto& one : i.values("--tenant"))
    if (auto ok = check_name_or_star("--tenant: ", one); !ok) return ok;
  if (is_dns_label(i.arg(0))) return {};
  return refuse(build::quoted(i.arg(0)) + " is not a valid name", label_hint(i.arg(0)));
}

/// Copies a flag's values into a list. The value "none" adds nothing, so on its own it clears the
/// list.
template <class List>
void fill(const invocation& i, std::string_view flag, List& to) {
  for (const auto& value : i.values(flag))
    if (value != "none") *to.Add() = value;
}

pb::TrafficPolicy policy_flag(const invocation& i, std::string_view flag) {
  for (const auto policy : {pb::TRAFFIC_ALLOW, pb::TRAFFIC_TENANT, pb::TRAFFIC_DENY})
    if (i.value(flag) == policy_name(policy)) return policy;
  return pb::TRAFFIC_DEFAULT;
}

void fill(const invocation& i, pb::Network& n) {
  const auto text_or_none = [&](std::string_view flag) {
    return i.value(flag) == "none" ? "" : i.value(flag).value_or("");
  };
  n.set_name(i.args[0]);
  n.set_subnet(text_or_none("--subnet"));
  n.set_subnet6(text_or_none("--subnet6"));
  n.set_gateway(text_or_none("--gateway"));
  n.set_gateway6(text_or_none("--gateway6"));
  fill(i, "--range", *n.mutable_ranges());
  fill(i, "--floating", *n.mutable_floating());
  n.set_firewall(i.value("--firewall") == "on");
  n.set_inbound(policy_flag(i, "--inbound"));
  n.set_outbound(policy_flag(i, "--outbound"));
  n.set_bridge(i.value("--bridge").value_or(""));
  fill(i, "--dns", *n.mutable_dns());
  fill(i, "--reserve", *n.mutable_reserved());
  for (auto& text : *n.mutable_reserved())
    if (const auto range = parse_subnet(text))
      text = to_text(range->first) + (range->size() == 1 ? "" : "-" + to_text(range->last));
  fill(i, "--tenant", *n.mutable_tenants());
  if (const auto on = i.value("--nat")) n.set_nat(*on == "on");
}

result create_network(const invocation& i, const request_context& c) {
  if (auto ok = check_network_name(i); !ok) return tl::unexpected(ok.error());
  if (!i.has("--subnet") && !i.has("--bridge"))
    return refuse("a network needs either --subnet or --bridge", "such as --subnet 10.88.0.0/24");
  if (i.has("--vlan") && !i.has("--bridge"))
    return refuse_flag("--vlan", "works only on a bridge", "give --bridge as well");
  pb::Command command;
  fill(i, *command.mutable_network_create());
  // The state machine splits "BRIDGE/VLAN" again (runtime/state/rules/network/networks.cpp).
  if (const auto vlan = i.value("--vlan"))
    *command.mutable_network_create()->mutable_bridge() += "/" + std::string{*vlan};
  return propose(frame_kind::command, command, c);
}

result set_network(const invocation& i, const request_context& c) {
  if (auto ok = check_network_name(i); !ok) return tl::unexpected(ok.error());
  pb::Command command;
  auto& change = *command.mutable_network_set();
  fill(i, *change.mutable_network());
  for (const auto& field : network_fields)
    if (i.has(field.flag)) change.add_fields(static_cast<std::uint32_t>(field.number));
  if (change.fields().empty()) return refuse("no setting given", "such as --dns 9.9.9.9");
  return propose(frame_kind::command, command, c);
}

result delete_network(const invocation& i, const request_context& c) {
  if (auto ok = check_network_name(i); !ok) return tl::unexpected(ok.error());
  pb::Command command;
  command.set_network_delete(i.args[0]);
  return propose(frame_kind::command, command, c);
}

result show_network(const invocation& i, const request_context& c) {
  if (auto ok = check_network_name(i); !ok) return tl::unexpected(ok.error());
  pb::Query query;
  query.set_network_show(i.args[0]);
  return read_request(query, i, c);
}

result list_networks(const invocation& i, const request_context& c) {
  const auto most = limit_flag(i);
  if (!most) return tl::unexpected(most.error());
  pb::Query query;
  query.mutable_network_list()->set_limit(*most);
  query.mutable_network_list()->set_after(i.value("--after").value_or(""));
  return read_request(query, i, c);
}

// ---------------------------------------------------------------- answers

template <class List>
std::string joined(const List& all) {
  std::string out;
  for (const auto& one : all) out += (out.empty() ? "" : ", ") + one;
  return out;
}

std::string bridge_text(const pb::Network& n) {
  return "bridge " + n.bridge() + (n.vlan() == 0 ? "" : ", VLAN " + std::to_string(n.vlan()));
}

/// Returns the settings that the table has no columns for, or an empty string if they are the usual
/// ones.
std::string settings_line(const pb::Network& n) {
  std::string out;
  const auto add = [&](const char* name, const std::string& value) {
    if (!value.empty()) out += (out.empty() ? "" : "; ") + (name + (" " + value));
  };
  const auto both = [](const std::string& a, const std::string& b) {
    return a + (a.empty() || b.empty() ? "" : ", ") + b;
  };
  if (is_lan(n)) {
    add("subnet", both(n.subnet(), n.subnet6()));
    add("gateway", both(n.gateway(), n.gateway6()));
    add("range", joined(n.ranges()));
    add("floating", joined(n.floating()));
    add("firewall", n.firewall() ? "on" : "off, so rules do not apply");
  }
  if (n.firewall() ||
      (!is_lan(n) && (n.inbound() != pb::TRAFFIC_DEFAULT || n.outbound() != pb::TRAFFIC_DEFAULT))) {
    add("inbound", policy_name(policy_of(n, false)));
    add("outbound", policy_name(policy_of(n, true)));
  }
  return out.empty() ? out : n.name() + ": " + printable(out) + "\n";
}

std::string networks_text(const pb::NetworkItems& networks) {
  const bool has_tenants =
      std::ranges::any_of(networks.items(), [](const auto& n) { return !n.tenants().empty(); });
  std::vector<std::string> titles{"NETWORK", "SUBNET", ">IN USE", ">FREE", "OUTSIDE", "DNS"};
  if (has_tenants) titles.emplace_back("TENANTS");
  text_table table(std::move(titles));
  std::string settings;
  for (const auto& n : networks.items()) {
    std::vector<std::string> cells{
        n.name(),
        dash_if(n.subnet().empty(), n.subnet()),
        std::to_string(n.addresses_used()),
        dash_if(is_lan(n) && n.ranges().empty(), std::to_string(n.addresses_free())),
        is_lan(n)    ? bridge_text(n)
        : has_nat(n) ? "by NAT"
                     : "no",
        dash_if(n.dns().empty(), joined(n.dns()))};
    const auto* unnamed = n.name() == "default" ? "*" : "-";
    if (has_tenants) cells.push_back(n.tenants().empty() ? unnamed : joined(n.tenants()));
    table.add(std::move(cells));
    settings += settings_line(n);
  }
  return table.str() + settings + truncation_note(networks.truncated(), networks.next());
}

json network_json(const pb::Network& n) {
  const auto list = [](const auto& texts) { return json(std::vector(texts.begin(), texts.end())); };
  return with_meta({{"name", n.name()},
                    {"subnet", n.subnet()},
                    {"bridge", n.bridge()},
                    {"vlan", n.vlan()},
                    {"nat", has_nat(n)},
                    {"dns", list(n.dns())},
                    {"reserved", list(n.reserved())},
                    {"used", n.addresses_used()},
                    {"free", n.addresses_free()},
                    {"created_ms", n.created_ms()},
                    {"tenants", list(n.tenants())},
                    {"subnet6", n.subnet6()},
                    {"gateway", n.gateway()},
                    {"gateway6", n.gateway6()},
                    {"ranges", list(n.ranges())},
                    {"floating", list(n.floating())},
                    {"firewall", has_firewall(n)},
                    {"inbound", policy_name(policy_of(n, false))},
                    {"outbound", policy_name(policy_of(n, true))}},
                   n.meta());
}

}  // namespace

const resource& network_resource() {
  static const resource all{
      .commands = {{"network", "create", new_network_arg, new_network_flags,
                    "create a network for VMs", "network create shop --subnet 10.88.0.0/24",
                    contract::log_entry(harmless, "Network"), action::request, create_network},
                   {"network", "set", network_arg, network_set_flags, "change a network's settings",
                    "network set default --dns 9.9.9.9", contract::log_entry(harmless, "Network"),
                    action::request, set_network},
                   {"network", "show", network_arg, stale_flag,
                    "show a network and its number of free addresses", "network show default",
                    contract::read("Network"), action::request, show_network},
                   {"network", "list", no_args, network_list_flags, "list networks", "network list",
                    contract::read("NetworkList"), action::request, list_networks},
                   {"network", "delete", network_arg, no_flags,
                    "delete a network that no VM or rule uses", "network delete shop",
                    contract::log_entry(destroys("The network and its settings are deleted.")),
                    action::request, delete_network}},
      .views = {{pb::Answer::kNetworksFieldNumber,
                 [](const command_result& r, const invocation&, std::size_t) {
                   return networks_text(r.answer->networks());
                 },
                 [](const command_result& r, const invocation* inv) {
                   const auto& networks = r.answer->networks();
                   if ((inv == nullptr || inv->spec->verb != "list") && networks.items_size() == 1)
                     return network_json(networks.items(0));
                   return page_json("networks", networks.items(), network_json,
                                    networks.truncated(), networks.next());
                 }}}};
  return all;
}

}  // namespace blixard::cli

// The `rule` commands, which manage the firewall rules for VMs.
#include "messages/domain/levels.hpp"
#include "messages/domain/networks.hpp"
#include "runtime/base/text/ip_address.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/network/selectors.hpp"
#include "runtime/cli/commands/stacks/object_settings.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/format_helpers.hpp"
#include "runtime/cli/core/procedure.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {
namespace {

using namespace build;

constexpr std::array new_rule_arg{arg_spec{.name = "NAME", .kind = completes::name}};
constexpr std::array rule_arg{
    arg_spec{.name = "NAME", .kind = completes::listed, .choices = "rule"}};
constexpr std::array rule_flags{
    flag_spec{.name = "--to",
              .value = "K=V",
              .help = "destination: VMs with this label",
              .repeated = true,
              .by_default = "all VMs of the tenant"},
    flag_spec{.name = "--from",
              .value = "K=V",
              .help = "source: VMs with this label",
              .repeated = true,
              .by_default = "all VMs of the source tenant"},
    flag_spec{.name = "--from-tenant",
              .value = "T",
              .help = "tenant of the source VMs",
              .by_default = "same as --tenant"},
    flag_spec{
        .name = "--from-address",
        .value = "RANGE",
        .help =
            "source: an address or range instead of VMs, such as 192.168.0.0/16, fd00::/8 or any"},
    flag_spec{.name = "--outbound",
              .help = "filter what the tenant's VMs send, by default to any address; without this "
                      "flag, the rule filters what they receive"},
    flag_spec{.name = "--to-tenant",
              .value = "T",
              .help = "with --outbound: tenant of the destination VMs",
              .by_default = "same as --tenant"},
    flag_spec{.name = "--to-address",
              .value = "RANGE",
              .help = "with --outbound: destination address or range instead of VMs"},
    flag_spec{.name = "--host-access",
              .help = "with --outbound: also allow the hosts, their NFS servers and source ports "
                      "below 1024; requires the admin role in all tenants",
              .level = host_protection_level},
    flag_spec{.name = "--port",
              .value = "N",
              .help = "destination ports, such as 443, 8000-8100, 80,443 or 53/udp",
              .kind = completes::number,
              .repeated = true,
              .by_default = "all"},
    flag_spec{.name = "--protocol",
              .value = "P",
              .help = "protocol to match",
              .kind = completes::choice,
              .choices = "tcp|udp|icmp|any",
              .by_default = "any; tcp with --port"},
    flag_spec{.name = "--network",
              .value = "NET",
              .help = "apply the rule only on this network",
              .kind = completes::listed,
              .choices = "network",
              .by_default = "all"},
    flag_spec{
        .name = "--deny",
        .help = "deny the traffic, even if other rules allow it; existing connections stay open"},
    tenant};
constexpr std::array rule_delete_flags{which_tenant};
constexpr std::array rule_list_flags{of_tenant, limit, after, stale};

checked check_rule_name(const invocation& i) {
  if (is_dns_label(i.arg(0))) return {};
  return refuse(build::quoted(i.arg(0)) + " is not a valid name", label_hint(i.arg(0)));
}

/// Parses N or N-M, optionally followed by /tcp or /udp.
checked add_port_range(std::string_view text, pb::Rule& rule) {
  auto numbers = text;
  if (text.ends_with("/tcp") || text.ends_with("/udp")) {
    const std::string protocol{text.substr(text.size() - 3)};
    if (!rule.protocol().empty() && rule.protocol() != protocol)
      return refuse_flag("--port",
                         std::string{text} + " conflicts with protocol " + rule.protocol(),
                         "create one rule for each protocol");
    rule.set_protocol(protocol);
    numbers.remove_suffix(4);
  }
  const auto dash = numbers.find('-');
  const auto first = parse_unsigned(numbers.substr(0, dash), 65535);
  const auto last =
      dash == std::string_view::npos ? first : parse_unsigned(numbers.substr(dash + 1), 65535);
  if (!first || !last || *first == 0 || *last < *first)
    return refuse_value("--port", build::quoted(text) + " is not a valid port or port range",
                        "such as 443, 8000-8100 or 80,443");
  auto& range = *rule.add_ports();
  range.set_first(static_cast<std::uint32_t>(*first));
  range.set_last(static_cast<std::uint32_t>(*last));
  return {};
}

checked add_port_ranges(const invocation& i, pb::Rule& rule) {
  bool has_bare_port = false;
  for (const auto& list : i.values("--port"))
    for (const auto& text : comma_parts(list)) {
      if (auto ok = add_port_range(text, rule); !ok) return ok;
      has_bare_port = has_bare_port || text.find('/') == std::string::npos;
    }
  if (has_bare_port && rule.protocol() == "udp" && !i.has("--protocol"))
    return refuse_flag("--port", "mixes UDP ports with TCP ports",
                       "create one rule for each protocol");
  return {};
}

/// A single address becomes a range of one. The cluster rejects anything that is not a range.
checked set_peer_range(const invocation& i, const std::string& flag, pb::Rule& rule) {
  const auto text = i.value(flag).value_or("");
  rule.set_from_addresses(text);
  const auto slash = std::min(text.find('/'), text.size());
  const auto address = parse_ip(text.substr(0, slash));
  if (!address) return {};
  const auto bits = slash == text.size()
                        ? (address->is_6 ? 128U : 32U)
                        : parse_unsigned(text.substr(slash + 1), 128).value_or(129);
  const auto prefix = prefix_around(*address, static_cast<unsigned>(bits));
  if (prefix) rule.set_from_addresses(prefix_text(*prefix));
  if (!prefix || prefix->first == *address) return {};
  return refuse_value(flag, build::quoted(text) + " does not start its range",
                      "write " + to_text(*address) + " for that address, or " +
                          prefix_text(*prefix) + " for the range");
}

checked check_direction(const invocation& i) {
  const bool outbound = i.has("--outbound");
  for (const std::string kind : {"-tenant", "-address"}) {
    if (outbound && i.has("--from" + kind))
      return refuse("--from" + kind + " cannot be combined with --outbound",
                    "an outbound rule applies to the VMs of --tenant that --from selects");
    if (!outbound && i.has("--to" + kind))
      return refuse("--to" + kind + " needs --outbound",
                    "an inbound rule applies to the VMs of --tenant that --to selects");
  }
  if (i.has("--to-address") && (i.has("--to") || i.has("--to-tenant")))
    return refuse("the destination of a rule is either VMs or an address range, not both");
  return {};
}

/// pb::Rule's `to` fields hold the tenant's own VMs, which are the source of an outbound rule.
result create_rule(const invocation& i, const request_context& c) {
  if (auto ok = check_rule_name(i); !ok) return tl::unexpected(ok.error());
  pb::Command command;
  auto& rule = *command.mutable_rule_create();
  rule.set_outbound(i.has("--outbound"));
  const std::string own = rule.outbound() ? "--from" : "--to";
  const std::string peer = rule.outbound() ? "--to" : "--from";
  rule.set_name(i.args[0]);
  rule.set_to_tenant(tenant_of(i));
  rule.set_from_tenant(i.value(peer + "-tenant").value_or(""));
  rule.set_protocol(i.value("--protocol").value_or(""));
  rule.set_network(i.value("--network").value_or(""));
  rule.set_deny(i.has("--deny"));
  rule.set_host_access(i.has("--host-access"));
  const auto ok = check_direction(i)
                      .and_then([&] { return parse_selector(i, own, *rule.mutable_to()); })
                      .and_then([&] { return parse_selector(i, peer, *rule.mutable_from()); })
                      .and_then([&] { return add_port_ranges(i, rule); })
                      .and_then([&] { return set_peer_range(i, peer + "-address", rule); });
  if (!ok) return tl::unexpected(ok.error());
  if (rule.outbound() && !i.has("--to") && !i.has("--to-tenant") && !i.has("--to-address"))
    rule.set_from_addresses(std::string{any_address});
  return propose(frame_kind::command, command, c);
}

result delete_rule(const invocation& i, const request_context& c) {
  if (auto ok = check_rule_name(i); !ok) return tl::unexpected(ok.error());
  pb::Command command;
  command.set_rule_delete(i.args[0]);
  command.set_tenant(i.value("--tenant").value_or(""));
  return propose(frame_kind::command, command, c);
}

result list_rules(const invocation& i, const request_context& c) {
  const auto most = limit_flag(i);
  if (!most) return tl::unexpected(most.error());
  pb::Query query;
  query.mutable_rule_list()->set_limit(*most);
  query.mutable_rule_list()->set_after(i.value("--after").value_or(""));
  return read_request(query, i, c);
}

// ---------------------------------------------------------------- answers

/// Returns "team=shop tier=web", prefixed with the tenant unless that is the default tenant. A bare
/// "all" would seem to mean any source, so it always gets the prefix.
std::string selected_vms_text(const std::string& tenant_name, const selector& labels) {
  return (tenant_name == default_tenant && !labels.empty() ? "" : tenant_name + ": ") +
         (labels.empty() ? "all" : selector_text(labels));
}

std::string port_text(const pb::PortRange& p) {
  return std::to_string(p.first()) + (p.last() == p.first() ? "" : "-" + std::to_string(p.last()));
}

std::string rules_text(const pb::RuleItems& rules) {
  if (rules.items().empty())
    return "no rules: each network's inbound and outbound policy decides; see `help network set`\n";
  text_table table({"RULE", "ACTION", "FROM", "TO", "TRAFFIC", "NETWORK"});
  std::string warnings;
  for (const auto& r : rules.items()) {
    if (!r.warning().empty()) warnings += "warning: " + printable(warning_of(r)) + "\n";
    std::string what = r.protocol();
    for (const auto& p : r.ports()) what += " " + port_text(p);
    if (r.host_access()) what += ", host access";
    const auto own = selected_vms_text(r.to_tenant(), r.to());
    const auto peer = r.from_addresses().empty() ? selected_vms_text(r.from_tenant(), r.from())
                                                 : r.from_addresses();
    table.add({shown_name(r.to_tenant(), r.name()),
               std::string{r.deny() ? "deny" : "allow"} + (r.outbound() ? " out" : ""),
               r.outbound() ? own : peer, r.outbound() ? peer : own, what,
               dash_if(r.network().empty(), r.network())});
  }
  return table.str() + warnings + truncation_note(rules.truncated(), rules.next());
}

json rule_json(const pb::Rule& r) {
  json ports = json::array();
  for (const auto& p : r.ports()) ports.push_back({{"first", p.first()}, {"last", p.last()}});
  return with_meta({{"name", r.name()},
                    {"network", r.network()},
                    {"tenant", r.to_tenant()},
                    {"to", selector_json(r.outbound() ? r.from() : r.to())},
                    {"from_tenant", r.outbound() ? r.to_tenant() : r.from_tenant()},
                    {"from", selector_json(r.outbound() ? r.to() : r.from())},
                    {"from_addresses", r.outbound() ? "" : r.from_addresses()},
                    {"protocol", r.protocol()},
                    {"ports", std::move(ports)},
                    {"deny", r.deny()},
                    {"created_ms", r.created_ms()},
                    {"warning", r.warning()},
                    {"outbound", r.outbound()},
                    {"to_tenant", r.outbound() ? r.from_tenant() : r.to_tenant()},
                    {"to_addresses", r.outbound() ? r.from_addresses() : ""},
                    {"host_access", r.host_access()}},
                   r.meta());
}

}  // namespace

const resource& rule_resource() {
  static const resource all{
      .commands = {{"rule", "create", new_rule_arg, rule_flags,
                    "create a firewall rule that allows or denies traffic",
                    "rule create web-in --to team=shop --port 443",
                    contract::log_entry(harmless, "Rule"), action::request, create_rule},
                   {"rule", "list", no_args, rule_list_flags, "list firewall rules", "rule list",
                    contract::read("RuleList"), action::request, list_rules},
                   {"rule", "delete", rule_arg, rule_delete_flags, "delete a firewall rule",
                    "rule delete web-in",
                    contract::log_entry(destroys(
                        "The rule is deleted, so it no longer allows or denies any traffic.")),
                    action::request, delete_rule}},
      .views = {{pb::Answer::kRulesFieldNumber,
                 [](const command_result& r, const invocation&, std::size_t) {
                   return rules_text(r.answer->rules());
                 },
                 [](const command_result& r, const invocation* inv) {
                   const auto& rules = r.answer->rules();
                   if ((inv == nullptr || inv->spec->verb != "list") && rules.items_size() == 1)
                     return rule_json(rules.items(0));
                   return page_json("rules", rules.items(), rule_json, rules.truncated(),
                                    rules.next());
                 }}}};
  return all;
}

}  // namespace blixard::cli

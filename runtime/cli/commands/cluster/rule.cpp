// The `rule` commands, which manage the firewall rules for VMs.
#include "runtime/base/text/ipv4.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/format_helpers.hpp"

namespace blixard::cli {
namespace {

using namespace build;

constexpr std::array new_rule_arg{arg_spec{.name = "NAME", .kind = completes::name}};
constexpr std::array rule_arg{
    arg_spec{.name = "NAME", .kind = completes::listed, .choices = "rule"}};
constexpr std::array rule_flags{
    flag_spec{.name = "--to",
              .value = "K=V",
              .help = "destination: VMs with this label [all VMs of the tenant]",
              .repeated = true},
    flag_spec{.name = "--from",
              .value = "K=V",
              .help = "source: VMs with this label [all VMs of the source tenant]",
              .repeated = true},
    flag_spec{.name = "--from-tenant",
              .value = "T",
              .help = "tenant of the source VMs [same as --tenant]"},
    flag_spec{.name = "--from-address",
              .value = "RANGE",
              .help = "source: an IPv4 address or range instead of VMs, such as 192.168.0.0/16"},
    flag_spec{.name = "--port",
              .value = "N",
              .help = "destination ports, such as 443, 8000-8100, 80,443 or 53/udp [all]",
              .repeated = true},
    flag_spec{.name = "--protocol",
              .value = "P",
              .help = "protocol to match [any; tcp with --port]",
              .kind = completes::choice,
              .choices = "tcp|udp|icmp|any"},
    flag_spec{.name = "--network",
              .value = "NET",
              .help = "apply the rule only on this network [all]",
              .kind = completes::listed,
              .choices = "network"},
    flag_spec{
        .name = "--deny",
        .help = "deny the traffic, even if other rules allow it; existing connections stay open"},
    tenant};
constexpr std::array rule_list_flags{limit, after, stale};

checked check_rule_name(const invocation& i) {
  if (is_dns_label(i.arg(0))) return {};
  return refuse(build::quoted(i.arg(0)) + " is not a valid name", label_hint(i.arg(0)));
}

checked add_labels(const invocation& i, std::string_view flag,
                   google::protobuf::RepeatedPtrField<pb::LabelMatch>& to) {
  for (const auto& text : i.values(flag)) {
    const auto equals = text.find('=');
    if (equals == std::string::npos || equals == 0)
      return refuse(std::string(flag) + ": " + build::quoted(text) + " is not KEY=VALUE",
                    "such as tier=web");
    auto& label = *to.Add();
    label.set_key(text.substr(0, equals));
    label.set_value(text.substr(equals + 1));
  }
  return {};
}

/// Parses N or N-M, optionally followed by /tcp or /udp.
checked add_port_range(std::string_view text, pb::Rule& rule) {
  auto numbers = text;
  if (text.ends_with("/tcp") || text.ends_with("/udp")) {
    const std::string protocol{text.substr(text.size() - 3)};
    if (!rule.protocol().empty() && rule.protocol() != protocol)
      return refuse("--port " + std::string{text} + " conflicts with protocol " + rule.protocol(),
                    "create one rule for each protocol");
    rule.set_protocol(protocol);
    numbers.remove_suffix(4);
  }
  const auto dash = numbers.find('-');
  const auto first = parse_unsigned(numbers.substr(0, dash), 65535);
  const auto last =
      dash == std::string_view::npos ? first : parse_unsigned(numbers.substr(dash + 1), 65535);
  if (!first || !last || *first == 0 || *last < *first)
    return refuse("--port: " + build::quoted(text) + " is not a valid port or port range",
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
    return refuse("--port mixes UDP ports with TCP ports", "create one rule for each protocol");
  return {};
}

/// A single address becomes a range of one. The cluster rejects anything that is not a range.
checked set_source_range(const invocation& i, pb::Rule& rule) {
  const auto text = i.value("--from-address").value_or("");
  rule.set_from_addresses(parse_ipv4(text) ? text + "/32" : text);
  if (text.find(':') != std::string::npos)
    return refuse("--from-address: " + build::quoted(text) + " is not an IPv4 address or range",
                  "such as 192.168.1.5 or 192.168.0.0/16; IPv6 sources are not supported");
  const auto slash = std::min(text.find('/'), text.size());
  const auto address = parse_ipv4(text.substr(0, slash));
  const auto hosts = parse_subnet("0.0.0.0" + text.substr(slash));
  if (!address || !hosts || (*address & hosts->last) == 0) return {};
  return refuse("--from-address: " + build::quoted(text) + " does not start its range",
                "write " + to_text(*address) + " for that address, or " +
                    to_text(*address & ~hosts->last) + text.substr(slash) + " for the range");
}

result create_rule(const invocation& i, const request_context& c) {
  if (auto ok = check_rule_name(i); !ok) return tl::unexpected(ok.error());
  pb::Command command;
  auto& rule = *command.mutable_rule_create();
  rule.set_name(i.args[0]);
  rule.set_to_tenant(tenant_of(i));
  rule.set_from_tenant(i.value("--from-tenant").value_or(""));
  rule.set_protocol(i.value("--protocol").value_or(""));
  rule.set_network(i.value("--network").value_or(""));
  rule.set_deny(i.has("--deny"));
  const auto ok = add_labels(i, "--to", *rule.mutable_to())
                      .and_then([&] { return add_labels(i, "--from", *rule.mutable_from()); })
                      .and_then([&] { return add_port_ranges(i, rule); })
                      .and_then([&] { return set_source_range(i, rule); });
  if (!ok) return tl::unexpected(ok.error());
  return propose(frame_kind::command, command, c);
}

result delete_rule(const invocation& i, const request_context& c) {
  if (auto ok = check_rule_name(i); !ok) return tl::unexpected(ok.error());
  pb::Command command;
  command.set_rule_delete(i.args[0]);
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

/// Returns "team=shop tier=web", prefixed with the tenant unless that is the default tenant.
std::string selector_text(const std::string& tenant_name,
                          const google::protobuf::RepeatedPtrField<pb::LabelMatch>& labels) {
  std::string out = tenant_name == default_tenant ? "" : tenant_name + ": ";
  for (const auto& l : labels)
    out += (out.empty() || out.back() == ' ' ? "" : " ") + l.key() + "=" + l.value();
  return labels.empty() ? out + "all" : out;
}

std::string port_text(const pb::PortRange& p) {
  return std::to_string(p.first()) + (p.last() == p.first() ? "" : "-" + std::to_string(p.last()));
}

std::string rules_text(const pb::RuleItems& rules) {
  if (rules.items().empty())
    return "no rules: only VMs of the same tenant and network can reach each other\n";
  text_table table({"RULE", "ACTION", "FROM", "TO", "TRAFFIC", "NETWORK"});
  std::string warnings;
  for (const auto& r : rules.items()) {
    if (!r.warning().empty())
      warnings += "warning: rule " + r.name() + " has no effect: " + printable(r.warning()) + "\n";
    std::string what = r.protocol();
    for (const auto& p : r.ports()) what += " " + port_text(p);
    table.add(
        {r.name(), r.deny() ? "deny" : "allow",
         r.from_addresses().empty() ? selector_text(r.from_tenant(), r.from()) : r.from_addresses(),
         selector_text(r.to_tenant(), r.to()), what, dash_if(r.network().empty(), r.network())});
  }
  return table.str() + warnings + truncation_note(rules.truncated(), rules.next());
}

json labels_of(const google::protobuf::RepeatedPtrField<pb::LabelMatch>& labels) {
  json out = json::object();
  for (const auto& l : labels) out[l.key()] = l.value();
  return out;
}

json rule_json(const pb::Rule& r) {
  json ports = json::array();
  for (const auto& p : r.ports()) ports.push_back({{"first", p.first()}, {"last", p.last()}});
  return {{"name", r.name()},
          {"network", r.network()},
          {"tenant", r.to_tenant()},
          {"to", labels_of(r.to())},
          {"from_tenant", r.from_tenant()},
          {"from", labels_of(r.from())},
          {"from_addresses", r.from_addresses()},
          {"protocol", r.protocol()},
          {"ports", std::move(ports)},
          {"deny", r.deny()},
          {"created_ms", r.created_ms()},
          {"warning", r.warning()}};
}

}  // namespace

const resource& rule_resource() {
  static const resource all{
      .commands = {{"rule", "create", new_rule_arg, rule_flags,
                    "create a firewall rule that allows or denies traffic",
                    "rule create web-in --to team=shop --port 443", action::request, create_rule},
                   {"rule", "list", no_args, rule_list_flags, "list firewall rules", "rule list",
                    action::request, list_rules},
                   {"rule", "delete", rule_arg, no_flags, "delete a firewall rule",
                    "rule delete web-in", action::request, delete_rule}},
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

// Firewall rules: their commands and list, and the explanation of why one VM can or cannot reach
// another. See firewall_rules.hpp.
#include "runtime/state/rules/cluster/firewall_rules.hpp"

#include <algorithm>
#include <array>

#include "runtime/base/text/ipv4.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/network_status.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/rules/cluster/command_events.hpp"
#include "runtime/state/rules/cluster/networks.hpp"
#include "runtime/state/rules/vm/spec.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

constexpr std::size_t rules_max = 1000;
constexpr int rule_list_items_max = 16;  // limit for each list of labels or port ranges
// Values of pb::Rule.protocol.
constexpr std::string_view any = "any";
constexpr std::string_view tcp = "tcp";
constexpr std::string_view udp = "udp";
constexpr std::array protocols{any, tcp, udp, std::string_view{"icmp"}};

const rule_table& rules_in(const machine::tables& t) { return std::get<rule_table>(t.all); }

std::string rule_label(std::string_view name) { return "rule " + quote(name); }

bool has_labels(const google::protobuf::RepeatedPtrField<pb::LabelMatch>& wanted,
                const pb::Vm& vm) {
  return std::ranges::all_of(wanted, [&](const pb::LabelMatch& w) {
    return std::ranges::any_of(vm.spec().labels(), [&](const pb::Label& l) {
      return l.key() == w.key() && l.value() == w.value();
    });
  });
}

bool is_valid_rule(const command_context& w, const pb::Rule& r, pb::Answer& answer) {
  const auto reject = [&](std::string message, std::string hint = {}) {
    refuse(answer, errc::invalid_argument, std::move(message), std::move(hint));
    return false;
  };
  for (const auto* name : {&r.name(), &r.to_tenant(), &r.from_tenant()})
    if (!is_dns_label(*name)) return reject(quote(*name) + name_rule);
  auto network = parse_bridge_network(r.network());
  if (!network) network = network_of(w.tables, r.network());
  if (!network || !visible_network(w.tables.caller_permissions, *network))
    return reject("there is no network " + quote(r.network()), "see `network list`");
  if (!network->bridge().empty())
    return reject("network " + quote(r.network()) +
                      w.worded(" is a bridge to your LAN, where rules do not apply",
                               " is a LAN of yours, on which no rules hold"),
                  w.worded("rules apply to networks whose addresses the cluster assigns",
                           "they are for networks with addresses of the cluster's"));
  if (r.to_size() > rule_list_items_max || r.from_size() > rule_list_items_max ||
      r.ports_size() > rule_list_items_max)
    return reject("a rule has at most " + std::to_string(rule_list_items_max) +
                  " labels, and as many ports");
  if (!r.from_addresses().empty() && !parse_subnet(r.from_addresses()))
    return reject(quote(r.from_addresses()) +
                      w.worded(" is not an address range", " is no range of addresses"),
                  "such as 192.168.0.0/16");
  if (!r.from_addresses().empty() && !r.from().empty())
    return reject(w.worded("the source of a rule is either VMs or an address range, not both",
                           "a rule is about VMs or about addresses, not both"));
  if (std::ranges::find(protocols, r.protocol()) == protocols.end())
    return reject("protocol " + quote(r.protocol()) +
                  w.worded(" must be tcp, udp, icmp or any", " is none of tcp, udp, icmp and any"));
  if (!r.ports().empty() && r.protocol() != tcp && r.protocol() != udp)
    return reject("only tcp and udp have ports");
  for (const auto& p : r.ports())
    if (p.first() == 0 || p.last() > 65535 || p.last() < p.first())
      return reject(w.worded("ports are 1 to 65535, and a range begins with the lower one",
                             "ports are 1 to 65535, and go up"));
  return true;
}

/// Checks for parts of the rule that can never have an effect.
bool can_take_effect(const pb::Rule& r, pb::Answer& answer) {
  const auto reject = [&](std::string message, std::string hint) {
    refuse(answer, errc::invalid_argument, std::move(message), std::move(hint));
    return false;
  };
  if (!r.from_addresses().empty() && r.from_tenant() != r.to_tenant())
    return reject("the source of a rule is either a tenant's VMs or an address range, not both",
                  "omit --from-tenant or --from-address");
  for (const auto* labels : {&r.to(), &r.from()})
    for (const auto& l : *labels)
      if (std::ranges::find(*labels, l.key(), &pb::LabelMatch::key)->value() != l.value())
        return reject("a VM must have all of a rule's labels, but label " + quote(l.key()) +
                          " can have only one value",
                      "create one rule for each value");
  return true;
}

/// Returns true if all traffic that `inner` matches is also matched by `outer`.
bool covers(const pb::Rule& outer, const pb::Rule& inner) {
  const auto has_all = [](const auto& have, const auto& wanted) {
    return std::ranges::all_of(wanted, [&](const pb::LabelMatch& w) {
      return std::ranges::any_of(
          have, [&](const auto& l) { return l.key() == w.key() && l.value() == w.value(); });
    });
  };
  const auto has_ports = [&](const pb::PortRange& p) {
    return std::ranges::any_of(outer.ports(), [&](const pb::PortRange& o) {
      return o.first() <= p.first() && p.last() <= o.last();
    });
  };
  if (outer.to_tenant() != inner.to_tenant() || !has_all(inner.to(), outer.to()) ||
      (!outer.network().empty() && outer.network() != inner.network()) ||
      (outer.protocol() != any && outer.protocol() != inner.protocol()) ||
      (!outer.ports().empty() &&
       (inner.ports().empty() || !std::ranges::all_of(inner.ports(), has_ports))))
    return false;
  const auto outer_range = parse_subnet(outer.from_addresses());
  const auto inner_range = parse_subnet(inner.from_addresses());
  if (!outer_range)
    return !inner_range && outer.from_tenant() == inner.from_tenant() &&
           has_all(inner.from(), outer.from());
  return prefix_of(*outer_range) == 0 || (inner_range && outer_range->has(inner_range->first) &&
                                          outer_range->has(inner_range->last));
}

/// Returns why the rule has no effect, whichever VMs exist, or an empty string.
std::string warning_for(const pb::Rule& r, const rule_table& rules, const network_table& networks) {
  if (!r.network().empty() && r.network() != default_network &&
      networks.find(r.network()) == nullptr)
    return "network " + quote(r.network()) + " was deleted";
  if (r.deny()) return {};
  if (!r.network().empty() && r.from_addresses().empty() && r.from_tenant() == r.to_tenant())
    return "VMs of one tenant on one network reach each other without a rule";
  std::string out;
  rules.items().for_each([&](const rule_table::item& i) {
    if (out.empty() && i.message->deny() && covers(*i.message, r))
      out = rule_label(i.message->name()) + " denies all of this traffic";
  });
  return out;
}

/// Returns false if no VM of the tenant passes the test. Of many VMs, it assumes that one does.
template <class Test>
bool has_matching_vm(const fleet& all, const std::string& tenant, const Test& matches) {
  constexpr int checked_max = 1000;
  int checked = 0;
  bool found = false;
  all.names().for_each_from(vm_name{tenant, {}}, [&](const vm_ptr& vm) {
    if (vm->spec().tenant() != tenant) return false;
    found = ++checked > checked_max ||
            std::ranges::any_of(vm->nics(), [&](const pb::Nic& nic) { return matches(*vm, nic); });
    return !found;
  });
  return found;
}

std::unique_ptr<listing> list_rules(const machine::tables& t, const pb::Query& query,
                                    const list_options& options) {
  return std::make_unique<named_listing<rule_table, pb::RuleItems>>(
      pb::Answer::kRulesFieldNumber, rules_in(t), query.rule_list().limit(),
      query.rule_list().after(),
      [caller = options.caller_permissions, rules = rules_in(t),
       networks = std::get<network_table>(t.all)](const auto& i) {
        if (!caller.sees(i.message->to_tenant())) return std::string{};
        pb::Rule shown = *i.message;
        shown.set_warning(warning_for(shown, rules, networks));
        return shown.SerializeAsString();
      });
}

void create_rule(const command_context& w, const pb::Rule& wanted, pb::Answer& answer) {
  pb::Rule rule = wanted;
  rule.set_to_tenant(std::string{tenant_or_default(wanted.to_tenant())});
  if (rule.from_tenant().empty()) rule.set_from_tenant(rule.to_tenant());
  if (rule.protocol().empty()) rule.set_protocol(std::string{rule.ports().empty() ? any : tcp});
  if (!is_valid_rule(w, rule, answer)) return;
  if (w.level() >= network_checks_level && !can_take_effect(rule, answer)) return;
  auto& table = std::get<rule_table>(w.tables.all);
  if (table.find(rule.name()) != nullptr)
    return refuse(answer, errc::already_exists, rule_label(rule.name()) + " exists",
                  "delete it first, or choose another name");
  if (table.items().size() >= rules_max)
    return refuse(answer, errc::quota_exceeded,
                  "the cluster has " + std::to_string(rules_max) + " rules, its limit");
  if (!w.tables.has_capacity(rule.ByteSizeLong(), answer)) return;
  rule.set_created_ms(w.time_ms);
  *answer.mutable_rules()->add_items() = rule;
  table.put(std::move(rule));
}

void remove_rule(const command_context& w, const std::string& name, pb::Answer& answer) {
  const auto* rule = rules_in(w.tables).find(name);
  if (rule == nullptr || !w.tables.caller_permissions.sees(rule->to_tenant()))
    return refuse(answer, errc::not_found, "there is no " + rule_label(name), "see `rule list`");
  emit_deletion_event(w);
  std::get<rule_table>(w.tables.all).erase(name);
  answer.mutable_done();
}

// ---------------------------------------------------------------- vm explain --reach

class reach_explainer {
 public:
  reach_explainer(const machine::tables& t, const pb::VmReach& q, pb::Answer& out)
      : t_(t), q_(q), lines_(*out.mutable_lines()) {}

  void explain(const pb::Vm& from, const pb::Vm& to) {
    const auto protocol = q_.protocol().empty() ? std::string{tcp} : q_.protocol();
    const auto& name = to.spec().name();
    for (const auto* vm : {&from, &to})
      if (!is_up(*vm)) return;
    if (!are_connected(from, to)) return;
    const auto ends = pick_nics(from, to);
    const auto* source_nic = ends.first;
    const auto* target_nic = ends.second;
    if (target_nic == nullptr)
      return add_line(
          "they share no network of the cluster: a VM on a bridge is part of that LAN, where rules "
          "do not apply, so the LAN decides whether they reach each other");
    const auto destination =
        name + " (" + target_nic->address() + ")" +
        (q_.port() == 0 ? "" : ", " + protocol + " port " + std::to_string(q_.port()));
    const pb::Rule* allowing = nullptr;
    const pb::Rule* denying = nullptr;
    rules_in(t_).items().for_each([&](const rule_table::item& i) {
      const auto& rule = *i.message;
      if (!is_target(rule, to, *target_nic) || !matches_service(rule, protocol, q_.port())) return;
      const auto range = parse_subnet(rule.from_addresses());
      const auto address = parse_ipv4(source_nic->address());
      if (range && address ? !range->has(*address) : !is_source(rule, from, *source_nic)) return;
      auto& which = rule.deny() ? denying : allowing;
      if (which == nullptr) which = &rule;
    });
    if (denying != nullptr)
      return add_line(rule_label(denying->name()) + " denies traffic to " + destination);
    const bool same_tenant = from.spec().tenant() == to.spec().tenant();
    if (allowing != nullptr)
      add_line(rule_label(allowing->name()) + " allows traffic to " + destination);
    else if (same_tenant && source_nic->network() == target_nic->network())
      add_line("traffic to " + destination +
               " is allowed: VMs of one tenant on one network reach each other");
    else
      return add_line(
          "no rule allows traffic to " + destination +
          (same_tenant ? ": it is on another network" : ": it belongs to another tenant") +
          "; see `help rule create`");
    add_node_problems(from.node());
    if (from.node() != to.node()) add_node_problems(to.node());
    if (protocol == tcp && q_.port() != 0)
      lines_.set_listener(target_nic->address());
    else
      add_line(
          "if the guest does not answer, it is not listening on that address, or its own firewall "
          "blocks the traffic");
  }

 private:
  void add_line(const std::string& line) { lines_.add_lines(line); }

  bool is_up(const pb::Vm& vm) {
    const auto node = t_.vms_and_nodes.node(node_id{vm.node()});
    const auto name = "VM " + quote(vm.spec().name());
    if (vm.phase() != pb::PHASE_RUNNING)
      add_line(name + " is " + std::string{phase_name(vm.phase())});
    else if (!node || reach_of(*node).who == pb::Node::REACH_NONE)
      add_line(name + " is on node " + std::to_string(vm.node()) +
               ", whose VMs do not reach each other: see `node show " + std::to_string(vm.node()) +
               "`");
    else
      return true;
    return false;
  }

  void add_node_problems(std::uint64_t node) {
    const auto problems = problems_of(*t_.vms_and_nodes.node(node_id{node}));
    if (!problems.empty()) add_line("on node " + std::to_string(node) + ": " + joined(problems));
  }

  bool are_connected(const pb::Vm& from, const pb::Vm& to) {
    if (from.node() == to.node()) return true;
    for (const auto* vm : {&from, &to}) {
      const auto node = t_.vms_and_nodes.node(node_id{vm->node()});
      if (reach_of(*node).who != pb::Node::REACH_HERE) continue;
      add_line("VM " + quote(vm->spec().name()) + " is on node " + std::to_string(vm->node()) +
               ", whose VMs have no connection to VMs on other nodes: see `node show " +
               std::to_string(vm->node()) + "`");
      return false;
    }
    return true;
  }

  /// Picks one NIC of each VM: a pair on the same network if there is one, otherwise the first NIC
  /// of each that has an address.
  static std::pair<const pb::Nic*, const pb::Nic*> pick_nics(const pb::Vm& from, const pb::Vm& to) {
    std::pair<const pb::Nic*, const pb::Nic*> out{nullptr, nullptr};
    for (const auto& source_nic : from.nics())
      for (const auto& target_nic : to.nics()) {
        if (source_nic.address().empty() || target_nic.address().empty()) continue;
        if (source_nic.network() == target_nic.network()) return {&source_nic, &target_nic};
        if (out.first == nullptr) out = {&source_nic, &target_nic};
      }
    return out;
  }

  const machine::tables& t_;
  const pb::VmReach& q_;
  pb::TextLines& lines_;
};

void explain_reach(const machine::tables& t, const pb::VmReach& q, pb::Answer& out) {
  const auto tenant = tenant_or_default(q.tenant());
  const auto from = t.vms_and_nodes.vm(tenant, q.name());
  if (!from) return no_such_vm(out, tenant, q.name());
  const auto other = q.to_tenant().empty() ? tenant : std::string_view{q.to_tenant()};
  const auto to = t.vms_and_nodes.vm(other, q.to());
  if (!to) return no_such_vm(out, other, q.to());
  reach_explainer{t, q, out}.explain(*from, *to);
}

}  // namespace

bool is_target(const pb::Rule& rule, const pb::Vm& vm, const pb::Nic& nic) {
  return vm.spec().tenant() == rule.to_tenant() &&
         (rule.network().empty() || rule.network() == nic.network()) && has_labels(rule.to(), vm);
}

bool is_source(const pb::Rule& rule, const pb::Vm& vm, const pb::Nic& nic) {
  return rule.from_addresses().empty() && vm.spec().tenant() == rule.from_tenant() &&
         (rule.network().empty() || rule.network() == nic.network()) && has_labels(rule.from(), vm);
}

bool matches_service(const pb::Rule& rule, std::string_view protocol, std::uint32_t port) {
  if (rule.protocol() != any && rule.protocol() != protocol) return false;
  return rule.ports().empty() || std::ranges::any_of(rule.ports(), [&](const pb::PortRange& p) {
           return p.first() <= port && port <= p.last();
         });
}

std::vector<std::string> rules_of_network(const machine::tables& t, std::string_view network) {
  std::vector<std::string> out;
  rules_in(t).items().for_each([&](const rule_table::item& i) {
    if (i.message->network() == network) out.push_back(i.message->name());
  });
  return out;
}

void show_rule_warning(const machine::tables& t, const permissions& caller, pb::Rule& rule) {
  rule.set_warning(warning_for(rule, rules_in(t), std::get<network_table>(t.all)));
  if (!rule.warning().empty()) return;
  if (!has_matching_vm(t.vms_and_nodes, rule.to_tenant(),
                       [&](const auto& vm, const auto& nic) { return is_target(rule, vm, nic); }))
    rule.set_warning("no VM matches its destination yet");
  else if (rule.from_addresses().empty() && caller.sees(rule.from_tenant()) &&
           !has_matching_vm(
               t.vms_and_nodes, rule.from_tenant(),
               [&](const auto& vm, const auto& nic) { return is_source(rule, vm, nic); }))
    rule.set_warning("no VM matches its source yet");
}

const rule_set& firewall_rules() {
  using c = pb::Command;
  using q = pb::Query;
  static const rule_set all{
      .commands = {{c::kRuleCreateFieldNumber, 1, proposer::client, size_check::asked,
                    needs::tenant_operator, run<&c::rule_create, create_rule>},
                   {c::kRuleDeleteFieldNumber, 1, proposer::client, size_check::not_needed,
                    needs::rule_delete, run<&c::rule_delete, remove_rule>}},
      .queries = {
          {.field = q::kVmReachFieldNumber,
           .needs = needs::vm_viewer,
           .answer = reply<&q::vm_reach, explain_reach>},
          {.field = q::kRuleListFieldNumber, .needs = needs::any_role, .list = list_rules}}};
  return all;
}

}  // namespace blixard::state

// Keeps a deny rule in force while `apply` changes both the rule and the VMs that it selects.
//
//   copy the old rule ─► change the rule ─► change or delete the VMs ─► delete the copy
//
// The copy's name is derived from the rule's, so that the next plan finds and deletes the copies
// that an interrupted or failed run has left. A guest leaves a network only when it restarts, so a
// deny rule for that network stays until the first plan after that.
#include <algorithm>
#include <tuple>
#include <vector>

#include "messages/domain/vm_defaults.hpp"
#include "runtime/base/text/hash_text.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/cli/commands/stacks/object_plan.hpp"

namespace blixard::cli {
namespace {

/// Leaves room for the rule's revision, so that each version has its own copy.
std::string kept_rule_prefix(const std::string& rule) {
  constexpr std::size_t readable_bytes = 24;
  const auto hash = static_cast<std::uint32_t>(hash_text(rule));
  return rule.substr(0, readable_bytes) + "-kept-" +
         hex_encode({reinterpret_cast<const char*>(&hash), sizeof hash}) + "-";
}

/// Returns the versions of a deny rule that cover its VMs while they change one by one.
std::vector<settings> covering_versions(const object_plan& rule) {
  std::vector<settings> out{rule.current};
  const auto selects_vms = [](const settings& s) {
    return s.contains("deny") && !s.contains("from_address") && !s.contains("to_address");
  };
  if (!rule.changes("from") || !(rule.changes("to") || rule.changes("network")) ||
      !selects_vms(rule.current) || !selects_vms(rule.wanted))
    return out;
  // One end of a connection gets its new labels before the other.
  for (const auto& [base, source] :
       {std::tie(rule.current, rule.wanted), std::tie(rule.wanted, rule.current)}) {
    auto& mixed = out.emplace_back(base);
    mixed.erase("from");
    if (const auto found = source.find("from"); found != source.end()) mixed.insert(*found);
  }
  return out;
}

}  // namespace

void note_networks_left_later(const object_plan& plan, const pb::Vm& vm) {
  const auto& wanted = values_in(plan.wanted, "network");
  for (const auto& nic : vm.nics())
    if (wanted.empty() ? nic.network() != default_network
                       : std::ranges::count(wanted, nic.network()) == 0)
      plan.context.networks_left_later.insert(nic.network());
}

bool waits_for_restart(const plan_context& context, const settings& rule) {
  return rule.contains("deny") && context.networks_left_later.contains(value_in(rule, "network"));
}

build::checked keep_old_rule(object_plan& rule) {
  auto& context = rule.context;
  const bool waits = waits_for_restart(context, rule.current);
  if (!rule.current.contains("deny") || !(context.changes_selected_vms || waits) ||
      !(rule.changes("to") || rule.changes("from") || rule.changes("network")) ||
      context.old_networks.contains(value_in(rule.current, "network")))
    return {};
  auto copy = rule.id;
  copy.name = kept_rule_prefix(rule.id.name) + std::to_string(rule.existing->meta.revision());
  context.plan.summary.add_notes("the old " + rule.id.label() + " stays in force as " + copy.name +
                                 (waits ? " until the VMs have restarted and you apply again"
                                        : " until the VMs have changed"));
  for (const auto& version : covering_versions(rule)) {
    if (context.cluster.find(copy) == nullptr) {
      auto ok = rule.run_on(copy, {plan_phase::rules, -1}, "rule create", version);
      if (ok && !waits_for_restart(context, version))
        ok = rule.run_on(copy, {plan_phase::delete_rules}, "rule delete");
      if (!ok) return ok;
    }
    copy.name += "x";
  }
  return {};
}

bool is_kept_rule(const plan_context& context, const object_id& id) {
  if (id.kind != pb::ObjectRef::RULE || id.name.find("-kept-") == std::string::npos) return false;
  return std::ranges::any_of(context.declared, [&](const auto& one) {
    const object_id& rule = one.first;
    return rule.kind == id.kind && rule.tenant == id.tenant &&
           id.name.starts_with(kept_rule_prefix(rule.name));
  });
}

}  // namespace blixard::cli

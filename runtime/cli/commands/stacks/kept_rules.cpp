// Keeps a deny rule in force while `apply` changes both the rule and the VMs that it selects.
//
//   copy the old rule ─► change the rule ─► change or delete the VMs ─► delete the copy
//
// The copy's name is derived from the rule's, so that the next plan finds and deletes the copies
// that an interrupted or failed run has left.
#include <algorithm>
#include <array>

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

/// Returns true if a VM that the rule may select now is deleted, or gets other labels or networks.
bool loses_vms(const object_plan& rule) {
  const auto& lost = rule.context.lost_selectors;
  return std::ranges::any_of(std::array{"to", "from", "network"}, [&](const char* key) {
    return std::ranges::any_of(values_in(rule.current, key),
                               [&](const std::string& value) { return lost.contains(value); });
  });
}

}  // namespace

bool note_lost_selectors(const object_plan& vm, bool is_deleted) {
  bool loses_any = false;
  const auto current = is_deleted ? vm.context.cluster.find(vm.id)->values() : vm.current;
  for (const char* key : {"label", "network"}) {
    if (!is_deleted && !vm.changes(key)) continue;
    auto values = values_in(current, key);
    if (values.empty() && key == std::string_view{"network"}) values = {"default"};
    for (const auto& value : values)
      if (is_deleted || std::ranges::count(values_in(vm.wanted, key), value) == 0) {
        vm.context.lost_selectors.insert(value);
        loses_any = true;
      }
  }
  return loses_any;
}

build::checked keep_old_rule(object_plan& rule) {
  auto& context = rule.context;
  if (!rule.current.contains("deny") || !loses_vms(rule) ||
      context.old_networks.contains(value_in(rule.current, "network")))
    return {};
  auto copy = rule.id;
  copy.name = kept_rule_prefix(rule.id.name) + std::to_string(rule.existing->meta.revision());
  if (context.cluster.find(copy) != nullptr) return {};
  context.plan.summary.add_notes("the old " + rule.id.label() + " stays in force as " + copy.name +
                                 " until the VMs have changed");
  return rule.run_on(copy, {plan_phase::rules, -1}, "rule create", rule.current).and_then([&] {
    return rule.run_on(copy, {plan_phase::delete_rules}, "rule delete");
  });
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

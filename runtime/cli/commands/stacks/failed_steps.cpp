// See failed_steps.hpp.
#include "runtime/cli/commands/stacks/failed_steps.hpp"

#include <algorithm>

#include "runtime/cli/commands/stacks/object_plan.hpp"

namespace blixard::cli {
namespace {

using failed_kind = pb::ObjectRef;

bool rule_covers_vm(const settings& rule, const settings& of_vm) {
  const auto& labels = values_in(of_vm, "label");
  const auto& selector = values_in(rule, value_in(rule, "outbound") == "true" ? "from" : "to");
  return std::ranges::all_of(selector, [&](const std::string& one) {
    return one.find('=') == std::string::npos || std::ranges::count(labels, one) != 0;
  });
}

}  // namespace

void failed_steps::add(const object_id& object) {
  if (declared_.empty())
    for (const auto& one : stack_.objects) declared_.emplace(one.id, &one.is->values);
  if (!failed_.insert(object).second) return;
  lacks_replacements_.clear();
  const auto& values = declared(object);
  if (values.contains("anti_affinity"))
    failed_groups_.emplace(object.tenant, value_in(values, "anti_affinity"));
  if (object.kind == failed_kind::RULE && value_in(values, "deny") == "true")
    lacks_deny_rule_ = true;
  if (object.kind == failed_kind::DISK)
    without_disk_.insert({failed_kind::VM, object.tenant, value_in(values, "vm")});
}

const settings& failed_steps::declared(const object_id& id) const {
  static const settings none;
  const auto found = declared_.find(id);
  return found == declared_.end() ? none : *found->second;
}

bool failed_steps::needs_failed_object(const object_id& id, bool starts) const {
  const auto& values = declared(id);
  const auto names_one = [&](const char* key, object_kind kind, const std::string& tenant) {
    return std::ranges::any_of(values_in(values, key), [&](const std::string& name) {
      return failed_.contains({kind, tenant, name});
    });
  };
  if (failed_.contains(id) || names_one("network", failed_kind::NETWORK, {}) ||
      names_one("image", failed_kind::IMAGE, {}) || names_one("cdrom", failed_kind::IMAGE, {}) ||
      (id.kind == failed_kind::DISK && names_one("vm", failed_kind::VM, id.tenant)))
    return true;
  if (!starts) return false;
  if (without_disk_.contains(id) ||
      (!values.contains("network") && failed_.contains({failed_kind::NETWORK, {}, "default"})))
    return true;
  for (auto rule = failed_.lower_bound({failed_kind::RULE, id.tenant, {}});
       rule != failed_.end() && rule->kind == failed_kind::RULE && rule->tenant == id.tenant;
       ++rule)
    if (declared_.contains(*rule) && rule_covers_vm(declared(*rule), values)) return true;
  return false;
}

/// The files do not say which new object replaces which old one, so any of its kind may.
bool failed_steps::lacks_replacement(const object_id& id) const {
  const auto is_missing = [&](const pb::Plan::Change& change) {
    const object_id other{change.object().kind(), change.object().tenant(), change.object().name()};
    const bool is_new = change.action() == pb::Plan::CREATE || change.action() == pb::Plan::REPLACE;
    return other.kind == id.kind && (id.kind != failed_kind::GRANT || other.name == id.name) &&
           (is_new || (id.kind == failed_kind::RULE && change.action() == pb::Plan::CHANGE)) &&
           needs_failed_object(other, other.kind == failed_kind::VM);
  };
  if (id.kind == failed_kind::GRANT) return std::ranges::any_of(plan_.changes(), is_missing);
  const auto [known, is_first] = lacks_replacements_.try_emplace(id.kind);
  if (is_first) known->second = std::ranges::any_of(plan_.changes(), is_missing);
  return known->second;
}

bool failed_steps::blocks(const plan_step& step, plan_phase phase) const {
  if (failed_.empty()) return false;
  const auto& id = step.about;
  if (phase == plan_phase::own_grants) return true;  // the caller has to be able to try again
  if (step.needs_deny_rules && lacks_deny_rule_) return true;
  if (phase == plan_phase::restart &&
      failed_groups_.contains({id.tenant, value_in(declared(id), "anti_affinity")}) &&
      step.stops_guest)
    return true;
  // What an old VM uses, or what protects it, stays as long as that VM does.
  const bool serves_vms = phase == plan_phase::delete_rules || phase == plan_phase::delete_rest;
  const auto is_kept_vm = [&](const object_id& one) {
    return one.kind == failed_kind::VM &&
           (phase == plan_phase::delete_rules || !declared_.contains(one));
  };
  if (step.deletes &&
      (lacks_replacement(id) || (serves_vms && std::ranges::any_of(failed_, is_kept_vm))))
    return true;
  // A guest that could not start again is not stopped for a restart.
  return needs_failed_object(id,
                             step.starts_vm || (phase == plan_phase::restart && step.stops_guest));
}

}  // namespace blixard::cli

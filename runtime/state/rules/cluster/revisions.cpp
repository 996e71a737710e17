// See revisions.hpp.
#include "runtime/state/rules/cluster/revisions.hpp"
#include "runtime/state/rules/access/sso.hpp"

#include <algorithm>
#include <optional>
#include <string>

#include "messages/domain/levels.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/rules/cluster/settings.hpp"
#include "runtime/state/rules/data/disks.hpp"
#include "runtime/state/rules/data/images.hpp"
#include "runtime/state/rules/data/policies.hpp"
#include "runtime/state/rules/network/firewall_rules.hpp"
#include "runtime/state/rules/network/networks.hpp"
#include "runtime/state/rules/vm/spec.hpp"
#include "runtime/state/tables/required_permissions.hpp"

namespace blixard::state {
namespace {

using object_ref = pb::ObjectRef;

object_ref ref_to(object_ref::Kind kind, std::string_view name, std::string_view tenant = {}) {
  object_ref out;
  out.set_kind(kind);
  out.set_name(std::string{name});
  out.set_tenant(std::string{tenant});
  return out;
}

template <class Part>
object_ref ref_in_tenant(object_ref::Kind kind, const Part& part) {
  return ref_to(kind, part.name(), tenant_or_default(part.tenant()));
}

std::optional<object_ref> vm_or_disk_changed_by(const pb::Command& c) {
  if (c.has_vm_create()) return ref_in_tenant(object_ref::VM, c.vm_create().spec());
  if (c.has_vm_set()) return ref_in_tenant(object_ref::VM, c.vm_set());
  if (c.has_vm_action()) return ref_in_tenant(object_ref::VM, c.vm_action());
  if (c.has_vm_move()) return ref_in_tenant(object_ref::VM, c.vm_move());
  if (c.has_vm_rename()) return ref_in_tenant(object_ref::VM, c.vm_rename());
  if (c.has_disk_create()) return ref_in_tenant(object_ref::DISK, c.disk_create());
  if (c.has_disk_set()) return ref_in_tenant(object_ref::DISK, c.disk_set());
  if (c.has_disk_move()) return ref_in_tenant(object_ref::DISK, c.disk_move());
  if (c.has_disk_attach()) return ref_in_tenant(object_ref::DISK, c.disk_attach());
  if (c.has_disk_detach()) return ref_in_tenant(object_ref::DISK, c.disk_detach());
  if (c.has_disk_delete()) return ref_in_tenant(object_ref::DISK, c.disk_delete());
  return std::nullopt;
}

/// Returns nothing if the command is not about one object that has a revision.
std::optional<object_ref> object_changed_by(const machine::tables& t, const pb::Command& c) {
  if (c.has_stack_adopt()) return c.stack_adopt().object();
  if (c.has_image_delete()) return ref_to(object_ref::IMAGE, c.image_delete(), c.tenant());
  if (c.has_network_create()) return ref_to(object_ref::NETWORK, c.network_create().name());
  if (c.has_network_set()) return ref_to(object_ref::NETWORK, c.network_set().network().name());
  if (c.has_network_delete()) return ref_to(object_ref::NETWORK, c.network_delete());
  if (c.has_rule_create())
    return ref_to(object_ref::RULE, c.rule_create().name(), c.rule_create().to_tenant());
  if (c.has_rule_delete()) {
    const auto rule = rule_to_delete(t, c, t.caller_permissions);
    return ref_to(object_ref::RULE, c.rule_delete(), rule ? (*rule)->to_tenant() : "~");
  }
  if (c.has_service_create()) return ref_in_tenant(object_ref::SERVICE, c.service_create());
  if (c.has_service_set()) return ref_in_tenant(object_ref::SERVICE, c.service_set());
  if (c.has_service_delete()) return ref_in_tenant(object_ref::SERVICE, c.service_delete());
  if (c.has_policy_create()) return ref_in_tenant(object_ref::POLICY, c.policy_create().policy());
  if (c.has_policy_set())
    return ref_to(object_ref::POLICY, c.policy_set().policy().name(), c.tenant());
  if (c.has_policy_delete()) return ref_to(object_ref::POLICY, c.policy_delete(), c.tenant());
  if (c.has_quota_set()) return ref_to(object_ref::QUOTA, c.quota_set().quota().tenant());
  if (c.has_quota_delete()) return ref_to(object_ref::QUOTA, c.quota_delete());
  if (const auto& set = c.access_set(); !set.tenant().empty() && !set.forget())
    return ref_to(object_ref::GRANT, set.name(), set.tenant());
  return vm_or_disk_changed_by(c);
}

/// Calls `f(object, store)` with a copy of the object, if it exists. `store(tables)` writes that
/// copy back.
template <class F>
void with_object(const machine::tables& t, const object_ref& ref, F&& f) {
  const auto in_table = [&]<class Table>(const Table& table, const std::string& key) {
    const auto* row = table.find(key);
    if (row == nullptr) return;
    auto copy = *row;
    f(copy, [&](machine::tables& to) { std::get<Table>(to.all).put(copy); });
  };
  const auto& all = t.vms_and_nodes;
  const auto& name = ref.name();
  const auto key = disk_key(ref.tenant(), name);
  const auto kind = ref.kind();
  // Earlier rules also found the objects that the caller cannot see.
  const auto caller = t.level() >= tenant_names_level ? t.caller_permissions : permissions{};
  if (const auto image = find_image(t, name, ref.tenant(), caller);
      image && kind == object_ref::IMAGE)
    return in_table(std::get<image_table>(t.all), key_of_image(**image));
  if (const auto* rule = kind == object_ref::RULE ? find_rule(t, ref.tenant(), name) : nullptr)
    return in_table(std::get<rule_table>(t.all), key_of_rule(*rule));
  if (kind == object_ref::SERVICE) return in_table(std::get<service_table>(t.all), key);
  if (const auto policy = find_policy(t, name, ref.tenant(), caller);
      policy && kind == object_ref::POLICY)
    return in_table(std::get<policy_table>(t.all), key_of_policy(**policy));
  if (kind == object_ref::QUOTA) return in_table(std::get<quota_table>(t.all), name);
  if (auto network = kind == object_ref::NETWORK ? network_of(t, name) : std::nullopt)
    return f(*network, [&](machine::tables& to) { std::get<network_table>(to.all).put(*network); });
  if (const auto* row = std::get<access_table>(t.all).find(name);
      row && kind == object_ref::GRANT) {
    auto user = *row;
    for (auto& grant : *user.mutable_grants())
      if (grant.tenant() == ref.tenant())
        return f(grant, [&](machine::tables& to) { std::get<access_table>(to.all).put(user); });
  }
  if (const auto* row = all.detached_disks().find(key); row && kind == object_ref::DISK) {
    auto disk = *row;
    return f(*disk.mutable_disk(), [&](machine::tables& to) { to.vms_and_nodes.put_disk(disk); });
  }
  const auto found = kind == object_ref::VM     ? all.vm(ref.tenant(), name)
                     : kind == object_ref::DISK ? all.vm_with_disk(ref.tenant(), name)
                                                : nullptr;
  if (!found) return;
  pb::Vm vm = *found;
  const auto store = [&](machine::tables& to) { to.vms_and_nodes.put_vm(vm); };
  for (auto& disk : *vm.mutable_disks())
    if (kind == object_ref::DISK && disk.name() == name) return f(disk, store);
  f(vm, store);
}

std::string object_label(const object_ref& ref) {
  return std::string{ref.kind() == object_ref::VM ? "VM" : noun_of(ref.kind())} + " " +
         quote(ref.name());
}

bool is_stack_name(std::string_view name) {
  const auto slash = name.find('/');
  return is_dns_label(name.substr(0, slash)) &&
         (slash == std::string_view::npos || is_dns_label(name.substr(slash + 1)));
}

/// TENANT/NAME belongs to that tenant's operators, and NAME to those of all tenants. Earlier
/// releases gave such names to the stacks of other users too, who can still change their objects.
bool may_use_stack(const machine::tables& t, const pb::Command& c) {
  const auto& stack = c.stack();
  if (may_add_to_stack(t, stack)) return true;
  bool is_member = false;
  if (const auto ref = object_changed_by(t, c))
    with_object(t, *ref, [&](const auto& object, const auto& /*store*/) {
      is_member = meta_of(object).stack() == stack;
    });
  return is_member;
}

/// Adopting an object requires the role that changing it does.
void authorize_adoption(const machine::tables& t, const pb::Command& c, permission_check& j) {
  constexpr std::string_view what = "--adopt";
  const auto& ref = c.stack_adopt().object();
  const auto* image = find_image(t, ref.name(), ref.tenant(), j.has()).value_or(nullptr);
  const auto* rule = find_rule(t, ref.tenant(), ref.name());
  const auto* policy = find_policy(t, ref.name(), ref.tenant(), j.has()).value_or(nullptr);
  const auto kind = ref.kind();
  if (kind == object_ref::VM || kind == object_ref::DISK || kind == object_ref::SERVICE)
    return j.require(pb::ROLE_OPERATOR, ref.tenant(), what);
  if (kind == object_ref::GRANT) return j.require(pb::ROLE_ADMIN, ref.tenant(), what);
  if (kind == object_ref::IMAGE && image != nullptr)
    return j.require(pb::ROLE_OPERATOR, tenant_of(*image), what);
  if (kind == object_ref::RULE && rule != nullptr && j.has().sees(rule->to_tenant()))
    return j.require(pb::ROLE_OPERATOR, rule->to_tenant(), what);
  if (kind == object_ref::POLICY && policy != nullptr)
    return j.require(policy->url().empty() ? pb::ROLE_OPERATOR : pb::ROLE_ADMIN, policy->tenant(),
                     what);
  j.require(pb::ROLE_ADMIN, everywhere, what);
}

void adopt_object(const command_context& w, const pb::StackAdopt& request, pb::Answer& answer) {
  const auto label = object_label(request.object());
  refuse(answer, errc::not_found, "there is no " + label);
  with_object(w.tables, request.object(), [&](auto& object, const auto& store) {
    if (object.meta().stack() != request.from())
      return refuse(answer, errc::conflict, label + " has changed its stack in the meantime");
    object.mutable_meta()->set_stack(w.tables.scratch.stack());
    store(w.tables);
    answer.clear_error();
    answer.clear_message();
    answer.mutable_done();
  });
}

}  // namespace

bool may_add_to_stack(const machine::tables& t, std::string_view stack) {
  const auto slash = stack.find('/');
  return is_stack_name(stack) &&
         t.caller_permissions.changes(slash == stack.npos ? everywhere : stack.substr(0, slash));
}

bool check_conditions(const machine::tables& t, const pb::Command& c, pb::Answer& answer) {
  if (t.level() < stacks_level) return true;
  if (!c.stack().empty() && !is_stack_name(c.stack())) {
    refuse(answer, errc::invalid_argument, "stack " + quote(c.stack()) + name_rule);
    return false;
  }
  if (t.level() >= protection_level && !c.stack().empty() && !may_use_stack(t, c)) {
    refuse(
        answer, errc::permission_denied,
        "stack " + quote(c.stack()) + " belongs to another tenant, or to the cluster's operators",
        "add a line such as `tenant: shop` to the file, with a tenant in which you are an "
        "operator");
    return false;
  }
  if (!c.has_if_revision()) return true;
  const auto has_changed = [&answer](const std::string& subject) {
    refuse(answer, errc::conflict, subject + " has changed since it was read",
           "read it again, and repeat the change");
    answer.set_has_other_revision(true);
    return false;
  };
  if (c.has_cluster_set() && t.level() >= settings_revision_level)
    return revision_of(settings_in_effect(t)) == c.if_revision() ||
           has_changed("a setting of the cluster");
  const auto has_revision = [&c](const auto* row) {
    return (row != nullptr ? row->revision() : 0) == c.if_revision();
  };
  if (c.has_sso_set() && t.level() >= edited_settings_level)
    return has_revision(sso_settings(t)) || has_changed("single sign-on");
  if (const auto& name = c.notify_set().name(); c.has_notify_set())
    return has_revision(std::get<notifier_table>(t.all).find(name)) ||
           has_changed("notification target " + quote(name));
  const auto ref = object_changed_by(t, c);
  if (!ref) {
    refuse(answer, errc::invalid_argument, "this command does not change an object with a revision",
           "omit If-Match");
    return false;
  }
  pb::ObjectMeta meta;
  with_object(t, *ref, [&](const auto& object, const auto& /*store*/) { meta = meta_of(object); });
  // Another stack may have adopted the object, which keeps its revision.
  const bool has_other_owner = !c.stack().empty() && !meta.stack().empty() &&
                               meta.stack() != c.stack() && !c.has_stack_adopt();
  return (meta.revision() == c.if_revision() && !has_other_owner) ||
         has_changed(object_label(*ref));
}

const rule_set& stack_rules() {
  using c = pb::Command;
  static const rule_set all{
      .commands = {{c::kStackAdoptFieldNumber, stacks_level, proposer::client,
                    size_check::not_needed, replica_effect::none, data_flow::none,
                    authorize_adoption, run<&c::stack_adopt, adopt_object>}}};
  return all;
}

}  // namespace blixard::state

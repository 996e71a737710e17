// See plan.hpp. VMs are in vm_plan.cpp.
#include "runtime/cli/commands/stacks/plan.hpp"

#include <algorithm>

#include "messages/domain/identities.hpp"
#include "messages/domain/objects.hpp"
#include "messages/domain/vm_defaults.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/cli/commands/stacks/object_plan.hpp"

namespace blixard::cli {
namespace {

using planned_kind = pb::ObjectRef;

constexpr std::size_t objects_per_slice = 200;

/// Refuses a change of a fixed key, which the object's `set` command does not have.
build::checked check_fixed_keys(const object_plan& plan) {
  for (const auto& key : section_of(plan.id.kind).keys)
    if (key.is_fixed && plan.changes(key.name))
      return plan.refusal(key.name + " cannot be changed in place",
                          "declare it under another name, or delete it first");
  return {};
}

// ---------------------------------------------------------------- disks

build::checked plan_detachment(object_plan& disk) {
  const auto attached_to = value_in(disk.current, "vm");
  const auto* vm = disk.existing->vm;
  const object_id user{planned_kind::VM, disk.id.tenant, vm ? vm->spec().name() : attached_to};
  if (vm != nullptr && disk.context.deleted_vms.contains(user)) return {};
  if (vm != nullptr) disk.await({plan_phase::detach, 1}, user, vm_goal::lacks_disk);
  auto ok = attached_to.empty() ? build::checked{} : disk.run({plan_phase::detach}, "disk detach");
  disk.can_be_tried = vm == nullptr || (vm->phase() == pb::PHASE_STOPPED && !attached_to.empty());
  return ok;
}

/// `is_requested` is true if an interrupted run has sent the command already.
build::checked plan_attachment(object_plan& disk, bool is_requested) {
  const object_id vm{planned_kind::VM, disk.id.tenant, value_in(disk.wanted, "vm")};
  if (vm.name.empty()) return {};
  const auto* found = disk.context.cluster.find(vm);
  if (found != nullptr && !disk.context.declared.contains(vm) && !found->meta.stack().empty() &&
      !disk.context.stack.owns(found->meta))
    return disk.refusal(vm.label() + " belongs to stack " + printable(found->meta.stack()),
                        "declare the disk in that stack");
  disk.await({plan_phase::disks, 4}, vm, vm_goal::has_disk);
  if (is_requested) return {};
  return disk.run({plan_phase::disks, 3}, "disk attach", {{"vm", {vm.name}}});
}

/// An attached disk has the replicas of its VM.
void ignore_replicas_of_attached_disk(object_plan& disk) {
  if (disk.existing != nullptr && !disk.current.contains("replicas")) disk.wanted.erase("replicas");
  disk.list_settings();
}

bool would_shrink(const object_plan& disk) {
  return bytes_in(disk.wanted, "size") < bytes_in(disk.current, "size");
}

build::checked plan_disk(object_plan& disk) {
  ignore_replicas_of_attached_disk(disk);
  const bool is_new = disk.existing == nullptr;
  if (auto ok = is_new ? build::checked{} : check_fixed_keys(disk); !ok) return ok;
  if (would_shrink(disk))
    return disk.refusal("size cannot be reduced",
                        "it has " + value_in(disk.current, "size") + "; declare another disk");
  const bool loses_vm = disk.context.deleted_vms.contains(
      {planned_kind::VM, disk.id.tenant, value_in(disk.current, "vm")});
  const bool moves = disk.changes("vm") || loses_vm;
  auto ok = moves && !is_new ? plan_detachment(disk) : build::checked{};
  auto values = disk.changed_values();
  if (is_new)
    ok = disk.run({plan_phase::disks}, "disk create", disk.creation_values());
  else if (ok && disk.changes("pool"))
    ok = disk.run({plan_phase::disks}, "disk move", {{"pool", values["pool"]}});
  if (!is_new && !moves && disk.existing->vm != nullptr &&
      disk.existing->vm->phase() == pb::PHASE_RUNNING)
    disk.note_live_move();
  for (const char* key :
       {"pool", "replicas", "vm", is_new ? "size" : "", is_new ? "protection" : ""})
    values.erase(key);
  if (ok && !values.empty()) ok = disk.run({plan_phase::disks, 1}, "disk set", values);
  if (!ok || (!moves && !is_new && disk.existing->vm != nullptr)) return ok;
  return plan_attachment(disk, !moves);
}

// ---------------------------------------------------------------- the other kinds

/// The checksum identifies an image, wherever it came from, and its pool applies only when it is
/// added. Leaves only the other differences in the change.
void ignore_origin_of_image(object_plan& image) {
  const auto& stored = *image.existing->image;
  const auto wanted = value_in(image.wanted, "sha256") + value_in(image.wanted, "sha512");
  const bool is_same =
      wanted == hex_encode(stored.checksum()) || wanted == hex_encode(stored.files(0).hash());
  for (const auto& key : section_of(planned_kind::IMAGE).keys)
    if (key.name != "tenant" && (is_same || !key.is_fixed)) {
      image.wanted.erase(key.name);
      image.current.erase(key.name);
    }
  image.list_settings();
}

build::checked plan_image_change(object_plan& image) {
  ignore_origin_of_image(image);
  if (image.changes("sha256") || image.changes("sha512"))
    return image.refusal("it exists with another checksum",
                         "an image never changes: declare the new one under another name, or "
                         "give the sha256 from `image show " +
                             image.id.name + " -o json`");
  return check_fixed_keys(image);
}

build::checked plan_policy_change(object_plan& policy) {
  if (auto ok = check_fixed_keys(policy); !ok) return ok;
  auto values = policy.changed_values();
  if (policy.changes("label") || policy.changes("vm") || policy.changes("all"))
    for (const char* key : {"label", "vm", "all", "unattached_disks"}) {
      values.erase(key);
      if (policy.wanted.contains(key)) values[key] = policy.wanted[key];
    }
  if (policy.changes("to") && policy.wanted.contains("local_target"))
    values["local_target"] = policy.wanted["local_target"];
  const auto* const url_key = policy.wanted.contains("from") ? "from" : "to";
  // The cluster never reveals a target's secrets, so they cannot be compared.
  if (const auto secrets = policy.declared->values.find("secrets");
      secrets != policy.declared->values.end() &&
      (policy.changes(url_key) || policy.existing->lacks_secrets)) {
    values.insert(*secrets);
    values[url_key] = policy.wanted[url_key];
    auto& shown = *policy.change.add_settings();
    shown.set_key("secrets");
    shown.set_is_secret(true);
  }
  return values.empty() ? build::checked{}
                        : policy.run({plan_phase::services}, "policy set", values);
}

settings changed_quota_values(const object_plan& quota) {
  auto out = quota.changed_values();
  if (!quota.changes("pool")) return out;
  auto& pools = out["pool"];
  std::erase(pools, "");
  for (const auto& old :
       quota.current.contains("pool") ? quota.current.at("pool") : setting_values{}) {
    const auto prefix = old.substr(0, old.find('=') + 1);
    if (std::ranges::none_of(pools, [&](const auto& one) { return one.starts_with(prefix); }))
      pools.push_back(prefix + "none");
  }
  return out;
}

bool may_affect_caller(const object_plan& grant) {
  const auto& caller = grant.context.cluster.caller();
  const auto& name = grant.id.name;
  return name == caller.who().name() || (name == "*" && caller.as_anybody()) ||
         (name.starts_with(group_prefix) && is_sso_user(caller.who().name()));
}

/// The caller gains roles before "*" loses them, and loses the role in all tenants last.
plan_stage stage_for_grant(const object_plan& grant) {
  if (!may_affect_caller(grant)) return {plan_phase::grants, grant.declared == nullptr ? 1 : 0};
  const bool is_for_all = grant.id.tenant == "*";
  if (grant.existing == nullptr && grant.id.name != "*")
    return {plan_phase::own_grants, 0, is_for_all ? 0 : 1};
  return {plan_phase::own_grants, grant.id.name == "*" ? 1 : 2, is_for_all ? 1 : 0};
}

plan_stage stage_for(const object_plan& plan) {
  const auto& id = plan.id;
  const auto& late = plan.context.late_networks;
  if (id.kind == planned_kind::RULE)
    return late.contains(value_in(plan.wanted, "network")) ? plan_stage{plan_phase::networks, 2}
                                                           : plan_stage{plan_phase::rules};
  // A declared floating address comes before one that the cluster chooses.
  if (id.kind == planned_kind::SERVICE || id.kind == planned_kind::POLICY)
    return {plan_phase::services, plan.wanted.contains("ip") ? 0 : 1};
  if (id.kind == planned_kind::GRANT) return stage_for_grant(plan);
  if (id.kind == planned_kind::NETWORK && late.contains(id.name)) return {plan_phase::networks, 1};
  return {id.kind == planned_kind::IMAGE ? plan_phase::images : plan_phase::prepare};
}

/// A service that would be left without a port or a network is created again, with its address.
build::checked plan_service_that_makes_room(object_plan& service, const setting_values& ports) {
  const bool keeps_network =
      !service.context.old_networks.contains(value_in(service.current, "network"));
  if (keeps_network && !ports.empty())
    return service.run({plan_phase::release}, "service set", {{"publish", ports}}).and_then([&] {
      return service.run(stage_for(service), "service set", service.changed_values());
    });
  service.change.set_action(pb::Plan::REPLACE);
  auto values = service.creation_values();
  if (service.wanted.contains("ip") && values.contains("network"))
    values["ip"] = service.wanted["ip"];
  return service.run({plan_phase::release}, "service delete").and_then([&] {
    return service.run(stage_for(service), "service create", values);
  });
}

build::checked plan_declared(object_plan& plan) {
  if (auto ok = plan.compare(); !ok) return ok;
  const auto kind = plan.id.kind;
  const auto stage = stage_for(plan);
  const auto create = section_of(kind).create;
  if (kind == planned_kind::VM) return plan_vm(plan);
  if (kind == planned_kind::DISK) return plan_disk(plan);
  if (plan.existing == nullptr) return plan.run(stage, create, plan.creation_values());
  if (kind == planned_kind::IMAGE) return plan_image_change(plan);
  if (kind == planned_kind::POLICY) return plan_policy_change(plan);
  if (plan.change.settings().empty()) return {};
  if (auto ok = kind == planned_kind::RULE ? keep_old_rule(plan) : build::checked{}; !ok) return ok;
  // With the object's revision, these commands replace it.
  if (kind == planned_kind::RULE || kind == planned_kind::GRANT)
    return plan.run(stage, create, plan.creation_values());
  if (kind == planned_kind::QUOTA) return plan.run(stage, create, changed_quota_values(plan));
  if (const auto ports = ports_that_stay(plan, "publish");
      kind == planned_kind::SERVICE &&
      ((!plan.current.contains("network") && ports != plan.current["publish"]) ||
       plan.context.old_networks.contains(value_in(plan.current, "network"))))
    return plan_service_that_makes_room(plan, ports);
  return check_fixed_keys(plan).and_then(
      [&] { return plan.run(stage, std::string{noun_of(kind)} + " set", plan.changed_values()); });
}

// ---------------------------------------------------------------- comparing

/// Returns true if the caller's lists would have the object, if it existed.
bool would_be_visible(const object_plan& plan) {
  const auto& cluster = plan.context.cluster;
  const auto& id = plan.id;
  if (id.kind == planned_kind::GRANT) return cluster.role_in(id.tenant) == pb::ROLE_ADMIN;
  if (id.kind == planned_kind::IMAGE && !plan.wanted.contains("tenant")) return true;
  const auto owner = id.kind == planned_kind::NETWORK    ? "*"
                     : id.kind == planned_kind::QUOTA    ? id.name
                     : section_of(id.kind).is_per_tenant ? id.tenant
                                                         : value_in(plan.wanted, "tenant");
  return cluster.role_in(tenant_or_default(owner)) != pb::ROLE_NONE;
}

build::checked list_differences(object_plan& plan) {
  if (auto ok = plan.compare(); !ok) return ok;
  if (plan.existing == nullptr && !would_be_visible(plan))
    return plan.refusal("your roles do not let you see whether it exists",
                        "`whoami` shows your roles", errc::permission_denied);
  if (plan.existing == nullptr) return {};
  const auto kind = plan.id.kind;
  if (kind == planned_kind::DISK) ignore_replicas_of_attached_disk(plan);
  if (kind == planned_kind::IMAGE) ignore_origin_of_image(plan);
  if (kind == planned_kind::VM)
    compare_vm(plan);
  else if (!check_fixed_keys(plan) || would_shrink(plan))
    plan.change.set_action(pb::Plan::REPLACE);
  return {};
}

// ---------------------------------------------------------------- pruning

build::checked plan_deletion(object_plan& plan) {
  const auto kind = plan.id.kind;
  plan.change.set_action(pb::Plan::DELETE);
  if (kind == planned_kind::VM) return plan_vm_deletion(plan);
  if (kind == planned_kind::GRANT) return plan.run(stage_for_grant(plan), "access revoke");
  if (kind == planned_kind::DISK) {
    // The dry run cannot try to delete a disk that a guest has yet to release.
    if (value_in(plan.existing->values(), "protection") == "on")
      return plan.refusal("it is protected, so it cannot be deleted",
                          "an admin of its tenant can declare it with `protection: off` first");
    if (!plan.context.options.deletes_data)
      return plan.refusal("deleting it would destroy its data, because the trash takes only VMs",
                          "--delete-data deletes it anyway");
    plan.change.set_deletes_data(true);
    plan.current = plan.existing->values();
    return plan_detachment(plan).and_then(
        [&] { return plan.run({plan_phase::delete_rest}, "disk delete"); });
  }
  if (kind == planned_kind::IMAGE && !plan.existing->values().contains("url")) {
    if (!plan.context.options.deletes_data)
      return plan.refusal("deleting it would destroy its data, because its URL is not known",
                          "--delete-data deletes it anyway");
    plan.change.set_deletes_data(true);
  }
  // A VM leaves a network only when its guest has restarted.
  const auto& stages = plan.context.plan.stages;
  const auto restart = stages.lower_bound({plan_phase::restart});
  plan.can_be_tried = kind != planned_kind::NETWORK || restart == stages.end() ||
                      restart->first.phase != plan_phase::restart;
  if ((kind == planned_kind::IMAGE || kind == planned_kind::NETWORK) &&
      !plan.context.deleted_vms.empty())
    plan.context.plan.summary.add_notes("undeleting a VM that uses " + plan.id.label() +
                                        " may require it again");
  auto phase = plan_phase::delete_rest;
  if (kind == planned_kind::SERVICE || kind == planned_kind::POLICY)
    phase = has_to_go_first(plan) ? plan_phase::delete_first : plan_phase::delete_vms;
  if (kind == planned_kind::RULE)
    phase =
        plan.existing->values().contains("deny") ? plan_phase::delete_rules : plan_phase::revoke;
  if (kind == planned_kind::NETWORK && plan.context.old_networks.contains(plan.id.name)) {
    phase = plan_phase::networks;
    plan.can_be_tried = true;
  }
  return plan.run({phase}, std::string{noun_of(kind)} + " delete");
}

/// Plans the deletion of the stack's VMs, or of its other objects, that the files no longer
/// declare.
build::checked prune(plan_context& context, bool vms) {
  name_list kept;
  for (const auto& [id, object] : context.cluster.all()) {
    const bool is_permanent = id.kind == planned_kind::NETWORK && id.name == default_network;
    const bool is_leftover = !context.options.compares && is_kept_rule(context, id) &&
                             object.meta.stack() == context.stack.stack;
    if ((!context.stack.owns(object.meta) && !is_leftover) || context.declared.contains(id) ||
        is_permanent)
      continue;
    const bool deletes = context.options.prune || is_leftover;
    if (!deletes) kept.add(id.label());
    if (!deletes || (id.kind == planned_kind::VM) != vms) continue;
    if (id.kind == planned_kind::RULE && waits_for_restart(context, object.values())) {
      context.plan.summary.add_notes(id.label() + " stays until the VMs have restarted");
      continue;
    }
    object_plan plan{context, id, nullptr};
    if (auto ok = plan_deletion(plan); !ok) return ok;
    plan.finish();
  }
  if (!kept.empty() && !vms)
    context.plan.summary.add_notes("no longer declared, but kept without --prune: " + kept.text());
  return {};
}

// ---------------------------------------------------------------- the whole plan

build::checked begin_plan(plan_context& context) {
  const auto& stack = context.stack;
  const auto& options = context.options;
  if (stack.stack.empty() && (options.prune || options.adopt || !options.adopt_from.empty()))
    return build::refuse("--prune and --adopt need the name of a stack",
                         "add a line such as `stack: shop` to the file");
  if (options.prune && stack.objects.empty())
    return build::refuse_flag(
        "--prune", "is refused for files that declare nothing",
        "it would delete the whole stack; check the path, and the files' content");
  context.plan.summary.set_stack(stack.stack);
  for (const auto& note : stack.notes) context.plan.summary.add_notes(note);
  for (const auto& one : stack.objects) {
    context.declared.emplace(one.id, one.is.get());
    context.in_order.push_back(&one);
    if (const auto vm = value_in(one.is->values, "vm"); one.id.kind == planned_kind::DISK)
      context.vms_with_disks.insert({planned_kind::VM, one.id.tenant, vm});
  }
  std::stable_partition(context.in_order.begin(), context.in_order.end(),
                        [](const auto* one) { return one->id.kind == planned_kind::VM; });
  for (const auto& vm : options.replace)
    if (!context.declared.contains(vm))
      return build::refuse_value("--replace", "the files do not declare " + printable(vm.label()));
  if (options.makes_room) find_contested(context);
  return prune(context, true);
}

build::checked end_plan(plan_context& context) {
  auto& plan = context.plan;
  // No VM of a group is restarted while another one is not healthy.
  for (const auto& [name, group] : context.groups)
    for (const auto& vm : group.restarted == 0 ? std::vector<object_id>{} : group.others)
      plan.stages[{plan_phase::restart, -1}].push_back({.about = vm, .goal = vm_goal::running});
  if (!context.pending.empty())
    plan.summary.add_notes("changes wait for the next start, or for --restart: " +
                           context.pending.text());
  for (const auto& vm : context.options.replace)
    if (!context.deleted_vms.contains(vm) && context.cluster.find(vm) != nullptr)
      plan.summary.add_notes(vm.label() + " is not replaced, because no change requires that");
  return prune(context, false).map([&] {
    if (!context.deleted_first.empty())
      plan.summary.add_notes("deleted first, to make room: " + context.deleted_first.text());
  });
}

}  // namespace

void add_plan_warning(pb::Plan& plan, const object_id& about, const std::string& text) {
  add_plan_warning(plan, about.label() + ": " + text);
}

void add_plan_warning(pb::Plan& plan, std::string line) {
  constexpr int warnings_max = 100;
  if (plan.warnings_size() == warnings_max) line = "further warnings are not shown";
  if (plan.warnings_size() <= warnings_max && std::ranges::count(plan.warnings(), line) == 0)
    plan.add_warnings(std::move(line));
}

stack_planner::stack_planner(const stack_definition& stack, const cluster_objects& cluster,
                             const plan_options& options)
    : context_(std::make_unique<plan_context>(plan_context{stack, cluster, options})) {}

stack_planner::~stack_planner() = default;

tl::expected<std::optional<stack_plan>, error> stack_planner::proceed() {
  if (auto ok = next_ == 0 ? begin_plan(*context_) : build::checked{}; !ok)
    return tl::unexpected(ok.error());
  const auto& objects = context_->in_order;
  for (const auto end = std::min(objects.size(), next_ + objects_per_slice); next_ < end; ++next_) {
    object_plan plan{*context_, objects[next_]->id, objects[next_]->is.get()};
    const auto ok = context_->options.compares ? list_differences(plan) : plan_declared(plan);
    if (!ok) return tl::unexpected(ok.error());
    plan.finish();
  }
  if (next_ < objects.size()) return std::nullopt;
  return end_plan(*context_).map([&] { return std::optional{std::move(context_->plan)}; });
}

}  // namespace blixard::cli

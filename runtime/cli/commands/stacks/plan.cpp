// See plan.hpp. VMs are in vm_plan.cpp.
#include "runtime/cli/commands/stacks/plan.hpp"

#include <algorithm>

#include "messages/domain/objects.hpp"
#include "messages/domain/vm_defaults.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/cli/commands/stacks/object_plan.hpp"

namespace blixard::cli {
namespace {

using planned_kind = pb::ObjectRef;

constexpr std::size_t objects_per_slice = 200;

/// Refuses a change of any of the keys, which the object's `set` command does not have.
build::checked check_unchanged(const object_plan& plan, std::initializer_list<const char*> keys) {
  for (const char* key : keys)
    if (plan.changes(key))
      return plan.refusal(std::string{key} + " cannot be changed in place",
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
      found->meta.stack() != disk.context.stack.stack)
    return disk.refusal(vm.label() + " belongs to stack " + printable(found->meta.stack()),
                        "declare the disk in that stack");
  disk.await({plan_phase::disks, 4}, vm, vm_goal::has_disk);
  if (is_requested) return {};
  return disk.run({plan_phase::disks, 3}, "disk attach", {{"vm", {vm.name}}});
}

build::checked plan_disk(object_plan& disk) {
  // An attached disk has the replicas of its VM.
  if (disk.existing != nullptr && !disk.current.contains("replicas")) disk.wanted.erase("replicas");
  disk.list_settings();
  const bool is_new = disk.existing == nullptr;
  if (auto ok = is_new ? build::checked{} : check_unchanged(disk, {"replicas"}); !ok) return ok;
  if (bytes_in(disk.wanted, "size") < bytes_in(disk.current, "size"))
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
  for (const char* key : {"pool", "replicas", "vm", is_new ? "size" : ""}) values.erase(key);
  if (ok && !values.empty()) ok = disk.run({plan_phase::disks, 1}, "disk set", values);
  if (!ok || (!moves && !is_new && disk.existing->vm != nullptr)) return ok;
  return plan_attachment(disk, !moves);
}

// ---------------------------------------------------------------- the other kinds

/// The checksum identifies an image, wherever it came from.
build::checked plan_image_change(object_plan& image) {
  const auto& stored = *image.context.cluster.image(image.id.name);
  const auto wanted = value_in(image.wanted, "sha256") + value_in(image.wanted, "sha512");
  if (wanted != hex_encode(stored.checksum()) && wanted != hex_encode(stored.files(0).hash()))
    return image.refusal("it exists with another checksum",
                         "an image never changes: declare the new one under another name, or "
                         "give the sha256 from `image show " +
                             image.id.name + " -o json`");
  auto ok = check_unchanged(image, {"tenant"});
  image.change.clear_settings();
  return ok;
}

build::checked plan_policy_change(object_plan& policy) {
  if (auto ok = check_unchanged(policy, {"tenant", "do"}); !ok) return ok;
  auto values = policy.changed_values();
  if (policy.changes("label") || policy.changes("vm") || policy.changes("all"))
    for (const char* key : {"label", "vm", "all"}) {
      values.erase(key);
      if (policy.wanted.contains(key)) values[key] = policy.wanted[key];
    }
  // The cluster never reveals a target's secrets, so they cannot be compared.
  if (const auto secrets = policy.declared->values.find("secrets");
      secrets != policy.declared->values.end() &&
      (policy.changes("to") || policy.existing->lacks_secrets)) {
    values.insert(*secrets);
    values["to"] = policy.wanted["to"];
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

plan_stage stage_for(const object_id& id) {
  if (id.kind == planned_kind::RULE) return {plan_phase::rules};
  if (id.kind == planned_kind::SERVICE || id.kind == planned_kind::POLICY)
    return {plan_phase::services};
  if (id.kind == planned_kind::GRANT) return {plan_phase::grants, id.name == "*" ? 1 : 0};
  return {plan_phase::prepare};
}

build::checked plan_declared(object_plan& plan) {
  if (auto ok = plan.compare(); !ok) return ok;
  const auto kind = plan.id.kind;
  const auto stage = stage_for(plan.id);
  const auto create = section_of(kind).create;
  if (kind == planned_kind::VM) return plan_vm(plan);
  if (kind == planned_kind::DISK) return plan_disk(plan);
  if (plan.existing == nullptr) return plan.run(stage, create, plan.creation_values());
  if (kind == planned_kind::IMAGE) return plan_image_change(plan);
  if (kind == planned_kind::POLICY) return plan_policy_change(plan);
  if (plan.change.settings().empty()) return {};
  // With the object's revision, these commands replace it.
  if (kind == planned_kind::RULE || kind == planned_kind::GRANT)
    return plan.run(stage, create, plan.creation_values());
  if (kind == planned_kind::QUOTA) return plan.run(stage, create, changed_quota_values(plan));
  return check_unchanged(plan, {"bridge", "vlan", "network", "ip"}).and_then([&] {
    return plan.run(stage, std::string{noun_of(kind)} + " set", plan.changed_values());
  });
}

// ---------------------------------------------------------------- pruning

build::checked plan_deletion(object_plan& plan) {
  const auto kind = plan.id.kind;
  plan.change.set_action(pb::Plan::DELETE);
  if (kind == planned_kind::VM) return plan_vm_deletion(plan);
  if (kind == planned_kind::GRANT) return plan.run({plan_phase::grants, 2}, "access revoke");
  if (kind == planned_kind::DISK) {
    if (!plan.context.options.deletes_data)
      return plan.refusal("deleting it would destroy its data, because the trash takes only VMs",
                          "--delete-data deletes it anyway");
    plan.change.set_deletes_data(true);
    plan.current = plan.existing->values();
    return plan_detachment(plan).and_then([&] {
      return plan.run({plan_phase::detach, 2}, "disk delete");
    });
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
  const auto phase = kind == planned_kind::SERVICE || kind == planned_kind::POLICY
                         ? plan_phase::delete_vms
                     : kind == planned_kind::RULE ? plan_phase::delete_rules
                                                  : plan_phase::delete_rest;
  return plan.run({phase}, std::string{noun_of(kind)} + " delete");
}

/// Plans the deletion of the stack's VMs, or of its other objects, that the files no longer
/// declare.
build::checked prune(plan_context& context, bool vms) {
  name_list kept;
  for (const auto& [id, object] : context.cluster.all()) {
    const bool is_permanent = id.kind == planned_kind::NETWORK && id.name == default_network;
    if (context.stack.stack.empty() || object.meta.stack() != context.stack.stack ||
        context.declared.contains(id) || is_permanent)
      continue;
    if (!context.options.prune) kept.add(id.label());
    if (!context.options.prune || (id.kind == planned_kind::VM) != vms) continue;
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
    return build::refuse("--prune is refused for files that declare nothing",
                         "it would delete the whole stack; check the path, and the files' content");
  context.plan.summary.set_stack(stack.stack);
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
      return build::refuse("--replace: the files do not declare " + printable(vm.label()));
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
  return prune(context, false);
}

}  // namespace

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
    if (auto ok = plan_declared(plan); !ok) return tl::unexpected(ok.error());
    plan.finish();
  }
  if (next_ < objects.size()) return std::nullopt;
  return end_plan(*context_).map([&] { return std::optional{std::move(context_->plan)}; });
}

}  // namespace blixard::cli

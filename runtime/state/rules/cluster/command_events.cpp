// See command_events.hpp.
#include "runtime/state/rules/cluster/command_events.hpp"

#include <google/protobuf/descriptor.h>

#include <algorithm>

#include "messages/domain/identities.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/objects.hpp"
#include "messages/uuid.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/sha256.hpp"
#include "runtime/describe/events.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/rules/data/images.hpp"
#include "runtime/state/rules/data/policies.hpp"
#include "runtime/state/rules/network/firewall_rules.hpp"
#include "runtime/state/tables/permissions_view.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

using cmd = pb::Command;

std::string_view tenant_or_none(std::string_view tenant) noexcept {
  return tenant == everywhere ? std::string_view{} : tenant;
}

template <class Part>
command_summary tenant_object_summary(std::string_view resource, const Part& part,
                                      std::uint64_t variant = 0) {
  return {.about = {resource, tenant_or_default(part.tenant()), part.name()}, .n = {0, variant}};
}

command_summary with_number(command_summary summary, std::uint64_t number) {
  summary.n[summary.numbers++] = number;
  return summary;
}

command_summary with_detail(command_summary summary, std::string_view detail) {
  summary.detail = detail;
  return summary;
}

void add_setting(command_summary& summary, int field, std::uint64_t value) {
  summary.n[summary.numbers++] = static_cast<std::uint64_t>(field);
  summary.n[summary.numbers++] = value;
}

command_summary quota_summary(const pb::QuotaSet& set, std::uint32_t level) {
  using q = pb::Quota;
  const auto& quota = set.quota();
  command_summary out{.about = {"quota", quota.tenant(), quota.tenant()}};
  const auto add = [&](int field, bool is_given, std::uint64_t value) {
    if (std::ranges::count(set.lift(), static_cast<std::uint32_t>(field)) != 0)
      add_setting(out, field, describe::no_limit);
    else if (is_given)
      add_setting(out, field, value);
  };
  add(q::kVmsFieldNumber, quota.has_vms(), quota.vms());
  add(q::kVcpusFieldNumber, quota.has_vcpus(), quota.vcpus());
  add(q::kMemoryBytesFieldNumber, quota.has_memory_bytes(), quota.memory_bytes());
  add(q::kDiskBytesFieldNumber, quota.has_disk_bytes(), quota.disk_bytes());
  if (const auto pools = quota.pools_size() + set.lift_pools_size(); level >= pools_level)
    add(q::kPoolsFieldNumber, pools != 0, static_cast<std::uint64_t>(pools));
  return out;
}

command_summary settings_summary(const pb::ClusterSettings& set, std::uint32_t level) {
  using s = pb::ClusterSettings;
  command_summary out{.about = {"cluster"}};
  if (set.has_voters()) add_setting(out, s::kVotersFieldNumber, set.voters());
  if (set.has_failover_after_seconds())
    add_setting(out, s::kFailoverAfterSecondsFieldNumber, set.failover_after_seconds());
  if (set.has_keep_deleted_seconds())
    add_setting(out, s::kKeepDeletedSecondsFieldNumber, set.keep_deleted_seconds());
  if (set.has_verify_every_seconds())
    add_setting(out, s::kVerifyEverySecondsFieldNumber, set.verify_every_seconds());
  if (set.has_moves_at_once()) add_setting(out, s::kMovesAtOnceFieldNumber, set.moves_at_once());
  if (set.has_shutdown_drain_seconds())
    add_setting(out, s::kShutdownDrainSecondsFieldNumber, set.shutdown_drain_seconds());
  if (level < transfers_level) return out;
  if (set.has_resync_bandwidth())
    add_setting(out, s::kResyncBandwidthFieldNumber, set.resync_bandwidth());
  if (set.has_node_bandwidth())
    add_setting(out, s::kNodeBandwidthFieldNumber, set.node_bandwidth());
  if (set.has_migration_bandwidth())
    add_setting(out, s::kMigrationBandwidthFieldNumber, set.migration_bandwidth());
  if (set.has_notify_after_seconds())
    add_setting(out, s::kNotifyAfterSecondsFieldNumber, set.notify_after_seconds());
  return out;
}

/// For settings that are lists, records only the length.
command_summary network_summary(const pb::NetworkSet& set, std::uint32_t level) {
  using n = pb::Network;
  const auto& network = set.network();
  command_summary out{.about = {"network", {}, network.name()}};
  const auto is_given = [&](int field) {
    return std::ranges::count(set.fields(), static_cast<std::uint32_t>(field)) != 0;
  };
  if (is_given(n::kSubnetFieldNumber)) out.detail = network.subnet();
  for (const auto& [field, value] : {std::pair{n::kNatFieldNumber, network.nat() ? 1 : 0},
                                     {n::kDnsFieldNumber, network.dns_size()},
                                     {n::kReservedFieldNumber, network.reserved_size()},
                                     {n::kTenantsFieldNumber, network.tenants_size()}})
    if (is_given(field)) add_setting(out, field, static_cast<std::uint64_t>(value));
  if (level < lans_level) return out;
  for (const auto& [field, value] : {std::pair{n::kFirewallFieldNumber, network.firewall() ? 1 : 0},
                                     {n::kInboundFieldNumber, network.inbound()},
                                     {n::kOutboundFieldNumber, network.outbound()},
                                     {n::kRangesFieldNumber, network.ranges_size()},
                                     {n::kFloatingFieldNumber, network.floating_size()},
                                     {n::kGatewayFieldNumber, network.gateway().empty() ? 0 : 1},
                                     {n::kGateway6FieldNumber, network.gateway6().empty() ? 0 : 1},
                                     {n::kSubnet6FieldNumber, network.subnet6().empty() ? 0 : 1}})
    if (is_given(field)) add_setting(out, field, static_cast<std::uint64_t>(value));
  return out;
}

command_summary access_summary(const pb::AccessSet& set, std::uint32_t level) {
  const std::uint64_t variant = set.forget()
                                    ? (set.offboards() && level >= offboarding_level ? 5 : 3)
                                : set.audits() && level >= audit_level ? 4
                                : set.role() != pb::ROLE_NONE          ? 0
                                : set.tenant().empty()                 ? 2
                                                                       : 1;
  return {.about = {"access", tenant_or_none(set.tenant()), set.name()},
          .n = {0, variant, static_cast<std::uint64_t>(set.role())},
          .numbers = 3,
          .detail = set.tenant()};
}

command_summary token_summary(const pb::TokenCreate& create) {
  const bool has_valid_hash = create.hash().size() == sha256::bytes;
  return {.about = {"token", {}, {}, create.host()},
          .generated_name = has_valid_hash ? token_id(create.hash()) : std::string{},
          .n = {0, create.name().empty() ? 1U : 0U},
          .detail = create.name()};
}

command_summary image_summary(const pb::Image& image, std::uint64_t node) {
  const bool is_snapshot = image.has_source();
  return {.about = {is_snapshot ? "snapshot" : "image", tenant_or_none(tenant_of(image)),
                    image.name(), node},
          .n = {0, is_snapshot ? 1U : 0U},
          .detail = image.source().vm()};
}

// Callers can see their own events, so the event must not reveal the tenant of an object that is
// hidden from the caller.
command_summary image_summary_by_name(const machine::tables& t, const std::string& name) {
  if (const auto image = find_image(t, name, t.scratch.tenant(), t.caller_permissions))
    return image_summary(**image, 0);
  return {.about = {"image", {}, name}};
}

command_summary rule_deletion_summary(const machine::tables& t, const pb::Command& c) {
  const auto rule = rule_to_delete(t, c, t.caller_permissions);
  return {.about = {"rule", rule ? (*rule)->to_tenant() : std::string_view{}, c.rule_delete()}};
}

command_summary policy_summary_by_name(const machine::tables& t, const std::string& name,
                                       std::uint64_t variant = 0) {
  const auto* policy =
      find_policy(t, name, t.scratch.tenant(), t.caller_permissions).value_or(nullptr);
  return {.about = {"policy", policy != nullptr ? tenant_or_none(policy->tenant()) : "", name},
          .n = {0, variant}};
}

std::optional<command_summary> policy_summary(const machine::tables& t, const cmd& c) {
  switch (c.op_case()) {
    case cmd::kPolicyCreate: {
      const auto& policy = c.policy_create().policy();
      return command_summary{
          .about = {"policy", tenant_or_none(tenant_or_default(policy.tenant())), policy.name()}};
    }
    case cmd::kPolicySet:
      return policy_summary_by_name(t, c.policy_set().policy().name(),
                                    c.policy_set().secrets().empty() ? 0 : 1);
    case cmd::kPolicyDelete:
      return policy_summary_by_name(t, c.policy_delete());
    case cmd::kPolicyRun: {
      const auto& run = c.policy_run();
      if (run.vm().empty()) return policy_summary_by_name(t, run.name());
      return command_summary{.about = {"vm", tenant_or_default(run.tenant()), run.vm()},
                             .n = {0, 1}};
    }
    case cmd::kPolicyClear: {
      const auto& clear = c.policy_clear();
      auto summary = policy_summary_by_name(t, clear.name(), clear.vm().empty() ? 0 : 1);
      summary.detail = clear.vm();
      return summary;
    }
    case cmd::kPolicyForget:
      return command_summary{.about = {"cluster"}, .detail = c.policy_forget()};
    default:
      return std::nullopt;
  }
}

command_summary summary_from_fields(const cmd& c) {
  using field = google::protobuf::FieldDescriptor;
  const auto* op = cmd::descriptor()->FindFieldByNumber(c.op_case());
  const std::string_view op_name{op->name()};
  command_summary out{.about = {op_name.substr(0, op_name.find('_'))}};
  const auto text = [](const google::protobuf::Message& m, const field* f) -> std::string_view {
    if (f == nullptr || f->is_repeated() || f->type() != field::TYPE_STRING) return {};
    return m.GetReflection()->GetStringReference(m, f, nullptr);
  };
  out.about.name = text(c, op);
  if (op->type() != field::TYPE_MESSAGE) return out;
  const auto& part = cmd::GetReflection()->GetMessage(c, op);
  const auto& fields = *part.GetDescriptor();
  if (const auto* tenant = fields.FindFieldByName("tenant"))
    out.about.tenant = tenant_or_default(text(part, tenant));
  out.about.name = text(part, fields.FindFieldByName("name"));
  const auto* node = fields.FindFieldByName("node");
  if (node != nullptr && !node->is_repeated() && node->type() == field::TYPE_UINT64)
    out.about.node = part.GetReflection()->GetUInt64(part, node);
  return out;
}

std::optional<command_summary> vm_or_disk_summary(const cmd& c, std::uint32_t level) {
  switch (c.op_case()) {
    case cmd::kVmCreate:
      return tenant_object_summary("vm", c.vm_create().spec());
    case cmd::kVmCheck:
      return tenant_object_summary("vm", c.vm_check().create().spec());
    case cmd::kVmAction:
      return tenant_object_summary("vm", c.vm_action(),
                                   static_cast<std::uint32_t>(c.vm_action().action()));
    case cmd::kVmMove:
      return tenant_object_summary("vm", c.vm_move(),
                                   c.vm_move().to() == 0 && !c.vm_move().anywhere() ? 1 : 0);
    case cmd::kReplicaMove:
      return tenant_object_summary("vm", c.replica_move());
    case cmd::kVmSet:
      return tenant_object_summary("vm", c.vm_set());
    case cmd::kVmUndelete: {
      auto out = tenant_object_summary("vm", c.vm_undelete().which());
      if (!c.vm_undelete().name().empty()) out.about.name = c.vm_undelete().name();
      return out;
    }
    case cmd::kTrashDelete:
      return tenant_object_summary("vm", c.trash_delete());
    case cmd::kSnapshotRestore: {
      const auto& back = c.snapshot_restore();
      return command_summary{.about = {"vm", tenant_or_default(back.tenant()), back.vm()},
                             .detail = back.image()};
    }
    case cmd::kDiskCreate:
      return with_number(tenant_object_summary("disk", c.disk_create()), c.disk_create().bytes());
    case cmd::kDiskAttach:
      return with_detail(tenant_object_summary("disk", c.disk_attach()), c.disk_attach().vm());
    case cmd::kDiskDetach:
      return tenant_object_summary("disk", c.disk_detach());
    case cmd::kDiskSet:
      if (c.disk_set().has_is_protected())
        return tenant_object_summary("disk", c.disk_set(), c.disk_set().is_protected() ? 2 : 3);
      if (level >= safe_backups_level && c.disk_set().has_skips_backup())
        return tenant_object_summary("disk", c.disk_set(), c.disk_set().skips_backup() ? 4 : 5);
      if (c.disk_set().has_io()) return tenant_object_summary("disk", c.disk_set(), 1);
      if (level >= relative_growth_level && c.disk_set().more_bytes() != 0)
        return with_number(tenant_object_summary("disk", c.disk_set(), 6),
                           c.disk_set().more_bytes());
      return with_number(tenant_object_summary("disk", c.disk_set()), c.disk_set().bytes());
    case cmd::kDiskMove:
      return with_detail(tenant_object_summary("disk", c.disk_move()), c.disk_move().pool());
    case cmd::kDiskDelete:
      return tenant_object_summary("disk", c.disk_delete());
    case cmd::kDiskUndo:
      return with_detail(tenant_object_summary("disk", c.disk_undo()), c.disk_undo().new_name());
    case cmd::kDiskVerify:
      return tenant_object_summary("disk", c.disk_verify(), c.disk_verify().abort() ? 1 : 0);
    case cmd::kDiskRemove: {
      const auto& id = c.disk_remove().id();
      return command_summary{
          .about = {"disk", {}, {}, c.disk_remove().node()},
          .generated_name = id.size() == uuid_bytes ? uuid_text(id) : std::string{}};
    }
    default:
      return std::nullopt;
  }
}

command_summary workflow_summary(const pb::WorkflowStart& start) {
  command_summary out{.about = {"cluster"},
                      .n = {0, static_cast<std::uint64_t>(start.kind_case())}};
  if (const auto& back = start.rollback().restore(); start.has_rollback())
    out.about = {"vm", tenant_or_default(back.tenant()), back.vm()};
  if (start.has_replace())
    out.about = {"vm", tenant_or_default(start.replace().tenant()), start.replace().vm()};
  if (start.has_removal()) out.about = {"node", {}, {}, start.removal()};
  return out;
}

command_summary any_command_summary(const machine::tables& t, const cmd& c) {
  if (auto summary = vm_or_disk_summary(c, t.level())) return std::move(*summary);
  if (auto summary = policy_summary(t, c)) return std::move(*summary);
  switch (c.op_case()) {
    case cmd::kNodeCordon:
      return {.about = {"node", {}, {}, c.node_cordon().node()},
              .n = {0, c.node_cordon().cordon() ? 0U : 1U}};
    case cmd::kNodeDrain:
      return {.about = {"node", {}, {}, c.node_drain().node()},
              .n = {0, c.node_drain().drain() ? 0U : 1U}};
    case cmd::kCheckedDrain:
      return {.about = {"node", {}, {}, c.checked_drain().drain().node()}};
    case cmd::kWorkflowStart:
      return workflow_summary(c.workflow_start());
    case cmd::kClockConfirm:
    case cmd::kMaintenanceStart:
    case cmd::kPowerOn:
    case cmd::kPowerOff:
      return {.about = {"cluster"}, .n = {0, c.power_off().cancel() ? 1U : 0U}};
    case cmd::kImageAdd:
      return image_summary(c.image_add().image(), c.image_add().node());
    case cmd::kImageDelete:
      return image_summary_by_name(t, c.image_delete());
    case cmd::kNetworkSet:
      return network_summary(c.network_set(), t.level());
    case cmd::kRuleCreate:
      return {.about = {"rule", tenant_or_default(c.rule_create().to_tenant()),
                        c.rule_create().name()}};
    case cmd::kRuleDelete:
      return rule_deletion_summary(t, c);
    case cmd::kStackAdopt: {
      const auto& object = c.stack_adopt().object();
      return {.about = {noun_of(object.kind()), tenant_or_none(object.tenant()), object.name()}};
    }
    case cmd::kPoolAdd:
      return {.about = {"pool", {}, c.pool_add().name()}, .detail = c.pool_add().directory()};
    case cmd::kQuotaSet:
      return quota_summary(c.quota_set(), t.level());
    case cmd::kQuotaDelete:
      return {.about = {"quota", c.quota_delete(), c.quota_delete()}};
    case cmd::kClusterSet:
      return settings_summary(c.cluster_set(), t.level());
    case cmd::kAccessSet:
      return access_summary(c.access_set(), t.level());
    case cmd::kSsoSet:
      return {.about = {"sso"}};
    case cmd::kTokenCreate:
      return token_summary(c.token_create());
    case cmd::kWebSessionOpen:
    case cmd::kWebSessionEnd:
      return {.about = {"token", {}, c.who().token()}};
    case cmd::kHostClaim:
      return {.about = {"token", {}, c.host_claim().token()}, .detail = c.host_claim().address()};
    case cmd::kAuthoritySet:
      return {.about = {"cluster", {}, {}, c.authority_set().node()}};
    case cmd::kTaskCancel:
      return {.about = {"task"}, .generated_name = std::to_string(c.task_cancel())};
    default:
      return summary_from_fields(c);
  }
}

}  // namespace

bool produces_event(const pb::Command& c, bool was_denied) noexcept {
  switch (c.op_case()) {
    case cmd::kKvPut:
    case cmd::kKvPuts:
    case cmd::kKvCas:
    case cmd::kKvDelete:
      return false;
    case cmd::kRestoreExpect:  // each restore has its own event
    case cmd::kPowerOffNext:   // repeats every poll
    case cmd::kVmCheck:        // changes nothing
      return was_denied;
    case cmd::kWorkflowStart:  // otherwise `node.remove` would precede a removal that may fail
      return was_denied || !c.workflow_start().has_removal();
    case cmd::kImageAdd:
    case cmd::kHostClaim:
    case cmd::kAuthoritySet:
      return true;
    default:
      const auto* rule = rule_of_command(static_cast<std::uint32_t>(c.op_case()));
      return rule != nullptr && rule->from != proposer::node;
  }
}

command_summary summary_of(const machine::tables& t, const pb::Command& c) {
  auto out = any_command_summary(t, c);
  out.n[0] = static_cast<std::uint64_t>(c.has_vm_check() ? cmd::kVmCreate : c.op_case());
  return out;
}

void emit_deletion_event(const command_context& w) {
  const auto summary = summary_of(w.tables, w.tables.scratch);
  emit_event(w, summary.about,
             describe::make_reason(describe::reason::COMMAND, {summary.n[0], summary.n[1]}));
}

}  // namespace blixard::state

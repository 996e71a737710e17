// Quotas: limits on the total resources of a tenant's VMs. A tenant without a quota is unlimited,
// and so is any resource that its quota does not mention. Lowering a quota below the current usage
// does not affect existing VMs and disks.
#include <algorithm>
#include <array>
#include <utility>

#include "runtime/base/text/names.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/rules/vm/spec.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

using google::protobuf::FieldDescriptor;

constexpr std::size_t quotas_max = 10'000;

const quota_table& quotas(const machine::tables& t) { return std::get<quota_table>(t.all); }

struct quota_amount {
  const char* what;  // the resource's name in messages
  bool has;          // true if the quota limits this resource
  std::uint64_t limit;
  std::uint64_t used;
  std::uint64_t more;
  bool bytes;
};

std::string quota_amount_text(const quota_amount& a, std::uint64_t n) {
  return a.bytes ? size_text(n) : std::to_string(n);
}

bool check_quota(const command_context& w, const demand& more, pb::Answer& answer) {
  const auto* quota = quotas(w.tables).find(more.tenant);
  if (quota == nullptr) return true;
  const auto* known = w.vms_and_nodes.tenants().find(more.tenant);
  const tenant_usage use = known == nullptr ? tenant_usage{} : *known;
  const resources& needs = more.takes;
  const std::array all{
      quota_amount{"VMs", quota->has_vms(), quota->vms(), use.vms, more.vms, false},
      quota_amount{"vcpus", quota->has_vcpus(), quota->vcpus(), use.takes.vcpus, needs.vcpus,
                   false},
      quota_amount{"memory", quota->has_memory_bytes(), quota->memory_bytes(),
                   use.takes.memory_bytes, needs.memory_bytes, true},
      quota_amount{"disk", quota->has_disk_bytes(), quota->disk_bytes(), use.takes.disk_bytes,
                   needs.disk_bytes, true}};
  const auto over = std::ranges::find_if(
      all, [](const quota_amount& a) { return a.has && a.more != 0 && a.used + a.more > a.limit; });
  if (over == all.end()) return true;
  refuse(answer, errc::quota_exceeded,
         "tenant " + quote(more.tenant) + " may have " + quota_amount_text(*over, over->limit) +
             " " + over->what + ", has " + quota_amount_text(*over, over->used) + ", and this " +
             (more.vms != 0           ? "VM needs "
              : needs.disk_bytes != 0 ? "disk needs "
                                      : "change needs ") +
             quota_amount_text(*over, over->more),
         "see `quota show " + std::string{more.tenant} + "`");
  return false;
}

void set_quota(const command_context& w, const pb::QuotaSet& wanted, pb::Answer& answer) {
  const auto& tenant = wanted.quota().tenant();
  if (!is_dns_label(tenant))
    return refuse(answer, errc::invalid_argument, "tenant " + quote(tenant) + name_rule);
  auto& table = std::get<quota_table>(w.tables.all);
  const auto* old = table.find(tenant);
  if (old == nullptr && table.items().size() >= quotas_max)
    return refuse(answer, errc::quota_exceeded,
                  "the cluster has " + std::to_string(quotas_max) + " quotas, its limit");
  pb::Quota now = old == nullptr ? pb::Quota{} : *old;
  now.MergeFrom(wanted.quota());
  now.clear_used();
  for (const auto field : wanted.lift())
    if (const auto* f = pb::Quota::descriptor()->FindFieldByNumber(static_cast<int>(field));
        f != nullptr && f->has_presence() && f->cpp_type() == FieldDescriptor::CPPTYPE_UINT64)
      now.GetReflection()->ClearField(&now, f);
  table.put(std::move(now));
  answer.mutable_done();
}

void delete_quota(const command_context& w, const std::string& tenant, pb::Answer& answer) {
  if (!std::get<quota_table>(w.tables.all).erase(tenant))
    return refuse(answer, errc::not_found, "tenant " + quote(tenant) + " has no quota",
                  "see `quota list`");
  answer.mutable_done();
}

/// Returns the quota with the tenant's current usage filled in.
pb::Quota quota_with_usage(const tenant_tree& tenants, const pb::Quota& quota) {
  pb::Quota out = quota;
  const auto* use = tenants.find(std::string_view{quota.tenant()});
  auto& used = *out.mutable_used();
  used.set_vms(use == nullptr ? 0 : use->vms);
  to_proto(use == nullptr ? resources{} : use->takes, *used.mutable_takes());
  return out;
}

void show_quota(const machine::tables& t, const std::string& tenant, const permissions& caller,
                pb::Answer& out) {
  const auto* quota = quotas(t).find(tenant);
  if (quota == nullptr || !caller.sees(tenant))
    return refuse(out, errc::not_found, "tenant " + quote(tenant) + " has no quota",
                  "`quota set " + tenant + " --vms 50` gives it one");
  *out.mutable_quotas()->add_items() = quota_with_usage(t.vms_and_nodes.tenants(), *quota);
}

}  // namespace

const rule_set& quota_rules() {
  using c = pb::Command;
  using q = pb::Query;
  static const rule_set quotas_and_use{
      .commands = {{c::kQuotaSetFieldNumber, 1, proposer::client, size_check::not_needed,
                    needs::admin_of_all, run<&c::quota_set, set_quota>},
                   {c::kQuotaDeleteFieldNumber, 1, proposer::client, size_check::not_needed,
                    needs::admin_of_all, run<&c::quota_delete, delete_quota>}},
      .queries = {{.field = q::kQuotaShowFieldNumber,
                   .needs = needs::any_role,
                   .answer = reply_filtered<&q::quota_show, show_quota>},
                  {.field = q::kQuotaListFieldNumber,
                   .needs = needs::any_role,
                   .list = [](const machine::tables& t, const q& query,
                              const list_options& options) -> std::unique_ptr<listing> {
                     return std::make_unique<named_listing<quota_table, pb::QuotaItems>>(
                         pb::Answer::kQuotasFieldNumber, quotas(t), query.quota_list().limit(),
                         query.quota_list().after(),
                         [tenants = t.vms_and_nodes.tenants(),
                          caller = options.caller_permissions](const auto& i) {
                           if (!caller.sees(i.message->tenant())) return std::string{};
                           return quota_with_usage(tenants, *i.message).SerializeAsString();
                         });
                   }}},
      .check_quota = check_quota};
  return quotas_and_use;
}

}  // namespace blixard::state

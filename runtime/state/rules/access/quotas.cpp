// Quotas: limits on the total resources of a tenant's VMs. A tenant without a quota is unlimited,
// and so is any resource that its quota does not mention. Lowering a quota below the current usage
// does not affect existing VMs and disks.
//
// The disk quota counts disks by their size, and images and snapshots by the data in their files.
// The trash may hold as much data again, so that a tenant at its limit can still replace a VM. The
// rest of the trash counts too. The state that a rollback has kept does not count, except as trash
// once its VM is deleted. The limit for a pool counts only the disks in that pool.
#include "runtime/state/rules/access/quotas.hpp"

#include <algorithm>
#include <array>
#include <map>
#include <set>
#include <string>
#include <utility>

#include "messages/domain/levels.hpp"
#include "messages/domain/pools.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/rules/cluster/revisions.hpp"
#include "runtime/state/rules/data/pools.hpp"
#include "runtime/state/rules/vm/spec.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

using google::protobuf::FieldDescriptor;

constexpr std::size_t quotas_max = 10'000;
constexpr std::size_t pool_limits_max = 64;

const quota_table& quotas(const machine::tables& t) { return std::get<quota_table>(t.all); }

/// A tenant's storage outside its disks.
struct other_storage {
  std::set<std::string_view> files;  // hashes; images with the same content share a file
  std::uint64_t image_bytes = 0;
  std::uint64_t trash_bytes = 0;

  /// The temporary image of an import or a restore counts only until a VM's disks stand for it.
  void add(const pb::Image& image, const machine::tables& t) {
    const auto& users = t.vms_and_nodes.by<image_index>();
    const bool is_kept = t.level() >= kept_states_level && image.source().has_kept();
    if (is_kept && t.vms_and_nodes.vm(vm_id{image.source().vm_id()})) return;
    for (const auto* list : {&image.files(), &image.memory_files()})
      for (const auto& file : *list) {
        const bool has_disk = !users.unwritten_from_base(file.hash()).empty() ||
                              !users.written_from_base(file.hash()).empty();
        if ((image.passing() && has_disk) || (!is_kept && !files.insert(file.hash()).second))
          continue;
        auto bytes =
            file.used_bytes() != 0 ? std::min(file.used_bytes(), file.bytes()) : file.bytes();
        // A restore must not need more quota than the VM that it creates.
        if (image.passing()) bytes = std::min(bytes, file.disk_bytes());
        (is_kept ? trash_bytes : image_bytes) += std::min(bytes, spec_limits::disk_max);
      }
  }
  [[nodiscard]] std::uint64_t charged_trash_bytes(const pb::Quota& quota) const {
    return quota.has_disk_bytes() ? trash_bytes - std::min(trash_bytes, quota.disk_bytes()) : 0;
  }
};

/// The check for a new VM ignores temporary images, because the VM may be created from one.
enum class temporary_images : std::uint8_t { count_unused, ignore };

/// Returns the storage of the tenant `only`, or of every tenant if that is empty. Takes time linear
/// in the number of images and the size of the trash.
std::map<std::string_view, other_storage> storage_by_tenant(const machine::tables& t,
                                                            std::string_view only,
                                                            temporary_images temporary) {
  std::map<std::string_view, other_storage> out;
  if (t.level() < storage_quota_level) return out;
  std::get<image_table>(t.all).items().for_each([&](const image_table::item& i) {
    const pb::Image& image = *i.message;
    if (!only.empty() && tenant_of(image) != only) return;
    if (image.passing() && temporary == temporary_images::ignore) return;
    out[tenant_of(image)].add(image, t);
  });
  const auto& trash = std::get<trash_table>(t.all).items();
  if (trash.empty()) return out;
  std::map<std::string_view, std::uint64_t> largest_replica;  // by the key in the trash
  t.vms_and_nodes.inventory().nodes.for_each([&](const node_usage& n) {
    for (const auto& files : n.info->trash())
      largest_replica[files.key()] = std::max(largest_replica[files.key()], files.bytes());
  });
  trash.for_each([&](const trash_table::item& i) {
    out[i.message->vm().spec().tenant()].trash_bytes += largest_replica[i.message->key()];
  });
  return out;
}

struct quota_amount {
  const char* what;  // the resource's name in messages
  bool has;          // true if the quota limits this resource
  std::uint64_t limit;
  std::uint64_t used;
  std::uint64_t more;
  bool bytes;
};

std::string quota_amount_text(const command_context& w, const quota_amount& a, std::uint64_t n) {
  return a.bytes ? size_text(n, w.level()) : std::to_string(n);
}

bool fits_pool_limits(const command_context& w, const pb::Quota& quota, const demand& more,
                      const char* subject, pb::Answer& answer) {
  const auto* known = w.vms_and_nodes.tenants().find(more.tenant);
  for (const auto& limit : quota.pools()) {
    const auto has = known == nullptr ? 0 : known->takes.in_pool(limit.name());
    const auto needs = more.takes.in_pool(limit.name());
    if (needs == 0 || has + needs <= limit.bytes()) continue;
    refuse(
        answer, errc::quota_exceeded,
        "tenant " + quote(more.tenant) + " may have " + size_text(limit.bytes(), w.level()) +
            " in pool " + quote(shown_pool(limit.name())) + ", has " + size_text(has, w.level()) +
            ", and this " + subject + " needs " + size_text(needs, w.level()),
        "see `quota show " + std::string{more.tenant} + "`", {.names = {std::string{more.tenant}}});
    return false;
  }
  return true;
}

/// Checks `more` against the quota. `subject` names the cause of the demand in the error.
bool fits_quota(const command_context& w, const pb::Quota& quota, const other_storage& other,
                const demand& more, const char* subject, pb::Answer& answer) {
  const auto* known = w.vms_and_nodes.tenants().find(more.tenant);
  const tenant_usage use = known == nullptr ? tenant_usage{} : *known;
  const resources& needs = more.takes;
  const auto trash_bytes = other.charged_trash_bytes(quota);
  const std::array all{
      quota_amount{"VMs", quota.has_vms(), quota.vms(), use.vms, more.vms, false},
      quota_amount{"vcpus", quota.has_vcpus(), quota.vcpus(), use.takes.vcpus, needs.vcpus, false},
      quota_amount{"memory", quota.has_memory_bytes(), quota.memory_bytes(), use.takes.memory_bytes,
                   needs.memory_bytes, true},
      quota_amount{"disk", quota.has_disk_bytes(), quota.disk_bytes(),
                   use.takes.in_all_pools() + other.image_bytes + trash_bytes,
                   more.is_move ? 0 : needs.in_all_pools(), true}};
  const auto over = std::ranges::find_if(
      all, [](const quota_amount& a) { return a.has && a.more != 0 && a.used + a.more > a.limit; });
  if (over == all.end()) return true;
  auto hint = "see `quota show " + std::string{more.tenant} + "`";
  if (&*over == &all.back() && other.image_bytes != 0)
    hint += "; " + size_text(other.image_bytes, w.level()) +
            " is in images and snapshots: see `image list` and `snapshot list`";
  if (&*over == &all.back() && trash_bytes != 0)
    hint += "; " + size_text(trash_bytes, w.level()) + " is in deleted VMs: see `trash list`";
  refuse(answer, errc::quota_exceeded,
         "tenant " + quote(more.tenant) + " may have " + quota_amount_text(w, *over, over->limit) +
             " " + over->what + ", has " + quota_amount_text(w, *over, over->used) + ", and this " +
             subject + " needs " + quota_amount_text(w, *over, over->more),
         std::move(hint), {.names = {std::string{more.tenant}}});
  return false;
}

bool check_quota(const command_context& w, const demand& more, pb::Answer& answer) {
  const auto* quota = quotas(w.tables).find(more.tenant);
  if (quota == nullptr) return true;
  const bool needs_disk = more.takes.in_all_pools() != 0;
  const auto temporary = more.vms != 0 ? temporary_images::ignore : temporary_images::count_unused;
  const auto other = quota->has_disk_bytes() && needs_disk
                         ? storage_by_tenant(w.tables, more.tenant, temporary)[more.tenant]
                         : other_storage{};
  const auto* subject = more.vms != 0 ? "VM" : needs_disk ? "disk" : "change";
  return fits_quota(w, *quota, other, more, subject, answer) &&
         (w.level() < pools_level || fits_pool_limits(w, *quota, more, subject, answer));
}

/// Keeps the last limit for each pool, sorted by name.
bool merge_pool_limits(pb::Quota& quota, const pb::QuotaSet& wanted, pb::Answer& answer) {
  std::map<std::string, std::uint64_t> all;
  for (const auto& limit : quota.pools()) all[stored_pool(limit.name())] = limit.bytes();
  for (const auto& name : wanted.lift_pools()) all.erase(stored_pool(name));
  quota.clear_pools();
  for (const auto& [name, bytes] : all) {
    auto& limit = *quota.add_pools();
    limit.set_name(name);
    limit.set_bytes(bytes);
  }
  if (all.size() > pool_limits_max)
    refuse(answer, errc::too_large,
           "a quota has limits for at most " + std::to_string(pool_limits_max) + " pools");
  return answer.error() == 0;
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
  const auto is_known = [&](const pb::PoolBytes& limit) {
    return check_pool_exists(w, stored_pool(limit.name()), answer);
  };
  if (w.level() >= pools_level && (!std::ranges::all_of(wanted.quota().pools(), is_known) ||
                                   !merge_pool_limits(now, wanted, answer)))
    return;
  for (const auto field : wanted.lift())
    if (const auto* f = pb::Quota::descriptor()->FindFieldByNumber(static_cast<int>(field));
        f != nullptr && f->has_presence() && f->cpp_type() == FieldDescriptor::CPPTYPE_UINT64)
      now.GetReflection()->ClearField(&now, f);
  record_change(w, now);
  table.put(std::move(now));
  answer.mutable_done();
}

void delete_quota(const command_context& w, const std::string& tenant, pb::Answer& answer) {
  if (!std::get<quota_table>(w.tables.all).erase(tenant))
    return refuse(answer, errc::not_found, "tenant " + quote(tenant) + " has no quota",
                  "see `quota list`");
  answer.mutable_done();
}

/// Fills in the current usage of quotas. It keeps no reference to the tables, so a listing can use
/// it while later entries are applied.
class quota_presenter {
 public:
  quota_presenter(const machine::tables& t, std::string_view only_tenant)
      : tenants_(t.vms_and_nodes.tenants()) {
    for (auto& [tenant, other] :
         storage_by_tenant(t, only_tenant, temporary_images::count_unused)) {
      other.files.clear();
      storage_.emplace(tenant, std::move(other));
    }
  }

  [[nodiscard]] pb::Quota shown(const pb::Quota& quota) const {
    pb::Quota out = quota;
    const auto* known = tenants_.find(std::string_view{quota.tenant()});
    tenant_usage use = known == nullptr ? tenant_usage{} : *known;
    auto& used = *out.mutable_used();
    if (const auto other = storage_.find(quota.tenant()); other != storage_.end()) {
      used.set_image_bytes(other->second.image_bytes);
      used.set_trash_bytes(other->second.charged_trash_bytes(quota));
    }
    used.set_vms(use.vms);
    to_proto(use.takes, *used.mutable_takes());
    used.mutable_takes()->set_disk_bytes(use.takes.in_all_pools() + used.image_bytes() +
                                         used.trash_bytes());
    used.mutable_takes()->clear_pools();
    for (const auto& limit : quota.pools()) {
      auto& in_pool = *used.mutable_takes()->add_pools();
      in_pool.set_name(limit.name());
      in_pool.set_bytes(use.takes.in_pool(limit.name()));
    }
    return out;
  }

 private:
  tenant_tree tenants_;
  std::map<std::string, other_storage> storage_;
};

void show_quota(const machine::tables& t, const std::string& tenant, const permissions& caller,
                pb::Answer& out) {
  const auto* quota = quotas(t).find(tenant);
  if (quota == nullptr || !caller.sees(tenant))
    return refuse(out, errc::not_found, "tenant " + quote(tenant) + " has no quota",
                  "`quota set " + tenant + " --vms 50` gives it one");
  *out.mutable_quotas()->add_items() = quota_presenter{t, tenant}.shown(*quota);
}

}  // namespace

bool check_image_quota(const command_context& w, const pb::Image& image, pb::Answer& answer) {
  const auto tenant = tenant_of(image);
  const auto* quota = quotas(w.tables).find(tenant);
  if (w.level() < storage_quota_level || quota == nullptr || !quota->has_disk_bytes()) return true;
  const auto before = storage_by_tenant(w.tables, tenant, temporary_images::count_unused)[tenant];
  auto after = before;
  after.add(image, w.tables);
  return fits_quota(w, *quota, before, {tenant, 0, {0, 0, after.image_bytes - before.image_bytes}},
                    image.has_source() ? "snapshot" : "image", answer);
}

std::vector<pb::Quota> quotas_with_usage(const machine::tables& t) {
  std::vector<pb::Quota> out;
  const auto& all = std::get<quota_table>(t.all).items();
  if (all.empty()) return out;
  const quota_presenter presenter{t, {}};
  all.for_each([&](const quota_table::item& i) { out.push_back(presenter.shown(*i.message)); });
  return out;
}

const rule_set& quota_rules() {
  using c = pb::Command;
  using q = pb::Query;
  static const rule_set quotas_and_use{
      .commands = {{c::kQuotaSetFieldNumber, 1, proposer::client, size_check::not_needed,
                    replica_effect::none, data_flow::none, needs::admin_of_all,
                    run<&c::quota_set, set_quota>},
                   {c::kQuotaDeleteFieldNumber, 1, proposer::client, size_check::not_needed,
                    replica_effect::none, data_flow::none, needs::admin_of_all,
                    run<&c::quota_delete, delete_quota>}},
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
                         [presenter = quota_presenter{t, {}},
                          caller = options.caller_permissions](const auto& i) {
                           if (!caller.sees(i.message->tenant())) return std::string{};
                           return presenter.shown(*i.message).SerializeAsString();
                         });
                   }}},
      .check_quota = check_quota};
  return quotas_and_use;
}

}  // namespace blixard::state

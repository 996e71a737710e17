// The `quota` commands, which limit the resources of tenants.
#include <algorithm>
#include <array>
#include <utility>

#include "messages/domain/pools.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/format_helpers.hpp"
#include "runtime/cli/core/procedure.hpp"

namespace blixard::cli {
namespace {

using namespace build;

constexpr std::array tenant_arg{
    arg_spec{.name = "TENANT", .kind = completes::listed, .choices = "quota"}};
constexpr std::array own_tenant_arg{
    arg_spec{.name = "TENANT", .kind = completes::listed, .optional = true, .choices = "quota"}};
constexpr std::array quota_set_flags{
    flag_spec{.name = "--vms",
              .value = "N",
              .help = "maximum number of VMs; 'none' removes the limit",
              .kind = completes::number},
    flag_spec{.name = "--vcpus",
              .value = "N",
              .help = "maximum total vCPUs; 'none' removes the limit",
              .kind = completes::number},
    flag_spec{.name = "--memory",
              .value = "SIZE",
              .help = "maximum total memory; 'none' removes the limit"},
    flag_spec{
        .name = "--disk",
        .value = "SIZE",
        .help = "maximum total size of disks, images and snapshots; 'none' removes the limit"},
    flag_spec{.name = "--pool",
              .value = "POOL=SIZE",
              .help = "maximum total size of the disks in a pool; 'none' removes the limit",
              .repeated = true}};
constexpr std::array quota_list_flags{limit, after, stale};

checked check_tenant(const invocation& i) {
  if (is_dns_label(i.arg(0))) return {};
  return refuse(build::quoted(i.arg(0)) + " is not a valid name", label_hint(i.arg(0)));
}

checked add_pool_limits(const invocation& i, pb::QuotaSet& to) {
  for (const auto& text : i.values("--pool")) {
    const auto equals = text.find('=');
    const auto name = text.substr(0, equals);
    if (equals == std::string::npos || !is_dns_label(name))
      return refuse_value("--pool", build::quoted(text) + " is not POOL=SIZE", "such as ssd=100G");
    if (text.substr(equals + 1) == "none") {
      to.add_lift_pools(name);
      continue;
    }
    const auto bytes = parse_memory_or_disk_size(text.substr(equals + 1));
    if (!bytes) return at_flag("--pool", bytes.error());
    auto& pool_limit = *to.mutable_quota()->add_pools();
    pool_limit.set_name(name);
    pool_limit.set_bytes(*bytes);
  }
  return {};
}

/// Limits that are not given stay unchanged; "none" removes a limit.
result set_quota(const invocation& i, const request_context& c) {
  using q = pb::Quota;
  if (auto ok = check_tenant(i); !ok) return tl::unexpected(ok.error());
  pb::Command command;
  auto& wanted = *command.mutable_quota_set();
  wanted.mutable_quota()->set_tenant(i.args[0]);
  if (auto ok = add_pool_limits(i, wanted); !ok) return tl::unexpected(ok.error());
  bool any = i.has("--pool");
  const std::array<std::tuple<std::string_view, std::uint32_t, void (q::*)(std::uint64_t)>, 4> all{
      {{"--vms", q::kVmsFieldNumber, &q::set_vms},
       {"--vcpus", q::kVcpusFieldNumber, &q::set_vcpus},
       {"--memory", q::kMemoryBytesFieldNumber, &q::set_memory_bytes},
       {"--disk", q::kDiskBytesFieldNumber, &q::set_disk_bytes}}};
  for (const auto& [flag, field, put] : all) {
    const auto text = i.value(flag);
    if (!text) continue;
    any = true;
    if (text == "none") {
      wanted.add_lift(field);
      continue;
    }
    const bool is_size = flag == "--memory" || flag == "--disk";
    const auto n = is_size ? parse_memory_or_disk_size(*text) : parse_unsigned(*text);
    if (!n) return at_flag(flag, n.error());
    (wanted.mutable_quota()->*put)(*n);
  }
  if (!any) return refuse("no limit given", "such as --vms 50 or --memory 200G");
  return propose(frame_kind::command, command, c);
}

result delete_quota(const invocation& i, const request_context& c) {
  if (auto ok = check_tenant(i); !ok) return tl::unexpected(ok.error());
  pb::Command command;
  command.set_quota_delete(i.args[0]);
  return propose(frame_kind::command, command, c);
}

result show_quota(const invocation& i, const request_context& c) {
  if (auto ok = i.args.empty() ? checked{} : check_tenant(i); !ok)
    return tl::unexpected(ok.error());
  pb::Query query;
  query.set_quota_show(std::string{tenant_or_default(i.arg(0))});
  return read_request(query, i, c);
}

result list_quotas(const invocation& i, const request_context& c) {
  const auto most = limit_flag(i);
  if (!most) return tl::unexpected(most.error());
  pb::Query query;
  query.mutable_quota_list()->set_limit(*most);
  query.mutable_quota_list()->set_after(i.value("--after").value_or(""));
  return read_request(query, i, c);
}

// ---------------------------------------------------------------- answers

/// Returns "3/50", or "3" if there is no limit.
std::string use_text(std::uint64_t used, bool limited, std::uint64_t most) {
  return std::to_string(used) + (limited ? "/" + std::to_string(most) : "");
}
std::string size_use_text(std::uint64_t used, bool limited, std::uint64_t most) {
  return format_size(used) + (limited ? "/" + format_size(most) : "");
}

std::uint64_t used_in_pool(const pb::Quota& q, const std::string& pool) {
  const auto& all = q.used().takes().pools();
  const auto found = std::ranges::find(all, pool, &pb::PoolBytes::name);
  return found == all.end() ? 0 : found->bytes();
}

std::string quotas_text(const pb::QuotaItems& quotas) {
  if (quotas.items().empty()) return "no quotas\n";
  text_table table({"TENANT", ">VMS", ">VCPUS", ">MEMORY", ">DISK"});
  std::string below;
  for (const auto& q : quotas.items()) {
    const auto& takes = q.used().takes();
    table.add({q.tenant(), use_text(q.used().vms(), q.has_vms(), q.vms()),
               use_text(takes.vcpus(), q.has_vcpus(), q.vcpus()),
               size_use_text(takes.memory_bytes(), q.has_memory_bytes(), q.memory_bytes()),
               size_use_text(takes.disk_bytes(), q.has_disk_bytes(), q.disk_bytes())});
    const auto add_part = [&](std::uint64_t bytes, const char* what) {
      if (bytes != 0) below += q.tenant() + ": DISK includes " + format_size(bytes) + what;
    };
    add_part(q.used().image_bytes(), " of images and snapshots\n");
    add_part(q.used().trash_bytes(), " of deleted VMs in the trash\n");
    for (const auto& pool : q.pools())
      below += q.tenant() + ": " + size_use_text(used_in_pool(q, pool.name()), true, pool.bytes()) +
               " in pool " + shown_pool(pool.name()) + "\n";
  }
  return table.str() + below + truncation_note(quotas.truncated(), quotas.next());
}

/// A limit that is not set is null.
json quota_json(const pb::Quota& q) {
  const auto most = [](bool limited, std::uint64_t n) { return limited ? json(n) : json(nullptr); };
  auto used = resources_json(q.used().takes());
  used["vms"] = q.used().vms();
  used["image_bytes"] = q.used().image_bytes();
  used["trash_bytes"] = q.used().trash_bytes();
  used["disk_bytes"] = q.used().takes().disk_bytes();
  json pools = json::array();
  for (const auto& pool : q.pools())
    pools.push_back({{"name", shown_pool(pool.name())},
                     {"disk_bytes", pool.bytes()},
                     {"used_bytes", used_in_pool(q, pool.name())}});
  return with_meta({{"tenant", q.tenant()},
                    {"vms", most(q.has_vms(), q.vms())},
                    {"vcpus", most(q.has_vcpus(), q.vcpus())},
                    {"memory_bytes", most(q.has_memory_bytes(), q.memory_bytes())},
                    {"disk_bytes", most(q.has_disk_bytes(), q.disk_bytes())},
                    {"pools", std::move(pools)},
                    {"used", std::move(used)}},
                   q.meta());
}

}  // namespace

const resource& quota_resource() {
  static const resource all{
      .commands =
          {{"quota", "set", tenant_arg, quota_set_flags, "set a tenant's resource limits",
            "quota set acme --vms 50 --memory 200G", contract::log_entry(harmless), action::request,
            set_quota},
           {"quota", "show", own_tenant_arg, stale_flag, "show a tenant's limits and usage",
            "quota show acme", contract::read("Quota"), action::request, show_quota},
           {"quota", "list", no_args, quota_list_flags, "list the tenants that have limits",
            "quota list", contract::read("QuotaList"), action::request, list_quotas},
           {"quota", "delete", tenant_arg, no_flags, "remove all limits of a tenant",
            "quota delete acme",
            contract::log_entry(destroys(
                "The tenant's limits are deleted, so it can use all resources of the cluster.")),
            action::request, delete_quota}},
      .views = {{pb::Answer::kQuotasFieldNumber,
                 [](const command_result& r, const invocation&, std::size_t) {
                   return quotas_text(r.answer->quotas());
                 },
                 [](const command_result& r, const invocation* inv) {
                   const auto& quotas = r.answer->quotas();
                   if (inv != nullptr && inv->spec->verb == "show" && quotas.items_size() == 1)
                     return quota_json(quotas.items(0));
                   return page_json("quotas", quotas.items(), quota_json, quotas.truncated(),
                                    quotas.next());
                 }}}};
  return all;
}

}  // namespace blixard::cli

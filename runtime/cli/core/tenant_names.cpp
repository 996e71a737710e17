#include "runtime/cli/core/tenant_names.hpp"

#include <algorithm>
#include <span>
#include <string>
#include <vector>

#include "runtime/base/text/names.hpp"
#include "runtime/cli/core/build_helpers.hpp"

namespace blixard::cli {
namespace {

bool names_tenant_object(const command_spec& c, const arg_spec& a) {
  return a.kind == completes::vm || a.choices == "image" || a.choices == "policy" ||
         a.choices == "trash" || a.choices == "service" || c.group == "rule" ||
         (a.kind == completes::name &&
          (c.group == "vm" || c.group == "disk" || c.group == "backup" || c.group == "service"));
}

/// Returns the words that name VMs or disks, with one list for each argument or flag.
std::vector<std::span<std::string>> object_names_in(invocation& inv) {
  std::vector<std::span<std::string>> out;
  const auto& spec = *inv.spec;
  for (std::size_t i = 0; i < std::min(spec.args.size(), inv.args.size()); ++i)
    if (names_tenant_object(spec, spec.args[i]))
      out.push_back(std::span{inv.args}.subspan(i, spec.args[i].several ? inv.args.size() - i : 1));
  for (const auto& flag : spec.flags)
    if ((flag.kind == completes::vm || flag.name == "--as") && inv.has(flag.name))
      out.emplace_back(inv.flags.find(flag.name)->second);
  return out;
}

}  // namespace

std::string_view tenant_in(std::string_view word) {
  const auto slash = word.find('/');
  if (slash == std::string_view::npos) return {};
  const auto tenant = word.substr(0, slash);
  return is_dns_label(tenant) && is_dns_label(word.substr(slash + 1)) ? tenant : "";
}

tl::expected<void, error> resolve_tenant_names(invocation& inv) {
  const auto lists = object_names_in(inv);
  const auto& flags = inv.spec->flags;
  if (lists.empty() || std::ranges::find(flags, "--tenant", &flag_spec::name) == flags.end())
    return {};
  const bool is_batch = inv.args.size() > 1 && inv.spec->args.back().several &&
                        inv.spec->args.back().kind == completes::vm;
  if (is_batch && !inv.has("--tenant")) return {};
  const std::string first{tenant_in(lists.front().front())};
  const bool is_implied = !inv.has("--tenant") && !first.empty();
  const auto tenant = is_implied ? first : build::tenant_of(inv);
  for (const auto& list : lists)
    for (auto& word : list) {
      std::string own{tenant_in(word)};
      const bool is_qualified = !own.empty();
      // Next to "shop/db", a list prints "web" for a VM of the default tenant.
      if (!is_qualified && is_implied && &list == &lists.front()) own = default_tenant;
      if (!own.empty() && own != tenant)
        return build::refuse(build::quoted(word) + " belongs to tenant " + own +
                                 ", but the command applies to tenant " + build::quoted(tenant),
                             inv.spec->verb == "rename"
                                 ? "to move a VM, run `backup create VM FILE` and then "
                                   "`backup restore FILE --tenant T`"
                                 : "all names must belong to one tenant, which --tenant selects");
      if (is_qualified) word.erase(0, own.size() + 1);
    }
  if (is_implied) inv.flags["--tenant"] = {tenant};
  return {};
}

bool is_tenant_scoped(const command_spec& c) {
  return c.group != "network" && c.group != "access" && c.group != "notify" &&
         std::ranges::find(c.flags, "--tenant", &flag_spec::name) != c.flags.end();
}

bool names_no_tenant(const invocation& inv) {
  if (inv.spec->act == action::watch) {
    const auto watched = parse_command(inv.args);
    return watched && watched->spec->act != action::watch && watched->spec->group != "quota" &&
           names_no_tenant(*watched);
  }
  if (inv.spec->name() == "quota show") return inv.args.empty();
  // Without a name, --tenant would turn `backup restore` into restoring a whole tenant.
  const bool names_objects = !inv.args.empty() || inv.has("--vm") ||
                             inv.spec->act == action::several || selects_by_label(inv);
  return is_tenant_scoped(*inv.spec) && names_objects && !inv.has("--tenant");
}

tl::expected<void, error> imply_tenant(const pb::Caller& caller, invocation& inv) {
  if (caller.grants_size() != 1 || !names_no_tenant(inv)) return {};
  const auto& only = caller.grants(0).tenant();
  if (!is_dns_label(only) || only == default_tenant) return {};
  if (inv.spec->act == action::watch) {
    inv.args.insert(inv.args.begin() + 2, {"--tenant", only});  // after the group and the verb
    return {};
  }
  if (inv.spec->group == "quota") {
    inv.args = {only};
    return {};
  }
  inv.flags["--tenant"] = {only};
  return resolve_tenant_names(inv);
}

}  // namespace blixard::cli

// Finds the objects that have one name, in a table in which each tenant has its own names. Their
// keys are the name, or begin with the name and a comma, so they are adjacent.
#pragma once

#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/domain/object_keys.hpp"
#include "messages/errc.hpp"
#include "runtime/base/text/names.hpp"

namespace blixard::state {

/// Returns the objects with that name for which `keep` is true, in the order of their tenants.
template <class Table, class Predicate>
[[nodiscard]] auto namesakes_in(const Table& table, std::string_view name, Predicate&& keep) {
  std::vector<decltype(table.find(name))> out;
  table.items().for_each_from(name, [&](const typename Table::item& i) {
    if (i.message->name() == name && keep(*i.message)) out.push_back(i.message.get());
    return i.message->name() == name;
  });
  return out;
}

/// Returns where a listing continues. A plain name stands for all objects that have it.
[[nodiscard]] inline std::string after_all_namesakes(const std::string& after) {
  return is_dns_label(after) ? key_in_tenant("~", after) : after;
}

/// Returns the one of several namesakes that a name without a tenant means: as for VMs, that of the
/// default tenant. `label` is such as "policy 'nightly'". Precondition: `found` is not empty.
template <class Object, class TenantOf>
[[nodiscard]] tl::expected<const Object*, error> one_of_namesakes(
    const std::vector<const Object*>& found, const std::string& label, TenantOf&& tenant_of) {
  for (const auto* one : found)
    if (found.size() == 1 || tenant_of(*one) == default_tenant) return one;
  return tl::unexpected(
      make_error(errc::invalid_argument, label + " exists in several tenants", "add --tenant"));
}

}  // namespace blixard::state

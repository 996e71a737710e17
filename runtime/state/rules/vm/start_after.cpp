// See start_after.hpp.
#include "runtime/state/rules/vm/start_after.hpp"

#include <algorithm>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "runtime/state/core/text.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

/// Returns why `vm` cannot start after `first`, or an empty string if it can.
std::string start_order_problem(const fleet& all, const pb::VmSpec& vm, std::string_view first) {
  // The views point to names in the state, which does not change while this function runs.
  std::map<std::string_view, std::string_view> awaited_by{{first, {}}};
  std::vector<std::string_view> to_visit{first};
  while (!to_visit.empty() && !awaited_by.contains(vm.name())) {
    if (awaited_by.size() > after_max_vms)
      return "would start after more than " + std::to_string(after_max_vms) + " other VMs";
    const auto name = to_visit.back();
    to_visit.pop_back();
    if (const auto other = all.vm(vm.tenant(), name))
      for (const auto& earlier : other->spec().after())
        if (awaited_by.try_emplace(earlier, name).second) to_visit.emplace_back(earlier);
  }
  if (!awaited_by.contains(vm.name())) return {};
  std::string cycle;
  for (std::string_view name = vm.name(); !name.empty(); name = awaited_by.at(name))
    cycle.insert(0, " after " + std::string{name});
  return "would wait for itself: " + vm.name() + cycle;
}

}  // namespace

bool check_start_order(const fleet& all, const pb::VmSpec& before, const pb::VmSpec& next,
                       pb::Answer& answer) {
  for (const auto& name : next.after()) {
    if (const auto why = start_order_problem(all, next, name); !why.empty()) {
      refuse(answer, errc::invalid_argument, "VM " + quote(next.name()) + " " + why);
      return false;
    }
    const bool is_new = std::ranges::find(before.after(), name) == before.after().end();
    if (is_new && !all.vm(next.tenant(), name)) {
      refuse(answer, errc::not_found,
             "there is no VM " + quote(name) + " that " + quote(next.name()) + " could start after",
             "create that VM first; see `vm list`", {.flag = "--after", .names = {name}});
      return false;
    }
  }
  return true;
}

void drop_start_order_cycles(const fleet& all, pb::VmSpec& spec) {
  google::protobuf::RepeatedPtrField<std::string> kept;
  for (const auto& name : spec.after())
    if (start_order_problem(all, spec, name).empty()) *kept.Add() = name;
  spec.mutable_after()->Swap(&kept);
}

}  // namespace blixard::state

// Finds what one object of a stack has to give up before another can take it (object_plan.hpp).
#include <algorithm>

#include "runtime/base/text/ip_address.hpp"
#include "runtime/cli/commands/stacks/object_plan.hpp"
#include "runtime/cli/commands/stacks/object_settings.hpp"

namespace blixard::cli {
namespace {

/// Turns "8080:80/udp" into "8080/udp".
std::string host_port_in(const std::string& text) {
  return text.substr(0, text.find_first_of(":/")) + (text.ends_with("/udp") ? "/udp" : "");
}

std::string claimed_address(const std::string& text) {
  const auto address = parse_ip(text.substr(0, text.find('/')));
  return address ? to_text(*address) : text;
}

bool is_in_the_way(const settings& old, const settings& next) {
  const auto overlap = [&](const char* key) {
    const auto a = parse_prefix(value_in(old, key));
    const auto b = parse_prefix(value_in(next, key));
    return a && b && (a->has(*b) || b->has(*a));
  };
  return overlap("subnet") || overlap("subnet6") ||
         (old.contains("bridge") && value_in(old, "bridge") == value_in(next, "bridge") &&
          value_in(old, "vlan") == value_in(next, "vlan"));
}

void find_networks_in_the_way(plan_context& context, const object_id& old,
                              const existing_object& object) {
  if (!context.options.prune || !context.stack.owns(object.meta) || context.declared.contains(old))
    return;
  const auto values = object.values();
  for (const auto& next : context.stack.objects)
    if (next.id.kind == pb::ObjectRef::NETWORK && is_in_the_way(values, next.is->values)) {
      context.old_networks.insert(old.name);
      context.late_networks.insert(next.id.name);
    }
}

}  // namespace

void find_contested(plan_context& context) {
  for (const auto& [id, declared] : context.declared) {
    if (id.kind != pb::ObjectRef::VM && id.kind != pb::ObjectRef::SERVICE) continue;
    for (const char* key : {"ip", "mac"})
      for (const auto& text : values_in(declared->values, key))
        context.claims[claimed_address(text)] = id;
    for (const char* key : {"publish", "port"})
      for (const auto& text : values_in(declared->values, key))
        context.claims[host_port_in(text)] = id;
  }
  for (const auto& [id, object] : context.cluster.all()) {
    if (id.kind == pb::ObjectRef::NETWORK) find_networks_in_the_way(context, id, object);
    if (id.kind != pb::ObjectRef::VM || !context.declared.contains(id)) continue;
    for (const auto& [key, addresses] : assigned_addresses_of(*object.vm))
      for (const auto& address : addresses) context.holders[address] = id;
  }
}

setting_values ports_that_stay(const object_plan& plan, std::string_view key) {
  auto out = values_in(plan.current, key);
  std::erase_if(out, [&](const std::string& port) {
    const auto host = host_port_in(port);
    return plan.context.claims.contains(host) &&
           std::ranges::count(values_in(plan.wanted, key), host, host_port_in) == 0;
  });
  return out;
}

bool has_to_go_first(const object_plan& pruned) {
  auto& context = pruned.context;
  if (!context.options.makes_room) return false;
  const auto& object = *context.cluster.find(pruned.id);
  auto values = object.values();
  if (pruned.id.kind == pb::ObjectRef::VM)
    for (auto& [key, addresses] : assigned_addresses_of(*object.vm)) values[key] = addresses;
  const auto has = [&](const char* key, const auto& is_wanted) {
    return std::ranges::any_of(values_in(values, key), is_wanted);
  };
  const auto is_address = [&](const auto& a) {
    return context.claims.contains(claimed_address(a));
  };
  const auto is_port = [&](const auto& p) { return context.claims.contains(host_port_in(p)); };
  const bool goes_first =
      context.options.deletes_first || has("ip", is_address) || has("mac", is_address) ||
      has("publish", is_port) || has("port", is_port) ||
      has("network", [&](const auto& name) { return context.old_networks.contains(name); });
  if (goes_first) context.deleted_first.add(pruned.id.label());
  return goes_first;
}

bool gives_address_away(const object_plan& vm) {
  if (ports_that_stay(vm, "port") != values_in(vm.current, "port")) return true;
  if (!vm.changes("ip") && !vm.changes("mac") && !vm.changes("network")) return false;
  for (const auto& [key, addresses] : assigned_addresses_of(*vm.existing->vm))
    for (const auto& address : addresses)
      if (const auto claim = vm.context.claims.find(address);
          claim != vm.context.claims.end() && claim->second != vm.id)
        return true;
  return false;
}

/// Follows one holder per VM. The dry run refuses a cycle, in which no VM can go first.
int address_round(const plan_context& context, const object_id& vm) {
  constexpr int rounds_max = 100;
  const auto* at = &vm;
  int round = 0;
  for (; round < rounds_max; ++round) {
    const object_id* holder = nullptr;
    for (const char* key : {"ip", "mac"})
      for (const auto& text : values_in(context.declared.at(*at)->values, key))
        if (const auto found = context.holders.find(claimed_address(text));
            found != context.holders.end() && found->second != *at)
          holder = &found->second;
    if (holder == nullptr) break;
    at = holder;
  }
  return round;
}

}  // namespace blixard::cli

#include "runtime/network/plan/vm_selectors.hpp"

#include "runtime/base/text/hash_text.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/state/rules/network/firewall_rules.hpp"

namespace blixard::network {

std::string vm_selectors::protected_by(const pb::Rule& rule) {
  return name_for(rule.to_tenant(), rule.network(), rule.to());
}

std::string vm_selectors::peers_of(const pb::Rule& rule) {
  return name_for(rule.from_tenant(), rule.network(), rule.from());
}

std::string vm_selectors::neighbours_of(const pb::Vm& vm, const pb::Nic& nic) {
  return name_for(vm.spec().tenant(), nic.network(), {});
}

std::string vm_selectors::name_for(const std::string& tenant, const std::string& network,
                                   const labels& wanted) {
  std::set<std::string> in_order;
  for (const auto& l : wanted) in_order.insert(l.key() + "=" + l.value());
  auto selector_text = tenant + "/" + network;
  for (const auto& one : in_order) selector_text += "/" + one;
  const auto [known, is_new] = names_.try_emplace(selector_text);
  if (!is_new) return known->second;
  const auto hash = hash_text(selector_text);
  selector s{.target = {},
             .name = "s" + hex_encode({reinterpret_cast<const char*>(&hash), sizeof hash}),
             .text = selector_text};
  while (!used_names_.insert(s.name).second) s.name += 'x';
  known->second = s.name;
  s.target.set_to_tenant(tenant);
  s.target.set_network(network);
  *s.target.mutable_to() = wanted;
  selectors_[{tenant, in_order.empty() ? "" : *in_order.begin()}].push_back(std::move(s));
  return known->second;
}

vm_selectors vm_selectors::except(const vm_selectors& old) const {
  vm_selectors out;
  for (const auto& [key, all] : selectors_)
    for (const auto& s : all) {
      const auto known = old.names_.find(s.text);
      if (known != old.names_.end() && known->second == s.name) continue;
      out.names_[s.text] = s.name;
      out.used_names_.insert(s.name);
      out.selectors_[key].push_back(s);
    }
  return out;
}

std::optional<std::set<vm_id>> vm_selectors::candidates(const state::label_index& index) const {
  std::set<vm_id> out;
  for (const auto& [key, all] : selectors_)
    for (const auto& s : all) {
      if (s.target.to().empty()) return std::nullopt;
      for (const vm_id id : index.candidates(s.target.to_tenant(), s.target.to(0))) out.insert(id);
    }
  return out;
}

void vm_selectors::each_set_of(const pb::Vm& vm, const pb::Nic& nic,
                               const std::function<void(const std::string&)>& f) const {
  const auto visit = [&](const std::string& label) {
    const auto found = selectors_.find({vm.spec().tenant(), label});
    if (found == selectors_.end()) return;
    for (const auto& s : found->second)
      if (state::is_protected(s.target, vm, nic)) f(s.name);
  };
  visit("");
  for (const auto& l : vm.spec().labels()) visit(l.key() + "=" + l.value());
}

}  // namespace blixard::network

#include "runtime/state/core/address_book.hpp"

#include <algorithm>
#include <set>

#include "messages/domain/networks.hpp"

namespace blixard::state {
namespace {

std::uint32_t key_of(const pb::PublishedPort& port) noexcept {
  return port.host() | (port.udp() ? 1U << 16U : 0U);
}

bool same_message(const google::protobuf::MessageLite& a, const google::protobuf::MessageLite& b) {
  return a.SerializeAsString() == b.SerializeAsString();
}

template <class Items>
bool are_same_messages(const Items& a, const Items& b) {
  return std::equal(a.begin(), a.end(), b.begin(), b.end(), same_message);
}

bool has_same_addresses(const pb::Vm& a, const pb::Vm& b) {
  return are_same_messages(a.nics(), b.nics()) &&
         are_same_messages(a.next().nics(), b.next().nics()) &&
         are_same_messages(a.spec().publish(), b.spec().publish()) &&
         are_same_messages(a.spec().ports(), b.spec().ports()) &&
         are_same_messages(a.runs_as().ports(), b.runs_as().ports()) &&
         a.spec().uuid() == b.spec().uuid();
}

/// Visits the VM's current NICs and those for its next start, whose addresses are reserved too.
template <class F>
void each_nic(const pb::Vm& vm, F&& f) {
  for (const auto& nic : vm.nics()) f(nic);
  for (const auto& nic : vm.next().nics()) f(nic);
}

/// A MAC address derived from an IP address is unique already and needs no index entry.
bool needs_mac_entry(const pb::Nic& nic) { return is_on_lan(nic) || !nic.made_mac().empty(); }

template <class F>
void each_lan_address(const pb::Nic& nic, F&& f) {
  for (const bool is_6 : {false, true})
    if (const auto address = nic.has_lan() ? parse_ip(address_of(nic, is_6)) : std::nullopt)
      f(*address);
}

vm_id owner_in(const std::map<std::string, vm_id>& all, const std::string& key) {
  const auto it = all.find(key);
  return it == all.end() ? vm_id{} : it->second;
}

std::set<std::string> networks_of(const pb::Vm& vm) {
  std::set<std::string> out;
  each_nic(vm, [&](const pb::Nic& nic) { out.insert(nic.network()); });
  return out;
}

}  // namespace

void address_book::update(const pb::Vm* old, const pb::Vm* now) {
  if (old != nullptr && now != nullptr && has_same_addresses(*old, *now)) return;
  if (old != nullptr) remove(*old);
  if (now != nullptr) add(*now);
}

/// Two VMs can share an address only in a fabricated log. The first VM then keeps it.
void address_book::add(const pb::Vm& vm) {
  const vm_id id{vm.id()};
  for (const auto& network : networks_of(vm)) ++vms_[network];
  each_nic(vm, [&](const pb::Nic& nic) {
    each_lan_address(nic, [&](const ip_address& address) { lan_.emplace(address, id); });
    if (const auto address = parse_ipv4(nic.address()); address && !nic.has_lan())
      addresses_[nic.network()].emplace(*address, id);
    if (needs_mac_entry(nic)) macs_.emplace(nic.mac(), id);
  });
  if (!vm.spec().uuid().empty()) uuids_.emplace(vm.spec().uuid(), id);
  for (const auto* spec : {&vm.spec(), &vm.runs_as()})
    for (const auto& port : spec->ports()) forwards_[port.host()].insert(id);
  if (vm.nics().empty()) return;
  for (const auto& port : vm.spec().publish()) ports_.emplace(key_of(port), id);
}

void address_book::remove(const pb::Vm& vm) {
  const vm_id id{vm.id()};
  for (const auto& network : networks_of(vm))
    if (--vms_[network] == 0) vms_.erase(network);
  each_nic(vm, [&](const pb::Nic& nic) {
    if (with_mac(nic.mac()) == id) macs_.erase(nic.mac());
    each_lan_address(nic, [&](const ip_address& address) {
      if (const auto it = lan_.find(address); it != lan_.end() && it->second == id) lan_.erase(it);
    });
    const auto address = parse_ipv4(nic.address());
    if (!address || nic.has_lan()) return;
    auto& all = addresses_[nic.network()];
    if (const auto it = all.find(*address); it != all.end() && it->second == id) all.erase(it);
    if (all.empty()) addresses_.erase(nic.network());
  });
  if (with_given_uuid(vm.spec().uuid()) == id) uuids_.erase(vm.spec().uuid());
  for (const auto* spec : {&vm.spec(), &vm.runs_as()})
    for (const auto& port : spec->ports()) {
      auto& users = forwards_[port.host()];
      users.erase(id);
      if (users.empty()) forwards_.erase(port.host());
    }
  for (const auto& port : vm.spec().publish())
    if (const auto it = ports_.find(key_of(port)); it != ports_.end() && it->second == id)
      ports_.erase(it);
}

const address_book::taken& address_book::addresses(std::string_view network) const {
  static const taken none;
  const auto it = addresses_.find(network);
  return it == addresses_.end() ? none : it->second;
}

std::uint64_t address_book::vms_on(std::string_view network) const {
  const auto it = vms_.find(network);
  return it == vms_.end() ? 0 : it->second;
}

vm_id address_book::with_mac(const std::string& mac) const { return owner_in(macs_, mac); }

vm_id address_book::with_given_uuid(const std::string& uuid) const {
  return owner_in(uuids_, uuid);
}

const std::set<vm_id>& address_book::forwarders_of(std::uint32_t host_port) const {
  static const std::set<vm_id> none;
  const auto it = forwards_.find(host_port);
  return it == forwards_.end() ? none : it->second;
}

vm_id address_book::publisher_of(const pb::PublishedPort& port) const {
  const auto it = ports_.find(key_of(port));
  return it == ports_.end() ? vm_id{} : it->second;
}

}  // namespace blixard::state

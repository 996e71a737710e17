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
  for (const auto& network : networks_of(vm)) vms_.update(network, [](auto& count) { ++count; });
  each_nic(vm, [&](const pb::Nic& nic) {
    each_lan_address(nic, [&](const ip_address& address) { lan_.add(address, id); });
    if (const auto address = parse_ipv4(nic.address()); address && !nic.has_lan())
      addresses_.update(nic.network(), [&](taken& all) { all.add(*address, id); });
    if (needs_mac_entry(nic)) macs_.add(nic.mac(), id);
  });
  if (!vm.spec().uuid().empty()) uuids_.add(vm.spec().uuid(), id);
  for (const auto* spec : {&vm.spec(), &vm.runs_as()})
    for (const auto& port : spec->ports())
      forwards_.update(port.host(), [&](vm_ids& users) { users.put(id); });
  if (vm.nics().empty()) return;
  for (const auto& port : vm.spec().publish()) ports_.add(key_of(port), id);
}

void address_book::remove(const pb::Vm& vm) {
  const vm_id id{vm.id()};
  for (const auto& network : networks_of(vm)) vms_.update(network, [](auto& count) { --count; });
  each_nic(vm, [&](const pb::Nic& nic) {
    macs_.remove(nic.mac(), id);
    each_lan_address(nic, [&](const ip_address& address) { lan_.remove(address, id); });
    if (const auto address = parse_ipv4(nic.address()); address && !nic.has_lan())
      addresses_.update(nic.network(), [&](taken& all) { all.remove(*address, id); });
  });
  uuids_.remove(vm.spec().uuid(), id);
  for (const auto* spec : {&vm.spec(), &vm.runs_as()})
    for (const auto& port : spec->ports())
      forwards_.update(port.host(), [&](vm_ids& users) { users.erase(id); });
  for (const auto& port : vm.spec().publish()) ports_.remove(key_of(port), id);
}

address_book::taken address_book::addresses(std::string_view network) const {
  return addresses_.get(network);
}

std::uint64_t address_book::vms_on(std::string_view network) const { return vms_.get(network); }

vm_id address_book::with_mac(const std::string& mac) const { return macs_.get(mac); }

vm_id address_book::with_given_uuid(const std::string& uuid) const { return uuids_.get(uuid); }

vm_ids address_book::forwarders_of(std::uint32_t host_port) const {
  return forwards_.get(host_port);
}

vm_id address_book::publisher_of(const pb::PublishedPort& port) const {
  return ports_.get(key_of(port));
}

}  // namespace blixard::state

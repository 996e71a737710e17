#include "runtime/state/rules/network/nics.hpp"

#include <algorithm>
#include <utility>

#include "messages/domain/error_details.hpp"
#include "messages/domain/identity.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/networks.hpp"
#include "messages/domain/pci_layout.hpp"
#include "runtime/base/text/ipv6.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/rules/network/host_ports.hpp"
#include "runtime/state/rules/network/lans.hpp"
#include "runtime/state/rules/network/networks.hpp"
#include "runtime/state/rules/vm/identity.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

constexpr std::uint32_t spec_field_of_nics = pb::VmSpec::kNicsFieldNumber;

using requested_nics = google::protobuf::RepeatedPtrField<pb::NicSpec>;

bool is_lan_keyword(std::string_view text) { return text == by_dhcp || text == from_range; }

std::string& requested_address(pb::NicSpec& nic, bool is_6) {
  return is_6 ? *nic.mutable_address6() : *nic.mutable_address();
}

/// Converts the addresses to canonical form. People often write an address with its prefix length,
/// which is accepted if it is that of the network.
bool normalize_addresses(const command_context& w, requested_nics& nics, pb::Answer& answer) {
  for (auto& nic : nics)
    for (const bool is_6 : {false, true}) {
      auto& text = requested_address(nic, is_6);
      const auto slash = std::min(text.find('/'), text.size());
      const auto address = parse_ip(std::string_view{text}.substr(0, slash));
      if (!address) continue;
      const auto network = slash == text.size() ? std::nullopt : network_with(w.tables, *address);
      if (network && !subnet_of(*network, address->is_6).ends_with(text.substr(slash))) {
        refuse(answer, errc::invalid_argument,
               quote(text) + " has another prefix length than its network",
               "write the address without a prefix length");
        return false;
      }
      text = to_text(*address);
    }
  return true;
}

bool is_in_subnet(const command_context& w, const pb::NicSpec& nic, const std::string& text,
                  bool is_6) {
  const auto network = network_of(w.tables, nic.network());
  const auto subnet = network ? parse_prefix(subnet_of(*network, is_6)) : std::nullopt;
  const auto address = parse_ip(text);
  return subnet && address && subnet->has(*address);
}

class nic_builder : command_context {
 public:
  nic_builder(const command_context& w, pb::Vm& vm, pb::Answer& answer)
      : command_context(w), vm_(vm), answer_(answer) {
    previous_.Swap(vm.mutable_nics());
  }

  /// The details of a refusal name the network.
  bool add(const pb::NicSpec& wanted) {
    if (try_to_add(wanted)) return true;
    auto why = error_in(answer_);
    why.details.names = {wanted.network().empty() ? std::string{default_network}
                                                  : wanted.network()};
    const bool has_address = !wanted.address().empty() || !wanted.address6().empty();
    if (has_address && why.code != errc::not_found) why.details.flag = "--ip";
    set_error(answer_, why);
    return false;
  }
  bool validate_published_ports();

 private:
  bool try_to_add(const pb::NicSpec& wanted);
  bool reject(errc code, std::string message, std::string hint = {}) {
    refuse(answer_, code, std::move(message), std::move(hint));
    return false;
  }
  /// Returns the VM's existing NIC on the network, unless the VM requests a different address.
  [[nodiscard]] const pb::Nic* kept(const std::string& network, std::string_view address) const {
    const auto it = std::ranges::find(previous_, network, &pb::Nic::network);
    return it != previous_.end() && (address.empty() || address == it->address()) ? &*it : nullptr;
  }
  [[nodiscard]] bool is_own(vm_id owner) const {
    return vm_.id() != 0 && owner.value() == vm_.id();
  }
  bool validate_address(const address_plan& plan, const std::string& network,
                        std::string_view text);
  bool add_on_lan(const pb::Network& lan, const pb::NicSpec& wanted);
  bool choose_lan_address(const pb::Network& lan, const pb::NicSpec& wanted, const pb::Nic* before,
                          bool is_6);
  /// Distinct from the MAC addresses that are derived from IP addresses.
  [[nodiscard]] std::string new_lan_mac(const std::string& network) const {
    auto out = mac_of(static_cast<ipv4>(hash_of(object_kind::named, number(), network).low));
    out.at(1) = '\xbc';
    return out;
  }
  /// Returns the VM's id. Ids increase with each new VM, so addresses do too.
  [[nodiscard]] std::uint64_t number() const {
    return vm_.id() != 0 ? vm_.id() : tables.next_vm_id;
  }

  pb::Vm& vm_;
  pb::Answer& answer_;
  google::protobuf::RepeatedPtrField<pb::Nic> previous_;
};

bool nic_builder::validate_address(const address_plan& plan, const std::string& network,
                                   std::string_view text) {
  const auto address = parse_ipv4(text);
  if (!address)
    return reject(errc::invalid_argument,
                  quote(text) + worded(" is not an IPv4 address", " is no IPv4 address"));
  if (!plan.is_for_vms(*address))
    return reject(errc::invalid_argument,
                  std::string{text} +
                      worded(" is not available to VMs on ", " is no address for VMs of ") +
                      network_label(network),
                  "see `network show " + network + "`");
  const auto& taken = vms_and_nodes.by<address_book>().addresses(network);
  if (const auto* it = taken.find(*address); it != nullptr && !is_own(it->second))
    return reject(errc::already_exists, owner_text(*this, it->second) + " has " + std::string{text},
                  "choose another address, or none");
  return true;
}

/// A guest can be told an address only by cloud-init, so other guests get one only on request.
bool nic_builder::choose_lan_address(const pb::Network& lan, const pb::NicSpec& wanted,
                                     const pb::Nic* before, bool is_6) {
  auto& nic = *vm_.mutable_nics()->rbegin();
  auto& chosen = is_6 ? *nic.mutable_address6() : *nic.mutable_address();
  const auto& asked = is_6 ? wanted.address6() : wanted.address();
  if (!asked.empty() && asked != by_dhcp && asked != from_range) {
    const bool is_kept = before != nullptr && address_of(*before, is_6) == asked;
    if (!is_kept && !check_lan_address(*this, lan, {asked, is_6, vm_id{vm_.id()}}, answer_))
      return false;
    chosen = asked;
    return true;
  }
  if (wanted.address() == by_dhcp) return true;
  if (before != nullptr) chosen = address_of(*before, is_6);
  const bool is_asked = wanted.address() == from_range;
  const bool is_usual = before == nullptr && vm_.spec().has_first_boot() &&
                        vm_.spec().first_boot().network_config().empty();
  if (is_asked && !has_range(lan, false) && !has_range(lan, true))
    return reject(errc::invalid_argument,
                  network_label(lan.name()) + " has no range to assign from",
                  "an admin can add a range: see `help network set`");
  if (!chosen.empty() || !(is_asked || is_usual) || !has_range(lan, is_6)) return true;
  const auto found = next_lan_address(tables, lan, is_6, number());
  if (!found)
    return reject(errc::quota_exceeded,
                  network_label(lan.name()) + " has no free " + (is_6 ? "IPv6" : "IPv4") +
                      " address in its ranges",
                  "an admin can add a range: see `help network set`");
  chosen = to_text(*found);
  return true;
}

bool nic_builder::add_on_lan(const pb::Network& lan, const pb::NicSpec& wanted) {
  const auto* before = kept(lan.name(), {});
  auto& nic = *vm_.add_nics();
  nic.set_network(lan.name());
  nic.set_mac(before != nullptr ? generated_mac_of(*before) : new_lan_mac(lan.name()));
  if (!choose_lan_address(lan, wanted, before, false) ||
      !choose_lan_address(lan, wanted, before, true))
    return false;
  // An older NIC without an address keeps its cloud-init seed as it is.
  const bool is_configured =
      before == nullptr || before->has_lan() || !nic.address().empty() || !nic.address6().empty();
  if (is_configured && has_subnet(lan)) *nic.mutable_lan() = lan_settings_of(lan);
  return true;
}

bool nic_builder::try_to_add(const pb::NicSpec& wanted) {
  const auto network = network_or_bridge(tables, wanted.network());
  if (!network) {
    refuse_unknown_network(wanted.network(), answer_);
    return false;
  }
  const auto& name = network->name();
  if (std::ranges::any_of(vm_.nics(), [&](const pb::Nic& n) { return n.network() == name; }))
    return reject(errc::invalid_argument,
                  worded("a VM can have only one interface on ", "the VM would be twice on ") +
                      network_label(name));
  if (level() >= lans_level && is_lan(*network)) return add_on_lan(*network, wanted);
  if (level() >= lans_level && is_lan_keyword(wanted.address()))
    return reject(errc::invalid_argument, "--ip " + wanted.address() + " needs a NIC on a LAN",
                  "omit --ip, or use --network");
  if (level() >= lans_level && !wanted.address6().empty())
    return reject(errc::invalid_argument,
                  "on " + network_label(name) + ", the IPv6 address follows from the IPv4 address",
                  "give only the IPv4 address");
  if (const auto* nic = kept(name, wanted.address())) {
    auto& same = *vm_.add_nics() = *nic;
    same.set_mac(generated_mac_of(*nic));  // assign_identity applies a user-chosen MAC later
    same.clear_made_mac();
    return true;
  }
  auto& nic = *vm_.add_nics();
  nic.set_network(name);
  const auto plan = address_plan::of(*network);
  if (!plan) {
    if (!wanted.address().empty())
      return reject(
          errc::invalid_argument,
          network_label(name) + worded(" is a bridge: its addresses are assigned by the LAN",
                                       " gives no addresses: the LAN does"));
    nic.set_mac(new_lan_mac(name));
    return true;
  }
  if (!wanted.address().empty()) {
    if (!validate_address(*plan, name, wanted.address())) return false;
    nic.set_address(wanted.address());
  } else {
    const auto& taken = vms_and_nodes.by<address_book>().addresses(name);
    const auto turn = static_cast<ipv4>(number() % plan->subnet().size());
    const auto found = plan->next_free(taken, plan->gateway() + turn);
    if (!found)
      return reject(
          errc::quota_exceeded,
          network_label(name) + " has no free address: " + std::to_string(taken.size()) +
              " are in use",
          "`network create lab --subnet 10.88.0.0/16` makes one, and --network lab puts the "
          "VM there");
    nic.set_address(to_text(*found));
  }
  const auto address = *parse_ipv4(nic.address());
  nic.set_address6(ipv6_for(network_of(tables, default_network)->subnet6(), address));
  nic.set_mac(mac_of(address));
  return true;
}

bool nic_builder::validate_published_ports() {
  const auto& spec = vm_.spec();
  const bool has_ports = !spec.publish().empty() || !spec.ports().empty();
  if (has_ports && vm_.nics(0).has_lan())
    return reject(
        errc::invalid_argument,
        "ports cannot be published on " + network_label(vm_.nics(0).network()) + ", which is a LAN",
        "clients reach the VM at its own address; see also `help service create`");
  if (has_ports && is_on_lan(vm_.nics(0)))
    return reject(errc::invalid_argument,
                  worded("ports cannot be published on " + network_label(vm_.nics(0).network()) +
                             ": its addresses are assigned by the LAN, not by the cluster",
                         "ports of the hosts lead to addresses of the cluster, and on " +
                             network_label(vm_.nics(0).network()) + " the LAN gives them"),
                  worded("give --network default as the first network, or publish no ports",
                         "--network default in front of it, or no ports"));
  return check_published_ports(*this, vm_, answer_);
}

/// Matches each requested address to the network that contains it, regardless of the order in which
/// they were given.
std::vector<pb::NicSpec> match_requested_addresses(const command_context& w,
                                                   const requested_nics& wanted) {
  std::vector<pb::NicSpec> out{wanted.begin(), wanted.end()};
  for (const bool is_6 : {false, true})
    for (auto& nic : out)
      for (auto& other : out) {
        auto& own = requested_address(nic, is_6);
        auto& others = requested_address(other, is_6);
        if (!own.empty() && !is_in_subnet(w, nic, own, is_6) && is_in_subnet(w, other, own, is_6) &&
            !is_in_subnet(w, other, others, is_6))
          std::swap(own, others);
      }
  return out;
}

/// Requests the address for the NIC whose subnet contains it. A keyword is for the first NIC on a
/// LAN at or after `place`.
bool match_address(const command_context& w, const std::string& text, bool is_6, int place,
                   pb::VmSpec& spec, pb::Answer& answer) {
  const bool is_keyword = w.level() >= lans_level && is_lan_keyword(text);
  const auto nics = spec.mutable_nics();
  const auto first = nics->begin() + (is_keyword ? std::min(place, nics->size()) : 0);
  const auto nic = std::find_if(first, nics->end(), [&](const pb::NicSpec& n) {
    const auto network = network_or_bridge(w.tables, n.network());
    return is_keyword ? network && is_lan(*network) : is_in_subnet(w, n, text, is_6);
  });
  if (nic == nics->end()) {
    refuse(answer, errc::invalid_argument,
           is_keyword ? "--ip " + text + " needs a NIC on a LAN"
                      : quote(text) + " is not in any of the VM's networks",
           "see `network list`; use --network to put the VM on another network");
    return false;
  }
  requested_address(*nic, is_6) = text;
  if (text == by_dhcp) nic->clear_address6();
  return true;
}

bool has_or_gets_nic(const pb::Vm& vm, const std::string& network) {
  return std::ranges::contains(vm.nics(), network, &pb::Nic::network) ||
         std::ranges::contains(vm.next().nics(), network, &pb::Nic::network);
}

}  // namespace

bool assign_addresses(const command_context& w, pb::Vm& vm, pb::Answer& answer) {
  const auto& spec = vm.spec();
  if (spec.backend() == pb::BACKEND_PROCESS) {
    if (spec.nics().empty() && spec.publish().empty()) return assign_identity(w, vm, answer);
    refuse(
        answer, errc::invalid_argument,
        w.worded("a process uses its host's network, so it cannot have networks or published ports",
                 "a process has the network of its host, and no address of its own"));
    return false;
  }
  if (spec.nics_size() > nics_max) {
    refuse(answer, errc::invalid_argument,
           w.worded("a VM can be on ", "a VM is on ") + std::to_string(nics_max) +
               " networks at most");
    return false;
  }
  if (w.level() >= lans_level &&
      !normalize_addresses(w, *vm.mutable_spec()->mutable_nics(), answer))
    return false;
  nic_builder make{w, vm, answer};
  if (spec.nics().empty())
    return make.add({}) && make.validate_published_ports() && assign_identity(w, vm, answer);
  const auto wanted = match_requested_addresses(w, spec.nics());
  return std::ranges::all_of(wanted, [&](const auto& nic) { return make.add(nic); }) &&
         make.validate_published_ports() && assign_identity(w, vm, answer);
}

bool match_addresses_to_nics(const command_context& w, const pb::VmSet& request, pb::VmSpec& spec,
                             pb::Answer& answer) {
  if (std::ranges::find(request.fields(), spec_field_of_nics) != request.fields().end())
    return true;
  auto requested = request.spec().nics();
  const bool has_lans = w.level() >= lans_level;
  if (has_lans && !normalize_addresses(w, requested, answer)) return false;
  for (int place = 0; place < requested.size(); ++place) {
    const auto& given = requested[place];
    const bool has_name = w.level() >= pci_layout_level && !given.name().empty();
    if (spec.nics().empty()) spec.add_nics();
    if ((has_name || !given.mac().empty()) && place >= spec.nics_size()) {
      refuse(answer, errc::invalid_argument,
             std::string{has_name ? "--nic-name" : "--mac"} +
                 " is given more often than the VM has networks");
      return false;
    }
    if (has_name) spec.mutable_nics(place)->set_name(given.name());
    if (!given.mac().empty()) spec.mutable_nics(place)->set_mac(given.mac());
    const bool has_4 = !given.address().empty() || (given.mac().empty() && !has_lans);
    if (has_4 && !match_address(w, given.address(), false, place, spec, answer)) return false;
    if (has_lans && !given.address6().empty() &&
        !match_address(w, given.address6(), true, place, spec, answer))
      return false;
  }
  return true;
}

void adopt_addresses(const command_context& w, pb::Vm& vm) {
  if (!vm.nics().empty() || vm.has_test() || vm.spec().backend() == pb::BACKEND_PROCESS) return;
  pb::Answer ignored;
  if (!assign_addresses(w, vm, ignored)) vm.clear_nics();
}

bool check_disconnected(const command_context& w, const pb::Vm& vm, pb::Answer& answer) {
  if (w.level() < disconnected_nics_level) return true;
  const auto& all = vm.spec().disconnected();
  for (const auto& network : all) {
    const bool has_nic = has_or_gets_nic(vm, network);
    if (has_nic && std::ranges::count(all, network) == 1) continue;
    refuse(answer, errc::invalid_argument,
           "--disconnect: " + (has_nic ? network_label(network) + " is given twice"
                                       : "the VM has no NIC on " + network_label(network)));
    return false;
  }
  return true;
}

void forget_former_disconnections(pb::Vm& vm) {
  if (vm.spec().disconnected().empty()) return;
  auto& all = *vm.mutable_spec()->mutable_disconnected();
  const auto is_former = [&](const std::string& network) { return !has_or_gets_nic(vm, network); };
  all.erase(std::remove_if(all.begin(), all.end(), is_former), all.end());
}

void show_down_links(const inventory& in, pb::Vm& vm) {
  const auto* node = in.find(node_id{vm.node()});
  if (node == nullptr) return;
  for (const auto& link : node->info->lans().down())
    if (std::ranges::count(vm.nics(), link.network(), &pb::Nic::network) != 0)
      *vm.add_down_links() = link;
}

}  // namespace blixard::state

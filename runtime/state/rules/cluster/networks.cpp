// See networks.hpp.
#include "runtime/state/rules/cluster/networks.hpp"

#include <algorithm>
#include <charconv>
#include <set>
#include <utility>

#include "messages/domain/identity.hpp"
#include "messages/generation.hpp"
#include "runtime/base/text/endpoint.hpp"
#include "runtime/base/text/ipv6.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/rules/cluster/firewall_rules.hpp"
#include "runtime/state/rules/cluster/host_ports.hpp"
#include "runtime/state/rules/vm/identity.hpp"
#include "runtime/state/rules/vm/spec.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

constexpr std::size_t networks_max = 1000;
constexpr int nics_max = 8;
constexpr int servers_max = 8;
constexpr int reserved_max = 100;
constexpr int tenants_max = 1000;
constexpr std::size_t interface_name_max_bytes = 15;
constexpr unsigned smallest_prefix = 8;
constexpr unsigned largest_prefix = 29;
constexpr unsigned largest_default_prefix = 20;  // leaves space for the node addresses
constexpr std::uint32_t spec_field_of_nics = pb::VmSpec::kNicsFieldNumber;

const network_table& networks(const machine::tables& t) { return std::get<network_table>(t.all); }

std::string network_label(std::string_view name) { return "network " + quote(name); }

/// Returns all networks, including the default network even if it is not stored.
network_table all_networks(const machine::tables& t) {
  auto out = networks(t);
  if (out.find(default_network) == nullptr) out.put(initial_default_network());
  return out;
}

std::optional<pb::Network> find(const machine::tables& t, std::string_view name) {
  if (name.empty()) name = default_network;
  if (const auto* known = networks(t).find(name)) return *known;
  return name == default_network ? std::optional(initial_default_network()) : std::nullopt;
}

void refuse_unknown_network(std::string_view name, pb::Answer& answer) {
  refuse(answer, errc::not_found, "there is no " + network_label(name), "see `network list`");
}

std::uint64_t addresses_in_use(const fleet& all, const pb::Network& network) {
  return network.subnet().empty() ? all.by<address_book>().vms_on(network.name())
                                  : all.by<address_book>().addresses(network.name()).size();
}

pb::Network network_with_usage(const fleet& all, const pb::Network& network) {
  pb::Network out = network;
  out.set_addresses_used(addresses_in_use(all, network));
  if (const auto plan = address_plan::of(network))
    out.set_addresses_free(plan->free(all.by<address_book>().addresses(network.name())));
  return out;
}

// ---------------------------------------------------------------- validation

bool is_usable_subnet(const command_context& w, const pb::Network& n, pb::Answer& answer) {
  const auto reject = [&](std::string why, std::string hint = "such as 10.88.0.0/24") {
    refuse(answer, errc::invalid_argument, "subnet " + quote(n.subnet()) + " " + std::move(why),
           std::move(hint));
    return false;
  };
  const auto subnet = parse_subnet(n.subnet());
  if (!subnet)
    return reject(
        w.worded("is not valid: write ADDRESS/BITS, with all host bits of the address zero",
                 "is none: ADDRESS/BITS is, where the address has no bits behind BITS"));
  const auto most = n.name() == default_network ? largest_default_prefix : largest_prefix;
  if (const auto bits = prefix_of(*subnet); bits < smallest_prefix || bits > most)
    return reject("has /" + std::to_string(bits) + ": /" + std::to_string(smallest_prefix) +
                  " to /" + std::to_string(most) + w.worded(" are allowed", " can be"));
  const auto top = subnet->first >> 24U;
  if (top == 0 || top == 127 || top >= 224 || (subnet->first >> 16U) == 0xa9feU)
    return reject(
        w.worded("is in a reserved, loopback, link-local or multicast range", "is not for hosts"));
  return true;
}

bool is_interface_name(std::string_view name) {
  return !name.empty() && name.size() <= interface_name_max_bytes && name != "." && name != ".." &&
         std::ranges::all_of(name,
                             [](char c) { return c > ' ' && c < 0x7F && c != '/' && c != '"'; });
}

bool is_valid_network(const command_context& w, const pb::Network& n, pb::Answer& answer) {
  const auto reject = [&](std::string message, std::string hint = {}) {
    refuse(answer, errc::invalid_argument, std::move(message), std::move(hint));
    return false;
  };
  if (!is_dns_label(n.name())) return reject(network_label(n.name()) + name_rule);
  if (w.level() >= permissions_level && n.tenants_size() > tenants_max)
    return reject(
        "a network is open to at most " + std::to_string(tenants_max) + " tenants by name",
        "use --tenant '*' to open it to all tenants");
  for (const auto& tenant : n.tenants())
    if (w.level() >= permissions_level && tenant != everywhere && !is_dns_label(tenant))
      return reject("tenant " + quote(tenant) + name_rule);
  if (!n.subnet6().empty() && n.name() != default_network)
    return reject(
        w.worded("the IPv6 subnet cannot be set: IPv6 addresses come from the cluster's range",
                 "IPv6 addresses are those of the cluster's own range"));
  if (n.subnet().empty() == n.bridge().empty())
    return reject(w.worded("a network needs either a subnet or a host bridge",
                           "a network has a subnet, or a bridge of the hosts"),
                  "give one of the two");
  if (!n.bridge().empty())
    return is_interface_name(n.bridge()) ||
           reject(quote(n.bridge()) + " cannot be the name of a bridge");
  if (!is_usable_subnet(w, n, answer)) return false;
  if (n.dns_size() > servers_max || n.reserved_size() > reserved_max)
    return reject("a network has at most " + std::to_string(servers_max) + " DNS servers and " +
                  std::to_string(reserved_max) + " reserved ranges");
  for (const auto& server : n.dns())
    if (!parse_ipv4(server))
      return reject("DNS server " + quote(server) +
                    w.worded(" is not an IPv4 address", " is no IPv4 address"));
  for (const auto& text : n.reserved())
    if (const auto range = parse_range(text); !range ||
                                              !parse_subnet(n.subnet())->has(range->first) ||
                                              !parse_subnet(n.subnet())->has(range->last))
      return reject("reserved " + quote(text) +
                        w.worded(" is not an address or range in " + n.subnet(),
                                 " is no address of " + n.subnet() + ", nor a range"),
                    "such as 10.88.0.10 or 10.88.0.10-10.88.0.20");
  return true;
}

/// Describes a node whose own address is in the subnet, or returns an empty string. Skips the check
/// if the subnet is unchanged, so that the network's other settings can still be changed.
std::string node_in_subnet_text(const machine::tables& t, const pb::Network& n,
                                const ipv4_range& subnet) {
  std::string out;
  if (const auto old = find(t, n.name()); old && old->subnet() == n.subnet()) return out;
  t.vms_and_nodes.inventory().nodes.for_each([&](const node_usage& node) {
    const auto where = parse_endpoint(node.info->address());
    const auto address = where ? parse_ipv4(where->host) : std::nullopt;
    if (out.empty() && node.info->state() != pb::NODE_LEFT && address && subnet.has(*address))
      out = "node " + std::to_string(node.id.value()) + " has " + where->host;
  });
  return out;
}

/// Checks that the subnet overlaps no other network and contains no node's address. A host has only
/// one route to each address.
bool check_no_overlap(const machine::tables& t, const pb::Network& n, pb::Answer& answer) {
  const auto subnet = parse_subnet(n.subnet());
  if (!subnet) return true;
  std::string other;
  all_networks(t).items().for_each([&](const network_table::item& i) {
    const auto theirs = parse_subnet(i.message->subnet());
    if (other.empty() && i.message->name() != n.name() && theirs && theirs->meets(*subnet))
      other = network_label(i.message->name()) + " has " + i.message->subnet();
  });
  if (other.empty()) other = node_in_subnet_text(t, n, *subnet);
  if (other.empty()) return true;
  refuse(answer, errc::conflict, n.subnet() + " is taken: " + other, "choose another subnet");
  return false;
}

/// Checks that the command gives a bridged network no setting that only the LAN decides.
bool check_bridge_settings(const command_context& w, const pb::Network& network,
                           const pb::Network& given, pb::Answer& answer) {
  const std::string flag = !given.dns().empty()        ? "--dns"
                           : given.has_nat()           ? "--nat"
                           : !given.reserved().empty() ? "--reserve"
                                                       : "";
  if (w.level() < network_checks_level || network.bridge().empty() || flag.empty()) return true;
  refuse(answer, errc::invalid_argument,
         flag + " has no effect on a bridge, where the LAN provides addresses, DNS and routing",
         "omit " + flag);
  return false;
}

/// Checks that no firewall rule names the network: it would apply to the next network of that name.
bool check_no_rules(const command_context& w, const std::string& name, const char* relation,
                    pb::Answer& answer) {
  const auto rules = rules_of_network(w.tables, name);
  if (w.level() < network_checks_level || rules.empty()) return true;
  const auto more = rules.size() == 1 ? "" : " and " + std::to_string(rules.size() - 1) + " more";
  refuse(answer, errc::invalid_state,
         network_label(name) + relation + "rule " + quote(rules.front()) + more,
         "`rule delete " + rules.front() + "` first; see `rule list`");
  return false;
}

// ---------------------------------------------------------------- commands

void store_network(const command_context& w, pb::Network network, pb::Answer& answer) {
  network.clear_addresses_used();
  network.clear_addresses_free();
  *answer.mutable_networks()->add_items() = network_with_usage(w.vms_and_nodes, network);
  std::get<network_table>(w.tables.all).put(std::move(network));
}

/// Splits a bridge name such as "br0/20" into bridge br0 and VLAN 20. Commands encode the VLAN this
/// way so that versions without VLAN support reject the name. On failure, writes the error to
/// `answer` and returns false.
bool extract_vlan(pb::Network& n, pb::Answer& answer) {
  constexpr std::uint32_t vlan_max = 4094;
  n.clear_vlan();
  const auto slash = n.bridge().find('/');
  if (slash == std::string::npos) return true;
  const auto digits = std::string_view{n.bridge()}.substr(slash + 1);
  std::uint32_t number = 0;
  const auto [end, failed] = std::from_chars(digits.data(), digits.data() + digits.size(), number);
  if (failed != std::errc{} || end != digits.data() + digits.size() || number == 0 ||
      number > vlan_max) {
    refuse(answer, errc::invalid_argument, quote(digits) + " is not a VLAN id",
           "VLAN ids are 1 to " + std::to_string(vlan_max));
    return false;
  }
  n.set_vlan(number);
  n.mutable_bridge()->resize(slash);
  return true;
}

void create_network(const command_context& w, const pb::Network& asked, pb::Answer& answer) {
  pb::Network wanted = asked;
  if (w.level() >= vlan_level && !extract_vlan(wanted, answer)) return;
  if (!is_valid_network(w, wanted, answer) || !check_bridge_settings(w, wanted, wanted, answer))
    return;
  if (find(w.tables, wanted.name()))
    return refuse(answer, errc::already_exists, network_label(wanted.name()) + " exists",
                  "`network set " + wanted.name() + "` changes it");
  if (networks(w.tables).items().size() >= networks_max)
    return refuse(answer, errc::quota_exceeded,
                  "the cluster has " + std::to_string(networks_max) + " networks, its limit");
  if (!check_no_rules(w, wanted.name(), " would inherit from a deleted network ", answer) ||
      !check_no_overlap(w.tables, wanted, answer) ||
      !w.tables.has_capacity(wanted.ByteSizeLong(), answer))
    return;
  pb::Network network = wanted;
  network.set_created_ms(w.time_ms);
  store_network(w, std::move(network), answer);
}

void set_network(const command_context& w, const pb::NetworkSet& change, pb::Answer& answer) {
  const auto& wanted = change.network();
  const auto old = find(w.tables, wanted.name());
  if (!old) return refuse_unknown_network(wanted.name(), answer);
  pb::Network now = *old;
  for (const auto field : change.fields()) switch (field) {
      case pb::Network::kSubnetFieldNumber:
        now.set_subnet(wanted.subnet());
        break;
      case pb::Network::kDnsFieldNumber:
        *now.mutable_dns() = wanted.dns();
        break;
      case pb::Network::kNatFieldNumber:
        now.set_nat(wanted.nat());
        break;
      case pb::Network::kReservedFieldNumber:
        *now.mutable_reserved() = wanted.reserved();
        break;
      case pb::Network::kTenantsFieldNumber:
        *now.mutable_tenants() = wanted.tenants();
        if (w.level() >= permissions_level) break;
        [[fallthrough]];
      default:
        return refuse(answer, errc::invalid_argument,
                      w.worded("this setting of a network cannot be changed",
                               "that cannot be changed of a network"),
                      "create another one");
    }
  if (!is_valid_network(w, now, answer) || !check_bridge_settings(w, now, wanted, answer)) return;
  if (const auto used = addresses_in_use(w.vms_and_nodes, *old);
      used != 0 && now.subnet() != old->subnet())
    return refuse(answer, errc::invalid_state,
                  network_label(now.name()) + " has " + std::to_string(used) +
                      w.worded(" addresses in use, so its subnet cannot be changed",
                               " addresses in use: its subnet stays"),
                  "VMs keep their addresses until they are deleted; create another network");
  if (!check_no_overlap(w.tables, now, answer) ||
      !w.tables.has_capacity(now.ByteSizeLong(), answer))
    return;
  store_network(w, std::move(now), answer);
}

void delete_network(const command_context& w, const std::string& name, pb::Answer& answer) {
  const auto old = find(w.tables, name);
  if (!old) return refuse_unknown_network(name, answer);
  if (name == default_network)
    return refuse(
        answer, errc::invalid_state,
        w.worded("the default network cannot be deleted", "the default network is always there"),
        "`network set default` changes it");
  if (const auto vms = w.vms_and_nodes.by<address_book>().vms_on(name); vms != 0)
    return refuse(
        answer, errc::invalid_state,
        network_label(name) + " is in use by " + std::to_string(vms) + (vms == 1 ? " VM" : " VMs"),
        "delete the VMs first");
  if (!check_no_rules(w, name, " is in use by ", answer)) return;
  std::get<network_table>(w.tables.all).erase(name);
  answer.mutable_done();
}

void show_network(const machine::tables& t, const std::string& name, const permissions& caller,
                  pb::Answer& out) {
  auto network = find(t, name);
  if (network) network = visible_network(caller, *network);
  if (!network) return refuse_unknown_network(name, out);
  *out.mutable_networks()->add_items() = network_with_usage(t.vms_and_nodes, *network);
}

std::unique_ptr<listing> list(const machine::tables& t, const pb::Query& query,
                              const list_options& options) {
  network_table shown;
  all_networks(t).items().for_each([&](const network_table::item& i) {
    if (const auto seen = visible_network(options.caller_permissions, *i.message))
      shown.put(network_with_usage(t.vms_and_nodes, *seen));
  });
  return std::make_unique<named_listing<network_table, pb::NetworkItems>>(
      pb::Answer::kNetworksFieldNumber, shown, query.network_list().limit(),
      query.network_list().after(), [](const auto& i) { return i.message->SerializeAsString(); });
}

// ---------------------------------------------------------------- address assignment

class nic_builder : command_context {
 public:
  nic_builder(const command_context& w, pb::Vm& vm, pb::Answer& answer)
      : command_context(w), vm_(vm), answer_(answer) {
    previous_.Swap(vm.mutable_nics());
  }

  bool add(const pb::NicSpec& wanted);
  bool validate_published_ports();

 private:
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
  if (const auto it = taken.find(*address); it != taken.end() && !is_own(it->second))
    return reject(errc::already_exists, owner_text(*this, it->second) + " has " + std::string{text},
                  "choose another address, or none");
  return true;
}

bool nic_builder::add(const pb::NicSpec& wanted) {
  auto network = parse_bridge_network(wanted.network());
  if (!network) network = find(tables, wanted.network());
  if (!network) {
    refuse_unknown_network(wanted.network(), answer_);
    return false;
  }
  const auto& name = network->name();
  if (std::ranges::any_of(vm_.nics(), [&](const pb::Nic& n) { return n.network() == name; }))
    return reject(errc::invalid_argument,
                  worded("a VM can have only one interface on ", "the VM would be twice on ") +
                      network_label(name));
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
    const auto drawn = hash_of(object_kind::named, number(), name);
    nic.set_mac(mac_of(static_cast<ipv4>(drawn.low)));
    nic.mutable_mac()->at(1) = '\xbc';  // distinct from MACs derived from IP addresses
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
  nic.set_address6(ipv6_for(find(tables, default_network)->subnet6(), address));
  nic.set_mac(mac_of(address));
  return true;
}

bool nic_builder::validate_published_ports() {
  const auto& spec = vm_.spec();
  if (vm_.nics(0).address().empty() && (!spec.publish().empty() || !spec.ports().empty()))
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
std::vector<pb::NicSpec> match_requested_addresses(
    const command_context& w, const google::protobuf::RepeatedPtrField<pb::NicSpec>& wanted) {
  std::vector<pb::NicSpec> out{wanted.begin(), wanted.end()};
  const auto contains = [&](const pb::NicSpec& nic, const std::string& address) {
    const auto network = find(w.tables, nic.network());
    const auto subnet = network ? parse_subnet(network->subnet()) : std::nullopt;
    const auto known = parse_ipv4(address);
    return subnet && known && subnet->has(*known);
  };
  for (auto& nic : out)
    for (auto& other : out)
      if (!nic.address().empty() && !contains(nic, nic.address()) &&
          contains(other, nic.address()) && !contains(other, other.address()))
        std::swap(*nic.mutable_address(), *other.mutable_address());
  return out;
}

}  // namespace

pb::Network initial_default_network() {
  pb::Network out;
  out.set_name(std::string{default_network});
  out.set_subnet("10.77.0.0/16");
  return out;
}

std::optional<pb::Network> parse_bridge_network(std::string_view name) {
  constexpr std::string_view prefix = "bridge:";
  if (!name.starts_with(prefix) || !is_interface_name(name.substr(prefix.size())))
    return std::nullopt;
  pb::Network out;
  out.set_name(std::string{name});
  out.set_bridge(std::string{name.substr(prefix.size())});
  return out;
}

std::optional<pb::Network> network_of(const machine::tables& t, std::string_view name) {
  return find(t, name);
}

std::optional<address_plan> address_plan::of(const pb::Network& network) {
  const auto subnet = parse_subnet(network.subnet());
  if (!subnet) return std::nullopt;
  address_plan out;
  out.subnet_ = *subnet;
  std::vector<ipv4_range> kept{{subnet->first, out.gateway()}, {subnet->last, subnet->last}};
  if (network.name() == default_network) {
    const auto many = static_cast<ipv4>(subnet->size() / 16);
    out.nodes_ = {subnet->last - many + 1, subnet->last};
    kept.push_back(*out.nodes_);
  }
  for (const auto& text : network.reserved())
    if (const auto range = parse_range(text)) kept.push_back(*range);
  std::ranges::sort(kept, {}, &ipv4_range::first);
  for (const auto& range : kept) {
    if (!out.excluded_.empty() && range.first <= out.excluded_.back().last)
      out.excluded_.back().last = std::max(out.excluded_.back().last, range.last);
    else
      out.excluded_.push_back(range);
  }
  return out;
}

bool address_plan::is_for_vms(ipv4 address) const noexcept {
  return subnet_.has(address) && address > gateway() && address != subnet_.last &&
         !(nodes_ && nodes_->has(address));
}

std::optional<ipv4> address_plan::next_free(const address_book::taken& taken, ipv4 from) const {
  ipv4 at = subnet_.has(from) ? from : subnet_.first;
  const ipv4 begin = at;
  for (bool around = false; !around || at < begin;) {
    const auto kept =
        std::ranges::find_if(excluded_, [&](const ipv4_range& range) { return range.has(at); });
    if (kept == excluded_.end() && !taken.contains(at)) return at;
    const ipv4 last = kept == excluded_.end() ? at : kept->last;
    if (last == subnet_.last && around) return std::nullopt;
    around = around || last == subnet_.last;
    at = last == subnet_.last ? subnet_.first : last + 1;
  }
  return std::nullopt;
}

std::uint64_t address_plan::free(const address_book::taken& taken) const {
  std::uint64_t out = subnet_.size() - taken.size();
  for (const auto& range : excluded_) {
    out -= range.size();
    out += static_cast<std::uint64_t>(
        std::distance(taken.lower_bound(range.first), taken.upper_bound(range.last)));
  }
  return out;
}

std::map<node_id, ipv4> node_addresses(const inventory& in, const address_plan& plan) {
  std::map<node_id, ipv4> out;
  if (!plan.nodes()) return out;
  const auto& range = *plan.nodes();
  // Numbers 1 to 254 map to the last addresses of the range; higher numbers continue downwards.
  const auto place = [&](std::uint64_t n) {
    return range.last - static_cast<ipv4>(n < 255 ? 255 - n : n);
  };
  const auto places = range.size() - 1;
  std::set<ipv4> taken;
  in.nodes.for_each([&](const node_usage& n) {
    if (taken.size() >= places) return;
    auto number = (n.id.value() - 1) % places;
    while (!taken.insert(place(number + 1)).second) number = (number + 1) % places;
    out.emplace(n.id, place(number + 1));
  });
  return out;
}

void assign_ipv6_range(const command_context& w, cluster_id cluster) {
  auto usual = *find(w.tables, default_network);
  usual.set_subnet6(unique_local_range(cluster.value() >> generation_bits));
  std::get<network_table>(w.tables.all).put(std::move(usual));
}

std::string mac_of(ipv4 address) {
  std::string out{"\x02\xbb"};
  for (unsigned shift = 32; shift != 0; shift -= 8)
    out.push_back(static_cast<char>(address >> (shift - 8)));
  return out;
}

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
  for (int place = 0; const auto& given : request.spec().nics()) {
    if (spec.nics().empty()) spec.add_nics();
    if (!given.mac().empty() && place >= spec.nics_size()) {
      refuse(answer, errc::invalid_argument, "--mac is given more often than the VM has networks");
      return false;
    }
    if (!given.mac().empty()) spec.mutable_nics(place)->set_mac(given.mac());
    ++place;
    if (!given.mac().empty() && given.address().empty()) continue;
    const auto address = parse_ipv4(given.address());
    const auto nic = std::ranges::find_if(*spec.mutable_nics(), [&](const pb::NicSpec& n) {
      const auto network = find(w.tables, n.network());
      const auto subnet = network ? parse_subnet(network->subnet()) : std::nullopt;
      return subnet && address && subnet->has(*address);
    });
    if (nic == spec.mutable_nics()->end()) {
      refuse(answer, errc::invalid_argument,
             quote(given.address()) + " is not in any of the VM's networks",
             "see `network list`; use --network to put the VM on another network");
      return false;
    }
    nic->set_address(given.address());
  }
  return true;
}

void adopt_addresses(const command_context& w, pb::Vm& vm) {
  if (!vm.nics().empty() || vm.has_test() || vm.spec().backend() == pb::BACKEND_PROCESS) return;
  pb::Answer ignored;
  if (!assign_addresses(w, vm, ignored)) vm.clear_nics();
}

const rule_set& network_rules() {
  using c = pb::Command;
  using q = pb::Query;
  static const rule_set all{
      .commands = {{c::kNetworkCreateFieldNumber, 1, proposer::client, size_check::asked,
                    needs::admin_of_all, run<&c::network_create, create_network>},
                   {c::kNetworkSetFieldNumber, 1, proposer::client, size_check::asked,
                    needs::admin_of_all, run<&c::network_set, set_network>},
                   {c::kNetworkDeleteFieldNumber, 1, proposer::client, size_check::not_needed,
                    needs::admin_of_all, run<&c::network_delete, delete_network>}},
      .queries = {{.field = q::kNetworkShowFieldNumber,
                   .needs = needs::any_role,
                   .answer = reply_filtered<&q::network_show, show_network>},
                  {.field = q::kNetworkListFieldNumber, .needs = needs::any_role, .list = list}}};
  return all;
}

}  // namespace blixard::state

#include "runtime/state/rules/network/lans.hpp"

#include <algorithm>
#include <map>
#include <utility>
#include <vector>

#include "messages/domain/networks.hpp"
#include "runtime/base/text/endpoint.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/rules/network/host_ports.hpp"
#include "runtime/state/rules/network/networks.hpp"
#include "runtime/state/rules/network/services.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

constexpr int lan_ranges_max = 100;  // for each list
constexpr int lan_servers_max = 8;

using wide_count = unsigned __int128;

const char* version_name(bool is_6) { return is_6 ? "IPv6" : "IPv4"; }

std::vector<ip_range> ranges_in(const range_list& texts, bool is_6) {
  std::vector<ip_range> out;
  for (const auto& text : texts)
    if (const auto range = parse_ip_range(text); range && range->is_6() == is_6)
      out.push_back(*range);
  std::ranges::sort(out, {}, &ip_range::first);
  return out;
}

/// Returns the ranges from which VMs get addresses, without the reserved parts, in order.
std::vector<ip_range> assignable_ranges(const pb::Network& lan, bool is_6) {
  std::vector<ip_range> out;
  const auto reserved = ranges_in(lan.reserved(), is_6);
  for (auto rest : ranges_in(lan.ranges(), is_6)) {
    for (const auto& gap : reserved) {
      if (rest.last < rest.first || !rest.meets(gap)) continue;
      if (rest.first < gap.first) out.push_back({rest.first, {is_6, gap.first.number - 1}});
      rest.first.number = gap.last.number + 1;
    }
    if (rest.first <= rest.last) out.push_back(rest);
  }
  return out;
}

/// Returns why no VM can have an address in the range, or an empty string.
std::string why_unusable(const pb::Network& lan, const ip_range& range) {
  const auto& text = subnet_of(lan, range.is_6());
  const auto subnet = parse_prefix(text);
  if (!subnet)
    return std::string{"needs an "} + version_name(range.is_6()) + " subnet, and " +
           network_label(lan.name()) + " has none";
  if (!subnet->has(range)) return "is outside the subnet " + text;
  const auto* verb = range.first == range.last ? "is " : "contains ";
  if (range.has(subnet->first)) return verb + std::string{"the address of the subnet itself"};
  if (!range.is_6() && range.has(subnet->last)) return verb + std::string{"the broadcast address"};
  const auto gateway = parse_ip(range.is_6() ? lan.gateway6() : lan.gateway());
  if (gateway && range.has(*gateway)) return verb + ("the gateway of " + network_label(lan.name()));
  for (const auto& server : lan.dns())
    if (const auto at = parse_ip(server); at && range.has(*at) && range.first != range.last)
      return "contains the DNS server " + server;
  return {};
}

/// Returns the first address in the range that a VM has, with that VM.
std::optional<std::pair<ip_address, vm_id>> vm_address_in(const fleet& all, const ip_range& range) {
  const auto& taken = all.by<address_book>().lan_addresses();
  const auto it = taken.lower_bound(range.first);
  if (it == taken.end() || !range.has(it->first)) return std::nullopt;
  return *it;
}

class lan_checker {
 public:
  lan_checker(const command_context& w, pb::Network& lan, pb::Answer& answer)
      : w_(w), lan_(lan), answer_(answer) {}

  bool check(const pb::Network& given) {
    if (given.has_nat())
      return reject("--nat has no effect on a bridge, where the LAN provides routing",
                    "omit --nat");
    if (!has_subnet(lan_) && !(given.dns().empty() && given.reserved().empty()))
      return reject(std::string{given.dns().empty() ? "--reserve" : "--dns"} +
                        " has no effect on a bridge without a subnet",
                    "add --subnet, so that the cluster can configure the guests");
    if (!has_subnet(lan_)) {  // earlier releases stored these without using them
      lan_.clear_dns();
      lan_.clear_reserved();
    }
    if (lan_.dns_size() > lan_servers_max ||
        std::max({lan_.ranges_size(), lan_.floating_size(), lan_.reserved_size()}) > lan_ranges_max)
      return reject("a network has at most " + std::to_string(lan_servers_max) +
                    " DNS servers and " + std::to_string(lan_ranges_max) + " ranges of each kind");
    if (!lan_.floating().empty() && lan_.vlan() != 0)
      return reject("a VLAN cannot have floating addresses, because the hosts are not on it",
                    "use a network on a bridge on which the hosts have addresses");
    return check_subnet(*lan_.mutable_subnet(), *lan_.mutable_gateway(), false) &&
           check_subnet(*lan_.mutable_subnet6(), *lan_.mutable_gateway6(), true) &&
           check_servers() && check_reserved() && check_ranges(*lan_.mutable_ranges()) &&
           check_ranges(*lan_.mutable_floating());
  }

 private:
  bool reject(std::string message, std::string hint = {}) {
    refuse(answer_, errc::invalid_argument, std::move(message), std::move(hint));
    return false;
  }

  bool check_subnet(std::string& text, std::string& gateway_text, bool is_6) {
    const std::string flag = is_6 ? "--subnet6" : "--subnet";
    if (text.empty()) return gateway_text.empty() || reject("a gateway needs " + flag);
    const auto subnet = parse_prefix(text);
    const auto* example = is_6 ? "such as 2001:db8:1::/64" : "such as 192.168.1.0/24";
    if (!subnet || subnet->is_6() != is_6)
      return reject(flag + ": " + quote(text) + " is not an " + version_name(is_6) +
                        " subnet: write ADDRESS/BITS, with all host bits of the address zero",
                    example);
    const unsigned longest = is_6 ? 126 : 30;
    if (const auto bits = prefix_length(*subnet); bits < 8 || bits > longest)
      return reject("subnet " + text + " has /" + std::to_string(bits) + ": /8 to /" +
                    std::to_string(longest) + " are allowed");
    for (const auto* special :
         {"0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "224.0.0.0/3", "::/8", "fe00::/7"})
      if (parse_prefix(special)->meets(*subnet))
        return reject(
            "subnet " + text + " is in a reserved, loopback, link-local or multicast range",
            example);
    text = prefix_text(*subnet);
    if (gateway_text.empty()) return true;
    const auto gateway = parse_ip(gateway_text);
    const bool is_inside = gateway && subnet->first < *gateway && *gateway < subnet->last;
    if (!is_inside && !(is_6 && gateway && parse_prefix("fe80::/10")->has(*gateway)))
      return reject("gateway " + quote(gateway_text) + " is not an address in " + text);
    gateway_text = to_text(*gateway);
    return true;
  }

  bool check_servers() {
    for (auto& text : *lan_.mutable_dns()) {
      const auto server = parse_ip(text);
      if (!server) return reject("DNS server " + quote(text) + " is not an IP address");
      text = to_text(*server);
    }
    return true;
  }

  bool check_reserved() {
    for (auto& text : *lan_.mutable_reserved()) {
      const auto range = parse_ip_range(text);
      const auto subnet = range ? parse_prefix(subnet_of(lan_, range->is_6())) : std::nullopt;
      if (!subnet || !subnet->has(*range))
        return reject("reserved " + quote(text) + " is not an address or range in the subnet");
      text = range_text(*range);
    }
    return true;
  }

  bool check_ranges(range_list& texts) {
    const auto hosts = host_addresses(w_.vms_and_nodes.inventory());
    const auto old = network_of(w_.tables, lan_.name()).value_or(pb::Network{});
    for (auto& text : texts) {
      const auto range = parse_ip_range(text);
      if (!range)
        return reject(quote(text) + " is not an address range",
                      "such as 192.168.1.100-192.168.1.199");
      text = range_text(*range);
      if (const auto why = why_unusable(lan_, *range); !why.empty())
        return reject("range " + text + " " + why);
      // A host that has joined since must not block changes to other settings.
      const bool is_new = std::ranges::count(old.ranges(), text) == 0 &&
                          std::ranges::count(old.floating(), text) == 0;
      if (const auto host = hosts.lower_bound(range->first);
          is_new && host != hosts.end() && range->has(host->first))
        return reject("range " + text + " contains " + to_text(host->first) +
                      ", the address of node " + to_string(host->second));
      for (const auto& other : seen_)
        if (other.meets(*range))
          return reject("the ranges " + range_text(other) + " and " + text + " overlap");
      seen_.push_back(*range);
    }
    return true;
  }

  const command_context& w_;
  pb::Network& lan_;
  pb::Answer& answer_;
  std::vector<ip_range> seen_;
};

}  // namespace

std::map<ip_address, node_id> host_addresses(const inventory& in) {
  std::map<ip_address, node_id> out;
  in.nodes.for_each([&](const node_usage& n) {
    const auto where = parse_endpoint(n.info->address());
    const auto address = where ? parse_ip(where->host) : std::nullopt;
    if (address && n.info->state() != pb::NODE_LEFT) out.emplace(*address, n.id);
  });
  return out;
}

bool is_in_ranges(const range_list& ranges, const ip_address& address) {
  return std::ranges::any_of(ranges_in(ranges, address.is_6),
                             [&](const ip_range& range) { return range.has(address); });
}

bool has_subnet(const pb::Network& lan) noexcept {
  return !lan.subnet().empty() || !lan.subnet6().empty();
}

bool has_range(const pb::Network& lan, bool is_6) { return !ranges_in(lan.ranges(), is_6).empty(); }

pb::LanSettings lan_settings_of(const pb::Network& lan) {
  pb::LanSettings out;
  out.set_bridge(lan.bridge());
  out.set_vlan(lan.vlan());
  out.set_subnet(lan.subnet());
  out.set_subnet6(lan.subnet6());
  out.set_gateway(lan.gateway());
  out.set_gateway6(lan.gateway6());
  *out.mutable_dns() = lan.dns();
  return out;
}

std::optional<ip_address> next_lan_address(const machine::tables& t, const pb::Network& lan,
                                           bool is_6, std::uint64_t number) {
  const auto ranges = assignable_ranges(lan, is_6);
  const auto& taken = t.vms_and_nodes.by<address_book>().lan_addresses();
  const auto hosts = host_addresses(t.vms_and_nodes.inventory());
  wide_count total = 0;
  for (const auto& range : ranges) total += range.last.number - range.first.number + 1;
  if (total == 0) return std::nullopt;
  // The second pass searches the addresses that the first one skipped.
  for (wide_count skipped : {(number - 1) % total, wide_count{0}})
    for (const auto& range : ranges) {
      const auto here = std::min(skipped, range.last.number - range.first.number + 1);
      skipped -= here;
      for (ip_address at{is_6, range.first.number + here}; at <= range.last; ++at.number)
        if (!taken.contains(at) && !hosts.contains(at)) return at;
    }
  return std::nullopt;
}

std::uint64_t free_lan_addresses(const fleet& all, const pb::Network& lan) {
  constexpr std::uint64_t exact_in_json = std::uint64_t{1} << 53U;
  const auto& taken = all.by<address_book>().lan_addresses();
  wide_count out = 0;
  for (const auto& range : assignable_ranges(lan, !has_range(lan, false))) {
    const auto used = std::distance(taken.lower_bound(range.first), taken.upper_bound(range.last));
    out += range.last.number - range.first.number + 1 - static_cast<std::uint64_t>(used);
  }
  return static_cast<std::uint64_t>(std::min<wide_count>(out, exact_in_json));
}

bool check_lan_address(const command_context& w, const pb::Network& lan,
                       const wanted_lan_address& wanted, pb::Answer& answer) {
  const std::string text{wanted.text};
  const auto reject = [&](errc code, std::string why, std::string hint) {
    refuse(answer, code, std::move(why), std::move(hint));
    return false;
  };
  const auto see = "see `network show " + lan.name() + "`";
  const auto address = parse_ip(text);
  if (!address || address->is_6 != wanted.is_6)
    return reject(errc::invalid_argument,
                  quote(text) + " is not an " + version_name(wanted.is_6) + " address", {});
  if (!has_subnet(lan))
    return reject(errc::invalid_argument,
                  network_label(lan.name()) +
                      " is a bridge without a subnet: its addresses are assigned by the LAN",
                  "use a network that has both --bridge and --subnet: see `help network create`");
  if (const auto why = why_unusable(lan, {*address, *address}); !why.empty())
    return reject(errc::invalid_argument, text + " " + why, see);
  if (is_in_ranges(lan.floating(), *address))
    return reject(errc::invalid_argument, text + " is set aside for services", see);
  const auto* other_address = "choose another address, or none";
  const auto hosts = host_addresses(w.vms_and_nodes.inventory());
  if (const auto host = hosts.find(*address); host != hosts.end())
    return reject(errc::already_exists, "node " + to_string(host->second) + " has " + text,
                  other_address);
  const auto used = vm_address_in(w.vms_and_nodes, {*address, *address});
  return !used || used->second == wanted.vm ||
         reject(errc::already_exists, owner_text(w, used->second) + " has " + text, other_address);
}

bool check_lan_settings(const command_context& w, pb::Network& network, const pb::Network& given,
                        pb::Answer& answer) {
  if (is_lan(network)) return lan_checker{w, network, answer}.check(given);
  const std::string flag = !network.gateway().empty()    ? "--gateway"
                           : !network.gateway6().empty() ? "--gateway6"
                           : !network.ranges().empty()   ? "--range"
                           : !network.floating().empty() ? "--floating"
                           : network.firewall()          ? "--firewall"
                                                         : "";
  if (flag.empty()) return true;
  refuse(answer, errc::invalid_argument, flag + " applies only to a network on a bridge",
         "omit " + flag, {.flag = flag});
  return false;
}

bool check_addresses_stay_valid(const command_context& w, const pb::Network& old,
                                const pb::Network& now, pb::Answer& answer) {
  const auto reject = [&](const std::string& who, const std::string& address,
                          const std::string& why) {
    refuse(answer, errc::invalid_state, who + " has " + address + ", which then " + why,
           "change or delete it first");
    return false;
  };
  const auto& taken = w.vms_and_nodes.by<address_book>().lan_addresses();
  for (const bool is_6 : {false, true}) {
    const auto subnet = parse_prefix(subnet_of(old, is_6));
    if (!subnet) continue;
    for (auto it = taken.lower_bound(subnet->first); it != taken.end() && subnet->has(it->first);
         ++it) {
      auto why = why_unusable(now, {it->first, it->first});
      if (is_in_ranges(now.floating(), it->first)) why = "is a floating address";
      if (!why.empty()) return reject(owner_text(w, it->second), to_text(it->first), why);
    }
  }
  for (const auto* service : services_on(w.tables, now.name()))
    if (const auto at = parse_ip(service->address()); at && !is_in_ranges(now.floating(), *at))
      return reject("service " + quote(service->name()), service->address(),
                    "is outside the floating ranges");
  return true;
}

void update_lan_settings_of_vms(const command_context& w, const pb::Network& old,
                                const pb::Network& now) {
  const auto settings = lan_settings_of(now);
  if (settings.SerializeAsString() == lan_settings_of(old).SerializeAsString()) return;
  const auto is_affected = [&](const pb::Nic& nic) {
    return nic.has_lan() && nic.network() == now.name();
  };
  const auto update = [&](google::protobuf::RepeatedPtrField<pb::Nic>& nics) {
    for (auto& nic : nics) {
      if (is_affected(nic)) *nic.mutable_lan() = settings;
      if (is_affected(nic) && !has_subnet(now)) nic.clear_lan();
    }
  };
  const auto before = w.vms_and_nodes.vms();
  before.for_each([&](const vm_item& i) {
    if (std::ranges::none_of(i.vm->nics(), is_affected) &&
        std::ranges::none_of(i.vm->next().nics(), is_affected))
      return;
    pb::Vm vm = *i.vm;
    update(*vm.mutable_nics());
    if (vm.has_next()) update(*vm.mutable_next()->mutable_nics());
    w.vms_and_nodes.put_vm(std::move(vm));
  });
}

}  // namespace blixard::state

#include "runtime/cli/commands/vm/vm_network.hpp"

#include "messages/domain/identity.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/base/text/ipv4.hpp"
#include "runtime/base/text/machine_ids.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"

namespace blixard::cli {
namespace {

using namespace build;

/// Removes a "/udp" or "/tcp" suffix from `text`, and returns true for UDP. The default is TCP.
bool take_protocol(std::string_view& text) {
  const bool udp = text.ends_with("/udp");
  if (udp || text.ends_with("/tcp")) text = text.substr(0, text.find('/'));
  return udp;
}

checked add_published(const invocation& i, pb::VmSpec& spec) {
  for (const std::string_view text : i.values("--publish")) {
    auto ports = text;
    const bool udp = take_protocol(ports);
    const auto colon = ports.find(':');
    const auto host = parse_unsigned(ports.substr(0, colon), 65535);
    const auto guest = colon == std::string_view::npos
                           ? tl::expected<std::uint64_t, error>{0}
                           : parse_unsigned(ports.substr(colon + 1), 65535);
    if (!host || !guest || *host == 0 || *guest == 0)
      return refuse("--publish: " + build::quoted(text) + " is not HOST:GUEST",
                    "such as 8080:80 or 53:53/udp");
    auto& port = *spec.add_publish();
    port.set_host(static_cast<std::uint32_t>(*host));
    port.set_guest(static_cast<std::uint32_t>(*guest));
    port.set_udp(udp);
  }
  return {};
}

}  // namespace

checked build::add_networks(const invocation& i, pb::VmSpec& spec) {
  const auto networks = i.values("--network");
  const auto addresses = i.values("--ip");
  const bool any = !networks.empty() || !addresses.empty() || i.has("--publish");
  if (any && spec.backend() == pb::BACKEND_PROCESS)
    return refuse("--network, --ip and --publish require the qemu backend",
                  "a process uses its host's network");
  if (!networks.empty()) spec.clear_nics();
  for (const auto& name : networks) spec.add_nics()->set_network(name);
  if (spec.nics().empty() && !addresses.empty()) spec.add_nics();
  if (addresses.size() > static_cast<std::size_t>(spec.nics_size()))
    return refuse("--ip is given more often than --network",
                  "a VM has one address on each network");
  for (std::size_t n = 0; n < addresses.size(); ++n) {
    std::string_view address = addresses[n];
    if (address.ends_with("/32")) address.remove_suffix(3);
    if (!parse_ipv4(address))
      return refuse("--ip: " + build::quoted(address) + " is not an IPv4 address",
                    "such as 10.77.0.50, without a prefix length");
    spec.mutable_nics(static_cast<int>(n))->set_address(std::string{address});
  }
  return add_published(i, spec);
}

checked build::add_identity(const invocation& i, pb::VmSpec& spec) {
  const auto macs = i.values("--mac");
  if ((!macs.empty() || i.has("--uuid")) && spec.backend() == pb::BACKEND_PROCESS)
    return refuse("--mac and --uuid require the qemu backend", "a process has no virtual hardware");
  if (spec.nics().empty() && !macs.empty()) spec.add_nics();
  if (macs.size() > static_cast<std::size_t>(spec.nics_size()))
    return refuse("--mac is given more often than --network", "a VM has one NIC on each network");
  for (std::size_t n = 0; n < macs.size(); ++n) {
    const auto mac = parse_mac_bytes(macs[n]);
    if (const auto why = mac_problem(mac); !why.empty())
      return refuse("--mac: " + build::quoted(macs[n]) + " " + std::string{why},
                    "such as 52:54:00:12:34:56");
    spec.mutable_nics(static_cast<int>(n))->set_mac(mac);
  }
  if (const auto text = i.value("--uuid")) {
    spec.set_uuid(parse_uuid_bytes(*text));
    if (!is_machine_uuid(spec.uuid()))
      return refuse("--uuid: " + build::quoted(*text) + " is not a valid machine UUID",
                    "such as 4c4c4544-0042-3510-8054-b7c04f4e3432");
  }
  return {};
}

checked build::fill_unpublished(const invocation& i, pb::VmSpec& removed) {
  for (const std::string_view text : i.values("--no-publish")) {
    auto port = text;
    const bool udp = take_protocol(port);
    const auto host = parse_unsigned(port, 65535);
    if (!host || *host == 0)
      return refuse("--no-publish: " + build::quoted(text) + " is not a port",
                    "such as 8080 or 53/udp: the HOST part of --publish");
    auto& one = *removed.add_publish();
    one.set_host(static_cast<std::uint32_t>(*host));
    one.set_udp(udp);
  }
  return {};
}

checked build::fill_reach(const invocation& i, pb::VmReach& query) {
  auto given = *i.value("--reach");
  for (char& c : given)  // names are case-insensitive
    if (c >= 'A' && c <= 'Z') c = static_cast<char>(c - 'A' + 'a');
  std::string_view text = given;
  query.set_tenant(tenant_of(i));
  query.set_name(i.args[0]);
  if (text.ends_with("/udp")) {
    query.set_protocol("udp");
    text.remove_suffix(4);
  }
  if (const auto colon = text.find(':'); colon != std::string_view::npos) {
    const auto port = parse_unsigned(text.substr(colon + 1), 65535);
    if (!port || *port == 0)
      return refuse("--reach: " + build::quoted(text) + " has no valid port");
    query.set_port(static_cast<std::uint32_t>(*port));
    text = text.substr(0, colon);
  } else {
    query.set_protocol("icmp");
  }
  if (const auto slash = text.find('/'); slash != std::string_view::npos) {
    query.set_to_tenant(std::string{text.substr(0, slash)});
    text.remove_prefix(slash + 1);
  }
  if (!is_dns_label(text))
    return refuse("--reach: " + build::quoted(text) + " is not a valid VM name", "such as db:5432");
  query.set_to(std::string{text});
  return {};
}

bool guest_has_nics(const pb::Vm& vm) {
  // The backend is set when a node first reports on the VM.
  return !vm.nics().empty() && vm.backend() != pb::BACKEND_AUTO &&
         vm.missing_addresses() != pb::MISSING_ALL;
}

std::string addresses_text(const pb::Vm& vm) {
  std::string out;
  for (const auto& nic : vm.nics()) {
    out +=
        (out.empty() ? "" : ", ") + (nic.address().empty() ? "assigned by the LAN" : nic.address());
    if (nic.network() != "default") out += " (" + nic.network() + ")";
  }
  return out;
}

std::string address_line(const pb::Vm& vm) {
  if (vm.nics().empty() || guest_has_nics(vm)) return addresses_text(vm);
  if (vm.missing_addresses() != pb::MISSING_ALL) return addresses_text(vm) + " (reserved)";
  return "none: the VM gets its NICs when it boots on a node with VM networking";
}

std::string addresses6_text(const pb::Vm& vm) {
  std::string out;
  if (!guest_has_nics(vm) || vm.missing_addresses() != pb::MISSING_NONE) return out;
  for (const auto& nic : vm.nics())
    if (!nic.address6().empty()) out += (out.empty() ? "" : ", ") + nic.address6();
  return out;
}

std::string given_macs_text(const pb::Vm& vm) {
  std::string out;
  bool was_given = false;
  for (const auto& nic : vm.nics()) {
    out += (out.empty() ? "" : ", ") + hex_encode(nic.mac(), ":");
    was_given = was_given || !nic.made_mac().empty();
  }
  return was_given ? out : std::string{};
}

std::string published_text(const pb::VmSpec& spec) {
  std::string out;
  for (const auto& p : spec.publish())
    out += (out.empty() ? "" : ", ") + std::to_string(p.host()) + " -> " +
           std::to_string(p.guest()) + (p.udp() ? "/udp" : "");
  return out;
}

json nics_json(const pb::Vm& vm) {
  json out = json::array();
  for (const auto& nic : vm.nics())
    out.push_back(
        {{"network", nic.network()},
         {"address", nic.address()},
         {"address6", nic.address6()},
         {"mac", hex_encode(nic.mac(), ":")},
         {"has_address", guest_has_nics(vm) && !nic.address().empty()},
         {"has_address6", guest_has_nics(vm) && vm.missing_addresses() == pb::MISSING_NONE &&
                              !nic.address6().empty()}});
  return out;
}

json published_json(const pb::VmSpec& spec) {
  json out = json::array();
  for (const auto& p : spec.publish())
    out.push_back(
        {{"host", p.host()}, {"guest", p.guest()}, {"protocol", p.udp() ? "udp" : "tcp"}});
  return out;
}

}  // namespace blixard::cli

#include "runtime/cli/commands/vm/vm_network.hpp"

#include <algorithm>

#include "messages/domain/identity.hpp"
#include "messages/domain/networks.hpp"
#include "messages/domain/vm_pending.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/base/text/ip_address.hpp"
#include "runtime/base/text/machine_ids.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {
namespace {

/// A LAN's IPv6 does not depend on the host's.
bool guest_has_address6(const pb::Vm& vm, const pb::Nic& nic) {
  return guest_has_nics(vm) && !nic.address6().empty() &&
         (nic.has_lan() || vm.missing_addresses() == pb::MISSING_NONE);
}

}  // namespace

build::checked build::fill_reach(const invocation& i, pb::VmReach& query) {
  auto given = *i.value("--reach");
  for (char& c : given)  // names are case-insensitive
    if (c >= 'A' && c <= 'Z') c = static_cast<char>(c - 'A' + 'a');
  std::string_view text = given;
  query.set_tenant(tenant_of(i));
  query.set_name(i.args[0]);
  query.set_ipv6(i.has("--ipv6"));
  query.set_from_address(i.value("--from-address").value_or(""));
  if (text.ends_with("/udp")) query.set_protocol("udp");
  if (text.ends_with("/udp") || text.ends_with("/tcp")) text.remove_suffix(4);
  const bool has_no_port = parse_ip(text) || text.ends_with(']');
  if (const auto colon = text.rfind(':'); colon != std::string_view::npos && !has_no_port) {
    const auto port = parse_unsigned(text.substr(colon + 1), 65535);
    if (!port || *port == 0)
      return refuse_value("--reach", build::quoted(text) + " has no valid port");
    query.set_port(static_cast<std::uint32_t>(*port));
    text = text.substr(0, colon);
  } else {
    query.set_protocol("icmp");
  }
  if (i.has("--from-address")) {
    if (!parse_ip(query.from_address()))
      return refuse_value("--from-address",
                          build::quoted(query.from_address()) + " is not an address");
    if (text.empty() || text == query.name()) return {};
    return refuse("with --from-address, the destination is the VM itself", "such as --reach :443");
  }
  if (text.starts_with('[') && text.ends_with(']')) text = text.substr(1, text.size() - 2);
  if (parse_ip(text)) {
    query.set_to_address(std::string{text});
    return {};
  }
  if (const auto slash = text.find('/'); slash != std::string_view::npos) {
    query.set_to_tenant(std::string{text.substr(0, slash)});
    text.remove_prefix(slash + 1);
  }
  if (!is_dns_label(text))
    return refuse_value("--reach", build::quoted(text) + " is not a valid VM name or address",
                        "such as db:5432, 192.0.2.1:443 or [2001:db8::1]:443");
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
    const auto& assigned = nic.address().empty() ? nic.address6() : nic.address();
    out += (out.empty() ? "" : ", ") + (assigned.empty() ? "assigned by the LAN" : assigned);
    if (nic.network() != "default") out += " (" + nic.network() + ")";
  }
  return out;
}

std::string reported_addresses_text(const pb::Vm& vm) {
  std::string out;
  for (const auto& text : vm.reported_addresses()) {
    const auto is_own = [&](const pb::Nic& nic) {
      return nic.address() == text || nic.address6() == text;
    };
    if (std::ranges::none_of(vm.nics(), is_own)) out += (out.empty() ? "" : ", ") + printable(text);
  }
  return out;
}

std::string address_cell(const pb::Vm& vm) {
  const auto reported = reported_addresses_text(vm);
  const auto is_unknown = [](const pb::Nic& nic) { return nic.address().empty(); };
  if (reported.empty() || std::ranges::none_of(vm.nics(), is_unknown)) return addresses_text(vm);
  pb::Vm known;
  for (const auto& nic : vm.nics())
    if (!is_unknown(nic)) *known.add_nics() = nic;
  return addresses_text(known) + (known.nics().empty() ? "" : ", ") +
         reported.substr(0, reported.find(',')) + " (reported)";
}

std::string down_links_text(const pb::Vm& vm) {
  std::string out;
  for (const auto& link : vm.down_links())
    out += (out.empty() ? "" : "; ") + link.network() + ": " + printable(link.why());
  return out;
}

std::string manual_address_note(const pb::Vm& vm) {
  const auto nic = std::ranges::find_if(vm.nics(), has_lan_address);
  if (nic == vm.nics().end()) return {};
  const auto address = nic->address().empty() ? nic->address6() : nic->address();
  if (!vm.spec().has_first_boot())
    return "the VM has no cloud-init seed, so set " + address +
           " in the guest: the host drops packets from other addresses";
  if (vm.spec().first_boot().network_config().empty()) return {};
  return "the VM's --network-config must set " + address +
         ": the host drops packets from other addresses";
}

bool changes_guest_settings(const invocation& i) {
  return std::ranges::any_of(std::array{"--ip", "--network", "--hostname", "--ssh-key",
                                        "--network-config", "--no-network-config"},
                             [&](const char* flag) { return i.has(flag); });
}

std::string guest_settings_note(const invocation& i, const pb::Vm& before, pb::Vm after) {
  apply_pending_settings(after);
  const bool changes_identity = i.has("--hostname") || i.has("--ssh-key");
  if (auto note = manual_address_note(after); !note.empty() && !changes_identity) return note;
  if (!before.booted() || !after.spec().has_first_boot()) return {};
  if (!before.spec().has_first_boot())
    return "the VM had no cloud-init seed: a guest with cloud-init treats its next boot as its "
           "first, and any other guest ignores the change";
  const auto restart = command_about("vm restart", after.spec().tenant(), after.spec().name());
  if (has_managed_guest_network(after) && !has_managed_guest_network(before))
    return "cloud-init has configured this guest's network only at its first boot, so the change "
           "takes two boots: run `" +
           restart + "` again once the guest is up";
  const auto& spec = after.spec();
  if ((i.has("--ip") || i.has("--network")) && !spec.image().empty() && !spec.boots_own_disk() &&
      !has_managed_guest_network(after))
    return "an earlier release created the VM, so its guest keeps the network configuration of its "
           "first boot: change that in the guest if it names the MAC address";
  if (spec.os() == pb::OS_WINDOWS && changes_identity)
    return "a Windows guest does not read these settings again: change them in the guest";
  const bool is_only_in_seed =
      changes_identity || i.has("--network-config") || i.has("--no-network-config");
  if (!is_only_in_seed || after.pid() == 0) return {};
  return "the guest gets the change at its next start: `" + restart + "`";
}

std::string address_line(const pb::Vm& vm) {
  if (vm.nics().empty() || guest_has_nics(vm)) return addresses_text(vm);
  const auto has_address = [](const pb::Nic& nic) {
    return !is_on_lan(nic) || has_lan_address(nic);
  };
  if (vm.missing_addresses() != pb::MISSING_ALL)
    return addresses_text(vm) + (std::ranges::any_of(vm.nics(), has_address) ? " (reserved)" : "");
  return "none: the VM gets its NICs when it boots on a node with VM networking";
}

std::string addresses6_text(const pb::Vm& vm) {
  std::string out;
  for (const auto& nic : vm.nics())
    if (guest_has_address6(vm, nic)) out += (out.empty() ? "" : ", ") + nic.address6();
  return out;
}

std::string macs_text(const pb::Vm& vm) {
  std::string out;
  for (const auto& nic : vm.nics()) out += (out.empty() ? "" : ", ") + hex_encode(nic.mac(), ":");
  return out;
}

std::string nic_names_text(const pb::Vm& vm) {
  if (std::ranges::all_of(vm.nics(), &std::string::empty, &pb::Nic::name)) return {};
  std::string out;
  for (const auto& nic : vm.nics())
    out += (out.empty() ? "" : ", ") + (nic.name().empty() ? "auto" : nic.name());
  return out;
}

std::string published_text(const published_ports& ports) {
  std::string out;
  for (const auto& p : ports)
    out += (out.empty() ? "" : ", ") + std::to_string(p.host()) + " -> " +
           std::to_string(p.guest()) + (p.udp() ? "/udp" : "");
  return out;
}

json nics_json(const pb::Vm& vm) {
  json out = json::array();
  for (const auto& nic : vm.nics()) {
    const auto link = std::ranges::find(vm.down_links(), nic.network(), &pb::DownLink::network);
    out.push_back({{"network", nic.network()},
                   {"address", nic.address()},
                   {"address6", nic.address6()},
                   {"mac", hex_encode(nic.mac(), ":")},
                   {"name", nic.name()},
                   {"has_address", guest_has_nics(vm) && !nic.address().empty()},
                   {"has_address6", guest_has_address6(vm, nic)},
                   {"link_down", link == vm.down_links().end() ? "" : link->why()}});
  }
  return out;
}

json published_json(const published_ports& ports) {
  json out = json::array();
  for (const auto& p : ports)
    out.push_back(
        {{"host", p.host()}, {"guest", p.guest()}, {"protocol", p.udp() ? "udp" : "tcp"}});
  return out;
}

}  // namespace blixard::cli

#include "runtime/cli/commands/vm/vm_network.hpp"

#include "messages/domain/identity.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/base/text/machine_ids.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"

namespace blixard::cli {

build::checked build::fill_reach(const invocation& i, pb::VmReach& query) {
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

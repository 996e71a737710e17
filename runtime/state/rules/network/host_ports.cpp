#include "runtime/state/rules/network/host_ports.hpp"

#include <algorithm>
#include <set>
#include <utility>

#include "messages/domain/levels.hpp"
#include "messages/domain/networks.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/rules/network/services.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

constexpr int published_ports_max = 1000;  // per VM; each is an entry in every host's firewall

std::string host_port_text(const pb::PublishedPort& port) {
  return "port " + std::to_string(port.host()) + (port.udp() ? " (UDP)" : "");
}

bool is_port_of_a_node(const inventory& in, std::uint32_t port) {
  const auto end = ":" + std::to_string(port);
  bool found = false;
  in.nodes.for_each([&](const node_usage& n) {
    found = found || (n.info->state() != pb::NODE_LEFT && n.info->address().ends_with(end));
  });
  return found;
}

/// Returns true for a port of a node's API or metrics, or of the tunnels between the hosts.
bool is_other_port_of_a_node(const inventory& in, const pb::PublishedPort& port) {
  if (port.udp()) return port.host() == tunnel_port || port.host() == overlay_port;
  bool found = false;
  in.nodes.for_each([&](const node_usage& n) {
    found =
        found || (!n.info->removed() && std::ranges::count(n.info->own_ports(), port.host()) != 0);
  });
  return found;
}

/// Returns who has the port on every node: another VM, a service, or the nodes themselves.
std::optional<std::string> holder_on_all_nodes(const command_context& w, vm_id user,
                                               const pb::PublishedPort& port) {
  if (const auto who = w.vms_and_nodes.by<address_book>().publisher_of(port); who && who != user)
    return owner_text(w, who) + " publishes " + host_port_text(port);
  if (const auto* service = service_with_host_port(w.tables, port)) {
    const bool is_visible = w.tables.caller_permissions.sees(service->tenant());
    return (is_visible ? "service " + quote(service->name()) : "a service of another tenant") +
           " publishes " + host_port_text(port);
  }
  const auto& in = w.vms_and_nodes.inventory();
  const bool is_new =
      w.level() >= own_ports_level && !w.vms_and_nodes.by<address_book>().publisher_of(port);
  if ((!port.udp() && is_port_of_a_node(in, port.host())) ||
      (is_new && is_other_port_of_a_node(in, port)))
    return "nodes listen on " + host_port_text(port);
  return std::nullopt;
}

template <class Port>
bool is_port_free(const command_context& w, const pb::Vm& vm, const Port& port,
                  pb::Answer& answer) {
  auto why = port_conflict(w, vm_id{vm.id()}, port);
  if (why) refuse(answer, errc::already_exists, std::move(*why), "choose another port");
  return !why;
}

template <class IsFree>
bool check_each_port(const published_ports& ports, pb::Answer& answer, IsFree is_free) {
  const auto reject = [&](std::string why) {
    refuse(answer, errc::invalid_argument, std::move(why));
    return false;
  };
  std::set<std::pair<std::uint32_t, bool>> seen;
  for (const auto& port : ports) {
    if (port.host() == 0 || port.host() > 65535 || port.guest() == 0 || port.guest() > 65535)
      return reject("ports are 1 to 65535");
    if (!seen.insert({port.host(), port.udp()}).second)
      return reject(host_port_text(port) + " is published twice");
    if (!is_free(port)) return false;
  }
  return true;
}

}  // namespace

std::string owner_text(const command_context& w, vm_id owner) {
  const auto vm = w.vms_and_nodes.vm(owner);
  if (vm && !w.tables.caller_permissions.sees(vm->spec().tenant())) return "a VM of another tenant";
  return "VM " + quote(vm ? vm->spec().name() : std::string{});
}

// A VM keeps a port that it got below network_checks_level, so that it can still be changed.

std::optional<std::string> port_conflict(const command_context& w, vm_id user,
                                         const pb::PublishedPort& port) {
  if (auto holder = holder_on_all_nodes(w, user, port)) return holder;
  const auto& book = w.vms_and_nodes.by<address_book>();
  if (w.level() < network_checks_level || port.udp() || book.publisher_of(port))
    return std::nullopt;
  for (const vm_id other : book.forwarders_of(port.host()))
    if (other != user) return owner_text(w, other) + " forwards " + host_port_text(port);
  return std::nullopt;
}

std::optional<std::string> port_conflict(const command_context& w, vm_id user,
                                         const pb::PortForward& port) {
  if (w.level() < network_checks_level ||
      w.vms_and_nodes.by<address_book>().forwarders_of(port.host()).contains(user))
    return std::nullopt;
  pb::PublishedPort same;
  same.set_host(port.host());
  return holder_on_all_nodes(w, user, same);
}

bool check_port_numbers(const published_ports& ports, pb::Answer& answer) {
  return check_each_port(ports, answer, [](const pb::PublishedPort&) { return true; });
}

bool check_published_ports(const command_context& w, const pb::Vm& vm, pb::Answer& answer) {
  return check_each_port(vm.spec().publish(), answer, [&](const pb::PublishedPort& port) {
    return is_port_free(w, vm, port, answer);
  });
}

bool check_requested_ports(const command_context& w, const pb::Vm& vm, pb::Answer& answer) {
  const auto old = w.vms_and_nodes.vm(vm_id{vm.id()});
  if (w.level() >= network_checks_level &&
      vm.spec().publish_size() >
          std::max(published_ports_max, old ? old->spec().publish_size() : 0)) {
    refuse(answer, errc::invalid_argument,
           "a VM can publish at most " + std::to_string(published_ports_max) + " ports");
    return false;
  }
  for (const auto& port : vm.spec().ports())
    if (!is_port_free(w, vm, port, answer)) return false;
  return true;
}

}  // namespace blixard::state

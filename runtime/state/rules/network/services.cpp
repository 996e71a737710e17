#include "runtime/state/rules/network/services.hpp"

#include <algorithm>
#include <map>
#include <tuple>
#include <utility>

#include "messages/domain/labels.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/networks.hpp"
#include "messages/domain/vm_health.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/network_status.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/rules/cluster/events.hpp"
#include "runtime/state/rules/cluster/revisions.hpp"
#include "runtime/state/rules/network/firewall_rules.hpp"
#include "runtime/state/rules/network/host_ports.hpp"
#include "runtime/state/rules/network/lans.hpp"
#include "runtime/state/rules/network/networks.hpp"
#include "runtime/state/rules/vm/spec.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

constexpr std::size_t services_max = 1000;
constexpr int service_list_items_max = 16;  // labels, and ports
constexpr int shown_backends_max = 100;

const service_table& services_in(const machine::tables& t) {
  return std::get<service_table>(t.all);
}
service_table& services_in(const command_context& w) {
  return std::get<service_table>(w.tables.all);
}

std::string service_label(std::string_view name) { return "service " + quote(name); }
std::string service_key(std::string_view tenant, std::string_view name) {
  return std::string{tenant_or_default(tenant)} + "/" + std::string{name};
}
/// No tenant's name begins like this.
std::string key_of_deleted(const pb::Service& service) { return "~" + service.address(); }

const pb::Service* find_service(const machine::tables& t, std::string_view tenant,
                                std::string_view name, pb::Answer& answer) {
  const auto* found = services_in(t).find(service_key(tenant, name));
  if (found == nullptr)
    refuse(answer, errc::not_found, "there is no " + service_label(name), "see `service list`");
  return found;
}

// ---------------------------------------------------------------- backends

/// Returns why the VM gets no connections over this IP version, or an empty string.
std::string why_not_serving(const inventory& in, const pb::Vm& vm, bool is_6) {
  const auto* node = in.find(node_id{vm.node()});
  if (node == nullptr || vm.phase() != pb::PHASE_RUNNING)
    return std::string{phase_name(vm.phase())};
  if (vm.desired() != pb::DESIRED_RUNNING) return "stopping";
  if (!receives_traffic(vm)) return "not healthy";
  const auto& nic = vm.nics(0);
  const auto reach = reach_of(*node->info);
  if (address_of(nic, is_6).empty() || (is_6 && !is_on_lan(nic) && !reach.has_ipv6))
    return std::string{"has no assigned "} + (is_6 ? "IPv6" : "IPv4") + " address";
  if (reach.who == pb::Node::REACH_NONE || vm.missing_addresses() == pb::MISSING_ALL)
    return "its node has no VM networking";
  const auto& down = node->info->lans().down();
  const bool is_down = std::ranges::count(down, nic.network(), &pb::DownLink::network) != 0;
  return is_down || is_disconnected(vm, nic) ? "link down" : "";
}

pb::Service with_backends(const inventory& in, pb::Service service,
                          const std::vector<const pb::Vm*>& selected) {
  const bool is_6 = !has_ip_version(service, false);
  const auto serving = serving_vms(in, selected, is_6);
  service.set_selected(static_cast<std::uint32_t>(selected.size()));
  service.set_serving(static_cast<std::uint32_t>(serving.size()));
  for (const auto* vm : selected) {
    if (service.backends_size() == shown_backends_max) break;
    auto& backend = *service.add_backends();
    backend.set_vm(vm->spec().name());
    backend.set_address(address_of(vm->nics(0), is_6));
    if (std::ranges::count(serving, vm) != 0) continue;
    const auto why = why_not_serving(in, *vm, is_6);
    backend.set_why_not(why.empty() ? "migrating" : why);
  }
  return service;
}

void answer_with_service(const machine::tables& t, const pb::Service& service, pb::Answer& answer) {
  *answer.mutable_services()->add_items() =
      with_backends(t.vms_and_nodes.inventory(), service, selected_vms(t, service));
}

// ---------------------------------------------------------------- floating addresses

class address_placer : command_context {
 public:
  explicit address_placer(const command_context& w) : command_context(w) {
    services_in(w).items().for_each([&](const service_table::item& i) {
      if (i.message->address().empty()) return;
      floating_.push_back(i.message);
      ++held_[i.message->node()];
    });
  }

  void update_all() {
    for (const auto& service : floating_) update(*service);
  }

  /// Gives the address of a service that no node holds to the best node, if there is one.
  void assign(pb::Service service) {
    const auto before = service.node();
    if (service.name().empty()) return (void)services_in(*this).erase(service.key());
    service.set_node(best_node(service).value());
    service.clear_release_index();
    --held_[before];
    ++held_[service.node()];
    if (service.node() != before)
      emit_event(*this, {"service", service.tenant(), service.name(), service.node()},
                 service.node() == 0
                     ? make_reason(reason::ADDRESS_HAS_NO_NODE, {}, {service.address()})
                     : make_reason(reason::ADDRESS_MOVED, {service.node()}, {service.address()}));
    services_in(*this).put(std::move(service));
  }

 private:
  enum class fitness : std::uint8_t { cannot_hold, is_leaving, good };

  [[nodiscard]] std::string subnet_for(const pb::Service& service) const {
    const auto lan = network_of(tables, service.network());
    return lan ? subnet_of(*lan, has_ip_version(service, true)) : std::string{};
  }

  static fitness fitness_of(const pb::Node& node, const std::string& subnet) {
    if (!is_healthy(node) || std::ranges::count(node.lans().subnets(), subnet) == 0)
      return fitness::cannot_hold;
    return node.draining() || node.evacuating() || node.removed() ? fitness::is_leaving
                                                                  : fitness::good;
  }

  /// Prefers nodes that stay, and then those with few addresses. Returns 0 if no node can hold it.
  [[nodiscard]] node_id best_node(const pb::Service& service) {
    if (may_former_nodes_run(tables)) return {};  // one of them may still hold the address
    const auto subnet = subnet_for(service);
    node_id best;
    std::tuple<fitness, bool, std::int64_t> best_rank;
    vms_and_nodes.inventory().nodes.for_each([&](const node_usage& n) {
      const std::tuple rank{fitness_of(*n.info, subnet), n.info->state() == pb::NODE_READY,
                            -held_[n.id.value()]};
      if (std::get<fitness>(rank) == fitness::cannot_hold || (best && rank <= best_rank)) return;
      best = n.id;
      best_rank = rank;
    });
    return best;
  }

  void update(const pb::Service& service) {
    const auto holder = vms_and_nodes.node(node_id{service.node()});
    if (!holder || holder->state() == pb::NODE_DOWN || holder->state() == pb::NODE_LEFT)
      return assign(service);
    const auto subnet = subnet_for(service);
    const auto own = fitness_of(*holder, subnet);
    if (service.release_index() != 0 || own == fitness::good) return;
    const auto other = vms_and_nodes.node(best_node(service));
    if (own == fitness::is_leaving && (!other || fitness_of(*other, subnet) != fitness::good))
      return;
    pb::Service recalled = service;
    recalled.set_release_index(applied.value());
    services_in(*this).put(std::move(recalled));
  }

  std::vector<std::shared_ptr<const pb::Service>> floating_;
  std::map<std::uint64_t, std::int64_t> held_;  // the number of addresses on each node
};

void release_address(const command_context& w, const pb::AddressRelease& report,
                     pb::Answer& answer) {
  std::shared_ptr<const pb::Service> released;
  services_in(w).items().for_each([&](const service_table::item& i) {
    const auto& s = *i.message;
    if (s.address() == report.address() && s.node() == report.node() && s.release_index() != 0 &&
        s.release_index() == report.release_index())
      released = i.message;
  });
  if (released) address_placer{w}.assign(*released);
  answer.mutable_done();
}

// ---------------------------------------------------------------- commands

bool refuse_service(pb::Answer& answer, errc code, std::string why, std::string hint = {}) {
  refuse(answer, code, std::move(why), std::move(hint));
  return false;
}

bool check_selector(const pb::Service& service, pb::Answer& answer) {
  const auto& labels = service.selector();
  if (labels.empty() || labels.size() > service_list_items_max)
    return refuse_service(
        answer, errc::invalid_argument,
        "a service selects its VMs by 1 to " + std::to_string(service_list_items_max) + " labels",
        "such as --select app=web");
  for (const auto& label : labels)
    if (std::ranges::find(labels, label.key(), &pb::LabelMatch::key)->value() != label.value())
      return refuse_service(answer, errc::invalid_argument,
                            "a VM must have all of a service's labels, but label " +
                                quote(label.key()) + " can have only one value");
  return true;
}

bool check_service_ports(const command_context& w, const pb::Service& service, pb::Answer& answer) {
  if (service.ports().empty() || service.ports_size() > service_list_items_max)
    return refuse_service(
        answer, errc::invalid_argument,
        "a service publishes 1 to " + std::to_string(service_list_items_max) + " ports",
        "such as --publish 8080:80");
  if (!check_port_numbers(service.ports(), answer)) return false;
  if (!service.network().empty()) return true;  // no other service has its address
  for (const auto& port : service.ports()) {
    const auto* holder = service_with_host_port(w.tables, port);
    if (holder != nullptr && holder->key() == service.key()) continue;
    if (auto why = port_conflict(w, {}, port))
      return refuse_service(answer, errc::already_exists, std::move(*why), "choose another port");
  }
  return true;
}

/// On a network that tenants share, a tenant's operator can take half of the floating addresses.
bool has_share_of_addresses(const command_context& w, const pb::Network& lan,
                            const std::string& tenant) {
  const bool is_shared =
      lan.tenants_size() > 1 || std::ranges::count(lan.tenants(), everywhere) != 0;
  if (w.level() < protection_level || !is_shared || w.tables.caller_permissions.changes(everywhere))
    return false;
  auto all = ip_address{}.number;
  for (const auto& text : lan.floating())
    if (const auto range = parse_ip_range(text))
      all += range->last.number - range->first.number + 1;
  const auto own =
      std::ranges::count(services_on(w.tables, lan.name()), tenant, &pb::Service::tenant);
  return 2 * static_cast<std::uint64_t>(own) >= all;
}

/// Checks the requested floating address, or chooses the first free one.
bool choose_floating_address(const command_context& w, pb::Service& service, pb::Answer& answer) {
  const auto lan = network_of(w.tables, service.network());
  if (!lan) {
    refuse_unknown_network(service.network(), answer);
    return false;
  }
  const auto label = network_label(lan->name());
  if (lan->floating().empty())
    return refuse_service(answer, errc::invalid_argument, label + " has no floating addresses",
                          "an admin can set a range on a bridged network: see `help network set`");
  if (has_share_of_addresses(w, *lan, service.tenant()))
    return refuse_service(answer, errc::quota_exceeded,
                          "tenant " + quote(service.tenant()) +
                              " already has half of the floating addresses of " + label,
                          "an operator of all tenants can create the service, or add a range");
  std::map<ip_address, std::string> taken;  // by whom
  for (const auto* other : services_on(w.tables, lan->name()))
    taken[parse_ip(other->address()).value_or(ip_address{})] = "another service";
  for (const auto& [address, node] : host_addresses(w.vms_and_nodes.inventory()))
    taken[address] = "node " + to_string(node);
  if (!service.address().empty()) {
    const auto wanted = parse_ip(service.address().substr(0, service.address().find('/')));
    if (!wanted || !is_in_ranges(lan->floating(), *wanted))
      return refuse_service(answer, errc::invalid_argument,
                            quote(service.address()) + " is not a floating address of " + label,
                            "see `network show " + lan->name() + "`");
    service.set_address(to_text(*wanted));
    return !taken.contains(*wanted) || refuse_service(answer, errc::already_exists,
                                                      taken[*wanted] + " has " + service.address(),
                                                      "choose another address, or none");
  }
  for (const auto& text : lan->floating())
    if (const auto range = parse_ip_range(text))
      for (auto at = range->first; at <= range->last; ++at.number)
        if (!taken.contains(at)) {
          service.set_address(to_text(at));
          return true;
        }
  return refuse_service(answer, errc::quota_exceeded, label + " has no free floating address",
                        "an admin can add a range: see `help network set`");
}

void create_service(const command_context& w, const pb::Service& wanted, pb::Answer& answer) {
  pb::Service service;
  service.set_name(wanted.name());
  service.set_tenant(std::string{tenant_or_default(wanted.tenant())});
  service.set_key(service_key(service.tenant(), service.name()));
  *service.mutable_selector() = wanted.selector();
  *service.mutable_ports() = wanted.ports();
  service.set_network(wanted.network());
  service.set_address(wanted.address());
  service.set_created_ms(w.time_ms);
  for (const auto* name : {&service.name(), &service.tenant()})
    if (!is_dns_label(*name))
      return refuse(answer, errc::invalid_argument, quote(*name) + name_rule);
  auto& table = services_in(w);
  if (table.find(service.key()) != nullptr)
    return refuse(answer, errc::already_exists, service_label(service.name()) + " exists",
                  "`service set " + service.name() + "` changes it", {.names = {service.name()}});
  if (table.items().size() >= services_max)
    return refuse(answer, errc::quota_exceeded,
                  "the cluster has " + std::to_string(services_max) + " services, its limit");
  if (service.network().empty() && !service.address().empty())
    return refuse(answer, errc::invalid_argument, "a floating address needs its network",
                  "add --network");
  if (!check_selector(service, answer) || !check_service_ports(w, service, answer) ||
      (!service.network().empty() && !choose_floating_address(w, service, answer)) ||
      !check_enforceable(w, false, answer) ||
      !w.tables.has_capacity(service.ByteSizeLong(), answer))
    return;
  // A deleted service's node may still hold the address.
  if (const auto* deleted = table.find(key_of_deleted(service))) {
    service.set_node(deleted->node());
    service.set_release_index(deleted->release_index());
    table.erase(key_of_deleted(service));
  }
  record_change(w, service);
  table.put(service);
  update_floating_addresses(w);
  answer_with_service(w.tables, *table.find(service.key()), answer);
}

void set_service(const command_context& w, const pb::Service& change, pb::Answer& answer) {
  const auto* old = find_service(w.tables, change.tenant(), change.name(), answer);
  if (old == nullptr) return;
  pb::Service service = *old;
  if (!change.selector().empty()) *service.mutable_selector() = change.selector();
  if (!change.ports().empty()) *service.mutable_ports() = change.ports();
  if (!check_selector(service, answer) || !check_service_ports(w, service, answer) ||
      !w.tables.has_capacity(service.ByteSizeLong(), answer))
    return;
  record_change(w, service);
  answer_with_service(w.tables, service, answer);
  services_in(w).put(std::move(service));
}

void delete_service(const command_context& w, const pb::VmRef& which, pb::Answer& answer) {
  const auto* old = find_service(w.tables, which.tenant(), which.name(), answer);
  if (old == nullptr) return;
  pb::Service rest;
  rest.set_key(key_of_deleted(*old));
  rest.set_address(old->address());
  rest.set_node(old->node());
  rest.set_release_index(old->release_index() != 0 ? old->release_index() : w.applied.value());
  services_in(w).erase(service_key(which.tenant(), which.name()));
  if (rest.node() != 0) services_in(w).put(std::move(rest));
  answer.mutable_done();
}

// ---------------------------------------------------------------- queries

void show_service(const machine::tables& t, const pb::VmRef& which, const permissions& caller,
                  pb::Answer& out) {
  const auto tenant = caller.sees(tenant_or_default(which.tenant())) ? which.tenant() : "~";
  if (const auto* service = find_service(t, tenant, which.name(), out))
    answer_with_service(t, *service, out);
}

std::unique_ptr<listing> list_services(const machine::tables& t, const pb::Query& query,
                                       const list_options& options) {
  return std::make_unique<named_listing<service_table, pb::ServiceItems>>(
      pb::Answer::kServicesFieldNumber, services_in(t), query.service_list().limit(),
      query.service_list().after(),
      [caller = options.caller_permissions, vms = service_search{t.vms_and_nodes},
       in = t.vms_and_nodes.publish()](const auto& i) {
        const auto& service = *i.message;
        if (service.name().empty() || !caller.sees(service.tenant())) return std::string{};
        return with_backends(*in, service, vms.selected_by(service)).SerializeAsString();
      });
}

}  // namespace

bool is_selected(const pb::Service& service, const pb::Vm& vm) {
  return !service.name().empty() && vm.spec().tenant() == service.tenant() && !vm.nics().empty() &&
         !vm.spec().out_of_services() && satisfies(vm.spec().labels(), service.selector());
}

bool has_ip_version(const pb::Service& service, bool is_6) noexcept {
  return service.address().empty() || (service.address().find(':') != std::string::npos) == is_6;
}

bool is_ready_to_serve(const pb::Vm& vm) noexcept {
  return vm.phase() == pb::PHASE_RUNNING && vm.desired() == pb::DESIRED_RUNNING &&
         receives_traffic(vm) && vm.missing_addresses() != pb::MISSING_ALL;
}

std::vector<const pb::Vm*> serving_vms(const inventory& in,
                                       const std::vector<const pb::Vm*>& selected, bool is_6) {
  std::vector<const pb::Vm*> staying, migrating;
  for (const auto* vm : selected)
    if (why_not_serving(in, *vm, is_6).empty())
      (is_migrating(*vm) ? migrating : staying).push_back(vm);
  return staying.empty() ? migrating : staying;
}

std::vector<const pb::Vm*> service_search::selected_by(const pb::Service& service) const {
  std::vector<const pb::Vm*> out;
  if (service.selector().empty()) return out;  // it is deleted
  for (const vm_id id : labels_.candidates(service.tenant(), service.selector(0)))
    if (const auto& vm = *vms_.find(id)->vm; is_selected(service, vm)) out.push_back(&vm);
  std::ranges::sort(
      out, {}, [](const pb::Vm* vm) -> const auto& { return vm->spec().name(); });
  return out;
}

std::vector<const pb::Vm*> selected_vms(const machine::tables& t, const pb::Service& service) {
  return service_search{t.vms_and_nodes}.selected_by(service);
}

std::string why_down(const inventory& in, const service_search& vms, const pb::Service& service) {
  if (!service.address().empty() && service.node() == 0) return "no node can hold its address";
  const auto selected = vms.selected_by(service);
  if (selected.empty())
    return "its labels select no VM that has a network and takes part in services";
  const bool is_6 = !has_ip_version(service, false);
  if (!serving_vms(in, selected, is_6).empty()) return {};
  return "no VM serves it; " + selected[0]->spec().name() + ": " +
         why_not_serving(in, *selected[0], is_6);
}

std::vector<const pb::Service*> services_on(const machine::tables& t, std::string_view network) {
  std::vector<const pb::Service*> out;
  services_in(t).items().for_each([&](const service_table::item& i) {
    if (!i.message->name().empty() && i.message->network() == network)
      out.push_back(i.message.get());
  });
  return out;
}

std::vector<std::string> floating_addresses(const machine::tables& t) {
  std::vector<std::string> out;
  std::get<service_table>(t.all).items().for_each([&](const service_table::item& i) {
    if (!i.message->address().empty()) out.push_back(i.message->address());
  });
  return out;
}

const pb::Service* service_with_host_port(const machine::tables& t, const pb::PublishedPort& port) {
  for (const auto* service : services_on(t, {}))
    for (const auto& own : service->ports())
      if (own.host() == port.host() && own.udp() == port.udp()) return service;
  return nullptr;
}

bool is_releasing_address(const machine::tables& t, node_id node) {
  return is_releasing_address(services_in(t).items(), node);
}

bool is_releasing_address(const service_table::tree& all, node_id node) {
  bool found = false;
  all.for_each([&](const service_table::item& i) {
    found = found || (i.message->node() == node.value() && i.message->release_index() != 0);
  });
  return found;
}

bool machine::is_releasing_address(node_id node) const {
  return state::is_releasing_address(*t_, node);
}

void update_floating_addresses(const command_context& w) {
  if (!services_in(w).items().empty()) address_placer{w}.update_all();
}

const rule_set& service_rules() {
  using c = pb::Command;
  using q = pb::Query;
  static const rule_set all{
      .commands = {{c::kServiceCreateFieldNumber, lans_level, proposer::client, size_check::asked,
                    replica_effect::none, data_flow::none, needs::service_change,
                    run<&c::service_create, create_service>},
                   {c::kServiceSetFieldNumber, lans_level, proposer::client, size_check::asked,
                    replica_effect::none, data_flow::none, needs::service_change,
                    run<&c::service_set, set_service>},
                   {c::kServiceDeleteFieldNumber, lans_level, proposer::client,
                    size_check::not_needed, replica_effect::none, data_flow::none,
                    needs::tenant_operator, run<&c::service_delete, delete_service>},
                   {c::kAddressReleaseFieldNumber, lans_level, proposer::node,
                    size_check::not_needed, replica_effect::none, data_flow::none,
                    needs::nodes_only, run<&c::address_release, release_address>}},
      .queries = {
          {.field = q::kServiceShowFieldNumber,
           .needs = needs::any_role,
           .answer = reply_filtered<&q::service_show, show_service>},
          {.field = q::kServiceListFieldNumber, .needs = needs::any_role, .list = list_services}}};
  return all;
}

}  // namespace blixard::state

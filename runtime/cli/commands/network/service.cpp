// The `service` commands, which manage ports and addresses that several VMs share.
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/cli/commands/network/selectors.hpp"
#include "runtime/cli/commands/vm/vm_network.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/format_helpers.hpp"
#include "runtime/cli/core/node_names.hpp"
#include "runtime/cli/core/procedure.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {
namespace {

using namespace build;

constexpr std::array new_service_arg{arg_spec{.name = "NAME", .kind = completes::name}};
constexpr std::array service_arg{
    arg_spec{.name = "NAME", .kind = completes::listed, .choices = "service"}};
constexpr flag_spec select_flag{.name = "--select",
                                .value = "K=V",
                                .help = "send connections to the tenant's VMs that have this label",
                                .repeated = true};
constexpr flag_spec service_port_flag{
    .name = "--publish",
    .value = "PORT:GUEST",
    .help = "port of the service, and the guest port that it leads to; add /udp for UDP",
    .repeated = true};
constexpr std::array new_service_flags{
    select_flag, service_port_flag,
    flag_spec{.name = "--network",
              .value = "NET",
              .help = "open the ports on a floating address of this LAN, instead of on every host",
              .kind = completes::listed,
              .choices = "network"},
    flag_spec{.name = "--ip",
              .value = "ADDRESS",
              .help = "the floating address, IPv4 or IPv6",
              .by_default = "the first free one"},
    tenant};
constexpr std::array service_set_flags{select_flag, service_port_flag, tenant};
constexpr std::array service_show_flags{tenant, stale};
constexpr std::array service_delete_flags{tenant};
constexpr std::array service_list_flags{of_tenant, limit, after, stale};

template <class Named>
checked name_service(const invocation& i, Named& to) {
  to.set_tenant(tenant_of(i));
  to.set_name(i.args[0]);
  if (is_dns_label(i.arg(0))) return {};
  return refuse(build::quoted(i.arg(0)) + " is not a valid name", label_hint(i.arg(0)));
}

checked fill_service(const invocation& i, pb::Service& service) {
  return name_service(i, service)
      .and_then([&] { return parse_selector(i, "--select", *service.mutable_selector()); })
      .and_then([&] { return parse_published_ports(i, *service.mutable_ports()); });
}

result create_service(const invocation& i, const request_context& c) {
  pb::Command command;
  auto& service = *command.mutable_service_create();
  if (auto ok = fill_service(i, service); !ok) return tl::unexpected(ok.error());
  if (!i.has("--select") || !i.has("--publish"))
    return refuse("a service needs --select and --publish",
                  "such as --select app=web --publish 8080:80");
  service.set_network(i.value("--network").value_or(""));
  service.set_address(i.value("--ip").value_or(""));
  return propose(frame_kind::command, command, c);
}

result set_service(const invocation& i, const request_context& c) {
  pb::Command command;
  if (auto ok = fill_service(i, *command.mutable_service_set()); !ok)
    return tl::unexpected(ok.error());
  if (!i.has("--select") && !i.has("--publish"))
    return refuse("no setting given", "such as --select app=web");
  return propose(frame_kind::command, command, c);
}

result delete_service(const invocation& i, const request_context& c) {
  pb::Command command;
  if (auto ok = name_service(i, *command.mutable_service_delete()); !ok)
    return tl::unexpected(ok.error());
  return propose(frame_kind::command, command, c);
}

result show_service(const invocation& i, const request_context& c) {
  pb::Query query;
  if (auto ok = name_service(i, *query.mutable_service_show()); !ok)
    return tl::unexpected(ok.error());
  return read_request(query, i, c);
}

result list_services(const invocation& i, const request_context& c) {
  const auto most = limit_flag(i);
  if (!most) return tl::unexpected(most.error());
  pb::Query query;
  query.mutable_service_list()->set_limit(*most);
  query.mutable_service_list()->set_after(i.value("--after").value_or(""));
  return read_request(query, i, c);
}

// ---------------------------------------------------------------- answers

std::string service_vms_text(const pb::Service& service) {
  if (service.selected() == 0) return "no VM has its labels yet\n";
  text_table table({"VM", "ADDRESS", "STATE"});
  for (const auto& b : service.backends())
    table.add({b.vm(), dash_if(b.address().empty(), b.address()),
               b.why_not().empty() ? "serving" : b.why_not()});
  const auto omitted = service.selected() - static_cast<std::uint32_t>(service.backends_size());
  return table.str() + (omitted == 0 ? "" : "and " + std::to_string(omitted) + " more\n");
}

std::string services_text(const pb::ServiceItems& services, const invocation& inv) {
  if (services.items().empty()) return "no services: see `help service create`\n";
  text_table table({"SERVICE", "ADDRESS", "NODE", "PORTS", "SELECTS", ">SERVING"});
  std::string warnings;
  for (const auto& s : services.items()) {
    const auto name = shown_name(s.tenant(), s.name());
    table.add({name, s.address().empty() ? "every host" : s.address(),
               dash_if(s.node() == 0, inv.names().of(s.node())), published_text(s.ports()),
               selector_text(s.selector()),
               std::to_string(s.serving()) + "/" + std::to_string(s.selected())});
    if (!s.address().empty() && s.node() == 0)
      warnings += "warning: no node holds the address of " + name +
                  " yet: a node needs an address of its own on the bridge of network " +
                  s.network() + "\n";
  }
  const bool is_one = inv.spec->verb != "list" && services.items_size() == 1;
  return table.str() + warnings + (is_one ? "\n" + service_vms_text(services.items(0)) : "") +
         truncation_note(services.truncated(), services.next());
}

json service_json(const pb::Service& s) {
  json backends = json::array();
  for (const auto& b : s.backends())
    backends.push_back({{"vm", b.vm()},
                        {"address", b.address()},
                        {"serving", b.why_not().empty()},
                        {"reason", b.why_not()}});
  return with_meta({{"name", s.name()},
                    {"tenant", s.tenant()},
                    {"select", selector_json(s.selector())},
                    {"publish", published_json(s.ports())},
                    {"network", s.network()},
                    {"address", s.address()},
                    {"node", s.node()},
                    {"selected", s.selected()},
                    {"serving", s.serving()},
                    {"backends", std::move(backends)},
                    {"created_ms", s.created_ms()}},
                   s.meta());
}

}  // namespace

const resource& service_resource() {
  static const resource all{
      .commands = {{"service", "create", new_service_arg, new_service_flags,
                    "share ports, and optionally an address, among several VMs",
                    "service create web --select app=web --publish 8080:80",
                    contract::log_entry(harmless, "Service"), action::request, create_service},
                   {"service", "set", service_arg, service_set_flags,
                    "replace a service's labels or ports", "service set web --select app=web-v2",
                    contract::log_entry(harmless, "Service"), action::request, set_service},
                   {"service", "show", service_arg, service_show_flags,
                    "show a service and the state of its VMs", "service show web",
                    contract::read("Service"), action::request, show_service},
                   {"service", "list", no_args, service_list_flags, "list services", "service list",
                    contract::read("ServiceList"), action::request, list_services},
                   {"service", "delete", service_arg, service_delete_flags,
                    "delete a service; its VMs stay", "service delete web",
                    contract::log_entry(destroys(
                        "The service is deleted, and its ports and its address stop working.")),
                    action::request, delete_service}},
      .views = {{pb::Answer::kServicesFieldNumber,
                 [](const command_result& r, const invocation& inv, std::size_t) {
                   return services_text(r.answer->services(), inv);
                 },
                 [](const command_result& r, const invocation* inv) {
                   const auto& services = r.answer->services();
                   if ((inv == nullptr || inv->spec->verb != "list") && services.items_size() == 1)
                     return service_json(services.items(0));
                   return page_json("services", services.items(), service_json,
                                    services.truncated(), services.next());
                 }}}};
  return all;
}

}  // namespace blixard::cli

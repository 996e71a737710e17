// See required_permissions.hpp.
#include "runtime/state/tables/required_permissions.hpp"
#include "messages/domain/levels.hpp"
#include "runtime/state/rules/data/images.hpp"

#include <algorithm>
#include <string>

#include "messages/domain/disk_description.hpp"
#include "messages/domain/error_details.hpp"
#include "messages/domain/networks.hpp"
#include "messages/domain/objects.hpp"
#include "runtime/base/text/sha256.hpp"
#include "runtime/model/vm_settings.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/rules/data/trash.hpp"
#include "runtime/state/rules/network/firewall_rules.hpp"
#include "runtime/state/rules/network/lans.hpp"
#include "runtime/state/rules/network/networks.hpp"
#include "runtime/state/rules/vm/warm.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

std::string_view tenant_of(const pb::Image& image) noexcept {
  if (image.has_source()) return tenant_or_default(image.source().tenant());
  return image.tenant().empty() ? everywhere : image.tenant();
}

bool sees(const permissions& caller, const pb::Image& image) noexcept {
  const auto tenant = tenant_of(image);
  return tenant == everywhere ? caller.highest_role() != pb::ROLE_NONE : caller.sees(tenant);
}

bool may_read(const permissions& caller, const pb::Image& image, std::uint32_t level) noexcept {
  const auto tenant = tenant_of(image);
  return level < data_flows_level || tenant == everywhere ? sees(caller, image)
                                                          : caller.changes(tenant);
}

bool is_open_to(const pb::Network& network, std::string_view tenant) noexcept {
  if (network.tenants().empty()) return network.name() == default_network;
  return std::ranges::any_of(network.tenants(),
                             [&](const auto& one) { return one == tenant || one == everywhere; });
}

std::optional<pb::Network> visible_network(const permissions& caller, pb::Network network) {
  if (caller.sees(everywhere) || (network.tenants().empty() && network.name() == default_network))
    return network;
  auto& tenants = *network.mutable_tenants();
  const auto is_hidden = [&](const std::string& one) {
    return one != everywhere && !caller.sees(one);
  };
  tenants.erase(std::remove_if(tenants.begin(), tenants.end(), is_hidden), tenants.end());
  return tenants.empty() ? std::nullopt : std::optional{std::move(network)};
}

bool has_secrets(const pb::Vm& vm) noexcept {
  const auto& first = vm.spec().first_boot();
  return !vm.spec().process().env().empty() || !vm.next().process().env().empty() ||
         !first.user_data().empty() || !first.password_hash().empty();
}

void redact_secrets(pb::Vm& vm) {
  auto& spec = *vm.mutable_spec();
  if (spec.has_process()) spec.mutable_process()->clear_env();
  if (vm.next().has_process()) vm.mutable_next()->mutable_process()->clear_env();
  if (!spec.has_first_boot()) return;
  spec.mutable_first_boot()->clear_user_data();
  spec.mutable_first_boot()->clear_password_hash();
}

void redact_files(const permissions& caller, pb::Node& node) {
  node.clear_trash();   // shown by `trash list` instead
  node.clear_purges();  // shown as problems
  auto& kept = *node.mutable_kept();
  for (auto& pool : *node.mutable_pools()) {
    node.mutable_found()->MergeFrom(pool.found());
    pool.clear_found();
  }
  for (const auto& files : kept)
    if (files.has_found()) *node.add_found() = files.found();
  for (auto& found : *node.mutable_found())
    if (std::ranges::count(node.survey().given_up(), found.id()) != 0)
      if (const auto vm = described_vm(found)) found = without_its_vm(found, *vm);
  node.clear_survey();
  const auto is_foreign = [](const pb::KeptFiles& files) { return files.found().is_foreign(); };
  kept.erase(std::remove_if(kept.begin(), kept.end(), is_foreign), kept.end());
  for (auto& files : kept) files.clear_found();
  if (caller.in(everywhere) < pb::ROLE_ADMIN) node.clear_found();
  if (caller.sees(everywhere)) return;
  for (auto& pool : *node.mutable_pools()) pool.clear_directory();
  const auto is_hidden = [&](const pb::KeptFiles& files) {
    return !caller.sees(tenant_or_default(files.tenant()));
  };
  kept.erase(std::remove_if(kept.begin(), kept.end(), is_hidden), kept.end());
}

}  // namespace blixard::state

namespace blixard::state::needs {
namespace {

/// A command's name for error messages, and the tenant that it acts on.
struct typed_command {
  std::string_view text;
  std::string_view tenant = {};
};

std::string_view action_text(pb::VmActionKind action) {
  if (action == pb::VM_START) return "`vm start`";
  if (action == pb::VM_STOP) return "`vm stop`";
  if (action == pb::VM_RESTART) return "`vm restart`";
  if (action == pb::VM_PAUSE) return "`vm pause`";
  if (action == pb::VM_SUSPEND) return "`vm suspend`";
  return action == pb::VM_RESUME ? "`vm resume`" : "`vm delete`";
}

typed_command tenant_command(const pb::Command& c) {
  if (c.has_vm_action()) return {action_text(c.vm_action().action()), c.vm_action().tenant()};
  if (c.has_vm_move()) return {"`vm migrate`", c.vm_move().tenant()};
  if (c.has_vm_rename()) return {"`vm rename`", c.vm_rename().tenant()};
  if (c.has_disk_create()) return {"`disk create`", c.disk_create().tenant()};
  if (c.has_disk_attach()) return {"`disk attach`", c.disk_attach().tenant()};
  if (c.has_disk_detach()) return {"`disk detach`", c.disk_detach().tenant()};
  if (c.has_disk_set()) return {"`disk set`", c.disk_set().tenant()};
  if (c.has_disk_move()) return {"`disk move`", c.disk_move().tenant()};
  if (c.has_disk_delete()) return {"`disk delete`", c.disk_delete().tenant()};
  if (c.has_disk_undo()) return {"`disk undo`", c.disk_undo().tenant()};
  if (c.has_disk_verify()) return {"`disk verify`", c.disk_verify().tenant()};
  if (c.has_trash_delete()) return {"`trash delete`", c.trash_delete().tenant()};
  if (c.has_snapshot_restore()) return {"`snapshot restore`", c.snapshot_restore().tenant()};
  if (c.has_service_delete()) return {"`service delete`", c.service_delete().tenant()};
  return {"this command", everywhere};
}

std::string_view action_text(const pb::Command& c) {
  if (c.has_node_cordon()) return c.node_cordon().cordon() ? "`node cordon`" : "`node uncordon`";
  if (c.has_node_drain() || c.has_checked_drain()) return "`node drain`";
  if (c.has_node_retire()) return "`cluster remove`";
  if (c.has_power_off() || c.has_power_off_next()) return "`cluster power-off`";
  if (c.has_disk_remove()) return "`disk delete ID`";
  if (c.has_disk_recover()) return "`disk recover`";
  if (c.has_pool_add()) return "`pool add`";
  if (c.has_pool_remove()) return "`pool remove`";
  if (c.has_quota_set()) return "`quota set`";
  if (c.has_quota_delete()) return "`quota delete`";
  if (c.has_cluster_set()) return "`cluster set`";
  if (c.has_network_create()) return "`network create`";
  if (c.has_network_set()) return "`network set`";
  return c.has_network_delete() ? "`network delete`" : "this command";
}

/// Requires the roles that the table of settings lists for this spec, the higher role first.
void authorize_settings(const pb::VmSpec& spec, permission_check& j) {
  if (j.has().in(everywhere) >= pb::ROLE_ADMIN) return;
  for (const auto role : {pb::ROLE_ADMIN, pb::ROLE_OPERATOR})
    for (const auto& setting : model::vm_settings()) {
      const auto& needs = setting.needs;
      if (needs.role != role) continue;
      if (needs.applies != nullptr && needs.applies(spec))
        j.require(role, everywhere, std::string{setting.flag} + " " + std::string{needs.condition});
      if (needs.applies == nullptr && model::is_set(spec, setting.path()))
        j.require(role, everywhere, setting.flag);
    }
}

void authorize_network(const tables& t, const std::string& name, std::string_view tenant,
                       permission_check& j) {
  const std::string_view shown = name.empty() ? default_network : name;
  const auto* network = std::get<network_table>(t.all).find(shown);
  const bool is_open = network != nullptr ? is_open_to(*network, tenant) : shown == default_network;
  if (is_open || j.has().in(everywhere) == pb::ROLE_ADMIN) return;
  if (parse_bridge_network(name))
    return j.require(pb::ROLE_ADMIN, everywhere, "--network bridge:...");
  j.refuse(
      make_error(errc::permission_denied,
                 "there is no network " + quote(shown) + " that is open to tenant " +
                     quote(tenant) + "; other networks require the admin role in all tenants",
                 "an admin of all tenants can open a network to the tenant: see `help network set`",
                 {.names = {std::string{shown}}}));
}

/// The prefix of the MAC addresses that the cluster generates for VMs on a LAN.
constexpr std::string_view lan_mac_prefix = "\x02\xbc";

/// Restricts --mac on a LAN: the chosen address could be that of any machine there, including the
/// router.
void authorize_mac(const tables& t, const std::string& name, permission_check& j) {
  const auto network = network_of(t, name.empty() ? default_network : name);
  if (network && !network->bridge().empty())
    j.require(pb::ROLE_OPERATOR, everywhere, "--mac on a LAN");
}

using nic_specs = google::protobuf::RepeatedPtrField<pb::NicSpec>;

/// Restricts addresses on a LAN that are outside its ranges: any machine there could have them.
template <class Nics>
void authorize_lan_addresses(const tables& t, const Nics& nics, permission_check& j) {
  for (const auto& nic : nics)
    for (const auto text : {std::string_view{nic.address()}, std::string_view{nic.address6()}}) {
      const auto address = parse_ip(text.substr(0, text.find('/')));
      const auto lan = address ? network_with(t, *address) : std::nullopt;
      if (lan && is_lan(*lan) && !is_in_ranges(lan->ranges(), *address))
        j.require(pb::ROLE_OPERATOR, everywhere, "--ip outside the ranges of a LAN");
    }
}

bool has_chosen_mac(const nic_specs& nics) {
  return std::ranges::any_of(nics, [](const auto& nic) { return !nic.mac().empty(); });
}

/// Returns the NICs of the VM's next start, which are the ones that `vm set` changes.
const nic_specs& next_start_nics(const pb::Vm& vm) {
  return vm.next().nic_specs().empty() ? vm.spec().nics() : vm.next().nic_specs();
}

void require_visible_vm(std::string_view tenant, const std::string& name, permission_check& j) {
  if (j.has().sees(tenant_or_default(tenant))) return;
  pb::Answer none;
  no_such_vm(none, tenant_or_default(tenant), name);
  j.refuse(error_in(none));
}

void authorize_image_add(std::string_view tenant, permission_check& j) {
  if (tenant != everywhere) return j.require(pb::ROLE_OPERATOR, tenant, "`image add`");
  j.require(pb::ROLE_OPERATOR, everywhere, "`image add` without --tenant");
}

/// The command itself reports an image that the caller cannot see, as one that does not exist.
void authorize_image(const tables& t, const std::string& name, std::string_view tenant,
                     permission_check& j) {
  const auto* image = image_named(std::get<image_table>(t.all), name, tenant, j.has());
  if (image != nullptr && !may_read(j.has(), *image, t.level()))
    j.require(pb::ROLE_OPERATOR, tenant_of(*image), "reading the " + image_label(*image));
}

/// A CD that is in a drive may stay there, and a restore leaves out those that it may not read.
void authorize_images(const tables& t, const pb::Command& c, permission_check& j) {
  const auto& create = c.has_vm_check() ? c.vm_check().create() : c.vm_create();
  const auto& spec = create.spec();
  authorize_image(t, c.snapshot_restore().image(), c.snapshot_restore().tenant(), j);
  authorize_image(t, spec.image(), spec.tenant(), j);
  if (!create.has_restored())
    for (const auto& name : spec.cdroms()) authorize_image(t, name, spec.tenant(), j);
  const auto& change = c.vm_set();
  const auto vm = t.vms_and_nodes.vm(tenant_or_default(change.tenant()), change.name());
  for (const auto& name : change.spec().cdroms())
    if (vm && std::ranges::count(vm->media(), name, &pb::Medium::image) == 0)
      authorize_image(t, name, change.tenant(), j);
}

}  // namespace

// ---------------------------------------------------------------- commands

void right_to_read(const tables& t, data_flow flow, const pb::Command& c, permission_check& j) {
  if (t.level() < data_flows_level) return;
  switch (flow) {
    case data_flow::none:
    case data_flow::within_tenant:  // whoever may change a tenant may read it
      return;
    case data_flow::from_images:
      return authorize_images(t, c, j);
    case data_flow::from_any_tenant:
      return j.require(pb::ROLE_OPERATOR, everywhere, "reading the disks of any tenant");
  }
}

void nodes_only(const tables& /*t*/, const pb::Command& /*c*/, permission_check& /*j*/) {}
void checked_by_authenticator(const tables& /*t*/, const pb::Command& /*c*/,
                              permission_check& /*j*/) {}

void tenant_operator(const tables& /*t*/, const pb::Command& c, permission_check& j) {
  const auto typed = tenant_command(c);
  j.require(pb::ROLE_OPERATOR, tenant_or_default(typed.tenant), typed.text);
}

void operator_of_all(const tables& /*t*/, const pb::Command& c, permission_check& j) {
  j.require(pb::ROLE_OPERATOR, everywhere, action_text(c));
}

void admin_of_all(const tables& /*t*/, const pb::Command& c, permission_check& j) {
  j.require(pb::ROLE_ADMIN, everywhere, action_text(c));
}

void vm_create(const tables& t, const pb::Command& c, permission_check& j) {
  const auto& create = c.has_vm_check() ? c.vm_check().create() : c.vm_create();
  const auto& spec = create.spec();
  const auto tenant = tenant_or_default(spec.tenant());
  j.require(pb::ROLE_OPERATOR, tenant, "`vm create`");
  authorize_settings(spec, j);
  // A clone boots the same host files as its source. An admin granted those to the source's tenant
  // only.
  const auto* image = image_named(std::get<image_table>(t.all), spec.image(), tenant,
                                  t.level() >= tenant_names_level ? j.has() : permissions{});
  if (image != nullptr && sees(j.has(), *image) && tenant_of(*image) != tenant &&
      !(image->source().kernel().empty() && image->source().initrd().empty()))
    j.require(pb::ROLE_ADMIN, everywhere, "cloning another tenant's VM that uses --kernel");
  const auto cards = nic_specs_of(spec, image);
  if (cards.empty()) authorize_network(t, {}, tenant, j);
  for (const auto& nic : cards) {
    authorize_network(t, nic.network(), tenant, j);
    if (!nic.mac().empty()) authorize_mac(t, nic.network(), j);
  }
  authorize_lan_addresses(t, spec.nics(), j);
  authorize_lan_addresses(t, create.restored().nics(), j);
  for (const auto& had : create.restored().nics())
    if (!had.mac().starts_with(lan_mac_prefix)) authorize_mac(t, had.network(), j);
}

void vm_undelete(const tables& t, const pb::Command& c, permission_check& j) {
  const auto tenant = tenant_or_default(c.vm_undelete().which().tenant());
  j.require(pb::ROLE_OPERATOR, tenant, "`vm undelete`");
  pb::Answer none;
  const auto* deleted = find_deleted(t, c.vm_undelete().which(), none);
  if (deleted == nullptr || deleted->vm().trashing().by() == name_of(j.who())) return;
  const auto& spec = deleted->vm().spec();
  authorize_settings(spec, j);
  authorize_lan_addresses(t, deleted->vm().nics(), j);
  for (const auto& nic : deleted->vm().nics()) authorize_network(t, nic.network(), tenant, j);
}

void vm_set(const tables& t, const pb::Command& c, permission_check& j) {
  const auto& request = c.vm_set();
  const auto tenant = tenant_or_default(request.tenant());
  j.require(pb::ROLE_OPERATOR, tenant, "`vm set`");
  if (!request.without().process().env().empty() ||
      (request.replaces_env() && t.level() >= stacks_level))
    j.require(pb::ROLE_ADMIN, everywhere, "--env");
  authorize_settings(request.spec(), j);
  authorize_lan_addresses(t, request.spec().nics(), j);
  const auto vm = t.vms_and_nodes.vm(tenant, request.name());
  const auto& check = request.spec().health();
  if (vm && !vm->spec().process().argv().empty() && (check.port() != 0 || !check.path().empty()))
    j.require(pb::ROLE_ADMIN, everywhere, "--health for a host process");
  if (vm && has_chosen_mac(request.spec().nics()))
    for (const auto& nic : next_start_nics(*vm)) authorize_mac(t, nic.network(), j);
  const auto& fields = request.fields();
  if (vm && vm->spec().is_protected() && !request.spec().is_protected() &&
      std::ranges::count(fields, std::uint32_t{pb::VmSpec::kIsProtectedFieldNumber}) != 0)
    j.require(pb::ROLE_ADMIN, tenant, "--protection off");
  if (!vm || std::ranges::find(fields, std::uint32_t{pb::VmSpec::kNicsFieldNumber}) == fields.end())
    return;
  const auto authorize_new_network = [&](const std::string& network) {
    const auto name = network.empty() ? default_network : network;
    if (std::ranges::none_of(vm->nics(), [&](const pb::Nic& has) { return has.network() == name; }))
      authorize_network(t, network, tenant, j);
  };
  if (request.spec().nics().empty()) authorize_new_network({});
  // A MAC that was chosen earlier carries over.
  const bool has_mac =
      has_chosen_mac(request.spec().nics()) || has_chosen_mac(next_start_nics(*vm));
  for (const auto& nic : request.spec().nics()) {
    authorize_new_network(nic.network());
    if (has_mac) authorize_mac(t, nic.network(), j);
  }
}

/// Checks the permissions again: the caller may have lost them while the node prepared the files.
void image_add(const tables& t, const pb::Command& c, permission_check& j) {
  const auto& image = c.image_add().image();
  if (image.has_source())
    return j.require(pb::ROLE_OPERATOR, tenant_of(image), "`snapshot create`");
  authorize_image_add(tenant_of(image), j);
  if (t.level() >= stacks_level && !image.url().empty())
    j.require(pb::ROLE_OPERATOR, everywhere, "`image add URL`");
}

void image_delete(const tables& t, const pb::Command& c, permission_check& j) {
  j.require_in_any_tenant(pb::ROLE_OPERATOR, "`image delete`");
  if (const auto image = find_image(t, c.image_delete(), c.tenant(), j.has()))
    j.require(pb::ROLE_OPERATOR, tenant_of(**image), "`image delete`");
}

void service_change(const tables& t, const pb::Command& c, permission_check& j) {
  const auto& wanted = c.has_service_set() ? c.service_set() : c.service_create();
  const auto tenant = tenant_or_default(wanted.tenant());
  j.require(pb::ROLE_OPERATOR, tenant, c.has_service_set() ? "`service set`" : "`service create`");
  if (c.has_service_create() && !wanted.network().empty())
    return authorize_network(t, wanted.network(), tenant, j);
  const auto* old = std::get<service_table>(t.all).find(std::string{tenant} + "/" + wanted.name());
  if (c.has_service_create() ||
      (old != nullptr && old->network().empty() && !wanted.ports().empty()))
    j.require(pb::ROLE_OPERATOR, everywhere, "--publish on every host");
}

void rule_create(const tables& t, const pb::Command& c, permission_check& j) {
  j.require(pb::ROLE_OPERATOR, tenant_or_default(c.rule_create().to_tenant()), "`rule create`");
  if (t.level() >= host_protection_level && c.rule_create().host_access())
    j.require(pb::ROLE_ADMIN, everywhere, "--host-access");
}

void rule_delete(const tables& t, const pb::Command& c, permission_check& j) {
  j.require_in_any_tenant(pb::ROLE_OPERATOR, "`rule delete`");
  if (const auto rule = rule_to_delete(t, c, j.has()))
    j.require(pb::ROLE_OPERATOR, (*rule)->to_tenant(), "`rule delete`");
}

// ---------------------------------------------------------------- queries

void checked_by_authenticator(const tables& /*t*/, const pb::Query& /*q*/,
                              permission_check& /*j*/) {}
void nothing(const tables& /*t*/, const pb::Query& /*q*/, permission_check& /*j*/) {}

void any_role(const tables& /*t*/, const pb::Query& /*q*/, permission_check& j) {
  j.require_in_any_tenant(pb::ROLE_VIEWER, "reading");
}

void any_role_or_itself(const tables& t, const pb::Query& q, permission_check& j) {
  const bool is_itself = q.has_cluster_status() || q.node_show().id() == j.who().node();
  if (!j.who().outside() || !is_itself) any_role(t, q, j);
}

void vm_viewer(const tables& t, const pb::Query& q, permission_check& j) {
  any_role(t, q, j);
  const auto names = [&](const auto& part) { require_visible_vm(part.tenant(), part.name(), j); };
  if (q.has_vm_show()) return names(q.vm_show());
  if (q.has_vm_explain()) return names(q.vm_explain());
  if (q.has_move_plan()) return names(q.move_plan());
  if (q.has_vm_logs()) return names(q.vm_logs());
  if (q.has_vm_left_logs()) return names(q.vm_left_logs());
  if (q.has_vm_figures()) return names(q.vm_figures());
  if (q.has_console_read()) return names(q.console_read());
  if (q.has_console_write()) return names(q.console_write());
  if (q.has_guest_exec()) return names(q.guest_exec());
  if (q.has_guest_file()) return names(q.guest_file());
  if (q.has_screen()) return names(q.screen());
  const auto& way = q.vm_reach();
  names(way);
  // If neither VM exists, the error names the first.
  if (way.to_address().empty() && way.from_address().empty() &&
      t.vms_and_nodes.vm(tenant_or_default(way.tenant()), way.name()))
    require_visible_vm(way.to_tenant().empty() ? way.tenant() : way.to_tenant(), way.to(), j);
}

void console_write(const tables& t, const pb::Query& q, permission_check& j) {
  vm_viewer(t, q, j);
  // VNC has no view-only mode, so viewers get only screenshots.
  if (q.has_screen() && q.screen().step() == pb::ScreenCall::PICTURE) return;
  if (q.has_screen())
    return j.require(pb::ROLE_OPERATOR, tenant_or_default(q.screen().tenant()),
                     "opening a live screen");
  // The operator role is enough, because the guest agent runs nothing on the host.
  if (q.has_guest_exec())
    return j.require(pb::ROLE_OPERATOR, tenant_or_default(q.guest_exec().tenant()),
                     "running a command in a guest");
  if (q.has_guest_file())
    return j.require(pb::ROLE_OPERATOR, tenant_or_default(q.guest_file().tenant()), "`vm copy`");
  const auto tenant = tenant_or_default(q.console_write().tenant());
  j.require(pb::ROLE_OPERATOR, tenant, "typing on a console");
  const auto vm = t.vms_and_nodes.vm(tenant, q.console_write().name());
  if (vm && !vm->spec().process().argv().empty())
    j.require(pb::ROLE_ADMIN, everywhere, "typing on the console of a host process");
}

void admin_of_all(const tables& /*t*/, const pb::Query& q, permission_check& j) {
  j.require(pb::ROLE_ADMIN, everywhere,
            q.has_backup()        ? "`cluster backup`"
            : q.has_node_report() ? "`cluster report`"
            : q.has_sso_check()   ? "`sso set`"
            : q.has_notify_list() ? "`notify list`"
                                  : "`cluster rekey`");
}

void any_operator(const tables& /*t*/, const pb::Query& q, permission_check& j) {
  j.require_in_any_tenant(pb::ROLE_OPERATOR, q.has_trial() || q.has_trials() ? "a dry run"
                                             : q.has_path_list()             ? "a speed test"
                                                                             : "managing images");
}

void dry_run(const tables& t, const pb::Query& q, permission_check& j) {
  if (j.has().highest_role() == pb::ROLE_VIEWER)
    if (pb::Command c; c.ParseFromString(q.trial()) && c.has_token_revoke()) return;
  any_operator(t, q, j);
}

void job_start(const tables& /*t*/, const pb::Query& q, permission_check& j) {
  if (q.has_backup_read())
    return j.require(pb::ROLE_OPERATOR, tenant_or_default(q.backup_read().tenant()),
                     "browsing a backup");
  const auto& job = q.job_start();
  if (job.has_snapshot())
    return j.require(pb::ROLE_OPERATOR, tenant_or_default(job.snapshot().tenant()),
                     job.snapshot().name().empty() ? "`backup create`" : "`snapshot create`");
  if (const auto& back = job.restore(); job.has_restore()) {
    j.require(pb::ROLE_OPERATOR, tenant_or_default(back.tenant()),
              back.has_test()     ? "`backup test`"
              : back.has_attach() ? "`backup attach`"
              : back.browse()     ? "browsing a backup"
                                  : "`backup restore`");
    if (back.has_from()) j.require(pb::ROLE_ADMIN, everywhere, "--from");
    if (back.has_copy()) j.require(pb::ROLE_ADMIN, everywhere, "using a copy");
    return;
  }
  const auto& image = job.image();
  authorize_image_add(image.tenant().empty() ? everywhere : image.tenant(), j);
  if (!image.path().empty()) j.require(pb::ROLE_ADMIN, everywhere, "`image add --on-node`");
  if (!image.url().empty()) j.require(pb::ROLE_OPERATOR, everywhere, "`image add URL`");
}

/// Knowing a file's hash does not grant access to the file. The files of backups are authorised by
/// their jobs.
void file_read(const tables& t, const pb::Query& q, permission_check& j) {
  j.require_in_any_tenant(pb::ROLE_OPERATOR, "reading an image file");
  const auto& hash = q.file_read().hash();
  if (j.has().changes(everywhere) || hash.size() != sha256::bytes) return;
  bool may = false;
  std::get<image_table>(t.all).items().for_each([&](const image_table::item& i) {
    const auto tenant = tenant_of(*i.message);
    may = may || ((tenant == everywhere || j.has().changes(tenant)) &&
                  std::ranges::any_of(i.message->files(),
                                      [&](const pb::ImageFile& f) { return f.hash() == hash; }));
  });
  if (!may)
    j.require(pb::ROLE_OPERATOR, everywhere, "reading a file that is not part of your images");
}

void target_request(const tables& /*t*/, const pb::Query& q, permission_check& j) {
  const auto& store_request = q.store_errand();
  if (store_request.has_target() || store_request.has_contact())
    return j.require(pb::ROLE_ADMIN, everywhere, "specifying a backup target");
  if (store_request.has_remove())
    return j.require(pb::ROLE_ADMIN, tenant_or_default(store_request.remove().tenant()),
                     "`backup delete`");
  if (store_request.has_protect())
    return j.require(pb::ROLE_ADMIN, tenant_or_default(store_request.protect().tenant()),
                     store_request.protect().on() ? "`backup protect`" : "`backup unprotect`");
  const auto& list = store_request.list();
  if (list.newest())  // a manifest has all of the VM's settings
    return j.require(pb::ROLE_OPERATOR, tenant_or_default(list.tenant()), "`backup restore`");
  const bool is_unfiltered = list.tenant().empty() && list.vm().empty();
  if (is_unfiltered) return j.require_in_any_tenant(pb::ROLE_VIEWER, "`backup list`");
  j.require(pb::ROLE_VIEWER, tenant_or_default(list.tenant()), "`backup list`");
}

void host_certificate(const tables& /*t*/, const pb::Query& /*q*/, permission_check& j) {
  const auto& who = j.who();
  const bool has_join_token = !who.token().empty() && who.name().empty();
  if (has_join_token || (who.node() != 0 && j.has().in(everywhere) == pb::ROLE_ADMIN)) return;
  j.refuse(make_error(errc::permission_denied, "requesting a certificate requires a join token",
                      "an admin of all tenants can create one with `node invite`"));
}

}  // namespace blixard::state::needs

// See vm_create.hpp.
#include "runtime/state/rules/vm/vm_create.hpp"

#include <algorithm>
#include <set>
#include <utility>

#include "messages/domain/error_details.hpp"
#include "messages/domain/firewall_rules.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/networks.hpp"
#include "messages/domain/pools.hpp"
#include "messages/uuid.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/describe/reasons.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/replicas.hpp"
#include "runtime/state/core/stored_layout.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/feasibility.hpp"
#include "runtime/state/placement/placement.hpp"
#include "runtime/state/rules/cluster/revisions.hpp"
#include "runtime/state/rules/data/disks.hpp"
#include "runtime/state/rules/data/images.hpp"
#include "runtime/state/rules/data/pools.hpp"
#include "runtime/state/rules/data/restored_disks.hpp"
#include "runtime/state/rules/data/restores.hpp"
#include "runtime/state/rules/data/snapshot_identity.hpp"
#include "runtime/state/rules/data/trash.hpp"
#include "runtime/state/rules/network/host_ports.hpp"
#include "runtime/state/rules/network/lans.hpp"
#include "runtime/state/rules/network/networks.hpp"
#include "runtime/state/rules/network/nics.hpp"
#include "runtime/state/rules/vm/devices.hpp"
#include "runtime/state/rules/vm/firmware.hpp"
#include "runtime/state/rules/vm/identity.hpp"
#include "runtime/state/rules/vm/jobs.hpp"
#include "runtime/state/rules/vm/screens.hpp"
#include "runtime/state/rules/vm/spec.hpp"
#include "runtime/state/rules/vm/start_after.hpp"
#include "runtime/state/rules/vm/warm.hpp"

namespace blixard::state {
namespace {

// ---------------------------------------------------------------- restored VMs

/// Resolves conflicts between a restored VM and the existing VMs.
class restored_vm_resolver : command_context {
 public:
  restored_vm_resolver(const command_context& w, const pb::Restored& previous)
      : command_context(w), previous_(previous) {}

  /// Removes from the spec what other VMs use, and requests the former addresses that are still
  /// free.
  void drop_conflicts(pb::VmSpec& spec) const;
  /// Call it after the VM has been given its addresses.
  void restore_macs(pb::Vm& vm) const;
  [[nodiscard]] bool can_reuse_uuid(std::string_view tenant) const;

 private:
  [[nodiscard]] bool is_required(int field) const { return insists_on(previous_, field); }
  [[nodiscard]] bool is_forwarded(const pb::PortForward& port) const;
  [[nodiscard]] bool is_free(const std::string& network, std::string_view address) const;
  [[nodiscard]] const pb::Nic* nic_on(std::string_view network) const;
  [[nodiscard]] bool is_lan_with_ranges(const std::string& network) const {
    const auto known = network_of(tables, network);
    return known && !known->ranges().empty();
  }

  const pb::Restored& previous_;
};

/// Returns true if a VM on any node forwards the port, since the restored VM may be placed there.
bool restored_vm_resolver::is_forwarded(const pb::PortForward& port) const {
  const auto name = port_name(port.host());
  bool found = false;
  vms_and_nodes.inventory().groups.for_each_from(group_probe{name, node_id{}},
                                                 [&](const group_usage& g) {
                                                   if (g.group != name) return false;
                                                   found = g.vms != 0;
                                                   return !found;
                                                 });
  return found;
}

bool restored_vm_resolver::is_free(const std::string& network, std::string_view address) const {
  const auto known = network_of(tables, network);
  if (pb::Answer ignored; known && is_lan(*known))
    return check_lan_address(*this, *known,
                             {address, address.find(':') != std::string_view::npos, {}}, ignored);
  const auto plan = known ? address_plan::of(*known) : std::nullopt;
  const auto number = parse_ipv4(address);
  return plan && number && plan->is_for_vms(*number) &&
         !vms_and_nodes.by<address_book>().addresses(known->name()).contains(*number);
}

const pb::Nic* restored_vm_resolver::nic_on(std::string_view network) const {
  const auto it =
      std::ranges::find(previous_.nics(), network.empty() ? default_network : network,
                        [](const pb::Nic& nic) { return std::string_view{nic.network()}; });
  return it == previous_.nics().end() ? nullptr : &*it;
}

void restored_vm_resolver::drop_conflicts(pb::VmSpec& spec) const {
  const auto drop = [](auto& list, auto&& is_taken) {
    list.erase(std::remove_if(list.begin(), list.end(), is_taken), list.end());
  };
  drop_taken_identity(*this, spec);
  if (!is_required(pb::VmSpec::kPublishFieldNumber))
    drop(*spec.mutable_publish(), [&](const pb::PublishedPort& port) {
      return level() >= network_checks_level
                 ? port_conflict(*this, {}, port).has_value()
                 : static_cast<bool>(vms_and_nodes.by<address_book>().publisher_of(port));
    });
  if (!is_required(pb::VmSpec::kPortsFieldNumber))
    drop(*spec.mutable_ports(), [&](const pb::PortForward& port) {
      return is_forwarded(port) || port_conflict(*this, {}, port);
    });
  if (is_required(pb::VmSpec::kNicsFieldNumber) || spec.backend() == pb::BACKEND_PROCESS) return;
  if (spec.nics().empty()) spec.add_nics();
  for (auto& nic : *spec.mutable_nics()) {
    const auto* previous = nic_on(nic.network());
    // Backups from earlier releases contain only the addresses that were explicitly requested.
    const std::string was = previous != nullptr ? previous->address() : nic.address();
    // Only a guest whose network Blixard configures gets an address without asking for one.
    const bool must_decline = level() < adoption_level || nic.address() == by_dhcp ||
                              (spec.has_first_boot() && spec.first_boot().network_config().empty());
    const bool used_dhcp = was == by_dhcp || (previous != nullptr && was.empty() && must_decline &&
                                              is_lan_with_ranges(nic.network()));
    nic.set_address(used_dhcp ? std::string{by_dhcp} : is_free(nic.network(), was) ? was : "");
    if (level() < lans_level) continue;
    const std::string was6 = previous != nullptr ? previous->address6() : nic.address6();
    nic.set_address6(is_free(nic.network(), was6) ? was6 : "");
  }
}

/// Restores the MAC addresses of NICs on a LAN, where the MAC address identifies the VM. On cluster
/// networks, the MAC address is derived from the IP address.
void restored_vm_resolver::restore_macs(pb::Vm& vm) const {
  for (auto& nic : *vm.mutable_nics()) {
    const auto* previous = nic_on(nic.network());
    if (previous == nullptr) continue;
    const auto address = parse_ipv4(previous->address());
    const bool was_on_lan = !address || (nic.has_lan() && previous->mac() != mac_of(*address));
    if (is_on_lan(nic) && was_on_lan && nic.made_mac().empty() &&
        previous->mac().size() == nic.mac().size() &&
        !vms_and_nodes.by<address_book>().has_mac(previous->mac()))
      nic.set_mac(previous->mac());
  }
}

/// Returns true if the VM can have its former UUID. The client supplies the UUID, and nodes
/// identify files by it, so it must not match another owner's VM, disk or files.
bool restored_vm_resolver::can_reuse_uuid(std::string_view tenant) const {
  const auto& id = previous_.uuid();
  if (id.size() != uuid_bytes || vms_and_nodes.by<disk_index>().with_uuid(id) ||
      vms_and_nodes.by<address_book>().with_given_uuid(id) || vms_and_nodes.owner_of(id) ||
      vms_and_nodes.detached_disk_of(id) != nullptr || deleted_with_files(tables, id) != nullptr)
    return false;
  bool has_other_owner = false;
  vms_and_nodes.inventory().nodes.for_each([&](const node_usage& n) {
    for (const auto& files : n.info->kept())
      has_other_owner =
          has_other_owner ||
          (files.id() == id && (files.disk() || (tenant_or_default(files.tenant()) != tenant &&
                                                 !tables.caller_permissions.changes(everywhere))));
  });
  return !has_other_owner;
}

// ---------------------------------------------------------------- all VMs

/// Sets the ids of the VM's files. The leader draws them at random, so they are already in use only
/// if the entry was forged. In that case they are ignored: an id must belong to one VM.
void set_new_vm_file_ids(const command_context& w, const pb::VmCreate& create, pb::Vm& vm) {
  const bool has_fresh_ids = create.uuid().size() == uuid_bytes &&
                             !w.vms_and_nodes.owner_of(create.uuid()) &&
                             !w.vms_and_nodes.owner_of(create.disk_id());
  if (has_fresh_ids) vm.set_uuid(create.uuid());
  make_disks(vm, has_fresh_ids ? create.disk_id() : std::string{});
}

/// Gives a VM restored from a backup as much of its former identity as no other VM uses.
void restore_former_identity(const restored_vm_resolver& resolver, const pb::Restored& previous,
                             pb::Vm& vm) {
  resolver.restore_macs(vm);
  if (resolver.can_reuse_uuid(vm.spec().tenant())) {
    vm.set_uuid(previous.uuid());
    vm.set_booted(true);
  } else if (vm.spec().has_first_boot()) {  // on a new machine the guest would rerun it
    vm.mutable_spec()->mutable_first_boot()->clear_user_data();
  }
}

/// The original may have been renamed since the backup, or replaced by a VM with its name.
bool is_beside_original(const command_context& w, const pb::Restored& previous,
                        const pb::VmSpec& copy) {
  if (w.level() < quiet_restores_level || previous.beside().empty()) return false;
  const auto& all = w.vms_and_nodes;
  const auto same_machine = all.vm(all.by<disk_index>().with_uuid(previous.uuid()));
  return all.vm(copy.tenant(), previous.beside()) ||
         (same_machine && same_machine->spec().tenant() == copy.tenant());
}

/// Returns the names of the VM's former deny rules that its tenant does not have. A rule may have
/// another name by now, and the VM another tenant.
name_list missing_denials(const command_context& w, const pb::Restored& previous,
                          const std::string& tenant) {
  name_list missing;
  if (w.level() < restored_denials_level || previous.denials().empty()) return missing;
  std::set<std::string> present;
  std::get<rule_table>(w.tables.all).items().for_each([&](const rule_table::item& i) {
    if (i.message->to_tenant() == tenant) present.insert(effect_of(*i.message));
  });
  for (auto rule : previous.denials()) {
    if (rule.from_tenant() == rule.to_tenant()) rule.set_from_tenant(tenant);
    rule.set_to_tenant(tenant);
    if (!present.contains(effect_of(rule))) missing.add(excerpt(rule.name()));
  }
  return missing;
}

/// A copy under another name starts even without its deny rules, so it loses the original's ports.
void close_ports_of_copy(const command_context& w, const pb::Restored& previous, pb::VmSpec& spec,
                         pb::Answer& answer) {
  if (previous.beside() == spec.name()) return;
  const auto missing = missing_denials(w, previous, spec.tenant());
  if (missing.empty()) return;
  const auto had = spec.publish_size() + spec.ports_size();
  spec.clear_publish();
  if (!insists_on(previous, pb::VmSpec::kPortsFieldNumber)) spec.clear_ports();
  if (spec.ports_size() != had)
    answer.add_warnings(
        "the copy does not get the original's ports, because this cluster lacks its deny rules: " +
        missing.text());
}

bool is_vm_name_free(const command_context& w, const pb::VmSpec& spec, pb::Answer& answer) {
  const auto old = w.vms_and_nodes.vm(spec.tenant(), spec.name());
  if (!old) return true;
  const bool is_being_deleted = old->desired() == pb::DESIRED_DELETED;
  refuse(answer, errc::already_exists,
         "VM " + quote(spec.name()) + (is_being_deleted ? " is still being deleted" : " exists"),
         is_being_deleted
             ? w.worded("`wait vm " + spec.name() + " --for deleted` waits until it is deleted",
                        "wait until it is gone")
             : advise(w, spec,
                      {"show", " shows the existing VM; choose another name, or delete that VM",
                       "choose another name, or see `vm show`"}),
         {.names = {spec.name()}});
  return false;
}

void record_creation(const command_context& w, pb::Vm& vm) {
  vm.set_desired(vm.spec().desired());
  vm.set_generation(1);
  vm.set_created_index(w.applied.value());
  vm.set_created_ms(w.time_ms);
  record_change(w, vm);
  emit_event(vm, w.now(), reason::CREATED);
}

void add_disks_of_new_vm(const command_context& w, const pb::VmCreate& create,
                         const pb::Image& image, pb::Vm& vm) {
  const auto& spec = vm.spec();
  set_new_vm_file_ids(w, create, vm);
  if (w.level() >= machines_level && spec.backend() != pb::BACKEND_PROCESS) vm.mutable_machine();
  if (!spec.image().empty()) set_base_image(w, vm, image);
  // A guest that has run before keeps what it has seen.
  const bool is_new_guest = !create.has_restored() && !image.has_source() && !image.passing();
  vm.set_has_4k_blocks(w.level() >= block_size_level && is_new_guest &&
                       spec.backend() != pb::BACKEND_PROCESS && spec.qemu().disk_image().empty());
  if (w.level() >= adoption_level && create.restored().uses_4k_blocks()) vm.set_has_4k_blocks(true);
  add_firmware_disk(w, vm);
  put_disks_into_pool(w, vm);
  if (w.level() >= pci_layout_level) inherit_pci_layout(create, image, vm);
}

/// Has the settings for each file of a backup's image.
using restored_disks = google::protobuf::RepeatedPtrField<pb::Disk>;

/// Validates the pools of the attached disks, and counts them in the spec, for the quotas. The
/// firmware disk stays with the VM's own.
bool choose_pools(const command_context& w, const pb::Image& image, bool may_lack_pools,
                  restored_disks& disks, pb::VmSpec& spec, pb::Answer& answer) {
  if (disks.size() != image.files_size()) disks.Clear();
  if (disks.empty()) return true;
  for (int i = 0; auto& disk : disks) {
    const auto& file = image.files(i);
    const bool is_own = i++ == 0;
    if (is_own || is_firmware(file)) disk.set_pool(spec.pool());
    if (pb::Answer ignored; !check_pool_exists(w, disk.pool(), may_lack_pools ? ignored : answer)) {
      if (!may_lack_pools) return false;
      disk.clear_pool();
    }
    if (disk.pool().empty() || is_firmware(file)) continue;
    auto& part = *spec.add_pool_bytes();
    part.set_name(disk.pool());
    part.set_bytes(is_own ? spec.disk_bytes() : file.disk_bytes());
  }
  return true;
}

void apply_disk_settings(const command_context& w, const restored_disks& disks,
                         bool keeps_protection, pb::Vm& vm) {
  for (int i = 0; i < std::min(disks.size(), vm.disks_size()); ++i) {
    auto& disk = *vm.mutable_disks(i);
    disk.set_pool(disks[i].pool());
    if (is_firmware(disk)) continue;
    copy_disk_settings(w, disks[i], disk);
    if (!keeps_protection || i == 0) disk.clear_is_protected();
    if (i != 0) record_change(w, disk);
  }
  if (!disks.empty()) update_pools_in_spec(vm);
}

/// A stack's file names its objects, so one with another name belongs to no stack.
void restore_stacks(const command_context& w, const pb::Restored& previous, pb::Vm& vm) {
  if (!previous.beside().empty() && previous.beside() != vm.spec().name()) return;
  restore_stack(w, previous.stack(), vm);
  for (int i = 1; i < std::min(previous.disks_size(), vm.disks_size()); ++i)
    if (previous.disks(i).name() == vm.disks(i).name())
      restore_stack(w, previous.disks(i).meta().stack(), *vm.mutable_disks(i));
}

}  // namespace

bool insists_on(const pb::Restored& previous, int field) {
  return std::ranges::count(previous.insists(), static_cast<std::uint32_t>(field)) != 0;
}

bool hold_restored_vm(const command_context& w, const pb::Restored& previous, pb::Vm& vm,
                      pb::Answer& answer) {
  if (w.level() < restored_denials_level || previous.beside() != vm.spec().name()) return false;
  const auto missing = missing_denials(w, previous, vm.spec().tenant());
  if (missing.empty() && previous.may_run_in() == 0) return false;
  set_why(vm, w.now(),
          make_reason(reason::RESTORE_HELD, {previous.may_run_in()}, {missing.text()}));
  answer.add_warnings(describe::sentence_for(vm.why(), w.level()));
  return true;
}

void copy_disk_settings(const command_context& w, const pb::Disk& from, pb::Disk& to) {
  to.set_is_protected(from.is_protected());
  to.set_skips_backup(w.level() >= safe_backups_level && from.skips_backup());
  to.clear_io();
  if (from.has_io() && check_limits(from.io())) *to.mutable_io() = from.io();
}

namespace {

void finish_restored_vm(const command_context& w, const pb::VmCreate& create,
                        const restored_vm_resolver& resolver, bool is_copy, pb::Vm& vm,
                        pb::Answer& answer) {
  const auto new_uuid = vm.uuid();
  restore_former_identity(resolver, create.restored(), vm);
  record_origin(w, create.restored(), new_uuid, vm);
  if (!is_copy) restore_stacks(w, create.restored(), vm);
  if (hold_restored_vm(w, create.restored(), vm, answer)) vm.set_desired(pb::DESIRED_STOPPED);
}

}  // namespace

bool make_vm(const command_context& w, const pb::VmCreate& create, const pb::Image* pending_image,
             pb::Vm& vm, pb::Answer& answer) {
  const bool is_test = w.level() >= restores_level && create.restored().has_test();
  if (is_test && !check_test_is_running(w, create, answer)) return false;
  if (is_test) *vm.mutable_test() = create.restored().test();
  const bool is_restored =
      w.level() >= restored_identity_level && create.has_restored() && !is_test;
  const restored_vm_resolver resolver{w, create.restored()};
  pb::VmSpec& spec = *vm.mutable_spec() = create.spec();
  if (w.level() != 0) spec.clear_attached_bytes();
  pb::Image image;
  if (w.level() != 0 && !resolve_image(w, spec, pending_image, image, answer)) return false;
  decide_boot(w, spec, image);
  if (pending_image == nullptr) inherit_from_saved_memory(w, spec, image);
  if (w.level() >= pci_layout_level) inherit_nic_names(image.source().layout(), spec);
  if (!set_up_vm_devices(w, image, vm, answer) || !decide_firmware(w, spec, image, answer))
    return false;
  // Enable cloud-init, unless the image is a restore's temporary one: that guest has booted before.
  if (w.level() >= seed_level && !spec.image().empty() && !image.passing())
    spec.mutable_first_boot();
  fill_defaults(spec, w.level());
  // A VM restored from a backup keeps the devices that it had.
  if (w.level() >= screens_level && !create.has_restored() && !decide_screen(spec, answer))
    return false;
  if (is_restored) resolver.drop_conflicts(spec);
  if (is_restored) close_ports_of_copy(w, create.restored(), spec, answer);
  const bool is_copy = is_restored && is_beside_original(w, create.restored(), spec);
  if (is_copy) spec.set_out_of_services(true);
  if (is_copy || is_test) spec.clear_is_protected();
  if (const auto ok = validate(spec, w.level()); !ok) {
    set_error(answer, ok.error());
    return false;
  }
  auto disks = w.level() >= adoption_level ? create.restored().disks() : restored_disks{};
  const bool may_lack_pools =
      create.has_restored() &&
      (w.level() < adoption_level || !insists_on(create.restored(), pb::VmSpec::kPoolFieldNumber));
  if (!is_vm_name_free(w, spec, answer) || !choose_pool(w, spec, may_lack_pools, answer) ||
      !choose_pools(w, image, may_lack_pools, disks, spec, answer))
    return false;
  if (is_restored)
    drop_start_order_cycles(w.vms_and_nodes, spec);
  else if (w.level() >= start_order_level && !check_start_order(w.vms_and_nodes, {}, spec, answer))
    return false;
  if (w.vms_and_nodes.vms().size() >= limits::vms_max) {
    refuse(answer, errc::quota_exceeded, "the cluster holds 1000000 VMs, its limit");
    return false;
  }
  if (w.level() != 0 && spec.disk_bytes() != 0 &&
      !is_disk_name_free(w.vms_and_nodes, spec.tenant(), spec.name(), answer))
    return false;
  if (!w.tables.has_capacity(spec.ByteSizeLong(), answer) ||
      !check_quotas(w, {spec.tenant(), 1, needs_of(spec, w.level())}, answer))
    return false;
  if (w.level() != 0 && !is_test &&
      !(assign_addresses(w, vm, answer) && check_requested_ports(w, vm, answer)))
    return false;
  if (!create.has_restored() && !check_disconnected(w, vm, answer)) return false;
  record_creation(w, vm);
  begin_job(create, w.now(), vm);
  if (w.level() == 0) return true;
  add_disks_of_new_vm(w, create, image, vm);
  apply_disk_settings(w, disks, !is_copy && !is_test, vm);
  if (!check_nic_slots(vm, vm, answer)) return false;
  if (!is_restored)
    return pending_image != nullptr ||
           plan_warm_start(w, vm, image, start_mode{create.cold()}, answer);
  finish_restored_vm(w, create, resolver, is_copy, vm, answer);
  return true;
}

bool reclaim_addresses(const command_context& w, pb::Vm& vm, pb::Answer& answer) {
  pb::Restored previous;
  previous.mutable_nics()->Swap(vm.mutable_nics());
  // Keep the ports that other VMs only forward: placement accepts only a node where they are free.
  auto& ports = *vm.mutable_spec()->mutable_ports();
  const auto is_taken = [&](const auto& port) { return port_conflict(w, {}, port).has_value(); };
  ports.erase(std::remove_if(ports.begin(), ports.end(), is_taken), ports.end());
  previous.add_insists(pb::VmSpec::kPortsFieldNumber);
  const restored_vm_resolver resolver{w, previous};
  resolver.drop_conflicts(*vm.mutable_spec());
  if (!assign_addresses(w, vm, answer)) return false;
  resolver.restore_macs(vm);
  return true;
}

void check_vm(const command_context& w, const pb::VmCheck& request, pb::Answer& answer) {
  pb::Vm vm;
  const auto* pending_image = request.has_image() ? &request.image() : nullptr;
  if (!make_vm(w, request.create(), pending_image, vm, answer)) return;
  const bool is_new = !request.create().has_restored();
  if (vm.desired() == pb::DESIRED_RUNNING) {
    auto verdict =
        plan(w.vms_and_nodes.inventory(), vm.spec(),
             {.listed_max = 1, .rejected_max = limits::reasons_max_nodes, .counts_trash = is_new});
    if (verdict.node() == 0)
      return unplaceable(vm.spec().name(), decision_at_level(std::move(verdict), w.level()),
                         w.level(), answer);
    if (w.level() >= protection_level) vm.set_node(verdict.node());  // for the upload
  }
  if (w.level() >= adoption_level && request.node() != 0 && can_be_replicated(vm))
    show_node_for_files(w.vms_and_nodes.inventory(), node_id{request.node()}, is_new, vm);
  if (pb::Decision verdict;
      is_new && can_be_replicated(vm) && !vm.disks(0).copies().empty() &&
      !replicas_spare_trash(w, vm, node_id{vm.disks(0).copies(0).node()}, verdict))
    return unplaceable(vm.spec().name(), std::move(verdict), w.level(), answer);
  *answer.mutable_vm() = std::move(vm);
}

void unplaceable(const std::string& name, pb::Decision verdict, std::uint32_t level,
                 pb::Answer& answer) {
  std::string fix =
      verdict.fixes().empty() ? verdict.fix() : describe::fixes_sentence(verdict.fixes(), level);
  refuse(answer, errc::unplaceable, "no node can take VM " + quote(name), std::move(fix));
  *answer.mutable_decision() = std::move(verdict);
}

}  // namespace blixard::state

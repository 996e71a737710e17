// See vm_create.hpp.
#include "runtime/state/rules/vm/vm_create.hpp"

#include <algorithm>
#include <utility>

#include "messages/uuid.hpp"
#include "runtime/describe/reasons.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/feasibility.hpp"
#include "runtime/state/placement/placement.hpp"
#include "runtime/state/rules/cluster/networks.hpp"
#include "runtime/state/rules/data/disks.hpp"
#include "runtime/state/rules/data/images.hpp"
#include "runtime/state/rules/data/restores.hpp"
#include "runtime/state/rules/data/trash.hpp"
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
class returning_vm : at_work {
 public:
  returning_vm(const at_work& w, const pb::Restored& had) : at_work(w), had_(had) {}

  /// Removes from the spec what other VMs use, and requests the former addresses that are still
  /// free.
  void leave_to_others(pb::VmSpec& spec) const;
  /// Call it after the VM has been given its addresses.
  void take_hardware_addresses(pb::Vm& vm) const;
  [[nodiscard]] bool is_same_machine(std::string_view tenant) const;

 private:
  [[nodiscard]] bool insists_on(int field) const {
    return std::ranges::find(had_.insists(), field) != had_.insists().end();
  }
  [[nodiscard]] bool is_forwarded(const pb::PortForward& port) const;
  [[nodiscard]] bool is_free(const std::string& network, std::string_view address) const;
  [[nodiscard]] const pb::Nic* nic_on(std::string_view network) const;

  const pb::Restored& had_;
};

/// Returns true if a VM on any node forwards the port, since the restored VM may be placed there.
bool returning_vm::is_forwarded(const pb::PortForward& port) const {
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

bool returning_vm::is_free(const std::string& network, std::string_view address) const {
  const auto known = network_of(tables, network);
  const auto plan = known ? address_plan::of(*known) : std::nullopt;
  const auto number = parse_ipv4(address);
  return plan && number && plan->is_for_vms(*number) &&
         !vms_and_nodes.by<address_book>().addresses(known->name()).contains(*number);
}

const pb::Nic* returning_vm::nic_on(std::string_view network) const {
  const auto it =
      std::ranges::find(had_.nics(), network.empty() ? default_network : network,
                        [](const pb::Nic& nic) { return std::string_view{nic.network()}; });
  return it == had_.nics().end() ? nullptr : &*it;
}

void returning_vm::leave_to_others(pb::VmSpec& spec) const {
  const auto drop = [](auto& list, auto&& is_taken) {
    list.erase(std::remove_if(list.begin(), list.end(), is_taken), list.end());
  };
  leave_identity_to_others(*this, spec);
  if (!insists_on(pb::VmSpec::kPublishFieldNumber))
    drop(*spec.mutable_publish(), [&](const pb::PublishedPort& port) {
      return static_cast<bool>(vms_and_nodes.by<address_book>().publisher_of(port));
    });
  if (!insists_on(pb::VmSpec::kPortsFieldNumber))
    drop(*spec.mutable_ports(), [&](const pb::PortForward& port) { return is_forwarded(port); });
  if (insists_on(pb::VmSpec::kNicsFieldNumber) || spec.backend() == pb::BACKEND_PROCESS) return;
  if (spec.nics().empty()) spec.add_nics();
  for (auto& nic : *spec.mutable_nics()) {
    const auto* had = nic_on(nic.network());
    // Backups from earlier releases contain only the addresses that were explicitly requested.
    const std::string was = had != nullptr ? had->address() : nic.address();
    nic.set_address(is_free(nic.network(), was) ? was : "");
  }
}

/// Restores the MAC addresses of NICs on a LAN, where the MAC address identifies the VM. On cluster
/// networks, the MAC address is derived from the IP address.
void returning_vm::take_hardware_addresses(pb::Vm& vm) const {
  for (auto& nic : *vm.mutable_nics()) {
    const auto* had = nic_on(nic.network());
    const bool is_lan = nic.address().empty() && had != nullptr && had->address().empty();
    if (is_lan && nic.made_mac().empty() && had->mac().size() == nic.mac().size() &&
        !vms_and_nodes.by<address_book>().has_mac(had->mac()))
      nic.set_mac(had->mac());
  }
}

/// Returns true if the VM can have its former UUID. The client supplies the UUID, and nodes
/// identify files by it, so it must not match another owner's VM, disk or files.
bool returning_vm::is_same_machine(std::string_view tenant) const {
  const auto& id = had_.uuid();
  if (id.size() != uuid_bytes || vms_and_nodes.by<disk_index>().with_machine(id) ||
      vms_and_nodes.by<address_book>().with_given_uuid(id) || vms_and_nodes.owner_of(id) ||
      vms_and_nodes.detached_disk_of(id) != nullptr || deleted_with_files(tables, id) != nullptr)
    return false;
  bool is_anothers = false;
  vms_and_nodes.inventory().nodes.for_each([&](const node_usage& n) {
    for (const auto& files : n.info->kept())
      is_anothers = is_anothers || (files.id() == id &&
                                    (files.disk() || (tenant_or_default(files.tenant()) != tenant &&
                                                      !tables.of_caller.changes(everywhere))));
  });
  return !is_anothers;
}

// ---------------------------------------------------------------- all VMs

/// Sets the ids of the VM's files. The leader draws them at random, so they are already in use only
/// if the entry was forged. In that case they are ignored: an id must belong to one VM.
void name_files_of(const at_work& w, const pb::VmCreate& create, pb::Vm& vm) {
  const bool drawn = create.uuid().size() == uuid_bytes &&
                     !w.vms_and_nodes.owner_of(create.uuid()) &&
                     !w.vms_and_nodes.owner_of(create.disk_id());
  if (drawn) vm.set_uuid(create.uuid());
  make_disks(vm, drawn ? create.disk_id() : std::string{});
}

/// Gives a VM restored from a backup as much of its former identity as no other VM uses.
void take_identity(const returning_vm& former, const pb::Restored& had, pb::Vm& vm) {
  former.take_hardware_addresses(vm);
  if (former.is_same_machine(vm.spec().tenant())) {
    vm.set_uuid(had.uuid());
    vm.set_booted(true);
  } else if (vm.spec().has_first_boot()) {  // on a new machine the guest would rerun it
    vm.mutable_spec()->mutable_first_boot()->clear_user_data();
  }
}

}  // namespace

bool make_vm(const at_work& w, const pb::VmCreate& create, const pb::Image* coming, pb::Vm& vm,
             pb::Answer& answer) {
  const bool is_test = w.level() >= restores_level && create.restored().has_test();
  if (is_test && !is_of_running_test(w, create, answer)) return false;
  if (is_test) *vm.mutable_test() = create.restored().test();
  const bool returns = w.level() >= restored_level && create.has_restored() && !is_test;
  const returning_vm former{w, create.restored()};
  pb::VmSpec& spec = *vm.mutable_spec();
  spec = create.spec();
  if (w.level() != 0) spec.clear_attached_bytes();
  pb::Image image;
  if (w.level() != 0 && !resolve_image(w, spec, coming, image, answer)) return false;
  decide_boot(w, spec, image);
  if (coming == nullptr) take_template(w, spec, image);
  if (!set_up_vm_devices(w, image, vm, answer)) return false;
  if (!decide_firmware(w, spec, image, answer)) return false;
  // A VM restored from a backup has already had its first boot.
  if (w.level() >= seed_level && !spec.image().empty() && !image.passing())
    spec.mutable_first_boot();
  fill_defaults(spec, w.level());
  // A VM restored from a backup keeps the devices that it had.
  if (w.level() >= screens_level && !create.has_restored() && !decide_screen(spec, answer))
    return false;
  if (returns) former.leave_to_others(spec);
  const auto no = [&](errc code, std::string why, std::string hint = {}) {
    refuse(answer, code, std::move(why), std::move(hint));
    return false;
  };
  if (const auto ok = validate(spec, w.level()); !ok)
    return no(ok.error().code, ok.error().message, ok.error().hint);
  if (const auto old = w.vms_and_nodes.vm(spec.tenant(), spec.name())) {
    const bool goes = old->desired() == pb::DESIRED_DELETED;
    return no(
        errc::already_exists,
        "VM " + quote(spec.name()) + (goes ? " is still being deleted" : " exists"),
        goes ? w.worded("`wait vm " + spec.name() + " --for deleted` waits until it is deleted",
                        "wait until it is gone")
             : advise(w, spec,
                      {"show", " shows the existing VM; choose another name, or delete that VM",
                       "choose another name, or see `vm show`"}));
  }
  if (returns)
    leave_out_circles(w.vms_and_nodes, spec);
  else if (w.level() >= start_order_level && !may_start_after(w.vms_and_nodes, {}, spec, answer))
    return false;
  if (w.vms_and_nodes.vms().size() >= limits::vms_max)
    return no(errc::quota_exceeded, "the cluster holds 1000000 VMs, its limit");
  if (w.level() != 0 && spec.disk_bytes() != 0 &&
      !is_disk_name_free(w.vms_and_nodes, spec.tenant(), spec.name(), answer))
    return false;
  if (!w.tables.has_room(spec.ByteSizeLong(), answer) ||
      !all_admit(w, {spec.tenant(), 1, needs_of(spec)}, answer))
    return false;
  if (w.level() != 0 && !is_test && !give_addresses(w, vm, answer)) return false;
  vm.set_desired(spec.desired());
  vm.set_generation(1);
  vm.set_created_index(w.applied.value());
  vm.set_created_ms(w.time_ms);
  note(vm, w.now(), reason::CREATED);
  begin_job(create, w.now(), vm);
  if (w.level() == 0) return true;
  name_files_of(w, create, vm);
  if (w.level() >= machines_level && spec.backend() != pb::BACKEND_PROCESS) vm.mutable_machine();
  if (!spec.image().empty()) begin_as(w, vm, image);
  give_firmware_disk(w, vm);
  if (!returns)
    return coming != nullptr || plan_warm_start(w, vm, image, warmth{create.cold()}, answer);
  take_identity(former, create.restored(), vm);
  return true;
}

bool take_back_addresses(const at_work& w, pb::Vm& vm, pb::Answer& answer) {
  pb::Restored had;
  had.mutable_nics()->Swap(vm.mutable_nics());
  // Keep the forwarded ports: placement accepts only a node on which they are free.
  had.add_insists(pb::VmSpec::kPortsFieldNumber);
  const returning_vm former{w, had};
  former.leave_to_others(*vm.mutable_spec());
  if (!give_addresses(w, vm, answer)) return false;
  former.take_hardware_addresses(vm);
  return true;
}

void check_vm(const at_work& w, const pb::VmCheck& request, pb::Answer& answer) {
  pb::Vm vm;
  const auto* coming = request.has_image() ? &request.image() : nullptr;
  if (!make_vm(w, request.create(), coming, vm, answer)) return;
  if (vm.desired() == pb::DESIRED_RUNNING) {
    auto verdict = plan(w.vms_and_nodes.inventory(), vm.spec(),
                        {.listed_max = 1, .rejected_max = limits::reasons_max_nodes});
    if (verdict.node() == 0)
      return unplaceable(vm.spec().name(), in_level(std::move(verdict), w.level()), w.level(),
                         answer);
  }
  *answer.mutable_vm() = std::move(vm);
}

void unplaceable(const std::string& name, pb::Decision verdict, std::uint32_t level,
                 pb::Answer& answer) {
  std::string fix =
      verdict.fixes().empty() ? verdict.fix() : describe::say_fixes(verdict.fixes(), level);
  refuse(answer, errc::unplaceable, "no node can take VM " + quote(name), std::move(fix));
  *answer.mutable_decision() = std::move(verdict);
}

}  // namespace blixard::state

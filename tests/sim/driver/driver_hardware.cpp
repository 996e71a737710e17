// Seeds with the `hardware` fault. Hosts differ in firmware, swtpm, devices and QEMU version, and a
// few VMs (pc0 to pc3) need some of these, a CD or a warm start. Their owner sends commands without
// checking that they are valid, so the state machine must reject the invalid ones.
// hardware_model.hpp checks the state, and this file checks the running VMs.
#include <algorithm>
#include <array>
#include <string>

#include "messages/domain/vm_replicas.hpp"
#include "messages/domain/vm_warm.hpp"
#include "messages/proto.hpp"
#include "tests/sim/driver/driver.hpp"
#include "tests/sim/failure.hpp"
#include "tests/sim/models/hardware_model.hpp"

namespace blixard::sim {
namespace {

constexpr std::uint64_t pcs = 4;
constexpr const char* cd_name = "setup";
constexpr const char* template_name = "template";
constexpr std::uint64_t disk_bytes = 1ULL << 20;

/// Returns a random 16-byte name that starts with a 7-byte prefix.
std::string drawn_name(const char* seven, dice& chance) {
  return seven + std::to_string(100'000'000 + chance.below(900'000'000));
}

pb::VmSpec drawn_hardware(dice& chance) {
  constexpr std::array firmwares{pb::FIRMWARE_BIOS, pb::FIRMWARE_UEFI, pb::FIRMWARE_SECURE};
  pb::VmSpec spec;
  spec.set_firmware(firmwares[chance.below(firmwares.size())]);
  spec.set_tpm(chance.one_in(3));
  for (const char* device : {"dongle", "gpu"})
    if (chance.one_in(3)) spec.add_devices(device);
  if (chance.one_in(4)) spec.add_cdroms(cd_name);
  return spec;
}

void create_pc(const std::string& name, dice& chance, pb::VmCreate& out) {
  auto& spec = *out.mutable_spec();
  const bool is_clone = chance.one_in(3);
  if (is_clone)
    spec.set_image(template_name);
  else
    spec = drawn_hardware(chance);
  spec.set_name(name);
  spec.set_backend(pb::BACKEND_QEMU);
  if (is_clone || chance.one_in(2)) spec.set_disk_bytes(disk_bytes);
  if (spec.disk_bytes() != 0 || is_uefi(spec) || spec.tpm())
    spec.set_copies(chance.one_in(3) ? 1 : 2);
  out.set_uuid(drawn_name("machine", chance));
  out.set_disk_id(drawn_name("disk-of", chance));
}

void change_pc(const pb::Vm& vm, dice& chance, pb::VmSet& out) {
  using spec = pb::VmSpec;
  const auto drawn = drawn_hardware(chance);
  out.set_name(vm.spec().name());
  auto& to = *out.mutable_spec();
  switch (chance.below(4)) {
    case 0:
      to.set_firmware(drawn.firmware());
      return out.add_fields(spec::kFirmwareFieldNumber);
    case 1:
      to.set_tpm(!vm.spec().tpm());
      return out.add_fields(spec::kTpmFieldNumber);
    case 2:
      *to.mutable_devices() = drawn.devices();
      return out.add_fields(spec::kDevicesFieldNumber);
    default:
      *to.mutable_cdroms() = drawn.cdroms();
      return out.add_fields(spec::kCdromsFieldNumber);
  }
}

void act_on_pc(const pb::Vm& vm, dice& chance, pb::VmAction& out) {
  out.set_name(vm.spec().name());
  out.set_action(vm.desired() == pb::DESIRED_RUNNING ? pb::VM_STOP : pb::VM_START);
  if (!chance.one_in(3)) return;
  out.set_action(pb::VM_DELETE);
  out.set_now(chance.one_in(4));
  // a kept disk would block the VM's name
  out.set_keep_disks(vm.spec().disk_bytes() == 0 && chance.one_in(4));
}

/// Adds or deletes the CD image. Its file is different each time.
pb::Command change_cd(node_id host, dice& chance) {
  pb::Command c;
  if (chance.one_in(3)) {
    c.set_image_delete(cd_name);
    return c;
  }
  c.mutable_image_add()->set_node(host.value());
  auto& image = *c.mutable_image_add()->mutable_image();
  image.set_name(cd_name);
  image.mutable_cd()->set_bios(true);
  image.mutable_cd()->set_uefi(true);
  auto& file = *image.add_files();
  file.set_hash(drawn_name("the-cd-", chance) + std::string(16, 'h'));
  file.set_disk_bytes(1);
  file.set_format("raw");
  return c;
}

/// Adds or deletes the template, a snapshot with memory. Any existing VM can be its source.
pb::Command change_template(node_id host, const pb::Vm& source, dice& chance) {
  pb::Command c;
  if (chance.one_in(4)) {
    c.set_image_delete(template_name);
    return c;
  }
  c.mutable_image_add()->set_node(host.value());
  auto& image = *c.mutable_image_add()->mutable_image();
  image.set_name(template_name);
  image.mutable_source()->set_vm_id(source.id());
  auto& memory = *image.mutable_memory();
  memory.set_vcpus(source.spec().vcpus());
  memory.set_memory_bytes(source.spec().memory_bytes());
  memory.set_qemu(equipment_of(host).qemu);
  memory.set_prepared(!chance.one_in(8));
  for (auto* file : {image.add_files(), image.add_memory_files(), image.add_memory_files()}) {
    file->set_hash(drawn_name("a-saved", chance) + std::string(16, 'h'));
    file->set_bytes(disk_bytes);
    file->set_disk_bytes(disk_bytes);
    file->set_format("raw");
  }
  return c;
}

/// Returns the next report of the VM's guard about its replicas, or an empty command if none is
/// due.
pb::Command next_guard_report(const pb::Vm& vm, bool ends) {
  if (!is_replicated(vm)) return {};
  pb::Command c;
  auto& change = *c.mutable_copies_change();
  change.set_vm(vm.id());
  change.set_node(vm.node());
  change.set_generation(vm.copies_generation());
  change.add_stamped(vm.node());
  if (ends == vm.disks_open()) {
    change.set_what(ends ? pb::CopiesChange::CLOSE : pb::CopiesChange::OPEN);
    return c;
  }
  const auto& copies = vm.disks(0).copies();
  const auto behind = std::ranges::find_if_not(copies, is_in_sync);
  if (ends || behind == copies.end()) return {};
  change.set_what(pb::CopiesChange::IN_SYNC);
  change.set_copy(behind->node());
  change.add_stamped(behind->node());
  return c;
}

}  // namespace

std::shared_ptr<const pb::Node> driver::offered() const {
  auto plain = described(where_);
  if (!common_.hardware_checks || where_.level != limits::level) return plain;
  auto node = std::make_shared<pb::Node>(*plain);
  const auto owns = equipment_of(where_.id);
  node->add_backends(pb::BACKEND_QEMU);
  node->mutable_qemu()->set_uefi(owns.uefi);
  node->mutable_qemu()->set_secure_boot(owns.secure_boot);
  node->mutable_qemu()->set_swtpm(owns.swtpm);
  node->mutable_qemu()->set_version(owns.qemu);
  for (const auto& name : owns.devices) node->add_devices()->set_name(name);
  return node;
}

/// Returns true if the VM starts now. If so, the VM opens its devices.
bool driver::starts_pc(const pb::Vm& vm) {
  if (vm.desired() != pb::DESIRED_RUNNING || is_leaving(vm)) return false;
  expect_equipment(where_.id, vm.spec());
  if (where_.generation == 0) common_.hardware_checks->starts(where_.id, vm);
  std::erase_if(where_.device_users, [&](const auto& use) { return use.second == vm.id(); });
  for (const auto& device : vm.spec().devices()) {
    auto& user = where_.device_users[device];
    if (where_.runs(user) || where_.frozen.contains(user))
      throw failure("one VM per device", vm.spec().name() + " starts with the " + device +
                                             " that VM " + std::to_string(user) + " has open");
    user = vm.id();
  }
  return true;
}

void driver::supervise_pc(const pb::Vm& vm) {
  const bool is_deleted = vm.desired() == pb::DESIRED_DELETED;
  const bool ends = vm.desired() != pb::DESIRED_RUNNING || is_leaving(vm);
  const bool lingers =
      has(mutant::gone_too_early) && is_deleted && where_.running.contains(vm.id());
  if (ends) where_.end_vm(vm.id());
  if (ends ? where_.runs(vm.id()) : !where_.running.contains(vm.id())) return;
  if (lingers) where_.orphans[vm.id()] = now_ns() + 500 * ms;
  if (const auto report = next_guard_report(vm, ends); report.op_case() != 0 && !is_deleted)
    send_command(report);
  const auto phase = ends ? pb::PHASE_STOPPED : pb::PHASE_RUNNING;
  if (vm.phase() == phase && !is_deleted && !is_leaving(vm)) return;
  if (is_deleted && !vm.has_trashing())
    for (const auto& disk : vm.disks()) remove_file(disk.id());
  pb::Command c;
  c.mutable_vm_report()->set_node(where_.id.value());
  auto& one = *c.mutable_vm_report()->add_vms();
  one.set_vm(vm.id());
  one.set_generation(vm.generation());
  one.set_backend(pb::BACKEND_QEMU);
  one.set_phase(phase);
  one.set_gone(is_deleted);
  if (should_start_warm(vm) && !ends) {
    one.mutable_warm()->set_planned_index(vm.warm().planned_index());
    one.mutable_warm()->set_warm(!world_.chance().one_in(4));
  }
  send_command(c);
}

void driver::manage_pc(const std::string& name) {
  auto& chance = world_.chance();
  const auto vm = machine().vm("default", name);
  pb::Command c;
  if (!vm) {
    if (chance.one_in(2) || !use_trash(name, c)) create_pc(name, chance, *c.mutable_vm_create());
  } else if (!chance.chance(common_.hardware)) {
    return;
  } else if (chance.one_in(4)) {
    c.mutable_vm_move()->set_name(name);
    c.mutable_vm_move()->set_to(any_ready_node());
    c.mutable_vm_move()->set_cold(true);
  } else if (chance.one_in(4)) {
    c = change_template(where_.id, *vm, chance);
  } else if (vm->has_warm() && vm->phase() == pb::PHASE_STOPPED && chance.one_in(2)) {
    c.mutable_snapshot_restore()->set_vm(name);
    c.mutable_snapshot_restore()->set_image(template_name);
    c.mutable_snapshot_restore()->set_discard(true);
  } else if (chance.one_in(vm->phase() == pb::PHASE_STOPPED ? 2 : 5)) {
    change_pc(*vm, chance, *c.mutable_vm_set());
  } else {
    act_on_pc(*vm, chance, *c.mutable_vm_action());
  }
  propose_own(to_slice(c));
}

void driver::work_on_hardware() {
  if (!common_.hardware_checks || ticks_ % 5 != 0 || !state_->registration().registered() ||
      level() != limits::level)
    return;
  for (const auto& vm : machine().vms_after({}, SIZE_MAX)) {
    if (!is_pc(*vm)) continue;
    if (replica_on(*vm, where_.id) != nullptr && vm->desired() == pb::DESIRED_RUNNING)
      for (const auto& disk : vm->disks()) where_.files.emplace(disk.id(), 0);
    if (vm->node() == where_.id.value()) supervise_pc(*vm);
  }
  if (!is_leader() || common_.checks_forecast || world_.is_healing() ||
      machine().applied_index() < core().commit())
    return;
  if (world_.chance().one_in(4)) propose_own(to_slice(change_cd(where_.id, world_.chance())));
  for (std::uint64_t i = 0; i < pcs; ++i) manage_pc("pc" + std::to_string(i));
}

}  // namespace blixard::sim

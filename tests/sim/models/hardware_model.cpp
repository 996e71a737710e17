#include "tests/sim/models/hardware_model.hpp"

#include <algorithm>
#include <utility>

#include "messages/domain/firmware.hpp"
#include "messages/domain/vm_warm.hpp"
#include "messages/proto.hpp"
#include "tests/sim/failure.hpp"

namespace blixard::sim {
namespace {

constexpr const char* firmware_check = "firmware disk";

bool is_on_the_same_nodes(const pb::Disk& a, const pb::Disk& b) {
  return std::ranges::equal(a.copies(), b.copies(), [](const auto& x, const auto& y) {
    return x.node() == y.node() && x.state() == y.state();
  });
}

/// `users` collects the VM that uses each device of each node.
void check_host_of(const pb::Vm& vm,
                   std::map<std::pair<std::uint64_t, std::string>, std::string>& users) {
  const auto& name = vm.spec().name();
  const auto node = vm.node();
  if (node == 0) return;
  expect_equipment(node_id{node}, vm.spec());
  for (const auto& device : vm.spec().devices())
    if (const auto& user = users.try_emplace({node, device}, name).first->second; user != name)
      throw failure("one VM per device", user + " and " + name + " have the " + device +
                                             " of node " + std::to_string(node));
}

void check_drives_of(const pb::Vm& vm, const state::machine& now) {
  for (const auto& name : vm.spec().cdroms()) {
    if (name.empty()) continue;
    pb::Query q;
    q.set_image_show(name);
    const auto found = now.answer_own(q).images().items();
    const auto in = std::ranges::find(vm.media(), name, &pb::Medium::image);
    if (in == vm.media().end() || found.empty() || found[0].files(0).hash() != in->hash())
      throw failure("CDs exist", vm.spec().name() + " has a CD " + name + " that matches no image");
  }
}

}  // namespace

equipment equipment_of(node_id host) {
  switch (host.value() % 4) {
    case 1:
      return {.uefi = true, .secure_boot = true, .swtpm = true, .devices = {"dongle", "gpu"}};
    case 2:
      return {.uefi = true, .secure_boot = false, .swtpm = true, .devices = {"dongle"}};
    case 3:
      return {.uefi = true, .secure_boot = true, .swtpm = false, .devices = {"gpu"}, .qemu = "8.0"};
    default:
      return {};
  }
}

void expect_equipment(node_id host, const pb::VmSpec& vm) {
  const auto has = equipment_of(host);
  const auto expect = [&](bool is_present, const std::string& what) {
    if (!is_present)
      throw failure("host capabilities",
                    vm.name() + " is placed on node " + to_string(host) + ", which has no " + what);
  };
  expect(vm.firmware() != pb::FIRMWARE_UEFI || has.uefi, "UEFI");
  expect(vm.firmware() != pb::FIRMWARE_SECURE || has.secure_boot, "secure boot");
  expect(!vm.tpm() || has.swtpm, "swtpm");
  for (const auto& device : vm.devices()) expect(has.devices.contains(device), device);
}

void hardware_model::applied(const entry& e, const state::machine& after) {
  if (e.index <= last_) return;
  last_ = e.index;
  if (pb::Command c; parse(c, e.data) && c.has_snapshot_restore())  // a restore replaces all disks
    if (const auto vm = after.vm("default", c.snapshot_restore().vm())) disks_.erase(vm->id());
  firmware_disks found;
  std::map<std::pair<std::uint64_t, std::string>, std::string> users;
  for (const auto& vm : after.vms_after({}, SIZE_MAX)) {
    check_host_of(*vm, users);
    check_drives_of(*vm, after);
    check_firmware_disk(*vm, found);
  }
  for (const auto& deleted : after.trash_after({}, SIZE_MAX))
    check_firmware_disk(deleted->vm(), found);
  for (const auto& detached : after.disks_after({}, SIZE_MAX))
    if (is_firmware(detached->disk()))
      throw failure(firmware_check, "a firmware disk has outlived its VM");
  check_removals(e, after, found);
  disks_ = std::move(found);
}

void hardware_model::starts(node_id host, const pb::Vm& vm) {
  const auto wrong = [&](const std::string& how) {
    return failure("warm starts",
                   vm.spec().name() + " is set to warm-start on node " + to_string(host) + how);
  };
  if (should_start_warm(vm) && vm.warm().memory().qemu() != equipment_of(host).qemu)
    throw wrong(", with memory saved by QEMU " + vm.warm().memory().qemu());
  for (const auto& disk : vm.disks()) {
    auto& hosts = written_on_[disk.id()];
    hosts.insert(host);
    if (should_start_warm(vm) && hosts.size() > 1) throw wrong(", but its disk was used elsewhere");
  }
}

void hardware_model::check_firmware_disk(const pb::Vm& vm, firmware_disks& found) const {
  const auto wrong = [&](const char* how) {
    return failure(firmware_check, vm.spec().name() + how);
  };
  const auto* disk = firmware_disk_of(vm);
  const auto had = disks_.find(vm.id());
  if (disk == nullptr) {
    if (had != disks_.end() || is_uefi(vm.spec()) || vm.spec().tpm())
      throw wrong(" has no firmware disk");
    return;
  }
  if (had != disks_.end() && had->second.id() != disk->id())
    throw wrong(" has a different firmware disk");
  if (std::ranges::count(vm.disks(), firmware_disk_name, &pb::Disk::name) != 1)
    throw wrong(" has several firmware disks");
  if (!is_on_the_same_nodes(*disk, vm.disks(0)))
    throw wrong(" has its firmware disk and its first disk on different nodes");
  found.emplace(vm.id(), *disk);
}

/// The node that reports a VM as gone is exempt, because it has already removed the files.
void hardware_model::check_removals(const entry& e, const state::machine& after,
                                    const firmware_disks& left) const {
  for (const auto& [vm, disk] : disks_) {
    pb::Command c;
    if (left.contains(vm) || !parse(c, e.data)) continue;
    for (const auto& copy : disk.copies()) {
      const auto node = after.node(node_id{copy.node()});
      if (!node || node->state() == pb::NODE_LEFT || node->id() == c.vm_report().node()) continue;
      if (std::ranges::count(node->removals(), disk.id()) == 0)
        throw failure(firmware_check, "the firmware disk of VM " + std::to_string(vm) +
                                          " is not removed from node " +
                                          std::to_string(copy.node()));
    }
  }
}

}  // namespace blixard::sim

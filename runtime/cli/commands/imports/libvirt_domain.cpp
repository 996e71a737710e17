#include "runtime/cli/commands/imports/libvirt_domain.hpp"

#include <algorithm>
#include <cstdint>
#include <initializer_list>
#include <pugixml.hpp>
#include <sstream>
#include <utility>

#include "messages/domain/firmware.hpp"
#include "messages/domain/identity.hpp"
#include "messages/domain/networks.hpp"
#include "messages/domain/pci_layout.hpp"
#include "messages/domain/vm_devices.hpp"
#include "messages/domain/vm_screen.hpp"
#include "messages/domain/vm_windows.hpp"
#include "messages/uuid.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/cli/commands/stacks/object_plan.hpp"
#include "runtime/cli/commands/stacks/object_settings.hpp"
#include "runtime/model/vm_settings.hpp"

namespace blixard::cli {
namespace {

bool was_emulated(const pb::Vm& vm) {
  return vm.accelerator().empty() ? vm.has_emulated_cpu() : vm.accelerator() == "tcg";
}

class domain_writer {
 public:
  domain_writer(const pb::Vm& vm, const domain_files& files)
      : vm_(vm), spec_(vm.spec()), files_(files), layout_(pci_layout_of(vm)) {}

  std::string write() {
    domain_ = add(document_.root(), "domain", {{"type", was_emulated(vm_) ? "qemu" : "kvm"}});
    add_machine();
    devices_ = add(domain_, "devices");
    for (std::uint32_t i = 0; std::cmp_less(i, layout_.ports_size()); ++i)
      add_port({.slot = disk_ports_slot + i / 8, .function = i % 8});
    add_disks();
    for (int i = 0; i < vm_.nics_size(); ++i) add_nic(vm_.nics(i), layout_.nics(i));
    add_other_devices();
    std::ostringstream out;
    document_.save(out, "  ", pugi::format_indent | pugi::format_no_declaration);
    return out.str();
  }

 private:
  using element = pugi::xml_node;
  struct address {
    std::uint32_t bus = 0;
    std::uint32_t slot = 0;
    std::uint32_t function = 0;
  };

  // These follow runtime/vm/qemu/pci_addresses.hpp.
  static constexpr std::uint32_t disk_ports_slot = 0x10;
  static constexpr std::uint32_t screen_slot = 0x18;
  static constexpr std::uint32_t watchdog_slot = 0x1a;
  static constexpr std::uint32_t nic_ports_slot = 0x1c;  // in place of the passthrough devices
  static constexpr std::uint32_t windows_nics_slot = 0x1d;
  static constexpr std::uint32_t windows_disk_slot = 0x1e;

  static element add(element parent, const char* name,
                     std::initializer_list<std::pair<const char*, std::string>> attributes = {},
                     const std::string& text = {}) {
    auto out = parent.append_child(name);
    for (const auto& [key, value] : attributes) out.append_attribute(key) = value.c_str();
    if (!text.empty()) out.text() = text.c_str();
    return out;
  }

  /// If all numbers are 0, libvirt chooses an address.
  static void place(element device, address at) {
    using std::to_string;
    add(device, "address",
        {{"type", "pci"},
         {"bus", to_string(at.bus)},
         {"slot", to_string(at.slot)},
         {"function", to_string(at.function)}});
  }

  [[nodiscard]] bool is_windows() const { return spec_.os() == pb::OS_WINDOWS; }

  void add_machine() {
    add(domain_, "name", {}, spec_.name());
    add(domain_, "uuid", {}, guest_uuid(spec_, uuid_text(vm_.uuid())));
    add(domain_, "memory", {{"unit", "bytes"}}, std::to_string(spec_.memory_bytes()));
    const auto vcpus = std::to_string(spec_.vcpus());
    add(domain_, "vcpu", {}, vcpus);
    add(add(domain_, "cpu", {{"mode", was_emulated(vm_) ? "maximum" : "host-passthrough"}}),
        "topology", {{"sockets", "1"}, {"cores", vcpus}, {"threads", "1"}});
    const auto os = add(domain_, "os");
    add(os, "type", {{"arch", "x86_64"}, {"machine", "q35"}}, "hvm");
    const auto features = add(domain_, "features");
    add(features, "acpi");
    add(add(domain_, "pm"), "suspend-to-mem", {{"enabled", "no"}});
    if (is_uefi(spec_)) {
      const bool is_secure = spec_.firmware() == pb::FIRMWARE_SECURE;
      const std::string ovmf = "/usr/share/OVMF/OVMF_";
      add(os, "loader",
          {{"readonly", "yes"}, {"secure", is_secure ? "yes" : "no"}, {"type", "pflash"}},
          ovmf + (is_secure ? "CODE_4M.secboot.fd" : "CODE_4M.fd"));
      add(os, "nvram", {{"template", ovmf + (is_secure ? "VARS_4M.ms.fd" : "VARS_4M.fd")}},
          files_.variables);
      if (is_secure) add(features, "smm", {{"state", "on"}});
    }
    if (!is_windows()) return;
    add(domain_, "genid");
    const auto hyper_v = add(features, "hyperv");
    for (const char* feature : {"relaxed", "vapic"}) add(hyper_v, feature, {{"state", "on"}});
    add(add(domain_, "clock", {{"offset", "localtime"}}), "timer",
        {{"name", "hypervclock"}, {"present", "yes"}});
  }

  /// Afterwards, `ports_` is the number of its bus.
  element add_port(address at) {
    const auto port =
        add(devices_, "controller",
            {{"type", "pci"}, {"index", std::to_string(++ports_)}, {"model", "pcie-root-port"}});
    place(port, at);
    return port;
  }

  /// A SATA drive ignores `at`.
  element add_drive(const char* kind, const std::string& path, const char* format, bool is_sata,
                    address at) {
    const auto drive = add(devices_, "disk", {{"type", "file"}, {"device", kind}});
    add(drive, "driver", {{"name", "qemu"}, {"type", format}, {"discard", "unmap"}});
    add(drive, "source", {{"file", path}});
    add(drive, "target",
        {{"dev", std::string{is_sata ? "sd" : "vd"} + drive_letter_++},
         {"bus", is_sata ? "sata" : "virtio"}});
    if (!is_sata) place(drive, at);
    return drive;
  }

  element add_disk(const std::string& path, bool is_sata, address at) {
    const auto disk = add_drive("disk", path, "qcow2", is_sata, at);
    if (vm_.has_4k_blocks() && !is_sata) add(disk, "blockio", {{"physical_block_size", "4096"}});
    return disk;
  }

  void add_disks() {
    const auto own =
        add_disk(files_.disks.front().path, is_windows() && starts_with_emulated_disk(vm_),
                 {.slot = is_windows() ? windows_disk_slot : layout_.disk_slot()});
    add(own, "boot", {{"order", "1"}});
    if (spec_.has_first_boot()) {
      const auto seed = add_drive(is_windows() ? "cdrom" : "disk", files_.seed, "raw", is_windows(),
                                  {.slot = layout_.seed_slot()});
      add(seed, "readonly");
      add(seed, "alias", {{"name", "ua-blixard-seed"}});
    }
    for (const auto& file : files_.disks) {
      if (file.disk.empty() || file.disk == firmware_disk_name) continue;
      const auto& ports = layout_.ports();
      const auto port = std::ranges::find(ports, file.disk);
      const auto bus = port == ports.end() ? 0 : port - ports.begin() + 1;
      add(add_disk(file.path, false, {.bus = static_cast<std::uint32_t>(bus)}), "serial", {},
          file.disk);
    }
  }

  /// Adds the root port that gives a NIC its name, and returns its bus.
  std::uint32_t add_naming_port(const std::string& name) {
    if (naming_ports_ == 0) {
      domain_.append_attribute("xmlns:qemu") = "http://libvirt.org/schemas/domain/qemu/1.0";
      // Linux uses a port's slot number only with native PCI Express hot-plug.
      const auto arguments = add(domain_, "qemu:commandline");
      for (const char* word : {"-global", "ICH9-LPC.acpi-pci-hotplug-with-bridge-support=off"})
        add(arguments, "qemu:arg", {{"value", word}});
      add(domain_, "qemu:override");
    }
    const auto alias = "ua-blixard-" + name;
    add(add_port({.slot = nic_ports_slot, .function = naming_ports_++}), "alias",
        {{"name", alias}});
    const auto device = add(domain_.child("qemu:override"), "qemu:device", {{"alias", alias}});
    add(add(device, "qemu:frontend"), "qemu:property",
        {{"name", "slot"}, {"type", "unsigned"}, {"value", std::to_string(acpi_number_in(name))}});
    return ports_;
  }

  void add_nic(const pb::Nic& nic, const pb::PciLayout::Nic& at) {
    const bool is_bridge = nic.network().starts_with(bridge_prefix);
    const char* type = is_bridge ? "bridge" : "network";
    const auto card = add(devices_, "interface", {{"type", type}});
    add(card, "source", {{type, nic.network().substr(is_bridge ? bridge_prefix.size() : 0)}});
    add(card, "mac", {{"address", hex_encode(nic.mac(), ":")}});
    if (is_disconnected(vm_, nic)) add(card, "link", {{"state", "down"}});
    add(card, "model",
        {{"type", is_windows() && starts_with_emulated_nics(vm_) ? "e1000e" : "virtio"}});
    if (is_windows())
      place(card, {.slot = windows_nics_slot, .function = at.number()});
    else if (acpi_number_in(at.name()) != 0)
      place(card, {.bus = add_naming_port(at.name())});
    else
      place(card, {.slot = at.slot()});
  }

  void add_other_devices() {
    // A guest ignores a slot without function 0.
    if (is_windows() && std::ranges::count(layout_.nics(), 0U, &pb::PciLayout::Nic::number) == 0)
      add_port({.slot = windows_nics_slot});
    add(devices_, "serial", {{"type", "pty"}});
    add(add(devices_, "channel", {{"type", "unix"}}), "target",
        {{"type", "virtio"}, {"name", "org.qemu.guest_agent.0"}});
    if (spec_.tpm())
      add(add(devices_, "tpm", {{"model", "tpm-crb"}}), "backend",
          {{"type", "emulator"}, {"version", "2.0"}});
    if (spec_.watchdog())
      place(add(devices_, "watchdog", {{"model", "i6300esb"}}), {.slot = watchdog_slot});
    if (!has_screen(spec_)) return;
    // On a TCP port, the screen would be open to all users of the host.
    add(add(devices_, "graphics", {{"type", "vnc"}}), "listen", {{"type", "socket"}});
    add(devices_, "input", {{"type", "tablet"}, {"bus", "usb"}});
    const auto video = add(devices_, "video");
    add(video, "model", {{"type", "vga"}});
    place(video, {.slot = screen_slot});
  }

  const pb::Vm& vm_;
  const pb::VmSpec& spec_;
  const domain_files& files_;
  const pb::PciLayout layout_;
  pugi::xml_document document_;
  element domain_;
  element devices_;
  std::uint32_t ports_ = 0;
  std::uint32_t naming_ports_ = 0;
  char drive_letter_ = 'a';
};

}  // namespace

std::string libvirt_domain_of(const pb::Vm& vm, const domain_files& files) {
  return domain_writer{vm, files}.write();
}

std::vector<std::string> lost_in_libvirt(const pb::Vm& vm) {
  std::vector<std::string> out;
  const auto has = settings_of(vm);
  const auto usual = settings_of(pb::Vm{});
  // The seed has all first-boot settings, and 'health' stands for the check's other settings.
  for (const auto& setting : model::vm_settings())
    if (const auto key = setting.api_name();
        !setting.is_exported && !setting.field.starts_with("first_boot.") &&
        !setting.field.starts_with("health.") && model::is_set(vm.spec(), setting.path()) &&
        values_in(has, key) != values_in(usual, key))
      out.push_back("the setting '" + key + "'");
  const auto& spec = vm.spec();
  if (!spec.boots_own_disk() && !spec.boots_from_cd() && spec.qemu().kernel().empty())
    out.emplace_back("the default guest, which boots if the disk has no system");
  for (const auto& disk : vm.disks())
    if (is_limited(disk.io()))
      out.push_back("the I/O limits of disk " + (disk.name().empty() ? spec.name() : disk.name()));
  for (const auto& nic : vm.nics())
    if (!nic.network().starts_with(bridge_prefix))
      out.push_back("the network " + nic.network() +
                    (is_on_lan(nic) ? "" : " and the address " + nic.address()) +
                    ": libvirt needs a network with this name");
  if (vm.has_suspension() || vm.desired() != pb::DESIRED_STOPPED)
    out.emplace_back("the guest's memory and later writes, because the VM was not stopped");
  out.emplace_back("any snapshots, policies, firewall rules and services");
  return out;
}

}  // namespace blixard::cli

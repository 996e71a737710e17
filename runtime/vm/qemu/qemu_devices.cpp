#include "runtime/vm/qemu/qemu_devices.hpp"

#include <algorithm>
#include <utility>

#include "runtime/base/text/device_address.hpp"
#include "runtime/guard/shared/passed_files.hpp"
#include "runtime/vm/qemu/pci_addresses.hpp"

namespace blixard::vm {
namespace {

using command_line = std::vector<std::string>;

void plug(command_line& argv, std::string device) {
  argv.insert(argv.end(), {"-device", std::move(device)});
}

/// Adds the CD drives. Uses `-drive`, which closes the file on eject; `-blockdev` would keep it
/// open, so that a deleted image would still use space.
void add_drives(command_line& argv, const qemu_devices& d) {
  const auto disk = std::ranges::find_if(argv, [](const std::string& word) {
    return (word.starts_with("virtio-blk-pci,") || word.starts_with("ide-hd,")) &&
           (word.find(",drive=disk0,") != std::string::npos ||
            word.find(",drive=scratch,") != std::string::npos);
  });
  const auto turn =
      d.drives_first ? boot_index::first_cdrom + d.drives.size() : boot_index::own_disk;
  if (disk != argv.end()) {
    if (const auto at = disk->find(",bootindex="); at != std::string::npos)  // set for Windows
      disk->erase(at, disk->find(',', at + 1) - at);
    *disk += ",bootindex=" + std::to_string(turn);
  }
  for (std::size_t i = 0; i < d.drives.size(); ++i) {
    const auto id = id_of_drive(i);
    const auto& file = d.drives[i];
    argv.insert(argv.end(),
                {"-drive", "if=none,id=" + id + "-drive,media=cdrom,readonly=on" +
                               (file.empty() ? "" : ",format=raw,file=" + fdset_path(file))});
    plug(argv, "ide-cd,id=" + id + ",bus=" + sata_port::cdrom(i) + ",drive=" + id +
                   "-drive,bootindex=" + std::to_string(boot_index::first_cdrom + i));
  }
}

/// Adds a USB device. QEMU attaches it whenever it is plugged into the host.
void add_usb(command_line& argv, const device_address& at, std::size_t place) {
  if (std::ranges::count(argv, usb_controller_device()) == 0) plug(argv, usb_controller_device());
  plug(argv, "usb-host,bus=usb.0,port=" + usb_port::passed(place) +
                 (at.type == device_address::kind::usb_port
                      ? ",hostbus=" + at.bus + ",hostport=" + at.port
                      : ",vendorid=0x" + at.vendor + ",productid=0x" + at.product));
}

/// Adds a PCI device behind its own root port, as PCI Express drivers expect.
void add_card(command_line& argv, const device_address& at, std::size_t place) {
  constexpr std::size_t first_chassis = 101;  // above the chassis numbers of the disk ports
  const auto port = "passed" + std::to_string(place);
  plug(argv, "pcie-root-port,id=" + port +
                 ",bus=pcie.0,chassis=" + std::to_string(first_chassis + place) +
                 ",addr=" + pci_address::passed_port(place));
  for (std::size_t i = 0; i < at.functions.size(); ++i)
    plug(argv, "vfio-pci,host=" + at.functions[i] + ",bus=" + port + ",addr=0." +
                   std::to_string(i) +
                   (i == 0 && at.functions.size() > 1 ? ",multifunction=on" : ""));
}

}  // namespace

std::string id_of_drive(std::size_t drive) { return "cd" + std::to_string(drive); }

void add_devices(std::vector<std::string>& argv, const qemu_devices& devices) {
  if (devices.returns_memory)
    for (auto& word : argv)
      if (word.starts_with("virtio-balloon-")) word += ",free-page-reporting=on";
  if (!devices.drives.empty()) add_drives(argv, devices);
  if (devices.watchdog) {
    plug(argv, std::string{"i6300esb,addr="} + pci_address::watchdog);
    argv.insert(argv.end(), {"-action", "watchdog=reset"});
  }
  std::size_t on_usb = 0;
  std::size_t cards = 0;
  for (const auto& text : devices.of_host) {
    const auto at = parse_device_address(text);
    if (!at) continue;  // a node with an invalid address does not start
    if (at->type == device_address::kind::pci)
      add_card(argv, *at, cards++);
    else
      add_usb(argv, *at, on_usb++);
  }
}

}  // namespace blixard::vm

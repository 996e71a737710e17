// Where the devices of a q35 sit. A guest names its disks and links by their places, and Windows
// takes a device at another place for a new one: so a device that comes must move no other.
//
//   01 to 0f   given out by QEMU in the order of the command line: the VM's own disk, the seed,
//              links, the agent's port, the balloon. Nothing may be put between these
//   10 to 17   ports for disks that are attached (qemu.cpp)
//   18 to 1e   the devices below, each at its place whether the others are there or not
//   1f         the chipset, with the SATA controller at 1f.2
//
// An address is what `addr=` takes: slot and function, in hexadecimal. None may ever change.
#pragma once

#include <cstddef>
#include <string>

namespace blixard::vm {

namespace pci_address {

inline constexpr const char* screen = "18.0";
inline constexpr const char* usb_controller = "19.0";
inline constexpr const char* watchdog = "1a.0";
/// The small virtio disk by which Windows meets its driver.
inline constexpr const char* probe_disk = "1b.0";
/// The own disk of Windows, once it is virtio.
inline constexpr const char* windows_disk = "1e.0";

inline constexpr std::size_t functions = 8;

/// A function of a slot that several devices share; the first of them has to say so.
[[nodiscard]] inline std::string shared(const char* slot, std::size_t function) {
  return std::string{slot} + "." + std::to_string(function) +
         (function == 0 ? ",multifunction=on" : "");
}
/// The port of a PCI device of the host. `i` is below `functions`, and 0 has to be there.
[[nodiscard]] inline std::string passed_port(std::size_t i) { return shared("1c", i); }
/// A link of Windows, e1000e or virtio. `i` is below `functions`, and 0 has to be there.
[[nodiscard]] inline std::string windows_link(std::size_t i) { return shared("1d", i); }

}  // namespace pci_address

/// The six ports of the SATA controller, as `bus=` takes them.
namespace sata_port {

inline constexpr const char* windows_disk = "ide.0";
inline constexpr const char* windows_seed = "ide.1";
/// `i` is below 4.
[[nodiscard]] inline std::string cdrom(std::size_t i) { return "ide." + std::to_string(2 + i); }

}  // namespace sata_port

/// One controller serves the tablet and the USB devices of the host. Who needs it adds
/// `-device usb_controller_device()`, unless the command line has that already.
[[nodiscard]] inline std::string usb_controller_device() {
  return std::string{"qemu-xhci,id=usb,p2=15,p3=15,addr="} + pci_address::usb_controller;
}

/// Its ports, as `bus=usb.0,port=` takes them.
namespace usb_port {

inline constexpr const char* tablet = "1";
[[nodiscard]] inline std::string passed(std::size_t i) { return std::to_string(2 + i); }

}  // namespace usb_port

/// `bootindex=`: a disk without a system is passed over, so the CD starts until it has one.
namespace boot_index {

inline constexpr std::size_t own_disk = 1;
inline constexpr std::size_t first_cdrom = 2;

}  // namespace boot_index

}  // namespace blixard::vm

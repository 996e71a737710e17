// A VM's optional devices: CD drives, a watchdog, and USB and PCI passthrough devices. Each has a
// fixed address (pci_addresses.hpp). Pure.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

namespace blixard::vm {

struct qemu_devices {
  std::vector<std::string> drives;  // the file in each CD drive; empty for no CD
  bool drives_first = false;        // boot from the CD drives before the disk
  bool watchdog = false;
  bool returns_memory = false;
  /// Addresses of passthrough devices (runtime/base/text/device_address.hpp).
  std::vector<std::string> of_host;

  /// Returns true if any of the devices is unavailable on a microvm.
  [[nodiscard]] bool need_q35() const noexcept {
    return !drives.empty() || watchdog || !of_host.empty();
  }
};

/// Returns QEMU's id of a CD drive.
[[nodiscard]] std::string id_of_drive(std::size_t drive);

/// Appends the devices. `argv` must already contain the disks and the balloon.
void add_devices(std::vector<std::string>& argv, const qemu_devices& devices);

}  // namespace blixard::vm

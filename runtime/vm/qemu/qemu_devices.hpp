// The devices that a VM has where it asks for them: CD drives, a watchdog, USB and PCI devices of
// its host. Each is at a place of its own (pci_addresses.hpp). Pure.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

namespace blixard::vm {

struct qemu_devices {
  std::vector<std::string> drives;  // for each the file that is in it; empty: none is
  bool drives_first = false;        // they are tried before the disk
  bool watchdog = false;
  bool returns_memory = false;
  std::vector<std::string> of_host;  // addresses (runtime/base/text/device_address.hpp)

  /// A microvm has no place for these.
  [[nodiscard]] bool need_q35() const noexcept {
    return !drives.empty() || watchdog || !of_host.empty();
  }
};

/// What QEMU calls a drive.
[[nodiscard]] std::string id_of_drive(std::size_t drive);

/// To a command line that has its disks and its balloon.
void add_devices(std::vector<std::string>& argv, const qemu_devices& devices);

}  // namespace blixard::vm

// UEFI for VMs: finds the files of Debian's ovmf package and adds them to QEMU's command line.
//
//   pflash0  uefi-code        the host's file, read-only
//   pflash1  uefi-variables   the start of the VM's firmware disk, replicated like any disk
#pragma once

#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"

namespace blixard::pb {
class Vm;
}

namespace blixard::vm {

struct qemu_request;

/// File paths. A path is empty if the file is missing.
struct ovmf_files {
  std::string code;
  std::string secure_code;
  std::string keys;  // a variable store with Debian's and Microsoft's keys

  [[nodiscard]] bool has_secure_boot() const { return !secure_code.empty() && !keys.empty(); }
};

/// Searches $BLIXARD_OVMF_DIR if it is set, and /usr/share/OVMF otherwise.
[[nodiscard]] ovmf_files find_ovmf();

/// Sets the request's firmware. Errors: errc::unsupported if this host lacks it.
[[nodiscard]] tl::expected<void, error> choose_firmware(const pb::Vm& vm, qemu_request& r);
/// Updates the UEFI variables before a boot. Precondition: the request has its disks. Errors: those
/// of update_firmware_disk().
[[nodiscard]] tl::expected<void, error> prepare_variables(const pb::Vm& vm, const qemu_request& r);

/// Appends the UEFI arguments, which must follow the disks. Does nothing for a BIOS machine. Pure.
void add_uefi(std::vector<std::string>& argv, const qemu_request& r);

}  // namespace blixard::vm

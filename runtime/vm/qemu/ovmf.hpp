// UEFI for VMs: the files of Debian's package ovmf, and what QEMU is told of them.
//
//   pflash0  uefi-code        the host's file, read only
//   pflash1  uefi-variables   the beginning of the VM's firmware disk, with its copies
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

/// Paths; empty: that file is not there.
struct ovmf_files {
  std::string code;
  std::string secure_code;
  std::string keys;  // variables with the keys of Debian and of Microsoft

  [[nodiscard]] bool has_secure_boot() const { return !secure_code.empty() && !keys.empty(); }
};

/// In $BLIXARD_OVMF_DIR, else in /usr/share/OVMF.
[[nodiscard]] ovmf_files find_ovmf();

/// Gives the request the VM's firmware. Errors: errc::unsupported, where this host lacks it.
[[nodiscard]] tl::expected<void, error> choose_firmware(const pb::Vm& vm, qemu_request& r);
/// Before a guest with UEFI boots: its variables become what the cluster wants. Precondition: the
/// request has its disks. Errors: as fit_firmware_disk().
[[nodiscard]] tl::expected<void, error> prepare_variables(const pb::Vm& vm, const qemu_request& r);

/// Behind the disks. Nothing of a machine with a BIOS. Pure.
void add_uefi(std::vector<std::string>& argv, const qemu_request& r);

}  // namespace blixard::vm

// Updates the UEFI variables on a firmware disk (messages/domain/firmware.hpp) before a start. A
// new VM gets an empty store, and secure boot keys are added or removed as configured.
//
//   0          the variables
//   528 KiB    a one-sector note: the settings that were last applied
//   768 KiB    staging area for the new variables
//
// The note is on the disk, so it is correct in every snapshot and replica. Each setting is applied
// only once, so later changes to the keys by the guest or the user are kept. New variables are
// first written durably to the staging area, so a power loss leaves either the old or the new ones.
// Data from 1 MiB on is not touched.
#pragma once

#include <cstdint>
#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"

namespace blixard::vm {

struct firmware_settings {
  bool secure = false;
  std::uint64_t keys_index = 0;  // as in pb::Vm; 0 means never requested
  std::uint64_t variables_index = 0;
};

/// Applies `desired`, and writes nothing if it is already applied. `keys` is the path of OVMF's
/// variable store with the secure boot keys. Precondition: nothing else has the disk open. Errors:
/// errc::invalid_state if the variables are damaged or full (nothing is changed); errc::unsupported
/// if `keys` is unusable; those of system_error.
[[nodiscard]] tl::expected<void, error> update_firmware_disk(const std::string& path,
                                                             const firmware_settings& desired,
                                                             const std::string& keys);

}  // namespace blixard::vm

// Makes the variables on a firmware disk (messages/domain/firmware.hpp) what the cluster wants,
// before a start: empty ones for a new VM, keys for secure boot, none without it.
//
//   0          the variables
//   528 KiB    a note of one sector: what they were last made for
//   768 KiB    the new variables, while they are written
//
// Since the note is on the disk, it is right in each snapshot and copy. What it says is done once:
// what a guest or its owner makes of the keys later stays. New variables are durable beside the old
// ones first, so that a power cut leaves one of the two. Nothing from 1 MiB on is touched.
#pragma once

#include <cstdint>
#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"

namespace blixard::vm {

struct firmware_wish {
  bool secure = false;
  std::uint64_t keys_index = 0;  // as in pb::Vm; 0: never asked for
  std::uint64_t variables_index = 0;
};

/// Writes nothing where there is nothing to do. Precondition: nothing else has the disk.
/// `keys`: ovmf_files::keys. Errors: errc::invalid_state (its variables are damaged, or have no
/// room for more: nothing was changed); errc::unsupported (so are `keys`); as system_error.
[[nodiscard]] tl::expected<void, error> fit_firmware_disk(const std::string& path,
                                                          const firmware_wish& wish,
                                                          const std::string& keys);

}  // namespace blixard::vm

// Extracts a TPM's persistent state as swtpm stores it: in the file tpm2-00.permall for libvirt, or
// after a table at the start of a volume for Proxmox. Pure.
#pragma once

#include <string>

#include "runtime/formats/bytes.hpp"

namespace blixard::imports {

/// Returns the state in the format of tpm2-00.permall, or an empty string if there is none or it is
/// encrypted.
[[nodiscard]] std::string swtpm_state_in(const formats::readable& file);

}  // namespace blixard::imports

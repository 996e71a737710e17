// What a TPM remembers, as swtpm keeps it for libvirt (the file tpm2-00.permall) and for Proxmox
// (the same bytes, behind a table at the beginning of a volume). Pure.
#pragma once

#include <string>

#include "runtime/imports/bytes.hpp"

namespace blixard::imports {

/// As tpm2-00.permall has it. Empty: the file has none, or an encrypted one.
[[nodiscard]] std::string swtpm_state_in(const readable& file);

}  // namespace blixard::imports

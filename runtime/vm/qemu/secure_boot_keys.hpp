// Microsoft's 2023 certificates for secure boot. The 2011 certificates expire in 2026, and Debian
// 12's OVMF has no others. Without the new ones, a guest stops booting once an update installs a
// newer boot loader.
#pragma once

#include <string>
#include <vector>

#include "runtime/vm/qemu/uefi_variables.hpp"

namespace blixard::vm {

struct trusted_key {
  key_list list;
  std::string certificate;  // DER
};

[[nodiscard]] std::vector<trusted_key> keys_of_2023();

}  // namespace blixard::vm

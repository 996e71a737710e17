// Microsoft's certificates of 2023 for secure boot. Those of 2011 ended in 2026, and Debian 12's
// OVMF has no others: without these a guest stops booting once an update brings a newer loader.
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

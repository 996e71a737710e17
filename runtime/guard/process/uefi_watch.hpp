// Whether UEFI has found something to boot. QEMU knows nothing of that: OVMF says it on the serial
// console, goes on to the network and to its shell, and waits there for ever. Pure.
//
//   BdsDxe: failed to load Boot0001 "UEFI Misc Device" from PciRoot(0x0)/...: Access Denied
//   BdsDxe: starting Boot0002 "debian" from HD(1,GPT,...)
//   BdsDxe: No bootable option or device was found.
#pragma once

#include <string>
#include <string_view>

#include "runtime/guard/shared/record.hpp"

namespace blixard::vm {

class uefi_watch {
 public:
  /// Of the console, in pieces of any size. Returns how it is by now.
  boot_problem hear(std::string_view printed);

 private:
  void take_line(std::string_view line);

  std::string line_;  // the beginning of one that has no end yet
  boot_problem problem_ = boot_problem::none;
};

}  // namespace blixard::vm

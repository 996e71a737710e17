// Detects UEFI boot failures by watching the serial console. QEMU does not report them: OVMF prints
// lines like those below, tries the network, and then waits in its shell forever. Pure.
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
  /// Processes console output, in chunks of any size. Returns the current boot problem.
  boot_problem handle(std::string_view printed);

 private:
  void handle_line(std::string_view line);

  std::string line_;  // the current, incomplete line
  boot_problem problem_ = boot_problem::none;
};

}  // namespace blixard::vm

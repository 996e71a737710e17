// Recognises failed system calls in the output of other programs. QEMU, restic and the agents of
// guests report only the C library's description of an errno value.
#pragma once

#include <algorithm>
#include <initializer_list>
#include <string_view>

#include "runtime/base/os/system.hpp"

namespace blixard {

/// Returns true if the output quotes the description of one of these errno values.
[[nodiscard]] inline bool mentions_errno(std::string_view output,
                                         std::initializer_list<int> codes) {
  // Go begins these descriptions with a lower-case letter.
  return std::ranges::any_of(
      codes, [output](int code) { return output.contains(system_text(code).substr(1)); });
}

}  // namespace blixard

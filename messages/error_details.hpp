// The causes of errors, for the code that has to tell apart errors with the same code.
#pragma once

#include <cstdint>

#include "messages/errc.hpp"

namespace blixard {

// The numbers are part of the wire protocol: only append new ones.
enum class error_cause : std::uint8_t {
  unspecified = 0,
};

}  // namespace blixard

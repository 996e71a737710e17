// Encodes integers in network byte order.
#pragma once

#include <cstdint>
#include <string>

namespace blixard::network {

[[nodiscard]] inline std::string big_endian(std::uint32_t n, unsigned bytes = 4) {
  std::string out;
  for (unsigned shift = bytes * 8; shift != 0; shift -= 8)
    out.push_back(static_cast<char>(n >> (shift - 8)));
  return out;
}

}  // namespace blixard::network

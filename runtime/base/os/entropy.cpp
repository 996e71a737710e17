#include "runtime/base/os/entropy.hpp"

#include <sys/random.h>

namespace blixard {

std::uint64_t random_bits() {
  std::uint64_t value = 0;
  while (value == 0)
    if (getrandom(&value, sizeof value, 0) != sizeof value) value = 0;
  return value;
}

}  // namespace blixard

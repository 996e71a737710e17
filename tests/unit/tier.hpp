// Lets a test check which tier it runs in. Searches over many seeds or bits run the same code
// repeatedly, so the quick tier runs only a sample. `scripts/test --full` runs them completely on
// the release build, and so does starting a test by hand.
#pragma once

#include <cstdlib>
#include <string_view>

namespace blixard {

[[nodiscard]] inline bool is_quick_tier() {
  const char* tier = std::getenv("TEST_TIER");
  return tier != nullptr && std::string_view{tier} == "quick";
}

}  // namespace blixard

// Tells a test which tier it runs in. Searches through seeds or bits run the same code again and
// again: the quick tier samples them, and `scripts/test --full` runs them whole, also under the
// sanitizers. A test that is started by hand runs whole.
#pragma once

#include <cstdlib>
#include <string_view>

namespace blixard {

[[nodiscard]] inline bool is_quick_tier() {
  const char* tier = std::getenv("TEST_TIER");
  return tier != nullptr && std::string_view{tier} == "quick";
}

}  // namespace blixard

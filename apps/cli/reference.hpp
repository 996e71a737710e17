// The generated pages of the manual, in Markdown. `blixard texts NAME` prints one, and
// tests/integration/readme/reference_test.py checks that apps/manual/reference is up to date.
#pragma once

#include <string>

namespace blixard::apps {

[[nodiscard]] std::string commands_reference();
[[nodiscard]] std::string settings_reference();
[[nodiscard]] std::string metrics_reference();
[[nodiscard]] std::string vm_settings_reference();
[[nodiscard]] std::string vm_states_reference();
[[nodiscard]] std::string problem_kinds_reference();

}  // namespace blixard::apps

// The page apps/manual/reference/settings.md, made of the table of settings, so that it cannot say
// anything else. `blixard texts settings` prints it; a test compares it with the file in the tree.
#pragma once

#include <string>

namespace blixard {

[[nodiscard]] std::string settings_page();

}  // namespace blixard

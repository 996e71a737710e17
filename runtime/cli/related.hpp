// Further lookups that make a result more useful to a person, such as the names that resemble one
// that was not found. They cost extra requests, so a driver makes them only for text output, and
// ignores their failures.
#pragma once

#include <string>
#include <vector>

#include "runtime/cli/core/format.hpp"

namespace blixard::cli {

struct related_lookup {
  std::vector<std::string> words;  // a command that only reads
  /// Adds to `r` what is useful in `found`. Returns true if the remaining lookups are unnecessary.
  bool (*use)(const command_result& found, const invocation& list, const invocation& inv,
              command_result& r);
};

[[nodiscard]] std::vector<related_lookup> related_lookups(const invocation& inv,
                                                          const command_result& r);

}  // namespace blixard::cli

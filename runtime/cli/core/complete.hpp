// Command-line completion: finds the candidates for the word under the cursor. Pure: the caller
// fetches names that only a node or the file system knows.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "runtime/cli/core/commands.hpp"

namespace blixard::cli {

struct completion {
  std::string word;                     // the typed prefix, without quotes and escapes
  std::vector<std::string> candidates;  // sorted matches that are known without a node
  /// Where to get more candidates: from a node (vm, node, key, listed) or from local files (file).
  completes live = completes::nothing;
  std::string_view group = {};  // for `listed`: the resource to list
};

/// Completes the end of `line`, which is the text before the cursor.
[[nodiscard]] completion complete_line(std::string_view line);

/// Returns the longest common prefix, or an empty string if there are no candidates.
[[nodiscard]] std::string common_prefix(const std::vector<std::string>& candidates);

}  // namespace blixard::cli

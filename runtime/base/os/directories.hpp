// Helpers that list and remove directories.
#pragma once

#include <atomic>
#include <filesystem>
#include <string>
#include <system_error>
#include <vector>

#include "runtime/base/os/background.hpp"

namespace blixard {

/// Returns the names in a directory, or an empty list if it cannot be read.
[[nodiscard]] inline std::vector<std::string> names_in(const std::string& directory) {
  std::vector<std::string> names;
  std::error_code failed;
  for (std::filesystem::directory_iterator at{directory, failed}, end; !failed && at != end;
       at.increment(failed))
    names.push_back(at->path().filename().string());
  return names;
}

/// Removes `path` recursively, one file at a time, and pauses regularly to limit the load. Returns
/// early if `stop` is set.
inline void remove_tree(const std::filesystem::path& path, const std::atomic<bool>& stop,
                        background& quiet) {
  std::error_code failed;
  if (std::filesystem::is_directory(std::filesystem::symlink_status(path, failed)))
    for (const auto& name : names_in(path.string())) {
      if (stop) return;
      remove_tree(path / name, stop, quiet);
    }
  std::filesystem::remove(path, failed);
  quiet.sleep_if_slice_used();
}

}  // namespace blixard

// Folders with what is in them.
#pragma once

#include <atomic>
#include <filesystem>
#include <string>
#include <system_error>
#include <vector>

#include "runtime/base/os/background.hpp"

namespace blixard::vm {

/// None where it cannot be read.
[[nodiscard]] inline std::vector<std::string> names_in(const std::string& directory) {
  std::vector<std::string> names;
  std::error_code failed;
  for (std::filesystem::directory_iterator at{directory, failed}, end; !failed && at != end;
       at.increment(failed))
    names.push_back(at->path().filename().string());
  return names;
}

/// Removes it and everything below, file by file; gives way, and leaves the rest when told to stop.
inline void remove_tree(const std::filesystem::path& path, const std::atomic<bool>& stop,
                        background& quiet) {
  std::error_code failed;
  if (std::filesystem::is_directory(std::filesystem::symlink_status(path, failed)))
    for (const auto& name : names_in(path.string())) {
      if (stop) return;
      remove_tree(path / name, stop, quiet);
    }
  std::filesystem::remove(path, failed);
  quiet.rest_when_due();
}

}  // namespace blixard::vm

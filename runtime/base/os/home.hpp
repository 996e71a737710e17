// Finds the user's home directory and expands "~" in paths.
//
// A systemd service has no $HOME, and no shell expands "~" in a configuration file or after
// `--data-dir=`, so the program has to do both itself.
#pragma once

#include <string>

namespace blixard {

/// Returns $HOME, otherwise the user's directory in the password database, otherwise "/".
[[nodiscard]] std::string home_directory();
/// Replaces a leading "~" or "~/" with `home`. Leaves "~name" unchanged, since it may be a file
/// name.
[[nodiscard]] std::string expand_home(std::string path, const std::string& home);
/// Returns the path in the environment variable `name`, trimmed (env_value.hpp) and with "~"
/// expanded. Returns an empty string if the variable is not set.
[[nodiscard]] std::string path_variable(const char* name);

}  // namespace blixard

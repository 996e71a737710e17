// Home directories: of who has none in its environment, too, and what "~" in a path means.
//
// A service of systemd has no HOME, nor has a login shell to write out "~": what people type into a
// file of settings or behind `--data-dir=` comes here as it is.
#pragma once

#include <string>

namespace blixard {

/// $HOME, else what the password file says of this user; "/" where neither does.
[[nodiscard]] std::string home_directory();
/// `path` with a leading "~" or "~/" replaced by `home`. "~name" stays: it may be a file.
[[nodiscard]] std::string expand_home(std::string path, const std::string& home);
/// The path that an environment variable names, as it was meant (env_value.hpp); empty: none.
[[nodiscard]] std::string path_variable(const char* name);

}  // namespace blixard

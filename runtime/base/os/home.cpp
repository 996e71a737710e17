#include "runtime/base/os/home.hpp"

#include <pwd.h>
#include <unistd.h>

#include <array>
#include <cstdlib>

#include "runtime/base/text/env_value.hpp"

namespace blixard {

std::string home_directory() {
  const char* home = std::getenv("HOME");  // NOLINT(concurrency-mt-unsafe): no setenv calls
  if (home != nullptr && *home != '\0') return home;
  passwd entry{};
  passwd* found = nullptr;
  std::array<char, 16384> text{};
  if (::getpwuid_r(::geteuid(), &entry, text.data(), text.size(), &found) == 0 &&
      found != nullptr && found->pw_dir != nullptr && *found->pw_dir != '\0')
    return found->pw_dir;
  return "/";
}

std::string expand_home(std::string path, const std::string& home) {
  if (path != "~" && !path.starts_with("~/")) return path;
  return home + path.substr(home.ends_with('/') && path.size() > 1 ? 2 : 1);
}

std::string path_variable(const char* name) {
  const char* value = std::getenv(name);  // NOLINT(concurrency-mt-unsafe): no setenv calls
  return value == nullptr ? ""
                          : expand_home(std::string(trim_and_unquote(value)), home_directory());
}

}  // namespace blixard

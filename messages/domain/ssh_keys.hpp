// The parts of a line of authorized_keys.
#pragma once

#include <string_view>

namespace blixard {

/// Returns what follows the encoded key, which always begins with AAAA. Empty if nothing does.
[[nodiscard]] inline std::string_view comment_of_ssh_key(std::string_view line) noexcept {
  const auto key = line.find(" AAAA");
  const auto end = key == std::string_view::npos ? key : line.find(' ', key + 1);
  return end == std::string_view::npos ? std::string_view{} : line.substr(end + 1);
}

}  // namespace blixard

// Builds a name from two other names, such as a clone's disk "data-web2" from "data" and "web2".
// Each part may have the maximum length of a name, so the result may have to be shortened. A hash
// of the full text keeps shortened names distinct.
//
// The replicated state machine uses this function, so changing it requires a new feature level.
#pragma once

#include <string>
#include <string_view>

#include "runtime/base/text/hash_text.hpp"
#include "runtime/base/text/names.hpp"

namespace blixard {

/// Returns "BASE-SUFFIX", shortened to a valid name if it is too long. A short suffix, such as a
/// date or a number, is always kept.
[[nodiscard]] inline std::string derived_name(std::string_view base, std::string_view suffix) {
  constexpr std::size_t name_max = 63;
  constexpr std::size_t kept_suffix_max = 24;
  constexpr std::size_t hash_digits = 8;
  std::string name = std::string{base} + "-" + std::string{suffix};
  if (name.size() <= name_max) return name;
  auto tail = "-" + hex_digits(hash_text(name)).substr(hash_digits);
  if (suffix.size() <= kept_suffix_max) tail += "-" + std::string{suffix};
  return name.substr(0, name_max - tail.size()) + tail;
}

}  // namespace blixard

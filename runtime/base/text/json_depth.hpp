// Checks the size and nesting depth of a JSON text before it is parsed. The JSON library's
// serializer and our own code walk JSON values recursively, so a client could otherwise overflow
// the stack with a long run of brackets.
#pragma once

#include <cstddef>
#include <string_view>

namespace blixard {

/// Far deeper than any legitimate document.
inline constexpr int json_depth_max = 64;

/// Returns true if arrays and objects are nested deeper than json_depth_max. The result is
/// meaningless if the text is not JSON. Takes linear time.
[[nodiscard]] bool nests_too_deeply(std::string_view json) noexcept;
/// Returns the number of items in all arrays and objects; an empty one counts as having one item.
/// Takes linear time.
[[nodiscard]] std::size_t count_json_values(std::string_view json) noexcept;

}  // namespace blixard

#include "runtime/base/text/json_depth.hpp"

#include <cstddef>

namespace blixard {

namespace {

/// Calls `f(c)` for each character outside strings, until `f` returns false.
template <class F>
void for_each_outside_strings(std::string_view json, F&& f) {
  bool in_string = false;
  for (std::size_t i = 0; i < json.size(); ++i) {
    const char c = json[i];
    if (c == '"')
      in_string = !in_string;
    else if (c == '\\' && in_string)
      ++i;
    else if (!in_string && !f(c))
      return;
  }
}

}  // namespace

bool nests_too_deeply(std::string_view json) noexcept {
  int depth = 0;
  for_each_outside_strings(json, [&](char c) {
    depth += (c == '[' || c == '{') ? 1 : (c == ']' || c == '}') ? -1 : 0;
    return depth <= json_depth_max;
  });
  return depth > json_depth_max;
}

std::size_t count_json_values(std::string_view json) noexcept {
  std::size_t count = 0;
  for_each_outside_strings(json, [&](char c) {
    count += c == '[' || c == '{' || c == ',' ? 1 : 0;
    return true;
  });
  return count;
}

}  // namespace blixard

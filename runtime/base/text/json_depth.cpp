#include "runtime/base/text/json_depth.hpp"

#include <cstddef>

namespace blixard {

bool nests_too_deeply(std::string_view json) noexcept {
  int depth = 0;
  bool in_string = false;
  for (std::size_t i = 0; i < json.size() && depth <= json_depth_max; ++i) {
    const char c = json[i];
    if (c == '"')
      in_string = !in_string;
    else if (c == '\\' && in_string)
      ++i;
    else if (!in_string)
      depth += (c == '[' || c == '{') ? 1 : (c == ']' || c == '}') ? -1 : 0;
  }
  return depth > json_depth_max;
}

}  // namespace blixard

// Reads and writes YAML, and with it JSON, through libyaml. Pure.
//
// A scalar stays the text that was written, so `no`, `1.10` and `08:00` are never turned into a
// boolean or a number behind the user's back. The setting that a value belongs to parses it.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

inline constexpr std::size_t yaml_depth_max = 32;
/// Limits a text and, with its aliases expanded, its content. Each node counts as a few bytes.
inline constexpr std::size_t yaml_bytes_max = std::size_t{16} << 20U;

struct yaml_node;
using yaml_ptr = std::shared_ptr<const yaml_node>;  // an alias shares its anchor's node

struct yaml_node {
  enum class shape : std::uint8_t { null, text, list, map };
  struct member {
    yaml_ptr key;  // a text; no two members have the same
    yaml_ptr value;
  };

  shape is = shape::null;
  std::size_t line = 0;  // starts at 1
  std::string text = {};
  std::vector<yaml_ptr> items = {};
  std::vector<member> members = {};  // including those that `<<` has merged
  std::size_t bytes = 0;             // see yaml_bytes_max
};

/// Returns the documents in UTF-8 text with Unix line endings. An error message begins with the
/// line number and a colon.
[[nodiscard]] tl::expected<std::vector<yaml_ptr>, error> parse_yaml(std::string_view text);

/// Quotes every string that another YAML parser could take for something else.
[[nodiscard]] std::string yaml_text(const json& document);

}  // namespace blixard::cli

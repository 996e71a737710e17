// Finds the YAML that a guest's PyYAML would refuse to load. Pure.
//
// libyaml has nearly the same syntax. What PyYAML refuses besides is checked here: several
// documents, unknown aliases and tags, keys that are not scalars, impossible dates, and most tabs.
// The values of explicit tags, such as `!!int`, are not checked.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "runtime/cli/core/build_helpers.hpp"

namespace blixard::cli {

/// cloud-init uses the safe loader, which is written in Python. cloudbase-init uses the full one,
/// which is built on libyaml.
enum class yaml_loader : std::uint8_t { safe, full };

struct guest_yaml {
  enum class shape : std::uint8_t { empty, scalar, list, mapping };
  struct part {
    std::string type = {};
    std::string content = {};
  };

  shape root = shape::empty;
  std::vector<part> parts;  // the items of a list at the root, read as a #cloud-config-archive
};

/// An error's message has the line and the cause, and never quotes the text.
[[nodiscard]] tl::expected<guest_yaml, error> load_guest_yaml(std::string_view text,
                                                              yaml_loader loader);

}  // namespace blixard::cli

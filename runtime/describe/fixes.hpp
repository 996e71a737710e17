// What would help where a VM fits nowhere, and what its sentence shares with the reason (INTERNAL).
#pragma once

#include "runtime/describe/reasons.hpp"

namespace blixard::describe {

/// Who speaks: by the rules of that level, with these names of nodes.
struct voice {
  std::uint32_t level;
  const namer& names;  // outlives it

  [[nodiscard]] std::string called(std::uint64_t node) const {
    return names ? names(node) : std::to_string(node);
  }
  [[nodiscard]] std::string node(std::uint64_t id) const { return "node " + called(id); }
  [[nodiscard]] std::string say(const reason& why) const {
    return describe::say(why, level, names);
  }
};

// An entry may hold any message: what it lacks is 0, or empty.
[[nodiscard]] std::uint64_t number_of(const reason& why, int i) noexcept;
[[nodiscard]] const std::string& name_of(const reason& why, int i) noexcept;

/// "label zone=a", "no label zone", of LACKS_LABEL.
[[nodiscard]] std::string wanted_label(const reason& why);
/// "2 vcpus", "512 MiB memory", "1.5 GiB disk", of LACKS_VCPUS, LACKS_MEMORY or LACKS_DISK.
[[nodiscard]] std::string amount(const reason& why, std::uint64_t n);
/// Without what it is of: "2 vcpus", "512 MiB".
[[nodiscard]] std::string plain_amount(const reason& why, std::uint64_t n);

}  // namespace blixard::describe

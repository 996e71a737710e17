// Helpers shared by the sentences for reasons and for suggested fixes. fixes.cpp also has the fixes
// for a VM that fits on no node. Internal to runtime/describe.
#pragma once

#include "runtime/describe/reasons.hpp"

namespace blixard::describe {

/// The inputs for wording a sentence: the feature level and the names of the nodes.
struct text_context {
  std::uint32_t level;
  const namer& names;  // must outlive this object

  [[nodiscard]] std::string name_or_id(std::uint64_t node) const {
    return names ? names(node) : std::to_string(node);
  }
  [[nodiscard]] std::string node(std::uint64_t id) const { return "node " + name_or_id(id); }
  [[nodiscard]] std::string sentence_for(const reason& why) const {
    return describe::sentence_for(why, level, names);
  }
};

// These return 0 or an empty string if the reason has no such element, since a log entry may
// contain any message.
[[nodiscard]] std::uint64_t number_of(const reason& why, int i) noexcept;
[[nodiscard]] const std::string& name_of(const reason& why, int i) noexcept;

/// Formats the constraint of a LACKS_LABEL reason: "label zone=a", "no label zone".
[[nodiscard]] std::string wanted_label(const reason& why);
/// Formats an amount for LACKS_VCPUS, LACKS_MEMORY or LACKS_DISK: "2 vcpus", "512M memory".
[[nodiscard]] std::string amount(const text_context& v, const reason& why, std::uint64_t n);
/// Like amount(), without "memory" or "disk": "2 vcpus", "512M".
[[nodiscard]] std::string plain_amount(const text_context& v, const reason& why, std::uint64_t n);

}  // namespace blixard::describe

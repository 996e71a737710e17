// The objects that users define, which have a revision and can belong to a stack (pb::ObjectMeta).
#pragma once

#include <array>
#include <cstdint>
#include <string_view>

#include "messages/schema/cluster.pb.h"

namespace blixard {

/// Returns the word that commands and events use for the kind, such as "vm".
[[nodiscard]] inline std::string_view noun_of(pb::ObjectRef::Kind kind) noexcept {
  constexpr std::array<std::string_view, pb::ObjectRef::Kind_ARRAYSIZE> nouns{
      "vm", "disk", "image", "network", "rule", "service", "policy", "quota", "access"};
  return pb::ObjectRef::Kind_IsValid(kind) ? nouns[kind] : "object";
}

template <class Object>
[[nodiscard]] pb::ObjectMeta meta_of(const Object& object) {
  return object.meta();
}

/// An image never changes.
[[nodiscard]] inline pb::ObjectMeta meta_of(const pb::Image& image) {
  auto out = image.meta();
  out.set_revision(image.created_index());
  return out;
}

}  // namespace blixard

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

/// Returns the revision of the cluster's settings, with their defaults filled in. It is a hash of
/// their values, and has only 48 bits so that JavaScript can hold it.
[[nodiscard]] inline std::uint64_t revision_of(const pb::ClusterSettings& s) noexcept {
  std::uint64_t hash = s.node_bandwidth() * 0x9e3779b97f4a7c15U;  // keeps earlier revisions
  for (const auto value : std::initializer_list<std::uint64_t>{
           s.voters(), s.failover_after_seconds(), s.keep_deleted_seconds(),
           s.verify_every_seconds(), s.moves_at_once(), s.shutdown_drain_seconds(),
           s.resync_bandwidth(), s.migration_bandwidth(), s.notify_after_seconds()}) {
    hash = (hash + value + 1) * 0x9e3779b97f4a7c15U;
    hash ^= hash >> 32U;
  }
  return hash >> 16U;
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

// Which nodes store the files of images and snapshots. The nodes fetch the files by themselves
// (runtime/images), and a drain waits for them.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>

#include "messages/schema/cluster.pb.h"

namespace blixard {

inline constexpr std::size_t holders_wanted = 2;

/// Returns true if the node serves and fetches files.
[[nodiscard]] inline bool can_hold_files(const pb::Node& n) noexcept {
  return n.state() != pb::NODE_DOWN && n.state() != pb::NODE_LEFT && n.state() != pb::NODE_JOINING;
}

/// Returns true if every node that has the file has found it damaged.
[[nodiscard]] inline bool has_no_intact_copy(const pb::ImageFile& file) {
  return !file.nodes().empty() && std::ranges::all_of(file.nodes(), [&file](std::uint64_t node) {
    return std::ranges::count(file.damaged_on(), node) != 0;
  });
}
[[nodiscard]] inline bool is_damaged(const pb::Image& image) {
  return std::ranges::any_of(image.files(), has_no_intact_copy);
}

/// Returns true if some file is on no member of the cluster, not even on one that is down.
[[nodiscard]] inline bool is_lost(const pb::Image& image) {
  return std::ranges::any_of(image.files(), [](const auto& file) {
    return file.nodes().empty() && file.damaged_on().empty();
  });
}

}  // namespace blixard

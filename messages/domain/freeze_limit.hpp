// How long a guest may take to freeze its file systems for a snapshot or a backup
// (`--freeze-timeout`). A busy guest must write out its page cache first, and its applications wait
// meanwhile.
#pragma once

#include <algorithm>
#include <cstdint>

namespace blixard::freeze_limit {

inline constexpr std::uint32_t default_seconds = 60;
inline constexpr std::uint32_t max_seconds = 3600;

/// `setting` is 0 for the default.
[[nodiscard]] constexpr std::uint32_t seconds_of(std::uint32_t setting) noexcept {
  return setting == 0 ? default_seconds : std::min(setting, max_seconds);
}

}  // namespace blixard::freeze_limit

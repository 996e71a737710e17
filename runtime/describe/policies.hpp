// Sentences about policies: scheduled backups, snapshots, starts and stops.
#pragma once

#include <cstdint>
#include <string>

#include "runtime/describe/reasons.hpp"

namespace blixard::describe {

/// Returns an empty string for a code of another topic. `cause` is the sentence for
/// `why.because()`.
[[nodiscard]] std::string policy_sentence(const reason& why, const std::string& cause);

/// Formats 20261226 as "2026-12-26".
[[nodiscard]] std::string date_text(std::uint64_t date);

}  // namespace blixard::describe

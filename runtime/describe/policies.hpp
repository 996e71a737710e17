// Sentences about what policies do.
#pragma once

#include <cstdint>
#include <string>

#include "runtime/describe/reasons.hpp"

namespace blixard::describe {

/// Empty: it is about something else. `cause`: the sentence of its `because`.
[[nodiscard]] std::string of_policy(const reason& why, const std::string& cause);

/// "2026-12-26" of 20261226.
[[nodiscard]] std::string date_text(std::uint64_t date);

}  // namespace blixard::describe

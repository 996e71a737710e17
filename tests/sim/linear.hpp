// Checks whether the history of one key is linearizable (Herlihy & Wing 1990).
//
// Uses the search of Wing & Gong 1993 with Lowe's cache of visited configurations (2017): pick an
// operation that started before any other pending operation returned, apply it to a register, and
// backtrack at a dead end. An operation with an unknown outcome may take effect at any time after
// its start, or never.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

namespace blixard::sim {

enum class op_kind : std::uint8_t { put, get, cas, erase };
enum class op_result : std::uint8_t { ok, conflict, not_found, unknown };

/// One client operation. Values are numbers, and 0 means that the key does not exist.
struct operation {
  op_kind kind = op_kind::put;
  std::uint64_t value = 0;     // put, cas: the value written; get: the value read
  std::uint64_t expected = 0;  // cas only
  op_result result = op_result::unknown;
  std::uint64_t invoked = 0;
  std::uint64_t returned = UINT64_MAX;  // stays UINT64_MAX if the result is unknown
};

/// Formats an operation for a failure message, for example "cas 3 by 5: conflict".
[[nodiscard]] std::string to_string(const operation& o);

enum class verdict : std::uint8_t { linearizable, broken, too_hard };

/// Returns too_hard if the search needs more than `max_steps` steps.
[[nodiscard]] verdict check_register(std::vector<operation> history, std::uint64_t max_steps);

}  // namespace blixard::sim

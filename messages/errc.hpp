// The error codes that clients can see, and the `error` type. The codes are documented and are
// never renamed.
//
// `outcome` classifies what a code means for the command: `fail` means that it did not take effect
// and never will; `info` means that the outcome is unknown.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace blixard {

// The numbers are part of the wire protocol: only append new ones.
enum class errc : std::uint8_t {
  ok = 0,
  invalid_argument = 1,
  not_found = 2,
  already_exists = 3,
  conflict = 4,
  quota_exceeded = 5,
  unplaceable = 6,
  no_leader = 7,
  not_leader = 8,
  overloaded = 9,  // carries retry_after_ms
  timeout = 10,    // outcome unknown
  cancelled = 11,
  unauthenticated = 12,
  permission_denied = 13,
  too_large = 14,
  unsupported = 15,
  internal = 16,  // outcome unknown
  invalid_state = 17,
  connection_lost = 18,  // outcome unknown
  leadership_lost = 19,  // outcome unknown
  disk_full = 20,
  unavailable = 21,  // the node is starting, recovering or stopping; nothing was done
};

inline constexpr int errc_count = 22;

enum class outcome : std::uint8_t { ok, fail, info };

[[nodiscard]] std::string_view to_string(errc code) noexcept;
/// Returns the code with that name, or `internal` for an unknown name.
[[nodiscard]] errc errc_from_string(std::string_view name) noexcept;
[[nodiscard]] outcome outcome_of(errc code) noexcept;

/// Distinguishes errors that share a code. messages/domain/error_details.hpp has the values.
enum class error_cause : std::uint8_t;

/// What a program may base a decision on, in place of an error's text. Each part is optional.
struct error_details {
  error_cause cause{};
  std::string flag{};                // the flag whose value is at fault, such as "--memory"
  std::vector<std::string> names{};  // of the objects that are missing or in the way
};

/// An error for the user: `message` describes what went wrong, and the optional `hint` what to do
/// about it.
struct error {
  errc code = errc::internal;
  std::string message;
  std::string hint;
  std::uint32_t retry_after_ms = 0;  // only with errc::overloaded
  int system_code = 0;               // the errno of a failed system call; never sent to a client
  error_details details{};
};

[[nodiscard]] inline error make_error(errc code, std::string message, std::string hint = {},
                                      error_details details = {}) {
  return error{code, std::move(message), std::move(hint), 0, 0, std::move(details)};
}

}  // namespace blixard

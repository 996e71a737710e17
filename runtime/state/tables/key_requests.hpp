// Plain puts and gets, which a node serves in batches and without Protobuf objects
// (messages/key_batches.hpp).
#pragma once

#include <cstdint>
#include <deque>
#include <span>
#include <string>
#include <vector>

#include "messages/entry.hpp"
#include "messages/key_batches.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::state {

/// Replaces `out` with the entry's plain puts. Returns false if it is another kind of entry.
[[nodiscard]] bool read_plain_puts(const machine::tables& t, const entry& e,
                                   std::vector<batches::operation>& out);

/// Returns the version of the first key that the entry at `index` writes: that index, unless
/// batches have used it up. Each further put of the entry has the next version, whether or not an
/// earlier one was refused. `promised` is the last version of the entries that precede this one
/// and are not applied yet, or 0.
[[nodiscard]] std::uint64_t first_version(const machine::tables& t, log_index index,
                                          std::uint64_t promised = 0) noexcept;

/// Returns true if all puts will succeed, even after others have added `added_bytes` to the state.
/// It then adds the most that they can take to `added_bytes`.
[[nodiscard]] bool cannot_fail(const machine::tables& t, std::span<const batches::operation> puts,
                               std::uint64_t& added_bytes) noexcept;

/// The outcomes of a request's gets. They are valid until the state changes. Reusable.
struct found_keys {
  std::vector<batches::key_outcome> outcomes;
  std::deque<std::string> refusals;  // what the outcomes point to
  std::size_t bytes = 0;             // an upper bound on the size of the keys and values
};
/// The most that one answer holds. A get whose value does not fit is left out, unless it is first.
inline constexpr std::size_t gets_answer_max_bytes = 1 * limits::MiB;
void get_keys(const machine::tables& t, std::span<const batches::operation> gets, found_keys& out);

}  // namespace blixard::state

// Suggests the correct spelling of a mistyped command, flag or name ("did you mean ...?").
#pragma once

#include <cstddef>
#include <span>
#include <string>
#include <string_view>

namespace blixard {

/// Returns the optimal string alignment distance: each insertion, deletion, substitution or swap of
/// adjacent characters costs 1. Takes O(|a| |b|) time.
[[nodiscard]] std::size_t edit_distance(std::string_view a, std::string_view b);

/// Returns the candidate closest to `word`, if their distance is at most a third of the longer
/// length (or 1, for short words). The first candidate wins a tie. If none is close enough, returns
/// the only candidate that starts with `word`, provided that `word` has at least three letters.
/// Never suggests one-letter flags such as "-o". Returns an empty string if there is no suggestion.
[[nodiscard]] std::string nearest(std::string_view word, std::span<const std::string> candidates);

/// Returns "did you mean X?", or an empty string if there is no suggestion.
[[nodiscard]] std::string did_you_mean(std::string_view word,
                                       std::span<const std::string> candidates);

}  // namespace blixard

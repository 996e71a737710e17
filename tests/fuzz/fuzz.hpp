// The interface of a fuzz target: one function that takes an input, and examples to start from.
//
//   examples() ──► mutated by libFuzzer, guided by the decoder's branches ──► one(input)
//
// A target fails on a failed CHECK, a sanitizer report or a timeout. Where it is cheap, a target
// checks more than the absence of crashes: accepted input survives a round trip, splitting the
// input does not change its meaning, and corruption is detected. A target must keep no state
// between calls, so that a failing input also fails when run alone.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "messages/buffer.hpp"
#include "messages/check.hpp"

namespace blixard::fuzz {

/// The bytes of one run, consumed from the front. Past the end, byte() and word() return zeros.
class input {
 public:
  explicit input(std::string_view bytes) noexcept : rest_(bytes) {}

  [[nodiscard]] bool empty() const noexcept { return rest_.empty(); }
  [[nodiscard]] std::uint8_t byte() noexcept {
    if (rest_.empty()) return 0;
    const auto b = static_cast<std::uint8_t>(rest_.front());
    rest_.remove_prefix(1);
    return b;
  }
  /// Consumes a 16-bit little-endian number.
  [[nodiscard]] std::uint32_t word() noexcept {
    const std::uint32_t low = byte();
    return low | std::uint32_t{byte()} << 8U;
  }
  /// Consumes at most `size` bytes.
  [[nodiscard]] std::string_view text(std::size_t size) noexcept {
    const auto taken = rest_.substr(0, size);
    rest_.remove_prefix(taken.size());
    return taken;
  }
  [[nodiscard]] std::string_view rest() const noexcept { return rest_; }

 private:
  std::string_view rest_;
};

/// Encodes a number for input::word().
[[nodiscard]] inline std::string word_bytes(std::size_t value) {
  return {static_cast<char>(value), static_cast<char>(value >> 8U)};
}
/// Encodes bytes for `in.text(in.word())`.
[[nodiscard]] inline std::string counted(std::string_view bytes) {
  return word_bytes(bytes.size()).append(bytes);
}

/// Runs the target on one input. Each target defines this function.
void one(input in);
/// Returns valid inputs to start from. Each target defines this function; it is called once.
[[nodiscard]] std::vector<std::string> examples();

/// Copies `text` into a buffer of exactly its size, so that ASan detects a read past the end.
[[nodiscard]] inline slice whole(std::string_view text) { return slice::copy_of(text); }
[[nodiscard]] inline std::span<const std::byte> bytes_of(std::string_view text) noexcept {
  return std::as_bytes(std::span{text.data(), text.size()});
}

}  // namespace blixard::fuzz

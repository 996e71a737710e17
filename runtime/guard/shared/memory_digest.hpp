// A guest's memory in 2 KiB of text, to compare it with that on another node. Pure.
//
// It is made of what QEMU's `dump-guest-memory` writes: an ELF file whose headers and notes are
// left out. Each page's checksum goes into one of 128 sums, by the number of the page: so two
// digests also say how many pages differ at least.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

namespace blixard::vm {

class memory_digest {
 public:
  static constexpr std::size_t page_bytes = 4096;
  static constexpr std::size_t sums = 128;

  /// The next bytes of the dump, cut anywhere.
  void feed(std::string_view bytes);
  /// Empty: that was no dump, or one without memory.
  [[nodiscard]] std::string text() const;

 private:
  void add(std::string_view page);

  std::string begun_;        // a page that is not whole; the first one has the headers
  bool has_header_ = false;  // it was seen
  std::uint64_t skip_ = 0;   // bytes that are still to come before the memory
  std::uint64_t pages_ = 0;
  std::array<std::uint64_t, sums> sums_{};
};

/// Of two texts: 0 where they are equal, at most memory_digest::sums.
[[nodiscard]] std::size_t pages_that_differ(std::string_view a, std::string_view b) noexcept;

}  // namespace blixard::vm

// A 2 KiB text digest of a guest's memory, for comparing the two ends of a live migration. Pure.
//
// The input is the ELF file that QEMU's `dump-guest-memory` writes; its headers and notes are
// skipped. Each page's checksum is added to one of 128 sums, chosen by page number. Comparing two
// digests therefore also gives a lower bound for the number of pages that differ.
#pragma once

#include <algorithm>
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

  /// Processes the next bytes of the dump, in chunks of any size.
  void feed(std::string_view bytes);
  /// Returns the digest, or an empty string if the input was not a dump or contained no memory.
  [[nodiscard]] std::string text() const;

 private:
  void add(std::string_view page);

  std::string partial_page_;  // the incomplete current page; the first holds the headers
  bool has_header_ = false;   // the ELF header has been parsed
  std::uint64_t skip_ = 0;    // bytes to skip before the memory starts
  std::uint64_t pages_ = 0;
  std::array<std::uint64_t, sums> sums_{};
};

/// Returns a lower bound for the number of differing pages: 0 if the digests are equal, and at most
/// memory_digest::sums.
[[nodiscard]] std::size_t count_differing_pages(std::string_view a, std::string_view b) noexcept;

/// Returns how many pages may differ after a correct migration under KVM. KVM writes to guest
/// memory while the guest is paused: the wall clock and Hyper-V's time page when the target loads
/// the registers, and each vCPU's steal time. QEMU does not reveal the addresses of these pages.
[[nodiscard]] constexpr std::size_t pages_written_by_kvm(std::uint32_t vcpus) noexcept {
  return std::min(std::size_t{2} + vcpus, memory_digest::sums / 4);
}

}  // namespace blixard::vm

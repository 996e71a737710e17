// The permanent 16-byte ids of VMs and disks. Messages carry them as bytes; file names and QEMU
// arguments use the text form.
//
// The ids are chosen at random when a VM is created. VMs from the first release have none, so
// theirs are derived from values unique to the VM. Every node, and the replicated state, derives
// the same id.
#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>

#include "messages/ids.hpp"

namespace blixard {

inline constexpr std::size_t uuid_bytes = 16;

enum class uuid_kind : std::uint8_t { machine = 1, disk = 2 };

/// Derives the id of a VM that was created without one. Every mixing step is invertible, so each
/// (vm, created_index) in a cluster gets a different id.
[[nodiscard]] inline std::string derived_uuid(cluster_id cluster, vm_id vm,
                                              std::uint64_t created_index, uuid_kind what) {
  const auto mixed = [](std::uint64_t x) {  // the splitmix64 finaliser
    x = (x ^ (x >> 30U)) * 0xBF58476D1CE4E5B9ULL;
    x = (x ^ (x >> 27U)) * 0x94D049BB133111EBULL;
    return x ^ (x >> 31U);
  };
  const auto salt = mixed(cluster.value() + static_cast<std::uint64_t>(what));
  const auto first = mixed(vm.value() ^ salt);
  const std::array<std::uint64_t, 2> halves{first, mixed(created_index ^ mixed(first ^ salt))};
  std::string bytes;
  for (const auto half : halves)
    for (unsigned shift = 64; shift != 0; shift -= 8)
      bytes.push_back(static_cast<char>(half >> (shift - 8)));
  return bytes;
}

/// Formats an id as "01234567-89ab-cdef-0123-456789abcdef". Returns an empty string if `bytes` has
/// the wrong length.
[[nodiscard]] inline std::string uuid_text(std::string_view bytes) {
  if (bytes.size() != uuid_bytes) return {};
  constexpr std::string_view digits = "0123456789abcdef";
  std::string text;
  for (std::size_t i = 0; i < bytes.size(); ++i) {
    if (i == 4 || i == 6 || i == 8 || i == 10) text.push_back('-');
    const auto byte = static_cast<unsigned char>(bytes[i]);
    text.push_back(digits[byte >> 4U]);
    text.push_back(digits[byte & 0xFU]);
  }
  return text;
}

/// Parses the text form, in either case. Returns an empty string if the text is not a UUID.
[[nodiscard]] inline std::string uuid_of(std::string_view text) {
  std::string bytes;
  unsigned byte = 0;
  unsigned digits = 0;
  for (std::size_t i = 0; i < text.size(); ++i) {
    const char c = text[i];
    if (i == 8 || i == 13 || i == 18 || i == 23) {
      if (c != '-') return {};
      continue;
    }
    const bool decimal = c >= '0' && c <= '9';
    const char lower = static_cast<char>(c | 0x20);
    if (!decimal && (lower < 'a' || lower > 'f')) return {};
    byte = byte << 4U | static_cast<unsigned>(decimal ? c - '0' : lower - 'a' + 10);
    if (++digits % 2 == 0) bytes.push_back(static_cast<char>(std::exchange(byte, 0)));
  }
  return text.size() == 36 ? bytes : std::string{};
}

}  // namespace blixard

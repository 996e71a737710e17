// The rolling digest: a 128-bit checksum of a set of objects.
//
// Each object (a key, a VM, a node, a remembered answer) is hashed together with its kind and its
// identity. The digest is the sum of these hashes modulo 2^128. Addition is commutative, so a
// change costs one subtraction and one addition regardless of the size of the state, and two nodes
// with the same objects have the same digest. The digest detects divergence, not tampering: XXH3 is
// not a cryptographic hash.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace blixard::state {

/// A 128-bit number under addition modulo 2^128.
struct hash128 {
  std::uint64_t low = 0;
  std::uint64_t high = 0;

  hash128& operator+=(hash128 o) noexcept {
    low += o.low;
    high += o.high + (low < o.low ? 1U : 0U);
    return *this;
  }
  hash128& operator-=(hash128 o) noexcept {
    high -= o.high + (low < o.low ? 1U : 0U);
    low -= o.low;
    return *this;
  }
  friend bool operator==(hash128, hash128) noexcept = default;
};

/// The kind is part of an object's hash, so that objects of different kinds with equal bytes hash
/// differently.
enum class object_kind : std::uint8_t {
  kv = 1,
  vm = 2,
  node = 3,
  session = 4,
  result = 5,
  counters = 6,
  named = 7  // a row of a named_table
};

/// Hashes one object: its kind, a number (version or id) and its bytes.
[[nodiscard]] hash128 hash_of(object_kind kind, std::uint64_t number, std::string_view bytes);
/// Hashes an object that consists of two strings. The boundary between them affects the hash.
[[nodiscard]] hash128 hash_of(object_kind kind, std::uint64_t number, std::string_view a,
                              std::string_view b);

/// Returns the hash by which a key is found. It is also a part of hash_of_item().
[[nodiscard]] std::uint64_t hash_of_key(std::string_view key) noexcept;
/// Hashes a key with its version and value, at less than half the cost of hash_of().
[[nodiscard]] hash128 hash_of_item(std::uint64_t key_hash, std::uint64_t version,
                                   std::string_view value) noexcept;
/// Returns a one-byte hash of a key, to speed up searches. It is not part of any stored format.
[[nodiscard]] std::uint8_t tag_of(std::string_view key) noexcept;

/// 32 lower-case hex digits, most significant first.
[[nodiscard]] std::string to_hex(hash128 h);

}  // namespace blixard::state

// Reads and writes Protobuf's wire format directly, for the few messages that are too frequent or
// too long to go through Protobuf objects.
#pragma once

#include <algorithm>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <string_view>

namespace blixard::wire {

enum type : std::uint32_t { varint = 0, fixed64 = 1, bytes = 2 };

[[nodiscard]] constexpr std::uint32_t tag(int field, type of) noexcept {
  return static_cast<std::uint32_t>(field) << 3U | of;
}

/// Reads the elements of a message. `ok()` is false after the first malformed one.
class reader {
 public:
  explicit reader(std::string_view data = {}) noexcept : data_(data) {}

  [[nodiscard]] bool ok() const noexcept { return ok_; }
  [[nodiscard]] bool more() const noexcept { return ok_ && at_ < data_.size(); }

  std::uint64_t number() noexcept {
    const bool is_short = at_ < data_.size() && static_cast<std::uint8_t>(data_[at_]) < 0x80;
    return is_short ? static_cast<std::uint8_t>(data_[at_++]) : long_number();
  }
  /// Reads a tag, which Protobuf requires to fit in 32 bits.
  std::uint32_t next_tag() noexcept {
    const auto n = number();
    return static_cast<std::uint32_t>(n > UINT32_MAX ? fail() : n);
  }
  std::string_view text() noexcept {
    const auto size = number();
    if (!ok_ || size > data_.size() - at_) {
      fail();
      return {};
    }
    const std::string_view out{data_.data() + at_, size};
    at_ += size;
    return out;
  }
  void skip(std::size_t size) noexcept {
    if (size > data_.size() - at_)
      fail();
    else
      at_ += size;
  }
  std::uint64_t fail() noexcept {
    ok_ = false;
    return 0;
  }

 private:
  std::uint64_t long_number() noexcept {
    std::uint64_t out = 0;
    for (unsigned shift = 0; shift < 64; shift += 7) {
      if (at_ == data_.size()) return fail();
      const auto b = static_cast<std::uint8_t>(data_[at_++]);
      out |= static_cast<std::uint64_t>(b & 0x7F) << shift;
      if (b < 0x80) return out;
    }
    return fail();
  }

  std::string_view data_;
  std::size_t at_ = 0;
  bool ok_ = true;
};

// The size and encoding of fields. The write functions require enough space at `to`, and return a
// pointer past the last byte written.

[[nodiscard]] constexpr std::size_t size_of_number(std::uint64_t value) noexcept {
  return (static_cast<std::size_t>(std::bit_width(value | 1U)) * 9 + 64) / 64;
}
[[nodiscard]] constexpr std::size_t size_of_varint(int field, std::uint64_t value) noexcept {
  return size_of_number(tag(field, varint)) + size_of_number(value);
}
[[nodiscard]] constexpr std::size_t size_of_bytes(int field, std::size_t size) noexcept {
  return size_of_varint(field, size) + size;
}

inline std::uint8_t* write_number(std::uint64_t value, std::uint8_t* to) noexcept {
  for (; value >= 0x80; value >>= 7U) *to++ = static_cast<std::uint8_t>(value | 0x80U);
  *to = static_cast<std::uint8_t>(value);
  return to + 1;
}
inline std::uint8_t* write_varint(int field, std::uint64_t value, std::uint8_t* to) noexcept {
  return write_number(value, write_number(tag(field, varint), to));
}
/// Writes the start of a field whose `size` bytes the caller writes next.
inline std::uint8_t* write_length(int field, std::size_t size, std::uint8_t* to) noexcept {
  return write_number(size, write_number(tag(field, bytes), to));
}
inline std::uint8_t* write_raw(std::string_view text, std::uint8_t* to) noexcept {
  return std::copy_n(reinterpret_cast<const std::uint8_t*>(text.data()), text.size(), to);
}
inline std::uint8_t* write_bytes(int field, std::string_view text, std::uint8_t* to) noexcept {
  return write_raw(text, write_length(field, text.size(), to));
}

}  // namespace blixard::wire

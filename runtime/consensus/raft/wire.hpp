// A hand-written subset of the Protobuf wire format for the codec: varints, fixed64 and
// length-delimited fields. Internal to runtime/consensus/raft.
#pragma once

#include <bit>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <span>
#include <type_traits>
#include <vector>

#include "messages/buffer.hpp"

namespace blixard::raft::wire {

enum class kind : std::uint8_t { varint = 0, fixed64 = 1, bytes = 2, fixed32 = 5 };

static_assert(std::endian::native == std::endian::little, "fixed64 is copied as it is");

[[nodiscard]] constexpr std::uint64_t tag(std::uint32_t field, kind k) noexcept {
  return std::uint64_t{field} << 3 | static_cast<std::uint64_t>(k);
}

[[nodiscard]] constexpr std::size_t varint_size(std::uint64_t v) noexcept {
  return (static_cast<std::size_t>(std::bit_width(v | 1)) + 6) / 7;
}

/// Returns the size of a varint field. As in proto3, a zero value is omitted and has size 0.
[[nodiscard]] constexpr std::size_t field_size(std::uint32_t field, std::uint64_t v) noexcept {
  return v == 0 ? 0 : varint_size(tag(field, kind::varint)) + varint_size(v);
}

/// Returns the size of the tag and length of a length-delimited field.
[[nodiscard]] constexpr std::size_t prefix_size(std::uint32_t field,
                                                std::uint64_t length) noexcept {
  return varint_size(tag(field, kind::bytes)) + varint_size(length);
}

/// Writes fields sequentially. The caller must provide enough memory.
class writer {
 public:
  explicit writer(std::byte* at) noexcept : at_(at) {}
  [[nodiscard]] std::byte* position() const noexcept { return at_; }

  void varint(std::uint64_t v) noexcept {
    for (; v >= 0x80; v >>= 7) *at_++ = static_cast<std::byte>(v | 0x80);
    *at_++ = static_cast<std::byte>(v);
  }
  void field(std::uint32_t number, std::uint64_t v) noexcept {
    if (v == 0) return;
    varint(tag(number, kind::varint));
    varint(v);
  }
  void fixed64(std::uint32_t number, std::uint64_t v) noexcept {
    if (v == 0) return;
    varint(tag(number, kind::fixed64));
    std::memcpy(at_, &v, sizeof v);
    at_ += sizeof v;
  }
  void prefix(std::uint32_t number, std::uint64_t length) noexcept {
    varint(tag(number, kind::bytes));
    varint(length);
  }
  void raw(std::span<const std::byte> bytes) noexcept {
    if (!bytes.empty()) std::memcpy(at_, bytes.data(), bytes.size());
    at_ += bytes.size();
  }

 private:
  std::byte* at_;
};

/// Reads fields sequentially. After the first malformed field, failed() stays true and next()
/// returns false.
class reader {
 public:
  /// `body` must outlive the reader.
  explicit reader(const slice& body) noexcept : reader(body.owner(), body.bytes()) {}
  explicit reader(slice&&) = delete;

  /// Advances to the next field; returns false at the end or on an error. The caller must then read
  /// or skip the value with exactly one of the functions below.
  bool next();
  [[nodiscard]] std::uint32_t field() const noexcept { return field_; }
  [[nodiscard]] kind wire_kind() const noexcept { return kind_; }

  [[nodiscard]] std::uint64_t varint();
  [[nodiscard]] std::uint64_t fixed64();
  [[nodiscard]] slice bytes();
  /// Returns a reader for the nested message in this field, without taking a reference to the
  /// buffer.
  [[nodiscard]] reader fields() { return {owner_, raw_bytes()}; }
  void skip();
  void fail() noexcept { failed_ = true; }
  [[nodiscard]] bool failed() const noexcept { return failed_; }

  /// Reads a repeated uint64 field, packed or unpacked.
  template <class Id>
  void repeated(std::vector<Id>& out) {
    if (kind_ == kind::varint) {
      out.push_back(Id{varint()});
      return;
    }
    reader packed = fields();
    while (packed.left() > 0 && !packed.failed_) out.push_back(Id{packed.raw_varint()});
    failed_ = failed_ || packed.failed_;
  }

 private:
  reader(const ref<buffer>& owner, std::span<const std::byte> bytes) noexcept
      : owner_(owner), at_(bytes.data()), end_(bytes.data() + bytes.size()) {}
  [[nodiscard]] std::uint64_t raw_varint();
  [[nodiscard]] std::span<const std::byte> raw_bytes();
  bool expect(kind k) noexcept {
    if (kind_ != k) failed_ = true;
    return !failed_;
  }
  [[nodiscard]] std::size_t left() const noexcept { return static_cast<std::size_t>(end_ - at_); }

  const ref<buffer>& owner_;
  const std::byte* at_;
  const std::byte* end_;
  std::uint32_t field_ = 0;
  kind kind_ = kind::varint;
  bool failed_ = false;
};

}  // namespace blixard::raft::wire

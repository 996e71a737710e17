#include "runtime/disks/io/wire.hpp"

#include <cstring>

#include "messages/check.hpp"
#include "runtime/consensus/storage/checksum.hpp"

namespace blixard::disks {
namespace {

// The seed of the header checksum. It makes any other protocol fail at its first message.
constexpr std::uint32_t header_start = 0x42644973;  // "BdIs"
constexpr std::size_t checked_bytes = header_bytes - 4;

template <class T>
void put(encoded_message& out, std::size_t at, T value) noexcept {
  std::memcpy(out.data() + at, &value, sizeof value);
}

template <class T>
T get(std::span<const std::byte> from, std::size_t at) noexcept {
  T value;
  std::memcpy(&value, from.data() + at, sizeof value);
  return value;
}

}  // namespace

std::uint32_t crc_of(std::span<const std::byte> body) noexcept {
  return body.empty() ? 0 : storage::crc32c(storage::crc_start, body.data(), body.size());
}

encoded_message encode(const envelope& e) noexcept {
  encoded_message out{};
  put(out, 0, e.head.what);
  put(out, 1, e.head.disk);
  put(out, 2, e.head.result);
  put(out, 4, e.body_bytes);
  put(out, 8, e.head.op);
  put(out, 16, e.head.offset);
  put(out, 24, e.head.length);
  put(out, 32, e.body_crc);
  put(out, checked_bytes, storage::crc32c(header_start, out.data(), checked_bytes));
  return out;
}

std::optional<envelope> decode(std::span<const std::byte> bytes) noexcept {
  CHECK_GE(bytes.size(), header_bytes);
  const auto sum = storage::crc32c(header_start, bytes.data(), checked_bytes);
  if (sum != get<std::uint32_t>(bytes, checked_bytes)) return std::nullopt;
  const auto what = get<std::uint8_t>(bytes, 0);
  const auto result = get<std::uint8_t>(bytes, 2);
  if (what < static_cast<int>(verb::open) || what > static_cast<int>(verb::peek))
    return std::nullopt;
  envelope e;
  e.head = {.what = static_cast<verb>(what),
            .disk = get<std::uint8_t>(bytes, 1),
            .result = result < errc_count ? static_cast<errc>(result) : errc::internal,
            .op = get<std::uint64_t>(bytes, 8),
            .offset = get<std::uint64_t>(bytes, 16),
            .length = get<std::uint64_t>(bytes, 24)};
  e.body_bytes = get<std::uint32_t>(bytes, 4);
  e.body_crc = get<std::uint32_t>(bytes, 32);
  if (e.body_bytes > body_max_bytes) return std::nullopt;
  return e;
}

}  // namespace blixard::disks

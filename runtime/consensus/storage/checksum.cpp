#include "runtime/consensus/storage/checksum.hpp"

#include <isa-l/crc.h>

#include <cstring>

#if defined(__x86_64__)
#include <nmmintrin.h>
#endif

namespace blixard::storage {
namespace {

// isa-l folds blocks of 256 bytes. On shorter input it takes 18 to 54 ns, while the plain
// instruction takes 3 to 29 ns. Short input is common: a record has a 48-byte header and up to 7
// bytes of padding.
constexpr std::size_t folded_from = 256;

#if defined(__x86_64__)

template <class Word>
Word read_word(const unsigned char*& at) noexcept {
  Word word;
  std::memcpy(&word, at, sizeof word);
  at += sizeof word;
  return word;
}

[[gnu::target("sse4.2")]] std::uint32_t by_instruction(std::uint32_t so_far,
                                                       const unsigned char* at,
                                                       std::size_t size) noexcept {
  std::uint64_t wide = so_far;
  for (; size >= 8; size -= 8) wide = _mm_crc32_u64(wide, read_word<std::uint64_t>(at));
  auto crc = static_cast<std::uint32_t>(wide);
  if ((size & 4) != 0) crc = _mm_crc32_u32(crc, read_word<std::uint32_t>(at));
  if ((size & 2) != 0) crc = _mm_crc32_u16(crc, read_word<std::uint16_t>(at));
  if ((size & 1) != 0) crc = _mm_crc32_u8(crc, *at);
  return crc;
}

// A call during static initialization, before this is set, uses isa-l and gets the same result.
const bool has_instruction = __builtin_cpu_supports("sse4.2") != 0;

#endif

}  // namespace

std::uint32_t crc32c(std::uint32_t so_far, const void* data, std::size_t size) noexcept {
  if (size == 0) return so_far;
  const auto* bytes = static_cast<const unsigned char*>(data);
#if defined(__x86_64__)
  if (size < folded_from && has_instruction) return by_instruction(so_far, bytes, size);
#endif
  // crc32_iscsi() takes a non-const pointer but only reads from it.
  return crc32_iscsi(const_cast<unsigned char*>(bytes), static_cast<int>(size), so_far);
}

}  // namespace blixard::storage

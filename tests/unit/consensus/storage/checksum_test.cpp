// Compares the CRC-32C implementation with its definition, at all lengths around the points where
// it switches algorithms.
#include "runtime/consensus/storage/checksum.hpp"

#include <gtest/gtest.h>

#include <string>
#include <vector>

namespace blixard::storage {
namespace {

// RFC 3720, B.4: the reflected polynomial 0x82F63B78, bit by bit.
std::uint32_t by_definition(std::uint32_t crc, const std::vector<unsigned char>& bytes) {
  for (const unsigned char byte : bytes) {
    crc ^= byte;
    for (int bit = 0; bit < 8; ++bit) crc = (crc >> 1U) ^ ((crc & 1U) != 0 ? 0x82F63B78U : 0U);
  }
  return crc;
}

TEST(checksum, matches_the_standard_test_vectors) {
  const std::string digits = "123456789";
  EXPECT_EQ(~crc32c(crc_start, digits.data(), digits.size()), 0xE3069283U);
  const std::vector<unsigned char> zeros(32);  // RFC 3720, B.4
  EXPECT_EQ(~crc32c(crc_start, zeros.data(), zeros.size()), 0x8A9136AAU);
}

TEST(checksum, is_correct_at_every_length) {
  std::vector<unsigned char> bytes;
  for (unsigned i = 0; i < 600; ++i) {
    EXPECT_EQ(crc32c(i, bytes.data(), bytes.size()), by_definition(i, bytes)) << i << " bytes";
    bytes.push_back(static_cast<unsigned char>(i * 151 + 7));
  }
}

TEST(checksum, can_be_computed_incrementally) {
  std::vector<unsigned char> bytes(700);
  for (std::size_t i = 0; i < bytes.size(); ++i) bytes[i] = static_cast<unsigned char>(i * 31);
  const auto whole = crc32c(crc_start, bytes.data(), bytes.size());
  for (const std::size_t cut : {1UL, 7UL, 48UL, 255UL, 256UL, 257UL, 693UL}) {
    const auto first = crc32c(crc_start, bytes.data(), cut);
    EXPECT_EQ(crc32c(first, bytes.data() + cut, bytes.size() - cut), whole) << "cut at " << cut;
  }
}

}  // namespace
}  // namespace blixard::storage

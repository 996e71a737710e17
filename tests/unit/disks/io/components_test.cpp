// Tests the components of disk replication that need neither a node nor a disk.
#include <gtest/gtest.h>

#include "runtime/disks/io/layout.hpp"
#include "runtime/disks/io/nbd.hpp"
#include "runtime/disks/io/wire.hpp"

namespace blixard::disks {
namespace {

TEST(wire, a_message_survives_a_round_trip_and_corruption_is_detected) {
  const envelope e{{.what = verb::checksums,
                    .disk = 3,
                    .result = errc::disk_full,
                    .op = 1ULL << 60,
                    .offset = 1ULL << 50,
                    .length = 77},
                   4096,
                   0xDEADBEEF};
  auto bytes = encode(e);
  const auto back = decode(bytes);
  ASSERT_TRUE(back);
  EXPECT_EQ(back->head, e.head);
  EXPECT_EQ(back->body_bytes, e.body_bytes);
  EXPECT_EQ(back->body_crc, e.body_crc);
  for (auto& byte : bytes) {
    byte ^= std::byte{4};
    EXPECT_FALSE(decode(bytes));
    byte ^= std::byte{4};
  }
  EXPECT_FALSE(decode(encode({e.head, body_max_bytes + 1, 0})));
}

TEST(layout, disks_are_laid_out_consecutively_and_each_starts_at_a_range_boundary) {
  layout l;
  l.add(3 * range_bytes + 512);
  l.add(range_bytes);
  l.add(5 * range_bytes);
  EXPECT_EQ(l.ranges(), 10U);
  EXPECT_EQ(l.ranges_of({0, 0, 1}), (replication::range_run{0, 1}));
  EXPECT_EQ(l.ranges_of({0, range_bytes - 1, 2}), (replication::range_run{0, 2}));
  EXPECT_EQ(l.ranges_of({2, range_bytes, range_bytes}), (replication::range_run{6, 1}));
  std::vector<std::pair<place, std::uint32_t>> seen;
  l.for_each_extent({2, 5},
                    [&](const place& p, std::uint32_t first) { seen.emplace_back(p, first); });
  const std::vector<std::pair<place, std::uint32_t>> wanted{
      {{0, 2 * range_bytes, range_bytes + 512}, 0},
      {{1, 0, range_bytes}, 2},
      {{2, 0, 2 * range_bytes}, 3}};
  EXPECT_EQ(seen, wanted);
}

}  // namespace
}  // namespace blixard::disks

// Tests what a node reports of the damage that a snapshot or backup has met.
#include "runtime/disks/io/damage_monitor.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <chrono>
#include <filesystem>

#include "messages/uuid.hpp"
#include "runtime/disks/files/checksums.hpp"
#include "runtime/disks/files/replica_file.hpp"
#include "runtime/disks/files/stamp.hpp"
#include "tests/unit/disks/remote_node.hpp"

namespace blixard::disks {
namespace {

using namespace test;
using namespace std::chrono_literals;

TEST(damage_monitor, lists_damaged_blocks_and_counts_repaired_ones_until_that_is_recorded) {
  constexpr std::uint64_t bytes = 4 * range_bytes;
  const directory local;
  const auto file = replica_file::open(local.path(), disk_uuid, bytes, "{}");
  ASSERT_TRUE(file) << file.error().message;
  const std::vector good(range_bytes, std::byte{'g'});
  std::vector rotten(range_bytes, std::byte{'r'});
  ASSERT_TRUE(file->write(0, good));  // repaired since the copy read it
  ASSERT_TRUE(file->write(range_bytes, rotten));
  // Block 2 was unreadable and has no checksum, so its zeroes may be those of a move between pools.

  auto disk = std::make_shared<pb::Disk>();
  disk->set_id(uuid_of(disk_uuid));
  disk->set_bytes(bytes);
  disk->add_copies()->set_node(1);
  damage_monitor monitor{local.path(), {node_id{1}, cluster, {}, {}, {}}};
  monitor.set_disks("7", {disk});
  const auto record_report = [&](std::int64_t time_ms) {
    disk = std::make_shared<pb::Disk>(*disk);
    disk->set_damage_reported_ms(time_ms);
    monitor.set_disks("7", {disk});
  };
  // Another node's report is recorded while this one looks for a replica of the first block.
  monitor.set_cluster(cluster, [&](node_id) {
    if (disk->damage_reported_ms() == 0) record_report(1);
    return std::string{};
  });
  const auto mend = monitor.mender_for(disk_uuid);
  ASSERT_TRUE(mend);
  const replication::expectation stored{block_sum_of(good), true};
  EXPECT_FALSE(mend({{0, block_sum_of(rotten), stored}, rotten}));
  EXPECT_FALSE(mend({{1, block_sum_of(rotten), stored}, rotten}));
  EXPECT_FALSE(mend({{.range = 2}, rotten}));

  const auto next_report = [&](std::uint64_t repaired) {
    const auto deadline = std::chrono::steady_clock::now() + 60s;
    std::vector<std::uint64_t> blocks;
    while (std::ranges::count(blocks, 2U) == 0 && std::chrono::steady_clock::now() < deadline) {
      std::this_thread::sleep_for(10ms);
      blocks.clear();
      for (const auto& report : monitor.take_reports())
        for (const auto& one : report.damage())
          if (report.verified().rewritten() == repaired) blocks.push_back(one.block());
    }
    return blocks;
  };
  ASSERT_THAT(next_report(1), ::testing::ElementsAre(1U, 2U));
  EXPECT_THAT(next_report(1), ::testing::ElementsAre(1U, 2U)) << "the first report was lost";
  record_report(2);
  EXPECT_THAT(next_report(0), ::testing::ElementsAre(1U, 2U));
}

TEST(damage_monitor, a_replica_that_may_lack_writes_supplies_only_a_block_with_a_checksum) {
  const directory local;
  const directory remote;
  const remote_node other{node_id{2}, remote.path()};
  const std::vector good(range_bytes, std::byte{'g'});
  const auto file = replica_file::open(remote.path(), disk_uuid, range_bytes, "{}");
  ASSERT_TRUE(file && file->write(0, good));
  ASSERT_TRUE(write_stamp(file->directory(), {5, replication::stamp::condition::complete}));
  damage_monitor monitor{local.path(), {node_id{1}, cluster, {}, {}, {}}};
  monitor.set_cluster(cluster, [&other](node_id) { return other.address(); });

  struct row {
    const char* name;
    bool is_mended;
    bool is_idle = true;
    bool may_lag = false;
    std::uint64_t recorded_stamp = 5;
    block_sum stored = 0;
  };
  for (const auto& r :
       std::vector<row>{{"it has all writes", true},
                        {"a guest is writing", false, false},
                        {"a guest was killed while it lagged", false, true, true},
                        {"its file is older than recorded", false, true, false, 6},
                        {"a checksum outweighs all that", true, false, true, 6, block_sum_of(good)},
                        {"unless it has another", false, true, false, 5, block_sum_of(good) + 2}}) {
    const auto disk = std::make_shared<pb::Disk>();
    disk->set_id(uuid_of(disk_uuid));
    for (const auto node : {1, 2}) disk->add_copies()->set_node(node);
    disk->mutable_copies(1)->set_stamp(r.recorded_stamp);
    monitor.set_disks("7", {disk}, r.may_lag);
    std::vector<std::byte> block(range_bytes);
    const auto mend = monitor.mender_for(disk_uuid);
    EXPECT_EQ(mend({{.stored = {r.stored, true}}, block, r.is_idle}), r.is_mended) << r.name;
    EXPECT_EQ(block == good, r.is_mended) << r.name;
  }
}

TEST(damage_monitor, after_a_repair_it_reports_only_blocks_that_are_as_they_were_found) {
  constexpr std::uint64_t bytes = 4 * range_bytes;
  const directory local;
  const auto file = replica_file::open(local.path(), disk_uuid, bytes, "{}");
  ASSERT_TRUE(file) << file.error().message;
  auto disk = std::make_shared<pb::Disk>();
  disk->set_id(uuid_of(disk_uuid));
  disk->set_bytes(bytes);
  disk->add_copies()->set_node(1);
  damage_monitor monitor{local.path(), {node_id{1}, cluster, {}, {}, {}}};
  monitor.set_disks("7", {disk});
  monitor.set_cluster(cluster, [](node_id) { return std::string{}; });
  const auto mend = monitor.mender_for(disk_uuid);
  ASSERT_TRUE(mend);

  // No block has a checksum. The first is repaired, a move has replaced the second with zeroes,
  // and the last cannot be read.
  std::vector<std::byte> zeroes(range_bytes);
  for (const std::uint64_t range : {0, 1, 3}) EXPECT_FALSE(mend({{.range = range}, zeroes}));
  ASSERT_TRUE(file->write(0, std::vector(range_bytes, std::byte{'g'})));
  std::filesystem::resize_file(directory_of(local.path(), disk_uuid) + "/data", 3 * range_bytes);
  disk = std::make_shared<pb::Disk>(*disk);
  disk->set_repaired_index(9);
  monitor.set_disks("7", {disk});

  const auto deadline = std::chrono::steady_clock::now() + 60s;
  std::vector<std::uint64_t> blocks;
  while (blocks.empty() && std::chrono::steady_clock::now() < deadline) {
    std::this_thread::sleep_for(10ms);
    for (const auto& report : monitor.take_reports())
      for (const auto& one : report.damage())
        if (report.repaired_index() == 9) blocks.push_back(one.block());
  }
  EXPECT_THAT(blocks, ::testing::ElementsAre(1U, 3U));
}

}  // namespace
}  // namespace blixard::disks

// Tests what a relay costs: how much it reads after a crash or for a new replica, and its memory.
#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <iostream>
#include <optional>
#include <random>
#include <set>

#include "runtime/base/files/sparse.hpp"
#include "runtime/base/os/clocks.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/disks/pools/disk_move.hpp"
#include "tests/unit/disks/child.hpp"
#include "tests/unit/disks/guarded_vm.hpp"
#include "tests/unit/disks/guest.hpp"
#include "tests/unit/tier.hpp"

namespace blixard::disks {
namespace {

using namespace test;

std::uint64_t bytes_read() { return io_count("rchar:"); }

std::int64_t resident_mib() {
  std::int64_t size = 0;
  std::int64_t pages = 0;
  std::ifstream{"/proc/self/statm"} >> size >> pages;
  return pages / 256;
}

class crashed_vm : public ::testing::Test {
 protected:
  static constexpr std::uint64_t size = std::uint64_t{4} << 40U;
  static constexpr std::uint64_t piece_bytes = 256 * limits::KiB;
  static constexpr std::uint64_t pieces = 100;
  static constexpr std::uint64_t data_bytes = pieces * piece_bytes;
  static constexpr std::uint64_t offset_of(std::uint64_t piece) { return piece * 40 * limits::GiB; }

  /// Writes all pieces, waits until the maps have no intents, changes two pieces, and crashes.
  void SetUp() override {
    cluster_.add_copy(2, other_.address());
    start(50);
    for (std::uint64_t i = 0; i < pieces; ++i)
      guest_->write(offset_of(i), std::string(piece_bytes, 'a'));
    ASSERT_TRUE(vm_->await([this](const auto&) { return is_saved(local_) && is_saved(remote_); }));
    crash();
    start(3'600'000);
    guest_->write(offset_of(3), std::string(piece_bytes, 'b'));
    cluster_.set_majority(false);  // the next write then reaches only the local file
    other_.server().close_connections_of(node_id{1});
    ASSERT_TRUE(vm_->await([](const auto& now) { return now.proposal.has_value(); }));
    guest_->client().begin_write(offset_of(70), std::string(piece_bytes, 'c'));
    ASSERT_TRUE(vm_->await([this](const auto&) { return piece_in(local_, 70).back() == 'c'; }));
    crash();
    cluster_.set_majority(true);
  }
  void TearDown() override { guarded_vm::checkpoint_every_ms = usual_interval_; }

  void start(std::uint64_t checkpoint_every_ms) {
    guarded_vm::checkpoint_every_ms = checkpoint_every_ms;
    vm_.emplace(cluster_, local_.path(), size);
    guest_.emplace(vm_->take_qemu_end());
    vm_->start();
    ASSERT_TRUE(vm_->await_begin());
    ASSERT_TRUE(vm_->await_in_sync(2)) << vm_->why(2);
  }
  void crash() {
    vm_.reset();
    guest_.reset();
  }
  /// Restarts the VM, and returns the share of the data that each node has read by then.
  double recover() {
    const auto before = bytes_read();
    start(3'600'000);
    const auto share = static_cast<double>(bytes_read() - before) / 2 / data_bytes;
    for (std::uint64_t i = 0; i < pieces; ++i)
      EXPECT_TRUE(piece_in(local_, i) == piece_in(remote_, i)) << "piece " << i;
    return share;
  }

  static std::string file_in(const directory& node, const char* name) {
    return directory_of(node.path(), disk_uuid) + "/" + name;
  }
  /// Only the checksums of the intents' 17 sectors are not zero.
  static bool is_saved(const directory& node) {
    const auto text = read_file(file_in(node, "intents")).value_or("");
    const auto words = words_in(std::as_bytes(std::span{text}));
    return std::filesystem::exists(file_in(node, "changes")) &&
           std::ssize(words) - std::ranges::count(words, 0U) == 17;
  }
  static std::string piece_in(const directory& node, std::uint64_t piece) {
    std::ifstream file{data_in(node), std::ios::binary};
    file.seekg(static_cast<std::streamoff>(offset_of(piece)));
    std::string text(piece_bytes, '\0');
    file.read(text.data(), piece_bytes);
    return text;
  }

  const std::uint64_t usual_interval_ = guarded_vm::checkpoint_every_ms;
  directory local_, remote_;
  remote_node other_{node_id{2}, remote_.path()};
  small_cluster cluster_{size};
  std::optional<guest> guest_;
  std::optional<guarded_vm> vm_;
};

TEST_F(crashed_vm, only_the_changes_are_compared) {
  EXPECT_LT(recover(), 0.1);
  EXPECT_EQ(piece_in(remote_, 70).back(), 'c');
}

TEST_F(crashed_vm, everything_is_compared_if_another_program_has_written_to_a_replica) {
  std::fstream{data_in(remote_)}.seekp(static_cast<std::streamoff>(offset_of(50))) << "by hand";
  std::filesystem::last_write_time(
      data_in(remote_),
      std::filesystem::last_write_time(data_in(remote_)) + std::chrono::seconds{1});
  EXPECT_GT(recover(), 0.99);
  EXPECT_TRUE(vm_->await_note("another program or an earlier release has written"));
}

/// The worst case: an intent covers a whole region, however little of it is written.
TEST_F(crashed_vm, recent_random_writes_cost_all_data_in_their_regions) {
  std::mt19937_64 random{1};
  std::set<std::uint64_t> written{3, 70};
  constexpr std::uint64_t page = 4 * limits::KiB;
  start(3'600'000);
  for (std::uint64_t n = 0; n < data_bytes / page / 50; ++n) {  // 2 % of the data
    const auto piece = *written.insert(random() % pieces).first;
    guest_->write(offset_of(piece) + random() % (piece_bytes / page) * page,
                  std::string(page, 'r'));
  }
  crash();
  const auto share = recover();
  std::cout << "after random writes to 2 % of the data, " << share << " of it was compared\n";
  EXPECT_LT(share, static_cast<double>(written.size()) / pieces + 0.05);
}

TEST(relay_buffers, are_returned_to_the_kernel_after_large_reads) {
  constexpr std::uint32_t length = limits::MiB;
  constexpr int reads = 16;
  const directory local;
  const directory remote;
  const remote_node other{node_id{2}, remote.path()};
  small_cluster cluster{length};
  cluster.add_copy(2, other.address());
  guarded_vm vm{cluster, local.path(), length};
  nbd_client client{vm.take_qemu_end()};
  vm.start();
  ASSERT_TRUE(vm.await_begin());
  for (int i = 0; i < reads; ++i) client.begin_read(0, length);
  for (int i = 0; i < reads; ++i) client.end_read(length);
  const auto peak = resident_mib();
  EXPECT_TRUE(vm.await([peak](const auto&) { return resident_mib() <= peak - reads / 2; }));
  const std::string data(length, 'd');
  std::string got;
  EXPECT_EQ(client.write(0, data), 0);
  EXPECT_EQ(client.read(0, length, got), 0);
  EXPECT_TRUE(got == data);
}

TEST(sparse_disk, the_cost_of_a_new_replica_follows_the_data_and_not_the_size) {
  const auto measure = [](std::uint64_t size, std::uint64_t data) {
    const directory local;
    const directory remote;
    child other{{DISKS_TEST_NODE, remote.path(), "0"}};  // so that only the source is counted
    const auto piece = std::string(limits::MiB - range_bytes, 'd') + std::string(range_bytes, '\0');
    {
      const auto file = replica_file::open(local.path(), disk_uuid, size, {});
      for (std::uint64_t at = 0; at < size; at += size / (data / piece.size()))
        EXPECT_TRUE(file->write(at, std::as_bytes(std::span{piece})));
    }
    small_cluster cluster{size};
    cluster.add_copy(2, "127.0.0.1:" + other.await("\n"), true);
    const auto memory_before = resident_mib();
    const auto read_before = bytes_read();
    const auto began_ms = monotonic_ms();
    guarded_vm vm{cluster, local.path(), size};
    const guest idle{vm.take_qemu_end()};
    vm.start();
    EXPECT_TRUE(vm.await_begin());
    bool is_in_sync = false;
    for (int wait = 0; wait < 20 && !is_in_sync; ++wait) is_in_sync = vm.await_in_sync(2);
    EXPECT_TRUE(is_in_sync) << vm.why(2);
    const auto share = static_cast<double>(bytes_read() - read_before) / static_cast<double>(data);
    std::cout << format_size(data) << " on " << format_size(size) << ": "
              << monotonic_ms() - began_ms << " ms, " << resident_mib() - memory_before
              << " MiB more memory, read " << share << " times the data\n";
    EXPECT_GE(share, 1.0);
    EXPECT_LT(share, 1.1) << "the data is read once, and the holes are not";
    EXPECT_GE(allocated_bytes_of(data_in(remote)), data / 16 * 15);
    EXPECT_LT(allocated_bytes_of(data_in(remote)), data) << "written zeroes are not copied";
  };
  const std::uint64_t data = is_quick_tier() ? 20 * limits::MiB : 2'000 * limits::MiB;
  measure(4'000 * limits::GiB, data);
  measure(500 * limits::GiB, data);  // each size puts the pieces at the start of a range
  measure(4'000 * limits::GiB, data / 10);
}

}  // namespace
}  // namespace blixard::disks

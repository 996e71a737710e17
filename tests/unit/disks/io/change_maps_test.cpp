// Tests how much a relay compares after a crash, on a sparse disk of 4 TiB.
#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <optional>

#include "runtime/base/os/system.hpp"
#include "tests/unit/disks/guarded_vm.hpp"
#include "tests/unit/disks/guest.hpp"

namespace blixard::disks {
namespace {

using namespace test;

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

  static std::uint64_t bytes_read() {
    std::ifstream io{"/proc/self/io"};
    std::string name;
    std::uint64_t bytes = 0;
    io >> name >> bytes;
    return bytes;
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

}  // namespace
}  // namespace blixard::disks

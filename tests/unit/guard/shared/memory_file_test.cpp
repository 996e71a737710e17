// Tests the memory file of a suspended guest: saved data is read back unchanged, and damaged data
// is never returned.
#include "runtime/guard/shared/memory_file.hpp"

#include <fcntl.h>
#include <gmock/gmock.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include <array>
#include <cstring>
#include <filesystem>
#include <future>
#include <nlohmann/json.hpp>

#include "runtime/guard/process/memory_saver.hpp"
#include "tests/unit/guard/support.hpp"

namespace blixard::vm {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;

class saved_memory : public ::testing::Test {
 public:
  static constexpr std::uint64_t stream_at = 256 * limits::KiB;

  [[nodiscard]] std::string in_directory(const char* name) const {
    return directory_.path() + "/" + name;
  }
  [[nodiscard]] tl::expected<void, error> read_from(memory_writer& writer, std::size_t bytes) {
    stream_.resize(bytes);
    for (std::size_t i = 0; i < bytes; ++i) stream_[i] = static_cast<char>(i % 251);
    EXPECT_TRUE(write_file(in_directory("stream"), stream_, false));
    const unique_fd from{::open(in_directory("stream").c_str(), O_RDONLY | O_CLOEXEC)};
    return writer.read_from(from.get(), so_far_);
  }
  void save(std::size_t bytes) {
    memory_writer writer{path_, 0};
    ASSERT_TRUE(read_from(writer, bytes));
    memory_header header;
    header.machine.uuid = "its uuid";
    header.placed = 7;
    ASSERT_TRUE(writer.finish(header));
  }
  /// Returns the bytes that QEMU would receive, and the error that stopped the load (empty on
  /// success).
  [[nodiscard]] std::pair<std::string, std::string> load() {
    const auto file = memory_file::open(path_);
    if (!file) return {{}, file.error().message};
    std::array<int, 2> ends{};
    EXPECT_EQ(::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends.data()), 0);
    const unique_fd qemu{ends[0]};
    auto given = std::async(std::launch::async, [&] {
      const unique_fd ours{ends[1]};
      return file->send_to(ours.get(), so_far_);
    });
    std::string got;
    std::array<char, 65536> block{};
    for (ssize_t n = 0; (n = ::read(qemu.get(), block.data(), block.size())) > 0;)
      got.append(block.data(), static_cast<std::size_t>(n));
    const auto outcome = given.get();
    return {got, outcome ? "" : outcome.error().message};
  }
  void flip(std::size_t at) const {
    auto bytes = read_file(path_).value();
    bytes.at(at) ^= 1;
    ASSERT_TRUE(write_file(path_, bytes, false));
  }

  test::temp_dir directory_;
  std::string path_ = in_directory("memory");
  std::string stream_;
  std::atomic<std::uint64_t> so_far_{0};
};

TEST_F(saved_memory, is_read_back_unchanged_and_is_accessible_only_to_its_owner) {
  for (const std::size_t bytes : {std::uint64_t{1}, limits::MiB, 2 * limits::MiB + 5}) {
    save(bytes);
    const auto [got, why] = load();
    EXPECT_EQ(why, "");
    EXPECT_TRUE(got == stream_) << bytes;
  }
  const auto file = memory_file::open(path_);
  EXPECT_EQ(file->header.machine.uuid, "its uuid");
  EXPECT_EQ(file->header.placed, 7U);
  using std::filesystem::perms;
  EXPECT_EQ(std::filesystem::status(path_).permissions(), perms::owner_read | perms::owner_write);
}

// Some of these keys are derived from C++ member names, so a rename would change the file format.
// machine_shape_test.cpp covers the keys inside "machine".
TEST_F(saved_memory, the_header_has_the_released_json_keys) {
  memory_writer writer{path_, 0};
  ASSERT_TRUE(read_from(writer, 1));
  memory_header header;
  header.qemu = "7.2.15";
  header.placed = 7;
  header.disks = {{.path = "/vms/1/data", .bytes = 2, .written_ns = 3}};
  ASSERT_TRUE(writer.finish(header));

  // The file starts with an 8-byte magic number, the header's length and the header's checksum.
  const auto bytes = read_file(path_).value();
  std::uint32_t length = 0;
  std::memcpy(&length, &bytes.at(8), sizeof length);
  auto expected = nlohmann::json::parse(R"({
    "qemu": "7.2.15", "placed": 7, "stream_bytes": 1, "tool_files": [],
    "disks": [{"path": "/vms/1/data", "bytes": 2, "written_ns": 3}]})");
  expected["machine"] = encode(header.machine);
  expected["stream_crc"] = memory_file::open(path_).value().header.stream_crc;
  EXPECT_EQ(nlohmann::json::parse(bytes.substr(16, length)).dump(), expected.dump());
}

TEST_F(saved_memory, no_byte_of_a_damaged_block_reaches_qemu) {
  save(3 * limits::MiB);
  flip(stream_at + limits::MiB + 100);
  const auto [got, why] = load();
  EXPECT_EQ(got.size(), limits::MiB);
  EXPECT_THAT(why, HasSubstr("is damaged: the checksum of the block"));
}

TEST_F(saved_memory, a_truncated_or_foreign_file_is_rejected_immediately) {
  EXPECT_EQ(memory_file::open(path_).error().code, errc::not_found);
  save(1000);
  flip(20);
  EXPECT_THAT(load().second, HasSubstr("the checksum of its header is wrong"));
  flip(0);
  EXPECT_THAT(load().second, HasSubstr("its header is invalid"));
  save(1000);
  std::filesystem::resize_file(path_, stream_at + 500);
  EXPECT_THAT(load().second, HasSubstr("it has 262644 bytes instead of 263148"));
}

TEST_F(saved_memory, does_not_use_the_reserved_space_and_leaves_no_partial_file) {
  {
    memory_writer writer{path_, std::uint64_t{1} << 60U};
    const auto taken = read_from(writer, 1000);
    ASSERT_FALSE(taken);
    EXPECT_EQ(taken.error().code, errc::disk_full);
    EXPECT_THAT(taken.error().message, HasSubstr("not enough disk space on its node"));
  }
  EXPECT_FALSE(std::filesystem::exists(path_) ||
               std::filesystem::exists(path_ + partial_file_suffix));
}

TEST_F(saved_memory, is_valid_only_if_the_disks_are_unchanged) {
  const auto disk = in_directory("disk");
  ASSERT_TRUE(write_file(disk, "data", false));
  memory_header header;
  header.disks = {mark_of(disk).value()};
  EXPECT_TRUE(check_disks(header));
  std::filesystem::last_write_time(
      disk, std::filesystem::last_write_time(disk) + std::chrono::seconds{1});
  EXPECT_THAT(check_disks(header).error().message,
              HasSubstr("was changed after its memory was saved"));
  std::filesystem::remove(disk);
  EXPECT_FALSE(check_disks(header));
}

TEST(disk_files, are_the_underlying_files_except_the_seed_and_cds) {
  EXPECT_THAT(disk_files_in(R"([{"drv": "qcow2", "node-name": "disk0", "file": "/a",
                                 "backing_file": "/base"},
                                {"drv": "file", "node-name": "#block2", "file": "/cd"},
                                {"drv": "file", "node-name": "disk0-file", "file": "/a"},
                                {"drv": "file", "node-name": "#block1", "file": "/base"},
                                {"drv": "file", "node-name": "seed-file", "file": "/seed"}])"),
              ElementsAre("/a", "/base"));
  const auto passed = R"([{"drv": "file", "file": ")" + fdset_path("/b") + "\"}]";
  EXPECT_THAT(disk_files_in(passed, {"/a", "/b"}), ElementsAre("/b"));
}

}  // namespace
}  // namespace blixard::vm

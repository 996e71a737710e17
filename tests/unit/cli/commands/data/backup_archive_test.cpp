// Tests single-file backup archives: the layout of their disks, and which archives the reader
// rejects.
#include "runtime/cli/commands/data/backup_archive.hpp"

#include <gmock/gmock.h>

#include <string>
#include <vector>

#include "runtime/backups/archive/qcow2_file.hpp"

namespace blixard::cli {
namespace {

using ::testing::HasSubstr;

constexpr auto cluster_bytes = archive::qcow2_file::cluster_bytes;

std::string full_header(archive::qcow2_layout& layout) {
  std::string out;
  for (std::string one; !(one = layout.next_metadata_cluster()).empty();) out += one;
  return out;
}

/// Looks up a guest cluster in the qcow2 tables and returns its file offset, or 0 for a hole.
std::uint64_t file_offset_of(const std::string& head, std::uint64_t cluster) {
  const auto offset_at = [&](std::uint64_t at) {
    std::uint64_t value = 0;
    for (const char c : head.substr(at + 1, 7)) value = value << 8U | static_cast<unsigned char>(c);
    return value;
  };
  const auto table = offset_at(offset_at(40) + cluster / 8192 * 8);
  return table == 0 ? 0 : offset_at(table + cluster % 8192 * 8);
}

TEST(qcow2_layout, tables_point_to_the_data_in_write_order) {
  archive::qcow2_layout layout(40'000 * cluster_bytes - 1, 7);
  layout.add_data(10, 20);
  layout.add_data(4096, cluster_bytes + 1);
  layout.add_data(8191 * cluster_bytes, 8193 * cluster_bytes);
  layout.add_data(39'999 * cluster_bytes, 50'000 * cluster_bytes);
  layout.close();
  const auto head = full_header(layout);
  auto next = head.size();
  for (const std::uint64_t cluster : {0, 1, 8191, 8192, 39'999})
    EXPECT_EQ(file_offset_of(head, cluster), std::exchange(next, next + cluster_bytes)) << cluster;
  EXPECT_EQ(layout.bytes(), next);
  for (const std::uint64_t cluster : {2, 8190, 8193, 20'000, 39'998})
    EXPECT_EQ(file_offset_of(head, cluster), 0U) << cluster;
}

TEST(qcow2_layout, small_holes_are_filled_when_there_are_too_many_runs) {
  archive::qcow2_layout layout(std::uint64_t{1} << 40U, 7);
  layout.add_data(0, 1);
  for (std::uint64_t i = 0; i < archive::qcow2_layout::runs_max; ++i) {
    EXPECT_EQ(layout.runs().size(), i + 1);
    layout.add_data((100 + 2 * i) * cluster_bytes, (101 + 2 * i) * cluster_bytes);
  }
  ASSERT_EQ(layout.runs().size(), 2U);
  EXPECT_EQ(layout.runs()[1].begin, 100U);
  EXPECT_EQ(layout.runs()[1].end, 99 + 2 * archive::qcow2_layout::runs_max);
}

/// A stream that reports "no data yet" on every other read.
struct stalling_stream final : file_stream {
  explicit stalling_stream(std::string all) : left(std::move(all)) {}
  [[nodiscard]] std::uint64_t unread() const override { return left.size(); }
  [[nodiscard]] std::optional<std::string> take(std::size_t bytes) override {
    stalls = !stalls;
    if (stalls) return std::nullopt;
    auto out = left.substr(0, bytes);
    left.erase(0, bytes);
    return out;
  }
  void open(std::string_view /*name*/, std::optional<std::uint64_t> /*bytes*/) override {}
  [[nodiscard]] bool has_capacity() override { return false; }
  void write(std::string_view /*bytes*/) override {}

  std::string left;
  bool stalls = false;
};

struct backup_archive : ::testing::Test {
  archive::manifest current_manifest;
  std::vector<std::string> disks;
  std::string hash;  // hash of the last disk, as the reader returned it

  backup_archive() {
    current_manifest.spec.set_name("web");
    for (const auto* name : {"", "data"}) {
      archive::qcow2_layout empty(cluster_bytes, disks.size() + 1);
      empty.close();
      disks.push_back(full_header(empty));
      current_manifest.files.push_back(
          {name, "file", cluster_bytes, disks.size(), disks.back().size()});
    }
  }
  [[nodiscard]] std::string manifest_file() const {
    return tar_member("m", text_of(current_manifest), 0);
  }
  [[nodiscard]] std::string disk_file(std::size_t n) const {
    return tar_member(std::string(150, 'n'), disks[n], 0);
  }
  /// Returns the concatenated disks, or the error message.
  std::string read_all(const std::string& archive) {
    stalling_stream stream(archive);
    archive_reader reader(stream);
    auto begun = reader.begin();
    while (begun && !*begun) begun = reader.begin();
    if (!begun) return begun.error().message;
    std::string out;
    while (out.size() < disks[0].size() + disks[1].size()) {
      const auto chunk = reader.next(100'000);
      if (!chunk) return chunk.error().message;
      out += chunk->value_or("");
    }
    hash = reader.current_manifest().files.back().sha256;
    return out;
  }
};

TEST_F(backup_archive, returns_the_disks_and_the_hashes_from_a_trailing_manifest) {
  const auto most = manifest_file() + disk_file(0) + disk_file(1);
  EXPECT_TRUE(read_all(most + tar_end()) == disks[0] + disks[1]);
  EXPECT_EQ(hash, "");
  current_manifest.files[1].sha256 = std::string(32, 'h');
  EXPECT_TRUE(read_all(most + manifest_file() + tar_end()) == disks[0] + disks[1]);
  EXPECT_EQ(hash, current_manifest.files[1].sha256);
}

TEST_F(backup_archive, explains_why_an_archive_is_invalid) {
  const auto first = manifest_file();
  const auto both = disk_file(0) + disk_file(1);
  current_manifest.files[1].id = 9;
  const std::vector<std::pair<std::string, std::string>> cases{
      {"short", "not a complete tar archive"},
      {disks[0], "not a tar archive"},
      {tar_end(), "no valid manifest"},
      {both + first, "no valid manifest"},
      {tar_member("m", std::string(100'000, '['), 0), "no valid manifest"},
      {tar_header("m", std::uint64_t{9} << 30U, 0), "no valid manifest"},
      {first + disk_file(0), "is truncated in disk 'data'"},
      {first + both, "not a complete tar archive"},
      {first + disk_file(1) + disk_file(0) + tar_end(), "is not the VM's own disk of this backup"},
      {first + both + manifest_file(), "belong to different backups"}};
  for (const auto& [archive, expected] : cases)
    EXPECT_THAT(read_all(archive).substr(0, 200), HasSubstr(expected));
}

TEST_F(backup_archive, limits_the_number_of_headers_before_a_file) {
  const auto long_name = disk_file(0).substr(0, 1024);
  auto archive = manifest_file() + disk_file(0) + disk_file(1) + tar_end();
  for (int i = 0; i < archive_reader::extra_headers_max; ++i) archive.insert(0, long_name);
  EXPECT_TRUE(read_all(archive) == disks[0] + disks[1]);
  EXPECT_THAT(read_all(long_name + archive).substr(0, 200), HasSubstr("other than regular files"));
}

}  // namespace
}  // namespace blixard::cli

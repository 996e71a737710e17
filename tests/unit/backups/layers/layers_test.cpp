// Writes layers from a replica with a real change map, and unpacks them again. A map of files takes
// the place of restic; tests/integration/stores uses the real program.
#include <fcntl.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <map>
#include <random>
#include <string>

#include "runtime/backups/layers/copy_files.hpp"
#include "runtime/backups/layers/layer_writer.hpp"
#include "runtime/backups/restore/layer_reader.hpp"
#include "runtime/base/files/sparse.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/disks/files/replica_file.hpp"
#include "runtime/disks/files/rollback.hpp"
#include "runtime/formats/tar_header.hpp"
#include "tests/unit/base/temporary_directory.hpp"

namespace blixard::backups {
namespace {

namespace fs = std::filesystem;
using stored_files = std::map<std::string, std::string>;
/// The 4 KiB blocks that are not zero, by offset.
using disk_content = std::map<std::uint64_t, std::string>;

constexpr std::uint64_t page = 4096;

disk_content content_of(const std::string& path) {
  const unique_fd fd{::open(path.c_str(), O_RDONLY | O_CLOEXEC)};
  const auto size = fs::file_size(path);
  disk_content out;
  for (auto at = next_data(fd.get(), 0); at < size; at = next_data(fd.get(), at + page)) {
    std::string bytes(std::min(page, size - at), '\0');
    EXPECT_TRUE(read_at(fd.get(), at, std::as_writable_bytes(std::span{bytes})));
    if (bytes.find_first_not_of('\0') != std::string::npos) out.emplace(at, std::move(bytes));
  }
  return out;
}

std::string tar_entry(const std::string& name, const std::string& content, char type = '0') {
  return formats::encode_tar_header({type, name, content.size()}, 0) + content +
         std::string(-content.size() % 512, '\0');
}

class layers : public testing::Test {
 protected:
  /// The last range and the last piece are incomplete.
  static constexpr std::uint64_t disk_bytes = 2 * piece_bytes + 3 * range_bytes + 512;

  layers() { write(0, 1); }

  /// A length of 0 zeroes one range.
  void write(std::uint64_t offset, std::uint64_t length) {
    const auto file = disks::replica_file::open(directory.path(), "d", disk_bytes, "{}").value();
    std::string bytes(std::min(length, disk_bytes - offset), '\0');
    for (std::size_t i = 0; i < bytes.size(); i += 512)
      bytes[i] = static_cast<char>(random() % 255 + 1);
    ASSERT_TRUE(length == 0 ? file.zeroes(offset, std::min(range_bytes, disk_bytes - offset))
                            : file.write(offset, std::as_bytes(std::span{bytes})));
    file.changes().close();
  }

  disks::vm_view view(const disks::mark_request& mark) const {
    disks::vm_view out{.is_stopped = true, .lease = std::make_shared<disks::view_lease>()};
    out.disks.push_back({.id = "d", .bytes = disk_bytes, .file = replica + "/data"});
    disks::mark_idle_replica(replica, mark, out.disks[0]);
    return out;
  }

  /// Like restic, takes a layer from the parent if that has one with the same name and size.
  void store_batch(std::uint64_t placeholders) {
    const auto parent = std::exchange(stored, {});
    for (const auto& entry : fs::recursive_directory_iterator{directory / "files"}) {
      const auto name = entry.path().lexically_relative(directory / "files").string();
      if (!entry.is_regular_file()) continue;
      const auto old = parent.find(name);
      const bool is_unread = name.starts_with("disk/") && old != parent.end() &&
                             old->second.size() == entry.file_size();
      stored[name] = is_unread ? old->second : read_file(entry.path(), entry.file_size()).value();
      placeholders -= is_unread ? 1 : 0;
    }
    EXPECT_EQ(placeholders, 0U);
  }

  /// Returns the bytes that were read.
  std::uint64_t back_up(std::uint64_t free_bytes = limits::GiB) {
    const auto parent = parse_index(stored["index"]).value_or(pb::BackupIndex{});
    fs::remove_all(directory / "files");
    fs::create_directory(directory / "files");
    layer_writer writer{view({disks::new_kept_mark("target"), marks_of(parent)}),
                        {directory / "files", free_bytes, [] { return true; }, [](auto, auto) {}}};
    EXPECT_TRUE(writer.begin(parent));
    EXPECT_EQ(writer.why_full(), "");
    while (!writer.is_complete() && writer.write_batch()) store_batch(writer.placeholders());
    EXPECT_TRUE(parse_index(stored["index"]));
    return writer.read_bytes();
  }

  store::done unpack(const std::string& archive) {
    const unique_fd fd{
        ::open((directory / "raw").c_str(), O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0600)};
    fs::resize_file(directory / "raw", disk_bytes);
    layer_reader reader{fd.get(), disk_bytes};
    for (std::string_view rest = archive; !rest.empty();) {
      const auto part = rest.substr(0, 1 + random() % (3 * range_bytes));
      if (auto added = reader.add(part); !added) return added;
      rest.remove_prefix(part.size());
    }
    return reader.end();
  }

  disk_content restored() {
    auto archive = tar_entry("disk/", "", '5');
    for (const auto& [name, content] : stored)
      if (name.starts_with("disk/"))
        archive += tar_entry("x", "12 atime=1\n", 'x') + tar_entry(name, content);
    EXPECT_TRUE(unpack(archive + std::string(1024, '\0')));
    EXPECT_EQ(fs::file_size(directory / "raw"), disk_bytes);
    return content_of(directory / "raw");
  }

  /// Makes the next copy of the stored backup, as a standby does. Returns the bytes of its layers.
  std::uint64_t refresh(const std::set<std::uint32_t>& damaged = {}) {
    const auto base = copy;
    copy = directory / ("copy" + std::to_string(random()));
    const auto had = std::exchange(copied, parse_index(stored["index"]).value());
    auto writer = copy_writer::create(copy, base, disk_bytes, [] { return true; }).value();
    std::uint64_t fetched = 0;
    for (const auto& piece : plan_refresh(find_disk(had, ""), copied.disks(0), damaged)) {
      std::vector<std::string> files;
      for (const auto& layer : piece.layers) {
        files.push_back(directory / ("layer" + std::to_string(files.size())));
        EXPECT_TRUE(write_file(files.back(),
                               stored.at(layer_file("", piece.number, layer.generation)), false));
        fetched += layer.bytes;
      }
      EXPECT_TRUE(writer.apply(piece, files));
    }
    EXPECT_TRUE(content_of(copy) == content_of(replica + "/data"));
    EXPECT_THAT(damage(), testing::IsEmpty());
    return fetched;
  }

  std::set<std::uint32_t> damage() const {
    return damaged_pieces(
               copy, disk_bytes, [](auto) { return true; }, [] { return true; })
        .value();
  }

  /// 0.9.0 does not know the ids.
  void drop_generation_ids() {
    auto index = parse_index(stored["index"]).value();
    index.mutable_disks(0)->clear_generation_ids();
    stored["index"] = index.SerializeAsString();
  }

  test::temporary_directory directory;
  std::string copy;
  pb::BackupIndex copied;
  const std::string replica = disks::directory_of(directory.path(), "d");
  std::mt19937_64 random{
      static_cast<std::uint64_t>(testing::UnitTest::GetInstance()->random_seed())};
  stored_files stored;
};

TEST_F(layers, every_backup_equals_the_disk_after_random_writes_trims_and_rollbacks) {
  for (int night = 0; night < 25; ++night) {
    for (auto n = random() % 4; n > 0; --n) {
      const auto offset = random() % 3 * piece_bytes + random() % (3 * range_bytes + 1) / 512 * 512;
      write(offset, random() % 3 == 0 ? 0 : 1 + random() % (2 * range_bytes));
    }
    if (night % 8 == 2) {
      const auto taken = view({.mark = disks::new_kept_mark({})});
      ASSERT_TRUE(disks::disk_view::open(taken.disks[0], [] {
                    return true;
                  })->copy_to(directory / "snapshot", [](auto, auto) {}));
    }
    if (night % 8 == 6) {
      ASSERT_TRUE(
          disks::roll_back({directory.path(), "d", directory / "snapshot"}, [] { return true; }));
      ASSERT_TRUE(content_of(replica + "/data") == content_of(directory / "snapshot")) << night;
    }
    back_up(random() % 2 == 0 ? limits::GiB : limits::MiB);
    ASSERT_TRUE(restored() == content_of(replica + "/data")) << night;
  }
}

TEST_F(layers, every_copy_equals_the_disk_through_skipped_full_and_older_backups) {
  for (int night = 0; night < 60 && !HasFailure(); ++night) {
    for (auto n = random() % 4; n > 0; --n) {
      const auto offset = random() % 3 * piece_bytes + random() % (3 * range_bytes + 1) / 512 * 512;
      write(offset, random() % 3 == 0 ? 0 : 1 + random() % range_bytes);
    }
    if (random() % 4 == 0) stored.clear();
    back_up();
    if (random() % 5 == 0) drop_generation_ids();
    if (random() % 3 != 0) refresh();
  }
}

TEST_F(layers, a_refresh_fetches_what_the_backups_have_added_and_what_is_damaged) {
  write(0, 20 * range_bytes);
  write(piece_bytes, range_bytes);
  back_up();
  EXPECT_EQ(refresh(), layer_bytes(20) + layer_bytes(1));
  write(range_bytes, page);
  back_up();
  EXPECT_EQ(refresh(), layer_bytes(1));
  back_up();
  EXPECT_EQ(refresh(), 0U);
  const unique_fd fd{::open(copy.c_str(), O_WRONLY | O_CLOEXEC)};
  for (const auto offset : {piece_bytes + page, disk_bytes - 3})  // in data, and in a hole
    ASSERT_TRUE(write_at(fd.get(), offset, "rot", {}));
  EXPECT_THAT(damage(), testing::ElementsAre(1, 2));
  EXPECT_EQ(refresh(damage()), layer_bytes(1));
}

TEST_F(layers, a_copy_refuses_a_malformed_layer) {
  const auto writer = [this] {
    return copy_writer::create(directory / "copy", {}, disk_bytes, [] { return true; }).value();
  };
  const std::string header(piece_ranges - 1, unchanged_range);
  for (const auto& layer : {header, header + "?", header + data_range, header + ".x"}) {
    ASSERT_TRUE(write_file(directory / "layer", layer, false));
    EXPECT_EQ(writer().apply({.starts_over = true}, {directory / "layer"}).error().code,
              errc::invalid_state);
  }
}

TEST_F(layers, a_backup_reads_the_changed_ranges_and_a_restore_writes_only_data) {
  write(0, 10 * range_bytes);
  EXPECT_EQ(back_up(), 10 * range_bytes);
  EXPECT_EQ(back_up(), 0U);
  write(range_bytes + page, page);
  write(20 * range_bytes, page);
  write(3 * range_bytes, 0);
  EXPECT_EQ(back_up(), 2 * range_bytes);
  EXPECT_TRUE(restored() == content_of(replica + "/data"));
  EXPECT_LE(allocated_bytes_of(directory / "raw"), 9 * range_bytes + 2 * page);
}

TEST_F(layers, a_piece_starts_over_when_its_layers_outweigh_the_first) {
  write(0, 10 * range_bytes);
  back_up();
  write(0, 5 * range_bytes);
  EXPECT_EQ(back_up(), 5 * range_bytes);
  write(0, 1);
  EXPECT_EQ(back_up(), 10 * range_bytes);
}

TEST_F(layers, a_piece_starts_over_at_its_limit_of_layers) {
  write(0, 50 * range_bytes);
  back_up();
  int nights = 1;
  for (write(0, 1); back_up() == range_bytes && nights < 100; write(0, 1)) ++nights;
  EXPECT_EQ(nights, 24);
}

TEST_F(layers, a_revoked_view_gives_no_backup) {
  const auto taken = view({});
  fs::create_directory(directory / "files");
  layer_writer writer{taken,
                      {directory / "files", limits::GiB, [] { return true; }, [](auto, auto) {}}};
  ASSERT_TRUE(writer.begin({}));
  taken.lease->is_revoked = true;
  EXPECT_THAT(writer.write_batch().error().message, testing::HasSubstr("was started, migrated"));
  EXPECT_FALSE(writer.is_complete());
}

TEST_F(layers, a_malformed_archive_counts_as_damage) {
  const auto layer = "D" + std::string(piece_ranges - 1, '.') + std::string(range_bytes, 'x');
  const auto entry = tar_entry("disk/0/0/b", layer);
  EXPECT_TRUE(unpack(entry + tar_entry("disk/0/0/c", layer)));
  for (const auto& archive :
       {entry + tar_entry("disk/0/0/a", layer), entry.substr(0, 9000), "x" + entry.substr(1),
        tar_entry("disk/3/3/a", layer), tar_entry("disk/0/x/a", layer),
        tar_entry("disk/0/0/a", layer + "more"), tar_entry("disk/0/0/a", "D"),
        tar_entry("disk/0/0/a", std::string(layer.size(), '\0'))}) {
    const auto done = unpack(archive);
    ASSERT_FALSE(done) << archive.c_str();
    EXPECT_EQ(done.error().cause, problem::damaged);
  }
}

TEST_F(layers, an_inconsistent_index_is_rejected) {
  back_up();
  const auto is_accepted = [this](const auto& change) {
    auto index = parse_index(stored["index"]).value();
    change(*index.mutable_disks(0)->mutable_pieces(0));
    return parse_index(index.SerializeAsString()).has_value();
  };
  EXPECT_TRUE(is_accepted([](auto& piece) { piece.set_ranges(0, piece_ranges); }));
  EXPECT_FALSE(is_accepted([](auto& piece) { piece.set_ranges(0, piece_ranges + 1); }));
  EXPECT_FALSE(is_accepted([](auto& piece) { piece.set_number(3); }));
  EXPECT_FALSE(is_accepted([](auto& piece) { piece.set_generations(0, 2); }));
  EXPECT_FALSE(is_accepted([](auto& piece) { piece.clear_ranges(); }));
}

}  // namespace
}  // namespace blixard::backups

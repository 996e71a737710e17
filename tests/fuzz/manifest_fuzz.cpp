// Fuzzes what a restore reads from a backup target: the manifest, the index and the layers. The
// first byte of the input selects one of them.
#include "runtime/backups/archive/manifest.hpp"

#include <google/protobuf/stubs/logging.h>
#include <sys/mman.h>
#include <unistd.h>

#include <filesystem>
#include <map>
#include <nlohmann/json.hpp>
#include <set>
#include <utility>

#include "messages/unique_fd.hpp"
#include "runtime/backups/restore/layer_reader.hpp"
#include "runtime/base/files/sparse.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/formats/tar_header.hpp"
#include "tests/fuzz/fuzz.hpp"

namespace blixard::fuzz {
namespace {

using backups::piece_bytes;
using backups::piece_ranges;
using backups::range_bytes;

void check_manifest(std::string_view text) {
  const std::filesystem::path path = "/nonexistent/web.qcow2";
  const auto parsed = archive::parse_manifest(whole(text).text(), path);
  if (!parsed) {
    CHECK(!parsed.error().message.empty());
    return;
  }
  std::set<std::string> names;
  for (const auto& file : parsed->files) {
    CHECK(std::filesystem::path{file.path}.parent_path() == path.parent_path());
    CHECK(names.insert(file.disk).second && file.disk.find('/') == std::string::npos);
  }
  const auto written = archive::text_of(*parsed);
  const auto again = archive::parse_manifest(written, path);
  // Protobuf prints the entries of a map in any order.
  CHECK(again && nlohmann::json::parse(archive::text_of(*again)) == nlohmann::json::parse(written));
}

void check_index(std::string_view bytes) {
  const auto index = backups::parse_index(std::string{bytes});
  if (!index) return;
  CHECK(backups::parse_index(index->SerializeAsString()).has_value());
  for (const auto& disk : index->disks()) {
    std::set<std::string> files;
    for (const auto& piece : disk.pieces()) {
      CHECK_LT(piece.number() * piece_bytes, disk.bytes());
      for (const auto generation : piece.generations()) {
        CHECK_LE(generation, index->generation());
        CHECK(files.insert(backups::layer_file(disk.name(), piece.number(), generation)).second);
      }
    }
    CHECK_LE(backups::layer_bytes(disk), files.size() * backups::layer_bytes(piece_ranges));
  }
}

/// The last piece and its last range are incomplete.
constexpr std::uint64_t disk_bytes = piece_bytes + 2 * range_bytes + 512;

struct built_layers {
  std::string archive;
  std::map<std::uint64_t, char> ranges;  // by offset: the byte that the newest layer fills it with
  bool is_predictable = true;            // `ranges` is what a reader that succeeds must write
};

/// Each entry is a tar type, a piece, a file name, an amount that falsifies its size, and the
/// changed ranges with their letters.
built_layers layers_from(input in) {
  constexpr char layers_max = 6;
  built_layers out;
  unsigned previous_piece = 0;
  for (char fill = 1; !in.empty() && fill <= layers_max; ++fill) {
    formats::tar_header entry{static_cast<char>(in.byte())};
    const auto piece = in.byte() % 3U;
    const auto name = in.text(in.byte() % 8U);
    entry.name = "disk/0/" + std::to_string(piece) + "/" + std::string{name};
    const auto excess = in.byte();
    std::string layer(piece_ranges, backups::unchanged_range);
    std::set<std::uint32_t> changed;
    for (auto count = in.byte() % 4U; count > 0; --count) {
      const auto range = *changed.insert(in.word() % piece_ranges).first;
      layer[range] = static_cast<char>(in.byte());
    }
    // restic delivers the layers of a piece together.
    if (excess != 0 || name.find('/') != name.npos || std::exchange(previous_piece, piece) > piece)
      out.is_predictable = false;
    for (const auto range : changed) {
      const bool is_data = layer[range] == backups::data_range;
      if (is_data) layer.append(range_bytes, fill);
      if (entry.is_file() && layer[range] != backups::unchanged_range)
        out.ranges.emplace(piece * piece_bytes + range * range_bytes, is_data ? fill : '\0');
    }
    entry.bytes = layer.size() + (excess < 128 ? excess : std::uint64_t{1} << excess % 64U);
    out.archive += formats::encode_tar_header(entry, 0) + layer;
  }
  return out;
}

/// Returns the disk, or no descriptor if the layers are rejected.
unique_fd unpack(input archive, std::size_t chunk_bytes) {
  unique_fd disk{::memfd_create("disk", MFD_CLOEXEC)};
  CHECK(disk && ::ftruncate(disk.get(), disk_bytes) == 0);
  backups::layer_reader reader{disk.get(), disk_bytes};
  backups::store::done done;
  while (done && !archive.empty()) done = reader.add(archive.text(chunk_bytes));
  if (done) done = reader.end();
  CHECK(done || done.error().cause == backups::problem::damaged);
  CHECK_EQ(::lseek(disk.get(), 0, SEEK_END), static_cast<off_t>(disk_bytes));
  return done ? std::move(disk) : unique_fd{};
}

void check_layers(input in) {
  const std::size_t chunk_bytes = in.word() + 300;
  const auto built = layers_from(in);
  const auto disk = unpack(input{built.archive}, chunk_bytes);
  CHECK_EQ(static_cast<bool>(disk), static_cast<bool>(unpack(input{built.archive}, SIZE_MAX)));
  if (!disk || !built.is_predictable) return;
  for (const auto& [at, fill] : built.ranges) {
    const auto got = read_text_at(disk.get(), at, range_bytes, {}).value();
    CHECK(got == std::string(got.size(), fill));
  }
  for (auto at = next_data(disk.get(), 0); at < disk_bytes;
       at = next_data(disk.get(), at + range_bytes))
    CHECK(built.ranges.contains(at) || read_text_at(disk.get(), at, 1, {}) == std::string(1, '\0'));
}

}  // namespace

void one(input in) {
  const auto kind = in.byte() % 3;
  if (kind == 0) check_manifest(in.rest());
  if (kind == 1) check_index(in.rest());
  if (kind == 2) check_layers(in);
}

std::vector<std::string> examples() {
  // Silence Protobuf's log, because parse errors are normal in fuzzing.
  google::protobuf::SetLogHandler(nullptr);
  archive::manifest manifest{.taken_ms = 1'700'000'000'000, .has_layers = true};
  manifest.spec.set_name("web");
  manifest.spec.mutable_qemu()->add_backing_images("base");
  manifest.had.set_uuid(std::string(16, 'u'));
  manifest.had.add_nics()->set_mac("123456");
  manifest.networks.emplace_back().set_name("lan");
  manifest.rules.emplace_back();
  manifest.services.emplace_back();
  manifest.files = {{"", "web.qcow2", 512, 1, 9, "hash"}, {"data", "data.qcow2", 512, 2, 9}};
  pb::BackupIndex index;
  index.set_generation(3);
  auto& disk = *index.add_disks();
  disk.set_bytes(disk_bytes);
  disk.add_bases()->set_mark(7);
  for (const std::uint32_t number : {0U, 1U}) {
    auto& piece = *disk.add_pieces();
    piece.set_number(number);
    for (const std::uint32_t generation : {1U, 3U}) {
      piece.add_generations(generation);
      piece.add_ranges(5);
    }
  }
  const auto layer = [](char type, char piece, char name, char first, char third) {
    return std::string{type, piece, 1, name, 0, 2, 0, 0, first, 2, 0, third};
  };
  return {std::string{'\0'} + archive::text_of(manifest),
          std::string{'\0'} + R"({"spec":{"name":"a"},"attached":[{"name":"b"}],"running":false})",
          "\1" + index.SerializeAsString(),
          "\2ab" + layer('0', 0, 'a', 'Z', 'D') + layer('0', 0, 'b', 'D', 'D'),
          "\2ab" + layer('x', 0, 'a', '.', '.') + layer('0', 1, 'a', '.', 'D')};
}

}  // namespace blixard::fuzz

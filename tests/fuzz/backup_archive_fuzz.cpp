// Fuzzes the tar archive that `backup restore` reads from an HTTP request. The input lists the
// entries, and the target adds their headers, so that mutations are not lost to the checksums.
#include "runtime/cli/commands/data/backup_archive.hpp"

#include "runtime/backups/archive/qcow2_file.hpp"
#include "runtime/formats/bytes.hpp"
#include "runtime/formats/tar_header.hpp"
#include "tests/fuzz/fuzz.hpp"

namespace blixard::fuzz {
namespace {

constexpr char without_header = '-';

struct built_archive {
  std::string bytes;
  std::vector<std::string_view> files;
  bool has_true_sizes = true;  // `files` is then what a reader must find
};

/// Each entry is a type, an amount that falsifies its size, and its content.
built_archive archive_from(input in) {
  built_archive out;
  while (!in.empty()) {
    formats::tar_header header{static_cast<char>(in.byte()), "name"};
    const auto excess = in.byte();
    const auto content = in.text(in.word());
    header.bytes = content.size() + (excess < 128 ? excess : std::uint64_t{1} << excess % 64U);
    if (header.type != without_header) out.bytes += formats::encode_tar_header(header, 0);
    out.bytes += content;
    if (header.type != without_header) out.bytes.resize(formats::whole_sectors(out.bytes.size()));
    if (header.is_file()) out.files.push_back(content);
    if (excess != 0 || header.type == without_header ||
        (!header.is_file() && content.find("size=") != content.npos))
      out.has_true_sizes = false;
  }
  out.bytes += cli::tar_end();
  return out;
}

class request_body final : public cli::file_stream {
 public:
  /// If `stalls` is true, every other read finds no data.
  request_body(std::string_view bytes, bool stalls) : in_(bytes), stalls_(stalls) {}
  [[nodiscard]] std::uint64_t unread() const override { return in_.rest().size(); }
  [[nodiscard]] std::optional<std::string> take(std::size_t bytes) override {
    CHECK_LE(bytes, unread());
    if (stalls_ && ++reads_ % 2 != 0) return std::nullopt;
    return std::string{in_.text(bytes)};
  }
  void open(std::string_view /*name*/, std::optional<std::uint64_t> /*bytes*/) override {}
  [[nodiscard]] bool has_capacity() override { return false; }
  void write(std::string_view /*bytes*/) override {}

 private:
  input in_;
  const bool stalls_;
  std::size_t reads_ = 0;
};

using disk_list = std::vector<std::string>;

tl::expected<disk_list, error> read_disks(request_body body, std::size_t chunk_bytes) {
  cli::archive_reader reader{body};
  auto manifest = reader.begin();
  while (manifest && !*manifest) manifest = reader.begin();
  if (!manifest) return tl::unexpected(manifest.error());
  disk_list out;
  for (const auto& file : (*manifest)->files) {
    auto& disk = out.emplace_back();
    while (disk.size() < file.bytes) {
      const auto chunk = reader.next(chunk_bytes);
      if (!chunk) return tl::unexpected(chunk.error());
      disk += chunk->value_or("");
    }
    CHECK_EQ(disk.size(), file.bytes);
    const auto head = archive::qcow2_head_of(std::string_view{disk}.substr(0, chunk_bytes));
    CHECK(head && head->id == file.id && head->disk_bytes == file.disk_bytes);
  }
  return out;
}

std::string entry(char type, std::string_view content) {
  return std::string{type, '\0'} + counted(content);
}

}  // namespace

void one(input in) {
  const auto built = archive_from(in);
  // The reader needs a disk's header, up to qcow2_head::bytes, within one chunk.
  const auto disks = read_disks({built.bytes, false}, SIZE_MAX);
  const auto in_chunks = read_disks({built.bytes, true}, archive::qcow2_head::bytes);
  CHECK_EQ(disks.has_value(), in_chunks.has_value());
  if (!disks) {
    CHECK(!disks.error().message.empty() && !disks.error().hint.empty());
    CHECK(disks.error().code == errc::invalid_argument || disks.error().code == errc::conflict);
    return;
  }
  CHECK(*disks == *in_chunks);
  for (std::size_t i = 0; built.has_true_sizes && i < disks->size(); ++i)
    CHECK((*disks)[i] == built.files.at(i + 1));
}

std::vector<std::string> examples() {
  const auto disk = [](std::uint64_t id) {
    archive::qcow2_layout layout{512, id};
    layout.close();
    return layout.next_metadata_cluster().substr(0, 128);
  };
  const auto one_disk = entry('0', R"({"spec":{},"id":"1","disk_bytes":512,"bytes":128})");
  const auto two_disks =
      entry('0', R"({"spec":{},"id":"1","disk_bytes":512,"bytes":128,"attached":[)"
                 R"({"name":"a","id":"2","disk_bytes":512,"bytes":128,"sha256":"ab"}]})");
  // This disk takes two chunks. It extends over the headers of the empty entries after it.
  auto long_disk = entry('0', R"({"spec":{},"id":"1","disk_bytes":512,"bytes":4608})") +
                   entry('x', "13 size=4608\n") + entry('0', disk(1));
  for (int i = 0; i < 8; ++i) long_disk += entry('5', "");
  return {one_disk + entry('0', disk(1)), long_disk,
          two_disks + entry('L', "name") + entry('0', disk(1)) + entry('0', disk(2)) + two_disks,
          entry('5', "") + one_disk + entry('x', "12 size=128\n") + entry('\0', disk(1))};
}

}  // namespace blixard::fuzz

#include "runtime/images/cd.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <cstdint>
#include <string_view>

#include "messages/unique_fd.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/formats/identify.hpp"
#include "runtime/formats/partitions.hpp"
#include "runtime/formats/qcow2.hpp"
#include "runtime/images/files.hpp"

namespace blixard::images {
namespace {

using namespace std::string_view_literals;
using formats::little;

constexpr std::size_t cd_sector_bytes = 2048;
constexpr std::uint64_t first_descriptor = 16;
constexpr std::uint64_t boot_record = 17;
constexpr std::string_view primary_descriptor = "\1CD001"sv;

/// Reads one sector. Bytes beyond the end of the file are zero, and so is an unreadable sector:
/// hashing the file reports that error.
std::string cd_sector(const std::string& path, std::uint64_t number) {
  const unique_fd fd{::open(path.c_str(), O_RDONLY | O_CLOEXEC)};
  auto out = read_text_at(fd.get(), number * cd_sector_bytes, cd_sector_bytes, {}).value_or("");
  out.resize(cd_sector_bytes);
  return out;
}

/// Parses the boot catalogue. It consists of 32-byte entries: a header that names a platform,
/// followed by that platform's boot entries. The first header has one entry; later headers have a
/// count.
void read_catalogue(std::string_view catalogue, pb::Cd& cd) {
  constexpr std::size_t entry_bytes = 32;
  if (catalogue[0] != '\1' || catalogue.substr(30, 2) != "\x55\xaa") return;
  char platform = catalogue[1];
  for (auto at = entry_bytes; at < catalogue.size(); at += entry_bytes) {
    const char kind = catalogue[at];
    if (kind == '\x90' || kind == '\x91') platform = catalogue[at + 1];
    if (kind == '\x88' && platform == '\0') cd.set_bios(true);
    if (kind == '\x88' && platform == '\xef') cd.set_uefi(true);
  }
}

}  // namespace

std::optional<pb::Cd> cd_in(const std::string& path) {
  const auto head = read_file(path, boot_record * cd_sector_bytes).value_or("");
  const auto file = formats::in_memory(head);
  if (!formats::has_cd_signature(file) || head.starts_with(formats::qcow2_magic))
    return std::nullopt;
  pb::Cd out;
  out.set_is_disk_too(formats::has_boot_signature(file));
  constexpr std::size_t catalogue_at = 71;
  const auto record = cd_sector(path, boot_record);
  if (record.starts_with("\0CD001\1EL TORITO SPECIFICATION"sv))
    read_catalogue(cd_sector(path, little(record, catalogue_at, 4)), out);
  return out;
}

void record_cd_info(const std::string& path, pb::Image& image) {
  const auto cd = cd_in(path);
  if (!cd) return;
  *image.mutable_cd() = *cd;
  if (cd->is_disk_too()) return;
  if (cd->bios()) image.set_firmware(cd->uefi() ? pb::FIRMWARE_BOTH : pb::FIRMWARE_BIOS);
  if (!cd->bios()) image.set_firmware(cd->uefi() ? pb::FIRMWARE_UEFI : pb::FIRMWARE_NONE);
}

tl::expected<void, error> check_cd_complete(const std::string& path, const std::string& shown) {
  constexpr std::size_t blocks_at = 80;
  constexpr std::size_t block_bytes_at = 128;
  const auto volume = cd_sector(path, first_descriptor);
  if (!volume.starts_with(primary_descriptor)) return {};
  const auto bytes = little(volume, blocks_at, 4) * little(volume, block_bytes_at, 2);
  const auto file_bytes = size_of(path);
  if (bytes <= file_bytes) return {};
  return tl::unexpected(make_error(errc::invalid_argument,
                                   shown + " is incomplete: the file has " +
                                       format_size(file_bytes) + ", but the CD should have " +
                                       format_size(bytes),
                                   "copy or download it again, and compare its sha256"));
}

}  // namespace blixard::images

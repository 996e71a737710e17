#include "runtime/images/cd.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <cstdint>
#include <string_view>

#include "messages/unique_fd.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/images/files.hpp"

namespace blixard::images {
namespace {

using namespace std::string_view_literals;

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

/// Decodes a little-endian number.
std::uint64_t cd_number(std::string_view bytes) {
  std::uint64_t out = 0;
  for (auto i = bytes.size(); i-- > 0;) out = out << 8U | static_cast<unsigned char>(bytes[i]);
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
  const auto first = cd_sector(path, 0);
  if (cd_sector(path, first_descriptor).compare(1, 5, "CD001") != 0 || first.starts_with("QFI\xfb"))
    return std::nullopt;
  pb::Cd out;
  out.set_is_disk_too(first.compare(510, 2, "\x55\xaa") == 0);
  constexpr std::size_t catalogue_at = 71;
  const auto record = cd_sector(path, boot_record);
  if (record.starts_with("\0CD001\1EL TORITO SPECIFICATION"sv))
    read_catalogue(cd_sector(path, cd_number(record.substr(catalogue_at, 4))), out);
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
  const auto bytes =
      cd_number(volume.substr(blocks_at, 4)) * cd_number(volume.substr(block_bytes_at, 2));
  const auto file_bytes = size_of(path);
  if (bytes <= file_bytes) return {};
  return tl::unexpected(make_error(errc::invalid_argument,
                                   shown + " is incomplete: the file has " +
                                       format_size(file_bytes) + ", but the CD should have " +
                                       format_size(bytes),
                                   "copy or download it again, and compare its sha256"));
}

}  // namespace blixard::images

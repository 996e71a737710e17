#include "runtime/cli/commands/data/backup_archive.hpp"

#include <algorithm>
#include <charconv>
#include <utility>

#include "runtime/backups/archive/qcow2_file.hpp"
#include "runtime/cli/core/build_helpers.hpp"

namespace blixard::cli {
namespace {

constexpr std::size_t tar_block = 512;
constexpr std::size_t tar_extra_max_bytes = 16 * tar_block;
/// Returned by archive_reader::remaining_member_bytes() instead of a size at the end of the
/// archive.
constexpr std::uint64_t no_more_members = UINT64_MAX;

struct tar_field {
  std::size_t at;
  std::size_t bytes;
};
constexpr tar_field tar_name{0, 100};
constexpr tar_field tar_mode{100, 8};
constexpr tar_field tar_owner{108, 8};
constexpr tar_field tar_group{116, 8};
constexpr tar_field tar_size{124, 12};
constexpr tar_field tar_time{136, 12};
constexpr tar_field tar_sum{148, 8};
constexpr std::size_t tar_type_at = 156;
constexpr std::size_t tar_magic_at = 257;

std::uint64_t round_up_to_block(std::uint64_t bytes) {
  return (bytes + tar_block - 1) / tar_block * tar_block;
}

/// Writes a header field in octal, or in GNU's base-256 format (first byte 0x80) if the value is
/// too large.
void put_tar_number(std::string& header, tar_field field, std::uint64_t value) {
  const bool is_octal = value >> (3 * (field.bytes - 1)) == 0;
  if (!is_octal) header[field.at] = '\x80';
  for (std::size_t i = field.bytes - 1; i > 0; --i, value >>= is_octal ? 3U : 8U)
    if (is_octal)
      header[field.at + i - 1] = static_cast<char>('0' + (value & 7U));
    else
      header[field.at + i] = static_cast<char>(value);
}

std::uint64_t tar_number(std::string_view header, tar_field field) {
  const auto text = header.substr(field.at, field.bytes);
  std::uint64_t value = 0;
  if (text.front() == '\x80') {
    for (const char c : text.substr(1)) value = value << 8U | static_cast<unsigned char>(c);
  } else if (const auto first = text.find_first_not_of(' '); first != std::string_view::npos) {
    std::from_chars(text.data() + first, text.data() + text.size(), value, 8);
  }
  return value;
}

std::uint64_t header_checksum(std::string header) {
  header.replace(tar_sum.at, tar_sum.bytes, tar_sum.bytes, ' ');
  std::uint64_t sum = 0;
  for (const char c : header) sum += static_cast<unsigned char>(c);
  return sum;
}

std::string header_of_type(char type, std::string_view name, std::uint64_t bytes,
                           std::int64_t time_ms) {
  std::string header(tar_block, '\0');
  name.copy(header.data(), tar_name.bytes);
  put_tar_number(header, tar_mode, 0600);  // the manifest may contain a password hash
  put_tar_number(header, tar_owner, 0);
  put_tar_number(header, tar_group, 0);
  put_tar_number(header, tar_size, bytes);
  put_tar_number(header, tar_time, static_cast<std::uint64_t>(time_ms / 1000));
  header[tar_type_at] = type;
  constexpr std::string_view magic = "ustar  ";
  magic.copy(header.data() + tar_magic_at, magic.size());
  put_tar_number(header, tar_sum, header_checksum(header));
  return header;
}

std::string padded_to_block(std::string_view text) {
  std::string out{text};
  out.resize(round_up_to_block(out.size()));
  return out;
}

/// Returns the size in a pax extended header, which is how POSIX tar stores sizes of 8 GiB or more.
std::optional<std::uint64_t> pax_size_in(std::string_view records) {
  constexpr std::string_view key = " size=";
  const auto at = records.find(key);
  if (at == std::string_view::npos) return std::nullopt;
  std::uint64_t value = 0;
  std::from_chars(records.data() + at + key.size(), records.data() + records.size(), value);
  return value;
}

tl::unexpected<error> bad_archive(const std::string& why, errc code = errc::invalid_argument) {
  return build::refuse(
      why,
      "send the output of GET /v1/backup/create, or a tar archive that contains FILE.json, FILE "
      "and then the attached disks in the order that FILE.json lists them",
      code);
}

std::string disk_description(const archive::manifest::file& f) {
  return f.disk.empty() ? "the VM's own disk" : "disk '" + f.disk + "'";
}

}  // namespace

std::string tar_header(std::string_view name, std::uint64_t bytes, std::int64_t time_ms) {
  auto file_header = header_of_type('0', name, bytes, time_ms);
  if (name.size() <= tar_name.bytes) return file_header;
  const auto long_name = std::string{name} + '\0';
  return header_of_type('L', "././@LongLink", long_name.size(), 0) + padded_to_block(long_name) +
         file_header;
}

std::string tar_member(std::string_view name, std::string_view text, std::int64_t time_ms) {
  return tar_header(name, text.size(), time_ms) + padded_to_block(text);
}

std::string tar_end() { return std::string(2 * tar_block, '\0'); }

// ---------------------------------------------------------------- reading

archive_reader::read<std::string> archive_reader::take(std::size_t bytes) {
  if (bytes > from_.unread()) return bad_archive("the request body is not a complete tar archive");
  return from_.take(bytes);
}

/// Returns the number of unread bytes of the current member. Between members, reads the next header
/// first.
archive_reader::read<std::uint64_t> archive_reader::remaining_member_bytes() {
  while (!member_bytes_left_) {
    const auto got = take(extra_header_bytes_.value_or(tar_block));
    if (!got) return tl::unexpected(got.error());
    if (!*got) return std::nullopt;
    const auto& bytes = **got;
    if (std::exchange(extra_header_bytes_, std::nullopt)) {
      if (const auto size = pax_size_in(bytes)) pax_size_ = size;
    } else if (bytes.find_first_not_of('\0') == std::string::npos) {
      member_bytes_left_ = no_more_members;
    } else if (tar_number(bytes, tar_sum) != header_checksum(bytes)) {
      return bad_archive("the request body is not a tar archive, or is damaged");
    } else if (const auto size = tar_number(bytes, tar_size);
               bytes[tar_type_at] == '0' || bytes[tar_type_at] == '\0') {
      member_bytes_left_ =
          std::min(std::exchange(pax_size_, std::nullopt).value_or(size), no_more_members - 1);
      extra_headers_ = 0;
    } else if (size > tar_extra_max_bytes || ++extra_headers_ > extra_headers_max) {
      return bad_archive("the archive contains entries other than regular files");
    } else {
      extra_header_bytes_ = round_up_to_block(size);
    }
  }
  return member_bytes_left_;
}

archive_reader::read<archive::manifest> archive_reader::manifest_member() {
  if (*member_bytes_left_ > manifest_max_bytes)
    return bad_archive("the archive has no valid manifest at the expected position");
  const auto got = take(round_up_to_block(*member_bytes_left_));
  if (!got) return tl::unexpected(got.error());
  if (!*got) return std::nullopt;
  auto parsed = archive::parse_manifest(std::string_view{**got}.substr(0, *member_bytes_left_), {});
  member_bytes_left_.reset();
  if (!parsed) return bad_archive("the archive has no valid manifest at the expected position");
  return std::move(*parsed);
}

archive_reader::read<archive::manifest> archive_reader::begin() {
  const auto size = remaining_member_bytes();
  if (!size) return tl::unexpected(size.error());
  if (!*size) return std::nullopt;
  auto got = manifest_member();
  if (!got || !*got) return got;
  manifest_ = std::move(**got);
  auto left = from_.unread();
  for (auto& f : manifest_.files) {
    f.path = disk_description(f);
    if (f.bytes == 0)
      return build::refuse("the manifest was written by an early release and has no file sizes",
                           "restore this backup with `blixard backup restore FILE`");
    if (f.bytes > left) return bad_archive("the archive is truncated in " + f.path);
    left -= f.bytes;
  }
  return manifest_;
}

archive_reader::read<std::string> archive_reader::chunk_of_disk(std::size_t max_bytes) {
  const auto& file = manifest_.files.at(disk_);
  const bool is_new = !member_bytes_left_;
  const auto left = remaining_member_bytes();
  if (!left) return tl::unexpected(left.error());
  if (!*left) return std::nullopt;
  const auto wrong_file = [&] {
    return bad_archive("the next file in the archive is not " + file.path + " of this backup",
                       errc::conflict);
  };
  if (is_new && *member_bytes_left_ != file.bytes) return wrong_file();
  const auto bytes = std::min<std::uint64_t>(max_bytes, *member_bytes_left_);
  const auto padding =
      bytes == *member_bytes_left_ ? round_up_to_block(file.bytes) - file.bytes : 0;
  auto got = take(bytes + padding);
  if (!got || !*got) return got;
  (*got)->resize(bytes);
  if (*member_bytes_left_ == file.bytes) {
    const auto header =
        archive::qcow2_head_of(std::string_view{**got}.substr(0, archive::qcow2_head::bytes));
    if (!header || header->id != file.id || header->disk_bytes != file.disk_bytes)
      return wrong_file();
  }
  *member_bytes_left_ -= bytes;
  if (*member_bytes_left_ != 0) return got;
  member_bytes_left_.reset();
  ++disk_;
  return got;
}

archive_reader::read<std::string> archive_reader::next(std::size_t max_bytes) {
  if (!final_chunk_) {
    auto chunk = chunk_of_disk(max_bytes);
    if (!chunk || !*chunk || disk_ < manifest_.files.size()) return chunk;
    final_chunk_ = std::move(*chunk);
  }
  const auto size = remaining_member_bytes();
  if (!size) return tl::unexpected(size.error());
  if (!*size) return std::nullopt;
  if (**size == no_more_members) return std::move(final_chunk_);
  const auto trailing = manifest_member();
  if (!trailing) return tl::unexpected(trailing.error());
  if (!*trailing) return std::nullopt;
  const auto& files = (*trailing)->files;
  if (!std::ranges::equal(files, manifest_.files, {}, &archive::manifest::file::id,
                          &archive::manifest::file::id))
    return bad_archive("the archive's two manifests belong to different backups", errc::conflict);
  for (std::size_t i = 0; i < files.size(); ++i) manifest_.files[i].sha256 = files[i].sha256;
  return std::move(final_chunk_);
}

}  // namespace blixard::cli

#include "runtime/cli/commands/data/backup_archive.hpp"

#include <algorithm>
#include <utility>

#include "runtime/backups/archive/qcow2_file.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/formats/bytes.hpp"
#include "runtime/formats/tar_header.hpp"

namespace blixard::cli {
namespace {

using formats::whole_sectors;

constexpr std::size_t tar_block = formats::sector_bytes;
constexpr std::size_t tar_extra_max_bytes = 16 * tar_block;
/// Returned by archive_reader::remaining_member_bytes() instead of a size at the end of the
/// archive.
constexpr std::uint64_t no_more_members = UINT64_MAX;

std::string padded_to_block(std::string_view text) {
  std::string out{text};
  out.resize(whole_sectors(out.size()));
  return out;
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
  auto file_header = formats::encode_tar_header({'0', std::string{name}, bytes},
                                                static_cast<std::uint64_t>(time_ms / 1000));
  if (name.size() <= formats::tar_header::name_max_bytes) return file_header;
  const auto long_name = std::string{name} + '\0';
  return formats::encode_tar_header({'L', "././@LongLink", long_name.size()}, 0) +
         padded_to_block(long_name) + file_header;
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
      formats::tar_attributes attributes;
      attributes.add_pax_records(bytes);
      if (attributes.bytes) pax_size_ = attributes.bytes;
    } else if (formats::is_tar_end(bytes)) {
      member_bytes_left_ = no_more_members;
    } else if (const auto header = formats::parse_tar_header(bytes); !header) {
      return bad_archive("the request body is not a tar archive, or is damaged");
    } else if (header->is_file()) {
      member_bytes_left_ = std::exchange(pax_size_, std::nullopt).value_or(header->bytes);
      extra_headers_ = 0;
    } else if (header->bytes > tar_extra_max_bytes || ++extra_headers_ > extra_headers_max) {
      return bad_archive("the archive contains entries other than regular files");
    } else {
      extra_header_bytes_ = whole_sectors(header->bytes);
    }
  }
  return member_bytes_left_;
}

archive_reader::read<archive::manifest> archive_reader::manifest_member() {
  if (*member_bytes_left_ > manifest_max_bytes)
    return bad_archive("the archive has no valid manifest at the expected position");
  const auto got = take(whole_sectors(*member_bytes_left_));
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
  const auto padding = bytes == *member_bytes_left_ ? whole_sectors(file.bytes) - file.bytes : 0;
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

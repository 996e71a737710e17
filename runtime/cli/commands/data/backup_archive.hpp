// A backup as one file, for who has only one: a tar archive of the files of manifest.hpp (INTERNAL
// to the procedures).
//
//   web.qcow2.json ─► web.qcow2 ─► attached disks, as the manifest lists them ─► [web.qcow2.json]
//
// Who restores needs the manifest first, and who makes a backup knows its hashes last. So it may
// come again at the end; `tar -x`, too, keeps the later one.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "runtime/backups/archive/manifest.hpp"
#include "runtime/cli/core/file_stream.hpp"

namespace blixard::cli {

/// What stands before a file's bytes, in GNU's format.
[[nodiscard]] std::string tar_head(std::string_view name, std::uint64_t bytes,
                                   std::int64_t time_ms);
/// A small file with all that stands before and behind it.
[[nodiscard]] std::string tar_member(std::string_view name, std::string_view text,
                                     std::int64_t time_ms);
[[nodiscard]] std::string tar_end();

/// Takes an archive apart as it comes. It holds one piece at a time, and believes nothing.
class archive_reader {
 public:
  static constexpr std::size_t manifest_max_bytes = std::size_t{512} * 1024;
  static constexpr int extra_heads_max = 16;  // before one file: long names, times, folders
  /// Of nothing: the stream has not got so far, see wait_for_stream(). Errors: invalid_argument,
  /// conflict.
  template <class T>
  using read = tl::expected<std::optional<T>, error>;

  explicit archive_reader(file_stream& from) : from_(from) {}

  /// First.
  [[nodiscard]] read<archive::manifest> begin();
  /// The next bytes of the disks, one disk after the other: `most`, or the rest of that disk. The
  /// very last ones come only when the archive has proved whole.
  [[nodiscard]] read<std::string> next(std::size_t most);
  /// After those: with the hashes, if the archive has any.
  [[nodiscard]] const archive::manifest& about() const noexcept { return about_; }

 private:
  [[nodiscard]] read<std::string> take(std::size_t bytes);
  [[nodiscard]] read<std::uint64_t> member();
  [[nodiscard]] read<archive::manifest> manifest_member();
  [[nodiscard]] read<std::string> chunk_of_disk(std::size_t most);

  file_stream& from_;
  archive::manifest about_;
  std::size_t disk_ = 0;                 // that is being read
  std::optional<std::uint64_t> left_;    // of the member whose head has been read
  std::optional<std::size_t> extra_;     // bytes behind a head that is no file's
  std::optional<std::uint64_t> larger_;  // the size that such a head gives the next file
  int extra_heads_ = 0;
  std::optional<std::string> last_;  // of the last disk, held back
};

}  // namespace blixard::cli

// Writes and reads a backup as a single tar archive, for HTTP clients, which transfer only one
// stream (internal to the CLI). The archive contains the files that manifest.hpp describes, in this
// order:
//
//   web.qcow2.json ─► web.qcow2 ─► attached disks, in manifest order ─► [web.qcow2.json]
//
// A restore needs the manifest first, but the hashes of the disks are known only at the end of a
// backup. The manifest may therefore appear a second time, with the hashes. `tar -x` also keeps the
// later one.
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

/// Returns the GNU tar header that precedes a file's contents.
[[nodiscard]] std::string tar_header(std::string_view name, std::uint64_t bytes,
                                     std::int64_t time_ms);
/// Returns a complete archive member for a small file: header, contents and padding.
[[nodiscard]] std::string tar_member(std::string_view name, std::string_view text,
                                     std::int64_t time_ms);
[[nodiscard]] std::string tar_end();

/// Parses an archive incrementally from a stream. The reader buffers only one chunk at a time, and
/// treats all input as untrusted.
class archive_reader {
 public:
  static constexpr std::size_t manifest_max_bytes = std::size_t{512} * 1024;
  /// The most non-file headers (long names, times, directories) that may precede one file.
  static constexpr int extra_headers_max = 16;
  /// The result of a read. It holds nullopt if the stream has not delivered enough data yet; see
  /// wait_for_stream(). Errors: invalid_argument, conflict.
  template <class T>
  using read = tl::expected<std::optional<T>, error>;

  explicit archive_reader(file_stream& from) : from_(from) {}

  /// Reads the leading manifest. Call this first.
  [[nodiscard]] read<archive::manifest> begin();
  /// Reads the next `max_bytes` bytes of the current disk, or the rest of that disk. The disks
  /// follow one another. The final chunk is withheld until the archive is known to be complete.
  [[nodiscard]] read<std::string> next(std::size_t max_bytes);
  /// Returns the manifest. After the final chunk it includes the hashes, if the archive has them.
  [[nodiscard]] const archive::manifest& current_manifest() const noexcept { return manifest_; }

 private:
  [[nodiscard]] read<std::string> take(std::size_t bytes);
  [[nodiscard]] read<std::uint64_t> remaining_member_bytes();
  [[nodiscard]] read<archive::manifest> manifest_member();
  [[nodiscard]] read<std::string> chunk_of_disk(std::size_t max_bytes);

  file_stream& from_;
  archive::manifest manifest_;
  std::size_t disk_ = 0;                            // index of the disk being read
  std::optional<std::uint64_t> member_bytes_left_;  // unread bytes of the current member
  std::optional<std::size_t> extra_header_bytes_;   // bytes that follow a non-file header
  std::optional<std::uint64_t> pax_size_;           // the next file's size, from a pax header
  int extra_headers_ = 0;
  std::optional<std::string> final_chunk_;  // the final chunk, while it is withheld
};

}  // namespace blixard::cli

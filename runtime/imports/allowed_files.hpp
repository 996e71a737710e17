// Decides which files a descriptor may refer to. A descriptor is untrusted and could name
// /etc/shadow as a disk, so its paths are never followed. Only their trailing components are looked
// up:
//
//   in an OVA                the name of a member; nothing outside the archive
//   in --files directories   any suffix of the path, including symlinks and block devices (volumes)
//   next to the descriptor   as a fallback, the file name alone; no hidden files or symlinks
//
// All files are opened read-only.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <utility>
#include <vector>

#include "messages/errc.hpp"
#include "runtime/imports/bytes.hpp"
#include "runtime/imports/tar.hpp"

namespace blixard::imports {

/// A file, or a byte range within a file.
struct file_range {
  std::string name;  // the name for messages
  std::string path;
  std::uint64_t offset = 0;
  std::uint64_t bytes = 0;
};

/// Returns the whole range of a regular file or block device. Errors: not_found, invalid_argument,
/// permission_denied.
[[nodiscard]] tl::expected<file_range, error> whole_file(const std::string& path);
/// The returned reader keeps the file open.
[[nodiscard]] readable open_range(const file_range& s);
/// Returns true if QEMU or a compatible program holds a write lock on the file.
[[nodiscard]] bool is_in_use(const std::string& path);

class allowed_files {
 public:
  /// `descriptor_dir` is the descriptor's directory, and `search_dirs` lists the --files
  /// directories.
  allowed_files(std::string descriptor_dir, std::vector<std::string> search_dirs)
      : descriptor_dir_(std::move(descriptor_dir)), search_dirs_(std::move(search_dirs)) {}
  allowed_files(std::string archive, std::vector<tar_member> members)
      : archive_(std::move(archive)), members_(std::move(members)) {}

  /// Returns the first of `names` that exists. Errors: not_found; those of whole_file.
  [[nodiscard]] tl::expected<file_range, error> find(const std::vector<std::string>& names) const;

 private:
  [[nodiscard]] std::optional<file_range> in_archive(std::string_view name) const;
  /// Returns an empty string if the file is not found.
  [[nodiscard]] std::string path_of(std::string name) const;

  std::string descriptor_dir_;
  std::vector<std::string> search_dirs_;
  std::string archive_;  // if set, the two members above are unused
  std::vector<tar_member> members_;
};

}  // namespace blixard::imports

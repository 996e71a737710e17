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
struct stretch {
  std::string name;  // the name for messages
  std::string path;
  std::uint64_t offset = 0;
  std::uint64_t bytes = 0;
};

/// Returns the whole range of a regular file or block device. Errors: not_found, invalid_argument,
/// permission_denied.
[[nodiscard]] tl::expected<stretch, error> whole_file(const std::string& path);
/// The returned reader keeps the file open.
[[nodiscard]] readable open_stretch(const stretch& s);
/// Returns true if QEMU or a compatible program holds a write lock on the file.
[[nodiscard]] bool is_in_use(const std::string& path);

class shelf {
 public:
  /// `beside` is the descriptor's directory, and `named` lists the --files directories.
  shelf(std::string beside, std::vector<std::string> named)
      : beside_(std::move(beside)), named_(std::move(named)) {}
  shelf(std::string archive, std::vector<tar_member> members)
      : archive_(std::move(archive)), members_(std::move(members)) {}

  /// Returns the first of `names` that exists. Errors: not_found; those of whole_file.
  [[nodiscard]] tl::expected<stretch, error> find(const std::vector<std::string>& names) const;

 private:
  [[nodiscard]] std::optional<stretch> in_archive(std::string_view name) const;
  /// Returns an empty string if the file is not found.
  [[nodiscard]] std::string path_of(std::string name) const;

  std::string beside_;
  std::vector<std::string> named_;
  std::string archive_;  // if set, the two members above are unused
  std::vector<tar_member> members_;
};

}  // namespace blixard::imports

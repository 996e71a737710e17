// Which files a descriptor may mean. It is somebody else's text, and may name /etc/shadow as a
// disk: so its paths are never followed, and only their ends are looked for,
//
//   in an OVA                the name of a member; nothing outside
//   in folders of --files    any end of the path; also links and block devices, as volumes are
//   beside the descriptor    then the last part alone: no hidden file, no link
//
// Everything is opened for reading only.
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

/// A file, or a stretch of one.
struct stretch {
  std::string name;  // for a person
  std::string path;
  std::uint64_t offset = 0;
  std::uint64_t bytes = 0;
};

/// All of a regular file or block device. Errors: not_found, invalid_argument, permission_denied.
[[nodiscard]] tl::expected<stretch, error> whole_file(const std::string& path);
/// Keeps the file open.
[[nodiscard]] readable open_stretch(const stretch& s);
/// Whether a QEMU, or a program of its kind, has locked it.
[[nodiscard]] bool is_in_use(const std::string& path);

class shelf {
 public:
  /// `beside`: the descriptor's folder. `named`: those of --files.
  shelf(std::string beside, std::vector<std::string> named)
      : beside_(std::move(beside)), named_(std::move(named)) {}
  shelf(std::string archive, std::vector<tar_member> members)
      : archive_(std::move(archive)), members_(std::move(members)) {}

  /// The first of these names that is there. Errors: not_found; as whole_file.
  [[nodiscard]] tl::expected<stretch, error> find(const std::vector<std::string>& names) const;

 private:
  [[nodiscard]] std::optional<stretch> in_archive(std::string_view name) const;
  /// Empty: it is not there.
  [[nodiscard]] std::string path_of(std::string name) const;

  std::string beside_;
  std::vector<std::string> named_;
  std::string archive_;  // instead of both
  std::vector<tar_member> members_;
};

}  // namespace blixard::imports

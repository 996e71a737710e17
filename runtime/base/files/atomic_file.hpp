// Writes a file atomically: it replaces any previous file only when it is complete and durable.
// Until then the data is in PATH.tmp, which is locked so that only one process writes it. An
// unfinished file is removed, unless the process is killed or the host crashes (see
// remove_abandoned).
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <functional>
#include <span>
#include <string>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/unique_fd.hpp"

namespace blixard {

class atomic_file {
 public:
  using done = tl::expected<void, error>;

  /// `temporary` is the path to write to, which must be in the same directory; empty means
  /// PATH.tmp. `mode` is as for open(2): by default, only the owner can read the file.
  explicit atomic_file(std::string path, std::string temporary = {}, mode_t mode = 0600)
      : path_(std::move(path)),
        temporary_(temporary.empty() ? path_ + ".tmp" : std::move(temporary)),
        mode_(mode) {}
  ~atomic_file();
  atomic_file(const atomic_file&) = delete;
  atomic_file& operator=(const atomic_file&) = delete;

  /// Creates and locks the temporary file. Returns errc::conflict if another process is writing it.
  /// All methods can fail with disk_full, not_found or invalid_argument.
  [[nodiscard]] done begin();
  [[nodiscard]] done write(std::uint64_t offset, std::string_view bytes);
  /// Like write(), but blocks of zeroes beyond the end of the file become holes.
  [[nodiscard]] done write_sparse(std::uint64_t offset, std::string_view bytes);
  /// Reads back written data. Returns fewer bytes than requested at the end of the file.
  [[nodiscard]] tl::expected<std::size_t, error> read(std::uint64_t offset,
                                                      std::span<char> into) const;
  /// Syncs the file, so that its content survives a power failure.
  [[nodiscard]] done end();
  /// Renames the file to its final name. A power failure may undo the rename. @pre end()
  [[nodiscard]] done rename_into_place();
  /// Like rename_into_place(), but also syncs the directory to make the rename durable.
  [[nodiscard]] done place();

 private:
  [[nodiscard]] bool is_still_linked() const;

  const std::string path_;
  const std::string temporary_;
  const mode_t mode_;
  unique_fd fd_;  // closed before begin() and after the rename
};

/// Removes the files in `directory` whose names match `ours` and that no process is writing any
/// more.
void remove_abandoned(const std::string& directory,
                      const std::function<bool(const std::string& name)>& ours);

}  // namespace blixard

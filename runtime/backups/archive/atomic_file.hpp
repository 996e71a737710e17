// A file that appears when it is whole and durable, in the place of a former one. Until then it is
// PATH.tmp, which one process at a time writes; nothing is left of one that was given up, but where
// the process was killed or its host went (remove_abandoned).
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

namespace blixard::archive {

class atomic_file {
 public:
  using done = tl::expected<void, error>;

  /// `mode`: who may read it, as of open(2). `temporary`: what it is until then, in the same
  /// folder; empty: PATH.tmp.
  explicit atomic_file(std::string path, mode_t mode = 0640, std::string temporary = {})
      : path_(std::move(path)),
        temporary_(temporary.empty() ? path_ + ".tmp" : std::move(temporary)),
        mode_(mode) {}
  ~atomic_file();
  atomic_file(const atomic_file&) = delete;
  atomic_file& operator=(const atomic_file&) = delete;

  /// Errors: conflict, where another process is at it; as of all, disk_full, not_found,
  /// invalid_argument.
  [[nodiscard]] done begin();
  [[nodiscard]] done write(std::uint64_t offset, std::string_view bytes);
  /// What was written there. Less than asked for: there is no more.
  [[nodiscard]] tl::expected<std::size_t, error> read(std::uint64_t offset,
                                                      std::span<char> into) const;
  /// All of it is written, and stays after a power cut.
  [[nodiscard]] done end();
  /// It has its name, though a power cut may undo that. @pre end()
  [[nodiscard]] done appear();
  /// The same for good.
  [[nodiscard]] done place();

 private:
  [[nodiscard]] bool is_there() const;

  const std::string path_;
  const std::string temporary_;
  const mode_t mode_;
  unique_fd fd_;  // none: not begun, or placed
};

/// Removes the files in the folder whose names are `ours` and that no process writes any more.
void remove_abandoned(const std::string& directory,
                      const std::function<bool(const std::string& name)>& ours);

}  // namespace blixard::archive

// Writes and reads a VM's console log: console.log and its rotated predecessors (.1, .2, ...), each
// limited in size.
//
// The guard writes the guest's raw bytes. The line-based readers remove control characters and
// escape sequences, so that displaying a log cannot manipulate the user's terminal.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "messages/limits.hpp"
#include "messages/unique_fd.hpp"

namespace blixard::vm {

struct console_limits {
  std::size_t file_bytes = limits::console_max_bytes;  // the size at which a file is rotated
  std::size_t files = limits::console_files;           // including the current file
  bool counts = false;  // record how many bytes were rotated away, for reading by offset
};

/// The prefix of the line that the guard writes at each start of the VM.
inline constexpr std::string_view start_line_prefix = "[blixard] start of ";

/// Appends to a rotating log. A write error, such as a full disk, loses output but does not affect
/// the VM. The next successful write first notes how many bytes are missing.
class console_writer {
 public:
  /// Errors are as from system_error. A full disk is not an error.
  [[nodiscard]] static tl::expected<console_writer, error> open(const std::string& path,
                                                                console_limits limits);
  void append(std::string_view bytes);
  /// Writes a message from the guard on its own line, prefixed with "[blixard]".
  void note(std::string_view text);
  [[nodiscard]] std::uint64_t lost_bytes() const noexcept { return lost_; }

 private:
  console_writer(std::string path, console_limits limits, unique_fd fd);
  /// Returns how many bytes could not be written.
  [[nodiscard]] std::size_t write(std::string_view bytes);
  void open_newest();
  void rotate();

  std::string path_;
  console_limits limits_;
  unique_fd fd_;
  std::size_t size_ = 0;
  std::uint64_t start_ = 0;  // the current file's offset in the whole output
  std::uint64_t lost_ = 0;
  std::uint64_t lost_reported_ = 0;  // how many of the lost bytes the log already mentions
  std::string why_lost_;
  bool at_line_start_ = true;
};

/// Returns the last `lines` lines of the log, oldest first, cleaned by clean_line(). Returns fewer
/// if they exceed the size of one response (limits::list_max_bytes).
[[nodiscard]] std::vector<std::string> read_tail(const std::string& path, std::size_t lines,
                                                 console_limits limits = {});

/// Like read_tail(), but returns only lines that the VM itself has printed since its last start.
[[nodiscard]] std::vector<std::string> read_own_lines(const std::string& path, std::size_t lines);

/// A batch of console lines, with a cursor for the next read.
struct console_batch {
  std::vector<std::string> lines;  // cleaned by clean_line()
  /// An opaque cursor for read_since(). It encodes the file, the offset and any withheld bytes.
  std::string next;
  bool skipped = false;  // lines before these have been rotated away
  /// True if the last line is incomplete. The first line of the next batch continues it, and is
  /// empty if only the line feed was missing.
  bool partial = false;
};

/// Returns the same lines as read_tail(), with a cursor.
[[nodiscard]] console_batch read_last(const std::string& path, std::size_t lines,
                                      console_limits limits = {});
/// Returns the complete lines after the cursor `after`, up to the size of one response. An
/// incomplete line, such as a prompt, is returned once it has not grown between two calls. If the
/// cursor does not point into these files (they were rotated, or the VM ran on another node),
/// `skipped` is set and reading restarts at the VM's last start, or at the oldest line kept.
[[nodiscard]] console_batch read_since(const std::string& path, const std::string& after,
                                       console_limits limits = {});

/// Raw console bytes, with their offset in the VM's whole output on this node.
struct console_bytes {
  std::uint64_t offset = 0;  // greater than requested if earlier bytes were rotated away
  std::string data;
};
/// Reads from `offset`, or from the end if `offset` is beyond it. The log must have been written
/// with console_limits::counts.
[[nodiscard]] console_bytes read_bytes(const std::string& path, std::uint64_t offset,
                                       std::size_t max_bytes, console_limits limits = {});
[[nodiscard]] console_bytes read_last_bytes(const std::string& path, std::size_t bytes,
                                            console_limits limits = {});

/// A value that changes whenever the log grows. Computing it costs one stat call.
struct console_mark {
  std::uint64_t file = 0;
  std::uint64_t size = 0;
  friend bool operator==(const console_mark&, const console_mark&) = default;
};
[[nodiscard]] console_mark console_mark_of(const std::string& path);

/// Removes escape sequences, carriage returns and other control characters from a line, and
/// replaces invalid UTF-8 with '?'. Keeps at most 4096 bytes. Pure.
[[nodiscard]] std::string clean_line(std::string_view raw);

}  // namespace blixard::vm

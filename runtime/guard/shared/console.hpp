// A VM's console in bounded files: console.log and older ones (.1, .2, ...), each of a fixed size.
//
// The guard writes raw bytes as the guest sends them; readers see text: control characters and
// terminal escape sequences are taken out, so that showing a log cannot drive a person's terminal.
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
  std::size_t file_bytes = limits::console_max_bytes;  // then the file is rotated
  std::size_t files = limits::console_files;           // current and older ones
  bool counts = false;  // for readers by offset: it is kept how much was rotated away
};

/// How the guard's line at each start of the VM begins.
inline constexpr std::string_view start_note = "[blixard] start of ";

/// Appends to a rotating log. A write error (full disk) loses output, never the VM: the next write
/// tries again, and says first how much is missing.
class console_writer {
 public:
  /// Errors: as system_error. A full disk is none, as above.
  [[nodiscard]] static tl::expected<console_writer, error> open(const std::string& path,
                                                                console_limits limits);
  void append(std::string_view bytes);
  /// A line of the guard itself: on a line of its own, marked with "[blixard]".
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
  std::uint64_t start_ = 0;  // of this file, in all that was ever written
  std::uint64_t lost_ = 0;
  std::uint64_t told_ = 0;  // of these, in the log itself
  std::string why_lost_;
  bool at_line_start_ = true;
};

/// The last `lines` lines over all files of the log, oldest first, cleaned as above; fewer where
/// they are more than one answer may have (limits::list_max_bytes).
[[nodiscard]] std::vector<std::string> read_tail(const std::string& path, std::size_t lines,
                                                 console_limits limits = {});

/// Of these what the VM itself has printed since its last start.
[[nodiscard]] std::vector<std::string> read_own_lines(const std::string& path, std::size_t lines);

/// A part of a console, and where the next one begins.
struct console_part {
  std::vector<std::string> lines;  // cleaned as above
  /// Goes into the next question. Opaque: which file, where in it, and what was held back there.
  std::string next;
  bool skipped = false;  // what came in between is not kept any more
  /// The last line has no end yet. The first line of the answer to `next` goes on with it, and is
  /// empty where only the end was missing.
  bool partial = false;
};

/// The last `lines` lines, as read_tail().
[[nodiscard]] console_part read_last(const std::string& path, std::size_t lines,
                                     console_limits limits = {});
/// What came since `after`, the `next` of the answer before: whole lines, and no more than one
/// answer may have; the next question gets the rest. A line without an end (a prompt) comes when
/// nothing was added to it from one question to the next. What is no place in these files (they
/// were rotated away, the VM has run on another node) is `skipped`, and the lines are those since
/// the VM's last start, as far as they are kept.
[[nodiscard]] console_part read_since(const std::string& path, const std::string& after,
                                      console_limits limits = {});

/// Bytes as they were printed, by their place in all that the VM has ever printed on this node.
struct console_bytes {
  std::uint64_t offset = 0;  // more than asked for: what came before is not kept any more
  std::string data;
};
/// From `offset` on, or from the end where that is beyond it. For a log that counts.
[[nodiscard]] console_bytes read_bytes(const std::string& path, std::uint64_t offset,
                                       std::size_t max_bytes, console_limits limits = {});
[[nodiscard]] console_bytes read_last_bytes(const std::string& path, std::size_t bytes,
                                            console_limits limits = {});

/// Another one when something was added to the log; costs one look at the file's size.
struct console_mark {
  std::uint64_t file = 0;
  std::uint64_t size = 0;
  friend bool operator==(const console_mark&, const console_mark&) = default;
};
[[nodiscard]] console_mark console_mark_of(const std::string& path);

/// One line without escape sequences, carriage returns and other control characters; bytes that are
/// no UTF-8 become '?'. At most 4096 bytes are kept. Pure.
[[nodiscard]] std::string clean_line(std::string_view raw);

}  // namespace blixard::vm

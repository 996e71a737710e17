#include "runtime/guard/shared/console.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <cstdio>
#include <optional>
#include <system_error>

#include "runtime/base/os/system.hpp"
#include "runtime/base/text/utf8.hpp"
#include "runtime/guard/shared/console_files.hpp"

namespace blixard::vm {
namespace {

constexpr std::size_t line_max_bytes = 4096;
// The overhead counted for each line, so that a million empty lines do not fit in one response.
constexpr std::size_t line_extra_bytes = 32;
constexpr std::size_t window_bytes = limits::list_max_bytes;  // bytes read for one response

unique_fd open_append(const std::string& path) {
  return unique_fd{::open(path.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600)};
}

/// Returns the length of the escape sequence that starts with the ESC at raw[0].
std::size_t escape_length(std::string_view raw) {
  if (raw.size() < 2) return raw.size();
  if (raw[1] == '[') {  // CSI: parameters up to a final byte @ to ~
    std::size_t i = 2;
    while (i < raw.size() && (raw[i] < '@' || raw[i] > '~')) ++i;
    return std::min(i + 1, raw.size());
  }
  if (raw[1] == ']' || raw[1] == 'P') {  // OSC, DCS: up to BEL or ESC backslash
    for (std::size_t i = 2; i < raw.size(); ++i) {
      if (raw[i] == '\a') return i + 1;
      if (raw[i] == '\x1b') return std::min(i + 2, raw.size());
    }
    return raw.size();
  }
  return 2;
}

/// Returns the length of the non-ASCII character at raw[0], or 0 if it is invalid UTF-8 or a C1
/// control character.
std::size_t printable_length(std::string_view raw) {
  const auto length = utf8_length(raw);
  return length == 2 && raw[0] == '\xC2' && raw[1] < '\xA0' ? 0 : length;
}

/// Reads enough of the log's end to contain `lines` complete lines, or the whole log. Starts with a
/// small read, which is usually enough.
std::string read_end(const std::vector<log_file>& files, std::size_t lines) {
  std::size_t all = 0;
  for (const auto& file : files) all += file.size;
  for (std::size_t wanted = 64 * limits::KiB;; wanted *= 8) {
    wanted = std::min(wanted, all);
    std::string text = read_at(files, forward(files, {}, all - wanted), wanted);
    const auto have = static_cast<std::size_t>(std::count(text.begin(), text.end(), '\n'));
    if (have > lines || wanted == all) return text;
  }
}

/// A reader's cursor: the decoded form of console_batch::next.
struct mark {
  std::uint64_t file = 0;  // log_file::id; 0: the log did not exist yet
  std::uint64_t offset = 0;
  std::uint64_t held = 0;  // bytes of an incomplete line that were seen but not returned
};

std::string encode_mark(const mark& m) {
  return std::to_string(m.file) + "." + std::to_string(m.offset) + "." + std::to_string(m.held);
}

/// An invalid cursor decodes to a position that matches no file.
mark decode_mark(std::string_view text) {
  std::array<std::uint64_t, 3> numbers{};
  for (auto& number : numbers) {
    const auto [end, failed] = std::from_chars(text.data(), text.data() + text.size(), number);
    if (failed != std::errc{}) return {1, UINT64_MAX, 0};
    text.remove_prefix(static_cast<std::size_t>(end - text.data()));
    if (text.starts_with('.')) text.remove_prefix(1);
  }
  return {numbers[0], numbers[1], numbers[2]};
}

std::optional<log_position> find(const std::vector<log_file>& files, const mark& m) {
  if (m.file == 0) return log_position{};
  for (std::size_t i = 0; i < files.size(); ++i)
    if (files[i].id == m.file && m.offset <= files[i].size) return log_position{i, m.offset};
  return std::nullopt;
}

/// Returns the position of the VM's last start, or of the first complete line if that start has
/// been rotated away.
log_position last_start(const std::vector<log_file>& files) {
  const std::string text = read_at(files, {}, SIZE_MAX);
  const auto start = text.rfind("\n" + std::string{start_line_prefix});
  const auto line = start != std::string::npos ? start : text.find('\n');
  if (start == std::string::npos && text.starts_with(start_line_prefix)) return {};
  return forward(files, {}, line == std::string::npos ? 0 : line + 1);
}

/// Appends a cleaned line. Returns false if it does not fit in the response.
bool add_line(std::vector<std::string>& lines, std::string_view raw, std::size_t& space) {
  auto line = clean_line(raw);
  if (line.size() + line_extra_bytes > space) return false;
  space -= line.size() + line_extra_bytes;
  lines.push_back(std::move(line));
  return true;
}

}  // namespace

tl::expected<console_writer, error> console_writer::open(const std::string& path,
                                                         console_limits limits) {
  unique_fd fd = open_append(path);
  if (!fd) {
    auto failed = system_error("cannot open " + path);
    if (failed.code != errc::disk_full) return tl::unexpected(std::move(failed));
  }
  console_writer out{path, limits, std::move(fd)};
  if (!limits.counts) return out;
  const auto log = open_counted(path, limits);
  out.start_ = log.start;
  for (std::size_t i = 0; i + 1 < log.files.size(); ++i) out.start_ += log.files[i].size;
  if (out.fd_) write_start(path, out.fd_.get(), out.start_);
  return out;
}

console_writer::console_writer(std::string path, console_limits limits, unique_fd fd)
    : path_(std::move(path)), limits_(limits), fd_(std::move(fd)) {
  struct stat info {};
  if (fd_ && ::fstat(fd_.get(), &info) == 0) size_ = static_cast<std::size_t>(info.st_size);
}

void console_writer::append(std::string_view bytes) {
  if (lost_ > lost_reported_) {
    std::string gap = at_line_start_ ? "" : "\n";
    gap += "[blixard] " + std::to_string(lost_ - lost_reported_) +
           " bytes are missing here: " + why_lost_;
    if (write(gap + "\n") == 0) lost_reported_ = lost_;
  }
  lost_ += write(bytes);
}

std::size_t console_writer::write(std::string_view bytes) {
  while (!bytes.empty()) {
    if (size_ >= limits_.file_bytes) rotate();
    if (!fd_) open_newest();
    const std::size_t space = limits_.file_bytes - std::min(size_, limits_.file_bytes);
    const ssize_t n = fd_ ? ::write(fd_.get(), bytes.data(), std::min(space, bytes.size())) : -1;
    if (n < 0 && errno == EINTR) continue;
    if (n <= 0) {
      why_lost_ = system_text();
      return bytes.size();
    }
    const auto written = static_cast<std::size_t>(n);
    at_line_start_ = bytes[written - 1] == '\n';
    size_ += written;
    bytes.remove_prefix(written);
  }
  return 0;
}

void console_writer::note(std::string_view text) {
  // Use CRLF, because terminals may be attached to the console.
  std::string line = at_line_start_ ? "" : "\r\n";
  line.append("[blixard] ").append(text).append("\r\n");
  append(line);
}

void console_writer::open_newest() {
  fd_ = open_append(path_);
  if (fd_ && limits_.counts) write_start(path_, fd_.get(), start_);
}

void console_writer::rotate() {
  fd_.reset();
  if (limits_.files <= 1) {
    ::unlink(path_.c_str());
  } else {
    for (std::size_t n = limits_.files - 1; n > 0; --n)
      ::rename(log_file_name(path_, n - 1).c_str(), log_file_name(path_, n).c_str());
  }
  start_ += size_;
  size_ = 0;
  open_newest();
}

std::vector<std::string> read_tail(const std::string& path, std::size_t lines,
                                   console_limits limits) {
  return read_last(path, lines, limits).lines;
}

std::vector<std::string> read_own_lines(const std::string& path, std::size_t lines) {
  std::vector<std::string> own;
  for (auto& line : read_tail(path, lines)) {
    if (line.starts_with(start_line_prefix))
      own.clear();
    else if (!line.starts_with("[blixard]"))
      own.push_back(std::move(line));
  }
  return own;
}

console_batch read_last(const std::string& path, std::size_t lines, console_limits limits) {
  const auto files = open_log(path, limits);
  console_batch result;
  result.next = encode_mark({});
  if (files.empty()) return result;
  result.next = encode_mark({files.back().id, files.back().size, 0});
  const std::string text = read_end(files, lines);
  if (text.empty()) return result;
  std::size_t space = blixard::limits::list_max_bytes;
  std::string_view rest{text};
  const bool ended = rest.ends_with('\n');
  if (ended) rest.remove_suffix(1);
  for (bool more = true; more && result.lines.size() < lines;) {
    const auto newline = rest.rfind('\n');
    more = newline != std::string_view::npos;
    if (!add_line(result.lines, rest.substr(more ? newline + 1 : 0), space)) break;
    rest = rest.substr(0, more ? newline : 0);
  }
  result.partial = !ended && !result.lines.empty();
  std::reverse(result.lines.begin(), result.lines.end());
  return result;
}

console_batch read_since(const std::string& path, const std::string& after, console_limits limits) {
  const auto files = open_log(path, limits);
  const auto cursor = decode_mark(after);
  console_batch result;
  result.next = after;
  if (files.empty()) return result;
  auto at = find(files, cursor);
  result.skipped = !at;
  if (!at) at = last_start(files);
  const std::string text = read_at(files, *at, window_bytes);
  std::size_t space = blixard::limits::list_max_bytes;
  std::size_t used = 0;
  bool full = false;
  for (auto end = text.find('\n'); end != std::string::npos && !full; end = text.find('\n', used)) {
    full = !add_line(result.lines, std::string_view{text}.substr(used, end - used), space);
    if (!full) used = end + 1;
  }
  std::size_t held = text.size() - used;
  const bool quiet = !result.skipped && used == 0 && held == cursor.held;
  if (held != 0 && !full && (quiet || held == window_bytes)) {
    result.partial = add_line(result.lines, std::string_view{text}.substr(used), space);
    held = 0;
  }
  const auto next = forward(files, *at, text.size() - held);
  result.next = encode_mark({files[next.file].id, next.offset, held});
  return result;
}

console_bytes read_bytes(const std::string& path, std::uint64_t offset, std::size_t max_bytes,
                         console_limits limits) {
  const auto log = open_counted(path, limits);
  std::uint64_t end = log.start;
  for (const auto& file : log.files) end += file.size;
  offset = std::clamp(offset, log.start, end);
  return {offset, read_at(log.files, forward(log.files, {}, offset - log.start), max_bytes)};
}

console_bytes read_last_bytes(const std::string& path, std::size_t bytes, console_limits limits) {
  const auto end = read_bytes(path, UINT64_MAX, 0, limits).offset;
  return read_bytes(path, end - std::min<std::uint64_t>(end, bytes), bytes, limits);
}

console_mark console_mark_of(const std::string& path) {
  struct stat info {};
  if (::stat(path.c_str(), &info) != 0) return {};
  return {info.st_ino, static_cast<std::uint64_t>(info.st_size)};
}

std::string clean_line(std::string_view raw) {
  std::string out;
  while (!raw.empty() && out.size() < line_max_bytes) {
    const auto c = static_cast<unsigned char>(raw[0]);
    std::size_t length = 1;
    if (c == 0x1B) {
      length = escape_length(raw);
    } else if (c == '\t') {
      out.push_back(' ');
    } else if (c >= 0x20 && c < 0x7F) {
      out.push_back(raw[0]);
    } else if (c >= 0x80) {
      length = printable_length(raw);
      if (length == 0)
        out.push_back('?');
      else
        out.append(raw.substr(0, length));
      length = std::max<std::size_t>(length, 1);
    }
    raw.remove_prefix(length);
  }
  return out;
}

}  // namespace blixard::vm

// See browsing.hpp.
#include "runtime/backups/archive/browsing.hpp"

#include <sys/stat.h>

#include <algorithm>
#include <charconv>
#include <vector>

#include "runtime/base/text/hex.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/utf8.hpp"

namespace blixard::archive {
namespace {

constexpr std::size_t browsed_path_max_bytes = 4000;
constexpr std::size_t answer_line_max_bytes = 2048;

std::vector<std::string_view> split_at_slashes(std::string_view text) {
  std::vector<std::string_view> out;
  for (auto end = text.find('/'); end != text.npos; end = text.find('/')) {
    out.push_back(text.substr(0, end));
    text.remove_prefix(end + 1);
  }
  out.push_back(text);
  return out;
}

template <class Number>
Number number_or_zero(std::string_view text, int base = 10) {
  Number out = 0;
  std::from_chars(text.data(), text.data() + text.size(), out, base);
  return out;
}

const char* type_of_mode(unsigned mode) {
  if (S_ISDIR(mode)) return "directory";
  return S_ISREG(mode) ? "file" : S_ISLNK(mode) ? "link" : "other";
}

}  // namespace

std::string escaped_name(std::string_view bytes) {
  std::string out;
  while (!bytes.empty()) {
    const auto one = bytes.substr(0, std::max<std::size_t>(utf8_length(bytes), 1));
    out += one != "\\" && printable(one) == one ? std::string{one} : "\\x" + hex_encode(one, "\\x");
    bytes.remove_prefix(one.size());
  }
  return out;
}

tl::expected<std::string, error> path_in_backup(std::string_view typed) {
  const auto invalid = [](const char* why, const char* hint = "") {
    return tl::unexpected(make_error(errc::invalid_argument, std::string{"the path "} + why, hint));
  };
  std::string bytes;
  for (auto at = typed.find('\\'); at != typed.npos; at = typed.find('\\')) {
    const auto byte = typed.substr(at, 2) == "\\x" ? hex_decode(typed.substr(at + 2, 2)) : "";
    if (byte.empty())
      return invalid("has a backslash that is not part of \\xNN", "separate names with /");
    bytes.append(typed.substr(0, at)).append(byte);
    typed.remove_prefix(at + 4);
  }
  bytes += typed;
  if (bytes.size() > browsed_path_max_bytes) return invalid("has more than 4,000 bytes");
  std::string out;
  for (const auto name : split_at_slashes(bytes)) {
    if (name == ".." || name.find('\0') != name.npos) return invalid("has '..' or a NUL byte");
    if (!name.empty() && name != ".") out.append(out.empty() ? "" : "/").append(name);
  }
  return out;
}

tl::expected<void, error> parse_listing(std::string_view text, const pb::BackupRead& asked,
                                        pb::BackupFiles& to) {
  constexpr std::int64_t year_10000_seconds = 253'402'300'800;
  const auto malformed = tl::unexpected(
      make_error(errc::invalid_state, "the temporary VM has sent a malformed listing"));
  const bool has_volumes = asked.path().empty();
  const std::size_t width = has_volumes ? 5 : 4;
  const auto count = static_cast<std::size_t>(std::ranges::count(text, '/'));
  if (count % width != 0 || count / width > asked.names() + std::size_t{1}) return malformed;
  const auto fields = split_at_slashes(text);
  for (std::size_t at = 0; at < count; at += width) {
    if (at / width == asked.names()) {
      to.set_next(std::to_string(std::uint64_t{asked.skipped()} + asked.names()));
      break;
    }
    const auto name = fields[at + 1];
    if (name.empty() || name == "." || name == "..") return malformed;
    auto& entry = *to.add_files();
    entry.set_name(escaped_name(name));
    entry.set_bytes(number_or_zero<std::uint64_t>(fields[at].substr(fields[at].find('\n') + 1)));
    if (has_volumes) {
      entry.set_type("volume");
      entry.set_file_system(printable(fields[at + 2]));
      entry.set_label(printable(fields[at + 3]));
      entry.set_problem(printable(fields[at + 4]));
    } else {
      entry.set_type(type_of_mode(number_or_zero<unsigned>(fields[at + 2], 16)));
      const auto seconds = number_or_zero<std::int64_t>(fields[at + 3]);
      entry.set_modified_ms(seconds > 0 && seconds < year_10000_seconds ? seconds * 1000 : 0);
    }
  }
  return {};
}

std::string unreadable_summary(const pb::BackupGaps& gaps) {
  const int named = std::min(gaps.unreadable_size(), 3);
  std::string out;
  for (int i = 0; i < named; ++i) out += (i == 0 ? "" : "; ") + gaps.unreadable(i);
  const auto more = gaps.unreadable_count() - static_cast<std::uint64_t>(named);
  return more == 0 ? out : out + "; and " + std::to_string(more) + " more";
}

tl::expected<void, error> browse_channel::begin(const pb::BackupRead& request) {
  return path_in_backup(request.path()).map([&](const std::string& path) {
    *this = {};
    request_ = request;
    is_delivered_ = false;
    // One more name than is wanted shows whether there is another page.
    output_ = (request.names() == 0 ? "get " : "list ") + std::to_string(request.skipped()) + " " +
              std::to_string(std::uint64_t{request.names()} + 1) + (path.empty() ? "" : " \\x") +
              hex_encode(path, "\\x") + "\n";
  });
}

tl::expected<pb::BackupPiece, error> browse_channel::read(std::uint64_t offset) {
  if (offset < offset_ || offset - offset_ > data_.size())
    abandon(make_error(errc::invalid_argument, "the request does not continue the last one"));
  if (failure_) {
    is_delivered_ = true;
    return tl::unexpected(*failure_);
  }
  data_.erase(0, offset - std::exchange(offset_, offset));
  pb::BackupPiece out;
  out.set_data(data_.substr(0, piece_max_bytes));
  is_delivered_ = has_ended_ && data_.size() <= piece_max_bytes;
  out.set_is_last(is_delivered_);
  if (is_delivered_) *out.mutable_gaps() = gaps_;
  return out;
}

void browse_channel::abandon(error why) {
  if (!failure_) failure_ = std::move(why);
  data_.clear();
  is_delivered_ = true;
}

void browse_channel::report_damage(error why) {
  if (damage_) return;
  (void)take_gap("unreadable", "a part of the backup: " + why.message);
  damage_ = std::move(why);
}

bool browse_channel::receive(std::string_view bytes) {
  while (!bytes.empty()) {
    if (has_ended_) return false;
    if (data_left_ != 0) {
      const auto part = bytes.substr(0, data_left_);
      if (!failure_ && !request_.only_checks()) data_ += part;
      data_left_ -= part.size();
      bytes.remove_prefix(part.size());
      continue;
    }
    const auto end = bytes.find('\n');
    line_ += bytes.substr(0, end);
    if (line_.size() > answer_line_max_bytes) return false;
    if (end == bytes.npos) break;
    if (!take_line(std::exchange(line_, {}))) return false;
    bytes.remove_prefix(end + 1);
  }
  return true;
}

bool browse_channel::take_line(std::string_view line) {
  const auto rest = line.substr(line.find(' ') + 1);
  if (line.starts_with("data ")) {
    data_left_ = number_or_zero<std::uint64_t>(rest);
    output_ = failure_ ? "stop\n" : "more\n";
    return data_left_ != 0;
  }
  if (!line.starts_with("end ")) return take_gap(line.substr(0, line.find(' ')), hex_decode(rest));
  end(rest.starts_with('0') ? 0 : std::max(number_or_zero<int>(rest), 1),
      printable(rest.substr(rest.find(' ') + 1)));
  return true;
}

bool browse_channel::take_gap(std::string_view kind, const std::string& text) {
  if (kind == "note") {
    if (gaps_.notes_size() < gaps_listed_max) gaps_.add_notes(escaped_name(text));
  } else if (kind == "unreadable") {
    if (gaps_.unreadable_size() < gaps_listed_max) gaps_.add_unreadable(escaped_name(text));
    gaps_.set_unreadable_count(gaps_.unreadable_count() + 1);
  } else if (kind == "unlisted") {
    gaps_.set_unreadable_count(gaps_.unreadable_count() + number_or_zero<std::uint32_t>(text));
  } else {
    return false;
  }
  return true;
}

void browse_channel::end(int status, std::string message) {
  constexpr int not_found_status = 44;
  has_ended_ = true;
  if (failure_) return;
  if (status != 0)
    failure_ = damage_.value_or(make_error(
        status == not_found_status ? errc::not_found : errc::invalid_state, std::move(message)));
  else if (gaps_.unreadable_count() != 0 && !request_.reports_gaps())
    failure_ = make_error(errc::invalid_state, "cannot read " + unreadable_summary(gaps_),
                          "update this client, which then fetches the rest");
}

}  // namespace blixard::archive

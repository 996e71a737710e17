#include "runtime/vm/qemu/memory_split.hpp"

#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstddef>
#include <cstring>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "messages/limits.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/units.hpp"

namespace blixard::vm {
namespace {

// These constants come from QEMU's migration/savevm.h and migration/ram.c.
namespace section {
constexpr std::uint64_t start = 1, part = 2, end = 3, machine = 7, command = 8, footer = 0x7e;
}
namespace flag {
constexpr std::uint64_t zeroes = 2, blocks = 4, page = 8, end = 0x10, same_block = 0x20;
}
constexpr std::uint64_t stream_magic = 0x5145564d'00000003;
constexpr std::size_t page_bytes = 4096;
constexpr std::size_t chunk_bytes = limits::MiB;  // size of one read or write
constexpr std::size_t devices_max_bytes = 256 * limits::MiB;

std::uint64_t big_endian(std::string_view bytes) {
  std::uint64_t out = 0;
  for (const char c : bytes) out = out << 8U | static_cast<unsigned char>(c);
  return out;
}

/// Returns true if `tail` ends like a complete stream: the end marker and a length-prefixed
/// description.
bool ends_as_stream(std::string_view tail) {
  constexpr std::string_view mark{"\0\6", 2};
  for (auto at = tail.rfind(mark); at != std::string_view::npos; at = tail.rfind(mark, at - 1)) {
    const auto behind = tail.substr(at + mark.size());
    if (behind.size() > 4 && big_endian(behind.substr(0, 4)) == behind.size() - 4) return true;
    if (at == 0) break;
  }
  return false;
}

/// The parser. After the first failure it neither reads nor writes.
class splitter {
 public:
  splitter(int from, int ram, int rest, std::uint64_t reserve_bytes)
      : from_(from), ram_(ram), rest_(rest), reserve_bytes_(reserve_bytes) {}

  tl::expected<void, error> run() {
    if (number(8) != stream_magic) unknown("beginning");
    while (!failure_ && parse_section()) {
    }
    write_pages();
    parse_devices();
    if (failure_) return tl::unexpected(*failure_);
    return {};
  }

 private:
  void fail(error why) {
    if (!failure_) failure_ = std::move(why);
  }
  void cut_short() { fail(make_error(errc::internal, "QEMU's migration stream is incomplete")); }
  void unknown(const std::string& what) {
    fail(make_error(errc::unsupported, "this QEMU sends it in an unknown format (" + what + ")"));
  }

  /// Returns false at the end of the input, or after a failure.
  bool read_more() {
    if (failure_) return false;
    std::memmove(input_.data(), input_.data() + at_, end_ - at_);
    end_ -= std::exchange(at_, 0);
    ssize_t n = 0;
    do n = ::read(from_, input_.data() + end_, input_.size() - end_);
    while (n < 0 && errno == EINTR);
    if (n < 0) fail(system_error("cannot read it from QEMU"));
    if (n > 0) end_ += static_cast<std::size_t>(n);
    return n > 0;
  }
  /// Consumes `size` bytes, which are valid until the next call. They are also appended to kept_;
  /// the caller removes them again if they are a RAM page.
  std::string_view bytes(std::size_t size) {
    while (end_ - at_ < size)
      if (!read_more()) {
        cut_short();
        return {};
      }
    const std::string_view out{input_.data() + std::exchange(at_, at_ + size), size};
    rest_buffer_ += out;
    return out;
  }
  std::uint64_t number(std::size_t size) { return big_endian(bytes(size)); }
  std::string name() { return std::string{bytes(number(1))}; }

  void write(int to, std::string_view text, std::uint64_t place) {
    struct statvfs space {};
    if (::fstatvfs(to, &space) == 0 && space.f_bavail * space.f_frsize < reserve_bytes_)
      fail(make_error(errc::disk_full, "its node does not have enough free space: " +
                                           format_size(reserve_bytes_) + " must stay free"));
    if (failure_) return;
    if (const auto ok = write_at(to, place, text, "cannot write it"); !ok) fail(ok.error());
  }
  void write_rest() {
    write(rest_, rest_buffer_, rest_bytes_);
    rest_bytes_ += rest_buffer_.size();
    rest_buffer_.clear();
  }
  void write_pages() {
    if (!pages_.empty()) write(ram_, pages_, pages_at_);
    pages_.clear();
  }

  /// Parses one section. Returns false after the last section with pages.
  bool parse_section() {
    const auto kind = number(1);
    if (kind == section::machine) {
      bytes(number(4));
    } else if (kind == section::command) {
      number(2);
      bytes(number(2));
    } else if (kind == section::start || kind == section::part || kind == section::end) {
      const auto id = number(4);
      if (kind == section::start && name() != "ram") unknown("a section other than RAM");
      if (kind == section::start) number(8);  // instance and version
      while (!failure_ && parse_record()) {
      }
      if (number(1) != section::footer || number(4) != id) unknown("end of a section");
    } else {
      unknown("section " + std::to_string(kind));
    }
    return kind != section::end;
  }

  /// Parses one record. Returns false at the end of the section.
  bool parse_record() {
    if (rest_buffer_.size() >= chunk_bytes) write_rest();
    const auto begin = rest_buffer_.size();
    const auto head = number(8);
    const auto place = head / page_bytes * page_bytes;
    const auto what = head % page_bytes & ~flag::same_block;
    if (what == flag::end) return false;
    if (what == flag::blocks) {
      parse_blocks(place);
    } else if (what == flag::page || what == flag::zeroes) {
      if ((head & flag::same_block) == 0) is_in_ram_ = is_ram(name());
      const auto content = bytes(what == flag::page ? page_bytes : 1);
      if (is_in_ram_ && !failure_) {
        place_page(place, content);
        rest_buffer_.resize(begin);
      }
    } else {
      unknown("page of kind " + std::to_string(what));
    }
    return true;
  }

  static bool is_ram(const std::string& block) { return block == q35_ram || block == microvm_ram; }

  void parse_blocks(std::uint64_t total) {
    for (std::uint64_t sum = 0; !failure_ && sum < total;) {
      const bool is_it = is_ram(name());
      const auto size = number(8);
      sum += size;
      if (!is_it || failure_) continue;
      if (::ftruncate(ram_, static_cast<off_t>(size)) != 0)
        return fail(system_error("cannot write it"));
      is_written_.resize(size / page_bytes);
    }
    if (is_written_.empty()) unknown("no RAM");
  }

  /// Stores a page. `content` is the whole page, or one fill byte. A page may be sent repeatedly.
  void place_page(std::uint64_t place, std::string_view content) {
    const auto page = place / page_bytes;
    if (page >= is_written_.size()) return unknown("page outside the RAM");
    if (content.size() == 1 && content[0] == '\0' && !is_written_[page]) return;
    is_written_[page] = true;
    if (place != pages_at_ + pages_.size() || pages_.size() >= chunk_bytes) write_pages();
    if (pages_.empty()) pages_at_ = place;
    if (content.size() == 1)
      pages_.append(page_bytes, content[0]);
    else
      pages_ += content;
  }

  void parse_devices() {
    write_rest();
    do bytes(end_ - at_);
    while (rest_buffer_.size() < devices_max_bytes && read_more());
    if (!ends_as_stream(rest_buffer_)) cut_short();
    write_rest();
  }

  const int from_;
  const int ram_;
  const int rest_;
  const std::uint64_t reserve_bytes_;
  std::optional<error> failure_;

  std::vector<char> input_ = std::vector<char>(chunk_bytes);
  std::size_t at_ = 0;  // offset of the first unconsumed byte in input_
  std::size_t end_ = 0;
  bool is_in_ram_ = false;

  std::string rest_buffer_;  // buffered output for the rest file, at offset rest_bytes_
  std::uint64_t rest_bytes_ = 0;
  std::string pages_;  // buffered consecutive pages, starting at pages_at_
  std::uint64_t pages_at_ = 0;
  std::vector<bool> is_written_;  // by page
};

}  // namespace

tl::expected<void, error> split_memory(int from, int ram, int rest, std::uint64_t reserve_bytes) {
  return splitter{from, ram, rest, reserve_bytes}.run();
}

}  // namespace blixard::vm

// A record consists of two little-endian 64-bit words:
//
//   first range << 32 | CRC32C of the mark, the record's index and the rest     value
//
// The value of the first record is the mark. That of any other is the checksum of the ranges up to
// the next record's first, or 0 if it is unknown.
#include "runtime/disks/files/stored_checksums.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <array>
#include <optional>
#include <utility>

#include "runtime/base/os/file_io.hpp"

namespace blixard::disks {
namespace {

constexpr const char* list_name = "/checksums";
constexpr const char* new_list_name = "/checksums.new";
constexpr std::size_t list_record_bytes = 16;
constexpr std::size_t unwritten_words_max = 8'192;
constexpr unsigned first_range_shift = 32;

struct list_record {
  std::uint64_t first = 0;
  std::uint64_t value = 0;
};

std::uint64_t first_word_of(const list_record& r, mark_id mark, std::uint64_t index) {
  return r.first << first_range_shift | crc_of_words(std::array{mark, index, r.first, r.value});
}

/// `mark` is ignored for the first record.
std::optional<list_record> record_at(int fd, mark_id mark, std::uint64_t index) {
  std::array<std::uint64_t, 2> words{};
  if (!read_at(fd, index * list_record_bytes, std::as_writable_bytes(std::span{words}))) return {};
  const list_record r{words[0] >> first_range_shift, words[1]};
  if (words[0] != first_word_of(r, index == 0 ? r.value : mark, index)) return {};
  return r;
}

unique_fd open_list(const std::string& directory) {
  return unique_fd{::open((directory + list_name).c_str(), O_RDONLY | O_CLOEXEC)};
}

mark_id mark_of_list(int fd) { return record_at(fd, 0, 0).value_or(list_record{}).value; }

/// A damaged record is taken to lie before the range. If that is wrong, or the record is needed,
/// the search ends at it.
block_sum find_in_list(int fd, mark_id mark, std::uint64_t range) {
  const auto records = static_cast<std::uint64_t>(::lseek(fd, 0, SEEK_END)) / list_record_bytes;
  block_sum found = 0;
  std::uint64_t before = 0;
  auto after = records;
  while (before + 1 < after) {
    const auto middle = before + (after - before) / 2;
    const auto r = record_at(fd, mark, middle);
    (r && r->first > range ? after : before) = middle;
    if (before == middle) found = r ? r->value : 0;
  }
  return after == records ? 0 : found;  // a list that was cut short has no last record
}

}  // namespace

mark_id new_checksums_mark() { return new_kept_mark("verification"); }

mark_id mark_of_checksums(const std::string& directory) {
  return mark_of_list(open_list(directory).get());
}

stored_checksum stored_checksum_of(const std::string& directory, change_file& changes,
                                   std::uint64_t range) {
  const auto file = open_list(directory);
  const auto mark = mark_of_list(file.get());
  if (mark == 0 || !changes.is_unchanged_since(mark, range)) return {};
  return {mark, find_in_list(file.get(), mark, range)};
}

checksum_list::checksum_list(std::string directory, mark_id mark)
    : directory_(std::move(directory)),
      mark_(mark),
      file_(::open((directory_ + new_list_name).c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC,
                   0600)) {
  append(0, mark);
}

checksum_list::~checksum_list() { (void)::unlink((directory_ + new_list_name).c_str()); }

void checksum_list::append(std::uint64_t first, std::uint64_t value) {
  unwritten_.insert(unwritten_.end(), {first_word_of({first, value}, mark_, records_++), value});
  if (unwritten_.size() >= unwritten_words_max) flush();
}

void checksum_list::flush() {
  const auto bytes = text_of_words(unwritten_);
  if (!write_at(file_.get(), records_ * list_record_bytes - bytes.size(), bytes, {})) file_.reset();
  unwritten_.clear();
}

void checksum_list::add(std::uint64_t first, std::uint64_t count, block_sum sum) {
  if (first < end_ || count == 0 || first + count > UINT32_MAX) return;
  if (first > end_ && std::exchange(last_, 0) != 0) append(end_, 0);
  if (std::exchange(last_, sum) != sum) append(first, sum);
  end_ = first + count;
}

void checksum_list::keep() {
  append(end_, 0);
  flush();
  if (sync_data(file_.get(), {}))
    (void)::rename((directory_ + new_list_name).c_str(), (directory_ + list_name).c_str());
}

}  // namespace blixard::disks

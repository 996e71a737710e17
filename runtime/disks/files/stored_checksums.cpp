// A record consists of two little-endian 64-bit words:
//
//   first range << 32 | CRC32C of the mark, the record's index and the rest     value
//
// The value of the first record is the mark. That of any other is the checksum of the ranges up to
// the next record's first, or 0 if it is unknown.
#include "runtime/disks/files/stored_checksums.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <optional>
#include <utility>

#include "runtime/base/files/sparse.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/base/os/system.hpp"

namespace blixard::disks {
namespace {

constexpr const char* list_name = "/checksums";
constexpr const char* new_list_name = "/checksums.new";
constexpr std::size_t list_record_bytes = 16;
constexpr std::size_t list_part_bytes = 256 * limits::KiB;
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
std::optional<list_record> checked_record(std::array<std::uint64_t, 2> words, mark_id mark,
                                          std::uint64_t index) {
  const list_record r{words[0] >> first_range_shift, words[1]};
  if (words[0] != first_word_of(r, index == 0 ? r.value : mark, index)) return {};
  return r;
}

std::optional<list_record> record_at(int fd, mark_id mark, std::uint64_t index) {
  std::array<std::uint64_t, 2> words{};
  if (!read_at(fd, index * list_record_bytes, std::as_writable_bytes(std::span{words}))) return {};
  return checked_record(words, mark, index);
}

unique_fd open_list(const std::string& directory) {
  return unique_fd{::open((directory + list_name).c_str(), O_RDONLY | O_CLOEXEC)};
}

mark_id mark_of_list(int fd) { return record_at(fd, 0, 0).value_or(list_record{}).value; }

/// A damaged record is taken to lie before the range. If that is wrong, or the record is needed,
/// the search ends at it.
std::uint64_t record_of_range(int fd, mark_id mark, std::uint64_t range) {
  std::uint64_t before = 0;
  auto after = static_cast<std::uint64_t>(::lseek(fd, 0, SEEK_END)) / list_record_bytes;
  while (before + 1 < after) {
    const auto middle = before + (after - before) / 2;
    const auto r = record_at(fd, mark, middle);
    (r && r->first > range ? after : before) = middle;
  }
  return before;
}

void replace_list(const std::string& directory, int fd) {
  if (sync_data(fd, {}))
    (void)::rename((directory + new_list_name).c_str(), (directory + list_name).c_str());
}

}  // namespace

// ---------------------------------------------------------------- reading

checksum_reader::checksum_reader(const std::string& directory)
    : file_(open_list(directory)), mark_(file_ ? mark_of_list(file_.get()) : 0) {}

/// A record counts only together with the next one, which says where it ends.
std::vector<block_sum> checksum_reader::sums(std::uint64_t first, std::size_t count) const {
  std::vector<block_sum> out(count);
  if (mark_ == 0) return out;
  auto index = std::max<std::uint64_t>(record_of_range(file_.get(), mark_, first), 1);
  const auto text =
      read_text_at(file_.get(), index * list_record_bytes, (count + 2) * list_record_bytes, {})
          .value_or("");
  const auto words = words_in(std::as_bytes(std::span{text}));
  std::optional<list_record> last;
  for (std::size_t at = 0; at + 1 < words.size(); at += 2) {
    const auto next = checked_record({words[at], words[at + 1]}, mark_, index++);
    if (last && next)
      for (auto range = std::max(last->first, first); range < std::min(next->first, first + count);
           ++range)
        out[range - first] = last->value;
    last = next;
  }
  return out;
}

mark_id mark_of_checksums(const std::string& directory) {
  return checksum_reader{directory}.mark();
}

stored_checksum stored_checksum_of(const std::string& directory, change_file& changes,
                                   std::uint64_t range) {
  const checksum_reader list{directory};
  if (changes.written_since(list.mark(), range) != change_file::written::no) return {};
  return {list.mark(), list.sums(range, 1).front()};
}

/// The map is asked after the data was read, so it shows any write that the read has seen.
std::vector<replication::anomaly> anomalies_in(const std::string& directory, change_file& changes,
                                               std::uint64_t first,
                                               std::span<const block_sum> read) {
  const checksum_reader list{directory};
  const auto listed = list.sums(first, read.size());
  std::vector<replication::anomaly> out;
  for (std::size_t i = 0; i < read.size(); ++i) {
    if (read[i] == replication::any_content ||
        replication::expectation{listed[i]}.is_met_by(read[i]))
      continue;
    const auto written = changes.written_since(list.mark(), first + i);
    const bool is_written = written == change_file::written::yes;
    out.push_back({first + i,
                   read[i],
                   {is_written ? 0 : listed[i], written == change_file::written::no, is_written}});
  }
  return out;
}

// ---------------------------------------------------------------- passing a list on

std::optional<std::string> read_list_part(const std::string& directory, std::uint64_t offset) {
  const auto file = open_list(directory);
  if (mark_of_list(file.get()) == 0) return {};
  auto part =
      read_text_at(file.get(), offset, offset == 0 ? list_record_bytes : list_part_bytes, {});
  return part ? std::optional{std::move(*part)} : std::nullopt;
}

/// The first part is the mark, so a list that is here already costs one request.
bool store_list_part(const std::string& directory, std::uint64_t offset, std::string_view part) {
  if (offset == 0 && read_text_at(open_list(directory).get(), 0, part.size(), {}) == part)
    return false;
  const int creates = offset == 0 ? O_CREAT | O_TRUNC : 0;
  const unique_fd file{
      ::open((directory + new_list_name).c_str(), O_WRONLY | O_CLOEXEC | creates, 0600)};
  if (!std::cmp_equal(::lseek(file.get(), 0, SEEK_END), offset)) return false;
  if (part.empty()) replace_list(directory, file.get());
  return !part.empty() && write_at(file.get(), offset, part, {});
}

void copy_checksums(const std::string& from, const std::string& to, std::uint64_t bytes) {
  const auto mark = mark_of_checksums(from);
  if (mark == 0 || !copy_sparse_file(from + list_name, to + list_name, [](auto) { return true; }))
    return;
  (void)sync_path(to + list_name);
  change_file source{from, bytes};
  change_file copy{to, bytes};
  for (const auto one : {mark, twin_of(mark)})
    if (const auto changed = source.changes_since_kept(one)) copy.keep(one, 0, changed->words());
  copy.close();
}

// ---------------------------------------------------------------- writing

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

void checksum_list::add_agreed(std::uint64_t first, std::span<const block_sum> agreed,
                               change_file* changes) {
  const auto others = changes == nullptr ? std::vector<replication::anomaly>{}
                                         : anomalies_in(directory_, *changes, first, agreed);
  std::vector<block_sum> sums{agreed.begin(), agreed.end()};
  for (const auto& one : others)
    if (one.stored.required() != 0) sums[one.range - first] = one.stored.sum;
  for (const auto sum : sums) add(first++, 1, sum);
}

void checksum_list::keep() {
  append(end_, 0);
  flush();
  replace_list(directory_, file_.get());
}

}  // namespace blixard::disks

// A mark's file consists of little-endian 64-bit words:
//
//   format | the map's id | the mark | the disk's ranges | order | range_set::words() | CRC32C
#include "runtime/disks/files/kept_marks.hpp"

#include <unistd.h>

#include <algorithm>
#include <charconv>
#include <cstring>
#include <utility>

#include "messages/limits.hpp"
#include "runtime/base/os/directories.hpp"
#include "runtime/base/os/entropy.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/hash_text.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/consensus/storage/checksum.hpp"

namespace blixard::disks {
namespace {

constexpr std::uint64_t mark_format = 0x314B52414D474358;  // "XCGMARK1"
constexpr std::size_t mark_header_words = 5;
constexpr std::string_view mark_prefix = "since-";
/// The top bits of a mark name its series. They are 0 for a snapshot.
constexpr unsigned series_shift = 48;
/// A mark's file for a fully changed disk of 64 TiB.
constexpr std::size_t words_file_max_bytes = 257 * limits::MiB;

std::uint64_t series_of(mark_id mark) { return mark >> series_shift; }

constexpr std::string_view checksums_series = "verification";

std::uint64_t series_named(std::string_view name) {
  return name.empty() ? 0 : hash_text(name) % 0xFFFF + 1;
}

/// A repository may have the same series, but not the zeroes. Earlier releases did not have them.
bool is_for_checksums(mark_id mark) {
  return series_of(mark) == series_named(checksums_series) && (mark & 0xFFFF) == 1;
}
bool is_twin(mark_id mark) { return is_for_checksums(twin_of(mark)); }

std::string path_of_mark(const std::string& directory, mark_id mark) {
  return directory + "/" + std::string{mark_prefix} + hex_digits(mark);
}

/// Returns 0 unless `name` is the name of a mark's file.
mark_id mark_in_name(std::string_view name) {
  mark_id mark = 0;
  if (!name.starts_with(mark_prefix)) return 0;
  const auto* const end = name.data() + name.size();
  return std::from_chars(name.data() + mark_prefix.size(), end, mark, 16).ptr == end ? mark : 0;
}

}  // namespace

std::vector<std::uint64_t> words_in(std::span<const std::byte> bytes) {
  std::vector<std::uint64_t> out(bytes.size() / sizeof(std::uint64_t));
  if (!out.empty()) std::memcpy(out.data(), bytes.data(), out.size() * sizeof(std::uint64_t));
  return out;
}

std::uint64_t crc_of_words(std::span<const std::uint64_t> words) {
  return storage::crc32c(storage::crc_start, words.data(), words.size_bytes());
}

std::string_view text_of_words(std::span<const std::uint64_t> words) {
  return {reinterpret_cast<const char*>(words.data()), words.size_bytes()};
}

std::vector<std::uint64_t> read_words(const std::string& path) {
  const auto text = read_file(path, words_file_max_bytes).value_or("");
  return words_in(std::as_bytes(std::span{text}));
}

mark_id new_kept_mark(std::string_view repository) {
  return series_named(repository) << series_shift | random_bits() >> (64 - series_shift) | 3;
}

mark_id new_checksums_mark() { return new_kept_mark(checksums_series) & ~mark_id{0xFFFE}; }

bool has_kept_mark(const std::string& directory, mark_id mark) {
  return ::access(path_of_mark(directory, mark).c_str(), F_OK) == 0;
}

std::optional<stored_mark> read_kept_mark(const std::string& directory, mark_id mark,
                                          std::uint64_t ranges) {
  const auto words = read_words(path_of_mark(directory, mark));
  if (words.size() <= mark_header_words) return std::nullopt;
  const auto checked = std::span{words}.first(words.size() - 1);
  stored_mark out{words[1], replication::range_set{ranges}};
  if (words[0] != mark_format || words[2] != mark || words[3] != ranges ||
      crc_of_words(checked) != words.back() ||
      !out.changed.insert_words(checked.subspan(mark_header_words)))
    return std::nullopt;
  return out;
}

// ---------------------------------------------------------------- the list of marks

kept_marks::kept_marks(std::string directory, std::uint64_t ranges)
    : directory_(std::move(directory)), ranges_(ranges), uncollected_(ranges) {}

void kept_marks::load(std::uint64_t map) {
  for (const auto& name : names_in(directory_)) {
    const auto mark = mark_in_name(name);
    if (mark == 0) continue;
    const auto text = read_file(directory_ + "/" + name, mark_header_words * sizeof map);
    const auto head = words_in(std::as_bytes(std::span{text ? *text : std::string_view{}}));
    if (head.size() == mark_header_words && head[1] == map)
      entries_.push_back({mark, head[4], true, {}});
  }
  std::ranges::sort(entries_, {}, &entry::order);
  if (!entries_.empty()) last_order_ = entries_.back().order;
}

const kept_marks::entry* kept_marks::find(mark_id mark) const noexcept {
  const auto found = std::ranges::find(entries_, mark, &entry::mark);
  return found == entries_.end() ? nullptr : &*found;
}

bool kept_marks::has_unstored() const noexcept {
  return !std::ranges::all_of(entries_, &entry::is_stored);
}

void kept_marks::record(replication::range_run ranges) noexcept {
  if (!entries_.empty()) uncollected_.insert(ranges);
}

void kept_marks::record_uncertain(const replication::range_runs& runs) {
  collect_recent_writes();
  for (const auto& run : runs) record(run);
  collect_recent_writes(is_twin);
}

void kept_marks::record_restored(replication::range_run ranges) {
  collect_recent_writes();
  record(ranges);
  collect_recent_writes([](mark_id mark) { return is_for_checksums(mark) || is_twin(mark); });
}

void kept_marks::collect_recent_writes(bool (*is_spared)(mark_id)) {
  if (uncollected_.empty()) return;
  const auto recent = std::make_shared<const encoded_ranges>(uncollected_.words());
  uncollected_.clear();
  for (auto& e : entries_)
    if (is_spared == nullptr || !is_spared(e.mark)) e.unsaved.push_back(recent);
}

void kept_marks::keep(mark_id mark, mark_id spared, encoded_ranges changed) {
  collect_recent_writes();
  add(mark, spared, changed);
  if (is_for_checksums(mark)) add(twin_of(mark), twin_of(spared), std::move(changed));
}

void kept_marks::add(mark_id mark, mark_id spared, encoded_ranges changed) {
  std::erase_if(entries_, [mark](const entry& e) { return e.mark == mark; });
  const auto make_room = [&](std::size_t limit, const auto& counts) {
    const auto oldest = std::ranges::find_if(
        entries_, [&](const entry& e) { return counts(e) && e.mark != spared; });
    if (std::cmp_greater_equal(std::ranges::count_if(entries_, counts), limit))
      entries_.erase(oldest);
  };
  make_room(series_of(mark) == 0 ? snapshot_marks_max : repository_marks_max,
            [mark](const entry& e) { return series_of(e.mark) == series_of(mark); });
  make_room(kept_marks_max, [](const entry&) { return true; });
  entries_.push_back(
      {mark, ++last_order_, false, {std::make_shared<const encoded_ranges>(std::move(changed))}});
}

std::optional<replication::range_set> kept_marks::changes_since(mark_id mark) {
  collect_recent_writes();
  const auto* const e = find(mark);
  if (e == nullptr) return std::nullopt;
  auto stored = e->is_stored ? read_kept_mark(directory_, mark, ranges_)
                             : stored_mark{0, replication::range_set{ranges_}};
  if (!stored) return std::nullopt;
  for (const auto& words : e->unsaved)
    if (!stored->changed.insert_words(*words)) return std::nullopt;
  return std::move(stored->changed);
}

// ---------------------------------------------------------------- saving

std::vector<kept_marks::entry> kept_marks::begin_save() {
  collect_recent_writes();
  return entries_;
}

bool kept_marks::update_file(const entry& e, std::uint64_t map) const {
  if (e.is_stored && e.unsaved.empty()) return true;
  auto stored = e.is_stored ? read_kept_mark(directory_, e.mark, ranges_)
                            : stored_mark{map, replication::range_set{ranges_}};
  if (!stored) return false;
  const auto count_before = stored->changed.count();
  for (const auto& words : e.unsaved)
    if (!stored->changed.insert_words(*words)) return false;
  if (e.is_stored && stored->changed.count() == count_before) return true;
  auto words = stored->changed.words();
  words.insert(words.begin(), {mark_format, map, e.mark, ranges_, e.order});
  words.push_back(crc_of_words(words));
  return write_file(path_of_mark(directory_, e.mark), text_of_words(words), true).has_value();
}

bool kept_marks::save(std::vector<entry>& marks, std::uint64_t map) const {
  for (auto& e : marks) e.is_stored = update_file(e, map);
  bool is_clean = true;
  for (const auto& name : names_in(directory_)) {
    const auto e = std::ranges::find(marks, mark_in_name(name), &entry::mark);
    if (name.starts_with(mark_prefix) && (e == marks.end() || !e->is_stored))
      is_clean = ::unlink((directory_ + "/" + name).c_str()) == 0 && is_clean;
  }
  return is_clean;
}

void kept_marks::end_save(const std::vector<entry>& saved) {
  for (const auto& done : saved) {
    const auto e = std::ranges::find(entries_, done.order, &entry::order);
    if (e == entries_.end()) continue;  // it was displaced or replaced meanwhile
    e->is_stored = true;
    e->unsaved.erase(e->unsaved.begin(), e->unsaved.begin() + std::ssize(done.unsaved));
    if (!done.is_stored) entries_.erase(e);
  }
}

}  // namespace blixard::disks

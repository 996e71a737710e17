// Both files consist of little-endian 64-bit words.
//
//   changes  format | id | bytes | born, number, volume of the data file | its modification time |
//            for each period: mark, number of runs, the runs | CRC32C
//   intents  sectors of 63 words of bits, and one word: their CRC32C ^ id ^ the sector's number
#include "runtime/disks/files/change_file.hpp"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <utility>

#include "runtime/base/os/clocks.hpp"
#include "runtime/base/os/entropy.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/consensus/storage/file_identity.hpp"
#include "runtime/disks/files/file_time.hpp"
#include "runtime/disks/replication/relay.hpp"

namespace blixard::disks {
namespace {

using word_list = std::vector<std::uint64_t>;
using word_span = std::span<const std::uint64_t>;
using period_list = std::vector<replication::change_map::period>;

constexpr std::uint64_t map_format = 0x3250414D47484358;  // "XCHGMAP2"
constexpr std::size_t map_header_words = 7;
constexpr std::size_t bits_per_sector_words = 63;
constexpr std::uint32_t region_ranges = 1'024;
constexpr const char* changes_name = "/changes";
constexpr const char* intents_name = "/intents";

constexpr std::uint64_t touch_every_ms = 100;
/// How much newer than `intents` the data file may be. A power failure can lose the last updates of
/// a modification time, so the second margin applies to writes before the host booted.
constexpr std::uint64_t margin_ns = 250'000'000;
constexpr std::uint64_t margin_before_boot_ns = 60'000'000'000;

std::uint64_t ranges_for(std::uint64_t bytes) {
  return (std::max<std::uint64_t>(bytes, 1) - 1) / replication::range_bytes + 1;
}

/// Returns the Unix time of the file's last modification, or 0 if it is unknown.
std::uint64_t modified_ns(int fd) {
  struct stat status {};
  if (::fstat(fd, &status) != 0) return 0;
  return static_cast<std::uint64_t>(status.st_mtim.tv_sec) * 1'000'000'000U +
         static_cast<std::uint64_t>(status.st_mtim.tv_nsec);
}

word_list encode_intents(word_span bits, std::uint64_t id) {
  word_list out;
  for (std::uint64_t sector = 0; !bits.empty(); ++sector) {
    const auto own = bits.first(std::min(bits.size(), bits_per_sector_words));
    out.insert(out.end(), own.begin(), own.end());
    out.push_back(crc_of_words(own) ^ id ^ sector);
    bits = bits.subspan(own.size());
  }
  return out;
}

std::optional<word_list> decode_intents(const word_list& stored, std::uint64_t id) {
  word_list bits;
  for (std::size_t i = 0; i + 1 < stored.size(); ++i)
    if (i % (bits_per_sector_words + 1) != bits_per_sector_words) bits.push_back(stored[i]);
  return encode_intents(bits, id) == stored ? std::optional{bits} : std::nullopt;
}

/// Calls `f` with the ranges of each region that has an intent.
template <class F>
void for_each_region(word_span intents, std::uint64_t ranges, const F& f) {
  for (std::uint64_t first = 0, region = 0; first < ranges && region / 64 < intents.size();
       first += region_ranges, ++region)
    if ((intents[region / 64] >> (region % 64) & 1) != 0)
      f(replication::range_run{first, static_cast<std::uint32_t>(
                                          std::min<std::uint64_t>(region_ranges, ranges - first))});
}

std::optional<period_list> decode_periods(word_span words, std::uint64_t ranges) {
  period_list out;
  while (words.size() >= 2 && words[1] <= (words.size() - 2) / 2) {
    auto runs = runs_in(words.subspan(2, 2 * words[1]), ranges);
    if (!runs) break;
    out.push_back({words[0], std::move(*runs)});
    words = words.subspan(2 + 2 * words[1]);
  }
  if (!words.empty() || out.size() > replication::marks_max) return std::nullopt;
  return out;
}

}  // namespace

word_list words_of(const replication::range_runs& runs) {
  word_list out;
  out.reserve(2 * runs.size());
  for (const auto& run : runs) out.insert(out.end(), {run.first, std::uint64_t{run.count}});
  return out;
}

std::optional<replication::range_runs> runs_in(word_span words, std::uint64_t ranges) {
  replication::range_runs out;
  for (; words.size() >= 2; words = words.subspan(2)) {
    const bool is_ordered = out.empty() || words[0] >= out.back().end();
    if (!is_ordered || words[0] >= ranges || words[1] > ranges - words[0]) return std::nullopt;
    out.push_back({words[0], static_cast<std::uint32_t>(words[1])});
  }
  return words.empty() ? std::optional{out} : std::nullopt;
}

std::optional<replication::range_set> saved_changes_since(const std::string& directory,
                                                          std::uint64_t bytes, mark_id mark,
                                                          bool is_complete) {
  // The intents are read first, because a change leaves them only after it is in the mark's file.
  // They are overwritten in place, so one reading may be torn.
  for (int attempts_left = 3; attempts_left > 0; --attempts_left) {
    const auto stored = read_words(directory + intents_name);
    auto kept = read_kept_mark(directory, mark, ranges_for(bytes));
    if (!kept) break;
    const auto intents = decode_intents(stored, kept->map);
    if (!intents || intents->empty()) continue;
    if (is_complete)
      for_each_region(*intents, ranges_for(bytes), [&](auto run) { kept->changed.insert(run); });
    return std::move(kept->changed);
  }
  return std::nullopt;
}

unique_fd lock_change_map(const std::string& directory) {
  unique_fd fd{::open(directory.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC)};
  while (::flock(fd.get(), LOCK_EX) != 0 && errno == EINTR) {
  }
  return fd;
}

// ---------------------------------------------------------------- loading

change_file::change_file(std::string directory, std::uint64_t bytes)
    : directory_(std::move(directory)),
      intents_path_(directory_ + intents_name),
      bytes_(bytes),
      data_(::open((directory_ + "/data").c_str(), O_RDONLY | O_CLOEXEC)),
      map_(ranges_for(bytes), region_ranges),
      kept_(directory_, ranges_for(bytes)) {
  restore_file_time(directory_ + "/data");
  if (::access((directory_ + changes_name).c_str(), F_OK) == 0) doubt_ = load();
  if (map_.has_marks()) return;
  // If the files cannot be deleted, the next write to the data file invalidates them.
  if (!doubt_.empty() || ::access(intents_path_.c_str(), F_OK) == 0)
    (void)discard_change_map(directory_);
  id_ = random_bits();
}

std::string change_file::doubt() const {
  const std::scoped_lock lock{mutex_};
  return has_failed_ ? "a write or sync has failed" : doubt_;
}

/// Returns why the stored map cannot be trusted, or an empty string.
std::string change_file::load() {
  constexpr const char* damaged = "it is damaged";
  const auto stored = read_words(directory_ + changes_name);
  if (stored.size() <= map_header_words || stored[0] != map_format) return damaged;
  const auto checked = word_span{stored}.first(stored.size() - 1);
  if (crc_of_words(checked) != stored.back()) return damaged;
  if (stored[2] != bytes_) return "the disk's size has changed";
  if (storage::differ({stored[3], stored[4], stored[5]}, storage::identity_of(data_.get())))
    return "the disk's file was replaced";
  auto periods = decode_periods(checked.subspan(map_header_words), ranges_for(bytes_));
  const auto intents = decode_intents(read_words(intents_path_), stored[1]);
  unique_fd file{::open(intents_path_.c_str(), O_WRONLY | O_CLOEXEC)};
  if (!periods || !file || !intents || intents->size() != map_.intent_words()) return damaged;
  const auto written_ns = modified_ns(data_.get());
  const bool is_before_boot = written_ns + boottime_ns() < time_of(CLOCK_REALTIME);
  const bool was_idle = std::ranges::all_of(*intents, [](auto word) { return word == 0; });
  if (written_ns < stored[6] || (was_idle && written_ns != stored[6]) ||
      written_ns > modified_ns(file.get()) + (is_before_boot ? margin_before_boot_ns : margin_ns))
    return "another program or an earlier release has written to the disk's file";
  // A process that was killed may have left its last intents in the page cache.
  if (!sync_data(file.get(), {})) return damaged;
  id_ = stored[1];
  intents_ = std::move(file);
  map_.restore(std::move(*periods), *intents);
  kept_.load(id_);
  replication::range_runs regions;
  for_each_region(*intents, ranges_for(bytes_), [&](auto run) { regions.push_back(run); });
  kept_.record_uncertain(regions);
  return {};
}

tl::expected<void, error> discard_change_map(const std::string& directory) {
  if (::unlink((directory + changes_name).c_str()) != 0 && errno != ENOENT)
    return tl::unexpected(system_error("cannot delete " + directory + changes_name));
  (void)::unlink((directory + intents_name).c_str());
  return sync_path(directory);
}

// ---------------------------------------------------------------- writes

bool change_file::is_touch_due() {
  const auto now_ms = monotonic_ms();
  const std::scoped_lock lock{mutex_};
  if (!intents_ || now_ms < touched_ms_ + touch_every_ms) return false;
  touched_ms_ = now_ms;
  return true;
}

void change_file::touch() const noexcept {
  (void)::utimensat(AT_FDCWD, intents_path_.c_str(), nullptr, 0);
}

bool change_file::record(std::uint64_t offset, std::uint64_t length) {
  const auto first = offset / replication::range_bytes;
  const auto count = std::max(ranges_for(offset + length), first) - first;
  if (count == 0) return true;
  const replication::range_run ranges{first, static_cast<std::uint32_t>(count)};
  const std::scoped_lock lock{mutex_};
  kept_.record(ranges);
  for (auto& changed : since_watched_)
    if (changed) changed->insert(ranges);
  return map_.record(ranges);
}

bool change_file::record_restored(std::uint64_t range) {
  const std::scoped_lock lock{mutex_};
  kept_.record_restored({range, 1});
  return map_.record({range, 1});
}

void change_file::completed(bool has_succeeded) {
  const std::scoped_lock lock{mutex_};
  has_failed_ = has_failed_ || !has_succeeded;
}

/// Precondition: intents_mutex_ is held.
tl::expected<void, error> change_file::write_intents() {
  std::unique_lock lock{mutex_};
  if (!map_.has_marks()) return {};
  auto bits = map_.begin_intents();
  lock.unlock();
  const auto words = encode_intents(bits, id_);
  const auto& path = intents_path_;
  unique_fd created;
  if (!intents_) {
    if (auto ok = write_file(path, text_of_words(words), true); !ok) return ok;
    created = unique_fd{::open(path.c_str(), O_WRONLY | O_CLOEXEC)};
    if (!created) return tl::unexpected(system_error("cannot open " + path));
  } else {
    if (auto ok = write_at(intents_.get(), 0, std::as_bytes(std::span{words}), path); !ok)
      return ok;
    if (auto ok = sync_data(intents_.get(), path); !ok) return ok;
  }
  lock.lock();
  if (created) intents_ = std::move(created);
  map_.end_intents(std::move(bits));
  return {};
}

tl::expected<void, error> change_file::save_intents() {
  const std::scoped_lock saving{intents_mutex_};
  if (write_intents()) return {};
  if (auto ok = discard_change_map(directory_); !ok) return ok;
  const std::scoped_lock lock{mutex_};
  has_failed_ = true;
  intents_.reset();
  map_ = replication::change_map{ranges_for(bytes_), region_ranges};
  return {};
}

// ---------------------------------------------------------------- marks

void change_file::set_mark(replication::mark_id mark) {
  const std::scoped_lock lock{mutex_};
  if (!has_failed_) map_.set_mark(mark);
}

std::vector<replication::mark_id> change_file::marks() const {
  const std::scoped_lock lock{mutex_};
  return has_failed_ ? word_list{} : map_.marks();
}

std::optional<replication::range_runs> change_file::changes_since(replication::mark_id mark) {
  const std::scoped_lock lock{mutex_};
  return has_failed_ ? std::nullopt : map_.changes_since(mark);
}

bool change_file::is_idle() const {
  const std::scoped_lock lock{mutex_};
  return has_failed_ || (map_.is_idle() && !kept_.has_unstored());
}

void change_file::checkpoint() {
  std::unique_lock lock{mutex_};
  if (has_failed_ || !map_.has_marks()) return;
  const auto periods = map_.begin_checkpoint();
  auto kept = kept_.begin_save();
  lock.unlock();
  const auto file = storage::identity_of(data_.get());
  word_list words{
      map_format, id_, bytes_, file.born_ns, file.number, file.volume, modified_ns(data_.get())};
  // A mark may be saved only when all writes before it are durable.
  if (::fsync(data_.get()) != 0 || !kept_.save(kept, id_)) return completed(false);
  for (const auto& period : periods) {
    words.insert(words.end(), {period.mark, std::uint64_t{period.changed.size()}});
    const auto runs = words_of(period.changed);
    words.insert(words.end(), runs.begin(), runs.end());
  }
  words.push_back(crc_of_words(words));
  // If the map was discarded meanwhile, this file is invalid for lack of intents.
  if (write_file(directory_ + changes_name, text_of_words(words), true)) {
    lock.lock();
    map_.end_checkpoint();
    lock.unlock();
    (void)save_intents();
  }
  lock.lock();
  kept_.end_save(kept);
}

/// A map without marks would record nothing for the kept ones, so unique marks take their place.
void change_file::forget_marks() {
  if (marks().empty()) return;
  for (std::size_t i = 0; i < replication::marks_max; ++i) set_mark(random_bits() | 1);
  checkpoint();
}

void change_file::close() {
  if (kept().empty() || is_idle()) return;
  {
    const std::scoped_lock lock{mutex_};
    map_.end_writes();
  }
  checkpoint();
}

// ---------------------------------------------------------------- kept marks

void change_file::keep(mark_id mark, mark_id spared, kept_marks::encoded_ranges changed) {
  const std::scoped_lock lock{mutex_};
  if (has_failed_) return;
  if (!map_.has_marks()) map_.set_mark(random_bits() | 1);  // a map without marks has no intents
  kept_.keep(mark, spared, std::move(changed));
  watched_ = 0;
  since_watched_ = {};
}

std::vector<mark_id> change_file::kept() const {
  const std::scoped_lock lock{mutex_};
  std::vector<mark_id> out;
  if (!has_failed_)
    std::ranges::transform(kept_.all(), std::back_inserter(out), &kept_marks::entry::mark);
  return out;
}

std::optional<replication::range_set> change_file::changes_since_kept(mark_id mark) {
  const std::scoped_lock lock{mutex_};
  return has_failed_ ? std::nullopt : kept_.changes_since(mark);
}

change_file::written change_file::written_since(mark_id mark, std::uint64_t range) {
  const std::scoped_lock lock{mutex_};
  if (std::exchange(watched_, mark) != mark)
    since_watched_ = {kept_.changes_since(mark), kept_.changes_since(twin_of(mark))};
  const auto& [possibly, certainly] = since_watched_;
  if (has_failed_ || !possibly || range >= ranges_for(bytes_)) return written::maybe;
  if (!possibly->contains(range)) return written::no;
  return certainly && !certainly->contains(range) ? written::maybe : written::yes;
}

std::optional<bool> change_file::is_saved(mark_id mark) const {
  const std::scoped_lock lock{mutex_};
  const auto* const found = kept_.find(mark);
  return has_failed_ || found == nullptr ? std::nullopt : std::optional{found->is_stored};
}

}  // namespace blixard::disks

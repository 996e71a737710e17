// Keeps damage in an image or snapshot from being passed on.
//
// - A new disk or a rollback follows a check. If that fails, it waits for another node's file.
// - If the check takes much longer than making the disk, as for a reflink, it counts for an hour.
// - A file without a checksum is checked once it has one, and a failure is an event of the VM.
// - A fetch is checked by the receiver. If that fails, it asks the sender to check its own file.
// - Every file is checked as often as replicas are verified.
//
// A damaged file stays in place until an intact one has arrived, because it may be the last one. A
// reflinked snapshot has no checksum at first, and its node computes one in the background.
#include <sys/stat.h>

#include <algorithm>
#include <utility>

#include "messages/domain/file_ids.hpp"
#include "messages/uuid.hpp"
#include "runtime/base/os/background.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/hash_text.hpp"
#include "runtime/disks/pools/pool_files.hpp"
#include "runtime/images/image_store.hpp"

namespace blixard::images {
namespace {

using namespace std::chrono_literals;

/// Background reads leave the drive to the guests for three quarters of the time.
constexpr auto check_slice = 50ms;
constexpr auto check_rest = 150ms;
constexpr auto check_retry_interval = 1min;
constexpr auto damage_report_interval = 10s;

bool is_on_same_file_system(const std::string& a, const std::string& b) {
  struct stat first {};
  struct stat second {};
  return ::stat(a.c_str(), &first) == 0 && ::stat(b.c_str(), &second) == 0 &&
         first.st_dev == second.st_dev;
}

}  // namespace

/// The caller must hold the mutex.
bool image_store::has_intact(const std::string& hash) const {
  return store_.has(hash) && !damaged_.contains(hash);
}

/// A reflink is instant. So is a copy of a thin image, whose SHA-256 takes minutes because it
/// includes every hole.
bool image_store::is_check_costly(const vm::disk_base& disk) const {
  if (disk.format == "qcow2" || disk.rollback != 0 || disk.has_former) return false;
  const auto path = store_.path_of(disk.hash);
  const auto made = vm::path_of_created_disk(settings_.data_dir, disk.disk);
  const auto directory = made.substr(0, made.rfind('/'));
  const bool is_reflink = is_on_same_file_system(path, directory) && disks::has_reflinks(directory);
  const std::scoped_lock lock{mutex_};
  if (was_intact_.contains(disk.hash) && !was_intact_.at(disk.hash)) return false;
  const auto known = known_files_.find(disk.hash);
  return is_reflink || (known != known_files_.end() && known->second.kind == digest_kind::sha256 &&
                        is_mostly_holes(size_of(path), allocated_bytes_of(path)));
}

/// Returns true if the file is intact, or has no checksum. `clones` are the UUIDs of the disks that
/// have already been made from it. Errors: unavailable if `progress` cancels, and those that say
/// nothing about the file.
tl::expected<bool, error> image_store::check_file(const std::string& hash,
                                                  const std::set<std::string>& clones,
                                                  const progress_fn& progress) {
  known_file file;
  {
    const std::scoped_lock lock{mutex_};
    if (const auto known = known_files_.find(hash); known != known_files_.end())
      file = known->second;
    if (const auto own = checksums_.find(hash); own != checksums_.end() && file.checksum.empty())
      file.checksum = own->second;
  }
  if (file.checksum.empty() || !store_.has(hash)) return true;
  const auto found = hash_file(store_.path_of(hash), progress, file.kind);
  if (!found && !is_data_error(found.error().system_code)) return tl::unexpected(found.error());
  if (found != file.checksum) {
    note_damage(hash, found ? "it has the wrong checksum" : found.error().message, clones);
    return false;
  }
  verified_.mark_verified(hash);
  const std::scoped_lock lock{mutex_};
  was_intact_[hash] = true;
  return true;
}

void image_store::note_damage(const std::string& hash, const std::string& why,
                              const std::set<std::string>& clones) {
  settings_.log.warn("the image file " + store_.path_of(hash) + " is damaged: " + why);
  const std::scoped_lock lock{mutex_};
  damaged_.insert(hash);
  was_intact_[hash] = false;
  fetches_[hash].wrong = 0;
  fetches_[hash].not_before = {};
  auto& report = damage_reports_[hash];
  if (*report.is_recorded) report = {};
  report.clones.insert(clones.begin(), clones.end());
  report.is_recorded = std::make_shared<std::atomic<bool>>();  // an answer may be for fewer clones
  worker_.wake();
}

/// Returns an error if the file is damaged, and no other node has an intact one. A later attempt
/// reads the files again. The caller must hold the mutex.
checked image_store::check_recoverable(const std::string& hash) const {
  const auto known = known_files_.find(hash);
  const auto fetch = fetches_.find(hash);
  if (!damaged_.contains(hash) || known == known_files_.end() || known->second.is_memory ||
      fetch == fetches_.end() || fetch->second.wrong < known->second.other_holders)
    return {};
  return tl::unexpected(
      make_error(errc::invalid_state,
                 "image " + known->second.name + " is damaged, and no node has an intact copy",
                 "deleting it cancels a rollback, and the VM keeps its disks; the file is " +
                     store_.path_of(hash)));
}

/// The check waits until the file's checksum is known.
void image_store::check_later(const std::string& hash, const std::string& clone) {
  const auto kind = kind_of_file(hash);
  const bool gets_checksum = kind == file_kind::hashed || kind == file_kind::reflinked;
  if (!gets_checksum || !store_.has(hash)) return;
  const std::scoped_lock lock{mutex_};
  auto& clones = pending_checks_[hash];
  if (!clone.empty()) clones.insert(clone);
  worker_.wake();
}

/// The moment follows from the file and the node, so it needs no record and spreads the work. A
/// file whose moment passes while the node is down waits for its next one.
void image_store::verify_due_files(std::chrono::seconds every, std::chrono::seconds unix_time) {
  const std::scoped_lock lock{mutex_};
  const auto since = std::exchange(verified_until_, unix_time);
  if (every.count() == 0 || since.count() == 0) return;
  for (const auto& [hash, file] : known_files_) {
    const auto seed = hash_text(hash + to_string(settings_.self)) >> 1;
    const std::chrono::seconds offset{static_cast<std::int64_t>(seed) % every.count()};
    if (!file.is_memory && !file.checksum.empty() &&
        (since + offset) / every < (unix_time + offset) / every)
      pending_checks_[hash];
  }
  worker_.wake();
}

/// Follows a change of `known_files_`. The caller must hold the mutex.
void image_store::refresh_checks() {
  std::erase_if(damaged_, [this](const auto& hash) { return !known_files_.contains(hash); });
  std::erase_if(was_intact_, [this](const auto& one) { return !known_files_.contains(one.first); });
  for (const auto& [hash, file] : known_files_)  // an earlier process has found the damage
    if (file.is_listed_damaged && was_intact_.emplace(hash, false).second) pending_checks_[hash];
  std::erase_if(checksums_, [this](const auto& one) {
    return !known_files_.contains(one.first) || !known_files_.at(one.first).needs_checksum;
  });
}

void image_store::check_loop() {
  const background low_priority;
  std::set<std::string> postponed;  // files that could not be read, until `retry_at`
  clock::time_point retry_at;
  std::unique_lock lock{mutex_};
  while (!worker_.is_stopping()) {
    if (clock::now() >= retry_at) postponed.clear();
    const auto lacks_checksum = std::ranges::find_if(known_files_, [&](const auto& one) {
      return one.second.needs_checksum && !checksums_.contains(one.first) &&
             store_.has(one.first) && !postponed.contains(one.first);
    });
    std::erase_if(pending_checks_, [this](const auto& one) { return !store_.has(one.first); });
    const auto ready = std::ranges::find_if(pending_checks_, [&](const auto& one) {
      return known_files_.contains(one.first) && !known_files_.at(one.first).checksum.empty() &&
             !postponed.contains(one.first);
    });
    if (ready == pending_checks_.end() && lacks_checksum == known_files_.end()) {
      worker_.wait(lock, postponed.empty() ? worker::forever : retry_at - clock::now());
      continue;
    }
    const auto check = ready == pending_checks_.end() ? decltype(pending_checks_)::node_type{}
                                                      : pending_checks_.extract(ready);
    const auto hash = check ? check.key() : lacks_checksum->first;
    lock.unlock();
    const progress_fn paced = [&, since = clock::now()](std::uint64_t) mutable {
      if (clock::now() - since >= check_slice) {
        std::this_thread::sleep_for(check_rest);
        since = clock::now();
      }
      const std::scoped_lock held{mutex_};
      return !worker_.is_stopping() && (check || known_files_.contains(hash));
    };
    const auto done = check ? check_file(hash, check.mapped(), paced).map([](bool) {})
                            : compute_checksum(hash, paced);
    if (!done && done.error().system_code != 0)
      settings_.log.warn("an image is checked later: " + done.error().message);
    lock.lock();
    if (done) continue;
    if (check) pending_checks_[hash].insert(check.mapped().begin(), check.mapped().end());
    if (postponed.empty()) retry_at = clock::now() + check_retry_interval;
    postponed.insert(hash);
  }
}

/// Errors: as for check_file().
checked image_store::compute_checksum(const std::string& hash, const progress_fn& progress) {
  const auto found = hash_file(store_.path_of(hash), progress, digest_kind::sparse);
  if (!found && !is_data_error(found.error().system_code)) return tl::unexpected(found.error());
  {
    const std::scoped_lock lock{mutex_};
    checksums_[hash] = found.value_or("");
  }
  if (!found) note_damage(hash, found.error().message, {});
  return {};
}

/// Repeats each report until the cluster has recorded it.
void image_store::report_damage() {
  std::vector<std::pair<pb::Command, std::shared_ptr<std::atomic<bool>>>> due;
  {
    const std::scoped_lock lock{mutex_};
    std::erase_if(damage_reports_, [](const auto& one) { return one.second.is_recorded->load(); });
    for (auto& [hash, one] : damage_reports_) {
      if (incarnation_ == 0 || clock::now() < one.not_before) continue;
      one.not_before = clock::now() + damage_report_interval;
      auto& report = *due.emplace_back(pb::Command{}, one.is_recorded).first.mutable_image_files();
      report.set_node(settings_.self.value());
      report.set_incarnation(incarnation_);
      auto& damage = *report.add_damage();
      damage.set_hash(hash);
      for (const auto& clone : one.clones) damage.add_disks(uuid_of(clone));
    }
  }
  for (const auto& one : due)
    settings_.propose(one.first, principal::of_node(settings_.self),
                      [is_recorded = one.second](const pb::Answer& a) {
                        if (a.error() == 0) *is_recorded = true;
                      });
}

}  // namespace blixard::images

#include "runtime/disks/io/damage_monitor.hpp"

#include <fcntl.h>
#include <unistd.h>
#include <algorithm>
#include <chrono>
#include <filesystem>
#include <iterator>
#include <utility>

#include "messages/domain/saved_blocks.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/uuid.hpp"
#include "runtime/base/os/directories.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/disks/files/replica_file.hpp"
#include "runtime/disks/files/saved_blocks.hpp"
#include "runtime/disks/io/idle_link.hpp"
#include "runtime/disks/replication/entries.hpp"

namespace blixard::disks {
namespace {

constexpr std::chrono::seconds monitor_every{2};
constexpr std::uint64_t expire_every_rounds = 1'800;
/// The cluster's list may be full, or the block may be intact again.
constexpr int damage_attempts_max = 30;

/// Lists the replica's saved blocks, and returns true if the cluster has recorded others.
bool add_saved(const std::string& directory, const pb::Disk& disk, pb::CopiesChange& to) {
  for (const auto& set : saved_sets_in(directory)) {
    if (to.saved_size() > saved_sets_max) break;
    auto& one = *to.add_saved();
    one.set_node(to.node());
    one.set_blocks(set.blocks);
    one.set_unsaved(set.unsaved);
    one.set_time_ms(set.time_ms);
  }
  std::vector<std::string> recorded;
  for (auto one : disk.saved()) {
    one.clear_reported_ms();
    if (one.node() == to.node()) recorded.push_back(one.SerializeAsString());
  }
  return !std::ranges::equal(recorded, to.saved(), {}, {}, &pb::SavedBlocks::SerializeAsString);
}

/// Returns the block's checksum or unreadable_sum, or nothing if the file cannot be opened.
std::optional<block_sum> checksum_in(const std::string& path, std::uint64_t bytes,
                                     std::uint64_t range) {
  const auto begin = range * range_bytes;
  const unique_fd file{::open(path.c_str(), O_RDONLY | O_CLOEXEC)};
  if (!file || begin >= bytes) return std::nullopt;
  std::vector<std::byte> block(std::min<std::uint64_t>(bytes - begin, range_bytes));
  (void)::posix_fadvise(file.get(), static_cast<off_t>(begin), range_bytes, POSIX_FADV_DONTNEED);
  return read_at(file.get(), begin, block) ? block_sum_of(block) : replication::unreadable_sum;
}

/// The directory of a replica that was removed goes with its last set.
void expire_in(const std::string& data_dir, const std::string& disk, age_clock clock) {
  const auto directory = directory_of(data_dir, disk);
  if (saved_sets_in(directory).empty()) return;
  expire_saved_blocks(directory, clock);
  std::error_code not_empty;
  if (std::filesystem::remove(std::filesystem::canonical(directory, not_empty), not_empty))
    (void)::unlink(directory.c_str());  // its link, if it was in a pool
}

}  // namespace

damage_monitor::damage_monitor(std::string data_dir, writer_info who)
    : data_dir_(std::move(data_dir)), self_(who.self), who_(std::move(who)) {}

void damage_monitor::set_cluster(cluster_id cluster, address_fn address_of) {
  const std::scoped_lock lock{mutex_};
  who_.cluster = cluster;
  address_of_ = std::move(address_of);
  if (!std::exchange(has_started_, true)) worker_.start_or_retry([this] { run(); });
}

void damage_monitor::set_disks(const std::string& owner, std::vector<disk_ptr> disks,
                               bool may_lag) {
  std::erase_if(disks, [this](const disk_ptr& disk) {
    return disk->id().size() != uuid_bytes || replica_on(disk->copies(), self_) == nullptr;
  });
  const std::scoped_lock lock{mutex_};
  for (const auto& disk : disks) {
    const auto pending = damage_.find(disk->id());
    if (pending == damage_.end()) continue;
    for (const auto& one : disk->differences())
      if (one.damaged() == self_.value()) pending->second.blocks.erase(one.block());
    // The change may be the result of a repair, so the blocks are read again first.
    std::erase_if(reports_, [&](const auto& report) { return report.disk_id() == disk->id(); });
  }
  lagging_.erase(owner);
  if (may_lag && !disks.empty()) lagging_.insert(owner);
  if (disks.empty())
    disks_.erase(owner);
  else
    disks_[owner] = std::move(disks);
}

void damage_monitor::set_time(age_clock now) {
  const std::scoped_lock lock{mutex_};
  clock_ = now;
}

void damage_monitor::forget_disks() {
  const std::scoped_lock lock{mutex_};
  disks_.clear();
  lagging_.clear();
}

// ---------------------------------------------------------------- damaged blocks

damage_monitor::disk_ptr damage_monitor::record_of(const std::string& disk) const {
  const auto id = uuid_of(disk);
  const std::scoped_lock lock{mutex_};
  for (const auto& [owner, all] : disks_)
    for (const auto& one : all)
      if (one->id() == id && address_of_) return one;
  return nullptr;
}

mend_fn damage_monitor::mender_for(const std::string& disk) {
  const auto before = record_of(disk);
  if (!before) return {};
  return [this, disk, repaired_index = before->repaired_index()](const damaged_block& wanted) {
    const auto record = record_of(disk);
    if (!record) return false;
    const auto salvaged = block_sum_of(wanted.into);
    const bool is_mended = fetch(*record, wanted);
    const auto good = is_mended ? block_sum_of(wanted.into) : wanted.found.stored.required();
    const std::scoped_lock lock{mutex_};
    auto& pending = damage_[record->id()];
    pending.attempts = 0;
    if (pending.blocks.size() < replication::differences_max)
      pending.blocks[wanted.found.range] = {wanted.found, good, salvaged, repaired_index};
    return is_mended;
  };
}

bool damage_monitor::fetch(const pb::Disk& disk, const damaged_block& wanted) {
  std::unique_lock lock{mutex_};
  const auto who = who_;
  const auto address_of = address_of_;
  const bool may_lag = std::ranges::any_of(lagging_, [&](const std::string& owner) {
    return std::ranges::contains(disks_.at(owner), disk.id(), &pb::Disk::id);
  });
  lock.unlock();
  auto rules = replication::decision_of(disk, 0, {});
  rules.open = !wanted.is_idle || may_lag;
  for (auto& c : rules.replicas) c.address = address_of(c.node);
  const auto range = wanted.found.range;
  const replication::repair fix{.intact = wanted.found.stored.required()};
  return std::ranges::any_of(idle_suppliers(rules, self_, {0, range}, fix), [&](const auto& c) {
    idle_link to{who, worker_.stop_flag()};
    const auto got = to.open(c.node, c.address, 0).and_then([&] {
      return to.call(
          {.what = verb::peek, .offset = range * range_bytes, .length = wanted.into.size()},
          slice::copy_of(disk.id()));
    });
    if (!got || got->body.size() != wanted.into.size() ||
        !fix.accepts(block_sum_of(got->body.bytes())) ||
        !proves({got->head.offset, replication::stamp::condition::complete}, c))
      return false;
    std::ranges::copy(got->body.bytes(), wanted.into.begin());
    return true;
  });
}

// ---------------------------------------------------------------- reports

/// Blocks that have their right content again are only counted. After a repair of the disk, the
/// others are reported only if they are still as they were found.
void damage_monitor::add_damage(const pb::Disk& disk, const std::string& file,
                                pb::CopiesChange& to) {
  std::unique_lock lock{mutex_};
  const auto pending = damage_.find(disk.id());
  if (pending == damage_.end()) return;
  const auto blocks = pending->second.blocks;
  lock.unlock();
  for (const auto& [range, block] : blocks) {
    const bool may_be_repaired = block.repaired_index != disk.repaired_index();
    const auto now =
        block.good != 0 || may_be_repaired ? checksum_in(file, disk.bytes(), range) : std::nullopt;
    if (block.good != 0 && now == block.good) {
      if (!block.last_report_ms || block.last_report_ms == disk.damage_reported_ms())
        to.mutable_verified()->set_rewritten(to.verified().rewritten() + 1);
      continue;
    }
    if (may_be_repaired && now != replication::unreadable_sum && now != block.salvaged) continue;
    write_difference(block.found.as_damage_of(self_, {0, range}), *to.add_damage());
  }
}

std::vector<pb::CopiesChange> damage_monitor::take_reports() {
  std::unique_lock lock{mutex_};
  auto reports = std::exchange(reports_, {});
  lock.unlock();
  for (const auto& report : reports) {
    const auto record = record_of(uuid_text(report.disk_id()));
    if (!record || (report.damage().empty() && !report.has_verified())) continue;
    const std::scoped_lock again{mutex_};
    for (auto& [range, block] : damage_[report.disk_id()].blocks)
      if (!block.last_report_ms) block.last_report_ms = record->damage_reported_ms();
  }
  return reports;
}

void damage_monitor::run() {
  std::unique_lock lock{mutex_};
  for (std::uint64_t round = 0; !worker_.is_stopping(); ++round) {
    std::vector<disk_ptr> disks;
    for (const auto& [owner, all] : disks_) std::ranges::copy(all, std::back_inserter(disks));
    const auto clock = round % expire_every_rounds == 1 ? clock_ : std::nullopt;
    lock.unlock();
    if (clock)
      for (const auto& name : names_in(data_dir_ + "/disks")) expire_in(data_dir_, name, *clock);
    std::vector<pb::CopiesChange> reports;
    for (const auto& disk : disks) {
      const auto directory = directory_of(data_dir_, uuid_text(disk->id()));
      const auto file = directory + "/data";
      if (::access(file.c_str(), F_OK) != 0) continue;
      pb::CopiesChange one;
      one.set_what(pb::CopiesChange::DAMAGE);
      one.set_node(self_.value());
      one.set_disk_id(disk->id());
      one.set_repaired_index(disk->repaired_index());
      add_damage(*disk, file, one);
      if (add_saved(directory, *disk, one) || !one.damage().empty() || one.has_verified())
        reports.push_back(std::move(one));
    }
    lock.lock();
    reports_ = std::move(reports);
    for (auto& [id, pending] : damage_) ++pending.attempts;
    std::erase_if(damage_, [](auto& one) { return one.second.attempts > damage_attempts_max; });
    worker_.wait(lock, monitor_every);
  }
}

}  // namespace blixard::disks

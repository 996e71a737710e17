#include "runtime/disks/pools/pool_manager.hpp"

#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <filesystem>
#include <utility>

#include "messages/domain/error_details.hpp"
#include "messages/domain/pools.hpp"
#include "messages/limits.hpp"
#include "messages/uuid.hpp"
#include "runtime/base/files/sparse.hpp"
#include "runtime/base/os/background.hpp"
#include "runtime/base/os/clocks.hpp"
#include "runtime/base/os/directories.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/utf8.hpp"
#include "runtime/disks/files/replica_file.hpp"
#include "runtime/disks/files/saved_blocks.hpp"
#include "runtime/disks/pools/disk_move.hpp"
#include "runtime/disks/pools/found_disks.hpp"
#include "runtime/disks/pools/pool_files.hpp"

namespace blixard::disks {
namespace {

/// A pool is filling below the first share of free space, and stays so until it has the second.
constexpr std::uint64_t filling_free_percent = 10;
constexpr std::uint64_t recovered_free_percent = 12;
constexpr std::uint32_t move_step_percent = 5;
constexpr std::uint64_t lock_retry_ms = 200;
constexpr int listing_page_max = 512;
/// A replica's files may have been recreated, so its description is checked now and then.
constexpr std::uint64_t describe_every_checks = 30;
constexpr std::chrono::milliseconds replica_record_timeout{1'500};
constexpr std::chrono::milliseconds optional_record_timeout{300};
/// Below the state's limit, so that the recorded text equals the reported one.
constexpr std::size_t problem_max_bytes = 400;

std::string problem_of(const std::string& text) {
  return std::string{utf8_tail(printable(text), problem_max_bytes)};
}

std::uint64_t used_bytes_in(const std::string& root) {
  std::uint64_t out = 0;
  std::error_code unknown;
  for (const char* part : {"/disks/", "/trash/", "/moving/"})
    for (const auto& name : names_in(root + part))
      if (!std::filesystem::is_symlink(root + part + name, unknown))
        out += allocated_bytes_of(root + part + name + "/data");
  return out;
}

/// The files of a restore or an import are about to become disks, so they do not shrink the pool.
std::uint64_t incoming_bytes_in(const std::string& root) {
  std::uint64_t out = 0;
  for (const auto& name : names_in(root + "/images"))
    if (name.starts_with("job-") || name.starts_with("upload-"))
      out += unshared_bytes_of(root + "/images/" + name);
  return out;
}

bool is_close_to(std::uint64_t a, std::uint64_t b, std::uint64_t percent) {
  return std::max(a, b) - std::min(a, b) < std::max<std::uint64_t>(b / 100 * percent, limits::MiB);
}

/// The node has registered with the size of "default", so only a larger change causes a report.
bool is_as_recorded(const pb::Pool& now, const pb::Pool& recorded, std::uint64_t registered_bytes) {
  if (now.problem() != recorded.problem() || now.is_filling() != recorded.is_filling() ||
      now.has_failed() != recorded.has_failed() ||
      now.is_about_to_fill() != recorded.is_about_to_fill() ||
      !is_close_to(now.used_bytes(), recorded.used_bytes(), 1) ||
      !is_close_to(now.usable_bytes(), recorded.usable_bytes(), now.name().empty() ? 5 : 2) ||
      !std::ranges::equal(now.found(), recorded.found(), {}, &pb::FoundDisk::SerializeAsString,
                          &pb::FoundDisk::SerializeAsString))
    return false;
  if (now.name().empty())
    return is_close_to(now.size_bytes(),
                       recorded.size_bytes() != 0 ? recorded.size_bytes() : registered_bytes, 5);
  return is_close_to(now.size_bytes(), recorded.size_bytes(), 2) &&
         (now.size_bytes() == 0) == (recorded.size_bytes() == 0) &&
         now.file_system() == recorded.file_system() &&
         now.shares_file_system() == recorded.shares_file_system();
}

const pb::Pool* find_pool(const std::vector<pb::Pool>& all, const std::string& name) {
  const auto found = std::ranges::find(all, name, &pb::Pool::name);
  return found == all.end() ? nullptr : &*found;
}

}  // namespace

void pool_manager::set_pools(cluster_id cluster, std::vector<pb::Pool> pools,
                             const pb::NodeSurvey& survey) {
  if (find_pool(pools, {}) == nullptr) pools.emplace(pools.begin());
  const std::scoped_lock lock{mutex_};
  is_check_due_ = is_check_due_ || !std::ranges::equal(pools, recorded_, {}, &pb::Pool::added_index,
                                                       &pb::Pool::added_index);
  // A listing that has to be repeated waits for the regular check.
  is_check_due_ = is_check_due_ || (survey.is_wanted() && !survey_.is_wanted());
  survey_ = survey;
  if (!survey_.is_wanted()) listing_.Clear();
  cluster_ = cluster;
  const bool is_first = std::exchange(recorded_, std::move(pools)).empty();
  if (is_check_due_) worker_.wake();
  if (!is_first) return;
  worker_.start_or_retry([this] { run_checker(); });
  worker_.start_or_retry([this] { run_mover(); });
}

void pool_manager::set_members(std::set<node_id> members) {
  const std::scoped_lock lock{mutex_};
  members_ = std::move(members);
}

void pool_manager::set_replicas(const std::string& owner, std::vector<wanted_replica> replicas) {
  const std::scoped_lock lock{mutex_};
  const auto before = owned_.extract(owner);
  bool has_news = false;
  for (auto& wanted : replicas) {
    owned_[owner].push_back(wanted.disk);
    auto [at, is_new] = replicas_.try_emplace(wanted.disk);
    auto& r = at->second;
    if (r.wanted.pool != wanted.pool) r = {};
    if (r.wanted.file != wanted.file) r.found_file.reset();
    r.owner = owner;
    r.is_described = r.is_described && r.wanted.description == wanted.description;
    r.wanted = std::move(wanted);
    has_new_descriptions_ =
        has_new_descriptions_ || (!r.is_described && !r.wanted.description.empty());
    if (r.wanted.recorded || !r.wanted.pool.empty()) locate(r);
    has_news = has_news || is_new || r.found_in;
  }
  if (!before.empty())
    for (const auto& disk : before.mapped()) {
      const auto old = replicas_.find(disk);
      const bool stays = !replicas.empty() && std::ranges::count(owned_[owner], disk) != 0;
      if (!stays && old != replicas_.end() && old->second.owner == owner) replicas_.erase(old);
    }
  if (has_news || has_new_descriptions_) worker_.wake();
}

void pool_manager::forget_replicas() {
  const std::scoped_lock lock{mutex_};
  replicas_.clear();
  owned_.clear();
}

/// Reads only the data directory, so a pool whose device hangs blocks no caller.
void pool_manager::locate(replica& r) const {
  std::error_code missing;
  const auto entry =
      std::filesystem::symlink_status(directory_of(settings_.data_dir, r.wanted.disk), missing);
  const auto pool = pool_of_disk(settings_.data_dir, r.wanted.disk);
  const bool is_misplaced = std::filesystem::exists(entry) && pool != r.wanted.pool;
  r.found_in = is_misplaced ? std::optional{pool} : std::nullopt;
  r.is_located = true;
}

tl::expected<void, error> pool_manager::place_replica(const std::string& disk) {
  std::unique_lock lock{mutex_};
  const auto is_known = [&] { return replicas_.contains(disk); };
  const auto kept_below = is_known() ? replicas_[disk].wanted.kept_below : 0;
  lock.unlock();
  if (kept_below != 0) {
    if (auto kept = keep_if_written_before(settings_.data_dir, disk, kept_below); !kept)
      return kept;
    settings_.on_files_changed();
  }
  const auto directory = directory_of(settings_.data_dir, disk);
  if (::access(directory.c_str(), F_OK) == 0 && !has_only_saved_blocks(directory)) return {};
  lock.lock();
  const bool has_pools = !linked_pools(settings_.data_dir).empty();
  if (has_pools) worker_.wait(lock, replica_record_timeout, is_known);
  if (has_pools && !is_known())
    return tl::unexpected(
        make_error(errc::unavailable, "this node does not know the replica's pool yet"));
  const auto pool = is_known() ? replicas_[disk].wanted.pool : std::string{};
  lock.unlock();
  return place_disk(settings_.data_dir, disk, pool);
}

wanted_replica pool_manager::record_of(const std::string& disk) {
  std::unique_lock lock{mutex_};
  worker_.wait(lock, optional_record_timeout, [&] { return replicas_.contains(disk); });
  return replicas_.contains(disk) ? replicas_[disk].wanted : wanted_replica{};
}

std::string pool_manager::prepare_start(const std::vector<std::string>& disks, bool waits,
                                        std::uint64_t since_ms) {
  const std::scoped_lock lock{mutex_};
  std::string out;
  for (const auto& disk : disks) {
    const auto found = replicas_.find(disk);
    if (found == replicas_.end()) continue;
    auto& r = found->second;
    const bool was_awaited = std::exchange(
        r.is_awaited, waits && r.found_in && (r.problem.empty() || r.failed_ms < since_ms));
    if (r.is_awaited && !was_awaited) {
      r.retry_ms = r.locked_since_ms = 0;
      worker_.wake();
    }
    if (disk == moving_ && !waits) is_cancelled_ = true;
    if (disk == moving_ || (r.is_awaited && out.empty()))
      out = "moving its disk to pool '" + shown_pool(r.wanted.pool) +
            "': " + std::to_string(r.percent) + " %";
  }
  return out;
}

void pool_manager::examine_files(std::unique_lock<std::mutex>& lock,
                                 const std::vector<std::string>& disks) {
  for (const auto& disk : disks) {
    auto r = replicas_.find(disk);
    if (r == replicas_.end() || !r->second.wanted.file || disk == moving_) continue;
    const auto expected = *r->second.wanted.file;
    const auto pool = r->second.found_in.value_or(r->second.wanted.pool);
    lock.unlock();
    const auto found = check_pool(settings_.data_dir, pool)
                           ? examine_replica(settings_.data_dir, disk, expected)
                           : std::nullopt;
    lock.lock();
    r = replicas_.find(disk);
    if (r != replicas_.end() && r->second.wanted.file == expected) r->second.found_file = found;
  }
}

std::string pool_manager::check_files(const std::vector<std::string>& disks) {
  std::unique_lock lock{mutex_};
  examine_files(lock, disks);
  for (const auto& disk : disks) {
    const auto r = replicas_.find(disk);
    if (r == replicas_.end() || !r->second.wanted.file) continue;
    const auto& expected = *r->second.wanted.file;
    const auto found = r->second.found_file.value_or(expected.recorded);
    if (found != expected.recorded) return "checking its disks";
    if (found == pb::FILE_SHORTENED && !expected.is_relayed)
      return "its file has lost its end. `vm start NAME --accept-loss` starts with zeroes in its "
             "place";
  }
  return {};
}

std::vector<pb::Pool> pool_manager::pools() const {
  const std::scoped_lock lock{mutex_};
  return measured_;
}

pb::NodePools pool_manager::changes() const {
  const std::scoped_lock lock{mutex_};
  pb::NodePools out;
  for (const auto& now : measured_)
    if (const auto* recorded = find_pool(recorded_, now.name());
        recorded != nullptr && recorded->added_index() == now.added_index() &&
        !is_as_recorded(now, *recorded, registered_bytes_))
      *out.add_pools() = now;
  for (const auto& [disk, r] : replicas_) {
    const auto expected = r.wanted.file.value_or(expected_file{});
    const auto file = r.found_file.value_or(expected.recorded);
    if (file == expected.recorded &&
        (!r.is_located || r.wanted.is_deleted || (!r.found_in && !r.wanted.recorded)))
      continue;
    if (out.replicas_size() == pool_report_replicas_max) break;
    pb::NodePools::Replica now;
    now.set_disk(uuid_of(disk));
    now.set_pool(r.wanted.pool);
    now.set_file(file);
    now.set_stamp(expected.stamp);
    if (r.found_in) {
      now.mutable_move()->set_from(*r.found_in);
      now.mutable_move()->set_percent(r.percent);
      now.mutable_move()->set_problem(r.problem);
    }
    if (file != expected.recorded || !r.found_in || !r.wanted.recorded ||
        now.move().SerializeAsString() != r.wanted.recorded->SerializeAsString())
      *out.add_replicas() = std::move(now);
  }
  return out;
}

std::optional<pb::NodeDisks> pool_manager::next_page() const {
  const std::scoped_lock lock{mutex_};
  if (!survey_.is_wanted() || listing_.index() != survey_.index()) return std::nullopt;
  const auto& all = listing_.held();
  auto at = std::ranges::upper_bound(all, survey_.after(), {}, &pb::HeldDisk::id);
  pb::NodeDisks out;
  for (; at != all.end() && out.held_size() < listing_page_max; ++at) *out.add_held() = *at;
  out.set_index(survey_.index());
  out.set_after(survey_.after());
  out.set_is_last(at == all.end());
  out.set_is_partial(listing_.is_partial());
  *out.mutable_pools() = listing_.pools();
  return out;
}

// ---------------------------------------------------------------- checking the pools

/// `before` is the previous result, or null. `devices` collects the file systems seen so far.
pb::Pool pool_manager::check(cluster_id cluster, const pb::Pool& recorded, const pb::Pool* before,
                             std::vector<std::uint64_t>& devices) const {
  const auto& data_dir = settings_.data_dir;
  const auto root = pool_root(data_dir, recorded.name());
  if (before != nullptr && before->added_index() != recorded.added_index()) before = nullptr;
  pb::Pool out = before != nullptr ? *before : recorded;
  // A pool that could not be set up needs another `pool add`. Otherwise it would be created as
  // soon as its mount point exists, before the file system is mounted.
  if (!out.name().empty() && out.size_bytes() == 0 && !out.problem().empty()) return out;
  const bool is_attached = before != nullptr && before->problem().empty();
  const auto usable =
      is_attached || recorded.name().empty()
          ? check_pool(data_dir, recorded.name())
          : attach_pool(data_dir, {recorded.name(), recorded.directory(), cluster, settings_.self},
                        out.size_bytes() == 0);
  const auto system = usable.and_then([&] { return file_system_of(root); });
  const auto problem = system ? ""
                       : system.error().details.cause == error_cause::pool_not_mounted
                           ? problem_of(missing_root_text(root))
                           : problem_of(system.error().message);
  out.set_has_failed(has_pool_failed(data_dir, recorded.name()));
  out.set_problem(problem.empty() && out.has_failed() ? "its drive has I/O errors" : problem);
  // The node reports a read-only data directory in another way.
  if (system && system->is_read_only && !recorded.name().empty())
    out.set_problem("its file system is read-only");
  if (!out.problem().empty()) return out;
  if (!is_attached) {
    out.set_has_reflinks(has_reflinks(root));
    out.set_file_system(system->type);
  }
  out.set_used_bytes(used_bytes_in(root));
  out.set_size_bytes(std::max<std::uint64_t>(
      settings_.capacity_of(system->free_bytes, out.used_bytes() + incoming_bytes_in(root)), 1));
  if (out.name().empty() && settings_.default_capacity)
    out.set_size_bytes(*settings_.default_capacity);
  const auto limit = out.is_filling() ? recovered_free_percent : filling_free_percent;
  out.set_is_filling(system->free_bytes < system->total_bytes / 100 * limit);
  out.set_is_about_to_fill(system->is_about_to_fill());
  out.set_usable_bytes(system->free_bytes -
                       std::min(system->free_bytes, reserve_of(system->total_bytes)));
  out.set_shares_file_system(!out.name().empty() &&
                             std::ranges::count(devices, system->device) != 0);
  devices.push_back(system->device);
  return out;
}

void pool_manager::look_for_former_disks(cluster_id cluster, std::vector<pb::Pool>& pools) const {
  std::unique_lock lock{mutex_};
  const auto members = members_;
  lock.unlock();
  for (auto& pool : pools) {
    pool.clear_found();
    if (members.empty() || pool.name().empty() || !is_available(pool)) continue;
    const pool_address where{pool.name(), pool.directory(), cluster, settings_.self};
    for (auto& disk : disks_of_former_nodes(settings_.data_dir, where, members))
      *pool.add_found() = std::move(disk);
  }
}

void pool_manager::list_if_wanted(std::unique_lock<std::mutex>& lock) {
  if (!survey_.is_wanted() || listing_.index() == survey_.index() || is_check_due_) return;
  const auto request = survey_;
  const auto pools = measured_;
  lock.unlock();
  auto all = list_disks(settings_.data_dir, request, pools);
  settings_.on_files_changed();
  lock.lock();
  listing_ = std::move(all);
}

void pool_manager::describe_replicas(std::unique_lock<std::mutex>& lock) {
  has_new_descriptions_ = false;
  std::vector<std::pair<std::string, std::string>> due;
  for (const auto& [disk, r] : replicas_)
    if (!r.is_described && !r.wanted.description.empty())
      due.emplace_back(disk, r.wanted.description);
  const auto cluster = cluster_;
  lock.unlock();
  std::erase_if(due, [&](const auto& one) {
    return worker_.is_stopping() ||
           !describe_disk(directory_of(settings_.data_dir, one.first), cluster, one.second);
  });
  lock.lock();
  for (const auto& [disk, description] : due)
    if (const auto r = replicas_.find(disk); r != replicas_.end())
      r->second.is_described = r->second.wanted.description == description;
}

void pool_manager::run_checker() {
  std::unique_lock lock{mutex_};
  for (std::uint64_t checks = 1; !worker_.is_stopping(); ++checks) {
    is_check_due_ = false;
    const auto cluster = cluster_;
    const auto recorded = recorded_;
    const auto before = measured_;
    const bool may_lack_pools = survey_.is_wanted();  // the listing adds them to the record
    lock.unlock();
    std::vector<pb::Pool> now;
    std::vector<std::uint64_t> devices{file_system_of("/").value_or(file_system{}).device};
    now.reserve(recorded.size());
    for (const auto& pool : recorded)
      now.push_back(check(cluster, pool, find_pool(before, pool.name()), devices));
    look_for_former_disks(cluster, now);
    const auto linked = linked_pools(settings_.data_dir);
    for (const auto& name : linked)
      if (find_pool(recorded, name) == nullptr && !may_lack_pools)
        detach_pool(settings_.data_dir, name);
    if (!linked.empty() &&
        !std::ranges::equal(now, before, {}, &pb::Pool::problem, &pb::Pool::problem))
      settings_.on_files_changed();
    lock.lock();
    std::vector<std::string> disks;
    disks.reserve(replicas_.size());
    for (const auto& [disk, r] : replicas_) disks.push_back(disk);
    examine_files(lock, disks);  // first, so that a replaced pool is never reported with its files
    measured_ = std::move(now);
    if (registered_bytes_ == 0) registered_bytes_ = measured_.front().size_bytes();
    if (!linked.empty()) {
      for (auto& [disk, r] : replicas_) locate(r);
      worker_.wake();
    }
    list_if_wanted(lock);
    if (checks % describe_every_checks == 0)
      for (auto& [disk, r] : replicas_) r.is_described = false;
    const auto next =
        std::chrono::steady_clock::now() + std::chrono::milliseconds{settings_.check_every_ms};
    const auto is_due = [&] { return is_check_due_ || worker::clock::now() >= next; };
    do {
      describe_replicas(lock);
    } while (worker_.wait(lock, next - worker::clock::now(), [&] {
      return is_due() || has_new_descriptions_;
    }) && !is_due());
  }
}

// ---------------------------------------------------------------- moving replicas

pool_manager::replica* pool_manager::next_to_move() {
  const auto now_ms = monotonic_ms();
  replica* out = nullptr;
  for (auto& [disk, r] : replicas_) {
    if (!r.found_in || r.wanted.is_deleted || now_ms < r.retry_ms) continue;
    if (r.is_awaited) return &r;
    if (r.wanted.may_move && out == nullptr) out = &r;
  }
  return out;
}

void pool_manager::move(std::unique_lock<std::mutex>& lock, const wanted_replica& what) {
  const auto current = [&]() -> replica* {
    const auto found = replicas_.find(what.disk);
    if (found == replicas_.end() || found->second.wanted.is_deleted) return nullptr;
    return found->second.wanted.pool == what.pool ? &found->second : nullptr;
  };
  const auto progress = [&](std::uint32_t percent) {
    const std::scoped_lock while_copying{mutex_};
    auto* r = current();
    if (r == nullptr) return false;
    r->percent = percent / move_step_percent * move_step_percent;
    r->problem.clear();
    return !is_cancelled_ && !worker_.is_stopping();
  };
  moving_ = what.disk;
  is_cancelled_ = false;
  lock.unlock();
  const auto done = move_disk(
      {settings_.data_dir, what.disk, what.pool, what.vm, settings_.mender(what.disk)}, progress);
  if (done) settings_.on_files_changed();
  lock.lock();
  moving_.clear();
  if (const auto moved = replicas_.find(what.disk); moved != replicas_.end()) locate(moved->second);
  auto* r = current();
  if (r == nullptr) return;
  r->percent = 0;
  const auto now_ms = monotonic_ms();
  const bool is_locked = !done && done.error().code == errc::conflict;
  if (is_locked && r->locked_since_ms == 0) r->locked_since_ms = now_ms;
  if (is_locked && now_ms < r->locked_since_ms + settings_.lock_timeout_ms) {
    r->retry_ms = now_ms + lock_retry_ms;
    return;
  }
  const bool has_failed = !done && done.error().code != errc::cancelled;
  r->is_awaited = false;
  r->locked_since_ms = 0;
  r->problem = !has_failed ? ""
               : is_locked ? "the disk is in use"
                           : problem_of(done.error().message);
  r->failed_ms = now_ms;
  r->retry_ms = has_failed ? now_ms + settings_.retry_after_ms : 0;
}

/// Also removes the partial copies of moves that a crash has interrupted.
void pool_manager::empty_trash() {
  background quiet;
  auto pools = linked_pools(settings_.data_dir);
  for (const auto& pool : pools)
    for (const auto& name : names_in(pool_root(settings_.data_dir, pool) + "/trash"))
      remove_tree(pool_root(settings_.data_dir, pool) + "/trash/" + name, worker_.stop_flag(),
                  quiet);
  pools.emplace_back();
  const moving_lock others{settings_.data_dir};
  for (const auto& pool : pools)
    remove_tree(pool_root(settings_.data_dir, pool) + "/moving", worker_.stop_flag(), quiet);
}

void pool_manager::run_mover() {
  std::unique_lock lock{mutex_};
  while (!worker_.is_stopping()) {
    lock.unlock();
    empty_trash();
    lock.lock();
    if (const auto* next = next_to_move()) {
      move(lock, wanted_replica{next->wanted});
    } else if (std::ranges::any_of(replicas_,
                                   [](auto& r) { return r.second.locked_since_ms != 0; })) {
      worker_.wait(lock, std::chrono::milliseconds{lock_retry_ms});
      for (auto& [disk, r] : replicas_)
        if (!r.is_awaited && !r.wanted.may_move) r.locked_since_ms = 0;
    } else {
      worker_.wait(lock);  // on a node with pools, the checker wakes this thread regularly
    }
  }
}

}  // namespace blixard::disks

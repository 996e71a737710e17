#include "runtime/vm/host/disks.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <charconv>
#include <chrono>
#include <filesystem>
#include <optional>
#include <sstream>
#include <tuple>
#include <utility>

#include "messages/domain/disk_description.hpp"
#include "messages/domain/firmware.hpp"
#include "messages/domain/removals.hpp"
#include "messages/limits.hpp"
#include "messages/schema/cluster.pb.h"
#include "messages/uuid.hpp"
#include "runtime/base/files/sparse.hpp"
#include "runtime/base/os/background.hpp"
#include "runtime/base/os/directories.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/disks/files/disk_entries.hpp"
#include "runtime/disks/files/replica_file.hpp"
#include "runtime/disks/files/saved_blocks.hpp"
#include "runtime/disks/files/stamp.hpp"
#include "runtime/disks/pools/found_disks.hpp"
#include "runtime/disks/pools/pool_files.hpp"
#include "runtime/guard/shared/files.hpp"
#include "runtime/guard/shared/record.hpp"

namespace blixard::vm {
namespace {

namespace fs = std::filesystem;
using namespace std::chrono_literals;

constexpr const char* record_name = "vm.json";
constexpr const char* data_name = "data";
constexpr const char* old_disk_name = "disk.raw";
constexpr const char* set_aside_name = "/set-aside";
constexpr auto scan_every = 500ms;  // minimum time between scans: many VMs may leave together
constexpr auto trash_every = 2s;

std::uint64_t held_bytes(const struct stat& file) {
  constexpr std::uint64_t block_bytes = 512;  // the unit of st_blocks on every file system
  return static_cast<std::uint64_t>(file.st_blocks) * block_bytes;
}

std::optional<struct stat> stat_of(const std::string& path) {
  struct stat info {};
  if (::lstat(path.c_str(), &info) != 0) return std::nullopt;
  return info;
}

bool same_file(const struct stat& a, const struct stat& b) {
  return a.st_dev == b.st_dev && a.st_ino == b.st_ino;
}

tl::expected<void, error> rename_to(const std::string& from, const std::string& to) {
  if (::rename(from.c_str(), to.c_str()) != 0)
    return tl::unexpected(system_error("cannot rename " + from + " to " + to));
  return {};
}

std::optional<vm_record> read_record(const std::string& directory) {
  const auto text = read_file(directory + "/" + record_name);
  if (!text) return std::nullopt;
  auto record = decode_record(*text);
  return record ? std::optional{std::move(*record)} : std::nullopt;
}

/// Reads the owner from the first release's spec.json. Its UUID changed with each start.
std::optional<vm_record> read_old_record(const std::string& directory) {
  const auto text = read_file(directory + "/" + name_of::spec);
  const auto plan = text ? decode_plan(*text) : tl::unexpected(text.error());
  if (!plan) return std::nullopt;
  return vm_record{plan->vm, plan->name, {}, plan->uuid, {}};
}

/// Returns the directory's owner, as far as it can be determined.
vm_record owner_of(const std::string& directory) {
  if (auto record = read_record(directory)) return std::move(*record);
  return read_old_record(directory).value_or(vm_record{});
}

bool is_foreign(const std::string& directory, const vm_files& files) {
  if (const auto record = read_record(directory)) return record->uuid != files.uuid;
  const auto old = read_old_record(directory);
  return old && old->name != files.name;
}

/// A name in vms/: "ID", or "ID.UUID" for a directory that was set aside.
struct directory_name {
  std::uint64_t vm = 0;  // 0 if the name has neither form
  std::string uuid;
};
directory_name parse_name(const std::string& name) {
  directory_name result;
  const char* const last = name.data() + name.size();
  const auto [end, failed] = std::from_chars(name.data(), last, result.vm);
  if (failed == std::errc{} && end != last && *end == '.') result.uuid = std::string{end + 1, last};
  if (failed != std::errc{} || (end != last && uuid_of(result.uuid).empty())) return {};
  return result;
}

/// Releases up to 0.10.0 linked each VM's disk into its directory. Such a link would keep the old
/// file when the disk is deleted, replaced or moved to a pool.
tl::expected<void, error> remove_old_links(const std::string& data_dir) {
  std::multimap<ino_t, std::string> links;
  for (const auto& name : names_in(data_dir + "/vms")) {
    auto path = data_dir + "/vms/" + name + "/" + old_disk_name;
    if (const auto file = stat_of(path)) links.emplace(file->st_ino, std::move(path));
  }
  if (links.empty()) return {};
  for (const auto& name : names_in(data_dir + "/disks")) {
    if (!disks::pool_of_disk(data_dir, name).empty()) continue;
    const auto disk = stat_of(data_dir + "/disks/" + name + "/" + data_name);
    if (!disk) continue;
    for (auto [at, end] = links.equal_range(disk->st_ino); at != end; ++at)
      if (const auto link = stat_of(at->second);
          link && same_file(*link, *disk) && ::unlink(at->second.c_str()) != 0)
        return tl::unexpected(system_error("cannot remove the hard link " + at->second));
  }
  return {};
}

/// Returns the space allocated below a directory.
std::uint64_t bytes_below(const std::string& directory, const std::atomic<bool>& stop) {
  std::uint64_t bytes = 0;
  std::error_code failed;
  for (fs::recursive_directory_iterator at{directory, failed}, end; !failed && at != end && !stop;
       at.increment(failed)) {
    thread_watch::progress();
    if (const auto file = stat_of(at->path().string())) bytes += held_bytes(*file);
  }
  return bytes;
}

/// Returns the space allocated by a directory's disk. Until the store has started, disk.raw can
/// be a second link to a disk.
std::uint64_t disk_bytes_in(const std::string& directory) {
  std::uint64_t bytes = 0;
  if (const auto own = stat_of(directory); own && S_ISLNK(own->st_mode)) return 0;  // in a pool
  const auto data = stat_of(directory + "/" + data_name);
  if (data && S_ISREG(data->st_mode)) bytes += held_bytes(*data);
  const auto old = stat_of(directory + "/" + old_disk_name);
  if (old && S_ISREG(old->st_mode) && old->st_nlink == 1) bytes += held_bytes(*old);
  return bytes;
}

tl::expected<void, error> write_record(const std::string& directory, const vm_files& files,
                                       const vm_info& info) {
  const vm_record record{files.vm.value(), files.name, files.tenant, files.uuid, info};
  if (read_record(directory) == record) return {};
  return write_file(directory + "/" + record_name, encode(record), true);
}

bool same(const set_aside_files& a, const set_aside_files& b) {
  return a.removed == b.removed && a.trash == b.trash &&
         std::ranges::equal(a.list, b.list, {}, &pb::KeptFiles::SerializeAsString,
                            &pb::KeptFiles::SerializeAsString);
}

tl::expected<void, error> make_disk_directory(const std::string& directory, const vm_files& files) {
  if (auto made = disks::make_disk_directory(directory); !made) return made;
  return write_record(directory, files, {});
}

/// Returns the error for a missing disk that the VM has written to. It must not be recreated.
error disk_lost_error(const vm_files& files, const std::string& path) {
  return make_error(
      errc::not_found, "its disk is not on this node any more: there is no " + path,
      "put it back, or replace only the lost disks: `vm start " + files.name + " --accept-loss`");
}

}  // namespace

std::uint64_t charged_disk_bytes(const std::string& data_dir) {
  std::set<std::string> set_aside;
  std::istringstream lines{read_file(data_dir + set_aside_name).value_or("")};
  for (std::string line; std::getline(lines, line);) set_aside.insert(line);
  std::uint64_t bytes = 0;
  for (const std::string prefix :
       {"/disks/", "/vms/", "/trash/"})  // trash/ will soon be free space
    for (const auto& name : names_in(data_dir + prefix))
      if (!set_aside.contains(prefix + name)) bytes += disk_bytes_in(data_dir + prefix + name);
  return bytes;
}

// ------------------------------------------------------------------ vm_store

vm_store::vm_store(std::string data_dir) : data_dir_(std::move(data_dir)) {}

tl::expected<void, error> vm_store::start() {
  for (const char* name : {"/vms", "/disks", "/trash"})
    if (auto made = make_directory(data_dir_ + name); !made) return made;
  // Make the removals of an earlier node process durable before they are reported.
  if (auto synced = sync_path(data_dir_ + "/trash"); !synced) return synced;
  if (auto removed = remove_old_links(data_dir_); !removed) return removed;
  return worker_.start([this] { work(); });
}

std::string vm_store::directory_of(vm_id id) const { return data_dir_ + "/vms/" + to_string(id); }

void vm_store::hold(vm_id id, const vm_files* files) {
  const std::scoped_lock lock{mutex_};
  std::set<std::string> ids;
  if (files != nullptr) {
    ids.insert(files->uuid);
    ids.insert(files->disks.begin(), files->disks.end());
  }
  const auto [at, is_new] = held_.try_emplace(id);
  if (!is_new && at->second == ids) return;
  at->second = std::move(ids);
  changed_ = true;
  worker_.wake();
}

void vm_store::release(vm_id id) {
  {
    const std::scoped_lock lock{mutex_};
    held_.erase(id);
  }
  wake();
}

void vm_store::settled() {
  {
    const std::scoped_lock lock{mutex_};
    settled_ = true;
  }
  wake();
}

void vm_store::set_replicas(local_replicas all) {
  {
    const std::scoped_lock lock{mutex_};
    replicas_ = std::move(all);
  }
  wake();
}

void vm_store::set_replicas(vm_id id, std::set<std::string> disks) {
  {
    const std::scoped_lock lock{mutex_};
    const auto known = replicas_.find(id);
    if (known == replicas_.end() ? disks.empty() : known->second == disks) return;
    if (disks.empty())
      replicas_.erase(known);
    else
      replicas_[id] = std::move(disks);
  }
  wake();
}

void vm_store::wake() {
  const std::scoped_lock lock{mutex_};
  changed_ = true;
  worker_.wake();
}

std::set<vm_id> vm_store::held() const {
  const std::scoped_lock lock{mutex_};
  std::set<vm_id> ids;
  for (const auto& [id, unused] : held_) ids.insert(ids.end(), id);
  return ids;
}

bool vm_store::in_use(const vm_record& owner, const std::string& id) const {
  const std::scoped_lock lock{mutex_};
  const auto found = held_.find(vm_id{owner.vm});
  if (found != held_.end() && (id.empty() || found->second.empty() || found->second.contains(id)))
    return true;
  // The disk may have been attached to another VM that has not opened it yet.
  return !id.empty() &&
         std::ranges::any_of(held_, [&](const auto& vm) { return vm.second.contains(id); });
}

std::shared_ptr<const set_aside_files> vm_store::kept() const {
  const std::scoped_lock lock{mutex_};
  return set_aside_files_;
}

void vm_store::remove_set_aside(std::vector<std::string> ids) {
  {
    const std::scoped_lock lock{mutex_};
    if (ids == to_remove_) return;
    to_remove_ = std::move(ids);
  }
  wake();
}

// ------------------------------------------------------------------ starting and deleting VMs

tl::expected<unique_fd, error> vm_store::open_directory(const vm_files& files) {
  const std::scoped_lock names{rename_mutex_};
  const std::string directory = directory_of(files.vm);
  if (files.written == vm_files::place::directory &&
      (!stat_of(directory) || is_foreign(directory, files)))
    return tl::unexpected(disk_lost_error(files, directory));
  if (auto made = make_directory(directory); !made) return tl::unexpected(made.error());
  auto lock = take_lock(directory + "/" + name_of::lock);
  if (lock && is_foreign(directory, files)) {
    if (auto moved = set_aside(directory); !moved) return tl::unexpected(moved.error());
    if (auto made = make_directory(directory); !made) return tl::unexpected(made.error());
    lock = take_lock(directory + "/" + name_of::lock);
  }
  if (!lock) return lock;
  if (auto taken = adopt_directory(files); !taken) return tl::unexpected(taken.error());
  return lock;
}

tl::expected<void, error> vm_store::adopt(const vm_files& files) {
  const std::scoped_lock names{rename_mutex_};
  const std::string directory = directory_of(files.vm);
  if (!stat_of(directory) || is_foreign(directory, files)) return {};
  return adopt_directory(files);
}

vm_info vm_store::info_of(const vm_files& files) const {
  const auto record = read_record(directory_of(files.vm));
  return record && record->uuid == files.uuid ? record->info : vm_info{};
}

tl::expected<void, error> vm_store::keep(const vm_files& files, const vm_info& info) {
  return write_record(directory_of(files.vm), files, info);
}

bool vm_store::is_taken(const vm_files& files) const {
  return is_foreign(directory_of(files.vm), files);
}

/// Renames an earlier VM's directory to ID.UUID, so that it can be listed and removed by its UUID.
tl::expected<void, error> vm_store::set_aside(const std::string& directory) {
  const auto owner = owner_of(directory);
  std::string aside = directory + "." + owner.uuid;
  if (uuid_of(owner.uuid).empty() || stat_of(aside)) aside = directory + "." + random_uuid();
  if (auto moved = rename_to(directory, aside); !moved) return moved;
  wake();
  return {};
}

tl::expected<std::string, error> vm_store::open_disk(const vm_files& files, std::uint64_t bytes) {
  const std::scoped_lock names{rename_mutex_};
  if (auto placed = place_disks(files); !placed) return tl::unexpected(placed.error());
  return open_managed_disk(
      files,
      {.id = files.own_disk, .bytes = bytes, .written = files.written == vm_files::place::disk});
}

tl::expected<void, error> vm_store::grow(const std::string& disk, std::uint64_t bytes) const {
  return disks::grow_data_file(data_dir_ + "/disks/" + disk, bytes);
}

/// Moves a disk that was created from its image into place. Other disks start empty.
tl::expected<void, error> vm_store::install_created_disk(const vm_files& files,
                                                         const std::string& disk,
                                                         const std::string& path) const {
  if (std::ranges::find(files.bases, disk, &disk_base::disk) == files.bases.end()) return {};
  return rename_to(path_of_created_disk(data_dir_, disk), path);
}

tl::expected<std::vector<qemu_disk>, error> vm_store::open_attached(const vm_files& files) {
  const std::scoped_lock names{rename_mutex_};
  if (auto placed = place_disks(files); !placed) return tl::unexpected(placed.error());
  std::vector<qemu_disk> out;
  for (const auto& disk : files.attached) {
    auto path = open_managed_disk(files, disk);
    if (!path) return tl::unexpected(path.error());
    out.push_back({std::move(*path), disk.name, disk.id});
  }
  return out;
}

tl::expected<std::string, error> vm_store::open_managed_disk(const vm_files& files,
                                                             const attached_disk& disk) const {
  const std::string directory = data_dir_ + "/disks/" + disk.id;
  const std::string path = directory + "/" + data_name;
  const auto file = stat_of(path);
  const bool is_here = file.has_value();
  if (!is_here && disk.written) return tl::unexpected(disk_lost_error(files, path));
  if (auto made = make_disk_directory(directory, files); !made) return tl::unexpected(made.error());
  if (!is_here)
    if (auto taken = install_created_disk(files, disk.id, path); !taken)
      return tl::unexpected(taken.error());
  if (!is_here || file->st_size == 0)
    if (auto made = disks::grow_data_file(directory, disk.bytes); !made)
      return tl::unexpected(made.error());
  if (!is_here)
    if (auto synced = sync_disk(directory); !synced) return tl::unexpected(synced.error());
  if (files.unrelayed_at) disks::record_opened(directory, *files.unrelayed_at);
  return path;
}

/// Takes over the VM's directory from an earlier release. Its disk.raw becomes the VM's disk if the
/// first release has run the VM there last, or if the disk is missing. Whichever file is not used
/// is set aside, unless it is empty.
tl::expected<void, error> vm_store::adopt_directory(const vm_files& files) {
  const std::string work = directory_of(files.vm);
  const std::string old_path = work + "/" + old_disk_name;
  const bool is_of_first_release = !read_record(work);
  if (stat_of(old_path)) {
    const std::string own = data_dir_ + "/disks/" + files.own_disk;
    const std::string aside = data_dir_ + "/disks/" + random_uuid();
    const bool has_disk = stat_of(own + "/" + data_name).has_value();
    const bool is_empty = !has_any_data(old_path);
    const bool is_used = has_disk ? is_of_first_release && !is_empty
                                  : is_of_first_release || files.written == vm_files::place::disk;
    const auto& to = is_used ? own : aside;
    auto done = is_used && has_disk ? rename_to(own, aside) : tl::expected<void, error>{};
    if (is_used || !is_empty)
      done = done.and_then([&] { return make_disk_directory(to, files); })
                 .and_then([&] { return rename_to(old_path, to + "/" + data_name); })
                 .and_then([&] { return sync_disk(to); });
    else
      done = discard(old_path);
    wake();
    if (!done) return done;
  }
  return is_of_first_release ? write_record(work, files, {}) : tl::expected<void, error>{};
}

tl::expected<void, error> vm_store::sync_disk(const std::string& directory) const {
  if (auto synced = sync_path(directory); !synced) return synced;
  return sync_path(data_dir_ + "/disks");
}

tl::expected<void, error> vm_store::remove(const vm_files& files) {
  const std::scoped_lock names{rename_mutex_};
  std::vector<std::string> paths;
  if (const auto directory = directory_of(files.vm);
      !files.keeps_directory && !is_foreign(directory, files))
    paths.push_back(directory);
  const auto stays = [&](const std::string& disk) {
    const auto named = std::ranges::find(files.attached, disk, &attached_disk::id);
    if (named == files.attached.end()) return files.keeps_disks;
    return named->name == firmware_disk_name ? files.moves_to_trash
                                             : files.keeps_disks || named->leaves;
  };
  for (const auto& disk : files.disks) {
    if (disks::pool_of_disk(data_dir_, disk).empty())  // otherwise it is in the disk's directory
      paths.push_back(path_of_created_disk(data_dir_, disk));
    // A disk in an unavailable pool is set aside when the pool is back.
    if (!stays(disk) && disks::check_disk_reachable(data_dir_, disk))
      paths.push_back(data_dir_ + "/disks/" + disk);
  }
  bool moved = false;
  for (const auto& path : paths) {
    if (!stat_of(path)) continue;
    if (auto discarded = discard(path); !discarded) return discarded;
    moved = true;
  }
  {
    const std::scoped_lock lock{mutex_};
    if (files.moves_to_trash) {  // keep them from being set aside until the trash lists them
      replicas_[files.vm] = {files.disks.begin(), files.disks.end()};
      replicas_[files.vm].insert(files.uuid);
    } else {
      deleted_.insert(files.given_up.begin(), files.given_up.end());
    }
  }
  wake();
  return moved ? sync_path(data_dir_ + "/trash") : tl::expected<void, error>{};
}

tl::expected<void, error> vm_store::discard(const std::string& path) {
  if (const auto disks = data_dir_ + "/disks/"; path.starts_with(disks))
    return disks::discard_disk(data_dir_, path.substr(disks.size()));
  return rename_to(path, data_dir_ + "/trash/" + random_uuid());
}

// ------------------------------------------------------------------ set-aside files

std::optional<vm_store::stored_directory> vm_store::scan_vm_directory(
    const std::string& name) const {
  const auto parsed = parse_name(name);
  if (parsed.vm == 0) return std::nullopt;
  const std::string path = data_dir_ + "/vms/" + name;
  auto owner = owner_of(path);
  owner.vm = parsed.vm;
  const auto id = parsed.uuid.empty() ? owner.uuid : parsed.uuid;
  // A first-release directory belongs to the VM with that id, whatever UUID it contains.
  const bool old = !stat_of(path + "/" + record_name);
  const bool used = parsed.uuid.empty() && in_use(owner, old ? std::string{} : id);
  if (id.empty() && !used) return std::nullopt;  // just created, or never used
  const bool has_disk = stat_of(path + "/" + old_disk_name).has_value();
  return stored_directory{path, id, std::move(owner), has_disk, used};
}

std::optional<vm_store::stored_directory> vm_store::scan_disk_directory(
    const std::string& name) const {
  if (uuid_of(name).empty()) return std::nullopt;
  const std::string path = data_dir_ + "/disks/" + name;
  // It must be neither listed nor reported as removed.
  if (!disks::check_disk_reachable(data_dir_, name))
    return stored_directory{path, name, {}, true, true};
  auto owner = owner_of(path);
  // The disk is being created, or a cancelled start has left it unfinished. Or only the saved
  // blocks of a replica are left.
  const auto names_it = [&](const auto& id) {
    return uuid_text(removal_file_id(id)) == name &&
           (id.size() != replica_removal_bytes || disks::saved_sets_in(path).empty());
  };
  if (owner.vm == 0 && !stat_of(path + "/" + data_name) &&
      std::ranges::none_of(to_remove(), names_it))
    return std::nullopt;
  const bool used = in_use(owner, name);
  return stored_directory{path, name, std::move(owner), true, used};
}

std::vector<vm_store::stored_directory> vm_store::scan() const {
  std::vector<stored_directory> result;
  for (const auto& name : names_in(data_dir_ + "/vms"))
    if (auto found = scan_vm_directory(name)) result.push_back(std::move(*found));
  for (const auto& name : names_in(data_dir_ + "/disks"))
    if (auto found = scan_disk_directory(name)) result.push_back(std::move(*found));
  return result;
}

void vm_store::work() {
  background quiet;
  for (;;) {
    std::unique_lock lock{mutex_};
    if (!worker_.wait(lock, trash_.empty() ? worker::forever : trash_every,
                      [this] { return changed_; }))
      return;
    const bool has_changed = std::exchange(changed_, false);
    lock.unlock();
    if (!has_changed) {
      rescan_trash();
      continue;
    }
    run_removals();
    list();
    for (const auto& name : names_in(data_dir_ + "/trash"))
      remove_tree(data_dir_ + "/trash/" + name, worker_.stop_flag(), quiet);
    worker_.sleep(scan_every);
  }
}

void vm_store::run_removals() {
  std::map<std::string, std::uint64_t> requested;  // file id -> newest stamp that may be removed
  std::set<std::string> deleted;
  for (const auto& id : to_remove()) {
    auto& newest = requested[uuid_text(removal_file_id(id))];
    newest = std::max(newest, removal_max_stamp(id));
  }
  {
    const std::scoped_lock lock{mutex_};
    deleted.swap(deleted_);
  }
  if (requested.empty() && deleted.empty()) return;
  const auto should_remove = [&](const stored_directory& one) {
    if (one.used) return false;
    const auto found = requested.find(one.id);
    // A newer stamp means that the disk was written here after the removal was requested: keep it.
    return deleted.contains(one.id) ||
           (found != requested.end() &&
            disks::last_written(one.path).value_or(UINT64_MAX) <= found->second);
  };
  for (const auto& found : scan()) {
    if (!should_remove(found)) continue;
    const std::scoped_lock names{rename_mutex_};
    // Check again under the lock: a VM may have started using the directory, or it was replaced.
    const auto name = fs::path{found.path}.filename().string();
    const auto one = fs::path{found.path}.parent_path().filename() == "vms"
                         ? scan_vm_directory(name)
                         : scan_disk_directory(name);
    if (one && one->id == found.id && should_remove(*one))
      discard_set_aside(*one, !deleted.contains(one->id) && requested[one->id] != UINT64_MAX);
  }
  (void)sync_path(data_dir_ + "/trash");
}

void vm_store::discard_set_aside(const stored_directory& one, bool is_replica) {
  // If a process still holds the directory's lock, retry later.
  const std::string lock_path = one.path + "/" + name_of::lock;
  const auto lock = stat_of(lock_path) ? take_lock(lock_path) : unique_fd{};
  if (!lock) return wake();
  (void)(is_replica ? disks::discard_replica(data_dir_, one.id) : discard(one.path));
}

void vm_store::list() {
  auto now = std::make_shared<set_aside_files>();
  std::set<std::string> present;
  std::string set_aside;
  std::map<std::string, std::uint64_t> sizes;
  const auto protected_ids = this->protected_ids();
  // Read the requests before the scan: a later request may concern files that the scan missed.
  const auto requested = to_remove();
  for (const auto& one : scan()) {
    present.insert(one.id);
    if (one.used || protected_ids.contains(one.id)) continue;
    set_aside += one.path.substr(data_dir_.size()) + "\n";
    const auto known = sizes_.find(one.path);
    const auto bytes =
        known == sizes_.end() ? bytes_below(one.path, worker_.stop_flag()) : known->second;
    sizes.emplace(one.path, bytes);
    pb::KeptFiles file;
    file.set_id(uuid_of(one.id));
    file.set_vm(one.owner.name);
    file.set_tenant(one.owner.tenant);
    file.set_bytes(bytes);
    file.set_disk(one.disk);
    now->list.push_back(std::move(file));
  }
  sizes_ = std::move(sizes);
  std::ranges::sort(now->list, [](const pb::KeptFiles& a, const pb::KeptFiles& b) {
    return std::tuple{b.disk(), b.bytes(), a.id()} < std::tuple{a.disk(), a.bytes(), b.id()};
  });
  if (now->list.size() > limits::kept_files_max) now->list.resize(limits::kept_files_max);
  examine_disks(now->list);
  for (const auto& id : requested)
    if (!present.contains(uuid_text(removal_file_id(id)))) now->removed.push_back(id);
  scan_trash(*now);
  publish(std::move(now), std::move(set_aside));
}

void vm_store::examine_disks(std::vector<pb::KeptFiles>& all) {
  auto room = listed_descriptions_max_bytes;
  for (auto& files : all) {
    const auto disk = uuid_text(files.id());
    auto found = disks::examine_disk(disks::directory_of(data_dir_, disk), room);
    found.set_pool(disks::pool_of_disk(data_dir_, disk));
    if (found.is_locked()) wake();  // nothing else would report its release
    if (found.bytes() != 0) *files.mutable_found() = std::move(found);
  }
}

std::vector<std::string> vm_store::to_remove() const {
  const std::scoped_lock lock{mutex_};
  return to_remove_;
}

void vm_store::publish(std::shared_ptr<set_aside_files> now, std::string set_aside) {
  {
    const std::scoped_lock lock{mutex_};
    if (!settled_ || worker_.is_stopping()) return;
    if (!set_aside_files_ || !same(*set_aside_files_, *now)) set_aside_files_ = std::move(now);
  }
  // If the write fails because the disk is full, it is retried after the next scan.
  if (set_aside != set_aside_ && write_file(data_dir_ + set_aside_name, set_aside, true))
    set_aside_ = std::move(set_aside);
}

}  // namespace blixard::vm

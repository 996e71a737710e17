// The part of vm_store that supports `vm undelete`. The files of VMs in the trash stay in place,
// and are checked periodically.
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <utility>

#include "messages/schema/cluster.pb.h"
#include "runtime/base/os/directories.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/disks/pools/pool_files.hpp"
#include "runtime/formats/seed.hpp"
#include "runtime/guard/shared/files.hpp"
#include "runtime/guard/shared/record.hpp"
#include "runtime/vm/host/disks.hpp"

namespace blixard::vm {
namespace {

/// Returns true if deleting files in the pool would relieve a shortage of space.
bool needs_space(const std::string& data_dir, const std::string& pool) {
  const auto root = disks::pool_root(data_dir, pool);
  const auto system = disks::file_system_of(root);
  return system && system->is_about_to_fill() && names_in(root + "/trash").empty();
}

/// Returns the space allocated by the files below a directory.
std::uint64_t allocated_size_of(const std::string& directory, const std::atomic<bool>& stop) {
  constexpr std::uint64_t unit_bytes = 512;  // the unit of st_blocks
  std::uint64_t bytes = 0;
  std::error_code failed;
  for (std::filesystem::recursive_directory_iterator at{directory, failed}, end;
       !failed && at != end && !stop; at.increment(failed)) {
    thread_watch::progress();
    struct stat file {};
    if (::lstat(at->path().c_str(), &file) != 0) continue;
    bytes += static_cast<std::uint64_t>(file.st_blocks) * unit_bytes;
  }
  return bytes;
}

bool is_directory_of(const std::string& directory, const std::string& uuid) {
  const auto text = read_file(directory + "/vm.json");
  if (!text) return false;
  const auto record = decode_record(*text);
  return record && record->uuid == uuid;
}

}  // namespace

void vm_store::set_trash(std::vector<trashed_files> all) {
  {
    const std::scoped_lock lock{mutex_};
    if (all == trash_) return;
    trash_ = std::move(all);
  }
  wake();
}

/// Returns the ids of the files that are needed although their VM is not here: replicas and trash.
std::set<std::string> vm_store::protected_ids() const {
  const std::scoped_lock lock{mutex_};
  std::set<std::string> ids;
  for (const auto& [id, disks] : replicas_) ids.insert(disks.begin(), disks.end());
  for (const auto& files : trash_) {
    ids.insert(files.disks.begin(), files.disks.end());
    ids.insert(files.directory);
  }
  return ids;
}

void vm_store::scan_trash(set_aside_files& into) {
  std::unique_lock lock{mutex_};
  const auto all = trash_;
  lock.unlock();
  // Removes the files with secrets. Returns false if the VM still has processes or was undeleted.
  const auto drop_secrets = [this](const trashed_files& files, const std::string& work) {
    const std::scoped_lock names{rename_mutex_};
    if (in_use({.vm = files.vm.value()}, files.directory) || !take_lock(work + "/" + name_of::lock))
      return false;
    for (const char* name : {name_of::spec, formats::seed_name})
      ::unlink((work + "/" + name).c_str());
    return true;
  };
  std::map<std::string, trash_scan_result> sizes;
  std::map<std::string, bool> is_short;  // by pool
  into.trash.clear();
  for (const auto& files : all) {
    const auto work = directory_of(files.vm);
    const bool has_directory = !files.directory.empty() && is_directory_of(work, files.directory);
    const bool whole = std::ranges::all_of(files.needed, [&](const std::string& id) {
      return id == files.directory
                 ? has_directory
                 : ::access((data_dir_ + "/disks/" + id + "/data").c_str(), F_OK) == 0;
    });
    const auto known = trash_sizes_.find(files.key);
    const bool is_known = whole && known != trash_sizes_.end();
    const bool is_idle = is_known || !has_directory || drop_secrets(files, work);
    auto found = is_known ? known->second : trash_scan_result{files.key, whole};
    const bool measures = !is_known && is_idle;
    const auto add = [&](const std::string& directory, const std::string& pool) {
      const auto bytes = measures ? allocated_size_of(directory, worker_.stop_flag()) : 0;
      found.bytes += bytes;
      if (!pool.empty()) found.pooled_bytes += bytes;
      if (!is_short.contains(pool)) is_short[pool] = needs_space(data_dir_, pool);
      found.needs_space = found.needs_space || is_short[pool];
    };
    found.needs_space = false;
    if (has_directory) add(work, {});
    for (const auto& id : files.disks)
      add(data_dir_ + "/disks/" + id, disks::pool_of_disk(data_dir_, id));
    if (whole && is_idle) sizes.emplace(files.key, found);
    into.trash.push_back(std::move(found));
  }
  trash_sizes_ = std::move(sizes);
}

/// Polls for changes, because nothing signals a removed file or a file system that is filling up.
void vm_store::rescan_trash() {
  const auto before = kept();
  if (!before) return;
  auto now = std::make_shared<set_aside_files>(*before);
  scan_trash(*now);
  if (now->trash == before->trash) return;
  const std::scoped_lock lock{mutex_};
  set_aside_files_ = std::move(now);
}

tl::expected<void, error> vm_store::remove_file(const std::string& path) {
  if (::access(path.c_str(), F_OK) != 0 && errno == ENOENT) return {};
  if (auto discarded = discard(path); !discarded) return discarded;
  wake();
  return sync_path(std::filesystem::path{path}.parent_path());
}

}  // namespace blixard::vm

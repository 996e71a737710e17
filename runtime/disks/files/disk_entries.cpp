#include "runtime/disks/files/disk_entries.hpp"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>

#include <cerrno>
#include <cstdio>
#include <filesystem>

#include "runtime/base/faults/fault.hpp"
#include "runtime/base/os/directories.hpp"
#include "runtime/base/os/entropy.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/os/thread_watch.hpp"

namespace blixard::disks {
namespace {

using entry_result = tl::expected<void, error>;

std::string replaced_entries_of(const std::string& data_dir) { return data_dir + "/replaced"; }

/// Precondition: the caller has the lock on DATA/replaced.
void settle_entry(const std::string& data_dir, const std::string& disk) {
  const auto old = replaced_entries_of(data_dir) + "/" + disk;
  const auto current = data_dir + "/disks/" + disk;
  struct stat unused {};
  if (::lstat(current.c_str(), &unused) == 0) {
    if (sync_path(data_dir + "/disks") && rename_entry(old, new_trash_path(data_dir)))
      (void)sync_path(replaced_entries_of(data_dir));
  } else if (errno == ENOENT && rename_entry(old, current)) {
    (void)sync_path(data_dir + "/disks");
  }
}

}  // namespace

directory_lock::directory_lock(const std::string& path)
    : fd_(::open(path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC)) {
  const thread_watch::idle waiting;
  while (::flock(fd_.get(), LOCK_EX) != 0 && errno == EINTR) {
  }
}

// A forked child may share the descriptor.
directory_lock::~directory_lock() { (void)::flock(fd_.get(), LOCK_UN); }

bool has_entry(const std::string& path) {
  struct stat unused {};
  return ::lstat(path.c_str(), &unused) == 0;
}

entry_result rename_entry(const std::string& from, const std::string& to) {
  const int code = BLIXARD_FAULT("disks.rename").error;
  if (code == 0 && ::rename(from.c_str(), to.c_str()) == 0) return {};
  return tl::unexpected(
      system_error("cannot rename " + from + " to " + to, code != 0 ? code : errno));
}

std::string new_trash_path(const std::string& root) {
  return root + "/trash/" + std::to_string(random_bits());
}

entry_result make_disk_directory(const std::string& directory) {
  if (has_entry(directory)) return {};
  const std::filesystem::path path{directory};
  const auto replaced = replaced_entries_of(path.parent_path().parent_path());
  const directory_lock lock{replaced};
  const auto old = replaced + "/" + path.filename().string();
  return !has_entry(directory) && has_entry(old) ? rename_entry(old, directory)
                                                 : make_directory(directory);
}

entry_result replace_disk_entry(const std::string& data_dir, const std::string& disk,
                                const std::string& entry) {
  const auto current = data_dir + "/disks/" + disk;
  int code = BLIXARD_FAULT("disks.exchange").error;
  if (code == 0) {
    if (::renameat2(AT_FDCWD, entry.c_str(), AT_FDCWD, current.c_str(), RENAME_EXCHANGE) == 0)
      return {};
    code = errno;
  }
  if (code != EINVAL)
    return tl::unexpected(system_error("cannot rename " + entry + " to " + current, code));
  const auto replaced = replaced_entries_of(data_dir);
  auto done = make_directory(replaced).and_then([&] { return sync_path(data_dir); });
  const directory_lock lock{replaced};
  if (done) done = rename_entry(current, replaced + "/" + disk);
  if (!done) return done;
  done = rename_entry(entry, current);
  settle_entry(data_dir, disk);
  return done;
}

void settle_disk_entries(const std::string& data_dir) {
  const auto replaced = replaced_entries_of(data_dir);
  const directory_lock lock{replaced};
  for (const auto& disk : names_in(replaced)) settle_entry(data_dir, disk);
}

std::vector<std::string> disk_entries_in(const std::string& data_dir) {
  const directory_lock lock{replaced_entries_of(data_dir)};
  return names_in(data_dir + "/disks");
}

}  // namespace blixard::disks

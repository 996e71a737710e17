#include "runtime/images/verified_files.hpp"

#include <sys/stat.h>
#include <unistd.h>

namespace blixard::images {
namespace {

constexpr std::chrono::hours trusted_for{1};

}  // namespace

std::optional<verified_files::stamp> verified_files::stamp_of(const std::string& hash) const {
  struct stat info {};
  if (::stat(files_.path_of(hash).c_str(), &info) != 0) return std::nullopt;
  return stamp{.inode = info.st_ino,
               .bytes = info.st_size,
               .changed_ns = info.st_ctim.tv_sec * 1'000'000'000 + info.st_ctim.tv_nsec};
}

bool verified_files::is_verified(const std::string& hash, const stamp& metadata) {
  const std::scoped_lock lock{mutex_};
  const auto now = clock::now();
  std::erase_if(verified_, [&](const auto& one) { return now - one.second.when > trusted_for; });
  const auto it = verified_.find(hash);
  return it != verified_.end() && it->second.metadata == metadata;
}

void verified_files::remember(const std::string& hash, const stamp& metadata) {
  const std::scoped_lock lock{mutex_};
  verified_[hash] = {metadata, clock::now()};
}

void verified_files::mark_verified(const std::string& hash) {
  if (const auto metadata = stamp_of(hash)) remember(hash, *metadata);
}

bool verified_files::is_verified(const std::string& hash) {
  const auto metadata = stamp_of(hash);
  return metadata && is_verified(hash, *metadata);
}

bool verified_files::claim_recheck(const std::string& hash) {
  const std::scoped_lock lock{mutex_};
  const auto now = clock::now();
  const auto it = verified_.find(hash);
  if (it != verified_.end() && now - it->second.when <= trusted_for) return false;
  verified_[hash] = {{}, now};  // an empty stamp matches no file
  return true;
}

verified_files::verdict verified_files::check(const std::string& hash,
                                              const progress_fn& progress) {
  if (is_verified(hash)) return verdict::intact;
  const std::scoped_lock lock{read_mutex_};
  const auto metadata = stamp_of(hash);
  if (!metadata) return verdict::missing;
  if (is_verified(hash, *metadata)) return verdict::intact;
  const auto path = files_.path_of(hash);
  const auto found = hash_file(path, progress);
  if (found && *found == hash) {
    remember(hash, *metadata);
    return verdict::intact;
  }
  if (!found) return verdict::missing;  // unreadable, for example at the open file limit
  ::unlink(path.c_str());
  return verdict::damaged;
}

}  // namespace blixard::images

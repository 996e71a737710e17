// See restic_cache.hpp.
#include "runtime/backups/targets/restic_cache.hpp"

#include <algorithm>
#include <system_error>

#include "runtime/base/os/entropy.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/disks/pools/pool_files.hpp"

namespace blixard::backups {
namespace {

constexpr const char* caches_directory = "/restic-cache";

}  // namespace

/// restic renames and deletes files meanwhile, so errors are expected.
directory_state directory_state::of(const std::string& directory) {
  directory_state out;
  std::error_code stopped;
  for (std::filesystem::recursive_directory_iterator at{directory, stopped}, end;
       !stopped && at != end; at.increment(stopped)) {
    std::error_code gone;
    if (const auto bytes = at->file_size(gone); !gone) {
      out.bytes += bytes;
      out.newest = std::max(out.newest, at->last_write_time(gone));
    }
  }
  return out;
}

restic_cache::restic_cache(const std::string& data_dir, std::uint64_t max_bytes)
    : directory_(std::filesystem::absolute(data_dir).string() + caches_directory + "/" +
                 hex_digits(random_bits())),
      max_bytes_(std::min(
          max_bytes,
          disks::file_system_of(data_dir).value_or(disks::file_system{}).free_bytes / 4)) {}

void restic_cache::remove_all(const std::string& data_dir) {
  std::error_code ignored;
  std::filesystem::remove_all(data_dir + caches_directory, ignored);
}

bool restic_cache::may_have_caused(const failure& f) const {
  return !is_usable_ || f.cause == problem::full || f.message.contains(caches_directory);
}

directory_state restic_cache::measure() {
  const auto state = directory_state::of(directory_);
  if (state.bytes > max_bytes_) is_usable_ = false;
  return state;
}

void restic_cache::remove() const {
  std::error_code ignored;
  std::filesystem::remove_all(directory_, ignored);
}

}  // namespace blixard::backups

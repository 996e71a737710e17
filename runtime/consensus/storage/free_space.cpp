// Checks the free bytes and inodes of the data directory with statvfs(). See free_space.hpp.
#include "runtime/consensus/storage/free_space.hpp"

#include <sys/statvfs.h>
#include <unistd.h>

namespace blixard::storage {
namespace {

// A VM needs about a dozen files.
constexpr fsfilcnt_t full_below_inodes = 16;
constexpr fsfilcnt_t enough_from_inodes = 64;

}  // namespace

free_space check_free_space(const std::string& data_dir, free_space before) {
  struct statvfs fs {};
  if (::access(data_dir.c_str(), W_OK) != 0 || ::statvfs(data_dir.c_str(), &fs) != 0)
    return free_space::read_only;
  const fsfilcnt_t wanted = before == free_space::full ? enough_from_inodes : full_below_inodes;
  if (fs.f_files != 0 && fs.f_favail < wanted) return free_space::full;  // 0: no inode limit
  if (fs.f_blocks == 0) return free_space::enough;                       // no size reported
  return classify_free_space(std::uint64_t{fs.f_bavail} * fs.f_frsize, before);
}

}  // namespace blixard::storage

#include "runtime/disks/files/file_time.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <array>
#include <charconv>
#include <cstdint>

namespace blixard::disks {
namespace {

constexpr const char* time_suffix = ".time";
constexpr std::int64_t file_ns_per_second = 1'000'000'000;
/// A later change of the file is not that of the repair.
constexpr std::int64_t write_within_seconds = 10;

}  // namespace

void remember_file_time(const std::string& path) {
  struct stat file {};
  if (::stat(path.c_str(), &file) != 0) return;
  const auto text = std::to_string(file.st_mtim.tv_sec * file_ns_per_second + file.st_mtim.tv_nsec);
  [[maybe_unused]] const int result = ::symlink(text.c_str(), (path + time_suffix).c_str());
}

void restore_file_time(const std::string& path) {
  const auto link = path + time_suffix;
  std::array<char, 24> text{};
  const auto length = ::readlink(link.c_str(), text.data(), text.size());
  if (length < 0) return;
  struct stat file {};
  struct stat noted {};
  std::int64_t ns = 0;
  if (std::from_chars(text.data(), text.data() + length, ns).ec == std::errc{} &&
      ::stat(path.c_str(), &file) == 0 && ::lstat(link.c_str(), &noted) == 0 &&
      file.st_mtim.tv_sec <= noted.st_mtim.tv_sec + write_within_seconds) {
    const std::array times{file.st_atim,
                           timespec{ns / file_ns_per_second, ns % file_ns_per_second}};
    (void)::utimensat(AT_FDCWD, path.c_str(), times.data(), 0);
  }
  (void)::unlink(link.c_str());
}

}  // namespace blixard::disks

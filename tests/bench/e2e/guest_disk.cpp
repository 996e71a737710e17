// Runs inside a guest and measures its disk. It reads one command per line, and prints a time in
// nanoseconds:
//   synced COUNT   the median of COUNT synced 4 KiB writes
//   longest COUNT  the longest of COUNT synced 4 KiB writes
//   read COUNT     the median of COUNT 4 KiB reads
//   scan MIB       the time per MiB of sequential reads through the guest's cache
//   fill MIB       the time per MiB of sequential writes through the guest's cache, with a final
//   sync
#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <vector>

namespace {

constexpr std::size_t block = 4096;
constexpr std::size_t mebibyte = 1 << 20;
constexpr std::size_t area = 64 * mebibyte;  // written once before any measurement

using clock = std::chrono::steady_clock;

long long since(clock::time_point begin) {
  return std::chrono::duration_cast<std::chrono::nanoseconds>(clock::now() - begin).count();
}

bool fill(int disk, char* data, std::size_t mebibytes) {
  for (std::size_t i = 0; i < mebibytes; ++i)
    if (::pwrite(disk, data, mebibyte, static_cast<off_t>(i * mebibyte % area)) !=
        static_cast<ssize_t>(mebibyte))
      return false;
  return ::fdatasync(disk) == 0;
}

bool scan(int disk, char* data, std::size_t mebibytes) {
  if (::posix_fadvise(disk, 0, 0, POSIX_FADV_DONTNEED) != 0) return false;
  for (std::size_t i = 0; i < mebibytes; ++i)
    if (::pread(disk, data, mebibyte, static_cast<off_t>(i * mebibyte % area)) < 0) return false;
  return true;
}

/// Returns the median or the longest time of `count` requests, or a negative value on an error.
long long each(int disk, char* data, std::size_t count, bool writes, bool longest) {
  std::vector<long long> took;
  for (std::size_t i = 0; i < count; ++i) {
    const auto at = static_cast<off_t>(i * 7919 % (area / block) * block);
    const auto begin = clock::now();
    std::memcpy(data, &begin, sizeof begin);  // new data, so that backups see a change
    const auto n = writes ? ::pwrite(disk, data, block, at) : ::pread(disk, data, block, at);
    if (n != static_cast<ssize_t>(block) || (writes && ::fdatasync(disk) != 0)) return -1;
    took.push_back(since(begin));
  }
  if (longest) return std::ranges::max(took);
  std::ranges::nth_element(took, took.begin() + static_cast<std::ptrdiff_t>(took.size() / 2));
  return took[took.size() / 2];
}

}  // namespace

int main(int argc, char** argv) {
  if (argc != 2) return 2;
  const int disk = ::open(argv[1], O_RDWR | O_DIRECT);
  const int cached = ::open(argv[1], O_RDWR);
  auto* const data = static_cast<char*>(std::aligned_alloc(block, mebibyte));
  if (disk < 0 || cached < 0 || data == nullptr) return 1;
  std::memset(data, 'x', mebibyte);
  if (!fill(cached, data, area / mebibyte)) return 1;
  std::puts("measures");
  std::fflush(stdout);
  std::array<char, 16> what{};
  unsigned count = 0;
  while (std::scanf("%15s %u", what.data(), &count) == 2 && count > 0) {
    const auto begin = clock::now();
    long long took = -1;
    if (std::strcmp(what.data(), "fill") == 0)
      took = fill(cached, data, count) ? since(begin) / count : -1;
    else if (std::strcmp(what.data(), "scan") == 0)
      took = scan(cached, data, count) ? since(begin) / count : -1;
    else
      took = each(disk, data, count, std::strcmp(what.data(), "read") != 0,
                  std::strcmp(what.data(), "longest") == 0);
    std::printf("took %lld\n", took);
    std::fflush(stdout);
  }
}

// Runs in a guest and measures its disk. Reads one command a line, says how many nanoseconds one
// request took, the median, and with "fill" one MiB, all of them synced at the end:
//   synced COUNT   writes of 4 KiB, each synced
//   longest COUNT  the same, and not the median, but the longest
//   read COUNT     reads of 4 KiB
//   fill MIB       writes of 1 MiB, one behind the other, by way of the guest's cache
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
constexpr std::size_t area = 64 * mebibyte;  // is written once before anything is measured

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

/// The median or the longest; below 0: an error.
long long each(int disk, char* data, std::size_t count, bool writes, bool longest) {
  std::vector<long long> took;
  for (std::size_t i = 0; i < count; ++i) {
    const auto at = static_cast<off_t>(i * 7919 % (area / block) * block);
    const auto begin = clock::now();
    std::memcpy(data, &begin, sizeof begin);  // a write changes the disk: backups can tell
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
    else
      took = each(disk, data, count, std::strcmp(what.data(), "read") != 0,
                  std::strcmp(what.data(), "longest") == 0);
    std::printf("took %lld\n", took);
    std::fflush(stdout);
  }
}

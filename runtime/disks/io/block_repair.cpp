#include "runtime/disks/io/block_repair.hpp"

#include <fcntl.h>
#include <sys/stat.h>

#include <algorithm>
#include <array>
#include <vector>

#include "runtime/base/files/sparse.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/disks/files/direct_io.hpp"
#include "runtime/disks/io/checksums.hpp"

namespace blixard::disks {
namespace {

bool is_hole(int fd, std::uint64_t offset, std::size_t length) {
  return next_data(fd, offset) >= offset + length;
}

tl::expected<void, error> save_overwritten(const std::string& directory, std::uint64_t offset,
                                           std::span<const std::byte> old) {
  for (int n = 1; n <= overwritten_files_max; ++n) {
    const auto path = directory + "/overwritten." + std::to_string(n);
    const auto what = "cannot save a block in " + path;
    const unique_fd file{::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600)};
    if (!file) return tl::unexpected(system_error(what));
    if (!is_hole(file.get(), offset, old.size()) ||
        allocated_bytes_of(path) >= overwritten_file_max_bytes)
      continue;
    return write_at(file.get(), offset, old, what)
        .and_then([&] { return sync_data(file.get(), what); })
        .and_then([&] { return sync_path(directory); });
  }
  return tl::unexpected(make_error(
      errc::disk_full, "no more blocks can be saved before they are overwritten: move or delete " +
                           directory + "/overwritten.*"));
}

}  // namespace

tl::expected<bool, error> repair_block(const repair_target& to, std::uint64_t offset,
                                       std::span<const std::byte> data,
                                       replication::block_sum damaged) {
  const aligned_buffer buffer{data.size()};
  const auto content = buffer.bytes();
  bool is_readable = true;
  for (std::size_t at = 0; at < data.size(); at += page_bytes) {
    const auto page = content.subspan(at, std::min(page_bytes, data.size() - at));
    if (read_at(to.fd, offset + at, page)) continue;
    is_readable = false;
    std::ranges::copy(data.subspan(at, page.size()), page.begin());
  }
  if (damaged != replication::only_unreadable) {
    if (damaged != replication::any_content && (!is_readable || block_sum_of(content) != damaged))
      return false;
    if (!std::ranges::equal(content, data) && !is_hole(to.fd, offset, data.size()))
      if (auto ok = save_overwritten(to.directory, offset, content); !ok)
        return tl::unexpected(ok.error());
    if (is_readable && std::ranges::equal(content, data)) return true;
    std::ranges::copy(data, content.begin());
  }
  while (!to.changes.record(offset, data.size()))
    if (auto ok = to.changes.save_intents(); !ok) return tl::unexpected(ok.error());
  const auto what = "cannot repair " + to.directory + "/data";
  struct stat before {};
  if (::fstat(to.fd, &before) != 0) return tl::unexpected(system_error(what));
  const auto written = write_at(to.fd, offset, content, what);
  (void)::futimens(to.fd, std::array{before.st_atim, before.st_mtim}.data());
  const auto done = written.and_then([&] { return sync_data(to.fd, what); });
  to.changes.completed(done.has_value());
  to.changes.touch();
  return done.map([] { return true; });
}

}  // namespace blixard::disks

#include "runtime/disks/files/rollback.hpp"

#include <unistd.h>

#include <algorithm>
#include <filesystem>

#include "runtime/base/os/system.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/disks/files/disk_entries.hpp"
#include "runtime/disks/files/disk_view.hpp"
#include "runtime/disks/files/extents.hpp"
#include "runtime/disks/files/replica_file.hpp"
#include "runtime/disks/replication/relay.hpp"

namespace blixard::disks {
namespace {

constexpr const char* rollback_name = "/rollback";

tl::expected<void, error> write_snapshot(const replica_file& file, disk_view& snapshot,
                                         replication::range_set ranges) {
  const auto change = [&file](std::uint64_t at, std::uint64_t length, auto data) {
    return data.empty() ? file.zeroes(at, length) : file.write(at, data);
  };
  while (!ranges.empty()) {
    const auto run = ranges.take_first(disk_view::read_max_ranges);
    const auto done = snapshot.read(run).and_then([&](std::span<const std::byte> wanted) {
      return for_each_difference(file.fd(), run.first * replication::range_bytes, wanted, change);
    });
    if (!done) return done;
  }
  return file.sync();
}

}  // namespace

tl::expected<void, error> roll_back(const rollback& what,
                                    const std::function<bool()>& should_continue) {
  const auto directory = directory_of(what.data_dir, what.disk);
  std::error_code unknown;
  const std::uint64_t bytes = std::max(std::filesystem::file_size(directory + "/data", unknown),
                                       std::filesystem::file_size(what.snapshot, unknown));
  if (unknown || bytes == UINT64_MAX)
    return tl::unexpected(system_error("cannot roll back " + directory, ENOENT));
  const auto file = owner_in(directory).and_then([&](const std::string& owner) {
    return replica_file::open(what.data_dir, what.disk, bytes, owner);
  });
  if (!file) return tl::unexpected(file.error());
  auto snapshot = disk_view::open({.bytes = bytes, .file = what.snapshot}, should_continue);
  if (!snapshot) return tl::unexpected(snapshot.error());
  auto ranges = snapshot->data_ranges();
  add_data_ranges(file->fd(), bytes, ranges);
  file->evict();  // the page cache could hide what has rotted on the drive
  file->changes().forget_marks();
  if (auto written = write_snapshot(*file, *snapshot, std::move(ranges)); !written) return written;
  file->changes().close();
  file->evict();
  return {};
}

tl::expected<void, error> record_rollback(const std::string& directory, std::uint64_t index) {
  return make_disk_directory(directory).and_then(
      [&] { return write_file(directory + rollback_name, std::to_string(index), true); });
}

std::uint64_t last_rollback_of(const std::string& directory) {
  return parse_unsigned(read_file(directory + rollback_name).value_or("")).value_or(0);
}

void forget_rollback(const std::string& directory) {
  if (::unlink((directory + rollback_name).c_str()) == 0) (void)sync_path(directory);
}

}  // namespace blixard::disks

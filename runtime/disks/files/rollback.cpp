#include "runtime/disks/files/rollback.hpp"

#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <vector>

#include "runtime/base/os/system.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/disks/files/checksums.hpp"
#include "runtime/disks/files/disk_view.hpp"
#include "runtime/disks/files/extents.hpp"
#include "runtime/disks/files/replica_file.hpp"
#include "runtime/disks/files/stored_checksums.hpp"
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

/// A block that was not written since the snapshot may have rotted since.
tl::expected<void, error> add_damaged_ranges(const replica_file& file, replication::range_set& to,
                                             const std::function<bool()>& should_continue) {
  replication::range_set data{range_count_of(file.bytes())};
  if (mark_of_checksums(file.directory()) != 0) add_data_ranges(file.fd(), file.bytes(), data);
  std::vector<std::byte> scratch(range_bytes);
  while (!data.empty()) {
    if (!should_continue()) return tl::unexpected(make_error(errc::cancelled, "it was cancelled"));
    const auto run = data.take_first(replication::compare_ranges_max);
    if (to.lacks(run) == 0) continue;
    const auto sums = block_sums_of(
        file.fd(), {run.first * range_bytes, std::min(run.end() * range_bytes, file.bytes())},
        scratch);
    for (const auto& one : anomalies_in(file.directory(), file.changes(), run.first, sums))
      if (one.is_damage() || one.is_doubt()) to.insert(one.range);
  }
  return {};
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
  auto ranges = file->changes().changes_since_kept(what.mark);
  if (!ranges) {
    ranges = snapshot->data_ranges();
    add_data_ranges(file->fd(), bytes, *ranges);
  } else if (auto checked = add_damaged_ranges(*file, *ranges, should_continue); !checked) {
    return checked;
  }
  if (auto written = write_snapshot(*file, *snapshot, std::move(*ranges)); !written) return written;
  file->changes().close();
  file->evict();
  return {};
}

tl::expected<void, error> record_rollback(const std::string& directory, std::uint64_t index) {
  return make_directory(directory).and_then(
      [&] { return write_file(directory + rollback_name, std::to_string(index), true); });
}

std::uint64_t last_rollback_of(const std::string& directory) {
  return parse_unsigned(read_file(directory + rollback_name).value_or("")).value_or(0);
}

void forget_rollback(const std::string& directory) {
  if (::unlink((directory + rollback_name).c_str()) == 0) (void)sync_path(directory);
}

}  // namespace blixard::disks

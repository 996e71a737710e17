#include "runtime/disks/io/block_repair.hpp"

#include <fcntl.h>

#include <algorithm>
#include <array>
#include <vector>

#include "runtime/base/files/sparse.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/disks/files/checksums.hpp"
#include "runtime/disks/files/direct_io.hpp"
#include "runtime/disks/files/file_time.hpp"
#include "runtime/disks/files/saved_blocks.hpp"
#include "runtime/disks/files/stored_checksums.hpp"

namespace blixard::disks {

tl::expected<bool, error> repair_block(const repair_target& to, std::uint64_t offset,
                                       std::span<const std::byte> data, replication::repair fix) {
  const aligned_buffer buffer{data.size()};
  const auto content = buffer.bytes();
  bool is_readable = true;
  for (std::size_t at = 0; at < data.size(); at += page_bytes) {
    const auto page = content.subspan(at, std::min(page_bytes, data.size() - at));
    if (read_at(to.fd, offset + at, page)) continue;
    is_readable = false;
    std::ranges::copy(data.subspan(at, page.size()), page.begin());
  }
  const auto range = offset / range_bytes;
  const auto stored =
      anomalies_in(to.directory, to.changes, range, std::array{replication::unreadable_sum})
          .front()
          .stored;
  const auto has = is_readable ? block_sum_of(content) : replication::unreadable_sum;
  if (!may_repair(fix, stored, has, block_sum_of(data))) return false;
  const bool replaces_all = fix.damaged != replication::unreadable_sum || stored.required() != 0;
  if (replaces_all && !std::ranges::equal(content, data)) {
    if (!save_block(to.directory, offset, content)) {
      // A resynchronisation must go on, or the disk would stay without its redundancy.
      const bool is_proven = stored.required() != 0 && stored.required() != has;
      if (!is_proven && fix.damaged != replication::any_content) return false;
      count_unsaved_block(to.directory);
    }
    std::ranges::copy(data, content.begin());
  } else if (is_readable && fix.damaged != replication::unreadable_sum) {
    return true;
  }
  const bool restores = block_sum_of(content) == stored.sum;
  while (!(restores ? to.changes.record_restored(range) : to.changes.record(offset, data.size())))
    if (auto ok = to.changes.save_intents(); !ok) return tl::unexpected(ok.error());
  const auto path = to.directory + "/data";
  const auto what = "cannot repair " + path;
  remember_file_time(path);
  const auto written = write_at(to.fd, offset, content, what);
  restore_file_time(path);
  const auto done = written.and_then([&] { return sync_data(to.fd, what); });
  to.changes.completed(done.has_value());
  to.changes.touch();
  return done.map([] { return true; });
}

}  // namespace blixard::disks

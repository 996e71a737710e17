#include "runtime/disks/pools/disk_move.hpp"

#include <unistd.h>

#include <algorithm>
#include <array>
#include <filesystem>

#include "messages/uuid.hpp"
#include "runtime/base/files/sparse.hpp"
#include "runtime/base/os/entropy.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/disks/files/replica_file.hpp"
#include "runtime/disks/files/saved_blocks.hpp"
#include "runtime/disks/files/stamp.hpp"
#include "runtime/disks/pools/found_disks.hpp"
#include "runtime/disks/pools/pool_files.hpp"

namespace blixard::disks {
namespace {

using move_result = tl::expected<void, error>;

/// A move leaves this share of the target free, so that it does not pause the guests there.
constexpr std::uint64_t move_reserve_percent = 2;

move_result check_room(const std::string& root, std::uint64_t bytes) {
  const auto system = file_system_of(root);
  if (!system) return tl::unexpected(system.error());
  const auto reserve = system->total_bytes / 100 * move_reserve_percent;
  if (system->free_bytes >= bytes + reserve) return {};
  return tl::unexpected(make_error(errc::disk_full, "it needs " + format_size(bytes + reserve) +
                                                        ", and the pool has only " +
                                                        format_size(system->free_bytes) + " free"));
}

move_result copy_record(const std::string& from, const std::string& to, const char* name) {
  const auto text = read_file(from + name);
  if (text) return write_file(to + name, *text, true);
  return text.error().code == errc::not_found ? move_result{} : tl::unexpected(text.error());
}

move_result copy_records(const std::string& from, const std::string& to) {
  for (const char* name : disk_records)
    if (auto copied = copy_record(from, to, name); !copied) return copied;
  return copy_record(from, to, "/vm.json");
}

/// A stamp that did not match the old file must not match the new one.
move_result copy_stamp(const std::string& from, const std::string& to) {
  const auto stamp = read_stamp(from);
  if (!stamp) return tl::unexpected(stamp.error());
  if (stamp->status != replication::stamp::condition::complete)
    return copy_record(from, to, "/stamp");
  return last_written(from).and_then(
      [&](std::uint64_t writer) { return write_stamp(to, *stamp, writer); });
}

/// Keeps the old file under a new id, for `disk recover`.
move_result keep_source(const disk_move& move) {
  const auto from = directory_of(move.data_dir, move.disk);
  const auto id = uuid_text(text_of_words(std::array{random_bits(), random_bits()}));
  const auto to = directory_of(move.data_dir, id);
  auto done = place_disk(move.data_dir, id, pool_of_disk(move.data_dir, move.disk)).and_then([&] {
    return make_directory(to);
  });
  if (done && ::link((from + "/data").c_str(), (to + "/data").c_str()) != 0)
    return tl::unexpected(system_error("cannot keep " + from + "/data"));
  return done.and_then([&] { return copy_record(from, to, "/vm.json"); });
}

move_result copy_data(const disk_move& move, const std::string& to,
                      const std::function<bool(std::uint32_t)>& progress) {
  const auto from = directory_of(move.data_dir, move.disk);
  std::error_code failed;
  view_source source{.bytes = std::filesystem::file_size(from + "/data", failed),
                     .file = from + "/data",
                     .map_directory = from};
  if (failed == std::errc::no_such_file_or_directory) return {};  // it was never used
  if (failed) return tl::unexpected(system_error("cannot read " + source.file, failed.value()));
  (void)change_file{from, source.bytes};  // discards a map that cannot be trusted
  bool has_lost_blocks = false;
  if (move.mend)
    source.mend = [&](const damaged_block& block) {
      const bool is_mended = move.mend(block);
      if (!is_mended && block.found.sum == replication::unreadable_sum) has_lost_blocks = true;
      return is_mended;
    };
  std::uint64_t percent = 0;
  const auto should_continue = [&] { return progress(static_cast<std::uint32_t>(percent)); };
  const auto count = [&percent](std::uint64_t done, std::uint64_t total) {
    percent = std::min<std::uint64_t>(100 * done / total, 99);
  };
  return disk_view::open(source, should_continue)
      .and_then([&](disk_view view) { return view.copy_to(to + "/data", count); })
      .and_then([&](bool) { return sync_path(to + "/data"); })
      .map([&] { copy_checksums(from, to, source.bytes); })
      .and_then([&] { return has_lost_blocks ? keep_source(move) : move_result{}; });
}

}  // namespace

move_result move_disk(const disk_move& move, const std::function<bool(std::uint32_t)>& progress) {
  const auto from = directory_of(move.data_dir, move.disk);
  const auto root = pool_root(move.data_dir, move.pool);
  const auto to = root + "/moving/" + move.disk;
  if (auto ok = check_disk_reachable(move.data_dir, move.disk); !ok) return ok;
  if (auto ok = check_pool(move.data_dir, move.pool); !ok) return ok;
  // A guest without replicas holds only the lock of its VM.
  const auto vm_directory = move.data_dir + "/vms/" + to_string(move.vm);
  const auto vm_lock = take_lock(vm_directory + "/lock");
  if (!vm_lock && vm_lock.error().code != errc::not_found) return tl::unexpected(vm_lock.error());
  const auto lock = lock_replica(from);
  if (!lock) return tl::unexpected(lock.error());
  const auto clear = [&] {
    const moving_lock others{move.data_dir};
    std::error_code ignored;
    std::filesystem::remove_all(root + "/moving", ignored);
    std::filesystem::remove(move.data_dir + "/moving/link", ignored);
  };
  clear();
  auto done = check_room(root, allocated_bytes_of(from + "/data"))
                  .and_then([&] { return make_directory(root + "/moving"); })
                  .and_then([&] { return make_directory(to); })
                  .and_then([&] { return copy_data(move, to, progress); })
                  .and_then([&] { return copy_saved_blocks(from, to); })
                  .and_then([&] { return copy_records(from, to); })
                  .and_then([&] { return copy_stamp(from, to); })
                  .and_then([&] { return switch_disk(move.data_dir, move.disk, move.pool); });
  clear();
  return done;
}

}  // namespace blixard::disks

// Runs a relay's work on the local files (checksums, reads for resynchronisation, stamps and
// repairs) on a separate thread, so that it never delays a guest write.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/buffer.hpp"
#include "runtime/base/os/worker.hpp"
#include "runtime/disks/files/change_file.hpp"
#include "runtime/disks/files/checksums.hpp"
#include "runtime/disks/files/direct_io.hpp"
#include "runtime/disks/files/stored_checksums.hpp"
#include "runtime/disks/io/layout.hpp"
#include "runtime/disks/replication/relay.hpp"

namespace blixard::disks {

struct local_job {
  enum class kind : std::uint8_t {
    compare,
    read_ranges,
    stamp,
    read_list,  // the part at `where` of the stored checksums
    // These work on the range `where`:
    look_up,
    read_block,
    repair,
    // These write a new list of stored checksums, and have no result:
    begin_list,
    add_to_list,
    keep_list,
  };
  kind what = kind::stamp;
  std::uint32_t number = 0;
  replication::range_run ranges = {};
  replication::stamp mark = {};
  place where = {};
  replication::repair fix = {};
  std::vector<std::shared_ptr<change_file>> changes = {};  // by disk; set by post()
  slice data = {};                                         // for repair
  mark_id kept_mark = 0;                                   // for begin_list
  std::vector<block_sum> agreed = {};  // for add_to_list: one for each of `ranges`
  std::vector<block_sum> remote = {};  // for compare: `other` of block_sums_of()
  std::uint64_t holes = 0;             // for add_to_list: the ranges after those
  bool accepts_damage = false;         // for add_to_list: the stored checksums do not count
};

struct local_result {
  /// An extent that is ready to be sent to a replica.
  struct chunk {
    place where;
    slice data;  // empty: the extent is all zeroes
  };
  std::uint32_t number = 0;
  std::optional<error> failure;
  std::vector<block_sum> sums;  // the result of kind::compare
  std::uint64_t next_data = 0;  // for kind::compare: where data follows on the last disk
  std::vector<chunk> chunks;    // the data that a job has read
  std::vector<replication::anomaly> anomalies;  // for compare and read_ranges
  bool is_done = false;                         // for a job on one range: its conditions held
  stored_checksum stored;                       // the result of kind::look_up
};

/// The local replica of one disk.
struct local_disk {
  std::string directory;
  direct_file data;
  mark_id checksums_mark = 0;                 // of the stored checksums
  std::shared_ptr<change_file> changes = {};  // null while the disk is closed to writes
  bool is_saving_intents = false;
  bool is_saving_changes = false;
  bool is_touching = false;
  bool has_lost_writes = false;  // a sync has failed, and the page cache held the data
};

/// Fails if a file was deleted, replaced or shortened since it was opened.
[[nodiscard]] tl::expected<void, error> check_data_files(const std::vector<local_disk>& files);

class local_jobs {
 public:
  /// `done` is called on the worker thread. `files` and `where` must outlive this object.
  local_jobs(const std::vector<local_disk>& files, const layout& where,
             std::function<void(local_result)> done);

  /// Queues a job. Returns false if the worker thread could not be started, or if the job
  /// needs files that are closed.
  [[nodiscard]] bool post(local_job job);
  /// Returns when the running job began, as monotonic_ms(). Nothing if it only reads for a
  /// verification or a resynchronisation, which a bad sector may hold up without harm.
  [[nodiscard]] std::optional<std::uint64_t> busy_since_ms() const noexcept {
    const auto since = busy_since_ms_.load();
    return since == 0 ? std::nullopt : std::optional{since};
  }

 private:
  void run_job(const local_job& job);
  [[nodiscard]] tl::expected<void, error> read(const local_job& job, local_result& to);
  [[nodiscard]] std::vector<block_sum> read_extent(const place& from, local_result& to);
  [[nodiscard]] tl::expected<void, error> stamp(const replication::stamp& mark);
  [[nodiscard]] tl::expected<void, error> work_on_range(const local_job& job, local_result& to);
  void update_lists(const local_job& job);

  const std::vector<local_disk>& files_;
  const layout& layout_;
  const std::function<void(local_result)> done_;
  aligned_buffer scratch_;
  std::vector<std::unique_ptr<checksum_list>> lists_;  // by disk
  std::atomic<std::uint64_t> busy_since_ms_{0};
  worker worker_{"blixard-local", {.queued = 65'536}};  // far more than a relay has in progress
};

}  // namespace blixard::disks

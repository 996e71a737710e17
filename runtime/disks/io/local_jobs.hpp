// Runs a relay's work on the local files (checksums, reads for resynchronisation, stamps) on a
// separate thread, so that it never delays a guest write.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/buffer.hpp"
#include "runtime/disks/files/change_file.hpp"
#include "runtime/disks/files/direct_io.hpp"
#include "runtime/disks/io/checksums.hpp"
#include "runtime/disks/io/layout.hpp"
#include "runtime/disks/io/worker.hpp"
#include "runtime/disks/replication/relay.hpp"

namespace blixard::disks {

struct local_job {
  enum class kind : std::uint8_t { compare, read_ranges, stamp };
  kind what = kind::stamp;
  std::uint32_t number = 0;
  replication::range_run ranges;
  replication::stamp mark;
};

struct local_result {
  /// An extent that is ready to be sent to a replica.
  struct chunk {
    place where;
    slice data;  // empty: the extent is all zeroes
  };
  std::uint32_t number = 0;
  std::optional<error> failure;
  std::vector<checksum> sums;   // the result of kind::compare
  std::uint64_t next_data = 0;  // for kind::compare: where data follows on the last disk
  std::vector<chunk> chunks;    // the result of kind::read_ranges
};

/// The local replica of one disk.
struct local_disk {
  std::string directory;
  direct_file data;
  std::unique_ptr<change_file> changes = {};  // null while the disk is closed to writes
  bool is_saving_intents = false;
  bool is_saving_changes = false;
  bool is_touching = false;
  bool has_lost_writes = false;  // a sync has failed, and the page cache held the data
};

class local_jobs {
 public:
  /// `done` is called on the worker thread. `files` and `where` must outlive this object.
  local_jobs(const std::vector<local_disk>& files, const layout& where,
             std::function<void(local_result)> done);

  /// Queues a job. Returns false if the worker thread could not be started.
  [[nodiscard]] bool post(const local_job& job) { return worker_.post(job); }

 private:
  void run_job(const local_job& job);
  [[nodiscard]] tl::expected<void, error> compare(const local_job& job, local_result& to);
  [[nodiscard]] tl::expected<void, error> read_extent(const place& from, local_result& to);
  [[nodiscard]] tl::expected<void, error> stamp(const replication::stamp& mark);

  const std::vector<local_disk>& files_;
  const layout& layout_;
  const std::function<void(local_result)> done_;
  aligned_buffer scratch_;
  worker<local_job> worker_;
};

}  // namespace blixard::disks

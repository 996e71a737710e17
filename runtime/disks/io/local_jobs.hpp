// Runs a relay's work on the local files (checksums, reads for resynchronisation, stamps) on a
// separate thread, so that it never delays a guest write.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/buffer.hpp"
#include "messages/unique_fd.hpp"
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

class local_jobs {
 public:
  struct file {
    std::string directory;
    unique_fd data;
  };
  /// `done` is called on the worker thread. `files` and `where` must outlive this object.
  local_jobs(const std::vector<file>& files, const layout& where,
             std::function<void(local_result)> done);

  /// Queues a job. Returns false if the worker thread could not be started.
  [[nodiscard]] bool post(const local_job& job) { return worker_.post(job); }

 private:
  void run_job(const local_job& job);
  [[nodiscard]] tl::expected<void, error> compare(const local_job& job, local_result& to);
  [[nodiscard]] tl::expected<void, error> read_extent(const place& from, local_result& to);
  [[nodiscard]] tl::expected<void, error> stamp(const replication::stamp& mark);

  const std::vector<file>& files_;
  const layout& layout_;
  const std::function<void(local_result)> done_;
  std::vector<std::byte> scratch_;
  worker<local_job> worker_;
};

}  // namespace blixard::disks

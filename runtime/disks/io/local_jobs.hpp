// What a relay has to do with the files here, in a thread of its own: no write of the guest waits
// for a read.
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
  enum class kind : std::uint8_t { compare, copy, stamp };
  kind what = kind::stamp;
  std::uint32_t number = 0;
  replication::stretch ranges;
  replication::stamp mark;
};

struct local_result {
  /// To be written to a copy as it is.
  struct part {
    place where;
    slice data;  // none: zeroes
  };
  std::uint32_t number = 0;
  std::optional<error> failure;
  std::vector<checksum> sums;  // of compare
  std::vector<part> parts;     // of copy
};

class local_jobs {
 public:
  struct file {
    std::string directory;
    unique_fd data;
  };
  /// `done` is called in the helper's thread. `files` and `where` outlive this.
  local_jobs(const std::vector<file>& files, const layout& where,
             std::function<void(local_result)> done);

  /// False: the system has no thread for it.
  [[nodiscard]] bool post(const local_job& job) { return worker_.post(job); }

 private:
  void carry_out(const local_job& job);
  [[nodiscard]] tl::expected<void, error> compare(const local_job& job, local_result& to);
  [[nodiscard]] tl::expected<void, error> copy(const place& from, local_result& to);
  [[nodiscard]] tl::expected<void, error> stamp(const replication::stamp& mark);

  const std::vector<file>& files_;
  const layout& where_;
  const std::function<void(local_result)> done_;
  std::vector<std::byte> scratch_;
  worker<local_job> worker_;
};

}  // namespace blixard::disks

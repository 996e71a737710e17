// A blocking connection to the replica of one idle disk on another node.
#pragma once

#include <atomic>
#include <cstdint>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "runtime/disks/files/change_file.hpp"
#include "runtime/disks/files/checksums.hpp"
#include "runtime/disks/io/link.hpp"

namespace blixard::disks {

class idle_link {
 public:
  struct reply {
    message head;
    slice body;
  };

  /// Every wait fails with errc::cancelled soon after `cancelled` is set.
  idle_link(const writer_info& who, const std::atomic<bool>& cancelled);

  [[nodiscard]] tl::expected<void, error> open(node_id to, const std::string& address,
                                               std::uint64_t generation);
  [[nodiscard]] const link& connection() const noexcept { return to_; }
  /// Returns true if a request or the connection has failed, as opposed to something local.
  [[nodiscard]] bool has_failed() const noexcept { return has_failed_; }

  /// Sends a request without waiting for its reply.
  void send(const message& m, slice body = {});
  /// Waits for all replies, and returns the last. The first error among them is an error.
  [[nodiscard]] tl::expected<reply, error> await_replies();
  [[nodiscard]] tl::expected<reply, error> call(const message& m, slice body = {});
  /// Waits for the reply to verb::checksums, which must be the only pending request. Returns the
  /// offset of the next data. If the node cannot read them, `into` stays as it is.
  [[nodiscard]] tl::expected<std::uint64_t, error> await_checksums(
      std::span<replication::block_sum> into);

  struct changes {
    std::optional<replication::range_runs> runs;  // nothing: any range may differ
    std::string discarded_map;                    // the reason for that, if there is one
  };
  /// Returns the changes on both sides since their newest common mark.
  [[nodiscard]] tl::expected<changes, error> changes_since_common_mark(change_file& local,
                                                                       std::uint64_t bytes);

 private:
  template <class F>
  [[nodiscard]] tl::expected<void, error> until(const F& is_done);
  [[nodiscard]] tl::expected<void, error> read_replies();

  const std::atomic<bool>& cancelled_;
  net::tls_scratch scratch_;
  link to_;
  std::size_t outstanding_ = 0;
  tl::expected<reply, error> last_;
  bool has_failed_ = false;
};

}  // namespace blixard::disks

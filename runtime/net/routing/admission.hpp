// Admission control: limits outstanding requests per connection and per priority class.
//
// CAF mailboxes are unbounded, so the limit is enforced before a request reaches an actor. A
// request takes one credit from its connection and one from its class. Both are released when it is
// answered, when its deadline passes (the owner tracks that, see open_requests.hpp), or when its
// connection closes. A request that gets no credit is answered with `overloaded` and a retry delay,
// which is computed from the backlog and the recent completion rate of its class.
//
// The caller supplies monotonic time in nanoseconds. All operations are O(1), and only a
// connection's first request allocates. Owner thread only.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <unordered_map>

#include "messages/frame.hpp"
#include "messages/ids.hpp"
#include "messages/limits.hpp"

namespace blixard::routing {

struct admission_config {
  // Maximum outstanding requests of one connection, across all classes.
  std::size_t per_connection_max = limits::client_outstanding_max;
  // Maximum outstanding requests of one class, across all connections.
  std::array<std::size_t, priority_count> per_class_max = {
      limits::proposals_max, limits::proposals_max, limits::proposals_max, 64};
  std::uint32_t retry_after_min_ms = 5;
  std::uint32_t retry_after_max_ms = 2'000;
};

struct admission_result {
  bool admitted = false;
  std::uint32_t retry_after_ms = 0;  // set only if the request was refused
};

class admission {
 public:
  explicit admission(const admission_config& config = {});

  /// Takes `count` credits from the connection and as many from the class, or none. A batch needs
  /// one for each of its operations.
  [[nodiscard]] admission_result admit(connection_id from, priority cls, std::uint64_t now_ns,
                                       std::uint32_t count = 1);

  /// Releases the credits that `admit` took. Does nothing if the connection has been dropped,
  /// because `drop` already released them.
  void release(connection_id from, priority cls, std::uint64_t now_ns,
               std::uint32_t count = 1) noexcept;

  /// Releases all credits of a closed connection.
  void drop(connection_id from, std::uint64_t now_ns) noexcept;

  [[nodiscard]] std::size_t outstanding(connection_id from) const noexcept;
  [[nodiscard]] std::size_t outstanding(priority cls) const noexcept;
  /// Returns the number of open connections that have had a request admitted.
  [[nodiscard]] std::size_t connections() const noexcept { return accounts_.size(); }

 private:
  struct account {
    std::array<std::uint32_t, priority_count> by_class{};
    std::uint32_t total = 0;
  };
  struct class_state {
    std::size_t outstanding = 0;
    std::uint64_t last_release_ns = 0;
    std::uint64_t release_gap_ns = 0;  // smoothed time between completions; 0 if unknown
  };

  [[nodiscard]] class_state& state(priority cls) noexcept {
    return classes_[static_cast<std::size_t>(cls)];
  }
  [[nodiscard]] std::uint32_t retry_after(const class_state& c, std::size_t backlog) const noexcept;
  void release_credits(class_state& c, std::size_t n, std::uint64_t now_ns) noexcept;

  admission_config config_;
  std::array<class_state, priority_count> classes_;
  std::unordered_map<connection_id, account> accounts_;
};

}  // namespace blixard::routing

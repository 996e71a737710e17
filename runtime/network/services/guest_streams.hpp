// Guests' DNS connections over TCP, which are used for answers that are too long for UDP (RFC
// 7766). Each connection handles one length-prefixed query at a time. Connections are limited in
// total and per guest. At a limit, a new connection replaces one of the guest that has the most,
// preferably an idle one.
#pragma once

#include <poll.h>

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "messages/unique_fd.hpp"

namespace blixard::network {

class guest_streams {
 public:
  static constexpr std::size_t per_guest_max = 32;
  /// Receives a query, with the connection id for answer() and the name of the guest's interface.
  using query_handler = std::function<void(std::uint64_t stream, const std::string& link_name,
                                           std::string_view question)>;

  explicit guest_streams(std::size_t most) : capacity_(most) {}

  void add(unique_fd fd, const std::string& link_name);
  /// Does nothing if the connection has been closed in the meantime.
  void answer(std::uint64_t stream, std::string_view answer);
  /// Appends one pollfd per connection. After poll(), pass the same entries to turn().
  void add_to(std::vector<pollfd>& fds) const;
  void turn(std::span<const pollfd> fds, const query_handler& on_query);
  [[nodiscard]] std::size_t size() const noexcept { return connections_.size(); }

 private:
  using steady = std::chrono::steady_clock;
  struct connection {
    unique_fd fd;
    std::string link_name;
    std::string in, out;
    bool is_awaiting_answer = false;  // a query is waiting for its answer
    steady::time_point deadline;
  };

  /// Closes a connection if necessary. Returns false if this guest cannot have another one.
  bool evict_if_full(const std::string& link_name);
  /// These return false if the connection is closed.
  static bool write(connection& s);
  static bool read(connection& s);
  void dispatch_next_query(std::uint64_t number, connection& s, const query_handler& on_query);

  const std::size_t capacity_;
  std::uint64_t last_id_ = 0;  // id of the most recent connection
  std::map<std::uint64_t, connection> connections_;
};

}  // namespace blixard::network

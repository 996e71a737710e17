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
  static constexpr std::size_t of_a_guest = 32;
  /// Receives a query, with the connection id for answer() and the name of the guest's interface.
  using asked = std::function<void(std::uint64_t stream, const std::string& whose,
                                   std::string_view question)>;

  explicit guest_streams(std::size_t most) : most_(most) {}

  void add(unique_fd fd, const std::string& whose);
  /// Does nothing if the connection has been closed in the meantime.
  void answer(std::uint64_t stream, std::string_view answer);
  /// Appends one pollfd per connection. After poll(), pass the same entries to turn().
  void add_to(std::vector<pollfd>& fds) const;
  void turn(std::span<const pollfd> fds, const asked& ask);
  [[nodiscard]] std::size_t size() const noexcept { return all_.size(); }

 private:
  using steady = std::chrono::steady_clock;
  struct one {
    unique_fd fd;
    std::string whose;
    std::string in, out;
    bool waits = false;  // a query is waiting for its answer
    steady::time_point until;
  };

  /// Closes a connection if necessary. Returns false if this guest cannot have another one.
  bool make_room(const std::string& whose);
  /// These return false if the connection is closed.
  static bool write(one& s);
  static bool read(one& s);
  void ask_next(std::uint64_t number, one& s, const asked& ask);

  const std::size_t most_;
  std::uint64_t number_ = 0;  // id of the most recent connection
  std::map<std::uint64_t, one> all_;
};

}  // namespace blixard::network

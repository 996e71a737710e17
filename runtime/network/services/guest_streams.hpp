// Guests that ask for names by TCP, as they do for answers that are too long for UDP (RFC 7766):
// one question at a time, each with its length in front. There are so many at a time, and fewer
// of one guest. A new one takes the place of an idle one, of the guest that has most.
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
  /// Which stream it was, for answer(), and whose.
  using asked = std::function<void(std::uint64_t stream, const std::string& whose,
                                   std::string_view question)>;

  explicit guest_streams(std::size_t most) : most_(most) {}

  void add(unique_fd fd, const std::string& whose);
  /// Nothing happens where it has ended meanwhile.
  void answer(std::uint64_t stream, std::string_view answer);
  /// Adds one for each; behind poll() turn() takes the same ones.
  void add_to(std::vector<pollfd>& fds) const;
  void turn(std::span<const pollfd> fds, const asked& ask);
  [[nodiscard]] std::size_t size() const noexcept { return all_.size(); }

 private:
  using steady = std::chrono::steady_clock;
  struct one {
    unique_fd fd;
    std::string whose;
    std::string in, out;
    bool waits = false;  // for an answer
    steady::time_point until;
  };

  /// False: there is none for that guest.
  bool make_room(const std::string& whose);
  /// False: it has ended.
  static bool write(one& s);
  static bool read(one& s);
  void ask_next(std::uint64_t number, one& s, const asked& ask);

  const std::size_t most_;
  std::uint64_t number_ = 0;  // of the last one
  std::map<std::uint64_t, one> all_;
};

}  // namespace blixard::network

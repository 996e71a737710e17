// Questions of guests that real name servers answer: by UDP, or by TCP, one server after the other
// until one knows. Each has a socket of its own, so that nobody guesses where its answer is
// awaited.
//
// There is room for so many at a time. When it is full, whoever has most of them loses his oldest
// one: a guest that asks without end only costs its own answers.
#pragma once

#include <poll.h>

#include <chrono>
#include <cstddef>
#include <functional>
#include <list>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "messages/unique_fd.hpp"
#include "runtime/network/services/dns.hpp"
#include "runtime/network/services/resolv_conf.hpp"

namespace blixard::network {

class dns_forwarder {
 public:
  /// Called once with the answer, or with the word that nobody has one; not at all where the
  /// question had to make room.
  using told = std::function<void(std::string_view answer)>;

  explicit dns_forwarder(std::size_t most) : most_(most) {}

  /// `whose`: the link of who asks. `by_tcp`: as it was asked itself.
  void ask(const std::string& whose, std::string_view question, name_servers at, bool by_tcp,
           told answer);
  /// Adds one for each; behind poll() turn() takes the same ones.
  void add_to(std::vector<pollfd>& fds) const;
  void turn(std::span<const pollfd> fds);
  [[nodiscard]] std::size_t size() const noexcept { return all_.size(); }

 private:
  using steady = std::chrono::steady_clock;
  struct one {
    std::string whose;
    std::string question;
    name_servers at;
    bool by_tcp = false;
    told answer;
    std::size_t first = 0;    // of the servers
    std::size_t asked = 0;    // how many, counting again from the first
    std::size_t refused = 0;  // how many of them have
    std::string refusal;      // of the first of these
    unique_fd server;
    std::string out, in;  // of TCP: what is still to be said, and what was heard
    steady::time_point until;
  };

  void make_room(const std::string& whose);
  static bool ask_next(one& q);
  static bool dial(one& q, const std::string& server);
  /// True: it is answered.
  static bool listen(one& q, short events);
  static bool listen_by_tcp(one& q, short events);
  static bool take(one& q, std::string_view answer);
  static bool go_on(one& q);

  const std::size_t most_;
  std::size_t turns_ = 0;
  std::list<one> all_;  // oldest first
};

}  // namespace blixard::network

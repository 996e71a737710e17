// Forwards guests' DNS queries to upstream servers over UDP or TCP, trying one server after another
// until one answers. Each query has its own socket, so its source port cannot be guessed.
//
// The number of pending queries is limited. At the limit, the guest with the most pending queries
// loses its oldest one, so a guest that floods the forwarder harms only itself.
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
  /// Called once with the answer, or with an error response if no server answered. Never called if
  /// the query was evicted.
  using answer_handler = std::function<void(std::string_view answer)>;

  explicit dns_forwarder(std::size_t capacity) : capacity_(capacity) {}

  /// Starts a query. `link_name` is the guest's interface, and `by_tcp` is true if the guest used
  /// TCP.
  void ask(const std::string& link_name, std::string_view question, name_servers at, bool by_tcp,
           answer_handler answer);
  /// Appends one pollfd per pending query. After poll(), pass the same entries to turn().
  void add_to(std::vector<pollfd>& fds) const;
  void turn(std::span<const pollfd> fds);
  [[nodiscard]] std::size_t size() const noexcept { return pending_.size(); }

 private:
  using steady = std::chrono::steady_clock;
  struct pending_query {
    std::string link_name;
    std::string question;
    name_servers at;
    bool by_tcp = false;
    answer_handler answer;
    std::size_t first = 0;     // index of the first server to try
    std::size_t attempts = 0;  // attempts so far, over all rounds
    std::size_t refused = 0;   // number of refusals so far
    std::string refusal;       // the first refusal received
    unique_fd server;
    std::string out, in;  // TCP only: bytes still to send, and bytes received
    steady::time_point deadline;
  };

  void evict_if_full(const std::string& link_name);
  static bool send_to_next_server(pending_query& q);
  static bool send_to(pending_query& q, const std::string& server);
  /// These return true if the query is finished.
  static bool on_ready(pending_query& q, short events);
  static bool on_tcp_ready(pending_query& q, short events);
  static bool on_answer(pending_query& q, std::string_view answer);
  static bool try_next_or_fail(pending_query& q);

  const std::size_t capacity_;
  std::size_t rotation_ = 0;
  std::list<pending_query> pending_;  // oldest first
};

}  // namespace blixard::network

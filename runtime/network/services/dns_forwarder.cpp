#include "runtime/network/services/dns_forwarder.hpp"

#include <netdb.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <map>
#include <memory>

namespace blixard::network {
namespace {

constexpr std::size_t length_bytes = 2;  // the length prefix of a TCP message
constexpr std::size_t packet_bytes = 65'535;

struct free_addresses {
  void operator()(addrinfo* all) const noexcept { ::freeaddrinfo(all); }
};

std::size_t length_in(std::string_view stream) {
  return static_cast<std::size_t>(static_cast<std::uint8_t>(stream[0])) << 8U |
         static_cast<std::uint8_t>(stream[1]);
}

bool is_same_question(std::string_view a, std::string_view b) {
  return a.size() >= length_bytes && a.substr(0, length_bytes) == b.substr(0, length_bytes);
}

}  // namespace

void dns_forwarder::ask(const std::string& link_name, std::string_view question, name_servers at,
                        bool by_tcp, answer_handler answer) {
  pending_query q{.link_name = link_name,
                  .question = std::string{question},
                  .at = std::move(at),
                  .by_tcp = by_tcp,
                  .answer = std::move(answer)};
  q.by_tcp = q.by_tcp || q.at.by_tcp;
  if (q.at.rotates) q.first = rotation_++;
  if (try_next_or_fail(q)) return;
  evict_if_full(link_name);
  pending_.push_back(std::move(q));
}

void dns_forwarder::evict_if_full(const std::string& link_name) {
  if (pending_.size() < capacity_) return;
  std::map<std::string, std::size_t> counts;
  for (const auto& q : pending_) ++counts[q.link_name];
  ++counts[link_name];
  const auto busiest = std::ranges::max_element(counts, {}, [](const auto& c) { return c.second; });
  const auto oldest = std::ranges::find(pending_, busiest->first, &pending_query::link_name);
  pending_.erase(oldest == pending_.end() ? pending_.begin() : oldest);
}

void dns_forwarder::add_to(std::vector<pollfd>& fds) const {
  for (const auto& q : pending_)
    fds.push_back({q.server.get(), static_cast<short>(q.out.empty() ? POLLIN : POLLOUT), 0});
}

void dns_forwarder::turn(std::span<const pollfd> fds) {
  auto at = fds.begin();
  for (auto q = pending_.begin(); q != pending_.end() && at != fds.end(); ++at) {
    const bool is_done = at->revents != 0 ? on_ready(*q, at->revents)
                                          : steady::now() > q->deadline && try_next_or_fail(*q);
    q = is_done ? pending_.erase(q) : std::next(q);
  }
}

// ---------------------------------------------------------------- a single query

/// Tries the next server. If none is left, sends the guest an error response and returns true.
bool dns_forwarder::try_next_or_fail(pending_query& q) {
  if (send_to_next_server(q)) return false;
  if (!q.refusal.empty()) {
    q.answer(q.refusal);
  } else if (const auto known = parse_question(q.question)) {
    q.answer(dns_answer(q.question, *known, dns_code::failed));
  }
  return true;
}

bool dns_forwarder::send_to_next_server(pending_query& q) {
  const auto& servers = q.at.at;
  if (q.refused >= servers.size()) return false;
  while (q.attempts < servers.size() * static_cast<std::size_t>(q.at.rounds)) {
    if (!send_to(q, servers[(q.first + q.attempts++) % servers.size()])) continue;
    q.deadline = steady::now() + q.at.timeout;
    return true;
  }
  return false;
}

/// Returns false if `server` is not a valid address or is unreachable.
bool dns_forwarder::send_to(pending_query& q, const std::string& server) {
  addrinfo wanted{};
  wanted.ai_flags = AI_NUMERICHOST | AI_NUMERICSERV;
  wanted.ai_socktype = q.by_tcp ? SOCK_STREAM : SOCK_DGRAM;
  addrinfo* found = nullptr;
  if (::getaddrinfo(server.c_str(), "53", &wanted, &found) != 0) return false;
  const std::unique_ptr<addrinfo, free_addresses> where{found};
  q.in.clear();
  q.out.clear();
  q.server =
      unique_fd{::socket(where->ai_family, wanted.ai_socktype | SOCK_CLOEXEC | SOCK_NONBLOCK, 0)};
  const bool is_connected = ::connect(q.server.get(), where->ai_addr, where->ai_addrlen) == 0;
  if (!q.by_tcp)
    return is_connected && ::send(q.server.get(), q.question.data(), q.question.size(), 0) >= 0;
  if (!is_connected && errno != EINPROGRESS) return false;
  const auto size = q.question.size();
  q.out = {static_cast<char>(size >> 8U), static_cast<char>(size)};
  q.out += q.question;
  return true;
}

bool dns_forwarder::on_ready(pending_query& q, short events) {
  if (q.by_tcp) return on_tcp_ready(q, events);
  std::array<char, packet_bytes> answer{};
  const auto n = ::recv(q.server.get(), answer.data(), answer.size(), 0);
  if (n < 0) return errno != EAGAIN && try_next_or_fail(q);
  return on_answer(q, {answer.data(), static_cast<std::size_t>(n)});
}

bool dns_forwarder::on_tcp_ready(pending_query& q, short events) {
  if (!q.out.empty()) {
    const auto n = (events & POLLOUT) == 0
                       ? -1
                       : ::send(q.server.get(), q.out.data(), q.out.size(), MSG_NOSIGNAL);
    if (n < 0) return try_next_or_fail(q);
    q.out.erase(0, static_cast<std::size_t>(n));
    return false;
  }
  std::array<char, 16'384> part{};
  const auto n = ::recv(q.server.get(), part.data(), part.size(), 0);
  if (n <= 0) return (n == 0 || errno != EAGAIN) && try_next_or_fail(q);
  q.in.append(part.data(), static_cast<std::size_t>(n));
  if (q.in.size() < length_bytes || q.in.size() < length_bytes + length_in(q.in)) return false;
  const auto answer = q.in.substr(length_bytes, length_in(q.in));
  return on_answer(q, answer);
}

bool dns_forwarder::on_answer(pending_query& q, std::string_view answer) {
  if (!is_same_question(answer, q.question)) return false;
  if (!is_refusal(answer)) {
    q.answer(answer);
    return true;
  }
  ++q.refused;
  if (q.refusal.empty()) q.refusal = answer;
  return try_next_or_fail(q);
}

}  // namespace blixard::network

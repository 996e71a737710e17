#include "runtime/network/services/guest_streams.hpp"

#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <tuple>

namespace blixard::network {
namespace {

using namespace std::chrono_literals;

constexpr std::size_t length_size = 2;
constexpr std::size_t buffered_max_bytes = 16'384;  // bytes of buffered queries per connection
constexpr auto idle_timeout = 10s;                  // an idle connection is closed after this time
constexpr auto timeout = 120s;                      // while waiting for an upstream answer

}  // namespace

bool guest_streams::evict_if_full(const std::string& link_name) {
  std::map<std::string_view, std::size_t> counts;
  for (const auto& [number, s] : connections_) ++counts[s.link_name];
  const auto own = counts[link_name];
  if (connections_.size() < capacity_ && own < per_guest_max) return true;
  const auto most = std::ranges::max_element(counts, {}, [](const auto& g) { return g.second; });
  const std::string_view victim = most->second > own ? most->first : std::string_view{link_name};
  const auto is_busy = [](const connection& s) { return s.is_awaiting_answer || !s.out.empty(); };
  const auto oldest = std::ranges::min_element(connections_, {}, [&](const auto& s) {
    return std::tuple{s.second.link_name != victim, is_busy(s.second), s.second.deadline};
  });
  if (oldest == connections_.end() || (victim == link_name && is_busy(oldest->second)))
    return false;
  connections_.erase(oldest);
  return true;
}

void guest_streams::add(unique_fd fd, const std::string& link_name) {
  if (!fd || !evict_if_full(link_name)) return;
  connections_[++last_id_] = {
      .fd = std::move(fd), .link_name = link_name, .deadline = steady::now() + idle_timeout};
}

void guest_streams::answer(std::uint64_t stream, std::string_view answer) {
  const auto found = connections_.find(stream);
  if (found == connections_.end()) return;
  auto& s = found->second;
  s.is_awaiting_answer = false;
  s.deadline = steady::now() + idle_timeout;
  s.out += {static_cast<char>(answer.size() >> 8U), static_cast<char>(answer.size())};
  s.out += answer;
}

void guest_streams::add_to(std::vector<pollfd>& fds) const {
  for (const auto& [number, s] : connections_) {
    const int reads = s.is_awaiting_answer || s.in.size() >= buffered_max_bytes ? 0 : POLLIN;
    fds.push_back({s.fd.get(), static_cast<short>(s.out.empty() ? reads : POLLOUT), 0});
  }
}

void guest_streams::turn(std::span<const pollfd> fds, const query_handler& on_query) {
  std::vector<std::uint64_t> ended;
  auto at = fds.begin();
  for (auto& [number, s] : connections_) {
    if (at == fds.end()) break;
    const auto events = (at++)->revents;
    const bool is_alive = events == 0          ? steady::now() < s.deadline
                          : (events & POLLOUT) ? write(s)
                          : (events & POLLIN)  ? read(s)
                                               : false;
    if (!is_alive) ended.push_back(number);
    if (is_alive && s.out.empty()) dispatch_next_query(number, s, on_query);
  }
  for (const auto number : ended) connections_.erase(number);
}

bool guest_streams::write(connection& s) {
  const auto n = ::send(s.fd.get(), s.out.data(), s.out.size(), MSG_NOSIGNAL);
  if (n < 0) return errno == EAGAIN;
  s.out.erase(0, static_cast<std::size_t>(n));
  return true;
}

bool guest_streams::read(connection& s) {
  std::array<char, 4096> part{};
  const auto n = ::recv(s.fd.get(), part.data(), part.size(), 0);
  if (n <= 0) return n < 0 && errno == EAGAIN;
  s.in.append(part.data(), static_cast<std::size_t>(n));
  s.deadline = steady::now() + idle_timeout;
  return true;
}

/// The handler may call answer() before it returns.
void guest_streams::dispatch_next_query(std::uint64_t number, connection& s,
                                        const query_handler& on_query) {
  if (s.is_awaiting_answer || s.in.size() < length_size) return;
  const auto size = static_cast<std::size_t>(static_cast<std::uint8_t>(s.in[0])) << 8U |
                    static_cast<std::uint8_t>(s.in[1]);
  if (s.in.size() < length_size + size) return;
  const auto question = s.in.substr(length_size, size);
  s.in.erase(0, length_size + size);
  s.is_awaiting_answer = true;
  s.deadline = steady::now() + timeout;
  on_query(number, s.link_name, question);
}

}  // namespace blixard::network

#include "runtime/network/host/responder.hpp"

#include <arpa/inet.h>
#include <net/if.h>
#include <poll.h>
#include <sys/eventfd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <chrono>
#include <map>
#include <set>
#include <span>
#include <vector>

#include "runtime/base/os/descriptors.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/network/services/dhcp6.hpp"
#include "runtime/network/services/dns.hpp"
#include "runtime/network/services/dns_forwarder.hpp"
#include "runtime/network/services/guest_streams.hpp"
#include "runtime/network/services/link_sockets.hpp"
#include "runtime/network/services/resolv_conf.hpp"

namespace blixard::network {
namespace {

using namespace std::chrono_literals;
using steady = std::chrono::steady_clock;

constexpr int packets_per_turn = 64;  // per socket
constexpr std::uint16_t dhcp_port = 67;
constexpr std::uint16_t dhcp_client_port = 68;
constexpr std::uint16_t dhcp6_port = 547;
constexpr std::uint16_t dns_port = 53;
constexpr int listen_backlog = 64;              // listen() backlog
constexpr auto router_advert_interval = 10min;  // an advertisement is valid 15 times as long
constexpr auto retry_interval = 5s;             // retry interval for a port that is in use
constexpr auto accept_pause = 200ms;            // pause after accept() fails

/// The DHCP renewal and DNS sockets on one network's gateway address. No socket is bound to the
/// wildcard address, because it would receive packets meant for the host's own servers.
struct gateway_sockets {
  link_socket renewals;
  link_socket dns_queries;
  unique_fd streams;
};

/// Opens the TCP listener for DNS. Returns 0 on success, or an errno value.
int listen_for_streams(ipv4 address, unique_fd& out) {
  unique_fd fd{::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0)};
  const int one = 1;
  ::setsockopt(fd.get(), SOL_SOCKET, SO_REUSEADDR, &one, sizeof one);
  ::setsockopt(fd.get(), IPPROTO_IP, IP_FREEBIND, &one, sizeof one);
  sockaddr_in where{};
  where.sin_family = AF_INET;
  where.sin_port = htons(dns_port);
  where.sin_addr.s_addr = htonl(address);
  if (::bind(fd.get(), reinterpret_cast<const sockaddr*>(&where), sizeof where) != 0 ||
      ::listen(fd.get(), listen_backlog) != 0)
    return errno;
  out = std::move(fd);
  return 0;
}

/// Returns the ifindex of every interface, by name.
std::map<std::string, unsigned> link_indexes() {
  std::map<std::string, unsigned> out;
  auto* const all = ::if_nameindex();
  for (const auto* one = all; one != nullptr && one->if_index != 0; ++one)
    out[one->if_name] = one->if_index;
  if (all != nullptr) ::if_freenameindex(all);
  return out;
}

std::string describe_socket_error(int failed, const char* what, const char* protocol,
                                  std::uint16_t port) {
  const auto why =
      failed == EADDRINUSE ? std::string{"another program uses "} + protocol + " port " +
                                 std::to_string(port) + " on all interfaces of this host"
      : failed == EMFILE || failed == ENFILE
          ? "this node has reached the limit of open files (LimitNOFILE, ulimit -n)"
          : std::string{protocol} + " port " + std::to_string(port) + ": " + system_text(failed);
  return std::string{"guests get no "} + what + ": " + why;
}

}  // namespace

/// State that only the responder's thread accesses.
class responder::server {
 public:
  /// `upstream` is the DNS server to ask; empty means the host's servers.
  explicit server(std::string upstream) : upstream_server_(std::move(upstream)) {}
  void serve(std::shared_ptr<const directory> all);
  void turn(int wake);
  /// Tries again to open the sockets that could not be opened.
  void retry_sockets();
  [[nodiscard]] const std::string& problem() const noexcept { return problem_; }

 private:
  struct guest {
    const std::string* link;
    const slot* at;
  };

  std::vector<unsigned> index_links();
  void open_sockets();
  [[nodiscard]] const guest* guest_at(unsigned link) const;
  template <class Answer>
  void each_packet(const link_socket& from, Answer answer);
  void on_dhcp(const link_socket& from);
  void on_dhcp6();
  void on_router();
  void on_dns(const link_socket& from);
  void on_streams(const gateway_sockets& c);
  void on_query(const guest& g, std::string_view question, bool by_tcp,
                dns_forwarder::answer_handler answer);
  void advertise_router(unsigned link, const slot& s) const;
  void advertise_router_to_all();
  [[nodiscard]] name_servers servers_for(const slot& s) const;

  std::shared_ptr<const directory> directory_ = std::make_shared<directory>();
  std::map<unsigned, guest> guests_;     // by ifindex
  std::map<ipv4, unsigned> by_address_;  // guest address -> ifindex
  link_socket dhcp_, dhcp6_, router_;
  std::map<ipv4, gateway_sockets> gateway_sockets_;  // by gateway address
  group_members members_;
  // Each of these gets half of the file descriptors that are reserved for DNS.
  dns_forwarder forwarder_{dns_descriptors_for(descriptor_limit()) / 2};
  guest_streams streams_{dns_descriptors_for(descriptor_limit()) / 2};
  steady::time_point next_router_advert_ = steady::now() + router_advert_interval;
  steady::time_point next_retry_, accept_paused_until_;
  std::string problem_;
  std::array<char, 65'535> buffer_{};
  const std::string upstream_server_;
};

void responder::server::serve(std::shared_ptr<const directory> all) {
  directory_ = std::move(all);
  const auto fresh = index_links();
  open_sockets();
  for (const auto link : fresh) advertise_router(link, *guests_.at(link).at);
}

/// Rebuilds the guest maps. Returns the new interfaces that have IPv6.
std::vector<unsigned> responder::server::index_links() {
  const auto before = std::exchange(guests_, {});
  by_address_.clear();
  const auto numbers = link_indexes();
  for (const auto& [name, s] : directory_->slots()) {
    const auto number = numbers.find(name);
    if (number == numbers.end()) continue;
    guests_[number->second] = {&name, &s};
    by_address_[s.offered.address] = number->second;
  }
  for (const auto& [link, unused] : before)
    if (!guests_.contains(link)) members_.leave(link);
  std::vector<unsigned> fresh;
  for (const auto& [link, g] : guests_) {
    if (!g.at->address6 || before.contains(link)) continue;
    members_.join(link);
    fresh.push_back(link);
  }
  return fresh;
}

void responder::server::open_sockets() {
  problem_.clear();
  const auto ensure_open = [this](bool is_open, auto open, const char* what, const char* protocol,
                                  std::uint16_t port) {
    const int failed = is_open ? 0 : open();
    if (failed != 0 && problem_.empty())
      problem_ = describe_socket_error(failed, what, protocol, port);
  };
  std::set<ipv4> gateways;
  bool has_ipv6 = false;
  for (const auto& [link, g] : guests_) {
    gateways.insert(g.at->offered.gateway);
    has_ipv6 = has_ipv6 || g.at->address6;
  }
  std::erase_if(gateway_sockets_, [&](const auto& c) { return !gateways.contains(c.first); });
  if (guests_.empty()) {
    for (auto* socket : {&dhcp_, &dhcp6_, &router_}) socket->close();
    return;
  }
  ensure_open(
      static_cast<bool>(dhcp_), [&] { return dhcp_.open(INADDR_BROADCAST, dhcp_port); },
      "addresses", "UDP", dhcp_port);
  for (const auto at : gateways) {
    auto& c = gateway_sockets_[at];
    ensure_open(
        static_cast<bool>(c.renewals), [&] { return c.renewals.open(at, dhcp_port); }, "addresses",
        "UDP", dhcp_port);
    ensure_open(
        static_cast<bool>(c.dns_queries), [&] { return c.dns_queries.open(at, dns_port); },
        "DNS answers", "UDP", dns_port);
    ensure_open(
        static_cast<bool>(c.streams), [&] { return listen_for_streams(at, c.streams); },
        "long DNS answers", "TCP", dns_port);
  }
  if (!has_ipv6) return;
  ensure_open(
      static_cast<bool>(dhcp6_), [&] { return dhcp6_.open6(dhcp6_port); }, "IPv6 addresses", "UDP",
      dhcp6_port);
  if (!router_) (void)router_.open_for_routers();
}

void responder::server::retry_sockets() {
  if (steady::now() < next_retry_ || problem_.empty()) return;
  next_retry_ = steady::now() + retry_interval;
  open_sockets();
}

/// Returns null if the interface does not belong to a VM.
const responder::server::guest* responder::server::guest_at(unsigned link) const {
  const auto found = guests_.find(link);
  return found == guests_.end() ? nullptr : &found->second;
}

void responder::server::turn(int wake) {
  std::vector<pollfd> fds{{wake, POLLIN, 0},
                          {dhcp_.fd(), POLLIN, 0},
                          {dhcp6_.fd(), POLLIN, 0},
                          {router_.fd(), POLLIN, 0}};
  const bool accepts_streams = steady::now() >= accept_paused_until_;
  for (const auto& [at, c] : gateway_sockets_) {
    fds.push_back({c.renewals.fd(), POLLIN, 0});
    fds.push_back({c.dns_queries.fd(), POLLIN, 0});
    fds.push_back({accepts_streams ? c.streams.get() : -1, POLLIN, 0});
  }
  const auto first_query = fds.size();
  forwarder_.add_to(fds);
  const auto streams = fds.size();
  streams_.add_to(fds);
  advertise_router_to_all();
  const bool is_busy = forwarder_.size() + streams_.size() != 0 || !accepts_streams;
  const int wait_ms = is_busy ? 200 : problem_.empty() ? 60'000 : 5'000;
  {
    const thread_watch::idle waiting;
    (void)::poll(fds.data(), fds.size(), wait_ms);
  }
  const std::span all{fds};
  // Handle the descriptors that are matched by position first, because the handlers below add new
  // ones.
  forwarder_.turn(all.subspan(first_query, streams - first_query));
  streams_.turn(all.subspan(streams), [this](std::uint64_t stream, const std::string& link_name,
                                             std::string_view question) {
    const auto s = directory_->slots().find(link_name);
    if (s == directory_->slots().end()) return;
    on_query({&s->first, &s->second}, question, true,
             [this, stream](std::string_view answer) { streams_.answer(stream, answer); });
  });
  if (fds[1].revents != 0) on_dhcp(dhcp_);
  if (fds[2].revents != 0) on_dhcp6();
  if (fds[3].revents != 0) on_router();
  std::size_t at = 4;
  for (const auto& [gateway, c] : gateway_sockets_) {
    if (fds[at++].revents != 0) on_dhcp(c.renewals);
    if (fds[at++].revents != 0) on_dns(c.dns_queries);
    if (fds[at++].revents != 0) on_streams(c);
  }
}

/// Calls answer(packet, guest) for each packet from a VM interface, and ignores all other packets.
template <class Answer>
void responder::server::each_packet(const link_socket& from, Answer answer) {
  for (int i = 0; i < packets_per_turn; ++i) {
    const auto packet = from.next(buffer_);
    if (!packet) return;
    if (const auto* const g = guest_at(packet->link)) answer(*packet, *g);
  }
}

void responder::server::on_dhcp(const link_socket& from) {
  each_packet(from, [&from](const link_socket::packet& p, const guest& g) {
    const auto& offered = g.at->offered;
    const auto answer = dhcp_answer(p.bytes, offered);
    if (answer.empty()) return;
    sockaddr_in to{};
    to.sin_family = AF_INET;
    to.sin_port = htons(dhcp_client_port);
    to.sin_addr.s_addr = htonl(dhcp_destination(p.bytes, answer));
    from.send(p.link, to, answer, offered.gateway);
  });
}

void responder::server::on_dhcp6() {
  each_packet(dhcp6_, [this](const link_socket::packet& p, const guest& g) {
    if (!g.at->address6) return;
    if (const auto answer = dhcp6_answer(p.bytes, *g.at->address6); !answer.empty())
      dhcp6_.send(p.link, reinterpret_cast<const sockaddr_in6&>(p.from), answer);
  });
}

void responder::server::on_router() {
  each_packet(router_, [this](const link_socket::packet& p, const guest& g) {
    advertise_router(p.link, *g.at);
  });
}

void responder::server::advertise_router(unsigned link, const slot& s) const {
  if (!router_ || !s.address6) return;
  sockaddr_in6 all_nodes{};
  all_nodes.sin6_family = AF_INET6;
  ::inet_pton(AF_INET6, "ff02::1", &all_nodes.sin6_addr);
  router_.send(link, all_nodes, router_advertisement(gateway_mac, s.offered.mtu, s.only6));
}

void responder::server::advertise_router_to_all() {
  if (steady::now() < next_router_advert_) return;
  next_router_advert_ = steady::now() + router_advert_interval;
  for (const auto& [link, g] : guests_) advertise_router(link, *g.at);
}

// ---------------------------------------------------------------- DNS

void responder::server::on_dns(const link_socket& from) {
  each_packet(from, [&](const link_socket::packet& p, const guest& g) {
    const auto to = reinterpret_cast<const sockaddr_in&>(p.from);
    const auto q = parse_question(p.bytes);
    if (!q) return;
    // Look the socket up again later, because it may be replaced before the answer arrives.
    const auto answer = [this, q = *q, question = std::string{p.bytes}, to, link = p.link,
                         gateway = g.at->offered.gateway](std::string_view found) {
      if (const auto c = gateway_sockets_.find(gateway); c != gateway_sockets_.end())
        c->second.dns_queries.send(link, to, truncate_for_udp(found, question, q), gateway);
    };
    on_query(g, p.bytes, false, answer);
  });
}

/// Accepts TCP connections for DNS, and closes those that do not come from a VM on this host.
void responder::server::on_streams(const gateway_sockets& c) {
  for (int i = 0; i < packets_per_turn; ++i) {
    sockaddr_in from{};
    socklen_t size = sizeof from;
    unique_fd fd{::accept4(c.streams.get(), reinterpret_cast<sockaddr*>(&from), &size,
                           SOCK_CLOEXEC | SOCK_NONBLOCK)};
    // If no descriptor is free, the connection stays in the backlog and poll() would spin.
    if (!fd && errno != EAGAIN) accept_paused_until_ = steady::now() + accept_pause;
    if (!fd) return;
    const auto link = by_address_.find(ntohl(from.sin_addr.s_addr));
    if (link != by_address_.end()) streams_.add(std::move(fd), *guests_.at(link->second).link);
  }
}

void responder::server::on_query(const guest& g, std::string_view question, bool by_tcp,
                                 dns_forwarder::answer_handler answer) {
  const auto q = parse_question(question);
  if (!q) return;
  const auto found = q->is_internet ? directory_->look_up(*g.at, q->name) : std::nullopt;
  if (!found)
    return forwarder_.ask(*g.link, question, servers_for(*g.at), by_tcp, std::move(answer));
  answer(dns_answer(question, *q,
                    found->addresses.empty() ? dns_code::no_such_name : dns_code::no_error,
                    found->addresses, found->addresses6));
}

name_servers responder::server::servers_for(const slot& s) const {
  name_servers out;
  if (s.dns.empty() && upstream_server_.empty())
    return read_resolv_conf(read_file("/etc/resolv.conf").value_or(""));
  out.at = s.dns.empty() ? std::vector{upstream_server_} : s.dns;
  return out;
}

// ---------------------------------------------------------------- thread

responder::responder(const private_namespace* space) : namespace_(space) {
  worker_.start_or_retry([this] { run(); });
}

void responder::serve(std::shared_ptr<const directory> all) {
  const std::scoped_lock hold{mutex_};
  next_directory_ = std::move(all);
  worker_.wake();
}

std::string responder::problem() {
  const std::scoped_lock hold{mutex_};
  return problem_;
}

void responder::run() {
  if (namespace_ != nullptr) namespace_->attach_thread();
  server d{namespace_ == nullptr ? std::string{} : uplink::name_server};
  while (!worker_.is_stopping()) {
    d.turn(worker_.wake_fd());
    eventfd_t times = 0;
    const bool was_woken = ::eventfd_read(worker_.wake_fd(), &times) == 0;
    if (!was_woken) d.retry_sockets();
    {
      const std::scoped_lock hold{mutex_};
      problem_ = d.problem();
    }
    if (!was_woken) continue;
    std::shared_ptr<const directory> next;
    {
      const std::scoped_lock hold{mutex_};
      next = std::exchange(next_directory_, nullptr);
    }
    if (next) d.serve(std::move(next));
  }
}

}  // namespace blixard::network

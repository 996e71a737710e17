// Tests DNS forwarding for names that do not belong to VMs: which upstream servers a node queries,
// and how it handles servers that refuse or do not reply.
#include <gmock/gmock.h>
#include <net/if.h>
#include <poll.h>
#include <sched.h>
#include <sys/socket.h>

#include <array>
#include <atomic>
#include <thread>

#include "runtime/network/services/dns_forwarder.hpp"
#include "runtime/network/services/guest_streams.hpp"
#include "runtime/network/services/link_sockets.hpp"
#include "runtime/network/services/resolv_conf.hpp"
#include "tests/unit/network/namespaces.hpp"

namespace blixard::network {
namespace {

using namespace std::chrono_literals;
using ::testing::ElementsAre;

TEST(resolv_conf, is_parsed_as_the_hosts_resolver_does) {
  const auto read = read_resolv_conf(
      "# a comment\n; another\n  nameserver 1.1.1.1\nsearch example.org\n"
      "nameserver\t192.0.2.53 \nnameserver fe80::1%eth0\noptions edns0 timeout:3 rotate\n"
      "options attempts:9 use-vc trust-ad timeout:x\nnameserver 127.1\nnameserver 192.0.2.4\n");
  EXPECT_THAT(read.at, ElementsAre("192.0.2.53", "fe80::1%eth0", "127.1"))
      << "a keyword must start its line, and a fourth server is ignored";
  EXPECT_EQ(read.timeout, 3s);
  EXPECT_EQ(read.rounds, 5);
  EXPECT_TRUE(read.rotates);
  EXPECT_TRUE(read.by_tcp);
  const auto nothing = read_resolv_conf("");
  EXPECT_THAT(nothing.at, ElementsAre("127.0.0.1"));
  EXPECT_EQ(nothing.timeout, 2s);
  EXPECT_FALSE(nothing.by_tcp);
}

std::string question(char number) {
  return std::string{"\x12"} + number +
         std::string{"\x01\0\0\x01\0\0\0\0\0\0\x02me\0\0\x01\0\x01", 18};
}

/// Turns a query into an answer with the given response code.
std::string answer_to(std::string asked, int code) {
  asked[2] = '\x81';
  asked[3] = static_cast<char>(0x80 + code);
  return asked;
}

/// A fake DNS server on UDP or TCP. It replies with the response code `code`, or not at all if
/// `code` is negative.
class name_server {
 public:
  name_server(const char* address, int code, int type = SOCK_DGRAM) : code_(code) {
    sockaddr_in where{};
    where.sin_family = AF_INET;
    where.sin_port = htons(53);
    ::inet_pton(AF_INET, address, &where.sin_addr);
    fd_ = unique_fd{::socket(AF_INET, type | SOCK_CLOEXEC, 0)};
    EXPECT_EQ(::bind(fd_.get(), reinterpret_cast<const sockaddr*>(&where), sizeof where), 0);
    if (type == SOCK_STREAM) ::listen(fd_.get(), 1);
    thread_ = std::thread{[this, type] { type == SOCK_STREAM ? serve_streams() : serve(); }};
  }
  ~name_server() {
    stopping_ = true;
    thread_.join();
  }
  std::atomic<int> asked = 0;

 private:
  bool wait_readable(int fd) const {
    pollfd p{fd, POLLIN, 0};
    while (!stopping_)
      if (::poll(&p, 1, 20) == 1) return true;
    return false;
  }
  void serve() {
    std::array<char, 600> packet{};
    while (wait_readable(fd_.get())) {
      sockaddr_in from{};
      socklen_t size = sizeof from;
      const auto n = ::recvfrom(fd_.get(), packet.data(), packet.size(), 0,
                                reinterpret_cast<sockaddr*>(&from), &size);
      ++asked;
      if (code_ < 0) continue;
      const auto out = answer_to({packet.data(), static_cast<std::size_t>(n)}, code_);
      ::sendto(fd_.get(), out.data(), out.size(), 0, reinterpret_cast<sockaddr*>(&from), size);
    }
  }
  void serve_streams() {
    std::array<char, 600> packet{};
    while (wait_readable(fd_.get())) {
      const unique_fd guest{::accept(fd_.get(), nullptr, nullptr)};
      const auto n =
          wait_readable(guest.get()) ? ::recv(guest.get(), packet.data(), packet.size(), 0) : 0;
      if (n < 2) continue;
      ++asked;
      const std::string whole{packet.data(), static_cast<std::size_t>(n)};
      const auto out = whole.substr(0, 2) + answer_to(whole.substr(2), code_);
      // Send the answer in two parts, as TCP may deliver it.
      (void)!::write(guest.get(), out.data(), 3);
      ::poll(nullptr, 0, 20);
      (void)!::write(guest.get(), out.data() + 3, out.size() - 3);
    }
  }
  const int code_;
  unique_fd fd_;
  std::atomic<bool> stopping_ = false;
  std::thread thread_;
};

class dns_forwarding : public ::testing::Test {
 protected:
  dns_forwarder all{4};
  std::map<std::string, std::string> answers;  // the last answer for each client

  void SetUp() override {
    if (::geteuid() != 0 || ::unshare(CLONE_NEWNET) != 0)
      GTEST_SKIP() << "network namespaces are not permitted";
    shell("ip link set lo up");
  }
  void ask(const std::string& client, char number, std::vector<std::string> servers,
           bool by_tcp = false) {
    name_servers at;
    at.at = std::move(servers);
    at.timeout = 1s;
    all.ask(client, question(number), at, by_tcp,
            [this, client](std::string_view answer) { answers[client] = answer; });
  }
  void run_until_answered() {
    eventually("all queries are answered", [this] {
      std::vector<pollfd> fds;
      all.add_to(fds);
      ::poll(fds.data(), fds.size(), 50);
      all.turn(fds);
      return all.size() == 0;
    });
  }
};

TEST_F(dns_forwarding, tries_the_next_server_after_a_refusal_or_timeout) {
  const name_server refuses{"127.0.0.2", 5};
  const name_server fails{"127.0.0.3", 2};
  const name_server silent{"127.0.0.4", -1};
  const name_server resolves{"127.0.0.5", 0};
  const name_server no_such_name{"127.0.0.6", 3};
  ask("a", 'a', {"127.0.0.2", "no address", "127.0.0.3", "127.0.0.9", "127.0.0.4", "127.0.0.5"});
  ask("b", 'b', {"127.0.0.6", "127.0.0.5"});
  ask("c", 'c', {"127.0.0.2", "127.0.0.3"});
  run_until_answered();
  EXPECT_EQ(answers["a"], answer_to(question('a'), 0));
  EXPECT_EQ(answers["b"], answer_to(question('b'), 3)) << "NXDOMAIN is a final answer";
  EXPECT_EQ(answers["c"], answer_to(question('c'), 5))
      << "if all servers refuse, the refusal is returned immediately";
}

TEST_F(dns_forwarding, a_tcp_query_is_forwarded_over_tcp) {
  const name_server resolves{"127.0.0.2", 0, SOCK_STREAM};
  ask("a", 'a', {"127.0.0.9", "127.0.0.2"}, true);
  run_until_answered();
  EXPECT_EQ(answers["a"], answer_to(question('a'), 0));
}

TEST_F(dns_forwarding, returns_servfail_if_no_server_is_reachable) {
  ask("a", 'a', {"127.0.0.9"});
  run_until_answered();
  ASSERT_GE(answers["a"].size(), 12U);
  EXPECT_EQ(answers["a"][3] & 15, 2);
}

TEST_F(dns_forwarding, a_guest_that_floods_queries_loses_only_its_own_answers) {
  const name_server silent{"127.0.0.2", -1};
  const name_server resolves{"127.0.0.3", 0};
  ask("modest", 'm', {"127.0.0.3"});
  for (int i = 0; i < 100; ++i) ask("greedy", 'g', {"127.0.0.2"});
  EXPECT_EQ(all.size(), 4U);
  run_until_answered();
  EXPECT_EQ(answers["modest"], answer_to(question('m'), 0));
}

TEST(guest_streams, a_new_connection_evicts_an_idle_one_of_the_guest_with_the_most) {
  guest_streams all{guest_streams::per_guest_max + 1};
  std::vector<unique_fd> ends;
  const auto add = [&](const std::string& client) {
    std::array<int, 2> pair{};
    ASSERT_EQ(::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, pair.data()), 0);
    ends.emplace_back(pair[0]);
    all.add(unique_fd{pair[1]}, client);
  };
  const auto closed = [&] {
    std::vector<std::size_t> out;
    char one = 0;
    for (std::size_t i = 0; i < ends.size(); ++i)
      if (::recv(ends[i].get(), &one, 1, MSG_PEEK) == 0) out.push_back(i);
    return out;
  };
  for (std::size_t i = 0; i < guest_streams::per_guest_max; ++i) add("greedy");
  EXPECT_THAT(closed(), ::testing::IsEmpty());
  ASSERT_EQ(::write(ends[0].get(), "\0\1?", 3), 3);
  std::vector<pollfd> fds;
  all.add_to(fds);
  ASSERT_EQ(::poll(fds.data(), fds.size(), 0), 1);
  std::string asked;
  all.turn(fds, [&](std::uint64_t, const std::string&, std::string_view what) { asked = what; });
  EXPECT_EQ(asked, "?");
  add("greedy");
  EXPECT_THAT(closed(), ElementsAre(1))
      << "the first connection is waiting for an answer, so it is kept";
  add("modest");
  add("modest");
  EXPECT_THAT(closed(), ElementsAre(1, 2));
}

TEST_F(dns_forwarding, few_sockets_hold_the_multicast_memberships_of_many_interfaces) {
  shell(
      "for i in $(seq 125); do echo link add name d$i type veth peer name e$i;"
      " echo link set d$i up; done | ip -batch -");
  std::vector<unsigned> links;
  for (int i = 1; i <= 125; ++i)
    for (const char* side : {"d", "e"})
      links.push_back(::if_nametoindex((side + std::to_string(i)).c_str()));
  const auto has_joined = [](const char* link) {
    return shell(std::string{"ip maddr show dev "} + link).find("ff02::1:2") != std::string::npos;
  };
  group_members members;
  for (const auto link : links) members.join(link);
  EXPECT_EQ(members.size(), 3U);
  EXPECT_TRUE(has_joined("d1") && has_joined("d125"));
  for (const auto link : links) members.leave(link);
  EXPECT_EQ(members.size(), 0U);
  EXPECT_FALSE(has_joined("d1"));
}

}  // namespace
}  // namespace blixard::network

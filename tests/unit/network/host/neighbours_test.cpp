// Tests how one host's VM network coexists with its surroundings: LANs, a VPN, and the host's own
// servers and containers. Each of them is a network namespace that the test creates, and no traffic
// leaves these namespaces.
#include <gmock/gmock.h>

#include <array>
#include <map>
#include <memory>
#include <string>

#include "runtime/base/text/hex.hpp"
#include "runtime/guard/shared/tap.hpp"
#include "runtime/network/host/host_network.hpp"
#include "runtime/network/plan/big_endian.hpp"
#include "runtime/network/plan/flows.hpp"
#include "tests/unit/network/namespaces.hpp"
#include "tests/unit/network/plans.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::network {
namespace {

class neighbours : public ::testing::Test {
 protected:
  state::testing::fixture f;
  std::map<std::string, net_namespace> at;  // the namespaces by name; the host is "host"
  std::unique_ptr<host_network> host_net;
  host here{.self = node_id{1}, .has_ipv6 = true};

  void SetUp() override {
    if (!may_create_namespaces()) GTEST_SKIP() << no_namespaces;
    auto n = state::testing::fixture::node_of(1);
    n.set_level(2);
    state::set_reach(n, {pb::Node::REACH_ALL, true});
    f.register_node(n);
    for (const std::uint32_t level : {1, 2}) {
      pb::Command c;
      c.mutable_cluster_level()->set_level(level);
      c.mutable_cluster_level()->set_cluster_id(0xc253d65d45000001U);
      f.run(c);
    }
    on("host",
       "echo 0 >/proc/sys/net/ipv4/ip_forward; echo 0 >/proc/sys/net/ipv6/conf/all/forwarding");
  }
  void on(const std::string& where, const std::string& line) {
    EXPECT_EQ(at[where].tool(line), "") << line;
  }
  void start() {
    at["host"].in([&] {
      auto taken = reconciler::acquire();
      ASSERT_TRUE(taken) << taken.error().message;
      host_net = std::make_unique<host_network>(
          std::move(*taken), here, logger{[](log_level level, const std::string& line) {
            if (level != log_level::info) ADD_FAILURE() << line;
          }});
    });
    host_net->update(f.sm.for_hosts(), true);
  }
  /// Connects the machine `name` to the host's interface `link` with a veth pair.
  void connect_machine(const std::string& name, const std::string& link) {
    on("host", "ip link add name " + link + " type veth peer name eth0 netns " + at[name].path() +
                   "; ip link set " + link + " up");
    on(name, "ip link set eth0 up");
  }
  /// Assigns 10.LAN.0.NUMBER and fd00:LAN::NUMBER to the interface `link` of the machine `name`.
  void assign_addresses(const std::string& name, const std::string& link, int lan, int number) {
    const auto l = std::to_string(lan);
    const auto n = std::to_string(number);
    on(name, "ip addr add 10." + l + ".0." + n + "/24 dev " + link + "; ip addr add fd00:" + l +
                 "::" + n + "/64 dev " + link + " nodad");
    if (name != "host" && number != 1)
      on(name,
         "ip route add default via 10." + l + ".0.1; ip route add default via fd00:" + l + "::1");
  }
  void boot(const std::string& name, const std::string& network = "default") {
    auto spec = state::testing::fixture::spec_of(name);
    spec.add_nics()->set_network(network);
    ASSERT_EQ(f.create(spec, 1).error(), 0U);
    const auto nic = f.vm(name).nics(0);
    on("host", "ip link add " + vm::tap_name(nic.mac()) + " type veth peer name eth0 netns " +
                   at[name].path());
    on(name, "ip link set eth0 address " + hex_encode(nic.mac(), ":") + " up");
    if (network != "default") return;
    on(name, "ip addr add " + nic.address() + "/16 dev eth0; ip addr add " + nic.address6() +
                 "/128 dev eth0 nodad; ip route add default via 10.77.0.1;"
                 " ip route add default via fe80::1 dev eth0");
  }
  /// Expects packets from `from` to reach the machine `to` at the address `open`. If `shut` is
  /// given, also expects that packets sent earlier to that address do not reach the machine
  /// `shut_at`.
  void expect_delivery(const std::string& from, const std::string& to, const std::string& open,
                       const std::string& shut_at = {}, const std::string& shut = {}) {
    const std::string any = open.find(':') == std::string::npos ? "0.0.0.0" : "::";
    const udp_endpoint receiver{at[to], any, 5000};
    const udp_endpoint blocked_receiver{at[shut.empty() ? to : shut_at], any, 5001};
    const udp_endpoint sender{at[from], any};
    int arrivals = 0;
    // Require several packets, because the first ones may be queued while the next hop is resolved.
    eventually(from + " reaches " + open, [&] {
      if (!shut.empty()) sender.send_to("wrong", shut, 5001);
      sender.send_to("right", open, 5000);
      return !receiver.received().empty() && ++arrivals == 5;
    });
    if (shut.empty()) return;
    EXPECT_EQ(blocked_receiver.received(), "") << from << " to " << shut;
  }
};

TEST_F(neighbours, a_host_that_was_not_a_router_does_not_route_between_its_lans) {
  on("host", "for b in br0 docker0; do ip link add $b type bridge; ip link set $b up; done");
  // Two LANs and a container. The second LAN is behind a bridge and has two subnets.
  const std::map<std::string, std::pair<std::string, int>> all{
      {"a", {"lan", 1}}, {"b", {"br0", 2}}, {"c", {"br0", 3}}, {"box", {"docker0", 4}}};
  for (const auto& [name, attachment] : all) {
    const auto& [link, lan] = attachment;
    connect_machine(name, link == "lan" ? link : "to" + name);
    if (link != "lan") on("host", "ip link set to" + name + " master " + link);
    assign_addresses("host", link, lan, 1);
    assign_addresses(name, "eth0", lan, 2);
  }
  on("host", "ip route add default via 10.2.0.2");
  on("c", "ip addr add 10.2.0.3/32 dev eth0; ip addr add fd00:2::3/128 dev eth0 nodad");
  boot("web");
  start();
  const auto check = [this](const std::string& begin, const std::string& middle) {
    const auto address = [&](int lan, int n) {
      return begin + std::to_string(lan) + middle + std::to_string(n);
    };
    expect_delivery("web", "a", address(1, 2));
    expect_delivery("box", "b", address(2, 2));
    expect_delivery("box", "c", address(3, 2));
    expect_delivery("a", "box", address(4, 2), "b", address(2, 2));
    expect_delivery("b", "c", address(2, 3), "c", address(3, 2));  // bridged, but not routed
  };
  check("10.", ".0.");
  check("fd00:", "::");
  at["host"].in([this] { host_net->leave(); });
  host_net.reset();
  on("host", "echo 1 >/proc/sys/net/ipv4/ip_forward");
  start();
  eventually("the firewall table exists", [&] {
    return at["host"].tool("nft list tables").find("blixard") != std::string::npos;
  });
  expect_delivery("a", "b", "10.2.0.2");  // the host was already a router
}

TEST_F(neighbours, vms_stay_reachable_with_a_vpn_routing_table_and_strict_arp) {
  connect_machine("vpn", "tun0");
  on("host",
     "ip route add 10.0.0.0/8 dev tun0 table 52; ip rule add pref 5270 lookup 52;"
     " ip route add fc00::/7 dev tun0 table 52; ip -6 rule add pref 5270 lookup 52;"
     " echo 2 >/proc/sys/net/ipv4/conf/all/arp_ignore");
  boot("web");
  boot("db");
  start();
  expect_delivery("web", "db", f.vm("db").nics(0).address());
  expect_delivery("web", "db", f.vm("db").nics(0).address6());
  expect_delivery("web", "host", "10.77.0.1");
  at["host"].in([this] { host_net->leave(); });
  EXPECT_THAT(at["host"].tool("ip rule; ip -6 rule"), ::testing::Not(::testing::HasSubstr("77")));
}

TEST_F(neighbours, the_nodes_dhcp_service_coexists_with_a_dhcp_server_on_the_host) {
  connect_machine("client", "lan");
  assign_addresses("host", "lan", 1, 1);
  assign_addresses("client", "eth0", 1, 2);
  boot("web");
  const auto nic = f.vm("web").nics(0);
  const auto octets = nic.mac().substr(2);  // the MAC address ends with the IPv4 address
  const auto renewal = std::string{"\x01\x01\x06\0abcd\0\0\0\0", 12} + octets +
                       std::string(12, '\0') + nic.mac() + std::string(202, '\0') +
                       "\x63\x82\x53\x63\x35\x01\x03\xff";
  const std::string information{"\x0bxyz", 4};
  const udp_endpoint guest{at["web"], "0.0.0.0", 68};
  const udp_endpoint guest6{at["web"], "::", 546};
  const auto is_answered = [&] {
    eventually("a renewal is answered", [&] {
      guest.send_to(renewal, "10.77.0.1", 67);
      return guest.received().find("abcd") != std::string::npos;
    });
    eventually("DHCPv6 is answered", [&] {
      guest6.send_to(information, "ff02::1:2", 547);
      return guest6.received().starts_with("\x07xyz");
    });
  };
  for (const bool is_first : {true, false}) {
    host_net.reset();
    if (!is_first) start();
    if (!is_first) is_answered();
    const udp_endpoint server{at["host"], "0.0.0.0", 67, true};
    const udp_endpoint server6{at["host"], "::", 547};
    if (is_first) start();
    (void)guest.received();
    is_answered();
    eventually("the host's DHCP server receives its client's packet", [&] {
      udp_endpoint{at["client"]}.send_to("mine", "10.1.0.1", 67);
      return server.received().find("mine") != std::string::npos;
    });
    eventually("the host's DHCPv6 server receives its client's packet", [&] {
      udp_endpoint{at["client"], "::"}.send_to("mine", "fd00:1::1", 547);
      return server6.received().find("mine") != std::string::npos;
    });
  }
}

/// Returns a socket in `where` that is bound to port 53 of `address` if `serves` is true, and
/// connected to it otherwise.
unique_fd dns_socket(const net_namespace& where, int type, const char* address, bool serves) {
  auto fd = where.in([&] { return unique_fd{::socket(AF_INET, type | SOCK_CLOEXEC, 0)}; });
  const timeval timeout{30, 0};
  ::setsockopt(fd.get(), SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
  sockaddr_in to{};
  to.sin_family = AF_INET;
  to.sin_port = htons(53);
  ::inet_pton(AF_INET, address, &to.sin_addr);
  EXPECT_EQ((serves ? ::bind : ::connect)(fd.get(), reinterpret_cast<sockaddr*>(&to), sizeof to),
            0);
  if (serves && type == SOCK_STREAM) ::listen(fd.get(), 1);
  return fd;
}

TEST_F(neighbours, a_long_dns_answer_is_truncated_over_udp_and_complete_over_tcp) {
  pb::Command c;
  c.mutable_network_create()->set_name("shop");
  c.mutable_network_create()->set_subnet("10.88.0.0/24");
  c.mutable_network_create()->add_dns("10.1.0.2");
  ASSERT_EQ(f.run(c).error(), 0U);
  connect_machine("server", "lan");
  assign_addresses("host", "lan", 1, 1);
  assign_addresses("server", "eth0", 1, 2);
  boot("web", "shop");
  on("web", "ip addr add " + f.vm("web").nics(0).address() + "/24 dev eth0");
  start();
  eventually("the DNS server listens",
             [&] { return !at["host"].tool("ss -Hlnt sport = 53").empty(); });
  const std::string question{"ab\x01\0\0\x01\0\0\0\0\0\0\x02me\x03org\0\0\x10\0\x01", 24};
  const auto answer_to = [](std::string asked) {
    return asked.replace(2, 2, "\x81\x80").append(1000, 'x');
  };
  const auto send_bytes = [](const unique_fd& to, const std::string& what) {
    ASSERT_EQ(::write(to.get(), what.data(), what.size()), std::ssize(what));
  };
  const auto receive_bytes = [](const unique_fd& from, std::size_t size) {
    std::string out(size, '\0');
    const auto n = ::recv(from.get(), out.data(), size, MSG_WAITALL);
    return out.substr(0, n < 0 ? 0 : static_cast<std::size_t>(n));
  };
  const auto server = dns_socket(at["server"], SOCK_DGRAM, "10.1.0.2", true);
  const auto guest = dns_socket(at["web"], SOCK_DGRAM, "10.88.0.1", false);
  send_bytes(guest, question);
  sockaddr node{};
  socklen_t size = sizeof node;
  ASSERT_EQ(::recvfrom(server.get(), nullptr, 0, MSG_PEEK, &node, &size), 0);
  ASSERT_EQ(::connect(server.get(), &node, size), 0);
  send_bytes(server, answer_to(receive_bytes(server, 512)));
  const auto truncated = receive_bytes(guest, 2000);
  ASSERT_EQ(truncated.size(), question.size());
  EXPECT_NE(truncated[2] & 2, 0) << "the truncation flag is set";

  const auto listener = dns_socket(at["server"], SOCK_STREAM, "10.1.0.2", true);
  std::array<unique_fd, 8> streams;
  for (auto& one : streams) one = dns_socket(at["web"], SOCK_STREAM, "10.88.0.1", false);
  send_bytes(streams.back(), big_endian(24, 2) + question);
  const unique_fd asked{::accept(listener.get(), nullptr, nullptr)};
  ASSERT_TRUE(asked);
  send_bytes(asked, big_endian(1024, 2) + answer_to(receive_bytes(asked, 26).substr(2)));
  EXPECT_EQ(receive_bytes(streams.back(), 1026), big_endian(1024, 2) + answer_to(question));
}

TEST_F(neighbours, the_host_is_not_reachable_from_the_vlans_of_its_vms) {
  pb::Command c;
  c.mutable_network_create()->set_name("dmz");
  c.mutable_network_create()->set_bridge("br0/20");
  ASSERT_EQ(f.run(c).error(), 0U);
  const vlan dmz{"br0", 20};
  on("host", "ip link add br0 type bridge; ip link set br0 up; ip addr add 10.1.0.1/24 dev br0");
  connect_machine("other", dmz.link());  // a veth, because not every kernel has VLANs
  boot("web", "dmz");
  on("web", "ip addr add 10.20.0.2/24 dev eth0; ip route add 10.1.0.1 dev eth0");
  on("other", "ip addr add 10.20.0.3/24 dev eth0; ip route add 10.1.0.1 dev eth0");
  on("host",
     "ip route add default dev br0; echo 0 | tee /proc/sys/net/ipv4/conf/*/rp_filter >/dev/null");
  start();
  expect_delivery("web", "other", "10.20.0.3", "host", "10.1.0.1");
  expect_delivery("other", "web", "10.20.0.2", "host", "10.1.0.1");
  host_net.reset();
  on("host", "nft flush chain bridge blixard here");
  expect_delivery("web", "host", "10.1.0.1");  // proves that this chain blocked the VM
}

TEST_F(neighbours, no_vm_reaches_cloud_metadata_services) {
  on("host", "ip link add br0 type bridge; ip link set br0 up");
  connect_machine("cloud", "up0");
  on("host", "ip link set up0 master br0");
  assign_addresses("cloud", "eth0", 1, 1);
  assign_addresses("host", "br0", 1, 2);
  on("host", "ip route add default via 10.1.0.1; ip route add default via fd00:1::1");
  on("cloud",
     "ip addr add 169.254.169.254/32 dev eth0; ip addr add fd00:ec2::254/128 dev eth0 nodad");
  boot("routed");
  boot("bridged", "bridge:br0");
  assign_addresses("bridged", "eth0", 1, 3);
  start();
  for (const char* name : {"routed", "bridged"}) {
    expect_delivery(name, "cloud", "10.1.0.1", "cloud", "169.254.169.254");
    expect_delivery(name, "cloud", "fd00:1::1", "cloud", "fd00:ec2::254");
  }
  expect_delivery("host", "cloud", "169.254.169.254");
  expect_delivery("host", "cloud", "fd00:ec2::254");
}

TEST_F(neighbours, rejected_ipv6_connections_are_counted) {
  boot("web");
  start();
  expect_delivery("web", "host", "fdc2:53d6:5d45::a4d:ff01");
  host_net.reset();
  here.connections_max = 10;
  const auto table = tables_of(plan_for(f.sm.for_hosts(), here));
  at["host"].in([&] { EXPECT_EQ(run_tool({find_tool("nft"), "-f", "-"}, table).output, ""); });
  const udp_endpoint web{at["web"], "::"};
  for (std::uint16_t port = 6000; port < 6020; ++port)
    web.send_to("x", "fdc2:53d6:5d45::a4d:ff01", port);
  eventually("IPv6 gets half of the VM's connection limit",
             [&] { return at["host"].in([] { return refused_flows("crowded"); }) == 15; });
}

}  // namespace
}  // namespace blixard::network

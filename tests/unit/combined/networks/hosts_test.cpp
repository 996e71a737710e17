// Tests anti-spoofing on LANs, services and floating addresses with real packets.
#include <net/if.h>
#include <netpacket/packet.h>

#include "runtime/base/text/ip_address.hpp"
#include "tests/unit/combined/networks/lan_hosts.hpp"
#include "tests/unit/combined/networks/probes.hpp"

namespace blixard::lan_tests {
namespace {

using namespace std::string_literals;
using ::testing::HasSubstr;
using ::testing::Not;

std::string raw(const std::string& address) {
  return bytes_of(parse_ip(address).value_or(ip_address{}));
}

/// Sends and receives whole Ethernet frames.
class frame_socket {
 public:
  frame_socket(const net_namespace& where, const char* link) {
    where.in([&] {
      constexpr std::uint16_t every_protocol = 3;
      fd_ = unique_fd{
          ::socket(AF_PACKET, SOCK_RAW | SOCK_NONBLOCK | SOCK_CLOEXEC, htons(every_protocol))};
      sockaddr_ll at{};
      at.sll_family = AF_PACKET;
      at.sll_ifindex = static_cast<int>(::if_nametoindex(link));
      EXPECT_EQ(::bind(fd_.get(), reinterpret_cast<const sockaddr*>(&at), sizeof at), 0);
    });
  }
  void send(const std::string& frame) const { ::send(fd_.get(), frame.data(), frame.size(), 0); }
  [[nodiscard]] std::string received() const {
    std::string out;
    std::array<char, 2048> one{};
    for (ssize_t n = 0; (n = ::recv(fd_.get(), one.data(), one.size(), 0)) > 0;)
      out.append(one.data(), static_cast<std::size_t>(n));
    return out;
  }

 private:
  unique_fd fd_;
};

// These return a frame from its EtherType on. Each ends with `name`, padded to a fixed length.
std::string tagged(std::string body, const std::string& name) {
  body += "<" + name + ">";
  body.resize(64);
  return body;
}
std::string ip4(const std::string& from, char protocol, const std::string& body,
                const std::string& name) {
  auto head = "\x45\0\0\x54\0\0\0\0\x40"s + protocol + "\0\0"s + raw(from) + raw("255.255.255.255");
  std::uint32_t sum = 0;
  for (std::size_t i = 0; i < head.size(); ++i)
    sum += static_cast<std::uint8_t>(head[i]) << (i % 2 == 0 ? 8U : 0U);
  sum = ~(sum % 0xffffU);
  head.replace(10, 2, {static_cast<char>(sum >> 8U), static_cast<char>(sum)});
  return "\x08\0"s + head + tagged(body, name);
}
std::string ip6(const std::string& from, char protocol, const std::string& body,
                const std::string& name) {
  return "\x86\xdd\x60\0\0\0\0\x40"s + protocol + "\xff" + raw(from) + raw("ff02::1") +
         tagged(body, name);
}
std::string udp(int from, int to) {
  return {static_cast<char>(from >> 8),
          static_cast<char>(from),
          static_cast<char>(to >> 8),
          static_cast<char>(to),
          0,
          64,
          0,
          0};
}
std::string arp(const std::string& mac, const std::string& claimed, const std::string& name) {
  return "\x08\x06"s +
         tagged("\0\1\x08\0\6\4\0\2"s + mac + raw(claimed) + std::string(10, '\0'), name);
}
std::string advert(char flags, const std::string& target) {
  return "\x88\0\0\0"s + flags + "\0\0\0"s + raw(target);
}

class on_a_lan : public lan_hosts {
 protected:
  prober probes;

  /// Waits until, of the frames that the VM sends, exactly the `expected` ones reach the LAN.
  void expect_frames(const pb::Vm& vm, const std::string& expected) {
    const auto& mac = vm.nics(0).mac();
    const std::map<std::string, std::string> frames{
        {"own", ip4("10.99.0.7", 17, udp(5, 5), "own")},
        {"own6", ip6("fd99::7", 17, udp(5, 5), "own6")},
        {"own-arp", arp(mac, "10.99.0.7", "own-arp")},
        {"own-advert", ip6("fe80::7", 58, advert(0x20, "fd99::7"), "own-advert")},
        {"dhcp-client", ip4("0.0.0.0", 17, udp(68, 67), "dhcp-client")},
        {"other", ip4("10.99.0.8", 17, udp(5, 5), "other")},
        {"other6", ip6("fd99::8", 17, udp(5, 5), "other6")},
        {"other-arp", arp(mac, "10.99.0.254", "other-arp")},
        {"other-advert", ip6("fe80::7", 58, advert(0x20, "fd99::254"), "other-advert")},
        {"neighbour-advert", ip6("fe80::7", 58, advert(0x20, "fd99::8"), "neighbour-advert")},
        {"host-arp", arp(mac, "10.99.0.2", "host-arp")},
        {"router-flag", ip6("fe80::7", 58, advert('\xa0', "fe80::7"), "router-flag")},
        {"router", ip6("fe80::7", 58, "\x86\0\0\0"s, "router")},
        {"redirect", ip4("10.99.0.7", 1, "\5\1\0\0"s, "redirect")},
        {"dhcp-server", ip4("10.99.0.7", 17, udp(67, 68), "dhcp-server")},
        {"dhcp-server6", ip6("fe80::7", 17, udp(547, 546), "dhcp-server6")},
        {"tagged", "\x81\0\0\5"s + ip4("10.99.0.7", 17, udp(5, 5), "tagged")}};
    const frame_socket guest{guests.at(vm.spec().name()), "eth0"};
    const frame_socket wire{*lan, "p1"};
    send_state();
    std::string passed;
    eventually("the expected frames pass", [&] {
      for (const auto& [name, frame] : frames) guest.send(std::string(6, '\xff') + mac + frame);
      ::poll(nullptr, 0, 50);
      const auto seen = wire.received();
      passed.clear();
      for (const auto& [name, frame] : frames)
        if (seen.find("<" + name + ">") != std::string::npos) passed += name + " ";
      return passed == expected;
    });
    EXPECT_EQ(passed, expected);
  }

  bool holds(std::uint64_t host, const std::string& address) {
    return hosts.at(host).where.tool("ip -o addr show br0").find(" " + address + "/") !=
           std::string::npos;
  }
  void hand_over() {
    for (auto& [id, h] : hosts)
      for (const auto& release : h.floating->take_releases()) {
        pb::Command c;
        *c.mutable_address_release() = release;
        f.run(c);
      }
    send_state();
  }
  pb::Vm serve(const std::string& name, std::uint64_t on, const std::string& flags = {}) {
    auto vm = boot(name, on, "--label app=web " + flags);
    for (const auto& address : {vm.nics(0).address(), vm.nics(0).address6()})
      probes.serve(guests.at(name), address, 80);
    return vm;
  }
  /// Waits until 12 connections are spread evenly over exactly these server addresses.
  void expect_spread(const probe& one, const std::vector<std::string>& servers) {
    std::map<std::string, int> wanted;
    for (const auto& address : servers) wanted[address] = 12 / static_cast<int>(servers.size());
    send_state();
    eventually("the connections are spread", [&] {
      probes.accepted.clear();
      probes.run(std::vector(12, one), std::vector(12, true), std::chrono::milliseconds{500});
      return probes.accepted == wanted;
    });
    EXPECT_EQ(probes.accepted, wanted);
  }
};

TEST_F(on_a_lan, a_vm_with_an_address_cannot_pose_as_another_machine_unless_it_is_allowed_to) {
  const auto vm = boot("web", 1, "--network lan --ip 10.99.0.7 --ip fd99::7");
  expect_frames(vm, "dhcp-client own own-advert own-arp own6 ");
  ok("vm set web --allow-dhcp-server");
  expect_frames(vm, "dhcp-client dhcp-server dhcp-server6 own own-advert own-arp own6 ");
  ok("vm set web --allow-router --no-allow-dhcp-server");
  expect_frames(vm,
                "dhcp-client host-arp neighbour-advert other other-advert other-arp other6 own "
                "own-advert own-arp own6 redirect router router-flag ");
}

TEST_F(on_a_lan, a_vm_without_an_address_cannot_use_those_of_others) {
  boot("neighbour", 2, "--network lan --ip 10.99.0.8 --ip fd99::8");
  expect_frames(boot("web", 1, "--network lan --ip dhcp"),
                "dhcp-client own own-advert own-arp own6 ");
}

TEST_F(on_a_lan, a_vm_on_a_bridge_without_a_subnet_is_restricted_only_by_a_firewall) {
  ok("network create plain --bridge br0");
  boot("neighbour", 2, "--network lan --ip 10.99.0.8 --ip fd99::8");
  const auto vm = boot("web", 1, "--network plain");
  expect_frames(vm,
                "dhcp-client dhcp-server dhcp-server6 host-arp neighbour-advert other other-advert "
                "other-arp other6 own own-advert own-arp own6 redirect router router-flag tagged ");
  ok("network set plain --firewall on");
  // Without connection tracking, the link is taken down.
  expect_frames(
      vm, has_bridge_firewall() ? "dhcp-client other-advert own own-advert own-arp own6 " : "");
}

TEST_F(on_a_lan, a_service_does_not_take_over_an_address_of_the_host) {
  hosts.at(2).where.tool("ip addr add 10.99.0.50/24 dev br0");
  probes.serve(hosts.at(2).where, "0.0.0.0", 22);
  serve("a", 2);
  ok("node cordon 1");
  ok("service create web --select app=web --publish 80:80 --network lan");
  ok("service create ports --select app=web --publish 8080:80");
  send_state();
  eventually("the services are set up", [&] {
    return probes.succeeds({lan.get(), "10.99.0.200", "10.99.0.2", "tcp", 8080});
  });
  EXPECT_TRUE(probes.succeeds({lan.get(), "10.99.0.200", "10.99.0.50", "tcp", 22}));
  EXPECT_THAT(hosts.at(2).net->problems(),
              ::testing::Contains(HasSubstr("address 10.99.0.50 is a floating")));
}

TEST_F(on_a_lan, a_deny_rule_applies_to_programs_on_other_hosts) {
  const auto address = serve("a", 1, "--publish 8080:80").nics(0).address();
  const std::vector<probe> all{{&hosts.at(1).where, "0.0.0.0", address, "tcp", 80},
                               {&hosts.at(2).where, "0.0.0.0", address, "tcp", 80},
                               {&hosts.at(2).where, "10.99.0.2", "10.99.0.2", "tcp", 8080}};
  for (const bool is_allowed : {true, false}) {
    if (!is_allowed) ok("rule create none --deny --from-address any");
    send_state();
    const std::vector expected{true, is_allowed, is_allowed};
    eventually("the rules apply", [&] {
      return probes.run(all, expected, std::chrono::milliseconds{500}) == expected;
    });
  }
}

TEST_F(on_a_lan, no_node_answers_dhcp) {
  const auto vm = boot("web", 1, "--network lan");
  boot("routed", 1);
  send_state();
  eventually("the VM is on the LAN", [&] { return pings(*lan, vm.nics(0).address()); });
  EXPECT_THAT(guests.at("routed").tool("busybox udhcpc -i eth0 -nqf -t 10 -T 1 -s /bin/true"),
              HasSubstr("obtained"));
  EXPECT_THAT(guests.at("web").tool("busybox udhcpc -i eth0 -nqf -t 1 -T 1 -s /bin/true"),
              HasSubstr("no lease"));
}

TEST_F(on_a_lan, a_host_reports_what_it_cannot_provide) {
  ok("network create missing --bridge br9");
  ok("network create dmz --bridge br0 --vlan 20");
  tolerates_failures = true;
  hosts.at(1).where.tool("ip link add link br0 name taken type vlan id 20");
  boot("a", 1, "--network missing");
  boot("b", 1, "--network dmz");
  boot("c", 1, "--network lan");
  send_state();
  const auto report = [&] { return hosts.at(1).net->lans().value_or(pb::NodeLans{}); };
  eventually("the links are reported",
             [&] { return report().down_size() == 2 && report().subnets_size() == 2; });
  EXPECT_THAT(report().down(0).why(), HasSubstr("the host cannot create VLAN 20 on 'br0'"));
  EXPECT_EQ(report().down(1).why(), "the host has no bridge 'br9'");
  hosts.at(1).where.tool("ip link add br9 up type bridge; ip addr del fd99::1/64 dev br0");
  eventually("the changes are reported",
             [&] { return report().down_size() == 1 && report().subnets_size() == 1; });
  lan->tool("ip link set p1 down");
  eventually("a host without a cable can hold no address",
             [&] { return report().subnets().empty(); });
}

TEST_F(on_a_lan, a_service_spreads_connections_over_its_running_vms) {
  const auto a = serve("a", 1).nics(0);
  const auto b = serve("b", 2).nics(0);
  const auto c = serve("c", 2, "--network lan").nics(0);
  ok("service create ports --select app=web --publish 8080:80");
  ok("service create four --select app=web --publish 80:80 --network lan");
  ok("service create six --select app=web --publish 80:80 --network lan --ip fd99::50");
  const probe floating{lan.get(), "198.51.100.7", "10.99.0.50", "tcp", 80};
  for (const auto* to : {"10.99.0.1", "10.99.0.2"})
    expect_spread({lan.get(), "10.99.0.200", to, "tcp", 8080},
                  {a.address(), b.address(), c.address()});
  expect_spread(floating, {a.address(), b.address(), c.address()});
  expect_spread({lan.get(), "fd99::200", "fd99::50", "tcp", 80},
                {a.address6(), b.address6(), c.address6()});
  expect_spread({&guests.at("b"), b.address(), "10.99.0.50", "tcp", 80},
                {a.address(), b.address(), c.address()});
  ok("vm stop a");
  expect_spread(floating, {b.address(), c.address()});
  ok("vm set c --no-labels");
  expect_spread({&hosts.at(1).where, "127.0.0.1", "127.0.0.1", "tcp", 8080}, {b.address()});
}

TEST_F(on_a_lan, a_floating_address_leads_only_to_its_service) {
  serve("a", 2, "--publish 8080:80");
  ok("service create web --select app=web --publish 80:80 --network lan");
  probes.serve(hosts.at(1).where, "0.0.0.0", 22);
  send_state();
  const auto reaches = [&](const char* to, int port, const char* protocol = "tcp") {
    return probes.succeeds({lan.get(), "10.99.0.200", to, protocol, port});
  };
  eventually("the service answers",
             [&] { return reaches("10.99.0.50", 80) && reaches("10.99.0.1", 8080); });
  EXPECT_TRUE(reaches("10.99.0.1", 22));
  EXPECT_TRUE(reaches("10.99.0.50", 0, "icmp"));
  EXPECT_FALSE(reaches("10.99.0.50", 22));
  EXPECT_FALSE(reaches("10.99.0.50", 8080));
}

TEST_F(on_a_lan, a_floating_address_is_released_before_it_moves_and_is_announced) {
  serve("a", 2);
  for (const std::string address : {"10.99.0.50", "fd99::50"}) {
    ok("node cordon 2");
    ok("service create web --select app=web --publish 80:80 --network lan --ip " + address);
    send_state();
    const auto cached = [&] { return lan->tool("ip neigh show " + address); };
    eventually("host 1 answers", [&] { return pings(*lan, address); });
    EXPECT_THAT(cached(), HasSubstr("02:00:00:00:00:01"));
    ok("node drain 1");
    eventually("host 2 holds the address", [&] {
      hand_over();
      const bool is_second = holds(2, address);
      EXPECT_FALSE(is_second && holds(1, address));
      return is_second;
    });
    eventually("the LAN has heard of it",
               [&] { return cached().find("02:00:00:00:00:02") != std::string::npos; });
    ok("service delete web");
    eventually("the address is forgotten", [&] {
      hand_over();
      return f.sm.for_hosts().of<state::service_table>().empty();
    });
    EXPECT_FALSE(holds(2, address));
    ok("node undrain 1");
  }
}

TEST_F(on_a_lan, a_floating_address_is_gone_when_the_lease_ends) {
  ok("node cordon 2");
  ok("service create four --select app=web --publish 80:80 --network lan");
  ok("service create six --select app=web --publish 80:80 --network lan --ip fd99::50");
  auto& first = hosts.at(1);
  send_state();
  eventually("host 1 holds both", [&] { return holds(1, "10.99.0.50") && holds(1, "fd99::50"); });
  first.lease_ends_ns = vm::boottime_ns() + 4'000'000'000;
  first.net.reset();
  first.floating.reset();  // as if the process had ended
  while (vm::boottime_ns() < first.lease_ends_ns) ::poll(nullptr, 0, 10);
  EXPECT_THAT(first.where.tool("ip addr show br0"), Not(HasSubstr("50/")));
}

TEST_F(on_a_lan, a_lease_of_another_incarnation_does_not_count) {
  hosts.at(1).lease_incarnation = 2;
  ok("service create one --select app=web --publish 80:80 --network lan");
  ok("service create two --select app=web --publish 80:80 --network lan");
  send_state();
  eventually("host 2 holds its address", [&] { return pings(hosts.at(1).where, "10.99.0.51"); });
  EXPECT_FALSE(pings(*lan, "10.99.0.50"));
  register_node(node(1, 2));
  send_state();
  eventually("host 1 holds its address", [&] { return holds(1, "10.99.0.50"); });
}

TEST_F(on_a_lan, br_netfilter_is_reported_because_it_breaks_services) {
  const auto vm = serve("a", 2, "--network lan");
  ok("service create web --select app=web --publish 8080:80");
  const probe through_other_host{lan.get(), "10.99.0.200", "10.99.0.1", "tcp", 8080};
  expect_spread(through_other_host, {vm.nics(0).address()});
  if (!hosts.at(1).where.tool("echo 1 > /proc/sys/net/bridge/bridge-nf-call-iptables").empty())
    GTEST_SKIP() << "this kernel has no br_netfilter";
  EXPECT_FALSE(probes.succeeds(through_other_host));
  ok("service set web --publish 8081:80");
  send_state();
  eventually("the conflict is reported", [&] {
    return state::joined(hosts.at(1).net->problems()).find("br_netfilter keeps") !=
           std::string::npos;
  });
}

TEST_F(on_a_lan, the_host_itself_reaches_a_vm_behind_the_firewall) {
  if (!has_bridge_firewall()) GTEST_SKIP() << "this kernel has no firewall on bridges";
  ok("network set lan --firewall on --inbound deny");
  const auto address = serve("a", 1, "--network lan").nics(0).address();
  send_state();
  eventually("its host connects", [&] {
    return probes.succeeds({&hosts.at(1).where, "10.99.0.1", address, "tcp", 80});
  });
  EXPECT_FALSE(probes.succeeds({&hosts.at(2).where, "10.99.0.2", address, "tcp", 80}));
}

TEST_F(lan_hosts, a_disconnected_nic_passes_nothing_until_it_is_connected) {
  for (const std::string network : {"default", "lan"}) {
    const auto vm = boot(network, 1, "--network " + network + " --disconnect " + network);
    const auto is_up = [&] {
      return hosts.at(1).where.tool("ip link show up dev " + tap_of(vm)).find("UP") !=
             std::string::npos;
    };
    boot(network + "-too", 1, "--network " + network);
    send_state();
    eventually("the host is ready",
               [&] { return pings(guests.at(network + "-too"), "10.99.0.254"); });
    EXPECT_FALSE(is_up());
    EXPECT_FALSE(pings(guests.at(network), "10.99.0.254"));
    EXPECT_THAT(explain(network + " --reach 10.99.0.254"), ::testing::HasSubstr("is disconnected"));
    EXPECT_THAT(refusal("vm set " + network + " --disconnect lab"),
                ::testing::HasSubstr("has no NIC on"));
    ok("vm set " + network + " --no-disconnect");
    send_state();
    eventually("it is connected", [&] { return pings(guests.at(network), "10.99.0.254"); });
    ok("vm set " + network + " --disconnect " + network);
    send_state();
    eventually("it is disconnected", [&] { return !is_up(); });
  }
}

TEST(disconnected_nic, that_moves_to_another_network_leaves_no_setting_behind) {
  typed_cluster c;
  c.ok("network create other --subnet 10.80.0.0/24");
  c.ok("vm create d --stopped --disconnect default");
  EXPECT_THAT(c.ok("vm set d --network other").vm().spec().disconnected(), ::testing::IsEmpty());
}

}  // namespace
}  // namespace blixard::lan_tests

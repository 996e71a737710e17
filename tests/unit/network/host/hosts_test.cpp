// Tests the VM network across several hosts, including VMs that send forged traffic. Each host is a
// network namespace on the test's own LAN. Each VM is another namespace, behind a veth interface
// that has the name of the VM's tap. No traffic leaves these namespaces.
#include <gmock/gmock.h>

#include <algorithm>
#include <atomic>
#include <filesystem>
#include <map>
#include <memory>
#include <thread>

#include "runtime/base/text/hex.hpp"
#include "runtime/guard/shared/tap.hpp"
#include "runtime/network/host/host_network.hpp"
#include "tests/unit/base/temporary_directory.hpp"
#include "tests/unit/network/namespaces.hpp"
#include "tests/unit/network/plans.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::network {
namespace {

using state::testing::fixture;
using ::testing::ContainsRegex;
using ::testing::HasSubstr;
using ::testing::Not;

class hosts : public ::testing::Test {
 protected:
  struct test_host {
    net_namespace where;
    std::unique_ptr<host_network> host_net;
  };
  fixture f;
  std::unique_ptr<net_namespace> lan;
  std::map<std::uint64_t, test_host> all;
  std::map<std::string, net_namespace> guests;

  static std::string lan_address(std::uint64_t n) { return "10.99.0." + std::to_string(n); }

  void SetUp() override {
    if (!may_create_namespaces()) GTEST_SKIP() << no_namespaces;
    lan = std::make_unique<net_namespace>();
    lan->tool(
        "ip link add lan type bridge; ip link set lan up; ip addr add 10.99.0.254/24 dev lan");
    for (const std::uint64_t id : {1, 2, 3}) {
      connect(all[id].where, id);
      add_node(id, 1);
    }
    pb::Command c;
    c.mutable_cluster_level()->set_level(1);
    c.mutable_cluster_level()->set_cluster_id(0xc253d65d451d38ddU);
    f.run(c);
    for (auto& [id, h] : all) start(id, h);
  }
  void connect(const net_namespace& p, std::uint64_t n) const {
    const auto link = "p" + std::to_string(n);
    lan->tool("ip link add " + link + " type veth peer name eth0 netns " + p.path() +
              "; ip link set " + link + " master lan up");
    p.tool("ip link set eth0 up; ip addr add " + lan_address(n) + "/24 dev eth0");
  }
  void add_node(std::uint64_t id, std::uint64_t incarnation, std::uint32_t level = 1) {
    auto n = fixture::node_of(id, 1000, 1000 * state::testing::GiB);
    n.set_level(level);
    n.set_incarnation(incarnation);
    n.set_address(lan_address(id) + ":7001");
    state::set_reach(n, {pb::Node::REACH_ALL, true});
    f.register_node(n);
  }
  static void start(std::uint64_t id, test_host& h, bool has_ipv6 = true) {
    h.where.in([&] {
      auto taken = reconciler::acquire();
      ASSERT_TRUE(taken) << taken.error().message;
      h.host_net =
          std::make_unique<host_network>(std::move(*taken),
                                         host{.self = node_id{id},
                                              .address = lan_address(id),
                                              .has_ipv6 = has_ipv6,
                                              .own_ports = {7001}},
                                         logger{[id](log_level level, const std::string& line) {
                                           if (level != log_level::info)
                                             ADD_FAILURE() << "node " << id << ": " << line;
                                         }});
    });
  }
  void send_state() {
    for (auto& [id, h] : all)
      if (h.host_net) h.host_net->update(f.sm.for_hosts(), true);
  }
  std::string address(const std::string& vm) { return f.vm(vm).nics(0).address(); }

  /// Creates the VM's interface on its node, and the namespace behind it that acts as the VM.
  void boot(const std::string& name, const std::string& tenant = "default") {
    const auto vm = *f.sm.vm(tenant, name);
    const auto& nic = vm.nics(0);
    guests.erase(name);
    const auto& guest = guests[name];
    all.at(vm.node()).where.tool("ip link add " + vm::tap_name(nic.mac()) +
                                 " type veth peer name eth0 netns " + guest.path());
    guest.tool("ip link set eth0 address " + hex_encode(nic.mac(), ":") +
               " mtu 1450 up; ip addr add " + nic.address() + "/32 dev eth0; ip addr add " +
               nic.address6() +
               "/128 dev eth0 nodad; ip route add default via 10.77.0.1 dev eth0 onlink");
  }
  void create(const std::string& name, std::uint64_t node, const std::string& tenant = "default") {
    auto spec = fixture::spec_of(name);
    spec.set_tenant(tenant);
    f.create(spec, node);
    if (tenant == "default") boot(name);
  }
  bool reaches(const std::string& from, const std::string& to) {
    return guests.at(from).tool("busybox ping -c 1 -W 1 " + to).find("1 packets received") !=
           std::string::npos;
  }
};

TEST_F(hosts, vms_reach_each_other_after_a_partition_and_after_a_host_fails) {
  create("web", 1);
  create("db", 2);
  send_state();
  const auto db = address("db");
  eventually("web reaches db", [&] { return reaches("web", db); });
  eventually("web reaches db over IPv6, using the advertised route",
             [&] { return reaches("web", f.vm("db").nics(0).address6()); });
  lan->tool("ip link set p2 down");
  EXPECT_FALSE(reaches("web", db));
  lan->tool("ip link set p2 up");
  eventually("web reaches db after the partition", [&] { return reaches("web", db); });

  all.at(2).host_net.reset();
  lan->tool("ip link set p2 down");
  f.node_down(2);
  const auto waiting = f.vm("db");
  f.place(waiting.id(), waiting.generation(), 3);
  boot("db");
  send_state();
  EXPECT_EQ(address("db"), db);
  eventually("web reaches db on its new host", [&] { return reaches("web", db); });
}

TEST_F(hosts, forged_packets_from_a_vm_or_an_unknown_machine_are_dropped) {
  create("web", 1);
  create("db", 2);
  create("evil", 1);
  send_state();
  const udp_endpoint receiver{guests.at("db"), "0.0.0.0", 5000};
  const udp_endpoint good{guests.at("web")};
  const auto expect_only_legitimate = [&](const udp_endpoint& to, const std::string& at,
                                          const udp_endpoint& by) {
    std::string packets;
    eventually("a legitimate packet arrives", [&] {
      by.send_to("honest", at, 5000);
      packets += to.received();
      return packets.find("honest") != std::string::npos;
    });
    EXPECT_THAT(packets, Not(HasSubstr("forged")));
  };
  expect_only_legitimate(receiver, address("db"), good);

  // Proves that the firewall chain is what blocks the packet: without the chain, the same packet
  // arrives.
  const auto arrives_without = [&](std::uint64_t host, const std::string& blocking_table,
                                   const udp_endpoint& by) {
    all.at(host).host_net.reset();  // otherwise the node would restore the chain
    all.at(host).where.tool("nft flush chain ip blixard " + blocking_table);
    std::string packets;
    eventually("the forged packet arrives without the firewall chain", [&] {
      by.send_to("forged", address("db"), 5000);
      packets += receiver.received();
      return packets.find("forged") != std::string::npos;
    });
  };

  // A VM forges the source address of another VM.
  guests.at("evil").tool("ip addr add " + address("web") + "/32 dev eth0");
  const udp_endpoint forger{guests.at("evil"), address("web")};
  forger.send_to("forged", address("db"), 5000);
  expect_only_legitimate(receiver, address("db"), udp_endpoint{guests.at("evil"), address("evil")});
  arrives_without(1, "guests", forger);

  // An unknown machine on the LAN injects a packet into the overlay between the hosts.
  const net_namespace unknown_peer;
  connect(unknown_peer, 66);
  unknown_peer.tool(
      "ip link add vx type vxlan id 7700 local 10.99.0.66 dstport 4789 nolearning;"
      "ip link set vx up; ip addr add " +
      address("web") +
      "/32 dev vx;"
      "bridge fdb append 02:bb:0a:4d:ff:02 dev vx dst 10.99.0.2;"
      "ip neigh add " +
      address("db") +
      " lladdr 02:bb:0a:4d:ff:02 dev vx nud permanent;"
      "ip route add " +
      address("db") + " dev vx");
  const udp_endpoint outsider_as_vm{unknown_peer, address("web")};
  outsider_as_vm.send_to("forged", address("db"), 5000);
  expect_only_legitimate(receiver, address("db"), good);
  arrives_without(2, "here", outsider_as_vm);
}

TEST_F(hosts, connections_opened_without_the_firewall_are_dropped_once_it_is_restored) {
  create("web", 1);
  create("spy", 1, "shop");
  boot("spy", "shop");
  send_state();
  auto& host = all.at(1);
  host.where.tool("ip route add default via 10.99.0.254");
  const std::string outside = "10.99.0.254";
  const std::string vm_address = address("web");
  const udp_endpoint receiver{guests.at("web"), "0.0.0.0", 5000};
  const udp_endpoint lan_receiver{*lan, "0.0.0.0", 5000};
  const udp_endpoint web{guests.at("web")};
  const udp_endpoint spy{guests.at("spy")};
  const auto source = [&] {
    web.send_to("x", outside, 5000);
    ::poll(nullptr, 0, 20);
    return lan_receiver.next_from();
  };
  eventually("the outside sees the host's address", [&] { return source() == lan_address(1); });
  EXPECT_EQ(receiver.received(), "");

  // The host's firewall is reloaded while the node is down. Both VMs keep sending from the same
  // ports.
  host.host_net.reset();
  host.where.tool("nft flush ruleset; conntrack -F");
  // Another program on the host also uses connection tracking.
  host.where.tool(
      "nft 'add table ip other; add chain ip other in { type filter hook prerouting "
      "priority 0; }; add rule ip other in ct state established accept'");
  eventually("the other tenant's packet arrives without the firewall", [&] {
    spy.send_to("spy", address("web"), 5000);
    return receiver.received().find("spy") != std::string::npos;
  });
  eventually("the outside sees the VM's own address", [&] { return source() == vm_address; });
  start(1, host);
  send_state();
  eventually("the firewall table is restored", [&] {
    return host.where.tool("nft list table ip blixard").find("to_guest") != std::string::npos;
  });
  eventually("the outside sees the host's address again", [&] {
    while (!lan_receiver.next_from().empty()) {
    }
    return source() == lan_address(1);
  });
  (void)receiver.received();
  for (int i = 0; i < 20; ++i) {
    spy.send_to("spy", address("web"), 5000);
    ::poll(nullptr, 0, 10);
  }
  EXPECT_EQ(receiver.received(), "");
}

TEST_F(hosts, a_published_port_answers_on_every_address_of_every_host) {
  auto spec = fixture::spec_of("log");
  auto& port = *spec.add_publish();
  port.set_host(514);
  port.set_guest(5514);
  port.set_udp(true);
  ASSERT_EQ(f.create(spec, 1).error(), 0U);
  boot("log");
  send_state();
  const udp_endpoint receiver{guests.at("log"), "0.0.0.0", 5514};
  for (const std::uint64_t id : {1, 2}) {
    const std::vector<std::string> own{lan_address(id), "10.77.255." + std::to_string(id),
                                       "127.0.0.1", "127.0.1.1"};
    for (const auto& at : own) {
      const udp_endpoint sender{all.at(id).where};
      eventually("on " + at + " of host " + std::to_string(id), [&] {
        sender.send_to("a line", at, 514);
        ::poll(nullptr, 0, 5);
        return receiver.received().find("a line") != std::string::npos;
      });
    }
  }
}

TEST_F(hosts, one_vm_cannot_fill_the_connection_tracking_table) {
  create("web", 1);
  create("db", 1);
  send_state();
  auto& host = all.at(1);
  host.where.tool("ip route add default via 10.99.0.254");
  const udp_endpoint web{guests.at("web")};
  const udp_endpoint db{guests.at("db")};
  std::vector<udp_endpoint> receivers;
  for (std::uint16_t port = 6000; port < 6020; ++port)
    receivers.emplace_back(*lan, "0.0.0.0", port);
  eventually("the guest's packet reaches the LAN", [&] {
    web.send_to("x", "10.99.0.254", 6000);
    return !receivers[0].received().empty();
  });
  host.host_net.reset();
  constexpr std::size_t limit = 5;
  const struct host few { .self = node_id{1}, .address = lan_address(1), .connections_max = limit };
  const auto table = tables_of(plan_for(f.sm.for_hosts(), few));
  host.where.in([&] { EXPECT_EQ(run_tool({find_tool("nft"), "-f", "-"}, table).output, ""); });
  host.where.tool("conntrack -F");
  const auto delivered_from = [&](const udp_endpoint& by) {
    for (std::uint16_t port = 6000; port < 6020; ++port) by.send_to("x", "10.99.0.254", port);
    ::poll(nullptr, 0, 200);
    return std::ranges::count_if(
        receivers, [](const udp_endpoint& receiver) { return !receiver.received().empty(); });
  };
  EXPECT_EQ(delivered_from(web), static_cast<long>(limit));
  EXPECT_THAT(host.where.tool("nft list counter ip blixard crowded"), HasSubstr("packets 15 "));
  EXPECT_EQ(delivered_from(db), static_cast<long>(limit)) << "each VM has its own connection limit";
  EXPECT_EQ(host.where.in([] { return refused_flows("crowded"); }), 30U);
}

TEST_F(hosts, vms_on_a_vlan_reach_only_that_vlan) {
  if (const auto failed = lan->tool("ip link add link lan name lan20 type vlan id 20");
      !failed.empty())
    GTEST_SKIP() << "this kernel has no VLANs: " << failed;
  pb::Command c;
  for (const std::uint64_t id : {1, 2, 3}) add_node(id, 2, 2);
  c.mutable_cluster_level()->set_level(2);
  f.run(c);
  c.mutable_network_create()->set_name("dmz");
  c.mutable_network_create()->set_bridge("br0/20");
  ASSERT_EQ(f.run(c).error(), 0U);
  // The second host's bridge has VLAN filtering enabled.
  for (const std::uint64_t id : {1, 2})
    all.at(id).where.tool(
        "ip link add br0 type bridge vlan_filtering " + std::to_string(id - 1) +
        "; ip link set br0 up; ip addr flush dev eth0; ip link set eth0 master br0;"
        " ip addr add " +
        lan_address(id) + "/24 dev br0");
  all.at(2).where.tool("bridge vlan add vid 20 dev eth0");
  lan->tool("ip link set lan20 up; ip addr add 10.20.0.254/24 dev lan20");
  for (const auto& [name, node] : {std::pair{"one", 1}, std::pair{"two", 2}}) {
    auto spec = fixture::spec_of(name);
    spec.add_nics()->set_network("dmz");
    ASSERT_EQ(f.create(spec, static_cast<std::uint64_t>(node)).error(), 0U);
    boot(name);
    guests.at(name).tool("ip addr add 10.20.0." + std::to_string(node) +
                         "/24 dev eth0; ip addr add 10.99.0.7" + std::to_string(node) +
                         "/24 dev eth0");
  }
  send_state();
  eventually("the VMs reach each other", [&] { return reaches("one", "10.20.0.2"); });
  eventually("a VM reaches another machine on the VLAN",
             [&] { return reaches("two", "10.20.0.254"); });
  EXPECT_FALSE(reaches("one", "10.99.0.254")) << "that address is on the untagged LAN";
}

TEST_F(hosts, guests_cannot_reach_cloud_metadata_services) {
  create("web", 1);
  send_state();
  lan->tool(
      "ip addr add 169.254.169.254/16 dev lan; ip addr add 100.100.100.200/32 dev lan;"
      " ip addr add 168.63.129.16/32 dev lan");
  all.at(1).where.tool("ip route add default via 10.99.0.254");
  const udp_endpoint receiver{*lan, "0.0.0.0", 5000};
  const udp_endpoint guest{guests.at("web")};
  std::string packets;
  eventually("the guest's packet reaches the LAN", [&] {
    for (const char* service : {"169.254.169.254", "100.100.100.200", "168.63.129.16"})
      guest.send_to("forged", service, 5000);
    guest.send_to("honest", "10.99.0.254", 5000);
    packets += receiver.received();
    return packets.find("honest") != std::string::npos;
  });
  EXPECT_THAT(packets, Not(HasSubstr("forged")));
  udp_endpoint{all.at(1).where}.send_to("host", "169.254.169.254", 5000);
  eventually("the host's packet reaches the metadata address",
             [&] { return receiver.received().find("host") != std::string::npos; });
}

TEST_F(hosts, a_node_can_probe_whether_its_vm_listens_on_a_port) {
  create("web", 1);
  send_state();
  const auto address = *parse_ipv4(f.vm("web").nics(0).address());
  unique_fd listener;
  sockaddr_in own{};
  own.sin_family = AF_INET;
  socklen_t size = sizeof own;
  guests.at("web").in([&] {
    listener = unique_fd{::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0)};
    EXPECT_EQ(::bind(listener.get(), reinterpret_cast<const sockaddr*>(&own), sizeof own), 0);
    ::listen(listener.get(), 1);
    ::getsockname(listener.get(), reinterpret_cast<sockaddr*>(&own), &size);
  });
  const auto probe = [&](std::uint16_t port) {
    return all.at(1).where.in([&] { return all.at(1).host_net->probe_port(address, port); });
  };
  eventually("the probe reaches the VM", [&] {
    return probe(ntohs(own.sin_port)).find("the port is open") != std::string::npos;
  });
  EXPECT_THAT(probe(1), HasSubstr("no program in the VM listens"));
}

TEST_F(hosts, a_guest_that_floods_its_node_does_not_affect_other_guests) {
  create("web", 1);
  create("db", 1);
  send_state();
  const auto db_is_found = [&] {
    return guests.at("web").tool("busybox nslookup db.vm.internal 10.77.0.1").find(address("db")) !=
           std::string::npos;
  };
  eventually("DNS queries are answered", db_is_found);
  std::atomic<bool> over = false;
  std::thread flood{[&] {
    const udp_endpoint flooder{guests.at("db")};
    std::string garbage(600, '\x01');
    for (std::uint32_t i = 0; i < 1'000'000 && !over; ++i) {
      garbage[i % garbage.size()] = static_cast<char>(i * 7);
      flooder.send_to(garbage, "10.77.0.1", i % 2 == 0 ? 53 : 67);
    }
  }};
  for (int i = 0; i < 10; ++i) EXPECT_TRUE(db_is_found()) << "query " << i;
  over = true;
  flood.join();
}

TEST_F(hosts, a_continuous_udp_sender_reaches_a_vm_after_it_changes_nodes) {
  auto spec = fixture::spec_of("log");
  auto& port = *spec.add_publish();
  port.set_host(514);
  port.set_guest(514);
  port.set_udp(true);
  ASSERT_EQ(f.create(spec, 1).error(), 0U);
  boot("log");
  send_state();
  const udp_endpoint sender{*lan};
  const auto arrives = [&](const udp_endpoint& receiver) {
    sender.send_to("a line", lan_address(1), 514);
    return receiver.received().find("a line") != std::string::npos;
  };
  {
    const udp_endpoint receiver{guests.at("log"), "0.0.0.0", 514};
    eventually("the packet arrives", [&] { return arrives(receiver); });
  }
  f.node_down(1);
  const auto waiting = f.vm("log");
  f.place(waiting.id(), waiting.generation(), 2);
  add_node(1, 2);
  boot("log");
  send_state();
  const udp_endpoint receiver{guests.at("log"), "0.0.0.0", 514};
  eventually("the packet arrives on the new node", [&] { return arrives(receiver); });
}

TEST_F(hosts, a_node_with_incomplete_state_keeps_the_interfaces_of_unknown_vms) {
  create("web", 1);
  send_state();
  auto& host = all.at(1);
  const auto tap = vm::tap_name(f.vm("web").nics(0).mac());
  const auto link = [&] { return host.where.tool("cat /sys/class/net/" + tap + "/ifindex"); };
  eventually("the VM has a route", [&] {
    return host.where.tool("ip route show proto 77").find(address("web")) != std::string::npos;
  });
  const auto before = link();
  host.host_net.reset();
  start(1, host);
  state::machine partial;  // a restarted node that is still replaying its log
  partial.apply(entry{term{1}, log_index{1}, entry_kind::normal, {}});
  host.host_net->update(partial.for_hosts(), false);
  ::poll(nullptr, 0, 500);
  EXPECT_EQ(link(), before);
  send_state();
  eventually("the VM has a route again", [&] {
    return host.where.tool("ip route show proto 77").find(address("web")) != std::string::npos;
  });
  EXPECT_EQ(link(), before);
  host.host_net.reset();
}

TEST_F(hosts, the_ipv6_table_is_removed_when_a_host_loses_ipv6) {
  auto& host = all.at(1);
  create("web", 1);
  send_state();
  const auto has_firewall = [&](const char* family) {
    const auto all_tables = host.where.tool("nft list tables");
    return all_tables.find(std::string{"table "} + family + " blixard") != std::string::npos;
  };
  eventually("the host has the IPv4 and IPv6 tables",
             [&] { return has_firewall("ip") && has_firewall("ip6"); });
  host.host_net.reset();
  start(1, host, false);
  send_state();
  eventually("the IPv6 table is removed", [&] { return !has_firewall("ip6"); });
  EXPECT_TRUE(has_firewall("ip"));
  host.host_net.reset();  // stop before the guest's interface is removed
}

TEST_F(hosts, two_hundred_vms_are_set_up_quickly_and_adding_one_does_not_touch_the_others) {
  const auto& host = all.at(1).where;
  const auto routes = [&] {
    const auto count = host.tool("ip route show proto 77 | grep -c '^10.77.[0-9]'");
    return std::stoi(count);
  };
  send_state();
  eventually("nodes have routes", [&] { return routes() == 2; });
  const auto open_files = [] {
    namespace fs = std::filesystem;
    return std::distance(fs::directory_iterator{"/proc/self/fd"}, fs::directory_iterator{});
  };
  const auto open_before = open_files();
  for (int i = 0; i < 200; ++i) f.create("vm" + std::to_string(i), 1 + i % 3);
  const auto begin = std::chrono::steady_clock::now();
  send_state();
  eventually("all VMs have routes", [&] { return routes() == 202; });
  const auto took = std::chrono::steady_clock::now() - begin;
  RecordProperty("milliseconds", std::to_string(took / std::chrono::milliseconds{1}));
  eventually("the DNS server listens", [&] {
    return host.tool("ss -Hlnu sport = 53").find("10.77.0.1:53") != std::string::npos;
  });
  EXPECT_LT(open_files() - open_before, 40) << "all interfaces share the same sockets";
  f.create("last", 2);
  const auto last = address("last");
  // A monitor has seen everything before a marker once it has printed that marker.
  const blixard::test::temporary_directory logs;
  const auto monitors = host.tool("cd " + logs.path() +
                                  "; timeout 300 ip monitor route >routes 2>&1 & echo -n $! ''"
                                  "; timeout 300 stdbuf -oL nft monitor >nft 2>&1 & echo $!");
  const auto logged = [&](const std::string& command) {
    return shell("cd " + logs.path() + "; " + command);
  };
  const auto pass_marker = [&](const std::string& n) {
    eventually("the monitors see marker " + n, [&] {
      host.tool("ip route add blackhole 192.0.2." + n + "; ip route del blackhole 192.0.2." + n +
                "; nft 'add table ip marker" + n + "; delete table ip marker" + n + "'");
      return logged("grep -l -e 192.0.2." + n + " -e marker" + n + " nft routes") ==
             "nft\nroutes\n";
    });
  };
  pass_marker("1");
  send_state();
  eventually("the new VM has its routes and firewall entry", [&] {
    return std::stoi(logged("grep -c 'proto 77' routes")) >= 2 &&
           !logged("grep element nft").empty();
  });
  pass_marker("2");
  shell("kill " + monitors);
  const auto seen = logged("grep 'proto 77' routes");
  const auto firewall_policy = logged("grep -v -e marker -e '^#' nft");
  EXPECT_THAT(seen, HasSubstr(last + " via"));
  EXPECT_THAT(seen, Not(HasSubstr("Deleted")));
  EXPECT_EQ(std::ranges::count(seen, '\n'), 2) << seen;  // one IPv4 route and one IPv6 route
  EXPECT_THAT(firewall_policy, ContainsRegex("add element ip blixard s[0-9a-f]+ . " + last + " "));
  EXPECT_THAT(firewall_policy, Not(HasSubstr("delete")));
  EXPECT_LE(std::ranges::count(firewall_policy, '\n'), 3) << firewall_policy;
}

}  // namespace
}  // namespace blixard::network

// Tests a host's network setup against the real kernel, in a private network namespace. The test
// acts as the guest, on the other end of the VM's tap device.
#include <fcntl.h>
#include <gmock/gmock.h>
#include <linux/if_tun.h>
#include <net/if.h>
#include <netinet/in.h>
#include <poll.h>
#include <sched.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <chrono>
#include <cstring>

#include "runtime/guard/shared/tap.hpp"
#include "runtime/network/host/conflicts.hpp"
#include "runtime/network/host/firewalls.hpp"
#include "runtime/network/host/host_network.hpp"
#include "runtime/network/host/kernel_state.hpp"
#include "runtime/network/plan/tools.hpp"
#include "runtime/state/tables/machine.hpp"
#include "tests/unit/network/plans.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::network {
namespace {

using state::testing::fixture;
using ::testing::HasSubstr;
using ::testing::Not;
using steady = std::chrono::steady_clock;

std::string big_endian(std::uint32_t n, unsigned bytes) {
  std::string out;
  for (unsigned shift = bytes * 8; shift != 0; shift -= 8)
    out.push_back(static_cast<char>(n >> (shift - 8)));
  return out;
}

std::string ip_checksum(const std::string& head) {
  std::uint32_t sum = 0;
  for (std::size_t i = 0; i < head.size(); i += 2)
    sum += static_cast<std::uint32_t>(static_cast<std::uint8_t>(head[i]) << 8U |
                                      static_cast<std::uint8_t>(head[i + 1]));
  while (sum > 0xFFFF) sum = (sum & 0xFFFF) + (sum >> 16U);
  return big_endian(~sum, 2);
}

class real_host : public ::testing::Test {
 protected:
  fixture f;
  std::string error_reports;
  std::unique_ptr<host_network> host_net;

  void SetUp() override {
    if (::geteuid() != 0 || ::unshare(CLONE_NEWNET) != 0)
      GTEST_SKIP() << "network namespaces are not permitted";
    tool("ip link set lo up");
    auto taken = reconciler::acquire();
    if (!taken) GTEST_SKIP() << taken.error().message;
    auto n = fixture::node_of(1);
    n.set_level(1);
    state::set_reach(n, {pb::Node::REACH_ALL, true});
    f.register_node(n);
    pb::Command c;
    c.mutable_cluster_level()->set_level(1);
    c.mutable_cluster_level()->set_cluster_id(0xc253d65d45000001U);
    f.run(c);
    // The polling interval is longer than any test, so every repair must be triggered by a kernel
    // notification.
    begin(std::move(*taken), std::chrono::hours{1});
  }
  void begin(reconciler by, std::chrono::milliseconds poll_interval) {
    host_net =
        std::make_unique<host_network>(std::move(by), host{.self = node_id{1}},
                                       logger{[this](log_level level, const std::string& line) {
                                         if (level != log_level::info) error_reports += line;
                                       }},
                                       nullptr, poll_interval);
  }
  /// Switches to a short polling interval, to quickly detect changes that the kernel sends no
  /// notification for.
  void poll_frequently() {
    host_net.reset();
    auto again = reconciler::acquire();
    ASSERT_TRUE(again) << again.error().message;
    begin(std::move(*again), std::chrono::milliseconds{300});
  }
  void TearDown() override {
    host_net.reset();
    EXPECT_EQ(error_reports, "");
  }
  /// Creates a VM on `network`, stops the host's network thread, and returns the reconciler for the
  /// test to use directly.
  tl::expected<reconciler, error> with_vm_on(const std::string& network) {
    auto spec = fixture::spec_of("web");
    spec.add_nics()->set_network(network);
    f.create(spec, 1);
    host_net.reset();
    return reconciler::acquire();
  }
  static std::string tool(const std::string& line) {
    return run_tool({find_tool("sh"), "-c", line}).output;
  }
  void send_state() { host_net->update(f.sm.for_hosts(), true); }
  template <class Holds>
  static void eventually(const char* what, Holds holds) {
    const auto until = steady::now() + std::chrono::seconds{30};
    while (!holds()) {
      ASSERT_LT(steady::now(), until) << what;
      ::poll(nullptr, 0, 10);
    }
  }
  [[nodiscard]] state::host_view all() const { return f.sm.for_hosts(); }
  static bool has_route(const std::string& to) {
    return tool("ip route show proto 77").find(to) != std::string::npos;
  }
};

constexpr std::size_t offload_bytes = 10;  // virtio_net_hdr

/// Builds an Ethernet frame with a DHCP discover message, preceded by the offload header that
/// QEMU's tap devices use.
std::string discover(const std::string& mac) {
  const std::string dhcp =
      std::string{
          "\x01\x01\x06\x00"
          "abcd",
          8} +
      std::string(20, '\0') + mac + std::string(202, '\0') + "\x63\x82\x53\x63\x35\x01\x01\xff";
  const auto udp = big_endian(68, 2) + big_endian(67, 2) +
                   big_endian(static_cast<std::uint32_t>(8 + dhcp.size()), 2) +
                   std::string(2, '\0');
  auto ip = std::string{"\x45\x00", 2} +
            big_endian(static_cast<std::uint32_t>(20 + 8 + dhcp.size()), 2) + std::string(4, '\0') +
            std::string{"\x40\x11\x00\x00", 4} + std::string(4, '\0') + std::string(4, '\xff');
  ip.replace(10, 2, ip_checksum(ip));
  return std::string(offload_bytes, '\0') + std::string(6, '\xff') + mac + "\x08" +
         std::string(1, '\0') + ip + udp + dhcp;
}

TEST_F(real_host, applies_the_cluster_state_and_repairs_external_changes) {
  f.create("web", 1);
  send_state();
  eventually("the VM has a route", [] { return has_route("10.77.0.2 dev bxt0a4d0002"); });
  // The interface goes first. If it vanished during the repair of the table, that repair would log
  // an error.
  tool("ip link del dev bxt0a4d0002; nft flush ruleset");
  f.create("db", 1);
  send_state();
  eventually("the routes and the table are restored", [] {
    return has_route("10.77.0.2 dev") && has_route("10.77.0.3 dev") &&
           tool("nft list tables").find("blixard") != std::string::npos;
  });
  f.node_down(1);
  send_state();
  eventually("the departed VM's route is removed", [] { return !has_route("10.77.0.2 dev"); });
  host_net->leave();
  EXPECT_THAT(
      tool("ip link; ip route show proto 77; ip rule; nft list tables"),
      ::testing::AllOf(Not(HasSubstr("bx")), Not(HasSubstr("blixard")), Not(HasSubstr("77"))));
}

TEST_F(real_host, a_port_in_use_is_reported_with_the_process_that_owns_it) {
  const unique_fd program{::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0)};
  sockaddr_in where{};
  where.sin_family = AF_INET;
  socklen_t size = sizeof where;
  ASSERT_EQ(::bind(program.get(), reinterpret_cast<const sockaddr*>(&where), size), 0);
  ASSERT_EQ(::listen(program.get(), 1), 0);
  ::getsockname(program.get(), reinterpret_cast<sockaddr*>(&where), &size);
  const host_port port{ntohs(where.sin_port), false};
  const auto taken = taken_ports({port, {1, false}});
  ASSERT_EQ(taken.size(), 1U);
  EXPECT_THAT(taken.at(port), HasSubstr("(process " + std::to_string(::getpid()) + ")"));
}

TEST_F(real_host, a_firewall_that_blocks_vms_is_reported_with_a_fix) {
  tool(
      "nft 'add table ip filter; add chain ip filter FORWARD { type filter hook forward priority 0;"
      " policy drop; }'");
  ASSERT_EQ(firewall_conflicts({}).size(), 1U);
  EXPECT_THAT(firewall_conflicts({})[0], HasSubstr("iptables -I FORWARD -i bx+"));
  for (const std::string direction : {"iifname", "oifname"})
    tool("nft insert rule ip filter FORWARD " + direction + " '\"bx*\"' accept");
  EXPECT_THAT(firewall_conflicts({}), ::testing::IsEmpty());
  tool(
      "nft 'add chain ip filter INPUT { type filter hook input priority 0; policy drop; };"
      " add table ip6 filter; add chain ip6 filter INPUT { type filter hook input priority 0;"
      " policy drop; }'");
  ASSERT_EQ(firewall_conflicts({}).size(), 1U)
      << "an IPv6 firewall does not affect VMs without IPv6";
  EXPECT_EQ(firewall_conflicts({.has_ipv6 = true}).size(), 2U);
  EXPECT_THAT(firewall_conflicts({})[0], HasSubstr("iptables -I INPUT -i bxt+"));
  tool("nft insert rule ip filter INPUT iifname '\"bxt*\"' udp dport '{ 53, 67 }' accept");
  tool("nft insert rule ip filter INPUT udp dport 4789 accept");
  EXPECT_THAT(firewall_conflicts({}), ::testing::IsEmpty());
}

TEST_F(real_host, ip_forwarding_is_enabled_for_the_first_vm_and_disabled_after_the_node_leaves) {
  const auto forwards = [] { return tool("cat /proc/sys/net/ipv4/ip_forward") == "1\n"; };
  tool("echo 0 >/proc/sys/net/ipv4/ip_forward");
  send_state();
  eventually("the node has its address",
             [] { return tool("ip address").find("10.77.255.1") != std::string::npos; });
  EXPECT_FALSE(forwards());
  f.create("web", 1);
  send_state();
  eventually("the VM has a route", [] { return has_route("10.77.0.2 dev bxt0a4d0002"); });
  EXPECT_TRUE(forwards());
  host_net.reset();  // the node then restarts without networking
  EXPECT_FALSE(reconciler::remove_leftovers(node_id{2}))
      << "the configuration belongs to another node";
  EXPECT_TRUE(reconciler::remove_leftovers(node_id{1}));
  EXPECT_FALSE(forwards());
  EXPECT_THAT(tool("ip rule"), Not(HasSubstr("77")));
  EXPECT_THAT(tool("ip link; ip route show proto 77; nft list tables"),
              ::testing::AllOf(Not(HasSubstr("bx")), Not(HasSubstr("blixard"))));
}

TEST_F(real_host, a_conflicting_foreign_route_is_left_alone_and_reported) {
  f.create("web", 1);
  send_state();
  eventually("the VM has a route", [] { return has_route("10.77.0.2 dev bxt0a4d0002"); });
  tool("ip route add 10.77.3.0/24 dev lo");
  eventually("our routes and addresses are removed", [] {
    return tool("ip route show proto 77; ip address").find("10.77.") == std::string::npos;
  });
  EXPECT_THAT(host_net->problems(), ::testing::Contains(HasSubstr("10.77.3.0/24 dev lo")));
  tool("ip route del 10.77.3.0/24 dev lo");
  eventually("our route is restored", [] { return has_route("10.77.0.2 dev bxt0a4d0002"); });
  EXPECT_THAT(host_net->problems(), ::testing::IsEmpty());
  host_net.reset();
  EXPECT_THAT(std::exchange(error_reports, {}), HasSubstr("10.77.3.0/24 dev lo"));
}

TEST_F(real_host, a_wider_foreign_route_is_not_a_conflict) {
  f.create("web", 1);
  send_state();
  const auto is_present = [] { return has_route("10.77.0.2 dev bxt0a4d0002"); };
  eventually("the VM has a route", is_present);
  tool("ip route add 10.0.0.0/8 dev lo");
  tool("ip link add other type dummy");  // this change is detected after the route
  for (int i = 0; i < 20; ++i) {
    EXPECT_TRUE(is_present());
    ::poll(nullptr, 0, 50);
  }
  EXPECT_THAT(host_net->problems(), ::testing::IsEmpty());
}

TEST_F(real_host, error_output_of_tools_appears_only_in_the_log) {
  poll_frequently();
  tool("ip link add other type vxlan id 7700 dstport 4789");
  f.create("web", 1);
  send_state();
  eventually("a problem is reported", [this] { return !host_net->problems().empty(); });
  EXPECT_THAT(
      host_net->problems(),
      ::testing::ElementsAre("part of the network setup failed on this host: see the node's log"));
  ::poll(nullptr, 0, 2000);
  EXPECT_THAT(host_net->problems(), ::testing::SizeIs(1)) << "no external removal must be reported";
  tool("ip link del other");
  eventually("the problem is cleared", [this] { return host_net->problems().empty(); });
  host_net.reset();
  EXPECT_THAT(std::exchange(error_reports, {}), HasSubstr("interface bx0: "));
}

TEST_F(real_host, another_user_cannot_open_a_vms_tap) {
  f.create("web", 1);
  send_state();
  eventually("the VM has a route", [] { return has_route("10.77.0.2 dev bxt0a4d0002"); });
  const auto opens = [](const std::string& link) {
    const auto child = ::fork();
    if (child == 0) {
      const int tun = ::open("/dev/net/tun", O_RDWR | O_CLOEXEC);
      ifreq request{};
      std::strncpy(request.ifr_name, link.c_str(), IFNAMSIZ - 1);
      request.ifr_flags = IFF_TAP | IFF_NO_PI | IFF_VNET_HDR;
      ::_exit(::setresuid(1234, 1234, 1234) != 0       ? 2
              : ::ioctl(tun, TUNSETIFF, &request) != 0 ? errno == EPERM ? 1 : 3
                                                       : 0);
    }
    int status = 0;
    ::waitpid(child, &status, 0);
    return WEXITSTATUS(status);
  };
  EXPECT_EQ(opens("bxt0a4d0002"), 1);
}

TEST_F(real_host, foreign_interfaces_with_the_same_name_prefix_are_kept) {
  tool("for name in bxlan bx10 bxb1 bxl0123456z; do ip link add $name type bridge; done");
  f.create("web", 1);
  send_state();
  eventually("the VM has a route", [] { return has_route("10.77.0.2 dev bxt0a4d0002"); });
  host_net->leave();
  EXPECT_EQ(tool("ip -o link | grep -o ' bx[0-9a-z]*' | tr -d '\\n'"),
            " bxlan bx10 bxb1 bxl0123456z");
}

TEST_F(real_host, a_tap_created_first_by_a_guard_does_not_hide_that_forwarding_was_off) {
  tool("echo 0 >/proc/sys/net/ipv4/ip_forward");
  ASSERT_TRUE(vm::open_tap("bxt0a4d0002"));
  f.create("web", 1);
  send_state();
  eventually("the VM has a route", [] { return has_route("10.77.0.2 dev bxt0a4d0002"); });
  EXPECT_THAT(tool("ip link show bx0"), HasSubstr("ip_forward was 0"));
}

TEST_F(real_host, a_tap_still_open_after_its_vm_left_is_set_down_and_can_be_reused) {
  auto ours = with_vm_on("default");
  ASSERT_TRUE(ours);
  const host here{.self = node_id{1}};
  const auto with_vm = plan_for(all(), here);
  const auto tap = *with_vm.taps.begin();
  auto without = with_vm;
  without.taps.clear();
  without.routes.count(route_in(with_vm, "10.77.0.2"), -1);
  std::erase_if(without.steps, [&](const auto& step) { return step.second.link == tap; });
  ASSERT_EQ(ours->apply(with_vm, here), "");
  const auto index = ::if_nametoindex(tap.c_str());
  const auto is_up = [&] { return !tool("ip link show up dev " + tap).empty(); };

  auto qemu = vm::open_tap(tap);
  EXPECT_EQ(ours->apply(without, here), "");
  EXPECT_EQ(::if_nametoindex(tap.c_str()), index);
  EXPECT_FALSE(is_up());
  EXPECT_THAT(ours->find_missing(true), ::testing::IsEmpty());
  EXPECT_EQ(ours->apply(with_vm, here), "");
  EXPECT_EQ(::if_nametoindex(tap.c_str()), index);
  EXPECT_TRUE(is_up());
  EXPECT_TRUE(has_route("dev " + tap));

  EXPECT_EQ(ours->apply(without, here), "");
  qemu->reset();
  ours->remove_unused_taps();
  EXPECT_EQ(::if_nametoindex(tap.c_str()), 0U);
}

TEST_F(real_host, a_sysctl_setting_that_blocks_vms_is_reported) {
  tool(
      "ip link add up0 type veth peer name other; ip link set up0 up; ip link set other up;"
      " ip route add default dev up0; echo 1 >/proc/sys/net/ipv4/ip_forward");
  EXPECT_THAT(conflicting_settings(routes_of_host()), ::testing::IsEmpty());
  tool("cd /proc/sys/net/ipv4/conf; echo 0 >up0/forwarding; echo 8 >all/arp_ignore");
  EXPECT_THAT(conflicting_settings(routes_of_host()),
              ::testing::ElementsAre(HasSubstr("`sysctl net/ipv4/conf/up0/forwarding=1`"),
                                     HasSubstr("arp_ignore")));
}

TEST_F(real_host, foreign_routes_that_conflict_with_a_vm_network_are_detected) {
  host_net.reset();
  tool(
      "ip link add eth0 type veth peer name bx1; ip link set eth0 up; ip link set bx1 up;"
      " ip address add 10.99.0.1/24 dev eth0");
  const auto conflicts_with = [&](const std::string& object, const std::string& what) {
    EXPECT_EQ(tool("ip " + object + " add " + what), "") << what;
    const auto found = conflicting_networks(seen_by(node_id{1}, all()).networks, routes_of_host());
    tool("ip " + object + " del " + what);
    return found.size();
  };
  for (const char* route :
       {"10.77.0.0/16 dev eth0", "default via 10.77.0.254 dev eth0 onlink",
        "10.0.0.0/8 via 10.77.3.9 dev eth0 onlink", "10.77.3.0/24 dev eth0 table 52",
        "default nexthop via 10.99.0.9 nexthop via 10.77.0.9 dev eth0 onlink"})
    EXPECT_EQ(conflicts_with("route", route), 1U) << route;
  for (const char* route :
       {"default via 10.99.0.254", "0.0.0.0/1 via 10.99.0.8", "10.0.0.0/8 via 10.99.0.9",
        "10.76.0.0/15 dev eth0", "10.77.0.2 dev eth0 proto 77", "blackhole 10.77.0.0/24",
        "unreachable 10.77.0.0/16"})
    EXPECT_EQ(conflicts_with("route", route), 0U) << route;
  EXPECT_EQ(conflicts_with("address", "10.77.3.4/32 dev eth0"), 1U);
  EXPECT_EQ(conflicts_with("address", "10.77.255.1/32 dev bx1"), 0U);
}

TEST_F(real_host, only_changes_that_may_have_removed_a_route_require_a_check_of_all_routes) {
  auto ours = with_vm_on("default");
  ASSERT_TRUE(ours);
  const host here{.self = node_id{1}, .has_ipv6 = true};
  EXPECT_EQ(ours->apply(plan_for(all(), here), here), "");
  kernel_events events;
  const auto needs_check = [&] {
    network_changes changes;
    events.read_routing_events(changes, plan_for(all(), here).routes);
    return changes.routes_changed;
  };
  f.create("db", 1);
  EXPECT_EQ(ours->apply(plan_for(all(), here), here), "");
  EXPECT_FALSE(needs_check());
  for (const char* damage :
       {"ip link set bxt0a4d0003 down; ip link set bxt0a4d0003 up", "ip route del 10.77.0.3",
        "ip route replace 10.77.0.3 dev lo", "ip route replace 10.77.0.3 dev lo proto 77"}) {
    EXPECT_EQ(tool(damage), "");
    EXPECT_TRUE(needs_check()) << damage;
    EXPECT_THAT(ours->find_missing(false), ::testing::Contains(component::routes)) << damage;
    EXPECT_EQ(ours->apply(plan_for(all(), here), here), "");
    EXPECT_TRUE(has_route("10.77.0.3 dev bxt0a4d0003")) << damage;
    (void)needs_check();
  }
}

TEST_F(real_host, a_failed_step_does_not_hide_other_missing_configuration) {
  auto ours = with_vm_on("default");
  ASSERT_TRUE(ours);
  const host here{.self = node_id{1}};
  auto wanted = plan_for(all(), here);
  wanted.steps["1 none"] = {.make = "link set dev none up"};
  EXPECT_THAT(ours->apply(wanted, here), HasSubstr("none"));
  EXPECT_THAT(ours->find_missing(true), ::testing::IsEmpty());
  tool("ip route flush proto 77");
  EXPECT_THAT(ours->find_missing(false), ::testing::ElementsAre(component::routes));
}

TEST_F(real_host, every_external_change_to_our_tables_is_detected_and_our_own_are_ignored) {
  auto ours = with_vm_on("default");
  ASSERT_TRUE(ours);
  const host here{.self = node_id{1}, .has_ipv6 = true};
  const auto wanted = plan_for(all(), here);
  EXPECT_EQ(ours->apply(wanted, here), "");
  const auto whole = tool("nft -s list ruleset");
  for (const char* damage :
       {"{ echo flush ruleset; nft list ruleset; } | nft -f -", "nft flush set ip blixard seats",
        "nft 'add table ip blixard { flags dormant; }'",
        "nft insert rule ip6 blixard through accept",
        "nft add element ip blixard nodes { 192.0.2.1 }", "nft add table bridge blixard"}) {
    EXPECT_EQ(tool(damage), "");
    EXPECT_THAT(ours->find_missing(false), ::testing::ElementsAre(component::table)) << damage;
    EXPECT_EQ(ours->apply(wanted, here), "");
    EXPECT_EQ(tool("nft -s list ruleset"), whole) << damage;
    EXPECT_THAT(ours->find_missing(false), ::testing::IsEmpty()) << damage;
  }
  tool("nft add table ip other");
  f.create("db", 1);
  EXPECT_EQ(ours->apply(plan_for(all(), here), here), "");
  EXPECT_THAT(ours->find_missing(false), ::testing::IsEmpty());
  tool("nft insert rule ip blixard to_guest accept");
  EXPECT_EQ(ours->apply(wanted, here), "");
  EXPECT_THAT(ours->find_missing(false), ::testing::ElementsAre(component::table))
      << "our own later change must not hide the external one";
}

TEST_F(real_host, lost_notifications_count_as_damage_unless_our_own_change_overflowed_the_buffer) {
  auto ours = with_vm_on("default");
  ASSERT_TRUE(ours);
  // Each element's notification repeats the name of the set. A long name overflows the buffer of
  // 8 MiB with few elements, so that nft stays far below its time limit on a busy machine.
  const auto large_set = [](const std::string& table) {
    std::string out =
        "table ip " + table + " { set " + std::string(250, 's') + " { type mark; elements = { 0";
    for (int i = 1; i < 32'000; ++i) out += ", " + std::to_string(i);
    return out + " }; }; }\n";
  };
  const host here{.self = node_id{1}};
  auto wanted = plan_for(all(), here);
  wanted.filter += large_set("blixard");
  EXPECT_EQ(ours->apply(wanted, here), "");
  EXPECT_THAT(ours->find_missing(false), ::testing::IsEmpty());
  EXPECT_EQ(run_tool({find_tool("nft"), "-f", "-"}, large_set("other")).output, "");
  EXPECT_THAT(ours->find_missing(false), ::testing::ElementsAre(component::table));
}

TEST_F(real_host, vms_are_reattached_to_a_recreated_bridge) {
  const auto make = "ip link add br0 type bridge; ip link set br0 up";
  tool(make);
  auto ours = with_vm_on("bridge:br0");
  ASSERT_TRUE(ours);
  const host here{.self = node_id{1}, .bridges = {{"br0", 1500}}};
  const auto is_attached = [] {
    return tool("ip link show master br0").find("bxt") != std::string::npos;
  };
  EXPECT_EQ(ours->apply(plan_for(all(), here), here), "");
  EXPECT_TRUE(is_attached());
  EXPECT_THAT(ours->find_missing(true), ::testing::IsEmpty());
  tool(std::string{"ip link del br0; "} + make);
  EXPECT_THAT(ours->find_missing(true), ::testing::ElementsAre(component::links));
  EXPECT_EQ(ours->apply(plan_for(all(), here), here), "");
  EXPECT_TRUE(is_attached());
  EXPECT_THAT(ours->find_missing(true), ::testing::IsEmpty());
}

TEST_F(real_host, each_table_is_monitored_and_is_deleted_when_unused) {
  tool("ip link add br0 type bridge; ip link set br0 up");
  auto ours = with_vm_on("bridge:br0");
  ASSERT_TRUE(ours);
  const host here{.self = node_id{1}, .has_ipv6 = true, .bridges = {{"br0", 1500}}};
  const auto wanted = plan_for(all(), here);
  ASSERT_THAT(wanted.filter, HasSubstr("table ip6 blixard {"));
  EXPECT_EQ(ours->apply(wanted, here), "");
  EXPECT_THAT(ours->find_missing(true), ::testing::IsEmpty());
  for (const char* damage :
       {"delete table ip6 blixard", "delete table bridge blixard", "delete table ip blixard",
        "flush chain ip blixard guests", "flush table ip6 blixard"}) {
    EXPECT_EQ(tool(std::string{"nft "} + damage), "");
    EXPECT_THAT(ours->find_missing(true), ::testing::ElementsAre(component::table)) << damage;
    EXPECT_EQ(ours->apply(wanted, here), "");
    EXPECT_THAT(ours->find_missing(true), ::testing::IsEmpty()) << damage;
  }
  f.node_down(1);  // the VM leaves while the daemon is down
  ours = tl::unexpected(make_error(errc::unsupported, ""));
  ours = reconciler::acquire();
  ASSERT_TRUE(ours);
  ASSERT_EQ(plan_for(all(), here).bridge_filter, "");
  EXPECT_EQ(ours->apply(plan_for(all(), here), here), "");
  EXPECT_THAT(tool("nft list tables"), Not(HasSubstr("bridge blixard")));
}

TEST_F(real_host, any_removed_configuration_is_detected_and_restored) {
  host_net.reset();
  f.create("web", 1);
  auto second = fixture::node_of(2);
  second.set_level(1);
  second.set_address("10.99.0.2:7001");
  state::set_reach(second, {pb::Node::REACH_ALL, true});
  f.register_node(second);
  f.create("far", 2);
  auto ours = reconciler::acquire();
  ASSERT_TRUE(ours);
  const host here{.self = node_id{1}, .address = "0.0.0.0", .has_ipv6 = true};
  const auto wanted = plan_for(all(), here);
  EXPECT_EQ(ours->apply(wanted, here), "");
  const auto there = read_kernel_state();
  ASSERT_TRUE(there);
  for (const auto& [name, s] : wanted.steps)
    EXPECT_TRUE(there->has(s)) << s.make << "\n" << tool("ip a; ip r; ip -6 r; ip n; bridge fdb");
  EXPECT_THAT(ours->find_missing(true), ::testing::IsEmpty());
  const std::pair<const char*, component> damages[] = {
      {"ip route flush proto 77", component::routes},
      {"ip -6 route flush proto 77", component::routes},
      {"ip route del unreachable 10.77.0.0/16", component::routes},
      {"ip rule del pref 77", component::routes},
      {"ip -6 rule del pref 77", component::routes},
      {"ip addr flush dev bxt0a4d0002", component::routes},
      {"ip addr flush dev bx0", component::routes},
      {"ip neigh flush nud permanent dev bx0", component::routes},
      {"bridge fdb del 02:bb:0a:4d:ff:02 dev bx0 dst 10.99.0.2", component::routes},
      {"ip link set bxt0a4d0002 down", component::links},
      {"ip link set bx0 down", component::links},
      {"ip link set bxt0a4d0002 mtu 1300", component::links},
      {"ip link set bx0 alias nobody", component::links},
      {"ip link del bxt0a4d0002", component::links},
      {"ip link del bx0", component::links},
      {"echo 0 >/proc/sys/net/ipv4/conf/bxt0a4d0002/proxy_arp", component::links},
      {"echo 1 >/proc/sys/net/ipv6/conf/bxt0a4d0002/disable_ipv6", component::links},
      {"echo 8 >/proc/sys/net/ipv4/conf/bxt0a4d0002/arp_ignore", component::links},
      {"echo 0 >/proc/sys/net/ipv4/conf/bxt0a4d0002/forwarding", component::forwarding},
      {"echo 0 >/proc/sys/net/ipv6/conf/bxt0a4d0002/forwarding", component::forwarding},
      {"echo 0 >/proc/sys/net/ipv4/conf/bx0/forwarding", component::forwarding},
      {"echo 0 >/proc/sys/net/ipv4/conf/default/forwarding; ip link del bxt0a4d0002",
       component::links},
      {"echo 0 >/proc/sys/net/ipv4/ip_forward", component::forwarding},
      {"echo 0 >/proc/sys/net/ipv6/conf/all/forwarding", component::forwarding}};
  for (const auto& [damage, what] : damages) {
    EXPECT_EQ(tool(damage), "") << damage;
    EXPECT_THAT(ours->find_missing(false), ::testing::Contains(what)) << damage;
    EXPECT_EQ(ours->apply(wanted, here), "") << damage;
    EXPECT_THAT(ours->find_missing(true), ::testing::IsEmpty()) << damage;
  }
}

TEST_F(real_host, a_program_that_repeatedly_removes_configuration_is_reported) {
  f.create("web", 1);
  send_state();
  const auto is_present = [] { return has_route("10.77.0.2 dev bxt0a4d0002"); };
  eventually("the VM has a route", is_present);
  for (int i = 0; i < interference_tracker::repeat_threshold; ++i) {
    EXPECT_THAT(host_net->problems(), ::testing::IsEmpty()) << "time " << i;
    tool("nft flush ruleset");
    eventually("the table is back", [] {
      return tool("nft list table ip blixard").find("chain to_guest") != std::string::npos;
    });
  }
  eventually("a problem is reported", [this] { return !host_net->problems().empty(); });
  EXPECT_THAT(host_net->problems(),
              ::testing::ElementsAre(::testing::AllOf(
                  HasSubstr("nft"), HasSubstr("keeps removing the node's nftables table"),
                  HasSubstr("`delete table`"))));
  host_net.reset();
  EXPECT_THAT(std::exchange(error_reports, {}), HasSubstr("keeps removing"));
}

TEST_F(real_host, no_interfaces_are_created_if_the_firewall_policy_fails_to_load) {
  host_net.reset();
  f.create("web", 1);
  auto ours = reconciler::acquire();
  ASSERT_TRUE(ours);
  const host here{.self = node_id{1}, .address = "0.0.0.0"};
  auto wanted = plan_for(all(), here);
  const auto good = std::exchange(wanted.filter, "no table");
  EXPECT_THAT(ours->apply(wanted, here), HasSubstr("does not create interfaces"));
  EXPECT_THAT(tool("ip link"), Not(HasSubstr("bx")));
  wanted.filter = good;
  EXPECT_EQ(ours->apply(wanted, here), "");
  const auto link = tool("ip link show bx0");
  EXPECT_EQ(ours->apply(wanted, here), "");
  EXPECT_EQ(tool("ip link show bx0"), link)
      << "an interface without its own address is not recreated";
}

TEST_F(real_host, a_guest_receives_its_address_by_dhcp) {
  f.create("web", 1);
  send_state();
  eventually("the VM has a route", [] { return has_route("10.77.0.2 dev bxt0a4d0002"); });
  const auto guest = vm::open_tap("bxt0a4d0002");
  ASSERT_TRUE(guest) << guest.error().message;
  const auto dhcp_request = discover(f.vm("web").nics(0).mac());
  std::string received;
  eventually("a DHCP offer arrives", [&] {
    (void)!::write(guest->get(), dhcp_request.data(), dhcp_request.size());
    std::array<char, 4096> frame{};
    for (pollfd p{guest->get(), POLLIN, 0}; ::poll(&p, 1, 100) == 1;) {
      const auto n = ::read(guest->get(), frame.data(), frame.size());
      received.assign(frame.data(), static_cast<std::size_t>(std::max<ssize_t>(n, 0)));
      if (received.find(std::string{"abcd"}) != std::string::npos) return true;
    }
    return false;
  });
  EXPECT_THAT(received, HasSubstr(std::string("\x0a\x4d\x00\x02", 4)));
}

}  // namespace
}  // namespace blixard::network

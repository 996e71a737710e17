// Hosts, guests and clients in network namespaces, connected by a LAN. Each host has its interface
// on the bridge br0 and runs the real network code. No traffic leaves these namespaces.
//
//   clients: 10.99.0.254, 10.99.0.200, 198.51.100.7 ── LAN ──┬── host 1: 10.99.0.1 ── guests
//            fd99::254, fd99::200                            └── host 2: 10.99.0.2 ── guests
#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <string>

#include "messages/domain/identity.hpp"
#include "messages/domain/networks.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/guard/shared/tap.hpp"
#include "runtime/network/host/host_network.hpp"
#include "runtime/network/plan/bridge_filter.hpp"
#include "tests/unit/combined/networks/typed_cluster.hpp"
#include "tests/unit/network/namespaces.hpp"

namespace blixard::lan_tests {

using network::eventually;
using network::net_namespace;

class lan_hosts : public ::testing::Test, protected typed_cluster {
 protected:
  explicit lan_hosts(std::uint32_t level = limits::level) : typed_cluster(level) {}

  struct test_host {
    net_namespace where;
    std::atomic<std::uint64_t> lease_incarnation = 1;
    std::atomic<std::uint64_t> lease_ends_ns = 0;  // 0: the lease is always renewed
    std::shared_ptr<network::floating_addresses> floating;
    std::unique_ptr<network::host_network> net;
  };
  std::atomic<bool> tolerates_failures = false;  // of a host's network setup
  std::unique_ptr<net_namespace> lan;
  std::map<std::uint64_t, test_host> hosts;
  std::map<std::string, net_namespace> guests;

  void SetUp() override {
    if (!network::may_create_namespaces()) GTEST_SKIP() << network::no_namespaces;
    lan = std::make_unique<net_namespace>();
    lan->tool(std::string{common_setup} +
              "ip link add lan type bridge mcast_snooping 0; ip link set lan up; "
              "for a in 10.99.0.254/24 10.99.0.200/24 198.51.100.7/32 fd99::254/64 fd99::200/64; "
              "do ip addr add $a dev lan; done");
    f.node_down(3);
    for (const std::uint64_t id : {1, 2}) start(id, hosts[id]);
    ok(std::string{"network create lan "} + lan_flags);
  }

  [[nodiscard]] bool has_bridge_firewall() const {
    return lan->in([] {
      return network::run_tool({network::find_tool("nft"), "-c", "-f", "-"},
                               network::bridge_firewall_probe)
          .ok();
    });
  }
  [[nodiscard]] bool has_vlans() const {
    return lan->tool("ip link add link lan name probe type vlan id 9 && ip link del probe").empty();
  }

  void send_state() {
    for (auto& [id, h] : hosts) {
      if (h.floating) h.floating->update(f.sm.for_hosts());
      if (h.net) h.net->update(f.sm.for_hosts(), true);
    }
  }

  /// Creates a VM, its interface on the host, and the namespace behind that. `leased` are addresses
  /// from the LAN's DHCP server, which the guest reports.
  pb::Vm boot(const std::string& name, std::uint64_t on, const std::string& flags = {},
              const std::vector<std::string>& leased = {}) {
    const auto vm = run_vm(name, on, flags);
    const auto& nic = vm.nics(0);
    hosts.at(on).where.tool("ip link add " + tap_of(vm) + " type veth peer name eth0 netns " +
                            guests[name].path());
    std::string script = common_setup + ("ip link set eth0 address " + hex_encode(nic.mac(), ":"));
    if (is_on_lan(nic)) {
      script += " up";
      for (const auto& a : leased.empty() ? std::vector{nic.address(), nic.address6()} : leased)
        if (!a.empty())
          script +=
              "; ip addr add " + a + (a.starts_with("10.") ? "/24" : "/64 nodad") + " dev eth0";
      script += "; ip route add default via 10.99.0.254; ip route add default via fd99::254";
    } else {
      const auto gateway = nic.address().substr(0, nic.address().find('.', 3)) + ".0.1";
      script += " mtu 1450 up; ip addr add " + nic.address() + "/32 dev eth0; ip addr add " +
                nic.address6() + "/128 dev eth0 nodad; ip route add default via " + gateway +
                " dev eth0 onlink; ip route add default via fe80::1 dev eth0";
    }
    guests.at(name).tool(script);
    std::string reported;
    for (const auto& address : leased) reported += "reported_addresses: '" + address + "' ";
    report(vm, pb::PHASE_RUNNING, reported);
    return vm;
  }
  static std::string tap_of(const pb::Vm& vm) { return vm::tap_name(generated_mac_of(vm.nics(0))); }

  static bool pings(const net_namespace& from, const std::string& to, const std::string& as = {}) {
    return from.tool("busybox ping -c 1 -W 1 " + (as.empty() ? "" : "-I " + as + " ") + to)
               .find("1 packets received") != std::string::npos;
  }

 private:
  static constexpr const char* common_setup =
      "cd /proc/sys/net; echo 0 > ipv6/conf/default/accept_dad; echo 0 > "
      "ipv6/conf/eth0/accept_dad; "
      "echo 0 2147483647 > ipv4/ping_group_range; "
      "for f in bridge/bridge-nf-call-*; do echo 0 > $f; done; ";

  void start(std::uint64_t id, test_host& h) {
    const auto n = std::to_string(id);
    lan->tool("ip link add p" + n + " type veth peer name eth0 netns " + h.where.path() +
              "; ip link set p" + n + " master lan up");
    h.where.tool(std::string{common_setup} +
                 "ip link add br0 type bridge mcast_snooping 0; ip link set eth0 master br0 up; "
                 "ip link set br0 address 02:00:00:00:00:0" +
                 n + " up; ip addr add 10.99.0." + n + "/24 dev br0; ip addr add fd99::" + n +
                 "/64 dev br0; ip route add default via 10.99.0.254");
    const logger log{[this, id](log_level, const std::string& line) {
      if (line.find("failed") != std::string::npos && !tolerates_failures)
        ADD_FAILURE() << "node " << id << ": " << line;
    }};
    const auto lease = [&h] {
      const std::uint64_t ends = h.lease_ends_ns;
      constexpr std::uint64_t second = 1'000'000'000;
      return vm::lease_value{h.lease_incarnation,
                             ends != 0 ? ends : (vm::boottime_ns() / second + 60) * second};
    };
    h.where.in([&] {
      auto taken = network::reconciler::acquire();
      ASSERT_TRUE(taken) << taken.error().message;
      h.floating = std::make_shared<network::floating_addresses>(node_id{id}, lease, log);
      h.net = std::make_unique<network::host_network>(std::move(*taken),
                                                      network::host{.self = node_id{id},
                                                                    .address = "10.99.0." + n,
                                                                    .has_ipv6 = true,
                                                                    .own_ports = {7001}},
                                                      log);
      h.net->cover(h.floating);
    });
  }
};

}  // namespace blixard::lan_tests

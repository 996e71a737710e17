// Tests with real packets that a guest does not have its host's access, and that `vm explain`
// agrees.
#include "runtime/network/host/own_addresses.hpp"
#include "tests/unit/combined/networks/lan_hosts.hpp"
#include "tests/unit/combined/networks/probes.hpp"

namespace blixard::lan_tests {
namespace {

using ::testing::AllOf;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::StartsWith;

const std::string nfs_mounts =
    "nas:/a /mnt/a nfs4 rw,vers=4.2,clientaddr=10.99.0.254,addr=10.99.0.200 0 0\n"
    "nas:/b /mnt/b\\040c nfs rw,vers=3,mountaddr=fd99::200,mountport=892,addr=fd99::200 0 0\n"
    "//nas/c /mnt/c cifs rw,addr=10.99.0.254 0 0\n";

class protected_hosts : public lan_hosts {
 protected:
  explicit protected_hosts(std::uint32_t level = limits::level) : lan_hosts(level) {}

  void SetUp() override {
    lan_hosts::SetUp();
    if (IsSkipped()) return;
    hosts.at(2).where.tool("ip addr add 10.99.0.22/24 dev br0");
    for (auto& [id, h] : hosts) {
      auto self = node(id);
      *self.mutable_host_addresses() = network::host_addresses_from(
          h.where.in(network::read_link_addresses), id == 1 ? nfs_mounts : "");
      register_node(self);
    }
    web = boot("web", 1, "--tenant shop --label role=web").nics(0);
    db = boot("db", 2, "--tenant shop --publish 8080:80").nics(0);
    send_state();
    eventually("the guests reach each other", [&] {
      return pings(guests.at("web"), db.address()) && pings(guests.at("web"), db.address6());
    });
    for (auto& [id, h] : hosts) serve(h.where, {22, 23});
    serve(*lan, {80, 111, 892, 2049});
    serve(guests.at("db"), {80});
  }

  /// UDP replies must come from the address that was asked, so each gets its own server.
  void serve(const net_namespace& where, const std::vector<int>& ports) {
    for (const auto& one : where.in(network::read_link_addresses))
      for (const int port : ports)
        if (const auto text = to_text(one.address); !text.starts_with("fe80"))
          servers.serve(where, text, port);
  }

  [[nodiscard]] std::string own_address(const std::string& vm, const std::string& to) const {
    return address_of(vm == "web" ? web : db, to.find(':') != std::string::npos);
  }

  /// Expects that packets and the explanation agree with `allowed`. Port 0 stands for ping.
  void expect(bool allowed, const std::vector<std::string>& addresses, int port,
              const std::string& protocol = "tcp", const std::string& vm = "web") {
    std::vector<probe> probes;
    for (const auto& to : addresses) {
      probes.push_back({&guests.at(vm), own_address(vm, to), to, protocol, port});
      const auto end = port == 0 ? "" : ":" + std::to_string(port) + "/" + protocol;
      EXPECT_THAT(explain(vm + " --tenant shop --reach [" + to + "]" + end),
                  StartsWith(allowed ? "yes" : "no"))
          << to << end;
    }
    send_state();
    const std::vector expected(probes.size(), allowed);
    const auto what = ::testing::PrintToString(addresses) + " " + std::to_string(port) + "/" +
                      protocol + (allowed ? " are open" : " are closed");
    eventually(what.c_str(), [&] {
      return servers.run(probes, expected, std::chrono::milliseconds{500}) == expected;
    });
  }

  /// Sends a datagram from a port below 1024, and returns the port that the server sees.
  int port_seen_by(const net_namespace& server, const std::string& at, const std::string& to,
                   int to_port) {
    const auto open = [](const net_namespace& where, const socket_address& own) {
      auto fd = where.in([&] { return unique_fd{::socket(own.get()->sa_family, SOCK_DGRAM, 0)}; });
      EXPECT_EQ(::bind(fd.get(), own.get(), own.size), 0);
      return fd;
    };
    const auto listener = open(server, {at, 5000});
    const auto client = open(guests.at("web"), {own_address("web", to), ++low_port});
    const socket_address target{to, to_port};
    sockaddr_in6 peer{};  // the port is at the same offset for IPv4
    eventually("the datagram arrives", [&] {
      ::sendto(client.get(), "x", 1, 0, target.get(), target.size);
      socklen_t size = sizeof peer;
      char byte = 0;
      return ::recvfrom(listener.get(), &byte, 1, MSG_DONTWAIT, reinterpret_cast<sockaddr*>(&peer),
                        &size) == 1;
    });
    return ntohs(peer.sin6_port);
  }

  [[nodiscard]] std::vector<std::string> all_host_addresses() const {
    const auto range = web.address6().substr(0, web.address6().find("::"));
    return {"10.77.0.1", "10.99.0.1",  "fd99::1", "10.77.255.1", range + "::a4d:ff01",
            "10.99.0.2", "10.99.0.22", "fd99::2", "10.77.255.2", range + "::a4d:ff02"};
  }

  pb::Nic web, db;
  prober servers;
  int low_port = 600;
  const std::vector<std::string> nas{"10.99.0.200", "fd99::200"};
};

TEST_F(protected_hosts, a_guest_reaches_the_hosts_only_for_ping_and_published_ports) {
  expect(true, all_host_addresses(), 0, "icmp");
  expect(true, all_host_addresses(), 8080);
  ok("rule create all --tenant shop --outbound");
  for (const auto* protocol : {"tcp", "udp"}) expect(false, all_host_addresses(), 22, protocol);
  EXPECT_THAT(explain("web --tenant shop --reach 10.99.0.22:22"),
              AllOf(HasSubstr("by default, guests reach the hosts only for"),
                    HasSubstr("--outbound --host-access --to-address 10.99.0.22 --port 22/tcp")));
  EXPECT_GE(hosts.at(1).where.in([] { return network::refused_flows("blocked"); }), 20U);
  EXPECT_TRUE(servers.succeeds({&hosts.at(1).where, "10.99.0.1", "10.99.0.2", "tcp", 22}));
  EXPECT_TRUE(servers.succeeds({&hosts.at(1).where, "10.77.255.1", db.address(), "tcp", 80}));
}

TEST_F(protected_hosts, a_rule_opens_only_its_ports_to_only_its_vms) {
  ok("rule create ssh --tenant shop --outbound --host-access --from role=web --port 20-22,25");
  expect(true, all_host_addresses(), 22);
  expect(false, all_host_addresses(), 23);
  expect(false, all_host_addresses(), 22, "udp");
  expect(false, all_host_addresses(), 22, "tcp", "db");
  EXPECT_THAT(explain("web --tenant shop --reach 10.99.0.1:22"),
              HasSubstr("outbound rule 'ssh' makes an exception with --host-access"));
  ok("rule create one --tenant shop --outbound --host-access --to-address 10.99.0.22");
  expect(true, {"10.99.0.22"}, 23);
  expect(false, {"10.99.0.2", "10.99.0.1"}, 23);
  ok("rule create no --tenant shop --outbound --deny --port 22");
  expect(false, all_host_addresses(), 22);
}

TEST_F(protected_hosts, a_port_that_other_software_forwards_is_the_hosts) {
  hosts.at(1).where.tool(
      "nft 'table ip other { chain in { type nat hook prerouting priority dstnat; "
      "tcp dport 81 dnat to 10.99.0.254:80; }; }'");
  expect(false, {"10.99.0.1", "10.77.0.1"}, 81);
  ok("rule create r --tenant shop --outbound --host-access --to-address 10.99.0.1 --port 81");
  expect(true, {"10.99.0.1"}, 81);
}

TEST_F(protected_hosts, a_published_port_does_not_open_the_program_of_another_host) {
  auto without_vms = node(2);  // such as a witness: it forwards nothing
  without_vms.mutable_host_addresses()->add_own("10.99.0.200");
  register_node(without_vms);
  expect(false, {"10.99.0.200"}, 80);
  ok("vm set db --tenant shop --publish 80:81 --publish 8081:80");
  expect(true, {"10.99.0.200"}, 8081);
  const probe to_program{&guests.at("web"), web.address(), "10.99.0.200", "tcp", 80};
  EXPECT_FALSE(servers.succeeds(to_program)) << "nothing listens on port 81 of db";
  ok("rule create own --tenant shop --outbound --host-access --to-address 10.99.0.200 --port 80");
  send_state();
  eventually("the rule opens the program", [&] { return servers.succeeds(to_program); });
}

TEST_F(protected_hosts, a_guest_does_not_reach_the_nfs_ports_that_its_host_uses) {
  for (const auto* protocol : {"tcp", "udp"}) {
    for (const int port : {111, 2049}) expect(false, nas, port, protocol);
    expect(false, {"fd99::200"}, 892, protocol);
    expect(true, nas, 80, protocol);
    expect(true, {"10.99.0.254", "fd99::254"}, 2049, protocol);
    expect(true, nas, 2049, protocol, "db");
  }
  ok("rule create nas --tenant shop --outbound --host-access --port 2049");
  expect(true, nas, 2049);
}

TEST_F(protected_hosts, a_translated_connection_keeps_a_low_port_only_by_a_rule) {
  ok("vm set db --tenant shop --publish 5001:5000/udp");
  ok("rule create probe --tenant shop --outbound --host-access --port 23");
  expect(true, {"10.99.0.1", "fd99::1"}, 23);  // the host has the new state
  for (const auto& to : nas) EXPECT_GE(port_seen_by(*lan, to, to, 5000), 1024) << to;
  for (const auto* host : {"10.99.0.1", "fd99::1", "10.99.0.2"})
    EXPECT_GE(port_seen_by(guests.at("db"), own_address("db", host), host, 5001), 1024) << host;
  EXPECT_LT(port_seen_by(guests.at("db"), db.address(), db.address(), 5000), 1024);
  ok("rule create nas --tenant shop --outbound --host-access --port 22/udp,5000/udp");
  expect(true, {"10.99.0.1", "fd99::1"}, 22, "udp");
  for (const auto& to : nas) {
    const int seen = port_seen_by(*lan, to, to, 5000);
    EXPECT_EQ(seen, low_port) << to;
  }
}

TEST_F(protected_hosts, an_established_connection_stays_unless_the_firewall_was_removed) {
  ok("rule create echo --tenant shop --outbound --host-access --port 22/udp");
  expect(true, {"10.99.0.1", "10.99.0.2"}, 22, "udp");
  const auto flows = [&] {
    int count = 0;
    hosts.at(1).where.in([&] {
      network::delete_flows([&](const network::flow& one) {
        count += one.to_port == 22 ? 1 : 0;
        return false;
      });
    });
    return count;
  };
  const int before = flows();
  ASSERT_GE(before, 2);
  ok("rule delete echo");
  ok("vm set db --tenant shop --publish 8081:80");  // the host then checks all connections
  expect(true, {"10.99.0.1"}, 8081);
  ok("rule create later --tenant shop --outbound --host-access --port 23");
  expect(true, {"10.99.0.1"}, 23);
  EXPECT_EQ(flows(), before);
  hosts.at(1).where.tool(
      "nft 'table ip other { chain in { type filter hook input priority 0; ct state new; }; }'; "
      "nft delete table ip blixard");
  eventually("the connections are deleted", [&] { return flows() == 0; });
}

struct updated_hosts : protected_hosts {
  updated_hosts() : protected_hosts(host_protection_level - 1) {}
};

TEST_F(updated_hosts, are_protected_once_the_level_rises_and_keep_their_connections) {
  const std::vector<std::string> addresses{"10.99.0.1", "10.99.0.2", "fd99::1", "10.99.0.200"};
  std::vector<std::pair<unique_fd, unique_fd>> connections;
  expect(true, {"10.99.0.1", "fd99::2"}, 22);
  for (const auto& to : addresses) {
    const socket_address at{to, to == nas[0] ? 20048 : 24};
    const auto open = [&] { return unique_fd{::socket(at.get()->sa_family, SOCK_STREAM, 0)}; };
    const auto listener = (to == nas[0] ? *lan : hosts.at(to.back() == '1' ? 1 : 2).where).in(open);
    ASSERT_EQ(::bind(listener.get(), at.get(), at.size) + ::listen(listener.get(), 1), 0);
    auto client = guests.at("web").in(open);
    ASSERT_EQ(::connect(client.get(), at.get(), at.size), 0) << to;
    connections.emplace_back(std::move(client), ::accept(listener.get(), nullptr, nullptr));
  }
  raise_level(host_protection_level);
  expect(false, {"10.99.0.1", "fd99::2"}, 22);
  for (const auto& [client, server] : connections) {
    ASSERT_EQ(::send(client.get(), "x", 1, MSG_NOSIGNAL), 1);
    eventually("the byte arrives", [fd = server.get()] {
      char byte = 0;
      return ::recv(fd, &byte, 1, MSG_DONTWAIT) == 1;
    });
  }
}

TEST(host_access, requires_an_admin_of_all_tenants_and_an_outbound_rule) {
  typed_cluster c;
  c.ok("access grant alice admin --tenant shop");
  c.ok("access grant bob operator --tenant '*'");
  for (const auto* user : {"alice", "bob"})
    EXPECT_THAT(c.refusal("rule create a --tenant shop --outbound --host-access", user),
                HasSubstr("--host-access requires the admin role"));
  for (const std::string flags : {"", "--outbound --deny", "--outbound --to a=b"})
    EXPECT_THAT(c.refusal("rule create a --host-access " + flags), HasSubstr("is for an outbound"));
}

TEST(host_access, that_an_earlier_release_has_stored_does_not_count) {
  typed_cluster c{host_protection_level - 1};
  ASSERT_TRUE(c.ok("rule create a --outbound --host-access").rules().items(0).host_access());
  c.raise_level(host_protection_level);
  EXPECT_FALSE(c.ok("rule list").rules().items(0).host_access());
}

TEST(host_addresses, omit_those_that_other_hosts_have_too_and_are_limited) {
  std::vector<network::link_address> all;
  for (const auto& [link, text] : {std::pair{"lo", "127.0.0.1"},
                                   {"lo", "192.0.2.7"},
                                   {"eth0", "fe80::5"},
                                   {"bxt0a4d0002", "10.77.0.1"}})
    all.push_back({link, *parse_ip(text)});
  EXPECT_THAT(network::host_addresses_from(all, "").own(), ElementsAre("192.0.2.7"));
  for (unsigned i = 1; i < network::own_addresses_max; ++i) all.push_back({"eth0", {false, i}});
  EXPECT_FALSE(network::host_addresses_from(all, "").is_truncated());
  all.push_back({"eth0", *parse_ip("fd00::1")});
  EXPECT_TRUE(network::host_addresses_from(all, "").is_truncated());
  EXPECT_EQ(network::host_addresses_from(all, "").own_size(), network::own_addresses_max);
  std::string mounts;
  for (int i = 1; i < 100; ++i) mounts += "s:/ /m nfs addr=10.0.0." + std::to_string(i) + " 0 0\n";
  EXPECT_TRUE(network::host_addresses_from({}, mounts).is_truncated());
  EXPECT_EQ(network::host_addresses_from({}, mounts).nfs_size(), network::nfs_ports_max);
}

}  // namespace
}  // namespace blixard::lan_tests

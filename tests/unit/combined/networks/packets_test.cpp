// Compares `vm explain --reach` with real packets, for random rules and policies. TEST_SEED selects
// them. tests/integration/host/kernel_test.py runs the cases that this machine's kernel cannot.
#include <sys/resource.h>

#include <algorithm>
#include <chrono>
#include <random>

#include "tests/unit/combined/networks/lan_hosts.hpp"
#include "tests/unit/combined/networks/probes.hpp"

namespace blixard::lan_tests {
namespace {

constexpr int guest_port = 80;
constexpr int other_guest_port = 443;

class random_rules : public lan_hosts {
 protected:
  void SetUp() override {
    lan_hosts::SetUp();
    const rlimit files{20'000, 20'000};
    ::setrlimit(RLIMIT_NOFILE, &files);
    const char* const seed = std::getenv("TEST_SEED");
    // The quick tier repeats a known seed, so that a failure points at the change under test.
    const char* const tier = std::getenv("TEST_TIER");
    const bool is_quick = tier != nullptr && std::string_view{tier} == "quick";
    seed_ = seed == nullptr || is_quick ? 52 : std::strtoul(seed, nullptr, 10);
    random_.seed(seed_);
  }

  void add_vms(bool with_vlan) {
    ok("network create shop --subnet 10.88.0.0/24");
    add("r1", 1, "--label role=a --label serves=hosts");
    add("r2", 2, "--label role=b --publish 8080:80 --publish 8080:80/udp");
    add("r3", 1, "--label role=a --tenant other");
    add("r4", 2, "--label role=a --network shop");
    add("l1", 1, "--label role=a --network lan");
    add("l2", 2, "--label role=b --network lan --label serves=floating");
    add("l3", 1, "--label role=b --network lan --tenant other");
    add("l4", 2, "--label role=a --network lan --ip dhcp", {"10.99.0.150", "fd99::150"});
    ok("service create hosts --select serves=hosts --publish 9090:443 --publish 9090:443/udp");
    ok("service create floating --select serves=floating --network lan --publish 444:443 "
       "--publish 444:443/udp");
    if (with_vlan) {
      ok("network create dmz --bridge br0 --vlan 20 --subnet 10.20.0.0/24 --range "
         "10.20.0.10-10.20.0.19 "
         "--firewall on");
      add("v1", 1, "--label role=a --network dmz");
      add("v2", 2, "--label role=b --network dmz");
      add("v3", 2, "--label role=a --network dmz --tenant other");
      networks_.emplace_back("dmz");
    }
    for (const auto& address : clients_)
      for (const int port : {guest_port, other_guest_port}) servers_.serve(*lan, address, port);
    for (const auto& vm : vms_) add_probes_of(vm);
  }
  void filter_lan() {
    ok("network set lan --firewall on");
    networks_.emplace_back("lan");
  }

  /// Replaces all rules and policies `rounds` times, and compares each time.
  void compare(int rounds) {
    std::array<int, 2> verdicts{};
    for (int round = 0; round < rounds && !HasFailure(); ++round) {
      const auto rules = randomize();
      std::vector<bool> expected;
      for (const auto& question : questions_) {
        expected.push_back(ok("vm explain " + question).lines().allowed());
        ++verdicts.at(expected.back() ? 1 : 0);
      }
      send_state();
      // The hosts need a moment for the new rules, and the guests for their neighbours.
      std::string differences = "not tried";
      const auto until = std::chrono::steady_clock::now() + std::chrono::seconds{60};
      for (int step = 0; !differences.empty() && std::chrono::steady_clock::now() < until;) {
        differences = differences_from(expected, step * step * std::chrono::milliseconds{50});
        step = std::min(step + 1, 11);
      }
      EXPECT_EQ(differences, "") << "TEST_SEED=" << seed_ << ", round " << round << "\n" << rules;
    }
    EXPECT_GT(std::min(verdicts[0], verdicts[1]) * 10, verdicts[0] + verdicts[1])
        << "one verdict prevails";
  }

 private:
  struct test_vm {
    std::string name, tenant;
    std::array<std::string, 2> addresses;  // IPv4, IPv6
    char kind() const { return name[0]; }  // routed, LAN or VLAN
  };

  void add(const std::string& name, std::uint64_t on, const std::string& flags,
           const std::vector<std::string>& leased = {}) {
    const auto vm = boot(name, on, flags, leased);
    const auto& added = vms_.emplace_back(
        test_vm{name, vm.spec().tenant(),
                leased.empty() ? std::array{vm.nics(0).address(), vm.nics(0).address6()}
                               : std::array{leased[0], leased[1]}});
    for (const auto& address : added.addresses)
      for (const int port : {guest_port, other_guest_port})
        if (!address.empty()) servers_.serve(guests.at(name), address, port);
  }

  /// `question` has the placeholder PORT for the end of --reach.
  void add_probe(probe p, std::string question, int asked_port) {
    const auto end =
        p.protocol == "icmp" ? "" : ":" + std::to_string(asked_port) + "/" + p.protocol;
    question.replace(question.find("PORT"), 4, end);
    probes_.push_back(std::move(p));
    questions_.push_back(std::move(question));
  }
  void add_direct_probes(const net_namespace& where, const std::string& from, const std::string& to,
                         const std::string& question) {
    if (from.empty() || to.empty()) return;
    add_probe({&where, from, to, "tcp", guest_port}, question, guest_port);
    add_probe({&where, from, to, "tcp", other_guest_port}, question, other_guest_port);
    add_probe({&where, from, to, "udp", guest_port}, question, guest_port);
    add_probe({&where, from, to, "icmp", 0}, question, 0);
  }

  void add_probes_of(const test_vm& vm) {
    const auto& guest = guests.at(vm.name);
    const auto self = vm.name + " --tenant " + vm.tenant;
    for (const std::size_t v : {0, 1}) {
      // The explanation does not know the IPv6 address that a host uses for NAT.
      const bool reaches_lan = vm.kind() == 'l' || (vm.kind() == 'r' && v == 0);
      for (const auto& to : vms_)
        if (&to != &vm && (to.kind() == vm.kind() || (to.kind() == 'l' && reaches_lan)))
          add_direct_probes(
              guest, vm.addresses.at(v), to.addresses.at(v),
              self + " --reach " + to.tenant + "/" + to.name + "PORT" + (v == 0 ? "" : " --ipv6"));
      for (const auto& client : clients_) {
        if (vm.kind() == 'v' || client.starts_with("fd") != (v == 1)) continue;
        add_direct_probes(guest, vm.addresses.at(v), client,
                          self + " --reach [" + client + "]PORT");
        const auto question = self + " --from-address " + client + " --reach " + vm.name + "PORT";
        if (vm.kind() == 'l') add_direct_probes(*lan, client, vm.addresses.at(v), question);
        add_forwarded_probes(vm.name, client, question);
      }
    }
    if (vm.kind() == 'v') return;
    for (const auto& [to, port] : {std::pair{"10.99.0.1", 8080},
                                   {"10.99.0.2", 8080},
                                   {"10.99.0.1", 9090},
                                   {"10.99.0.2", 9090},
                                   {"10.99.0.50", 444}})
      if (!(vm.name == "l2" && port == 444))  // it would talk to itself
        add_probe({&guest, vm.addresses[0], to, "tcp", port}, self + " --reach " + to + "PORT",
                  port);
  }

  /// A client gets the same verdict on every host that it enters by.
  void add_forwarded_probes(const std::string& vm, const std::string& client,
                            const std::string& question) {
    const std::string prefix = client.starts_with("fd") ? "fd99::" : "10.99.0.";
    for (const auto* protocol : {"tcp", "udp"}) {
      for (const auto* host : {"1", "2"}) {
        if (vm == "r2")
          add_probe({lan.get(), client, prefix + host, protocol, 8080}, question, guest_port);
        if (vm == "r1")
          add_probe({lan.get(), client, prefix + host, protocol, 9090}, question, other_guest_port);
      }
      if (vm == "l2" && !client.starts_with("fd"))
        add_probe({lan.get(), client, "10.99.0.50", protocol, 444}, question, other_guest_port);
    }
  }

  std::string one_of(const std::vector<std::string>& all) { return all[random_() % all.size()]; }

  std::string random_rule() {
    const bool outbound = random_() % 3 == 0;
    const std::string own = outbound ? " --from" : " --to";
    const std::string peer = outbound ? " --to" : " --from";
    std::string out = outbound ? " --outbound" : "";
    out += one_of({"", "", " --deny"});
    out += one_of({"", "", "", " --tenant other"});
    out += one_of({"", own + " role=a", own + " role=b"});
    out += one_of({"", "", " --network " + one_of(networks_)});
    out += one_of({"", " --port 80", " --port 443", " --port 70-90/udp", " --protocol icmp",
                   " --protocol tcp"});
    const auto range =
        one_of({"any", "0.0.0.0/0", "::/0", "10.0.0.0/8", "10.77.0.0/16", "10.99.0.0/24",
                "10.99.0.1", "10.99.0.200", "198.51.100.0/24", "fd99::/64", "fd99::200",
                "fdc2::/16", vms_[random_() % vms_.size()].addresses[0]});
    return out + one_of({"", peer + " role=a", peer + " role=b", peer + "-tenant other",
                         peer + "-tenant default", peer + "-address " + range,
                         peer + "-address " + range, peer + "-address " + range});
  }

  std::string randomize() {
    std::vector<std::string> commands;
    for (; rules_ > 0; --rules_) ok("rule delete r" + std::to_string(rules_));
    for (const auto& network : networks_) {
      const auto inbound = one_of({"tenant", "tenant", "allow", "deny"});
      commands.push_back("network set " + network + " --inbound " + inbound + " --outbound " +
                         one_of({"allow", "allow", "allow", "tenant", "deny"}));
    }
    for (auto count = 4 + random_() % 12; count > 0; --count)
      commands.push_back("rule create r" + std::to_string(++rules_) + random_rule());
    std::string out;
    for (const auto& command : commands) {
      ok(command);
      out += command + "\n";
    }
    return out;
  }

  std::string differences_from(const std::vector<bool>& expected, std::chrono::milliseconds limit) {
    const auto seen = servers_.run(probes_, expected, limit);
    std::string out;
    for (std::size_t i = 0; i < seen.size() && out.size() < 3000; ++i)
      if (seen[i] != expected[i])
        out += "to " + probes_[i].to + ", vm explain " + questions_[i] + ": " +
               explain(questions_[i]) + "\n";
    return out;
  }

  std::uint64_t seed_ = 0;
  std::mt19937_64 random_;
  const std::vector<std::string> clients_{"10.99.0.200", "198.51.100.7", "fd99::200"};
  std::vector<std::string> networks_{"default", "shop"};  // those with a firewall
  std::vector<test_vm> vms_;
  std::vector<probe> probes_;
  std::vector<std::string> questions_;  // for each probe, the arguments of `vm explain`
  prober servers_;
  int rules_ = 0;
};

TEST_F(random_rules, on_routed_networks_and_a_lan_without_firewall) {
  add_vms(false);
  compare(12);
}

TEST_F(random_rules, on_routed_networks_a_lan_and_a_vlan) {
  if (!has_bridge_firewall() || !has_vlans())
    GTEST_SKIP() << "this kernel has no firewall on bridges";
  filter_lan();
  add_vms(true);
  compare(20);
}

}  // namespace
}  // namespace blixard::lan_tests

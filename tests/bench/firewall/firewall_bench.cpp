// The cost of 1,000 firewall rules, on a bridge and on a routed network. Needs root.
//
// Two sites of two hosts each are built from network namespaces. In one, a server VM has 1,000
// rules, of which only the last allows the client; the other has no rules, and its bridge no
// firewall. One thread drives both ends of TCP connections between VMs on different hosts,
// alternating between the sites. The counters are median ratios of speed per CPU time, with rules /
// without: `stream` for bytes through one connection, and `connections` for opening and closing
// connections. The other rules differ in their port (`routed`, `bridge`), in their address and port
// (`routed_addresses`), or in the label of their peers (`routed_labels`), which is the worst case.
// `host_protection` compares two sites without rules in the same way: one that
// protects its hosts, and one at the feature level before.
#include <benchmark/benchmark.h>

#include <algorithm>
#include <ctime>
#include <map>
#include <vector>

#include "tests/unit/combined/networks/lan_hosts.hpp"
#include "tests/unit/combined/networks/probes.hpp"

namespace blixard::lan_tests {
namespace {

constexpr int server_port = 80;

enum class rules_differ : std::uint8_t { in_port, in_address, in_label };

class site : lan_hosts {
 public:
  explicit site(std::uint32_t level = limits::level) : lan_hosts(level) {}

  /// Returns false if this kernel cannot enforce the rules.
  bool build(const std::string& network, int rules, rules_differ how) {
    SetUp();
    if (network == "lan" && !has_bridge_firewall()) return false;
    if (rules != 0)
      ok("network set " + network + " --inbound deny" + (network == "lan" ? " --firewall on" : ""));
    client_ = boot("client", 1, "--network " + network).nics(0).address();
    server_ = boot("server", 2, "--label role=server --network " + network).nics(0).address();
    for (int i = 1; i < rules; ++i)
      ok("rule create r" + std::to_string(i) + " --to role=server --port " +
         std::to_string(1999 + 2 * i) + peers_of_rule(i, i == 1 ? rules_differ::in_port : how));
    if (rules != 0) ok("rule create z --to role=server --port 80 --from-address " + client_);
    send_state();
    prober probes;
    const auto opens = [&](int port) {
      return probes.succeeds({&guests.at("client"), client_, server_, "tcp", port});
    };
    for (const int port : {81, 2001}) probes.serve(guests.at("server"), server_, port);
    eventually("the rules are in force", [&] { return opens(2001) && opens(81) == (rules == 0); });
    listener_ = guests.at("server").in([] { return unique_fd{::socket(AF_INET, SOCK_STREAM, 0)}; });
    const socket_address own{server_, server_port};
    return ::bind(listener_.get(), own.get(), own.size) == 0 && ::listen(listener_.get(), 8) == 0;
  }

  void stream() const {
    std::vector<char> data(64 << 10);
    guests.at("client").in([&] {
      const auto [client, server] = connect();
      for (int i = 0; i < 1000; ++i) {
        const auto sent = ::send(client.get(), data.data(), data.size(), 0);
        ASSERT_EQ(::recv(server.get(), data.data(), data.size(), MSG_WAITALL), sent);
      }
    });
  }
  void open_connections() const {
    guests.at("client").in([&] {
      for (int i = 0; i < 200; ++i) (void)connect();
    });
  }

 private:
  void TestBody() override {}

  [[nodiscard]] std::string peers_of_rule(int number, rules_differ how) const {
    if (how == rules_differ::in_label) return " --from role=r" + std::to_string(number);
    if (how == rules_differ::in_port) return " --from-address " + client_;
    return " --from-address 198.18." + std::to_string(number / 100) + "." +
           std::to_string(number % 100 * 2);
  }

  [[nodiscard]] std::pair<unique_fd, unique_fd> connect() const {
    unique_fd client{::socket(AF_INET, SOCK_STREAM, 0)};
    const linger reset{1, 0};  // leaves no connection in TIME_WAIT
    ::setsockopt(client.get(), SOL_SOCKET, SO_LINGER, &reset, sizeof reset);
    const socket_address to{server_, server_port};
    EXPECT_EQ(::connect(client.get(), to.get(), to.size), 0);
    return {std::move(client), unique_fd{::accept(listener_.get(), nullptr, nullptr)}};
  }

  std::string client_, server_;
  unique_fd listener_;
};

/// The kernel handles the packets of both hosts in the thread that sends them.
double cpu_time_of(const site& where, void (site::*work)() const) {
  const auto start = std::clock();
  (where.*work)();
  return static_cast<double>(std::clock() - start);
}

void compare_sites(benchmark::State& run, const std::string& network, int rules, rules_differ how,
                   std::uint32_t baseline_level) {
  site without{baseline_level};
  site with;
  if (::geteuid() != 0 || !without.build(network, 0, how) || !with.build(network, rules, how)) {
    run.SkipWithError("needs root, and a kernel with this firewall");
    return;
  }
  std::map<std::string, std::vector<double>> ratios;
  for ([[maybe_unused]] auto _ : run)
    for (const auto& [name, work] :
         {std::pair{"stream", &site::stream}, std::pair{"connections", &site::open_connections}}) {
      const auto baseline = cpu_time_of(without, work);
      ratios[name].push_back(baseline / cpu_time_of(with, work));
    }
  for (auto& [name, all] : ratios) {
    std::ranges::sort(all);
    run.counters[name] = all[all.size() / 2];
  }
}

void thousand_rules(benchmark::State& run, const std::string& network, rules_differ how) {
  compare_sites(run, network, 1000, how, limits::level);
}
void host_protection(benchmark::State& run) {
  compare_sites(run, "default", 0, {}, host_protection_level - 1);
}
BENCHMARK(host_protection)->Iterations(45);
BENCHMARK_CAPTURE(thousand_rules, bridge, "lan", rules_differ::in_port)->Iterations(15);
BENCHMARK_CAPTURE(thousand_rules, routed, "default", rules_differ::in_port)->Iterations(15);
BENCHMARK_CAPTURE(thousand_rules, routed_addresses, "default", rules_differ::in_address)
    ->Iterations(15);
BENCHMARK_CAPTURE(thousand_rules, routed_labels, "default", rules_differ::in_label)->Iterations(15);

}  // namespace
}  // namespace blixard::lan_tests

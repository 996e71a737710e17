// What one new VM costs the hosts' network code, beside 10,000 running VMs and without them. Needs
// root.
//
// Each site has two hosts in network namespaces, with rules and a service. The other VMs run on a
// third node, so both hosts have routes and set elements for them. The new VM starts on that node
// (`distant`) or on the first host (`local`). The counters are median CPU times of both hosts,
// including `ip` and `nft`, and their ratio.
#include <benchmark/benchmark.h>
#include <sys/resource.h>

#include <algorithm>
#include <chrono>
#include <map>
#include <string>
#include <thread>
#include <vector>

#include "tests/unit/combined/networks/lan_hosts.hpp"

namespace blixard::lan_tests {
namespace {

double used_cpu_ms() {
  double out = 0;
  for (const int who : {RUSAGE_SELF, RUSAGE_CHILDREN}) {
    rusage used{};
    ::getrusage(who, &used);
    for (const auto& time : {used.ru_utime, used.ru_stime})
      out += 1e3 * static_cast<double>(time.tv_sec) + 1e-3 * static_cast<double>(time.tv_usec);
  }
  return out;
}

class crowded_site : lan_hosts {
 public:
  explicit crowded_site(int vms) {
    SetUp();
    auto large = node(3, 2);
    large.mutable_capacity()->set_vcpus(100'000);
    large.mutable_capacity()->set_memory_bytes(100'000 * state::testing::GiB);
    register_node(large);
    for (const std::uint64_t id : {1, 2}) run_vm("web" + std::to_string(id), id, "--label app=web");
    ok("service create web --select app=web --publish 8080:80");
    for (int i = 0; i < 20; ++i)
      ok("rule create r" + std::to_string(i) + " --to app=web --from team=" + std::to_string(i) +
         " --port 80");
    for (int i = 0; i < vms; ++i)
      run_vm("old" + std::to_string(i), 3, "--label team=" + std::to_string(i % 20));
    (void)cost_of_new_vm(3);
  }

  double cost_of_new_vm(std::uint64_t on) {
    const auto address =
        run_vm("new" + std::to_string(++count_), on, "--label team=1").nics(0).address();
    const auto before = used_cpu_ms();
    send_state();
    // The hosts look at the kernel's notifications about their own changes within this time.
    std::this_thread::sleep_for(std::chrono::milliseconds{700});
    const auto cost = used_cpu_ms() - before;
    for (const auto& h : hosts)
      eventually("the VM has a route", [&] {
        return h.second.where.tool("ip route get " + address).find(" dev bx") != std::string::npos;
      });
    return cost;
  }

 private:
  void TestBody() override {}

  int count_ = 0;
};

double median_of(std::vector<double> all) {
  std::ranges::sort(all);
  return all[all.size() / 2];
}

void new_vm(benchmark::State& run) {
  if (::geteuid() != 0 || !network::may_create_namespaces()) return run.SkipWithError("needs root");
  crowded_site empty{0};
  crowded_site crowded{10'000};
  std::map<std::string, std::pair<std::vector<double>, std::vector<double>>> costs;
  for ([[maybe_unused]] auto _ : run)
    for (const auto& [name, on] : {std::pair{"distant", 3U}, std::pair{"local", 1U}}) {
      costs[name].first.push_back(empty.cost_of_new_vm(on));
      costs[name].second.push_back(crowded.cost_of_new_vm(on));
    }
  for (const auto& [name, both] : costs) {
    run.counters[name + "_ms"] = median_of(both.second);
    run.counters[name] = median_of(both.second) / median_of(both.first);
  }
}
BENCHMARK(new_vm)->Iterations(9);

}  // namespace
}  // namespace blixard::lan_tests

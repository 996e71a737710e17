// Measures the CPU that a node spends on VM statistics, as a percentage of one core (`percent`). It
// does two minutes' worth of sampling on real processes and files, with a scrape of /metrics/vms
// every 15 s. The target for 300 VMs is 1 %. The time that QEMU and the guests need to answer is
// not included.
#include <benchmark/benchmark.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <csignal>
#include <string>
#include <vector>

#include "messages/check.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/os/clocks.hpp"
#include "runtime/base/os/process.hpp"
#include "runtime/guard/shared/qmp.hpp"
#include "runtime/stats/exposition.hpp"
#include "runtime/vm/guest/guest_stats.hpp"

namespace blixard::stats {
namespace {

constexpr std::uint64_t scrape_every_ms = 15'000;
constexpr std::string_view balloon_line =
    R"({"return": {"stats": {"stat-htlb-pgalloc": 0, "stat-swap-out": 0, "stat-available-memory": )"
    R"(113999872, "stat-htlb-pgfail": 0, "stat-free-memory": 120123392, "stat-minor-faults": 3114, )"
    R"("stat-major-faults": 0, "stat-total-memory": 156323840, "stat-swap-in": 0, )"
    R"("stat-disk-caches": 3321856}, "last-update": 1798250000}, "id": 7})";
constexpr std::string_view agent_line =
    R"({"return": [{"name": "vda15", "total-bytes": 129718272, "mountpoint": "/boot/efi", "disk": )"
    R"([{"bus-type": "virtio", "bus": 0, "unit": 0, "dev": "/dev/vda15", "target": 0}], )"
    R"("used-bytes": 12134400, "type": "vfat"}, {"name": "vda1", "total-bytes": 9876543210, )"
    R"("mountpoint": "/", "disk": [{"bus-type": "virtio", "bus": 0, "unit": 0, "dev": "/dev/vda1", )"
    R"("target": 0}], "used-bytes": 1234567890, "type": "ext4"}]})";

/// Idle processes, each with a separate parent, like VMs under their guards.
class idle_processes {
 public:
  explicit idle_processes(std::int64_t count) {
    for (std::int64_t i = 0; i < count; ++i) add();
  }
  ~idle_processes() {
    for (const auto& one : all_) {
      ::kill(static_cast<pid_t>(one.pid), SIGKILL);
      ::waitpid(static_cast<pid_t>(one.ancestor), nullptr, 0);
    }
  }
  idle_processes(const idle_processes&) = delete;
  idle_processes& operator=(const idle_processes&) = delete;
  [[nodiscard]] const std::vector<source>& all() const { return all_; }

 private:
  void add() {
    std::array<int, 2> ends{};
    CHECK_EQ(::pipe(ends.data()), 0);
    const unique_fd read_end{ends[0]};
    const unique_fd write_end{ends[1]};
    const pid_t parent = ::fork();
    CHECK(parent >= 0);
    pid_t child = 0;
    if (parent == 0) {
      child = ::fork();
      ::prctl(PR_SET_PDEATHSIG, SIGKILL);
      if (child == 0) ::pause();
      ::_exit(::write(write_end.get(), &child, sizeof child) > 0 && ::wait(nullptr) > 0 ? 0 : 1);
    }
    CHECK(::read(read_end.get(), &child, sizeof child) > 0 && child > 0);
    all_.push_back({.pid = static_cast<std::uint64_t>(child),
                    .pid_start = process_start_time(child).value_or(0),
                    .ancestor = static_cast<std::uint64_t>(parent)});
  }

  std::vector<source> all_;
};

void record_guest_stats(recorder& node, std::uint64_t count, moment now) {
  for (std::uint64_t id = 1; id <= count; ++id) {
    if (now.steady_ms % guest_memory_every_ms == 0)
      node.set_guest_memory(vm_id{id},
                            vm::guest_memory_in(vm::parse_qmp(balloon_line).text)->used_bytes, now);
    if (now.steady_ms % guest_files_every_ms == 0)
      node.set_guest_file_systems(vm_id{id}, vm::file_systems_in(vm::parse_qmp(agent_line).text),
                                  now);
  }
}

void two_minutes(benchmark::State& state) {
  const idle_processes processes{state.range(0)};
  const bool has_guests = state.range(1) != 0;
  recorder node{"/"};
  std::uint64_t count = 0;
  for (auto where : processes.all()) {
    auto one = std::make_shared<pb::Vm>();
    one->set_id(++count);
    one->mutable_spec()->set_tenant("default");
    one->mutable_spec()->set_name("web-" + std::to_string(count));
    if (has_guests) where = {where.pid, where.pid_start, 0, 0, {"/etc/passwd"}, {"lo"}, {}};
    node.track(std::move(one), std::move(where));
  }
  moment now;
  const auto began_ns = time_of(CLOCK_THREAD_CPUTIME_ID);
  for ([[maybe_unused]] auto turn : state)
    for (std::uint64_t passed = 0; passed < guest_files_every_ms; passed += measure_every_ms) {
      now.steady_ms += measure_every_ms;
      if (has_guests) record_guest_stats(node, count, now);
      node.measure(now);
      if (passed % scrape_every_ms == 0) benchmark::DoNotOptimize(exposition_of(node.all(now)));
    }
  const auto spent_ms = static_cast<double>(time_of(CLOCK_THREAD_CPUTIME_ID) - began_ns) / 1e6;
  state.counters["percent"] = 100 * spent_ms / static_cast<double>(now.steady_ms);
  CHECK(is_known(now_of(node.all(now).back().stats, pb::Figure::CPU)));
}
BENCHMARK(two_minutes)
    ->ArgNames({"vms", "guests"})
    ->ArgsProduct({{3, 300}, {0, 1}})
    ->Unit(benchmark::kMillisecond);

}  // namespace
}  // namespace blixard::stats

// Measures the cost of scheduling one night of backups, on the leader and in the state machine.
//
// The arguments are the numbers of nodes and VMs. No data is backed up: each run ends immediately.
#include <benchmark/benchmark.h>

#include <algorithm>
#include <chrono>
#include <string>

#include "messages/domain/principal.hpp"
#include "messages/proto.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/consensus/controllers/policy_controller.hpp"
#include "runtime/state/rules/data/policy_view.hpp"

namespace blixard::state {
namespace {

using clock = std::chrono::steady_clock;

void apply_command(machine& sm, const slice& command) {
  pb::Command c;
  CHECK(parse(c, command));
  sm.apply({term{1}, sm.applied_index().next(), entry_kind::normal,
            to_slice(principal::of_node(node_id{1}).signs(c))});
}

machine with_policy(std::uint64_t nodes, std::uint64_t vms) {
  machine sm;
  pb::Command c;
  auto& node = *c.mutable_node_register()->mutable_node();
  node.set_incarnation(1);
  node.set_level(limits::level);
  node.mutable_capacity()->set_vcpus(256);
  node.mutable_capacity()->set_memory_bytes(256 * limits::GiB);
  node.mutable_capacity()->set_disk_bytes(256 * limits::GiB);
  node.add_backends(pb::BACKEND_QEMU);
  for (std::uint64_t id = 1; id <= nodes; ++id) {
    node.set_id(id);
    apply_command(sm, to_slice(c));
  }
  c.mutable_cluster_level()->set_level(limits::level);
  apply_command(sm, to_slice(c));
  auto& create = *c.mutable_vm_create();
  create.mutable_spec()->set_disk_bytes(limits::MiB);
  for (std::uint64_t i = 0; i < vms; ++i) {
    create.mutable_spec()->set_name("vm" + std::to_string(i));
    create.mutable_decision()->set_node(1 + i % nodes);
    apply_command(sm, to_slice(c));
  }
  c.mutable_policy_create()->set_secrets("s");
  auto& policy = *c.mutable_policy_create()->mutable_policy();
  policy.set_name("nightly");
  policy.set_zone("UTC");
  policy.set_url("/t");
  policy.mutable_keep()->set_days(7);
  apply_command(sm, to_slice(c));
  return sm;
}

/// Ends all current runs and returns their number.
std::uint64_t end_runs(machine& sm, std::uint64_t nodes) {
  std::uint64_t ended = 0;
  pb::Command c;
  for (std::uint64_t id = 1; id <= nodes; ++id)
    if (const auto* run = sm.policies().run_on(node_id{id})) {
      c.mutable_run_end()->set_id(run->id());
      c.mutable_run_end()->set_node(id);
      apply_command(sm, to_slice(c));
      ++ended;
    }
  return ended;
}

void a_night(benchmark::State& state) {
  const auto nodes = static_cast<std::uint64_t>(state.range(0));
  const auto vms = static_cast<std::uint64_t>(state.range(1));
  auto sm = with_policy(nodes, vms);
  consensus::policy_controller leader;
  std::int64_t unix_ms = 1;
  std::uint64_t now_ns = 0;
  clock::duration longest{};
  const auto look = [&] {
    const auto began = clock::now();
    for (const auto& c : leader.due(sm, unix_ms, now_ns += 1'000'000'000)) apply_command(sm, c);
    longest = std::max(longest, clock::now() - began);
  };
  look();
  for (auto _ : state) {
    unix_ms += 86'400'000;
    for (std::uint64_t done = 0, looks = 0; done < vms; done += end_runs(sm, nodes)) {
      if (++looks > 100 + 10 * vms) return state.SkipWithError("not all VMs were backed up");
      look();
    }
  }
  state.counters["longest_look_ms"] = std::chrono::duration<double, std::milli>(longest).count();
}
BENCHMARK(a_night)->Args({10, 100})->Args({100, 10'000})->Unit(benchmark::kMillisecond);

}  // namespace
}  // namespace blixard::state

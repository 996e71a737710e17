// Measures the check of whether the cluster can tolerate a node failure, and the placement of a
// failed node's VMs.
//
// The arguments are the numbers of nodes and VMs. No VM has a disk, so every node is a candidate
// for every VM. The VMs have four sizes. In `whole_survey_of_spread_vms` they are spread over
// zones, so that each placement scans all nodes, which is the worst case.
#include <benchmark/benchmark.h>

#include <algorithm>
#include <chrono>
#include <string>

#include "messages/domain/principal.hpp"
#include "messages/proto.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/consensus/controllers/place_command.hpp"
#include "runtime/consensus/controllers/placement_controller.hpp"
#include "runtime/state/rules/cluster/survey.hpp"

namespace blixard::state {
namespace {

void apply_command(machine& sm, const pb::Command& c) {
  sm.apply({term{1}, sm.applied_index().next(), entry_kind::normal,
            to_slice(principal::of_node(node_id{UINT64_MAX}).signs(c))});
}

machine cluster_of(const benchmark::State& state, bool is_spread = false) {
  const auto nodes = static_cast<std::uint64_t>(state.range(0));
  machine sm;
  pb::Command c;
  for (std::uint64_t id = 1; id <= nodes; ++id) {
    auto& node = *c.mutable_node_register()->mutable_node();
    node.set_id(id);
    node.set_incarnation(1);
    node.set_level(limits::level);
    node.mutable_capacity()->set_vcpus(64);
    node.mutable_capacity()->set_memory_bytes(256 * limits::GiB);
    if (node.backends().empty()) node.add_backends(pb::BACKEND_PROCESS);
    apply_command(sm, c);
  }
  c.mutable_cluster_level()->set_level(limits::level);
  apply_command(sm, c);
  auto& create = *c.mutable_vm_create();
  create.mutable_spec()->mutable_process()->add_argv("/bin/true");
  for (std::uint64_t i = 0; i < static_cast<std::uint64_t>(state.range(1)); ++i) {
    create.mutable_spec()->set_name("vm" + std::to_string(i));
    create.mutable_spec()->set_vcpus(static_cast<std::uint32_t>(1 + i / nodes % 4));
    create.mutable_spec()->set_priority(static_cast<std::uint32_t>(i * 7 % 1000));
    if (is_spread) {
      auto& placement = *create.mutable_spec()->mutable_placement();
      placement.set_anti_affinity_group("group" + std::to_string(i / 10));
      placement.set_spread("zone");
    }
    create.mutable_decision()->set_node(1 + i % nodes);
    apply_command(sm, c);
  }
  return sm;
}

/// The whole check. It runs on the planner, which does other work between steps.
void measure_survey(benchmark::State& state, const machine& sm) {
  using clock = std::chrono::steady_clock;
  clock::duration longest{};
  for (auto _ : state) {
    survey all{sm.for_hosts(), sm.applied_index()};
    for (bool more = true; more;) {
      const auto began = clock::now();
      more = all.proceed();
      longest = std::max(longest, clock::now() - began);
    }
    std::uint64_t placed = 0;
    const auto reserve = all.shown(sm.for_hosts(), {}, {});
    for (const auto& node : reserve.nodes()) placed += node.counts(pb::Fate::STARTS);
    if (std::cmp_not_equal(placed, state.range(1))) state.SkipWithError("not all VMs were placed");
  }
  state.counters["longest_step_us"] = std::chrono::duration<double, std::micro>(longest).count();
}
void whole_survey(benchmark::State& state) { measure_survey(state, cluster_of(state)); }
void whole_survey_of_spread_vms(benchmark::State& state) {
  measure_survey(state, cluster_of(state, true));
}
BENCHMARK(whole_survey)->Args({10, 100})->Args({1'000, 10'000})->Unit(benchmark::kMillisecond);
BENCHMARK(whole_survey_of_spread_vms)
    ->Args({10, 100})
    ->Args({1'000, 10'000})
    ->Unit(benchmark::kMillisecond);

/// The part that runs on the I/O loop for each `cluster status`.
void survey_in_a_status(benchmark::State& state) {
  const auto sm = cluster_of(state);
  survey all{sm.for_hosts(), sm.applied_index()};
  while (all.proceed()) {
  }
  for (auto _ : state) benchmark::DoNotOptimize(all.shown(sm.for_hosts(), {}, {}));
}
BENCHMARK(survey_in_a_status)
    ->Args({10, 100})
    ->Args({1'000, 10'000})
    ->Unit(benchmark::kMicrosecond);

/// Places one batch of the failed nodes' VMs. This runs on the planner.
void place_a_turn(benchmark::State& state) {
  auto sm = cluster_of(state);
  for (std::uint64_t id = 1; id <= static_cast<std::uint64_t>(state.range(0)) / 10; ++id) {
    pb::Command c;
    c.mutable_node_down()->set_node(id);
    c.mutable_node_down()->set_incarnation(1);
    apply_command(sm, c);
  }
  const auto due = consensus::placement_controller{}.due(sm, 0, 1);
  for (auto _ : state) benchmark::DoNotOptimize(consensus::place_commands(*sm.inventory(), due));
  state.counters["vms"] = static_cast<double>(due.size());
}
BENCHMARK(place_a_turn)->Args({10, 100})->Args({1'000, 10'000})->Unit(benchmark::kMillisecond);

}  // namespace
}  // namespace blixard::state

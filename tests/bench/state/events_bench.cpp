// Measures events: the memory of a full event table, a list that scans all of it, and the failure
// of a node with 3,000 VMs.
#include <benchmark/benchmark.h>
#include <malloc.h>

#include <string>

#include "messages/domain/principal.hpp"
#include "messages/limits.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/machine.hpp"

namespace blixard::state {
namespace {

void run(machine& sm, const pb::Command& c) {
  sm.apply({term{1}, sm.applied_index().next(), entry_kind::normal,
            slice::copy_of(principal::of_node(node_id{1}).signs(c).SerializeAsString())});
}

machine single_node_cluster(std::uint32_t level) {
  machine sm;
  pb::Command c;
  auto& node = *c.mutable_node_register()->mutable_node();
  node.set_id(1);
  node.set_incarnation(1);
  node.set_level(limits::level);
  node.add_backends(pb::BACKEND_QEMU);
  node.mutable_capacity()->set_vcpus(1U << 20U);
  node.mutable_capacity()->set_memory_bytes(std::uint64_t{1} << 45U);
  run(sm, c);
  c.mutable_cluster_level()->set_level(level);
  run(sm, c);
  return sm;
}

/// Applies commands that fail, so that they store only an event. Each name is `name_bytes` long.
void fill_stream(machine& sm, int events, std::size_t name_bytes) {
  const std::string name(name_bytes, 'n');
  pb::Command c;
  c.set_time_ms(1'800'000'000'000);
  c.mutable_who()->set_name(name);
  c.mutable_who()->set_from("192.168.100.200:54321");
  c.mutable_who()->set_token("7f3a9c");
  c.mutable_disk_attach()->set_tenant(name);
  c.mutable_disk_attach()->set_name(name);
  c.mutable_disk_attach()->set_vm(name);
  for (int i = 0; i < events; ++i) run(sm, c);
}

/// The target is at most 45 MB, for names of any length.
void full_stream(benchmark::State& state) {
  for (auto _ : state) {
    const auto before = mallinfo2().uordblks;
    auto sm = single_node_cluster(limits::level);
    fill_stream(sm, static_cast<int>(state.range(0)), static_cast<std::size_t>(state.range(1)));
    state.counters["MB"] = static_cast<double>(mallinfo2().uordblks - before) / 1e6;
    state.counters["kept"] = static_cast<double>(sm.size().events);
  }
}
BENCHMARK(full_stream)->Args({1000, 8})->Args({120'000, 8})->Args({120'000, 63})->Iterations(1);

/// Lists events with a filter that matches none. A node runs all but the first steps off its I/O
/// loop.
void list_of_none(benchmark::State& state) {
  auto sm = single_node_cluster(limits::level);
  fill_stream(sm, static_cast<int>(state.range(0)), 8);
  pb::Query q;
  q.mutable_event_list()->set_name("other");
  for (auto _ : state) benchmark::DoNotOptimize(sm.answer_own(q));
}
BENCHMARK(list_of_none)->Arg(1000)->Arg(120'000)->Unit(benchmark::kMillisecond);

/// Applies the entry that marks the node as down, at feature level 1 (no events) and at level 2.
void host_dies(benchmark::State& state) {
  for (auto _ : state) {
    state.PauseTiming();
    auto sm = single_node_cluster(static_cast<std::uint32_t>(state.range(0)));
    pb::Command c;
    for (int i = 0; i < 3000; ++i) {
      c.mutable_vm_create()->mutable_spec()->set_name("vm-" + std::to_string(i));
      run(sm, c);
    }
    c.mutable_node_down()->set_node(1);
    c.mutable_node_down()->set_incarnation(1);
    const auto before = sm.size().events;
    state.ResumeTiming();
    run(sm, c);
    state.PauseTiming();
    state.counters["events"] = static_cast<double>(sm.size().events - before);
    sm = {};
    state.ResumeTiming();
  }
}
BENCHMARK(host_dies)->Arg(1)->Arg(2)->Iterations(3)->Unit(benchmark::kMillisecond);

}  // namespace
}  // namespace blixard::state

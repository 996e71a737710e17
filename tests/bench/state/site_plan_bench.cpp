// Measures the plan of `backup restore --all`, from the manifests to the nodes of each VM.
//
// The argument is the number of VMs. They are in anti-affinity groups of ten, of which half are
// soft members. No request is sent, and no backup is read.
#include <benchmark/benchmark.h>

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "messages/check.hpp"
#include "messages/domain/principal.hpp"
#include "messages/proto.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/backups/archive/manifest.hpp"
#include "runtime/cli/commands/data/site_plan.hpp"
#include "runtime/cli/commands/data/site_trial.hpp"
#include "runtime/cli/core/commands.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::cli {
namespace {

constexpr std::int64_t taken_ms = 1'700'000'000'000;
constexpr int rules = 10;

pb::Vm site_member(const std::string& name, std::int64_t number) {
  pb::Vm vm;
  auto& spec = *vm.mutable_spec();
  spec.set_tenant("default");
  spec.set_name(name);
  spec.set_backend(pb::BACKEND_QEMU);
  spec.set_vcpus(1);
  spec.set_memory_bytes(limits::GiB);
  spec.set_disk_bytes(limits::GiB);
  spec.set_copies(2);
  spec.mutable_placement()->set_anti_affinity_group("group" + std::to_string(number / 10));
  spec.mutable_placement()->set_soft(number % 2 == 0);
  auto& label = *spec.add_labels();
  label.set_key("app");
  label.set_value(name);
  vm.add_disks()->set_bytes(limits::GiB);
  return vm;
}

/// The cluster has `others` VMs already, and the rules of the backups would affect the last one.
site_plan with_manifests(std::int64_t vms, std::int64_t others) {
  site_plan plan{*parse_command(std::vector<std::string>{"backup", "restore", "--all"}), {}};
  for (std::int64_t i = 0; i < others; ++i)
    plan.add_existing(site_member(i == 0 ? "zz" : "other" + std::to_string(i), i));
  pb::StoreReport stores;
  for (std::int64_t i = 0; i < vms; ++i) {
    auto& store = *stores.add_stores();
    store.set_tenant("default");
    store.set_vm("vm" + std::to_string(i));
  }
  CHECK(plan.add_stores(stores));
  for (std::int64_t i = 0; auto& vm : plan.vms) {
    archive::manifest m{.taken_ms = taken_ms, .has_layers = true};
    archive::record_vm(site_member(vm.name, i++), m);
    m.was_running = true;
    m.files.push_back({.disk = {}, .path = {}, .disk_bytes = limits::GiB, .sha256 = {}});
    for (int r = 0; r < rules && others != 0; ++r) {
      auto& rule = m.rules.emplace_back();
      rule.set_name("rule" + std::to_string(r));
      rule.set_to_tenant("default");
      auto& wanted = *rule.add_to();
      wanted.set_key("app");
      wanted.set_value("zz");
    }
    auto listed = std::make_shared<pb::Answer>();
    listed->mutable_store_report()->set_manifest(archive::text_of(m));
    auto& backup = *listed->mutable_store_report()->add_backups();
    backup.set_taken_ms(taken_ms);
    backup.mutable_store()->set_is_ours(true);
    plan.add_manifest(vm, {.answer = listed});
    CHECK(!vm.result);
  }
  return plan;
}

pb::Command from_a_node(const pb::Command& c) { return principal::of_node(node_id{1}).signs(c); }

state::machine with_nodes(std::uint64_t nodes) {
  state::machine sm;
  pb::Command c;
  const auto apply = [&] {
    sm.apply({term{1}, sm.applied_index().next(), entry_kind::normal, to_slice(from_a_node(c))});
  };
  auto& node = *c.mutable_node_register()->mutable_node();
  node.set_incarnation(1);
  node.set_level(limits::level);
  node.mutable_capacity()->set_vcpus(256);
  node.mutable_capacity()->set_memory_bytes(256 * limits::GiB);
  node.mutable_capacity()->set_disk_bytes(1024 * limits::GiB);
  node.add_backends(pb::BACKEND_QEMU);
  for (std::uint64_t id = 1; id <= nodes; ++id) {
    node.set_id(id);
    apply();
  }
  c.mutable_cluster_level()->set_level(limits::level);
  apply();
  return sm;
}

/// The second argument is the number of VMs that exist already.
void ordering(benchmark::State& state) {
  const auto read = with_manifests(state.range(0), state.range(1));
  for (auto _ : state) {
    state.PauseTiming();
    auto plan = read;
    state.ResumeTiming();
    plan.select(taken_ms);
    plan.finish();
  }
}
BENCHMARK(ordering)
    ->Args({100, 100})
    ->Args({2'000, 0})
    ->Args({2'000, 2'000})
    ->Unit(benchmark::kMillisecond);

/// Includes the dry run on the node, which has 20 nodes to choose from.
void placing(benchmark::State& state) {
  auto ordered = with_manifests(state.range(0), 0);
  ordered.select(taken_ms);
  ordered.finish();
  const auto sm = with_nodes(20);
  for (auto _ : state) {
    auto plan = ordered;
    site_trial trial{plan};
    for (pb::Answer answer; !answer.has_trials() || trial.take(answer.trials());) {
      pb::Query query;
      CHECK(parse(query, trial.next_request({}).body));
      std::vector<pb::Command> commands;
      for (pb::Command c; const auto& bytes : query.trials().commands()) {
        CHECK(c.ParseFromString(bytes));
        c.mutable_backup_return()->set_tried_on(1);
        commands.push_back(from_a_node(c));
      }
      answer = sm.scratch_copy().dry_run(commands);
      CHECK(answer.has_trials());
      state.counters["answer_bytes"] = static_cast<double>(answer.ByteSizeLong());
    }
    trial.conclude(false);
    for (const auto& vm : plan.vms)
      if (vm.result) return state.SkipWithError(vm.result->failure.message.c_str());
  }
}
BENCHMARK(placing)->Arg(100)->Arg(2'000)->Unit(benchmark::kMillisecond);

}  // namespace
}  // namespace blixard::cli

// After the end of one run in eight: what `cluster status` says of a host is what happens.
//
// The healed cluster is filled with VMs of all sizes and priorities, in groups and with disks,
// until not all of them could go elsewhere. Then the host dies of which the survey says the worst.
// Exactly the VMs that it has named wait, and all others are where `cluster plan` has said.
#include <algorithm>
#include <map>
#include <string>

#include "messages/proto.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/rules/cluster/survey.hpp"
#include "tests/sim/world.hpp"

namespace blixard::sim {

struct world::failover {
  static constexpr std::uint64_t quiet_ns = 60 * tick_ns;  // in which a leader asks again
  static constexpr std::uint64_t timeout_ns = 20'000 * ms;

  world& w;

  [[nodiscard]] const state::machine& state() const { return w.leader()->machine(); }

  /// Until it holds, with a leader whose VMs and nodes have not changed for a while.
  template <class Holds>
  bool settles(Holds holds) {
    state::host_view last;
    auto since = w.now_;
    for (const auto until = w.now_ + timeout_ns; w.now_ < until;) {
      for (const auto next = w.now_ + 5 * tick_ns; w.now_ < next;) w.step();
      const bool is_same = w.leader() != nullptr && state().for_hosts() == last && holds();
      if (!is_same) since = w.now_;
      if (w.now_ - since >= quiet_ns) return true;
      if (w.leader() != nullptr) last = state().for_hosts();
    }
    return false;
  }

  /// All that the state has as up is, so that nothing but the one failure is to come.
  [[nodiscard]] bool is_whole() const {
    bool all = state().inventory()->level == limits::level && !state().former_nodes_may_run();
    state().inventory()->nodes.for_each([&](const state::node_usage& n) {
      if (!state::is_healthy(*n.info)) return;
      all =
          all && w.is_up(n.id) && !n.info->removed() && !n.info->draining() && !n.info->returning();
    });
    return all;
  }

  [[nodiscard]] pb::VmSpec drawn_vm(std::uint64_t n) const {
    auto& d = w.dice_;
    pb::VmSpec spec;
    spec.set_name("load" + std::to_string(n));
    spec.set_backend(pb::BACKEND_PROCESS);
    spec.mutable_process()->add_argv("/bin/true");
    spec.set_vcpus(static_cast<std::uint32_t>(2 + d.below(16)));
    spec.set_priority(static_cast<std::uint32_t>(d.below(4) * 300));
    auto& placement = *spec.mutable_placement();
    placement.set_strategy(static_cast<pb::Strategy>(d.below(pb::STRATEGY_MANUAL)));
    if (d.one_in(8)) placement.set_anti_affinity_group("pair");
    if (d.one_in(12)) spec.set_disk_bytes(1ULL << 20);
    return spec;
  }

  void fill() const {
    const auto at = w.leader()->core().id();
    // All that is left without one node, so that a few VMs of each node fit elsewhere and a few
    // not.
    const auto sums = state().inventory()->sums;
    const auto room = sums.capacity.vcpus - sums.capacity.vcpus / std::max(sums.nodes_healthy, 1UL);
    for (std::uint64_t n = 0, taken = sums.allocated.vcpus; taken < room; ++n) {
      pb::Command c;
      auto& create = *c.mutable_vm_create();
      *create.mutable_spec() = drawn_vm(n);
      taken += create.spec().vcpus();
      create.set_uuid("machine" + std::to_string(100'000'000 + n));
      create.set_disk_id("disk-of" + std::to_string(100'000'000 + n));
      c.mutable_who()->set_node(at.value());
      w.at_once(at, [&c](driver& d) {
        d.request({.client = 0, .attempt = UINT64_MAX, .read = false, .body = to_slice(c)});
      });
    }
  }

  /// Of the nodes without which the cluster goes on, the one that most VMs would wait for.
  [[nodiscard]] pb::Forecast worst_host() const {
    const auto view = state().for_hosts();
    const auto conf = w.leader()->core().configuration();
    state::survey all{view, state().applied_index()};
    while (all.go_on()) {
    }
    // Beside witnesses the only other copy of an entry may be on the node that dies.
    const state::eyes see = [&](node_id id) {
      const bool can_lead = w.is_up(id) && !conf.is_witness(id);
      return state::node_sight{
          .answers = can_lead,
          .recovering = can_lead && w.members_.at(id).process->core().recovering(),
          .votes = conf.is_voter(id)};
    };
    pb::Forecast worst;
    const auto reserve = all.shown(view, see, {});
    for (const auto& one : reserve.nodes())
      if (!conf.joint() && one.voters_left() > one.voters() / 2 &&
          state::is_healthy(*state().node(node_id{one.node()})) &&
          (worst.node() == 0 || one.vms_size() > worst.vms_size()))
        worst = one;
    return worst;
  }

  /// By name: the node that each VM is to have afterwards; 0: it waits.
  [[nodiscard]] std::map<std::string, std::uint64_t> foreseen(const pb::Forecast& said) const {
    std::map<std::string, std::uint64_t> out;
    state().for_hosts().vms.for_each([&](const state::vm_item& i) {
      if (i.vm->desired() == pb::DESIRED_RUNNING)
        out[i.vm->spec().tenant() + "/" + i.vm->spec().name()] = i.vm->node();
    });
    pb::Query q;
    q.mutable_cluster_plan()->add_fail(said.node());
    const auto plan = state().answer(q);
    for (const auto& outcome : plan.forecast().vms())
      if (outcome.to() != 0) out[outcome.tenant() + "/" + outcome.name()] = outcome.to();
    for (const auto& outcome : said.vms()) out[outcome.tenant() + "/" + outcome.name()] = 0;
    return out;
  }

  /// A node that is slow to catch up may lose its lease, too, and come back.
  [[nodiscard]] bool is_all_that_happened(const state::inventory& before, node_id dead) const {
    bool all = true;
    state().inventory()->nodes.for_each([&](const state::node_usage& n) {
      const auto* was = before.find(n.id);
      all = all && (n.id == dead || (was != nullptr && was->info_hash == n.info_hash));
    });
    return all;
  }

  void expect(const std::map<std::string, std::uint64_t>& places, node_id dead) const {
    for (const auto& [name, node] : places) {
      const auto slash = name.find('/');
      const auto vm = state().vm(name.substr(0, slash), name.substr(slash + 1));
      if (vm->node() != node)
        throw failure("as foreseen", "without node " + to_string(dead) + ", VM " + name +
                                         " is on node " + std::to_string(vm->node()) +
                                         ", and was to be on node " + std::to_string(node));
    }
  }
};

void world::expect_foreseen_failure() {
  if (options_.seed % 8 != 1 || settings_.permissions || settings_.policy_checks)
    return;  // their models know no such VMs
  settings_.as_foreseen = true;
  failover test{*this};
  const auto is_whole = [&test] { return test.is_whole(); };
  if (!test.settles(is_whole)) return;
  test.fill();
  if (!test.settles(is_whole)) return;
  const auto said = test.worst_host();
  if (said.node() == 0) return;
  const node_id host{said.node()};
  const auto places = test.foreseen(said);
  const auto before = test.state().inventory();
  auto& dead = members_.at(host);
  stop(dead, true);
  ++dead.incarnation;  // it does not come back
  const auto is_over = [&] { return test.state().node(host)->state() == pb::NODE_DOWN; };
  if (!test.settles(is_over))
    throw failure("as foreseen", "a majority was to be left without node " + to_string(host) +
                                     ", but it is not declared down" + told_by_nodes());
  if (!test.is_all_that_happened(*before, host)) return;
  trace("foreseen", host, static_cast<std::uint64_t>(said.vms_size()), places.size());
  test.expect(places, host);
}

}  // namespace blixard::sim

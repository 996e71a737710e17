// Checks, at the end of one run in eight, that the failover forecast of `cluster status` is
// correct.
//
// The healed cluster is filled with VMs of various sizes and priorities, some in groups and some
// with disks, until not all of them could fail over. Then the node with the worst forecast is
// killed. Exactly the VMs that the forecast named must be left waiting, and all others must be on
// the nodes that `cluster plan` predicted.
#include <algorithm>
#include <map>
#include <string>

#include "messages/proto.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/rules/cluster/survey.hpp"
#include "tests/sim/world.hpp"

namespace blixard::sim {

struct world::failover {
  static constexpr std::uint64_t quiet_ns = 60 * tick_ns;  // long enough for a leader to retry
  static constexpr std::uint64_t timeout_ns = 20'000 * ms;

  world& w;

  [[nodiscard]] const state::machine& state() const { return w.leader()->machine(); }

  /// Runs until `holds` is true and the leader's VMs and nodes have been unchanged for quiet_ns.
  /// Returns false on timeout.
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

  /// Returns true if every node that the state lists as healthy is really up and is not being
  /// removed or drained. Nothing but the planned failure will then change the placement.
  [[nodiscard]] bool is_steady() const {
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
    // Use the capacity of all nodes but one, so that some VMs of each node fit elsewhere and some
    // do not.
    const auto sums = state().inventory()->sums;
    const auto vcpu_budget =
        sums.capacity.vcpus - sums.capacity.vcpus / std::max(sums.nodes_healthy, 1UL);
    for (std::uint64_t n = 0, taken = sums.allocated.vcpus; taken < vcpu_budget; ++n) {
      pb::Command c;
      auto& create = *c.mutable_vm_create();
      *create.mutable_spec() = drawn_vm(n);
      taken += create.spec().vcpus();
      create.set_uuid("machine" + std::to_string(100'000'000 + n));
      create.set_disk_id("disk-of" + std::to_string(100'000'000 + n));
      c.mutable_who()->set_node(at.value());
      w.run_now(at, [&c](driver& d) {
        d.request({.client = 0, .attempt = UINT64_MAX, .read = false, .body = to_slice(c)});
      });
    }
  }

  /// Among the nodes whose failure leaves a quorum, returns the one that leaves the most VMs
  /// waiting.
  [[nodiscard]] pb::Forecast worst_forecast() const {
    const auto view = state().for_hosts();
    const auto conf = w.leader()->core().configuration();
    state::survey all{view, state().applied_index()};
    while (all.proceed()) {
    }
    // Witnesses do not count, because the node that fails may have the only other copy of an entry.
    const state::node_observer observer = [&](node_id id) {
      const bool can_lead = w.is_up(id) && !conf.is_witness(id);
      return state::node_observation{
          .answers = can_lead,
          .recovering = can_lead && w.members_.at(id).process->core().recovering(),
          .votes = conf.is_voter(id)};
    };
    pb::Forecast worst;
    const auto reserve = all.shown(view, observer, {});
    for (const auto& one : reserve.nodes())
      if (!conf.joint() && one.voters_left() > one.voters() / 2 &&
          state::is_healthy(*state().node(node_id{one.node()})) &&
          (worst.node() == 0 || one.vms_size() > worst.vms_size()))
        worst = one;
    return worst;
  }

  /// Returns the predicted node of each VM, by name. 0 means that the VM waits.
  [[nodiscard]] std::map<std::string, std::uint64_t> expected_placement(
      const pb::Forecast& predicted) const {
    std::map<std::string, std::uint64_t> out;
    state().for_hosts().vms.for_each([&](const state::vm_item& i) {
      if (i.vm->desired() == pb::DESIRED_RUNNING)
        out[i.vm->spec().tenant() + "/" + i.vm->spec().name()] = i.vm->node();
    });
    pb::Query q;
    q.mutable_cluster_plan()->add_fail(predicted.node());
    const auto plan = state().answer_own(q);
    for (const auto& outcome : plan.forecast().vms())
      if (outcome.to() != 0) out[outcome.tenant() + "/" + outcome.name()] = outcome.to();
    for (const auto& outcome : predicted.vms()) out[outcome.tenant() + "/" + outcome.name()] = 0;
    return out;
  }

  /// Returns true if no node other than `dead` has changed. A node that is slow to catch up can
  /// also lose its lease and register again, which invalidates the forecast.
  [[nodiscard]] bool is_only_change(const state::inventory& before, node_id dead) const {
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
        throw failure("failover forecast", "without node " + to_string(dead) + ", VM " + name +
                                               " is on node " + std::to_string(vm->node()) +
                                               ", but the forecast was node " +
                                               std::to_string(node));
    }
  }
};

void world::check_failover_forecast() {
  if (options_.seed % 8 != 1 || settings_.permissions || settings_.policy_checks)
    return;  // the models of those seeds do not expect the extra VMs
  settings_.checks_forecast = true;
  failover test{*this};
  const auto is_steady = [&test] { return test.is_steady(); };
  if (!test.settles(is_steady)) return;
  test.fill();
  if (!test.settles(is_steady)) return;
  const auto predicted = test.worst_forecast();
  if (predicted.node() == 0) return;
  const node_id host{predicted.node()};
  const auto places = test.expected_placement(predicted);
  const auto before = test.state().inventory();
  auto& dead = members_.at(host);
  stop(dead, true);
  ++dead.incarnation;  // cancels the restart that stop() has scheduled
  const auto is_over = [&] { return test.state().node(host)->state() == pb::NODE_DOWN; };
  if (!test.settles(is_over))
    throw failure("failover forecast", "a majority should remain without node " + to_string(host) +
                                           ", but that node is not declared down" +
                                           describe_nodes());
  if (!test.is_only_change(*before, host)) return;
  trace("foreseen", host, static_cast<std::uint64_t>(predicted.vms_size()), places.size());
  test.expect(places, host);
}

}  // namespace blixard::sim

// A cluster for the tests of planned work on hosts. The state machine and the leader's controllers
// are the product's. The hosts are a model: they start and migrate guests, resynchronise replicas,
// run hooks and reboot, one step per tick.
#pragma once

#include <gmock/gmock.h>

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "messages/domain/drains.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/proto.hpp"
#include "messages/uuid.hpp"
#include "runtime/consensus/controllers/maintenance_controller.hpp"
#include "runtime/consensus/controllers/replica_controller.hpp"
#include "runtime/state/core/migration_state.hpp"
#include "runtime/state/rules/cluster/maintenance.hpp"
#include "tests/unit/state/live_cluster.hpp"

namespace blixard::state::testing {

struct modelled_hosts : live_cluster {
  static constexpr std::int64_t rebuild_after_ms = 20'000;
  struct host {
    pb::Maintenance::HostReport hook = pb::Maintenance::NEEDS_REBOOT;  // NO_REPORT: it fails
    int reboot_ticks = 60;  // longer than `rebuild_after_ms`
    int down_ticks = 0;     // until it is up again
    int hooks_run = 0;
    std::uint64_t served_step = 0;
  };
  struct leader_state {
    leader_state() : replicas(rebuild_after_ms) {}
    consensus::replica_controller replicas;
    consensus::maintenance_controller maintenance;
  };

  std::map<std::uint64_t, host> hosts;
  std::optional<leader_state> leader{std::in_place};
  std::uint64_t now_ns = 0;
  std::map<std::string, int> boots;
  int replicas_created = 0;
  bool can_resynchronise = true;
  /// Receives each proposal of the leader or of a host's agent. A test can lose or delay them.
  std::function<void(const pb::Command&)> propose = [this](const pb::Command& c) { f.run(c); };
  std::function<void(std::uint64_t node)> before_hook_or_reboot = [](std::uint64_t) {};

  void add_hosts(std::uint64_t count) {
    for (std::uint64_t id = hosts.size() + 1; count-- > 0; ++id) {
      hosts[id];
      join_node(id, new_host + " has_maintenance_hook: true");
    }
  }
  /// Creates a VM with a replicated disk, and runs it. `more` holds additional spec fields.
  void create_with_disk(const std::string& name, std::uint64_t node, const std::string& more = {}) {
    auto spec = from_text<pb::VmSpec>(more);
    spec.set_name(name);
    if (spec.disk_bytes() == 0) spec.set_disk_bytes(GiB);
    auto c = fixture::create_command(spec, node);
    c.mutable_vm_create()->set_uuid((name + std::string(uuid_bytes, 'u')).substr(0, uuid_bytes));
    c.mutable_vm_create()->set_disk_id((name + std::string(uuid_bytes, 'd')).substr(0, uuid_bytes));
    ASSERT_EQ(f.run(c).vm().node(), node) << name;
    run_for(3);
  }
  void take_down(std::uint64_t id, int ticks) {
    hosts[id].down_ticks = ticks;
    f.node_down(id, f.node(id).incarnation());
  }

  /// Advances everything by one second.
  void tick() {
    now_ns += 1'000'000'000;
    f.clock_ms += 1000;
    auto due = leader->replicas.due(f.sm, f.clock_ms, now_ns);
    due.push_back(leader->maintenance.due(f.sm, observer(), f.clock_ms, now_ns));
    for (const auto& bytes : due)
      if (pb::Command c; !bytes.empty() && parse(c, bytes)) propose(c);
    for (auto& [id, each] : hosts) {
      if (each.down_ticks > 0 && --each.down_ticks == 0)
        join_node(id, new_host + " has_maintenance_hook: true");
      if (each.down_ticks != 0) continue;
      for (const auto& vm : f.sm.vms_on(node_id{id})) run_guest(*vm);
      serve_maintenance(id, each);
    }
  }
  void run_for(int ticks) {
    while (ticks-- > 0) tick();
  }
  [[nodiscard]] bool run_until(const std::function<bool()>& is_done) {
    for (int i = 0; i < 5000 && !is_done(); ++i) tick();
    return is_done();
  }

  [[nodiscard]] node_observer observer() const {
    return [this](node_id id) {
      const bool is_up = hosts.at(id.value()).down_ticks == 0;
      return node_observation{.answers = is_up, .linked = is_up, .votes = true};
    };
  }
  [[nodiscard]] pb::Maintenance maintenance() const {
    return shown_maintenance(f.sm.contents(), *last_maintenance(f.sm.contents()));
  }
  [[nodiscard]] std::vector<std::uint64_t> replicas_of(const std::string& name) const {
    std::vector<std::uint64_t> out;
    const auto vm = f.vm(name);
    for (const auto& copy : vm.disks(0).copies()) out.push_back(copy.node());
    std::ranges::sort(out);
    return out;
  }

 private:
  void change_copies(const std::string& name, pb::CopiesChange::What what, std::uint64_t copy = 0) {
    const auto vm = f.vm(name);
    if (vm.disks().empty()) return;
    pb::Command c;
    auto& change = *c.mutable_copies_change();
    change.set_vm(vm.id());
    change.set_node(vm.node());
    change.set_generation(vm.copies_generation());
    change.set_what(what);
    change.set_copy(copy);
    if (vm.phase() == pb::PHASE_STOPPED) change.set_incarnation(f.node(vm.node()).incarnation());
    change.add_stamped(vm.node());
    if (what == pb::CopiesChange::IN_SYNC) change.add_stamped(copy);
    f.run(c);
  }

  void run_guest(const pb::Vm& vm) {
    using change = pb::CopiesChange;
    const auto& name = vm.spec().name();
    if (vm.phase() == pb::PHASE_FAILED) return;
    if (vm.desired() == pb::DESIRED_STOPPED || is_leaving(vm)) {
      if (vm.phase() == pb::PHASE_STOPPED && !is_leaving(vm)) return resynchronise(vm);
      change_copies(name, change::CLOSE);
      f.observe(name, pb::PHASE_STOPPED);
    } else if (vm.has_arrival() || vm.phase() != pb::PHASE_RUNNING) {
      if (!vm.has_arrival()) ++boots[name];
      change_copies(name, change::OPEN);
      report_arrival(name);
    } else if (is_migrating_live(vm) && hosts[vm.move_to()].down_ticks == 0) {
      change_copies(name, change::CLOSE);
      hand_over(name);
    } else {
      resynchronise(vm);
    }
  }

  void resynchronise(const pb::Vm& vm) {
    if (vm.disks().empty()) return;
    for (const auto& copy : vm.disks(0).copies()) {
      const bool is_up = hosts[copy.node()].down_ticks == 0;
      if (!is_up && is_in_sync(copy) && vm.phase() == pb::PHASE_RUNNING)
        change_copies(vm.spec().name(), pb::CopiesChange::OUT, copy.node());
      if (!is_up || is_in_sync(copy) || !can_resynchronise) continue;
      if (copy.stamp() == 0) ++replicas_created;
      change_copies(vm.spec().name(), pb::CopiesChange::REWRITE, copy.node());
      change_copies(vm.spec().name(), pb::CopiesChange::IN_SYNC, copy.node());
    }
  }

  void serve_maintenance(std::uint64_t id, host& self) {
    const auto* m = running_maintenance(f.sm.contents());
    if (m == nullptr || current_node_of(*m) != id || m->host() != pb::Maintenance::NO_REPORT)
      return;
    const bool is_reboot = m->step() == pb::Maintenance::REBOOTING;
    if (!is_reboot && m->step() != pb::Maintenance::RUNNING_HOOK) return;
    if (std::exchange(self.served_step, m->step_index()) != m->step_index()) {
      before_hook_or_reboot(id);
      if (is_reboot) return take_down(id, self.reboot_ticks);
      ++self.hooks_run;
      return;
    }
    pb::Command c;
    auto& update = *c.mutable_maintenance_update();
    update.set_step_index(m->step_index());
    update.set_host(is_reboot ? pb::Maintenance::REBOOTED : self.hook);
    if (update.host() == pb::Maintenance::NO_REPORT)
      *update.mutable_failure() = describe::make_reason(pb::Why::HOOK_FAILED, {id, 100});
    propose(c);
  }
};

}  // namespace blixard::state::testing

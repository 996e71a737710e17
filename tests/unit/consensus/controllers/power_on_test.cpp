// Simulates powering three hosts off and on, in any order and minutes apart, with the real state
// machine, controllers and start order. Guests and replicas are modelled.
#include <gtest/gtest.h>

#include <map>
#include <optional>
#include <random>
#include <set>
#include <string>

#include "messages/domain/levels.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/proto.hpp"
#include "runtime/consensus/controllers/housekeeping_controller.hpp"
#include "runtime/consensus/controllers/replica_controller.hpp"
#include "runtime/consensus/member/start_order.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/rules/vm/power_off.hpp"
#include "tests/unit/state/named_disks.hpp"

namespace blixard::state::testing {
namespace {

constexpr int ticks_per_second = consensus::start_order::ticks_per_second;
constexpr int replicas_after_seconds = 300;
constexpr int never = 1'000'000;
constexpr int site_vms = 6;

class site : public named_disks {
 public:
  explicit site(unsigned seed) : random_(seed) {
    named_disks::SetUp();
    for (int i = 0; i < site_vms; ++i) {
      create_vm(name_of(i), GiB, static_cast<char>('a' + 2 * i), 2);
      if (i != 0 && random_() % 3 != 0)
        run("vm_set { name: '" + name_of(i) + "' fields: 25 spec { after: '" + name_of(below(i)) +
            "' } }");
      run_in_sync(name_of(i));
    }
    stop(resting_ = name_of(below(site_vms)));
    for (const auto& vm : vms()) replicas_[vm->spec().name()] = replicas_of(*vm);
  }

  pb::Answer run(const std::string& text) { return f.run(from_text<pb::Command>(text)); }

  void prepare() {
    auto progress = run("power_off {}").power_off();
    for (int round = 0; progress.stopping() + progress.waiting() != 0; ++round) {
      ASSERT_LT(round, 1000);
      for (const auto& vm : vms()) {
        for (const auto& first : vm->spec().after())
          EXPECT_TRUE(vm->phase() == pb::PHASE_STOPPED || first == resting_ ||
                      f.vm(first).phase() == pb::PHASE_RUNNING);
        if (vm->phase() == pb::PHASE_STOPPING && below(3) == 0) stop_guest(vm->spec().name());
      }
      progress = run("power_off_next {}").power_off();
    }
    EXPECT_EQ(progress.stopped(), site_vms - 1U);
  }

  void power_on(bool loses_a_host) {
    for (const std::uint64_t id : {1, 2, 3}) hosts_[id].boots_at = below(240 * ticks_per_second);
    if (loses_a_host) hosts_[1U + random_() % 3].boots_at = never;
    for (tick_ = 0; tick_ < 700 * ticks_per_second; ++tick_) {
      const auto is_on = [this](const auto& host) { return host.second.boots_at <= tick_; };
      if (std::ranges::count_if(hosts_, is_on) < 2) continue;
      lead(majority_ticks_++);
      for (auto& [id, host] : hosts_)
        if (host.boots_at <= tick_) serve(id, host);
    }
    for (const auto& vm : vms()) {
      const auto& name = vm->spec().name();
      EXPECT_EQ(starts_[name], name == resting_ ? 0 : 1) << name;
      EXPECT_TRUE(loses_a_host || replicas_of(*vm) == replicas_[name])
          << name << " got a new replica";
      for (const auto node : in_sync_nodes(vm->disks(0)))
        EXPECT_TRUE(name == resting_ || hosts_[node].boots_at != never) << name;
      EXPECT_TRUE(name == resting_ || in_sync_nodes(vm->disks(0)).size() == 2) << name;
    }
    EXPECT_FALSE(is_power_off_planned(*f.sm.inventory()));
  }

 private:
  struct host {
    int boots_at = 0;
    std::optional<consensus::start_order> order;
    std::map<std::uint64_t, vm_ptr> seen;
    std::map<std::string, int> boots;  // when each guest is up
  };

  void TestBody() override {}
  static std::string name_of(int i) { return "vm" + std::to_string(i); }
  int below(int n) { return static_cast<int>(random_() % static_cast<unsigned>(n)); }
  [[nodiscard]] std::vector<vm_ptr> vms() const { return f.sm.vms_after({}, SIZE_MAX); }
  static std::map<std::uint64_t, std::uint64_t> replicas_of(const pb::Vm& vm) {
    std::map<std::uint64_t, std::uint64_t> out;
    for (const auto& replica : vm.disks(0).copies()) out[replica.node()] = replica.placed();
    return out;
  }
  void stop_guest(const std::string& name) {
    change_replicas(name, change::CLOSE);
    f.observe(name, pb::PHASE_STOPPED);
  }

  void lead(int ticks) {
    const auto now_ns = static_cast<std::uint64_t>(tick_ + 1) * (1'000'000'000 / ticks_per_second);
    if (ticks == static_cast<int>(f.sm.failover_after_seconds()) * ticks_per_second)
      for (const auto& [id, host] : hosts_)
        if (!host.order) f.node_down(id, f.node(id).incarnation());
    auto due = housekeeping_.due(f.sm, 0, now_ns);
    for (auto& one : replica_controller_.due(f.sm, 0, now_ns)) due.push_back(std::move(one));
    for (const auto& bytes : due)
      if (pb::Command command; parse(command, bytes)) f.run(command);
    for (const auto& vm : vms())
      if (vm->phase() == pb::PHASE_PENDING && ticks % ticks_per_second == 0)
        run("vm_place { vm: " + std::to_string(vm->id()) +
            " generation: " + std::to_string(vm->generation()) + " }");
  }

  void serve(std::uint64_t id, host& h) {
    if (!h.order) {
      auto node = f.node(id);
      node.set_incarnation(node.incarnation() + 1);
      f.register_node(node);
      (void)h.order.emplace(node_id{id}).begin(f.sm);
      for (const auto& vm : vms()) h.seen[vm->id()] = vm;
    }
    std::vector<vm_id> changed;
    for (const auto& vm : vms())
      if (std::exchange(h.seen[vm->id()], vm) != vm) changed.emplace_back(vm->id());
    if (h.order->tick() || !changed.empty()) h.order->on_state_changed(f.sm, changed);
    for (const auto& vm : f.sm.vms_on(node_id{id}))
      if (vm->desired() == pb::DESIRED_RUNNING) run_guest(*h.order->with_waits_for(vm), h);
  }

  void run_guest(const pb::Vm& vm, host& h) {
    const auto& name = vm.spec().name();
    if (!h.boots.contains(name)) {
      if (vm.phase() != pb::PHASE_STARTING) f.observe(name, pb::PHASE_STARTING);
      if (!vm.waits_for().empty()) return;
      for (const auto& first : vm.spec().after())
        EXPECT_TRUE(first == resting_ || up_.contains(first))
            << name << " starts before " << first << ", which is "
            << pb::Phase_Name(f.vm(first).phase()) << " on node " << f.vm(first).node();
      ++starts_[name];
      h.boots[name] = tick_ + 1 + below(30 * ticks_per_second);
      return (void)change_replicas(name, change::OPEN);
    }
    if (h.boots[name] == tick_ + 2) f.observe(name, pb::PHASE_PAUSED);  // until its replicas answer
    if (h.boots[name] == tick_) {
      up_.insert(name);
      f.observe(name, pb::PHASE_RUNNING);
    }
    for (const auto& replica : vm.disks(0).copies())
      if (const bool is_up = hosts_[replica.node()].order.has_value(); is_up != is_in_sync(replica))
        change_replicas(name, is_up ? change::IN_SYNC : change::OUT, replica.node());
  }

  std::mt19937 random_;
  std::string resting_;  // its user has stopped it
  std::map<std::string, std::map<std::uint64_t, std::uint64_t>> replicas_;  // before the power-off
  std::map<std::uint64_t, host> hosts_;
  std::map<std::string, int> starts_;
  std::set<std::string> up_;
  int tick_ = 0;
  int majority_ticks_ = 0;
  consensus::housekeeping_controller housekeeping_;
  consensus::replica_controller replica_controller_{replicas_after_seconds * 1000};
};

TEST(power_on, the_vms_that_ran_start_once_and_in_order_and_keep_their_replicas) {
  if (tested_level() < host_shutdown_level) GTEST_SKIP() << "needs feature level 4";
  for (unsigned seed = 0; seed < 42; ++seed) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    site hosts{seed};
    if (seed % 2 == 0) hosts.prepare();
    hosts.power_on(seed % 3 == 0);
  }
}

TEST(power_on, a_cancellation_starts_the_vms_unless_a_user_has_stopped_them_since) {
  if (tested_level() < host_shutdown_level) GTEST_SKIP() << "needs feature level 4";
  site hosts{1};
  hosts.prepare();
  EXPECT_EQ(code_of(hosts.run("power_on {}")), errc::conflict);
  const std::string name = hosts.f.vm("vm0").has_after_power_on() ? "vm0" : "vm1";
  hosts.act(name, pb::VM_STOP);
  EXPECT_EQ(hosts.run("power_off { cancel: true }").power_off().started(), site_vms - 2U);
  EXPECT_EQ(hosts.f.vm(name).desired(), pb::DESIRED_STOPPED);
  EXPECT_EQ(code_of(hosts.run("power_off_next {}")), errc::cancelled);
}

TEST(power_on, a_cancellation_leaves_a_vm_alone_that_a_user_has_started_since) {
  if (tested_level() < host_shutdown_level) GTEST_SKIP() << "needs feature level 4";
  site hosts{1};
  hosts.prepare();
  const std::string name = hosts.f.vm("vm0").has_after_power_on() ? "vm0" : "vm1";
  hosts.run_in_sync(name);
  hosts.act(name, pb::VM_PAUSE);
  const auto before = hosts.f.vm(name);
  hosts.run("power_off { cancel: true }");
  EXPECT_EQ(hosts.f.vm(name).generation(), before.generation());
  EXPECT_EQ(hosts.f.vm(name).desired(), pb::DESIRED_PAUSED);
}

}  // namespace
}  // namespace blixard::state::testing

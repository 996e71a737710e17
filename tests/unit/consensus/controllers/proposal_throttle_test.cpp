// Tests the limits on log entries that a node proposes automatically. Their rate is always bounded,
// and the reason why a VM is pending is written once, whatever that reason is.
#include "runtime/consensus/controllers/proposal_throttle.hpp"

#include <gtest/gtest.h>

#include <functional>
#include <set>

#include "runtime/consensus/controllers/place_command.hpp"
#include "runtime/consensus/controllers/placement_controller.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::consensus {
namespace {

using describe::reason;
using state::testing::code_of;
using state::testing::fixture;
using state::testing::GiB;

constexpr std::uint64_t second = 1'000'000'000;
constexpr std::uint64_t tick = second / 4;

pb::Command verdict(std::uint64_t vm) {
  pb::Command c;
  c.mutable_vm_place()->set_vm(vm);
  return c;
}

TEST(proposal_throttle, a_repeated_proposal_is_admitted_less_and_less_often) {
  proposal_throttle throttle;
  const auto written = [&](const auto& what, std::uint64_t from, std::uint64_t seconds) {
    int out = 0;
    for (auto now = from; now < from + seconds * second; now += tick)
      out += throttle.try_acquire(what, now);
    return out;
  };
  EXPECT_LE(written(verdict(1), 100 * second, 60), int{proposal_throttle::burst_max} + 6);
  EXPECT_LE(written(verdict(1), 160 * second, 3600), 61) << "one a minute";
  EXPECT_EQ(written(verdict(2), 3760 * second, 5), 20) << "another VM has a separate limit";
  pb::VmReport::One crash;
  crash.set_vm(1);
  EXPECT_LE(written(crash, 100 * second, 3600), int{proposal_throttle::burst_max} + 363)
      << "one in 10 s";
  crash.set_generation(2);
  EXPECT_EQ(written(crash, 3700 * second, 5), 20) << "a new generation of the VM resets the limit";
}

TEST(proposal_throttle, forgets_a_subject_that_has_not_been_proposed_for_a_while) {
  proposal_throttle throttle;
  auto now = 100 * second;
  while (throttle.try_acquire(verdict(1), now)) now += tick;
  now += 3 * proposal_throttle::unplaceable_ns;
  EXPECT_TRUE(throttle.try_acquire(verdict(1), now));
  EXPECT_TRUE(throttle.try_acquire(verdict(1), now + 1));
}

TEST(proposal_throttle, a_proposal_that_was_not_written_does_not_count) {
  proposal_throttle throttle;
  for (int i = 0; i < 1000; ++i) {
    ASSERT_TRUE(throttle.try_acquire(verdict(1), 100 * second + i));
    throttle.undo_acquire(subject_of(verdict(1)));
  }
}

TEST(proposal_throttle, holds_for_any_number_of_subjects) {
  proposal_throttle throttle;
  for (std::uint64_t vm = 1; vm <= proposal_throttle::subjects_max; ++vm)
    ASSERT_TRUE(throttle.try_acquire(verdict(vm), 100 * second));
  std::size_t more = 0;
  for (std::uint64_t vm = 1; vm <= 1000; ++vm)
    more +=
        throttle.try_acquire(verdict(proposal_throttle::subjects_max + vm), 100 * second) ? 1 : 0;
  EXPECT_LE(more, proposal_throttle::burst_max);
}

// ---------------------------------------------------------------- pending VMs

/// A VM runs on node 3, which goes down. An obstacle is a reason why nodes 1 and 2 cannot take it.
struct obstacle {
  reason::Code code;
  std::function<void(pb::VmSpec&)> wants = [](pb::VmSpec&) {};
  std::function<void(pb::Node&)> lacks = [](pb::Node&) {};
  std::function<void(fixture&, std::uint64_t node)> then = [](fixture&, std::uint64_t) {};
  std::uint32_t level = limits::level;
};

pb::Node known_node(std::uint64_t id) {
  auto n = fixture::node_of(id);
  n.set_level(limits::level);
  n.set_disk(id * 100);
  return n;
}

void make_read_only(fixture& f, std::uint64_t node) {
  pb::Command c;
  c.mutable_node_disk()->set_node(node);
  c.mutable_node_disk()->set_incarnation(1);
  c.mutable_node_disk()->set_full(true);
  c.mutable_node_disk()->set_read_only(true);
  f.run(c);
}

void announce_stop(fixture& f, std::uint64_t node) {
  pb::Command c;
  c.mutable_node_lease()->set_node(node);
  c.mutable_node_lease()->set_incarnation(1);
  c.mutable_node_lease()->set_lease_seconds(60);
  f.run(c);
}

void remove_member(fixture& f, std::uint64_t node) {
  pb::ConfChange change;
  change.add_changes()->set_op(pb::CONF_REMOVE);
  change.mutable_changes(0)->set_node(node);
  f.apply_bytes(change.SerializeAsString(), entry_kind::conf);
}

/// Creates a VM on `node` with the same spec as `like` but a different name.
void create_similar_vm(fixture& f, std::uint64_t node, pb::VmSpec like) {
  like.set_name("other" + std::to_string(node));
  EXPECT_EQ(code_of(f.create(like, node)), errc::ok);
}

void wants_group(pb::VmSpec& spec) { spec.mutable_placement()->set_anti_affinity_group("g"); }
void wants_port(pb::VmSpec& spec) {
  spec.add_ports()->set_host(80);
  spec.mutable_ports(0)->set_guest(80);
}
void wants_disk(pb::VmSpec& spec) {
  spec.set_backend(pb::BACKEND_QEMU);
  spec.set_disk_bytes(GiB);
  spec.set_copies(1);
}
pb::VmSpec spec_that(void (*wants)(pb::VmSpec&)) {
  auto spec = fixture::spec_of("web");
  wants(spec);
  return spec;
}

const std::vector<obstacle>& obstacles() {
  static const std::vector<obstacle> all{
      {.code = reason::PINNED, .wants = [](auto& v) { v.mutable_placement()->set_node(3); }},
      {.code = reason::NODE_STATE, .then = [](auto& f, auto node) { f.cordon(node); }},
      {.code = reason::NODE_LEAVES, .then = remove_member},
      {.code = reason::NODE_STOPS, .then = announce_stop},
      {.code = reason::READ_ONLY, .then = make_read_only},
      {.code = reason::LACKS_BACKEND,
       .wants = [](auto& v) { v.set_backend(pb::BACKEND_QEMU); },
       .lacks =
           [](auto& n) {
             n.clear_backends();
             n.add_backends(pb::BACKEND_PROCESS);
           }},
      {.code = reason::LACKS_GUEST, .lacks = [](auto& n) { n.set_guest_missing("/g"); }},
      {.code = reason::LACKS_LABEL,
       .wants =
           [](auto& v) {
             v.mutable_placement()->add_constraints()->set_key("slow");
             v.mutable_placement()->mutable_constraints(0)->set_exists(true);
             v.mutable_placement()->mutable_constraints(0)->set_negate(true);
           },
       .lacks = [](auto& n) { n.add_labels()->set_key("slow"); }},
      {.code = reason::LACKS_VCPUS,
       .wants = [](auto& v) { v.set_vcpus(6); },
       .lacks = [](auto& n) { n.mutable_capacity()->set_vcpus(4); }},
      {.code = reason::LACKS_MEMORY,
       .wants = [](auto& v) { v.set_memory_bytes(6 * GiB); },
       .lacks = [](auto& n) { n.mutable_capacity()->set_memory_bytes(4 * GiB); }},
      {.code = reason::LACKS_DISK,
       .wants = wants_disk,
       .then =
           [](fixture& f, std::uint64_t node) {  // node 3 returns with a smaller disk
             if (node != 2) return;
             f.act("web", pb::VM_RESTART);  // so that the VM does not simply keep running on node 3
             auto home = known_node(3);
             home.set_incarnation(2);
             home.mutable_capacity()->set_disk_bytes(1);
             f.register_node(home);
           },
       .level = 2},  // from level 3 on, a replica that exists needs no room
      {.code = reason::GROUP_FULL,
       .wants = wants_group,
       .then = [](auto& f, auto node) { create_similar_vm(f, node, spec_that(wants_group)); }},
      {.code = reason::PORT_TAKEN,
       .wants = wants_port,
       .then = [](auto& f, auto node) { create_similar_vm(f, node, spec_that(wants_port)); }},
      {.code = reason::DISK_ELSEWHERE, .wants = wants_disk},
  };
  return all;
}

struct waiting {
  fixture f;
  placement_controller controller;
  proposal_throttle throttle;
  std::uint64_t now_ns = 1000 * second;

  explicit waiting(const obstacle& o) {
    for (const std::uint64_t id : {1, 2, 3}) {
      auto node = known_node(id);
      if (id != 3) o.lacks(node);
      EXPECT_EQ(code_of(f.register_node(node)), errc::ok);
    }
    pb::Command raise_level;
    raise_level.mutable_cluster_level()->set_level(o.level);
    EXPECT_EQ(code_of(f.run(raise_level)), errc::ok);
    auto spec = fixture::spec_of("web");
    o.wants(spec);
    EXPECT_EQ(code_of(f.create(spec, 3)), errc::ok);
    EXPECT_EQ(f.vm("web").node(), 3U);
    f.node_down(3);
    for (const std::uint64_t id : {1, 2}) o.then(f, id);
  }
  /// Runs the leader's placement loop for `seconds` and returns the number of entries written.
  int run_leader(std::uint64_t seconds) {
    int out = 0;
    for (std::uint64_t i = 1; i <= seconds * second / tick; ++i, now_ns += tick) {
      if (i % 20 == 0) controller.retry_all();
      for (const auto& wanted : controller.due(f.sm, f.clock_ms, now_ns)) {
        const auto in = f.sm.inventory();
        const auto& vm = *wanted.vm;
        const auto locations = state::locations_of(vm, *in);
        const auto found = state::plan(
            *in, vm.spec(),
            logged_plan_options(state::gave_up(vm), locations, state::reserved_node_of(vm)));
        const auto command = place_command(*in, wanted, found);
        if (!command || !throttle.try_acquire(*command, now_ns)) continue;
        ++out;
        f.apply(*command);
        controller.changed(vm_id{vm.id()});
      }
    }
    return out;
  }
};

TEST(a_pending_vm, is_logged_once_whatever_the_reason) {
  for (const auto& o : obstacles()) {
    SCOPED_TRACE(reason::Code_Name(o.code));
    waiting w(o);
    EXPECT_LE(w.run_leader(600), 2);
    const auto vm = w.f.sm.vm("default", "web");
    ASSERT_TRUE(vm);
    EXPECT_EQ(vm->phase(), pb::PHASE_PENDING);
    std::set<int> reported;
    for (const auto& node : vm->rejected())
      for (const auto& why : node.why()) reported.insert(why.code());
    EXPECT_TRUE(reported.contains(o.code) || o.code == reason::DISK_ELSEWHERE)
        << "the VM is pending for a different reason";
  }
}

TEST(a_pending_vm, is_tested_with_every_reason_to_reject_a_node) {
  std::set<int> known{reason::NAMES_NO_NODE,                    // such a VM cannot be created
                      reason::MORE_VCPUS, reason::MORE_MEMORY,  // only for running VMs
                      reason::NODE_SILENT};                     // appears only in answers
  for (const auto& o : obstacles()) known.insert(o.code);
  const auto* codes = reason::Code_descriptor();
  for (int i = 0; i < codes->value_count(); ++i) {
    const auto number = codes->value(i)->number();
    const bool is_against_a_node = number >= reason::PINNED && number < reason::ADD_NODE;
    EXPECT_TRUE(!is_against_a_node || known.contains(number))
        << codes->value(i)->name() << " is missing from obstacles()";
  }
}

}  // namespace
}  // namespace blixard::consensus

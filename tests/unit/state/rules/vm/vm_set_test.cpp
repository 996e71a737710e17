// Tests `vm set`: which changes apply immediately, which wait for the next start, and what happens
// if the changed VM does not fit on its node.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "messages/domain/levels.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/rules/vm/suspension.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::state {
namespace {

using testing::code_of;
using testing::fixture;
using testing::GiB;
using ::testing::HasSubstr;

struct vm_set : ::testing::Test {
  fixture f;

  void SetUp() override {
    for (const auto& [id, memory] : {std::pair{1, 4 * GiB}, {2, 16 * GiB}}) {
      auto n = fixture::node_of(static_cast<std::uint64_t>(id), 8, memory);
      n.set_level(limits::level);
      ASSERT_EQ(code_of(f.register_node(n)), errc::ok);
    }
    pb::Command c;
    c.mutable_cluster_level()->set_level(testing::tested_level());
    ASSERT_EQ(code_of(f.run(c)), errc::ok);
    auto spec = fixture::spec_of("db");
    spec.set_memory_bytes(GiB);
    auto& port = *spec.add_ports();
    port.set_host(8080);
    port.set_guest(80);
    auto& label = *spec.add_labels();
    label.set_key("tier");
    label.set_value("data");
    ASSERT_EQ(code_of(f.create(spec, 1)), errc::ok);
    ASSERT_EQ(vm().node(), 1u);
  }

  [[nodiscard]] pb::Vm vm() const { return f.vm("db"); }
  [[nodiscard]] std::uint64_t memory_on(std::uint64_t node) const {
    return f.node(node).allocated().memory_bytes();
  }
  template <class Change>
  pb::Answer set(Change&& change) {
    pb::Command c;
    c.mutable_vm_set()->set_name("db");
    change(*c.mutable_vm_set());
    return f.run(c);
  }
  pb::Answer set_memory(std::uint64_t bytes) {
    return set([&](auto& s) { s.mutable_spec()->set_memory_bytes(bytes); });
  }
  /// Reports `phase` from the VM's node.
  void report_phase(pb::Phase phase, std::uint64_t set_index = 0, const pb::VmSpec& runs_as = {}) {
    pb::Command c;
    c.mutable_vm_report()->set_node(vm().node());
    auto& one = *c.mutable_vm_report()->add_vms();
    one.set_vm(vm().id());
    one.set_generation(vm().generation());
    one.set_phase(phase);
    one.set_backend(pb::BACKEND_QEMU);
    one.set_set_index(set_index);
    if (runs_as.ByteSizeLong() != 0) *one.mutable_runs_as() = runs_as;
    ASSERT_EQ(code_of(f.run(c)), errc::ok);
  }
};

TEST_F(vm_set, changes_that_need_no_restart_apply_immediately) {
  report_phase(pb::PHASE_RUNNING);
  const auto generation = vm().generation();
  const auto answer = set([](auto& s) {
    auto& spec = *s.mutable_spec();
    spec.set_priority(0);
    spec.set_stop_timeout_seconds(7);
    spec.mutable_restart()->set_max_restarts(9);
    auto& label = *spec.add_labels();
    label.set_key("zone");
    label.set_value("a");
  });
  ASSERT_EQ(code_of(answer), errc::ok) << answer.message();
  EXPECT_EQ(vm().spec().priority(), 0u);
  EXPECT_EQ(vm().spec().stop_timeout_seconds(), 7u);
  EXPECT_EQ(vm().spec().restart().max_restarts(), 9u);
  EXPECT_EQ(vm().spec().restart().backoff_seconds(), 5u) << "unspecified fields are unchanged";
  EXPECT_EQ(vm().spec().labels_size(), 2);
  EXPECT_FALSE(vm().has_runs_as());
  EXPECT_EQ(vm().generation(), generation) << "reports for the current generation stay valid";
  set([](auto& s) { s.add_fields(pb::VmSpec::kLabelsFieldNumber); });
  EXPECT_EQ(vm().spec().labels_size(), 0);
}

TEST_F(vm_set, a_running_vm_keeps_its_resources_until_its_next_start) {
  report_phase(pb::PHASE_RUNNING);
  ASSERT_EQ(code_of(set_memory(2 * GiB)), errc::ok);
  EXPECT_EQ(vm().runs_as().memory_bytes(), GiB);
  EXPECT_EQ(memory_on(1), 2 * GiB) << "the larger size is reserved";
  ASSERT_EQ(code_of(set_memory(GiB / 2)), errc::ok);
  EXPECT_EQ(memory_on(1), GiB) << "the running VM still uses its old size";
  report_phase(pb::PHASE_RUNNING);
  EXPECT_TRUE(vm().has_runs_as()) << "the node has not applied the change";
  report_phase(pb::PHASE_STARTING, vm().set_index());
  EXPECT_FALSE(vm().has_runs_as());
  EXPECT_EQ(memory_on(1), GiB / 2);
  EXPECT_EQ(f.sm.digest(), f.sm.digest_from_scratch());
}

TEST_F(vm_set, a_reverted_change_leaves_nothing_pending) {
  report_phase(pb::PHASE_RUNNING);
  ASSERT_EQ(code_of(set_memory(2 * GiB)), errc::ok);
  ASSERT_EQ(code_of(set_memory(GiB)), errc::ok);
  EXPECT_FALSE(vm().has_runs_as());
}

TEST_F(vm_set, a_node_applies_the_changes_it_can_while_the_vm_runs) {
  report_phase(pb::PHASE_RUNNING);
  ASSERT_EQ(code_of(set([](auto& s) {
              s.mutable_spec()->set_vcpus(4);
              s.mutable_spec()->set_memory_bytes(2 * GiB);
            })),
            errc::ok);
  EXPECT_LT(vm().taken_index(), vm().set_index());
  pb::VmSpec left;
  left.set_vcpus(4);
  left.set_memory_bytes(GiB);
  left.set_name("ignored");
  report_phase(pb::PHASE_RUNNING, vm().set_index(), left);
  EXPECT_EQ(vm().taken_index(), vm().set_index());
  EXPECT_EQ(vm().runs_as().vcpus(), 4u);
  EXPECT_EQ(vm().runs_as().memory_bytes(), GiB) << "the memory change waits for the next start";
  EXPECT_EQ(vm().runs_as().name(), "");
  report_phase(pb::PHASE_RUNNING, vm().set_index());
  EXPECT_FALSE(vm().has_runs_as());
}

TEST_F(vm_set, growing_a_running_vm_beyond_every_nodes_capacity_is_rejected) {
  report_phase(pb::PHASE_RUNNING);
  const auto refused = set_memory(32 * GiB);
  EXPECT_EQ(code_of(refused), errc::unplaceable);
  EXPECT_THAT(refused.message(),
              HasSubstr(testing::worded("31G more memory on node 1, which has 3G free",
                                        "31 GiB of memory more, and has 3 GiB")));
  EXPECT_EQ(vm().spec().memory_bytes(), GiB);
}

struct oversized_vm : vm_set {
  void SetUp() override {
    vm_set::SetUp();
    report_phase(pb::PHASE_RUNNING);
    ASSERT_EQ(code_of(set_memory(8 * GiB)), errc::ok);
    ASSERT_TRUE(vm().outgrown());
    report_phase(pb::PHASE_RUNNING, vm().set_index());
    ASSERT_EQ(vm().runs_as().memory_bytes(), GiB) << "regardless of the node's report";
    ASSERT_EQ(memory_on(1), GiB) << "the VM keeps running with its old size";
  }
  void TearDown() override {
    EXPECT_FALSE(vm().outgrown());
    EXPECT_FALSE(vm().has_runs_as());
    EXPECT_EQ(f.sm.digest(), f.sm.digest_from_scratch());
  }
};

TEST_F(oversized_vm, is_placed_again_after_a_stop) {
  f.act("db", pb::VM_STOP);
  report_phase(pb::PHASE_STOPPED);
  EXPECT_EQ(vm().node(), 0u);
  ASSERT_EQ(code_of(f.act("db", pb::VM_START)), errc::ok);
  EXPECT_EQ(vm().node(), 2u);
  EXPECT_EQ(memory_on(1), 0u);
  EXPECT_EQ(memory_on(2), 8 * GiB);
}

TEST_F(oversized_vm, migrates_to_another_node_on_restart) {
  report_phase(pb::PHASE_FAILED);
  EXPECT_EQ(vm().runs_as().memory_bytes(), GiB) << "the node restarts the VM with its old size";
  report_phase(pb::PHASE_RUNNING);
  ASSERT_EQ(code_of(f.act("db", pb::VM_RESTART)), errc::ok);
  EXPECT_EQ(vm().move_to(), 2u);
  report_phase(pb::PHASE_STOPPED);
  EXPECT_EQ(vm().node(), 2u);
}

TEST_F(oversized_vm, is_no_longer_paused_after_a_restart_on_another_node) {
  ASSERT_EQ(code_of(f.act("db", pb::VM_PAUSE)), errc::ok);
  report_phase(pb::PHASE_PAUSED);
  ASSERT_EQ(code_of(f.act("db", pb::VM_RESTART)), errc::ok);
  report_phase(pb::PHASE_STOPPED);
  EXPECT_EQ(vm().node(), 2u);
  EXPECT_EQ(vm().desired(),
            testing::tested_level() >= live_move_level ? pb::DESIRED_RUNNING : pb::DESIRED_PAUSED);
}

TEST_F(oversized_vm, boots_elsewhere_only_after_its_node_reports_it_stopped) {
  const bool can_suspend = testing::tested_level() >= suspension_level;
  auto saved = f.vm_report_for("db", pb::PHASE_STOPPED);
  saved.mutable_memory()->set_step(pb::MemoryReport::SAVED);
  if (can_suspend) f.report(1, saved);
  ASSERT_EQ(vm().has_suspension(), can_suspend);
  pb::Command boot;
  boot.mutable_vm_action()->set_name("db");
  boot.mutable_vm_action()->set_action(can_suspend ? pb::VM_START : pb::VM_RESTART);
  boot.mutable_vm_action()->set_discard_memory(can_suspend);
  ASSERT_EQ(code_of(f.run(boot)), errc::ok);
  EXPECT_EQ(vm().node(), 1u);
  report_phase(pb::PHASE_STOPPED);
  EXPECT_EQ(vm().node(), 2u);
}

TEST_F(oversized_vm, starts_with_its_old_size_if_no_node_has_the_capacity) {
  f.act("db", pb::VM_STOP);
  report_phase(pb::PHASE_STOPPED);
  auto large = fixture::spec_of("large");
  large.set_memory_bytes(12 * GiB);
  ASSERT_EQ(code_of(f.create(large, 2)), errc::ok);
  ASSERT_EQ(code_of(f.act("db", pb::VM_START)), errc::ok);
  ASSERT_NE(vm().node(), 0u);
  const auto on = vm().node();
  EXPECT_TRUE(vm().outgrown());
  EXPECT_EQ(memory_on(on), GiB + (on == 2 ? 12 * GiB : 0));
  report_phase(pb::PHASE_RUNNING, vm().set_index());
  ASSERT_EQ(code_of(f.act("db", pb::VM_RESTART)), errc::ok)
      << "the VM restarts on its current node";
  EXPECT_EQ(vm().move_to(), 0u);
  EXPECT_EQ(vm().runs_as().memory_bytes(), GiB);
  f.node_down(on);
  const auto waiting = vm();
  ASSERT_EQ(code_of(f.place(waiting.id(), waiting.generation(), 0)), errc::ok);
  EXPECT_TRUE(vm().outgrown()) << "the VM keeps its old size after a failover too";
  report_phase(pb::PHASE_RUNNING, vm().set_index());
  ASSERT_EQ(code_of(set_memory(GiB)), errc::ok);
}

TEST_F(oversized_vm, fits_again_after_being_shrunk) {
  ASSERT_EQ(code_of(set_memory(2 * GiB)), errc::ok);
  EXPECT_FALSE(vm().outgrown());
  EXPECT_EQ(memory_on(1), 2 * GiB);
  report_phase(pb::PHASE_RUNNING, vm().set_index());
}

TEST_F(vm_set, a_removed_port_stays_reserved_until_the_node_releases_it) {
  report_phase(pb::PHASE_RUNNING);
  set([](auto& s) { s.add_fields(pb::VmSpec::kPortsFieldNumber); });
  EXPECT_EQ(vm().spec().ports_size(), 0);
  auto other = fixture::spec_of("other");
  other.mutable_placement()->set_node(1);
  other.add_ports()->set_host(8080);
  other.mutable_ports(0)->set_guest(80);
  EXPECT_EQ(code_of(f.create(other)), errc::unplaceable) << "the VM still listens on the port";
  report_phase(pb::PHASE_STARTING, vm().set_index());
  EXPECT_EQ(code_of(f.create(other)), errc::ok);
  set([](auto& s) {
    s.mutable_spec()->add_ports()->set_host(8080);
    s.mutable_spec()->mutable_ports(0)->set_guest(80);
  });
  EXPECT_TRUE(vm().outgrown()) << "another VM has taken the port on this node";
  ASSERT_GT(vm().events_size(), 1);
  EXPECT_THAT(vm().events(vm().events_size() - 2).text(),
              HasSubstr(testing::worded("port 8080 on node 1, which another VM uses",
                                        "port 8080, which another VM has there")));
}

TEST_F(vm_set, validation_and_quotas_apply) {
  EXPECT_EQ(code_of(set_memory(1)), errc::invalid_argument);
  EXPECT_EQ(code_of(set([](auto& s) { s.add_fields(pb::VmSpec::kNameFieldNumber); })),
            errc::invalid_argument);
  pb::Command c;
  c.mutable_quota_set()->mutable_quota()->set_tenant("default");
  c.mutable_quota_set()->mutable_quota()->set_memory_bytes(2 * GiB);
  ASSERT_EQ(code_of(f.run(c)), errc::ok);
  const auto refused = set_memory(3 * GiB);
  EXPECT_EQ(code_of(refused), errc::quota_exceeded);
  EXPECT_THAT(refused.message(),
              HasSubstr(testing::worded("this change needs 2G", "this change needs 2 GiB")));
  EXPECT_EQ(code_of(set_memory(2 * GiB)), errc::ok);
}

// ---------------------------------------------------------------- the other options of `vm create`

struct vm_set_all : vm_set {
  void SetUp() override {
    if (testing::tested_level() < 2) GTEST_SKIP() << "requires feature level 2";
    vm_set::SetUp();
  }
  void TearDown() override { EXPECT_EQ(f.sm.digest(), f.sm.digest_from_scratch()); }

  /// Reports that the node has restarted the VM with all changes made so far.
  void report_restarted() {
    auto one = f.vm_report_for("db", pb::PHASE_RUNNING);
    one.set_set_index(vm().set_index());
    one.set_started_index(vm().set_index());
    ASSERT_EQ(code_of(f.report(vm().node(), one)), errc::ok);
  }
  pb::Answer connect(const std::string& network, const std::string& address = {}) {
    return set([&](auto& s) {
      if (!network.empty()) s.add_fields(pb::VmSpec::kNicsFieldNumber);
      auto& nic = *s.mutable_spec()->add_nics();
      nic.set_network(network);
      nic.set_address(address);
    });
  }
  pb::Answer publish(std::uint32_t host, std::uint32_t guest) {
    return set([&](auto& s) {
      s.mutable_spec()->add_publish()->set_host(host);
      s.mutable_spec()->mutable_publish(0)->set_guest(guest);
    });
  }
  pb::Answer pin(std::uint64_t node) {
    return set([&](auto& s) {
      s.mutable_spec()->mutable_placement()->set_node(node);
      s.add_placement(pb::Placement::kNodeFieldNumber);
    });
  }
  void make_network(const std::string& name, const std::string& subnet) {
    pb::Command c;
    c.mutable_network_create()->set_name(name);
    c.mutable_network_create()->set_subnet(subnet);
    ASSERT_EQ(code_of(f.run(c)), errc::ok);
  }
};

TEST_F(vm_set_all, labels_ports_and_constraints_can_be_added_and_removed_individually) {
  const auto answer = set([](auto& s) {
    s.mutable_without()->add_labels()->set_key("tier");
    s.mutable_without()->add_ports()->set_host(8080);
    s.mutable_spec()->add_labels()->set_key("zone");
    s.mutable_spec()->mutable_placement()->add_constraints()->set_key("gpu");
    s.mutable_spec()->mutable_placement()->mutable_constraints(0)->set_negate(true);
    s.mutable_spec()->mutable_placement()->mutable_constraints(0)->set_exists(true);
  });
  ASSERT_EQ(code_of(answer), errc::ok) << answer.message();
  ASSERT_EQ(vm().spec().labels_size(), 1);
  EXPECT_EQ(vm().spec().labels(0).key(), "zone");
  EXPECT_EQ(vm().spec().ports_size(), 0);
  EXPECT_EQ(vm().spec().placement().constraints_size(), 1);
  set([](auto& s) { s.mutable_without()->mutable_placement()->add_constraints()->set_key("gpu"); });
  EXPECT_EQ(vm().spec().placement().constraints_size(), 0);
}

TEST_F(vm_set_all, a_port_is_published_immediately_and_belongs_to_one_vm) {
  report_phase(pb::PHASE_RUNNING);
  ASSERT_EQ(code_of(publish(443, 8443)), errc::ok);
  EXPECT_EQ(vm().spec().publish(0).guest(), 8443u);
  EXPECT_FALSE(vm().has_next());
  ASSERT_EQ(code_of(publish(443, 9443)), errc::ok) << "a VM does not conflict with its own port";
  EXPECT_EQ(vm().spec().publish_size(), 1);
  auto other = fixture::spec_of("other");
  other.add_publish()->set_host(443);
  other.mutable_publish(0)->set_guest(443);
  EXPECT_EQ(code_of(f.create(other)), errc::already_exists);
  set([](auto& s) { s.mutable_without()->add_publish()->set_host(443); });
  EXPECT_EQ(code_of(f.create(other)), errc::ok);
}

TEST_F(vm_set_all, a_new_address_is_reserved_and_applies_at_the_next_start) {
  report_phase(pb::PHASE_RUNNING);
  const auto before = vm().nics(0);
  ASSERT_EQ(code_of(connect({}, "10.77.3.3")), errc::ok);
  EXPECT_EQ(vm().nics(0).address(), before.address()) << "the guest still uses the old address";
  EXPECT_EQ(vm().next().nics(0).address(), "10.77.3.3");
  auto other = fixture::spec_of("other");
  other.add_nics()->set_address("10.77.3.3");
  EXPECT_EQ(code_of(f.create(other)), errc::already_exists);
  report_phase(pb::PHASE_RUNNING, vm().set_index());
  EXPECT_TRUE(vm().has_next())
      << "the node has seen the change but cannot apply it to a running VM";
  report_restarted();
  EXPECT_FALSE(vm().has_next());
  EXPECT_EQ(vm().nics(0).address(), "10.77.3.3");
  EXPECT_NE(vm().nics(0).mac(), before.mac());
  other.mutable_nics(0)->set_address(before.address());
  EXPECT_EQ(code_of(f.create(other)), errc::ok) << "the old address is free again";
}

TEST_F(vm_set_all, a_stopped_vm_changes_networks_immediately_and_keeps_its_unchanged_nics) {
  make_network("lab", "10.88.0.0/24");
  f.act("db", pb::VM_STOP);
  report_phase(pb::PHASE_STOPPED);
  const auto before = vm().nics(0);
  const auto answer = set([](auto& s) {
    s.add_fields(pb::VmSpec::kNicsFieldNumber);
    s.mutable_spec()->add_nics()->set_network("lab");
    s.mutable_spec()->add_nics()->set_network("default");
  });
  ASSERT_EQ(code_of(answer), errc::ok) << answer.message();
  ASSERT_EQ(vm().nics_size(), 2);
  EXPECT_EQ(vm().nics(0).network(), "lab");
  EXPECT_EQ(vm().nics(1).SerializeAsString(), before.SerializeAsString());
  EXPECT_EQ(code_of(connect("nowhere")), errc::not_found);
  const auto refused = connect({}, "10.99.0.1");
  EXPECT_EQ(code_of(refused), errc::invalid_argument);
  EXPECT_THAT(refused.message(), HasSubstr("'10.99.0.1' is not in any of the VM's networks"));
  ASSERT_EQ(code_of(connect("lab")), errc::ok);
  pb::Command gone;
  gone.set_network_delete("lab");
  EXPECT_EQ(code_of(f.run(gone)), errc::invalid_state) << "the network is in use";
}

TEST_F(vm_set_all, a_network_used_by_a_pending_change_cannot_be_deleted) {
  make_network("lab", "10.88.0.0/24");
  report_phase(pb::PHASE_RUNNING);
  ASSERT_EQ(code_of(connect("lab")), errc::ok);
  pb::Command gone;
  gone.set_network_delete("lab");
  EXPECT_EQ(code_of(f.run(gone)), errc::invalid_state);
  ASSERT_EQ(code_of(connect("default")), errc::ok) << "the change is reverted";
  EXPECT_FALSE(vm().has_next());
  EXPECT_EQ(code_of(f.run(gone)), errc::ok);
}

TEST_F(vm_set_all, a_vm_pinned_to_another_node_migrates_there_on_restart) {
  report_phase(pb::PHASE_RUNNING);
  ASSERT_EQ(code_of(pin(2)), errc::ok);
  EXPECT_TRUE(vm().outgrown());
  EXPECT_EQ(vm().node(), 1u);
  EXPECT_EQ(memory_on(1), GiB);
  EXPECT_THAT(vm().events(vm().events_size() - 2).text(),
              HasSubstr("may not stay on node 1: the VM is pinned to node 2"));
  ASSERT_EQ(code_of(f.act("db", pb::VM_RESTART)), errc::ok);
  EXPECT_EQ(vm().move_to(), 2u);
  report_phase(pb::PHASE_STOPPED);
  EXPECT_EQ(vm().node(), 2u);
  EXPECT_FALSE(vm().outgrown());
  EXPECT_FALSE(vm().has_runs_as());
}

TEST_F(vm_set_all, a_pin_to_another_node_can_be_reverted) {
  report_phase(pb::PHASE_RUNNING);
  ASSERT_EQ(code_of(pin(2)), errc::ok);
  ASSERT_EQ(code_of(pin(1)), errc::ok);
  EXPECT_FALSE(vm().outgrown());
  EXPECT_FALSE(vm().has_runs_as());
  ASSERT_EQ(code_of(pin(0)), errc::ok);
  EXPECT_EQ(vm().spec().placement().node(), 0u);
  EXPECT_EQ(code_of(pin(7)), errc::unplaceable) << "there is no such node";
  EXPECT_EQ(vm().spec().placement().node(), 0u);
}

TEST_F(vm_set_all, joining_an_anti_affinity_group_keeps_vms_apart) {
  report_phase(pb::PHASE_RUNNING);
  const auto join = [](auto& s) {
    s.mutable_spec()->mutable_placement()->set_anti_affinity_group("web");
    s.add_placement(pb::Placement::kAntiAffinityGroupFieldNumber);
  };
  ASSERT_EQ(code_of(set(join)), errc::ok);
  EXPECT_FALSE(vm().outgrown()) << "the VM is the first in its group";
  auto other = fixture::spec_of("other");
  other.mutable_placement()->set_anti_affinity_group("web");
  ASSERT_EQ(code_of(f.create(other)), errc::ok);
  EXPECT_EQ(f.vm("other").node(), 2u);
  set([](auto& s) { s.add_placement(pb::Placement::kAntiAffinityGroupFieldNumber); });
  auto third = fixture::spec_of("third");
  third.mutable_placement()->set_anti_affinity_group("web");
  ASSERT_EQ(code_of(f.create(third)), errc::ok) << "db has left the group";
  EXPECT_EQ(f.vm("third").node(), 1u);
  EXPECT_EQ(code_of(set(join)), errc::unplaceable) << "each node already has a VM of the group";
}

struct vm_set_with_disk : vm_set_all {
  void SetUp() override {
    if (testing::tested_level() < 2) GTEST_SKIP() << "requires feature level 2";
    vm_set::SetUp();
    auto spec = fixture::spec_of("one");
    spec.set_disk_bytes(GiB);
    spec.set_copies(1);
    spec.mutable_first_boot()->set_hostname("alpha");
    ASSERT_EQ(code_of(f.create(spec, 1)), errc::ok);
    ASSERT_EQ(one().node(), 1u);
  }
  [[nodiscard]] pb::Vm one() const { return f.vm("one"); }
  template <class Change>
  pb::Answer set_one(Change&& change) {
    pb::Command c;
    c.mutable_vm_set()->set_name("one");
    change(*c.mutable_vm_set());
    return f.run(c);
  }
  pb::Answer set_copies(std::uint32_t copies) {
    return set_one([&](auto& s) {
      s.mutable_spec()->set_copies(copies);
      s.add_fields(pb::VmSpec::kCopiesFieldNumber);
    });
  }
  pb::Answer set_hostname(const std::string& name) {
    return set_one([&](auto& s) {
      s.mutable_spec()->mutable_first_boot()->set_hostname(name);
      s.add_first_boot(pb::FirstBoot::kHostnameFieldNumber);
    });
  }
};

TEST_F(vm_set_with_disk,
       enabling_replication_needs_a_restart_but_changing_the_replica_count_does_not) {
  ASSERT_EQ(code_of(f.observe("one", pb::PHASE_RUNNING)), errc::ok);
  ASSERT_EQ(code_of(set_copies(2)), errc::ok);
  EXPECT_EQ(one().spec().copies(), 1u) << "the running VM's writes are not tracked";
  EXPECT_EQ(one().next().copies(), 2u);
  auto begun = f.vm_report_for("one", pb::PHASE_RUNNING);
  begun.set_started_index(one().set_index());
  f.report(1, begun);
  EXPECT_EQ(one().spec().copies(), 2u);
  ASSERT_EQ(code_of(set_copies(3)), errc::ok);
  EXPECT_EQ(one().spec().copies(), 3u);
  ASSERT_EQ(code_of(set_copies(1)), errc::ok);
  EXPECT_EQ(one().spec().copies(), 1u);
  EXPECT_EQ(code_of(set_copies(4)), errc::invalid_argument);
  EXPECT_EQ(code_of(set([](auto& s) {
              s.mutable_spec()->set_copies(2);
              s.add_fields(pb::VmSpec::kCopiesFieldNumber);
            })),
            errc::invalid_argument)
      << "that VM has no disk";
}

TEST_F(vm_set_with_disk, most_first_boot_settings_can_be_changed_only_before_the_first_boot) {
  EXPECT_EQ(code_of(set_hostname("beta")), errc::invalid_state) << "the VM is about to start";
  f.act("one", pb::VM_STOP);
  f.observe("one", pb::PHASE_STOPPED);
  ASSERT_EQ(code_of(set_hostname("beta")), errc::ok);
  EXPECT_EQ(one().spec().first_boot().hostname(), "beta");
  f.act("one", pb::VM_START);
  f.observe("one", pb::PHASE_RUNNING);
  f.act("one", pb::VM_STOP);
  f.observe("one", pb::PHASE_STOPPED);
  EXPECT_EQ(code_of(set_hostname("gamma")) == errc::ok, testing::tested_level() >= lans_level);
  const auto refused = set_one([](auto& s) {
    s.mutable_spec()->mutable_first_boot()->set_user("alice");
    s.add_first_boot(pb::FirstBoot::kUserFieldNumber);
  });
  EXPECT_EQ(code_of(refused), errc::invalid_state);
  EXPECT_THAT(refused.message(), HasSubstr("has already booted"));
  EXPECT_THAT(refused.hint(), HasSubstr("`vm exec one -- COMMAND`"));
}

TEST_F(vm_set_with_disk, a_vm_that_has_run_without_a_seed_can_get_one) {
  auto spec = fixture::spec_of("old");
  spec.set_disk_bytes(GiB);
  ASSERT_EQ(code_of(f.create(spec, 1)), errc::ok);
  f.observe("old", pb::PHASE_RUNNING);
  f.act("old", pb::VM_STOP);
  f.observe("old", pb::PHASE_STOPPED);
  const auto change_hostname = [](auto& s) {
    s.mutable_spec()->mutable_first_boot()->set_hostname("beta");
    s.add_first_boot(pb::FirstBoot::kHostnameFieldNumber);
  };
  EXPECT_EQ(code_of(set_one([&](auto& s) {
              s.set_name("old");
              change_hostname(s);
            })),
            errc::ok);
  // Attach the used disk to a VM that has never started.
  pb::Command c;
  c.mutable_vm_action()->set_name("old");
  c.mutable_vm_action()->set_action(pb::VM_DELETE);
  c.mutable_vm_action()->set_keep_disks(true);
  ASSERT_EQ(code_of(f.run(c)), errc::ok);
  auto gone = f.vm_report_for("old", pb::PHASE_STOPPED);
  gone.set_gone(true);
  f.report(1, gone);
  f.act("one", pb::VM_STOP);
  f.observe("one", pb::PHASE_STOPPED);
  c.mutable_disk_attach()->set_name("old");
  c.mutable_disk_attach()->set_vm("one");
  ASSERT_EQ(code_of(f.run(c)), errc::ok);
  ASSERT_EQ(one().disks_size(), 2);
  ASSERT_NE(one().disks(1).format(), "");
  EXPECT_EQ(code_of(set_one(change_hostname)), errc::ok);
}

TEST_F(vm_set_with_disk, the_kernel_and_its_arguments_can_be_removed_individually) {
  set_one([](auto& s) {
    s.mutable_spec()->mutable_qemu()->set_kernel("/k");
    s.mutable_spec()->mutable_qemu()->set_append("quiet");
  });
  set_one([](auto& s) { s.mutable_without()->mutable_qemu()->set_append("any"); });
  EXPECT_EQ(one().next().qemu().kernel() + one().next().qemu().append(), "/k");
  set_one([](auto& s) { s.mutable_without()->mutable_qemu()->set_kernel("any"); });
  EXPECT_EQ(one().next().qemu().kernel(), "");
}

TEST_F(vm_set_with_disk, a_stopped_vm_cannot_be_pinned_to_a_node_without_its_disk) {
  f.observe("one", pb::PHASE_RUNNING);
  const auto pin_to_2 = [](auto& s) {
    s.mutable_spec()->mutable_placement()->set_node(2);
    s.add_placement(pb::Placement::kNodeFieldNumber);
  };
  f.act("one", pb::VM_STOP);
  f.observe("one", pb::PHASE_STOPPED);
  const auto refused = set_one(pin_to_2);
  EXPECT_EQ(code_of(refused), errc::unplaceable);
  EXPECT_THAT(refused.message(), HasSubstr("its disk is on node 1"));
  EXPECT_EQ(refused.hint().substr(0, 15), "`vm start one` ");
  f.act("one", pb::VM_START);
  f.observe("one", pb::PHASE_RUNNING);
  ASSERT_EQ(code_of(set_one(pin_to_2)), errc::ok);
  ASSERT_EQ(code_of(f.act("one", pb::VM_RESTART)), errc::ok);
  EXPECT_EQ(one().move_to(), 2u) << "the VM migrates once its disk has been replicated";
}

TEST_F(vm_set_all, a_process_gets_new_arguments_at_its_next_start_and_cannot_have_a_kernel) {
  auto spec = fixture::spec_of("job");
  spec.mutable_process()->add_argv("/bin/true");
  ASSERT_EQ(code_of(f.create(spec, 1)), errc::ok);
  f.observe("job", pb::PHASE_RUNNING);
  pb::Command c;
  c.mutable_vm_set()->set_name("job");
  c.mutable_vm_set()->mutable_spec()->mutable_process()->add_argv("/bin/false");
  ASSERT_EQ(code_of(f.run(c)), errc::ok);
  EXPECT_EQ(f.vm("job").spec().process().argv(0), "/bin/true");
  EXPECT_EQ(f.vm("job").next().process().argv(0), "/bin/false");
  c.mutable_vm_set()->mutable_spec()->mutable_qemu()->set_kernel("/k");
  EXPECT_EQ(code_of(f.run(c)), errc::invalid_argument);
}

TEST_F(vm_set, level_1_does_not_apply_the_fields_added_in_level_2) {
  if (testing::tested_level() >= 2) GTEST_SKIP() << "applies only to feature level 1";
  const auto before = vm().spec().SerializeAsString();
  EXPECT_EQ(code_of(set([](auto& s) {
              s.mutable_spec()->set_copies(3);
              s.mutable_spec()->add_publish()->set_host(1);
              s.mutable_without()->add_labels()->set_key("tier");
              s.mutable_spec()->mutable_placement()->set_node(2);
              s.add_placement(pb::Placement::kNodeFieldNumber);
            })),
            errc::ok);
  EXPECT_EQ(vm().spec().SerializeAsString(), before);
  EXPECT_EQ(code_of(set([](auto& s) { s.add_fields(pb::VmSpec::kCopiesFieldNumber); })),
            errc::invalid_argument);
}

}  // namespace
}  // namespace blixard::state

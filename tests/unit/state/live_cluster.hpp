// Shared fixture for the CPU model and drain tests: nodes with QEMU, and VMs that support live
// migration.
#pragma once

#include <string>

#include "tests/unit/state/helpers.hpp"

namespace blixard::state::testing {

/// The registration data of three kinds of host, in Protobuf text format.
inline const std::string new_host =
    "accelerator: 'kvm' qemu { version: '9.2.0' cpus: ['Skylake', 'Haswell', 'Nehalem'] "
    "types: ['pc-q35-9.2', 'pc-q35-7.2'] vendor: 'Intel' address_bits: 46 }";
inline const std::string old_host =
    "accelerator: 'kvm' qemu { version: '7.2.0' cpus: ['Haswell', 'Nehalem'] "
    "types: 'pc-q35-7.2' vendor: 'Intel' address_bits: 39 }";
inline const std::string emulating_host =
    "accelerator: 'tcg' qemu { version: '7.2.0' cpus: 'Nehalem' types: 'pc-q35-7.2' "
    "address_bits: 40 }";

/// A cluster that always has the latest feature level, regardless of BLIXARD_TEST_LEVEL.
struct live_cluster : ::testing::Test {
  fixture f;

  void join_node(std::uint64_t id, const std::string& host = new_host) {
    auto n = fixture::node_of(id);
    n.MergeFrom(from_text<pb::Node>(host));
    n.set_incarnation(f.node(id).incarnation() + 1);
    n.set_level(limits::level);
    n.set_disk(id);
    ASSERT_EQ(f.register_node(n).message(), "");
    if (f.sm.inventory()->level == 0)
      run_text("cluster_level { level: " + std::to_string(limits::level) + " }");
  }
  pb::Answer run_text(const std::string& command) { return f.run(from_text<pb::Command>(command)); }

  /// Builds the report that a node sends after it has started the VM.
  pb::VmReport::One running(const std::string& name) const {
    auto one = f.vm_report_for(name, pb::PHASE_RUNNING);
    *one.mutable_started_as() = f.vm(name).machine();
    one.set_live(true);
    return one;
  }
  void report_running(const std::string& name) { f.report(f.vm(name).node(), running(name)); }
  /// Creates a VM on `node` and reports it as running. `more` holds additional spec fields.
  void create_running(const std::string& name, std::uint64_t node, const std::string& more = {}) {
    const auto spec = from_text<pb::VmSpec>("name: '" + name + "' " + more);
    ASSERT_EQ(f.create(spec, node).vm().node(), node) << name;
    report_running(name);
  }

  /// Hands a migrating VM without disks over to its target node. The VM is not yet running there.
  void hand_over(const std::string& name) {
    const auto vm = f.vm(name);
    ASSERT_NE(vm.move_to(), 0U) << name;
    pb::Command c;
    auto& change = *c.mutable_copies_change();
    change.set_what(pb::CopiesChange::HAND_OVER);
    change.set_vm(vm.id());
    change.set_node(vm.node());
    change.set_copy(vm.move_to());
    change.set_vm_generation(vm.generation());
    const auto done = vm.moving().live() ? f.run(c) : f.observe(name, pb::PHASE_STOPPED);
    ASSERT_EQ(f.vm(name).node(), vm.move_to()) << done.message();
  }
  void report_arrival(const std::string& name) {
    auto one = running(name);
    if (f.vm(name).has_arrival()) one.mutable_move()->set_still_ms(1);
    f.report(f.vm(name).node(), one);
  }
};

}  // namespace blixard::state::testing

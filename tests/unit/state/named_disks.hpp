// Shared fixture for the tests of named disks: three nodes, and helpers to create, run and stop VMs
// that have disks.
#pragma once

#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <vector>

#include "messages/uuid.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::state::testing {

/// Three nodes with 100 GiB of disk space each.
struct named_disks : ::testing::Test {
  using change = pb::CopiesChange;
  fixture f;
  void SetUp() override {
    for (const std::uint64_t id : {1, 2, 3}) join_node(id, id * 100);
    pb::Command c;
    c.mutable_cluster_level()->set_level(testing::tested_level());
    ASSERT_EQ(code_of(f.run(c)), errc::ok);
  }
  void join_node(std::uint64_t id, std::uint64_t disk) {
    auto n = fixture::node_of(id);
    n.set_incarnation(disk);
    n.set_level(limits::level);
    n.set_disk(disk);
    ASSERT_EQ(code_of(f.register_node(n)), errc::ok);
  }

  pb::Answer create_disk(const std::string& name, std::uint64_t bytes = GiB) {
    pb::Command c;
    c.mutable_disk_create()->set_name(name);
    c.mutable_disk_create()->set_bytes(bytes);
    return f.run(c);
  }
  pb::Answer attach(const std::string& name, const std::string& vm) {
    pb::Command c;
    c.mutable_disk_attach()->set_name(name);
    c.mutable_disk_attach()->set_vm(vm);
    return f.run(c);
  }
  pb::Answer detach(const std::string& name) {
    pb::Command c;
    c.mutable_disk_detach()->set_name(name);
    return f.run(c);
  }
  pb::Answer grow(const std::string& name, std::uint64_t bytes) {
    pb::Command c;
    c.mutable_disk_set()->set_name(name);
    c.mutable_disk_set()->set_bytes(bytes);
    return f.run(c);
  }
  pb::Answer delete_disk(const std::string& name) {
    pb::Command c;
    c.mutable_disk_delete()->set_name(name);
    return f.run(c);
  }
  pb::Answer show(const std::string& name) {
    pb::Query q;
    q.mutable_disk_show()->set_name(name);
    return f.ask(q);
  }
  pb::Disk disk(const std::string& name) {
    const auto a = show(name);
    EXPECT_EQ(code_of(a), errc::ok) << a.message();
    return a.disks().items().empty() ? pb::Disk{} : a.disks().items(0).disk();
  }

  /// Creates a stopped VM, with a disk unless `bytes` is 0. The VM's UUID and disk ID are derived
  /// from `ids`, so pass a different value for each VM.
  pb::Answer create_vm(const std::string& name, std::uint64_t bytes, char ids = 'a',
                       std::uint32_t wanted_copies = 0) {
    auto spec = fixture::spec_of(name);
    spec.set_backend(pb::BACKEND_QEMU);
    spec.set_desired(pb::DESIRED_STOPPED);
    spec.set_disk_bytes(bytes);
    spec.set_copies(wanted_copies);
    auto c = fixture::create_command(spec, 0);
    c.mutable_vm_create()->set_uuid(std::string(uuid_bytes, ids));
    c.mutable_vm_create()->set_disk_id(std::string(uuid_bytes, static_cast<char>(ids + 1)));
    return f.run(c);
  }
  pb::Answer act(const std::string& name, pb::VmActionKind kind, bool keep_disks = false) {
    pb::Command c;
    c.mutable_vm_action()->set_name(name);
    c.mutable_vm_action()->set_action(kind);
    c.mutable_vm_action()->set_keep_disks(keep_disks);
    return f.run(c);
  }
  errc change_replicas(const std::string& name, change::What what, std::uint64_t copy = 0) {
    const auto vm = f.vm(name);
    pb::Command c;
    auto& update = *c.mutable_copies_change();
    update.set_vm(vm.id());
    update.set_node(vm.node());
    update.set_generation(vm.copies_generation());
    update.set_what(what);
    update.set_copy(copy);
    update.add_stamped(vm.node());
    if (copy != 0) update.add_stamped(copy);
    return code_of(f.run(c));
  }
  /// Starts the VM, opens its disks for writing and brings all replicas in sync.
  void run_in_sync(const std::string& name) {
    ASSERT_EQ(code_of(act(name, pb::VM_START)), errc::ok);
    ASSERT_EQ(change_replicas(name, change::OPEN), errc::ok);
    f.observe(name, pb::PHASE_RUNNING);
    const auto vm = f.vm(name);
    for (const auto& c : vm.disks(0).copies()) {
      if (c.state() == pb::Disk::COPY_IN_SYNC) continue;
      ASSERT_EQ(change_replicas(name, change::IN_SYNC, c.node()), errc::ok);
    }
  }
  void stop(const std::string& name) {
    ASSERT_EQ(code_of(act(name, pb::VM_STOP)), errc::ok);
    ASSERT_EQ(change_replicas(name, change::CLOSE), errc::ok);
    f.observe(name, pb::PHASE_STOPPED);
  }
  pb::Answer report_gone(const std::string& name) {
    auto one = f.vm_report_for(name, pb::PHASE_DELETING);
    one.set_gone(true);
    return f.report(f.vm(name).node(), one);
  }

  static std::vector<std::uint64_t> in_sync_nodes(const pb::Disk& disk) {
    std::vector<std::uint64_t> out;
    for (const auto& c : disk.copies())
      if (c.state() == pb::Disk::COPY_IN_SYNC) out.push_back(c.node());
    std::ranges::sort(out);
    return out;
  }
  std::uint64_t allocated() const { return f.sm.inventory()->sums.allocated.disk_bytes; }
  std::size_t removals() const {
    std::size_t all = 0;
    for (const std::uint64_t id : {1, 2, 3})
      all += static_cast<std::size_t>(f.sm.node(node_id{id})->removals_size());
    return all;
  }
};

}  // namespace blixard::state::testing

// Tests named disks, which can outlive VMs: attachment, replica locations, allocated space and
// quotas.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>

#include "messages/domain/levels.hpp"
#include "messages/domain/newest_replica.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/uuid.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/rules/data/disks.hpp"
#include "tests/unit/state/named_disks.hpp"

namespace blixard::state {
namespace {

using testing::code_of;
using ::testing::ElementsAre;
using testing::fixture;
using testing::GiB;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using testing::named_disks;

TEST_F(named_disks, a_disk_outlives_its_vm_and_can_be_attached_to_another) {
  ASSERT_EQ(code_of(create_disk("data")), errc::ok);
  EXPECT_THAT(in_sync_nodes(disk("data")), IsEmpty()) << "an unused disk has no replicas";
  ASSERT_EQ(code_of(create_vm("db", 0)), errc::ok);
  ASSERT_EQ(code_of(attach("data", "db")), errc::ok);
  run_in_sync("db");
  const auto nodes = in_sync_nodes(disk("data"));
  ASSERT_EQ(nodes.size(), 2u);
  stop("db");
  ASSERT_EQ(code_of(detach("data")), errc::ok);
  ASSERT_EQ(code_of(act("db", pb::VM_DELETE)), errc::ok);
  ASSERT_EQ(code_of(report_gone("db")), errc::ok);
  EXPECT_EQ(in_sync_nodes(disk("data")), nodes);
  ASSERT_EQ(code_of(create_vm("web", 0, 'e')), errc::ok);
  ASSERT_EQ(code_of(attach("data", "web")), errc::ok);
  EXPECT_EQ(locations_of(f.vm("web"), 1), nodes) << "the VM can start only on the disk's nodes";
}

TEST_F(named_disks, a_new_disk_is_in_sync_on_all_nodes_of_its_vm) {
  ASSERT_EQ(code_of(create_vm("db", GiB)), errc::ok);
  run_in_sync("db");
  stop("db");
  const auto before = in_sync_nodes(f.vm("db").disks(0));
  ASSERT_EQ(code_of(create_disk("data")), errc::ok);
  ASSERT_EQ(code_of(attach("data", "db")), errc::ok);
  EXPECT_EQ(in_sync_nodes(disk("data")), before);
  EXPECT_EQ(allocated(), 2 * 2 * GiB);
}

TEST_F(named_disks, disks_without_a_common_node_cannot_be_attached_to_one_vm) {
  for (const auto& [name, node, ids] :
       {std::tuple{"db", std::uint64_t{1}, 'a'}, std::tuple{"old", std::uint64_t{3}, 'e'}}) {
    auto spec = fixture::spec_of(name);
    spec.set_backend(pb::BACKEND_QEMU);
    spec.set_disk_bytes(GiB);
    spec.set_copies(1);
    auto c = fixture::create_command(spec, node);
    c.mutable_vm_create()->set_uuid(std::string(uuid_bytes, ids));
    c.mutable_vm_create()->set_disk_id(std::string(uuid_bytes, static_cast<char>(ids + 1)));
    ASSERT_EQ(code_of(f.run(c)), errc::ok);
    f.observe(name, pb::PHASE_RUNNING);
    stop(name);
  }
  ASSERT_EQ(code_of(detach("old")), errc::ok);
  const auto refused = attach("old", "db");
  EXPECT_EQ(code_of(refused), errc::invalid_state);
  EXPECT_EQ(refused.message(),
            testing::worded("disk 'old' is on node 3, and VM 'db' has its disks on node 1",
                            "disk 'old' is on node 3, and VM 'db' has its own on node 1"));
  EXPECT_EQ(in_sync_nodes(disk("old")), std::vector<std::uint64_t>{3}) << "the disk is unchanged";
}

TEST_F(named_disks, after_attaching_only_nodes_that_have_both_disks_are_in_sync) {
  ASSERT_EQ(code_of(create_vm("db", GiB)), errc::ok);
  ASSERT_EQ(code_of(create_vm("old", GiB, 'e')), errc::ok);
  run_in_sync("db");
  run_in_sync("old");
  stop("db");
  stop("old");
  const auto db = in_sync_nodes(f.vm("db").disks(0));
  const auto old = in_sync_nodes(f.vm("old").disks(0));
  std::vector<std::uint64_t> both;
  std::ranges::set_intersection(db, old, std::back_inserter(both));
  ASSERT_FALSE(both.empty()) << "each disk is on two of the three nodes";
  ASSERT_EQ(code_of(detach("old")), errc::ok);
  ASSERT_EQ(code_of(attach("old", "db")), errc::ok);
  const auto vm = f.vm("db");
  ASSERT_EQ(vm.disks_size(), 2);
  for (const auto& d : vm.disks()) EXPECT_EQ(in_sync_nodes(d), both);
  EXPECT_EQ(vm.disks(0).copies_size(), vm.disks(1).copies_size());
}

TEST_F(named_disks, attaching_a_disk_cancels_the_pending_removal_of_a_needed_replica) {
  ASSERT_EQ(code_of(create_vm("db", GiB)), errc::ok);
  run_in_sync("db");
  const auto nodes = in_sync_nodes(f.vm("db").disks(0));
  const auto other = f.vm("db").node() == nodes[0] ? nodes[1] : nodes[0];
  pb::Command drop;
  drop.mutable_copy_place()->set_vm(f.vm("db").id());
  drop.mutable_copy_place()->set_generation(f.vm("db").copies_generation());
  auto add = drop;
  add.mutable_copy_place()->set_add(6 - nodes[0] - nodes[1]);
  ASSERT_EQ(code_of(f.run(add)), errc::ok);
  ASSERT_EQ(change_replicas("db", change::IN_SYNC, add.copy_place().add()), errc::ok);
  drop.mutable_copy_place()->set_generation(f.vm("db").copies_generation());
  drop.mutable_copy_place()->set_drop(other);
  ASSERT_EQ(code_of(f.run(drop)), errc::ok);
  ASSERT_EQ(removals(), 1u) << "the removal stays pending, as if the node were offline";
  stop("db");
  ASSERT_EQ(code_of(create_vm("web", GiB, 'e', 3)), errc::ok);
  run_in_sync("web");
  stop("web");
  ASSERT_EQ(code_of(detach("db")), errc::ok);
  ASSERT_EQ(code_of(attach("db", "web")), errc::ok);
  EXPECT_EQ(f.vm("web").disks(0).copies_size(), 3);
  EXPECT_EQ(removals(), 0u);
}

TEST_F(named_disks, an_attached_disk_survives_the_deletion_of_its_vm) {
  if (testing::tested_level() < keep_attached_disks_level)
    GTEST_SKIP() << "at this feature level attached disks are deleted with the VM";
  for (const bool node_dies : {false, true}) {
    ASSERT_EQ(code_of(create_vm("db", GiB)), errc::ok);
    ASSERT_EQ(code_of(create_vm("data", GiB, 'e')), errc::ok);
    for (const char* name : {"db", "data"}) {
      run_in_sync(name);
      stop(name);
    }
    ASSERT_EQ(code_of(detach("data")), errc::ok);
    ASSERT_EQ(code_of(act("data", pb::VM_DELETE)), errc::ok);
    if (f.vm("data").id() != 0) {
      ASSERT_EQ(code_of(report_gone("data")), errc::ok);
    }
    ASSERT_EQ(code_of(attach("data", "db")), errc::ok);
    const auto own = f.vm("db").disks(0).id();
    const auto attached = f.vm("db").disks(1).id();
    const auto node = f.vm("db").node();
    ASSERT_EQ(code_of(f.delete_now("db")), errc::ok);
    if (node_dies) {
      f.node_down(node, node * 100);
    } else {
      ASSERT_EQ(code_of(report_gone("db")), errc::ok);
    }
    EXPECT_EQ(f.vm("db").id(), 0U);
    EXPECT_EQ(disk("data").id(), attached);
    std::vector<std::string> removed;
    for (const std::uint64_t id : {1, 2, 3})
      for (const auto& file : f.sm.node(node_id{id})->removals()) removed.push_back(file);
    EXPECT_EQ(std::ranges::count(removed, attached), 0);
    EXPECT_NE(std::ranges::count(removed, own), 0) << "the VM's own disk is removed";
    pb::Command forget;
    forget.mutable_disk_delete()->set_name("data");
    ASSERT_EQ(code_of(f.run(forget)), errc::ok);
  }
}

TEST_F(named_disks, vm_delete_keeps_the_vms_own_disk_on_request) {
  ASSERT_EQ(code_of(create_vm("db", GiB)), errc::ok);
  run_in_sync("db");
  const auto nodes = in_sync_nodes(f.vm("db").disks(0));
  const auto id = f.vm("db").disks(0).id();
  ASSERT_EQ(code_of(act("db", pb::VM_DELETE, true)), errc::ok);
  ASSERT_EQ(code_of(report_gone("db")), errc::ok);
  const auto left = disk("db");
  EXPECT_EQ(left.id(), id);
  EXPECT_EQ(in_sync_nodes(left), nodes);
  EXPECT_EQ(allocated(), 2 * GiB) << "the kept disk still occupies space";
  for (const std::uint64_t node : {1, 2, 3})
    for (const auto& file : f.sm.node(node_id{node})->removals()) EXPECT_NE(file, id);
  const auto refused = create_vm("db", GiB, 'e');
  EXPECT_EQ(code_of(refused), errc::already_exists);
  EXPECT_THAT(refused.message(), HasSubstr("there is a disk 'db'"));
  EXPECT_EQ(code_of(create_vm("db", 0, 'e')), errc::ok) << "a VM without a disk may reuse the name";
  ASSERT_EQ(code_of(attach("db", "db")), errc::ok);
  EXPECT_EQ(locations_of(f.vm("db"), 1), nodes);
}

TEST_F(named_disks, keeping_disks_is_rejected_for_a_process) {
  auto spec = fixture::spec_of("job");
  spec.set_backend(pb::BACKEND_PROCESS);
  spec.mutable_process()->add_argv("job");
  spec.set_disk_bytes(GiB);
  ASSERT_EQ(code_of(f.create(spec, 1)), errc::ok);
  ASSERT_EQ(code_of(create_disk("data")), errc::ok);
  const auto refused = act("job", pb::VM_DELETE, true);
  EXPECT_EQ(refused.message(), testing::tested_level() < codes_level
                                   ? "VM 'job' is a process, which has no disks"
                                   : "VM 'job' is a process, whose files cannot be kept as a disk");
  EXPECT_EQ(f.vm("job").desired(), pb::DESIRED_RUNNING);
  EXPECT_EQ(code_of(act("job", pb::VM_DELETE)), errc::ok);
}

TEST_F(named_disks, vm_delete_removes_the_vms_own_disk_by_default) {
  ASSERT_EQ(code_of(create_vm("db", GiB)), errc::ok);
  ASSERT_EQ(code_of(create_disk("data")), errc::ok);
  ASSERT_EQ(code_of(attach("data", "db")), errc::ok);
  run_in_sync("db");
  ASSERT_EQ(code_of(f.delete_now("db")), errc::ok);
  const auto late = act("db", pb::VM_DELETE, true);
  EXPECT_EQ(code_of(late), errc::invalid_state);
  EXPECT_THAT(late.message(), HasSubstr("being deleted with its disks"));
  ASSERT_EQ(code_of(report_gone("db")), errc::ok);
  const bool stays = testing::tested_level() >= keep_attached_disks_level;
  EXPECT_EQ(code_of(show("data")), stays ? errc::ok : errc::not_found);
  EXPECT_EQ(removals(), stays ? 2U : 3U)
      << "the VM's files and its deleted disks, on the other node";
  EXPECT_EQ(allocated(), stays ? 2 * GiB : 0U);
}

TEST_F(named_disks, a_disk_grows_if_there_is_free_space_and_never_shrinks) {
  ASSERT_EQ(code_of(create_vm("db", GiB)), errc::ok);
  ASSERT_EQ(code_of(grow("db", 2 * GiB)), errc::ok);
  run_in_sync("db");
  EXPECT_EQ(allocated(), 2 * 2 * GiB);
  ASSERT_EQ(code_of(grow("db", 50 * GiB)), errc::ok);
  EXPECT_EQ(f.vm("db").disks(0).bytes(), 50 * GiB);
  EXPECT_EQ(f.vm("db").spec().disk_bytes(), 50 * GiB);
  EXPECT_EQ(allocated(), 2 * 50 * GiB);
  EXPECT_EQ(code_of(grow("db", 49 * GiB)), errc::invalid_argument);
  const auto refused = grow("db", 101 * GiB);
  EXPECT_EQ(code_of(refused), errc::unplaceable);
  EXPECT_THAT(refused.message(),
              HasSubstr(testing::worded("50G of disk left, and 51G are needed there",
                                        "50 GiB of disk left, and 51 GiB are needed there")));
  EXPECT_EQ(allocated(), 2 * 50 * GiB);
}

TEST_F(named_disks, a_disk_counts_against_its_tenants_quota) {
  pb::Command c;
  c.mutable_quota_set()->mutable_quota()->set_tenant("default");
  c.mutable_quota_set()->mutable_quota()->set_disk_bytes(3 * GiB);
  ASSERT_EQ(code_of(f.run(c)), errc::ok);
  ASSERT_EQ(code_of(create_disk("data", 2 * GiB)), errc::ok);
  const auto refused = create_disk("more", 2 * GiB);
  EXPECT_EQ(code_of(refused), errc::quota_exceeded);
  EXPECT_THAT(refused.message(),
              HasSubstr(testing::worded("has 2G, and this disk needs 2G",
                                        "has 2 GiB, and this disk needs 2 GiB")));
  EXPECT_EQ(code_of(grow("data", 4 * GiB)), errc::quota_exceeded);
  EXPECT_EQ(code_of(delete_disk("data")), errc::ok);
  EXPECT_EQ(code_of(create_disk("more", 3 * GiB)), errc::ok);
}

TEST_F(named_disks, only_an_unattached_disk_can_be_deleted_and_all_its_replicas_are_removed) {
  ASSERT_EQ(code_of(create_vm("db", GiB)), errc::ok);
  run_in_sync("db");
  EXPECT_EQ(code_of(delete_disk("db")), errc::invalid_state);
  stop("db");
  ASSERT_EQ(code_of(detach("db")), errc::ok);
  pb::Command by_id;
  by_id.mutable_disk_remove()->set_id(disk("db").id());
  const auto refused = f.run(by_id);
  EXPECT_EQ(code_of(refused), errc::invalid_state);
  EXPECT_THAT(refused.hint(), HasSubstr("`disk delete db`"));
  ASSERT_EQ(code_of(delete_disk("db")), errc::ok);
  EXPECT_EQ(removals(), 2u);
  EXPECT_EQ(allocated(), 0u);
  EXPECT_EQ(code_of(delete_disk("db")), errc::not_found);
}

TEST_F(named_disks, names_must_be_unique_and_valid) {
  ASSERT_EQ(code_of(create_vm("db", GiB)), errc::ok);
  EXPECT_EQ(code_of(create_disk("db")), errc::already_exists)
      << "a VM's own disk has the VM's name";
  ASSERT_EQ(code_of(create_disk("data")), errc::ok);
  EXPECT_EQ(code_of(create_disk("data")), errc::already_exists);
  ASSERT_EQ(code_of(attach("data", "db")), errc::ok);
  EXPECT_EQ(code_of(create_disk("data")), errc::already_exists);
  EXPECT_EQ(code_of(attach("data", "db")), errc::invalid_state);
  EXPECT_EQ(code_of(create_disk("No Name")), errc::invalid_argument);
  EXPECT_EQ(code_of(create_disk("huge", GiB << 30U)), errc::invalid_argument);
}

TEST_F(named_disks, the_number_of_disks_per_vm_is_limited) {
  ASSERT_EQ(code_of(create_vm("db", 0)), errc::ok);
  for (int i = 0; i < vm_disks_max; ++i) {
    const auto name = "d" + std::to_string(i);
    ASSERT_EQ(code_of(create_disk(name)), errc::ok);
    ASSERT_EQ(code_of(attach(name, "db")), errc::ok);
  }
  ASSERT_EQ(code_of(create_disk("more")), errc::ok);
  EXPECT_EQ(code_of(attach("more", "db")), errc::invalid_state);
}

TEST_F(named_disks, a_replica_whose_node_lost_its_data_directory_is_out_of_date) {
  ASSERT_EQ(code_of(create_vm("db", GiB)), errc::ok);
  run_in_sync("db");
  stop("db");
  ASSERT_EQ(code_of(detach("db")), errc::ok);
  const auto nodes = in_sync_nodes(disk("db"));
  ASSERT_EQ(nodes.size(), 2u);
  f.node_down(nodes[0], nodes[0] * 100);
  join_node(nodes[0], 4711);
  EXPECT_THAT(in_sync_nodes(disk("db")), ElementsAre(nodes[1]));
  f.node_down(nodes[1], nodes[1] * 100);
  join_node(nodes[1], 4712);
  EXPECT_THAT(in_sync_nodes(disk("db")), ElementsAre(nodes[1]))
      << "the last replica is kept: its data directory may come back";
}

TEST_F(named_disks, survive_a_snapshot) {
  ASSERT_EQ(code_of(create_vm("db", GiB)), errc::ok);
  run_in_sync("db");
  stop("db");
  ASSERT_EQ(code_of(detach("db")), errc::ok);
  const auto bytes = f.sm.view().encode({});
  machine other;
  ASSERT_TRUE(other.load(bytes.bytes()));
  EXPECT_EQ(other.digest(), f.sm.digest());
  EXPECT_EQ(other.digest(), other.digest_from_scratch());
  EXPECT_EQ(other.inventory()->sums.allocated, f.sm.inventory()->sums.allocated);
}

TEST_F(named_disks, after_a_cluster_restore_any_replica_may_be_the_newest) {
  ASSERT_EQ(code_of(create_vm("db", GiB)), errc::ok);
  run_in_sync("db");
  stop("db");
  ASSERT_EQ(code_of(detach("db")), errc::ok);
  const auto nodes = in_sync_nodes(disk("db"));
  f.sm.begin_cluster({cluster_id{7}, node_id{nodes[1]}});
  EXPECT_EQ(in_sync_nodes(disk("db")), nodes) << "any replica may have newer writes";
  ASSERT_EQ(code_of(create_vm("with", GiB, 'm')), errc::ok);
  EXPECT_THAT(attach("db", "with").message(), HasSubstr("has not been found yet"));
  ASSERT_EQ(code_of(create_vm("without", 0, 'x')), errc::ok);
  ASSERT_EQ(code_of(attach("db", "without")), errc::ok);
  EXPECT_TRUE(is_newest_replica_unknown(f.vm("without")));
  EXPECT_EQ(f.sm.digest(), f.sm.digest_from_scratch());
}

}  // namespace
}  // namespace blixard::state

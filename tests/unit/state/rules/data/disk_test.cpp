// Claims about disks that outlive VMs: who has them, where they are, what they cost.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>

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

TEST_F(named_disks, one_outlives_its_vm_and_goes_to_the_next_one) {
  ASSERT_EQ(code_of(create_disk("data")), errc::ok);
  EXPECT_THAT(good_on(disk("data")), IsEmpty()) << "nobody has used it";
  ASSERT_EQ(code_of(create_vm("db", 0)), errc::ok);
  ASSERT_EQ(code_of(attach("data", "db")), errc::ok);
  run_well("db");
  const auto nodes = good_on(disk("data"));
  ASSERT_EQ(nodes.size(), 2u);
  stop("db");
  ASSERT_EQ(code_of(detach("data")), errc::ok);
  ASSERT_EQ(code_of(act("db", pb::VM_DELETE)), errc::ok);
  ASSERT_EQ(code_of(say_gone("db")), errc::ok);
  EXPECT_EQ(good_on(disk("data")), nodes);
  ASSERT_EQ(code_of(create_vm("web", 0, 'e')), errc::ok);
  ASSERT_EQ(code_of(attach("data", "web")), errc::ok);
  EXPECT_EQ(locations_of(f.vm("web"), 1), nodes) << "it starts where the disk is";
}

TEST_F(named_disks, a_new_one_is_empty_on_all_nodes_of_its_vm) {
  ASSERT_EQ(code_of(create_vm("db", GiB)), errc::ok);
  run_well("db");
  stop("db");
  const auto before = good_on(f.vm("db").disks(0));
  ASSERT_EQ(code_of(create_disk("data")), errc::ok);
  ASSERT_EQ(code_of(attach("data", "db")), errc::ok);
  EXPECT_EQ(good_on(disk("data")), before);
  EXPECT_EQ(allocated(), 2 * 2 * GiB);
}

TEST_F(named_disks, two_that_are_nowhere_together_cannot_go_to_one_vm) {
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
  EXPECT_EQ(refused.message(), "disk 'old' is on node 3, and VM 'db' has its own on node 1");
  EXPECT_EQ(good_on(disk("old")), std::vector<std::uint64_t>{3}) << "as it was";
}

TEST_F(named_disks, where_one_of_two_is_missing_both_are_brought_up_anew) {
  ASSERT_EQ(code_of(create_vm("db", GiB)), errc::ok);
  ASSERT_EQ(code_of(create_vm("old", GiB, 'e')), errc::ok);
  run_well("db");
  run_well("old");
  stop("db");
  stop("old");
  const auto db = good_on(f.vm("db").disks(0));
  const auto old = good_on(f.vm("old").disks(0));
  std::vector<std::uint64_t> both;
  std::ranges::set_intersection(db, old, std::back_inserter(both));
  ASSERT_FALSE(both.empty()) << "two of three nodes each";
  ASSERT_EQ(code_of(detach("old")), errc::ok);
  ASSERT_EQ(code_of(attach("old", "db")), errc::ok);
  const auto vm = f.vm("db");
  ASSERT_EQ(vm.disks_size(), 2);
  for (const auto& d : vm.disks()) EXPECT_EQ(good_on(d), both);
  EXPECT_EQ(vm.disks(0).copies_size(), vm.disks(1).copies_size());
}

TEST_F(named_disks, what_a_node_was_to_delete_of_one_is_wanted_again_when_it_is_attached) {
  ASSERT_EQ(code_of(create_vm("db", GiB)), errc::ok);
  run_well("db");
  const auto nodes = good_on(f.vm("db").disks(0));
  const auto other = f.vm("db").node() == nodes[0] ? nodes[1] : nodes[0];
  pb::Command drop;
  drop.mutable_copy_place()->set_vm(f.vm("db").id());
  drop.mutable_copy_place()->set_generation(f.vm("db").copies_generation());
  drop.mutable_copy_place()->set_drop(other);
  ASSERT_EQ(code_of(f.run(drop)), errc::ok);
  ASSERT_EQ(removals(), 1u) << "that node is away, say";
  stop("db");
  ASSERT_EQ(code_of(create_vm("web", GiB, 'e', 3)), errc::ok);
  run_well("web");
  stop("web");
  ASSERT_EQ(code_of(detach("db")), errc::ok);
  ASSERT_EQ(code_of(attach("db", "web")), errc::ok);
  EXPECT_EQ(f.vm("web").disks(0).copies_size(), 3);
  EXPECT_EQ(removals(), 0u);
}

TEST_F(named_disks, a_disk_that_was_attached_outlives_its_vm) {
  if (testing::tested_level() < attached_stay_level) GTEST_SKIP() << "it goes with it there";
  for (const bool node_dies : {false, true}) {
    ASSERT_EQ(code_of(create_vm("db", GiB)), errc::ok);
    ASSERT_EQ(code_of(create_vm("data", GiB, 'e')), errc::ok);
    for (const char* name : {"db", "data"}) {
      run_well(name);
      stop(name);
    }
    ASSERT_EQ(code_of(detach("data")), errc::ok);
    ASSERT_EQ(code_of(act("data", pb::VM_DELETE)), errc::ok);
    if (f.vm("data").id() != 0) {
      ASSERT_EQ(code_of(say_gone("data")), errc::ok);
    }
    ASSERT_EQ(code_of(attach("data", "db")), errc::ok);
    const auto own = f.vm("db").disks(0).id();
    const auto attached = f.vm("db").disks(1).id();
    const auto node = f.vm("db").node();
    ASSERT_EQ(code_of(f.delete_now("db")), errc::ok);
    if (node_dies) {
      f.node_down(node, node * 100);
    } else {
      ASSERT_EQ(code_of(say_gone("db")), errc::ok);
    }
    EXPECT_EQ(f.vm("db").id(), 0U);
    EXPECT_EQ(disk("data").id(), attached);
    std::vector<std::string> removed;
    for (const std::uint64_t id : {1, 2, 3})
      for (const auto& file : f.sm.node(node_id{id})->removals()) removed.push_back(file);
    EXPECT_EQ(std::ranges::count(removed, attached), 0);
    EXPECT_NE(std::ranges::count(removed, own), 0) << "what was its own goes";
    pb::Command forget;
    forget.mutable_disk_delete()->set_name("data");
    ASSERT_EQ(code_of(f.run(forget)), errc::ok);
  }
}

TEST_F(named_disks, a_deleted_vm_leaves_its_disk_where_that_is_wanted) {
  ASSERT_EQ(code_of(create_vm("db", GiB)), errc::ok);
  run_well("db");
  const auto nodes = good_on(f.vm("db").disks(0));
  const auto id = f.vm("db").disks(0).id();
  ASSERT_EQ(code_of(act("db", pb::VM_DELETE, true)), errc::ok);
  ASSERT_EQ(code_of(say_gone("db")), errc::ok);
  const auto left = disk("db");
  EXPECT_EQ(left.id(), id);
  EXPECT_EQ(good_on(left), nodes);
  EXPECT_EQ(allocated(), 2 * GiB) << "it takes its place";
  for (const std::uint64_t node : {1, 2, 3})
    for (const auto& file : f.sm.node(node_id{node})->removals()) EXPECT_NE(file, id);
  const auto refused = create_vm("db", GiB, 'e');
  EXPECT_EQ(code_of(refused), errc::already_exists);
  EXPECT_THAT(refused.message(), HasSubstr("there is a disk 'db'"));
  EXPECT_EQ(code_of(create_vm("db", 0, 'e')), errc::ok) << "a VM of that name may have it";
  ASSERT_EQ(code_of(attach("db", "db")), errc::ok);
  EXPECT_EQ(locations_of(f.vm("db"), 1), nodes);
}

TEST_F(named_disks, a_process_has_none_to_keep) {
  auto spec = fixture::spec_of("job");
  spec.set_backend(pb::BACKEND_PROCESS);
  spec.mutable_process()->add_argv("job");
  spec.set_disk_bytes(GiB);
  ASSERT_EQ(code_of(f.create(spec, 1)), errc::ok);
  ASSERT_EQ(code_of(create_disk("data")), errc::ok);
  const auto refused = act("job", pb::VM_DELETE, true);
  EXPECT_EQ(refused.message(), "VM 'job' is a process, which has no disks");
  EXPECT_EQ(f.vm("job").desired(), pb::DESIRED_RUNNING);
  EXPECT_EQ(code_of(act("job", pb::VM_DELETE)), errc::ok);
}

TEST_F(named_disks, otherwise_its_own_disk_goes) {
  ASSERT_EQ(code_of(create_vm("db", GiB)), errc::ok);
  ASSERT_EQ(code_of(create_disk("data")), errc::ok);
  ASSERT_EQ(code_of(attach("data", "db")), errc::ok);
  run_well("db");
  ASSERT_EQ(code_of(f.delete_now("db")), errc::ok);
  const auto late = act("db", pb::VM_DELETE, true);
  EXPECT_EQ(code_of(late), errc::invalid_state);
  EXPECT_THAT(late.message(), HasSubstr("being deleted with its disks"));
  ASSERT_EQ(code_of(say_gone("db")), errc::ok);
  const bool stays = testing::tested_level() >= attached_stay_level;
  EXPECT_EQ(code_of(show("data")), stays ? errc::ok : errc::not_found);
  EXPECT_EQ(removals(), stays ? 2U : 3U) << "machine and disks, on the other node";
  EXPECT_EQ(allocated(), stays ? 2 * GiB : 0U);
}

TEST_F(named_disks, one_grows_where_there_is_room_and_never_shrinks) {
  ASSERT_EQ(code_of(create_vm("db", GiB)), errc::ok);
  ASSERT_EQ(code_of(grow("db", 2 * GiB)), errc::ok);
  run_well("db");
  EXPECT_EQ(allocated(), 2 * 2 * GiB);
  ASSERT_EQ(code_of(grow("db", 50 * GiB)), errc::ok);
  EXPECT_EQ(f.vm("db").disks(0).bytes(), 50 * GiB);
  EXPECT_EQ(f.vm("db").spec().disk_bytes(), 50 * GiB);
  EXPECT_EQ(allocated(), 2 * 50 * GiB);
  EXPECT_EQ(code_of(grow("db", 49 * GiB)), errc::invalid_argument);
  const auto refused = grow("db", 101 * GiB);
  EXPECT_EQ(code_of(refused), errc::unplaceable);
  EXPECT_THAT(refused.message(), HasSubstr("50 GiB of disk left, and 51 GiB are needed there"));
  EXPECT_EQ(allocated(), 2 * 50 * GiB);
}

TEST_F(named_disks, one_counts_against_the_quota_of_its_tenant) {
  pb::Command c;
  c.mutable_quota_set()->mutable_quota()->set_tenant("default");
  c.mutable_quota_set()->mutable_quota()->set_disk_bytes(3 * GiB);
  ASSERT_EQ(code_of(f.run(c)), errc::ok);
  ASSERT_EQ(code_of(create_disk("data", 2 * GiB)), errc::ok);
  const auto refused = create_disk("more", 2 * GiB);
  EXPECT_EQ(code_of(refused), errc::quota_exceeded);
  EXPECT_THAT(refused.message(), HasSubstr("has 2 GiB, and this disk needs 2 GiB"));
  EXPECT_EQ(code_of(grow("data", 4 * GiB)), errc::quota_exceeded);
  EXPECT_EQ(code_of(delete_disk("data")), errc::ok);
  EXPECT_EQ(code_of(create_disk("more", 3 * GiB)), errc::ok);
}

TEST_F(named_disks, only_one_that_no_vm_has_is_deleted_and_then_on_all_nodes) {
  ASSERT_EQ(code_of(create_vm("db", GiB)), errc::ok);
  run_well("db");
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

TEST_F(named_disks, names_are_their_own) {
  ASSERT_EQ(code_of(create_vm("db", GiB)), errc::ok);
  EXPECT_EQ(code_of(create_disk("db")), errc::already_exists) << "the VM's own goes by its name";
  ASSERT_EQ(code_of(create_disk("data")), errc::ok);
  EXPECT_EQ(code_of(create_disk("data")), errc::already_exists);
  ASSERT_EQ(code_of(attach("data", "db")), errc::ok);
  EXPECT_EQ(code_of(create_disk("data")), errc::already_exists);
  EXPECT_EQ(code_of(attach("data", "db")), errc::invalid_state);
  EXPECT_EQ(code_of(create_disk("No Name")), errc::invalid_argument);
  EXPECT_EQ(code_of(create_disk("huge", GiB << 30U)), errc::invalid_argument);
}

TEST_F(named_disks, a_vm_has_a_bounded_number) {
  ASSERT_EQ(code_of(create_vm("db", 0)), errc::ok);
  for (int i = 0; i < vm_disks_max; ++i) {
    const auto name = "d" + std::to_string(i);
    ASSERT_EQ(code_of(create_disk(name)), errc::ok);
    ASSERT_EQ(code_of(attach(name, "db")), errc::ok);
  }
  ASSERT_EQ(code_of(create_disk("more")), errc::ok);
  EXPECT_EQ(code_of(attach("more", "db")), errc::invalid_state);
}

TEST_F(named_disks, a_copy_whose_node_has_lost_its_data_is_out) {
  ASSERT_EQ(code_of(create_vm("db", GiB)), errc::ok);
  run_well("db");
  stop("db");
  ASSERT_EQ(code_of(detach("db")), errc::ok);
  const auto nodes = good_on(disk("db"));
  ASSERT_EQ(nodes.size(), 2u);
  f.node_down(nodes[0], nodes[0] * 100);
  come(nodes[0], 4711);
  EXPECT_THAT(good_on(disk("db")), ElementsAre(nodes[1]));
  f.node_down(nodes[1], nodes[1] * 100);
  come(nodes[1], 4712);
  EXPECT_THAT(good_on(disk("db")), ElementsAre(nodes[1])) << "the last one stays: it may be back";
}

TEST_F(named_disks, survive_a_snapshot) {
  ASSERT_EQ(code_of(create_vm("db", GiB)), errc::ok);
  run_well("db");
  stop("db");
  ASSERT_EQ(code_of(detach("db")), errc::ok);
  const auto bytes = f.sm.view().encode({});
  machine other;
  ASSERT_TRUE(other.load(bytes.bytes()));
  EXPECT_EQ(other.digest(), f.sm.digest());
  EXPECT_EQ(other.digest(), other.digest_from_scratch());
  EXPECT_EQ(other.inventory()->sums.allocated, f.sm.inventory()->sums.allocated);
}

TEST_F(named_disks, go_on_in_another_cluster_from_the_copy_that_proves_to_be_the_newest) {
  ASSERT_EQ(code_of(create_vm("db", GiB)), errc::ok);
  run_well("db");
  stop("db");
  ASSERT_EQ(code_of(detach("db")), errc::ok);
  const auto nodes = good_on(disk("db"));
  f.sm.begin_cluster({cluster_id{7}, node_id{nodes[1]}});
  EXPECT_EQ(good_on(disk("db")), nodes) << "any may have gone on";
  ASSERT_EQ(code_of(create_vm("with", GiB, 'm')), errc::ok);
  EXPECT_THAT(attach("db", "with").message(),
              HasSubstr("not known until a VM starts with it as its only disk"));
  ASSERT_EQ(code_of(create_vm("without", 0, 'x')), errc::ok);
  ASSERT_EQ(code_of(attach("db", "without")), errc::ok);
  EXPECT_TRUE(is_unsure_of_copies(f.vm("without")));
  EXPECT_EQ(f.sm.digest(), f.sm.digest_from_scratch());
}

}  // namespace
}  // namespace blixard::state

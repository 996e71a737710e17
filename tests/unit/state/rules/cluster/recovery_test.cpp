// Tests carrying a state over into a new cluster (`cluster recover` and `cluster restore`). No data
// may be lost, and no index, ID or generation may be reused.
#include <gtest/gtest.h>

#include "messages/domain/vm_replicas.hpp"
#include "messages/uuid.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/rules/cluster/recovery.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::state {
namespace {

using testing::code_of;
using testing::fixture;
using testing::GiB;

constexpr cluster_id former{0xABCD};

/// A cluster of three nodes.
struct recovery_test : ::testing::Test {
  fixture f;
  void SetUp() override {
    for (const std::uint64_t id : {1, 2, 3}) join_node(id, 1);
  }
  void join_node(std::uint64_t id, std::uint64_t incarnation) {
    auto n = fixture::node_of(id);
    n.set_incarnation(incarnation);
    n.set_level(limits::level);
    n.set_disk(100 + id);
    ASSERT_EQ(code_of(f.register_node(n)), errc::ok);
  }
  void raise_level() {
    pb::Command c;
    c.mutable_cluster_level()->set_level(testing::tested_level());
    ASSERT_EQ(code_of(f.run(c)), errc::ok);
  }
  void create(const std::string& name, std::uint64_t node, std::uint64_t disk_bytes = 0,
              std::uint32_t copies = 0) {
    auto spec = fixture::spec_of(name);
    spec.set_disk_bytes(disk_bytes);
    spec.set_copies(copies);
    ASSERT_EQ(code_of(f.create(spec, node)), errc::ok);
    f.observe(name, pb::PHASE_RUNNING);
  }
  pb::Answer start(const std::string& name, bool accept_loss) {
    pb::Command c;
    c.mutable_vm_action()->set_name(name);
    c.mutable_vm_action()->set_action(pb::VM_START);
    c.mutable_vm_action()->set_accept_loss(accept_loss);
    return f.run(c);
  }
  void recover_on(std::uint64_t self, bool keeps_directory = true) {
    f.sm.begin_cluster(
        {.former = former, .member = node_id{self}, .keeps_directory = keeps_directory});
  }
};

TEST_F(recovery_test, keys_quotas_and_cached_results_are_kept) {
  raise_level();
  auto put = fixture::put_command("k", "v");
  put.set_client("c");
  put.set_seq(7);
  const auto first = f.run(put);
  pb::Command quota;
  quota.mutable_quota_set()->mutable_quota()->set_tenant("acme");
  quota.mutable_quota_set()->mutable_quota()->set_vms(3);
  f.run(quota);
  recover_on(1);
  EXPECT_EQ(f.get("k").kv().value(), "v");
  EXPECT_EQ(f.run(put).index(), first.index())
      << "a retry gets the first result and is not applied again";
  pb::Query q;
  q.set_quota_show("acme");
  EXPECT_EQ(f.ask(q).quotas().items(0).vms(), 3);
}

TEST_F(recovery_test, indexes_terms_and_vm_ids_of_the_former_cluster_are_not_reused) {
  create("old", 1);
  const auto before = f.sm.applied_index();
  const auto term_before = f.sm.applied_term();
  recover_on(1);
  EXPECT_GT(f.sm.applied_index(), before.plus(1'000'000'000));
  EXPECT_GT(f.sm.applied_term(), term_before);
  EXPECT_GT(f.put("k", "v").index(), before.value() + 1'000'000'000);
  ASSERT_EQ(code_of(f.create("next", 1)), errc::ok);
  EXPECT_GT(f.vm("next").id(), f.vm("old").id() + 1'000'000'000);
}

// Cluster B is recovered from the survivors of cluster A. Cluster C is then restored from a backup
// of A that predates B.
TEST(first_number, exceeds_numbers_issued_by_clusters_unknown_to_the_state) {
  constexpr std::int64_t now = first_ms + 1'000'000'000;
  constexpr std::int64_t day = 24 * 3600 * 1000;
  const auto b = first_number(5'000, now);
  const auto c = first_number(4'000, now + day);
  EXPECT_GT(c, b + 100 * day) << "even if B wrote 100 entries per millisecond";
  EXPECT_GT(first_number(0, now + 2 * day), c + 100 * day)
      << "even when starting from an empty log";
}

TEST(first_number, is_far_above_the_known_numbers_even_if_the_clock_is_wrong) {
  const auto known = first_number(0, first_ms + 1'000'000'000);
  for (const std::int64_t clock : {std::int64_t{0}, first_ms, first_ms + 1'000'000}) {
    EXPECT_GT(first_number(known, clock), known + 1'000'000'000);
    EXPECT_LT(first_number(known, clock), 1ULL << 53);
  }
  EXPECT_LT(first_number(known, INT64_MAX / 2), 1ULL << 53)
      << "JSON numbers must represent it exactly";
}

TEST_F(recovery_test, former_nodes_may_run_vms_until_their_leases_expire) {
  EXPECT_FALSE(f.sm.former_nodes_may_run());
  recover_on(1);
  EXPECT_TRUE(f.sm.former_nodes_may_run());
  machine again;
  ASSERT_TRUE(again.load(f.sm.view().encode({cluster_id{5}, {}}).bytes()));
  EXPECT_TRUE(again.former_nodes_may_run());
  const auto over = f.node_down(0);
  EXPECT_EQ(code_of(*over.answer), errc::ok);
  EXPECT_FALSE(f.sm.former_nodes_may_run());
  EXPECT_EQ(code_of(*f.node_down(0).answer), errc::not_found);
}

TEST_F(recovery_test, other_nodes_leave_and_release_their_vms_when_their_leases_expire) {
  raise_level();
  create("web", 2);
  create("db", 3, GiB);
  create("here", 1);
  const auto generation = f.vm("here").generation();
  recover_on(1);
  EXPECT_EQ(f.node(2).state(), pb::NODE_DRAINING) << "node 2 may still be running its VMs";
  EXPECT_EQ(f.vm("web").node(), 2);
  f.node_down(2);
  f.node_down(3);
  EXPECT_EQ(f.node(2).state(), pb::NODE_LEFT);
  EXPECT_EQ(f.vm("web").phase(), pb::PHASE_PENDING);
  EXPECT_EQ(f.vm("db").phase(), pb::PHASE_PENDING);
  EXPECT_EQ(f.vm("here").node(), 1);
  EXPECT_EQ(f.vm("here").generation(), generation)
      << "the survivor's record of its own runs stays valid";
}

TEST_F(recovery_test, a_node_that_had_left_can_start_the_new_cluster) {
  raise_level();
  pb::ConfChange change;
  auto& one = *change.add_changes();
  one.set_op(pb::CONF_REMOVE);
  one.set_node(3);
  f.apply_bytes(change.SerializeAsString(), entry_kind::conf);
  f.node_down(3);
  ASSERT_EQ(f.node(3).state(), pb::NODE_LEFT);
  recover_on(3, false);
  join_node(3, 2);
  EXPECT_EQ(f.node(3).state(), pb::NODE_READY);
  EXPECT_EQ(code_of(f.create("web")), errc::ok);
  EXPECT_EQ(f.vm("web").node(), 3);
}

TEST_F(recovery_test, vm_generations_skip_past_any_that_other_nodes_may_have_seen) {
  create("web", 2);
  create("here", 1);
  const auto web = f.vm("web").generation();
  const auto here = f.vm("here").generation();
  recover_on(1, false);
  EXPECT_GT(f.vm("web").generation(), web + 1'000'000'000);
  EXPECT_GT(f.vm("here").generation(), here + 1'000'000'000)
      << "this node's data directory is lost too";
}

// The VM's IDs are derived from the cluster ID, which changes during recovery.
TEST_F(recovery_test, a_vm_from_the_first_release_keeps_its_disk) {
  create("db", 1, GiB);
  ASSERT_TRUE(f.vm("db").uuid().empty());
  const auto vm = f.vm("db");
  recover_on(1);
  EXPECT_EQ(f.vm("db").uuid(),
            derived_uuid(former, vm_id{vm.id()}, vm.created_index(), uuid_kind::machine));
  ASSERT_EQ(f.vm("db").disks_size(), 1);
  EXPECT_EQ(f.vm("db").disks(0).id(),
            derived_uuid(former, vm_id{vm.id()}, vm.created_index(), uuid_kind::disk));
  EXPECT_EQ(f.vm("db").disks(0).copies(0).node(), 1)
      << "the disk binds the VM to its node, as it does from level 1";
}

TEST_F(recovery_test, recover_records_the_former_cluster_as_ended_but_restore_does_not) {
  const auto ended = [&] { return replaced_clusters(*f.sm.inventory()); };
  EXPECT_TRUE(ended().empty());
  recover_on(1);
  EXPECT_EQ(ended(), std::vector{former});
  join_node(4, 1);
  f.sm.begin_cluster({.former = cluster_id{7}, .member = node_id{1}, .keeps_directory = true});
  EXPECT_EQ(ended(), (std::vector{former, cluster_id{7}}))
      << "the former cluster of nodes 2 and 3, and that of node 4";
  recover_on(1, false);
  EXPECT_TRUE(ended().empty());
}

TEST_F(recovery_test, a_vm_with_replicas_starts_only_when_all_can_be_compared_or_loss_is_accepted) {
  raise_level();
  create("db", 1, GiB);
  ASSERT_EQ(f.vm("db").disks(0).copies_size(), 2);
  const auto other = f.vm("db").disks(0).copies(1).node();
  const auto known = f.vm("db").copies_generation();
  recover_on(1);
  EXPECT_GT(f.vm("db").copies_generation(), known + 1'000'000'000);
  EXPECT_EQ(f.vm("db").phase(), pb::PHASE_PENDING);
  f.node_down(2);
  f.node_down(3);
  EXPECT_NE(code_of(f.place(f.vm("db").id(), f.vm("db").generation(), 1)), errc::ok);
  start("db", false);
  EXPECT_EQ(f.vm("db").node(), 0);
  EXPECT_EQ(code_of(start("db", true)), errc::ok);
  EXPECT_EQ(f.vm("db").node(), 1);
  EXPECT_EQ(replica_on(f.vm("db"), node_id{other}), nullptr);
}

TEST_F(recovery_test, the_resulting_state_has_a_valid_digest_and_snapshot) {
  create("web", 2);
  create("db", 3, GiB);
  f.put("k", "v");
  recover_on(1);
  EXPECT_EQ(f.sm.digest(), f.sm.digest_from_scratch());
  const snapshot_context context{cluster_id{5}, {}};
  machine again;
  ASSERT_TRUE(again.load(f.sm.view().encode(context).bytes()));
  EXPECT_EQ(again.digest(), f.sm.digest());
}

}  // namespace
}  // namespace blixard::state

// Tests `disk move --live` on modelled hosts. tests/sim/stories loses a host at each of its steps.
#include <gmock/gmock.h>

#include <algorithm>
#include <cstdint>
#include <string>
#include <vector>

#include "messages/domain/pools.hpp"
#include "tests/unit/consensus/controllers/modelled_hosts.hpp"

namespace blixard::state::testing {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;

/// All hosts have the pool "ssd".
struct live_pool_move : modelled_hosts {
  static constexpr const char* one_replica = "copies: 1 tracks_changes: true";

  void begin_with(std::uint64_t count, const std::string& spec = {}) {
    add_hosts(count);
    ASSERT_EQ(run_text("pool_add { name: 'ssd' directory: '/ssd' }").message(), "");
    for (const auto& [id, each] : hosts) report_ssd(id);
    create_with_disk("db", 1, "backend: BACKEND_QEMU " + spec);
  }
  void report_ssd(std::uint64_t id, const std::string& problem = {}) {
    pb::Command c;
    c.mutable_node_pools()->set_node(id);
    c.mutable_node_pools()->set_incarnation(f.node(id).incarnation());
    auto& pool = *c.mutable_node_pools()->add_pools() = *pool_on(f.node(id), "ssd");
    pool.set_size_bytes(100 * GiB);
    pool.set_problem(problem);
    ASSERT_EQ(f.run(c).message(), "");
  }
  void finish_verification() {
    const auto vm = f.vm("db");
    if (!vm.has_verifying()) return;
    auto c = from_text<pb::Command>("copies_change { what: VERIFY verified { judged {} } }");
    auto& change = *c.mutable_copies_change();
    change.set_vm(vm.id());
    change.set_node(vm.node());
    change.set_generation(vm.copies_generation());
    change.mutable_verified()->set_id(vm.verifying().id());
    for (const auto node : replicas_of("db"))
      if (node != vm.node()) change.mutable_verified()->add_copies()->set_node(node);
    ASSERT_EQ(f.run(c).message(), "");
  }
  void delete_old_files() {
    for (const auto& [id, each] : hosts) {
      pb::Command c;
      c.mutable_node_files()->set_node(id);
      c.mutable_node_files()->set_incarnation(f.node(id).incarnation());
      *c.mutable_node_files()->mutable_removed() = f.node(id).removals();
      if (!c.node_files().removed().empty()) f.run(c);
    }
  }
  std::string move(const std::string& name = "db",
                   const std::string& how = "pool: 'ssd' live: true") {
    const auto answer = run_text("disk_move { name: '" + name + "' " + how + " }");
    return answer.error() == 0 ? "" : answer.message() + "; " + answer.hint();
  }
  [[nodiscard]] pb::Disk disk() const {
    return f.ask(from_text<pb::Query>("disk_show { name: 'db' }")).disks().items(0).disk();
  }
  [[nodiscard]] std::string status() const { return disk().live_move().status(); }
  void expect_to_finish() {
    EXPECT_TRUE(run_until([this] {
      finish_verification();
      delete_old_files();
      return !has_unmoved_replica(disk()) && !disk().live_move().in_place();
    })) << status();
    EXPECT_FALSE(disk().has_live_move());
    EXPECT_EQ(boots["db"], 1);
  }
  /// Stops while the target of the migration receives the disk.
  void begin_migration() {
    begin_with(3, one_replica);
    can_resynchronise = false;
    ASSERT_EQ(move(), "");
    ASSERT_TRUE(run_until([this] { return f.vm("db").move_to() != 0; }));
  }
};

TEST_F(live_pool_move, replaces_each_replica_once_although_the_leader_changes_at_each_step) {
  begin_with(4, "copies: 3");
  replicas_created = 0;
  ASSERT_EQ(move(), "");
  ASSERT_TRUE(run_until([this] {
    leader.emplace();
    finish_verification();
    delete_old_files();
    EXPECT_GE(std::ranges::count_if(disk().copies(), is_in_sync), 3);
    return !disk().has_live_move();
  }));
  expect_to_finish();
  EXPECT_EQ(replicas_created, 3);
  EXPECT_THAT(replicas_of("db"), ElementsAre(2, 3, 4));
  EXPECT_EQ(f.vm("db").events().rbegin()->text(), "its disk has moved to pool 'ssd'");
}

TEST_F(live_pool_move, an_old_replica_is_compared_and_then_deleted_before_its_node_is_reused) {
  begin_with(3);
  ASSERT_EQ(move(), "");
  run_for(60);
  EXPECT_THAT(status(), HasSubstr("comparing the replicas"));
  finish_verification();
  run_for(60);
  EXPECT_THAT(status(), HasSubstr("to delete its old replica"));
  EXPECT_EQ(move(), "") << "repeating the command only follows the move";
  expect_to_finish();
}

constexpr const char* in_place = "pool: 'ssd' live: true in_place: true";

TEST_F(live_pool_move, in_place_rebuilds_one_of_three_replicas_at_a_time_under_changing_leaders) {
  begin_with(3, "copies: 3");
  EXPECT_THAT(move(), HasSubstr("--in-place rebuilds one replica at a time"));
  replicas_created = 0;
  ASSERT_EQ(move("db", in_place), "");
  int verifications = 0;
  ASSERT_TRUE(run_until([&] {
    leader.emplace();
    verifications += f.vm("db").has_verifying() ? 1 : 0;
    finish_verification();
    delete_old_files();
    EXPECT_GE(std::ranges::count_if(disk().copies(), is_in_sync), 2);
    return !disk().has_live_move();
  })) << status();
  EXPECT_EQ(std::ranges::count_if(disk().copies(), is_in_sync), 3);
  expect_to_finish();
  EXPECT_EQ(replicas_created, 3);
  EXPECT_EQ(verifications, 3);
  EXPECT_EQ(f.vm("db").events().rbegin()->text(), "its disk has moved to pool 'ssd'");
}

TEST_F(live_pool_move, in_place_adds_a_replica_only_when_its_node_has_deleted_the_old_files) {
  begin_with(3, "copies: 3");
  ASSERT_EQ(move("db", in_place), "");
  run_for(60);
  EXPECT_THAT(status(), HasSubstr("comparing the replicas"));
  EXPECT_EQ(replicas_of("db").size(), 3U);
  finish_verification();
  run_for(60);
  EXPECT_THAT(status(), HasSubstr("to delete its old replica"));
  EXPECT_EQ(replicas_of("db").size(), 2U);
  expect_to_finish();
}

TEST_F(live_pool_move, in_place_checks_the_other_replicas_again_when_the_removal_is_applied) {
  begin_with(3, "copies: 3");
  ASSERT_EQ(move("db", in_place), "");
  run_for(10);
  finish_verification();
  pb::Command delayed;
  propose = [&](const pb::Command& c) { delayed = c; };
  ASSERT_TRUE(run_until([&] { return delayed.copy_place().drop() != 0; }));
  take_down(5 - delayed.copy_place().drop(), 5);
  EXPECT_EQ(code_of(f.run(delayed)), errc::conflict);
  EXPECT_THAT(replicas_of("db"), ElementsAre(1, 2, 3));
  propose = [this](const pb::Command& c) { f.run(c); };
  expect_to_finish();
}

TEST_F(live_pool_move, in_place_deletes_no_replica_that_its_node_could_not_rebuild) {
  begin_with(3, "copies: 3");
  run_text("node_cordon { cordon: true node: 3 }");
  EXPECT_THAT(move("db", in_place), HasSubstr("node 3 to be ready and uncordoned"));
  run_text("node_cordon { node: 3 }");
  ASSERT_EQ(move("db", in_place), "");
  for (const std::uint64_t node : {2U, 3U}) report_ssd(node, "it is not mounted");
  run_for(60);
  EXPECT_THAT(status(), HasSubstr("room in its pools"));
  EXPECT_THAT(replicas_of("db"), ElementsAre(1, 2, 3));
  for (const std::uint64_t node : {2U, 3U}) report_ssd(node);
  expect_to_finish();
}

TEST_F(live_pool_move, in_place_prefers_a_spare_node) {
  begin_with(4, "copies: 3");
  ASSERT_EQ(move("db", in_place), "");
  ASSERT_TRUE(run_until([this] {
    finish_verification();
    delete_old_files();
    EXPECT_GE(std::ranges::count_if(disk().copies(), is_in_sync), 3);
    return !disk().has_live_move();
  }));
}

TEST_F(live_pool_move, in_place_is_refused_for_two_replicas) {
  begin_with(2);
  EXPECT_THAT(move("db", in_place), HasSubstr("--in-place needs three replicas"));
}

TEST_F(live_pool_move, in_place_rebuilds_the_replicas_of_only_a_few_vms_at_a_time) {
  begin_with(3, "copies: 3");
  const std::vector<std::string> names{"a", "b", "c", "e", "f", "g"};
  for (const auto& name : names) create_with_disk(name, 1, "backend: BACKEND_QEMU copies: 3");
  for (const auto& name : names) ASSERT_EQ(move(name, in_place), "");
  run_for(10);
  EXPECT_EQ(std::ranges::count_if(names, [this](auto& name) { return f.vm(name).has_verifying(); }),
            std::ptrdiff_t{consensus::replica_controller::relocations_max});
}

TEST_F(live_pool_move, is_refused_with_the_reason_and_changes_nothing) {
  begin_with(2);
  EXPECT_THAT(move(), HasSubstr("VM 'db' needs a spare node"));
  add_hosts(1);
  EXPECT_THAT(move(),
              HasSubstr("could not run it; without --live, it moves during `vm restart db`"));
  EXPECT_EQ(disk().pool(), "");
  const auto refusal = [this](const std::string& name, const std::string& spec) {
    create_with_disk(name, 1, "backend: BACKEND_QEMU " + spec);
    return move(name);
  };
  const std::string tracked = one_replica;
  EXPECT_THAT(refusal("plain", "copies: 1"), HasSubstr("without --track-changes"));
  EXPECT_THAT(refusal("pinned", tracked + " placement { node: 1 }"), HasSubstr("is pinned"));
  EXPECT_THAT(refusal("native", tracked + " cpu: 'host'"), HasSubstr("the host's CPU model"));
  join_node(1, new_host + " devices { name: 'gpu' }");
  EXPECT_THAT(refusal("render", tracked + " devices: 'gpu'"), HasSubstr("gpu"));
  join_node(2, emulating_host);
  EXPECT_THAT(refusal("other", tracked), HasSubstr("runs guests with tcg"));
}

TEST_F(live_pool_move, is_refused_if_a_freed_node_could_not_take_the_next_replica) {
  begin_with(3);
  ASSERT_EQ(
      run_text("node_cordon { cordon: true node: " + std::to_string(replicas_of("db")[1]) + " }")
          .message(),
      "");
  EXPECT_THAT(move(), HasSubstr("needs a spare node"));
}

TEST_F(live_pool_move, is_refused_if_the_vm_could_not_run_on_a_freed_node) {
  begin_with(3, "placement { anti_affinity_group: 'pair' }");
  const auto replicas = replicas_of("db");
  const auto other = replicas[0] == f.vm("db").node() ? replicas[1] : replicas[0];
  create_with_disk("web", other, "copies: 1 placement { anti_affinity_group: 'pair' }");
  ASSERT_EQ(replicas_of("db"), replicas);
  EXPECT_THAT(move(), HasSubstr("needs a spare node"));
}

TEST_F(live_pool_move, waits_while_a_host_is_patched) {
  begin_with(3, one_replica);
  run_text("node_drain { node: 3 drain: true keep_replicas_seconds: 3600 }");
  ASSERT_EQ(move(), "");
  run_for(30);
  EXPECT_EQ(status(), "waiting for the drain or maintenance of node 3");
  EXPECT_THAT(replicas_of("db"), ElementsAre(1));
  run_text("node_drain { node: 3 }");
  expect_to_finish();
}

TEST_F(live_pool_move, chooses_another_target_if_the_new_pool_fails) {
  begin_migration();
  const auto first = f.vm("db").move_to();
  report_ssd(first, "it is not mounted");
  EXPECT_THAT(status(), HasSubstr("its pool is unavailable"));
  ASSERT_TRUE(run_until([&] { return f.vm("db").move_to() == 5 - first; }));
  can_resynchronise = true;
  expect_to_finish();
}

TEST_F(live_pool_move, stops_after_three_failed_attempts_until_the_command_is_repeated) {
  begin_migration();
  for (int attempt = 0; attempt < 3; ++attempt) {
    auto one = running("db");
    *one.mutable_move() = from_text<pb::MoveProgress>("failed { code: SAID said: 'broken pipe' }");
    one.mutable_move()->set_generation(one.generation());
    f.report(1, one);
  }
  can_resynchronise = true;
  run_for(60);
  EXPECT_THAT(status(), HasSubstr("has stopped, because the VM did not migrate: broken pipe"));
  EXPECT_THAT(replicas_of("db"), ElementsAre(1));
  ASSERT_EQ(move(), "");
  expect_to_finish();
}

TEST_F(live_pool_move, stops_if_a_user_cancels_its_migration) {
  begin_migration();
  run_text("who { name: 'alice' } vm_move { name: 'db' }");
  run_for(30);
  EXPECT_EQ(f.vm("db").move_to(), 0U);
  EXPECT_THAT(status(), HasSubstr("cancelled"));
  EXPECT_EQ(code_of(run_text("vm_move { name: 'db' to: 2 for_pool: true }")), errc::conflict)
      << "a delayed proposal";
}

TEST_F(live_pool_move, never_shuts_down_a_guest_that_has_restarted_during_the_copy) {
  begin_migration();
  f.observe("db", pb::PHASE_STARTING);
  report_running("db");
  can_resynchronise = true;
  expect_to_finish();
}

TEST_F(live_pool_move, is_cancelled_by_moving_the_disk_back) {
  begin_with(3);
  const auto before = replicas_of("db");
  ASSERT_EQ(move(), "");
  ASSERT_TRUE(run_until([this] { return replicas_of("db").size() == 3; }));
  ASSERT_EQ(move("db", "pool: 'default'"), "");
  expect_to_finish();
  EXPECT_EQ(replicas_of("db"), before);
}

TEST_F(live_pool_move, copies_only_a_few_vms_at_a_time) {
  begin_with(3);
  const std::vector<std::string> names{"a", "b", "c", "e", "f", "g"};
  for (const auto& name : names) create_with_disk(name, 1, "backend: BACKEND_QEMU");
  can_resynchronise = false;
  for (const auto& name : names) ASSERT_EQ(move(name), "");
  run_for(10);
  EXPECT_EQ(
      std::ranges::count(names, 3U, [this](const auto& name) { return replicas_of(name).size(); }),
      std::ptrdiff_t{consensus::replica_controller::relocations_max});
}

TEST_F(live_pool_move, one_tracked_replica_also_survives_a_drain_without_a_restart) {
  begin_with(3, one_replica);
  run_text("node_drain { node: 1 drain: true }");
  run_for(30);
  EXPECT_NE(f.vm("db").node(), 1U);
  EXPECT_THAT(replicas_of("db"), ElementsAre(f.vm("db").node()));
  EXPECT_EQ(boots["db"], 1);
}

TEST_F(live_pool_move, patching_copies_no_disk_so_it_waits_until_one_tracked_replica_has_migrated) {
  begin_with(3, one_replica);
  ASSERT_EQ(run_text("maintenance_start { nodes: 1 }").message(), "");
  run_for(10);
  EXPECT_THAT(maintenance().waiting(), ElementsAre(HasSubstr("has no replica on another node")));
  run_text("who { name: 'alice' } vm_move { name: 'db' to: 2 }");
  EXPECT_TRUE(run_until([this] { return maintenance().status() == pb::Maintenance::DONE; }));
  EXPECT_EQ(boots["db"], 1);
}

using live_handover = live_pool_move;

TEST_F(live_handover, is_refused_if_the_replica_of_the_target_has_been_found_damaged_meanwhile) {
  begin_with(2);
  ASSERT_TRUE(run_text("who { name: 'alice' } vm_move { name: 'db' to: 2 }").vm().moving().live());
  auto damage =
      from_text<pb::Command>("copies_change { what: DAMAGE node: 2 damage { damaged: 2 } }");
  damage.mutable_copies_change()->set_disk_id(disk().id());
  ASSERT_EQ(f.run(damage).message(), "");
  auto handover = from_text<pb::Command>("copies_change { what: HAND_OVER node: 1 copy: 2 }");
  handover.mutable_copies_change()->set_vm(f.vm("db").id());
  handover.mutable_copies_change()->set_vm_generation(f.vm("db").generation());
  auto close = handover;
  close.mutable_copies_change()->set_what(pb::CopiesChange::CLOSE);
  close.mutable_copies_change()->set_generation(f.vm("db").copies_generation());
  ASSERT_EQ(f.run(close).message(), "");
  ASSERT_EQ(f.run(handover).message(), "");
  EXPECT_EQ(f.vm("db").node(), 1U);
  EXPECT_EQ(f.vm("db").move_to(), 0U);
  EXPECT_THAT(f.vm("db").events().rbegin()->text(), HasSubstr("damaged"));
}

}  // namespace
}  // namespace blixard::state::testing

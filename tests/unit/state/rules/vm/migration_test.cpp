// Claims about live moves: which kind a move is, tries and the hand-over, and the room that is
// kept.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <functional>
#include <string>
#include <vector>

#include "messages/domain/vm_replicas.hpp"
#include "messages/uuid.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/migration_state.hpp"
#include "runtime/state/core/replicas.hpp"
#include "runtime/state/placement/replica_placement.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::state {
namespace {

using testing::code_of;
using testing::fixture;
using testing::from_text;
using testing::GiB;
using ::testing::HasSubstr;

/// Three equal nodes of 8 GiB. VM web has 3 GiB, and runs on node 1.
struct live_move : ::testing::Test {
  fixture f;

  void SetUp() override {
    if (testing::tested_level() < live_moves_level) GTEST_SKIP() << "they move cold";
    set_up(limits::level);
  }
  void set_up(std::uint32_t level) {
    for (const std::uint64_t id : {1, 2, 3}) {
      auto n = fixture::node_of(id);
      n.set_level(limits::level);
      *n.mutable_qemu() =
          from_text<pb::QemuOffer>("version: '7.2' cpus: 'Nehalem-v1' types: 'pc-q35-7.2'");
      ASSERT_EQ(code_of(f.register_node(n)), errc::ok);
    }
    ASSERT_EQ(code_of(give("cluster_level { level: " + std::to_string(level) + " }")), errc::ok);
    create("web");
  }
  pb::Answer give(const std::string& command) { return f.run(from_text<pb::Command>(command)); }
  void create(const std::string& name, std::uint64_t disk_bytes = 0) {
    auto spec = fixture::spec_of(name);
    spec.set_memory_bytes(3 * GiB);
    spec.set_disk_bytes(disk_bytes);
    auto c = fixture::create_command(spec, 1);
    c.mutable_vm_create()->set_uuid(std::string(uuid_bytes, name[0]));
    c.mutable_vm_create()->set_disk_id(std::string(uuid_bytes, name[1]));
    ASSERT_EQ(code_of(f.run(c)), errc::ok);
    runs(name);
  }
  /// `move`: of pb::MoveProgress.
  void runs(const std::string& name, const std::string& move = {}) {
    auto one = f.one_of(name, pb::PHASE_RUNNING);
    one.set_live(true);
    *one.mutable_started_as() = from_text<pb::Machine>("cpu: 'Nehalem-v1' type: 'pc-q35-7.2'");
    if (!move.empty()) *one.mutable_move() = from_text<pb::MoveProgress>(move);
    ASSERT_THAT(f.report(f.vm(name).node(), one).lines().lines(), ::testing::IsEmpty());
  }
  pb::Answer move(const std::string& more = "to: 2", const std::string& name = "web") {
    return give("who { name: 'alice' } vm_move { name: '" + name + "' " + more + " }");
  }
  void try_fails() {
    runs("web", "generation: " + std::to_string(web().generation()) +
                    " failed { code: SAID said: 'broken pipe' }");
  }
  /// What its node would say of the VM as it is now.
  pb::Command change(pb::CopiesChange::What what, const std::string& name = "web") const {
    const auto vm = f.vm(name);
    pb::Command c;
    auto& said = *c.mutable_copies_change();
    said.set_vm(vm.id());
    said.set_node(vm.node());
    said.set_what(what);
    said.set_copy(vm.move_to());
    said.set_generation(vm.copies_generation());
    said.set_vm_generation(vm.generation());
    said.set_still_ms(30);
    return c;
  }
  pb::Command hand_over() const { return change(pb::CopiesChange::HAND_OVER); }
  pb::Vm web() const { return f.vm("web"); }
  std::string last_event() const { return web().events().rbegin()->text(); }
  std::uint64_t taken_on(std::uint64_t node) const {
    return f.node(node).allocated().memory_bytes();
  }
};

TEST_F(live_move, gives_the_vm_to_the_target_which_says_how_long_the_guest_stood_still) {
  const auto before = web();
  const auto id = move().vm().move().index();
  EXPECT_TRUE(moves_live(web()));
  EXPECT_FALSE(is_leaving(web()));
  ASSERT_EQ(code_of(f.run(hand_over())), errc::ok);
  EXPECT_EQ(web().node(), 2U);
  EXPECT_EQ(web().phase(), pb::PHASE_RUNNING);
  EXPECT_EQ(web().arrival().generation(), before.generation());
  EXPECT_GT(web().placed_index(), before.placed_index());
  runs("web", "still_ms: 12");
  EXPECT_FALSE(web().has_arrival());
  EXPECT_EQ(web().moved().index(), id);
  EXPECT_EQ(web().events().rbegin()->text(),
            "moved live from node 1 to node 2; the guest stood still for 42 ms");
  EXPECT_EQ(web().restarts(), before.restarts());
}

TEST_F(live_move, says_so_where_the_memory_was_lost_at_the_target) {
  move();
  f.run(hand_over());
  f.observe("web", pb::PHASE_STARTING);
  EXPECT_EQ(web().moved().outcome(), pb::Moved::STARTED_ANEW);
}

TEST_F(live_move, has_no_memory_that_may_go_on_once_the_target_was_down) {
  move();
  f.run(hand_over());
  f.node_down(2);
  EXPECT_FALSE(web().has_arrival());
  EXPECT_EQ(web().moved().outcome(), pb::Moved::STARTED_ANEW);
}

TEST_F(live_move, refuses_a_hand_over_after_anything_that_has_ended_its_try) {
  const std::vector<std::function<void()>> ends{[&] { move("to: 0"); },
                                                [&] { move("to: 3"); },
                                                [&] { move("to: 2 verify: true"); },
                                                [&] { try_fails(); },
                                                [&] { f.act("web", pb::VM_RESTART); },
                                                [&] { f.observe("web", pb::PHASE_STARTING); },
                                                [&] { move("to: 2 cold: true"); }};
  for (const auto& end : ends) {
    move("to: 0");
    runs("web");
    ASSERT_TRUE(moves_live(move().vm()));
    const auto late = hand_over();
    end();
    EXPECT_GT(web().generation(), late.copies_change().vm_generation());
    EXPECT_EQ(code_of(f.run(late)), errc::conflict);
  }
  EXPECT_EQ(web().node(), 1U);
}

TEST_F(live_move, of_a_guest_that_has_crashed_goes_on_cold) {
  move();
  f.observe("web", pb::PHASE_FAILED);
  EXPECT_FALSE(may_be_handed_over(web()));
  ASSERT_TRUE(is_leaving(web()));
  f.observe("web", pb::PHASE_STOPPED);
  EXPECT_EQ(web().node(), 2U);
  EXPECT_EQ(web().phase(), pb::PHASE_SCHEDULED);
}

TEST_F(live_move, is_tried_three_times_and_then_the_vm_stays) {
  move();
  for (std::uint32_t n = 1; n < move_tries_max; ++n) try_fails();
  EXPECT_TRUE(moves_live(web()));
  EXPECT_EQ(web().moving().reason(), "broken pipe");
  try_fails();
  EXPECT_EQ(web().move_to(), 0U);
  EXPECT_EQ(web().moved().outcome(), pb::Moved::FAILED);
  EXPECT_THAT(web().traces(), ::testing::ElementsAre(2)) << "its folder there goes with it";
  EXPECT_EQ(last_event(), "stays on node 1 after 3 tries to move it live to node 2: broken pipe");
  EXPECT_EQ(taken_on(2), 0U);
}

TEST_F(live_move, of_a_client_that_has_no_name_does_not_go_on_cold) {
  give("vm_move { name: 'web' to: 2 only_live: true }");  // as in a cluster without TLS
  for (std::uint32_t n = 0; n < move_tries_max; ++n) try_fails();
  EXPECT_EQ(web().move_to(), 0U);
  EXPECT_EQ(web().moved().outcome(), pb::Moved::FAILED);
}

TEST_F(live_move, of_the_cluster_itself_goes_on_cold_after_the_last_try) {
  give("vm_move { name: 'web' to: 2 else_cold: true }");
  for (std::uint32_t n = 0; n < move_tries_max; ++n) try_fails();
  EXPECT_TRUE(is_leaving(web()));
  EXPECT_EQ(last_event(),
            "moves cold to node 2: moving it live has failed in 3 tries: broken pipe");
}

TEST_F(live_move, waits_for_a_good_copy_there_and_for_closed_disks) {
  create("db", GiB);
  const auto to = f.vm("db").disks(0).copies(1).node();
  f.run(change(pb::CopiesChange::OPEN, "db"));
  ASSERT_TRUE(move("to: " + std::to_string(to), "db").vm().moving().live());
  const auto handed = [&] { return code_of(f.run(change(pb::CopiesChange::HAND_OVER, "db"))); };
  f.run(change(pb::CopiesChange::OUT, "db"));
  f.run(change(pb::CopiesChange::CLOSE, "db"));
  EXPECT_FALSE(moves_live(f.vm("db")));
  EXPECT_EQ(handed(), errc::invalid_state);
  f.run(change(pb::CopiesChange::OPEN, "db"));
  f.run(change(pb::CopiesChange::IN_SYNC, "db"));
  EXPECT_TRUE(moves_live(f.vm("db")));
  EXPECT_EQ(handed(), errc::invalid_state);
  f.run(change(pb::CopiesChange::CLOSE, "db"));
  EXPECT_EQ(handed(), errc::ok);
  EXPECT_EQ(f.vm("db").node(), to);
}

TEST_F(live_move, gets_a_copy_there_again_if_the_one_that_it_has_found_was_about_to_go) {
  create("db", GiB);
  const auto to = f.vm("db").disks(0).copies(1).node();
  pb::CopyPlace drop;
  drop.set_generation(f.vm("db").copies_generation());
  drop.set_drop(to);
  ASSERT_EQ(code_of(move("to: " + std::to_string(to), "db")), errc::ok);
  auto late = f.vm("db");
  ASSERT_TRUE(place_copy(late, drop, 0));
  late.mutable_spec()->set_copies(1);  // it was one too many
  const auto wanted = copies_wanted(*f.sm.inventory(), late, 0, 1000);
  ASSERT_TRUE(wanted);
  EXPECT_EQ(wanted->add(), to);
  ASSERT_TRUE(place_copy(late, *wanted, 0));
  EXPECT_FALSE(copies_wanted(*f.sm.inventory(), late, 0, 1000));
}

TEST_F(live_move, ends_where_the_target_is_down_at_the_hand_over) {
  move();
  f.node_down(2);
  f.run(hand_over());
  EXPECT_EQ(web().node(), 1U);
  EXPECT_EQ(web().moved().reason(), "node 2 is down");
}

TEST_F(live_move, has_its_room_kept_on_the_target_as_a_cold_one_has) {
  auto spec = fixture::spec_of("big");
  spec.set_memory_bytes(4 * GiB);
  ASSERT_EQ(f.create(spec, 2).vm().node(), 2U);
  create("other");
  ASSERT_EQ(code_of(move()), errc::ok);
  EXPECT_EQ(taken_on(1), 6 * GiB);
  EXPECT_EQ(taken_on(2), 7 * GiB);
  EXPECT_EQ(move("to: 2", "other").message(),
            "node 2 cannot take VM 'other': needs 3 GiB memory, 1 GiB of 8 GiB free");
  ASSERT_EQ(code_of(move("to: 2 cold: true")), errc::ok) << "the room is its own";
  f.observe("web", pb::PHASE_STOPPED);
  EXPECT_EQ(web().node(), 2U);
  EXPECT_EQ(taken_on(1), 3 * GiB);
  EXPECT_EQ(taken_on(2), 7 * GiB);
}

TEST_F(live_move, keeps_no_room_for_a_vm_that_its_node_has_given_up) {
  move();
  ASSERT_EQ(taken_on(2), 3 * GiB);
  auto one = f.one_of("web", pb::PHASE_FAILED);
  one.set_gave_up(true);
  f.report(1, one);
  ASSERT_EQ(web().node(), 0U);
  EXPECT_EQ(web().move_to(), 0U);
  EXPECT_EQ(taken_on(2), 0U) << "the VM could not be placed there beside itself";
}

TEST_F(live_move, is_planned_without_a_change_and_refused_where_it_would_be_cold) {
  const auto plan = [&] {
    return f.ask(from_text<pb::Query>("move_plan { name: 'web' to: 3 }")).move_plan();
  };
  EXPECT_EQ(plan().ShortDebugString(), "from: 1 to: 3 live: true");
  auto one = f.one_of("web", pb::PHASE_RUNNING);
  *one.mutable_started_as() = web().started_as();
  *one.mutable_not_live() = describe::said("it is old");
  f.report(1, one);
  EXPECT_FALSE(plan().live());
  EXPECT_EQ(plan().reason(), "it is old");
  EXPECT_EQ(move("to: 3 only_live: true").message(), "VM 'web' cannot move live: it is old");
  EXPECT_EQ(web().move_to(), 0U);
  move("to: 3");
  EXPECT_EQ(last_event(), "moves cold to node 3: it is old");
}

TEST_F(live_move, is_a_task_that_says_how_much_memory_is_there) {
  move();
  runs("web",
       "generation: " + std::to_string(web().generation()) + " left_bytes: 25 total_bytes: 100");
  const auto task = f.ask(from_text<pb::Query>("task_list {}")).tasks().items(0);
  EXPECT_EQ(task.percent(), 75U);
  EXPECT_THAT(task.waiting(0), HasSubstr("its memory goes to node 2"));
}

struct move_below_level_2 : live_move {
  void SetUp() override { set_up(1); }
};

TEST_F(move_below_level_2, is_cold_and_keeps_no_room) {
  ASSERT_EQ(code_of(give("vm_move { name: 'web' to: 2 verify: true }")), errc::ok);
  EXPECT_TRUE(is_leaving(web()));
  EXPECT_FALSE(web().has_moving());
  EXPECT_FALSE(web().live());
  EXPECT_EQ(taken_on(2), 0U);
  EXPECT_NE(code_of(f.run(hand_over())), errc::ok);
}

}  // namespace
}  // namespace blixard::state

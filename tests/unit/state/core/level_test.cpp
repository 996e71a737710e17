// Tests the cluster's feature level. It is raised only when all members support it, is stored in
// snapshots and is part of the digest. Also tests rules that apply only from a given level.
#include "runtime/state/core/level.hpp"

#include <gtest/gtest.h>

#include "runtime/state/core/reasons.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::state {
namespace {

using testing::code_of;
using testing::fixture;

struct levels : fixture {
  pb::Answer raise(std::uint32_t level, std::vector<std::uint64_t> vouched = {}) {
    pb::Command c;
    c.mutable_cluster_level()->set_level(level);
    c.mutable_cluster_level()->mutable_vouched()->Assign(vouched.begin(), vouched.end());
    return run(c);
  }
  void add(std::uint64_t id, std::uint32_t level) {
    auto n = node_of(id);
    n.set_level(level);
    EXPECT_EQ(code_of(register_node(n)), errc::ok);
  }
  [[nodiscard]] std::uint32_t level() const { return sm.inventory()->level; }
};

TEST(level, is_raised_only_when_all_members_support_it_including_those_that_are_down) {
  levels l;
  l.add(1, 1);
  l.add(2, 0);
  (void)l.node_down(2);
  EXPECT_EQ(code_of(l.raise(1)), errc::invalid_state);
  EXPECT_EQ(l.level(), 0U);
  auto updated = fixture::node_of(2);
  updated.set_level(1);
  updated.set_incarnation(2);
  (void)l.register_node(updated);
  EXPECT_EQ(code_of(l.raise(1)), errc::ok);
  EXPECT_EQ(l.level(), 1U);
  EXPECT_EQ(code_of(l.raise(1)), errc::ok) << "a second leader may propose the same level";
}

TEST(level, the_leader_vouches_for_the_level_of_a_witness) {
  levels l;
  l.add(1, 1);

  l.add(2, 0);
  EXPECT_EQ(members_below_level(*l.sm.inventory(), 1), std::vector{node_id{2}});
  EXPECT_EQ(code_of(l.raise(1, {2})), errc::ok);
}

TEST(level, refuses_a_registration_by_an_older_program) {
  levels l;
  l.add(1, 1);
  (void)l.raise(1);
  EXPECT_EQ(code_of(l.register_node(2)), errc::unsupported);
}

TEST(level, from_level_1_a_replaced_data_directory_cannot_rejoin) {
  for (const bool raised : {false, true}) {
    levels l;
    auto n = fixture::node_of(1);
    n.set_level(1);
    const auto register_with = [&](std::uint64_t incarnation, std::uint64_t disk) {
      n.set_incarnation(incarnation);
      n.set_disk(disk);
      const auto code = code_of(l.register_node(n));
      (void)l.node_down(1, incarnation);
      return code;
    };
    EXPECT_EQ(register_with(1, 7), errc::ok);
    if (raised) (void)l.raise(1);
    EXPECT_EQ(register_with(2, 8), errc::ok);
    EXPECT_EQ(register_with(3, 8), errc::ok);
    EXPECT_EQ(register_with(4, 7), raised ? errc::conflict : errc::ok);
    EXPECT_EQ(l.node(1).disk(), raised ? 8U : 7U);
  }
}

TEST(level, from_level_1_a_vm_reports_that_it_will_run_as_a_process) {
  for (const bool raised : {false, true}) {
    levels l;
    auto n = fixture::node_of(1);
    n.set_level(1);
    n.clear_backends();
    n.add_backends(pb::BACKEND_PROCESS);
    (void)l.register_node(n);
    if (raised) (void)l.raise(1);
    EXPECT_EQ(l.create("web").vm().reason(),
              raised ? "will be a process, no virtual machine: node 1 does not offer QEMU" : "");
    auto command = fixture::spec_of("job");
    command.mutable_process()->add_argv("true");
    EXPECT_EQ(l.create(command).vm().reason(), "") << "the spec asks for a process";
  }
}

TEST(level, from_level_2_the_text_of_a_report_is_not_part_of_the_state) {
  const auto digest = [](std::uint32_t level, const char* sentence) {
    levels l;
    l.add(1, level);
    EXPECT_EQ(code_of(l.raise(level)), errc::ok);
    l.create("web", 1);
    auto one = l.vm_report_for("web", pb::PHASE_FAILED);
    one.set_reason(sentence);
    *one.mutable_why() = make_reason(reason::NOT_UP, {30'000});
    l.report(1, one);
    return l.sm.digest();
  };
  EXPECT_EQ(digest(2, "did not come up within 30 s"), digest(2, "was not there after 30 s"));
  EXPECT_NE(digest(1, "did not come up within 30 s"), digest(1, "was not there after 30 s"));
}

TEST(level, a_deeply_nested_reason_does_not_make_the_snapshot_unreadable) {
  levels l;
  l.add(1, limits::level);
  ASSERT_EQ(code_of(l.raise(limits::level)), errc::ok);
  l.create("web", 1);
  auto one = l.vm_report_for("web", pb::PHASE_FAILED);
  one.set_reason("in words");
  auto* why = one.mutable_why();
  for (int depth = 0; depth < 90; ++depth, why = why->mutable_because())
    why->set_code(reason::FAILED);
  l.report(1, one);
  EXPECT_EQ(l.vm("web").reason(), "in words");
  machine restored;
  const auto bytes = l.sm.view().encode({});
  EXPECT_TRUE(restored.load({bytes.data(), bytes.size()}));
}

TEST(level, is_part_of_the_digest_and_is_restored_from_a_snapshot) {
  levels a;
  levels b;
  a.add(1, 1);
  b.add(1, 1);
  (void)a.raise(1);
  (void)b.raise(0);
  EXPECT_NE(a.sm.digest(), b.sm.digest());
  machine restored;
  ASSERT_TRUE(restored.load(a.sm.view().encode({}).bytes()));
  EXPECT_EQ(restored.inventory()->level, 1U);
  EXPECT_EQ(restored.digest(), a.sm.digest());
}

TEST(level, a_snapshot_with_an_unsupported_level_is_not_loaded) {
  levels l;
  auto n = fixture::node_of(1);
  n.set_level(limits::level + 1);
  (void)l.register_node(n);
  (void)l.raise(limits::level + 1);
  EXPECT_EQ(l.level(), limits::level + 1)
      << "the node must see the unsupported level so that it can stop";
  machine restored;
  const auto loaded = restored.load(l.sm.view().encode({}).bytes());
  ASSERT_FALSE(loaded);
  EXPECT_EQ(loaded.error().code, errc::unsupported);
}

}  // namespace
}  // namespace blixard::state

// Tests `disk verify`, which compares a disk's replicas: which disks can be verified, the schedule,
// repairs, and the stored result.
#include "runtime/state/rules/data/verify.hpp"
#include "messages/domain/levels.hpp"

#include <gmock/gmock.h>

#include "messages/domain/verification.hpp"
#include "runtime/consensus/controllers/housekeeping_controller.hpp"
#include "runtime/state/rules/data/trash.hpp"
#include "tests/unit/state/named_disks.hpp"

namespace blixard::state {
namespace {

using testing::code_of;
using testing::GiB;
using ::testing::HasSubstr;

struct verifying : testing::named_disks {
  static constexpr std::int64_t day_ms = 86'400'000;
  consensus::housekeeping_controller leader;
  std::uint64_t now_ns = 0;
  const bool verifies_idle_disks = testing::tested_level() >= stored_checksums_level;

  void SetUp() override {
    if (testing::tested_level() < verify_level)
      GTEST_SKIP() << "`disk verify` requires a higher feature level";
    named_disks::SetUp();
    create_vm("db", GiB);
    run_in_sync("db");
  }
  pb::Answer verify(const std::string& name, bool repair = false, bool abort = false) {
    pb::Command c;
    c.mutable_disk_verify()->set_name(name);
    c.mutable_disk_verify()->set_repair(repair);
    c.mutable_disk_verify()->set_abort(abort);
    c.mutable_who()->set_name("alice");
    return f.run(c);
  }
  errc report(const std::string& name, std::uint64_t id, std::uint64_t differing) {
    const auto vm = f.vm(name);
    pb::Command c;
    auto& update = *c.mutable_copies_change();
    update.set_vm(vm.id());
    update.set_node(vm.node());
    update.set_what(change::VERIFY);
    update.mutable_verified()->set_id(id);
    for (const auto& other : vm.disks(0).copies()) {
      if (other.node() == vm.node()) continue;
      auto& copy = *update.mutable_verified()->add_copies();
      copy.set_node(other.node());
      copy.set_differing(differing);
    }
    return code_of(f.run(c));
  }
  void run_leader() {
    for (int turn = 0; turn < 3; ++turn)
      for (const auto& c : leader.due(f.sm, f.clock_ms, now_ns += 1'000'000'000))
        f.apply_bytes(c.text());
  }
};

TEST_F(verifying, the_result_is_stored_with_the_disk_and_changes_no_replica) {
  const auto before = f.vm("db");
  const auto started = verify("db").disks().items(0).verifying();
  EXPECT_EQ(started.by(), "alice");
  EXPECT_EQ(verify("db").disks().items(0).verifying().id(), started.id())
      << "the verification is already running";
  EXPECT_EQ(report("db", started.id() - 1, 0), errc::conflict);
  ASSERT_EQ(report("db", started.id(), 3), errc::ok);
  EXPECT_NE(report("db", started.id(), 0), errc::ok) << "the verification has ended";
  const auto shown = show("db").disks().items(0);
  EXPECT_FALSE(shown.has_verifying());
  EXPECT_EQ(shown.verified().copies(0).differing(), 3U);
  const auto after = f.vm("db");
  EXPECT_EQ(after.events().rbegin()->text(),
            "the replica on node 3 differs from the one on node 1 in 3 blocks of 64K; nothing "
            "was overwritten");
  auto disk = after.disks(0);
  const bool is_recorded = testing::tested_level() >= damage_level;
  EXPECT_EQ(disk.differed_index() > started.id(), is_recorded);
  EXPECT_EQ(disk.differs(), is_recorded);
  disk.clear_differed_index();
  disk.clear_differs();
  EXPECT_EQ(disk.DebugString(), before.disks(0).DebugString());
  EXPECT_EQ(after.copies_generation(), before.copies_generation());
}

TEST_F(verifying, a_difference_needs_no_attention_once_a_replica_or_the_disk_is_gone) {
  ASSERT_EQ(report("db", verify("db").disks().items(0).verifying().id(), 3), errc::ok);
  EXPECT_TRUE(needs_attention(f.vm("db")));
  for (const int gone : {0, 1}) {
    auto vm = f.vm("db");
    vm.mutable_disks(0)->mutable_copies()->DeleteSubrange(gone, 1);
    EXPECT_FALSE(needs_attention(vm)) << gone;
    vm.mutable_verified()->set_unreadable(1);
    EXPECT_EQ(needs_attention(vm), gone == 1) << "only if the unreadable replica still exists";
  }
  auto restored = f.vm("db");
  restored.mutable_disks(0)->set_id("another");
  EXPECT_FALSE(needs_attention(restored));
}

TEST(verified, two_replicas_that_differ_identically_outvote_the_vms_local_replica) {
  pb::Verified found;
  found.add_copies()->set_differing(3);
  EXPECT_FALSE(is_outvoted(found));
  auto& third = *found.add_copies();
  EXPECT_FALSE(is_outvoted(found));
  third.set_differing(3);
  EXPECT_TRUE(is_outvoted(found));
  third.set_first_block(9);
  EXPECT_FALSE(is_outvoted(found));
}

TEST_F(verifying, a_repair_from_an_outvoted_replica_is_rejected) {
  create_vm("three", GiB, 'k', 3);
  run_in_sync("three");
  ASSERT_EQ(report("three", verify("three").disks().items(0).verifying().id(), 3), errc::ok);
  ASSERT_EQ(f.vm("three").verified().copies_size(), 2);
  const auto refused = verify("three", true);
  EXPECT_EQ(code_of(refused), errc::invalid_state);
  EXPECT_THAT(refused.hint(), HasSubstr("vm migrate three --to "));
  EXPECT_FALSE(f.vm("three").has_verifying());
  ASSERT_EQ(report("db", verify("db").disks().items(0).verifying().id(), 3), errc::ok);
  EXPECT_EQ(code_of(verify("db", true)), errc::ok)
      << "with two replicas, either may be the correct one";
}

TEST_F(verifying, a_difference_is_remembered_while_its_replica_is_not_compared) {
  create_vm("three", GiB, 'k', 3);
  run_in_sync("three");
  const auto own = f.vm("three").node();
  const auto good = own % 3 + 1;
  const auto bad = good % 3 + 1;
  const auto verify_with_result = [&](const std::string& copies) {
    const auto id = verify("three").disks().items(0).verifying().id();
    const auto update = "copies_change { what: VERIFY vm: " + std::to_string(f.vm("three").id()) +
                        " node: " + std::to_string(own) + " verified { id: " + std::to_string(id) +
                        " copies { node: " + std::to_string(good) + " } " + copies + " } }";
    f.clock_ms += 1000;
    EXPECT_EQ(f.run(testing::from_text<pb::Command>(update)).message(), "");
    return f.vm("three").verified();
  };
  const auto first =
      verify_with_result("copies { node: " + std::to_string(bad) + " differing: 3 }");
  for (int again = 0; again < 2; ++again) {
    const auto later = verify_with_result("");
    ASSERT_EQ(later.copies_size(), 2);
    EXPECT_EQ(later.copies(1).differing(), 3U);
    EXPECT_EQ(later.copies(1).earlier_ms(), first.time_ms());
    EXPECT_EQ(later.copies(1).earlier_node(), own);
    EXPECT_TRUE(needs_attention(f.vm("three")));
  }
  EXPECT_EQ(verify_with_result("copies { node: " + std::to_string(bad) + " }").copies_size(), 2);
  EXPECT_FALSE(needs_attention(f.vm("three")));
}

TEST_F(verifying, a_repair_names_its_source_node) {
  const auto plain = verify("db").disks().items(0).verifying();
  const auto repair = verify("db", true).disks().items(0).verifying();
  EXPECT_EQ(plain.repair_from(), 0U);
  EXPECT_EQ(repair.repair_from(), f.vm("db").node());
  EXPECT_GT(repair.id(), plain.id());
}

TEST_F(verifying, explains_why_a_disk_cannot_be_verified) {
  create_disk("data");
  EXPECT_THAT(verify("data").message(),
              HasSubstr(verifies_idle_disks ? "nothing to compare" : "disk 'data' is detached"));
  create_vm("one", GiB, 'c', 1);
  run_in_sync("one");
  EXPECT_THAT(verify("one").hint(), HasSubstr("`vm set one --replicas 2`"));
  stop("db");
  EXPECT_EQ(verify("db").hint(), verifies_idle_disks ? "" : "`vm start db` first");
  EXPECT_EQ(code_of(verify("none")), errc::not_found);
}

TEST_F(verifying, starts_automatically_every_30_days_one_at_a_time_per_node) {
  create_vm("web", GiB, 'c', 3);
  run_in_sync("web");
  for (const auto* name : {"db", "web"})
    ASSERT_EQ(report(name, verify(name).disks().items(0).verifying().id(), 0), errc::ok);
  f.clock_ms += 30 * day_ms - 1;
  run_leader();
  EXPECT_FALSE(f.vm("db").has_verifying());
  ++f.clock_ms;
  run_leader();
  EXPECT_TRUE(f.vm("db").verifying().scheduled());
  EXPECT_EQ(f.vm("db").verifying().repair_from(), 0U);
  EXPECT_FALSE(f.vm("web").has_verifying()) << "web shares a node with db";
  ASSERT_EQ(report("db", f.vm("db").verifying().id(), 0), errc::ok);
  run_leader();
  EXPECT_FALSE(f.vm("db").has_verifying());
  EXPECT_TRUE(f.vm("web").has_verifying());
}

TEST_F(verifying, a_new_disk_is_verified_once_soon_after_its_replicas_are_in_sync) {
  if (testing::tested_level() < early_repair_level) GTEST_SKIP() << "needs a higher feature level";
  const auto is_verified_after = [this](std::int64_t ms) {
    f.clock_ms += ms;
    run_leader();
    const auto vm = f.vm("db");
    return vm.has_verifying() && report("db", vm.verifying().id(), 0) == errc::ok;
  };
  EXPECT_FALSE(is_verified_after(14'999));
  EXPECT_TRUE(is_verified_after(1));
  EXPECT_FALSE(is_verified_after(day_ms));

  stop("db");
  create_disk("data");
  attach("data", "db");
  EXPECT_FALSE(is_verified_after(day_ms)) << "it has no file yet";
  run_in_sync("db");
  EXPECT_TRUE(is_verified_after(15'000));
  EXPECT_FALSE(is_verified_after(day_ms));
}

TEST_F(verifying, a_disk_that_was_detached_before_its_first_verification_gets_it_too) {
  if (testing::tested_level() < early_repair_level) GTEST_SKIP() << "needs a higher feature level";
  stop("db");
  ASSERT_EQ(detach("db").message(), "");
  f.clock_ms += 15'000;
  run_leader();
  EXPECT_TRUE(show("db").disks().items(0).has_verifying());
}

TEST_F(verifying, without_repair_it_repairs_only_what_is_proven_as_the_schedule_does) {
  const auto plain = verify("db").disks().items(0).verifying();
  const bool repairs = testing::tested_level() >= early_repair_level;
  EXPECT_EQ(plain.repairs_damage(), repairs);
  EXPECT_EQ(plain.scheduled(), repairs);
  EXPECT_FALSE(verify("db", true).disks().items(0).verifying().scheduled());
}

TEST_F(verifying, a_result_with_a_future_date_does_not_stop_the_schedule) {
  if (testing::tested_level() < clock_steps_level)
    GTEST_SKIP() << "requires a higher feature level";
  f.clock_ms += 3650 * day_ms;
  run_leader();
  ASSERT_EQ(report("db", f.vm("db").verifying().id(), 0), errc::ok);
  f.clock_ms -= 3600 * day_ms;
  run_leader();
  EXPECT_TRUE(f.vm("db").has_verifying());
}

TEST_F(verifying, the_schedule_waits_a_day_after_an_abort_and_continues_when_the_vm_stops) {
  f.clock_ms += 30 * day_ms;
  run_leader();
  ASSERT_EQ(code_of(verify("db", false, true)), errc::ok);
  run_leader();
  EXPECT_FALSE(f.vm("db").has_verifying());
  f.clock_ms += day_ms;
  run_leader();
  EXPECT_TRUE(f.vm("db").has_verifying());
  stop("db");
  run_leader();
  EXPECT_EQ(f.vm("db").has_verifying(), verifies_idle_disks);
}

}  // namespace
}  // namespace blixard::state

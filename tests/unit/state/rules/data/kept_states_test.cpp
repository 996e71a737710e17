// Tests that a rollback keeps the state that it replaces, and when the cluster deletes that.
#include "messages/domain/kept_states.hpp"

#include <gmock/gmock.h>

#include "messages/domain/levels.hpp"
#include "runtime/consensus/controllers/housekeeping_controller.hpp"
#include "tests/unit/state/named_disks.hpp"

namespace blixard::state {
namespace {

using testing::code_of;
using ::testing::ElementsAre;
using testing::from_text;
using testing::GiB;
using ::testing::HasSubstr;

/// The VM "db" has run since its snapshot "db@good", and is stopped.
struct kept_states : testing::named_disks {
  static constexpr std::uint64_t day_s = 86'400;
  consensus::housekeeping_controller leader;
  std::uint64_t now_ns = 0;
  char last_hash = 'a';

  void SetUp() override {
    if (testing::tested_level() < kept_states_level) GTEST_SKIP() << "needs a higher feature level";
    named_disks::SetUp();
    ASSERT_EQ(create_vm("db", GiB, 'a', 2).message(), "");
    use();
    ASSERT_EQ(snapshot("db@good").message(), "");
    use();
  }
  pb::Answer execute(const std::string& text) { return f.run(from_text<pb::Command>(text)); }
  void use() {
    run_in_sync("db");
    stop("db");
  }
  pb::Answer snapshot(const std::string& name, const std::string& source = "") {
    const auto vm = f.vm("db");
    auto c = from_text<pb::Command>("image_add { node: 1 image { name: '" + name +
                                    "' source { vm: 'db' tenant: 'default' stopped: true } } }");
    auto& image = *c.mutable_image_add()->mutable_image();
    image.mutable_source()->set_vm_id(vm.id());
    image.mutable_source()->set_generation(vm.generation());
    image.mutable_source()->MergeFrom(from_text<pb::SnapshotSource>(source));
    auto& file = *image.add_files();
    file.set_hash(std::string(32, ++last_hash));
    file.set_bytes(GiB);
    file.set_disk_bytes(GiB);
    file.set_format("raw");
    return f.run(c);
  }
  pb::Answer keep(const std::string& name) { return snapshot(name, "kept {}"); }
  pb::Answer roll_back(const std::string& to = "db@good", const std::string& more = "") {
    return execute("snapshot_restore { vm: 'db' image: '" + to + "' " + more + " }");
  }
  void keep_and_roll_back(const std::string& name, const std::string& to = "db@good") {
    ASSERT_EQ(keep(name).message(), "");
    ASSERT_EQ(roll_back(to).message(), "");
  }
  std::vector<std::string> kept() const {
    std::vector<std::string> out;
    for (const auto& image : f.sm.images_after({}, SIZE_MAX))
      if (expiry_ms_of(*image) != 0) out.push_back(image->name());
    return out;
  }
  /// Returns the number of proposals to expire something.
  int lead_after(std::uint64_t seconds) {
    now_ns += seconds * 1'000'000'000;
    f.clock_ms += static_cast<std::int64_t>(seconds) * 1000;
    int out = 0;
    for (const auto& bytes : leader.due(f.sm, f.clock_ms, now_ns))
      if (pb::Command c; c.ParseFromString(std::string{bytes.text()}) && c.has_trash_expire()) {
        f.run(c);
        ++out;
      }
    return out;
  }
};

TEST_F(kept_states, a_rollback_is_refused_unless_a_snapshot_has_the_present_state) {
  EXPECT_THAT(roll_back().hint(), HasSubstr("--discard"));
  ASSERT_EQ(keep("db@stale").message(), "");
  use();
  ASSERT_EQ(snapshot("db@running", "generation: 1").message(), "");
  ASSERT_EQ(snapshot("db@pruned", "policy: 'nightly'").message(), "");
  EXPECT_EQ(code_of(roll_back()), errc::invalid_state);
  ASSERT_EQ(snapshot("db@own").message(), "");
  EXPECT_EQ(code_of(roll_back("db@own")), errc::invalid_state);
  EXPECT_FALSE(disk("db").has_rollback());

  const auto done = roll_back();
  ASSERT_EQ(done.message(), "");
  EXPECT_THAT(done.vm().events().rbegin()->why().names(), ElementsAre("db@own"));
}

TEST_F(kept_states, nothing_is_kept_on_request_or_while_the_trash_is_off) {
  EXPECT_EQ(roll_back("db@good", "discard: true").message(), "");
  use();
  ASSERT_EQ(execute("cluster_set { keep_deleted_seconds: 0 }").message(), "");
  EXPECT_EQ(roll_back().message(), "");
}

TEST_F(kept_states, a_second_rollback_before_a_start_leaves_the_first_kept_state) {
  keep_and_roll_back("db@first");
  EXPECT_EQ(roll_back().message(), "");
  EXPECT_EQ(roll_back("db@first").message(), "");
  EXPECT_THAT(kept(), ElementsAre("db@first"));
}

TEST_F(kept_states, a_vm_has_only_that_of_its_latest_rollback_and_one_for_the_next) {
  keep_and_roll_back("db@first");
  use();
  ASSERT_EQ(keep("db@given-up").message(), "");
  ASSERT_EQ(keep("db@second").message(), "");
  EXPECT_THAT(kept(), ElementsAre("db@first", "db@second"));
  ASSERT_EQ(roll_back().message(), "");
  EXPECT_THAT(kept(), ElementsAre("db@second"));
  EXPECT_EQ(code_of(snapshot("db@late", "kept {} generation: 1")), errc::conflict);
}

TEST_F(kept_states, a_state_that_the_vm_returns_to_stays_until_its_disk_has_it) {
  keep_and_roll_back("db@first");
  use();
  keep_and_roll_back("db@second", "db@first");
  EXPECT_EQ(lead_after(1), 0);
  EXPECT_THAT(kept(), ElementsAre("db@first", "db@second"));
  use();
  lead_after(1);
  EXPECT_THAT(kept(), ElementsAre("db@second"));
}

TEST_F(kept_states, it_expires_after_the_time_of_the_trash) {
  keep_and_roll_back("db@first");
  use();
  EXPECT_EQ(lead_after(day_s - 1), 0);
  EXPECT_EQ(lead_after(1), 1);
  EXPECT_THAT(kept(), ElementsAre());
  EXPECT_EQ(f.sm.images_after({}, SIZE_MAX).size(), 1U);
}

TEST_F(kept_states, it_does_not_expire_while_a_rollback_to_it_is_pending) {
  keep_and_roll_back("db@first");
  ASSERT_EQ(roll_back("db@first").message(), "");
  lead_after(1);
  EXPECT_EQ(lead_after(2 * day_s), 0);
  for (const auto& image : f.sm.images_after({}, SIZE_MAX))
    EXPECT_NE(code_of(execute("trash_expire { key: '" + image->name() +
                              "' snapshot: " + std::to_string(image->created_index()) + " }")),
              errc::ok);
  use();
  EXPECT_EQ(lead_after(1), 1);
}

TEST_F(kept_states, it_is_outside_the_quota_and_counts_as_trash_once_its_vm_is_deleted) {
  const auto set_quota = [this](std::uint64_t bytes) {
    execute("quota_set { quota { tenant: 'default' disk_bytes: " + std::to_string(bytes) + " } }");
  };
  const auto used = [this] {
    return f.ask(from_text<pb::Query>("quota_show: 'default'")).quotas().items(0).used();
  };
  set_quota(2 * GiB);
  EXPECT_EQ(code_of(snapshot("db@more")), errc::quota_exceeded);
  keep_and_roll_back("db@first");
  EXPECT_EQ(used().takes().disk_bytes(), 2 * GiB);

  ASSERT_EQ(execute("vm_action { name: 'db' action: VM_DELETE now: true }").message(), "");
  if (f.sm.vm("default", "db")) report_gone("db");
  set_quota(GiB / 4);
  EXPECT_EQ(used().image_bytes(), GiB);
  EXPECT_EQ(used().trash_bytes(), GiB - GiB / 4);
}

}  // namespace
}  // namespace blixard::state

// Claims about disks that come to a VM, and leave it, while it runs; and about copies of those that
// no VM has.
#include "runtime/state/rules/data/disk_attachment.hpp"

#include <gmock/gmock.h>

#include "messages/domain/vm_replicas.hpp"
#include "messages/proto.hpp"
#include "runtime/consensus/controllers/disk_controller.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/replicas.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/rules/data/detached_replicas.hpp"
#include "tests/unit/state/named_disks.hpp"

namespace blixard::state {
namespace {

using testing::code_of;
using ::testing::ElementsAre;
using testing::fixture;
using testing::GiB;
using ::testing::IsEmpty;
using change = pb::CopiesChange;

constexpr std::int64_t timeout_ms = 600'000;
constexpr std::uint64_t second_ns = 1'000'000'000;

struct fitting : testing::named_disks {
  consensus::disk_controller leader{timeout_ms};
  std::uint64_t now_ns = second_ns;

  void SetUp() override {
    named_disks::SetUp();
    ASSERT_EQ(code_of(create_vm("db", GiB)), errc::ok);
    run_well("db");
  }
  /// As its node says it, between two relays.
  errc refit(const std::string& name) {
    const auto closed = say(name, change::CLOSE);
    const auto done = say(name, change::REFIT);
    return closed == errc::ok ? done : closed;
  }
  std::vector<std::string> disks_of(const std::string& vm) const {
    std::vector<std::string> out;
    const auto now = f.vm(vm);
    for (const auto& d : now.disks()) out.push_back(d.name());
    return out;
  }
  /// What the leader asks for now, some time later; carried out.
  std::vector<pb::Command> lead(std::uint64_t later_ns = 3 * second_ns) {
    now_ns += later_ns;
    std::vector<pb::Command> out;
    for (const auto& bytes : leader.due(f.sm, 1234, now_ns)) {
      pb::Command c;
      EXPECT_TRUE(parse(c, bytes));
      EXPECT_EQ(code_of(f.run(c)), errc::ok);
      out.push_back(std::move(c));
    }
    return out;
  }
  errc copied(const std::string& name, std::uint64_t to) {
    return say_of_detached(name, change::IN_SYNC, to);
  }
  errc say_of_detached(const std::string& name, change::What what, std::uint64_t copy) {
    return say_of_detached(*f.sm.disk(disk_key("default", name)), what, copy);
  }
  errc say_of_detached(const pb::NamedDisk& detached, change::What what, std::uint64_t copy) {
    pb::Command c;
    auto& said = *c.mutable_copies_change();
    said.set_disk(detached.key());
    if (const auto node = f.sm.node(node_id{detached.node()}))
      said.set_incarnation(node->incarnation());
    said.set_node(detached.node());
    said.set_generation(detached.generation());
    said.set_what(what);
    said.set_copy(copy);
    return code_of(f.run(c));
  }
  /// The leader asks, and the nodes copy, until the VM's node hears of the disk.
  void bring(const std::string& name, const std::string& vm) {
    for (int turn = 0; turn < 20 && f.vm(vm).joining().empty(); ++turn) {
      (void)lead();
      const auto detached = f.sm.disk(disk_key("default", name));
      for (const auto& c : detached->disk().copies())
        if (c.state() != pb::Disk::COPY_IN_SYNC) {
          EXPECT_EQ(copied(name, c.node()), errc::ok);
        }
    }
    EXPECT_THAT(f.vm(vm).joining(), ElementsAre(name));
  }
  void place(const std::string& name, std::uint64_t add, std::uint64_t drop) {
    pb::Command c;
    c.mutable_copy_place()->set_disk(disk_key("default", name));
    c.mutable_copy_place()->set_generation(f.sm.disk(disk_key("default", name))->generation());
    c.mutable_copy_place()->set_add(add);
    c.mutable_copy_place()->set_drop(drop);
    ASSERT_EQ(code_of(f.run(c)), errc::ok);
  }
  /// A disk that a VM has left, on two nodes.
  void leave_disk(const std::string& name) {
    ASSERT_EQ(code_of(create_vm(name, GiB, 'e')), errc::ok);
    run_well(name);
    stop(name);
    ASSERT_EQ(code_of(detach(name)), errc::ok);
    ASSERT_EQ(code_of(act(name, pb::VM_DELETE)), errc::ok);
  }
};

TEST_F(fitting, a_new_disk_comes_when_the_others_are_closed_and_is_where_they_are) {
  ASSERT_EQ(code_of(create_disk("data")), errc::ok);
  ASSERT_EQ(code_of(attach("data", "db")), errc::ok);
  EXPECT_THAT(f.vm("db").joining(), ElementsAre("data"));
  EXPECT_EQ(f.vm("db").disks_size(), 1) << "it runs without it";
  EXPECT_EQ(say("db", change::REFIT), errc::invalid_state) << "its disks are open";
  ASSERT_EQ(refit("db"), errc::ok);
  EXPECT_THAT(disks_of("db"), ElementsAre("", "data"));
  EXPECT_THAT(f.vm("db").joining(), IsEmpty());
  EXPECT_EQ(good_on(f.vm("db").disks(0)), good_on(f.vm("db").disks(1)));
  EXPECT_EQ(f.vm("db").spec().attached_bytes(), GiB);
  EXPECT_EQ(f.sm.digest(), f.sm.digest_from_scratch());
}

TEST_F(fitting, what_is_said_of_other_disks_than_the_vm_has_is_refused) {
  auto vm = f.vm("db");
  pb::Command c;
  auto& said = *c.mutable_copies_change();
  said.set_vm(vm.id());
  said.set_node(vm.node());
  said.set_generation(vm.copies_generation());
  said.set_what(change::CLOSE);
  said.set_disks(2);
  EXPECT_EQ(code_of(f.run(c)), errc::conflict);
  said.set_disks(1);
  EXPECT_EQ(code_of(f.run(c)), errc::ok);
}

TEST_F(fitting, one_leaves_once_the_guest_has_let_go_and_may_stay_until_then) {
  ASSERT_EQ(code_of(create_disk("data")), errc::ok);
  ASSERT_EQ(code_of(attach("data", "db")), errc::ok);
  ASSERT_EQ(refit("db"), errc::ok);
  ASSERT_EQ(say("db", change::OPEN), errc::ok);
  const auto before = f.vm("db").copies_generation();
  ASSERT_EQ(code_of(detach("data")), errc::ok);
  EXPECT_TRUE(f.vm("db").disks(1).leaving());
  EXPECT_GT(f.vm("db").copies_generation(), before) << "its node may have asked for less";
  if (testing::tested_level() >= describe::codes_level) {
    EXPECT_THAT(attach("data", "other").hint(), ::testing::HasSubstr("it is being detached"));
  }
  ASSERT_EQ(code_of(attach("data", "db")), errc::ok);
  EXPECT_FALSE(f.vm("db").disks(1).leaving());
  ASSERT_EQ(code_of(detach("data")), errc::ok);
  ASSERT_EQ(refit("db"), errc::ok);
  EXPECT_THAT(disks_of("db"), ElementsAre(""));
  EXPECT_EQ(good_on(disk("data")), good_on(f.vm("db").disks(0)));
  EXPECT_EQ(code_of(detach("db")), errc::invalid_state) << "that one is not in a port";
}

TEST_F(fitting, a_disk_that_is_to_leave_does_not_go_with_its_vm) {
  ASSERT_EQ(code_of(create_disk("data")), errc::ok);
  ASSERT_EQ(code_of(attach("data", "db")), errc::ok);
  ASSERT_EQ(refit("db"), errc::ok);
  ASSERT_EQ(code_of(detach("data")), errc::ok);
  if (testing::tested_level() < attached_stay_level) {
    EXPECT_EQ(code_of(act("db", pb::VM_DELETE)), errc::invalid_state) << "its guest still has it";
    stop("db");
    EXPECT_THAT(disks_of("db"), ElementsAre(""));
  }
  ASSERT_EQ(code_of(act("db", pb::VM_DELETE)), errc::ok);
  ASSERT_EQ(code_of(say_gone("db")), errc::ok);
  EXPECT_EQ(code_of(show("data")), errc::ok);
}

TEST_F(fitting, a_disk_that_begins_as_an_image_comes_when_its_vm_starts) {
  pb::Command add;
  add.mutable_image_add()->set_node(1);
  auto& image = *add.mutable_image_add()->mutable_image();
  image.set_name("base");
  image.add_files()->set_hash(std::string(32, 'h'));
  image.mutable_files(0)->set_disk_bytes(GiB);
  image.mutable_files(0)->set_format("raw");
  ASSERT_EQ(code_of(f.run(add)), errc::ok);
  auto spec = fixture::spec_of("copy");
  spec.set_backend(pb::BACKEND_QEMU);
  spec.set_desired(pb::DESIRED_STOPPED);
  spec.set_image("base");
  auto create = fixture::create_command(spec, 0);
  create.mutable_vm_create()->set_uuid(std::string(16, 'x'));
  create.mutable_vm_create()->set_disk_id(std::string(16, 'y'));
  ASSERT_EQ(code_of(f.run(create)), errc::ok);
  ASSERT_EQ(code_of(act("copy", pb::VM_DELETE, true)), errc::ok);
  EXPECT_EQ(code_of(attach("copy", "db")), errc::invalid_state);
  stop("db");
  EXPECT_EQ(code_of(attach("copy", "db")), errc::ok);
}

TEST_F(fitting, nothing_leaves_a_vm_that_is_being_deleted) {
  ASSERT_EQ(code_of(create_disk("data")), errc::ok);
  ASSERT_EQ(code_of(attach("data", "db")), errc::ok);
  ASSERT_EQ(refit("db"), errc::ok);
  ASSERT_EQ(code_of(act("db", pb::VM_DELETE)), errc::ok);
  EXPECT_EQ(code_of(detach("data")), errc::invalid_state);
}

TEST_F(fitting, what_waits_for_a_vm_comes_when_that_is_stopped_and_is_nobody_elses) {
  ASSERT_EQ(code_of(create_disk("data")), errc::ok);
  ASSERT_EQ(code_of(attach("data", "db")), errc::ok);
  ASSERT_EQ(code_of(create_vm("web", GiB, 'e')), errc::ok);
  EXPECT_EQ(code_of(attach("data", "web")), errc::invalid_state);
  EXPECT_EQ(code_of(delete_disk("data")), errc::invalid_state);
  stop("db");
  EXPECT_THAT(disks_of("db"), ElementsAre("", "data"));
}

TEST_F(fitting, whoever_waits_for_a_vm_that_is_deleted_waits_no_more) {
  ASSERT_EQ(code_of(create_disk("data")), errc::ok);
  ASSERT_EQ(code_of(attach("data", "db")), errc::ok);
  ASSERT_EQ(code_of(act("db", pb::VM_DELETE)), errc::ok);
  ASSERT_EQ(code_of(say_gone("db")), errc::ok);
  EXPECT_EQ(f.sm.disk("default/data")->waits_for(), "");
}

TEST_F(fitting, an_old_disk_is_copied_to_where_the_vm_is_before_it_comes) {
  const auto locations = good_on(f.vm("db").disks(0));
  leave_disk("old");
  // Its copies are to be on one of these nodes alone.
  const auto there = good_on(disk("old"));
  const auto lacks = [&] {
    std::vector<std::uint64_t> out;
    std::ranges::set_difference(locations, good_on(disk("old")), std::back_inserter(out));
    return out;
  };
  if (lacks().empty()) {
    pb::Command drop;
    drop.mutable_copy_place()->set_disk("default/old");
    drop.mutable_copy_place()->set_generation(f.sm.disk("default/old")->generation());
    drop.mutable_copy_place()->set_drop(there[0]);
    ASSERT_EQ(code_of(f.run(drop)), errc::ok);
  }
  ASSERT_EQ(code_of(attach("old", "db")), errc::ok);
  EXPECT_THAT(f.vm("db").joining(), IsEmpty()) << "another node would lose its copy of all disks";
  while (!lacks().empty()) {
    const auto node = lacks()[0];
    const auto asked = lead();
    ASSERT_EQ(asked.size(), 1u);
    ASSERT_EQ(asked[0].copy_place().add(), node);
    EXPECT_EQ(f.sm.disk("default/old")->disk().copies().rbegin()->state(),
              pb::Disk::COPY_REWRITTEN);
    ASSERT_EQ(copied("old", node), errc::ok);
  }
  ASSERT_EQ(lead().size(), 1u);
  ASSERT_THAT(f.vm("db").joining(), ElementsAre("old"));
  ASSERT_EQ(refit("db"), errc::ok);
  EXPECT_EQ(good_on(f.vm("db").disks(0)), locations) << "none was lost for a moment";
  EXPECT_THAT(lead(), IsEmpty());
}

TEST_F(fitting, a_disk_without_a_vm_gets_another_copy_when_a_node_stays_away) {
  leave_disk("old");
  const auto there = good_on(disk("old"));
  ASSERT_EQ(there.size(), 2u);
  EXPECT_THAT(lead(), IsEmpty());
  f.node_down(there[1], there[1] * 100);
  EXPECT_THAT(lead(), IsEmpty()) << "it may come back";
  const auto asked = lead(timeout_ms * 1'000'000);
  ASSERT_EQ(asked.size(), 1u);
  const auto fresh = asked[0].copy_place().add();
  EXPECT_EQ(fresh, 6 - there[0] - there[1]);
  EXPECT_EQ(good_on(disk("old")), there) << "that one still has everything";
  EXPECT_THAT(lead(), IsEmpty()) << "it is being copied";
  ASSERT_EQ(copied("old", fresh), errc::ok);
  const auto dropped = lead();
  ASSERT_EQ(dropped.size(), 1u);
  EXPECT_EQ(dropped[0].copy_place().drop(), there[1]);
  EXPECT_EQ(good_on(disk("old")).size(), 2u);
  EXPECT_THAT(lead(), IsEmpty());
  EXPECT_EQ(f.sm.digest(), f.sm.digest_from_scratch());
}

TEST_F(fitting, a_copy_that_was_made_of_a_former_state_does_not_count) {
  leave_disk("old");
  const auto there = good_on(disk("old"));
  const auto fresh = 6 - there[0] - there[1];
  place("old", fresh, 0);
  const auto late = *f.sm.disk("default/old");
  place("old", 0, fresh);
  EXPECT_EQ(say_of_detached(late, change::IN_SYNC, fresh), errc::conflict);
}

TEST_F(fitting, a_copy_that_is_older_than_it_was_taken_for_is_made_anew_of_another_one) {
  leave_disk("old");
  const auto there = good_on(disk("old"));
  const auto fresh = 6 - there[0] - there[1];
  place("old", fresh, 0);
  const auto source = f.sm.disk("default/old")->node();
  const auto other = there[0] + there[1] - source;
  EXPECT_EQ(say_of_detached("old", change::OUT, other), errc::conflict) << "each speaks for itself";
  ASSERT_EQ(say_of_detached("old", change::OUT, source), errc::ok);
  EXPECT_EQ(f.sm.disk("default/old")->node(), other);
  EXPECT_THAT(good_on(disk("old")), ElementsAre(other));
  EXPECT_EQ(say_of_detached("old", change::OUT, other), errc::invalid_state)
      << "there is no better";
  ASSERT_EQ(copied("old", source), errc::ok);
  ASSERT_EQ(copied("old", fresh), errc::ok);
  EXPECT_EQ(good_on(disk("old")).size(), 3u);
  EXPECT_EQ(f.sm.digest(), f.sm.digest_from_scratch());
}

TEST_F(fitting, a_disk_of_a_vm_that_was_killed_comes_to_one_that_runs) {
  const auto locations = good_on(f.vm("db").disks(0));
  ASSERT_EQ(code_of(create_vm("old", GiB, 'e')), errc::ok);
  run_well("old");
  ASSERT_EQ(code_of(act("old", pb::VM_DELETE, true)), errc::ok);
  ASSERT_EQ(code_of(say_gone("old")), errc::ok);
  ASSERT_TRUE(f.sm.disk("default/old")->open()) << "its copies may differ";
  ASSERT_EQ(good_on(disk("old")).size(), 2u);
  EXPECT_THAT(lead(), IsEmpty()) << "nobody wants to know which one counts";
  ASSERT_EQ(code_of(attach("old", "db")), errc::ok);
  ASSERT_EQ(lead().size(), 1u);
  EXPECT_EQ(good_on(disk("old")).size(), 1u) << "the others are made like that one";
  bring("old", "db");
  ASSERT_EQ(refit("db"), errc::ok);
  EXPECT_THAT(disks_of("db"), ElementsAre("", "old"));
  EXPECT_EQ(good_on(f.vm("db").disks(0)), locations);
  EXPECT_EQ(f.sm.digest(), f.sm.digest_from_scratch());
}

TEST_F(fitting, a_disk_with_all_its_copies_elsewhere_comes_too) {
  for (const std::uint64_t id : {4, 5}) come(id, id * 100);
  const auto locations = good_on(f.vm("db").disks(0));
  leave_disk("old");
  for (const std::uint64_t id : {1, 2, 3, 4, 5}) {
    const auto there = good_on(disk("old"));
    if (std::ranges::find(locations, id) != locations.end() ||
        std::ranges::find(there, id) != there.end())
      continue;
    place("old", id, 0);
    ASSERT_EQ(copied("old", id), errc::ok);
  }
  for (const auto id : locations) place("old", 0, id);
  ASSERT_EQ(good_on(disk("old")).size(), copies_max);
  ASSERT_EQ(code_of(attach("old", "db")), errc::ok);
  bring("old", "db");
  ASSERT_EQ(refit("db"), errc::ok);
  EXPECT_EQ(good_on(f.vm("db").disks(0)), locations);
}

}  // namespace
}  // namespace blixard::state

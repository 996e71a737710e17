// Tests the trash: what `vm delete` keeps, what `vm undelete` restores, and when an undelete is
// rejected.
#include "runtime/state/rules/data/trash.hpp"
#include "messages/domain/levels.hpp"

#include <gmock/gmock.h>

#include "messages/domain/trash.hpp"
#include "messages/proto.hpp"
#include "runtime/consensus/controllers/housekeeping_controller.hpp"
#include "runtime/state/placement/replica_placement.hpp"
#include "runtime/state/rules/access/quotas.hpp"
#include "tests/unit/state/named_disks.hpp"

namespace blixard::state {
namespace {

using testing::code_of;
using ::testing::ElementsAre;
using testing::fixture;
using testing::from_text;
using testing::GiB;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

struct trash : testing::named_disks {
  static constexpr std::int64_t day_ms = 86'400'000;
  consensus::housekeeping_controller leader;
  std::uint64_t now_ns = 0;

  void SetUp() override {
    if (testing::tested_level() < trash_level)
      GTEST_SKIP() << "the trash requires a higher feature level";
    named_disks::SetUp();
  }
  pb::Answer run_text(const std::string& text) { return f.run(from_text<pb::Command>(text)); }
  pb::Answer undelete(const std::string& more = {}) {
    return run_text("vm_undelete { which { name: 'db' } " + more + " }");
  }
  /// Creates and runs the VM "db", so that its disk has data and in-sync replicas.
  pb::Vm use_db(std::uint32_t copies = 2, char ids = 'a', std::uint64_t bytes = GiB) {
    EXPECT_EQ(code_of(create_vm("db", bytes, ids, copies)), errc::ok);
    run_in_sync("db");
    return f.vm("db");
  }
  void delete_db(const std::string& more = {}) {
    ASSERT_EQ(code_of(run_text("vm_action { name: 'db' action: VM_DELETE " + more + " }")),
              errc::ok);
    if (f.sm.vm("default", "db")) report_gone("db");
  }
  [[nodiscard]] pb::TrashItems listed() const {
    pb::Query q;
    q.mutable_trash_list();
    return f.ask(q).trash();
  }
  [[nodiscard]] std::vector<std::uint64_t> to_remove(const std::string& id) const {
    std::vector<std::uint64_t> out;
    for (const std::uint64_t n : {1, 2, 3})
      if (std::ranges::count(f.sm.node(node_id{n})->removals(), id) != 0) out.push_back(n);
    return out;
  }
  /// Reports the status `seen` from `node` for all files in that node's trash.
  void report_trash(std::uint64_t node, pb::TrashedFiles::Seen seen, std::uint64_t bytes = 0) {
    pb::Command c;
    const auto known = f.sm.node(node_id{node});
    c.mutable_node_files()->set_node(node);
    c.mutable_node_files()->set_incarnation(known->incarnation());
    for (auto files : known->trash()) {
      files.set_seen(seen);
      files.set_bytes(bytes);
      *c.mutable_node_files()->add_trash() = files;
    }
    ASSERT_EQ(code_of(f.run(c)), errc::ok);
  }
  void restart_node(std::uint64_t id) {
    pb::Node n = *f.sm.node(node_id{id});
    n.set_incarnation(n.incarnation() + 1);
    ASSERT_EQ(code_of(f.register_node(n)), errc::ok);
  }
  /// Advances both clocks, and applies the leader's proposals.
  void run_leader(std::int64_t after_ms = 1000) {
    f.clock_ms += after_ms;
    now_ns += static_cast<std::uint64_t>(after_ms) * 1'000'000;
    for (const auto& c : leader.due(f.sm, f.clock_ms, now_ns)) f.apply_bytes(c.text());
  }
  [[nodiscard]] std::string last_event(const std::string& name = "db") const {
    return f.vm(name).events().rbegin()->text();
  }
};

TEST_F(trash, a_vm_undeleted_under_another_name_does_not_depend_on_itself) {
  use_db();
  for (const std::string name : {"cache", "web"})
    ASSERT_EQ(run_text("vm_create { spec { name: '" + name + "' } }").message(), "");
  ASSERT_EQ(run_text("vm_set { name: 'db' spec { after: ['cache', 'web'] } fields: 25 }").message(),
            "");
  delete_db();
  ASSERT_EQ(run_text("vm_action { name: 'web' action: VM_DELETE }").message(), "");
  report_gone("web");
  ASSERT_EQ(undelete("name: 'web'").message(), "");
  EXPECT_THAT(f.vm("web").spec().after(), ElementsAre("cache"));
}

TEST_F(trash, an_undeleted_vm_is_stopped_and_has_its_disk_and_address) {
  const auto was = use_db();
  delete_db();
  EXPECT_THAT(to_remove(was.disks(0).id()), IsEmpty());
  EXPECT_EQ(allocated(), 0U) << "a VM in the trash has no resources allocated";
  ASSERT_EQ(listed().items_size(), 1);
  EXPECT_EQ(listed().items(0).ready_size(), 2);
  const auto bytes = f.sm.view().encode({});
  ASSERT_TRUE(f.sm.load(bytes.bytes()));

  ASSERT_EQ(undelete().message(), "");
  const auto now = f.vm("db");
  EXPECT_EQ(now.phase(), pb::PHASE_STOPPED);
  EXPECT_EQ(now.id(), was.id());
  EXPECT_EQ(now.uuid(), was.uuid());
  EXPECT_GT(now.generation(), was.generation());
  EXPECT_EQ(now.disks(0).DebugString(), was.disks(0).DebugString());
  EXPECT_EQ(now.spec().DebugString(), was.spec().DebugString());
  EXPECT_EQ(now.nics(0).address(), was.nics(0).address());
  EXPECT_EQ(allocated(), 2 * GiB);
  EXPECT_THAT(listed().items(), IsEmpty());
  EXPECT_THAT(f.sm.node(node_id{was.node()})->trash(), IsEmpty());
  EXPECT_EQ(code_of(undelete()), errc::not_found);
  EXPECT_EQ(f.sm.digest(), f.sm.digest_from_scratch());
}

TEST_F(trash, delete_now_is_permanent_even_while_the_vm_is_shutting_down) {
  const auto was = use_db();
  act("db", pb::VM_DELETE);
  EXPECT_THAT(undelete().message(), HasSubstr("still shutting down"));
  const auto earlier_report = f.vm_report_for("db", pb::PHASE_DELETING);
  run_text("vm_action { name: 'db' action: VM_DELETE now: true }");
  EXPECT_GT(f.vm("db").generation(), earlier_report.generation())
      << "the VM's node must be notified";
  delete_db();  // an ordinary delete does not undo the permanent one
  EXPECT_THAT(listed().items(), IsEmpty());
  EXPECT_EQ(to_remove(was.disks(0).id()).size(), 1U)
      << "the VM's node has already deleted its replica";
}

TEST_F(trash, keeps_nothing_with_keep_disk_or_when_it_is_switched_off) {
  use_db();
  delete_db("keep_disks: true");
  EXPECT_THAT(listed().items(), IsEmpty());
  delete_disk("db");
  run_text("cluster_set { keep_deleted_seconds: 0 }");
  use_db(2, 'c');
  delete_db();
  EXPECT_THAT(listed().items(), IsEmpty());
}

TEST_F(trash, stores_no_secrets_and_undelete_reports_their_loss) {
  run_text(R"(vm_create { spec { name: 'db' desired: DESIRED_STOPPED
            first_boot { user_data: '#cloud-config\npassword: hunter2' } } })");
  ASSERT_EQ(f.vm("db").spec().name(), "db");
  delete_db();
  EXPECT_EQ(f.sm.view().encode({}).text().find("hunter2"), std::string::npos);
  ASSERT_EQ(undelete().message(), "");
  EXPECT_THAT(last_event(), HasSubstr("without its settings for --user-data"));
}

TEST_F(trash, the_name_that_the_hint_suggests_works_for_a_vm_with_the_longest_name) {
  const std::string name(limits::name_max_bytes, 'n');
  ASSERT_EQ(code_of(create_vm(name, GiB, 'a', 1)), errc::ok);
  run_in_sync(name);
  f.act(name, pb::VM_DELETE);
  report_gone(name);
  ASSERT_EQ(code_of(create_vm(name, GiB, 'c', 1)), errc::ok);
  const auto command = "vm_undelete { which { name: '" + name + "' } ";
  const auto hint = run_text(command + "}").hint();
  const auto begin = hint.find("--as ") + 5;
  const auto suggested = hint.substr(begin, hint.find('`', begin) - begin);
  EXPECT_EQ(run_text(command + "name: '" + suggested + "' }").message(), "") << hint;
}

TEST_F(trash, name_and_quota_are_released_on_delete_and_checked_again_on_undelete) {
  run_text("quota_set { quota { tenant: 'default' vms: 1 } }");
  const auto was = use_db();
  delete_db();
  use_db(2, 'c');
  const auto taken = undelete();
  EXPECT_EQ(code_of(taken), errc::already_exists);
  EXPECT_THAT(taken.hint(), HasSubstr("`vm undelete db --as db-old`"));
  EXPECT_EQ(code_of(undelete("name: 'db-old'")), errc::quota_exceeded);
  run_text("quota_delete: 'default'");
  ASSERT_EQ(undelete("name: 'db-old'").message(), "");
  EXPECT_EQ(disk("db-old").id(), was.disks(0).id());
}

TEST_F(trash, an_earlier_vm_with_the_same_name_is_never_mistaken_for_the_latest) {
  const auto first = use_db();
  delete_db();
  use_db(2, 'c');
  delete_db("now: true");
  EXPECT_THAT(undelete().message(), HasSubstr("an earlier VM with that name"));
  const auto third = use_db(2, 'e');
  delete_db();
  EXPECT_EQ(undelete().vm().id(), third.id());
  const auto by_id =
      "vm_undelete { name: 'old' which { name: 'db' vm: " + std::to_string(first.id());
  EXPECT_EQ(run_text(by_id + " } }").vm().disks(0).id(), first.disks(0).id());
}

TEST_F(trash, an_earlier_vm_without_a_disk_is_not_mistaken_for_one_that_had_data) {
  create_vm("db", 0);
  delete_db();
  use_db(2, 'c');
  delete_db("now: true");
  EXPECT_THAT(undelete().message(), HasSubstr("an earlier VM with that name"));
}

TEST_F(trash, undelete_is_rejected_until_a_node_that_was_down_has_found_the_disk) {
  const auto was = use_db(1);
  f.node_down(was.node(), was.node() * 100);
  delete_db();
  EXPECT_THAT(undelete().message(), HasSubstr("which is not up"));
  restart_node(was.node());
  EXPECT_THAT(undelete().message(), HasSubstr("still looking"));
  report_trash(was.node(), pb::TrashedFiles::MISSING);
  EXPECT_THAT(undelete().message(), HasSubstr("is not on node"));
  report_trash(was.node(), pb::TrashedFiles::THERE);
  ASSERT_EQ(undelete().message(), "");
  EXPECT_EQ(f.vm("db").node(), was.node());
  EXPECT_EQ(f.vm("db").disks(0).format(), "raw") << "no node may create an empty disk instead";
}

TEST_F(trash, a_forced_undelete_succeeds_and_the_vm_waits_for_its_disk) {
  const auto was = use_db(1);
  act("db", pb::VM_DELETE);
  f.node_down(was.node(), was.node() * 100);  // before the node has confirmed the deletion
  ASSERT_EQ(undelete("force: true").message(), "");
  EXPECT_THAT(last_event(), HasSubstr("has not been found there"));
  EXPECT_EQ(code_of(act("db", pb::VM_START)), errc::unplaceable);
}

TEST_F(trash, an_out_of_date_replica_is_never_used_for_undelete) {
  const auto was = use_db();
  const auto other = was.disks(0).copies(1).node();
  ASSERT_EQ(change_replicas("db", change::OUT, other), errc::ok);
  delete_db();
  f.node_down(was.node(), was.node() * 100);
  EXPECT_THAT(listed().items(0).ready(), IsEmpty());
  EXPECT_EQ(code_of(undelete()), errc::invalid_state);
}

TEST_F(trash, a_replica_whose_files_are_missing_is_marked_out_of_date) {
  const auto was = use_db();
  const auto other = was.disks(0).copies(1).node();
  delete_db();
  report_trash(was.node(), pb::TrashedFiles::MISSING);
  ASSERT_EQ(undelete().message(), "");
  EXPECT_THAT(in_sync_nodes(disk("db")), ElementsAre(other));
  EXPECT_EQ(f.vm("db").node(), other);
}

TEST_F(trash, undelete_reattaches_disks_and_is_rejected_if_one_was_deleted) {
  create_vm("db", GiB);
  create_disk("data");
  attach("data", "db");
  run_in_sync("db");
  delete_db();
  EXPECT_EQ(show("data").disks().items(0).vm(), "");
  ASSERT_EQ(undelete().message(), "");
  EXPECT_EQ(show("data").disks().items(0).vm(), "db");
  EXPECT_EQ(allocated(), 4 * GiB);
  delete_db();
  delete_disk("data");
  create_disk("data");  // a different disk with the same name
  EXPECT_THAT(undelete().message(), HasSubstr("had disk 'data', which has been deleted"));
  ASSERT_EQ(undelete("force: true").message(), "");
  EXPECT_EQ(last_event(), "restored without disk 'data'");
  EXPECT_EQ(f.vm("db").disks_size(), 1);
}

TEST_F(trash, reattaching_a_disk_never_invalidates_the_only_replica_that_was_found) {
  create_vm("db", GiB);
  create_disk("data");
  attach("data", "db");
  run_in_sync("db");
  const auto both = in_sync_nodes(disk("db"));
  ASSERT_EQ(both.size(), 2U);
  delete_db();
  // Meanwhile another VM uses the disk, and one of its replicas becomes out of date.
  create_vm("web", 0, 'c');
  attach("data", "web");
  run_in_sync("web");
  const auto newer = f.vm("web").node();
  const auto older = both[0] == newer ? both[1] : both[0];
  ASSERT_EQ(change_replicas("web", change::OUT, older), errc::ok);
  stop("web");
  ASSERT_EQ(code_of(detach("data")), errc::ok);
  restart_node(newer);  // the node has not confirmed that it has db's disk

  EXPECT_THAT(undelete().message(), HasSubstr("not on a node where the VM's own disk was found"));
  ASSERT_EQ(undelete("force: true").message(), "");
  EXPECT_EQ(f.vm("db").node(), older);
  EXPECT_EQ(in_sync_nodes(disk("db")), both);
}

TEST_F(trash, a_vm_stays_in_the_trash_if_its_node_has_no_capacity_for_it) {
  const auto was = use_db(1);
  delete_db();
  run_text("vm_create { spec { name: 'big' vcpus: 8 placement { node: " +
           std::to_string(was.node()) + " } } }");
  EXPECT_EQ(code_of(undelete()), errc::unplaceable);
  EXPECT_EQ(listed().items_size(), 1);
}

TEST_F(trash, files_expire_after_a_day_and_a_stale_expiry_does_not_affect_a_later_deletion) {
  const auto was = use_db();
  delete_db();
  const auto late = "trash_expire { room: 1 key: '" + listed().items(0).key() + "' }";
  undelete();
  delete_db();
  EXPECT_EQ(code_of(run_text(late)), errc::not_found);
  run_leader(0);
  run_leader(day_ms - 1000);
  ASSERT_EQ(listed().items_size(), 1);
  const auto expiry = "trash_expire { key: '" + listed().items(0).key() + "' }";
  EXPECT_EQ(code_of(run_text(expiry)), errc::invalid_state);
  run_leader(1000);
  if (testing::tested_level() < one_clock_level) run_text(expiry);  // as an older leader does
  EXPECT_EQ(to_remove(was.disks(0).id()), in_sync_nodes(was.disks(0)));
  EXPECT_EQ(code_of(undelete("force: true")), errc::not_found);
}

TEST_F(trash, the_image_of_an_imported_vm_stays_while_the_vm_is_in_the_trash) {
  if (testing::tested_level() < trash_keeps_images_level)
    GTEST_SKIP() << "requires a higher feature level";
  run_text("image_add { node: 1 image { name: 'import-1' passing: true files { hash: '" +
           std::string(32, 'h') + "' disk_bytes: 1048576 format: 'raw' } } }");
  const auto image_survives = [&] {
    run_text("image_files { node: 1 incarnation: 100 passing: 'import-1' }");
    return f.ask(from_text<pb::Query>("image_show: 'import-1'")).has_images();
  };
  ASSERT_EQ(run_text("vm_create { spec { name: 'db' image: 'import-1' desired: DESIRED_STOPPED } }")
                .message(),
            "");
  f.clock_ms += 2 * day_ms;
  delete_db();
  EXPECT_TRUE(image_survives());
  ASSERT_EQ(run_text("trash_delete { name: 'db' }").message(), "");
  EXPECT_FALSE(image_survives());
}

TEST_F(trash, counts_against_the_disk_quota_once_it_holds_more_than_that_quota) {
  if (testing::tested_level() < storage_quota_level)
    GTEST_SKIP() << "requires a higher feature level";
  run_text("quota_set { quota { tenant: 'default' disk_bytes: 1073741824 } }");
  for (const char ids : {'a', 'c'}) {
    use_db(2, ids);
    delete_db();
    for (const std::uint64_t node : {1, 2, 3}) report_trash(node, pb::TrashedFiles::THERE, GiB);
  }
  EXPECT_THAT(create_vm("db", GiB, 'e').hint(),
              HasSubstr("1G is in deleted VMs: see `trash list`"));
  run_text("trash_delete { name: 'db' }");
  EXPECT_EQ(create_vm("db", GiB, 'e').message(), "");
}

struct trash_promise : trash {
  void SetUp() override {
    if (testing::tested_level() < trash_promise_level)
      GTEST_SKIP() << "requires a higher feature level";
    trash::SetUp();
  }
  /// Leaves 60 of the 100 GiB of node 1 to a deleted VM.
  void fill_trash() {
    for (const std::uint64_t other : {2, 3}) f.cordon(other);
    use_db(1, 'a', 80 * GiB);
    delete_db();
    report_trash(1, pb::TrashedFiles::THERE, 60 * GiB);
  }
  /// Creates the VM "new", which is placed at once.
  pb::Answer create_running(std::uint64_t gib, int copies) {
    return run_text("vm_create { spec { name: 'new' backend: BACKEND_QEMU disk_bytes: " +
                    std::to_string(gib * GiB) + " copies: " + std::to_string(copies) +
                    " } uuid: '" + std::string(uuid_bytes, 'c') + "' disk_id: '" +
                    std::string(uuid_bytes, 'd') + "' }");
  }
  void uncordon(std::uint64_t node) { f.cordon(node, false); }
  void report_pool(std::uint64_t node, const std::string& text) {
    ASSERT_EQ(run_text("node_pools { node: " + std::to_string(node) +
                       " incarnation: " + std::to_string(f.sm.node(node_id{node})->incarnation()) +
                       " pools { " + text + " } }")
                  .message(),
              "");
  }
  /// Creates a VM with a small disk on node 1, and deletes it.
  void churn(const std::string& tenant, int number) {
    auto ids = std::to_string(number);
    ids.resize(uuid_bytes - 1, '-');
    const auto who = "tenant: '" + tenant + "' name: 'v" + std::to_string(number) + "' ";
    const auto made = run_text("vm_create { spec { " + who +
                               "backend: BACKEND_QEMU disk_bytes: 1048576 "
                               "copies: 1 placement { node: 1 } } uuid: '" +
                               ids + "u' disk_id: '" + ids + "d' }");
    ASSERT_EQ(made.message(), "");
    pb::VmReport::One gone;
    gone.set_vm(made.vm().id());
    gone.set_generation(run_text("vm_action { " + who + "action: VM_DELETE }").vm().generation());
    gone.set_phase(pb::PHASE_DELETING);
    gone.set_backend(pb::BACKEND_QEMU);
    gone.set_gone(true);
    f.report(1, gone);
  }
  [[nodiscard]] bool is_in_trash(const std::string& name) const {
    return std::ranges::any_of(f.sm.trash_after({}, trash_max),
                               [&](const auto& one) { return one->vm().spec().name() == name; });
  }
};

TEST_F(trash_promise, a_disk_that_is_created_grown_or_attached_must_leave_the_trash_its_space) {
  fill_trash();
  const auto refused = create_running(41, 1);
  EXPECT_EQ(code_of(refused), errc::unplaceable);
  EXPECT_THAT(refused.hint(),
              HasSubstr("has freed 1G, or give up deleted VMs with `trash delete NAME`"));
  ASSERT_EQ(create_running(39, 1).message(), "");
  run_in_sync("new");
  EXPECT_THAT(grow("new", 41 * GiB).message(), HasSubstr("1G free beside 60G of deleted VMs"));
  run_text("disk_create { name: 'data' bytes: 2147483648 }");
  EXPECT_THAT(attach("data", "new").message(), HasSubstr("in the trash"));
  EXPECT_EQ(grow("new", 40 * GiB).message(), "");
  run_leader();
  ASSERT_EQ(run_text("trash_delete { name: 'db' }").message(), "");
  EXPECT_EQ(grow("new", 41 * GiB).message(), "");
}

TEST_F(trash_promise, the_first_start_of_a_vm_that_was_created_stopped_counts_the_trash) {
  fill_trash();
  ASSERT_EQ(
      run_text("vm_create { spec { name: 'new' desired: DESIRED_STOPPED backend: BACKEND_QEMU "
               "disk_bytes: 50000000000 } }")
          .message(),
      "");
  EXPECT_THAT(act("new", pb::VM_START).hint(), HasSubstr("`trash delete NAME`"));
}

TEST_F(trash_promise, a_new_disk_goes_to_other_nodes_and_none_of_its_replicas_displaces_the_trash) {
  fill_trash();
  uncordon(2);
  EXPECT_THAT(create_running(50, 2).hint(), HasSubstr("the trash on node 1"));
  uncordon(3);
  ASSERT_EQ(create_running(50, 2).message(), "");
  run_in_sync("new");
  EXPECT_THAT(in_sync_nodes(disk("new")), ::testing::UnorderedElementsAre(2, 3));
}

TEST_F(trash_promise, a_rebuild_and_a_restore_may_take_the_space_and_that_purges_nothing) {
  fill_trash();
  for (const std::uint64_t other : {2, 3}) uncordon(other);
  ASSERT_EQ(create_running(45, 2).message(), "");
  EXPECT_EQ(node_for_replica(*f.sm.inventory(), f.vm("new")), node_id{1});
  EXPECT_EQ(run_text("vm_create { restored {} spec { name: 'back' backend: BACKEND_QEMU copies: 1 "
                     "disk_bytes: 90000000000 placement { node: 1 } } }")
                .message(),
            "");
  run_leader();
  run_leader();
  EXPECT_TRUE(is_in_trash("db"));
}

TEST_F(trash_promise, a_vm_is_undeleted_although_a_new_disk_has_taken_its_unused_space) {
  f.cordon(3);
  const auto was = use_db(2, 'a', 80 * GiB);
  delete_db();
  for (const std::uint64_t node : {1, 2}) report_trash(node, pb::TrashedFiles::THERE, GiB);
  ASSERT_EQ(create_running(90, 2).message(), "");
  ASSERT_EQ(undelete().message(), "");
  EXPECT_EQ(in_sync_nodes(disk("db")), in_sync_nodes(was.disks(0)));
  EXPECT_EQ(act("db", pb::VM_START).message(), "");
}

TEST_F(trash_promise, an_import_counts_the_trash_and_the_restore_of_a_file_does_not) {
  fill_trash();
  const auto check = [&](const std::string& more) {
    return run_text("vm_check { node: 1 create { " + more +
                    " spec { name: 'new' desired: DESIRED_STOPPED "
                    "backend: BACKEND_QEMU disk_bytes: 50000000000 copies: 1 } } }");
  };
  EXPECT_THAT(check("").hint(), HasSubstr("`trash delete NAME`"));
  EXPECT_EQ(check("restored {}").message(), "");
  uncordon(2);
  const auto elsewhere = check("");
  ASSERT_EQ(elsewhere.message(), "");
  EXPECT_THAT(in_sync_nodes(elsewhere.vm().disks(0)), ElementsAre(2));
}

TEST_F(trash_promise, a_vm_that_is_not_measured_yet_counts_with_the_most_that_it_can_use) {
  for (const std::uint64_t other : {2, 3}) f.cordon(other);
  use_db(1, 'a', 80 * GiB);
  report_pool(1, "size_bytes: 999999999999 used_bytes: " + std::to_string(30 * GiB));
  delete_db();
  EXPECT_EQ(code_of(create_running(71, 1)), errc::unplaceable);
  report_trash(1, pb::TrashedFiles::THERE, GiB);
  EXPECT_EQ(create_running(99, 1).message(), "");
}

TEST(trash_bytes_in, counts_the_files_in_the_pool_that_has_them) {
  const auto node = from_text<pb::Node>(R"(
    trash { pool: 'ssd' bytes: 11 pooled_bytes: 10 expected_bytes: 999 }
    trash { pool: 'ssd' expected_bytes: 100 }
    trash { pool: 'ssd' expected_bytes: 999 seen: MISSING }
    trash { bytes: 20 })");
  EXPECT_EQ(trash_bytes_in(node, "ssd"), 110U);
  EXPECT_EQ(trash_bytes_in(node, ""), 21U);
  EXPECT_EQ(trash_bytes_in(node, "hdd"), 0U);
}

TEST_F(trash_promise, what_it_cannot_keep_is_deleted_only_with_now) {
  const auto other = use_db().disks(0).copies(1).node();
  report_pool(other, "size_bytes: 999999999999 is_filling: true is_about_to_fill: true");
  const auto refused = act("db", pb::VM_DELETE);
  EXPECT_THAT(refused.message(), HasSubstr("on node " + std::to_string(other) + " is too full"));
  EXPECT_THAT(refused.hint(), HasSubstr("`vm delete db --now`"));
  EXPECT_EQ(f.vm("db").desired(), pb::DESIRED_RUNNING);
  delete_db("now: true");
  EXPECT_FALSE(f.sm.vm("default", "db"));
}

TEST_F(trash_promise, a_large_pool_that_is_only_filling_still_keeps_a_vm) {
  report_pool(use_db().node(), "size_bytes: 999999999999 is_filling: true");
  delete_db("trash_only: true");
  EXPECT_TRUE(is_in_trash("db"));
}

TEST_F(trash_promise, a_job_and_a_trash_that_is_off_count_as_now_unless_the_caller_insists) {
  const auto insist = "vm_action { name: 'db' action: VM_DELETE trash_only: true }";
  const auto node = use_db().node();
  run_text("vm_set { name: 'db' spec { ttl_seconds: 600 } fields: " +
           std::to_string(pb::VmSpec::kTtlSecondsFieldNumber) + " }");
  report_pool(node, "size_bytes: 999999999999 is_about_to_fill: true");
  EXPECT_THAT(run_text(insist).message(), HasSubstr("too full"));
  delete_db();
  run_text("cluster_set { keep_deleted_seconds: 0 }");
  use_db(2, 'c');
  EXPECT_THAT(run_text(insist).message(), HasSubstr("the trash is off"));
  delete_db();
  EXPECT_THAT(listed().items(), IsEmpty());
}

TEST_F(trash_promise, at_the_limit_the_deleting_tenant_pays_and_then_the_one_that_has_most) {
  churn("quiet", 0);
  for (int i = 1; i <= node_trash_max; ++i) churn("busy", i);
  EXPECT_TRUE(is_in_trash("v0"));
  EXPECT_FALSE(is_in_trash("v1"));
  churn("newcomer", 2000);
  EXPECT_TRUE(is_in_trash("v0"));
  EXPECT_FALSE(is_in_trash("v2"));
  churn("quiet", 2001);
  EXPECT_FALSE(is_in_trash("v0"));
  EXPECT_TRUE(is_in_trash("v3"));
}

TEST_F(trash_promise, a_node_remembers_the_early_purges_of_a_limited_number_of_tenants) {
  const auto purge = [&](const std::string& tenant, int number) {
    churn(tenant, number);
    run_text("trash_expire { room: 1 key: '" + listed().items(0).key() + "' }");
  };
  for (int i = 0; i <= early_purges_max; ++i) purge("t" + std::to_string(i), i);
  purge("t1", 100);
  restart_node(1);
  const auto node = f.sm.node(node_id{1});
  ASSERT_EQ(node->purges_size(), early_purges_max);
  EXPECT_EQ(node->purges(0).tenant(), "t2");
  EXPECT_EQ(node->purges().rbegin()->name(), "v100");
  EXPECT_EQ(node->purges().rbegin()->earlier(), 1U);
  f.clock_ms += 2 * day_ms;
  purge("t1", 101);
  EXPECT_EQ(f.sm.node(node_id{1})->purges_size(), 1);
}

TEST_F(trash, files_are_deleted_by_vm_name_and_not_by_disk_id) {
  const auto was = use_db();
  delete_db();
  pb::Command c;
  c.mutable_disk_remove()->set_id(was.disks(0).id());
  EXPECT_THAT(f.run(c).hint(), HasSubstr("`trash delete db --id "));
  ASSERT_EQ(code_of(run_text("trash_delete { name: 'db' }")), errc::ok);
  EXPECT_EQ(to_remove(was.disks(0).id()), in_sync_nodes(was.disks(0)));
}

TEST_F(trash, nothing_expires_automatically_after_cluster_recover) {
  const auto was = use_db(1);
  delete_db();
  f.sm.begin_cluster(
      {.former = cluster_id{7}, .member = node_id{was.node()}, .keeps_directory = true});
  report_trash(was.node(), pb::TrashedFiles::THERE, 200 * GiB);
  run_leader();
  run_leader(9 * day_ms);
  EXPECT_EQ(listed().items_size(), 1);
}

TEST_F(trash, exceeding_the_per_node_limit_deletes_the_oldest_item_and_its_files) {
  pb::Vm oldest;
  for (int i = 0; i <= node_trash_max; ++i) {
    auto ids = std::to_string(i);
    ids.resize(uuid_bytes - 1, '-');
    const auto created = run_text(
        "vm_create { spec { name: 'db' backend: BACKEND_QEMU disk_bytes: 1048576 "
        "copies: 1 placement { node: 1 } } uuid: '" +
        ids + "u' disk_id: '" + ids + "d' }");
    ASSERT_EQ(created.message(), "") << i;
    if (i == 0) oldest = f.vm("db");
    if (i == node_trash_max) {
      EXPECT_EQ(f.sm.node(node_id{1})->trash(0).vm(), oldest.id());
      EXPECT_THAT(to_remove(oldest.disks(0).id()), IsEmpty());
    }
    delete_db();
  }
  EXPECT_EQ(f.sm.node(node_id{1})->trash_size(), node_trash_max);
  EXPECT_EQ(f.sm.trash_after({}, trash_max).size(), std::size_t{node_trash_max});
  EXPECT_THAT(to_remove(oldest.disks(0).id()), ElementsAre(1));
  EXPECT_LT(f.sm.node(node_id{1})->ByteSizeLong(), 128U * 1024)
      << "the node record must stay small, because it is sent and hashed as a whole";
  EXPECT_EQ(undelete().message(), "");
}

TEST_F(trash, a_full_trash_drops_vms_without_a_disk_first) {
  use_db();
  delete_db();
  for (std::size_t i = 0; i < trash_max; ++i) {
    auto spec = fixture::spec_of("web");
    spec.set_desired(pb::DESIRED_STOPPED);
    f.create(spec);
    act("web", pb::VM_DELETE);
  }
  EXPECT_EQ(f.sm.trash_after({}, 2 * trash_max).size(), trash_max);
  EXPECT_EQ(undelete().message(), "");
}

TEST_F(trash_promise, a_tenant_s_disks_outlast_the_vms_without_a_disk_of_another_tenant) {
  auto spec = fixture::spec_of("web");
  spec.set_desired(pb::DESIRED_STOPPED);
  for (std::size_t i = 0; i < trash_max; ++i) {
    f.create(spec);
    act("web", pb::VM_DELETE);
  }
  for (const int number : {1, 2}) churn("shop", number);
  EXPECT_TRUE(is_in_trash("v1"));
  EXPECT_TRUE(is_in_trash("v2"));
}

}  // namespace
}  // namespace blixard::state

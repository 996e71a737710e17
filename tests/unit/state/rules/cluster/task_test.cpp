// Tests tasks: how they are listed, how each kind ends, and who may see and cancel them.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "messages/domain/levels.hpp"
#include "runtime/state/rules/cluster/recovery.hpp"
#include "runtime/state/rules/cluster/tasks.hpp"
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

/// Three nodes with the incarnations 100, 200 and 300.
struct tasks : testing::named_disks {
  void SetUp() override {
    named_disks::SetUp();
    if (testing::tested_level() < tasks_level)
      GTEST_SKIP() << "tasks require a higher feature level";
  }

  template <class Message>
  static Message parse_as(const std::string& text, const std::string& name) {
    auto out = from_text<Message>(text);
    if (!name.empty()) out.mutable_who()->set_name(name);
    return out;
  }
  pb::Answer run_as(const std::string& text, const std::string& name = {}) {
    return f.run(parse_as<pb::Command>(text, name));
  }
  /// Answers a query as a node would: checks the permissions first, then runs the query.
  pb::Answer query_as(const std::string& text, const std::string& name = {}) {
    const auto q = testing::with_caller(f.sm, parse_as<pb::Query>(text, name));
    pb::Answer a;
    if (const auto why = f.sm.refusal_of(q))
      refuse(a, why->code, why->message, why->hint);
    else
      a = f.ask(q);
    return a;
  }
  std::vector<std::string> listed(const std::string& filter = {}, const std::string& name = {}) {
    const auto a = query_as("task_list { " + filter + " }", name);
    std::vector<std::string> out;
    for (const auto& t : a.tasks().items()) out.push_back(t.what());
    return out;
  }
  pb::Task shown(std::uint64_t id) {
    const auto a = query_as("task_show: " + std::to_string(id));
    EXPECT_EQ(a.tasks().items_size(), 1) << a.message();
    return a.tasks().items().empty() ? pb::Task{} : a.tasks().items(0);
  }
  /// Returns the text of the task events, omitting events for commands that changed nothing.
  std::vector<std::string> task_events() {
    const auto a = query_as("event_list { noun: 'task' }");
    std::vector<std::string> out;
    for (const auto& e : a.events().items())
      if (e.why().code() != pb::Why::COMMAND) out.push_back(describe::sentence_for(e.why()));
    return out;
  }
  std::string last_task_event() {
    const auto all = task_events();
    return all.empty() ? std::string{} : all.back();
  }

  static std::string job(const std::string& more) {
    return "task_begin { task { node: 1 incarnation: 100 " + more + " } }";
  }
  std::uint64_t begin(const std::string& more = "kind: IMAGE name: 'debian'",
                      const std::string& name = {}) {
    const auto a = run_as(job(more), name);
    EXPECT_EQ(a.message(), "");
    return a.index();
  }
  pb::Answer add_image(std::uint64_t task, char content = 'a') {
    return run_as("image_add { node: 1 task: " + std::to_string(task) +
                  " image { name: 'debian' files { hash: '" + std::string(32, content) +
                  "' disk_bytes: 1 format: 'raw' } } }");
  }
  pb::Answer cancel(std::uint64_t id, const std::string& name = {}) {
    return run_as("task_cancel: " + std::to_string(id), name);
  }
  void end_task(std::uint64_t id, errc how, const std::string& message = {}) {
    EXPECT_EQ(run_as("task_say { id: " + std::to_string(id) + " ended: true error: " +
                     std::to_string(static_cast<int>(how)) + " message: '" + message + "' }")
                  .message(),
              "");
  }
  bool has_image() { return query_as("image_show: 'debian'").error() == 0; }

  /// Creates a VM without a disk on node 1 and reports it as running.
  void create_running(const std::string& name) {
    ASSERT_EQ(f.create(name, 1).vm().node(), 1U);
    f.observe(name, pb::PHASE_RUNNING);
  }
  /// Migrates the VM to any other node, as the leader does during a drain. Returns the task ID.
  std::uint64_t migrate_anywhere(const std::string& name) {
    return run_as("vm_move { name: '" + name + "' anywhere: true }").index();
  }
  void finish_cold_migration(const std::string& name) {
    auto one = f.vm_report_for(name, pb::PHASE_STOPPED);
    f.report(1, one);
    ASSERT_NE(f.vm(name).node(), 1U);
  }
  std::uint64_t drain(std::uint64_t node = 1, const std::string& name = {}) {
    return run_as("node_drain { node: " + std::to_string(node) + " drain: true }", name).index();
  }
};

// ---------------------------------------------------------------- tasks that a node runs as jobs

TEST_F(tasks, a_job_shows_its_user_start_time_and_progress) {
  f.clock_ms = 5000;
  const auto id = begin("kind: IMAGE name: 'debian'", "alice");
  run_as("task_say { id: " + std::to_string(id) +
         " progress { step: COPYING done: 43 total: 100 } }");
  const auto t = shown(id);
  EXPECT_EQ(t.what(), "image add debian");
  EXPECT_EQ(t.by(), "alice");
  EXPECT_EQ(t.since_ms(), 5000);
  EXPECT_EQ(t.node(), 1U);
  EXPECT_EQ(t.percent(), 43U);
}

TEST_F(tasks, image_add_ends_its_task_in_the_same_entry_and_can_be_retried) {
  const auto id = begin();
  EXPECT_EQ(code_of(add_image(id)), errc::ok);
  EXPECT_THAT(listed(), IsEmpty());
  EXPECT_EQ(code_of(add_image(id)), errc::ok) << "a retry after a lost response succeeds";
  end_task(id, errc::ok);
  EXPECT_THAT(task_events(),
              ElementsAre("image add debian has started", "image add debian is done"));
  const auto gone = query_as("task_show: " + std::to_string(id));
  EXPECT_EQ(code_of(gone), errc::not_found);
  EXPECT_THAT(gone.hint(), HasSubstr("event list --from " + std::to_string(id)));
}

TEST_F(tasks, a_job_fails_with_a_reason_when_its_node_goes_down_or_restarts) {
  const auto first = begin();
  join_node(1, 100);
  EXPECT_EQ(listed().size(), 1U) << "registering again with the same incarnation keeps the job";
  f.node_down(1, 100);
  EXPECT_THAT(listed(), IsEmpty());
  EXPECT_EQ(code_of(add_image(first)), errc::invalid_state)
      << "a node that was only partitioned cannot finish the job later";
  EXPECT_FALSE(has_image());
  EXPECT_EQ(code_of(run_as(job("kind: IMAGE"))), errc::conflict);
  EXPECT_EQ(last_task_event(), "image add debian has failed: node 1 is down");

  run_as("task_begin { task { node: 2 incarnation: 200 kind: BACKUP vm: 'db' tenant: 'shop' } }");
  auto restarted = f.node(2);
  restarted.set_incarnation(201);
  f.register_node(restarted);
  EXPECT_THAT(listed(), IsEmpty());
  EXPECT_EQ(last_task_event(), "backup of shop/db has failed: node 2 was restarted");
}

TEST_F(tasks, a_retried_begin_creates_one_task_even_after_that_task_has_ended) {
  const auto again = [&] { return run_as("client: 'n' seq: 1 " + job("kind: IMAGE name: 'a'")); };
  const auto id = again().tasks().items(0).id();
  EXPECT_EQ(again().tasks().items(0).id(), id);
  end_task(id, errc::disk_full, "no space");
  EXPECT_EQ(again().tasks().items(0).id(), id);
  EXPECT_THAT(listed(), IsEmpty());
  EXPECT_THAT(task_events(),
              ElementsAre("image add a has started", "image add a has failed: no space"));
}

TEST_F(tasks, if_cancel_and_completion_race_the_first_in_the_log_wins) {
  const auto late = begin();
  EXPECT_EQ(code_of(cancel(late)), errc::ok);
  EXPECT_EQ(code_of(add_image(late)), errc::cancelled);
  EXPECT_FALSE(has_image());
  end_task(late, errc::cancelled);

  const auto early = begin();
  EXPECT_EQ(code_of(add_image(early)), errc::ok);
  EXPECT_EQ(code_of(cancel(early)), errc::not_found);
  EXPECT_TRUE(has_image());
  EXPECT_THAT(task_events(),
              ElementsAre("image add debian has started", "image add debian is being cancelled",
                          "image add debian was cancelled", "image add debian has started",
                          "image add debian is done"));
}

TEST_F(tasks, the_end_of_an_attachment_is_recorded_as_a_detachment) {
  if (testing::tested_level() < layers_level) GTEST_SKIP() << "needs feature level 3";
  const auto id = begin("kind: ATTACH name: 'db' vm: 'web'");
  cancel(id);
  EXPECT_EQ(last_task_event(), "backup of db is being detached from web");
  end_task(id, errc::cancelled);
  EXPECT_EQ(last_task_event(), "backup of db was detached from web");
}

TEST_F(tasks, a_tenant_browses_at_most_four_backups) {
  const auto browse = [this](const std::string& tenant) {
    return run_as("task_begin { task { node: 1 incarnation: 100 kind: BROWSE tenant: '" + tenant +
                  "' } }");
  };
  const auto first = browse("shop");
  ASSERT_EQ(code_of(first),
            testing::tested_level() < browsing_level ? errc::invalid_argument : errc::ok);
  if (first.error() != 0) return;
  for (int n = 2; n <= 4; ++n) EXPECT_EQ(code_of(browse("shop")), errc::ok);
  EXPECT_EQ(code_of(browse("shop")), errc::quota_exceeded);
  EXPECT_EQ(code_of(browse("crm")), errc::ok);
  end_task(first.index(), errc::cancelled);
  EXPECT_EQ(code_of(browse("shop")), errc::ok);
}

TEST_F(tasks, a_cancelled_job_on_an_unreachable_node_is_shown_until_the_node_is_down) {
  const auto id = begin();
  cancel(id);
  EXPECT_EQ(code_of(cancel(id)), errc::ok);
  EXPECT_TRUE(shown(id).cancelled());
  f.node_down(1, 100);
  EXPECT_THAT(task_events(),
              ElementsAre("image add debian has started", "image add debian is being cancelled",
                          "image add debian was cancelled: node 1 is down"));
}

TEST_F(tasks, if_two_jobs_add_the_same_image_name_the_second_fails) {
  const auto first = begin();
  const auto second = begin();
  EXPECT_EQ(code_of(add_image(first, 'a')), errc::ok);
  const auto refused = add_image(second, 'b');
  EXPECT_EQ(code_of(refused), errc::already_exists);
  end_task(second, code_of(refused), "there is an image");
  EXPECT_THAT(listed(), IsEmpty());
  EXPECT_EQ(last_task_event(), "image add debian has failed: there is an image");
}

TEST_F(tasks, jobs_survive_a_snapshot_but_not_a_cluster_restore) {
  const auto id = begin();
  create_running("web");
  const auto drained = drain();
  const auto migration_id = migrate_anywhere("web");
  const auto digest = f.sm.digest();
  ASSERT_TRUE(f.sm.load(f.sm.view().encode({}).bytes()));
  EXPECT_EQ(f.sm.digest(), digest);
  for (const auto each : {id, drained, migration_id}) EXPECT_EQ(shown(each).id(), each);
  f.sm.begin_cluster({.member = node_id{1}});
  EXPECT_THAT(listed("only_jobs: true"), IsEmpty());
}

TEST_F(tasks, the_number_of_jobs_is_limited) {
  const auto c = parse_as<pb::Command>(job("kind: IMAGE"), {});
  for (std::size_t i = 0; i < task_rows_max; ++i) ASSERT_EQ(f.run(c).error(), 0U);
  EXPECT_EQ(code_of(f.run(c)), errc::quota_exceeded);
}

// ---------------------------------------------------------------- drains, migrations, replicas

TEST_F(tasks, a_drain_counts_its_vms_and_ends_when_the_last_one_runs_elsewhere) {
  for (const auto* name : {"a", "b"}) create_running(name);
  const auto id = drain(1, "bob");
  EXPECT_NE(drain(1, "alice"), id);
  EXPECT_THAT(listed(), ElementsAre("drain node 1"))
      << "repeating the command creates no second task";
  const auto migration = shown(migrate_anywhere("a"));
  EXPECT_EQ(migration.part_of(), id);
  EXPECT_EQ(migration.by(), "bob");
  EXPECT_THAT(migration.waiting(), ElementsAre("is shutting down on node 1"));
  EXPECT_THAT(shown(id).waiting(),
              ElementsAre("a is migrating to node " + std::to_string(migration.to()),
                          "b is waiting for its turn"));
  finish_cold_migration("a");
  f.observe("a", pb::PHASE_RUNNING);
  join_node(1, 100);
  const auto half = shown(id);
  EXPECT_EQ(half.by(), "bob");
  EXPECT_EQ(std::pair(half.vms_done(), half.vms()), std::pair(std::uint64_t{1}, std::uint64_t{2}));
  EXPECT_EQ(half.percent(), 50U);
  migrate_anywhere("b");
  finish_cold_migration("b");
  f.observe("b", pb::PHASE_RUNNING);
  EXPECT_THAT(listed(), IsEmpty());
  EXPECT_TRUE(f.node(1).draining()) << "the node still gets no new VMs";
  EXPECT_THAT(task_events(), ElementsAre("drain node 1 has started", "drain node 1 is done"));
  EXPECT_EQ(query_as("vm_list { concerning_node: 1 }").vms().vms_size(), 2)
      << "`node drain` follows the VMs that have left";
}

TEST_F(tasks, cancelling_a_drain_leaves_no_vm_half_migrated) {
  for (const auto* name : {"gone", "going", "here"}) create_running(name);
  const auto id = drain();
  migrate_anywhere("gone");
  finish_cold_migration("gone");
  const auto where = f.vm("gone").node();
  const auto refused = cancel(migrate_anywhere("going"));
  EXPECT_EQ(code_of(refused), errc::invalid_state);
  EXPECT_EQ(refused.hint(), "`task cancel " + std::to_string(id) + "` cancels the drain");
  const auto late = f.vm_report_for("going", pb::PHASE_STOPPED);

  EXPECT_EQ(code_of(cancel(id)), errc::ok);
  f.report(1, late);
  EXPECT_EQ(f.vm("gone").node(), where);
  for (const auto* name : {"going", "here"}) {
    EXPECT_EQ(f.vm(name).node(), 1U);
    EXPECT_EQ(f.vm(name).move_to(), 0U);
    EXPECT_EQ(f.vm(name).desired(), pb::DESIRED_RUNNING);
  }
  EXPECT_EQ(f.node(1).state(), pb::NODE_READY);
  EXPECT_THAT(listed(), IsEmpty());
  EXPECT_EQ(last_task_event(), "drain node 1 was cancelled");
}

TEST_F(tasks, the_drain_of_a_dead_node_names_the_vms_that_wait_for_its_disks) {
  create_vm("db", GiB, 'a', 1);
  run_in_sync("db");
  const auto node = f.vm("db").node();
  ASSERT_EQ(f.create("web", node).vm().node(), node);
  const auto id = drain(node);
  f.node_down(node, node * 100);
  f.place(f.vm("web").id(), f.vm("web").generation(), node % 3 + 1);
  f.observe("web", pb::PHASE_RUNNING);
  EXPECT_THAT(shown(id).waiting(), ElementsAre("node " + std::to_string(node) + " is down",
                                               "db cannot start: its disk is on the node"));
  EXPECT_EQ(shown(id).vms_done(), 1U);
  act("db", pb::VM_DELETE);
  EXPECT_THAT(listed(), IsEmpty());
  EXPECT_THAT(last_task_event(), HasSubstr("is done"));
}

TEST_F(tasks, a_drain_lists_stuck_vms_first_and_counts_those_it_omits) {
  auto node = fixture::node_of(1, 64, 64 * GiB);
  node.set_incarnation(100);
  node.set_disk(100);
  node.set_level(limits::level);
  f.register_node(node);
  for (int i = 0; i < 12; ++i) create_running("vm" + std::to_string(i));
  run_as("vm_create { spec { name: 'pinned' placement { node: 1 } } decision { node: 1 } }");
  run_as("vm_create { spec { name: 'large' vcpus: 20 } decision { node: 1 } }");
  const auto t = shown(drain());
  ASSERT_EQ(t.waiting_size(), 10);
  EXPECT_EQ(t.waiting(0), "pinned is pinned to the node");
  EXPECT_EQ(t.waiting(1), "large fits on no other node");
  EXPECT_EQ(t.more_waits(), 4U);
}

TEST_F(tasks, a_migration_shows_the_progress_of_its_replica_and_can_be_cancelled) {
  create_vm("db", GiB, 'a', 1);
  run_in_sync("db");
  const auto from = f.vm("db").node();
  const auto to = std::to_string(from % 3 + 1);
  const auto id = run_as("vm_move { name: 'db' to: " + to + " }", "alice").index();
  run_as("copies_change { vm: 1 node: " + std::to_string(from) + " copy: " + to +
         " percent: 80 generation: " + std::to_string(f.vm("db").copies_generation()) + " }");
  EXPECT_THAT(listed(), ElementsAre("migrate db to node " + to))
      << "the new replica is not listed as a separate task";
  EXPECT_EQ(shown(id).percent(), 80U);
  EXPECT_EQ(shown(id).by(), "alice");
  EXPECT_EQ(code_of(cancel(id)), errc::ok);
  EXPECT_EQ(f.vm("db").move_to(), 0U);
  EXPECT_EQ(f.vm("db").events().rbegin()->why().code(), pb::Why::MOVE_CANCELLED);
  EXPECT_EQ(code_of(cancel(id)), errc::not_found);
}

TEST_F(tasks, an_out_of_date_replica_is_listed_with_the_node_it_waits_for) {
  create_vm("db", GiB);
  run_in_sync("db");
  EXPECT_THAT(listed(), IsEmpty());
  const auto other = f.vm("db").disks(0).copies(1).node();
  const auto node = "node " + std::to_string(other);
  f.node_down(other, other * 100);
  ASSERT_EQ(change_replicas("db", change::OUT, other), errc::ok);
  const auto t = query_as("task_list {}").tasks().items(0);
  EXPECT_EQ(t.what(), "replication of db to " + node);
  EXPECT_EQ(t.id(), 0U);
  EXPECT_THAT(t.waiting(), ElementsAre(node + " is down"));
  ASSERT_EQ(change_replicas("db", change::IN_SYNC, other), errc::ok);
  EXPECT_THAT(listed(), IsEmpty());
}

TEST_F(tasks, disk_verify_is_a_task) {
  create_vm("db", GiB);
  run_in_sync("db");
  const auto id = run_as("disk_verify { name: 'db' }", "alice").index();
  EXPECT_EQ(shown(id).what(), "disk verify db");
  EXPECT_EQ(shown(id).by(), "alice");
  EXPECT_EQ(code_of(cancel(id)), errc::ok);
  EXPECT_FALSE(f.vm("db").has_verifying());
  EXPECT_THAT(listed(), IsEmpty());
}

// ---------------------------------------------------------------- lists, permissions

TEST_F(tasks, lists_are_paginated_without_gaps_and_can_be_filtered) {
  constexpr int many = 250;  // enough for the listing to take several steps
  for (int i = 0; i < many; ++i)
    begin("kind: BACKUP tenant: 'shop' vm: 'v" + std::to_string(i) + "'");
  create_vm("db", GiB);
  act("db", pb::VM_START);
  std::vector<std::string> all;
  for (std::string after;;) {
    const auto page = query_as("task_list { limit: 100 after: '" + after + "' }").tasks();
    for (const auto& t : page.items()) all.push_back(t.what());
    after = page.next();
    if (!page.truncated()) break;
  }
  EXPECT_EQ(all.size(), many + 1U);
  EXPECT_EQ(all, listed());
  EXPECT_THAT(listed("tenant: 'shop' vm: 'v7'"), ElementsAre("backup of shop/v7"));
  EXPECT_THAT(listed("kinds: COPY"), ElementsAre(all.back()));
  EXPECT_THAT(listed("tenant: 'shop' node: 2"), IsEmpty());
}

TEST_F(tasks, viewers_see_their_tenants_tasks_and_cancelling_needs_the_same_role_as_starting) {
  create_running("web");
  const auto own = begin("kind: SNAPSHOT name: 's' vm: 'db' tenant: 'shop'");
  const auto others = begin("kind: BACKUP vm: 'db' tenant: 'crm'");
  const auto url = begin("kind: IMAGE name: 'u' tenant: 'shop' source: FROM_URL");
  const auto path = begin("kind: IMAGE name: 'p' tenant: 'shop' source: FROM_NODE");
  const auto backup = begin("kind: CLUSTER_BACKUP");
  const auto drained = drain();
  for (const auto* grant :
       {"'viewer' tenant: 'shop' role: ROLE_VIEWER", "'shop' tenant: 'shop' role: ROLE_ADMIN",
        "'all' tenant: '*' role: ROLE_OPERATOR"})
    run_as("access_set { name: " + std::string{grant} + " }");
  EXPECT_THAT(listed({}, "viewer"),
              ElementsAre("snapshot s of shop/db", "image add u", "image add p"));
  EXPECT_EQ(listed({}, "all").size(), 6U);
  for (const auto hidden : {others, backup, drained}) {
    EXPECT_EQ(code_of(query_as("task_show: " + std::to_string(hidden), "shop")), errc::not_found);
    EXPECT_EQ(code_of(cancel(hidden, "shop")), errc::not_found);
  }
  EXPECT_EQ(code_of(cancel(own, "viewer")), errc::permission_denied);
  EXPECT_EQ(code_of(cancel(own, "shop")), errc::ok);
  EXPECT_EQ(code_of(cancel(url, "shop")), errc::permission_denied);
  for (const auto id : {url, others, drained}) EXPECT_EQ(code_of(cancel(id, "all")), errc::ok);
  for (const auto id : {path, backup}) {
    EXPECT_EQ(code_of(cancel(id, "all")), errc::permission_denied);
    EXPECT_EQ(code_of(cancel(id, "admin")), errc::ok)
        << "unlisted users are admins while '*' has no entry";
  }
  EXPECT_EQ(code_of(run_as(job("kind: BACKUP tenant: 'crm'"), "shop")), errc::permission_denied);
}

TEST(tasks_of_level_1, a_drain_is_listed_without_an_id_and_stores_no_task) {
  fixture f;
  auto node = fixture::node_of(1);
  node.set_level(limits::level);
  f.register_node(node);
  pb::Command c;
  c.mutable_cluster_level()->set_level(1);
  f.run(c);
  f.create("web", 1);
  c.mutable_node_drain()->set_node(1);
  c.mutable_node_drain()->set_drain(true);
  f.run(c);
  EXPECT_FALSE(f.node(1).has_drain());
  pb::Query q;
  q.mutable_task_list();
  const auto all = f.ask(q).tasks();
  ASSERT_EQ(all.items_size(), 1);
  EXPECT_EQ(all.items(0).what(), "drain node 1");
  EXPECT_EQ(all.items(0).id(), 0U);
}

}  // namespace
}  // namespace blixard::state

// Tests `node drain`: its checks before it starts, and what it waits for before it finishes.
#include <gmock/gmock.h>

#include <cstdint>
#include <string>

#include "messages/schema/cluster.pb.h"
#include "tests/unit/cli/procedure_fixture.hpp"

namespace blixard::cli {
namespace {

using ::testing::HasSubstr;

TEST_F(procedure_test, a_drain_reports_what_cannot_leave_and_does_not_wait_for_it) {
  int others = 0;
  int drained = 0;
  const auto node = [&](const request& q) {
    pb::Answer a;
    if (q.kind == frame_kind::command) {
      ++drained;
      a.mutable_nodes()->add_nodes()->set_id(1);
    } else if (query_of(q).has_cluster_status()) {
      for (int id = 1; id <= 1 + others; ++id) {
        auto& m = *a.mutable_status()->add_members();
        m.set_id(static_cast<std::uint64_t>(id));
        m.set_role(id == 1 ? "leader" : "learner");
        m.set_state("ready");
      }
    } else if (query_of(q).has_vm_list() && drained == 0) {
      add_vm(a, "web");
      add_vm(a, "db", "db", 2);
      auto& db = *a.mutable_vms()->mutable_vms(1);
      db.set_desired(pb::DESIRED_STOPPED);  // replicas of a stopped VM are not relocated
      for (const std::uint64_t id : {1, 2}) {
        if (db.disks().empty()) db.add_disks();
        db.mutable_disks(0)->add_copies()->set_node(id);
      }
    }
    return a;
  };
  EXPECT_THAT(run("node drain 1", node).failure.message,
              AllOf(HasSubstr("web cannot leave node 1: no other node is available"),
                    HasSubstr("disk replicas of db cannot leave")));
  others = 1;
  EXPECT_THAT(run("node drain 1", node).failure.message, Not(HasSubstr("web")));
  EXPECT_EQ(drained, 0);
  EXPECT_TRUE(run("node drain 1 --leave", node).ok());
  EXPECT_EQ(drained, 1);
  EXPECT_THAT(notes.back(), HasSubstr("disk replicas of db"));
}

TEST_F(procedure_test, a_drain_waits_for_the_vm_that_tests_a_backup) {
  int polls = 0;
  const auto node = [&](const request& q) {
    pb::Answer a;
    if (q.kind == frame_kind::command) {
      a.mutable_nodes()->add_nodes()->set_id(1);
    } else if (query_of(q).has_vm_list() && ++polls <= 3) {
      add_vm(a, "backup-test-7");
      a.mutable_vms()->mutable_vms(0)->mutable_test()->set_of("db");
    }
    return a;
  };
  EXPECT_TRUE(run("node drain 1", node).ok());
  EXPECT_EQ(polls, 4);
}

/// A fake three-node cluster with `web` on node 1. `fits` sets whether another node can take `web`.
pb::Answer drain_answer(const request& q, bool fits) {
  pb::Answer a;
  if (q.kind == frame_kind::command) {
    a.mutable_nodes()->add_nodes()->set_id(1);
  } else if (query_of(q).has_cluster_status()) {
    for (const std::uint64_t id : {1, 2, 3}) {
      auto& m = *a.mutable_status()->add_members();
      m.set_id(id);
      m.set_role("follower");
      m.set_state("ready");
    }
  } else if (query_of(q).has_vm_list()) {
    add_vm(a, "web");
  } else if (query_of(q).has_node_show()) {
    a.mutable_nodes()->add_nodes()->set_name("as it is now");
  } else if (query_of(q).has_vm_explain()) {
    EXPECT_TRUE(query_of(q).vm_explain().elsewhere());
    auto& d = *a.mutable_decision();
    d.set_node(1);
    auto& full = *d.add_rejected();
    full.set_node(2);
    full.add_reasons("needs 2 GiB memory, 1 GiB of 8 GiB free");
    if (fits) d.add_candidates()->set_node(3);
  }
  return a;
}

TEST_F(procedure_test, a_drain_does_not_start_if_a_vm_fits_on_no_other_node) {
  int drained = 0;
  const auto r = run("node drain 1", [&](const request& q) {
    if (q.kind == frame_kind::command) ++drained;
    return drain_answer(q, false);
  });
  EXPECT_EQ(r.failure.message,
            "no other node can take web (node 2 needs 2 GiB memory, 1 GiB of 8 GiB free)");
  EXPECT_EQ(drained, 0);
}

TEST_F(procedure_test, a_drain_fails_if_a_remaining_vm_stops_fitting_elsewhere) {
  bool drains = false;
  const auto node = [&](const request& q) {
    drains = drains || q.kind == frame_kind::command;
    return drain_answer(q, !drains);
  };
  const auto r = run("node drain 1", node);
  EXPECT_EQ(r.failure.code, errc::unplaceable);
  EXPECT_THAT(r.failure.message, HasSubstr("no other node can take web"));
  EXPECT_THAT(notes, testing::ElementsAre("still on node 1: web"));
  drains = false;
  EXPECT_TRUE(run("node drain 1 --leave", node).ok());
}

/// A fake cluster that reports `web` on node 3 once node 1 is draining. `change` can modify the VM;
/// it receives the number of polls since the drain started.
auto migrating_web(int& polls, auto change) {
  polls = 0;
  return [&polls, change, drains = false](const request& q) mutable {
    drains = drains || q.kind == frame_kind::command;
    auto a = drain_answer(q, true);
    if (!a.has_vms()) return a;
    auto& web = *a.mutable_vms()->mutable_vms(0);
    if (drains) web.set_node(3);
    change(web, drains ? ++polls : 0);
    return a;
  };
}

TEST_F(procedure_test, a_drain_finishes_when_the_migrated_vms_are_running) {
  int polls = 0;
  const auto starts = [](pb::Vm& web, int poll) {
    if (poll > 0 && poll < 5) web.set_phase(pb::PHASE_STARTING);
  };
  const auto r = run("node drain 1", migrating_web(polls, starts));
  ASSERT_TRUE(r.ok());
  EXPECT_EQ(r.answer->nodes().nodes(0).name(), "as it is now");
  EXPECT_EQ(polls, 5);
  EXPECT_EQ(notes.back(), "starting on other nodes: web");
}

TEST_F(procedure_test, a_drain_fails_if_a_migrated_vm_keeps_failing) {
  int polls = 0;
  const auto fails_in = [&polls](int first, int last, pb::RestartWhen when = {}) {
    return migrating_web(polls, [=](pb::Vm& web, int poll) {
      web.mutable_spec()->mutable_restart()->set_when(when);
      if (poll < first || poll > last) return;
      web.set_phase(pb::PHASE_FAILED);
      web.set_reason("exited with 1");
    });
  };
  const auto r = run("node drain 1", fails_in(1, 1000));
  EXPECT_EQ(r.failure.message, "web is not running on node 3: exited with 1");
  EXPECT_EQ(polls, 31);
  EXPECT_FALSE(run("node drain 1", fails_in(1, 1000, pb::RESTART_NEVER)).ok());
  EXPECT_EQ(polls, 1) << "the VM is never restarted";
  EXPECT_TRUE(run("node drain 1", fails_in(1, 5)).ok());
  EXPECT_EQ(polls, 6) << "the VM recovered after a restart";
  EXPECT_TRUE(run("node drain 1", fails_in(0, 1000)).ok()) << "it failed before the drain";
}

TEST_F(procedure_test, a_drain_waits_for_a_vm_that_boots_an_image_to_settle) {
  int polls = 0;  // one poll per second
  const auto polls_of = [&](const std::string& line, const char* image, int crash = 1000) {
    const auto boots = [=](pb::Vm& web, int poll) {
      web.mutable_spec()->set_image(image);
      web.set_crashes(poll < crash ? 2 : 3);
    };
    return run(line, migrating_web(polls, boots)).ok() ? polls : -1;
  };
  EXPECT_EQ(polls_of("node drain 1", "debian"), 11);
  EXPECT_EQ(polls_of("node drain 1", "debian", 5), 15) << "a crash restarts the wait";
  EXPECT_EQ(polls_of("node drain 1 --settle 0", "debian"), 1);
  EXPECT_EQ(polls_of("node drain 1 --settle 3s", ""), 4);
  EXPECT_GT(polls_of("node drain 1 --settle 61m", ""), 3600) << "longer than the usual timeout";
  EXPECT_EQ(polls_of("node drain 1 --settle soon", ""), -1);
}

TEST_F(procedure_test, a_drain_reports_that_a_suspended_vm_must_be_resumed) {
  int polls = 0;
  const auto sleeps = [](pb::Vm& web, int /*poll*/) {
    web.mutable_suspension()->set_step(pb::Suspension::SAVED);
  };
  EXPECT_EQ(run("node drain 1", migrating_web(polls, sleeps)).failure.message,
            "web cannot leave node 1 while suspended: run `vm resume NAME` first");
}

TEST_F(procedure_test, a_drain_waits_for_the_only_replica_of_an_unattached_disk) {
  enum class takes : std::uint8_t { all, none };
  auto others = takes::all;
  int ready = 2;
  int polls = 0;  // since the drain started
  bool drains = false;
  const auto node = [&](const request& q) {
    pb::Answer a;
    if (q.kind == frame_kind::command) {
      drains = true;
      a.mutable_nodes()->add_nodes()->set_id(1);
    } else if (query_of(q).has_cluster_status()) {
      for (int id = 1; id <= ready; ++id) {
        auto& m = *a.mutable_status()->add_members();
        m.set_id(static_cast<std::uint64_t>(id));
        m.set_role(id == 1 ? "leader" : "learner");
        m.set_state("ready");
      }
    } else if (query_of(q).has_disk_list()) {
      if (drains) ++polls;
      auto& disk = *a.mutable_disks()->add_items()->mutable_disk();
      disk.set_name("data");
      disk.add_copies()->set_node(1);
      if (others == takes::none || polls < 2) return a;
      auto& replica = *disk.add_copies();
      replica.set_node(2);
      replica.set_state(polls < 20 ? pb::Disk::COPY_REWRITTEN : pb::Disk::COPY_IN_SYNC);
    }
    return a;
  };
  const auto drain = [&](const std::string& line) {
    polls = 0;
    drains = false;
    return run(line, node);
  };
  for (const char* line : {"node drain 1", "node drain 1 --leave"}) {
    EXPECT_TRUE(drain(line).ok()) << line;
    EXPECT_EQ(polls, 20) << line;
  }
  EXPECT_THAT(notes, testing::Contains("still on node 1: disk data"));
  others = takes::none;
  EXPECT_EQ(drain("node drain 1").failure.message,
            "no other node can store a replica of disk data");
  EXPECT_TRUE(drain("node drain 1 --leave").ok());
  ready = 1;
  EXPECT_THAT(drain("node drain 1").failure.message,
              HasSubstr("disk data cannot leave node 1: no other node is available"));
  EXPECT_FALSE(drains);
}

}  // namespace
}  // namespace blixard::cli

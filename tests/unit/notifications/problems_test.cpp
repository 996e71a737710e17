// Tests the list of problems where real processes would need days or special hosts, and how
// outages, silences and hosts without KVM or a bridge are handled.
#include <gmock/gmock.h>

#include <string>
#include <vector>

#include "messages/domain/alerts.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/state/placement/placement.hpp"
#include "tests/unit/notifications/notified_cluster.hpp"

namespace blixard::state::testing {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::SizeIs;

struct problems : notified_cluster {
  std::vector<std::string> kinds(const permissions& caller = {}) {
    std::vector<std::string> out;
    const auto shown = shown_problems(search(), caller);
    for (const auto& one : shown.items())
      out.push_back((one.has_silence() ? "silenced " : "") + one.kind());
    return out;
  }
  std::vector<std::string> outages() {
    std::vector<std::string> out;
    const auto answer = f.ask(from_text<pb::Query>("event_list { kinds: 'vm.interrupted' }"));
    for (const auto& event : answer.events().items()) out.push_back(event.text());
    return out;
  }
  void crash_and_restart(const std::string& name) {
    f.observe(name, pb::PHASE_FAILED);
    run_for(2);
    report_running(name);
  }
  std::uint64_t best_node(const std::string& spec) {
    return plan(*f.sm.inventory(), from_text<pb::VmSpec>("memory_bytes: 1048576 " + spec), {})
        .node();
  }
};

TEST_F(problems, memory_that_huge_pages_and_zfs_may_take_from_vms_is_listed) {
  create_running("web", 1);
  auto node = f.node(1);
  node.mutable_qemu();
  node.mutable_host()->set_memory_bytes(std::uint64_t{8} << 30U);
  for (const bool is_held : {true, false}) {
    node.set_held_memory_bytes(is_held ? node.host().memory_bytes() : 1);
    node.set_incarnation(node.incarnation() + 1);
    f.register_node(node);
    EXPECT_EQ(std::ranges::count(kinds(), "node.memory_held"), is_held ? 1 : 0);
  }
}

TEST_F(problems, a_ca_is_listed_30_days_before_it_expires_in_place_of_its_certificates) {
  constexpr std::int64_t day_seconds = 86'400;
  const auto now = f.clock_ms / 1000;
  known.ca_ends = now + 30 * day_seconds;
  EXPECT_THAT(kinds(), IsEmpty());
  --known.ca_ends;
  EXPECT_THAT(kinds(), ElementsAre("cluster.ca_expiring"));
  join_node(1, new_host + " certificate_ends: " + std::to_string(now + day_seconds));
  EXPECT_THAT(kinds(),
              ::testing::UnorderedElementsAre("cluster.ca_expiring", "node.certificate_expiring"));
  known.ca_ends = now + day_seconds;
  EXPECT_THAT(kinds(), ElementsAre("cluster.ca_expiring"));
}

TEST_F(problems, a_failover_is_one_message_even_if_the_node_is_back_at_once) {
  create_target("ops");
  create_running("web", 1);
  f.node_down(1);
  run_for(2);
  f.place(f.vm("web").id(), f.vm("web").generation(), 2);
  report_running("web");
  join_node(1);
  EXPECT_THAT(kinds(), IsEmpty());
  run_for(2000);
  ASSERT_THAT(
      titles(),
      ElementsAre(::testing::MatchesRegex("warning: VM web was down for 1.s: node 1 is down")));
  EXPECT_EQ(receivers["ops"].messages[0]["alerts"][0]["key"], "");
  EXPECT_THAT(outages(), SizeIs(1));
}

TEST_F(problems, a_planned_reboot_hides_nothing_once_the_node_is_undrained) {
  create_running("web", 1);
  run_text("node_drain { node: 1 drain: true keep_replicas_seconds: 300 }");
  run_text("node_drain { node: 1 }");
  crash_and_restart("web");
  EXPECT_THAT(outages(), SizeIs(1));
  f.node_down(1);
  EXPECT_THAT(kinds(), ::testing::Contains("node.down"));
}

TEST_F(problems, a_replica_has_a_minute_to_catch_up_after_a_planned_reboot) {
  create_running("db", 1, "backend: BACKEND_QEMU disk_bytes: 1048576 copies: 2");
  const auto change = [this](const std::string& what) {
    return run_text("copies_change { node: 1 stamped: 1 what: " + what +
                    " vm: " + std::to_string(f.vm("db").id()) +
                    " generation: " + std::to_string(f.vm("db").copies_generation()) + " }");
  };
  const auto other = std::to_string(f.vm("db").disks(0).copies(1).node());
  ASSERT_EQ(change("OPEN").message(), "");
  ASSERT_EQ(change("IN_SYNC copy: " + other + " stamped: " + other).message(), "");
  run_text("node_drain { node: " + other + " drain: true keep_replicas_seconds: 300 }");
  ASSERT_EQ(change("OUT copy: " + other).message(), "");
  run_text("node_drain { node: " + other + " }");
  EXPECT_THAT(kinds(), IsEmpty());
  run_for(61);
  EXPECT_THAT(kinds(), ElementsAre("disk.redundancy_lost"));
}

TEST_F(problems, the_restart_after_a_cancelled_cold_migration_is_no_incident) {
  create_running("web", 1);
  const auto migrate_and_cancel = [this] {
    run_text("vm_move { name: 'web' to: 2 cold: true }");
    ASSERT_TRUE(is_leaving(f.vm("web")));
    run_text("vm_move { name: 'web' }");
  };
  migrate_and_cancel();
  f.observe("web", pb::PHASE_STOPPING);
  report_running("web");
  EXPECT_THAT(outages(), IsEmpty());
  crash_and_restart("web");
  EXPECT_THAT(outages(), SizeIs(1));
  migrate_and_cancel();  // this time before the node has stopped the guest
  run_for(60);
  crash_and_restart("web");
  EXPECT_THAT(outages(), SizeIs(2));
}

TEST_F(problems, a_long_title_ends_with_a_whole_word) {
  create_target("ops");
  std::string text;
  for (int i = 0; i < 20; ++i) text += "replica ";
  raise(text);
  run_for(5);
  ASSERT_THAT(titles(), ::testing::Not(IsEmpty()));
  EXPECT_THAT(titles()[0], ::testing::EndsWith(" replica ..."));
}

TEST_F(problems, a_failover_joins_the_message_about_its_node) {
  create_target("ops");
  create_running("web", 1);
  f.node_down(1);
  run_for(10);
  f.place(f.vm("web").id(), f.vm("web").generation(), 2);
  report_running("web");
  run_for(2000);
  EXPECT_THAT(titles(), ElementsAre("critical: node 1 is down (and 1 more)"));
}

TEST_F(problems, rare_crashes_are_each_reported_and_frequent_ones_are_listed) {
  create_target("ops", "severity: SEVERITY_WARNING kinds: 'vm.interrupted'");
  create_running("web", 1);
  for (int i = 0; i < 3; ++i) {
    crash_and_restart("web");
    run_for(360);
  }
  EXPECT_THAT(titles(), SizeIs(3));
  EXPECT_THAT(outages(), SizeIs(3));
  for (int i = 0; i < 10; ++i) {
    crash_and_restart("web");
    run_for(40);
  }
  EXPECT_THAT(titles(), SizeIs(4));
  EXPECT_THAT(kinds(), ElementsAre("vm.interrupted"));
  run_for(60);
  EXPECT_THAT(kinds(), IsEmpty());
}

TEST_F(problems, an_outage_with_another_cause_is_sent_too_and_outlives_its_vm) {
  create_target("ops", "severity: SEVERITY_WARNING kinds: 'vm.interrupted'");
  create_running("web", 1);
  crash_and_restart("web");
  run_for(10);
  f.node_down(1);
  f.place(f.vm("web").id(), f.vm("web").generation(), 2);
  report_running("web");
  run_for(2);
  ASSERT_EQ(f.delete_now("web").message(), "");
  run_for(200);
  EXPECT_THAT(titles(), ElementsAre(HasSubstr("(and 1 more)")));
}

TEST_F(problems, a_new_target_is_not_told_about_a_silenced_problem) {
  create_target("ops");
  f.node_down(1);
  run_for(200);
  ASSERT_THAT(titles(), SizeIs(1));
  run_text("problem_silence { name: 'node.down' }");
  create_target("other");
  run_for(200);
  EXPECT_THAT(receivers["other"].messages, IsEmpty());
}

TEST_F(problems, after_a_power_cut_an_outage_counts_from_when_the_node_last_ran) {
  create_running("web", 1);
  run_for(20);
  auto one = running("web");
  one.set_phase(pb::PHASE_STARTING);
  one.clear_pid();
  one.set_off_since_ms(f.clock_ms);
  f.clock_ms += 3'600'000;
  f.report(1, one);
  report_running("web");
  EXPECT_THAT(outages(),
              ElementsAre(::testing::AllOf(HasSubstr("down for 1h"), HasSubstr("node 1 is down"))));
}

TEST_F(problems, a_freeze_is_recorded_once_however_often_it_is_reported) {
  create_running("web", 1);
  run_for(20);
  auto one = running("web");
  one.set_frozen_since_ms(f.clock_ms);
  one.set_frozen_for_ms(12'000);
  for (int i = 0; i < 2; ++i) f.report(1, one);
  EXPECT_THAT(outages(),
              ElementsAre(::testing::AllOf(HasSubstr("down for 12s"), HasSubstr("frozen"))));
}

TEST_F(problems, what_a_user_has_asked_for_is_no_outage) {
  create_running("web", 1);
  for (const std::string action : {"VM_RESTART", "VM_STOP"}) {
    ASSERT_EQ(code_of(run_text("vm_action { name: 'web' action: " + action + " }")), errc::ok);
    f.observe("web", pb::PHASE_STOPPING);
    run_text("vm_action { name: 'web' action: VM_START }");
    f.observe("web", pb::PHASE_STARTING);
    report_running("web");
  }
  EXPECT_THAT(outages(), IsEmpty());
}

TEST_F(problems, a_silenced_problem_stays_visible_and_is_sent_when_its_silence_ends) {
  create_target("ops");
  run_text("problem_silence { name: 'node.down' seconds: 600 }");
  f.node_down(1);
  run_for(500);
  EXPECT_THAT(kinds(), ElementsAre("silenced node.down"));
  EXPECT_THAT(titles(), IsEmpty());
  run_for(200);
  EXPECT_THAT(titles(), ElementsAre("critical: node 1 is down"));
}

TEST_F(problems, silences_and_the_list_are_limited) {
  for (std::size_t i = 0; i < silences_max; ++i)
    ASSERT_EQ(
        code_of(run_text("problem_silence { seconds: 9 name: 'k" + std::to_string(i) + "' }")),
        errc::ok);
  EXPECT_EQ(code_of(run_text("problem_silence { name: 'more' }")), errc::quota_exceeded);
  run_for(10);
  EXPECT_EQ(code_of(run_text("problem_silence { name: 'more' }")), errc::ok);
  problem_list many;
  for (int i = 0; i <= problems_listed_max; ++i) many.all[std::to_string(i)] = {};
  EXPECT_EQ(shown_problems(many, {}).omitted(), 1U);
}

TEST_F(problems, a_tenant_sees_only_its_own_and_a_lost_majority) {
  create_running("web", 2, "tenant: 'default'");
  f.observe("web", pb::PHASE_FAILED);
  f.node_down(1);
  known.has_leader = false;
  const auto viewer_of = [](const std::string& tenant) {
    return permissions{std::make_shared<pb::Access>(
        from_text<pb::Access>("grants { role: ROLE_VIEWER tenant: '" + tenant + "' }"))};
  };
  EXPECT_THAT(kinds(viewer_of("default")), ElementsAre("cluster.no_majority", "vm.failed"));
  EXPECT_THAT(kinds(viewer_of("shop")), ElementsAre("cluster.no_majority"));
  EXPECT_THAT(kinds(viewer_of("*")), SizeIs(3));
}

TEST_F(problems, a_stuck_worker_is_listed_unless_the_drive_of_its_node_hangs) {
  host_report report{.stuck = {"blixard-pools", 130}};
  known.observer = [&report](node_id id) {
    return node_observation{.host = id == node_id{2} ? report : host_report{}};
  };
  EXPECT_THAT(kinds(), ElementsAre("node.worker_stuck"));
  EXPECT_THAT(search().all.at("node/2/worker").text(),
              HasSubstr("the worker blixard-pools of node 2 has made no progress for 2m"));
  report.drive.silent_ms = 130'000;
  EXPECT_THAT(kinds(), ElementsAre("node.drive_slow"));
}

TEST_F(problems, a_repairing_node_and_an_expiring_token_are_listed) {
  known.observer = [](node_id id) { return node_observation{.recovering = id == node_id{2}}; };
  EXPECT_THAT(kinds(), ElementsAre("node.recovering"));
  known.observer = {};
  constexpr std::int64_t day_ms = 86'400'000;
  problem_input in{f.sm.contents(), {.now_ms = 20 * day_ms}};
  auto token = from_text<pb::Token>("id: 'a1' name: 'vera'");
  token.set_ends_ms(30 * day_ms);
  in.tokens.put(token);
  EXPECT_THAT(find_problems(in).all, IsEmpty());
  in.known.now_ms = 24 * day_ms;
  EXPECT_EQ(find_problems(in).all["token/a1"].kind(), "token.expiring");
  token.set_is_standalone(true);
  in.tokens.put(token);
  EXPECT_THAT(find_problems(in).all["token/a1"].ShortDebugString(), HasSubstr("--standalone"));
}

TEST_F(problems, late_and_untested_backups_and_bad_snapshots_are_listed) {
  problem_input in{f.sm.contents(), {}};
  in.policies.put(
      from_text<pb::Policy>("name: 'nightly' url: 'somewhere' zone_unknown: true vms: 'typo'"));
  coverage_table covers;
  covers.put(
      from_text<pb::Cover>("key: 'nightly/1' policy: 'nightly' vm_id: 1 late_ms: 1 warning: 'w' "
                           "test { verdict: FAILED }"));
  in.covers = covers.frozen();
  in.images.put(
      from_text<pb::Image>("name: 'web@old' source { tenant: 'shop' } files { damaged_on: 2 }"));
  std::vector<std::string> found;
  for (const auto& [key, problem] : find_problems(in).all) found.push_back(problem.kind());
  EXPECT_THAT(found,
              ElementsAre("backup.late", "backup.test_failed", "policy.broken", "image.damaged",
                          "policy.broken", "policy.broken", "policy.broken", "snapshot.suspect"));
}

TEST_F(problems, an_emulating_host_comes_last_and_leaves_the_cpu_model_for_kvm_alone) {
  join_node(3, emulating_host + " capacity { vcpus: 999 memory_bytes: 999999999999 }");
  EXPECT_THAT(kinds(), ElementsAre("node.no_kvm"));
  EXPECT_NE(best_node("vcpus: 1"), 3U);
  EXPECT_EQ(best_node("vcpus: 1 backend: BACKEND_PROCESS"), 3U);
  EXPECT_EQ(best_node("vcpus: 500"), 3U);

  const auto fail_over = [this](const std::string& name, std::uint64_t to) {
    const auto from = f.vm(name).node();
    f.node_down(from, f.node(from).incarnation());
    f.place(f.vm(name).id(), f.vm(name).generation(), to);
    join_node(from, from == 3 ? emulating_host : new_host);
    return f.vm(name).machine().cpu();
  };
  create_running("web", 1);
  EXPECT_EQ(fail_over("web", 3), "Skylake");
  EXPECT_EQ(fail_over("web", 2), "Skylake");
  create_running("db", 3);
  EXPECT_EQ(f.vm("db").machine().cpu(), "Nehalem");
  EXPECT_EQ(fail_over("db", 1), "Skylake");
}

TEST_F(problems, a_host_without_the_bridge_comes_last) {
  const std::string with_bridge = " lans { lists_bridges: true bridges: 'br0' }";
  join_node(1, new_host + " lans { lists_bridges: true }");
  join_node(2, new_host + " lans { lists_bridges: true }");
  join_node(3, emulating_host + with_bridge);
  run_text("network_create { name: 'lan' bridge: 'br0' }");
  for (const std::string network : {"lan", "bridge:br0"})
    EXPECT_EQ(best_node("nics { network: '" + network + "' }"), 3U);
  join_node(2, new_host + with_bridge);
  EXPECT_EQ(best_node("nics { network: 'lan' }"), 2U);
}

}  // namespace
}  // namespace blixard::state::testing

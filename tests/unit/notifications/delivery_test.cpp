// Tests notifications from the problem to the request: the leader's controller, the state machine
// and the dispatcher, with a receiver in place of the network.
#include <gmock/gmock.h>

#include <random>
#include <set>
#include <string>
#include <vector>

#include "messages/domain/alerts.hpp"
#include "messages/proto.hpp"
#include "tests/unit/notifications/notified_cluster.hpp"

namespace blixard::state::testing {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::Not;
using ::testing::SizeIs;

TEST_F(notified_cluster, a_host_failure_with_fifty_vms_is_one_message_and_so_is_its_end) {
  create_target("ops");
  join_node(1, new_host + " capacity { vcpus: 100 memory_bytes: 107374182400 }");
  for (int i = 0; i < 50; ++i) create_running("vm" + std::to_string(i), 1, "placement { node: 1 }");
  f.node_down(1, 2);
  run_for(200);
  ASSERT_THAT(titles(), ElementsAre("critical: node 1 is down (and 50 more)"));
  join_node(1, new_host + " capacity { vcpus: 100 memory_bytes: 107374182400 }");
  for (int i = 0; i < 50; ++i) {
    const auto vm = f.vm("vm" + std::to_string(i));
    f.place(vm.id(), vm.generation(), 1);
    report_running(vm.spec().name());
    if (i % 2 == 0) run_for(1);
  }
  run_for(200);
  EXPECT_THAT(titles(), ElementsAre(::testing::_, "resolved: node 1 is down (and 100 more)"))
      << "it also says how long each VM was down";
}

TEST_F(notified_cluster, a_short_outage_sends_nothing_and_a_crash_loop_one_message) {
  create_target("ops");
  create_running("web", 2);
  f.node_down(1);
  run_for(20);
  join_node(1);
  run_for(100);
  EXPECT_THAT(titles(), IsEmpty());
  for (int i = 0; i < 30; ++i) {
    f.observe("web", pb::PHASE_FAILED);
    run_for(8);
    report_running("web");
    run_for(2);
  }
  EXPECT_THAT(titles(), ElementsAre("critical: VM web has failed (and 1 more)"));
}

TEST_F(notified_cluster, a_planned_reboot_is_no_problem_until_its_time_is_over) {
  create_target("ops");
  run_text("node_drain { node: 1 drain: true keep_replicas_seconds: 300 }");
  f.node_down(1);
  run_for(290);
  EXPECT_THAT(titles(), IsEmpty());
  run_for(60);
  EXPECT_THAT(titles(), ElementsAre("critical: node 1 is down"));
}

TEST_F(notified_cluster, a_changed_target_gets_the_open_problems_that_it_now_wants_once) {
  create_target("ops", "severity: SEVERITY_WARNING kinds: 'backup'");
  f.node_down(1);
  run_for(100);
  EXPECT_THAT(titles(), IsEmpty());
  const auto read = std::to_string(listed().revision());
  const std::string all_kinds = "notify_set { name: 'ops' fields: 12 }";
  for (int i = 0; i < 2; ++i) run_text(all_kinds);
  run_for(100);
  EXPECT_THAT(titles(), ElementsAre("critical: node 1 is down"));
  EXPECT_TRUE(run_text(all_kinds + " if_revision: " + read).has_other_revision());
}

TEST_F(notified_cluster, a_change_cannot_send_a_password_over_an_unverified_connection) {
  create_target("ops", "type: SMTP user: 'ops' secret: 'hunter2'");
  EXPECT_NE(
      run_text("notify_set { name: 'ops' target { type: SMTP tls: OFF } fields: 29 }").error(), 0U);
  EXPECT_EQ(listed().tls(), pb::Notifier::IF_OFFERED);
}

TEST_F(notified_cluster, draining_a_dead_node_does_not_resolve_its_alert) {
  create_target("ops");
  f.node_down(1);
  run_for(100);
  run_text("node_drain { node: 1 drain: true keep_replicas_seconds: 3000 }");
  run_for(1000);
  EXPECT_THAT(titles(), ElementsAre("critical: node 1 is down"));
}

TEST_F(notified_cluster, a_failed_maintenance_reports_its_dead_node_until_a_user_gives_it_up) {
  create_target("ops");
  join_node(1, new_host + " has_maintenance_hook: true");
  const auto update = [this](const pb::Answer& step, const std::string& more) {
    return run_text("maintenance_update { step_index: " + std::to_string(step.index()) + more +
                    " }");
  };
  const auto hook = update(update(run_text("maintenance_start { nodes: 1 }"), ""), "");
  f.node_down(1, 2);
  run_for(100);
  EXPECT_THAT(titles(), IsEmpty());
  update(hook, " failure { code: HOOK_INTERRUPTED n: 1 }");
  run_for(100);
  join_node(1);
  run_text("node_drain { node: 1 back: true }");
  run_for(100);
  EXPECT_THAT(titles(), ElementsAre("critical: node 1 is down (and 1 more)",
                                    "resolved: node 1 is down (and 1 more)"));
}

TEST_F(notified_cluster, each_further_trouble_of_a_vm_is_reported_and_none_is_resolved_early) {
  create_target("ops");
  f.create("web", 2);
  run_for(900);
  EXPECT_THAT(titles(), IsEmpty());
  run_for(100);
  f.observe("web", pb::PHASE_FAILED);
  run_for(1000);
  EXPECT_THAT(titles(),
              ElementsAre("critical: VM web has not started", "critical: VM web has failed"));
}

TEST_F(notified_cluster, events_never_displace_a_problem_from_the_backlog) {
  create_target("ops", "severity: SEVERITY_INFO");
  run_text("cluster_set { notify_after_seconds: 3600 }");
  raise("problem");
  for (std::size_t i = 0; i < notification_backlog_max; ++i)
    run_text("alerts_change { alerts { index: 1000 } }");
  EXPECT_EQ(listed().dropped(), 1U);
  run_for(3);
  EXPECT_THAT(titles(), ::testing::Contains("warning: problem"));
}

TEST_F(notified_cluster, filters_select_by_severity_kind_and_tenant) {
  create_target("nodes", "severity: SEVERITY_WARNING kinds: 'node'");
  create_target("shop", "severity: SEVERITY_WARNING tenants: 'shop'");
  create_target("default", "severity: SEVERITY_CRITICAL tenants: 'default'");
  create_target("audit", "severity: SEVERITY_INFO kinds: 'vm.create'");
  create_running("web", 2);
  f.observe("web", pb::PHASE_FAILED);
  f.node_down(1);
  run_for(200);
  EXPECT_THAT(titles("nodes"), ElementsAre("critical: node 1 is down"));
  EXPECT_THAT(titles("shop"), IsEmpty());
  EXPECT_THAT(titles("default"), ElementsAre("critical: VM web has failed"));
  EXPECT_THAT(titles("audit"),
              ElementsAre(::testing::AllOf(HasSubstr("info: "), HasSubstr("web"))));
}

TEST_F(notified_cluster, a_new_target_learns_of_the_open_problems) {
  create_target("ops");
  f.node_down(1);
  run_for(100);
  create_target("late");
  run_for(5);
  EXPECT_THAT(titles("late"), ElementsAre("critical: node 1 is down"));
}

TEST_F(notified_cluster, a_new_leader_repeats_an_unconfirmed_message_with_the_same_id) {
  create_target("ops");
  raise("a");
  loses_proposals = true;
  run_for(10);
  const auto& messages = receivers["ops"].messages;
  ASSERT_THAT(messages, SizeIs(1));
  loses_proposals = false;
  change_leader();
  run_for(10);
  ASSERT_THAT(messages, SizeIs(2));
  EXPECT_EQ(messages[0], messages[1]);
  EXPECT_EQ(listed().backlog(), 0U);
}

TEST_F(notified_cluster, a_dead_target_delays_no_other_and_is_given_up_after_twenty_attempts) {
  for (const auto* name : {"dead", "hung", "ops"}) create_target(name);
  receivers["dead"].answer.failure = "connection refused";
  receivers["hung"].hangs = true;
  f.node_down(1);
  run_for(35);
  EXPECT_THAT(titles(), SizeIs(1));
  const auto status = f.ask(from_text<pb::Query>("cluster_status {}")).status();
  ASSERT_EQ(status.failing_notifiers_size(), 1);
  EXPECT_EQ(status.failing_notifiers(0).failure(), "connection refused");
  while (listed().dropped() == 0) run_for(1);
  EXPECT_EQ(receivers["dead"].attempts, notification_attempts_max);
  EXPECT_EQ(receivers["hung"].attempts, 1);
  EXPECT_THAT(titles(), ElementsAre(::testing::_, HasSubstr("target dead is failing")));
  receivers["dead"].answer = {};
  run_for(100);
  EXPECT_THAT(titles("dead"), ElementsAre("critical: node 1 is down"));
}

TEST_F(notified_cluster,
       a_refused_message_lets_later_ones_pass_and_is_sent_again_while_it_matters) {
  create_target("ops");
  run_text("cluster_set { notify_after_seconds: 3600 }");
  receivers["ops"].answer = {.failure = "no such words here", .is_refused = true};
  raise("a");
  run_for(500);
  raise("b");
  run_for(2);
  receivers["ops"].answer = {};
  run_for(10);
  EXPECT_THAT(titles(), ElementsAre("warning: b", "warning: a"));
}

TEST_F(notified_cluster, a_message_that_one_recipient_refuses_is_not_repeated) {
  create_target("ops");
  receivers["ops"].answer = {.failure = "closed", .is_refused = true, .is_delivered = true};
  f.node_down(1);
  run_for(1000);
  EXPECT_EQ(receivers["ops"].attempts, 1);
  EXPECT_EQ(listed().failure(), "closed");
}

TEST(delivery, tells_refusals_from_outages_and_shows_answers_without_secrets) {
  using notifications::delivery_of;
  const curl_request hook{.url = "https://chat.example.org/hooks/T0P-secret?key=abcdefgh",
                          .headers = {"Authorization: Bearer tk_1"}};
  const auto refused =
      delivery_of(hook, curl_response{403, "<p>No\n<b>T0P-secret</b> for tk_1, abcdefgh\x1b</p>"});
  EXPECT_EQ(refused.failure, "the server answered with status 403: No *** for ***, ***");
  EXPECT_TRUE(refused.is_refused);
  for (const long status : {401, 404, 429, 503})
    EXPECT_FALSE(delivery_of(hook, curl_response{status, ""}).is_refused);
  EXPECT_LT(delivery_of(hook, curl_response{400, std::string(5000, 'x')}).failure.size(), 300U);

  const curl_request mail{.url = "smtp://mail", .password = "pw", .mail_to = {"a", "b", "c"}};
  EXPECT_EQ(delivery_of(mail, curl_response{535, "535 pw or cHc= is wrong"}).failure,
            "the server answered: 535 *** or *** is wrong");
  EXPECT_TRUE(delivery_of(mail, curl_response{250, "", {{"b", 550}}}).is_delivered);
  const auto greylisted = delivery_of(mail, curl_response{250, "", {{"b", 550}, {"c", 450}}});
  EXPECT_FALSE(greylisted.is_delivered);
  EXPECT_THAT(greylisted.remaining, ElementsAre("c"));
}

TEST_F(notified_cluster, a_full_backlog_drops_its_oldest_message_whose_problem_comes_again_later) {
  create_target("ops");
  run_text("cluster_set { notify_after_seconds: 3600 }");
  for (std::size_t i = 0; i <= notification_backlog_max; ++i) raise(std::to_string(i));
  EXPECT_EQ(listed().backlog(), notification_backlog_max);
  EXPECT_EQ(listed().dropped(), 1U);
  run_for(200);
  ASSERT_THAT(titles(), SizeIs(notification_backlog_max + 1));
  EXPECT_EQ(titles().front(), "warning: 1");
  EXPECT_EQ(titles().back(), "warning: 0");
}

TEST_F(notified_cluster, a_message_counts_the_alerts_beyond_its_limit) {
  create_target("ops");
  std::string all;
  for (int i = 0; i <= alerts_per_message_max; ++i)
    all += "alerts { key: 'k" + std::to_string(i) + "' severity: SEVERITY_WARNING } ";
  run_text("alerts_change { " + all + "}");
  run_for(3);
  const auto& message = receivers["ops"].messages.at(0);
  EXPECT_THAT(message["alerts"], SizeIs(alerts_per_message_max));
  EXPECT_EQ(message["omitted"], 1);
}

TEST_F(notified_cluster, the_number_of_targets_is_limited) {
  for (std::size_t i = 0; i < notifiers_max; ++i)
    ASSERT_EQ(code_of(create_target("t" + std::to_string(i))), errc::ok);
  EXPECT_EQ(code_of(create_target("t0")), errc::already_exists);
  EXPECT_EQ(code_of(create_target("more")), errc::quota_exceeded);
}

TEST_F(notified_cluster, secrets_are_in_no_answer_or_event) {
  const auto created = run_text("notify_create { name: 'ops' url: 'hunter1' secret: 'hunter2' }");
  EXPECT_THAT(created.DebugString(), Not(HasSubstr("hunter")));
  for (const auto* query : {"notify_list {}", "event_list {}", "cluster_status {}"})
    EXPECT_THAT(f.ask(from_text<pb::Query>(query)).DebugString(), Not(HasSubstr("hunter")));
  EXPECT_TRUE(listed().has_secret());
}

TEST_F(notified_cluster, a_node_without_a_majority_says_so_once) {
  create_target("ops");
  run_for(1);
  at.leads = at.has_leader = false;
  run_for(1000);
  EXPECT_THAT(titles(), ElementsAre(HasSubstr("critical: node 2 cannot reach a majority")));
  at.has_leader = true;
  run_for(100);
  EXPECT_THAT(titles(), ElementsAre(::testing::_, HasSubstr("resolved: node 2 cannot reach")));
  at.has_leader = at.is_spokesman = false;
  run_for(100);
  EXPECT_THAT(titles(), SizeIs(2));
}

TEST_F(notified_cluster, heartbeats_come_only_from_a_leader_and_stay_out_of_the_log) {
  create_target("pulse", "type: HEARTBEAT every_seconds: 10");
  run_for(5);
  const auto index = f.sm.applied_index();
  run_for(105);
  EXPECT_EQ(receivers["pulse"].attempts, 10);
  EXPECT_EQ(f.sm.applied_index(), index);
  at.leads = at.has_leader = false;
  run_for(100);
  EXPECT_EQ(receivers["pulse"].attempts, 10);
}

TEST_F(notified_cluster, under_random_faults_each_problem_and_resolution_arrives_in_order) {
  create_target("ops");
  std::mt19937_64 random{1};
  std::vector<std::string> expected;
  for (int round = 0; round < 40; ++round) {
    if (round % 2 == 0)
      f.node_down(1, f.node(1).incarnation());
    else
      join_node(1);
    expected.emplace_back(round % 2 == 0 ? "critical: node 1 is down" : "resolved: node 1 is down");
    for (int i = 0; i < 10; ++i) {
      if (random() % 4 == 0) change_leader();
      loses_proposals = random() % 3 == 0;
      receivers["ops"].answer.failure = random() % 2 == 0 ? "timeout" : "";
      run_for(static_cast<int>(random() % 20));
    }
    loses_proposals = false;
    run_for(35);
  }
  receivers["ops"].answer.failure.clear();
  run_for(1000);
  std::set<std::string> ids;
  std::vector<std::string> distinct;
  for (const auto& message : receivers["ops"].messages)
    if (ids.insert(message["id"]).second) distinct.push_back(message["title"]);
  EXPECT_EQ(distinct, expected);
  EXPECT_GT(receivers["ops"].messages.size(), ids.size()) << "the faults caused no repeat";
}

}  // namespace
}  // namespace blixard::state::testing

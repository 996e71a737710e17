// Tests cli::task, which turns one command into a sequence of requests: timeouts, `wait vm`,
// `watch` and `vm logs --follow`.
#include "runtime/cli/core/task.hpp"

#include <gmock/gmock.h>

#include "messages/schema/cluster.pb.h"

namespace blixard::cli {
namespace {

using kind = task::step::kind;

task make(const std::string& line, std::uint32_t timeout_ms = 10'000) {
  return {*parse_command(*split_words(line)), {}, timeout_ms};
}

task_clock at(std::uint64_t ms) { return {ms, 0}; }

task::step answer(task& t, const pb::Answer& a, task_clock now) {
  const auto bytes = a.SerializeAsString();
  return t.on_reply(std::as_bytes(std::span(bytes)), now);
}

pb::Answer vm_in(pb::Phase phase) {
  pb::Answer a;
  a.mutable_vm()->set_phase(phase);
  return a;
}

pb::Answer lines(const std::vector<std::string>& text) {
  pb::Answer a;
  a.mutable_lines();
  for (const auto& l : text) a.mutable_lines()->add_lines(l);
  return a;
}

TEST(task, an_ordinary_command_is_one_request_with_the_remaining_timeout) {
  auto t = make("kv get k", 700);
  const auto s = t.start(at(100));
  ASSERT_EQ(s.what, kind::send);
  EXPECT_EQ(s.send.at(0).timeout_ms, 700u);
  const auto end = answer(t, {}, at(150));
  EXPECT_EQ(end.what, kind::finish);
  EXPECT_TRUE(end.result->ok());
}

TEST(task, the_timeout_flag_overrides_the_default) {
  EXPECT_EQ(make("kv get k --timeout 0.5", 700).start(at(0)).send.at(0).timeout_ms, 500u);
  const auto bad = make("kv get k --timeout soon").start(at(0));
  EXPECT_EQ(bad.what, kind::finish);
  EXPECT_EQ(bad.result->failure.code, errc::invalid_argument);
}

TEST(task, waiting_for_a_guest_that_shuts_down_allows_for_its_stop_timeout) {
  auto deleting = vm_in(pb::PHASE_DELETING);
  deleting.mutable_vm()->set_desired(pb::DESIRED_DELETED);
  deleting.mutable_vm()->mutable_spec()->set_stop_timeout_seconds(600);
  deleting.mutable_vm()->add_disks()->set_leaving(true);
  for (const auto& [line, limit_ms] : {std::pair{"wait vm db --for deleted", 660'000U},
                                       {"vm delete db --yes --wait", 660'000U},
                                       {"wait vm db --for deleted --timeout 5", 5'000U}}) {
    auto t = make(line);
    (void)t.start(at(0));
    (void)answer(t, deleting, at(0));
    EXPECT_EQ(answer(t, deleting, at(limit_ms - 1000)).what, kind::wait) << line;
    EXPECT_EQ(answer(t, deleting, at(limit_ms)).what, kind::finish) << line;
  }
}

TEST(task, invalid_values_fail_before_anything_is_sent) {
  const auto s = make("vm create we_b").start(at(0));
  EXPECT_EQ(s.what, kind::finish);
  EXPECT_EQ(s.result->failure.code, errc::invalid_argument);
}

TEST(task, commands_that_are_not_deduplicated_reject_an_operation_id) {
  for (const std::string line :
       {"cluster join 4 127.0.0.1:7004", "cluster remove 3 --no-drain --yes", "cluster transfer 2",
        "cluster snapshot"}) {
    task t{*parse_command(*split_words(line)), {"c", 1}, 1000};
    const auto s = t.start(at(0));
    ASSERT_EQ(s.what, kind::finish) << line;
    EXPECT_EQ(s.result->failure.code, errc::unsupported);
    EXPECT_THAT(s.result->failure.message, testing::HasSubstr(" does not accept client and seq"));
    EXPECT_EQ(make(line).start(at(0)).what, kind::send) << line;
  }
  for (const std::string line : {"kv put a b", "node cordon 2", "vm create web", "kv get a"}) {
    task t{*parse_command(*split_words(line)), {"c", 1}, 1000};
    EXPECT_EQ(t.start(at(0)).what, kind::send) << line;
  }
}

TEST(task, an_oversized_command_is_not_sent_and_the_hint_gives_the_limit) {
  invocation inv = *parse_command(*split_words("vm create web --command x"));
  inv.flags["--env"] = {"A=" + std::string(2'000'000, 'x')};
  const auto s = task(inv, {}, 1000).start(at(0));
  ASSERT_EQ(s.what, kind::finish);
  EXPECT_EQ(s.result->failure.code, errc::too_large);
  EXPECT_THAT(s.result->failure.hint, testing::HasSubstr("at most 1114112 bytes"));
}

TEST(task, help_sends_no_request) {
  const auto s = make("help vm show").start(at(0));
  ASSERT_EQ(s.what, kind::finish);
  EXPECT_NE(s.result->text.find("vm show NAME"), std::string::npos);
  EXPECT_FALSE(make("help nothing").start(at(0)).result->ok());
}

TEST(wait_vm, keeps_waiting_after_transient_errors) {
  for (const auto code : {errc::no_leader, errc::unavailable, errc::connection_lost, errc::timeout,
                          errc::leadership_lost, errc::overloaded, errc::not_leader}) {
    auto t = make("wait vm web");
    (void)t.start(at(0));
    const auto s = t.on_reply(tl::unexpected(make_error(code, "")), at(10));
    EXPECT_EQ(s.what, kind::wait) << to_string(code);
  }
  auto t = make("wait vm web");
  (void)t.start(at(0));
  const auto s = t.on_reply(tl::unexpected(make_error(errc::permission_denied, "")), at(10));
  EXPECT_EQ(s.what, kind::finish);
}

TEST(wait_vm, a_missing_vm_is_an_error_unless_waiting_for_deletion) {
  pb::Answer missing;
  missing.set_error(static_cast<std::uint32_t>(errc::not_found));
  auto t = make("wait vm web");
  (void)t.start(at(0));
  ASSERT_EQ(answer(t, missing, at(1)).what, kind::send)
      << "the event log may record it as a finished job";
  EXPECT_EQ(answer(t, missing, at(1)).result->failure.code, errc::not_found);
  auto u = make("wait vm web --for=deleted");
  (void)u.start(at(0));
  const auto s = answer(u, missing, at(1));
  ASSERT_EQ(s.what, kind::finish);
  EXPECT_TRUE(s.result->ok());
}

TEST(wait_vm, waits_one_minute_by_default_or_for_the_given_timeout) {
  auto t = make("wait vm web");
  (void)t.start(at(0));
  EXPECT_EQ(answer(t, vm_in(pb::PHASE_PENDING), at(59'000)).what, kind::wait);
  const auto s = answer(t, vm_in(pb::PHASE_PENDING), at(60'000));
  ASSERT_EQ(s.what, kind::finish);
  EXPECT_EQ(s.result->failure.code, errc::timeout);
  auto u = make("wait vm web --timeout 2");
  (void)u.start(at(0));
  EXPECT_EQ(answer(u, vm_in(pb::PHASE_PENDING), at(2'000)).what, kind::finish);
}

TEST(wait_vm, polls_less_often_the_longer_it_has_waited) {
  auto t = make("wait vm web");
  (void)t.start(at(0));
  for (const auto& [waited_ms, pause_ms] : {std::pair{1U, 10U}, {1600U, 50U}, {30'000U, 100U}})
    EXPECT_EQ(answer(t, vm_in(pb::PHASE_STARTING), at(waited_ms)).wait_ms, pause_ms) << waited_ms;
}

TEST(wait_vm, the_hint_is_a_valid_command_for_any_tenant) {
  for (const std::string tenant : {"default", "acme"}) {
    auto t = make("wait vm web --timeout 1 --tenant " + tenant);
    (void)t.start(at(0));
    const auto hint = answer(t, vm_in(pb::PHASE_PENDING), at(1'000)).result->failure.hint;
    const auto end = hint.find('`', 1);
    ASSERT_EQ(hint.substr(end), "` shows details");
    const auto typed = parse_command(*split_words(hint.substr(1, end - 1)));
    ASSERT_TRUE(typed) << hint;
    EXPECT_EQ(typed->spec->name(), "vm show");
    EXPECT_EQ(typed->value("--tenant").value_or("default"), tenant);
  }
}

TEST(wait_vm, reports_the_full_reason_and_the_fix) {
  auto t = make("wait vm web --timeout 2");
  (void)t.start(at(0));
  auto a = vm_in(pb::PHASE_PENDING);
  a.mutable_vm()->set_reason("node 1 could not run it: no ker...");
  a.mutable_vm()->add_rejected()->add_reasons(
      "node 1 could not run it: no kernel, and no other node");
  a.mutable_vm()->set_fix("make a kernel");
  const auto s = answer(t, a, at(2'000));
  ASSERT_EQ(s.what, kind::finish);
  EXPECT_THAT(s.result->failure.message,
              testing::EndsWith("pending: node 1 could not run it: no kernel, and no other node"));
  EXPECT_EQ(s.result->failure.hint, "make a kernel");
}

TEST(wait_vm, fails_if_the_vm_has_exited_and_will_not_restart) {
  auto finished = vm_in(pb::PHASE_STOPPED);
  finished.mutable_vm()->set_desired(pb::DESIRED_STOPPED);
  finished.mutable_vm()->mutable_why()->set_code(pb::Why::FINISHED);
  auto failed = vm_in(pb::PHASE_FAILED);
  failed.mutable_vm()->mutable_spec()->mutable_restart()->set_when(pb::RESTART_NEVER);
  for (const auto& ended : {finished, failed}) {
    auto t = make("wait vm job");
    (void)t.start(at(0));
    const auto s = answer(t, ended, at(1));
    ASSERT_EQ(s.what, kind::finish);
    EXPECT_EQ(s.result->failure.code, errc::invalid_state);
    auto u = make("wait vm job --for=deleted");
    (void)u.start(at(0));
    EXPECT_EQ(answer(u, ended, at(1)).what, kind::wait);
  }
  auto stopped = finished;  // stopped by a user, who may start it again
  stopped.mutable_vm()->clear_why();
  auto t = make("wait vm job");
  (void)t.start(at(0));
  EXPECT_EQ(answer(t, stopped, at(1)).what, kind::wait);
}

TEST(watch, runs_the_inner_command_repeatedly) {
  auto t = make("watch -n 1 vm list");
  EXPECT_TRUE(t.endless());
  EXPECT_EQ(t.shown().spec->name(), "vm list");
  ASSERT_EQ(t.start(at(0)).what, kind::send);
  const auto s = answer(t, {}, at(10));
  EXPECT_EQ(s.what, kind::wait);
  EXPECT_EQ(s.wait_ms, 1000u);
  EXPECT_TRUE(s.result);
  EXPECT_EQ(t.on_timer(at(1010)).what, kind::send);
}

/// Answers every request of one step with `a`, and returns the step that follows the last answer.
task::step answer_all(task& t, const task::step& asked, std::size_t& sent, const pb::Answer& a) {
  const auto bytes = a.SerializeAsString();
  task::step out;
  for (std::size_t i = 0; i < asked.send.size(); ++i)
    out = t.on_reply(std::as_bytes(std::span(bytes)), at(1), sent++);
  return out;
}

TEST(watch, supports_commands_with_several_requests) {
  pb::Answer vms;
  for (const int memory : {1, 3, 2}) {
    auto& spec = *vms.mutable_vms()->add_vms()->mutable_spec();
    spec.set_name("m" + std::to_string(memory));
    spec.set_memory_bytes(static_cast<std::uint64_t>(memory));
  }
  auto sorted = make("watch vm list --sort memory");
  auto several = make("watch vm stop a b");
  std::size_t sorted_sent = 0;
  std::size_t several_sent = 0;
  auto a = sorted.start(at(0));
  auto b = several.start(at(0));
  for (int run = 0; run < 3; ++run) {
    const auto listed = answer_all(sorted, a, sorted_sent, vms);
    ASSERT_EQ(listed.what, kind::wait);
    EXPECT_EQ(listed.result->answer->vms().vms(0).spec().name(), "m3");
    EXPECT_EQ(b.send.size(), 2u) << "one request per VM";
    const auto stopped = answer_all(several, b, several_sent, vm_in(pb::PHASE_STOPPED));
    ASSERT_EQ(stopped.what, kind::wait);
    EXPECT_EQ(stopped.result->each->size(), 2u);
    a = sorted.on_timer(at(3000));
    b = several.on_timer(at(3000));
  }
  EXPECT_TRUE(make("watch disk list").start(at(0)).what == kind::send);
}

TEST(watch, flags_are_accepted_before_or_after_the_watched_command) {
  EXPECT_EQ(make("watch vm list -o json").shown().value("-o"), "json");
  EXPECT_EQ(make("watch -o json vm list").shown().value("-o"), "json");
  EXPECT_EQ(make("watch kv get k --timeout 1").start(at(0)).send.at(0).timeout_ms, 1000u);
  EXPECT_EQ(make("watch --timeout 20 kv get k").start(at(0)).send.at(0).timeout_ms, 20'000u);
}

TEST(watch, refuses_what_cannot_be_watched) {
  for (const std::string line :
       {"watch quit", "watch watch vm list", "watch help", "watch bogus", "watch wait vm web",
        "watch -n x vm list", "watch -n 0 vm list", "watch vm logs web --follow"})
    EXPECT_EQ(make(line).start(at(0)).result->failure.code, errc::invalid_argument) << line;
}

pb::Answer console(const std::vector<std::string>& text, const std::string& next,
                   std::uint64_t node = 1) {
  auto a = lines(text);
  a.set_node(node);
  a.mutable_lines()->set_next(next);
  return a;
}

TEST(follow, requests_the_lines_since_the_previous_answer) {
  auto t = make("vm logs web -n 2 --follow");
  (void)t.start(at(0));
  EXPECT_EQ(lines_of(*answer(t, console({"x", "x"}, "p1"), at(1)).result).size(), 2u);
  const auto asked = t.on_timer(at(301));
  pb::Query q;
  const auto& body = asked.send.at(0).body;
  ASSERT_TRUE(q.ParseFromArray(body.data(), static_cast<int>(body.size())));
  EXPECT_EQ(q.vm_logs().after(), "p1");
  EXPECT_EQ(lines_of(*answer(t, console({"x", "x", "x"}, "p2"), at(302)).result).size(), 3u);
  EXPECT_FALSE(answer(t, console({}, "p2"), at(602)).result);
}

TEST(follow, a_partial_line_continues_in_the_next_answer) {
  const auto inv = *parse_command(*split_words("vm logs web --follow"));
  auto t = make("vm logs web --follow");
  (void)t.start(at(0));
  auto a = console({"a", "login: "}, "p1");
  a.mutable_lines()->set_partial(true);
  auto text = render_text(*answer(t, a, at(1)).result, inv);
  text += render_text(*answer(t, console({"root", "b"}, "p2"), at(2)).result, inv);
  EXPECT_EQ(text, "a\nlogin: root\nb\n");
}

TEST(follow, reports_a_lost_connection_and_a_migration) {
  auto t = make("vm logs web --follow");
  (void)t.start(at(0));
  (void)answer(t, console({"a"}, "p1"), at(1));
  const auto lost = tl::unexpected(make_error(errc::connection_lost, "gone"));
  EXPECT_THAT(t.on_reply(lost, at(2)).note, testing::HasSubstr("lost contact with web (gone)"));
  EXPECT_EQ(t.on_reply(lost, at(3)).note, "") << "the note is printed only once";
  const auto nowhere = tl::unexpected(make_error(errc::invalid_state, "it is not on any node"));
  EXPECT_EQ(t.on_reply(nowhere, at(3)).what, kind::wait)
      << "should wait until the VM is placed again";
  auto moved = console({"b"}, "q1", 2);
  moved.mutable_lines()->set_skipped(true);
  const auto s = answer(t, moved, at(4));
  EXPECT_EQ(s.note, "web moved from node 1 to node 2; output from the new node follows:");
  EXPECT_EQ(lines_of(*s.result), std::vector<std::string>{"b"});
  moved.mutable_lines()->set_next("q2");
  EXPECT_THAT(answer(t, moved, at(5)).note, testing::HasSubstr("some lines were skipped"));
}

TEST(follow, without_the_flag_logs_are_one_answer) {
  auto t = make("vm logs web");
  EXPECT_FALSE(t.endless());
  (void)t.start(at(0));
  EXPECT_EQ(answer(t, lines({"a"}), at(1)).what, kind::finish);
}

TEST(logs, truncated_logs_have_a_note) {
  auto t = make("vm logs web -n 100000");
  (void)t.start(at(0));
  EXPECT_EQ(answer(t, lines({"a"}), at(1)).note, "");
  const auto full = answer(t, lines(std::vector<std::string>(41'930, std::string(68, 'x'))), at(1));
  EXPECT_EQ(full.note, "only the last 41930 lines fit in one answer");
}

}  // namespace
}  // namespace blixard::cli

// What a node makes of the end of a job, and what commands make of it.
#include <gmock/gmock.h>

#include <algorithm>
#include <span>
#include <string>
#include <vector>

#include "messages/domain/vm_job.hpp"
#include "messages/proto.hpp"
#include "runtime/cli/commands/vm/guest_output.hpp"
#include "runtime/cli/core/task.hpp"
#include "runtime/vm/guest/job_end.hpp"
#include "tests/unit/cli/answers.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::cli {
namespace {

using state::testing::from_text;

std::string run_ends(vm::backend_kind backend, int code, int signal, bool finished,
                     std::vector<std::string> console, vm::ended_by by = vm::ended_by::itself) {
  vm::guard_state s;
  s.phase = vm::guard_phase::exited;
  s.by = by;
  s.exit_code = code;
  s.signal = signal;
  s.finished = finished;
  return vm::end_of_run(s, backend, std::move(console)).ShortDebugString();
}

TEST(job_end, of_a_process_is_as_a_shell_has_it) {
  constexpr auto process = vm::backend_kind::process;
  EXPECT_EQ(run_ends(process, 3, 0, false, {"a", ""}), R"(exit_code: 3 output: "a")");
  EXPECT_EQ(run_ends(process, -1, 9, false, {}), "exit_code: 137");
  EXPECT_EQ(run_ends(process, -1, 9, false, {}, vm::ended_by::command), "");
}

TEST(job_end, of_a_guest_is_what_it_said_before_it_powered_off) {
  constexpr auto qemu = vm::backend_kind::qemu;
  EXPECT_EQ(run_ends(qemu, 0, 0, true, {"blixard-exit 1", "a", "init[7]: blixard-exit 3", "halt"}),
            R"(exit_code: 3 output: "blixard-exit 1" output: "a")");
  EXPECT_EQ(run_ends(qemu, 0, 0, true, {"blixard-exit 256"}),
            R"(exit_code: 0 output: "blixard-exit 256")");
  EXPECT_EQ(run_ends(qemu, 0, 0, false, {"panic"}), R"(output: "panic")") << "QEMU's 0 is not its";
}

TEST(job_end, of_a_command_has_the_last_of_its_output_as_text) {
  pb::GuestOutput said;
  said.set_ended(true);
  for (int i = 0; i < 100'000; ++i) said.mutable_out()->append(std::to_string(i) + "\n");
  said.set_err("\x1b[31mbad\xff");
  const auto end = vm::end_of_command(said);
  ASSERT_EQ(end.output_size(), 20);
  EXPECT_EQ(end.output(18), "99999");
  EXPECT_EQ(end.output(19), "bad?");
}

/// Of the spec that the command asks for; or why it does not.
std::string job_flags_of(const std::string& line) {
  const auto inv = test::command(line);
  const auto r = inv.spec->build(inv, {});
  if (!r) return r.error().message;
  pb::Command c;
  EXPECT_TRUE(parse(c, r->body));
  const auto& spec = c.has_vm_set() ? c.vm_set().spec() : c.vm_create().spec();
  return std::to_string(spec.ttl_seconds()) + (goes_on_exit(spec) ? " delete" : "") +
         (spec.restart().when() == pb::RESTART_NEVER ? " once" : "");
}

TEST(job_flags, are_whole_seconds_and_a_job_runs_once_unless_it_is_told_otherwise) {
  EXPECT_EQ(job_flags_of("vm create a --ttl 10m --on-exit delete"), "600 delete once");
  EXPECT_EQ(job_flags_of("vm create a --on-exit delete --restarts 2"), "0 delete");
  EXPECT_EQ(job_flags_of("vm create a --ttl 1ms"), "1");
  EXPECT_EQ(job_flags_of("vm set a --ttl never --on-exit delete"), "0 delete");
  EXPECT_EQ(job_flags_of("vm set a --ttl 0"), "--ttl must be more than 0");
  EXPECT_THAT(job_flags_of("vm set a --ttl soon"), ::testing::HasSubstr("not a duration"));
}

/// With these answers, of which the last comes again and again; each takes a second.
command_result answered(const std::string& line, const std::vector<std::string>& answers) {
  task t(test::command(line), {}, 10'000);
  task_clock now;
  std::size_t asked = 0;
  for (auto s = t.start(now);; now.mono_ms += 1000) {
    if (s.what == task::step::kind::finish) return *s.result;
    if (s.send.empty()) {
      s = t.on_timer(now);
      continue;
    }
    const auto a = from_text<pb::Answer>(answers[std::min(asked++, answers.size() - 1)]);
    const auto bytes = a.SerializeAsString();
    s = t.on_reply(std::as_bytes(std::span(bytes)), now);
  }
}

std::string refusal_with(errc code, const std::string& more = {}) {
  return "error: " + std::to_string(static_cast<int>(code)) + " message: 'no' " + more;
}

constexpr const char* job_has_ended =
    "events { items { text: 'a: ended' why { code: JOB_ENDED n: [0, 3] names: ['x', 'y'] } } "
    "items { error: 1 why { code: COMMAND } } }";

TEST(wait_job, outlasts_a_change_of_leader_and_ends_as_the_job) {
  const auto end = answered("wait job a", {"vm { lifetime {} }", refusal_with(errc::no_leader),
                                           "vm { desired: DESIRED_DELETED lifetime { end {} } }",
                                           refusal_with(errc::not_found), job_has_ended});
  ASSERT_EQ(exit_code_of(end), 3);
  ASSERT_TRUE(end.ok());
  EXPECT_EQ(end.answer->guest_output().out(), "x\ny\n");
}

TEST(wait_job, fails_without_an_exit_code_and_for_what_is_no_job) {
  const auto gone = refusal_with(errc::not_found);
  const auto code = [](const std::vector<std::string>& answers) {
    return answered("wait job a --timeout 5", answers).failure.code;
  };
  EXPECT_EQ(code({gone, "events { items { why { code: JOB_ENDED n: 2 } } }"}), errc::invalid_state);
  EXPECT_EQ(code({gone,
                  "events { items { why { code: JOB_ENDED n: [0, 0] } } "
                  "items { why { code: CREATED } } }"}),
            errc::not_found)
      << "that was an earlier VM of its name";
  EXPECT_EQ(code({"vm {}"}), errc::invalid_state);
  EXPECT_EQ(code({"vm { lifetime {} }"}), errc::timeout);
}

TEST(wait_vm, says_what_became_of_a_job_that_is_gone) {
  const std::vector<std::string> answers{refusal_with(errc::not_found), job_has_ended};
  EXPECT_EQ(answered("wait vm a", answers).failure.message, "a: ended; it is deleted");
  EXPECT_TRUE(answered("wait vm a --for stopped", answers).ok());
}

TEST(vm_exec, waits_for_a_guest_that_is_on_its_way_but_not_beyond_its_timeout) {
  const auto not_yet = refusal_with(errc::invalid_state, "retry_after_ms: 50");
  const std::string ran = "guest_output { ended: true }";
  EXPECT_TRUE(answered("vm exec a true", {not_yet, not_yet, ran}).ok());
  EXPECT_FALSE(answered("vm exec a true", {refusal_with(errc::invalid_state), ran}).ok());
  EXPECT_EQ(answered("vm exec a --timeout 5 true", {not_yet}).failure.code, errc::invalid_state);
}

}  // namespace
}  // namespace blixard::cli

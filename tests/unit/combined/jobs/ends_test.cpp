// Tests how a node determines the exit code and output of a job, and how CLI commands create jobs
// and wait for them.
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

std::string describe_end(vm::backend_kind backend, int code, int signal, bool finished,
                         std::vector<std::string> console, vm::ended_by by = vm::ended_by::itself) {
  vm::guard_state s;
  s.phase = vm::guard_phase::exited;
  s.by = by;
  s.exit_code = code;
  s.signal = signal;
  s.finished = finished;
  return vm::end_of_run(s, backend, std::move(console)).ShortDebugString();
}

TEST(job_end, a_process_has_a_shell_style_exit_code) {
  constexpr auto process = vm::backend_kind::process;
  EXPECT_EQ(describe_end(process, 3, 0, false, {"a", ""}), R"(exit_code: 3 output: "a")");
  EXPECT_EQ(describe_end(process, -1, 9, false, {}), "exit_code: 137");
  EXPECT_EQ(describe_end(process, -1, 9, false, {}, vm::ended_by::command), "");
}

TEST(job_end, a_guest_has_the_exit_code_that_it_printed_before_powering_off) {
  constexpr auto qemu = vm::backend_kind::qemu;
  EXPECT_EQ(
      describe_end(qemu, 0, 0, true, {"blixard-exit 1", "a", "init[7]: blixard-exit 3", "halt"}),
      R"(exit_code: 3 output: "blixard-exit 1" output: "a")");
  EXPECT_EQ(describe_end(qemu, 0, 0, true, {"blixard-exit 256"}),
            R"(exit_code: 0 output: "blixard-exit 256")");
  EXPECT_EQ(describe_end(qemu, 0, 0, false, {"panic"}), R"(output: "panic")")
      << "QEMU's exit code is not the guest's";
}

TEST(job_end, a_command_keeps_the_last_lines_of_its_output_as_plain_text) {
  pb::GuestOutput guest_result;
  guest_result.set_ended(true);
  for (int i = 0; i < 100'000; ++i) guest_result.mutable_out()->append(std::to_string(i) + "\n");
  guest_result.set_err("\x1b[31mbad\xff");
  const auto end = vm::end_of_command(guest_result);
  ASSERT_EQ(end.output_size(), 20);
  EXPECT_EQ(end.output(18), "99999");
  EXPECT_EQ(end.output(19), "bad?");
}

/// Returns a summary of the job settings in the request that the command line builds, or the error
/// message if the command line is invalid.
std::string job_flags_of(const std::string& line) {
  const auto inv = test::command(line);
  const auto r = inv.spec->build(inv, {});
  if (!r) return r.error().message;
  pb::Command c;
  EXPECT_TRUE(parse(c, r->body));
  const auto& spec = c.has_vm_set() ? c.vm_set().spec() : c.vm_create().spec();
  return std::to_string(spec.ttl_seconds()) + (is_deleted_on_exit(spec) ? " delete" : "") +
         (spec.restart().when() == pb::RESTART_NEVER ? " once" : "");
}

TEST(job_flags, the_ttl_is_in_whole_seconds_and_a_job_runs_once_by_default) {
  EXPECT_EQ(job_flags_of("vm create a --ttl 10m --on-exit delete"), "600 delete once");
  EXPECT_EQ(job_flags_of("vm create a --on-exit delete --restarts 2"), "0 delete");
  EXPECT_EQ(job_flags_of("vm create a --ttl 1ms"), "1");
  EXPECT_EQ(job_flags_of("vm set a --ttl never --on-exit delete"), "0 delete");
  EXPECT_EQ(job_flags_of("vm set a --ttl 0"), "--ttl must be at least 1s");
  EXPECT_THAT(job_flags_of("vm set a --ttl soon"), ::testing::HasSubstr("not a duration"));
}

/// Runs a CLI command against scripted answers. The last answer is repeated as often as needed, and
/// each step takes one simulated second.
command_result run_with_answers(const std::string& line, const std::vector<std::string>& answers) {
  task t(test::command(line), {}, 10'000);
  task_clock now;
  std::size_t requests = 0;
  for (auto s = t.start(now);; now.mono_ms += 1000) {
    if (s.what == task::step::kind::finish) return *s.result;
    if (s.send.empty()) {
      s = t.on_timer(now);
      continue;
    }
    const auto a = from_text<pb::Answer>(answers[std::min(requests++, answers.size() - 1)]);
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

TEST(wait_job, survives_a_leader_change_and_exits_with_the_jobs_exit_code) {
  const auto end =
      run_with_answers("wait job a", {"vm { lifetime {} }", refusal_with(errc::no_leader),
                                      "vm { desired: DESIRED_DELETED lifetime { end {} } }",
                                      refusal_with(errc::not_found), job_has_ended});
  ASSERT_EQ(exit_code_of(end), 3);
  ASSERT_TRUE(end.ok());
  EXPECT_EQ(end.answer->guest_output().out(), "x\ny\n");
}

TEST(wait_job, fails_if_there_is_no_exit_code_or_the_vm_is_not_a_job) {
  const auto gone = refusal_with(errc::not_found);
  const auto code = [](const std::vector<std::string>& answers) {
    return run_with_answers("wait job a --timeout 5", answers).failure.code;
  };
  EXPECT_EQ(code({gone, "events { items { why { code: JOB_ENDED n: 2 } } }"}), errc::invalid_state);
  EXPECT_EQ(code({gone,
                  "events { items { why { code: JOB_ENDED n: [0, 0] } } "
                  "items { why { code: CREATED } } }"}),
            errc::not_found)
      << "the event belongs to an earlier VM with the same name";
  EXPECT_EQ(code({"vm {}"}), errc::invalid_state);
  EXPECT_EQ(code({"vm { lifetime {} }"}), errc::timeout);
}

TEST(wait_vm, reports_the_outcome_of_a_deleted_job) {
  const std::vector<std::string> answers{refusal_with(errc::not_found), job_has_ended};
  EXPECT_EQ(run_with_answers("wait vm a", answers).failure.message,
            "a: ended; the VM has been deleted");
  EXPECT_TRUE(run_with_answers("wait vm a --for stopped", answers).ok());
}

TEST(vm_exec, waits_for_a_starting_guest_but_not_beyond_its_timeout) {
  const auto not_yet = refusal_with(errc::invalid_state, "retry_after_ms: 50");
  const std::string ran = "guest_output { ended: true }";
  EXPECT_TRUE(run_with_answers("vm exec a true", {not_yet, not_yet, ran}).ok());
  EXPECT_FALSE(run_with_answers("vm exec a true", {refusal_with(errc::invalid_state), ran}).ok());
  EXPECT_EQ(run_with_answers("vm exec a --timeout 5 true", {not_yet}).failure.code,
            errc::invalid_state);
}

}  // namespace
}  // namespace blixard::cli

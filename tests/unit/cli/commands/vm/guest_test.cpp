// Tests the client side of `--health`, `vm exec` and `vm copy`.
#include <gmock/gmock.h>

#include <functional>
#include <string>
#include <vector>

#include "runtime/cli/commands/vm/guest_output.hpp"
#include "runtime/cli/core/task.hpp"
#include "tests/unit/cli/answers.hpp"

namespace blixard::cli {
namespace {

template <class Message>
Message sent_in(const request& r) {
  Message out;
  EXPECT_TRUE(out.ParseFromArray(r.body.data(), static_cast<int>(r.body.size())));
  return out;
}

/// Returns the health check that `vm set` sends for these flags, or the error message.
std::string check_of(const std::string& flags) {
  const auto inv = test::command("vm set web " + flags);
  const auto r = inv.spec->build(inv, {});
  return r ? sent_in<pb::Command>(*r).vm_set().spec().health().ShortDebugString()
           : r.error().message;
}

/// Runs `line` against a fake node, one request at a time. Each answer takes one second.
command_result run_with_node(const std::string& line,
                             const std::function<pb::Answer(const pb::Query&)>& node) {
  task t(test::command(line), {}, 10'000);
  task_clock now;
  auto s = t.start(now);
  while (s.what != task::step::kind::finish) {
    now.mono_ms += 1000;
    const auto bytes =
        s.send.empty() ? "" : node(sent_in<pb::Query>(s.send[0])).SerializeAsString();
    s = s.send.empty() ? t.on_timer(now) : t.on_reply(std::as_bytes(std::span(bytes)), now);
  }
  return *s.result;
}

pb::Answer guest_answer(bool ended, std::uint32_t code = 0, const std::string& out = {}) {
  auto a = test::good();
  a.mutable_guest_output()->set_ended(ended);
  a.mutable_guest_output()->set_exit_code(code);
  a.mutable_guest_output()->set_out(out);
  return a;
}

TEST(health_flags, configure_the_check_and_its_timing) {
  EXPECT_EQ(check_of("--health http:80"), "kind: HTTP port: 80 path: \"/\"");
  EXPECT_EQ(check_of("--health http:8080/a:b"), "kind: HTTP port: 8080 path: \"/a:b\"");
  EXPECT_EQ(check_of("--health tcp:5432 --health-boot 10m"),
            "kind: TCP port: 5432 boot_seconds: 600");
  EXPECT_EQ(check_of("--health 'exec:test -e /up'"), "kind: EXEC command: \"test -e /up\"");
  EXPECT_EQ(check_of("--health-interval 0.5 --health-threshold 2"),
            "interval_seconds: 1 threshold: 2");
  for (const char* bad :
       {"http", "http://web/", "tcp:0", "tcp:65536", "tcp:22/x", "exec:", "agent:"})
    EXPECT_THAT(check_of(std::string{"--health "} + bad),
                testing::EndsWith("is not a valid health check"));
  EXPECT_EQ(check_of("--health-timeout 301"), "--health-timeout must be at most 5m");
  EXPECT_THAT(check_of("--health agent --no-health"), testing::HasSubstr("cannot be combined"));
}

TEST(vm_health, wait_blocks_until_healthy_and_list_shows_the_reason) {
  auto a = test::good();
  auto& vm = *a.mutable_vm() = test::sample_vm();
  vm.mutable_spec()->mutable_health()->set_kind(pb::HealthCheck::AGENT);
  vm.set_health(pb::HEALTH_STARTING);
  vm.set_health_reason("no agent");
  EXPECT_THAT(run_with_node("wait vm web", [&](const pb::Query&) { return a; }).failure.message,
              testing::MatchesRegex("web is not healthy after .*, it is running: no agent"));
  auto list = test::good();
  *list.mutable_vms()->add_vms() = vm;
  EXPECT_THAT(test::text_of(list, "vm list"),
              testing::ContainsRegex("PHASE +HEALTH .*running +starting .*no agent"));
  vm.set_health(pb::HEALTH_WELL);
  EXPECT_TRUE(run_with_node("wait vm web", [&](const pb::Query&) { return a; }).ok());
  EXPECT_EQ(test::shown(a, "vm show web")["result"]["health"]["state"], "well");
}

TEST(vm_exec, parses_flags_only_before_the_guest_command) {
  using words = std::vector<std::string>;
  EXPECT_EQ(test::command("vm exec db --tenant a -- df -h").args, (words{"db", "df", "-h"}));
  EXPECT_EQ(test::command("vm exec db ls -o -- x").args, (words{"db", "ls", "-o", "--", "x"}));
}

TEST(vm_exec, starts_once_survives_a_lost_connection_and_returns_the_exit_code) {
  const std::vector answers{guest_answer(false), test::failed(errc::connection_lost),
                            guest_answer(true, 256, "\xff")};
  std::vector<pb::GuestExec> asked;
  const auto end = run_with_node("vm exec db --timeout 5 -- df", [&](const pb::Query& q) {
    asked.push_back(q.guest_exec());
    return answers.at(asked.size() - 1);
  });
  ASSERT_EQ(asked.size(), 3U);
  EXPECT_EQ(asked[0].timeout_ms(), 5000U);
  EXPECT_EQ(asked[2].step(), pb::GuestExec::WAIT);
  EXPECT_EQ(asked[2].id(), asked[0].id());
  EXPECT_EQ(exit_code_of(end), 255) << "exit code 256 must not wrap to 0";
  EXPECT_EQ(test::shown(answers[2], "vm exec db df")["result"]["stdout_base64"], "/w==");
}

TEST(vm_exec, reports_an_unknown_outcome_on_errors_after_the_start) {
  int asked = 0;
  const auto end = run_with_node("vm exec db df", [&](const pb::Query&) {
    return ++asked == 1 ? guest_answer(false) : test::failed(errc::no_leader);
  });
  EXPECT_EQ(exit_code_of(end), 7);
  EXPECT_EQ(asked, 17) << "should retry for 30 s";
}

TEST(vm_exec, notes_once_that_a_background_process_holds_the_output_open) {
  task t(test::command("vm exec db start"), {}, 10'000);
  (void)t.start({});
  auto a = guest_answer(false);
  const auto note = [&] {
    const auto bytes = a.SerializeAsString();
    return t.on_reply(std::as_bytes(std::span(bytes)), {}).note;
  };
  EXPECT_EQ(note(), "");
  a.mutable_guest_output()->set_held_open(true);
  EXPECT_THAT(note(), testing::HasSubstr("background processes"));
  EXPECT_EQ(note(), "");
}

TEST(vm_copy, requires_exactly_one_side_in_a_vm_with_an_absolute_path) {
  for (const char* bad : {"a b", "db:/a web:/b", "a db:", "a db:tmp", "./db:/a b", "a d_b:/tmp"})
    EXPECT_EQ(run_with_node(std::string{"vm copy "} + bad, nullptr).failure.code,
              errc::invalid_argument)
        << bad;
}

TEST(vm_copy, removes_the_partial_file_if_a_chunk_fails) {
  std::vector<pb::Query> asked;
  const auto end = run_with_node("vm copy /proc/self/exe db:/tmp/", [&](const pb::Query& q) {
    asked.push_back(q);
    return q.has_guest_exec() ? guest_answer(true, 0, "/tmp/exe") : test::failed(errc::timeout);
  });
  EXPECT_EQ(end.failure.code, errc::timeout);
  ASSERT_EQ(asked.size(), 7U) << "the chunk should be tried five times";
  EXPECT_THAT(asked[1].guest_file().path(), testing::StartsWith("/tmp/.exe.blixard-"));
  EXPECT_THAT(
      asked[6].guest_exec().argv(),
      testing::ElementsAre("/bin/sh", "-c", "rm -f \"$1\"", "sh", asked[1].guest_file().path()));
}

}  // namespace
}  // namespace blixard::cli

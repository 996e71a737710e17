#include "runtime/guard/shared/record.hpp"

#include <gtest/gtest.h>

namespace blixard::vm {
namespace {

TEST(record, plan_and_state_survive_a_round_trip_with_every_field) {
  launch_plan p;
  p.vm = 1;
  p.generation = 2;
  p.restarts = 3;
  p.failures = 4;
  p.name = "web \"1\"";
  p.backend = backend_kind::qemu;
  p.accelerator = "tcg";
  p.uuid = "u";
  p.argv = {"a", "b c", ""};
  p.env = {"K=v"};
  p.vcpus = 5;
  p.memory_bytes = 6;
  p.open_files = 7;
  p.lease = "/l";
  p.ready_text = "up";
  p.stop_timeout_ms = 8;
  p.guard_qmp = true;
  p.passed = {{passed_file::kind::listener, "s"}, {passed_file::kind::writable, "/d"}};
  p.confinement = {true, {"/r"}, {"/w"}, {"/s"}, true, true};
  p.nic_filters = {{9, 0xfffffffe}, {10, 11}};
  const auto q = decode_plan(encode(p));
  ASSERT_TRUE(q);
  EXPECT_EQ(encode(*q), encode(p));
  EXPECT_EQ(q->argv, p.argv);
  EXPECT_EQ(q->passed, p.passed);
  EXPECT_EQ(q->nic_filters, p.nic_filters);
  EXPECT_EQ(q->backend, backend_kind::qemu);
  EXPECT_EQ(q->stop_timeout_ms, 8U);
  EXPECT_TRUE(q->guard_qmp);

  for (const auto phase :
       {guard_phase::starting, guard_phase::running, guard_phase::paused, guard_phase::exited}) {
    for (const auto by : {ended_by::itself, ended_by::command, ended_by::lease, ended_by::start}) {
      const guard_state s{phase,
                          1,
                          2,
                          3,
                          4,
                          5,
                          "/c",
                          "none",
                          true,
                          boot_problem::no_loader,
                          true,
                          by,
                          7,
                          9,
                          "why",
                          true,
                          "guest-shutdown"};
      const auto t = decode_state(encode(s));
      ASSERT_TRUE(t);
      EXPECT_EQ(encode(*t), encode(s));
      EXPECT_EQ(t->phase, phase);
      EXPECT_EQ(t->by, by);
      EXPECT_TRUE(t->ready);
      EXPECT_EQ(t->problem, boot_problem::no_loader);
      EXPECT_EQ(t->reason, "why");
      EXPECT_TRUE(t->stopping && t->finished);
      EXPECT_EQ(t->shutdown, "guest-shutdown");
    }
  }
}

TEST(record, malformed_text_is_an_error) {
  for (const char* text : {"", "{", "[]", "7", "{}", R"({"vm": "x", "argv": ["a"]})",
                           R"({"vm": 1, "argv": []})", R"({"vm": 1, "argv": [1]})"})
    EXPECT_FALSE(decode_plan(text)) << text;
  for (const char* text : {"", "{", "[]", "{}", R"({"phase": "flying"})", R"({"phase": 1})",
                           R"({"phase": "exited", "by": "nobody"})"})
    EXPECT_FALSE(decode_state(text)) << text;
}

TEST(record, a_non_integer_or_out_of_range_number_is_an_error) {
  for (const char* number : {"1e30", "99999999999999999999999999", "-1", "1.5", "4294967296"}) {
    const auto with = std::string{number};
    EXPECT_FALSE(decode_plan(R"({"vm": 1, "argv": ["a"], "vcpus": )" + with + "}")) << number;
  }
  EXPECT_FALSE(decode_state(R"({"phase": "exited", "signal": 1e30})"));
  EXPECT_FALSE(decode_state(R"({"phase": "exited", "pid": -1})"));
  EXPECT_FALSE(decode_plan(R"({"vm": 1e30, "argv": ["a"]})"));
  EXPECT_TRUE(decode_state(R"({"phase": "exited", "exit_code": -1})"));
}

TEST(record, fields_that_the_first_release_did_not_write_have_defaults) {
  const auto plan = decode_plan(R"({"vm": 1, "argv": ["a"], "ready_text": "up"})");
  ASSERT_TRUE(plan);
  EXPECT_EQ(plan->stop_timeout_ms, 0U);
  EXPECT_FALSE(plan->guard_qmp);
  const auto state = decode_state(R"({"phase": "exited", "by": "itself", "exit_code": 0})");
  ASSERT_TRUE(state);
  EXPECT_FALSE(state->stopping || state->finished);
  EXPECT_EQ(state->shutdown, "");
}

TEST(record, unknown_keys_are_ignored) {
  EXPECT_TRUE(decode_state(R"({"phase": "running", "later": [1]})"));
}

}  // namespace
}  // namespace blixard::vm

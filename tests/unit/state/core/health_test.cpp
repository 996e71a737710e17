// Tests health checks in the state machine: validation, how reports change a VM's health, and the
// required permissions.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "messages/domain/vm_health.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::state {
namespace {

using testing::from_text;

struct checked_vm : ::testing::Test {
  testing::fixture f;
  const pb::Why unhealthy =
      describe::because(describe::make_reason(pb::Why::UNWELL, {3}),
                        describe::make_reason(pb::Why::HTTP_STATUS, {80, 503}));

  void SetUp() override {
    for (const std::uint64_t id : {1, 2}) {
      auto n = testing::fixture::node_of(id);
      n.set_level(limits::level);
      f.register_node(n);
    }
    ASSERT_EQ(error_of("cluster_level { level: 2 }"), "");
    ASSERT_EQ(error_of("vm_create { spec { name: 'web' health { kind: HTTP port: 80 } } }"), "");
  }
  /// Runs a command given in text format. Returns its error message, or "" on success.
  std::string error_of(const std::string& text) {
    return f.run(from_text<pb::Command>(text)).message();
  }
  std::string set(const std::string& check, const std::string& more = {}) {
    return error_of("vm_set { name: 'web' spec { health { " + check + " } } } " + more);
  }
  [[nodiscard]] pb::Vm vm() const { return f.vm("web"); }
  void report_health(pb::Phase phase, pb::Health health) {
    auto one = f.vm_report_for("web", phase);
    one.set_health(health);
    if (health == pb::HEALTH_UNWELL) *one.mutable_health_why() = unhealthy;
    f.report(vm().node(), one);
  }
  void report_gave_up() {
    auto one = f.vm_report_for("web", pb::PHASE_FAILED);
    one.set_gave_up(true);
    testing::set_report_reason(one, unhealthy);
    f.report(vm().node(), one);
  }
  void place_on(std::uint64_t node) { f.place(vm().id(), vm().generation(), node); }
};

TEST_F(checked_vm, has_defaults_and_vm_set_keeps_unspecified_fields) {
  const auto check = [&] { return vm().spec().health().ShortDebugString(); };
  EXPECT_EQ(check(),
            "kind: HTTP port: 80 path: \"/\" interval_seconds: 10 timeout_seconds: 5 threshold: 3 "
            "boot_seconds: 300");
  EXPECT_EQ(set("threshold: 5"), "");
  EXPECT_EQ(set("kind: AGENT"), "");
  EXPECT_EQ(check(),
            "kind: AGENT interval_seconds: 10 timeout_seconds: 5 threshold: 5 boot_seconds: 300");
  EXPECT_EQ(error_of("vm_set { name: 'web' fields: 27 }"), "");
  EXPECT_FALSE(vm().spec().has_health());
  EXPECT_EQ(set("threshold: 5"), "the VM has no health check");
}

TEST_F(checked_vm, rejects_an_invalid_check) {
  const auto before = vm().spec().SerializeAsString();
  for (const std::string& bad : std::vector<std::string>{
           "kind: TCP", "kind: TCP port: 65536", "kind: HTTP port: 80 path: 'x'",
           "kind: HTTP port: 80 path: '/a\\r\\nb'", "kind: EXEC", "kind: 9",
           "kind: EXEC command: '" + std::string(2049, 'x') + "'", "interval_seconds: 3601",
           "timeout_seconds: 301", "threshold: 101", "boot_seconds: 86401"})
    EXPECT_NE(set(bad), "") << bad;
  EXPECT_EQ(vm().spec().SerializeAsString(), before);
  EXPECT_EQ(error_of("vm_create { spec { name: 'p' process { argv: 'x' } "
                     "health { kind: EXEC command: 'true' } } }"),
            "the process backend has no guest agent to run this health check");
}

TEST_F(checked_vm, receives_traffic_only_while_healthy) {
  EXPECT_FALSE(receives_traffic(vm()));
  report_health(pb::PHASE_RUNNING, pb::HEALTH_STARTING);
  EXPECT_FALSE(receives_traffic(vm()) || is_running_healthy(vm()));
  report_health(pb::PHASE_RUNNING, pb::HEALTH_WELL);
  EXPECT_TRUE(receives_traffic(vm()) && is_running_healthy(vm()));
  EXPECT_EQ(vm().events().rbegin()->text(), "is healthy");
  f.node_down(vm().node());
  EXPECT_EQ(vm().health(), pb::HEALTH_UNKNOWN);
  EXPECT_FALSE(receives_traffic(vm()));
}

TEST_F(checked_vm, stays_unhealthy_across_restarts_and_nodes_until_it_recovers_or_is_stopped) {
  report_health(pb::PHASE_RUNNING, pb::HEALTH_WELL);
  f.clock_ms = 5000;
  report_gave_up();
  f.clock_ms = 9000;
  place_on(2);
  report_health(pb::PHASE_RUNNING, pb::HEALTH_STARTING);
  EXPECT_EQ(vm().health(), pb::HEALTH_UNWELL);
  EXPECT_EQ(vm().health_ms(), 5000);
  EXPECT_EQ(vm().health_reason(),
            "unhealthy after 3 failed checks: port 80 responds with status 503");
  report_health(pb::PHASE_RUNNING, pb::HEALTH_WELL);
  EXPECT_EQ(vm().health_reason(), "");
  report_health(pb::PHASE_RUNNING, pb::HEALTH_UNWELL);
  f.act("web", pb::VM_STOP);
  report_health(pb::PHASE_STOPPED, pb::HEALTH_UNKNOWN);
  EXPECT_EQ(vm().health(), pb::HEALTH_UNKNOWN);
}

TEST_F(checked_vm, the_give_up_count_is_reset_only_by_time_spent_healthy) {
  report_gave_up();
  place_on(2);
  report_health(pb::PHASE_RUNNING, pb::HEALTH_STARTING);
  f.clock_ms += 400'000;
  report_gave_up();
  EXPECT_EQ(vm().give_ups(), 2U);
  place_on(1);
  report_health(pb::PHASE_RUNNING, pb::HEALTH_WELL);
  f.clock_ms += 400'000;
  report_gave_up();
  EXPECT_EQ(vm().give_ups(), 1U);
}

TEST_F(checked_vm, changing_the_check_discards_the_old_result_but_the_vm_still_receives_traffic) {
  report_health(pb::PHASE_RUNNING, pb::HEALTH_WELL);
  auto late = f.vm_report_for("web", pb::PHASE_RUNNING);
  late.set_health(pb::HEALTH_WELL);
  ASSERT_EQ(set("interval_seconds: 1"), "");
  EXPECT_TRUE(is_running_healthy(vm()));
  ASSERT_EQ(set("kind: TCP port: 22"), "");
  f.report(vm().node(), late);
  EXPECT_FALSE(is_running_healthy(vm()));
  EXPECT_TRUE(receives_traffic(vm()));
}

TEST_F(checked_vm, guest_access_requires_operator_and_checking_a_process_requires_admin) {
  ASSERT_EQ(error_of("vm_create { spec { name: 'p' process { argv: 'x' } } }"), "");
  for (const char* grant : {"name: 'olga' tenant: 'default' role: ROLE_OPERATOR",
                            "name: 'vic' tenant: 'default' role: ROLE_VIEWER",
                            "name: 'sam' tenant: 'shop' role: ROLE_ADMIN", "name: '*'"})
    ASSERT_EQ(error_of(std::string{"access_set { "} + grant + " } who { node: 1 }"), "");
  for (const std::string query : {"guest_exec", "guest_file"}) {
    const auto code_for = [&](const std::string& name) {
      const auto q = from_text<pb::Query>(query + " { name: 'web' } who { name: '" + name + "' }");
      return f.sm.refusal_of(q, needs::console_write).value_or(make_error(errc::ok, {})).code;
    };
    EXPECT_EQ(code_for("olga"), errc::ok);
    EXPECT_EQ(code_for("vic"), errc::permission_denied);
    EXPECT_EQ(code_for("sam"), errc::not_found);
  }
  EXPECT_EQ(set("kind: TCP port: 22", "who { name: 'olga' }"), "");
  for (const std::string check : {"kind: TCP port: 22", "path: '/other'"})
    EXPECT_THAT(
        error_of("vm_set { name: 'p' spec { health { " + check + " } } } who { name: 'olga' }"),
        ::testing::HasSubstr("--health for a host process"));
}

}  // namespace
}  // namespace blixard::state

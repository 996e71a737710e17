// Tests how health check results determine a VM's health, and how a single TCP or HTTP check works.
#include "runtime/vm/guest/health.hpp"

#include <gtest/gtest.h>
#include <netinet/in.h>
#include <poll.h>
#include <sys/socket.h>

#include <algorithm>
#include <string>
#include <vector>

#include "runtime/describe/reasons.hpp"
#include "runtime/guard/shared/tap.hpp"
#include "runtime/vm/guest/port_check.hpp"
#include "runtime/vm/host/lifecycle.hpp"
#include "runtime/vm/qemu/qemu.hpp"

namespace blixard::vm {
namespace {

struct health_evaluation : ::testing::Test {
  std::uint64_t now_ms = 1000;
  health_tracker evaluator{rules_of({}), pb::HEALTH_STARTING, now_ms};
  const pb::Why refused = describe::make_reason(pb::Why::PORT_REFUSES, {80});

  /// Advances the clock to the next check, records its result, and returns the VM's health.
  pb::Health check(bool passes) {
    now_ms = std::max(now_ms, evaluator.next_check_ms());
    evaluator.begin_check();
    passes ? evaluator.passed(now_ms) : evaluator.failed(refused, now_ms);
    return evaluator.health();
  }
  /// Repeats checks with the given result until the VM reaches `health`. Returns the elapsed
  /// milliseconds.
  std::uint64_t time_until(pb::Health health, bool passes) {
    const auto began_ms = now_ms;
    while (check(passes) != health && now_ms < began_ms + 3'600'000) {
    }
    return now_ms - began_ms;
  }
};

TEST_F(health_evaluation, a_slowly_booting_guest_is_healthy_after_its_first_passed_check) {
  while (now_ms < 299'000) ASSERT_EQ(check(false), pb::HEALTH_STARTING);
  EXPECT_EQ(describe::sentence_for(evaluator.why()), "port 80 refuses the connection");
  EXPECT_EQ(check(true), pb::HEALTH_WELL);
  EXPECT_EQ(describe::sentence_for(evaluator.why()), "");
  EXPECT_EQ(evaluator.next_check_ms(), now_ms + 10'000);
}

TEST_F(health_evaluation, a_guest_that_never_passes_is_unhealthy_after_the_boot_grace_period) {
  EXPECT_EQ(time_until(pb::HEALTH_UNWELL, false), 300'000U);
  EXPECT_EQ(describe::sentence_for(evaluator.why()),
            "not healthy within 300 s of starting: port 80 refuses the connection");
  EXPECT_EQ(evaluator.was_healthy_ms(), 0U);
}

TEST_F(health_evaluation, only_consecutive_failures_make_a_vm_unhealthy) {
  for (const bool passes : {true, false, false, true, false, false})
    ASSERT_EQ(check(passes), pb::HEALTH_WELL);
  EXPECT_EQ(check(false), pb::HEALTH_UNWELL);
  EXPECT_EQ(describe::sentence_for(evaluator.why()),
            "unhealthy after 3 failed checks: port 80 refuses the connection");
  EXPECT_EQ(evaluator.was_healthy_ms(), 60'000U);
}

TEST_F(health_evaluation, failures_while_the_guest_or_node_is_paused_do_not_count) {
  check(true);
  for (int i = 0; i < 10; ++i) {
    check(false);
    check(false);
    evaluator.begin_check();
    evaluator.paused(now_ms += 60'000);
    evaluator.failed(refused, now_ms);
  }
  for (int i = 0; i < 10; ++i) evaluator.inconclusive(now_ms += 10'000);
  EXPECT_EQ(evaluator.health(), pb::HEALTH_WELL);
}

TEST_F(health_evaluation, a_pause_does_not_use_up_the_boot_grace_period) {
  check(false);
  evaluator.paused(now_ms += 3'600'000);
  EXPECT_EQ(time_until(pb::HEALTH_UNWELL, false), 300'000U);
}

TEST_F(health_evaluation, a_reboot_starts_a_grace_period_that_further_reboots_do_not_extend) {
  check(true);
  evaluator.on_reboot(now_ms);
  const auto began_ms = now_ms;
  while (check(false) == pb::HEALTH_STARTING && now_ms < 3'600'000) evaluator.on_reboot(now_ms);
  EXPECT_EQ(now_ms - began_ms, 300'000U);
}

TEST_F(health_evaluation, a_flapping_guest_stays_unhealthy_longer_each_time_up_to_five_minutes) {
  check(true);
  for (const std::uint64_t unhealthy_s : {30, 30, 40, 80, 160, 300, 300}) {
    time_until(pb::HEALTH_UNWELL, false);
    EXPECT_EQ(time_until(pb::HEALTH_WELL, true), unhealthy_s * 1000);
  }
  for (int i = 0; i < 30; ++i) check(true);
  time_until(pb::HEALTH_UNWELL, false);
  EXPECT_EQ(time_until(pb::HEALTH_WELL, true), 30'000U) << "a long healthy period resets the delay";
}

TEST_F(health_evaluation, a_vm_that_cannot_be_checked_is_never_unhealthy) {
  for (int i = 0; i < 100; ++i)
    evaluator.cannot_check(describe::make_reason(pb::Why::NO_GUEST), now_ms += 10'000);
  EXPECT_EQ(evaluator.health(), pb::HEALTH_UNCHECKED);
  EXPECT_EQ(check(false), pb::HEALTH_STARTING) << "the check has become possible";
}

/// Each run lasts 400 s, which would reset the restart count of a VM without a health check.
TEST(an_unhealthy_vm, is_restarted_until_the_limit_and_a_long_healthy_run_resets_the_count) {
  lifecycle lifecycle_state{{}};
  std::uint64_t now_ms = 1;
  const auto run = [&](std::uint64_t healthy_ms) {
    lifecycle_state.set_desired({.generation = 1}, now_ms += 300'000);
    lifecycle_state.started(now_ms);
    (void)lifecycle_state.take_actions();
    lifecycle_state.unhealthy(describe::make_reason(pb::Why::UNWELL, {3}), healthy_ms,
                              now_ms += 400'000);
    EXPECT_EQ(lifecycle_state.take_actions(), std::vector{action::power_down});
    lifecycle_state.exited({}, now_ms += 1000);
    return lifecycle_state.reason();
  };
  EXPECT_EQ(run(0), "unhealthy after 3 failed checks (restart 1 of 3 in 5 s)");
  EXPECT_EQ(run(299'000), "unhealthy after 3 failed checks (restart 2 of 3 in 10 s)");
  EXPECT_EQ(run(300'000), "unhealthy after 3 failed checks (restart 1 of 3 in 5 s)");
  for (int i = 0; i < 3; ++i) run(0);
  EXPECT_EQ(lifecycle_state.now(), condition::gave_up);
}

// ---------------------------------------------------------------- ports

TEST(health_check_target, is_always_an_address_of_the_vm_itself) {
  pb::Vm vm;
  vm.mutable_spec()->mutable_health()->set_kind(pb::HealthCheck::HTTP);
  vm.mutable_spec()->mutable_health()->set_port(80);
  vm.add_nics()->set_address("10.77.0.5");
  vm.mutable_nics(0)->set_mac(std::string{"\x02\xbb\x0a\x4d\x00\x05", 6});
  launch_plan plan;
  const auto target = [&] {
    const auto w = route_for_check(vm, plan);
    return w ? to_text(w->address) + ":" + std::to_string(w->port) + " " + w->link
             : pb::Why::Code_Name(w.error().code());
  };
  plan.backend = backend_kind::process;
  EXPECT_EQ(target(), "NO_GUEST") << "a tenant must not be able to probe the host's ports";
  plan.backend = backend_kind::qemu;
  plan.forwards = {text_of_forward({2222, 22})};
  EXPECT_EQ(target(), "NO_WAY_TO_PORT");
  plan.forwards.push_back(text_of_forward({8080, 80}));
  EXPECT_EQ(target(), "127.0.0.1:8080 ");
  vm.mutable_spec()->mutable_health()->set_kind(pb::HealthCheck::TCP);
  EXPECT_EQ(target(), "NO_WAY_TO_PORT") << "QEMU would accept the connection, not the guest";
  plan.taps = {tap_name(vm.nics(0).mac())};
  EXPECT_EQ(target(), "10.77.0.5:80 bxt0a4d0005");
  vm.mutable_nics(0)->clear_address();
  EXPECT_EQ(target(), "NO_WAY_TO_PORT") << "a bridged NIC has no known address";
  vm.mutable_spec()->mutable_process()->add_argv("server");
  EXPECT_EQ(target(), "127.0.0.1:80 ");
}

struct checked_port : ::testing::Test {
  unique_fd server{::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0)};
  std::uint16_t port = 0;
  std::string request;

  void SetUp() override {
    sockaddr_in at{};
    at.sin_family = AF_INET;
    at.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    socklen_t size = sizeof at;
    ASSERT_EQ(::bind(server.get(), reinterpret_cast<sockaddr*>(&at), size), 0);
    ASSERT_EQ(::getsockname(server.get(), reinterpret_cast<sockaddr*>(&at), &size), 0);
    port = ntohs(at.sin_port);
  }
  [[nodiscard]] port_check begin(pb::HealthCheck::Kind kind) const {
    pb::HealthCheck check;
    check.set_kind(kind);
    check.set_port(80);
    check.set_path("/up?x=1");
    auto out = port_check::begin(check, {INADDR_LOOPBACK, port, {}}, {}).value();
    wait_for(out, POLLOUT);
    return out;
  }
  static void wait_for(const port_check& check, short what) {
    pollfd p{check.fd(), what, 0};
    ::poll(&p, 1, 60'000);
  }
  /// Runs an HTTP check against a server that replies with `text` and disconnects. Returns the
  /// reason for the failure, or an empty string if the check passes.
  std::string result_for_reply(const std::string& text) {
    ::listen(server.get(), 1);
    auto check = begin(pb::HealthCheck::HTTP);
    EXPECT_FALSE(check.result(0));
    unique_fd client{::accept(server.get(), nullptr, nullptr)};
    request.resize(4096);
    request.resize(static_cast<std::size_t>(::recv(client.get(), request.data(), 4096, 0)));
    ::send(client.get(), text.data(), text.size(), MSG_NOSIGNAL);
    client.reset();
    for (;; wait_for(check, POLLIN))
      if (const auto why = check.result(0)) return describe::sentence_for(*why);
  }
};

TEST_F(checked_port, a_tcp_check_passes_if_a_server_listens) {
  EXPECT_EQ(describe::sentence_for(begin(pb::HealthCheck::TCP).result(0).value()),
            "port 80 refuses the connection");
  ::listen(server.get(), 4);
  EXPECT_EQ(describe::sentence_for(begin(pb::HealthCheck::TCP).result(0).value()), "");
  EXPECT_EQ(describe::sentence_for(begin(pb::HealthCheck::HTTP).result(5000).value()),
            "port 80 does not respond within 5 s");
}

TEST_F(checked_port, an_http_check_depends_on_the_status_code) {
  EXPECT_EQ(result_for_reply("HTTP/1.1 200 OK\r\n\r\n"), "");
  EXPECT_TRUE(request.starts_with("GET /up?x=1 HTTP/1.1\r\nHost: 127.0.0.1:")) << request;
  EXPECT_EQ(result_for_reply("HTTP/1.0 399\r\n\r\n" + std::string(port_check::read_max_bytes, 'x')),
            "");
  EXPECT_EQ(result_for_reply("HTTP/1.1 400 Bad\r\n\r\n"), "port 80 responds with status 400");
  for (const char* other : {"SSH-2.0-OpenSSH_9.2\r\n", "HTTP/1.1 20", "HTTP/1.1 2x0 OK"})
    EXPECT_EQ(result_for_reply(other), "port 80 does not respond with HTTP") << other;
  EXPECT_EQ(result_for_reply(""), "port 80 refuses the connection");
}

}  // namespace
}  // namespace blixard::vm

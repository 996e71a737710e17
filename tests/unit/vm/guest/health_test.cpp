// When a VM is well, and what one check of a port finds.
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

struct judged : ::testing::Test {
  std::uint64_t now_ms = 1000;
  health_judge judge{rules_of({}), pb::HEALTH_STARTING, now_ms};
  const pb::Why refused = describe::make_reason(pb::Why::PORT_REFUSES, {80});

  /// The next check, when it is due.
  pb::Health check(bool passes) {
    now_ms = std::max(now_ms, judge.next_check_ms());
    judge.asks();
    passes ? judge.passed(now_ms) : judge.failed(refused, now_ms);
    return judge.health();
  }
  /// How long it takes.
  std::uint64_t until(pb::Health health, bool passes) {
    const auto began_ms = now_ms;
    while (check(passes) != health && now_ms < began_ms + 3'600'000) {
    }
    return now_ms - began_ms;
  }
};

TEST_F(judged, a_guest_that_boots_slowly_is_well_with_its_first_pass) {
  while (now_ms < 299'000) ASSERT_EQ(check(false), pb::HEALTH_STARTING);
  EXPECT_EQ(describe::say(judge.why()), "port 80 refuses the connection");
  EXPECT_EQ(check(true), pb::HEALTH_WELL);
  EXPECT_EQ(describe::say(judge.why()), "");
  EXPECT_EQ(judge.next_check_ms(), now_ms + 10'000);
}

TEST_F(judged, a_guest_that_never_passes_is_unwell_when_its_time_to_boot_is_over) {
  EXPECT_EQ(until(pb::HEALTH_UNWELL, false), 300'000U);
  EXPECT_EQ(describe::say(judge.why()),
            "not well within 300 s of its start: port 80 refuses the connection");
  EXPECT_EQ(judge.was_well_ms(), 0U);
}

TEST_F(judged, only_failures_in_a_row_make_it_unwell) {
  for (const bool passes : {true, false, false, true, false, false})
    ASSERT_EQ(check(passes), pb::HEALTH_WELL);
  EXPECT_EQ(check(false), pb::HEALTH_UNWELL);
  EXPECT_EQ(describe::say(judge.why()),
            "unwell after 3 failed checks: port 80 refuses the connection");
  EXPECT_EQ(judge.was_well_ms(), 60'000U);
}

TEST_F(judged, what_fails_while_guest_or_node_stand_still_does_not_count) {
  check(true);
  for (int i = 0; i < 10; ++i) {
    check(false);
    check(false);
    judge.asks();
    judge.paused(now_ms += 60'000);
    judge.failed(refused, now_ms);
  }
  for (int i = 0; i < 10; ++i) judge.was_void(now_ms += 10'000);
  EXPECT_EQ(judge.health(), pb::HEALTH_WELL);
}

TEST_F(judged, a_pause_takes_nothing_of_the_time_to_boot) {
  check(false);
  judge.paused(now_ms += 3'600'000);
  EXPECT_EQ(until(pb::HEALTH_UNWELL, false), 300'000U);
}

TEST_F(judged, a_guest_that_reboots_gets_time_for_it_unless_it_does_nothing_else) {
  check(true);
  judge.reboots(now_ms);
  const auto began_ms = now_ms;
  while (check(false) == pb::HEALTH_STARTING && now_ms < 3'600'000) judge.reboots(now_ms);
  EXPECT_EQ(now_ms - began_ms, 300'000U);
}

TEST_F(judged, a_guest_that_flaps_changes_twice_in_five_minutes_at_most) {
  check(true);
  for (const std::uint64_t unhealthy_s : {30, 30, 40, 80, 160, 300, 300}) {
    until(pb::HEALTH_UNWELL, false);
    EXPECT_EQ(until(pb::HEALTH_WELL, true), unhealthy_s * 1000);
  }
  for (int i = 0; i < 30; ++i) check(true);
  until(pb::HEALTH_UNWELL, false);
  EXPECT_EQ(until(pb::HEALTH_WELL, true), 30'000U) << "it was well for long enough";
}

TEST_F(judged, what_cannot_be_checked_is_never_unwell) {
  for (int i = 0; i < 100; ++i)
    judge.is_impossible(describe::make_reason(pb::Why::NO_GUEST), now_ms += 10'000);
  EXPECT_EQ(judge.health(), pb::HEALTH_UNCHECKED);
  EXPECT_EQ(check(false), pb::HEALTH_STARTING) << "now it can";
}

/// Runs of 400 s, which would clear the count of a VM without a check.
TEST(an_unhealthy_vm, is_shut_down_and_given_up_unless_it_was_well_for_long_in_between) {
  lifecycle lifecycle_state{{}};
  std::uint64_t now_ms = 1;
  const auto run = [&](std::uint64_t well_ms) {
    lifecycle_state.desire({.generation = 1}, now_ms += 300'000);
    lifecycle_state.started(now_ms);
    (void)lifecycle_state.take_actions();
    lifecycle_state.unhealthy(describe::make_reason(pb::Why::UNWELL, {3}), well_ms,
                              now_ms += 400'000);
    EXPECT_EQ(lifecycle_state.take_actions(), std::vector{action::power_down});
    lifecycle_state.exited({}, now_ms += 1000);
    return lifecycle_state.reason();
  };
  EXPECT_EQ(run(0), "unwell after 3 failed checks (restart 1 of 3 in 5 s)");
  EXPECT_EQ(run(299'000), "unwell after 3 failed checks (restart 2 of 3 in 10 s)");
  EXPECT_EQ(run(300'000), "unwell after 3 failed checks (restart 1 of 3 in 5 s)");
  for (int i = 0; i < 3; ++i) run(0);
  EXPECT_EQ(lifecycle_state.now(), condition::gave_up);
}

// ---------------------------------------------------------------- ports

TEST(the_way_to_a_port, leads_to_the_vm_and_nowhere_else) {
  pb::Vm vm;
  vm.mutable_spec()->mutable_health()->set_kind(pb::HealthCheck::HTTP);
  vm.mutable_spec()->mutable_health()->set_port(80);
  vm.add_nics()->set_address("10.77.0.5");
  vm.mutable_nics(0)->set_mac(std::string{"\x02\xbb\x0a\x4d\x00\x05", 6});
  launch_plan plan;
  const auto way = [&] {
    const auto w = way_to_check(vm, plan);
    return w ? to_text(w->address) + ":" + std::to_string(w->port) + " " + w->link
             : pb::Why::Code_Name(w.error().code());
  };
  plan.backend = backend_kind::process;
  EXPECT_EQ(way(), "NO_GUEST") << "the host's ports are not a tenant's to ask";
  plan.backend = backend_kind::qemu;
  plan.forwards = {text_of_forward({2222, 22})};
  EXPECT_EQ(way(), "NO_WAY_TO_PORT");
  plan.forwards.push_back(text_of_forward({8080, 80}));
  EXPECT_EQ(way(), "127.0.0.1:8080 ");
  vm.mutable_spec()->mutable_health()->set_kind(pb::HealthCheck::TCP);
  EXPECT_EQ(way(), "NO_WAY_TO_PORT") << "QEMU would answer in the guest's place";
  plan.taps = {tap_name(vm.nics(0).mac())};
  EXPECT_EQ(way(), "10.77.0.5:80 bxt0a4d0005");
  vm.mutable_nics(0)->clear_address();
  EXPECT_EQ(way(), "NO_WAY_TO_PORT") << "on a bridge";
  vm.mutable_spec()->mutable_process()->add_argv("server");
  EXPECT_EQ(way(), "127.0.0.1:80 ");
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
  /// What is made of a server that says this, and hangs up.
  std::string answered(const std::string& text) {
    ::listen(server.get(), 1);
    auto check = begin(pb::HealthCheck::HTTP);
    EXPECT_FALSE(check.result(0));
    unique_fd client{::accept(server.get(), nullptr, nullptr)};
    request.resize(4096);
    request.resize(static_cast<std::size_t>(::recv(client.get(), request.data(), 4096, 0)));
    ::send(client.get(), text.data(), text.size(), MSG_NOSIGNAL);
    client.reset();
    for (;; wait_for(check, POLLIN))
      if (const auto why = check.result(0)) return describe::say(*why);
  }
};

TEST_F(checked_port, passes_where_somebody_listens) {
  EXPECT_EQ(describe::say(begin(pb::HealthCheck::TCP).result(0).value()),
            "port 80 refuses the connection");
  ::listen(server.get(), 4);
  EXPECT_EQ(describe::say(begin(pb::HealthCheck::TCP).result(0).value()), "");
  EXPECT_EQ(describe::say(begin(pb::HealthCheck::HTTP).result(5000).value()),
            "port 80 does not answer within 5 s");
}

TEST_F(checked_port, passes_by_the_status_of_http) {
  EXPECT_EQ(answered("HTTP/1.1 200 OK\r\n\r\n"), "");
  EXPECT_TRUE(request.starts_with("GET /up?x=1 HTTP/1.1\r\nHost: 127.0.0.1:")) << request;
  EXPECT_EQ(answered("HTTP/1.0 399\r\n\r\n" + std::string(port_check::read_max_bytes, 'x')), "");
  EXPECT_EQ(answered("HTTP/1.1 400 Bad\r\n\r\n"), "port 80 answers with status 400");
  for (const char* other : {"SSH-2.0-OpenSSH_9.2\r\n", "HTTP/1.1 20", "HTTP/1.1 2x0 OK"})
    EXPECT_EQ(answered(other), "port 80 does not answer with HTTP") << other;
  EXPECT_EQ(answered(""), "port 80 refuses the connection");
}

}  // namespace
}  // namespace blixard::vm

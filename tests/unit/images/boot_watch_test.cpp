// Tests the verdict on the VM that tests a backup: it booted, it failed to boot, or the test was
// inconclusive.
#include "runtime/images/boot_watch.hpp"

#include <google/protobuf/text_format.h>
#include <gtest/gtest.h>

#include <string>

#include "messages/domain/restores.hpp"
#include "runtime/describe/restores.hpp"

namespace blixard::images {
namespace {

constexpr const char* runs = "phase: PHASE_RUNNING pid: 7";

pb::TestWishes expecting(const std::string& text, std::uint32_t seconds = 0) {
  pb::TestWishes out;
  out.set_expect(text);
  out.set_seconds(seconds);
  return out;
}

/// Returns the verdict as text, or an empty string if there is no verdict yet.
std::string verdict_at(boot_watch& guest, std::uint64_t now_ms, const std::string& vm_text) {
  pb::Vm vm;
  EXPECT_TRUE(google::protobuf::TextFormat::ParseFromString(vm_text, &vm));
  const auto test = guest.verdict(vm, now_ms);
  return test ? describe::sentence_for(describe::reason_of(*test)) : std::string{};
}

TEST(boot_watch, finds_the_longest_allowed_text_when_it_arrives_byte_by_byte) {
  const auto text = "<" + std::string(test_limits::expect_bytes - 2, '-') + ">";
  boot_watch guest{expecting(text)};
  guest.add_output(std::string(100'000, 'x') + "login:");
  for (const char c : text) {
    ASSERT_EQ(verdict_at(guest, 0, runs), "");
    guest.add_output(std::string(1, c));
  }
  EXPECT_NE(verdict_at(guest, 0, runs).find("passed its test"), std::string::npos);
}

TEST(boot_watch, passes_on_a_login_prompt_or_an_agent_response) {
  boot_watch prompts{expecting("")};
  prompts.add_output("Debian\nweb login: ");
  EXPECT_EQ(verdict_at(prompts, 0, "phase: PHASE_FAILED"),
            "its backup passed its test: 'login:' appeared on the console");
  boot_watch silent{expecting("")};
  EXPECT_EQ(verdict_at(silent, 0, std::string{runs} + " health: HEALTH_WELL"),
            "its backup passed its test: the guest agent responded");
}

TEST(boot_watch, the_timeout_starts_when_the_guest_runs) {
  boot_watch guest{expecting("up", 10)};
  EXPECT_EQ(verdict_at(guest, 3'600'000, "phase: PHASE_STARTING"), "");
  EXPECT_EQ(verdict_at(guest, 3'700'000, runs), "");
  EXPECT_EQ(verdict_at(guest, 3'709'999, runs), "");
  EXPECT_EQ(verdict_at(guest, 3'710'000, runs),
            "its backup failed its test: no guest agent responded and 'up' did not appear on the "
            "console within 10 s");
}

TEST(boot_watch, fails_the_backup_only_for_failures_of_the_guest) {
  const auto of = [](const std::string& vm, std::uint64_t now_ms = 1) {
    boot_watch guest{expecting("up", 10)};
    EXPECT_EQ(verdict_at(guest, 0, runs), "");
    const auto message = verdict_at(guest, now_ms, vm);
    return message.substr(0, message.find(':'));
  };
  const std::string failed = "its backup failed its test";
  const std::string untested = "its backup could not be tested";
  EXPECT_EQ(of("phase: PHASE_FAILED"), failed);
  EXPECT_EQ(of("desired: DESIRED_STOPPED phase: PHASE_STOPPED why { code: FINISHED }"), failed);
  EXPECT_EQ(of("desired: DESIRED_STOPPED phase: PHASE_STOPPING pid: 7"), untested);
  EXPECT_EQ(of("phase: PHASE_PENDING why { code: NODE_DOWN n: 2 }"), untested);
  EXPECT_EQ(of("phase: PHASE_PAUSED pid: 7", 10'000), untested);
  EXPECT_EQ(of(std::string{runs} + " why { code: NODE_SILENT n: 2 }", 10'000), untested);
  EXPECT_EQ(of("phase: PHASE_FAILED why { code: LEASE_ENDED }"), untested);
}

TEST(boot_watch, does_not_fail_the_backup_if_the_host_could_not_start_the_guest) {
  boot_watch guest{expecting("up")};
  const std::string ended = "phase: PHASE_FAILED why { code: SAID said: 'no firmware' }";
  EXPECT_EQ(verdict_at(guest, 0, ended),
            "its backup could not be tested: the VM did not come up: no firmware");
  EXPECT_EQ(verdict_at(guest, 0, ended + " booted: true"),
            "its backup failed its test: the VM did not come up: no firmware");
}

TEST(boot_watch, times_out_if_the_vm_never_starts) {
  boot_watch guest{expecting("up")};
  EXPECT_EQ(verdict_at(guest, boot_watch::starts_within_ms - 1, "phase: PHASE_STARTING"), "");
  EXPECT_EQ(verdict_at(guest, boot_watch::starts_within_ms, "phase: PHASE_STARTING"),
            "its backup could not be tested: the VM did not come up");
}

}  // namespace
}  // namespace blixard::images

#include "runtime/vm/guest/guest_identity.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cstdint>
#include <cstring>
#include <map>
#include <nlohmann/json.hpp>
#include <string>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/base64.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/describe/reasons.hpp"
#include "runtime/vm/clone_tool/embedded.hpp"
#include "runtime/vm/clone_tool/protocol.hpp"

namespace blixard::vm {
namespace {

using nlohmann::json;
using testing::ElementsAre;
using testing::IsEmpty;

clone_tool::order decode_order(const std::string& bytes) {
  clone_tool::order out;
  EXPECT_EQ(bytes.size(), sizeof out);
  if (bytes.size() == sizeof out) std::memcpy(&out, bytes.data(), sizeof out);
  return out;
}

/// Simulates the guest agent, the clone tool that runs in the guest, and a clock.
class identity : public testing::Test {
 protected:
  agent_sender agent() {
    return [this](const agent_request& q, const agent_handler& done) {
      if (q.command != unanswered)
        done(answer(q.command, json::parse(q.arguments, nullptr, false)));
    };
  }

  /// Runs `step` to completion. Returns its error message, or an empty string on success.
  std::string run_step(identity_step step) {
    for (int turns = 0; !step.end() && turns < 10'000; ++turns) {
      now_ms = std::max(now_ms, step.deadline().value());
      step.work(now_ms);
    }
    EXPECT_FALSE(step.deadline());
    handles = step.open_files();
    const auto& end = step.end().value();
    return end ? "" : describe::sentence_for(end.error());
  }

  std::string prepare() { return run_step(identity_step::prepare(agent(), who, now_ms)); }
  std::string release() { return run_step(identity_step::release(agent(), now_ms, handles)); }
  std::string renew() {
    return run_step(identity_step::renew(agent(), who, fresh, now_ms, handles));
  }

  void refuse(const std::string& command, errc code, const std::string& text) {
    refusals.insert_or_assign(command, make_error(code, text));
  }
  void set_command_result(int code, const std::string& out, const std::string& err = "") {
    status = {{"exited", true},
              {"exitcode", code},
              {"out-data", base64_encode(out)},
              {"err-data", base64_encode(err)}};
  }

  guest_identity who{.uuid = "the-uuid",
                     .hostname = "job-1",
                     .links = {{"\x02\xbb\x0a\x4d\x01\x05", "default", "10.77.1.5", "fd00::105"},
                               {"\x52\x54\x01\x02\x03\x04", "lan", "", ""}}};
  clone_entropy fresh{.random = std::string(32, 'e') + std::string(16, '\x1d'),
                      .unix_ms = 5'000'000};
  std::uint64_t now_ms = 0;

  std::uint64_t agent_starts_ms = 0;
  std::uint64_t clone_tool_replies_ms = 0;
  std::string clone_tool_reply = clone_tool::done;
  std::string unanswered;
  std::string disabled;
  std::map<std::string, error> refusals;
  json status{{"exited", true}, {"exitcode", 0}, {"out-data", base64_encode(clone_tool::done)}};

  std::vector<json> commands;
  std::vector<clone_tool::order> orders;
  std::map<int, std::string> open_files;
  identity_step::tool_files handles;  // of the last step
  bool has_tool_exited = false;
  int reads = 0;

 private:
  agent_response answer(const std::string& command, const json& arguments) {
    if (now_ms < agent_starts_ms)
      return tl::unexpected(make_error(errc::unsupported, "no agent runs"));
    if (refusals.contains(command)) return tl::unexpected(refusals.at(command));
    if (command == "guest-info") return info().dump();
    if (command == "guest-exec-status") return status.dump();
    if (command == "guest-exec") {
      commands.push_back(arguments);
      return R"({"pid":7})";
    }
    if (command == "guest-file-open") {
      open_files[++handles_] = arguments.at("path");
      return std::to_string(handles_);
    }
    const int handle = arguments.at("handle");
    if (command == "guest-file-read") {
      EXPECT_EQ(open_files.at(handle), clone_tool::answer_path);
      ++reads;
      const bool is_done = has_tool_exited || (!orders.empty() && now_ms >= clone_tool_replies_ms);
      return json{{"buf-b64", base64_encode(is_done ? clone_tool_reply : "")}}.dump();
    }
    if (command == "guest-file-write") {
      EXPECT_EQ(open_files.at(handle), clone_tool::orders_path);
      unflushed_ = base64_decode(arguments.at("buf-b64").get<std::string>()).value();
      return "{}";
    }
    if (open_files.at(handle) == clone_tool::orders_path && !unflushed_.empty())
      orders.push_back(decode_order(unflushed_));
    open_files.erase(handle);
    return "{}";
  }

  [[nodiscard]] json info() const {
    auto all = json::array();
    for (const std::string name :
         {"exec", "exec-status", "file-open", "file-read", "file-write", "file-close", "ping"})
      all.push_back({{"name", "guest-" + name}, {"enabled", "guest-" + name != disabled}});
    return {{"supported_commands", all}};
  }

  int handles_ = 1000;
  std::string unflushed_;
};

TEST_F(identity, prepare_runs_one_command_that_installs_the_clone_tool_and_lists_the_nics) {
  EXPECT_EQ(prepare(), "");
  ASSERT_EQ(commands.size(), 1U);
  const auto program = base64_decode(commands[0].at("input-data").get<std::string>()).value();
  EXPECT_TRUE(program.starts_with("\177ELF"));
  EXPECT_LT(program.size(), 32U * 1024) << "an agent under emulation reads large input slowly";
  const auto& words = commands[0].at("arg");
  EXPECT_EQ(words.back(), std::string{clone_tool::script()});
  const auto order = decode_order(hex_decode(words.at(words.size() - 2).get<std::string>()));
  EXPECT_EQ(order.what, clone_tool::verb::hold);
  EXPECT_EQ(order.hold_ms, identity_step::hold_ms);
  EXPECT_EQ(order.link_count, 2U);
  EXPECT_THAT(order.links[1].mac, ElementsAre(0x52, 0x54, 1, 2, 3, 4));
}

TEST_F(identity, a_failed_prepare_reports_the_reason) {
  const std::string not_held = "the guest's processes could not be frozen: ";
  const std::string not_linux =
      "a clone can get its own identity only if the guest is Linux on x86-64: ";
  set_command_result(0, "its Linux is too old");
  EXPECT_EQ(prepare(), not_held + "its Linux is too old");
  set_command_result(1, "", "cat: no space\xff\nmore");
  EXPECT_EQ(prepare(), not_held + "cat: no space?");
  set_command_result(0, "");
  EXPECT_EQ(prepare(), not_held + "the clone tool exited without a result");
  set_command_result(64, "FreeBSD amd64\n");
  EXPECT_EQ(prepare(), not_linux + "FreeBSD amd64");
  status = {{"exited", false}};
  EXPECT_EQ(prepare(), not_held + "the operation timed out");
  unanswered = "guest-exec-status";
  EXPECT_EQ(prepare(), not_held + "its agent does not respond");
  refuse("guest-exec", errc::invalid_argument, "Failed to execute (No such file or directory)");
  EXPECT_EQ(prepare(), not_linux + "it has no /bin/sh");
}

TEST_F(identity, nothing_is_frozen_if_the_agent_could_not_release_it) {
  disabled = "guest-file-write";
  EXPECT_EQ(prepare(),
            "the guest agent blocks a command that is needed to give a clone its own identity: "
            "guest-file-write");
  agent_starts_ms = UINT64_MAX;
  EXPECT_EQ(prepare(),
            "no guest agent (qemu-guest-agent) was running, so clones would share keys, random "
            "numbers and addresses (`blixard guest --agent` adds the agent to the default guest)");
  EXPECT_THAT(commands, IsEmpty());
}

TEST_F(identity, renew_sends_the_identity_and_current_time_without_starting_a_process) {
  agent_starts_ms = 100;
  clone_tool_replies_ms = 400;
  EXPECT_EQ(renew(), "");
  EXPECT_LT(now_ms, 460U);
  EXPECT_THAT(commands, IsEmpty());
  EXPECT_THAT(open_files, IsEmpty());
  ASSERT_EQ(orders.size(), 1U);
  const auto& order = orders[0];
  EXPECT_EQ(order.what, clone_tool::verb::renew);
  EXPECT_EQ(order.unix_ms, fresh.unix_ms + agent_starts_ms);
  EXPECT_THAT(order.entropy, testing::Each('e'));
  EXPECT_STREQ(order.machine_id.data(), "1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d1d");
  EXPECT_STREQ(order.instance_id.data(), "the-uuid");
  EXPECT_STREQ(order.hostname.data(), "job-1");
  EXPECT_STREQ(order.links[0].network.data(), "default");
  EXPECT_THAT(order.links[0].address, ElementsAre(10, 77, 1, 5));
  EXPECT_THAT(order.links[0].address6,
              ElementsAre(0xfd, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 5));
  EXPECT_THAT(order.links[1].address, testing::Each(0));
}

TEST_F(identity, a_clone_uses_the_files_that_prepare_has_opened) {
  ASSERT_EQ(prepare(), "");
  refuse("guest-file-open", errc::invalid_argument, "No such file or directory");
  EXPECT_EQ(renew(), "");
  EXPECT_EQ(orders.size(), 1U);
  EXPECT_THAT(open_files, IsEmpty());
}

TEST_F(identity, a_clone_opens_the_files_if_prepare_could_not) {
  refuse("guest-file-open", errc::timeout, "it does not answer");
  ASSERT_EQ(prepare(), "");
  refusals.clear();
  EXPECT_EQ(renew(), "");
  EXPECT_EQ(orders.size(), 1U);
}

TEST_F(identity, the_answer_of_a_clone_tool_that_has_timed_out_is_no_renewal) {
  ASSERT_EQ(prepare(), "");
  has_tool_exited = true;
  EXPECT_EQ(renew(),
            "the clone did not get its own identity: its programs were not frozen when its memory "
            "was saved");
  ASSERT_EQ(prepare(), "");
  EXPECT_EQ(release(), "");
  EXPECT_THAT(orders, IsEmpty());
  EXPECT_THAT(open_files, IsEmpty());
}

TEST_F(identity, a_failed_renew_reports_the_reason_in_time_and_leaves_no_file_open) {
  const std::string not_renewed = "the clone did not get its own identity: ";
  clone_tool_reply = "/etc/blixard/renew.d/app has ended with 3";
  EXPECT_EQ(renew(), not_renewed + clone_tool_reply);
  clone_tool_replies_ms = UINT64_MAX;
  const auto began_ms = now_ms;
  EXPECT_EQ(renew(), not_renewed + "the operation timed out");
  EXPECT_EQ(now_ms, began_ms + identity_step::within_ms);
  EXPECT_LT(reads, 300);
  refuse("guest-file-write", errc::timeout, "it does not answer");
  EXPECT_EQ(renew(), not_renewed + "it does not answer");
  EXPECT_THAT(open_files, IsEmpty());
  refuse("guest-file-open", errc::invalid_argument, "No such file or directory");
  EXPECT_EQ(renew(), not_renewed + "its programs were not frozen when its memory was saved");
  agent_starts_ms = UINT64_MAX;
  EXPECT_EQ(renew(), not_renewed + "no agent runs");
}

TEST_F(identity, release_succeeds_if_nothing_is_frozen_and_keeps_trying_on_a_paused_guest) {
  EXPECT_EQ(release(), "");
  ASSERT_EQ(orders.size(), 1U);
  EXPECT_EQ(orders[0].what, clone_tool::verb::release);
  EXPECT_NE(orders[0].entropy, clone_tool::order{}.entropy);
  refuse("guest-file-open", errc::invalid_argument, "No such file or directory");
  EXPECT_EQ(release(), "");
  refuse("guest-file-open", errc::unavailable, "the guest is not running");
  EXPECT_EQ(release(),
            "the guest's processes could not be unfrozen, and will resume within a minute: the "
            "operation timed out");
  agent_starts_ms = UINT64_MAX;
  EXPECT_EQ(release(), "");
}

TEST_F(identity, release_starts_a_second_clone_tool_if_the_first_does_not_answer) {
  clone_tool_replies_ms = UINT64_MAX;
  set_command_result(0, clone_tool::recovered);
  EXPECT_EQ(release(), "the guest's processes could not be frozen: the clone tool died");
  EXPECT_LT(now_ms, 2 * identity_step::release_answer_ms);
  EXPECT_THAT(open_files, IsEmpty());
  ASSERT_EQ(commands.size(), 1U);
  const auto& words = commands[0].at("arg");
  EXPECT_EQ(decode_order(hex_decode(words.at(words.size() - 2).get<std::string>())).what,
            clone_tool::verb::release);
  set_command_result(0, clone_tool::done);
  EXPECT_EQ(release(), "") << "the first instance was only slow";
}

TEST(identity_of_a_vm, contains_the_hostname_and_the_guests_nics) {
  pb::Vm vm;
  vm.mutable_spec()->set_name("web");
  vm.add_nics()->set_address("10.77.0.5");
  EXPECT_EQ(identity_of(vm, "u", true).hostname, "web");
  EXPECT_EQ(identity_of(vm, "u", true).links.at(0).address, "10.77.0.5");
  EXPECT_TRUE(identity_of(vm, "u", false).links.empty());
  vm.mutable_spec()->mutable_first_boot()->set_hostname("www");
  EXPECT_EQ(identity_of(vm, "u", true).hostname, "www");
  EXPECT_NE(clone_entropy::now().random, clone_entropy::now().random);
}

}  // namespace
}  // namespace blixard::vm

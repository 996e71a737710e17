// Tests the channel to the guest agent, and the commands and file transfers that use it. The tests
// simulate the agent.
#include "runtime/vm/guest/agent.hpp"

#include <gtest/gtest.h>
#include <sys/socket.h>

#include <map>
#include <nlohmann/json.hpp>
#include <string>
#include <vector>

#include "messages/guest_limits.hpp"
#include "runtime/base/text/base64.hpp"
#include "runtime/guard/shared/record.hpp"
#include "runtime/vm/guest/agent_work.hpp"
#include "tests/unit/vm/support.hpp"

namespace blixard::vm {
namespace {

using texts = std::vector<std::string>;

TEST(agent_reader, truncates_a_long_string_and_keeps_the_fields_after_it) {
  agent_reader reader;
  const auto parsed =
      reader.feed(R"({"return":{"a":")" + std::string(agent_reader::line_max_bytes, 'x') +
                  R"(\"","exitcode":7}})" + "\n");
  ASSERT_EQ(parsed.size(), 1U);
  const auto kept = nlohmann::json::parse(parsed[0].text);
  EXPECT_EQ(kept["a"].get<std::string>().size(), agent_reader::text_max_bytes);
  EXPECT_EQ(kept["exitcode"], 7);
}

TEST(agent_reader, recovers_after_garbage) {
  agent_reader reader;
  const auto parsed =
      reader.feed(std::string(agent_reader::line_max_bytes, ' ') + "{\"return\":1}\n" +
                  "{\"half\n" + std::string(100'000, '[') + "\n{\"return\":2}\n");
  ASSERT_EQ(parsed.size(), 4U);
  for (std::size_t i = 0; i < 3; ++i) EXPECT_EQ(parsed[i].kind, qmp_kind::garbage);
  EXPECT_EQ(parsed[3].text, "2");
}

TEST(agent_reader, rejects_a_line_with_too_many_values) {
  const auto kind_of_list = [](std::size_t bytes) {
    std::string line = "{\"return\":[";
    while (line.size() < bytes) line += "1,";
    return agent_reader{}.feed(line + "1]}\n").at(0).kind;
  };
  EXPECT_EQ(kind_of_list(agent_reader::structure_max_bytes - 8), qmp_kind::result);
  EXPECT_EQ(kind_of_list(agent_reader::structure_max_bytes + 8), qmp_kind::garbage);
}

struct agent_channel : ::testing::Test {
  test::temp_dir dir;
  unique_fd listener = listen_unix(dir.path(), name_of::agent).value();
  unique_fd line;
  guest_agent channel{dir.path(), [](int) {}};
  std::uint64_t now_ms = 1000;
  texts answers;

  void submit(const std::string& command) {
    channel.submit(
        {.command = command},
        [this](const agent_response& a) {
          answers.emplace_back(a ? *a : to_string(a.error().code));
        },
        now_ms);
  }
  /// Runs the channel and returns the bytes that the agent has received since the last call.
  std::string received() {
    channel.work(now_ms);
    if (unique_fd next{::accept(listener.get(), nullptr, nullptr)}) line = std::move(next);
    std::string text(4096, '\0');
    const auto n = ::recv(line.get(), text.data(), text.size(), MSG_DONTWAIT);
    text.resize(static_cast<std::size_t>(std::max<ssize_t>(n, 0)));
    return text;
  }
  void reply(const std::string& value) const {
    const auto text = "{\"return\":" + value + "}\n";
    ::send(line.get(), text.data(), text.size(), MSG_NOSIGNAL);
  }
  void complete_sync() {
    const auto sync = nlohmann::json::parse(received().substr(1));
    reply("\"left over\"");
    EXPECT_EQ(received(), "");
    reply(sync["arguments"]["id"].dump());
  }
  /// Simulates an agent that receives the freeze command and does not reply until the snapshot has
  /// stopped waiting for it.
  void hang_in_freeze() {
    channel.freeze(agent_request{}.within_ms, now_ms);
    complete_sync();
    EXPECT_EQ(received(), request_line("guest-fsfreeze-freeze"));
    channel.work(now_ms = channel.deadline().value());
    channel.thaw(now_ms);
    for (; channel.holds_guest(); (void)received()) now_ms = channel.deadline().value();
  }
  static std::string request_line(const std::string& command) {
    return "{\"execute\":\"" + command + "\"}\n";
  }
};

TEST_F(agent_channel, sends_one_request_at_a_time_and_disconnects_when_idle) {
  submit("a");
  submit("b");
  complete_sync();
  EXPECT_EQ(received(), request_line("a"));
  reply("1");
  EXPECT_EQ(received(), request_line("b"));
  reply("2");
  EXPECT_EQ(received(), "");
  EXPECT_EQ(answers, (texts{"1", "2"}));
  channel.work(channel.deadline().value());
  EXPECT_FALSE(channel.deadline());
}

TEST_F(agent_channel, sends_no_command_to_an_agent_that_does_not_respond) {
  submit("guest-exec");
  submit("behind-it");
  EXPECT_EQ(received().find("guest-exec"), std::string::npos);
  now_ms = channel.deadline().value();
  EXPECT_EQ(received(), "");
  EXPECT_EQ(now_ms, 6000U);
  EXPECT_EQ(answers, (texts{"timeout", "unavailable"}));
}

TEST_F(agent_channel, does_not_mistake_a_late_reply_for_the_reply_to_the_next_request) {
  submit("slow");
  complete_sync();
  EXPECT_EQ(received(), request_line("slow"));
  channel.work(now_ms += 5000);
  submit("next");
  complete_sync();
  EXPECT_EQ(received(), request_line("next"));
  reply("2");
  channel.work(now_ms);
  EXPECT_EQ(answers, (texts{"timeout", "2"}));
}

TEST_F(agent_channel, sends_a_freeze_ahead_of_queued_requests_and_holds_them_until_the_thaw) {
  submit("a");
  channel.freeze(agent_request{}.within_ms, now_ms);
  complete_sync();
  EXPECT_EQ(received(), request_line("guest-fsfreeze-freeze"));
  reply("1");
  EXPECT_EQ(received(), "");
  EXPECT_EQ(channel.is_frozen(), true);
  channel.thaw(now_ms);
  EXPECT_EQ(received(), request_line("guest-fsfreeze-thaw"));
  reply("1");
  EXPECT_EQ(received(), request_line("a"));
}

TEST_F(agent_channel, thaws_a_guest_no_matter_how_late_its_agent_responds) {
  hang_in_freeze();
  for (const auto until_ms = now_ms + 600'000; now_ms < until_ms; (void)received())
    now_ms = channel.deadline().value();
  while (channel.deadline().value() != now_ms + guest_agent::thaw_later_ms) {
    now_ms = *channel.deadline();
    (void)received();
  }
  now_ms += guest_agent::thaw_later_ms;
  complete_sync();
  EXPECT_EQ(received(), request_line("guest-fsfreeze-thaw"));
  reply("1");
  channel.work(now_ms);
  channel.work(now_ms + guest_agent::idle_ms);
  EXPECT_FALSE(channel.deadline());
}

TEST_F(agent_channel, thaws_a_guest_that_an_earlier_process_has_left_frozen) {
  const auto restart = [&] {
    channel.reset();
    while (unique_fd{::accept(listener.get(), nullptr, nullptr)}) continue;
    channel.resume(now_ms);
  };
  hang_in_freeze();
  restart();
  complete_sync();
  EXPECT_EQ(received(), request_line("guest-fsfreeze-thaw"));
  reply("1");
  channel.work(now_ms);
  restart();
  EXPECT_FALSE(channel.holds_guest()) << "the agent has confirmed the thaw";
  hang_in_freeze();
  channel.forget_thaw();
  restart();
  EXPECT_FALSE(channel.holds_guest()) << "the guest has rebooted since the freeze";
}

TEST_F(agent_channel, does_not_mistake_a_late_thaw_reply_for_the_thaw_of_the_next_freeze) {
  hang_in_freeze();
  now_ms = channel.deadline().value();
  complete_sync();
  EXPECT_EQ(received(), request_line("guest-fsfreeze-thaw"));
  channel.freeze(agent_request{}.within_ms, now_ms);
  reply("1");
  EXPECT_EQ(received(), request_line("guest-fsfreeze-freeze"));
  EXPECT_TRUE(channel.holds_guest());
}

TEST_F(agent_channel, does_not_thaw_a_guest_that_has_exited) {
  hang_in_freeze();
  channel.work(now_ms = channel.deadline().value());
  channel.reset();
  channel.work(now_ms);
  EXPECT_FALSE(channel.deadline());
}

TEST_F(agent_channel, disconnects_from_an_agent_that_floods_the_channel) {
  for (const std::size_t more : {0U, 1U}) {
    submit("a");
    complete_sync();  // sends two lines; the reply below is the third
    EXPECT_EQ(received(), request_line("a"));
    const std::string noise(guest_agent::lines_max - 3 + more, '\n');
    ::send(line.get(), noise.data(), noise.size(), MSG_NOSIGNAL);
    reply("1");
    channel.work(now_ms);
    channel.work(now_ms = channel.deadline().value());
  }
  EXPECT_EQ(answers, (texts{"1", "timeout"}));
}

TEST_F(agent_channel, limits_queued_requests_and_fails_them_when_the_guest_exits) {
  for (std::size_t i = 0; i <= guest_agent::waiting_max; ++i) submit("a");
  EXPECT_EQ(answers, texts{"unavailable"});
  channel.reset();
  EXPECT_EQ(answers.size(), guest_agent::waiting_max + 1);
}

// ---------------------------------------------------------------- commands and files

struct agent_operations : ::testing::Test {
  std::map<std::string, agent_response> replies{{"guest-exec", R"({"pid":42})"},
                                                {"guest-exec-status", R"({"exited":false})"},
                                                {"guest-file-open", "7"},
                                                {"guest-file-seek", "{}"},
                                                {"guest-file-close", "{}"}};
  std::vector<agent_request> questions;
  std::uint64_t now_ms = 0;
  const agent_sender agent = [this](agent_request q, const agent_handler& done) {
    done(replies.at(q.command));
    questions.push_back(std::move(q));
  };

  guest_command::outcome run() {
    pb::GuestExec order;
    order.add_argv("df");
    order.add_argv("-h");
    order.set_input("in");
    order.set_timeout_ms(3000);
    guest_command command{agent, order, guest_command::output::kept, now_ms};
    while (const auto at = command.deadline()) command.work(now_ms = std::max(now_ms, *at));
    return command.end().value();
  }
  file_chunk::outcome transfer(std::uint32_t read_bytes, const std::string& data) {
    pb::GuestFile order;
    order.set_path("/f");
    order.set_offset(5);
    order.set_read_bytes(read_bytes);
    order.set_data(data);
    file_chunk chunk{agent, order};
    while (chunk.is_due()) chunk.work();
    return chunk.end().value();
  }
};

TEST_F(agent_operations, a_command_returns_its_exit_code_and_bounded_output) {
  replies["guest-exec-status"] = R"({"exited":true,"exitcode":3,"err-data":"bm8=","out-data":")" +
                                 base64_encode(std::string(guest_limits::output_bytes + 1, 'x')) +
                                 "\"}";
  const auto end = run().value();
  EXPECT_EQ(questions[0].arguments,
            R"({"arg":["-h"],"capture-output":true,"input-data":"aW4=","path":"df"})");
  EXPECT_EQ(end.exit_code(), 3U);
  EXPECT_EQ(end.err(), "no");
  EXPECT_EQ(end.out().size(), guest_limits::output_bytes);
  EXPECT_TRUE(end.truncated());
  replies["guest-exec-status"] = R"({"exited":true,"signal":9})";
  EXPECT_EQ(run().value().exit_code(), 137U);
}

TEST_F(agent_operations, a_command_is_killed_at_its_timeout) {
  EXPECT_EQ(run().error().code, errc::cancelled);
  EXPECT_EQ(now_ms, 3200U);
  EXPECT_NE(questions.at(questions.size() - 3).arguments.find("kill -KILL"), std::string::npos);
}

TEST_F(agent_operations, a_watched_command_reports_output_that_outlives_the_program) {
  int probes = 0;
  const auto is_held_open = [&](const agent_response& probe_started, int probe_exit_code) {
    probes = 0;
    const agent_sender guest = [&](const agent_request& q, const agent_handler& done) {
      const bool is_probe = q.arguments.find("kill -0") != std::string::npos;
      probes += is_probe ? 1 : 0;
      if (is_probe) return done(probe_started);
      if (q.arguments != R"({"pid":43})") return done(replies.at(q.command));
      done(R"({"exited":true,"exitcode":)" + std::to_string(probe_exit_code) + "}");
    };
    pb::GuestExec order;
    order.add_argv("start");
    order.set_timeout_ms(300'000);
    guest_command command{guest, order, guest_command::output::kept, now_ms};
    command.watch_program(now_ms);
    while (const auto at = command.deadline()) command.work(now_ms = std::max(now_ms, *at));
    return command.is_held_open();
  };
  EXPECT_TRUE(is_held_open(R"({"pid":43})", 42));
  EXPECT_EQ(probes, 1);
  EXPECT_FALSE(is_held_open(R"({"pid":43})", 0)) << "the program is still running";
  EXPECT_EQ(probes, 13) << "five probes in the first 33 s, then one every 30 s";
  EXPECT_FALSE(is_held_open(tl::unexpected(make_error(errc::invalid_argument, "no /bin/sh")), 0));
  EXPECT_EQ(probes, 1);
}

TEST_F(agent_operations, a_command_fails_unless_the_agent_reports_a_valid_exit_code) {
  for (const char* status : {R"({"exited":true})", R"({"exited":true,"exitcode":"0"})"}) {
    replies["guest-exec-status"] = status;
    EXPECT_EQ(run().error().code, errc::invalid_argument) << status;
  }
  replies["guest-exec-status"] = tl::unexpected(make_error(errc::invalid_argument, "no such pid"));
  EXPECT_EQ(run().error().code, errc::connection_lost);
  replies["guest-exec"] = "[]";
  EXPECT_EQ(run().error().code, errc::invalid_argument);
}

TEST_F(agent_operations, a_chunk_must_have_the_requested_length_and_the_file_is_always_closed) {
  replies["guest-file-read"] = R"({"count":2,"buf-b64":"bm8="})";
  EXPECT_EQ(transfer(2, "").value().data(), "no");
  EXPECT_EQ(questions[1].arguments, R"({"handle":7,"whence":0,"offset":5})");
  EXPECT_FALSE(transfer(1, ""));
  replies["guest-file-write"] = R"({"count":2})";
  EXPECT_EQ(transfer(0, "ab").value().bytes(), 2U);
  EXPECT_EQ(transfer(0, "abc").error().message,
            "the write was incomplete: is the guest's disk full?");
  EXPECT_EQ(questions.back().command, "guest-file-close");
  replies["guest-file-close"] = tl::unexpected(make_error(errc::invalid_argument, "no space"));
  EXPECT_EQ(transfer(0, "ab").error().message, "no space");
}

}  // namespace
}  // namespace blixard::vm

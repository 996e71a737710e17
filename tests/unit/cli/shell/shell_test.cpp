// Tests scripts run by the shell, and the mailbox between the shell and the node. Interactive
// terminal use is tested in tests/integration/cli.
#include "runtime/cli/shell/shell.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <atomic>
#include <cstdio>
#include <filesystem>
#include <fstream>
#include <sstream>
#include <thread>

#include "messages/schema/cluster.pb.h"
#include "runtime/base/os/home.hpp"
#include "runtime/cli/shell/driver.hpp"
#include "runtime/cli/shell/mailbox_port.hpp"

namespace blixard::shell {
namespace {

using cli::parse_command;
using cli::split_words;
using cli::task;
using client::reply;
using client::request;

slice encoded(const pb::Answer& a) { return slice::copy_of(a.SerializeAsString()); }

/// A fake node that answers immediately. `kv get missing` fails; everything else succeeds.
class shell_test : public testing::Test {
 protected:
  shell_test()
      : port_([this](const request& r, const mailbox_port::answer_fn& done) {
          ++request_count_;
          pb::Answer a;
          a.set_index(5);
          pb::Query q;
          if (r.kind == frame_kind::query &&
              q.ParseFromArray(r.body.data(), static_cast<int>(r.body.size())) && q.has_kv_get()) {
            if (q.kv_get().key() == "missing") {
              a.set_error(static_cast<std::uint32_t>(errc::not_found));
              a.set_message("no key missing");
            }
            a.mutable_kv()->set_value("value of " + q.kv_get().key());
          }
          done(encoded(a));
        }) {
    auto pattern = std::filesystem::temp_directory_path() / "blixard-shell-XXXXXX";
    std::string name = pattern.string();
    dir_ = ::mkdtemp(name.data());
  }
  ~shell_test() override { std::filesystem::remove_all(dir_); }

  std::string file(const std::string& name, const std::string& text) {
    std::ofstream(dir_ / name) << text;
    return (dir_ / name).string();
  }

  int run(const std::string& script) {
    const auto in = file("in", script);
    shell_options o;
    o.in = std::fopen(in.c_str(), "r");
    o.out = std::fopen((dir_ / "out").c_str(), "w");
    o.err = std::fopen((dir_ / "err").c_str(), "w");
    o.script_answers_json = json_;
    const int code = run_shell(port_, o);
    std::fclose(o.in);
    std::fclose(o.out);
    std::fclose(o.err);
    return code;
  }

  std::string read(const std::string& name) {
    std::ifstream in(dir_ / name);
    return {std::istreambuf_iterator<char>(in), {}};
  }

  std::filesystem::path dir_;
  bool json_ = false;
  std::atomic<int> request_count_{0};
  mailbox_port port_;
};

TEST_F(shell_test, a_script_runs_to_its_end_without_prompt_or_colour) {
  EXPECT_EQ(run("# a comment\n\nkv get a\nkv get b\n"), 0);
  EXPECT_EQ(read("out"), "value of a\nvalue of b\n");
  EXPECT_EQ(read("err"), "");
}

TEST_F(shell_test, a_script_stops_at_the_first_error_with_its_exit_code) {
  EXPECT_EQ(run("kv get a\nkv get missing\nkv get b\n"), 3);
  EXPECT_EQ(read("out"), "value of a\n");
  EXPECT_EQ(read("err"), "error: no key missing (not_found)\nnote: in line 2 of the input\n");
  EXPECT_EQ(run("kv gte a\nkv get b\n"), 2);
  EXPECT_EQ(request_count_, 2) << "a line after the error was run";
}

TEST_F(shell_test, quit_and_exit_end_a_script) {
  for (const std::string leave : {"quit", "exit"}) {
    EXPECT_EQ(run("kv get a\n" + leave + "\nkv get b\n"), 0);
    EXPECT_EQ(read("out"), "value of a\n");
  }
}

TEST_F(shell_test, the_last_line_needs_no_newline) {
  EXPECT_EQ(run("kv get a\nkv get ab"), 0);
  EXPECT_EQ(read("out"), "value of a\nvalue of ab\n");
  EXPECT_EQ(run("kv get a\n  "), 0) << "trailing whitespace is not a command";
}

TEST_F(shell_test, a_script_that_is_not_utf8_gets_one_note) {
  EXPECT_EQ(run("kv get M\xFCller\nkv get M\xFCller\n"), 0);
  EXPECT_EQ(read("err"),
            "note: input that is not UTF-8 is read as raw bytes; save text as UTF-8\n");
}

TEST_F(shell_test, accepts_a_bom_and_crlf_but_rejects_utf16) {
  const std::string mark = "\xEF\xBB\xBF";
  EXPECT_EQ(run(mark + "kv get a\r\nkv get b\r\n"), 0);
  EXPECT_EQ(read("out"), "value of a\nvalue of b\n");
  EXPECT_EQ(run("source " + file("marked.blx", mark + "kv get a\r\n")), 0);
  const std::string wide("\xFF\xFEk\0v\0\n\0", 8);
  EXPECT_EQ(run(wide), 2);
  EXPECT_NE(read("err").find("hint: save it as UTF-8"), std::string::npos) << read("err");
  EXPECT_EQ(run(wide.substr(2)), 2) << "UTF-16 without a byte order mark";
  EXPECT_NE(read("err").find("the line is not UTF-8"), std::string::npos) << read("err");
  EXPECT_EQ(run("#caf\xE9\nkv get a\n"), 0) << "a comment may contain any bytes";
}

TEST_F(shell_test, a_sourced_file_needs_no_final_newline) {
  EXPECT_EQ(run("source " + file("inner.blx", "kv get a\nkv get b") + "\n"), 0);
  EXPECT_EQ(read("out"), "value of a\nvalue of b\n");
}

TEST_F(shell_test, in_json_mode_a_script_prints_only_json) {
  json_ = true;
  for (const auto& [script, code] :
       {std::pair{"kv get a -o table\nhelp kv\nkv get missing\n", 3},
        std::pair{"kv get a\nkv gte a\n", 2}, std::pair{"kv get a\nkv get 'a\n", 2},
        std::pair{"kv get a\nsource /nonexistent\n", 3}}) {
    EXPECT_EQ(run(script), code) << script;
    EXPECT_EQ(read("err"), "");
    std::istringstream lines(read("out"));
    std::string line;
    std::string last;
    while (std::getline(lines, line)) {
      EXPECT_TRUE(line.starts_with("{\"op\":\"") && line.ends_with('}')) << line;
      last = line;
    }
    EXPECT_NE(last.find(R"("op":"fail")"), std::string::npos) << read("out");
    EXPECT_TRUE(
        last.ends_with(std::string(",\"line\":") +
                       (code == 3 && last.find("missing") != std::string::npos ? "3}" : "2}")))
        << last;
  }
}

TEST_F(shell_test, a_sourced_file_stops_at_an_error_and_reports_the_line) {
  const auto inner = file("inner.blx", "kv get a\n\nkv get missing\nkv get b\n");
  EXPECT_EQ(run("source " + inner + "\nkv get c\n"), 3);
  EXPECT_EQ(read("out"), "value of a\n");
  EXPECT_NE(read("err").find("inner.blx, line 3"), std::string::npos) << read("err");
}

TEST_F(shell_test, recursive_sourcing_is_limited) {
  const auto path = (dir_ / "loop.blx").string();
  file("loop.blx", "source " + path + "\n");
  EXPECT_EQ(run("source " + path + "\n"), 2);
  EXPECT_NE(read("err").find("too deeply"), std::string::npos);
}

TEST_F(shell_test, sourcing_a_missing_file_is_an_error) {
  EXPECT_EQ(run("source /nonexistent/file\n"), 3);
  EXPECT_NE(read("err").find("No such file"), std::string::npos);
}

TEST_F(shell_test, sourcing_a_directory_is_an_error) {
  EXPECT_EQ(run("source " + dir_.string() + "\n"), 3);
  EXPECT_NE(read("err").find("Is a directory"), std::string::npos) << read("err");
}

TEST_F(shell_test, a_binary_value_is_printed_unchanged) {
  file("odd.blx", std::string("kv get 'a\0b\x1b'\n", 14));
  EXPECT_EQ(run("source " + (dir_ / "odd.blx").string() + "\n"), 0);
  EXPECT_EQ(read("out"), std::string("value of a\0b\x1b\n", 14))
      << "output is escaped only on a terminal";
}

TEST_F(shell_test, json_output_and_timing_in_a_script) {
  EXPECT_EQ(run("timing on\nkv get a -o json\n"), 0);
  EXPECT_NE(read("out").find(R"({"op":"ok","index":5)"), std::string::npos) << read("out");
  EXPECT_NE(read("err").find("time: "), std::string::npos);
}

TEST_F(shell_test, a_stop_descriptor_ends_a_script_that_waits_for_input) {
  int stop[2];
  int in[2];
  ASSERT_EQ(::pipe(stop), 0);
  ASSERT_EQ(::pipe(in), 0);
  ASSERT_EQ(::write(stop[1], "x", 1), 1);
  shell_options o;
  o.in = ::fdopen(in[0], "r");
  o.stop_fd = stop[0];
  EXPECT_EQ(run_shell(port_, o), 0);  // would block forever if stop_fd were ignored
  std::fclose(o.in);
  for (const int fd : {stop[0], stop[1], in[1]}) ::close(fd);
}

TEST(driver, the_timeout_starts_after_the_confirmation_prompt) {
  pb::Answer done;
  mailbox_port port([&](const request& r, const mailbox_port::answer_fn& answer) {
    EXPECT_EQ(r.timeout_ms, 50u) << "the full timeout, however long the prompt took";
    answer(encoded(done));
  });
  driver_hooks hooks;
  hooks.confirm = [](const std::string&) {
    const auto until = system_clock().mono_ms + 60;
    while (system_clock().mono_ms < until) std::this_thread::yield();
    return true;
  };
  task t(*parse_command(*split_words("vm delete a b")), {}, 50);
  EXPECT_TRUE(run_task(port, std::move(t), hooks).ok());
}

TEST(mailbox_port, answers_from_another_thread_are_delivered_on_the_calling_thread) {
  std::vector<std::thread> threads;
  mailbox_port port([&](const request&, const mailbox_port::answer_fn& done) {
    threads.emplace_back([done] {
      pb::Answer a;
      a.set_index(9);
      done(encoded(a));
    });
  });
  for (int i = 0; i < 50; ++i) {
    request r;
    r.timeout_ms = 10'000;
    const auto result = ask_once(port, r);
    EXPECT_EQ(result.index, log_index{9});
  }
  for (auto& t : threads) t.join();
}

TEST(mailbox_port, times_out_if_the_node_does_not_answer) {
  mailbox_port port([](const request&, const mailbox_port::answer_fn&) {});
  request r;
  r.timeout_ms = 20;
  EXPECT_EQ(ask_once(port, r).failure.code, errc::timeout);
}

TEST(mailbox_port, an_answer_after_the_port_is_destroyed_is_ignored) {
  mailbox_port::answer_fn late;
  {
    mailbox_port port([&](const request&, const mailbox_port::answer_fn& done) { late = done; });
    port.submit({}, [](const reply&) { FAIL() << "called after the port was destroyed"; });
  }
  late(encoded({}));
}

TEST(mailbox_port, a_cancelled_call_gets_no_callback) {
  mailbox_port::answer_fn answer;
  mailbox_port port([&](const request&, const mailbox_port::answer_fn& done) { answer = done; });
  const auto id = port.submit({}, [](const reply&) { FAIL() << "called after cancel"; });
  port.cancel(id);
  answer(encoded({}));
  port.process();
  EXPECT_EQ(port.wait_ms(), -1);
}

TEST(history, the_file_is_set_by_an_environment_variable) {
  ::setenv("BLIXARD_HISTORY", "/tmp/h", 1);
  EXPECT_EQ(default_history_file(), "/tmp/h");
  ::setenv("BLIXARD_HISTORY", "~/h", 1);
  EXPECT_EQ(default_history_file(), home_directory() + "/h");
  ::unsetenv("BLIXARD_HISTORY");
}

TEST(history, has_a_default_file_when_home_is_unset) {
  const auto before = home_directory();
  for (const char* none : {"XDG_STATE_HOME", "HOME"}) ::unsetenv(none);
  EXPECT_EQ(default_history_file(), expand_home("~/.blixard_history", home_directory()));
  ::setenv("HOME", before.c_str(), 1);
}

TEST(driver, retries_if_the_node_gives_a_retry_delay_within_the_timeout) {
  const auto attempts = [](std::uint32_t retry_after_ms, errc expected_code) {
    int times = 0;
    mailbox_port port([&](const request&, const mailbox_port::answer_fn& done) {
      pb::Answer a;
      if (++times < 3) a.set_error(static_cast<std::uint32_t>(errc::overloaded));
      a.set_retry_after_ms(retry_after_ms);
      done(encoded(a));
    });
    task t(*parse_command(*split_words("quota delete shop")), {}, 60'000);
    EXPECT_EQ(run_task(port, std::move(t), {}).failure.code, expected_code);
    return times;
  };
  EXPECT_EQ(attempts(1, errc::ok), 3);
  EXPECT_EQ(attempts(0, errc::overloaded), 1);
  EXPECT_EQ(attempts(60'000, errc::overloaded), 1);
}

}  // namespace
}  // namespace blixard::shell

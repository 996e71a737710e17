// `ctl --jsonl`: one command per input line, exactly one JSON answer per line
// (runtime/cli/README.md, "Answers").
//
//   plain lines   as if one ran after the other; answers in order. Writes of keys that follow each
//                 other are sent ahead, in order on one connection: nobody can tell the difference,
//                 and they share the log's syncs
//   JSON lines    {"id":7,"cmd":"kv get k","timeout_ms":1000,"client":"c1","seq":12}: run at
//                 once, up to 256 at a time, answered as they end; "cmd" may be an array of words
//
// `id` is any JSON value and is echoed. A line that cannot be run is answered like one that failed.
// Input is not read while 256 lines are open (running, or plain ones waiting for their turn). The
// last line needs no line end. Lines are text as editors save it (script_lines.hpp).
//
// No I/O and no clock of its own: bytes and times come in, lines go out through `emit`.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <list>
#include <optional>
#include <string>
#include <string_view>

#include "runtime/cli/core/node_names.hpp"
#include "runtime/cli/core/task.hpp"
#include "runtime/client/port.hpp"

namespace blixard::shell {

struct jsonl_options {
  std::uint32_t timeout_ms = 10'000;  // of lines that say none
  std::size_t open_max = 256;         // running or waiting
  std::size_t ahead_max = 128;        // of these, plain ones that are sent ahead
  std::size_t line_max_bytes = 8 * 1024 * 1024;
};

class jsonl_session {
 public:
  using emit_fn = std::function<void(const std::string& line)>;  // without the line end

  /// `p` and `emit` must outlive the session; `emit` is called from all members.
  jsonl_session(client::port& p, jsonl_options options, emit_fn emit);
  ~jsonl_session();
  jsonl_session(const jsonl_session&) = delete;
  jsonl_session& operator=(const jsonl_session&) = delete;

  /// Bytes of input, cut anywhere. May be called only while wants_input().
  void feed(std::string_view bytes, cli::task_clock now);
  void end_of_input(cli::task_clock now);
  /// Runs timers that are due. Call it after port::process, too: it continues what that finished.
  void turn(cli::task_clock now);

  [[nodiscard]] bool wants_input() const noexcept;
  /// True when input has ended and every line is answered.
  [[nodiscard]] bool finished() const noexcept;
  /// Exit code of the first command that failed; 0: none did.
  [[nodiscard]] int first_failure() const noexcept { return first_failure_; }
  /// Milliseconds until turn() is due, -1: not by time.
  [[nodiscard]] int wait_ms(std::uint64_t now_ms) const;

 private:
  struct line_spec;
  struct running;
  /// A plain line until its turn comes.
  struct waiting {
    tl::expected<std::vector<std::string>, error> words;  // answered with the error instead
    bool writes_key = false;
  };

  void take_lines(cli::task_clock now);
  void take_line(std::string_view line, cli::task_clock now);
  void start(line_spec spec, cli::task_clock now);
  void number_nodes(std::list<running>::iterator at, cli::operation_id op, cli::names_from whom);
  void step(std::list<running>::iterator at, cli::task::step s);
  void finish(std::list<running>::iterator at, const cli::command_result& r);
  void answer_plain_in_order();
  void refuse(const error& e, std::string_view id);
  void add_plain(tl::expected<std::vector<std::string>, error> words, cli::task_clock now);
  void take_overlong(cli::task_clock now);
  [[nodiscard]] bool is_next_due() const;
  void start_next_plain(cli::task_clock now);

  client::port& port_;
  jsonl_options options_;
  emit_fn emit_;
  std::string input_;
  bool skipping_ = false;  // the rest of a line that was too long
  bool ended_ = false;
  std::size_t plain_running_ = 0;
  bool all_write_keys_ = true;  // of the plain ones that run
  bool careful_ = false;  // an outcome is unknown: nothing goes ahead until the rest is answered
  int first_failure_ = 0;
  std::deque<waiting> plain_;  // waiting for their turn
  std::list<running> running_;
  cli::task_clock now_;  // of the current turn
};

}  // namespace blixard::shell

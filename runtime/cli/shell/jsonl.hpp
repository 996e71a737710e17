// `ctl --jsonl`: reads one command per line and writes exactly one JSON answer for each
// (apps/manual/reference/cli.md, "JSON lines").
//
//  plain lines   Behave as if they ran one after another, and are answered in order. Consecutive
//                key writes are pipelined in order on one connection. The results are the same,
//                but the writes share the log's disk syncs.
//  JSON lines    {"id":7,"cmd":"kv get k","timeout_ms":1000,"client":"c1","seq":12}. Up to 256 run
//                in parallel, and each is answered when it finishes. "cmd" may be an array.
//
// `id` can be any JSON value and is echoed. An invalid line is answered like a failed command. No
// input is read while 256 lines are running or queued. The last line needs no newline. See
// script_lines.hpp for the accepted encodings.
//
// The session does no I/O and has no clock: the owner passes in bytes and times, and receives the
// answers through `emit`.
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
  std::uint32_t timeout_ms = 10'000;  // for lines that specify none
  std::size_t lines_max = 256;        // lines that are running or queued
  std::size_t pipelined_max = 128;    // pipelined plain lines among them
  std::size_t line_max_bytes = 8 * 1024 * 1024;
};

class jsonl_session {
 public:
  using emit_fn = std::function<void(const std::string& line)>;  // without the newline

  /// `p` must outlive the session. Any member function may call `emit`.
  jsonl_session(client::port& p, jsonl_options options, emit_fn emit);
  ~jsonl_session();
  jsonl_session(const jsonl_session&) = delete;
  jsonl_session& operator=(const jsonl_session&) = delete;

  /// Adds input, which may be split anywhere. Call this only while wants_input() is true.
  void feed(std::string_view bytes, cli::task_clock now);
  void end_of_input(cli::task_clock now);
  /// Runs the timers that are due. Also call it after port::process(), to start the lines that were
  /// waiting for those replies.
  void turn(cli::task_clock now);

  [[nodiscard]] bool wants_input() const noexcept;
  /// Returns true if the input has ended and every line is answered.
  [[nodiscard]] bool finished() const noexcept;
  /// Returns the exit code of the first failed command, or 0 if none has failed.
  [[nodiscard]] int first_failure() const noexcept { return first_failure_; }
  /// Returns the milliseconds until turn() is due, or -1 if no timer is set.
  [[nodiscard]] int wait_ms(std::uint64_t now_ms) const;

 private:
  struct line_spec;
  struct running_line;
  /// A queued plain line.
  struct queued_line {
    tl::expected<std::vector<std::string>, error> words;  // an error becomes the line's answer
    bool writes_key = false;
  };

  void process_buffered_lines(cli::task_clock now);
  void process_line(std::string_view line, cli::task_clock now);
  void start(line_spec spec, cli::task_clock now);
  void resolve_nodes(std::list<running_line>::iterator at, cli::operation_id op,
                     cli::names_from names_source);
  void step(std::list<running_line>::iterator at, cli::task::step s);
  void finish(std::list<running_line>::iterator at, const cli::command_result& r);
  void answer_plain_in_order();
  void refuse(const error& e, std::string_view id);
  void add_plain(tl::expected<std::vector<std::string>, error> words, cli::task_clock now);
  void reject_overlong_line(cli::task_clock now);
  [[nodiscard]] bool can_start_next_plain() const;
  void start_next_plain(cli::task_clock now);

  client::port& port_;
  jsonl_options options_;
  emit_fn emit_;
  std::string input_;
  bool skipping_ = false;  // discarding the rest of an overlong line
  bool input_ended_ = false;
  std::size_t plain_running_ = 0;
  bool all_write_keys_ = true;  // all running plain lines are key writes
  /// An outcome is unknown, so pipelining is paused until all running plain lines are answered.
  bool is_pipelining_paused_ = false;
  int first_failure_ = 0;
  std::deque<queued_line> plain_queue_;  // queued plain lines
  std::list<running_line> running_;
  cli::task_clock now_;  // the time of the current turn
};

}  // namespace blixard::shell

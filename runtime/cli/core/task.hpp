// One command in progress, as a pure machine: it says what to do next and is told what came of it.
//
//            ┌────────── send(request) ──────────┐
//   start() ─┤                                   ├─► on_reply() ─► ... ─► finish(result)
//            ├─ wait(ms) ─► on_timer() ─► ...    ┤
//            └─ ask(question) ─► on_choice() ─►  ┘
//
// Most commands are one request. `wait vm` asks until a phase is reached, `vm logs --follow` asks
// for ever and gives partial results; what takes several requests at once, or runs again and again,
// is a procedure (procedure.hpp). The same machine is driven by ctl, by JSON lines (many at a time)
// and by the shell. Times are milliseconds of any monotonic clock of the caller.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "runtime/cli/core/commands.hpp"
#include "runtime/cli/core/format.hpp"
#include "runtime/client/port.hpp"

namespace blixard::cli {

/// Times at which a task is told something.
struct task_clock {
  std::uint64_t mono_ms = 0;  // monotonic
  std::int64_t wall_ms = 0;   // unix, goes into commands as the proposer's time
};

/// Operation id of a command (pb::Command.client, seq): a repeated one is answered with the first
/// result.
struct operation_id {
  std::string client;  // empty: none
  std::uint64_t seq = 0;
};

/// Who waits for a command.
enum class caller : std::uint8_t {
  person,   // or a script of one: wants to be asked, and to hear when it is done
  program,  // JSON lines: wants the first answer, and never a question
};

class procedure;

class task {
 public:
  struct step {
    enum class kind : std::uint8_t { send, wait, ask, finish };
    kind what = kind::finish;
    std::vector<request> send;  // with send; none: answers are still to come
    std::uint32_t wait_ms = 0;  // with wait, and with send where it is not 0: on_timer() after it
    std::optional<command_result> result;  // with finish; with others: a partial one, to show
    std::string note;                      // to tell a person at once
    std::string progress;                  // the same, in the place of the one before
    std::string question;                  // with ask: yes or no?
  };

  /// `timeout_ms` of the whole, unless the command has a --timeout of its own.
  /// @pre inv.spec->act is no matter of the shell's: timing, source, quit.
  task(invocation inv, operation_id op, std::uint32_t timeout_ms, caller who = caller::person);
  ~task();
  task(task&&) noexcept;
  task& operator=(task&&) noexcept;

  [[nodiscard]] step start(task_clock now);
  /// `which`: of the requests that this task gave out, counted from 0.
  [[nodiscard]] step on_reply(const reply& r, task_clock now, std::size_t which = 0);
  [[nodiscard]] step on_timer(task_clock now);
  [[nodiscard]] step on_choice(bool yes, task_clock now);
  /// Somebody has ended it half way: what is still to be sent, so that nothing of it stays with
  /// nodes. Nobody has to wait for the answers.
  [[nodiscard]] std::vector<request> last_words();
  /// Instead of these: a hint that leads to what the cluster goes on with. Empty: nothing does.
  [[nodiscard]] std::string what_goes_on() const;

  /// What is run; of `watch`, the command that is watched.
  [[nodiscard]] const invocation& shown() const noexcept { return inner_; }
  /// True for a task that has no end of its own (`vm logs --follow`, `watch`).
  [[nodiscard]] bool endless() const noexcept { return endless_; }

 private:
  void make_procedure_of(const invocation& inv);
  [[nodiscard]] step ask(task_clock now);
  [[nodiscard]] step again_after(std::uint32_t ms);
  [[nodiscard]] static step finish(command_result r);
  [[nodiscard]] step on_wait_reply(command_result r, task_clock now);
  [[nodiscard]] step finish_logs(command_result r);
  [[nodiscard]] step on_follow_reply(command_result r);
  [[nodiscard]] step go_on_following(command_result r);
  [[nodiscard]] step compare_last_lines(const command_result& r);
  [[nodiscard]] step on_settling_reply(command_result r, task_clock now);
  [[nodiscard]] std::uint32_t left_ms(task_clock now) const;

  invocation outer_;
  invocation inner_;
  action act_;
  operation_id op_;
  std::uint32_t timeout_ms_;
  caller who_;
  std::unique_ptr<procedure> procedure_;  // does it all, where there is one
  std::uint64_t deadline_ms_ = 0;
  bool endless_ = false;
  std::optional<error> broken_;    // flags that do not make sense; told at start
  std::vector<std::string> seen_;  // the console lines of the last follow answer
  std::string seen_phase_;         // of the last look of `wait vm` that was answered
  std::string seen_reason_;
  std::string seen_fix_;
  bool first_answer_ = true;
  bool lost_ = false;       // nobody could tell of the console the last time
  bool open_line_ = false;  // what was shown of it ended within a line
  node_id told_by_;         // that has it
  bool applied_ = false;    // the command was; what is asked for now is what came of it
  log_index index_;         // of the command
};

/// The lines of `now` that are new after `before`, where both are the tail of the same growing
/// text: what follows the longest end of `before` that `now` begins with.
[[nodiscard]] std::vector<std::string> new_lines(const std::vector<std::string>& before,
                                                 const std::vector<std::string>& now);

}  // namespace blixard::cli

// One running command, as a pure state machine. Each call returns the next step; the driver
// performs that step and reports the outcome.
//
//           ┌────────── send(request) ───────────────┐
//  start() ─┤                                        ├─► on_reply() ─► ... ─► finish(result)
//           ├─ wait(ms) ─► on_timer() ─► ...         ┤
//           └─ ask(question) ─► on_confirmation() ─► ┘
//
// Most commands are a single request. `wait vm` polls until a phase is reached, and `vm logs
// --follow` polls forever and produces partial results. Anything more complex is delegated to a
// procedure (procedure.hpp). A person may first be asked to confirm (confirmation.hpp). ctl, JSON
// lines (many tasks in parallel) and the shell all drive this same state machine. Times are
// milliseconds on any monotonic clock that the driver chooses.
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

/// The current time, which the driver passes to every call.
struct task_clock {
  std::uint64_t mono_ms = 0;  // monotonic
  std::int64_t wall_ms = 0;   // Unix time; stored in commands as the proposer's time
};

/// The operation ID of a command (pb::Command.client and seq). A command that is repeated with the
/// same ID gets the first result again.
struct operation_id {
  std::string client;  // empty if there is no ID
  std::uint64_t seq = 0;
};

/// The kind of client that runs a command.
enum class caller : std::uint8_t {
  person,   // a user or a shell script: may be asked to confirm, and waits for completion
  program,  // JSON lines: gets the first answer and is never asked to confirm
};

class procedure;

class task {
 public:
  struct step {
    enum class kind : std::uint8_t { send, wait, ask, finish };
    kind what = kind::finish;
    std::vector<request> send;  // for `send`; empty means wait for outstanding replies
    // Calls on_timer() after this delay. Applies to `wait`, and to `send` if it is not 0.
    std::uint32_t wait_ms = 0;
    std::optional<command_result> result;  // final for `finish`, otherwise a partial result
    std::string note;                      // a message to show to the user immediately
    std::string progress;                  // like `note`, but replaces the previous progress line
    std::string question;                  // for `ask`: its last line is a yes/no question
  };

  /// `timeout_ms` limits the whole command, unless the command has its own --timeout. @pre the
  /// command is not a shell built-in (timing, source, quit).
  task(invocation inv, operation_id op, std::uint32_t timeout_ms, caller who = caller::person);
  ~task();
  task(task&&) noexcept;
  task& operator=(task&&) noexcept;

  [[nodiscard]] step start(task_clock now);
  /// `which` is the index of the answered request among all requests of this task, starting at 0.
  [[nodiscard]] step on_reply(const reply& r, task_clock now, std::size_t which = 0);
  [[nodiscard]] step on_timer(task_clock now);
  [[nodiscard]] step on_confirmation(bool yes, task_clock now);
  /// After an interruption, returns the requests that release the command's resources on the nodes.
  /// The caller does not have to wait for the replies.
  [[nodiscard]] std::vector<request> cleanup_requests();
  /// After an interruption, returns a hint about work that continues in the cluster, or an empty
  /// string. If there is a hint, the driver shows it instead of sending cleanup_requests().
  [[nodiscard]] std::string background_hint() const;

  /// Returns the command whose output is shown. For `watch`, that is the watched command.
  [[nodiscard]] const invocation& shown() const noexcept { return shown_command_; }
  /// Returns true if the task runs until it is interrupted (`vm logs --follow`, `watch`).
  [[nodiscard]] bool endless() const noexcept { return endless_; }

 private:
  void select_procedure(const invocation& inv);
  [[nodiscard]] step begin(task_clock now);
  /// Passes on a step of the confirmation, and begins the command when that has succeeded.
  [[nodiscard]] step confirming(step next, task_clock now);
  [[nodiscard]] step on_level(command_result status, task_clock now);
  [[nodiscard]] step on_own_reply(command_result result, task_clock now);
  /// Applies --wait and --no-wait to a step, and counts its requests.
  [[nodiscard]] step with_waiting(step next, task_clock now);
  /// Collects the notes of a procedure, and adds them to its result.
  [[nodiscard]] step with_notes(step next);
  [[nodiscard]] step ask(task_clock now);
  [[nodiscard]] step poll_after(std::uint32_t ms);
  [[nodiscard]] static step finish(command_result r);
  [[nodiscard]] step on_wait_reply(command_result r, task_clock now);
  [[nodiscard]] step finish_logs(command_result r);
  [[nodiscard]] step on_follow_reply(command_result r);
  [[nodiscard]] step follow_by_cursor(command_result r);
  [[nodiscard]] step on_settling_reply(command_result r, task_clock now);
  [[nodiscard]] std::uint32_t left_ms(task_clock now) const;

  invocation typed_command_;
  invocation shown_command_;
  action act_;
  operation_id op_;
  std::uint32_t timeout_ms_;
  caller caller_;
  std::unique_ptr<procedure> confirmation_;  // if set, handles all steps before the command's own
  std::unique_ptr<procedure> procedure_;     // if set, handles all steps
  std::optional<step> held_;                 // the first step, until the feature level is known
  std::size_t sent_ = 0;                     // requests so far
  std::size_t answered_ = 0;
  std::size_t sent_before_procedure_ = 0;
  bool is_following_ = false;  // the command has succeeded, and --wait follows its work
  std::uint64_t deadline_ms_ = 0;
  bool endless_ = false;
  std::optional<error> flag_error_;  // invalid flags; reported by start()
  std::string last_phase_;           // from the last successful poll of `wait vm`
  std::vector<std::string> notes_;
  std::string last_reason_;
  std::string last_fix_;
  bool contact_lost_ = false;     // the last console request failed
  bool line_unfinished_ = false;  // the output shown so far ends in the middle of a line
  node_id console_node_;          // the node that sent the last console output
  bool applied_ = false;          // the command was applied; the task is polling for its effect
  log_index index_;               // the command's log index
};

}  // namespace blixard::cli

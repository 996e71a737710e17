// Operations that need several guest agent requests: running a command, and reading or writing a
// chunk of a file. Both are pure state machines; the caller supplies the send function and the
// time.
//
//   command   guest-exec ─► guest-exec-status, until it exits ─► (on timeout: kill it)
//   chunk     guest-file-open ─► -seek ─► -read or -write ─► -close
//
// The agent returns a command's output only after the command has exited and every process has
// closed that output. The agent can neither kill a command nor report which of the two is missing,
// so further commands do that. Each chunk opens and closes the file, so a client that disconnects
// leaves no file open.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <tl/expected.hpp>

#include "messages/schema/guest.pb.h"
#include "runtime/vm/guest/agent.hpp"

namespace blixard::vm {

using agent_sender = std::function<void(agent_request, agent_handler)>;

/// One agent request whose response is polled. May be destroyed before the response arrives.
class agent_call {
 public:
  explicit agent_call(agent_sender by) : sender_(std::move(by)) {}

  /// Sends a request. The response to any earlier request is discarded.
  void submit(agent_request request);
  [[nodiscard]] bool is_open() const noexcept { return answer_ != nullptr; }
  [[nodiscard]] bool is_answered() const noexcept { return answer_ && answer_->has_value(); }
  [[nodiscard]] std::optional<agent_response> take();
  [[nodiscard]] const agent_sender& sender() const noexcept { return sender_; }

 private:
  agent_sender sender_;
  std::shared_ptr<std::optional<agent_response>> answer_;
};

class guest_command {
 public:
  /// Errors: those of agent_response if the command did not start or its status was unavailable at
  /// the timeout; errc::cancelled if it was killed; errc::connection_lost if the agent lost track
  /// of it.
  using outcome = tl::expected<pb::GuestOutput, error>;
  enum class output : bool { dropped, kept };

  /// Uses only argv, input and timeout_ms of `order`. @pre argv is not empty.
  guest_command(agent_sender by, const pb::GuestExec& order, output what, std::uint64_t now_ms);

  void work(std::uint64_t now_ms);
  /// Enables is_held_open(), which costs a short command in the guest from time to time.
  void watch_program(std::uint64_t now_ms) noexcept {
    next_probe_ms_ = now_ms + probe_interval_ms_;
  }
  /// Returns true if the program has exited, but a process that it started holds its output open.
  [[nodiscard]] bool is_held_open() const noexcept { return is_held_open_; }
  /// Makes the command time out immediately.
  void cancel() noexcept { deadline_ms_ = next_ms_ = 0; }
  /// Returns when work() must be called, besides after each agent response. 0 means immediately.
  [[nodiscard]] std::optional<std::uint64_t> deadline() const;
  /// Returns the result, or nullopt while the command is running.
  [[nodiscard]] const std::optional<outcome>& end() const noexcept { return outcome_; }

 private:
  enum class stage : std::uint8_t { starting, running, killing };
  void on_started(const agent_response& a, std::uint64_t now_ms);
  void on_status(const agent_response& a, std::uint64_t now_ms);
  void request_status(std::int64_t pid);
  void start_probe(std::uint64_t now_ms);
  void work_on_probe(std::uint64_t now_ms);

  agent_call call_;
  std::uint64_t answer_within_ms_;
  std::uint64_t deadline_ms_;
  std::uint64_t next_ms_ = 0;
  std::uint64_t poll_interval_ms_ = 10;
  stage stage_ = stage::starting;
  std::int64_t pid_ = 0;
  std::optional<std::int64_t> killer_pid_;
  std::unique_ptr<guest_command> probe_;  // checks whether the program still exists
  std::optional<std::uint64_t> next_probe_ms_;
  std::uint64_t probe_interval_ms_ = 1000;
  bool has_exited_ = false;
  bool is_held_open_ = false;
  std::optional<outcome> outcome_;
};

class file_chunk {
 public:
  /// Errors: those of agent_response.
  using outcome = tl::expected<pb::GuestPiece, error>;

  file_chunk(agent_sender by, pb::GuestFile order);

  void work();
  /// Returns true if work() has a response to process.
  [[nodiscard]] bool is_due() const noexcept { return call_.is_answered(); }
  [[nodiscard]] const std::optional<outcome>& end() const noexcept { return outcome_; }

 private:
  enum class stage : std::uint8_t { opening, seeking, transferring, closing };
  void on_response(const std::string& answer);
  void submit(stage next, const char* command, const std::string& more_arguments);

  agent_call call_;
  pb::GuestFile request_;
  stage stage_ = stage::opening;
  std::int64_t handle_ = 0;
  outcome result_;  // becomes end_ once the file is closed
  std::optional<outcome> outcome_;
};

}  // namespace blixard::vm

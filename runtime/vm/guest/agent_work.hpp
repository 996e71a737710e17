// What takes several questions to a guest's agent: a command, and a piece of a file. Both are pure
// state machines, which are given a way to ask and the time.
//
//   command   guest-exec ─► guest-exec-status, until it has ended ─► (out of time: kill it)
//   piece     guest-file-open ─► -seek ─► -read or -write ─► -close
//
// The agent has the output of a command only when that has ended, and cannot end one: another
// command does that. A piece opens its file for itself, so a client that goes away leaves nothing
// open.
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

using ask_agent = std::function<void(agent_question, agent_handler)>;

/// One question at a time, whose answer is fetched. Who has asked may go away before it comes.
class agent_call {
 public:
  explicit agent_call(ask_agent by) : by_(std::move(by)) {}

  /// The answer to an earlier question is dropped.
  void ask(agent_question question);
  [[nodiscard]] bool is_open() const noexcept { return answer_ != nullptr; }
  [[nodiscard]] bool is_answered() const noexcept { return answer_ && answer_->has_value(); }
  [[nodiscard]] std::optional<agent_answer> take();

 private:
  ask_agent by_;
  std::shared_ptr<std::optional<agent_answer>> answer_;
};

class guest_command {
 public:
  /// Errors: as agent_answer, if it did not start or nobody could say in time how far it is;
  /// errc::cancelled: it was killed; errc::connection_lost: the agent has lost track of it.
  using outcome = tl::expected<pb::GuestOutput, error>;
  enum class output : bool { dropped, kept };

  /// Of `order` argv, input and timeout_ms count. @pre it has an argv.
  guest_command(ask_agent by, const pb::GuestExec& order, output what, std::uint64_t now_ms);

  void work(std::uint64_t now_ms);
  /// Its time is over now.
  void cancel() noexcept { until_ms_ = next_ms_ = 0; }
  /// When work() is needed, besides when the agent has answered; 0: at once.
  [[nodiscard]] std::optional<std::uint64_t> deadline() const;
  /// Nothing: it has not ended.
  [[nodiscard]] const std::optional<outcome>& end() const noexcept { return end_; }

 private:
  enum class stage : std::uint8_t { starting, running, killing };
  void started(const agent_answer& a, std::uint64_t now_ms);
  void looked(const agent_answer& a, std::uint64_t now_ms);
  void ask_status(std::int64_t pid);

  agent_call call_;
  std::uint64_t answer_within_ms_;
  std::uint64_t until_ms_;
  std::uint64_t next_ms_ = 0;
  std::uint64_t pause_ms_ = 10;
  stage stage_ = stage::starting;
  std::int64_t pid_ = 0;
  std::optional<std::int64_t> killer_pid_;
  std::optional<outcome> end_;
};

class file_chunk {
 public:
  /// Errors: as agent_answer.
  using outcome = tl::expected<pb::GuestPiece, error>;

  file_chunk(ask_agent by, pb::GuestFile order);

  void work();
  /// work() has something to do.
  [[nodiscard]] bool is_due() const noexcept { return call_.is_answered(); }
  [[nodiscard]] const std::optional<outcome>& end() const noexcept { return end_; }

 private:
  enum class stage : std::uint8_t { opening, seeking, moving, closing };
  void go_on(const std::string& answer);
  void ask(stage next, const char* command, const std::string& more_arguments);

  agent_call call_;
  pb::GuestFile order_;
  stage stage_ = stage::opening;
  std::int64_t handle_ = 0;
  outcome result_;  // once the file is closed
  std::optional<outcome> end_;
};

}  // namespace blixard::vm

// The channel to a guest's agent (qemu-guest-agent). It takes one client and one question at a
// time, so all who ask stand in one queue.
//
//   connect ─► 0xFF guest-sync N ─► ... N ─► question ─► answer ─► question ─► ...
//
// Answers have no numbers. A new connection begins with `guest-sync`, and what comes before its
// number is left over from earlier ones. A question that is not answered in time ends the
// connection. So nothing is sent to an agent that has not just been heard, which might carry it out
// long after.
//
// What it answers is the guest's word, of any size. While it holds the file systems still, it takes
// no other question; whatever came of a freeze, a thaw follows, again and again until it is
// answered. A file says so to the node's next process. Single-threaded, and never waits.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <utility>
#include <vector>

#include "messages/errc.hpp"
#include "messages/unique_fd.hpp"
#include "runtime/guard/shared/qmp.hpp"

namespace blixard::vm {

struct agent_question {
  std::string command;    // "guest-get-fsinfo"
  std::string arguments;  // a JSON object, or empty
  /// For its turn, and as long again for its answer.
  std::uint64_t within_ms = 5000;
};

/// The "return" value as JSON, or why there is none:
///   errc::unsupported       no agent runs in the guest
///   errc::invalid_argument  the agent has refused, in the words of the message
///   errc::timeout           the agent does not answer
///   errc::unavailable       it is not the agent's fault: the guest does not run, others are asking
using agent_answer = tl::expected<std::string, error>;
using agent_handler = std::function<void(const agent_answer&)>;

/// By QEMU's answer to `query-chardev`: a program in the guest has opened the agent's port. Pure.
[[nodiscard]] bool agent_listens(const std::string& chardevs);

/// Cuts the stream into messages, in bounded memory. Pure.
class agent_reader {
 public:
  /// Of a longer text the beginning is kept: of the output of a command, in base64.
  static constexpr std::size_t text_max_bytes = std::size_t{1536} * 1024;
  /// A longer line is garbage.
  static constexpr std::size_t line_max_bytes = 2 * text_max_bytes + 4096;
  /// So is one with more than this outside its texts: that is what takes long to parse.
  static constexpr std::size_t structure_max_bytes = std::size_t{512} * 1024;

  [[nodiscard]] std::vector<qmp_message> feed(std::string_view bytes);

 private:
  [[nodiscard]] bool keeps(char c) noexcept;

  std::string line_;
  std::optional<std::size_t> text_bytes_;  // so far, inside a text
  std::size_t structure_bytes_ = 0;
  bool escaped_ = false;
};

class guest_agent {
 public:
  static constexpr std::size_t waiting_max = 32;
  static constexpr std::uint64_t idle_ms = 2000;  // then the connection ends
  static constexpr std::uint64_t thaw_again_ms = 2000;
  /// Then others may ask again, and the thaw is tried every thaw_later_ms.
  static constexpr int thaws_max = 30;
  static constexpr std::uint64_t thaw_later_ms = 10'000;
  /// For one question, with what is left over from earlier ones. More end the connection.
  static constexpr std::size_t lines_max = 128;

  /// `watch`: work() is to be called whenever that descriptor becomes readable or writable.
  guest_agent(std::string directory, std::function<void(int fd)> watch)
      : directory_(std::move(directory)), watch_(std::move(watch)) {}

  /// `done` is called once: by work() or reset(), or at once where too many wait.
  void ask(agent_question question, agent_handler done, std::uint64_t now_ms);

  /// Before anybody asks, for idle_ms. Nothing is sent.
  void connect(std::uint64_t now_ms);

  /// Before all who wait.
  void freeze(std::uint64_t now_ms);
  /// Of the last freeze(). Nothing: it has not answered yet.
  [[nodiscard]] std::optional<bool> is_frozen() const noexcept { return frozen_; }
  void thaw(std::uint64_t now_ms);
  /// Thaws the guest if an earlier process of this node has frozen it, and was not heard thawing.
  void resume(std::uint64_t now_ms);
  /// The guest boots anew: nothing is owed to it.
  void forget_thaw() const;
  /// From freeze() until the thaw was answered, or was tried thaws_max times.
  [[nodiscard]] bool holds_guest() const noexcept { return holds_; }

  void work(std::uint64_t now_ms);
  /// When work() is needed at the latest.
  [[nodiscard]] std::optional<std::uint64_t> deadline() const;
  /// It has been heard a moment ago.
  [[nodiscard]] bool is_there() const noexcept { return in_step_; }
  /// The guest has ended, or this node does: all who wait hear that.
  void reset();

 private:
  struct asked {
    agent_question question;
    agent_handler done;
    std::uint64_t until_ms = 0;
    bool is_about_freezing = false;
  };

  void ask_first(agent_question question, agent_handler done, std::uint64_t now_ms);
  void begin_round();
  [[nodiscard]] std::string debt_path() const;
  void ask_thaw(int tries_left);
  void begin_next();
  void send_question();
  void write();
  void read();
  void hear(const qmp_message& m);
  void give_up_waiting();
  void finish(const agent_answer& answer);
  void hang_up();

  const std::string directory_;
  const std::function<void(int fd)> watch_;
  std::uint64_t now_ms_ = 0;
  std::deque<asked> waiting_;
  std::optional<asked> current_;
  std::optional<std::uint64_t> due_ms_;  // there is something to do without an event

  unique_fd fd_;
  agent_reader reader_;
  std::string unsent_;
  std::uint64_t sync_ = 0;  // the number of this connection
  bool in_step_ = false;    // that has come back
  std::uint64_t used_ms_ = 0;
  std::size_t lines_ = 0;  // since the last question began

  bool holds_ = false;
  std::optional<bool> frozen_;
  std::uint64_t round_ = 0;  // what comes of the thaw of an earlier one does not count
  std::optional<std::uint64_t> thaw_ms_;
};

}  // namespace blixard::vm

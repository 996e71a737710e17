// Streams a guest's memory out of or into QEMU, with QEMU's migration commands.
//
//   none ── send, receive ──► flowing ──► complete ── resume_guest ──► none
//                                └──────► failed: on the sending side, the guest resumes
//
// The other end is a file descriptor: a socket to another QEMU, or a file. After send(), nothing
// else may resume the guest, and once the stream is complete only resume_guest() does. QEMU itself
// would let the guest run on both sides.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "messages/unique_fd.hpp"
#include "runtime/guard/process/monitor.hpp"
#include "runtime/guard/shared/memory_digest.hpp"
#include "runtime/guard/shared/record.hpp"

namespace blixard::vm {

class memory_stream {
 public:
  using step = memory_state::step;
  static constexpr std::uint64_t poll_interval_ms = 100;
  /// Sending fails if it makes no progress for this long.
  static constexpr std::uint64_t silence_ms = 10'000;
  /// The time that QEMU may take before it sends anything. KVM first write-protects all of the
  /// guest's pages. It is less than replication::migration_timeout_ms, which ends the whole
  /// attempt.
  static constexpr std::uint64_t setup_ms = 50'000;

  /// `qemu` and `state` must outlive this object. `incoming` is true if QEMU was started to receive
  /// memory instead of booting.
  memory_stream(guard_monitor& qemu, memory_state& state, bool incoming);
  memory_stream(const memory_stream&) = delete;
  memory_stream& operator=(const memory_stream&) = delete;

  struct send_options {
    bool answers = false;      // the receiver is a QEMU, which must confirm that it has loaded
    bool pauses_first = true;  // if false, the guest runs until the last pass, throttled if needed
    std::uint64_t switchover_ms = 50;  // see set_switchover()
    std::uint64_t bandwidth = 0;       // in bytes per second; 0: no limit
  };
  void send(unique_fd to, send_options how, std::uint64_t now_ms);
  /// While sending: QEMU starts the last pass once it expects that to take at most `ms`.
  void set_switchover(std::uint64_t ms);
  /// Starts loading memory. QEMU exits if that fails. `answers` must match the sender's option.
  void receive(unique_fd from, bool answers);
  /// Makes the current send fail soon, unless it completes first.
  void cancel(const std::string& reason);
  /// Starts hashing the memory of a complete stream. Sets memory_state::digest, or `reason` on
  /// failure.
  void make_digest();
  /// After a complete stream, allows the guest to run on this host.
  void resume_guest();

  [[nodiscard]] step now() const noexcept { return state_.status; }
  /// Returns true while memory is being sent. The guest may still be running.
  [[nodiscard]] bool is_sending() const noexcept { return is_sender_ && now() == step::flowing; }
  /// Returns true if the stream keeps the guest paused, or may pause it at any moment.
  [[nodiscard]] bool holds_guest() const noexcept { return holds_guest_; }

  void handle(const std::vector<qmp_message>& events);
  /// Poll this for reading, then call read(). It is -1 unless a digest is being computed.
  [[nodiscard]] int fd() const noexcept { return dump_.get(); }
  void read();
  /// Returns true if the state has changed and must be published.
  [[nodiscard]] bool tick(std::uint64_t now_ms);
  [[nodiscard]] std::optional<std::uint64_t> deadline() const;

 private:
  struct command {
    const char* name;
    std::string arguments;
    bool with_stream = false;
  };
  void run(std::vector<command> rest);
  void parse_stats(std::string_view json);
  void mark_complete();
  void fail(const std::string& reason);

  guard_monitor& qemu_;
  memory_state& state_;
  memory_state published_;
  bool holds_guest_ = false;
  bool published_holds_ = false;
  bool is_sender_ = false;
  bool is_set_up_ = false;         // QEMU has begun to send memory
  bool is_query_pending_ = false;  // a query for statistics is pending
  unique_fd stream_;  // kept for shutdown(2): a QEMU that is blocked on it ignores commands
  std::string cancel_reason_;  // the reason, if the send was cancelled
  std::uint64_t now_ms_ = 0;
  std::uint64_t poll_ms_ = 0;
  std::uint64_t progress_ms_ = 0;  // the time of the last progress
  std::uint64_t switchover_ms_ = 0;
  unique_fd dump_;
  memory_digest digest_;
};

}  // namespace blixard::vm

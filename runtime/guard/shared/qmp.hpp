// A parser and client for QMP, QEMU's control protocol: one JSON object per line, over a Unix
// socket.
//
//   greeting {"QMP":..} ─► qmp_capabilities ─► ready ─► commands with an id, replies, events
//
// The parser is pure. It reports a line that is not a JSON object as garbage and continues with the
// next one. The client is asynchronous: it owns the socket and is driven by the caller's event
// loop. Every command has a deadline, so a hung QEMU cannot block the caller.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "messages/unique_fd.hpp"

namespace blixard::vm {

enum class qmp_kind : std::uint8_t { greeting, result, failure, event, garbage };

struct qmp_message {
  qmp_kind kind = qmp_kind::garbage;
  std::uint64_t id = 0;  // the id of the command; 0: none
  std::string name;      // event: its name; failure: the error class
  std::string text;  // result: the "return" value as JSON; failure: the description; event: data
};

/// Splits the byte stream into messages. Pure.
class qmp_parser {
 public:
  /// A line longer than this is dropped and reported as garbage.
  static constexpr std::size_t line_max_bytes = std::size_t{1} << 20U;

  [[nodiscard]] std::vector<qmp_message> feed(std::string_view bytes);

 private:
  std::string line_;
  bool skipping_ = false;  // inside a line that is too long
};

/// Parses one line. Pure.
[[nodiscard]] qmp_message parse_qmp(std::string_view line);
/// Returns the line for a command. `arguments` is a JSON object or empty. Pure.
[[nodiscard]] std::string encode_qmp(std::string_view command, std::uint64_t id,
                                     std::string_view arguments = {});
/// Returns a string member of a JSON object, or an empty string if there is none.
[[nodiscard]] std::string json_text(std::string_view object, const char* key);

/// Returns a boolean member of a JSON object, or false if there is none.
[[nodiscard]] bool json_flag(std::string_view object, const char* key);

/// QEMU's run states, grouped by their meaning for the VM.
enum class run_state : std::uint8_t {
  running,
  paused,   // paused on request; resumes on request
  stalled,  // stopped by a disk error; can resume once that is fixed
  broken,   // cannot resume
  busy,     // in transition to another state
};
struct run_state_meaning {
  run_state state = run_state::busy;
  const char* remark = "";  // an explanation for the user; may be empty
};
/// Interprets the status from `query-status`. An unknown status counts as `busy`.
[[nodiscard]] run_state_meaning meaning_of(std::string_view status) noexcept;

/// A connection to one QEMU. Single-threaded. All times are milliseconds on the same monotonic
/// clock.
class qmp_client {
 public:
  /// The "return" value as JSON, or an error: errc::timeout (the deadline passed),
  /// errc::connection_lost, errc::not_found (no such device), or errc::invalid_argument (QEMU
  /// rejected the command; the message is QEMU's).
  using answer = tl::expected<std::string, error>;
  using answer_handler = std::function<void(answer)>;
  struct options {
    std::uint64_t deadline_ms = 5000;  // for each command, and for the greeting
    std::function<void(const qmp_message&)> on_event;
  };

  /// Connects to `directory`/`name`; the path may have any length. Fails, as from system_error, if
  /// QEMU is not listening yet.
  [[nodiscard]] static tl::expected<qmp_client, error> connect(const std::string& directory,
                                                               const std::string& name,
                                                               options opts, std::uint64_t now_ms);
  qmp_client(qmp_client&&) = default;
  qmp_client& operator=(qmp_client&&) = default;

  /// Queues a command; commands wait for the handshake. `done` is called exactly once, from
  /// on_readable(), tick() or close(). `file` is a descriptor to pass, or -1; passing one requires
  /// ready().
  void execute(std::string_view command, answer_handler done, std::uint64_t now_ms,
               std::string_view arguments = {}, int file = -1);
  /// Reads the available data. Returns false if the connection has closed; all outstanding commands
  /// have then failed.
  [[nodiscard]] bool on_readable();
  /// Fails overdue commands. Returns false if the handshake has timed out, which closes the
  /// connection.
  [[nodiscard]] bool tick(std::uint64_t now_ms);
  /// Returns when tick() must be called next.
  [[nodiscard]] std::optional<std::uint64_t> deadline() const;
  /// Fails all outstanding commands with connection_lost and closes the socket.
  void close();

  [[nodiscard]] int fd() const noexcept { return fd_.get(); }
  [[nodiscard]] bool ready() const noexcept { return ready_; }

 private:
  qmp_client(unique_fd fd, options opts, std::uint64_t now_ms);
  void handle(const qmp_message& m);
  void finish(std::uint64_t id, answer a);
  bool send(const std::string& line, int file = -1);

  struct outstanding {
    answer_handler done;
    std::uint64_t deadline_ms;
  };
  unique_fd fd_;
  options options_;
  qmp_parser parser_;
  std::map<std::uint64_t, outstanding> outstanding_;
  std::deque<std::string> queued_lines_;  // lines that wait for the handshake
  std::optional<std::uint64_t> handshake_deadline_ms_;
  std::uint64_t next_id_ = 1;
  bool ready_ = false;
};

/// Create a stream socket that is connected to, or listens at, `directory`/`name`. They go through
/// /proc/self/fd, because a socket address is limited to 107 bytes and a data directory's path may
/// be longer.
[[nodiscard]] tl::expected<unique_fd, error> connect_unix(const std::string& directory,
                                                          const std::string& name);
[[nodiscard]] tl::expected<unique_fd, error> listen_unix(const std::string& directory,
                                                         const std::string& name);

}  // namespace blixard::vm

// The connection to a guest's agent (qemu-guest-agent). The agent accepts one client and one
// request at a time, so all callers share one queue.
//
//   connect ─► 0xFF guest-sync N ─► ... N ─► request ─► response ─► request ─► ...
//
// Responses carry no ids. A new connection therefore starts with `guest-sync`, and any data before
// the echoed number is discarded as stale. A request that times out closes the connection. As a
// result, requests go only to an agent that has just responded. Otherwise a stalled agent could
// execute a request long after it has timed out.
//
// Responses are untrusted and can have any size. While the guest's file systems are frozen, other
// requests wait. Every freeze, successful or not, is followed by a thaw that is retried until the
// agent responds. A marker file lets the next node process complete a pending thaw.
//
// Single-threaded; never blocks.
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

struct agent_request {
  std::string command;    // such as "guest-get-fsinfo"
  std::string arguments;  // a JSON object, or empty
  /// The timeout for waiting in the queue, and separately for the response.
  std::uint64_t within_ms = 5000;
};

/// The response's "return" value as JSON, or one of these errors:
///   errc::unsupported       no agent runs in the guest
///   errc::invalid_argument  the agent rejected the request; the message is the agent's
///   errc::timeout           the agent did not respond
///   errc::unavailable       not the agent's fault: the guest is not running, or the queue is busy
using agent_response = tl::expected<std::string, error>;
using agent_handler = std::function<void(const agent_response&)>;

/// Returns true if QEMU's `query-chardev` response shows that the guest has opened the agent's
/// port. Pure.
[[nodiscard]] bool agent_listens(const std::string& chardevs);

/// Splits the agent's byte stream into messages, using bounded memory. Pure.
class agent_reader {
 public:
  /// A longer JSON string is truncated. Such strings carry a command's output in base64.
  static constexpr std::size_t text_max_bytes = std::size_t{1536} * 1024;
  /// A longer line is treated as invalid.
  static constexpr std::size_t line_max_bytes = 2 * text_max_bytes + 4096;
  /// A line with more than this outside its strings is also invalid, because it is slow to parse.
  static constexpr std::size_t structure_max_bytes = std::size_t{512} * 1024;

  [[nodiscard]] std::vector<qmp_message> feed(std::string_view bytes);

 private:
  [[nodiscard]] bool should_keep(char c) noexcept;

  std::string line_;
  std::optional<std::size_t> text_bytes_;  // length of the current string; nullopt outside strings
  std::size_t structure_bytes_ = 0;
  bool escaped_ = false;
};

class guest_agent {
 public:
  static constexpr std::size_t waiting_max = 32;
  static constexpr std::uint64_t idle_ms = 2000;  // an idle connection is closed after this
  static constexpr std::uint64_t thaw_retry_ms = 2000;
  /// After this many attempts, other requests are allowed again and the thaw is retried every
  /// thaw_later_ms.
  static constexpr int thaws_max = 30;
  static constexpr std::uint64_t thaw_later_ms = 10'000;
  /// Lines allowed per request, including stale ones. The connection is closed if more arrive.
  static constexpr std::size_t lines_max = 128;

  /// `watch` must arrange for work() to be called whenever `fd` becomes readable or writable.
  guest_agent(std::string directory, std::function<void(int fd)> watch)
      : directory_(std::move(directory)), watch_(std::move(watch)) {}

  /// Queues a request. `done` is called once: from work() or reset(), or immediately if the queue
  /// is full.
  void submit(agent_request request, agent_handler done, std::uint64_t now_ms);

  /// Connects ahead of the first request, without sending anything. The connection lasts idle_ms.
  void connect(std::uint64_t now_ms);

  /// Freezes the guest's file systems, which may take `within_ms` while it writes its caches. The
  /// request goes to the front of the queue.
  void freeze(std::uint64_t within_ms, std::uint64_t now_ms);
  /// Returns whether the last freeze() succeeded, or nullopt while it is pending.
  [[nodiscard]] std::optional<bool> is_frozen() const noexcept { return frozen_; }
  void thaw(std::uint64_t now_ms);
  /// Starts a thaw that is still owed after a node restart, a suspension or a migration.
  void resume(std::uint64_t now_ms);
  /// Records a pending thaw for resume(), such as that of a guest that migrates to this node.
  void remember_thaw() const;
  /// Drops a pending thaw, because the guest is about to boot.
  void forget_thaw() const;
  /// Returns true from freeze() until the agent responds to a thaw, however long that takes.
  [[nodiscard]] bool owes_thaw() const;
  /// Returns true from freeze() until the agent responds to the thaw or thaws_max attempts fail.
  [[nodiscard]] bool holds_guest() const noexcept { return holds_guest_; }

  void work(std::uint64_t now_ms);
  /// Returns the latest time at which work() must be called.
  [[nodiscard]] std::optional<std::uint64_t> deadline() const;
  /// Returns true if the agent has responded on the current connection.
  [[nodiscard]] bool is_present() const noexcept { return synced_; }
  /// Fails all pending requests. Call it when the guest has exited or the node is stopping.
  void reset();

 private:
  struct pending_request {
    agent_request request;
    agent_handler done;
    std::uint64_t until_ms = 0;
    bool is_freeze_or_thaw = false;
  };

  void send_urgent(agent_request request, agent_handler done, std::uint64_t now_ms);
  void begin_round();
  [[nodiscard]] std::string thaw_marker_path() const;
  void send_thaw(int tries_left);
  void begin_next();
  void send_request();
  void write();
  void read();
  void on_message(const qmp_message& m);
  void expire_waiting();
  void finish(const agent_response& answer);
  void disconnect();

  const std::string directory_;
  const std::function<void(int fd)> watch_;
  std::uint64_t now_ms_ = 0;
  std::deque<pending_request> waiting_;
  std::optional<pending_request> current_;
  std::optional<std::uint64_t> due_ms_;  // when work() must run even without an event

  unique_fd fd_;
  agent_reader reader_;
  std::string unsent_;
  std::uint64_t sync_ = 0;  // the `guest-sync` id of this connection
  bool synced_ = false;     // the agent has echoed that id
  std::uint64_t used_ms_ = 0;
  std::size_t lines_ = 0;  // lines received since the last request started

  bool holds_guest_ = false;
  std::optional<bool> frozen_;
  /// Incremented by each freeze and thaw, so that responses to an earlier thaw are ignored.
  std::uint64_t round_ = 0;
  std::optional<std::uint64_t> thaw_ms_;
};

}  // namespace blixard::vm

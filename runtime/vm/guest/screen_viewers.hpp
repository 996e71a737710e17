// The viewers of one VM's screen. Each viewer has a connection to QEMU's VNC server, whose bytes
// are passed through without being parsed.
//
//   viewer ── WRITE ──► its socket ──► QEMU        both requests carry an offset, so it is safe
//          ◄── READ ─── one chunk ◄────┘           to repeat them after a lost response
//
// The next chunk is read only after the previous one is acknowledged. A slow viewer therefore fills
// only its own socket, for which QEMU drops frames, and never slows the guest or another viewer.
// Never blocks; the caller supplies the time and calls work() when a socket is ready.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <list>
#include <optional>
#include <string>
#include <tl/expected.hpp>
#include <utility>

#include "messages/errc.hpp"
#include "messages/schema/screens.pb.h"
#include "messages/unique_fd.hpp"
#include "runtime/vm/guest/screen_budget.hpp"

namespace blixard::vm {

/// Called once, possibly before the request function returns.
using screen_handler = std::function<void(tl::expected<pb::ScreenPiece, error>)>;

class screen_viewers {
 public:
  static constexpr std::size_t viewers_max = 8;
  static constexpr std::uint64_t wait_max_ms = 5'000;
  /// A viewer that sends no request for this long is closed.
  static constexpr std::uint64_t idle_timeout_ms = 30'000;
  /// At the viewer limit, a viewer that has been idle for this long is replaced by a new one.
  static constexpr std::uint64_t replaceable_after_ms = 2'000;

  /// Opens a new non-blocking connection to QEMU.
  using connect_fn = std::function<tl::expected<unique_fd, error>()>;
  screen_viewers(screen_budget& budget, connect_fn connect)
      : budget_(budget), connect_(std::move(connect)) {}

  /// Handles any step except PICTURE. Errors: overloaded (too many viewers), conflict (unknown or
  /// closed viewer), invalid_argument (unexpected offset), and those of `connect`.
  void handle_request(const pb::ScreenCall& call, screen_handler done, std::uint64_t now_ms);
  /// Call this when a socket is ready, and at the deadline.
  void work(std::uint64_t now_ms);
  void close_all();
  /// Returns nullopt if there are no viewers.
  [[nodiscard]] std::optional<std::uint64_t> deadline() const;

 private:
  struct viewer {
    std::uint64_t id = 0;
    screen_budget::slot slot;
    unique_fd socket;
    std::string unacknowledged;  // read from QEMU but not acknowledged yet
    std::uint64_t unacknowledged_offset = 0;
    std::uint64_t sent_offset = 0;  // end of the data sent to the viewer
    std::uint64_t written_bytes = 0;
    screen_handler pending_read;  // the pending READ; empty if there is none
    std::uint64_t read_deadline_ms = 0;
    std::uint64_t last_active_ms = 0;
  };

  [[nodiscard]] tl::expected<pb::ScreenPiece, error> open(std::uint64_t id, std::uint64_t now_ms);
  [[nodiscard]] static tl::expected<pb::ScreenPiece, error> write(viewer& v,
                                                                  const pb::ScreenCall& call);
  void read(viewer& v, const pb::ScreenCall& call, screen_handler done, std::uint64_t now_ms);
  /// Answers a pending READ if it is due. Returns false if the viewer is closed; its pending READ
  /// has then been failed.
  [[nodiscard]] bool serve(viewer& v, std::uint64_t now_ms);
  static void close_viewer(viewer& v);
  /// QEMU discards the unread input of a closed socket, so such a socket stays half open.
  void close_after_input(unique_fd socket);

  screen_budget& budget_;
  const connect_fn connect_;
  std::list<viewer> viewers_;
  std::list<unique_fd> closing_;  // at most viewers_max
};

}  // namespace blixard::vm

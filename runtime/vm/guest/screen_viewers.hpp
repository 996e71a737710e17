// The viewers of one VM's screen: each is a connection to QEMU's VNC, of which nothing is
// understood here.
//
//   viewer ── WRITE ──► its socket ──► QEMU        both by offset: a request that is sent again
//          ◄── READ ─── one piece ◄────┘           after a lost answer changes nothing
//
// The next piece is read when the one before has arrived. So a slow viewer holds back its own
// socket, for which QEMU then leaves out frames, and never the guest or another viewer. No clock,
// and nothing waits: times are the owner's, who also says when a socket has news.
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

/// Called once, perhaps at once.
using screen_answer = std::function<void(tl::expected<pb::ScreenPiece, error>)>;

class screen_viewers {
 public:
  static constexpr std::size_t viewers_max = 8;
  static constexpr std::uint64_t wait_max_ms = 5'000;
  /// A viewer that asks for nothing so long has gone without a word...
  static constexpr std::uint64_t gone_after_ms = 30'000;
  /// ...and after this time it makes room for one that would be refused.
  static constexpr std::uint64_t yields_after_ms = 2'000;

  /// A new connection to QEMU that does not block.
  using connect_fn = std::function<tl::expected<unique_fd, error>()>;
  screen_viewers(screen_budget& budget, connect_fn connect)
      : budget_(budget), connect_(std::move(connect)) {}

  /// Any step but PICTURE. Errors: overloaded (too many), conflict (that viewer is not here, or not
  /// any more), invalid_argument (an offset that does not follow), those of `connect`.
  void take(const pb::ScreenCall& call, screen_answer done, std::uint64_t now_ms);
  /// When a socket has news, and at the deadline.
  void work(std::uint64_t now_ms);
  void end_all();
  /// Nothing while nobody looks.
  [[nodiscard]] std::optional<std::uint64_t> deadline() const;

 private:
  struct viewer {
    std::uint64_t id = 0;
    screen_budget::place place;
    unique_fd socket;
    std::string held;  // read from QEMU, and not known to have arrived
    std::uint64_t held_offset = 0;
    std::uint64_t sent_offset = 0;  // it cannot have more
    std::uint64_t written_bytes = 0;
    screen_answer waits;  // empty: nobody does
    std::uint64_t waits_until_ms = 0;
    std::uint64_t heard_ms = 0;
  };

  [[nodiscard]] tl::expected<pb::ScreenPiece, error> open(std::uint64_t id, std::uint64_t now_ms);
  [[nodiscard]] static tl::expected<pb::ScreenPiece, error> write(viewer& v,
                                                                  const pb::ScreenCall& call);
  void read(viewer& v, const pb::ScreenCall& call, screen_answer done, std::uint64_t now_ms);
  /// False: it is over, and who waited has heard so.
  [[nodiscard]] bool serve(viewer& v, std::uint64_t now_ms);
  static void dismiss(viewer& v);

  screen_budget& budget_;
  const connect_fn connect_;
  std::list<viewer> viewers_;
};

}  // namespace blixard::vm

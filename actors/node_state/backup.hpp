// Backups: the whole state of one moment, handed out piece by piece while the node goes on.
//
//   client ── backup (0) ──► node-state ── a view of the state, O(1) ──► maker, a thread of its own
//   client ◄─────────────── id, the first piece ──────────────────────────┤
//   client ── backup (id) ─► node-state ── backup_asked ─────────────────►│ encodes the next piece
//
// What they make together is a snapshot's file (runtime/consensus/storage/snapshots.hpp), so a
// client only has to keep the bytes. A maker encodes no more than was asked for. So a backup takes
// the memory of one piece, and of what has changed in the state since, however large that is and
// however slowly it is read. One of more than a piece is a task (runtime/images/task_board.hpp).
#pragma once

#include <atomic>
#include <caf/actor.hpp>
#include <caf/actor_system.hpp>
#include <chrono>
#include <cstdint>
#include <memory>
#include <vector>

#include "actors/links.hpp"
#include "messages/errc.hpp"
#include "messages/schema/access.pb.h"
#include "runtime/state/tables/machine.hpp"

namespace blixard::actors {

/// Somebody waits for the next piece.
struct backup_asked {
  origin from;
};

/// Those that a node is handing out; node-state's.
class backups {
 public:
  /// More are refused (`overloaded`): each holds on to a former state.
  static constexpr std::size_t open_max = 4;
  /// One that is not asked for so long is over.
  static constexpr std::chrono::seconds idle_max{10};
  static constexpr std::size_t chunk_bytes = 1 * limits::MiB;

  backups(const links& to, const shared_info& info) noexcept : to_(to), info_(info) {}

  /// Answers with the first piece of a new one. The error is to be told instead.
  [[nodiscard]] errc begin(caf::actor_system& system, const origin& from, const pb::Who& who,
                           const state::machine& machine);
  /// Answers with the next piece. not_found: it is over.
  [[nodiscard]] errc go_on(const origin& from, std::uint64_t id);

 private:
  struct one {
    std::uint64_t id = 0;
    caf::actor maker;
    std::shared_ptr<std::atomic<bool>> over;  // writer: the maker
  };
  void forget_ended();

  const links& to_;
  const shared_info& info_;
  std::vector<one> open_;
  std::uint64_t last_id_ = 0;
};

}  // namespace blixard::actors

CAF_ALLOW_UNSAFE_MESSAGE_TYPE(blixard::actors::backup_asked)

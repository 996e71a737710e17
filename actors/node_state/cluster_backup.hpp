// Serves `cluster backup`: streams a point-in-time copy of the whole state in chunks, while the
// node keeps running.
//
//   client ── backup (0) ──► node-state ── a view of the state, O(1) ──► backup_sender (own thread)
//   client ◄─────────────── id and first chunk ───────────────────────────┤
//   client ── backup (id) ─► node-state ── backup_chunk_request ─────────►│ encodes the next chunk
//
// The concatenated chunks form a snapshot file (runtime/consensus/storage/snapshots.hpp), so the
// client only has to save the bytes. The sender encodes a chunk only on request. However large the
// state and however slow the client, a backup therefore needs memory only for one chunk and for the
// state that has changed since it began. A backup of more than one chunk is listed as a task
// (runtime/images/task_board.hpp).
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

/// A client requests the next chunk.
struct backup_chunk_request {
  origin from;
};

/// The backups that this node is currently sending. Owned by the node-state actor.
class backups {
 public:
  /// Further backups are rejected with `overloaded`, because each one keeps an old state alive.
  static constexpr std::size_t open_max = 4;
  /// A backup is abandoned if the client requests no chunk for this long.
  static constexpr std::chrono::seconds idle_max{10};
  static constexpr std::size_t chunk_bytes = 1 * limits::MiB;

  backups(const links& to, const shared_info& info) noexcept : to_(to), info_(info) {}

  /// Starts a backup and answers with its first chunk. If this returns an error, the caller must
  /// send that error instead.
  [[nodiscard]] errc begin(caf::actor_system& system, const origin& from, const pb::Who& who,
                           const state::machine& machine);
  /// Answers with the next chunk. Returns not_found if the backup has finished or was abandoned.
  [[nodiscard]] errc send_next(const origin& from, std::uint64_t id);

 private:
  struct open_backup {
    std::uint64_t id = 0;
    caf::actor sender;
    std::shared_ptr<std::atomic<bool>> finished;  // writer: the backup_sender
  };
  void remove_finished();

  const links& to_;
  const shared_info& info_;
  std::vector<open_backup> open_;
  std::uint64_t last_id_ = 0;
};

}  // namespace blixard::actors

CAF_ALLOW_UNSAFE_MESSAGE_TYPE(blixard::actors::backup_chunk_request)

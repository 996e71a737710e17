// What travels between a node's part in the consensus and the rest of the node: small structs of
// handles. Payloads are behind counted pointers, so that passing one on copies nothing.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "messages/block_pool.hpp"
#include "messages/entry.hpp"
#include "messages/frame.hpp"
#include "messages/ids.hpp"
#include "runtime/net/routing/open_requests.hpp"

namespace blixard::pb {
class NamedDisk;
class Node;
class Vm;
}  // namespace blixard::pb
namespace blixard::state {
struct inventory;
}

namespace blixard::consensus {

/// Who waits for an answer: a client's connection, the peer that forwarded the request, an actor of
/// this node, or nobody. The request id is the waiter's own.
struct origin {
  enum class kind : std::uint8_t { nobody, connection, peer, local };
  kind where = kind::nobody;
  connection_id connection;        // kind::connection
  node_id peer;                    // kind::peer
  request_id request;              // echoed in the answer
  std::uint64_t deadline_ns = 0;   // loop clock; 0: none. Nobody waits any longer after it.
  routing::request_ticket ticket;  // the router's own: of its table of who waits here

  /// Its asker has been told so and does not count any more: not worth working on.
  [[nodiscard]] bool is_late(std::uint64_t now_ns) const noexcept {
    return deadline_ns != 0 && deadline_ns < now_ns;
  }
};

// ---------------------------------------------------------------- in

/// Raft's messages from one peer, in the order in which they arrived.
struct raft_frames {
  node_id from;
  pooled_vector<frame_ptr> frames;
};
struct proposal {
  origin from;
  frame_ptr frame;  // body: encoded pb::Command, proposed verbatim
};
struct proposals {
  pooled_vector<proposal> list;
};
/// Linearizable queries: each goes on to the state machine once its index is confirmed.
struct read_request {
  origin from;
  frame_ptr query;
};
struct reads {
  pooled_vector<read_request> list;
};
struct admin_request {
  origin from;
  frame_ptr frame;  // body: pb::AdminRequest
};
/// A node asks whether it may go on running VMs (runtime/state/core/lease_table.hpp).
struct lease_request {
  node_id node;
  std::uint64_t incarnation = 0;
  std::uint64_t sent_ns = 0;  // by its clock
};
/// The log could not be written for want of space or of a descriptor, or can again.
struct disk_space {
  bool full = false;
  bool wants_snapshot = false;  // one now would give back space that is short
};

// ---------------------------------------------------------------- to peers

/// `bulk` frames take the bulk connection.
struct peer_frame {
  node_id to;
  bool bulk = false;
  frame_ptr frame;
};
struct to_peers {
  pooled_vector<peer_frame> frames;
};

// ---------------------------------------------------------------- to the disk

/// Names a snapshot under way, and its bytes (raft::snapshot_name).
struct snapshot_part {
  log_index index;
  blixard::term term;
  std::uint64_t total = 0;  // bytes
  std::uint64_t content = 0;
};
/// Entries for whoever lets them go.
class entry_batch : public pooled_vector<entry> {
 public:
  entry_batch() = default;
  entry_batch(const entry_batch&) = default;
  entry_batch(entry_batch&&) noexcept = default;
  entry_batch& operator=(const entry_batch&) = default;
  entry_batch& operator=(entry_batch&&) noexcept = default;
  ~entry_batch() { let_go(*this); }
};
/// One Raft output's durable part; the field order is the order on disk.
struct persist_request {
  persist_seq seq;
  bool must_sync = true;
  std::optional<snapshot> snap;
  entry_batch entries;
  std::optional<hard_state> hard;
  std::uint64_t asked_ns = 0;  // monotonic; 0: not known
};
/// What has arrived of a snapshot from a peer: kept so that a restart asks for the rest only.
struct keep_chunk {
  snapshot_part part;
  std::uint64_t offset = 0;
  slice bytes;
};

// ---------------------------------------------------------------- to the state machine

struct committed {
  entry_batch entries;
  // Waiters, ascending by index; an entry without one has no waiter on this node.
  pooled_vector<std::pair<log_index, origin>> origins;
};
struct ready_reads {
  log_index index;  // evaluate when applied >= index
  std::vector<read_request> list;
};

// ---------------------------------------------------------------- to the VMs of this node

/// VMs that changed, as of an applied index. `assigned` false: not ours, or not any more.
struct vm_update {
  struct one {
    std::shared_ptr<const pb::Vm> vm;
    std::uint64_t id = 0;
    bool assigned = false;
  };
  std::vector<one> list;
  /// Disks that no VM has: those that changed, by key (pb::NamedDisk); null: a VM has it, or
  /// nobody.
  std::map<std::string, std::shared_ptr<const pb::NamedDisk>> disks;
  std::shared_ptr<const pb::Node> node;           // this one, where it has changed
  std::shared_ptr<const state::inventory> nodes;  // all, where one has changed: their addresses
  std::uint32_t usual_lease_s = 0;                // with `nodes`: machine::usual_lease_seconds()
};
/// A VM of the replicated state that needs a node.
struct place_vm {
  std::shared_ptr<const pb::Vm> vm;
  std::int64_t now_ms = 0;  // as the VM's times count it
};
/// All VMs of this node: told when it is registered and whenever a snapshot replaced the state.
struct vm_sync {
  std::uint64_t incarnation = 0;  // that the cluster knows this process by
  std::vector<std::shared_ptr<const pb::Vm>> list;
  std::shared_ptr<const pb::Node> node;           // this one
  std::shared_ptr<const state::inventory> nodes;  // all
  std::uint32_t usual_lease_s = 0;                // machine::usual_lease_seconds()
};

}  // namespace blixard::consensus

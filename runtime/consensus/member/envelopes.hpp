// The messages between the consensus code and the rest of the node. They are small structs of
// handles. Payloads are reference-counted, so passing a message on copies no data.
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
#include "messages/host_report.hpp"
#include "messages/ids.hpp"
#include "runtime/net/routing/open_requests.hpp"

namespace blixard::pb {
class DeletedVm;
class NamedDisk;
class Node;
class Vm;
}  // namespace blixard::pb
namespace blixard::state {
struct inventory;
}

namespace blixard::consensus {

/// Identifies the caller that waits for a response: a client connection, the peer that forwarded
/// the request, a local actor, or none. The caller chooses the request ID.
struct origin {
  enum class kind : std::uint8_t { nobody, connection, peer, local };
  kind where = kind::nobody;
  std::uint16_t batch_size = 0;    // the puts or gets in the request; 0 if it is not a batch
  connection_id connection;        // kind::connection
  node_id peer;                    // kind::peer
  request_id request;              // echoed in the response
  std::uint64_t deadline_ns = 0;   // by the event loop's clock; 0 if none
  routing::request_ticket ticket;  // key into the router's table of pending requests

  /// Returns true if the deadline has passed. The caller has then received a timeout, so the
  /// request can be dropped.
  [[nodiscard]] bool is_late(std::uint64_t now_ns) const noexcept {
    return deadline_ns != 0 && deadline_ns < now_ns;
  }
  /// Returns what the request counts as in limits and metrics.
  [[nodiscard]] std::size_t operations() const noexcept { return batch_size == 0 ? 1 : batch_size; }
};

// ---------------------------------------------------------------- inputs

/// Raft messages from one peer, in order of arrival.
struct raft_frames {
  node_id from;
  pooled_vector<frame_ptr> frames;
};
struct proposal {
  origin from;
  frame_ptr frame;  // body: encoded pb::Command
};
struct proposals {
  pooled_vector<proposal> list;
};
/// A linearizable query. It is passed to the state machine once its read index is confirmed.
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
/// A node's request to renew its lease for running VMs (runtime/state/core/lease_table.hpp).
struct lease_request {
  node_id node;
  std::uint64_t incarnation = 0;  // 0 if the node only reports on its host
  std::uint64_t sent_ns = 0;      // by the requesting node's clock
  host_report host = {};
};
/// Reports whether log writes are failing for lack of disk space or file descriptors.
struct disk_space {
  bool full = false;
  bool wants_snapshot = false;  // space is low, and a snapshot would free some
};

// ---------------------------------------------------------------- to peers

/// A frame for a peer. `bulk` frames use the bulk connection.
struct peer_frame {
  node_id to;
  bool bulk = false;
  frame_ptr frame;
};
struct to_peers {
  pooled_vector<peer_frame> frames;
};

// ---------------------------------------------------------------- to the disk

/// Identifies a snapshot that is being received, and its exact bytes (raft::snapshot_name).
struct snapshot_identity {
  log_index index;
  blixard::term term;
  std::uint64_t total = 0;  // bytes
  std::uint64_t content = 0;
};
/// A list of entries that releases their buffers in bulk when it is destroyed.
class entry_batch : public pooled_vector<entry> {
 public:
  entry_batch() = default;
  entry_batch(const entry_batch&) = default;
  entry_batch(entry_batch&&) noexcept = default;
  entry_batch& operator=(const entry_batch&) = default;
  entry_batch& operator=(entry_batch&&) noexcept = default;
  ~entry_batch() { dispose(*this); }
};
/// The part of one Raft output that must be persisted. The fields are in the order in which they
/// are written.
struct persist_request {
  persist_seq seq;
  bool must_sync = true;
  std::optional<snapshot> snap;
  entry_batch entries;
  std::optional<hard_state> hard;
  std::uint64_t asked_ns = 0;  // monotonic time of the request; 0 if unknown
};
/// A chunk of a peer's snapshot. It is stored so that the transfer can resume after a restart.
struct incoming_chunk {
  snapshot_identity part;
  std::uint64_t offset = 0;
  slice bytes;
};

// ---------------------------------------------------------------- to the state machine

struct committed {
  entry_batch entries;
  // The waiting callers, sorted by index. Entries that are not listed have no caller on this node.
  // An entry of plain puts may have several callers, in the order of their puts.
  pooled_vector<std::pair<log_index, origin>> origins;
};
struct ready_reads {
  log_index index;  // evaluate when applied >= index
  std::vector<read_request> list;
};

// ---------------------------------------------------------------- to the VMs of this node

/// The VMs that changed, as of an applied index. `assigned` is true if the VM is currently assigned
/// to this node.
struct vm_update {
  struct changed_vm {
    std::shared_ptr<const pb::Vm> vm;
    std::uint64_t id = 0;
    bool assigned = false;
  };
  std::vector<changed_vm> list;
  /// The unattached disks that changed, by key (pb::NamedDisk). Null means that the disk was
  /// attached to a VM or deleted.
  std::map<std::string, std::shared_ptr<const pb::NamedDisk>> disks;
  /// All VMs in the trash that have a replica on this node. Unset if none of them has changed.
  std::optional<std::vector<std::shared_ptr<const pb::DeletedVm>>> trash;
  std::shared_ptr<const pb::Node> node;           // this node, if it changed
  std::shared_ptr<const state::inventory> nodes;  // all nodes, if any changed; for their addresses
  std::uint32_t usual_lease_s = 0;     // set with `nodes`: machine::usual_lease_seconds()
  std::uint64_t resync_bandwidth = 0;  // set with `nodes`: as in pb::ClusterSettings
};
/// A VM that needs to be placed on a node.
struct place_vm {
  std::shared_ptr<const pb::Vm> vm;
  std::int64_t now_ms = 0;                     // current time, comparable to the VM's timestamps
  std::vector<std::uint64_t> slow_nodes = {};  // chosen only if no other node fits
};
/// All VMs of this node. Sent when the node has registered, and whenever a snapshot replaces the
/// state.
struct vm_sync {
  std::uint64_t incarnation = 0;  // this process's registered incarnation
  std::vector<std::shared_ptr<const pb::Vm>> list;
  std::shared_ptr<const pb::Node> node;           // this node
  std::shared_ptr<const state::inventory> nodes;  // all nodes
  std::uint32_t usual_lease_s = 0;                // machine::usual_lease_seconds()
  std::uint64_t resync_bandwidth = 0;
};

}  // namespace blixard::consensus

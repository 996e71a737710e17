// The messages that the actors of a node send to each other: small structs of handles.
//
// Every payload (frames, entries, inventories, VMs) is behind a reference-counted pointer, so
// sending a message copies no payload. The messages never leave the process; CAF calls such types
// "unsafe" because it cannot serialise them. A handler that takes `T&` moves the handles out. Each
// message has exactly one receiver, so CAF never has to copy it for such a handler.
#pragma once

#include <atomic>
#include <caf/actor.hpp>
#include <caf/actor_addr.hpp>
#include <caf/allowed_unsafe_message_type.hpp>
#include <caf/atom.hpp>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "messages/block_pool.hpp"
#include "messages/entry.hpp"
#include "messages/errc.hpp"
#include "messages/frame.hpp"
#include "messages/ids.hpp"
#include "runtime/consensus/member/envelopes.hpp"
#include "runtime/consensus/member/voter_set.hpp"
#include "runtime/consensus/storage/error.hpp"
#include "runtime/disks/io/detached_replicator.hpp"
#include "runtime/disks/replication/decision.hpp"
#include "runtime/state/core/lease_table.hpp"

namespace blixard::pb {
class Answer;
class Command;
class Decision;
class Node;
class Vm;
class VmReport_One;
}  // namespace blixard::pb
namespace blixard::state {
struct inventory;
class machine;
class ranking;
}  // namespace blixard::state
namespace blixard::net {
struct proof;
}
namespace blixard::cache {
class plan_job;
}
namespace blixard::consensus {
struct snapshot_write_job;
}

namespace blixard::actors {

// The messages between consensus::member and its environment are defined in runtime/consensus.
using consensus::admin_request;
using consensus::committed;
using consensus::disk_space;
using consensus::entry_batch;
using consensus::incoming_chunk;
using consensus::origin;
using consensus::peer_frame;
using consensus::persist_request;
using consensus::place_vm;
using consensus::proposal;
using consensus::proposals;
using consensus::raft_frames;
using consensus::read_request;
using consensus::reads;
using consensus::ready_reads;
using consensus::snapshot_write_job;
using consensus::to_peers;
using consensus::vm_sync;
using consensus::vm_update;

// ---------------------------------------------------------------- transport and router

/// The frames from one socket read, in order of arrival.
struct inbound {
  connection_id connection;
  node_id peer;  // 0 for a client
  pooled_vector<frame_ptr> frames;
  std::shared_ptr<const net::proof> credentials;  // null without TLS
};
struct connection_closed {
  connection_id connection;
  node_id peer;
};
struct answered {
  origin to;
  frame_ptr frame;  // frame_kind::answer; the router sets the request id
};
struct answers {
  pooled_vector<answered> list;
};
/// A request from an actor on this node. The router sends the answer to `reply_to` as a
/// `local_answer`.
struct local_request {
  frame_ptr frame;
  caf::strong_actor_ptr reply_to;
};
struct local_answer {
  request_id request;
  frame_ptr frame;
};
struct leader_changed {
  node_id leader;  // 0 if no leader is known
  blixard::term term;
};
struct member_address {
  node_id id;
  std::string address;
  bool removed = false;  // no longer a member, although its lease may still be valid
};
/// The addresses of the members. Replaces the previous list.
struct members_changed {
  std::vector<member_address> members;
  /// If false, the list is partial (a witness does not see all members), and members that are not
  /// in it are kept.
  bool all = true;
  /// The cluster's feature level. Nodes that support only lower levels are rejected as peers.
  std::uint32_t level = 0;
};
/// Returns a request to the router, which forwards it to the node `target`. If `target` is 0, the
/// router dispatches the request again: this node lost leadership before it acted on the request.
struct reroute {
  origin from;
  frame_ptr frame;
  node_id target;
};

// ---------------------------------------------------------------- raft

/// A member reports that this node has been removed from the cluster.
struct removed_notice {
  node_id from;
};
struct lease_frame {
  node_id from;
  frame_ptr frame;
};
/// The WAL has made all persist requests up to `seq` durable.
struct persisted {
  persist_seq seq;
  std::uint64_t sync_ns = 0;  // duration of the write and the fdatasync; 0 if there was no sync
};
/// The log was idle, so the WAL actor has synced a page to measure the drive.
struct drive_probed {
  std::uint64_t sync_ns = 0;
};
/// The nodes whose VMs should fail over because their drives hang.
struct withheld_leases {
  std::vector<node_id> nodes;
};
/// The node-state actor has applied all entries up to `index`.
struct applied_up_to {
  log_index index;
};
/// The nodes that hold or held a lease according to the replicated state. Input for the lease
/// table.
struct leaseholders {
  std::vector<state::leaseholder> list;
  consensus::voter_set voters;
};

// ---------------------------------------------------------------- WAL

/// A durable snapshot covers the entries up to `through`, so they can be deleted.
struct compact_request {
  log_index through;
};
/// Asks the WAL actor to store a snapshot of the state machine. The WAL actor sends
/// `write_snapshot_file` to `file_writer`, which writes the file on its own thread, and finally
/// reports `snapshot_stored` to the Raft actor.
struct store_snapshot {
  snapshot snap;
  caf::actor file_writer;
};
/// These two messages carry the snapshot file to `file_writer` and back to the WAL actor.
struct write_snapshot_file {
  std::shared_ptr<snapshot_write_job> write_job;
};
struct snapshot_file_written {
  std::shared_ptr<snapshot_write_job> write_job;
};
struct snapshot_stored {
  snapshot snap;
};

// ---------------------------------------------------------------- node-state

/// A query that this node answers from its own state: a stale read or a node-local query.
struct local_query {
  origin from;
  frame_ptr query;
};
/// A `cluster status` query. It travels from the node-state actor to the Raft actor and back, so
/// that the Raft actor updates shared_info::raft before the query is answered.
struct status_query {
  origin from;
  frame_ptr query;
};
/// A snapshot from the leader that replaces the whole state.
struct install_snapshot {
  snapshot snap;
};
/// The state machine built from an installed snapshot. The old state machine is sent back to
/// `loader`, which frees it.
struct machine_loaded {
  std::shared_ptr<state::machine> machine;
  caf::actor loader;
};
/// The Raft actor requests a snapshot so that it can compact the log. The result goes to the WAL
/// actor as `store_snapshot`.
struct take_snapshot {
  conf_state conf;
};

// ---------------------------------------------------------------- cache and planner

using inventory_ptr = std::shared_ptr<const state::inventory>;
using vm_ptr = std::shared_ptr<const pb::Vm>;
using answer_ptr = std::shared_ptr<pb::Answer>;

struct inventory_changed {
  inventory_ptr inventory;
};
/// A client's `vm create`. The cache actor adds a placement decision and proposes the command.
struct plan_command {
  origin from;
  frame_ptr frame;
};
/// On a cache miss, the cache actor sends the planner a `plan_request` and gets a `plan_result`.
using plan_job_ptr = std::shared_ptr<const blixard::cache::plan_job>;
struct plan_request {
  plan_job_ptr job;
};
struct plan_result {
  plan_job_ptr job;
  std::shared_ptr<state::ranking> found;  // ownership passes to the cache
};
/// VMs that need a node, in the order in which to place them, and the inventory to use.
struct placement_request {
  std::vector<place_vm> vms;
  inventory_ptr inventory;
};
/// Asks the planner to check whether the cluster can tolerate a node failure
/// (failover_reserve.hpp).
struct survey_input;
struct survey_request {
  std::shared_ptr<survey_input> question;
};
/// Asks the planner to search a large cluster for problems (problem_monitor.hpp).
struct problem_job;
struct problems_request {
  std::shared_ptr<problem_job> job;
};
/// A partial answer that needs cached data (the cluster summary or a placement decision). The cache
/// actor completes the answer and sends it to `from`.
struct complete_answer {
  origin from;
  answer_ptr partial;
  inventory_ptr inventory;
  vm_ptr explain;  // the VM whose decision to add; if null, the cluster summary is added
};

// ---------------------------------------------------------------- VMs

struct vm_observed {
  std::shared_ptr<const pb::VmReport_One> report;
};
/// A VM's guard proposes a change to the replicas of the VM's disks.
struct replica_proposal {
  vm_id vm;
  replication::proposal change;
};
/// Reports that a detached disk was replicated to another node or, if `unfit` is set, that the
/// local replica does not have the expected contents and cannot be the source.
struct disk_replicated {
  disks::detached_replicator::task what;
  bool unfit = false;
  std::optional<replication::idle_progress> progress = {};  // if set, the task is still running
};
struct lease_granted {
  node_id from;
  frame_ptr frame;  // pb::LeaseGrant
};
/// The conditions under which this node asks for a lease (consensus::local_lease).
struct lease_terms {
  std::uint64_t incarnation = 0;  // 0 until the node is registered
  bool has_stale_vms = false;     // they may run elsewhere, and a lease would thaw them
  std::uint64_t usual_ns = 0;
  std::size_t vms = 0;  // for the log
  friend bool operator==(const lease_terms&, const lease_terms&) = default;
};
struct logs_request {
  origin from;
  std::uint64_t vm = 0;
  std::uint32_t lines = 0;
  log_index index;    // applied index at which the VM was found on this node
  std::string after;  // pb::VmLogs.after
  /// The VM's output on its previous node, followed by a line that names that node. It is prepended
  /// to the local output, up to the limit `lines`.
  std::vector<std::string> before;
};
/// A pb::Query for the console, the guest agent or the screen of a VM on this node.
struct console_request {
  origin from;
  std::uint64_t vm = 0;
  log_index index;  // applied index at which the VM was found on this node
  frame_ptr query;
};

// ---------------------------------------------------------------- images

/// A command about images that this node proposes. `done` receives the answer and may be empty.
struct image_command {
  std::shared_ptr<const pb::Command> command;
  std::function<void(const pb::Answer&)> done;
};

// ---------------------------------------------------------------- liveness

/// The actor that handles this message stores the current time in `last_ns` (watchdog.hpp).
struct heartbeat {
  std::atomic<std::uint64_t>* last_ns;  // net::monotonic_ns(); outlives the actor
};

// Messages without a payload: timers, stop requests, and messages from an actor to itself.
using flush_atom = caf::atom_constant<caf::atom("flush")>;
using tick_atom = caf::atom_constant<caf::atom("tick")>;
using sync_atom = caf::atom_constant<caf::atom("sync")>;
using drain_atom = caf::atom_constant<caf::atom("drain")>;
using stop_atom = caf::atom_constant<caf::atom("stop")>;
using leave_atom = caf::atom_constant<caf::atom("leave")>;
using longer_lease_atom = caf::atom_constant<caf::atom("pause")>;
using repaired_atom = caf::atom_constant<caf::atom("repaired")>;
using poll_atom = caf::atom_constant<caf::atom("poll")>;

}  // namespace blixard::actors

#define BLIXARD_LOCAL_MESSAGE(type) CAF_ALLOW_UNSAFE_MESSAGE_TYPE(blixard::actors::type)
BLIXARD_LOCAL_MESSAGE(inbound)
BLIXARD_LOCAL_MESSAGE(connection_closed)
BLIXARD_LOCAL_MESSAGE(to_peers)
BLIXARD_LOCAL_MESSAGE(answers)
BLIXARD_LOCAL_MESSAGE(local_request)
BLIXARD_LOCAL_MESSAGE(local_answer)
BLIXARD_LOCAL_MESSAGE(leader_changed)
BLIXARD_LOCAL_MESSAGE(members_changed)
BLIXARD_LOCAL_MESSAGE(reroute)
BLIXARD_LOCAL_MESSAGE(raft_frames)
BLIXARD_LOCAL_MESSAGE(proposals)
BLIXARD_LOCAL_MESSAGE(reads)
BLIXARD_LOCAL_MESSAGE(admin_request)
BLIXARD_LOCAL_MESSAGE(removed_notice)
BLIXARD_LOCAL_MESSAGE(lease_frame)
BLIXARD_LOCAL_MESSAGE(persisted)
BLIXARD_LOCAL_MESSAGE(disk_space)
BLIXARD_LOCAL_MESSAGE(applied_up_to)
BLIXARD_LOCAL_MESSAGE(leaseholders)
BLIXARD_LOCAL_MESSAGE(persist_request)
BLIXARD_LOCAL_MESSAGE(compact_request)
BLIXARD_LOCAL_MESSAGE(store_snapshot)
BLIXARD_LOCAL_MESSAGE(snapshot_stored)
BLIXARD_LOCAL_MESSAGE(write_snapshot_file)
BLIXARD_LOCAL_MESSAGE(snapshot_file_written)
BLIXARD_LOCAL_MESSAGE(incoming_chunk)
BLIXARD_LOCAL_MESSAGE(committed)
BLIXARD_LOCAL_MESSAGE(ready_reads)
BLIXARD_LOCAL_MESSAGE(local_query)
BLIXARD_LOCAL_MESSAGE(status_query)
BLIXARD_LOCAL_MESSAGE(install_snapshot)
BLIXARD_LOCAL_MESSAGE(take_snapshot)
BLIXARD_LOCAL_MESSAGE(machine_loaded)
BLIXARD_LOCAL_MESSAGE(inventory_changed)
BLIXARD_LOCAL_MESSAGE(plan_command)
BLIXARD_LOCAL_MESSAGE(placement_request)
BLIXARD_LOCAL_MESSAGE(survey_request)
BLIXARD_LOCAL_MESSAGE(problems_request)
BLIXARD_LOCAL_MESSAGE(complete_answer)
BLIXARD_LOCAL_MESSAGE(plan_request)
BLIXARD_LOCAL_MESSAGE(plan_result)
BLIXARD_LOCAL_MESSAGE(vm_update)
BLIXARD_LOCAL_MESSAGE(vm_sync)
BLIXARD_LOCAL_MESSAGE(vm_observed)
BLIXARD_LOCAL_MESSAGE(replica_proposal)
BLIXARD_LOCAL_MESSAGE(disk_replicated)
BLIXARD_LOCAL_MESSAGE(lease_granted)
BLIXARD_LOCAL_MESSAGE(lease_terms)
BLIXARD_LOCAL_MESSAGE(drive_probed)
BLIXARD_LOCAL_MESSAGE(withheld_leases)
BLIXARD_LOCAL_MESSAGE(logs_request)
BLIXARD_LOCAL_MESSAGE(console_request)
BLIXARD_LOCAL_MESSAGE(image_command)
BLIXARD_LOCAL_MESSAGE(heartbeat)
#undef BLIXARD_LOCAL_MESSAGE

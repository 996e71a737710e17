// What the actors of a node say to each other: small structs of handles.
//
// Every payload is behind a counted pointer (frames, entries, inventories, VMs): sending a message
// moves or counts pointers and copies no payload. All of these stay inside the process, hence
// "unsafe" for CAF (it never serialises them). A handler that takes `T&` moves the handles out;
// these messages always have one receiver, so that CAF never copies one to give the handler its
// own.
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
struct snapshot_filing;
}

namespace blixard::actors {

// What raft's member and its surroundings say to each other is defined beside it.
using consensus::admin_request;
using consensus::committed;
using consensus::disk_space;
using consensus::entry_batch;
using consensus::keep_chunk;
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
using consensus::snapshot_filing;
using consensus::to_peers;
using consensus::vm_sync;
using consensus::vm_update;

// ---------------------------------------------------------------- transport and router

/// Frames of one socket read, in the order they arrived.
struct inbound {
  connection_id connection;
  node_id peer;  // 0: a client
  pooled_vector<frame_ptr> frames;
  std::shared_ptr<const net::proof> shown;  // null: without TLS
};
struct connection_closed {
  connection_id connection;
  node_id peer;
};
struct answered {
  origin to;
  frame_ptr frame;  // kind answer; the request id is set by the router
};
struct answers {
  pooled_vector<answered> list;
};
/// A request by an actor of this node; the answer comes back as `local_answer` to `reply_to`.
struct local_request {
  frame_ptr frame;
  caf::strong_actor_ptr reply_to;
};
struct local_answer {
  request_id request;
  frame_ptr frame;
};
struct leader_changed {
  node_id leader;  // 0: none known
  blixard::term term;
};
struct member_address {
  node_id id;
  std::string address;
  bool removed = false;  // no member any more, though its lease may not have ended
};
/// The addresses of all members; replaces what was known before.
struct members_changed {
  std::vector<member_address> members;
  bool all = true;          // false: of some (a witness does not see all): what else is known stays
  std::uint32_t level = 0;  // the cluster's: who knows only lower ones is no peer any more
};
/// A request that is not for whoever got it: another node has to answer it (`target`), or, with
/// target 0, it goes through dispatch again (this node stopped leading before anything was done for
/// it).
struct reroute {
  origin from;
  frame_ptr frame;
  node_id target;
};

// ---------------------------------------------------------------- raft

/// A member says that this node is not one any more.
struct removed_notice {
  node_id from;
};
struct lease_frame {
  node_id from;
  frame_ptr frame;
};
/// What the WAL made durable: every sequence up to `seq`.
struct persisted {
  persist_seq seq;
  std::uint64_t sync_ns = 0;  // how long write and fdatasync took
};
/// Node-state applied everything up to `index`.
struct applied_up_to {
  log_index index;
};
/// Nodes that hold or held a lease, from the replicated state: what the lease table needs to know.
struct leaseholders {
  std::vector<state::leaseholder> list;
  consensus::voter_set who_votes;
};

// ---------------------------------------------------------------- WAL

/// Entries up to `through` are covered by a durable snapshot and may go.
struct compact_request {
  log_index through;
};
/// A snapshot of the state machine that is to be stored; reported to raft with `snapshot_stored`.
/// `filer` writes the file on its own thread (it gets `file_snapshot`).
struct store_snapshot {
  snapshot snap;
  caf::actor filer;
};
/// The file that it goes to, on its way to `filer` and back.
struct file_snapshot {
  std::shared_ptr<snapshot_filing> filing;
};
struct snapshot_filed {
  std::shared_ptr<snapshot_filing> filing;
};
struct snapshot_stored {
  snapshot snap;
};

// ---------------------------------------------------------------- node-state

/// A query that this node answers from what it has: stale reads and node-local tools.
struct local_query {
  origin from;
  frame_ptr query;
};
/// A question about the cluster, on its way from node-state over raft (which publishes its view)
/// and back.
struct status_query {
  origin from;
  frame_ptr query;
};
/// State from the leader, replaces everything.
struct install_snapshot {
  snapshot snap;
};
/// What an installed snapshot amounts to; `loader` takes the machine that it replaces.
struct machine_loaded {
  std::shared_ptr<state::machine> machine;
  caf::actor loader;
};
/// Raft wants to compact: answer with `store_snapshot` to the snapshot writer.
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
/// A client's `vm create`: planned, completed and proposed.
struct plan_command {
  origin from;
  frame_ptr frame;
};
/// A placement that the cache does not have, and what came of it.
using plan_job_ptr = std::shared_ptr<const blixard::cache::plan_job>;
struct plan_wanted {
  plan_job_ptr job;
};
struct plan_found {
  plan_job_ptr job;
  std::shared_ptr<state::ranking> found;  // the cache's, from here on
};
/// VMs that need a node, in the order in which they are to get one, and the nodes as of then.
struct places_wanted {
  std::vector<place_vm> vms;
  inventory_ptr inventory;
};
/// May one host fail (failover_reserve.hpp).
struct reserve_question;
struct reserve_wanted {
  std::shared_ptr<reserve_question> question;
};
/// An answer that lacks only what the caches know (summary, decision); completed and sent to
/// `from`.
struct complete_answer {
  origin from;
  answer_ptr partial;
  inventory_ptr inventory;
  vm_ptr explain;  // set: fill the decision for this VM; else: the cluster summary
};

// ---------------------------------------------------------------- VMs

struct vm_observed {
  std::shared_ptr<const pb::VmReport_One> report;
};
/// A VM's guard wants something decided about the copies of its disks.
struct copies_wished {
  vm_id vm;
  replication::wish wish;
};
/// A disk that no VM has is on another node as well, or cannot be: the one here is not what it was.
struct disk_copied {
  disks::detached_replicator::task what;
  bool unfit = false;
};
struct lease_granted {
  node_id from;
  frame_ptr frame;  // pb::LeaseGrant
};
struct logs_request {
  origin from;
  std::uint64_t vm = 0;
  std::uint32_t lines = 0;
  log_index index;    // of the state that said the VM is here
  std::string after;  // pb::VmLogs.after
  /// What it printed on another node, and which: goes in front, as far as lines are wanted.
  std::vector<std::string> before;
};
/// A pb::Query about the console of a VM that is here: ConsoleRead or ConsoleWrite.
struct console_request {
  origin from;
  std::uint64_t vm = 0;
  log_index index;  // of the state that said the VM is here
  frame_ptr query;
};

// ---------------------------------------------------------------- images

/// What this node wants to have decided about images; `done` hears the answer, and may be empty.
struct image_command {
  std::shared_ptr<const pb::Command> command;
  std::function<void(const pb::Answer&)> done;
};

// ---------------------------------------------------------------- liveness

/// Whoever gets to it notes the time (watchdog.hpp).
struct heartbeat {
  std::atomic<std::uint64_t>* last_ns;  // net::monotonic_ns; outlives the actor
};

// INTERNAL atoms: messages of an actor to itself.
using flush_atom = caf::atom_constant<caf::atom("flush")>;
using tick_atom = caf::atom_constant<caf::atom("tick")>;
using sync_atom = caf::atom_constant<caf::atom("sync")>;
using drain_atom = caf::atom_constant<caf::atom("drain")>;
using stop_atom = caf::atom_constant<caf::atom("stop")>;
using leave_atom = caf::atom_constant<caf::atom("leave")>;
using pause_atom = caf::atom_constant<caf::atom("pause")>;
using repaired_atom = caf::atom_constant<caf::atom("repaired")>;
using look_atom = caf::atom_constant<caf::atom("look")>;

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
BLIXARD_LOCAL_MESSAGE(file_snapshot)
BLIXARD_LOCAL_MESSAGE(snapshot_filed)
BLIXARD_LOCAL_MESSAGE(keep_chunk)
BLIXARD_LOCAL_MESSAGE(committed)
BLIXARD_LOCAL_MESSAGE(ready_reads)
BLIXARD_LOCAL_MESSAGE(local_query)
BLIXARD_LOCAL_MESSAGE(status_query)
BLIXARD_LOCAL_MESSAGE(install_snapshot)
BLIXARD_LOCAL_MESSAGE(take_snapshot)
BLIXARD_LOCAL_MESSAGE(machine_loaded)
BLIXARD_LOCAL_MESSAGE(inventory_changed)
BLIXARD_LOCAL_MESSAGE(plan_command)
BLIXARD_LOCAL_MESSAGE(places_wanted)
BLIXARD_LOCAL_MESSAGE(reserve_wanted)
BLIXARD_LOCAL_MESSAGE(complete_answer)
BLIXARD_LOCAL_MESSAGE(plan_wanted)
BLIXARD_LOCAL_MESSAGE(plan_found)
BLIXARD_LOCAL_MESSAGE(vm_update)
BLIXARD_LOCAL_MESSAGE(vm_sync)
BLIXARD_LOCAL_MESSAGE(vm_observed)
BLIXARD_LOCAL_MESSAGE(copies_wished)
BLIXARD_LOCAL_MESSAGE(disk_copied)
BLIXARD_LOCAL_MESSAGE(lease_granted)
BLIXARD_LOCAL_MESSAGE(logs_request)
BLIXARD_LOCAL_MESSAGE(console_request)
BLIXARD_LOCAL_MESSAGE(image_command)
BLIXARD_LOCAL_MESSAGE(heartbeat)
#undef BLIXARD_LOCAL_MESSAGE

// The typed interfaces of the actors that live as long as the node: which messages each actor
// accepts, and from which sender. The REPL actor's interface is in repl/repl.hpp. Short-lived
// actors (for a backup, a list or a snapshot) are declared next to the code that spawns them.
//
//   actor       runs on     purpose                             sends to
//   router      I/O loop    lanes, forwarding, answers          raft, node-state, cache, vm
//   raft        I/O loop    the consensus core                  wal, router, node-state, vm
//   wal         own loop    writes and syncs the log            raft
//   node-state  I/O loop    the replicated state machine        router, cache, vm, raft,
//                                                               planner, images, enrollment
//   cache       I/O loop    summaries, placement decisions      router, raft, planner
//   planner     scheduler   full scans of the inventory         cache, raft
//   vm          scheduler   drives this node's VM supervisor    router, raft
//   images      own thread  image files, disks made from them   router
//   enrollment  own thread  admits new nodes, rotates the CA    router
//   repl        scheduler   a shell on the node's terminal      router
//
// The actors do not use CAF responses. An answer is a separate message that is routed by `origin`,
// so no request timer, promise or response handler is allocated per command. Messages that must
// stay in order use the same priority. HIGH marks messages that are sent with
// message_priority::high, and INTERNAL marks timers and messages from an actor to itself.
#pragma once

#include <caf/replies_to.hpp>
#include <caf/typed_actor.hpp>
#include <caf/typed_event_based_actor.hpp>

#include "actors/envelopes.hpp"

namespace blixard::actors {

/// ROUTER: sorts incoming frames into four priority queues (lanes), drains them in order of
/// priority, and forwards each frame according to its header.
using router_actor = caf::typed_actor<
    // The frames from one socket read. If a lane is full or too many requests are outstanding, a
    // request is answered with `overloaded` and a retry delay; requests are never dropped silently.
    caf::reacts_to<inbound>,
    // Raft messages to send to peers. Messages for a disconnected peer are dropped; Raft
    // retransmits them.
    caf::reacts_to<to_peers>,
    // From the Raft, node-state, cache and VM actors: answers to deliver to the callers.
    caf::reacts_to<answers>,
    // A request from an actor on this node, handled like a client's request.
    caf::reacts_to<local_request>,
    // INTERNAL: dispatches one bounded batch of frames from the lanes.
    caf::reacts_to<drain_atom>,
    // HIGH, from the Raft actor: the leader has changed. Dispatches the requests that were held
    // while there was no leader.
    caf::reacts_to<leader_changed>,
    // From the node-state actor: a query that another node must answer.
    caf::reacts_to<reroute>,
    // From the node-state actor: the members to connect to.
    caf::reacts_to<members_changed>,
    // From the transport: a connection has closed. The outcome of requests that were forwarded over
    // it is unknown.
    caf::reacts_to<connection_closed>,
    // INTERNAL: expires requests, including those that were forwarded or are waiting for a leader.
    caf::reacts_to<tick_atom>,
    // The node is stopping: reject new requests with `unavailable`.
    caf::reacts_to<stop_atom>>;

/// RAFT: drives the pure Raft core, and is the only writer of the published Raft flags.
using raft_actor = caf::typed_actor<
    // Raft messages from peers. HIGH for messages of the critical class.
    caf::reacts_to<raft_frames>,
    // Commands to replicate. The node-state actor answers a command once it is applied. The Raft
    // actor answers only failures: not_leader, no_leader, overloaded, or leadership_lost if another
    // leader's entry replaced the command.
    caf::reacts_to<proposals>,
    // HIGH, from the WAL actor: writes are durable. Releases the messages that waited for them.
    caf::reacts_to<persisted>,
    // INTERNAL: passes on the core's output for all messages received so far, as one batch.
    caf::reacts_to<flush_atom>,
    // Queries that need a linearizable read. They are passed on to the node-state actor.
    caf::reacts_to<reads>,
    // From the node-state actor: the applied index.
    caf::reacts_to<applied_up_to>,
    // HIGH, from the WAL actor: the free disk space. While the disk is full, commands are rejected
    // and leadership is transferred. When the disk is nearly or completely full, a snapshot may be
    // requested so that part of the log can be deleted.
    caf::reacts_to<disk_space>,
    // HIGH, INTERNAL: one tick of logical time.
    caf::reacts_to<tick_atom>,
    // A request to add or remove a member, transfer leadership or take a snapshot.
    caf::reacts_to<admin_request>,
    // A node asks to renew its lease. The lease is granted after a quorum has confirmed the
    // leader's term.
    caf::reacts_to<lease_frame>,
    // A member reports that this node was removed from the cluster. The node accepts this only
    // after a majority has kept reporting it for some time.
    caf::reacts_to<removed_notice>,
    // From the node-state actor: the nodes that can hold a lease.
    caf::reacts_to<leaseholders>,
    // From the node-state actor on the leader: the nodes whose leases are not renewed.
    caf::reacts_to<withheld_leases>,
    // From the WAL actor, every few seconds while the log is idle.
    caf::reacts_to<drive_probed>,
    // From the WAL actor: a snapshot is durable, so the log up to its index can be compacted.
    caf::reacts_to<snapshot_stored>,
    // From the node-state actor: a `cluster status` query. Updates shared_info::raft with the
    // current leader and each member's progress, then sends the query back.
    caf::reacts_to<status_query>,
    // The node is stopping: transfer leadership if this node is the leader, and accept no new
    // requests.
    caf::reacts_to<stop_atom>>;

/// WAL: the only actor that accesses the log files. Requests that arrive during a sync form the
/// next batch.
using wal_actor = caf::typed_actor<
    // Data to write. Requests are acknowledged in order with `persisted`, after one sync for the
    // whole batch.
    caf::reacts_to<persist_request>,
    // INTERNAL: writes and syncs the current batch.
    caf::reacts_to<sync_atom>,
    // A snapshot of the local state machine. It is stored and then reported to the Raft actor.
    caf::reacts_to<store_snapshot>,
    // From the thread that wrote a snapshot file: move the file into place.
    caf::reacts_to<snapshot_file_written>,
    // From the Raft actor: a chunk of a peer's snapshot. It is stored so that the transfer can
    // resume after a restart, without any durability guarantee.
    caf::reacts_to<incoming_chunk>,
    // Deletes the segments that a durable snapshot covers.
    caf::reacts_to<compact_request>,
    // From the WAL loop's timer, every second: measures the drive if the log is idle.
    caf::reacts_to<tick_atom>,
    // From the Raft actor: the entries lost from a damaged log are restored and durable, so the
    // damage marker can be cleared.
    caf::reacts_to<repaired_atom>>;

/// NODE-STATE: applies committed entries, answers queries, and notifies other actors of changes.
using state_actor =
    caf::typed_actor<caf::reacts_to<committed>,
                     // Linearizable reads whose index is confirmed.
                     caf::reacts_to<ready_reads>,
                     // Stale and node-local queries.
                     caf::reacts_to<local_query>, caf::reacts_to<install_snapshot>,
                     // From the thread that built a state machine from an installed snapshot.
                     caf::reacts_to<machine_loaded>, caf::reacts_to<take_snapshot>,
                     // INTERNAL: registers this node and runs the leader's periodic work, such as
                     // placing pending VMs.
                     caf::reacts_to<tick_atom>,
                     // From the Raft actor: a `cluster status` query, returned after
                     // shared_info::raft was updated.
                     caf::reacts_to<status_query>,
                     // The answer to one of this actor's own requests (registration, placement).
                     caf::reacts_to<local_answer>,
                     // From the main thread: the node is about to restart and needs a longer lease,
                     // so that its VMs keep running. The outcome is stored in shared_info::plan.
                     caf::reacts_to<longer_lease_atom>,
                     // From the main thread: the host is shutting down and all its VMs have
                     // stopped, so they may start on other nodes.
                     caf::reacts_to<leave_atom>>;

/// CACHE: holds versioned, bounded results of computations over the inventory. Identical concurrent
/// requests share one computation.
using cache_actor = caf::typed_actor<caf::reacts_to<plan_command>, caf::reacts_to<complete_answer>,
                                     // A new inventory version. Results for older versions are
                                     // never served again.
                                     caf::reacts_to<inventory_changed>, caf::reacts_to<local_query>,
                                     // From the planner: resumes all requests that wait for this
                                     // result.
                                     caf::reacts_to<plan_result>>;

/// PLANNER: computes placements on cache misses, so that the cache actor never blocks, and places
/// pending VMs.
using planner_actor =
    caf::typed_actor<caf::reacts_to<plan_request>,
                     // From the node-state actor: proposes a node for each VM, in
                     // order.
                     caf::reacts_to<placement_request>,
                     // From the node-state actor: VMs or nodes have changed, so
                     // check again whether all VMs could still run if any one
                     // node failed (the failover survey).
                     caf::reacts_to<survey_request>,
                     // From the node-state actor, which polls the job for its result.
                     caf::reacts_to<problems_request>,
                     // INTERNAL: runs the next time slice of the failover survey.
                     caf::reacts_to<poll_atom>,
                     // HIGH, from the node's timer: sent every second, for
                     // /livez.
                     caf::reacts_to<heartbeat>>;

/// VM: passes the desired state to the supervisor, and reports the observed state to the cluster.
using vm_actor =
    caf::typed_actor<caf::reacts_to<vm_update>, caf::reacts_to<vm_sync>,
                     // From the supervisor's thread.
                     caf::reacts_to<vm_observed>, caf::reacts_to<replica_proposal>,
                     caf::reacts_to<disk_replicated>, caf::reacts_to<logs_request>,
                     caf::reacts_to<console_request>,
                     // INTERNAL: checks for new output on consoles that have waiting readers.
                     caf::reacts_to<poll_atom>,
                     // The outcome of a report.
                     caf::reacts_to<local_answer>,
                     // INTERNAL: resends unacknowledged reports.
                     caf::reacts_to<tick_atom>,
                     // HIGH, from the node's timer: sent every second, for /livez.
                     caf::reacts_to<heartbeat>>;

/// LEASE: renews this node's lease, and is the only writer of the lease page.
using lease_actor = caf::typed_actor<
    // From the VM actor, whenever they change.
    caf::reacts_to<lease_terms>,
    // The leader allows VMs to run until the granted lease expires.
    caf::reacts_to<lease_granted>,
    // From the node-state actor: the node is stopping, and the cluster has recorded its longer
    // lease. Renews the lease and accepts the full duration.
    caf::reacts_to<longer_lease_atom>,
    // INTERNAL: renews the lease if that is due.
    caf::reacts_to<tick_atom>>;

/// IMAGES: answers queries about the image files on this node, and keeps those files in line with
/// the cluster state.
using images_actor = caf::typed_actor<
    // From the node-state actor: file reads, uploads and image jobs.
    caf::reacts_to<local_query>,
    // From the threads of runtime/images.
    caf::reacts_to<image_command>, caf::reacts_to<local_answer>,
    // Checks the cluster state for changes to images.
    caf::reacts_to<tick_atom>>;

/// ENROLLMENT: admits new nodes, and keeps this node's certificate signed by the newest certificate
/// authority (CA).
using enrollment_actor = caf::typed_actor<
    // From the node-state actor: host_certificate and rekey queries, with permissions already
    // checked.
    caf::reacts_to<local_query>,
    // From the router: the answer to one of this actor's commands.
    caf::reacts_to<local_answer>,
    // Checks the cluster state for a new CA.
    caf::reacts_to<tick_atom>>;

}  // namespace blixard::actors

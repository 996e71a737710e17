// The table of all metrics on a node's /metrics page: identifier, name, type, label and help.
//
// The table expands into an enum, which identifies a metric in code, and a constexpr array of
// descriptions. It is checked at compile time against Prometheus's naming rules: counters end in
// _total, durations end in _seconds, names are unique, and every metric has a help text.
//
// Each label has a fixed set of values, also listed here. The only exception is `peer`, which is
// bounded by `peers_max` and by the membership. No label contains a VM, key, tenant or address.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <string_view>

#include "messages/problem_kinds.hpp"

namespace blixard::metrics {

enum class kind : std::uint8_t {
  counter,    // cumulative since the process started; integer
  gauge,      // set, never accumulated
  durations,  // histogram: observed in nanoseconds, exposed in seconds
  sizes,      // histogram: observed and exposed as a plain count
};

/// A metric's label. A metric has at most one, because combining labels multiplies the number of
/// series.
enum class label : std::uint8_t {
  none,
  priority,   // blixard::priority
  outcome,    // metrics::proposal_outcome
  cache,      // metrics::cache_name
  phase,      // pb::Phase
  operation,  // metrics::vm_operation
  state,      // state::condition
  buffer,     // metrics::buffer_class
  read,       // metrics::read_kind
  snapshot,   // metrics::snapshot_event
  member,     // metrics::member_kind
  closed,     // net::close_reason
  tls,        // net::tls_failure
  inbound,    // routing::inbound_use
  standing,   // pb::Cover::Standing
  problem,    // alert_kinds::all
  peer,       // node ID; bounded by peers_max, see registry::add_peer
};
inline constexpr std::size_t label_count = 17;

enum class proposal_outcome : std::uint8_t { applied, refused, unknown };
enum class cache_name : std::uint8_t { summary, placement, peer };
enum class vm_operation : std::uint8_t {
  start,
  stop,
  pause,
  resume,
  restart,
  remove,
  suspend,
  adopt
};
enum class buffer_class : std::uint8_t { small, medium, large };
enum class read_kind : std::uint8_t { read_index, lease, stale };
enum class snapshot_event : std::uint8_t { taken, sent, installed };
enum class problem_kind : std::uint8_t {};  // an index into alert_kinds::all
enum class member_kind : std::uint8_t { voter, learner, witness };

/// The maximum number of peers with their own series. Further peers share one that is not exposed.
inline constexpr std::size_t peers_max = 64;

#define BLIXARD_PROBLEM_NAME(id, name, ...) std::string_view{name},
inline constexpr std::array problem_names{BLIXARD_PROBLEM_KINDS(BLIXARD_PROBLEM_NAME)};
#undef BLIXARD_PROBLEM_NAME

/// A label's name, such as "class", and its values in the order of the enum that indexes them.
struct label_info {
  std::string_view name;
  std::array<std::string_view, problem_names.size()> values;  // no label has more
  std::size_t count;
};

inline constexpr std::array<label_info, label_count> labels{{
    {"", {""}, 1},
    {"class", {"critical", "high", "normal", "low"}, 4},
    {"outcome", {"applied", "refused", "unknown"}, 3},
    {"cache", {"summary", "placement", "peer"}, 3},
    {"phase",
     {"pending", "scheduled", "starting", "running", "paused", "stopping", "stopped", "failed",
      "deleting"},
     9},
    {"operation", {"start", "stop", "pause", "resume", "restart", "delete", "suspend", "adopt"}, 8},
    {"state",
     {"joining", "ready", "cordoned", "draining", "left", "down", "disk_full", "read_only",
      "stopping", "leaving", "recovering", "unreachable", "cut_off"},
     13},
    {"buffer", {"small", "medium", "large"}, 3},
    {"kind", {"read_index", "lease", "stale"}, 3},
    {"event", {"taken", "sent", "installed"}, 3},
    {"kind", {"voter", "learner", "witness"}, 3},
    {"reason",
     {"peer_closed", "truncated", "io_error", "bad_frame", "oversized", "bad_handshake", "refused",
      "handshake_timeout", "unresponsive", "send_queue_full", "idle", "replaced", "local",
      "connect_failed", "tls_failed", "crowded_out", "frame_timeout", "handed_over"},
     18},
    {"reason",
     {"plaintext", "closed", "protocol", "no_certificate", "expired", "untrusted", "wrong_identity",
      "refused"},
     8},
    {"use", {"half_frames", "requests", "held"}, 3},
    {"state", {"never", "good", "failing", "late", "local"}, 5},
    {"kind", problem_names, problem_names.size()},
    {"peer", {}, 0},
}};

// clang-format off
// X(identifier, name, kind, label, help)
#define BLIXARD_METRICS(X) \
  /* --- raft: written by the raft actor */ \
  X(raft_term, "blixard_raft_term", gauge, none, "Current Raft term of this node.") \
  X(raft_is_leader, "blixard_raft_is_leader", gauge, none, "1 if this node is the leader, otherwise 0.") \
  X(raft_has_leader, "blixard_raft_has_leader", gauge, none, "1 if this node has a leader in its current term, otherwise 0.") \
  X(raft_leader_id, "blixard_raft_leader_id", gauge, none, "Node ID of the leader according to this node; 0 if there is none.") \
  X(raft_leader_changes, "blixard_raft_leader_changes_total", counter, none, "Leader changes observed by this node.") \
  X(raft_elections, "blixard_raft_elections_total", counter, none, "Elections started by this node, excluding pre-votes.") \
  X(raft_proposals, "blixard_raft_proposals_total", counter, outcome, "Commands proposed by this node as leader, by outcome.") \
  X(raft_proposals_pending, "blixard_raft_proposals_pending", gauge, none, "Commands that this node has proposed as leader and not yet applied.") \
  X(raft_commit_index, "blixard_raft_commit_index", gauge, none, "Highest log index known to be committed.") \
  X(raft_applied_index, "blixard_raft_applied_index", gauge, none, "Highest log index applied to the state machine.") \
  X(raft_last_index, "blixard_raft_last_index", gauge, none, "Highest log index in this node's log.") \
  X(raft_commit_duration, "blixard_raft_commit_duration_seconds", durations, none, "Time from accepting a proposal to committing it, measured on the leader.") \
  X(raft_heartbeat_gap, "blixard_raft_heartbeat_gap_seconds", durations, none, "Time between two messages from the leader, measured on a follower.") \
  X(raft_follower_lag, "blixard_raft_follower_lag_entries", gauge, peer, "Number of entries by which a peer's durable log lags behind the leader's. Reported by the leader.") \
  X(raft_window_messages, "blixard_raft_window_messages", gauge, peer, "Limit on unacknowledged append messages to a peer; 0 means unlimited. Reported by the leader.") \
  X(raft_window_bytes, "blixard_raft_window_bytes", gauge, peer, "Limit on unacknowledged payload bytes to a peer; 0 means unlimited. Reported by the leader.") \
  X(raft_inflight_messages, "blixard_raft_inflight_messages", gauge, peer, "Append messages sent to a peer and not yet acknowledged. Reported by the leader.") \
  X(raft_inflight_bytes, "blixard_raft_inflight_bytes", gauge, peer, "Payload bytes sent to a peer and not yet acknowledged. Reported by the leader.") \
  X(raft_ack_delay, "blixard_raft_shortest_ack_delay_seconds", gauge, peer, "Shortest recent time from sending an append to a peer's acknowledgement; 0 with --window fixed. Reported by the leader.") \
  X(raft_election_rank, "blixard_raft_election_rank", gauge, none, "Election rank of this node; nodes with a lower rank start elections first.") \
  X(raft_reads, "blixard_raft_reads_total", counter, read, "Reads answered by this node, by consistency method.") \
  X(raft_read_rounds, "blixard_raft_read_rounds_total", counter, none, "Quorum round trips made to confirm reads; one round can serve many reads.") \
  X(raft_snapshot_bytes, "blixard_raft_snapshot_sent_bytes_total", counter, none, "Bytes of Raft snapshots sent to peers, including retransmissions.") \
  X(raft_snapshots, "blixard_raft_snapshots_total", counter, snapshot, "Raft snapshots taken, sent to a peer, or installed from a peer.") \
  X(raft_members, "blixard_raft_members", gauge, member, "Members of the current Raft configuration, by kind: voter (with data), learner, or witness (voter without data). Voters and witnesses count towards the quorum.") \
  X(raft_spare_voters, "blixard_raft_spare_voters", gauge, none, "Number of further voters or witnesses that can fail before the cluster loses its majority. Reported by the leader; 0 on other nodes.") \
  X(raft_outgoing, "blixard_raft_outgoing_voters", gauge, none, "Voters and witnesses in the old configuration during a joint membership change, including those that will remain; otherwise 0.") \
  X(raft_recovering, "blixard_raft_recovering", gauge, none, "1 while this node's damaged log is being repaired from its peers, otherwise 0. During the repair, the node does not vote or count towards the quorum.") \
  X(raft_repairs, "blixard_raft_repairs_total", counter, none, "Completed repairs of this node's damaged log.") \
  X(raft_persist_waits, "blixard_raft_persist_waits_total", counter, none, "Raft outputs that had to wait for a disk write before being sent.") \
  X(raft_payload_copies, "blixard_raft_payload_copies_total", counter, none, "Log entry payloads copied to a separate buffer, so that they do not keep a mostly unused receive buffer in memory.") \
  X(raft_entries_encoded, "blixard_raft_entries_encoded_total", counter, none, "Log entries encoded into append messages. Followers that need the same entries at the same time share one encoding.") \
  X(raft_command_encodes, "blixard_raft_command_encodes_total", counter, none, "Commands that this node encoded because it created or completed them. Commands that a client has encoded are not encoded again.") \
  /* --- wal: written by the WAL's thread */ \
  X(wal_fsync_duration, "blixard_wal_fsync_duration_seconds", durations, none, "Duration of one fdatasync of the write-ahead log.") \
  X(wal_sync_entries, "blixard_wal_sync_entries", sizes, none, "Log entries made durable by one sync.") \
  X(wal_sync_waits, "blixard_wal_sync_waits_total", counter, none, "Syncs that log entries waited for, summed over all entries: each entry's own sync, plus the remaining fraction of a sync already in progress. Divide by blixard_wal_records_total for the average per entry.") \
  X(wal_syncs, "blixard_wal_syncs_total", counter, none, "Syncs of the write-ahead log.") \
  X(wal_records, "blixard_wal_records_total", counter, none, "Records written to the write-ahead log.") \
  X(wal_bytes, "blixard_wal_written_bytes_total", counter, none, "Bytes written to the write-ahead log.") \
  X(wal_segments, "blixard_wal_segments", gauge, none, "Write-ahead log segment files in use.") \
  X(wal_truncated, "blixard_wal_truncated_bytes", gauge, none, "Bytes of incomplete records removed from the end of the write-ahead log when this process started.") \
  X(data_free, "blixard_data_free_bytes", gauge, none, "Free space on the data directory's file system.") \
  X(data_size, "blixard_data_size_bytes", gauge, none, "Size of the data directory's file system.") \
  /* --- router and transport: written by the I/O loop */ \
  X(router_sent, "blixard_router_sent_total", counter, priority, "Frames sent, by priority class.") \
  X(router_received, "blixard_router_received_total", counter, priority, "Frames received, by priority class.") \
  X(router_dropped, "blixard_router_dropped_total", counter, priority, "Outgoing frames dropped because a queue was full or the connection was lost.") \
  X(router_lane_refused, "blixard_router_lane_refused_total", counter, priority, "Incoming frames refused because their priority queue was full. Requests are answered with `overloaded`; other frames from peers are dropped, and Raft resends them if necessary.") \
  X(router_superseded, "blixard_router_superseded_total", counter, priority, "Queued frames replaced by a newer one of the same kind and peer.") \
  X(router_queued, "blixard_router_queued_frames", gauge, priority, "Frames waiting in the router's priority queues.") \
  X(router_queue_bytes, "blixard_router_queue_bytes", gauge, priority, "Bytes of frames waiting in the send queues of connections.") \
  X(router_sent_bytes, "blixard_router_sent_bytes_total", counter, priority, "Bytes of frames sent, by priority class.") \
  X(router_received_bytes, "blixard_router_received_bytes_total", counter, priority, "Bytes of frames received, by priority class.") \
  X(router_forwarded, "blixard_router_forwarded_total", counter, none, "Client requests forwarded to the leader without being decoded.") \
  X(router_overloaded, "blixard_router_overloaded_total", counter, none, "Requests refused with `overloaded`.") \
  X(router_invalid, "blixard_router_invalid_frames_total", counter, none, "Frames or handshakes rejected as malformed, too large, or from an unknown peer.") \
  X(router_denied, "blixard_router_denied_total", counter, none, "Commands and key reads refused for lack of permission, and requests with an invalid token.") \
  X(http_connections, "blixard_http_connections", gauge, none, "Open HTTP connections to the API and the web UI.") \
  X(http_requests, "blixard_http_requests_total", counter, none, "HTTP requests to the API and the web UI.") \
  X(http_dropped, "blixard_http_dropped_total", counter, none, "HTTP connections closed because they were too slow or a limit was reached.") \
  X(net_connections, "blixard_net_connections", gauge, none, "Open connections to peers and clients, excluding HTTP.") \
  X(net_clients, "blixard_net_clients", gauge, none, "Open client connections, excluding HTTP.") \
  X(net_clients_max, "blixard_net_clients_max", gauge, none, "Maximum number of client connections, which depends on the file descriptor limit. Further clients are refused.") \
  X(net_accept_pauses, "blixard_net_accept_pauses_total", counter, none, "Times this node stopped accepting connections for 100 ms because it had no free file descriptor.") \
  X(inbound_bytes, "blixard_inbound_bytes", gauge, inbound, "Memory held by client requests, by use: partly received (half_frames), admitted and not yet answered (requests), or forwarded by another node and waiting for a leader (held).") \
  X(inbound_bytes_max, "blixard_inbound_bytes_max", gauge, none, "Limit for the sum of blixard_inbound_bytes: half of --memory-cap.") \
  X(inbound_refused, "blixard_inbound_refused_total", counter, inbound, "Client requests refused because blixard_inbound_bytes had reached its limit.") \
  X(net_connects, "blixard_net_connects_total", counter, none, "Connections established, incoming and outgoing.") \
  X(net_read_calls, "blixard_net_read_calls_total", counter, none, "Read system calls on peer and client connections.") \
  X(net_write_calls, "blixard_net_write_calls_total", counter, none, "Write system calls on peer and client connections.") \
  X(net_copied_in, "blixard_net_copied_in_bytes_total", counter, none, "Bytes of received frame bodies that had to be copied out of the read buffer.") \
  X(net_staged, "blixard_net_staged_bytes_total", counter, none, "Bytes of headers and small payloads copied to combine them into one write.") \
  X(net_packed_frames, "blixard_net_packed_frames_total", counter, none, "Large frames that were compressed before being sent to other nodes.") \
  X(net_packed_saved, "blixard_net_packed_saved_bytes_total", counter, none, "Bytes saved by compressing frames to other nodes.") \
  X(net_unpacked_frames, "blixard_net_unpacked_frames_total", counter, none, "Compressed frames received from other nodes.") \
  X(net_incompressible, "blixard_net_incompressible_frames_total", counter, none, "Large frames sent uncompressed because compression did not shrink them enough.") \
  X(net_closed, "blixard_net_closed_total", counter, closed, "Connections closed, by reason.") \
  X(net_tls_failures, "blixard_net_tls_failures_total", counter, tls, "Incoming and outgoing connections that failed because of TLS, by reason.") \
  X(net_tls_expires, "blixard_net_tls_certificate_expires_timestamp_seconds", gauge, none, "Expiry of this node's TLS certificate as Unix time; 0 without TLS.") \
  /* --- buffer pools: bound to the pool's own atomics */ \
  X(pool_buffers, "blixard_pool_buffers_in_use", gauge, buffer, "Pooled network buffers in use, by size class.") \
  X(pool_gets, "blixard_pool_gets_total", counter, buffer, "Buffers requested from the pool, by size class.") \
  X(pool_misses, "blixard_pool_misses_total", counter, buffer, "Buffers allocated on the heap because the pool was empty.") \
  X(pool_block_allocations, "blixard_pool_block_allocations_total", counter, none, "Heap allocations for frames, actor messages and short lists, made because no pooled block was free or large enough.") \
  /* --- caches: bound to the caches' own atomics */ \
  X(cache_hits, "blixard_cache_hits_total", counter, cache, "Lookups answered from the cache.") \
  X(cache_renewals, "blixard_cache_renewals_total", counter, cache, "Cache hits whose entry was out of date and was updated incrementally.") \
  X(cache_misses, "blixard_cache_misses_total", counter, cache, "Cache lookups that had to compute their result.") \
  X(cache_waits, "blixard_cache_waits_total", counter, cache, "Cache lookups that waited for a computation already in progress.") \
  X(cache_evictions, "blixard_cache_evictions_total", counter, cache, "Cache entries removed to free space.") \
  X(cache_invalidations, "blixard_cache_invalidations_total", counter, cache, "Cache entries removed because the cluster inventory changed, because they expired, or on request.") \
  X(cache_in_flight, "blixard_cache_in_flight", gauge, cache, "Cache computations in progress.") \
  X(cache_entries, "blixard_cache_entries", gauge, cache, "Entries in the cache.") \
  /* --- node state: written by the node-state actor */ \
  X(state_keys, "blixard_state_keys", gauge, none, "Keys in the key-value store.") \
  X(state_bytes, "blixard_state_bytes", gauge, none, "Uncompressed size of the keys, values and VM records in the cluster state. Changes that would exceed 1 GiB are refused.") \
  X(state_events, "blixard_state_events", gauge, none, "Events stored in the cluster state; at most 100,000.") \
  X(state_sessions, "blixard_state_sessions", gauge, none, "Client sessions whose last operation is stored, so that retries are not applied twice.") \
  X(state_apply_duration, "blixard_state_apply_duration_seconds", durations, none, "Time to apply one batch of committed log entries.") \
  X(state_applied, "blixard_state_applied_entries_total", counter, none, "Log entries applied by this process.") \
  /* --- cluster: written by the node-state actor from the replicated inventory */ \
  X(problems, "blixard_problems", gauge, problem, "Problems in `problem list` that are not silenced, by kind, according to this node.") \
  X(cluster_nodes, "blixard_cluster_nodes", gauge, state, "Nodes in the cluster by state, according to this node.") \
  X(cluster_vcpus, "blixard_cluster_capacity_vcpus", gauge, none, "vCPU capacity of all healthy nodes.") \
  X(cluster_memory, "blixard_cluster_capacity_memory_bytes", gauge, none, "Memory capacity of all healthy nodes.") \
  X(cluster_disk, "blixard_cluster_capacity_disk_bytes", gauge, none, "Disk capacity of all healthy nodes.") \
  X(cluster_vcpus_allocated, "blixard_cluster_allocated_vcpus", gauge, none, "vCPUs allocated to VMs.") \
  X(cluster_memory_allocated, "blixard_cluster_allocated_memory_bytes", gauge, none, "Memory allocated to VMs.") \
  X(cluster_disk_allocated, "blixard_cluster_allocated_disk_bytes", gauge, none, "Disk space allocated to VMs.") \
  X(cluster_vms, "blixard_cluster_vms", gauge, phase, "VMs in the cluster by phase, according to this node.") \
  X(backup_vms, "blixard_backup_vms", gauge, standing, "VMs covered by a backup policy, by backup state. A VM is counted once per policy.") \
  X(backup_failed_tests, "blixard_backup_failed_tests", gauge, none, "VMs whose last restore test failed.") \
  X(policies_troubled, "blixard_policies_troubled", gauge, none, "Policies that are waiting for their secrets, or whose snapshots or cluster state backups are late.") \
  X(vms_without_reserve, "blixard_vms_without_reserve", gauge, none, "VMs that no other node could take if their node failed. Excludes VMs that are pinned to a node or configured with one replica.") \
  /* --- vm: written by the vm actor, about this node's VMs */ \
  X(vm_local, "blixard_vm_local", gauge, phase, "VMs on this node, by observed phase.") \
  X(vm_unhealthy, "blixard_vm_local_unwell", gauge, none, "Unhealthy VMs on this node: those that have failed their health check and not passed it since.") \
  X(vm_suspended, "blixard_vm_local_suspended", gauge, none, "Suspended VMs on this node, whose memory is saved to a file. They are also counted as stopped.") \
  X(vm_suspended_bytes, "blixard_vm_suspended_bytes", gauge, none, "Disk space used by the saved memory of suspended VMs on this node.") \
  X(vm_operation_duration, "blixard_vm_operation_duration_seconds", durations, operation, "Duration of VM operations on this node.") \
  X(vm_operation_failures, "blixard_vm_operation_failures_total", counter, operation, "Failed VM operations on this node.") \
  X(vm_starts, "blixard_vm_starts_total", counter, none, "Attempts to start a VM on this node.") \
  X(vm_restarts, "blixard_vm_restarts_total", counter, none, "Start attempts on this node made by a VM's restart policy after a failure.") \
  X(vm_crashes, "blixard_vm_crashes_total", counter, none, "Times a VM on this node exited unexpectedly or failed to start.") \
  X(vm_adopted, "blixard_vm_adopted_total", counter, none, "Running VMs that this node process found at startup and took over.") \
  X(vm_lease_kills, "blixard_vm_lease_kills_total", counter, none, "VMs killed because this node's lease expired.") \
  X(vm_host_access_blocked, "blixard_vm_host_access_blocked_total", counter, none, "Blocked attempts of this node's guests to reach a host, or an NFS server of their host.") \
  X(vm_qmp_timeouts, "blixard_vm_qmp_timeouts_total", counter, none, "QMP commands to QEMU that timed out.") \
  X(vm_migrations_arrived, "blixard_vm_moves_arrived_total", counter, none, "Successful live migrations to this node.") \
  X(vm_migrations_failed, "blixard_vm_moves_failed_total", counter, none, "Failed live migrations, after which the VM stayed on this node or was restarted on it.") \
  X(vm_migration_downtime, "blixard_vm_move_standstill_seconds", durations, none, "Downtime of live migrations to this node.") \
  X(vm_verifications, "blixard_vm_verifications_total", counter, none, "Replica verifications completed on this node.") \
  X(vm_replicas_differing, "blixard_vm_copies_differing", gauge, none, "VMs on this node whose last replica verification found differing or unreadable blocks that were not repaired.") \
  X(vm_trash, "blixard_vm_trash_bytes", gauge, none, "Disk space used on this node by deleted VMs that are still in the trash.") \
  X(pools_filling, "blixard_pools_filling", gauge, none, "Storage pools on this node, including the data directory, whose file system is over 90 % full.") \
  X(pools_unavailable, "blixard_pools_unavailable", gauge, none, "Storage pools that this node cannot use, for example because of a missing mount.") \
  X(vm_lease_remaining, "blixard_vm_lease_remaining_seconds", gauge, none, "Time left on this node's lease to run VMs; negative if the lease has expired.") \
  /* --- process and build: read on each scrape */ \
  X(process_cpu, "process_cpu_seconds_total", counter, none, "User and system CPU time of the process.") \
  X(process_resident, "process_resident_memory_bytes", gauge, none, "Resident memory of the process.") \
  X(process_virtual, "process_virtual_memory_bytes", gauge, none, "Virtual memory of the process.") \
  X(process_fds, "process_open_fds", gauge, none, "Open file descriptors.") \
  X(process_max_fds, "process_max_fds", gauge, none, "Maximum number of open file descriptors.") \
  X(process_threads, "process_threads", gauge, none, "Number of threads in the process.") \
  X(process_start_time, "process_start_time_seconds", gauge, none, "Start time of the process as Unix time.") \
  X(scrapes, "blixard_metrics_scrapes_total", counter, none, "Scrapes of this node's metrics.") \
  X(handles, "blixard_metrics_handles_total", counter, none, "Metric handles resolved by the code. Recording an event does not increase it.") \
  X(counting_threads, "blixard_metrics_counting_threads", gauge, none, "Threads that have their own block of counters, and so record metrics without atomic additions.") \
  /* --- status page: bound to the page's own counters */ \
  X(time, "blixard_time_seconds", gauge, none, "The clock of this node's host, as Unix time.") \
  X(status_writes, "blixard_status_writes_total", counter, none, "Updates to the node's status page, the memory-mapped file `status` in the data directory.") \
  X(status_rereads, "blixard_status_rereads_total", counter, none, "Reads of the node's status page in this process that were retried because of a concurrent write.")
// clang-format on

/// The only metric outside the table. It is always 1, and its labels (version, compiler) are build
/// constants.
inline constexpr std::string_view build_info_name = "blixard_build_info";
inline constexpr std::string_view build_info_help =
    "Always 1; the labels give the version and compiler of this binary.";

/// A metric's handle in code: an index into `catalogue`.
enum class metric : std::uint16_t {
#define BLIXARD_METRIC_ID(id, name, type, label, help) id,
  BLIXARD_METRICS(BLIXARD_METRIC_ID)
#undef BLIXARD_METRIC_ID
};

struct metric_info {
  std::string_view name;
  metrics::kind kind;
  metrics::label label;
  std::string_view help;
};

inline constexpr metric_info catalogue[] = {
#define BLIXARD_METRIC_INFO(id, name, type, label_, help) {name, kind::type, label::label_, help},
    BLIXARD_METRICS(BLIXARD_METRIC_INFO)
#undef BLIXARD_METRIC_INFO
};
inline constexpr std::size_t metric_count = std::size(catalogue);

[[nodiscard]] constexpr const metric_info& info(metric m) noexcept {
  return catalogue[static_cast<std::size_t>(m)];
}
/// Returns a metric's index among the metrics that have one series per peer.
[[nodiscard]] constexpr std::size_t peer_metric_index(metric m) noexcept {
  std::size_t place = 0;
  for (std::size_t i = 0; i < static_cast<std::size_t>(m); ++i)
    place += catalogue[i].label == label::peer ? 1 : 0;
  return place;
}
inline constexpr std::size_t peer_metric_count =
    peer_metric_index(static_cast<metric>(metric_count));
[[nodiscard]] constexpr const label_info& info(label l) noexcept {
  return labels[static_cast<std::size_t>(l)];
}
[[nodiscard]] constexpr bool is_histogram(kind k) noexcept {
  return k == kind::durations || k == kind::sizes;
}

namespace detail {
/// Returns true if a description follows Prometheus's naming rules.
[[nodiscard]] constexpr bool is_well_named(const metric_info& m) noexcept {
  if (m.help.empty() || m.help.back() != '.') return false;
  for (char c : m.name) {
    if (!((c >= 'a' && c <= 'z') || c == '_')) return false;
  }
  const bool is_total = m.name.ends_with("_total");
  if (is_total != (m.kind == kind::counter)) return false;
  if (m.kind == kind::durations && !m.name.ends_with("_seconds")) return false;
  return m.name.starts_with("blixard_") || m.name.starts_with("process_");
}
[[nodiscard]] constexpr bool all_well_named() noexcept {
  for (std::size_t i = 0; i < metric_count; ++i) {
    if (!is_well_named(catalogue[i])) return false;
    for (std::size_t j = 0; j < i; ++j) {
      if (catalogue[i].name == catalogue[j].name) return false;
    }
  }
  return true;
}
}  // namespace detail
static_assert(detail::all_well_named(), "a metric breaks the naming rules or is defined twice");

}  // namespace blixard::metrics

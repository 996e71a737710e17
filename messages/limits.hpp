// Limits and defaults that several components share. Relations between them are asserted here. The
// behaviour at each limit is tested with the code that enforces it.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>

namespace blixard::limits {

using namespace std::chrono_literals;

inline constexpr std::size_t KiB = 1024;
inline constexpr std::size_t MiB = 1024 * KiB;
inline constexpr std::size_t GiB = 1024 * MiB;

// --- keys, values, names
inline constexpr std::size_t key_max_bytes = 1 * KiB;
inline constexpr std::size_t value_max_bytes = 1 * MiB;
inline constexpr std::size_t name_max_bytes = 63;  // a DNS label
inline constexpr std::size_t command_max_bytes = value_max_bytes + 64 * KiB;
inline constexpr std::size_t list_max_items = 10'000;  // per answer; use a prefix for more

// --- frames and connections
inline constexpr std::size_t frame_max_bytes = 8 * MiB;  // default of --max-frame-bytes
inline constexpr std::size_t snapshot_chunk_bytes = 1 * MiB;
inline constexpr std::size_t send_queue_max_bytes = 64 * MiB;  // closes the connection
inline constexpr std::size_t connections_max = 4096;
inline constexpr std::size_t client_outstanding_max = 256;  // requests per connection
static_assert(command_max_bytes < frame_max_bytes);
static_assert(snapshot_chunk_bytes < frame_max_bytes);

// --- raft
inline constexpr std::uint32_t tick_ms = 10;
inline constexpr std::uint32_t heartbeat_ms = 50;
inline constexpr std::uint32_t election_min_ms = 150;
inline constexpr std::uint32_t election_max_ms = 300;
/// How long a leader waits for a quorum before it steps down. TCP needs 200 ms to resend a packet.
inline constexpr std::uint32_t quorum_loss_ms = 1000;
inline constexpr std::uint32_t election_rank_max = 15;
/// The longest time for which a node promises not to vote (lease reads), and therefore how long it
/// waits after a restart. Never reduce it: an earlier incarnation may have made that promise.
inline constexpr std::uint32_t promise_max_ms = 150;
inline constexpr std::uint32_t clock_drift_max_percent = 50;
inline constexpr std::size_t snapshot_max_bytes = 2 * GiB;  // the whole state, uncompressed
inline constexpr std::size_t append_max_bytes = 1 * MiB;    // entries in one append message
inline constexpr std::size_t inflight_max_messages = 256;
inline constexpr std::size_t inflight_max_bytes = 16 * MiB;
inline constexpr std::size_t uncommitted_max_bytes = 64 * MiB;
inline constexpr std::uint64_t snapshot_entries = 100'000;  // default of --snapshot-entries
/// Outstanding proposals on a leader. Further ones fail with `overloaded`.
inline constexpr std::size_t proposals_max = 16 * 1024;
inline constexpr std::size_t reads_max = 16 * 1024;
static_assert(heartbeat_ms * 2 < election_min_ms);
static_assert(election_min_ms < election_max_ms);

// --- WAL
inline constexpr std::size_t segment_bytes = 64 * MiB;  // default of --segment-bytes
inline constexpr std::size_t sector_bytes = 512;

// --- state machine
inline constexpr std::size_t sessions_max =
    10'000;  // client sessions; the least recently used are evicted
inline constexpr std::size_t session_window = 256;  // cached answers per client, by sequence
inline constexpr std::size_t session_results_max = 64 * 1024;  // for all clients together
inline constexpr std::size_t client_name_max_bytes = 255;
/// Limit for the message and the hint of a cached answer.
inline constexpr std::size_t remembered_text_max_bytes = 1 * KiB;
static_assert(session_window >= client_outstanding_max);  // requests in flight may be retried
inline constexpr std::size_t nodes_max = 10'000;
inline constexpr std::size_t vms_max = 1'000'000;
inline constexpr std::size_t list_max_bytes = 4 * MiB;  // per answer; then `truncated` is set
static_assert(list_max_bytes + value_max_bytes < frame_max_bytes);
inline constexpr std::size_t reasons_max_nodes = 64;  // listed per error and per pending VM
inline constexpr std::size_t complete_max_items = 100;
inline constexpr std::size_t reason_max_bytes = 4 * KiB;  // a node's report about a VM
inline constexpr std::size_t vm_events_max = 10;          // per VM; the oldest are dropped
inline constexpr std::size_t vm_event_max_bytes = 256;    // text of one event
/// Nodes remembered per VM as having given up on it. Beyond that, the VM has to wait anyway.
inline constexpr std::size_t gave_up_max_nodes = 16;

inline constexpr std::size_t former_disks_max = 16;  // replaced data directories per node
inline constexpr std::size_t kept_files_max = 100;   // leftover files listed per node
inline constexpr std::size_t removals_max = 10'000;  // pending file deletions per node

/// The highest feature level that this program supports (runtime/state/README.md, "Versions side by
/// side").
inline constexpr std::uint32_t level = 6;
/// The lowest level at which a node works: that of the previous release. Lower levels exist only in
/// the replay of old logs.
inline constexpr std::uint32_t level_min = 5;

/// The default and maximum number of voters, regardless of cluster size. Each write waits for a
/// majority of them.
inline constexpr std::uint32_t voters_default = 5;
inline constexpr std::uint32_t voters_max = 9;

// --- node lease: a node may run VMs only while it holds one (runtime/vm/README.md)
inline constexpr auto lease_duration = 6s;
inline constexpr auto lease_renew_every = 1s;
inline constexpr auto lease_margin =
    2s;  // the leader's allowance for clock drift and for scheduling delays of the guard
static_assert(lease_renew_every * 3 < lease_duration);
inline constexpr auto planned_lease = 60s;  // for a node that stops briefly
/// The longest lease for a node whose host shuts down, if its VMs may take that long to stop. If
/// the node never reports that they have stopped, they start elsewhere after a third of that time
/// more.
inline constexpr std::chrono::seconds planned_lease_max = 1h;

// --- buffer classes: capacity, and the number allocated at startup
inline constexpr std::size_t small_buffer_bytes = 1 * KiB;
inline constexpr std::size_t small_buffers = 100;
inline constexpr std::size_t medium_buffer_bytes = 64 * KiB;
inline constexpr std::size_t medium_buffers = 50;
inline constexpr std::size_t large_buffer_bytes = 1 * MiB;
inline constexpr std::size_t large_buffers = 10;

// --- caches
inline constexpr auto summary_ttl = 30s;
inline constexpr auto placement_ttl = 10s;
inline constexpr auto peer_ttl = 5s;
inline constexpr std::size_t summary_cache_max = 4096;
inline constexpr std::size_t placement_cache_max = 4096;
inline constexpr std::size_t cache_waiters_max =
    4096;  // per computation; further callers compute the result themselves
inline constexpr std::size_t cache_flights_max = 1024;  // concurrent computations per cache

// --- VMs
inline constexpr std::size_t console_max_bytes = 4 * MiB;  // serial console log size per file
inline constexpr std::size_t console_files = 2;            // current and one older
inline constexpr auto vm_start_deadline = 30s;  // until the process runs or QEMU responds
/// Time after that for a guest that reports when it has booted.
inline constexpr auto vm_boot_deadline = 120s;
/// Default of --stop-timeout, after which the VM is killed.
inline constexpr auto vm_stop_timeout = 90s;
inline constexpr auto vm_stop_timeout_max = 24h;
inline constexpr auto vm_power_button_interval =
    5s;  // repeats the power button until the guest reacts
inline constexpr auto qmp_deadline = 5s;

}  // namespace blixard::limits

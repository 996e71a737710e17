// How the actors of a node find each other (`links`), and the data that they share without messages
// (`shared_info`).
//
// Both structs are owned by the node (apps/node/node.cpp) and outlive every actor. `links` is
// filled before the first message is sent and cleared after the last actor has exited. In between
// it is read-only.
#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>

#include "actors/interfaces.hpp"
#include "messages/ids.hpp"
#include "messages/limits.hpp"
#include "runtime/base/os/atomic_value.hpp"
#include "runtime/base/os/status_page.hpp"
#include "runtime/consensus/member/host_reports.hpp"
#include "runtime/consensus/member/running_clock.hpp"
#include "runtime/consensus/raft/types.hpp"
#include "runtime/consensus/storage/free_space.hpp"
#include "runtime/net/io/address.hpp"
#include "runtime/net/transport/transport_types.hpp"

namespace blixard::backups {
class service;
}
namespace blixard::disks {
class detached_replicator;
class pool_manager;
}  // namespace blixard::disks
namespace blixard::stats {
class recorder;
}
namespace blixard::images {
class task_board;
}
namespace blixard::metrics {
class registry;
}
namespace blixard::net {
class tls_credentials;
}
namespace blixard::state {
struct inventory;
struct permissions_view;
struct backup_view;
enum class stay_for : std::uint8_t;
}  // namespace blixard::state
namespace blixard::network {
class floating_addresses;
class host_network;
}  // namespace blixard::network

namespace blixard::actors {

struct links {
  router_actor router;
  raft_actor raft;
  wal_actor wal;
  state_actor state;
  cache_actor cache;
  planner_actor planner;
  vm_actor vm;
  lease_actor lease;
  images_actor images;
  enrollment_actor enrollment;
};

/// The leader, the configuration and each member's progress, as published by the Raft actor.
/// Immutable; each update replaces the whole value.
struct raft_view {
  node_id leader;
  blixard::term term;
  log_index commit;
  conf_state conf;
  bool recovering = false;   // this node's log is being repaired
  bool disk_full = false;    // this node has no disk space for its log
  bool lease_reads = false;  // as leader, this node serves reads from its leader lease
  /// Filled on the leader only. `recent_active` means that the peer has responded recently.
  std::vector<raft::peer_status> peers;
  consensus::host_reports hosts = {};
  drive_status drive = {};  // this node's
  consensus::clock_view clock = {};
};

/// The transport's view of the connections to peers. The router replaces the whole value.
struct link_view {
  using one = net::peer_status;
  std::vector<one> links;
  /// A foreign cluster that expects this node to be its member; 0 if there is none.
  cluster_id expected_by_cluster;
  path_report paths = {};
};

/// The second addresses of the peers that disks, migrations and images currently reach there.
using detours = std::map<node_id, std::string>;
/// `all` may be null.
[[nodiscard]] inline const std::string& data_address(const detours* all, node_id node,
                                                     const std::string& first) {
  return all != nullptr && all->contains(node) ? all->at(node) : first;
}

/// The state of a node's request for a longer lease, which keeps its VMs running while the node
/// restarts.
enum class longer_lease_state : std::uint8_t { none, asked, granted, refused };

/// Data that any thread may read at any time without a lock, even if the actor system hangs. The
/// comment on each field names its writer.
struct shared_info {
  node_id self;
  cluster_id cluster;
  std::string version;
  bool witness = false;                   // this node votes but stores no data
  status_page* flags = nullptr;           // written by the Raft and node-state actors
  metrics::registry* registry = nullptr;  // each actor resolves its handles at startup
  atomic_value<raft_view> raft;           // writer: Raft actor
  atomic_value<link_view> links;          // writer: router
  atomic_value<actors::detours> detours;  // writer: router, only when they change
  std::string address;                    // this node's
  net::address second_address;
  /// Returns the transport's peers, and can start a speed test. Call it only on the I/O loop.
  std::function<std::vector<net::peer_status>(bool with_speed)> measure_paths = [](bool) {
    return std::vector<net::peer_status>{};
  };
  atomic_value<std::vector<std::string>> service_addresses;  // writer: node-state, on the leader
  atomic_value<state::inventory> inventory;                  // writer: node-state
  std::shared_ptr<net::tls_credentials> tls;                 // null without TLS
  /// Users, tokens and roles, as of the published applied index or later. Null until something has
  /// been applied. Writer: node-state, which then increments permissions_version (release).
  atomic_value<state::permissions_view> permissions;
  std::atomic<std::uint64_t> permissions_version{0};
  /// Backup status for the metrics; null unless this node is the leader. Writer: node-state.
  atomic_value<state::backup_view> backup_status;
  /// The highest commit index received from a leader, even if the local log ends before it.
  std::atomic<std::uint64_t> highest_commit_seen{0};  // writer: Raft actor
  /// The data directory (pb::Node.disk) from which this node's id is registered, as of the
  /// published applied index or earlier; 0 if there is none. Writer: node-state (release, after it
  /// has published the index).
  std::atomic<std::uint64_t> registered_disk{0};
  /// When this node's lease expires (CLOCK_BOOTTIME); 0 if it has no lease. Writer: lease actor.
  std::atomic<std::uint64_t> lease_ends_ns{0};
  /// The running clock of the last lease grant; null until there is one. Writer: lease actor.
  atomic_value<consensus::running_clock> clock;
  /// The cluster's feature level (runtime/state/core/level.hpp). Writer: node-state.
  std::atomic<std::uint32_t> level{limits::level};
  /// The limit for image copies in bytes per second, or 0. Writer: node-state.
  std::atomic<std::uint64_t> image_bandwidth{0};
  /// Whether the default guest is installed on this host. Writer: VM actor.
  std::atomic<bool> has_guest{true};
  /// The addresses of this host and of its NFS servers; null until they are read. Writer: VM actor.
  atomic_value<pb::HostAddresses> host_addresses;
  /// When this node's certificate expires, in Unix time; 0 if it has none. Writer: node.cpp.
  std::atomic<std::int64_t> certificate_ends{0};
  /// Replaces the record with which this node registers; usually null. Writer: kvm_watch.
  atomic_value<pb::Node> description;
  std::string data_dir;
  /// Runs a write to the data directory on the WAL loop, because the I/O loop must not wait for it.
  std::function<void(std::function<void()>)> write_later = [](const auto& write) { write(); };
  std::string settings;  // this node's main settings, for `cluster report`
  /// Whether the data directory is writable and has free space. Writer: VM actor.
  std::atomic<storage::free_space> data_dir_space{storage::free_space::enough};
  /// Exits the process with the given code after a fatal error. Callable from any thread.
  void (*fatal)(int code, const std::string& why) = nullptr;
  /// Whether the state lists this incarnation of the node as able to run VMs. Writer: node-state.
  std::atomic<bool> registered{false};
  /// The main thread sets `asked`; the node-state actor or the lease actor then sets the outcome.
  std::atomic<longer_lease_state> plan{longer_lease_state::none};
  /// The duration of the longer lease. Writer: the main thread, before it requests the lease.
  std::atomic<std::chrono::seconds> planned_lease{limits::planned_lease};
  /// Whether VMs that support live migration should be migrated away during the longer lease.
  /// Writer: the main thread, before it requests the lease.
  std::atomic<bool> evacuates{false};
  /// The time allowed for these migrations. Writer: node-state, before it proposes the lease.
  std::atomic<std::chrono::seconds> evacuation_time{std::chrono::seconds{0}};
  /// Set when no VM that could be migrated is left on this node. Writer: node-state.
  std::atomic<bool> evacuated{false};
  /// Whether other nodes' guests still need this node. Undecided until the node has reported itself
  /// down. Writer: node-state.
  std::atomic<state::stay_for> stays_for{};
  /// How long a replica may be out of date before another node gets a new replica.
  std::int64_t replica_timeout_ms = 600'000;
  /// Manages the VM networks on this host; null if the node has none.
  network::host_network* network = nullptr;
  network::floating_addresses* floating = nullptr;  // null only in tests
  /// Records the resource usage of this host and its VMs; null if nothing is recorded.
  const stats::recorder* recorder = nullptr;
  /// Replicates detached disks; null if this node does not.
  disks::detached_replicator* detached = nullptr;
  /// Manages the storage pools; may be null.
  disks::pool_manager* pools = nullptr;
  /// Tracks this node's long-running tasks so that they are reported to the cluster; may be null.
  images::task_board* tasks = nullptr;
  /// Runs this node's backups and queries backup targets; may be null.
  blixard::backups::service* backup_service = nullptr;
  /// Set when the process is about to exit, so that large data structures need not be freed.
  std::atomic<bool> is_exiting{false};  // writer: main thread
};

}  // namespace blixard::actors

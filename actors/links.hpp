// How the actors of one node find each other, and what they share without messages.
//
// Both structs belong to the node (apps/node/node.cpp) and outlive every actor. `links` is filled
// before the first message is sent and emptied after the last actor ended; in between it is only
// read.
#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <memory>

#include "actors/interfaces.hpp"
#include "messages/ids.hpp"
#include "messages/limits.hpp"
#include "runtime/base/os/atomic_value.hpp"
#include "runtime/base/os/status_page.hpp"
#include "runtime/consensus/raft/types.hpp"
#include "runtime/consensus/storage/free_space.hpp"
#include "runtime/net/io/address.hpp"

namespace blixard::backups {
class service;
}
namespace blixard::disks {
class detached_replicator;
}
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
struct permissions_view;
struct backup_view;
}  // namespace blixard::state
namespace blixard::network {
class host_network;
}

namespace blixard::actors {

struct links {
  router_actor router;
  raft_actor raft;
  wal_actor wal;
  state_actor state;
  cache_actor cache;
  planner_actor planner;
  vm_actor vm;
  images_actor images;
  hosts_actor hosts;
};

/// What the raft actor knows about the members, as an immutable value that is replaced whole.
struct raft_view {
  node_id leader;
  blixard::term term;
  log_index commit;
  conf_state conf;
  bool recovering = false;   // this node's log is being repaired
  bool disk_full = false;    // the log of this node finds no space
  bool lease_reads = false;  // a leader here answers reads by its lease
  /// On the leader only; `recent_active`: it answered within the last moments.
  std::vector<raft::peer_status> peers;
};

/// A link to a peer as the transport sees it; replaced whole by the router.
struct link_view {
  struct one {
    node_id node;
    bool connected = false;
    bool silent = false;  // connected, and owes an answer
    std::uint32_t rtt_us = 0;
    net::address where;
    std::uint32_t level = 0;            // which rules its program knows; while connected
    std::int64_t certificate_ends = 0;  // unix time in seconds; while connected
  };
  std::vector<one> links;
  cluster_id missed_by;  // as net::transport's; 0: none
};

/// What became of the longer lease that a node asks for before it stops for a moment.
enum class stop_plan : std::uint8_t { none, asked, granted, refused };

/// Facts that any thread may read at any time, without a lock, also while the actor system hangs.
/// Writers: see each.
struct shared_info {
  node_id self;
  cluster_id cluster;
  std::string version;
  bool witness = false;                       // this node votes and has no data
  published* flags = nullptr;                 // groups written by raft and by node-state
  metrics::registry* registry = nullptr;      // handles resolved by each actor at start
  replaced<raft_view> raft;                   // writer: raft
  replaced<link_view> links;                  // writer: router
  std::shared_ptr<net::tls_credentials> tls;  // null: without TLS
  /// Who is known, as of the published applied index or a later one; null: nothing is applied yet.
  /// Writer: node-state, which then counts up (release).
  replaced<state::permissions_view> permissions;
  std::atomic<std::uint64_t> permissions_version{0};
  replaced<state::backup_view> backup_updates;  // null: it does not lead. Writer: node-state
  /// The highest index that a leader called committed, also while this node's log ends before it.
  std::atomic<std::uint64_t> committed_elsewhere{0};  // writer: raft
  /// The disk (pb::Node.disk) that this node's id is registered from, as of the published applied
  /// index or an earlier one; 0: none. Writer: node-state (release, after it published the index).
  std::atomic<std::uint64_t> registered_disk{0};
  /// Until when this node may run VMs (CLOCK_BOOTTIME); 0: it has no lease. Writer: vm.
  std::atomic<std::uint64_t> lease_ends_ns{0};
  /// The cluster's level (runtime/state/core/level.hpp). Writer: node-state.
  std::atomic<std::uint32_t> level{0};
  /// There is a guest for VMs that name nothing to boot. Writer: vm.
  std::atomic<bool> has_guest{true};
  /// Of this node's certificate, in unix time; 0: it has none. Writer: the node.
  std::atomic<std::int64_t> certificate_ends{0};
  std::string data_dir;
  /// Whether that takes more. Writer: vm.
  std::atomic<storage::free_space> room{storage::free_space::enough};
  /// Ends the process with that exit code: it must not go on. Any thread.
  void (*fatal)(int code, const std::string& why) = nullptr;
  /// The state has this life of the node as one that can take VMs. Writer: node-state.
  std::atomic<bool> registered{false};
  /// Writers: the node (asked), then node-state or vm (what came of it).
  std::atomic<stop_plan> plan{stop_plan::none};
  /// How long that lease is to be. Writer: the node, before it asks.
  std::atomic<std::chrono::seconds> planned_lease{limits::planned_lease};
  /// With that lease the VMs that can move live are to leave. Writer: the node, before it asks.
  std::atomic<bool> evacuates{false};
  /// For so long they may. Writer: node-state, before it asks for that lease.
  std::atomic<std::chrono::seconds> evacuation_time{std::chrono::seconds{0}};
  /// None is left that could. Writer: node-state.
  std::atomic<bool> evacuated{false};
  /// For so long a copy of a disk may be out before another node gets one, in milliseconds.
  std::int64_t copy_timeout_ms = 600'000;
  /// Of the networks of VMs on this host; null: they have none here.
  network::host_network* network = nullptr;
  /// What this host and its VMs use; null: nobody measures it.
  const stats::recorder* recorder = nullptr;
  /// Makes copies of disks that no VM has; null: not here.
  disks::detached_replicator* detached = nullptr;
  /// Where this node's long work is entered, so that the cluster hears of it; null: nowhere.
  images::task_board* tasks = nullptr;
  /// Takes this node's backups, and looks at their targets; null: not here.
  blixard::backups::service* backup_service = nullptr;
  /// Nothing is left to be done, and the process ends: large memory need not be freed any more.
  std::atomic<bool> process_ends{false};  // writer: the node
};

}  // namespace blixard::actors

// Handles a node's VMs when the node is stopped.
//
// SIGTERM has two meanings (runtime/vm/host/host_stop.hpp). On a restart, as for an update, the VMs
// keep running and the next process adopts them. On a host shutdown, they are live-migrated, or
// shut down cleanly and started elsewhere. Both cases take longer than a normal lease, and the
// other members may stop in the meantime, so the node first requests one final lease that is long
// enough. After a host shutdown has ended its own VMs, the node stays while other hosts need it.
#pragma once

#include <chrono>
#include <functional>
#include <string>

#include "actors/links.hpp"
#include "runtime/base/os/stop_signals.hpp"
#include "runtime/vm/supervisor.hpp"

namespace blixard::apps {

/// The time limit for a stop, unless VMs must shut down first. It keeps the stop within the
/// documented 10 s.
inline constexpr std::chrono::seconds stop_max{9};

struct stopping_node {
  actors::shared_info& info;
  const actors::links& links;
  vm::supervisor& supervisor;
  stop_signals& signals;
  std::string data_dir;
};

/// Sets the path of this process's lease page, once the page is open. `path` must outlive all
/// threads.
void set_lease_path(const std::string& path);
/// Marks the VMs as abandoned, so that they are killed when the lease expires. Called when the node
/// is no longer a member. May be called from any thread.
void abandon_vms();

/// Tells a user who has left the node's shell that the VMs on this host do not end with it.
void tell_of_running_vms(const std::string& data_dir, const status_page& status);

/// Prepares the VMs for the node's exit, and returns when that is done. The actors must still be
/// running.
void prepare_vms_for_stop(const stopping_node& node);

/// Returns a function that is true until a successor of this leader has committed an entry. Without
/// this node, that commit could wait for a slow drive, and no lease would be renewed meanwhile.
[[nodiscard]] std::function<bool()> watch_handover(const status_page& status);

}  // namespace blixard::apps

// What becomes of a node's VMs when it is told to stop.
//
// SIGTERM means one of two things (runtime/vm/host/host_stop.hpp). A restart, as for an upgrade:
// the VMs go on, and the next start adopts them. Or the host shuts down: then they move away live,
// or end in good order and start elsewhere. Either takes longer than a lease lasts, and the other
// members may be gone meanwhile: so the node asks the cluster for a last one that is long enough.
#pragma once

#include <chrono>
#include <string>

#include "actors/links.hpp"
#include "runtime/base/os/stop_signals.hpp"
#include "runtime/vm/supervisor.hpp"

namespace blixard::apps {

/// Of the 10 s that a stop is promised to take at most, where no VM has to end first.
inline constexpr std::chrono::seconds stop_max{9};

struct stopping_node {
  actors::shared_info& info;
  const actors::links& links;
  vm::supervisor& supervisor;
  stop_signals& signals;
  std::string data_dir;
};

/// The path of this process's lease page, once it is open. `path` outlives the process's threads.
void lease_is_at(const std::string& path);
/// The node is no member any more, and nobody comes back for its VMs: they end with its lease. Any
/// thread.
void abandon_vms();

/// Returns when the VMs may be left alone. The actors still run, and go on doing so.
void leave_vms(const stopping_node& node);

}  // namespace blixard::apps

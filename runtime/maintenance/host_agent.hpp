// The host's side of `cluster maintain`: has the maintenance hook run, and the host rebooted.
//
// The node is not root. It asks through files, and the unit blixard-maintenance.path then runs
// apps/package/maintain as root. A request carries only an id, so the cluster can trigger the hook,
// but never choose what runs.
//
//   /var/lib/blixard-maintenance/requests/hook     written by the node: ID
//                               /requests/reboot   written by the node
//                               /status            written by root: ID STATE BOOT_ID
//
// STATE is "running", "done", "reboot" (done, and the host needs a reboot), or the hook's exit
// code. The status outlives the node process, which the hook may restart, and the reboot.
//
// File operations run on a separate thread, because the hook may keep the disk busy.
#pragma once

#include <atomic>
#include <cstdint>
#include <future>
#include <optional>
#include <string>

#include "messages/ids.hpp"
#include "messages/schema/maintenance.pb.h"
#include "runtime/base/os/worker.hpp"

namespace blixard::maintenance {

class host_agent {
 public:
  static constexpr std::uint64_t poll_interval_ns = 500'000'000;
  /// How long a request may wait for the path unit.
  static constexpr std::uint64_t start_timeout_ns = 60'000'000'000;

  /// `root` is prefixed to all paths; it is empty except in tests.
  host_agent(node_id self, cluster_id cluster, std::string root);

  /// tick() starts a search for the hook once a second.
  [[nodiscard]] bool has_hook() const noexcept { return has_hook_; }
  /// Call on every tick, with the running maintenance or null. Returns a report to propose.
  [[nodiscard]] std::optional<pb::MaintenanceUpdate> tick(const pb::Maintenance* running,
                                                          std::uint64_t now_ns);

 private:
  struct request {
    std::uint64_t step_index = 0;  // 0 withdraws all requests
    bool is_reboot = false;
    bool is_overdue = false;
  };
  [[nodiscard]] std::optional<pb::MaintenanceUpdate> poll(const request& wanted) const;

  const node_id self_;
  const cluster_id cluster_;
  const std::string root_;
  std::atomic<bool> has_hook_;
  std::uint64_t next_search_ns_ = 0;
  std::uint64_t step_index_ = 0;  // of the step that is being served; 0 if there is none
  std::uint64_t step_began_ns_ = 0;
  std::uint64_t next_ns_ = 0;
  std::future<std::optional<pb::MaintenanceUpdate>> polling_;
  worker search_{"blixard-hook", {.queued = 1}};
  worker poller_{"blixard-hook"};
};

}  // namespace blixard::maintenance

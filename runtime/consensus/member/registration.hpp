// Keeps this node's record in the replicated state up to date. On a leader, it also raises the
// cluster's feature level. The class is pure: it returns encoded commands, and observes their
// effect in the state.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "messages/buffer.hpp"
#include "messages/failover.hpp"
#include "messages/host_report.hpp"
#include "messages/ids.hpp"

namespace blixard::pb {
class Command;
class Node;
class NodeLans;
}  // namespace blixard::pb
namespace blixard::state {
class machine;
}

namespace blixard::consensus {

class registration {
 public:
  struct pace {
    std::uint64_t usual_lease_ns = 0;
    /// The longest lease that a cluster with unknown settings may grant.
    std::uint64_t longest_lease_ns =
        static_cast<std::uint64_t>(std::chrono::nanoseconds(limits::longest_lease).count());
    std::uint64_t register_ns = 2'000'000'000;  // retry interval for registration
    std::uint64_t report_ns = 1'000'000'000;
  };
  /// The current time and the node's local conditions.
  struct moment {
    std::uint64_t now_ns = 0;
    std::uint64_t boottime_ns = 0;
    std::int64_t unix_ms = 0;
    cluster_id cluster;
    std::uint64_t lease_ends_ns = 0;  // by boottime; 0 if there is no lease
    bool disk_full = false;
    bool read_only = false;             // with disk_full: there is space, but writes fail
    std::int64_t certificate_ends = 0;  // Unix time; 0 if there is no certificate
    std::string guest_missing;          // why the default guest cannot run here; empty if it can
    std::string network_reason;         // why the node uses its network mode
    std::vector<std::string> network_problems;  // conflicts with other software on the host
    std::shared_ptr<const pb::NodeLans> lans = nullptr;  // null until the node has looked at them
    std::shared_ptr<const pb::HostAddresses> host_addresses = nullptr;  // likewise
    bool has_maintenance_hook = false;
    drive_status drive = {};

    // The state records a stalled drive like a read-only file system, which keeps new VMs away.
    [[nodiscard]] bool cannot_write() const noexcept { return disk_full || drive.is_stalled(); }
    [[nodiscard]] bool is_read_only() const noexcept { return read_only || drive.is_stalled(); }
  };

  /// `self` provides the ID, name, address, capacity, backends, labels, version and disk.
  registration(std::shared_ptr<const pb::Node> self, pace p) : self_(std::move(self)), pace_(p) {}
  /// Call this when the host has got KVM.
  void describe(std::shared_ptr<const pb::Node> self) noexcept { self_ = std::move(self); }

  /// Call when the nodes in the state have changed. Returns true if this incarnation of the node
  /// has just become registered and can take VMs.
  bool on_state_changed(const state::machine& m);
  /// Call when a snapshot has replaced the state, so that on_state_changed() reports the
  /// registration again.
  void forget() noexcept { registered_ = false; }
  [[nodiscard]] bool registered() const noexcept { return registered_; }
  /// Returns the incarnation under which this process registers, or 0 if it has none yet.
  [[nodiscard]] std::uint64_t incarnation() const noexcept { return incarnation_; }

  // Each of the following returns an encoded command, or an empty slice if there is nothing to
  // propose.
  [[nodiscard]] slice register_node(const state::machine& m, const moment& at);
  [[nodiscard]] slice disk_report(const state::machine& m, const moment& at);
  /// Requests a longer lease, so that the node's VMs survive a short stop of the node. Only a
  /// registered incarnation may request one, and it does not register again afterwards. A
  /// registration in flight with a shorter lease would let other nodes take over its VMs too early
  /// (runtime/state/core/lease_table.hpp). `evacuate` sets pb::Node.evacuating.
  [[nodiscard]] slice longer_lease(std::uint32_t seconds, const moment& at, bool evacuate = false);
  /// Announces that the host is shutting down. That does not change the lease.
  [[nodiscard]] slice host_shutdown(const moment& at);
  /// Declares this node down once no VM runs here any more. A leader would propose the same command
  /// after the lease expired.
  [[nodiscard]] slice departure(const moment& at);
  /// For a leader: raises the feature level once all members support it. Witnesses do not register,
  /// so `upgraded_witnesses` lists the witnesses that are known to support it. A lower level than
  /// limits::level_min is raised to that at once.
  [[nodiscard]] slice level(const state::machine& m,
                            std::span<const std::uint64_t> upgraded_witnesses, const moment& at);

 private:
  [[nodiscard]] std::uint32_t former_lease_seconds(const moment& at,
                                                   std::uint32_t usual_seconds) const noexcept;

  std::shared_ptr<const pb::Node> self_;
  pace pace_;
  std::uint64_t incarnation_ = 0;
  bool registered_ = false;
  bool stopping_ = false;
  std::uint64_t register_sent_ns_ = 0;
  std::uint64_t disk_sent_ns_ = 0;
  std::uint64_t level_sent_ns_ = 0;
};

}  // namespace blixard::consensus

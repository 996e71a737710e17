// Finds the reasons why a VM cannot be placed on a node, and the cheapest way to remove them.
// Internal to placement, except for fix_as_pinned().
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/describe/reasons.hpp"
#include "runtime/state/core/inventory.hpp"
#include "runtime/state/placement/placement.hpp"

namespace blixard::state {

/// Returns the group name for a host port. VMs that forward the port are counted like an
/// anti-affinity group that spans all tenants.
[[nodiscard]] std::string port_name(std::uint32_t host_port);
/// Returns the group name for a host device, which is counted like a port.
[[nodiscard]] std::string device_name(std::string_view device);

/// Returns true if the VM is a process on the host.
[[nodiscard]] bool runs_a_command(const pb::VmSpec& spec) noexcept;
/// Returns true if the VM boots the default guest, because its spec names nothing else to boot.
[[nodiscard]] bool boots_default_guest(const pb::VmSpec& spec) noexcept;

/// A host port that the VM forwards.
struct wanted_port {
  std::uint32_t port;
  std::string name;  // from port_name()
};

/// A placement request, with the values that are computed once instead of for each node.
struct request {
  const state::inventory& in;
  const pb::VmSpec& spec;
  resources needs;
  pb::Strategy strategy;
  node_id pinned;      // 0 if the VM is not pinned
  bool names_no_node;  // manual placement without a node
  bool needs_guest;    // needs the default guest if it runs in QEMU
  std::string group;   // anti-affinity group; empty if none
  std::uint32_t max_per_node;
  bool soft;
  std::vector<wanted_port> ports;
  std::span<const std::uint64_t> avoid;      // nodes that gave up on the VM
  std::span<const std::uint64_t> locations;  // nodes that have its disk; empty means any node
  node_id resident;
  node_id leaves;  // the node that the VM is leaving; never a candidate
  std::uint64_t seed;
  /// Overrides the inventory's count of the group's VMs on the node being checked.
  std::optional<std::uint32_t> members;
  /// The label whose values define the zones over which the group is spread; empty if it is not.
  std::string_view spread = {};
  /// The number of the group's other VMs in each zone, on nodes that are up.
  std::map<std::string_view, std::uint32_t> zones = {};
  bool counts_trash = false;
};

[[nodiscard]] request make_request(const inventory& in, const pb::VmSpec& spec,
                                   const plan_options& options);

/// Returns the resources in use on the node, excluding the VM itself.
[[nodiscard]] resources used_without(const request& r, const node_usage& n);
/// Counts the VMs of the request's group on the node, excluding the VM itself.
[[nodiscard]] std::uint32_t group_members(const request& r, const node_usage& n);
/// Returns the node's value of that label. Nodes without the label form one zone, as they do for
/// replica placement.
[[nodiscard]] std::string_view zone_of(const pb::Node& node, std::string_view label) noexcept;
/// Counts the VMs of the request's group in the node's zone, excluding the VM itself.
[[nodiscard]] std::uint32_t zone_members(const request& r, const node_usage& n) noexcept;
/// Adds to each candidate in the decision its zone and the number of the group's VMs in that zone.
void explain_zones(const inventory& in, const pb::Vm& vm, pb::Decision& decision);
/// Returns true if the VM's disk is on the node, or is not on any node yet.
[[nodiscard]] bool is_allowed_by_disk(const request& r, node_id node) noexcept;
/// Returns true if the node is left out of the decision entirely. This applies to the node that the
/// VM is leaving, and to a node that has left the cluster, unless the VM is pinned to it or has its
/// disk there.
[[nodiscard]] bool is_excluded_node(const request& r, const node_usage& n) noexcept;

enum class objection_kind : std::uint8_t {
  pinned,
  unnamed,  // manual placement that names no node
  state,
  backend,
  firmware,
  guest,  // the node lacks the default guest
  cpu,    // the node lacks the requested CPU model
  label,
  tpm,  // the node lacks swtpm
  vcpus,
  memory,
  disk,
  pool,  // the node lacks the pool, or the pool is unavailable
  pool_space,
  trash,  // the disks would fit without the trash
  group,
  port,    // another VM on the node uses the port
  device,  // the node lacks the host device, or another VM uses it
  away,    // the VM's disk is on another node
};

/// One reason against a node.
struct objection {
  objection_kind kind;
  int constraint = 0;       // label, device: its index in the spec; pool: in request::needs
  std::uint64_t need = 0;   // resource: the amount; group: VMs on the node; port: its number
  std::uint64_t free = 0;   // resource: the free amount; group: the limit
  std::uint64_t total = 0;  // resource: the node's capacity
  pb::NodeState state = pb::NODE_READY;
  bool removed = false;        // state: the node is no longer a member
  bool witness = false;        // state: the node is a witness and will never register
  std::string_view pool = {};  // trash: its name; `total` is what the trash takes there
};

/// Returns an objection if only the trash keeps new disks that take `needs` off the node. The
/// objection refers to `needs`.
[[nodiscard]] std::optional<objection> trash_objection(const inventory& in, const node_usage& n,
                                                       const resources& needs);
[[nodiscard]] describe::reason trash_reason(const objection& o);

/// Returns true if the VM fits on the node. If `out` is not null, collects every objection;
/// otherwise stops at the first.
bool find_objections(const request& r, const node_usage& n, std::vector<objection>* out);

/// Converts the objections to reasons in `out`.
void describe(const request& r, const node_usage& n, const std::vector<objection>& against,
              pb::NodeReason& out);

/// Keeps the node whose objections take the least effort to remove.
class cheapest_fix {
 public:
  void offer(node_id node, const std::vector<objection>& against);
  /// Returns the fixes for all objections against that node, or a general fix if no node was
  /// offered.
  [[nodiscard]] describe::reasons fixes(const request& r) const;

 private:
  node_id node_;
  std::uint64_t effort_ = 0;
  std::vector<objection> against_;
};

/// Returns the fixes for an existing VM that is pinned: only those for the node that it is pinned
/// to. Empty if the VM is not pinned or fits there. `resident` is the node on which the VM is
/// already counted, or 0.
[[nodiscard]] describe::reasons fixes_where_pinned(const inventory& in, const pb::Vm& vm,
                                                   node_id resident);
/// Replaces the decision's fixes by those of fixes_where_pinned(), if there are any.
void fix_as_pinned(const inventory& in, const pb::Vm& vm, node_id resident, pb::Decision& out);

}  // namespace blixard::state

// What can stand against placing a VM on a node, and the least effort that would change it.
// Internal to placement, but for fix_as_pinned().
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

/// Who wants one port of its host is counted like an anti-affinity group of that name, which is all
/// tenants'.
[[nodiscard]] std::string port_name(std::uint32_t host_port);
/// The same of a device of its host.
[[nodiscard]] std::string device_name(std::string_view device);

/// Whether a virtual machine of it boots the default guest: it names nothing else.
[[nodiscard]] bool boots_default_guest(const pb::VmSpec& spec) noexcept;

/// A port of its host that a VM wants.
struct wanted_port {
  std::uint32_t port;
  std::string name;  // port_name
};

/// A request with what is looked up once and not per node.
struct request {
  const state::inventory& in;
  const pb::VmSpec& spec;
  resources needs;
  pb::Strategy strategy;
  node_id pinned;      // 0: any
  bool names_no_node;  // manual without a node
  bool needs_guest;    // the default one, where it becomes a virtual machine
  std::string group;   // anti-affinity; empty: none
  std::uint32_t max_per_node;
  bool soft;
  std::vector<wanted_port> ports;
  std::span<const std::uint64_t> avoid;      // nodes that gave the VM up
  std::span<const std::uint64_t> locations;  // nodes that have its disk; none: any may take it
  node_id resident;
  node_id leaves;  // out of sight
  std::uint64_t seed;
  /// Of the group on the node that is asked about, where it is not as the inventory says.
  std::optional<std::uint32_t> members;
  /// The label by whose values the group is spread; empty: it is not.
  std::string_view spread = {};
  /// By those values, the group's other VMs on nodes that are up.
  std::map<std::string_view, std::uint32_t> zones = {};
};

[[nodiscard]] request make_request(const inventory& in, const pb::VmSpec& spec,
                                   const plan_options& options);

/// What others use of the node: without the VM itself where it is counted already.
[[nodiscard]] resources used_without(const request& r, const node_usage& n) noexcept;
/// Members of the request's group on the node, without the VM itself.
[[nodiscard]] std::uint32_t group_members(const request& r, const node_usage& n);
/// The node's value of that label. Nodes without it are one zone, as for copies of disks.
[[nodiscard]] std::string_view zone_of(const pb::Node& node, std::string_view label) noexcept;
/// Members of the request's group in the node's zone, without the VM itself.
[[nodiscard]] std::uint32_t zone_members(const request& r, const node_usage& n) noexcept;
/// Says of each candidate of a decision about that VM which zone it is in, and who else is there.
void explain_zones(const inventory& in, const pb::Vm& vm, pb::Decision& decision);
/// Whether the VM's disk is there, or nowhere yet.
[[nodiscard]] bool is_home(const request& r, node_id node) noexcept;
/// The node that the VM is to leave. One that has left is not worth a word, unless the request
/// names it or it has the disk.
[[nodiscard]] bool is_out_of_sight(const request& r, const node_usage& n) noexcept;

enum class objection_kind : std::uint8_t {
  pinned,
  unnamed,  // manual placement that names no node
  state,
  backend,
  firmware,
  guest,  // there is nothing to boot
  cpu,    // the model that the VM names
  label,
  tpm,  // the node lacks swtpm
  vcpus,
  memory,
  disk,
  group,
  port,    // another VM there has it
  device,  // of the host: it has none, or another VM has it
  away,    // the VM's disk is on another node
};

/// One reason against a node.
struct objection {
  objection_kind kind;
  int constraint = 0;       // of a label, of a device: which one
  std::uint64_t need = 0;   // of a resource; of a group: members here; of a port: which one
  std::uint64_t free = 0;   // of a resource; of a group: the limit
  std::uint64_t total = 0;  // of a resource: the node's capacity
  pb::NodeState state = pb::NODE_READY;
  bool removed = false;  // with `state`: it is no member any more
  bool witness = false;  // with `state`: it will never register
};

/// True if nothing stands against the node. With `out`: collects every objection, else stops at the
/// first.
bool find_objections(const request& r, const node_usage& n, std::vector<objection>* out);

/// Writes the objections down.
void describe(const request& r, const node_usage& n, const std::vector<objection>& against,
              pb::NodeReason& out);

/// Keeps the node whose objections take the least effort to remove.
class cheapest_fix {
 public:
  void offer(node_id node, const std::vector<objection>& against);
  /// All that it takes; if no node was offered, what to do about that.
  [[nodiscard]] describe::reasons fixes(const request& r) const;

 private:
  node_id node_;
  std::uint64_t effort_ = 0;
  std::vector<objection> against_;
};

/// The fixes for a VM that is there already and pinned: nothing changes that, so what stands
/// against its own node has to go. None: it is not pinned, or nothing does. `resident`: as
/// plan_options'.
[[nodiscard]] describe::reasons fixes_where_pinned(const inventory& in, const pb::Vm& vm,
                                                   node_id resident);
/// Puts those in the place of a decision's, where there are any.
void fix_as_pinned(const inventory& in, const pb::Vm& vm, node_id resident, pb::Decision& out);

}  // namespace blixard::state

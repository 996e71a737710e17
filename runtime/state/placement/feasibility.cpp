// See feasibility.hpp.
#include "runtime/state/placement/feasibility.hpp"

#include <algorithm>
#include <array>
#include <iterator>
#include <string_view>

#include "messages/domain/firmware.hpp"
#include "messages/domain/labels.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/pools.hpp"
#include "messages/domain/trash.hpp"
#include "messages/limits.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/mobility.hpp"

namespace blixard::state {
namespace {

const std::string* label_of(const pb::Node& n, std::string_view key) {
  for (const auto& l : n.labels())
    if (l.key() == key) return &l.value();
  return nullptr;
}

bool has_backend(const pb::Node& n, pb::Backend wanted) {
  const auto& has = n.backends();
  if (wanted == pb::BACKEND_AUTO) return !has.empty();
  return std::find(has.begin(), has.end(), static_cast<int>(wanted)) != has.end();
}

/// Returns `all`, a count of VMs on the node, minus the VM that is being placed if it is counted
/// there.
std::uint32_t without(const request& r, const node_usage& n, std::uint32_t all) {
  return n.id == r.resident && all > 0 ? all - 1 : all;
}

/// Collects all objections, or only records that there is one.
class collector {
 public:
  explicit collector(std::vector<objection>* out) noexcept : out_(out) {}
  /// Returns true if the caller can stop checking.
  bool add(const objection& o) {
    has_no_objection_ = false;
    if (out_ != nullptr) out_->push_back(o);
    return out_ == nullptr;
  }
  [[nodiscard]] bool clean() const noexcept { return has_no_objection_; }

 private:
  std::vector<objection>* out_;
  bool has_no_objection_ = true;
};

objection of_kind(objection_kind kind) {
  objection o{};
  o.kind = kind;
  return o;
}

/// Only a witness has a disk id without having registered. At feature levels 0 and 1 a witness
/// counts as a joining node.
bool is_witness(const request& r, const pb::Node& node) {
  return r.in.level >= codes_level && node.state() == pb::NODE_JOINING && node.incarnation() == 0 &&
         node.disk() != 0;
}

bool check_identity(const request& r, const node_usage& n, collector& c) {
  if (r.names_no_node && c.add(of_kind(objection_kind::unnamed))) return true;
  if (r.pinned && n.id != r.pinned && c.add(of_kind(objection_kind::pinned))) return true;
  // A cordon does not keep out a VM whose disk is already on the node.
  const bool may_ignore_cordon =
      !r.locations.empty() && n.info->state() == pb::NODE_CORDONED && !n.info->shuts_down();
  if ((n.info->state() != pb::NODE_READY && !may_ignore_cordon) || n.info->removed()) {
    objection o = of_kind(objection_kind::state);
    o.state = n.info->state();
    o.removed = n.info->removed();
    o.witness = is_witness(r, *n.info);
    if (c.add(o)) return true;
  }
  if (r.in.level >= tpm_level && r.spec.tpm() && !n.info->qemu().swtpm() &&
      c.add(of_kind(objection_kind::tpm)))
    return true;
  if (!has_backend(*n.info, r.spec.backend()) && c.add(of_kind(objection_kind::backend)))
    return true;
  if (r.in.level >= firmware_level && has_backend(*n.info, pb::BACKEND_QEMU) &&
      !has_firmware(*n.info, r.spec) && c.add(of_kind(objection_kind::firmware)))
    return true;
  if (r.in.level >= machines_level && !has_cpu(*n.info, r.spec.cpu(), r.in.level) &&
      c.add(of_kind(objection_kind::cpu)))
    return true;
  return r.needs_guest && !n.info->guest_missing().empty() &&
         has_backend(*n.info, pb::BACKEND_QEMU) && c.add(of_kind(objection_kind::guest));
}

bool check_labels(const request& r, const node_usage& n, collector& c) {
  const auto& constraints = r.spec.placement().constraints();
  for (int i = 0; i < constraints.size(); ++i) {
    if (satisfies(n.info->labels(), constraints[i])) continue;
    objection o = of_kind(objection_kind::label);
    o.constraint = i;
    if (c.add(o)) return true;
  }
  return false;
}

struct amount {
  objection_kind kind;
  std::uint64_t need;
  std::uint64_t used;
  std::uint64_t total;
  int index = 0;  // objection::constraint
};

bool check_amount(const amount& a, collector& c) {
  const std::uint64_t free = a.total - std::min(a.used, a.total);
  if (a.need <= free) return false;
  objection o = of_kind(a.kind);
  o.constraint = a.index;
  o.need = a.need;
  o.free = free;
  o.total = a.total;
  return c.add(o);
}

/// Snapshots can reduce a pool's capacity below its allocation. That must not prevent a start from
/// a replica that the node has already.
std::uint64_t new_disk_bytes(const request& r, const node_usage& n, std::uint64_t bytes) {
  return r.in.level >= pools_level && std::ranges::count(r.locations, n.id.value()) != 0 ? 0
                                                                                         : bytes;
}

bool check_pools(const request& r, const node_usage& n, const resources& used, collector& c) {
  objection lacks_pool = of_kind(objection_kind::pool);
  for (const auto& [pool, bytes] : r.needs.pools) {
    const amount space{objection_kind::pool_space, new_disk_bytes(r, n, bytes), used.in_pool(pool),
                       n.capacity.in_pool(pool), lacks_pool.constraint};
    lacks_pool.need = pool_on(*n.info, pool) == nullptr ? 1 : 0;
    if (space.total == 0 ? c.add(lacks_pool) : check_amount(space, c)) return true;
    ++lacks_pool.constraint;
  }
  return false;
}

bool check_trash(const request& r, const node_usage& n, collector& c) {
  const auto o = r.counts_trash ? trash_objection(r.in, n, r.needs) : std::nullopt;
  return o && c.add(*o);
}

bool check_capacity(const request& r, const node_usage& n, collector& c) {
  const resources used = used_without(r, n);
  const resources& cap = n.capacity;
  using enum objection_kind;
  return check_amount({vcpus, r.needs.vcpus, used.vcpus, cap.vcpus}, c) ||
         check_amount({memory, r.needs.memory_bytes, used.memory_bytes, cap.memory_bytes}, c) ||
         check_amount(
             {disk, new_disk_bytes(r, n, r.needs.disk_bytes), used.disk_bytes, cap.disk_bytes},
             c) ||
         check_pools(r, n, used, c) || check_trash(r, n, c);
}

bool check_group(const request& r, const node_usage& n, collector& c) {
  if (r.group.empty() || r.soft) return false;
  const auto here = group_members(r, n);
  if (here < r.max_per_node) return false;
  objection o = of_kind(objection_kind::group);
  o.need = here;
  o.free = r.max_per_node;
  return c.add(o);
}

bool check_ports(const request& r, const node_usage& n, collector& c) {
  for (const auto& wanted : r.ports) {
    if (without(r, n, r.in.group_count(wanted.name, n.id)) == 0) continue;
    objection o = of_kind(objection_kind::port);
    o.need = wanted.port;
    if (c.add(o)) return true;
  }
  return false;
}

bool has_device(const pb::Node& n, const std::string& name) {
  return std::ranges::find(n.devices(), name, &pb::HostDevice::name) != n.devices().end();
}

bool check_node_devices(const request& r, const node_usage& n, collector& c) {
  if (r.in.level < devices_level) return false;
  for (int i = 0; i < r.spec.devices_size(); ++i) {
    const auto& name = r.spec.devices(i);
    if (has_device(*n.info, name) && without(r, n, r.in.group_count(device_name(name), n.id)) == 0)
      continue;
    objection o = of_kind(objection_kind::device);
    o.constraint = i;
    if (c.add(o)) return true;
  }
  return false;
}

reason label_reason(const pb::Constraint& c, const pb::Node& n) {
  const std::string* value = label_of(n, c.key());
  return make_reason(reason::LACKS_LABEL,
                     {c.exists() ? 1U : 0U, c.negate() ? 1U : 0U, value == nullptr ? 0U : 1U},
                     {c.key(), c.value(), value == nullptr ? std::string_view{} : *value});
}

reason backend_reason(const request& r, const pb::Node& n) {
  auto out = make_reason(reason::LACKS_BACKEND, {}, {backend_name(r.spec.backend())});
  for (const auto b : n.backends())
    out.add_names(std::string{backend_name(static_cast<pb::Backend>(b))});
  return out;
}

/// Explains why a node accepts no VMs. Feature levels 0 and 1 distinguish fewer cases.
reason state_reason(const request& r, const pb::Node& node, const objection& o) {
  if (o.removed && o.state != pb::NODE_LEFT) return make_reason(reason::NODE_LEAVES);
  if (o.witness) return make_reason(reason::NODE_STATE, {pb::NODE_JOINING, 1});
  auto state = o.state;
  if (r.in.level >= codes_level && state == pb::NODE_DISK_FULL && node.read_only())
    return make_reason(reason::READ_ONLY);
  if (r.in.level >= codes_level && state == pb::NODE_CORDONED) {
    if (!node.cordoned() || node.shuts_down()) return make_reason(reason::NODE_STOPS);
    if (node.draining()) state = pb::NODE_DRAINING;
  }
  return make_reason(reason::NODE_STATE, {static_cast<std::uint64_t>(state)});
}

reason pool_reason(const request& r, const pb::Node& node, const objection& o) {
  const auto& name = std::next(r.needs.pools.begin(), o.constraint)->first;
  if (o.kind == objection_kind::pool_space)
    return make_reason(reason::LACKS_POOL_SPACE, {o.need, o.free, o.total}, {name});
  const auto* pool = pool_on(node, name);
  if (pool == nullptr) return make_reason(reason::LACKS_POOL, {}, {name});
  auto out = make_reason(reason::POOL_UNAVAILABLE, {}, {name});
  out.set_said(pool->problem());
  return out;
}

reason reason_of(const request& r, const node_usage& n, const objection& o) {
  using enum objection_kind;
  switch (o.kind) {
    case pinned:
      return make_reason(reason::PINNED, {r.pinned.value()});
    case unnamed:
      return make_reason(reason::NAMES_NO_NODE);
    case state:
      return state_reason(r, *n.info, o);
    case backend:
      return backend_reason(r, *n.info);
    case firmware:
      return make_reason(reason::LACKS_FIRMWARE,
                         {r.spec.firmware() == pb::FIRMWARE_SECURE ? 1U : 0U});
    case guest:
      return make_reason(reason::LACKS_GUEST, {}, {n.info->guest_missing()});
    case cpu:
      return lacks_cpu(*n.info, r.spec.cpu(), r.in.level);
    case label:
      return label_reason(r.spec.placement().constraints(o.constraint), *n.info);
    case tpm:
      return make_reason(reason::LACKS_SWTPM);
    case vcpus:
      return make_reason(reason::LACKS_VCPUS, {o.need, o.free, o.total});
    case memory:
      return make_reason(reason::LACKS_MEMORY, {o.need, o.free, o.total});
    case disk:
      return make_reason(reason::LACKS_DISK, {o.need, o.free, o.total});
    case pool:
    case pool_space:
      return pool_reason(r, *n.info, o);
    case trash:
      return trash_reason(o);
    case group:
      return make_reason(reason::GROUP_FULL, {o.need, o.free},
                         {r.spec.placement().anti_affinity_group()});
    case port:
      return make_reason(reason::PORT_TAKEN, {o.need});
    case device: {
      const auto& name = r.spec.devices(o.constraint);
      return make_reason(has_device(*n.info, name) ? reason::DEVICE_TAKEN : reason::LACKS_DEVICE,
                         {}, {name});
    }
    case away: {
      auto out = make_reason(reason::DISK_ELSEWHERE);
      for (const auto home : r.locations) out.add_n(home);
      return out;
    }
  }
  return {};
}

// The effort to remove an objection, in increasing order: a command, a change of the request, new
// hardware. The steps are large, so that the size of a shortage only breaks ties.
constexpr std::uint64_t step = 10'000'000;

std::uint64_t effort(const objection& o) {
  using enum objection_kind;
  switch (o.kind) {
    case trash:
      return step / 2;
    case state:
      if (o.state == pb::NODE_CORDONED) return 1 * step;
      if (o.state == pb::NODE_DISK_FULL) return 3 * step;
      return (o.state == pb::NODE_JOINING ? 2 : 6) * step;
    case guest:
    case unnamed:
    case group:
    case tpm:
    case port:
      return 2 * step;
    case pinned:
      return 3 * step;
    case device:
      return 5 * step;
    case pool:
      return 6 * step + o.need;  // repairing a pool comes before adding one
    case pool_space:
    case vcpus:
    case memory:
    case disk: {
      const auto missing = static_cast<unsigned __int128>(o.need - o.free) * 1'000'000 / o.need;
      return (o.need > o.total ? 5 : 3) * step + static_cast<std::uint64_t>(missing);
    }
    case cpu:
    case firmware:
    case label:
      return 4 * step;
    case backend:
    case away:
      return 7 * step;
  }
  return 0;
}

/// For a node that has never registered, objections about its resources and features are
/// meaningless.
bool is_relevant_objection(const node_usage& n, const objection& o) {
  const bool unknown = n.info->state() == pb::NODE_JOINING && n.info->incarnation() == 0;
  return !unknown || o.kind == objection_kind::state || o.kind == objection_kind::pinned ||
         o.kind == objection_kind::away;
}

/// Fills in `r.zones`, in O(nodes that have VMs of the group).
void count_zones(request& r) {
  r.spread = r.spec.placement().spread();
  r.in.groups.for_each_from(group_probe{r.group, node_id{}}, [&](const group_usage& g) {
    if (g.group != r.group) return false;
    const auto& node = *r.in.find(g.node)->info;
    const bool has_itself = g.node == r.resident || g.node == r.leaves;
    if (is_healthy(node)) r.zones[zone_of(node, r.spread)] += g.vms - (has_itself ? 1 : 0);
    return true;
  });
}

/// The fix of last resort, `vm start --accept-loss`, for when no node with the VM's disk is up.
reason accept_loss_fix(const pb::VmSpec& spec) {
  return make_reason(reason::DO_WITHOUT, {}, {spec.name(), spec.tenant()});
}

}  // namespace

bool runs_a_command(const pb::VmSpec& spec) noexcept {
  const bool is_command = spec.process().argv_size() > 0 && !spec.has_qemu();
  return spec.backend() == pb::BACKEND_PROCESS ||
         (spec.backend() == pb::BACKEND_AUTO && is_command);
}

bool boots_default_guest(const pb::VmSpec& spec) noexcept {
  if (runs_a_command(spec)) return false;
  return !spec.boots_from_cd() && spec.qemu().kernel().empty() &&
         spec.qemu().disk_image().empty() && spec.image().empty();
}

std::string port_name(std::uint32_t host_port) {
  return group_name({}, std::to_string(host_port));  // no tenant has an empty name
}

std::string device_name(std::string_view device) {
  return group_name({}, "device " + std::string{device});
}

request make_request(const inventory& in, const pb::VmSpec& spec, const plan_options& options) {
  const auto& p = spec.placement();
  const bool grouped = !p.anti_affinity_group().empty();
  std::vector<wanted_port> ports;
  for (const auto& f : spec.ports()) ports.push_back({f.host(), port_name(f.host())});
  request out{
      .in = in,
      .spec = spec,
      .needs = needs_of(spec, in.level),
      .strategy = p.strategy(),
      .pinned = node_id{p.node()},
      .names_no_node = p.strategy() == pb::STRATEGY_MANUAL && p.node() == 0,
      .needs_guest = in.level != 0 && boots_default_guest(spec),
      .group = grouped ? group_name(spec.tenant(), p.anti_affinity_group()) : std::string{},
      .max_per_node = std::max<std::uint32_t>(1, p.max_per_node()),
      .soft = p.soft(),
      .ports = std::move(ports),
      .avoid = options.avoid,
      .locations = options.locations,
      .resident = options.resident,
      .leaves = options.leaves,
      .seed = options.seed,
      .members = std::nullopt,
      .counts_trash = options.counts_trash,
  };
  if (grouped && !p.spread().empty() && in.level >= start_order_level) count_zones(out);
  return out;
}

std::string_view zone_of(const pb::Node& node, std::string_view label) noexcept {
  const auto* value = label_of(node, label);
  return value == nullptr ? std::string_view{} : *value;
}

std::uint32_t zone_members(const request& r, const node_usage& n) noexcept {
  const auto zone = r.zones.find(zone_of(*n.info, r.spread));
  return zone == r.zones.end() ? 0 : zone->second;
}

void explain_zones(const inventory& in, const pb::Vm& vm, pb::Decision& decision) {
  const auto r = make_request(in, vm.spec(), {.resident = reserved_node_of(vm)});
  if (r.spread.empty()) return;
  decision.set_spread(std::string{r.spread});
  for (auto& candidate : *decision.mutable_candidates())
    if (const auto* n = in.find(node_id{candidate.node()})) {
      candidate.set_zone(std::string{zone_of(*n->info, r.spread)});
      candidate.set_zone_vms(zone_members(r, *n));
    }
}

resources used_without(const request& r, const node_usage& n) {
  resources used = n.allocated;
  if (n.id == r.resident) {
    used -= r.needs;
  } else if (!r.locations.empty() && is_allowed_by_disk(r, n.id)) {  // its replica is counted
    auto replica = r.needs.only_disks();
    replica.disk_bytes = std::min(used.disk_bytes, replica.disk_bytes);
    used -= replica;
  }
  return used;
}

std::uint32_t group_members(const request& r, const node_usage& n) {
  return without(r, n, r.members ? *r.members : r.in.group_count(r.group, n.id));
}

bool is_allowed_by_disk(const request& r, node_id node) noexcept {
  return r.locations.empty() || std::ranges::find(r.locations, node.value()) != r.locations.end();
}

bool is_excluded_node(const request& r, const node_usage& n) noexcept {
  if (n.id == r.leaves) return true;
  if (n.info->state() != pb::NODE_LEFT || n.id == r.pinned) return false;
  return r.locations.empty() || !is_allowed_by_disk(r, n.id);
}

std::optional<objection> trash_objection(const inventory& in, const node_usage& n,
                                         const resources& needs) {
  if (in.level < trash_promise_level || n.info->trash().empty()) return std::nullopt;
  const auto in_pool = [&](std::string_view pool) -> std::optional<objection> {
    objection o = of_kind(objection_kind::trash);
    const auto size = n.capacity.in_pool(pool);
    const auto unallocated = size - std::min(size, n.allocated.in_pool(pool));
    o.pool = pool;
    o.need = needs.in_pool(pool);
    o.total = trash_bytes_in(*n.info, pool);
    o.free = unallocated - std::min(unallocated, o.total);
    return o.free < o.need && o.need <= unallocated ? std::optional{o} : std::nullopt;
  };
  for (const auto& [pool, bytes] : needs.pools)
    if (const auto o = in_pool(pool)) return o;
  return in_pool({});
}

reason trash_reason(const objection& o) {
  return make_reason(reason::TRASH_HAS_THE_SPACE, {o.need, o.free, o.total}, {o.pool});
}

bool find_objections(const request& r, const node_usage& n, std::vector<objection>* out) {
  collector c{out};
  if (!is_allowed_by_disk(r, n.id)) {  // other objections are irrelevant
    (void)c.add(of_kind(objection_kind::away));
    return false;
  }
  return !check_identity(r, n, c) && !check_labels(r, n, c) && !check_capacity(r, n, c) &&
         !check_group(r, n, c) && !check_ports(r, n, c) && !check_node_devices(r, n, c) &&
         c.clean();
}

void describe(const request& r, const node_usage& n, const std::vector<objection>& against,
              pb::NodeReason& out) {
  out.set_node(n.id.value());
  for (const auto& o : against)
    if (is_relevant_objection(n, o)) *out.add_why() = reason_of(r, n, o);
}

void cheapest_fix::offer(node_id node, const std::vector<objection>& against) {
  if (std::ranges::any_of(against, &objection::witness)) return;  // a witness never runs VMs
  std::uint64_t sum = 0;
  for (const auto& o : against) sum += effort(o);
  if (node_ && sum >= effort_) return;
  node_ = node;
  effort_ = sum;
  against_ = against;
}

reasons cheapest_fix::fixes(const request& r) const {
  reasons out;
  if (!node_) {
    *out.Add() = r.locations.empty() ? make_reason(reason::ADD_NODE) : accept_loss_fix(r.spec);
    return out;
  }
  if (r.pinned && r.in.find(r.pinned) == nullptr) {
    *out.Add() = make_reason(reason::PIN_TO_KNOWN, {r.pinned.value()});
    return out;
  }
  const auto& node = *r.in.find(node_);
  for (const auto& o : against_)
    if (r.in.level == 0 || is_relevant_objection(node, o))
      *out.Add() = because(make_reason(reason::FIX, {node_.value(), r.locations.empty() ? 0U : 1U}),
                           reason_of(r, node, o));
  if (!r.locations.empty() && !r.pinned && !is_healthy(*node.info))
    *out.Add() = accept_loss_fix(r.spec);
  return out;
}

reasons fixes_where_pinned(const inventory& in, const pb::Vm& vm, node_id resident) {
  const auto locations = locations_of(vm, in.level);
  plan_options options;
  options.locations = locations;
  options.resident = resident;
  request r = make_request(in, vm.spec(), options);
  const auto* node = r.pinned ? in.find(r.pinned) : nullptr;
  if (node == nullptr || is_witness(r, *node->info)) return {};
  std::vector<objection> against;
  if (find_objections(r, *node, &against)) return {};
  const std::array only{r.pinned.value()};
  r.locations = only;  // makes the fixes refer to this node only
  cheapest_fix fix;
  fix.offer(r.pinned, against);
  return fix.fixes(r);
}

void fix_as_pinned(const inventory& in, const pb::Vm& vm, node_id resident, pb::Decision& out) {
  if (auto fixes = fixes_where_pinned(in, vm, resident); !fixes.empty())
    *out.mutable_fixes() = std::move(fixes);
}

}  // namespace blixard::state

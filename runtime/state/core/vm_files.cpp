// See vm_files.hpp.
#include "runtime/state/core/vm_files.hpp"

#include <algorithm>

#include "messages/domain/firmware.hpp"
#include "messages/domain/idle_disks.hpp"
#include "messages/domain/newest_replica.hpp"
#include "messages/domain/removals.hpp"
#include "messages/domain/verification.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/uuid.hpp"
#include "runtime/base/faults/injected_bugs.hpp"
#include "runtime/state/core/hash.hpp"
#include "runtime/state/core/replica_gate.hpp"
#include "runtime/state/core/usability.hpp"

namespace blixard::state {
namespace {

void add_big_endian(std::string& out, std::uint64_t n) {
  for (unsigned shift = 64; shift != 0; shift -= 8)
    out.push_back(static_cast<char>(n >> (shift - 8)));
}

std::uint64_t big_endian(std::string_view eight_bytes) {
  std::uint64_t out = 0;
  for (const char c : eight_bytes) out = out << 8U | static_cast<unsigned char>(c);
  return out;
}

// The inputs for deriving an id: its purpose, the VM's id and its created_index.
constexpr std::size_t id_inputs_bytes = 1 + 8 + 8;

std::string id_inputs(const pb::Vm& vm, uuid_kind what) {
  std::string out(1, static_cast<char>(what));
  add_big_endian(out, vm.id());
  add_big_endian(out, vm.created_index());
  return out;
}

std::string as_id(const hash128& h) {
  std::string out;
  add_big_endian(out, h.high);
  add_big_endian(out, h.low);
  return out;
}

std::string next_id(const pb::Vm& vm, std::string_view old, log_index at, uuid_kind what) {
  return as_id(hash_of(object_kind::vm, at.value(), old, id_inputs(vm, what)));
}

template <class Ids>
bool contains(const Ids& ids, std::uint64_t id) {
  return std::find(ids.begin(), ids.end(), id) != ids.end();
}

pb::Disk::CopyState state_of(const pb::Disk::Copy& c) { return c.state(); }

/// Returns the out-of-date replica that was in sync most recently, or null. A replica that was
/// being rewritten is inconsistent and is not considered.
const pb::Disk::Copy* newest_outdated_replica(const pb::Disk& disk) {
  const pb::Disk::Copy* best = nullptr;
  for (const auto& c : disk.copies())
    if (c.state() == pb::Disk::COPY_OUT && c.stamp() != 0 &&
        (best == nullptr || c.stamp() > best->stamp()))
      best = &c;
  return best;
}

bool was_used(const pb::Vm& vm) {
  return std::ranges::any_of(vm.disks(),
                             [](const auto& d) { return !d.format().empty() || d.has_rollback(); });
}

/// If the list is full, the oldest id is dropped, and its files remain on the nodes as set aside.
void remember_file(pb::Vm& vm, std::string id) {
  auto& files = *vm.mutable_given_up_files();
  if (static_cast<std::size_t>(files.size()) >= traces_max) files.erase(files.begin());
  files.Add(std::move(id));
}

}  // namespace

void remember_trace(pb::Vm& vm, std::uint64_t node) {
  auto& traces = *vm.mutable_traces();
  if (contains(traces, node)) return;
  if (static_cast<std::size_t>(traces.size()) >= traces_max) traces.erase(traces.begin());
  traces.Add(node);
}

bool has_disk(const pb::VmSpec& spec) noexcept {
  return disk_bytes_of(spec) != 0 || !spec.qemu().disk_image().empty();
}

bool has_own_disk(const pb::Vm& vm) noexcept {
  return std::ranges::any_of(vm.disks(),
                             [](const auto& d) { return d.image().empty() && d.name().empty(); });
}

void make_disks(pb::Vm& vm, std::string_view id) {
  const auto& spec = vm.spec();
  if (spec.disk_bytes() != 0) vm.add_disks()->set_bytes(spec.disk_bytes());
  if (!spec.qemu().disk_image().empty()) vm.add_disks()->set_image(spec.qemu().disk_image());
  if (vm.disks_size() != 0 && id.size() == uuid_bytes)
    vm.mutable_disks(0)->set_id(id.data(), id.size());
}

std::string derive_disk_id(log_index at, std::int64_t time_ms, std::string_view what) {
  return as_id(hash_of(object_kind::named, at.value() ^ static_cast<std::uint64_t>(time_ms), what));
}

std::vector<std::uint64_t> locations_of(const pb::Vm& vm, std::uint32_t level) {
  std::vector<std::uint64_t> out;
  if (level == 0 || injected(bug::disk_binds_nobody)) return out;
  if (vm.disks().empty()) {  // no disk, or a VM from the first release
    if (has_disk(vm.spec()) && vm.node() != 0) out.push_back(vm.node());
    return out;
  }
  // All disks of a VM have their replicas on the same nodes.
  for (const auto& copy : vm.disks(0).copies())
    if (copy.state() == pb::Disk::COPY_IN_SYNC) out.push_back(copy.node());
  std::ranges::sort(out);
  return out;
}

std::vector<std::uint64_t> locations_of(const pb::Vm& vm, const inventory& in) {
  auto out = locations_of(vm, in.level);
  if (!is_newest_replica_unknown(vm)) return out;
  const auto is_up = [&](std::uint64_t home) {
    const auto* n = in.find(node_id{home});
    return n != nullptr && is_healthy(*n->info) && !n->info->removed();
  };
  if (!std::ranges::all_of(out, is_up)) std::erase_if(out, is_up);
  return out;
}

std::vector<std::uint64_t> healthy_idle_replicas(const pb::Vm& vm, const inventory& in) {
  if (!has_idle_disks(vm, in.level) || (vm.phase() != pb::PHASE_STOPPED && vm.node() != 0))
    return {};
  auto out = locations_of(vm, in.level);
  std::erase_if(out, [&](std::uint64_t node) {
    return usability_of(in, vm, node_id{node}) != pb::Disk::USABLE ||
           is_known_to_be_flawed(vm, node);
  });
  std::stable_partition(out.begin(), out.end(),
                        [&](std::uint64_t node) { return node == vm.node(); });
  return out;
}

node_id reserved_node_of(const pb::Vm& vm) noexcept {
  if (vm.node() != 0 || vm.disks().empty() || vm.disks(0).copies().empty() ||
      vm.reserves_only_disks())
    return node_id{vm.node()};
  const auto& copies = vm.disks(0).copies();
  // Prefer the VM's former node. If several waiting VMs reserved one node that can hold only some
  // of them, they would block each other.
  if (const node_id lost{vm.left_behind().node()}; lost && is_in_sync_on(copies, lost)) return lost;
  const auto good = std::ranges::find(copies, pb::Disk::COPY_IN_SYNC, state_of);
  return node_id{good == copies.end() ? 0 : good->node()};
}

void adopt_disks(pb::Vm& vm) {
  if (!vm.disks().empty() || !has_disk(vm.spec())) return;
  make_disks(vm, {});
  if (vm.node() == 0) return;
  for (auto& disk : *vm.mutable_disks()) add_replica(disk, vm.node(), pb::Disk::COPY_IN_SYNC);
  const auto phase = vm.phase();
  const bool came_up = phase != pb::PHASE_PENDING && phase != pb::PHASE_SCHEDULED;
  record_disk_formats(vm, {}, came_up);
}

void assign_file_ids(pb::Vm& vm, cluster_id cluster) {
  const auto made = [&](uuid_kind what) {
    return derived_uuid(cluster, vm_id{vm.id()}, vm.created_index(), what);
  };
  if (vm.uuid().size() != uuid_bytes) vm.set_uuid(made(uuid_kind::machine));
  for (auto& disk : *vm.mutable_disks())
    if (disk.image().empty() && disk.id().size() != uuid_bytes) disk.set_id(made(uuid_kind::disk));
  for (auto& file : *vm.mutable_given_up_files()) file = id_of_removal(file, cluster);
}

void record_disk_location(pb::Vm& vm) {
  for (auto& disk : *vm.mutable_disks())
    if (disk.copies().empty()) add_replica(disk, vm.node(), pb::Disk::COPY_IN_SYNC);
  auto& traces = *vm.mutable_traces();
  traces.erase(std::remove(traces.begin(), traces.end(), vm.node()), traces.end());
}

void record_disk_formats(pb::Vm& vm, std::string_view image_format, bool runs) {
  for (auto& disk : *vm.mutable_disks()) {
    if (!disk.format().empty()) continue;
    const std::string_view format = disk.image().empty() ? runs ? raw_format : "" : image_format;
    disk.set_format(format.data(), format.size());
    if (!format.empty()) disk.clear_rollback();
  }
}

bool is_bound_by_work_files(const pb::Vm& vm) noexcept {
  return vm.backend() == pb::BACKEND_PROCESS && vm.disks_size() == 1 && !has_disk(vm.spec());
}

void bind_to_work_files(pb::Vm& vm, std::string id) {
  vm.set_backend(pb::BACKEND_PROCESS);
  vm.add_disks()->set_id(std::move(id));
  record_disk_location(vm);
  record_disk_formats(vm, {}, true);
}

void leave_files(pb::Vm& vm, bool untouched) {
  adopt_disks(vm);
  record_disk_location(vm);
  if (untouched && !was_used(vm)) {  // regardless of what the nodes have recorded
    for (const auto node : nodes_with_files(vm)) remember_trace(vm, node.value());
    for (auto& disk : *vm.mutable_disks()) forget_replicas(disk);
  }
  remember_trace(vm, vm.node());
}

void reset_disk(pb::Disk& disk, std::string id) {
  disk.set_id(std::move(id));
  forget_replicas(disk);
  disk.clear_rollback();
  disk.clear_differs();
  disk.clear_survey();
  disk.clear_origin();
  disk.clear_saved();
  disk.clear_damage_reported_ms();
  disk.clear_is_read();
  disk.clear_undone_from();
}

given_up give_up_replicas(pb::Vm& vm, std::span<const std::uint64_t> nodes, log_index at) {
  if (vm.disks().empty() || vm.disks(0).copies().empty()) return {};
  for (const auto node : nodes) remember_trace(vm, node);
  for (auto& disk : *vm.mutable_disks())
    forget_replicas(disk, [&](std::uint64_t node) { return contains(nodes, node); });
  const auto& left = vm.disks(0).copies();
  if (std::ranges::find(left, pb::Disk::COPY_IN_SYNC, state_of) != left.end()) return {};
  if (const auto* old = newest_outdated_replica(vm.disks(0)); old != nullptr) {
    const node_id node{old->node()};
    for (auto& disk : *vm.mutable_disks())
      for (auto& c : *disk.mutable_copies())
        if (c.node() == node.value()) {
          set_replica_state(c, replica_step::rescue);
          c.set_stamp(0);  // accept the file with any stamp: there is no better replica
        }
    return {given_up::result::older, node};
  }
  for (const auto& c : left) remember_trace(vm, c.node());
  for (auto& disk : *vm.mutable_disks()) {
    forget_replicas(disk);
    disk.clear_format();
    disk.clear_rollback();
    if (!disk.image().empty() || injected(bug::lost_disk_comes_back)) continue;
    remember_file(vm, disk.id().empty() ? id_inputs(vm, uuid_kind::disk) : disk.id());
    disk.set_id(next_id(vm, disk.id(), at, uuid_kind::disk));
  }
  // A process writes into its directory, which is named after this id.
  if (vm.backend() == pb::BACKEND_PROCESS) {
    remember_file(vm, vm.uuid().empty() ? id_inputs(vm, uuid_kind::machine) : vm.uuid());
    vm.set_uuid(next_id(vm, vm.uuid(), at, uuid_kind::machine));
  }
  return {given_up::result::empty, {}};
}

std::vector<node_id> nodes_with_files(const pb::Vm& vm, node_id except) {
  std::vector<node_id> out;
  for (const auto id : vm.traces()) out.emplace_back(id);
  for (const auto& disk : vm.disks())
    for (const auto* each : {&disk, &disk.former()})
      for (const auto& copy : each->copies()) out.emplace_back(copy.node());
  for (const auto& disk : vm.disks())
    for (const auto& set : disk.saved()) out.emplace_back(set.node());
  if (vm.node() != 0) out.emplace_back(vm.node());
  std::ranges::sort(out);
  out.erase(std::unique(out.begin(), out.end()), out.end());
  std::erase(out, except);
  return out;
}

bool disk_outlives_vm(const pb::Vm& vm, const pb::Disk& disk) noexcept {
  const bool is_given_away = disk.leaving() && vm.desired() == pb::DESIRED_DELETED;
  return disk.image().empty() && !is_firmware(disk) && (vm.keep_disks() || is_given_away);
}

std::vector<std::string> file_ids(const pb::Vm& vm) {
  std::vector<std::string> out;
  out.push_back(vm.uuid().empty() ? id_inputs(vm, uuid_kind::machine) : vm.uuid());
  for (const auto& disk : vm.disks())
    if (disk.image().empty() && !disk_outlives_vm(vm, disk))  // an image file is the user's
      out.push_back(disk.id().empty() ? id_inputs(vm, uuid_kind::disk) : disk.id());
  for (const auto& disk : vm.disks())
    if (disk.has_former() && !disk_outlives_vm(vm, disk)) out.push_back(disk.former().id());
  out.insert(out.end(), vm.given_up_files().begin(), vm.given_up_files().end());
  return out;
}

std::string id_of_removal(std::string_view removal, cluster_id cluster) {
  if (removal_file_id(removal).size() == uuid_bytes) return std::string{removal};
  if (removal.size() != id_inputs_bytes) return {};
  return derived_uuid(cluster, vm_id{big_endian(removal.substr(1, 8))},
                      big_endian(removal.substr(9)), static_cast<uuid_kind>(removal.front()));
}

}  // namespace blixard::state

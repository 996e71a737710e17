#include "runtime/vm/hooks/snapshots_hook.hpp"

#include <algorithm>
#include <filesystem>
#include <utility>

#include "messages/domain/firmware.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/os/system.hpp"
#include "runtime/guard/shared/disk_replicas.hpp"
#include "runtime/guard/shared/machine_shape.hpp"
#include "runtime/guard/shared/qemu_names.hpp"
#include "runtime/vm/host/snapshot_readiness.hpp"
#include "runtime/vm/qemu/qemu.hpp"

namespace blixard::vm {

void snapshots_hook::handle_request(snapshot_request order, const std::string& busy) {
  const auto reject = [&](errc code, const std::string& why, std::string hint = {}) {
    order.done(tl::unexpected(make_error(code, vm_.label() + " " + why, std::move(hint))));
  };
  const auto fail = [&](const error& e) { reject(e.code, e.message, e.hint); };
  if (!vm_.wanted) return reject(errc::invalid_state, "has no disk of its own");
  if (const auto kind = check_disks_support_snapshots(*vm_.wanted); !kind)
    return fail(kind.error());
  if (is_in_progress() || holds_disks())
    return reject(errc::overloaded, "already has a snapshot in progress",
                  "try again when it has finished");
  if (vm_.is_up() && !qemu_.is_ready())
    return reject(errc::unavailable, "has a QEMU that does not respond");
  // QEMU would wait for the blocked writes and would not respond until they complete.
  if (vm_.is_up() && waits_for_replica())
    return reject(errc::unavailable, "is waiting for a node that has a replica of its disk",
                  "try again in a moment");
  // Such a guest is resumed every few seconds, which could happen between two of its disks.
  if (vm_.lifecycle_state.now() == condition::stalled)
    return reject(errc::unavailable, "is paused: " + vm_.lifecycle_state.reason(),
                  "try again when the guest has continued, or the VM is stopped");
  if (!busy.empty()) return reject(errc::unavailable, busy, "try again in a moment");
  // A view reads the local file, which misses the writes since the drive has failed.
  const auto without_drive = make_error(errc::unavailable, vm_.label() + " has lost its drive",
                                        "try again when it has migrated");
  if (is_diskless()) return order.done(tl::unexpected(without_drive));
  order.done = [this, without_drive, done = std::move(order.done)](auto result) {
    if (result && is_diskless()) result = tl::unexpected(without_drive);
    done(std::move(result));
  };
  if (order.memory) {
    if (const auto possible = memory_.check(); !possible) return fail(possible.error());
    return take_with_memory(std::move(order));
  }
  if (vm_.is_up()) {
    const bool runs = vm_.lifecycle_state.now() == condition::running ||
                      vm_.wanted->desired() == pb::DESIRED_RUNNING;  // it is about to resume
    snapshot_ = make_snapshot(runs, order);
    return snapshot_->start(std::move(order), {{.vm = vm_.id, .disks = disks_to_snapshot()}});
  }
  if (const auto placed = vm_.environment.store().place_disks(vm_.files); !placed)
    return fail(placed.error());
  if (auto unmade = vm_.environment.store().disks_to_create(vm_.files); !unmade.empty()) {
    vm_.environment.make_disks(vm_.id, std::move(unmade));
    return reject(errc::unavailable, "has a disk that is still being created from its image",
                  "try again in a moment");
  }
  auto view = view_stopped_vm();
  if (!view) return fail(view.error());
  offline_lease_ = view->lease;
  order.done(snapshot_info{std::move(*view)});
}

void snapshots_hook::take_with_memory(snapshot_request order) {
  const auto target = order.target;
  memory_.save(target,
               [this, order = std::move(order)](const memory_snapshot_hook::outcome& ready) {
                 if (!ready) return order.done(tl::unexpected(ready.error()));
                 snapshot_ = make_snapshot(false, order);
                 snapshot_->start(order, {{.vm = vm_.id, .disks = disks_to_snapshot()}});
               });
}

bool snapshots_hook::is_diskless() const {
  const auto* own = vm_.wanted ? replica_on(*vm_.wanted, node_id{vm_.wanted->node()}) : nullptr;
  return own != nullptr && !is_in_sync(*own);
}

bool snapshots_hook::has_change_maps() const { return vm_.is_up() && vm_.is_replicated(); }

std::vector<disks::view_source> snapshots_hook::disks_to_snapshot() const {
  std::vector<disks::view_source> out;
  const auto add = [&](const std::string& name, const std::string& id, std::uint64_t bytes) {
    // A running guest may not have the configured size yet. A stopped one gets it at its start.
    const auto size = vm_.is_up() ? vm_.size_in_guest(id).value_or(bytes)
                                  : std::max(vm_.file_size_of(id).value_or(0), bytes);
    const auto directory = vm_.directory_of_disk(id);
    const bool has_map = has_change_maps() && name != firmware_disk_name;
    out.push_back({name, id, size, directory + "/data", has_map ? directory : std::string{}});
    if (has_map) out.back().checksums_mark = disks::mark_of_checksums(directory);
  };
  add({}, vm_.files.own_disk, vm_.wanted->spec().disk_bytes());
  for (const auto& disk : vm_.files.attached) add(disk.name, disk.id, disk.bytes);
  // The firmware disk goes last, because it has no device: see make_snapshot().
  std::stable_partition(out.begin(), out.end(),
                        [](const auto& d) { return d.name != firmware_disk_name; });
  return out;
}

/// The marks are set by the reader's thread, because that takes several syncs.
tl::expected<disks::vm_view, error> snapshots_hook::view_stopped_vm() const {
  disks::vm_view view{.vm = vm_.id,
                      .disks = disks_to_snapshot(),
                      .is_stopped = true,
                      .lease = std::make_shared<disks::view_lease>()};
  return lock_disks(view)
      .and_then([this] {
        return check_stamps(*vm_.wanted, vm_.files, vm_.environment.options().data_dir,
                            node_id{vm_.wanted->node()});
      })
      .map([&] { return std::move(view); });
}

/// Locks a stopped VM and its disks. The disk locks also block replicated writes, in case the VM
/// starts on another node meanwhile.
tl::expected<void, error> snapshots_hook::lock_disks(disks::vm_view& of) const {
  const auto failure = [](const error& e, const char* if_held) {
    return tl::unexpected(e.code == errc::conflict
                              ? make_error(errc::unavailable, if_held, "try again in a moment")
                              : make_error(e.code, "cannot be locked: " + e.message, e.hint));
  };
  // A VM that was migrated while stopped has no directory on this node yet.
  auto own = vm_.environment.store().open_directory(vm_.files);
  if (!own) return failure(own.error(), "is starting or stopping");
  of.lease->locks.push_back(std::move(*own));
  for (auto& disk : of.disks) {
    const auto directory = vm_.directory_of_disk(disk.id);
    if (auto found = find_stopped_disk(disk); !found) return found;
    // A disk that is not in disks/ yet is protected by the VM's lock.
    if (!disk.file.starts_with(directory)) continue;
    auto writer = take_read_lock(directory + "/lock");
    if (!writer) return failure(writer.error(), "has its disk in use");
    of.lease->locks.push_back(std::move(*writer));
  }
  return {};
}

bool snapshots_hook::holds_disks() const {
  const auto lease = offline_lease_.lock();
  return lease && !lease->is_revoked;
}

void snapshots_hook::revoke() {
  if (snapshot_) snapshot_->revoke();
  const auto lease = offline_lease_.lock();
  if (!lease || !lease->is_revocable) return;
  lease->is_revoked = true;
  lease->locks.clear();
}

/// Finds the file of a stopped VM's disk. A disk that no start has used yet is either still where
/// it was created from its image, or has no file and is empty.
tl::expected<void, error> snapshots_hook::find_stopped_disk(disks::view_source& disk) const {
  std::error_code unknown;
  if (std::filesystem::exists(disk.file, unknown)) return {};
  const auto& files = vm_.files;
  const auto attached = std::ranges::find(files.attached, disk.name, &attached_disk::name);
  const bool is_own = disk.name.empty();
  const bool was_written = is_own ? files.written != vm_files::place::none : attached->written;
  if (was_written)
    return tl::unexpected(make_error(
        errc::invalid_state, "has a disk whose file is missing on this node: " + disk.file));
  const auto made = path_of_created_disk(vm_.environment.options().data_dir,
                                         is_own ? files.own_disk : attached->id);
  disk.file = std::filesystem::exists(made, unknown) ? made : std::string{};
  return {};
}

/// Creates the disk_snapshot. `runs` is true if the guest may be running, and so must be paused.
std::unique_ptr<disk_snapshot> snapshots_hook::make_snapshot(bool runs,
                                                             const snapshot_request& order) {
  const bool microvm = std::ranges::find(vm_.plan.argv, microvm_machine) != vm_.plan.argv.end();
  const auto shape = decode_shape(vm_.plan.shape);
  std::vector<disk_snapshot::place> places;
  const auto add = [&](const std::string& node) {
    const bool is_whole_device =
        microvm || (node == system_disk_node && shape && shape->windows.sata_disk);
    places.push_back(
        {node, "/machine/peripheral/disk-" + node + (is_whole_device ? "" : "/virtio-backend")});
  };
  add(system_disk_node);
  for (const auto& disk : vm_.files.attached)
    if (disk.name != firmware_disk_name) add(node_of_disk(disk.id));
  disk_snapshot::guest guest;
  guest.execute = [this](const file_command& what, auto done) {
    qemu_.execute(what, std::move(done));
  };
  if (runs) guest.pause_guest = [this](bool pause) { qemu_.hold(pause); };
  guest.now_ms = [this] { return vm_.now_ms; };
  guest.resumes = [this] { return qemu_.resumes(); };
  guest.is_pausing = [this] { return vm_.wanted && vm_.wanted->desired() == pb::DESIRED_PAUSED; };
  guest.agent = &agent_.channel();
  guest.directory = vm_.directory;
  if (order.memory)
    guest.save_memory = [this](auto then) { memory_.resume_guest(std::move(then)); };
  if (const auto mark = order.mark.mark; mark != 0 && has_change_maps()) {
    const auto spared = order.mark.spared_in(vm_.directory_of_disk(vm_.files.own_disk));
    guest.keep_mark = [=, this] {
      guard_.send(guard_commands::keep_mark{mark, std::to_string(spared)});
    };
    guest.marking = [this, mark] {
      return vm_.state.mark == mark ? std::optional{vm_.state.marking} : std::nullopt;
    };
  }
  return std::make_unique<disk_snapshot>(std::move(places), std::move(guest));
}

void snapshots_hook::release_guest() {
  if (snapshot_) snapshot_->release_guest();
}

/// A snapshot may have been interrupted by a node restart or by the lost connection.
void snapshots_hook::on_qmp_connected() {
  needs_cleanup_ =
      !vm_.is_migrating_in && (vm_.adopting || vm_.lifecycle_state.now() != condition::starting);
}

void snapshots_hook::reconcile() {
  if (snapshot_ && is_diskless()) snapshot_->revoke(true);
  if (vm_.wanted &&
      (vm_.wanted->move_to() != 0 || vm_.wanted->desired() == pb::DESIRED_DELETED ||
       !vm_.wanted->joining().empty() || (vm_.is_up() && vm_.wanted->has_suspension())))
    revoke();
  if (!deadline()) memory_.abort_save();  // in case the snapshot failed before it resumed the guest
  if (!needs_cleanup_ || !vm_.wanted || vm_.state.is_migrating_out || !qemu_.is_ready() ||
      waits_for_replica() || memory_.is_in_progress() ||
      vm_.state.memory.status == memory_state::step::flowing ||
      vm_.state.memory.status ==
          memory_state::step::complete)  // QEMU may have deactivated the disks
    return;
  needs_cleanup_ = false;
  if (vm_.wanted->spec().disk_bytes() == 0 || deadline()) return;
  snapshot_ = make_snapshot(true);
  snapshot_->clear();
}

bool snapshots_hook::waits_for_replica() const {
  if (vm_.state.proposal.empty()) return false;
  const auto proposal = decode_proposal(vm_.state.proposal);
  return proposal && proposal->what == replication::change::out;
}

void snapshots_hook::on_time() {
  if (snapshot_) snapshot_->tick(vm_.now_ms);
}

std::optional<std::uint64_t> snapshots_hook::deadline() const {
  return snapshot_ ? snapshot_->deadline() : std::nullopt;
}

}  // namespace blixard::vm

// See rollback.hpp.
#include "runtime/state/rules/data/rollback.hpp"

#include <algorithm>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "messages/domain/firmware.hpp"
#include "messages/domain/image_holders.hpp"
#include "messages/domain/kept_states.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/newest_replica.hpp"
#include "messages/domain/pci_layout.hpp"
#include "messages/domain/pools.hpp"
#include "messages/domain/verification.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/uuid.hpp"
#include "runtime/base/faults/injected_replication_bugs.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/replica_gate.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/usability.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/rules/cluster/events.hpp"
#include "runtime/state/rules/cluster/settings.hpp"
#include "runtime/state/rules/data/disk_attachment.hpp"
#include "runtime/state/rules/data/disks.hpp"
#include "runtime/state/rules/data/files.hpp"
#include "runtime/state/rules/data/images.hpp"
#include "runtime/state/rules/data/rescue.hpp"
#include "runtime/state/rules/data/snapshot_identity.hpp"
#include "runtime/state/rules/vm/allowed.hpp"
#include "runtime/state/rules/vm/devices.hpp"
#include "runtime/state/rules/vm/firmware.hpp"
#include "runtime/state/rules/vm/spec.hpp"
#include "runtime/state/rules/vm/warm.hpp"

namespace blixard::state {
namespace {

// ---------------------------------------------------------------- the state that is kept

using image_ptr = std::shared_ptr<const pb::Image>;

image_table& snapshots_in(const command_context& w) { return std::get<image_table>(w.tables.all); }

/// Takes O(images).
std::vector<image_ptr> snapshots_of(const command_context& w, std::uint64_t vm) {
  std::vector<image_ptr> out;
  snapshots_in(w).items().for_each([&](const image_table::item& i) {
    if (i.message->source().vm_id() == vm && !i.message->passing()) out.push_back(i.message);
  });
  return out;
}

/// Every start, and every change of the set of disks, increments the generation.
bool is_of_present_state(const pb::SnapshotSource& source, const pb::Vm& vm) {
  return source.stopped() && source.generation() == vm.generation();
}

/// Returns the snapshot that has the VM's disks as they are, or null. That of a policy does not
/// count, because the policy may prune it at any time. Nor does `target`: whoever rolls back to it
/// expects the disks to differ from it.
image_ptr snapshot_of_present_state(const command_context& w, const pb::Vm& vm,
                                    const pb::Image& target) {
  image_ptr out;
  for (const auto& image : snapshots_of(w, vm.id()))
    if (is_of_present_state(image->source(), vm) && image->source().policy().empty() &&
        image->created_index() != target.created_index() && !is_damaged(*image) &&
        !is_lost(*image) && (!out || image->source().has_kept()))
      out = image;
  return out;
}

/// A disk that has yet to be created or rolled back has nothing that its image lacks, but the
/// temporary image of a restore or an import goes away with it.
bool has_state_to_keep(const command_context& w, const pb::Vm& vm) {
  if (std::ranges::any_of(vm.disks(), [](const pb::Disk& d) { return !d.format().empty(); }))
    return true;
  bool out = false;
  snapshots_in(w).items().for_each([&](const image_table::item& i) {
    const auto& files = i.message->files();
    out = out || (i.message->passing() &&
                  std::ranges::find_first_of(vm.disks(), files, {}, &pb::Disk::base,
                                             &pb::ImageFile::hash) != vm.disks().end());
  });
  return out;
}

void delete_kept_state(const command_context& w, const pb::Image& image) {
  const auto& source = image.source();
  const auto vm = w.vms_and_nodes.vm(vm_id{source.vm_id()});
  emit_event(w, {"vm", source.tenant(), vm ? vm->spec().name() : source.vm()},
             make_reason(reason::KEPT_STATE_DELETED, {source.kept().is_superseded() ? 1U : 0U},
                         {image.name()}));
  snapshots_in(w).erase(key_of_image(image));
}

void supersede_kept_state(const command_context& w, pb::Image image) {
  image.mutable_source()->mutable_kept()->set_is_superseded(true);
  if (is_only_source_of_a_disk(w.tables, image))
    snapshots_in(w).put(std::move(image));
  else
    delete_kept_state(w, image);
}

bool check_state_is_kept(const command_context& w, const pb::SnapshotRestore& request,
                         const pb::Vm& vm, const pb::Image& target, pb::Answer& answer) {
  if (w.level() < kept_states_level || request.discard() ||
      settings_in_effect(w.tables).keep_deleted_seconds() == 0 || !has_state_to_keep(w, vm) ||
      snapshot_of_present_state(w, vm, target))
    return true;
  refuse(answer, errc::invalid_state,
         "no snapshot has the present state of " + vm_label(vm) + ", so a rollback would lose it",
         "run the command again, with a client of this release, or take a snapshot of the stopped "
         "VM first; --discard gives that state up");
  return false;
}

/// Stores the VM that a rollback has made of `before`. Its events name the snapshot that has the
/// replaced state, which supersedes that of an earlier rollback.
void store_rolled_back_vm(const command_context& w, const pb::Vm& before, const pb::Image& target,
                          pb::Vm& after) {
  const auto kept =
      w.level() < kept_states_level ? nullptr : snapshot_of_present_state(w, before, target);
  if (kept)
    emit_event(after, w.now(),
               make_reason(reason::STATE_KEPT, {static_cast<std::uint64_t>(expiry_ms_of(*kept))},
                           {kept->name()}));
  w.vms_and_nodes.put_vm(after);  // first, because it may be rolled back to an earlier kept state
  if (!kept || !kept->source().has_kept()) return;
  pb::Image used = *kept;
  used.mutable_source()->mutable_kept()->set_is_used(true);
  snapshots_in(w).put(std::move(used));
  for (const auto& other : snapshots_of(w, before.id()))
    if (other->source().has_kept() && other->created_index() != kept->created_index())
      supersede_kept_state(w, *other);
}

// ---------------------------------------------------------------- the disks

bool reads_before_deleting(std::uint32_t level) {
  return level >= rescue_level && !injected(replication_bug::deleted_before_rollback);
}

/// Returns true if the former disks still form one set of replicas. Disks may have been attached.
bool can_return_to_former_disks(const pb::Vm& vm, const pb::Disk& first) {
  const auto place = [](const pb::Disk::Copy& c) { return std::pair{c.node(), c.state()}; };
  return std::ranges::all_of(vm.disks(), [&](const pb::Disk& disk) {
    return disk.has_former()
               ? !disk.former().has_survey() &&
                     std::ranges::equal(disk.former().copies(), first.copies(), {}, place, place)
               : disk.format().empty() && !disk.has_rollback();
  });
}

void return_to_former_disk(pb::Disk& disk) {
  auto former = disk.former();
  former.set_name(disk.name());
  former.set_bytes(disk.bytes());
  former.set_is_protected(disk.is_protected());
  former.set_skips_backup(disk.skips_backup());
  if (disk.has_io()) *former.mutable_io() = disk.io();
  if (disk.has_meta()) *former.mutable_meta() = disk.meta();
  disk = std::move(former);
}

void cancel_in_place(pb::Disk& disk) {
  if (!disk.has_rollback()) return;
  disk.clear_rollback();
  disk.clear_base();
  disk.clear_base_format();
  disk.set_format(std::string{raw_format});
}

/// If that is not possible, the former disks are kept for `disk recover`.
void return_to_former_disks(const command_context& w, pb::Vm& vm) {
  const auto first = std::ranges::find_if(vm.disks(), &pb::Disk::has_former)->former();
  const bool can_return = can_return_to_former_disks(vm, first);
  if (vm.node() != 0) leave_files(vm, false);
  vm.set_node(0);
  for (auto& disk : *vm.mutable_disks()) {
    if (!can_return) {
      if (!disk.has_former()) continue;
      keep_lost_disk(w, vm, disk.former());
      disk.clear_former();
    } else if (disk.has_former()) {
      return_to_former_disk(disk);
    } else {
      add_blank_replicas(disk, first);
    }
    if (disk.format().empty()) set_base_image(disk, {});
  }
  update_pools_in_spec(vm);
  vm.set_copies_generation(vm.copies_generation() + 1);
  vm.set_disks_open(is_replicated(vm));
}

class disk_rollback : command_context {
 public:
  explicit disk_rollback(const command_context& w) : command_context(w) {}

  void restore(const pb::SnapshotRestore& request, pb::Answer& answer);
  [[nodiscard]] bool may_restore(const pb::Vm& vm, const pb::Image& image,
                                 pb::Answer& answer) const;
  /// Returns the files that can be deleted at once. The others become pb::Disk.former.
  [[nodiscard]] removal_lists replace_disks(pb::Vm& vm, const pb::SnapshotRestore& request) const;

 private:
  [[nodiscard]] std::string disk_id(const pb::SnapshotRestore& request, int index) const;
  [[nodiscard]] bool can_keep_disks(const pb::Vm& vm, const pb::Image& image) const;
  void plan_in_place(pb::Vm& vm, const pb::Image& image) const;
};

bool disk_rollback::may_restore(const pb::Vm& vm, const pb::Image& image,
                                pb::Answer& answer) const {
  const std::string vm_text = "VM " + quote(vm.spec().name());
  const auto reject = [&](std::string why, std::string hint) {
    refuse(answer, errc::invalid_state, std::move(why), std::move(hint));
    return false;
  };
  const auto label =
      image.passing() && level() >= rollback_level ? std::string{"the backup"} : image_label(image);
  if (!check_allowed(operation::restore_snapshot, vm, level(), answer)) return false;
  if (!check_supports_disks(vm, answer) || !check_not_taken(*this, image, answer)) return false;
  if (level() >= devices_level && image.has_cd() && !image.cd().is_disk_too())
    return reject(image_label(image) + " is a CD, not a disk", {});
  if (is_damaged(image))
    return reject(label + " is damaged on every node that has it",
                  "use a backup or another snapshot");
  if (!has_own_disk(vm)) return reject(vm_text + " has no disk of its own", {});
  for (const auto& disk : vm.disks()) {
    const auto* file = file_for(*this, image, vm, disk);
    // These are recreated empty. A disk that backups leave out must be lost or unused for that.
    if (file == nullptr && (is_firmware(disk) || (disk.skips_backup() && disk.format().empty())))
      continue;
    if (file == nullptr)
      return reject(label + worded(" does not contain disk ", " has nothing of disk ") +
                        quote(disk.name()) +
                        (disk.skips_backup() && image.passing() ? ", which has --backup off" : ""),
                    "`disk detach " + disk.name() + "` first, and attach it again" +
                        (level() >= rescue_level && image.passing()
                             ? "; if it is lost, `vm start " + vm.spec().name() +
                                   " --accept-loss` replaces it"
                             : ""));
    const bool is_available = std::ranges::any_of(
        file->nodes(), [this](std::uint64_t n) { return vms_and_nodes.is_present(node_id{n}); });
    if (!is_available)
      return reject(
          worded("no node that has " + image_label(image) + " is up",
                 "no node that has " + image_label(image) + " is there"),
          worded("the restore would delete the current disk, so wait until such a node is "
                 "up; see `image show ",
                 "its present disk would be gone: wait for one of them; see `image show ") +
              image.name() + "`");
    if (file->disk_bytes() > disk.bytes())
      return reject(label + " needs a disk of " + size_text(file->disk_bytes(), level()) +
                        ", and " + vm_text + " has " + size_text(disk.bytes(), level()),
                    "`disk set " + (disk.name().empty() ? vm.spec().name() : disk.name()) +
                        " --size " + std::to_string(file->disk_bytes()) +
                        worded("` enlarges the disk", "` lets it grow"));
  }
  return true;
}

/// Returns the id for a restored disk: the random id from the request, or one derived from the log
/// index, which is unique. Nodes identify files by id alone, so only a caller with access to all
/// tenants may choose one.
std::string disk_rollback::disk_id(const pb::SnapshotRestore& request, int index) const {
  if (tables.caller_permissions.changes(everywhere) && index < request.disk_ids_size() &&
      request.disk_ids(index).size() == uuid_bytes &&
      !vms_and_nodes.owner_of(request.disk_ids(index)))
    return request.disk_ids(index);
  return derive_disk_id(applied, time_ms, request.vm() + "/" + std::to_string(index));
}

removal_lists disk_rollback::replace_disks(pb::Vm& vm, const pb::SnapshotRestore& request) const {
  if (vm.node() != 0) {
    leave_files(vm, false);
    vm.set_node(0);
  }
  removal_lists lists;
  for (int i = 0; i < vm.disks_size(); ++i) {
    auto& disk = *vm.mutable_disks(i);
    if (reads_before_deleting(level()) && !disk.has_former() &&
        (!disk.format().empty() || disk.has_rollback())) {
      pb::Disk former = disk;
      *disk.mutable_former() = std::move(former);
    } else {
      for (const auto& replica : disk.copies()) lists[node_id{replica.node()}].push_back(disk.id());
    }
    reset_disk(disk, disk_id(request, i));
  }
  vm.clear_disks_open();
  return lists;
}

/// Replicas that have been found to differ are replaced, because a resynchronisation leaves known
/// differences alone.
bool disk_rollback::can_keep_disks(const pb::Vm& vm, const pb::Image& image) const {
  if (level() >= damage_level && has_unrepaired_difference(vm)) return false;
  const auto can_keep = [&](const pb::Disk& disk) {
    const auto* file = file_for(*this, image, vm, disk);
    return file != nullptr && file->format() == raw_format && disk.id().size() == uuid_bytes &&
           (!disk.format().empty() || disk.has_rollback()) &&
           disk.differed_index() <= image.created_index();
  };
  if (level() >= rescue_level && !has_readable_replica(vms_and_nodes.inventory(), vm)) return false;
  // Only the VM's own node can tell that no guest has had the disks since (warm.hpp).
  const bool suits_memory =
      reads_before_deleting(level()) &&
      is_readable(usability_of(vms_and_nodes.inventory(), vm, node_id{vm.node()}));
  return level() >= rollback_level && (!image.has_memory() || suits_memory) &&
         can_be_replicated(vm) && vm.move_to() == 0 && !is_newest_replica_unknown(vm) &&
         has_reachable_replica(*this, vm) && std::ranges::all_of(vm.disks(), can_keep);
}

/// Any in-sync replica can be rolled back. Because the disks count as open, the start then marks
/// the others as out of date. No stamp is required meanwhile (is_unstamped()), but the stamps are
/// kept, because the rollback may be cancelled.
void disk_rollback::plan_in_place(pb::Vm& vm, const pb::Image& image) const {
  for (auto& disk : *vm.mutable_disks()) {
    const auto* file = file_for(*this, image, vm, disk);
    disk.mutable_rollback()->set_index(applied.value());
    const bool is_marked = level() < kept_states_level && file->disk_id() == disk.id();
    disk.mutable_rollback()->set_mark(is_marked ? file->mark() : 0);
    if (level() >= rescue_level) continue;
    for (auto& replica : *disk.mutable_copies()) replica.clear_stamp();
  }
  vm.set_disks_open(is_replicated(vm));
  vm.clear_disks_opener();
}

void disk_rollback::restore(const pb::SnapshotRestore& request, pb::Answer& answer) {
  const auto tenant = tenant_or_default(request.tenant());
  const auto vm = vms_and_nodes.vm(tenant, request.vm());
  if (!vm) {
    no_such_vm(tables, answer, tenant, request.vm());
    return hint_at_renamed_vm(*this, request, answer);
  }
  const auto* image = image_to_restore(*this, request);
  if (image == nullptr) return refuse_image_for_vm(*this, request.image(), answer);
  if (!check_snapshot_identity(*this, request, *vm, *image, answer) ||
      !check_can_restore(*this, *vm, *image, answer) ||
      !check_state_is_kept(*this, request, *vm, *image, answer))
    return;
  pb::Vm next = *vm;
  next.clear_keys_index();  // the UEFI variables come from the snapshot
  next.clear_variables_index();
  next.mutable_spec()->clear_new_tpm();  // so does the TPM state
  removal_lists lists;
  if (is_surveyed(*vm)) clear_why(next);
  if (can_keep_disks(*vm, *image))
    plan_in_place(next, *image);
  else
    lists = replace_disks(next, request);
  for (auto& disk : *next.mutable_disks()) {
    disk.clear_format();
    const auto* file = file_for(*this, *image, next, disk);
    set_base_image(disk, file != nullptr ? *file : pb::ImageFile::default_instance());
  }
  next.set_copies_generation(vm->copies_generation() + 1);
  next.set_generation(vm->generation() + 1);
  if (!image->passing() || level() < rollback_level)  // `backup restore` has its own event
    emit_event(next, now(),
               make_reason(reason::GOES_BACK, {image->has_source() ? 1U : 0U}, {image->name()}));
  report_omitted_disks(*this, next, *image);
  if (!plan_warm_start(*this, next, *image, start_mode{request.cold()}, answer)) return;
  // The saved memory has the disks on the ports that they had then, and a restart must not move
  // them.
  if (const auto& had = image->source().layout(); level() >= pci_layout_level &&
                                                  next.warm().has_memory() &&
                                                  !had.ports().empty() && is_valid_layout(had)) {
    *next.mutable_layout() = pci_layout_of(next);
    *next.mutable_layout()->mutable_ports() = had.ports();
    *next.mutable_layout() = pci_layout_of(next);
  }
  store_rolled_back_vm(*this, *vm, *image, next);
  *answer.mutable_vm() = std::move(next);
  request_removals(vms_and_nodes, lists);
}

}  // namespace

void keep_snapshots_current(const command_context& w, const pb::Vm& before) {
  for (const auto& image : snapshots_of(w, before.id())) {
    if (!is_of_present_state(image->source(), before)) continue;
    pb::Image next = *image;
    next.mutable_source()->set_generation(w.vms_and_nodes.vm(vm_id{before.id()})->generation());
    snapshots_in(w).put(std::move(next));
  }
}

const pb::Image* image_to_restore(const command_context& w, const pb::SnapshotRestore& request) {
  const std::string tenant{tenant_or_default(request.tenant())};
  const auto* image = find_readable_image(w, request.image(), tenant);
  if (image != nullptr || w.level() < named_with_vm_level) return image;
  image = snapshots_in(w).find(snapshot_name{tenant, request.vm(), request.image()}.text());
  return image != nullptr ? image : snapshot_of_renamed_vm(w, request);
}

void restore_snapshot(const command_context& w, const pb::SnapshotRestore& request,
                      pb::Answer& answer) {
  disk_rollback{w}.restore(request, answer);
}

bool check_can_restore(const command_context& w, const pb::Vm& vm, const pb::Image& image,
                       pb::Answer& answer) {
  return disk_rollback{w}.may_restore(vm, image, answer) &&
         check_firmware_for_restore(w, vm, image, answer);
}

void cancel_rollback(const command_context& w, pb::Vm vm) {
  if (std::ranges::any_of(vm.disks(), &pb::Disk::has_former)) return_to_former_disks(w, vm);
  if (w.level() >= rescue_level) vm.clear_warm();
  for (auto& disk : *vm.mutable_disks()) cancel_in_place(disk);
  vm.set_generation(vm.generation() + 1);
  w.vms_and_nodes.put_vm(std::move(vm));
}

void cancel_detached_rollbacks(const command_context& w, const pb::Image& image) {
  std::vector<pb::NamedDisk> waiting;
  w.vms_and_nodes.detached_disks().items().for_each([&](const auto& i) {
    const pb::Disk& disk = i.message->disk();
    if ((disk.has_rollback() || disk.has_former()) &&
        std::ranges::count(image.files(), disk.base(), &pb::ImageFile::hash) != 0 &&
        w.tables.caller_permissions.changes(tenant_of_disk(*i.message)))
      waiting.push_back(*i.message);
  });
  for (auto& one : waiting) {
    auto& disk = *one.mutable_disk();
    if (disk.has_former()) return_to_former_disk(disk);
    cancel_in_place(disk);
    one.set_open(disk.copies_size() > 1);
    one.set_generation(one.generation() + 1);
    one.clear_node();
    w.vms_and_nodes.put_disk(std::move(one));
  }
}

bool can_cancel_rollback(const pb::Vm& vm) {
  // The former disks may be on other nodes, so no node may be starting the VM.
  if (std::ranges::any_of(vm.disks(), &pb::Disk::has_former))
    return vm.move_to() == 0 && (vm.node() == 0 || is_fully_stopped(vm));
  return std::ranges::any_of(vm.disks(), &pb::Disk::has_rollback);
}

void drop_former_disks(const command_context& w, vm_id id) {
  const auto is_due = [](const pb::Disk& disk) {
    return disk.has_former() && hindrance_to_drop_former(disk) == hindrance::none;
  };
  const auto old = w.vms_and_nodes.vm(id);
  if (!old || std::ranges::none_of(old->disks(), is_due)) return;
  pb::Vm vm = *old;
  removal_lists lists;
  for (auto& disk : *vm.mutable_disks()) {
    if (!is_due(disk)) continue;
    for (const auto& c : disk.former().copies())
      lists[node_id{c.node()}].push_back(disk.former().id());
    disk.clear_former();
  }
  w.vms_and_nodes.put_vm(std::move(vm));
  request_removals(w.vms_and_nodes, lists);
}

bool awaits_rollback(const pb::Vm& vm) {
  return is_fully_stopped(vm) && !vm.disks().empty() &&
         std::ranges::all_of(vm.disks(), &pb::Disk::has_rollback);
}

removal_lists recreate_disks(const command_context& w, pb::Vm& vm) {
  pb::SnapshotRestore request;
  request.set_vm(std::to_string(vm.id()));  // one entry may change VMs with the same name
  vm.set_copies_generation(vm.copies_generation() + 1);
  return disk_rollback{w}.replace_disks(vm, request);
}

bool has_reachable_replica(const command_context& w, const pb::Vm& vm) {
  return std::ranges::any_of(locations_of(vm, w.level()), [&](std::uint64_t node) {
    return w.vms_and_nodes.is_present(node_id{node});
  });
}

bool prepare_kept_state(const command_context& w, pb::Image& image, pb::Answer& answer) {
  if (w.level() < kept_states_level || !image.source().has_kept()) return true;
  auto& source = *image.mutable_source();
  if (const auto vm = w.vms_and_nodes.vm(vm_id{source.vm_id()});
      !vm || !is_of_present_state(source, *vm)) {
    refuse(answer, errc::conflict,
           "VM " + quote(source.vm()) + " was started or changed while its disks were copied",
           "stop it, and run the command again");
    return false;
  }
  source.mutable_kept()->Clear();
  source.mutable_kept()->set_seconds(settings_in_effect(w.tables).keep_deleted_seconds());
  return true;
}

void drop_unused_kept_states(const command_context& w, const pb::Image& image) {
  if (w.level() < kept_states_level || !image.source().has_kept()) return;
  for (const auto& other : snapshots_of(w, image.source().vm_id()))
    if (other->source().has_kept() && !other->source().kept().is_used())
      supersede_kept_state(w, *other);
}

void expire_kept_state(const command_context& w, const pb::TrashExpire& request,
                       pb::Answer& answer) {
  const auto* image = snapshots_in(w).find(request.key());
  if (image == nullptr || image->created_index() != request.snapshot() ||
      !image->source().has_kept())
    return refuse(answer, errc::not_found, "no rollback has kept that snapshot");
  if (!image->source().kept().is_superseded() && w.time_ms < expiry_ms_of(*image))
    return refuse(answer, errc::invalid_state, "the snapshot has not expired");
  if (is_only_source_of_a_disk(w.tables, *image))
    return refuse(answer, errc::invalid_state, "a disk has yet to be created from the snapshot");
  delete_kept_state(w, pb::Image{*image});
  answer.mutable_done();
}

std::vector<std::shared_ptr<const pb::Image>> machine::images_after(const std::string& after,
                                                                    std::size_t max) const {
  std::vector<image_ptr> out;
  std::get<image_table>(t_->all).items().for_each_from(std::string_view{after},
                                                       [&](const image_table::item& i) {
                                                         if (key_of_image(*i.message) != after)
                                                           out.push_back(i.message);
                                                         return out.size() < max;
                                                       });
  return out;
}

bool machine::is_only_source_of_a_disk(const pb::Image& image) const {
  return state::is_only_source_of_a_disk(*t_, image);
}

}  // namespace blixard::state

// See disks.hpp.
#include "runtime/state/rules/data/disks.hpp"

#include <algorithm>
#include <utility>
#include <vector>

#include "messages/disk_serial.hpp"
#include "messages/domain/error_details.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/newest_replica.hpp"
#include "messages/domain/pools.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/uuid.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/replica_gate.hpp"
#include "runtime/state/core/replicas.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/replica_placement.hpp"
#include "runtime/state/rules/cluster/revisions.hpp"
#include "runtime/state/rules/data/disk_attachment.hpp"
#include "runtime/state/rules/data/files.hpp"
#include "runtime/state/rules/data/images.hpp"
#include "runtime/state/rules/data/policies.hpp"
#include "runtime/state/rules/data/pools.hpp"
#include "runtime/state/rules/data/restores.hpp"
#include "runtime/state/rules/vm/allowed.hpp"
#include "runtime/state/rules/vm/devices.hpp"
#include "runtime/state/rules/vm/spec.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

/// Growth needs room in the pool that a disk is leaving, too.
constexpr std::uint32_t unmoved_growth_level = 5;

using replica_field = google::protobuf::RepeatedPtrField<pb::Disk::Copy>;

constexpr std::size_t detached_disks_max = 100'000;

std::string disk_label(std::string_view name) { return "disk " + quote(name); }

std::string nodes_text(const replica_field& all) {
  std::string out;
  for (const auto& c : all)
    if (is_in_sync(c)) out += (out.empty() ? "node " : ", ") + std::to_string(c.node());
  return out.empty() ? "no node" : out;
}

class disk_commands : command_context {
 public:
  explicit disk_commands(const command_context& w) : command_context(w) {}

  void create(const pb::DiskCreate& request, pb::Answer& answer);
  void attach(const pb::DiskAttach& request, pb::Answer& answer);
  void detach(const pb::DiskRef& request, pb::Answer& answer);
  void set(const pb::DiskSet& request, pb::Answer& answer);
  void remove(const pb::DiskRef& request, pb::Answer& answer);

 private:
  void attach_to_stopped_vm(const pb::NamedDisk& disk, const pb::Vm& vm, pb::Answer& answer);
  void attach_to_running_vm(const pb::NamedDisk& disk, const pb::Vm& vm, pb::Answer& answer);
  bool check_serial_is_free(const pb::NamedDisk& disk, const pb::Vm& vm, pb::Answer& answer);
  void cancel_detach(const pb::Vm& vm, int index, pb::Answer& answer);
  void set_size_and_limits(const pb::DiskSet& request, pb::Answer& answer);
  void set_limits(const pb::DiskSet& request, pb::NamedDisk disk, const pb::Vm* vm,
                  pb::Answer& answer);
  void cancel_attach(const pb::NamedDisk& disk, pb::Answer& answer);
  [[nodiscard]] bool check_newest_replica_known(const pb::Vm& vm, pb::Answer& answer) const;
  void show(const pb::NamedDisk& disk, pb::Answer& answer) const {
    *answer.mutable_disks()->add_items() = disk;
  }
};

/// Returns the hint for a caller who needs a disk that is attached to `user`.
std::string detach_hint(const command_context& w, const pb::Vm& user, const std::string& disk) {
  std::string detach = "`disk detach " + disk + "` first";
  if (!user.disks(index_of_disk(user, disk)).leaving()) return detach;
  return w.worded(
      "it is being detached: try again when the guest has released it, or after "
      "`vm stop " +
          user.spec().name() + "`",
      std::move(detach));
}

/// Starts a new replica generation, which invalidates any disk change that the VM's node has begun
/// on the basis of the old list of disks.
void invalidate_disk_changes(pb::Vm& vm) { vm.set_copies_generation(vm.copies_generation() + 1); }

bool disk_commands::check_newest_replica_known(const pb::Vm& vm, pb::Answer& answer) const {
  if (!is_newest_replica_unknown(vm)) return true;
  if (is_surveyed(vm)) {
    refuse(answer, errc::invalid_state,
           "the newest replica of the disks of " + vm_label(vm) + " has not been found yet",
           "`vm show " + vm.spec().name() + "` gives the reason");
    return false;
  }
  refuse(
      answer, errc::invalid_state,
      worded("the newest replica of the disks of " + vm_label(vm) +
                 " is not known until the VM starts",
             "which copy of the disks of " + vm_label(vm) + " is the newest shows when it starts"),
      "`vm start " + vm.spec().name() + "` first");
  return false;
}

void disk_commands::create(const pb::DiskCreate& request, pb::Answer& answer) {
  const std::string tenant{tenant_or_default(request.tenant())};
  const auto& name = request.name();
  for (const auto* text : {&name, &tenant})
    if (!is_dns_label(*text))
      return refuse(answer, errc::invalid_argument, quote(*text) + name_rule);
  if (request.bytes() == 0 || request.bytes() > spec_limits::disk_max)
    return refuse(answer, errc::invalid_argument,
                  worded("the size of a disk must be 1 byte to ", "a disk has 1 byte to ") +
                      size_text(spec_limits::disk_max, level()));
  if (request.copies() > replicas_max)
    return refuse(answer, errc::invalid_argument,
                  worded("--replicas is ", "copies is ") + std::to_string(request.copies()) +
                      ", at most " + std::to_string(replicas_max));
  if (!is_disk_name_free(vms_and_nodes, tenant, name, answer)) return;
  if (vms_and_nodes.detached_disks().items().size() >= detached_disks_max)
    return refuse(answer, errc::quota_exceeded,
                  "there are " + std::to_string(detached_disks_max) +
                      worded(" detached disks, the maximum", " disks that no VM has, the most"));
  pb::NamedDisk disk;
  disk.set_key(disk_key(tenant, name));
  disk.set_since_ms(time_ms);
  disk.mutable_disk()->set_name(name);
  disk.mutable_disk()->set_bytes(request.bytes());
  disk.mutable_disk()->set_id(derive_disk_id(applied, time_ms, disk.key()));
  disk.set_copies(request.copies());
  disk.mutable_disk()->set_is_protected(level() >= protection_level && request.is_protected());
  const auto pool = level() >= pools_level ? stored_pool(request.pool()) : std::string{};
  disk.mutable_disk()->set_pool(pool);
  record_change(*this, *disk.mutable_disk());
  if (!check_pool_exists(*this, pool, answer) ||
      !tables.has_capacity(disk.ByteSizeLong(), answer) ||
      !check_quotas(*this, {tenant, 0, resources::of_disk(pool, request.bytes())}, answer))
    return;
  show(disk, answer);
  vms_and_nodes.put_disk(std::move(disk));
}

void disk_commands::attach(const pb::DiskAttach& request, pb::Answer& answer) {
  const auto tenant = tenant_or_default(request.tenant());
  const auto vm = vms_and_nodes.vm(tenant, request.vm());
  const auto* found = vms_and_nodes.detached_disks().find(disk_key(tenant, request.name()));
  if (found == nullptr) {
    const auto user = vms_and_nodes.vm_with_disk(tenant, request.name());
    if (!user) return refuse_unknown_disk(tenant, request.name(), answer);
    if (const int index = index_of_disk(*user, request.name());
        user == vm && user->disks(index).leaving())
      return cancel_detach(*user, index, answer);
    return refuse(answer, errc::invalid_state,
                  vm_label(*user) + " has " + disk_label(request.name()),
                  detach_hint(*this, *user, request.name()));
  }
  if (!vm) return no_such_vm(tables, answer, tenant, request.vm());
  if (!found->waits_for().empty() && found->waits_for() != request.vm())
    return refuse(answer, errc::invalid_state,
                  disk_label(request.name()) +
                      worded(" is being attached to VM ", " is to go to VM ") +
                      quote(found->waits_for()),
                  "`disk detach " + request.name() + "` first");
  if (!found->disk().undone_from().empty())
    return refuse(answer, errc::invalid_state,
                  disk_label(request.name()) + " is still being copied",
                  "`disk show " + request.name() + "` says so until it is complete");
  if (!check_not_test_vm(*vm, answer) || !check_newest_replica_known(*vm, answer) ||
      !check_supports_disks(*vm, answer) ||
      !check_allowed(operation::attach_disk, *vm, level(), answer))
    return;
  if (found->doubted() && (!vm->disks().empty() || !is_fully_stopped(*vm)))
    return refuse(answer, errc::invalid_state,
                  worded("the newest replica of " + disk_label(request.name()) +
                             (found->disk().has_survey()
                                  ? " has not been found yet"
                                  : " is not known until a VM starts with it as its only disk"),
                         "which copy of " + disk_label(request.name()) +
                             " is the newest shows when a VM starts from it alone"),
                  worded("attach it to a stopped VM that has no disk, and start that VM",
                         "attach it to a VM that is stopped and has no disk, and start that"));
  if (vm->disks_size() + vm->joining_size() >= vm_disks_max)
    return refuse(answer, errc::invalid_state,
                  vm_label(*vm) + " has " + std::to_string(vm_disks_max) +
                      worded(" disks, the maximum", " disks, the most"));
  if (!check_serial_is_free(*found, *vm, answer)) return;
  if (const auto ok = check_gate_for_attachment(vms_and_nodes.inventory(), *vm, *found); !ok)
    return set_error(answer, ok.error());
  auto disk = *found;  // copied, because the table entry is about to change
  record_change(*this, *disk.mutable_disk());
  is_fully_stopped(*vm) ? attach_to_stopped_vm(disk, *vm, answer)
                        : attach_to_running_vm(disk, *vm, answer);
}

/// An attachment that was accepted before goes through: the leader repeats that of a waiting disk,
/// and a rollback attaches again what it has detached in the same entry.
bool disk_commands::check_serial_is_free(const pb::NamedDisk& disk, const pb::Vm& vm,
                                         pb::Answer& answer) {
  const auto& name = disk.disk().name();
  if (level() < unique_serials_level || name.size() < serial_max_bytes ||
      !disk.waits_for().empty() || disk.disk().meta().revision() == applied.value())
    return true;
  const auto serial = serial_of_disk(name);
  std::string other;
  for (const auto& attached : vm.disks())
    if (attached.name().starts_with(serial)) other = attached.name();
  const auto prefix = disk_key(vm.spec().tenant(), serial);
  vms_and_nodes.detached_disks().items().for_each_from(
      std::string_view{prefix}, [&](const disk_table::item& i) {
        if (!i.message->key().starts_with(prefix)) return false;
        if (i.message->waits_for() == vm.spec().name()) other = i.message->disk().name();
        return other.empty();
      });
  if (other.empty()) return true;
  refuse(
      answer, errc::conflict,
      "the guest could not tell " + disk_label(name) + " from " + disk_label(other) +
          ": both would have the serial number " + quote(serial),
      "use names that differ in their first " + std::to_string(serial_max_bytes) + " characters");
  return false;
}

void disk_commands::attach_to_stopped_vm(const pb::NamedDisk& disk, const pb::Vm& vm,
                                         pb::Answer& answer) {
  const auto& name = disk.disk().name();
  pb::Vm next = vm;
  if (next.disks().empty() && next.node() != 0) {  // the VM will be placed where the disk is
    leave_files(next, false);
    next.set_node(0);
  }
  if (!add_disk_to_vm(*this, next, disk))
    return refuse(answer, errc::invalid_state,
                  disk_label(name) + " is on " + nodes_text(disk.disk().copies()) + ", and " +
                      vm_label(vm) + worded(" has its disks on ", " has its own on ") +
                      nodes_text(vm.disks(0).copies()),
                  "`vm start " + vm.spec().name() +
                      worded("` first: the disk is then replicated to the node where the VM runs",
                             "` first: then it is copied to where that runs"));
  const bool is_new = disk.disk().copies().empty();
  if (is_new ? !check_disk_space(*this, next.disks(0).copies(), disk.disk().pool(),
                                 disk.disk().bytes(), answer)
             : !check_nodes_have_pools(*this, next, answer))
    return;
  next.set_generation(vm.generation() + 1);
  emit_event(next, now(), make_reason(reason::GOT_DISK, {}, {name}));
  // Cancel any pending deletion of the disk's files on these nodes.
  for (const auto& c : next.disks(0).copies())
    withdraw_removals(vms_and_nodes, next, node_id{c.node()});
  vms_and_nodes.remove_disk(disk.key());
  *answer.mutable_vm() = next;
  vms_and_nodes.put_vm(std::move(next));
}

/// Also handles a repeated request, since the disk's replicas may have reached the VM's nodes
/// since.
void disk_commands::attach_to_running_vm(const pb::NamedDisk& disk, const pb::Vm& vm,
                                         pb::Answer& answer) {
  const auto& name = disk.disk().name();
  if (!disk.disk().base().empty() && disk.disk().format().empty())
    return refuse(
        answer, errc::invalid_state,
        disk_label(name) +
            worded(" has yet to be created from its image, which happens when its VM starts",
                   " begins as an image, which is copied when its VM starts"),
        "`vm stop " + vm.spec().name() + "` first");
  const auto& pool = disk.disk().pool();
  const auto bytes = disk.disk().copies().empty() ? disk.disk().bytes() : 0;
  disk_replicas needed_on = vm.disks().empty() ? disk_replicas{} : vm.disks(0).copies();
  if (needed_on.empty() && (!pool.empty() || level() >= trash_promise_level))
    needed_on.Add()->set_node(vm.node());
  if ((bytes != 0 || !pool.empty()) && !check_disk_space(*this, needed_on, pool, bytes, answer))
    return;
  pb::Vm next = vm;
  if (disk.waits_for().empty()) {
    auto waiting = disk;
    waiting.set_waits_for(vm.spec().name());
    vms_and_nodes.put_disk(std::move(waiting));
    emit_event(next, now(), make_reason(reason::IS_TO_GET_DISK, {}, {name}));
  }
  const auto& joining = vm.joining();
  if (can_attach_disk(vm, disk) &&
      std::find(joining.begin(), joining.end(), name) == joining.end()) {
    next.add_joining(name);
    invalidate_disk_changes(next);
  }
  *answer.mutable_vm() = next;
  vms_and_nodes.put_vm(std::move(next));
}

/// Cancels a detachment that has not completed yet.
void disk_commands::cancel_detach(const pb::Vm& vm, int index, pb::Answer& answer) {
  pb::Vm next = vm;
  next.mutable_disks(index)->clear_leaving();
  record_disk_change(*this, next, index);
  invalidate_disk_changes(next);
  *answer.mutable_vm() = next;
  vms_and_nodes.put_vm(std::move(next));
}

void disk_commands::cancel_attach(const pb::NamedDisk& disk, pb::Answer& answer) {
  auto next = disk;
  const std::string tenant = tenant_of_disk(disk);
  if (const auto vm = vms_and_nodes.vm(tenant, disk.waits_for())) {
    pb::Vm without = *vm;
    auto& joining = *without.mutable_joining();
    joining.erase(std::remove(joining.begin(), joining.end(), disk.disk().name()), joining.end());
    invalidate_disk_changes(without);
    if (joining.size() != vm->joining_size()) vms_and_nodes.put_vm(std::move(without));
  }
  next.clear_waits_for();
  record_change(*this, *next.mutable_disk());
  show(next, answer);
  vms_and_nodes.put_disk(std::move(next));
}

void disk_commands::detach(const pb::DiskRef& request, pb::Answer& answer) {
  const auto tenant = tenant_or_default(request.tenant());
  const auto vm = vms_and_nodes.vm_with_disk(tenant, request.name());
  if (!vm) {
    const auto* detached = vms_and_nodes.detached_disks().find(disk_key(tenant, request.name()));
    if (detached == nullptr) return refuse_unknown_disk(tenant, request.name(), answer);
    return detached->waits_for().empty() ? show(*detached, answer)
                                         : cancel_attach(*detached, answer);
  }
  const int index = index_of_disk(*vm, request.name());
  const auto what =
      vm->disks(index).name().empty() ? operation::detach_system_disk : operation::detach_disk;
  const bool is_surveyed_alone = is_surveyed(*vm) && is_fully_stopped(*vm);
  if ((!is_surveyed_alone && !check_newest_replica_known(*vm, answer)) ||
      !check_supports_disks(*vm, answer) || !check_allowed(what, *vm, level(), answer))
    return;
  pb::Vm next = *vm;
  record_disk_change(*this, next, index);
  if (is_fully_stopped(*vm)) {
    auto disk = remove_disk_from_vm(next, index, time_ms);
    next.set_generation(vm->generation() + 1);
    emit_event(next, now(), make_reason(reason::GAVE_DISK, {}, {request.name()}));
    vms_and_nodes.put_vm(std::move(next));
    show(disk, answer);
    return vms_and_nodes.put_disk(std::move(disk));
  }
  if (!vm->disks(index).leaving()) {
    next.mutable_disks(index)->set_leaving(true);
    invalidate_disk_changes(next);
    emit_event(next, now(), make_reason(reason::IS_TO_GIVE_DISK, {}, {request.name()}));
  }
  show(to_named_disk(next, index), answer);
  vms_and_nodes.put_vm(std::move(next));
}

/// Sets the disk's I/O limits. `vm` is the VM that the disk is attached to, or null.
void disk_commands::set_limits(const pb::DiskSet& request, pb::NamedDisk disk, const pb::Vm* vm,
                               pb::Answer& answer) {
  if (const auto ok = check_limits(request.io()); !ok) return set_error(answer, ok.error());
  auto& io = *disk.mutable_disk()->mutable_io();
  change_limits(io, request.io());
  record_change(*this, *disk.mutable_disk());
  show(disk, answer);
  if (vm == nullptr) return vms_and_nodes.put_disk(std::move(disk));
  pb::Vm next = *vm;
  const int index = index_of_disk(*vm, request.name());
  *next.mutable_disks(index)->mutable_io() = io;
  record_disk_change(*this, next, index);
  emit_event(next, now(),
             make_reason(reason::DISK_LIMITED, {io.iops(), io.bandwidth()}, {request.name()}));
  vms_and_nodes.put_vm(std::move(next));
}

/// The limit keeps the new size from overflowing.
static std::uint64_t growth_in(const pb::DiskSet& request, std::uint32_t level) {
  return level >= relative_growth_level ? std::min(request.more_bytes(), spec_limits::disk_max) : 0;
}

void disk_commands::set(const pb::DiskSet& request, pb::Answer& answer) {
  const bool sets_protection = level() >= protection_level && request.has_is_protected();
  const bool sets_backup = level() >= safe_backups_level && request.has_skips_backup();
  if (!sets_protection && !sets_backup) return set_size_and_limits(request, answer);
  const auto tenant = tenant_or_default(request.tenant());
  const auto user = vms_and_nodes.vm_with_disk(tenant, request.name());
  const int index = user ? index_of_disk(*user, request.name()) : 0;
  if (user && user->disks(index).name().empty() && !sets_protection)
    return refuse(answer, errc::invalid_argument, "a system disk is in every backup of its VM",
                  "to leave the VM out, see `help policy set`");
  if (user && user->disks(index).name().empty())
    return refuse(answer, errc::invalid_argument, "a system disk has the protection of its VM",
                  "use `vm set " + request.name() + " --protection on`, or off");
  if (request.bytes() != 0 || request.has_io() || growth_in(request, level()) != 0)
    set_size_and_limits(request, answer);
  if (answer.error() != 0) return;
  answer.clear_disks();
  const auto change = [&](pb::Disk& disk) {
    if (sets_protection) disk.set_is_protected(request.is_protected());
    if (sets_backup) disk.set_skips_backup(request.skips_backup());
    record_change(*this, disk);
  };
  if (user) {
    pb::Vm next = *vms_and_nodes.vm(vm_id{user->id()});
    change(*next.mutable_disks(index));
    show(to_named_disk(next, index), answer);
    return vms_and_nodes.put_vm(std::move(next));
  }
  const auto* found = vms_and_nodes.detached_disks().find(disk_key(tenant, request.name()));
  if (found == nullptr) return refuse_unknown_disk(tenant, request.name(), answer);
  auto next = *found;
  change(*next.mutable_disk());
  show(next, answer);
  vms_and_nodes.put_disk(std::move(next));
}

void disk_commands::set_size_and_limits(const pb::DiskSet& request, pb::Answer& answer) {
  const std::string tenant{tenant_or_default(request.tenant())};
  const auto* found = vms_and_nodes.detached_disks().find(disk_key(tenant, request.name()));
  const auto vm = found != nullptr ? nullptr : vms_and_nodes.vm_with_disk(tenant, request.name());
  if (found == nullptr && !vm) return refuse_unknown_disk(tenant, request.name(), answer);
  const int index = vm ? index_of_disk(*vm, request.name()) : 0;
  const pb::Disk& old = vm ? vm->disks(index) : found->disk();
  const auto growth = growth_in(request, level());
  const auto bytes = growth != 0 ? old.bytes() + growth : request.bytes();
  // The present size may accompany limits, as in the `settings` of `disk show`.
  const bool keeps_size = bytes == 0 || (level() >= stacks_level && bytes == old.bytes());
  if (level() >= devices_level && request.has_io() && keeps_size)
    return set_limits(request, vm ? to_named_disk(*vm, index) : *found, vm.get(), answer);
  if (vm && !check_allowed(operation::grow_disk, *vm, level(), answer)) return;
  const bool has_limits = level() >= stacks_level && request.has_io();
  if (const auto ok = check_limits(request.io()); has_limits && !ok)
    return set_error(answer, ok.error());
  if (bytes < old.bytes() || bytes > spec_limits::disk_max)
    return refuse(answer, errc::invalid_argument,
                  disk_label(request.name()) + " has " + size_text(old.bytes(), level()) +
                      ": it can only grow, to " + size_text(spec_limits::disk_max, level()) +
                      " at most");
  const auto more = bytes - old.bytes();
  for (const auto& replica : old.copies())  // it grows where it is, until it has moved
    if (replica.has_move() && level() >= unmoved_growth_level &&
        !check_disk_space(*this, {&replica, &replica + 1}, replica.move().from(), more, answer))
      return answer.set_hint("the disk has yet to leave that pool: see `disk show " +
                             request.name() + "`");
  if (!check_disk_space(*this, old.copies(), old.pool(), more, answer) ||
      !check_quotas(*this, {tenant, 0, resources::of_disk(old.pool(), more)}, answer))
    return;
  pb::NamedDisk shown = found != nullptr ? *found : to_named_disk(*vm, index);
  shown.mutable_disk()->set_bytes(bytes);
  if (has_limits) change_limits(*shown.mutable_disk()->mutable_io(), request.io());
  record_change(*this, *shown.mutable_disk());
  // If the running guest cannot get the new size, its node reports that (Disk.guest_bytes).
  const bool has_guest = vm && level() >= pending_growth_level &&
                         (vm->phase() == pb::PHASE_RUNNING || vm->phase() == pb::PHASE_PAUSED);
  show(shown, answer);
  if (!vm) return vms_and_nodes.put_disk(std::move(shown));
  pb::Vm next = *vm;
  next.mutable_disks(index)->set_bytes(bytes);
  if (has_limits) *next.mutable_disks(index)->mutable_io() = shown.disk().io();
  record_disk_change(*this, next, index);
  auto& spec = *next.mutable_spec();
  if (old.name().empty())
    spec.set_disk_bytes(bytes);
  else
    spec.set_attached_bytes(spec.attached_bytes() + more);
  auto event = make_reason(reason::DISK_GROWS, {bytes}, {request.name()});
  if (has_guest) event.add_n(1);
  emit_event(next, now(), std::move(event));
  vms_and_nodes.put_vm(std::move(next));
}

void disk_commands::remove(const pb::DiskRef& request, pb::Answer& answer) {
  const auto tenant = tenant_or_default(request.tenant());
  const auto key = disk_key(tenant, request.name());
  const auto* found = vms_and_nodes.detached_disks().find(key);
  if (found == nullptr) {
    const auto user = vms_and_nodes.vm_with_disk(tenant, request.name());
    if (!user) return refuse_unknown_disk(tenant, request.name(), answer);
    return refuse(
        answer, errc::invalid_state, vm_label(*user) + " has " + disk_label(request.name()),
        detach_hint(*this, *user, request.name()) +
            (level() < keep_attached_disks_level ? "; deleting the VM deletes its disks" : ""));
  }
  if (!found->waits_for().empty())
    return refuse(answer, errc::invalid_state,
                  disk_label(request.name()) +
                      worded(" is being attached to VM ", " is to go to VM ") +
                      quote(found->waits_for()),
                  "`disk detach " + request.name() + "` first");
  if (found->disk().is_protected())
    return refuse(
        answer, errc::invalid_state,
        disk_label(request.name()) + " is protected, so it cannot be deleted",
        "an admin of its tenant can run `disk set " + request.name() + " --protection off`");
  removal_lists lists;
  for (const auto& set : found->disk().saved()) lists[node_id{set.node()}] = {found->disk().id()};
  for (const auto& c : found->disk().copies()) lists[node_id{c.node()}] = {found->disk().id()};
  for (const auto& former = found->disk().former(); const auto& c : former.copies())
    lists[node_id{c.node()}].push_back(former.id());
  // A restored disk that was never used still has its temporary image.
  const auto base = found->disk().format().empty() ? found->disk().base() : std::string{};
  vms_and_nodes.remove_disk(key);
  request_removals(vms_and_nodes, lists);
  if (level() >= disk_backups_level && !base.empty())
    std::get<image_table>(tables.all).frozen().items.for_each([&](const image_table::item& i) {
      if (i.message->files(0).hash() == base) delete_temporary_image(*this, i.message->name());
    });
  answer.mutable_done();
}

void authorize_disk_change(const machine::tables& t, const pb::Command& c, permission_check& j) {
  needs::tenant_operator(t, c, j);
  const auto& request = c.disk_set();
  const auto tenant = tenant_or_default(request.tenant());
  // Backups protect against an operator's mistakes.
  if (t.level() >= safe_backups_level && request.skips_backup())
    j.require(pb::ROLE_ADMIN, tenant, "--backup off");
  if (!request.has_is_protected() || request.is_protected()) return;
  const auto* detached = t.vms_and_nodes.detached_disks().find(disk_key(tenant, request.name()));
  const auto vm = t.vms_and_nodes.vm_with_disk(tenant, request.name());
  if ((detached != nullptr && detached->disk().is_protected()) ||
      (vm && vm->disks(index_of_disk(*vm, request.name())).is_protected()))
    j.require(pb::ROLE_ADMIN, tenant, "--protection off");
}

// ---------------------------------------------------------------- queries

void show_disk(const machine::tables& t, const pb::DiskRef& q, const permissions& caller,
               pb::Answer& out) {
  const auto tenant = tenant_or_default(q.tenant());
  if (!caller.sees(tenant)) return refuse_unknown_disk(tenant, q.name(), out);
  if (const auto* detached = t.vms_and_nodes.detached_disks().find(disk_key(tenant, q.name()))) {
    auto covered = disk_as_vm(*detached);
    show_coverage(t, caller, covered);
    auto& shown = *out.mutable_disks()->add_items() = *detached;
    shown.mutable_policies()->Swap(covered.mutable_policies());
    return;
  }
  const auto vm = t.vms_and_nodes.vm_with_disk(tenant, q.name());
  if (!vm) return refuse_unknown_disk(tenant, q.name(), out);
  *out.mutable_disks()->add_items() = to_named_disk(*vm, index_of_disk(*vm, q.name()));
}

std::unique_ptr<listing> list_disks(const machine::tables& t, const pb::Query& query,
                                    const list_options& options) {
  return std::make_unique<named_listing<disk_table, pb::DiskItems>>(
      pb::Answer::kDisksFieldNumber, t.vms_and_nodes.detached_disks(), query.disk_list().limit(),
      query.disk_list().after(),
      [caller = options.caller_permissions, nodes = t.vms_and_nodes.publish()](const auto& i) {
        if (!caller.sees(tenant_of_disk(*i.message))) return std::string{};
        pb::NamedDisk shown = *i.message;
        show_removed_replicas(*nodes, *shown.mutable_disk());
        return shown.SerializeAsString();
      });
}

}  // namespace

void refuse_unknown_disk(std::string_view tenant, std::string_view name, pb::Answer& answer) {
  std::string what = "there is no " + disk_label(name);
  if (tenant != tenant_or_default({})) what += " of tenant " + quote(tenant);
  refuse(answer, errc::not_found, std::move(what), "see `disk list`",
         {.names = {std::string{name}}});
}

std::string disk_key(std::string_view tenant, std::string_view name) {
  std::string out{tenant};
  return (out += '/') += name;
}

pb::NamedDisk to_named_disk(const pb::Vm& vm, int index) {
  pb::NamedDisk out;
  *out.mutable_disk() = vm.disks(index);
  if (out.disk().name().empty()) {
    out.mutable_disk()->set_name(vm.spec().name());
    if (vm.has_meta()) out.mutable_disk()->mutable_meta()->set_revision(vm.meta().revision());
  }
  out.set_key(disk_key(vm.spec().tenant(), out.disk().name()));
  out.set_vm(vm.spec().name());
  if (vm.has_verifying()) *out.mutable_verifying() = vm.verifying();
  const auto& compared = vm.verified().disks();
  if (std::ranges::find(compared, out.disk().id()) != compared.end())
    *out.mutable_verified() = vm.verified();
  return out;
}

bool check_supports_disks(const pb::Vm& vm, pb::Answer& answer) {
  if (vm.backend() != pb::BACKEND_PROCESS && vm.spec().backend() != pb::BACKEND_PROCESS)
    return true;
  refuse(answer, errc::invalid_state, vm_label(vm) + " is a process, which has no disks");
  return false;
}

bool is_disk_name_free(const fleet& all, std::string_view tenant, std::string_view name,
                       pb::Answer& answer) {
  const auto user = all.vm_with_disk(tenant, name);
  if (!user && all.detached_disks().find(disk_key(tenant, name)) == nullptr) return true;
  refuse(answer, errc::already_exists, "there is a " + disk_label(name),
         user ? vm_label(*user) + " has it; choose another name"
              : "choose another name, or `disk delete " + std::string{name} + "`",
         {.names = {std::string{name}}});
  return false;
}

void keep_disks(fleet& all, const pb::Vm& vm, std::int64_t now_ms) {
  pb::Vm rest = vm;
  for (int i = rest.disks_size(); i-- > 0;)
    if (disk_outlives_vm(vm, vm.disks(i))) all.put_disk(remove_disk_from_vm(rest, i, now_ms));
}

void invalidate_replicas(const command_context& w, node_id node,
                         const std::function<bool(const pb::Disk&)>& is_lost) {
  auto& all = w.vms_and_nodes;
  std::vector<vm_ptr> there;
  for (const vm_id id : all.by<node_index>().with_files_on(node))
    if (const auto vm = all.vm(id);
        is_in_sync_on(*vm, node) && std::ranges::any_of(vm->disks(), is_lost))
      there.push_back(vm);
  for (const auto& vm : there)
    if (pb::Vm next = *vm; mark_replica_lost(next, node, w.time_ms)) all.put_vm(std::move(next));
  std::vector<pb::NamedDisk> affected;
  all.detached_disks().items().for_each([&](const disk_table::item& i) {
    const auto& known = i.message->disk().copies();
    const bool other = std::any_of(known.begin(), known.end(), [&](const auto& c) {
      return is_in_sync(c) && c.node() != node.value();
    });
    // Skip a disk whose newest replica is unknown: the node may have lost its log but kept the disk
    // file, and that file may be the newest.
    if (other && is_in_sync_on(known, node) && !i.message->doubted() && is_lost(i.message->disk()))
      affected.push_back(*i.message);
  });
  for (auto& disk : affected) {
    for (auto& c : *disk.mutable_disk()->mutable_copies()) {
      if (c.node() != node.value()) continue;
      set_replica_state(c, replica_step::outdate);
      c.set_since_ms(w.time_ms);
    }
    disk.set_generation(disk.generation() + 1);
    all.put_disk(std::move(disk));
  }
}

const rule_set& disk_rules() {
  using c = pb::Command;
  using q = pb::Query;
  static const rule_set disks{
      .commands = {{c::kDiskCreateFieldNumber, 1, proposer::client, size_check::asked,
                    replica_effect::none, data_flow::none, needs::tenant_operator,
                    run<&c::disk_create, &disk_commands::create>},
                   {c::kDiskAttachFieldNumber, 1, proposer::client, size_check::not_needed,
                    replica_effect::attach, data_flow::within_tenant, needs::tenant_operator,
                    run<&c::disk_attach, &disk_commands::attach>},
                   {c::kDiskDetachFieldNumber, 1, proposer::client, size_check::not_needed,
                    replica_effect::attach, data_flow::within_tenant, needs::tenant_operator,
                    run<&c::disk_detach, &disk_commands::detach>},
                   {c::kDiskSetFieldNumber, 1, proposer::client, size_check::not_needed,
                    replica_effect::reshape, data_flow::none, authorize_disk_change,
                    run<&c::disk_set, &disk_commands::set>},
                   {c::kDiskDeleteFieldNumber, 1, proposer::client, size_check::not_needed,
                    replica_effect::remove, data_flow::none, needs::tenant_operator,
                    run<&c::disk_delete, &disk_commands::remove>}},
      .queries = {
          {.field = q::kDiskShowFieldNumber,
           .needs = needs::any_role,
           .answer = reply_filtered<&q::disk_show, show_disk>},
          {.field = q::kDiskListFieldNumber, .needs = needs::any_role, .list = list_disks}}};
  return disks;
}

}  // namespace blixard::state

// See restores.hpp.
#include "runtime/state/rules/data/restores.hpp"

#include <algorithm>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "messages/domain/error_details.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/newest_replica.hpp"
#include "messages/domain/pci_layout.hpp"
#include "messages/domain/restores.hpp"
#include "messages/domain/vm_defaults.hpp"
#include "runtime/base/text/derived_name.hpp"
#include "runtime/describe/restores.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/placement.hpp"
#include "runtime/state/rules/access/quotas.hpp"
#include "runtime/state/rules/cluster/events.hpp"
#include "runtime/state/rules/cluster/tasks.hpp"
#include "runtime/state/rules/data/disks.hpp"
#include "runtime/state/rules/data/images.hpp"
#include "runtime/state/rules/data/policies.hpp"
#include "runtime/state/rules/data/pools.hpp"
#include "runtime/state/rules/data/rescue.hpp"
#include "runtime/state/rules/data/restored_disks.hpp"
#include "runtime/state/rules/data/rollback.hpp"
#include "runtime/state/rules/data/snapshot_identity.hpp"
#include "runtime/state/rules/data/survey.hpp"
#include "runtime/state/rules/vm/allowed.hpp"
#include "runtime/state/rules/vm/spec.hpp"
#include "runtime/state/rules/vm/suspension.hpp"
#include "runtime/state/rules/vm/vm_create.hpp"
#include "runtime/state/tables/required_permissions.hpp"

namespace blixard::state {
namespace {

constexpr std::size_t test_mac_bytes = 6;
constexpr std::uint32_t ask_agent_every_seconds = 2;

const pb::Task* task_row(const command_context& w, std::uint64_t id) {
  return std::get<task_table>(w.tables.all).find(task_key(id));
}

pb::Answer check_vm_with_image(const command_context& w, const pb::VmCreate& create,
                               const pb::Image& image) {
  pb::VmCheck check;
  *check.mutable_create() = create;
  *check.mutable_image() = image;
  pb::Answer out;
  check_vm(w, check, out);
  return out;
}

// ---------------------------------------------------------------- test VMs

/// Returns a spec with the same virtual hardware and nothing else: no labels, ports, start order or
/// anti-affinity group, a single replica, and no restarts.
pb::VmSpec spec_of_test(const pb::VmSpec& original, const pb::Task& task) {
  pb::VmSpec out;
  out.set_name(vm_of_test(task.id()));
  out.set_tenant(task.tenant());
  out.set_backend(pb::BACKEND_QEMU);
  out.set_vcpus(original.vcpus());
  out.set_tpm(original.tpm());
  out.set_os(original.os());
  out.set_hardware(original.hardware());
  out.set_cpu(original.cpu());
  out.set_firmware(original.firmware());
  out.set_memory_bytes(original.memory_bytes());
  out.set_disk_bytes(original.disk_bytes());
  out.set_pool(original.pool());
  out.set_boots_own_disk(original.boots_own_disk());
  if (original.screen()) out.set_screen(true);
  out.mutable_qemu()->set_append(original.qemu().append());
  if (original.has_first_boot()) out.mutable_first_boot();  // cloud-init waits for a seed drive
  *out.mutable_placement()->mutable_constraints() = original.placement().constraints();
  out.set_copies(1);
  out.set_priority(0);
  out.mutable_restart()->set_when(pb::RESTART_NEVER);
  auto& agent = *out.mutable_health();
  agent.set_kind(pb::HealthCheck::AGENT);
  agent.set_interval_seconds(ask_agent_every_seconds);
  agent.set_boot_seconds(health_limits::boot_seconds);  // the node enforces the test's own timeout
  return out;
}

/// Takes the kernel and initrd paths from the existing VM, where an admin set them. Host paths in
/// the backup are not trusted.
bool inherit_host_kernel(const command_context& w, const pb::VmSpec& original, const pb::Task& task,
                         pb::VmSpec& spec, pb::Answer& answer) {
  if (original.qemu().kernel().empty()) return true;
  const auto existing = w.vms_and_nodes.vm(task.tenant(), task.vm());
  if (!existing || existing->spec().qemu().kernel().empty()) {
    refuse(answer, errc::invalid_state,
           "the backup boots a kernel from the host, and there is no VM " + quote(task.vm()) +
               " that has such a kernel",
           "an admin can restore it: `backup restore --vm " + task.vm() + " --as " +
               derived_name(task.vm(), "old") + "`");
    return false;
  }
  spec.mutable_qemu()->set_kernel(existing->spec().qemu().kernel());
  spec.mutable_qemu()->set_initrd(existing->spec().qemu().initrd());
  return true;
}

/// Turns `create` into the request for a test VM. Pins the VM so that it never restarts elsewhere,
/// preferably to the node that fetched its files.
bool make_test(const command_context& w, const pb::Task& task, const pb::Image& image,
               pb::VmCreate& create, pb::Answer& answer) {
  auto spec = spec_of_test(create.spec(), task);
  if (!inherit_host_kernel(w, create.spec(), task, spec, answer)) return false;
  spec.set_image(image.name());
  pb::TestVm test;
  test.set_task(task.id());
  test.set_of(task.vm());
  for (const auto& nic : create.restored().nics())
    if (nic.mac().size() == test_mac_bytes && test.macs_size() < nics_max) test.add_macs(nic.mac());
  *create.mutable_spec() = std::move(spec);
  pb::Restored kept;
  kept.mutable_disks()->Swap(create.mutable_restored()->mutable_disks());
  kept.set_uses_4k_blocks(create.restored().uses_4k_blocks());
  *kept.mutable_layout() = create.restored().layout();
  *kept.mutable_test() = std::move(test);
  *create.mutable_restored() = std::move(kept);

  const auto unpinned = check_vm_with_image(w, create, image);
  if (!nested_succeeded(unpinned, answer)) return false;
  const auto& in = w.vms_and_nodes.inventory();
  const auto& full_spec = unpinned.vm().spec();
  create.mutable_spec()->mutable_placement()->set_node(
      fits(in, full_spec, node_id{task.node()}) ? task.node() : plan(in, full_spec).node());
  return true;
}

// ---------------------------------------------------------------- commands

/// Stores the image and then applies `use`, unless that is empty. Removes the image again if that
/// fails.
bool store_image_and_apply(const command_context& w, const pb::Task& task, const pb::Image& image,
                           const pb::Command& use, pb::Answer& answer) {
  auto& images = std::get<image_table>(w.tables.all);
  if (image_in_the_way(w, image) != nullptr) {
    refuse(answer, errc::conflict, "image " + quote(image.name()) + " already exists",
           "run the command again");
    return false;
  }
  pb::Command c;
  *c.mutable_image_add()->mutable_image() = image;
  c.mutable_image_add()->set_node(task.node());
  if (!nested_succeeded(apply_nested_command(w, c), answer)) return false;
  if (use.op_case() == pb::Command::OP_NOT_SET ||
      nested_succeeded(apply_nested_command(w, use), answer))
    return true;
  images.erase(image.name());
  return false;
}

void record_restore(const command_context& w, const pb::BackupReturn& request, pb::Vm vm,
                    pb::Answer& answer) {
  emit_event(vm, w.now(),
             make_reason(reason::CAME_FROM_BACKUP, {static_cast<std::uint64_t>(request.taken_ms())},
                         {request.of()}));
  *answer.mutable_vm() = vm;
  w.vms_and_nodes.put_vm(std::move(vm));
}

// ---------------------------------------------------------------- unattached disks

bool restores_a_disk(const command_context& w, const pb::BackupReturn& request) {
  return request.as_disk() && w.level() >= backup_coverage_level;
}

/// Like a restored VM, the disk is created from the image when a VM first starts with it.
void restore_backup_as_disk(const command_context& w, const pb::BackupReturn& request,
                            const pb::Task& task, const pb::Image& image, pb::Answer& answer) {
  const auto& spec = request.create().spec();
  if (image.files_size() != 1)
    return refuse(answer, errc::invalid_argument, "the backup does not have exactly one disk");
  pb::Command c;
  auto& create = *c.mutable_disk_create();
  create.set_tenant(task.tenant());
  create.set_name(spec.name());
  create.set_bytes(image.files(0).disk_bytes());
  create.set_copies(spec.copies());
  if (pb::Answer missing; check_pool_exists(w, spec.pool(), missing)) create.set_pool(spec.pool());
  if (request.only_check()) {
    if (is_disk_name_free(w.vms_and_nodes, task.tenant(), spec.name(), answer) &&
        check_quotas(w, {task.tenant(), 0, resources::of_disk(create.pool(), create.bytes())},
                     answer))
      answer.mutable_vm()->mutable_spec()->set_pool(create.pool());
    return;
  }
  if (!store_image_and_apply(w, task, image, c, answer)) return;
  auto disk = *w.vms_and_nodes.detached_disks().find(disk_key(task.tenant(), spec.name()));
  set_base_image(*disk.mutable_disk(), image.files(0));
  *answer.mutable_disks()->add_items() = disk;
  w.vms_and_nodes.put_disk(std::move(disk));
  finish_task(w, task.id());
}

// ---------------------------------------------------------------- replacing a VM's disks

bool has_replacement(const command_context& w, const pb::BackupReturn& request) {
  return request.has_replace() && w.level() >= layers_level;
}

bool restores_only_lost_disks(const command_context& w, const pb::Vm& vm) {
  return can_be_rescued(vm, w.level()) && !is_surveyed(vm);
}

bool has_only_lost_replicas(const command_context& w, const pb::Vm& vm) {
  if (restores_only_lost_disks(w, vm))
    return !plan_rescue(w.vms_and_nodes.inventory(), vm, rescue_for::backup).lost.empty();
  return !locations_of(vm, w.level()).empty() &&
         (!has_reachable_replica(w, vm) || has_found_nothing(w.vms_and_nodes, vm));
}

/// Stops a VM that no node can run, and gives up its lost disks. Returns false and sets
/// the error in `answer` unless they are lost.
bool give_up_lost_disks(const command_context& w, pb::Vm& vm, pb::Answer& answer) {
  const bool rescues = restores_only_lost_disks(w, vm);
  const auto plan =
      rescues ? plan_rescue(w.vms_and_nodes.inventory(), vm, rescue_for::backup) : rescue_plan{};
  const bool has_node = w.vms_and_nodes.is_present(node_id{vm.node()});
  if ((!has_only_lost_replicas(w, vm) && plan.unmounted == nullptr) || vm.move_to() != 0 ||
      (has_node && !rescues) || vm.desired() == pb::DESIRED_DELETED) {
    refuse(answer, errc::invalid_state, "the disks of " + vm_label(vm) + " are not lost",
           "omit --accept-loss");
    return false;
  }
  if (has_node && !check_allowed(operation::restore_snapshot, vm, w.level(), answer)) return false;
  lose_memory(vm, w.now());
  if (rescues) {
    if (!rescue_disks(w, plan, vm, answer)) return false;
  } else {
    if (vm.node() != 0) leave_files(vm, false);
    std::vector<std::uint64_t> nodes;
    for (const auto& replica : vm.disks(0).copies()) nodes.push_back(replica.node());
    const auto deleted_with_it = vm.given_up_files();
    (void)give_up_replicas(vm, nodes, w.applied);
    if (w.level() >= rescue_level) *vm.mutable_given_up_files() = deleted_with_it;
  }
  vm.set_node(0);
  vm.set_pid(0);
  vm.set_desired(pb::DESIRED_STOPPED);
  enter_phase(vm, w.now(), pb::PHASE_STOPPED);
  clear_verdict(vm);
  clear_why(vm);
  return true;
}

/// Has the disks that a rescue has renewed start from the backup.
void restore_lost_disks(const command_context& w, const pb::Vm& before, const pb::Image& image,
                        pb::Vm& vm) {
  for (int i = 0; i < vm.disks_size(); ++i) {
    if (vm.disks(i).id() == before.disks(i).id()) continue;
    const auto* file = file_for(w, image, vm, vm.disks(i));
    set_base_image(*vm.mutable_disks(i), file != nullptr ? *file : pb::ImageFile{});
  }
  vm.set_generation(vm.generation() + 1);
  vm.clear_warm();
}

/// The VM keeps its settings. A VM that cannot be started afterwards stays stopped.
void replace_disks_from_backup(const command_context& w, const pb::BackupReturn& request,
                               const pb::Task& task, pb::Image image, pb::Answer& answer) {
  const auto& name = request.create().spec().name();
  const auto before = w.vms_and_nodes.vm(task.tenant(), name);
  if (!before) return no_such_vm(w.tables, answer, task.tenant(), name);
  for (auto& file : *image.mutable_files()) file.add_nodes(task.node());
  pb::Vm vm = *before;
  if (!check_replacement(w, request.replace(), vm, image, answer)) return;
  const bool rescues = request.replace().accept_loss() && can_be_rescued(*before, w.level());
  if (request.only_check()) {
    if (check_image_quota(w, image, answer)) *answer.mutable_vm() = *before;
    return;
  }
  pb::Command c;
  auto& restore = *c.mutable_snapshot_restore();
  restore.set_tenant(task.tenant());
  restore.set_vm(name);
  restore.set_image(image.name());
  restore.set_force(true);
  restore.set_discard(true);  // the job has taken a snapshot, unless the disks are lost
  if (rescues && !vm.disks(0).copies().empty()) {
    restore_lost_disks(w, *before, image, vm);
    c.clear_op();
  }
  w.vms_and_nodes.put_vm(vm);
  if (!store_image_and_apply(w, task, image, c, answer)) return w.vms_and_nodes.put_vm(*before);
  if (pb::Vm after = *w.vms_and_nodes.vm(vm_id{vm.id()}); rescues)
    *answer.mutable_rescue() = conclude_rescue(w, *before, after, rescue_for::backup);
  else if (request.replace().accept_loss())
    list_abandoned_disks(w.vms_and_nodes, *before, vm);
  delete_temporary_image(w, image.name());
  pb::Vm restored = *w.vms_and_nodes.vm(task.tenant(), name);
  const bool is_held = hold_restored_vm(w, request.create().restored(), restored, answer);
  record_restore(w, request, std::move(restored), answer);
  finish_task(w, task.id());
  if (is_held || request.create().spec().desired() != pb::DESIRED_RUNNING) return;
  auto& start = *c.mutable_vm_action();
  start.set_tenant(task.tenant());
  start.set_name(name);
  start.set_action(pb::VM_START);
  (void)apply_nested_command(w, c);
}

}  // namespace

bool check_replacement(const command_context& w, const pb::BackupReturn::Replacement& wanted,
                       pb::Vm& vm, const pb::Image& image, pb::Answer& answer) {
  if (vm.id() != wanted.vm() || (vm.generation() != wanted.generation() && !wanted.accept_loss())) {
    refuse(answer, errc::conflict, vm_label(vm) + " was started or changed during the restore",
           "run the command again");
    return false;
  }
  if (wanted.accept_loss()) {
    if (!give_up_lost_disks(w, vm, answer)) return false;
    pb::Vm lost = vm;  // the backup need not have the attached disks that survive
    auto& disks = *lost.mutable_disks();
    const auto survives = [](const pb::Disk& d) {
      return !d.name().empty() && !d.format().empty();
    };
    disks.erase(std::remove_if(disks.begin(), disks.end(), survives), disks.end());
    return check_can_restore(w, lost, image, answer);
  }
  if (has_only_lost_replicas(w, vm)) {
    refuse(answer, errc::invalid_state,
           has_reachable_replica(w, vm)
               ? vm_label(vm) + " has lost disks, so they cannot be kept as a snapshot"
               : "no node that has the disks of " + vm_label(vm) +
                     " is up, so they cannot be kept as a snapshot",
           "--accept-loss gives them up");
    return false;
  }
  return wanted.redefines() && w.level() >= standby_level
             ? check_allowed(operation::restore_snapshot, vm, w.level(), answer)
             : check_can_restore(w, vm, image, answer);
}

bool nested_succeeded(const pb::Answer& nested, pb::Answer& outer) {
  if (nested.error() == 0) return true;
  set_error(outer, error_in(nested));
  if (nested.has_decision()) *outer.mutable_decision() = nested.decision();
  return false;
}

void authorize_backup_restore(const machine::tables& t, const pb::Command& c, permission_check& j) {
  const auto& create = c.backup_return().create();
  if (c.backup_return().has_former() && t.level() >= adoption_level)
    return j.require(pb::ROLE_ADMIN, everywhere, "--others-are-off");
  if ((c.backup_return().has_copy() || c.backup_return().replace().redefines()) &&
      t.level() >= standby_level)
    return j.require(pb::ROLE_ADMIN, everywhere, "a failover or a failback");
  if (create.restored().has_test())
    return j.require(pb::ROLE_OPERATOR, tenant_or_default(create.spec().tenant()), "`backup test`");
  if (c.backup_return().has_replace() && t.level() >= layers_level)
    return j.require(pb::ROLE_OPERATOR, tenant_or_default(create.spec().tenant()),
                     "`backup restore`");
  pb::Command as_vm_create;
  *as_vm_create.mutable_vm_create() = create;
  needs::vm_create(t, as_vm_create, j);
}

void restore_backup_as_vm(const command_context& w, const pb::BackupReturn& request,
                          pb::Answer& answer) {
  if (request.adopts() && w.level() >= adoption_level)
    return adopt_restored_files(w, request, answer);
  pb::VmCreate create = request.create();
  const bool is_test = create.restored().has_test();
  const std::string tenant{tenant_or_default(create.spec().tenant())};
  const auto name = is_test ? vm_of_test(request.task()) : create.spec().name();
  pb::Image image = request.image();
  image.set_name(image_of_task(request.task()));
  image.set_tenant(tenant);
  image.set_passing(true);
  create.mutable_spec()->set_image(image.name());
  const auto has_the_disks = [&](const pb::Vm& vm) {
    if (!has_replacement(w, request)) return vm.spec().image() == image.name();
    if (w.level() >= rescue_level)
      return task_row(w, request.task()) == nullptr &&
             std::ranges::find_first_of(vm.disks(), image.files(), {}, &pb::Disk::base,
                                        &pb::ImageFile::hash) != vm.disks().end();
    return task_row(w, request.task()) == nullptr && !vm.disks().empty() &&
           !image.files().empty() && vm.disks(0).base() == image.files(0).hash();
  };
  if (const auto made = w.vms_and_nodes.vm(tenant, name);
      made && has_the_disks(*made)) {  // a repeated command
    *answer.mutable_vm() = *made;
    return;
  }
  if (const auto* made = w.vms_and_nodes.detached_disks().find(disk_key(tenant, name));
      restores_a_disk(w, request) && made != nullptr && task_row(w, request.task()) == nullptr &&
      !image.files().empty() && made->disk().base() == image.files(0).hash()) {
    *answer.mutable_disks()->add_items() = *made;
    return;
  }
  if (!check_task_may_finish(w, request.task(), answer)) return;
  const auto* row = task_row(w, request.task());
  if (row == nullptr || row->tenant() != tenant ||
      row->kind() != (is_test ? pb::Task::BACKUP_TEST : pb::Task::RESTORE))
    return refuse(answer, errc::invalid_argument, "no task is restoring this backup");
  const pb::Task task = *row;
  if (restores_a_disk(w, request)) return restore_backup_as_disk(w, request, task, image, answer);
  if (has_replacement(w, request) && !is_test)
    return replace_disks_from_backup(w, request, task, std::move(image), answer);
  if (is_test && !make_test(w, task, image, create, answer)) return;
  const auto checked = check_vm_with_image(w, create, image);
  if (!nested_succeeded(checked, answer)) return;
  if (w.level() >= restored_denials_level) *answer.mutable_warnings() = checked.warnings();
  if (request.only_check()) {
    *answer.mutable_vm() = checked.vm();
    return;
  }
  pb::Command c;
  *c.mutable_vm_create() = std::move(create);
  if (!store_image_and_apply(w, task, image, c, answer)) return;
  record_restore(w, request, *w.vms_and_nodes.vm(tenant, name), answer);
  if (!is_test) finish_task(w, task.id());
}

/// Ignores a report for a task that has already ended. A cancelled task gets no result.
void apply_test_report(const command_context& w, const pb::BackupTested& report,
                       pb::Answer& answer) {
  answer.mutable_done();
  const auto* row = task_row(w, report.task());
  if (row == nullptr || row->kind() != pb::Task::BACKUP_TEST) return;
  if (!check_task_may_finish(w, report.task(), answer)) return;
  const pb::Task task = *row;
  pb::BackupTest test = report.test();
  test.set_time_ms(w.time_ms);
  test.clear_reason();
  emit_event(w, {"vm", task.tenant(), task.vm(), task.node()}, describe::reason_of(test));
  record_test_result(w, task, test);
  finish_task(w, task.id());
}

bool check_test_is_running(const command_context& w, const pb::VmCreate& create,
                           pb::Answer& answer) {
  const auto* row = task_row(w, create.restored().test().task());
  if (row != nullptr && row->kind() == pb::Task::BACKUP_TEST &&
      row->tenant() == create.spec().tenant() && create.spec().name() == vm_of_test(row->id()))
    return true;
  refuse(answer, errc::invalid_argument, "this VM does not belong to a running restore test");
  return false;
}

bool check_not_test_vm(const pb::Vm& vm, pb::Answer& answer) {
  if (!vm.has_test()) return true;
  const auto& of = vm.test().of();
  refuse(answer, errc::invalid_state,
         "VM " + quote(vm.spec().name()) + " is a temporary VM for a restore test",
         "`backup restore --vm " + of + " --as " + derived_name(of, "old") +
             "` creates a permanent VM");
  return false;
}

void clear_test(const command_context& w, const pb::Task& task) {
  const auto vm = w.vms_and_nodes.vm(task.tenant(), vm_of_test(task.id()));
  if (vm && vm->has_test()) {
    pb::Command c;
    auto& remove = *c.mutable_vm_action();
    remove.set_tenant(task.tenant());
    remove.set_name(vm->spec().name());
    remove.set_action(pb::VM_DELETE);
    remove.set_force(true);
    (void)apply_nested_command(w, c);
  }
  auto& images = std::get<image_table>(w.tables.all);
  const auto name = image_of_task(task.id());
  if (const auto* image = images.find(name);
      image != nullptr && image->passing() && image->tenant() == task.tenant())
    images.erase(name);
}

}  // namespace blixard::state

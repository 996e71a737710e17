// See verify.hpp.
#include "runtime/state/rules/data/verify.hpp"

#include <algorithm>
#include <cstdlib>
#include <string>
#include <utility>
#include <vector>

#include "messages/domain/levels.hpp"
#include "messages/domain/verification.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/replicas.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/usability.hpp"
#include "runtime/state/rules/cluster/events.hpp"
#include "runtime/state/rules/cluster/settings.hpp"
#include "runtime/state/rules/data/detached_replicas.hpp"
#include "runtime/state/rules/data/disk_attachment.hpp"
#include "runtime/state/rules/data/disks.hpp"
#include "runtime/state/rules/data/saved_blocks.hpp"
#include "runtime/state/rules/data/trash.hpp"
#include "runtime/state/rules/vm/allowed.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

constexpr std::int64_t after_abort_ms = std::int64_t{24} * 3600 * 1000;
constexpr std::int64_t overdue_after_ms = std::int64_t{7} * 24 * 3600 * 1000;
/// By then, the burst of writes with which a guest boots is usually over.
constexpr std::int64_t first_after_ms = 15'000;

enum class purpose : std::uint8_t { report, repair, schedule };

/// A new generation makes the nodes check their idle files again, which finds a lost one.
void check_files_again(pb::NamedDisk& disk, std::uint32_t /*level*/) {
  disk.set_generation(disk.generation() + 1);
}
void check_files_again(pb::Vm& vm, std::uint32_t level) {
  if (has_idle_disks(vm, level)) vm.set_copies_generation(vm.copies_generation() + 1);
}

const pb::Disk& first_disk_of(const pb::NamedDisk& disk) { return disk.disk(); }
const pb::Disk& first_disk_of(const pb::Vm& vm) { return vm.disks(0); }

/// `owner` is a VM or a detached disk.
template <class Owner>
pb::Verifying& begin_verifying(const command_context& w, Owner& owner, purpose why) {
  auto& out = *owner.mutable_verifying();
  out.Clear();
  out.set_id(w.applied.value());
  out.set_since_ms(w.time_ms);
  const bool only_reports = why == purpose::report && w.level() < early_repair_level;
  out.set_scheduled(why != purpose::repair && !only_reports);
  out.set_uses_checksums(w.level() >= stored_checksums_level);
  if (out.uses_checksums()) check_files_again(owner, w.level());
  out.set_repairs_damage(out.uses_checksums() && !only_reports);
  out.set_may_be_alone(w.level() >= evidence_level && first_disk_of(owner).copies_size() == 1);
  if (const auto& who = w.tables.who;
      why != purpose::schedule && (!who.name().empty() || who.node() != 0))
    out.set_by(name_of(who));
  return out;
}

bool has_comparable_files(const pb::NamedDisk& disk) {
  const auto& stored = disk.disk();
  return !disk.doubted() && !stored.has_rollback() && !awaits_its_image(stored);
}

/// Nothing would ever end the verification of idle disks that cannot be read.
bool check_has_two_replicas(const command_context& w, const pb::Vm& vm, const std::string& name,
                            pb::Answer& answer) {
  if (has_replicas_to_compare(w.vms_and_nodes.inventory(), vm)) return true;
  refuse(
      answer, errc::invalid_state,
      "fewer than two replicas of " + quote(name) + " are usable, so there is nothing to compare",
      "`disk show " + name + "` shows their state");
  return false;
}

/// Returns DiskVerify.from if the cluster's level has it.
std::uint64_t chosen_in(const command_context& w, const pb::DiskVerify& request) {
  return w.level() >= evidence_level && request.repair() ? request.from() : 0;
}

bool check_choice(const command_context& w, const pb::Vm& vm, const pb::DiskVerify& request,
                  pb::Answer& answer) {
  const node_id chosen{chosen_in(w, request)};
  if (!chosen || is_readable(usability_of(w.vms_and_nodes.inventory(), vm, chosen))) return true;
  refuse(answer, errc::invalid_state,
         "node " + to_string(chosen) + " has no usable in-sync replica of " + quote(request.name()),
         "`disk show " + request.name() + "` shows their state");
  return false;
}

/// Returns true if the verification in progress would repair less than the request asks for.
bool asks_for_more(const command_context& w, const pb::DiskVerify& request,
                   const pb::Verifying& running) {
  return w.level() >= evidence_level && request.repair() &&
         (running.scheduled() || running.chosen() != request.from());
}

void verify_detached(const command_context& w, pb::NamedDisk disk, const pb::DiskVerify& request,
                     pb::Answer& answer) {
  if (request.abort()) {
    disk.clear_verifying();
  } else if (!check_has_two_replicas(w, as_vm(disk), request.name(), answer) ||
             !check_choice(w, as_vm(disk), request, answer)) {
    return;
  } else if (!has_comparable_files(disk)) {
    return refuse(answer, errc::invalid_state,
                  "the replicas of " + quote(request.name()) +
                      " cannot be compared until a VM has started with the disk");
  } else if (!disk.has_verifying() || (request.repair() && !disk.verifying().repairs_damage()) ||
             asks_for_more(w, request, disk.verifying())) {
    begin_verifying(w, disk, request.repair() ? purpose::repair : purpose::report)
        .set_chosen(chosen_in(w, request));
  }
  *answer.mutable_disks()->add_items() = disk;
  w.vms_and_nodes.put_disk(std::move(disk));
}

/// Returns the VM that has the named disk, or else the VM with that name. Returns null and sets the
/// error in `answer` if there is none.
vm_ptr vm_to_verify(const command_context& w, const pb::DiskVerify& request, pb::Answer& answer) {
  const auto tenant = tenant_or_default(request.tenant());
  const auto& name = request.name();
  auto vm = w.vms_and_nodes.vm(tenant, name);
  // `task cancel` passes the VM's name
  if (request.abort() && vm && vm->has_verifying()) return vm;
  if (auto user = w.vms_and_nodes.vm_with_disk(tenant, name)) return user;
  if (w.vms_and_nodes.detached_disks().find(disk_key(tenant, name)) != nullptr) {
    refuse(answer, errc::invalid_state,
           "disk " + quote(name) +
               " is detached, and replicas can only be compared while their VM runs",
           "attach it to a running VM: see `help disk attach`");
    return nullptr;
  }
  if (vm && !vm->disks().empty()) return vm;
  refuse(answer, errc::not_found,
         vm ? "VM " + quote(name) + " has no disk" : "there is no disk " + quote(name),
         "see `disk list`");
  return nullptr;
}

void refuse_to_verify(const pb::Vm& vm, std::uint32_t level, pb::Answer& answer) {
  const bool has_idle_rules = level >= stored_checksums_level;
  const auto& name = vm.spec().name();
  const auto reject = [&](const std::string& why, std::string hint) {
    refuse(answer, errc::invalid_state, "VM " + quote(name) + " " + why, std::move(hint));
  };
  if (!can_be_replicated(vm))
    return reject("has a disk that can only be on one node, so there is nothing to compare", {});
  const int needed = level >= evidence_level && vm.spec().tracks_changes() ? 1 : 2;
  if (vm.disks(0).copies_size() >= needed && vm.desired() == pb::DESIRED_STOPPED && has_idle_rules)
    return reject("has replicas that cannot be compared before its next start",
                  "`vm start " + name + "`");
  if (vm.spec().copies() <= 1 && vm.disks(0).copies_size() <= 1)
    return reject("has only one replica of its disk, so there is nothing to compare",
                  "`vm set " + name + " --replicas 2` adds another one" +
                      (level >= evidence_level ? "; with --track-changes, one is enough" : ""));
  reject("has no second replica of its disk yet, so there is nothing to compare",
         "`vm show " + name + "` shows where its disk is");
}

/// Returns true if the last verification found that the replica on the VM's current node differs
/// from all the others, and its guard does not know what to do about that.
bool has_outvoted_replica(const pb::Vm& vm) {
  return !vm.verified().has_judged() && vm.verified().node() == vm.node() &&
         is_outvoted(vm.verified()) && needs_attention(vm) && vm.verified().copies(0).intact() == 0;
}

bool has_undecided_difference(const pb::Vm& vm) {
  return std::ranges::any_of(vm.disks(), [](const pb::Disk& disk) {
    return std::ranges::count(disk.differences(), 0, &pb::Difference::damaged) != 0;
  });
}

void verify_on_request(const command_context& w, const pb::DiskVerify& request,
                       pb::Answer& answer) {
  const auto* detached = w.vms_and_nodes.detached_disks().find(
      disk_key(tenant_or_default(request.tenant()), request.name()));
  if (detached != nullptr && w.level() >= stored_checksums_level &&
      (!request.abort() || detached->has_verifying()))
    return verify_detached(w, *detached, request, answer);
  const auto old = vm_to_verify(w, request, answer);
  if (!old) return;
  pb::Vm vm = *old;
  const auto chosen = chosen_in(w, request);
  // The guards of 0.9.0 ignore the choice and the verdicts, and would overwrite the other replicas.
  const bool is_overruled = chosen != 0 ? chosen != vm.node()
                                        : w.level() >= evidence_level &&
                                              usability_of(w.vms_and_nodes.inventory(), vm,
                                                           node_id{vm.node()}) == pb::Disk::DAMAGED;
  const auto repair_from = request.repair() && !is_overruled ? vm.node() : 0;
  if (request.abort()) {
    if (vm.has_verifying()) abort_verifying(w, vm);
  } else if (!check_allowed(request.repair() ? operation::repair : operation::verify, vm, w.level(),
                            answer)) {
    return;
  } else if (!can_be_verified(vm, w.level())) {
    return refuse_to_verify(vm, w.level(), answer);
  } else if ((vm.desired() == pb::DESIRED_STOPPED &&
              !check_has_two_replicas(w, vm, request.name(), answer)) ||
             !check_choice(w, vm, request, answer)) {
    return;
  } else if (request.repair() && w.level() < evidence_level && vm.node() == 0 &&
             has_undecided_difference(vm)) {
    return refuse(answer, errc::invalid_state,
                  "VM " + quote(vm.spec().name()) + " is on no node, so no replica is preferred",
                  "`vm start " + vm.spec().name() + "` first");
  } else if (request.repair() && chosen == 0 && has_outvoted_replica(vm)) {
    const auto other = std::to_string(vm.verified().copies(0).node());
    return refuse(answer, errc::invalid_state,
                  "VM " + quote(vm.spec().name()) +
                      " runs on the replica that differs from all others, and a repair would "
                      "overwrite them with it",
                  "`vm migrate " + vm.spec().name() + " --to " + other + " --cold` first");
  } else if (!vm.has_verifying() || asks_for_more(w, request, vm.verifying()) ||
             (request.repair() &&
              (vm.verifying().repair_from() != repair_from ||
               vm.verifying().uses_checksums() != vm.verifying().repairs_damage()))) {
    begin_verifying(w, vm, request.repair() ? purpose::repair : purpose::report)
        .set_repair_from(repair_from);
    vm.mutable_verifying()->set_chosen(chosen);
    emit_event(vm, w.now(),
               make_reason(reason::TOLD_TO_VERIFY, {chosen != 0 ? chosen : repair_from}));
  }
  if (vm.disks().empty())  // the last one was detached during the verification
    answer.mutable_done();
  else
    *answer.mutable_disks()->add_items() =
        to_named_disk(vm, std::max(0, index_of_disk(vm, request.name())));
  w.vms_and_nodes.put_vm(std::move(vm));
}

/// Starts a verification that is due, or aborts one that cannot continue.
void verify_by_schedule(const command_context& w, const pb::Command& command, applied_result& out) {
  const auto old = w.vms_and_nodes.vm(vm_id{command.verify_due()});
  const bool must_abort = old && old->has_verifying() && !can_be_verified(*old, w.level());
  if (!must_abort &&
      (!old || !is_due_to_verify(*old, verify_every(w.tables), w.time_ms, w.level())))
    return refuse(*out.answer, errc::conflict, "no verification of the VM's replicas is due");
  pb::Vm vm = *old;
  if (must_abort)
    vm.clear_verifying();
  else
    begin_verifying(w, vm, purpose::schedule);
  emit_event(vm, w.now(), must_abort ? reason::VERIFY_ABORTED : reason::VERIFY_DUE);
  w.vms_and_nodes.put_vm(std::move(vm));
  out.answer->mutable_done();
}

void verify_detached_by_schedule(const command_context& w, const pb::Command& command,
                                 applied_result& out) {
  const auto* old = w.vms_and_nodes.detached_disks().find(command.disk_verify_due());
  if (old == nullptr || !is_due_to_verify(*old, verify_every(w.tables), w.time_ms, w.level()))
    return refuse(*out.answer, errc::conflict, "no verification of the disk's replicas is due");
  pb::NamedDisk disk = *old;
  begin_verifying(w, disk, purpose::schedule);
  w.vms_and_nodes.put_disk(std::move(disk));
  out.answer->mutable_done();
}

/// Damage that the checksums have located is reported for the damaged replica alone.
std::vector<reason> events_of(const pb::Verified& found, std::uint32_t level) {
  std::vector<reason> out;
  const auto add_damage = [&](std::uint64_t node, std::uint64_t blocks, bool is_repaired) {
    const auto what = is_repaired ? reason::REPLICA_REPAIRED : reason::REPLICA_DAMAGED;
    auto event = make_reason(what, {node, blocks});
    // Damage in the reference replica shows in the comparison with each of the others.
    const bool is_repeated =
        level >= evidence_level &&
        std::ranges::count(out, event.SerializeAsString(), &reason::SerializeAsString) != 0;
    if (blocks != 0 && !is_repeated) out.push_back(std::move(event));
  };
  auto equal = make_reason(reason::COPIES_EQUAL, {found.node()});
  if (found.unreadable() != 0)
    out.push_back(make_reason(reason::COPY_UNREADABLE, {found.node(), found.unreadable()}));
  add_damage(found.node(), found.rewritten(), true);
  add_damage(found.node(), found.judged().lost(), false);
  for (const auto& c : found.copies()) {
    if (c.earlier_ms() != 0) continue;  // already recorded by an earlier verification
    const std::uint64_t repaired = c.repaired() ? 1 : 0;
    if (!is_flawed(c) && c.unsettled() == 0) equal.add_n(c.node());
    if (c.unreadable() != 0)
      out.push_back(make_reason(reason::COPY_UNREADABLE, {c.node(), c.unreadable(), repaired}));
    add_damage(c.node(), c.damaged(), c.repaired());
    add_damage(found.node(), c.intact(), c.repaired());
    if (const auto undecided = c.differing() - c.damaged() - c.intact(); undecided != 0)
      out.push_back(make_reason(reason::COPY_DIFFERS,
                                {c.node(), found.node(), undecided, c.more() ? 1U : 0U, repaired}));
  }
  if (equal.n_size() > 1 && found.unreadable() + found.rewritten() + found.judged().lost() == 0)
    out.push_back(std::move(equal));
  return out;
}

void record_when_they_differed(const command_context& w, pb::Vm& vm) {
  if (w.level() >= late_damage_level && has_repaired_damage(vm.verified()))
    for (auto& disk : *vm.mutable_disks()) disk.set_repaired_index(w.applied.value());
  const auto& found = vm.verified();
  const auto differs_now = [](const auto& c) { return c.earlier_ms() == 0 && is_flawed(c); };
  for (auto& disk : *vm.mutable_disks()) {
    if (std::ranges::any_of(found.copies(), differs_now))
      disk.set_differed_index(w.applied.value());
    if (!found.has_judged()) disk.set_differs(needs_attention(found, disk));
    disk.set_is_read(w.level() >= evidence_level);
  }
}

/// A disk gets its checksums from its first verification, so that does not wait for the schedule.
bool is_due_for_checksums(const pb::Disk& disk, const pb::Verified& last, std::int64_t now_ms,
                          std::uint32_t level) {
  const auto is_settled = [now_ms](const pb::Disk::Copy& c) {
    return std::abs(now_ms - c.since_ms()) >= first_after_ms;
  };
  return level >= early_repair_level && !disk.format().empty() &&
         std::ranges::count(last.disks(), disk.id()) == 0 &&
         std::ranges::all_of(disk.copies(), is_settled);
}

/// `since_ms` is when the disks were created. They may have got their second replica only now, so
/// their first verification is not overdue while that replica is filled, or while it runs.
std::string_view why_overdue(const pb::Vm& vm, std::int64_t since_ms, std::uint32_t every_seconds,
                             std::int64_t now_ms) {
  const auto last_ms = vm.has_verified() ? vm.verified().time_ms() : since_ms;
  if (every_seconds == 0 ||
      now_ms - last_ms <= std::int64_t{every_seconds} * 1000 + overdue_after_ms)
    return {};
  if (vm.phase() == pb::PHASE_PAUSED) return "is paused";
  if (vm.has_verifying() && now_ms - vm.verifying().since_ms() > overdue_after_ms)
    return "has a verification that does not end";
  if (vm.verify_aborted_ms() > last_ms) return "had its last verification aborted";
  if (vm.has_verifying()) return vm.has_verified() ? "is being verified now" : "";
  if (!std::ranges::all_of(vm.disks(0).copies(), [](const auto& c) { return is_in_sync(c); }))
    return vm.has_verified() ? "has a replica that is out of date" : "";
  return vm.phase() == pb::PHASE_RUNNING || vm.phase() == pb::PHASE_STOPPED
             ? "waits for its nodes to finish other verifications"
             : "is neither running nor stopped";
}

}  // namespace

std::uint32_t verify_every(const machine::tables& t) {
  const auto& all = settings_of(t);
  return all.has_verify_every_seconds() ? all.verify_every_seconds() : default_verify_every_seconds;
}

bool has_replicas_to_compare(const inventory& in, const pb::Vm& vm) {
  const auto is_left = [&](const pb::Disk::Copy& c) {
    return is_readable(usability_of(in, vm, node_id{c.node()}));
  };
  const auto& disk = vm.disks(0);
  const bool is_alone = in.level >= evidence_level && disk.copies_size() == 1;
  return std::ranges::count_if(disk.copies(), is_left) > (is_alone ? 0 : 1);
}

bool is_due_to_verify(const pb::Vm& vm, std::uint32_t every_seconds, std::int64_t now_ms,
                      std::uint32_t level) noexcept {
  const bool is_stopped = level >= stored_checksums_level && vm.phase() == pb::PHASE_STOPPED &&
                          vm.desired() == pb::DESIRED_STOPPED;
  if (every_seconds == 0 || vm.has_verifying() ||
      (vm.phase() != pb::PHASE_RUNNING && !is_stopped) || vm.move_to() != 0 ||
      !can_be_verified(vm, level))
    return false;
  const bool allows_steps = level >= clock_steps_level;
  const auto distance_ms = [&](std::int64_t then_ms) {
    return allows_steps ? std::abs(now_ms - then_ms) : now_ms - then_ms;
  };
  const auto last_ms = allows_steps && vm.has_verified()
                           ? vm.verified().time_ms()
                           : std::max(vm.created_ms(), vm.verified().time_ms());
  const auto is_new = [&](const pb::Disk& disk) {
    return distance_ms(vm.created_ms()) >= first_after_ms &&
           is_due_for_checksums(disk, vm.verified(), now_ms, level);
  };
  return (distance_ms(last_ms) >= std::int64_t{every_seconds} * 1000 ||
          std::ranges::any_of(vm.disks(), is_new)) &&
         (vm.verify_aborted_ms() == 0 || distance_ms(vm.verify_aborted_ms()) >= after_abort_ms) &&
         std::ranges::all_of(vm.disks(0).copies(), [](const auto& c) { return is_in_sync(c); });
}

bool is_due_to_verify(const pb::NamedDisk& disk, std::uint32_t every_seconds, std::int64_t now_ms,
                      std::uint32_t level) {
  const auto last_ms = disk.has_verified() ? disk.verified().time_ms() : disk.since_ms();
  return level >= stored_checksums_level && every_seconds != 0 && !disk.has_verifying() &&
         has_comparable_files(disk) && disk.disk().copies_size() > 1 &&
         (std::abs(now_ms - last_ms) >= std::int64_t{every_seconds} * 1000 ||
          (std::abs(now_ms - disk.since_ms()) >= first_after_ms &&
           is_due_for_checksums(disk.disk(), disk.verified(), now_ms, level))) &&
         std::ranges::all_of(disk.disk().copies(), [](const auto& c) { return is_in_sync(c); });
}

std::string_view why_unverified(const pb::Vm& vm, std::uint32_t every_seconds, std::int64_t now_ms,
                                std::uint32_t level) {
  if (!can_be_verified(vm, level)) return {};
  return why_overdue(vm, std::max(vm.created_ms(), vm.restored_ms()), every_seconds, now_ms);
}

std::string_view why_unverified(const pb::NamedDisk& disk, std::uint32_t every_seconds,
                                std::int64_t now_ms) {
  if (!has_comparable_files(disk) || disk.disk().copies_size() < 2) return {};
  auto vm = as_vm(disk);
  vm.set_phase(pb::PHASE_STOPPED);
  return why_overdue(vm, disk.since_ms(), every_seconds, now_ms);
}

void abort_verifying(const command_context& w, pb::Vm& vm) {
  vm.clear_verifying();
  vm.set_verify_aborted_ms(w.time_ms);
  emit_event(vm, w.now(), reason::VERIFY_ABORTED);
}

void conclude_verification(const command_context& w, pb::Vm& vm) {
  if (w.level() >= damage_level) record_when_they_differed(w, vm);
  for (auto& event : events_of(vm.verified(), w.level())) emit_event(vm, w.now(), std::move(event));
}

void record_detached_verification(const command_context& w, pb::NamedDisk disk,
                                  const pb::CopiesChange& change, pb::Answer& answer) {
  auto vm = as_vm(disk);
  if (!disk.has_verifying()) return refuse(answer, errc::conflict, "that verification has ended");
  if (const auto done = record_verification(vm, change, w.time_ms); !done)
    return refuse(answer, done.error().code, done.error().message);
  if (vm.has_verifying()) {
    *disk.mutable_verifying() = vm.verifying();
  } else {
    record_when_they_differed(w, vm);
    disk.clear_verifying();
    *disk.mutable_verified() = vm.verified();
    *disk.mutable_disk() = vm.disks(0);
    for (auto& event : events_of(vm.verified(), w.level()))
      emit_event(w, {"disk", tenant_of_disk(disk), disk.disk().name(), change.node()},
                 std::move(event));
  }
  w.vms_and_nodes.put_disk(std::move(disk));
  answer.mutable_done();
}

void verify_before_drop(const command_context& w, pb::Vm& vm) {
  if (!vm.verifying().uses_checksums()) {
    begin_verifying(w, vm, purpose::schedule);
    emit_event(vm, w.now(), reason::VERIFY_BEFORE_DROP);
  }
  vm.mutable_verifying()->set_may_be_alone(true);
}

void verify_before_drop(const command_context& w, pb::NamedDisk& disk) {
  if (!disk.has_verifying()) begin_verifying(w, disk, purpose::schedule);
  disk.mutable_verifying()->set_may_be_alone(true);
}

std::vector<reason> record_copy_findings(const command_context& w, const pb::Disk& before,
                                         pb::Disk& disk, std::uint32_t index,
                                         const pb::CopiesChange& change) {
  const auto* target = replica_on(before.copies(), node_id{change.copy()});
  const bool has_ended = change.what() == pb::CopiesChange::IN_SYNC;
  std::vector<reason> out;
  if (w.level() < evidence_level || target == nullptr || change.what() == pb::CopiesChange::VERIFY)
    return out;
  const auto repaired = change.verified().rewritten();
  if (repaired != 0) record_repair_from_others(disk, change.node());
  if (repaired != 0 && w.level() >= late_damage_level) disk.set_repaired_index(w.applied.value());
  if (!has_ended && change.what() != pb::CopiesChange::REWRITE) return out;
  const auto damaged = has_ended ? record_reported_damage(disk, index, change) : 0;
  if (has_ended) record_resynchronisation(disk, *target, change);
  if (repaired + damaged != 0) disk.set_differed_index(w.applied.value());
  if (repaired != 0 && index == 0)
    out.push_back(make_reason(reason::REPLICA_REPAIRED, {change.node(), repaired}));
  if (damaged != 0) out.push_back(make_reason(reason::REPLICA_DAMAGED, {change.node(), damaged}));
  return out;
}

/// New damage starts a verification, which repairs it if another replica has a good version. Damage
/// that is already repaired marks no replica, but its drive still needs attention.
void apply_damage_report(const command_context& w, const pb::CopiesChange& report,
                         pb::Answer& answer) {
  const auto record = [&](pb::Disk& disk, std::string_view tenant, const std::string& name) {
    if (disk.id() != report.disk_id() || !disk.undone_from().empty() ||
        replica_on(disk.copies(), node_id{report.node()}) == nullptr)
      return false;
    record_saved_blocks(w, disk, report, tenant, name);
    // A repair may have overtaken the report. If not, the node reads the blocks and reports again.
    const bool is_late =
        w.level() >= late_damage_level && report.repaired_index() != disk.repaired_index();
    const auto damaged = is_late ? 0 : record_reported_damage(disk, 0, report);
    const auto repaired = report.verified().rewritten();
    if (damaged + repaired != 0) disk.set_damage_reported_ms(w.time_ms);
    if (repaired != 0)
      emit_event(w, {"disk", tenant, name, report.node()},
                 make_reason(reason::REPLICA_REPAIRED, {report.node(), repaired}));
    if (damaged == 0) return false;
    emit_event(w, {"disk", tenant, name, report.node()},
               make_reason(reason::REPLICA_DAMAGED, {report.node(), damaged}));
    return disk.copies_size() > 1;
  };
  answer.mutable_done();
  if (const auto* detached = w.vms_and_nodes.detached_disk_of(report.disk_id())) {
    auto next = *detached;
    if (record(*next.mutable_disk(), tenant_of_disk(next), next.disk().name()) &&
        !next.has_verifying() && has_comparable_files(next))
      begin_verifying(w, next, purpose::schedule);
    w.vms_and_nodes.put_disk(std::move(next));
  } else if (const auto owner = w.vms_and_nodes.owner_of(report.disk_id())) {
    pb::Vm vm = *owner;
    for (auto& disk : *vm.mutable_disks())
      if (record(disk, vm.spec().tenant(), disk.name().empty() ? vm.spec().name() : disk.name()) &&
          !vm.has_verifying() && can_be_verified(vm, w.level()))
        begin_verifying(w, vm, purpose::schedule);
    w.vms_and_nodes.put_vm(std::move(vm));
  }
}

std::uint32_t machine::verify_every_seconds() const { return verify_every(*t_); }

const rule_set& verify_rules() {
  using c = pb::Command;
  static const rule_set all{
      .commands = {{c::kDiskVerifyFieldNumber, verify_level, proposer::client,
                    size_check::not_needed, replica_effect::verify, data_flow::none,
                    needs::tenant_operator, run<&c::disk_verify, verify_on_request>},
                   {c::kDiskUndoFieldNumber, evidence_level, proposer::client, size_check::asked,
                    replica_effect::adopt, data_flow::within_tenant, needs::tenant_operator,
                    run<&c::disk_undo, undo_disk>},
                   {c::kVerifyDueFieldNumber, verify_level, proposer::node, size_check::not_needed,
                    replica_effect::verify, data_flow::none, needs::nodes_only, verify_by_schedule},
                   {c::kDiskVerifyDueFieldNumber, stored_checksums_level, proposer::node,
                    size_check::not_needed, replica_effect::verify, data_flow::none,
                    needs::nodes_only, verify_detached_by_schedule}}};
  return all;
}

}  // namespace blixard::state

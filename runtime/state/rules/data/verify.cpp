// See verify.hpp.
#include "runtime/state/rules/data/verify.hpp"

#include <algorithm>
#include <cstdlib>
#include <string>
#include <utility>

#include "messages/domain/verification.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/rules/cluster/settings.hpp"
#include "runtime/state/rules/data/disk_attachment.hpp"
#include "runtime/state/rules/data/disks.hpp"
#include "runtime/state/rules/data/trash.hpp"
#include "runtime/state/rules/vm/allowed.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

constexpr std::int64_t after_abort_ms = std::int64_t{24} * 3600 * 1000;

std::uint32_t verify_every(const machine::tables& t) {
  const auto& all = settings_of(t);
  return all.has_verify_every_seconds() ? all.verify_every_seconds() : default_verify_every_seconds;
}

pb::Verifying& begin_verifying(const command_context& w, pb::Vm& vm) {
  auto& out = *vm.mutable_verifying();
  out.Clear();
  out.set_id(w.applied.value());
  out.set_since_ms(w.time_ms);
  return out;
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

void refuse_to_verify(const pb::Vm& vm, pb::Answer& answer) {
  const auto& name = vm.spec().name();
  const auto reject = [&](const std::string& why, std::string hint) {
    refuse(answer, errc::invalid_state, "VM " + quote(name) + " " + why, std::move(hint));
  };
  if (!can_be_replicated(vm))
    return reject("has a disk that can only be on one node, so there is nothing to compare", {});
  if (vm.spec().copies() <= 1 && vm.disks(0).copies_size() <= 1)
    return reject("has only one replica of its disk, so there is nothing to compare",
                  "`vm set " + name + " --replicas 2` adds another one");
  reject("has no second replica of its disk yet, so there is nothing to compare",
         "`vm show " + name + "` shows where its disk is");
}

/// Returns true if the last verification found that the replica on the VM's current node differs
/// from all the others.
bool has_outvoted_replica(const pb::Vm& vm) {
  return vm.verified().node() == vm.node() && is_outvoted(vm.verified()) && needs_attention(vm);
}

void verify_on_request(const command_context& w, const pb::DiskVerify& request,
                       pb::Answer& answer) {
  const auto old = vm_to_verify(w, request, answer);
  if (!old) return;
  pb::Vm vm = *old;
  const auto repair_from = request.repair() ? vm.node() : 0;
  if (request.abort()) {
    if (vm.has_verifying()) abort_verifying(w, vm);
  } else if (!check_allowed(request.repair() ? operation::repair : operation::verify, vm, w.level(),
                            answer)) {
    return;
  } else if (!can_be_verified(vm)) {
    return refuse_to_verify(vm, answer);
  } else if (request.repair() && has_outvoted_replica(vm)) {
    const auto other = std::to_string(vm.verified().copies(0).node());
    return refuse(answer, errc::invalid_state,
                  "VM " + quote(vm.spec().name()) +
                      " runs on the replica that differs from all others, and a repair would "
                      "overwrite them with it",
                  "`vm migrate " + vm.spec().name() + " --to " + other + " --cold` first");
  } else if (!vm.has_verifying() ||
             (request.repair() && vm.verifying().repair_from() != repair_from)) {
    auto& verifying = begin_verifying(w, vm);
    verifying.set_repair_from(repair_from);
    if (const auto& who = w.tables.who; !who.name().empty() || who.node() != 0)
      verifying.set_by(name_of(who));
    emit_event(vm, w.now(), make_reason(reason::TOLD_TO_VERIFY, {repair_from}));
  }
  *answer.mutable_disks()->add_items() =
      to_named_disk(vm, std::max(0, index_of_disk(vm, request.name())));
  w.vms_and_nodes.put_vm(std::move(vm));
}

/// Starts a verification that is due, or aborts one that cannot continue.
void verify_by_schedule(const command_context& w, const pb::Command& command, applied_result& out) {
  const auto old = w.vms_and_nodes.vm(vm_id{command.verify_due()});
  const bool must_abort = old && old->has_verifying() && !can_be_verified(*old);
  if (!must_abort &&
      (!old || !is_due_to_verify(*old, verify_every(w.tables), w.time_ms, w.level())))
    return refuse(*out.answer, errc::conflict, "no verification of the VM's replicas is due");
  pb::Vm vm = *old;
  if (must_abort)
    vm.clear_verifying();
  else
    begin_verifying(w, vm).set_scheduled(true);
  emit_event(vm, w.now(), must_abort ? reason::VERIFY_ABORTED : reason::VERIFY_DUE);
  w.vms_and_nodes.put_vm(std::move(vm));
  out.answer->mutable_done();
}

}  // namespace

bool is_due_to_verify(const pb::Vm& vm, std::uint32_t every_seconds, std::int64_t now_ms,
                      std::uint32_t level) noexcept {
  if (every_seconds == 0 || vm.has_verifying() || vm.phase() != pb::PHASE_RUNNING ||
      vm.move_to() != 0 || !can_be_verified(vm))
    return false;
  const bool allows_steps = level >= clock_steps_level;
  const auto distance_ms = [&](std::int64_t then_ms) {
    return allows_steps ? std::abs(now_ms - then_ms) : now_ms - then_ms;
  };
  const auto last_ms = allows_steps && vm.has_verified()
                           ? vm.verified().time_ms()
                           : std::max(vm.created_ms(), vm.verified().time_ms());
  return distance_ms(last_ms) >= std::int64_t{every_seconds} * 1000 &&
         (vm.verify_aborted_ms() == 0 || distance_ms(vm.verify_aborted_ms()) >= after_abort_ms) &&
         std::ranges::all_of(vm.disks(0).copies(), [](const auto& c) { return is_in_sync(c); });
}

void abort_verifying(const command_context& w, pb::Vm& vm) {
  vm.clear_verifying();
  vm.set_verify_aborted_ms(w.time_ms);
  emit_event(vm, w.now(), reason::VERIFY_ABORTED);
}

void conclude_verification(const command_context& w, pb::Vm& vm) {
  const pb::Verified found = vm.verified();
  const auto differs_now = [](const auto& c) { return c.earlier_ms() == 0 && is_flawed(c); };
  for (auto& disk : *vm.mutable_disks()) {
    if (w.level() < damage_level) break;
    if (std::ranges::any_of(found.copies(), differs_now))
      disk.set_differed_index(w.applied.value());
    disk.set_differs(needs_attention(found, disk));
  }
  auto equal = make_reason(reason::COPIES_EQUAL, {found.node()});
  if (found.unreadable() != 0)
    emit_event(vm, w.now(),
               make_reason(reason::COPY_UNREADABLE, {found.node(), found.unreadable()}));
  for (const auto& c : found.copies()) {
    if (c.earlier_ms() != 0) continue;  // already recorded by an earlier verification
    const std::uint64_t repaired = c.repaired() ? 1 : 0;
    if (!is_flawed(c)) equal.add_n(c.node());
    if (c.unreadable() != 0)
      emit_event(vm, w.now(),
                 make_reason(reason::COPY_UNREADABLE, {c.node(), c.unreadable(), repaired}));
    if (c.differing() != 0)
      emit_event(vm, w.now(),
                 make_reason(reason::COPY_DIFFERS, {c.node(), found.node(), c.differing(),
                                                    c.more() ? 1U : 0U, repaired}));
  }
  if (equal.n_size() > 1 && found.unreadable() == 0) emit_event(vm, w.now(), std::move(equal));
}

std::uint32_t machine::verify_every_seconds() const { return verify_every(*t_); }

const rule_set& verify_rules() {
  using c = pb::Command;
  static const rule_set all{
      .commands = {
          {c::kDiskVerifyFieldNumber, verify_level, proposer::client, size_check::not_needed,
           needs::tenant_operator, run<&c::disk_verify, verify_on_request>},
          {c::kVerifyDueFieldNumber, verify_level, proposer::node, size_check::not_needed,
           needs::nodes_only, verify_by_schedule}}};
  return all;
}

}  // namespace blixard::state

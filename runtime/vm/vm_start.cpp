#include "runtime/vm/vm_start.hpp"

#include <unistd.h>

#include <utility>

#include "messages/domain/vm_pending.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard::vm {
namespace {

constexpr std::uint64_t look_again_ms = 100;

}  // namespace

void vm_start::begin() {
  waits_for_ = step::nothing;
  if (vm_.lifecycle_state.wish().suspends)
    return keeps_memory();  // so it was told while it waited here
  auto holds = suspension_.holds_start();
  if (may_be_handed_over(*vm_.wanted)) holds = "waits until its live move has ended";
  if (holds.empty() && snapshots_.holds_disks())
    holds = "waits until its disk is copied for a snapshot";
  if (holds.empty()) holds = devices_.fetch();
  if (!holds.empty()) {
    waits_for_ = step::others;
    look_ms_ = vm_.now_ms + look_again_ms;
    return vm_.lifecycle_state.prepares(holds, vm_.now_ms);
  }
  auto disks = vm_.environment.store().to_make(vm_.files);
  for (auto& file : warm_.to_fetch()) disks.push_back(std::move(file));
  if (!disks.empty()) {
    waits_for_ = step::made;
    return vm_.environment.make_disks(vm_.id, std::move(disks));
  }
  if (!is_copied(suspension_.resumes() ? *vm_.wanted : as_it_starts(*vm_.wanted)) ||
      vm_.environment.options().copied.node == 0 ||
      backend_of(*vm_.wanted, vm_.context()) != backend_kind::qemu)
    return start_guard({});
  waits_for_ = step::claimed;
  claimed_for_ = vm_.files.disks;
  vm_.environment.claim_disks(vm_.id, claimed_for_);
}

bool vm_start::cancel() noexcept {
  return std::exchange(waits_for_, step::nothing) != step::nothing;
}

void vm_start::disks_are(const disks_made& updates) {
  if (waits_for_ != step::made) return;  // told to end meanwhile
  if (!updates.ended) return vm_.lifecycle_state.prepares(updates.how_far, vm_.now_ms);
  waits_for_ = step::nothing;
  if (updates.failure.code != errc::ok) return fail(updates.failure, false);
  warm_.fetched(updates.memory_failure);
  begin();
}

void vm_start::claimed(const std::vector<std::string>& disks, claimed_disks locks) {
  // Told to end meanwhile, or another claim came behind it.
  if (waits_for_ != step::claimed || disks != claimed_for_) return;
  waits_for_ = step::nothing;
  locks ? start_guard(*locks) : fail(locks.error(), false);
}

void vm_start::start_guard(const std::vector<unique_fd>& disk_locks) {
  auto& store = vm_.environment.store();
  // Whatever comes of this start, how the last run ended counts no more.
  if (!store.is_taken(vm_.files)) ::unlink(vm_.path(name_of::state).c_str());
  auto lock = store.open_directory(vm_.files);
  if (!lock) return fail(lock.error(), lock.error().code == errc::not_found);
  if (!make_plan_of_it()) return;
  for (auto* part : vm_.parts) part->starts();
  // Before anything opens a disk: the next start must not ask again what it is.
  if (auto kept = store.keep(vm_.files, vm_.info); !kept) return fail(kept.error(), false);
  for (const char* old : {name_of::qmp, name_of::agent, name_of::screen, name_of::errors})
    ::unlink(vm_.path(old).c_str());
  if (auto started = guard_.start(std::move(*lock), disk_locks); !started)
    return fail(started.error(), false);
  guard_.tell_decision();
  vm_.environment.count(vm_environment::happening::start);
  if (vm_.plan.failures > 0) vm_.environment.count(vm_environment::happening::restart);
}

/// False: it cannot run here as it is, and that was told.
bool vm_start::make_plan_of_it() {
  auto with = vm_.context();
  auto info = vm_.info;  // of an image that is refused nothing is known
  with.info = &info;
  auto plan = suspension_.resumes() ? suspension_.plan_to_resume(with) : warm_.plan(with);
  if (!plan && suspension_.resumes()) {
    keeps_memory();
    return false;
  }
  if (!plan) {
    vm_.plan = launch_plan{};
    vm_.plan.name = vm_.wanted->spec().name();
    vm_.plan.backend = backend_of(*vm_.wanted, vm_.context());
    fail(plan.error(), true);
    return false;
  }
  vm_.info = std::move(info);
  vm_.plan = std::move(*plan);
  vm_.plan.failures = vm_.lifecycle_state.failures();
  vm_.state = guard_state{};
  return true;
}

void vm_start::fail(const error& e, bool hopeless) {
  vm_.lifecycle_state.exited(
      {ended_by::start, e.message + (e.hint.empty() ? "" : "; " + e.hint), {}, hopeless},
      vm_.now_ms);
}

/// This start has come to nothing, which is no failure of the VM's.
void vm_start::keeps_memory() {
  exit_info how;
  how.by = ended_by::start;
  how.has_memory = true;
  vm_.lifecycle_state.exited(how, vm_.now_ms);
}

void vm_start::on_time() {
  if (waits_for_ == step::others && look_ms_ <= vm_.now_ms) begin();
}

std::optional<std::uint64_t> vm_start::deadline() const {
  return waits_for_ == step::others ? std::optional{look_ms_} : std::nullopt;
}

}  // namespace blixard::vm

#include "runtime/vm/vm_entry.hpp"

#include <utility>

#include "messages/schema/cluster.pb.h"
#include "runtime/vm/host/last_run.hpp"

namespace blixard::vm {

vm_entry::~vm_entry() {
  snapshots_.let_go();
  // Outstanding handlers refer to the parts: they are called while all of these are there.
  qemu_.close();
  agent_.ended();
  errands_.ended();
  screen_.ended();
}

ask_agent vm_entry::asking() {
  return [this](agent_question question, agent_handler done) {
    if (memory_.is_about_to_save() && question.command == "guest-exec")
      return done(tl::unexpected(make_error(errc::unavailable, "its memory is being saved")));
    agent_.ask(std::move(question), std::move(done));
  };
}

/// Its machine is not as it will be in a moment, or its guest is held.
bool vm_entry::is_being_changed() {
  return snapshots_.is_under_way() || agent_.channel().holds_guest() || size_.is_under_way() ||
         disks_.is_under_way();
}

// ------------------------------------------------------------------ inputs

void vm_entry::begin(std::uint64_t now_ms) {
  real_ms_ = now_ms;
  vm_.now_ms = clock_.at(now_ms);
}

void vm_entry::adopt(std::uint64_t now_ms) {
  begin(now_ms);
  if (auto plan = read_plan(vm_.directory)) vm_.plan = std::move(*plan);
  if (auto state = read_state(vm_.directory)) vm_.state = std::move(*state);
  if (vm_.plan.arrives_as != 0) {
    vm_.is_arriving = true;
    guard_.adopt();
    return clock_.run(!vm_.state.frozen, real_ms_);
  }
  vm_.adopting = true;
  vm_.environment.count(vm_environment::happening::adopted);
  // Not taken for running before its guard (and QEMU) have said so themselves.
  vm_.lifecycle_state.adopt({condition::starting, vm_.plan.restarts, vm_.plan.failures},
                            vm_.now_ms);
  guard_.adopt();
  clock_.run(!vm_.state.frozen, real_ms_);
}

void vm_entry::set_desired(std::shared_ptr<const pb::Vm> vm, replication::node_addresses where,
                           std::uint64_t now_ms) {
  begin(now_ms);
  if (vm_.wanted && vm->generation() < vm_.wanted->generation()) return;
  const bool is_new = !vm_.wanted && !vm_.is_arriving;
  learn(std::move(vm), std::move(where));
  if (vm_.is_arriving) {
    arrival_.follow(true);
    return pump();
  }
  const auto end = is_new ? meet(*vm_.wanted) : std::nullopt;
  // It has been handed over, and is back.
  if (vm_.state.is_leaving && vm_.plan.placed != vm_.wanted->placed_index())
    vm_.lifecycle_state.replace(vm_.now_ms);
  learn_place();
  guard_.tell_decision();
  ask_for_lease();
  // What follows from an end that nobody saw is what would have followed then.
  if (end)
    vm_.lifecycle_state.adopt({condition::running, vm_.plan.restarts, vm_.plan.failures},
                              vm_.now_ms);
  vm_.lifecycle_state.desire(desired_of(*vm_.wanted), vm_.now_ms);
  if (end) {
    (void)vm_.lifecycle_state.take_actions();
    vm_.lifecycle_state.exited(*end, vm_.now_ms);
  }
  pump();
}

void vm_entry::learn(std::shared_ptr<const pb::Vm> vm, replication::node_addresses where) {
  vm_.where = std::move(where);
  vm_.files = files_of(*vm, vm_.environment.cluster());
  vm_.environment.store().hold(vm_id{vm_.id}, &vm_.files);
  if (vm_.is_arriving) vm_.info = vm_.environment.store().info_of(vm_.files);
  vm_.wanted = std::move(vm);
}

void vm_entry::expect(std::shared_ptr<const pb::Vm> vm, replication::node_addresses where,
                      std::uint64_t now_ms) {
  begin(now_ms);
  learn(std::move(vm), std::move(where));
  arrival_.follow(false);
  pump();
}

void vm_entry::take_question(const migration_request& question,
                             migration_target_hook::responder answer, std::uint64_t now_ms) {
  begin(now_ms);
  arrival_.take(question, std::move(answer));
  pump();
}

void vm_entry::doubt(std::uint64_t now_ms) {
  begin(now_ms);
  arrival_.doubt();
}

void vm_entry::run(const std::function<void()>& work, std::uint64_t now_ms) {
  begin(now_ms);
  work();
  pump();
}

/// While the node has its lease, what runs here is what the cluster knows.
void vm_entry::learn_place() {
  const auto placed = vm_.wanted->placed_index();
  if (placed == 0 || vm_.plan.placed == placed || !vm_.lives() || vm_.plan.vm == 0 ||
      !vm_.environment.lease_is_valid())
    return;
  vm_.plan.placed = placed;
  vm_.keep_plan();
}

void vm_entry::judge(std::uint64_t placed, std::uint64_t now_ms) {
  begin(now_ms);
  if (vm_.is_arriving && !is_on_its_way() && vm_.plan.placed != placed) {
    stranger_ = true;
    return arrival_.give_up("it was assigned to another node in the meantime");
  }
  if (!vm_.lives() || (placed != 0 && vm_.plan.placed == placed)) return;
  stranger_ = true;
  vm_.log(
      "warn",
      "it was assigned to another node in the meantime: stopping what remains of it on this node");
  if (vm_.lifecycle_state.now() == condition::stopping) guard_.kill();
  vm_.lifecycle_state.replace(vm_.now_ms);
  pump();
}

/// The first wish of this supervisor's: what did an earlier one leave of the VM? Returns how it
/// ended, where that counts for this wish.
std::optional<exit_info> vm_entry::meet(const pb::Vm& vm) {
  auto& store = vm_.environment.store();
  if (store.is_taken(vm_.files)) {
    // A restored cluster counts again: this number was another VM's.
    vm_.lifecycle_state.replace(vm_.now_ms);
    return std::nullopt;
  }
  if (auto adopted = store.adopt(vm_.files); !adopted) vm_.log("warn", adopted.error().message);
  vm_.info = store.info_of(vm_.files);
  const bool lives = vm_.lifecycle_state.now() != condition::absent;  // then its plan is known
  if (!lives) {
    auto plan = read_plan(vm_.directory);
    if (!plan) return std::nullopt;
    vm_.plan = std::move(*plan);
  }
  if (!vm_.info.opened) recall_disks(vm_.info, vm_.plan, vm);
  if (lives) return std::nullopt;
  const auto state = read_state(vm_.directory);
  if (!end_counts(vm_.plan, state ? &*state : nullptr, vm)) return std::nullopt;
  return how_it_ended(vm_.directory, vm_.plan.backend);
}

void vm_entry::claimed(const std::vector<std::string>& disks, claimed_disks locks,
                       std::uint64_t now_ms) {
  begin(now_ms);
  if (aftermath_.is_claiming())
    aftermath_.claimed(locks);
  else if (disks_.is_claiming())
    disks_.claimed(disks, std::move(locks));
  else
    start_.claimed(disks, std::move(locks));
  pump();
}

void vm_entry::disks_are(const disks_made& updates, std::uint64_t now_ms) {
  begin(now_ms);
  updates.of_media ? devices_.media_are(updates) : start_.disks_are(updates);
  pump();
}

void vm_entry::snapshot(snapshot_order order, std::uint64_t now_ms) {
  begin(now_ms);
  const char* busy = "";
  if (vm_.is_up() && disks_.is_under_way()) busy = "is having disks attached or detached";
  if (order.memory && size_.is_under_way()) busy = "is getting processors or memory";
  if (vm_.is_leaving) busy = "is moving to another node";
  if (start_.is_under_way()) busy = "is starting";
  if (vm_.lives() && vm_.wanted->has_suspension()) busy = "is being suspended or resumed";
  snapshots_.take(std::move(order), busy);
}

void vm_entry::ask_guest(guest_request request, std::uint64_t now_ms) {
  begin(now_ms);
  if (request.query.has_screen())
    screen_.take(std::move(request));
  else
    errands_.take(std::move(request));
}

void vm_entry::forget(std::uint64_t now_ms) {
  begin(now_ms);
  if (vm_.is_arriving) {
    arrival_.doubt();
    stranger_ = true;
    return arrival_.give_up("it is not to come here any more");
  }
  desired_state d;
  if (vm_.lifecycle_state.has_desire()) d = vm_.lifecycle_state.wish();
  d.state = want::elsewhere;
  d.force = true;
  stranger_ = true;
  vm_.lifecycle_state.desire(d, vm_.now_ms);
  pump();
}

void vm_entry::host_stops(std::uint64_t now_ms) {
  begin(now_ms);
  if (!vm_.lives()) return;
  vm_.state.stopping = true;
  vm_.state.reason = "asked to stop, since its host shuts down";
  if (!vm_.plan.suspends_with_host) windows_.shut_down();
  reports_.settle();
}

void vm_entry::on_event(fd_role role, std::uint64_t now_ms) {
  begin(now_ms);
  for (auto* part : vm_.parts) part->on_event(role);
  pump();
}

void vm_entry::on_time(std::uint64_t now_ms) {
  begin(now_ms);
  for (auto* part : vm_.parts) part->on_time();
  vm_.lifecycle_state.tick(vm_.now_ms);
  pump();
}

std::optional<std::uint64_t> vm_entry::deadline() const {
  auto result = vm_.lifecycle_state.has_desire() ? vm_.lifecycle_state.deadline() : std::nullopt;
  for (const auto* part : vm_.parts) result = soonest({result, part->deadline()});
  return clock_.when(result);
}

// ------------------------------------------------------------------ carrying out

void vm_entry::ask_for_lease() {
  if (vm_.environment.options().use_lease)
    vm_.lifecycle_state.lease(vm_.environment.lease_is_valid(), vm_.now_ms);
}

void vm_entry::pump() {
  ask_for_lease();
  for (auto actions = vm_.lifecycle_state.take_actions(); !actions.empty();
       actions = vm_.lifecycle_state.take_actions())
    for (const action a : actions) carry_out(a);
  for (; crashes_seen_ < vm_.lifecycle_state.crashes(); ++crashes_seen_) {
    vm_.environment.count(vm_environment::happening::crash);
    vm_.log("warn", vm_.lifecycle_state.reason());
  }
  for (auto* part : vm_.parts) part->settle();
  stranger_ = stranger_ && (vm_.lives() || vm_.is_arriving);
  clock_.run(!vm_.state.frozen, real_ms_);
}

void vm_entry::carry_out(action a) {
  switch (a) {
    case action::start:
      job_.is_started();
      vm_.state = {};  // a start may wait: meanwhile nothing of the run before is to be reported
      start_.begin();
      return;
    case action::power_down:
      power_down();
      return;
    case action::ask_again:
      // To many programs a second SIGTERM means "at once".
      if (!vm_.is_qemu()) return;
      pause_or_resume(false);  // who stands still does not hear it
      power_down();
      return;
    case action::kill:
      kill();
      return;
    case action::pause:
      pause_or_resume(true);
      return;
    case action::resume:
      pause_or_resume(false);
      return;
    case action::remove:
      remove();
      return;
  }
}

void vm_entry::power_down() {
  // The guard presses the button by its own monitor. One of the first release has none, and pulls
  // the power cord: QEMU saves what it can.
  if (!vm_.is_qemu() || !qemu_.is_ready()) return guard_.send(guard_commands::terminate{});
  qemu_.press_power_button();
  windows_.shut_down();
}

void vm_entry::pause_or_resume(bool pause) {
  if (!vm_.is_qemu()) return guard_.set_paused(pause);
  pause ? qemu_.pause() : qemu_.resume();
}

void vm_entry::kill() {
  if (!start_.cancel()) return guard_.kill();
  vm_.lifecycle_state.exited({ended_by::command, {}, {}, false}, vm_.now_ms);
}

void vm_entry::remove() {
  job_.is_removed();
  if (auto removed = vm_.environment.store().remove(vm_.files); !removed)
    vm_.log("warn", removed.error().message);
}

}  // namespace blixard::vm

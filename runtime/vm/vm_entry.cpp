#include "runtime/vm/vm_entry.hpp"

#include <utility>

#include "messages/schema/cluster.pb.h"
#include "runtime/vm/host/last_run.hpp"

namespace blixard::vm {
namespace {

/// How long a snapshot waits for a change of the disks, which usually takes a fraction of a second.
constexpr std::uint64_t snapshot_wait_ms = 10'000;
/// How long a pause waits for the guest agent to thaw the file systems. `vm pause` waits for 10 s.
constexpr std::uint64_t thaw_wait_ms = 5000;

}  // namespace

vm_entry::~vm_entry() {
  if (waiting_snapshot_)
    waiting_snapshot_->done(tl::unexpected(
        make_error(errc::unavailable, "the VM has left this node, or the node is stopping")));
  snapshots_.release_guest();
  // Pending handlers refer to the hooks, so call them while all hooks still exist.
  qemu_.close();
  agent_.on_exit();
  guest_.on_exit();
  screen_.on_exit();
}

agent_sender vm_entry::make_agent_sender() {
  return [this](agent_request request, agent_handler done) {
    if (memory_.is_about_to_save() && request.command == "guest-exec")
      return done(tl::unexpected(make_error(errc::unavailable, "its memory is being saved")));
    agent_.submit(std::move(request), std::move(done));
  };
}

/// Returns true while a snapshot, resize or disk change is in progress, or the guest is frozen.
bool vm_entry::is_being_changed() {
  return snapshots_.is_in_progress() || agent_.channel().holds_guest() ||
         resize_.is_in_progress() || disks_.is_in_progress() || backup_disk_.is_plugged();
}

// ------------------------------------------------------------------ inputs

void vm_entry::update_clock(std::uint64_t now_ms) {
  real_ms_ = now_ms;
  vm_.now_ms = clock_.at(now_ms);
}

void vm_entry::adopt(std::uint64_t now_ms) {
  update_clock(now_ms);
  if (auto plan = read_plan(vm_.directory)) vm_.plan = std::move(*plan);
  if (auto state = read_state(vm_.directory)) vm_.state = std::move(*state);
  if (vm_.plan.incoming_attempt != 0) {
    vm_.is_migrating_in = true;
    guard_.adopt();
    return clock_.run(!vm_.state.frozen, real_ms_);
  }
  vm_.adopting = true;
  vm_.environment.count(vm_environment::counter::adopted);
  // The VM counts as starting until its guard (and QEMU) confirm that it is running.
  vm_.lifecycle_state.adopt({condition::starting, vm_.plan.restarts, vm_.plan.failures},
                            vm_.now_ms);
  guard_.adopt();
  clock_.run(!vm_.state.frozen, real_ms_);
}

void vm_entry::set_desired(std::shared_ptr<const pb::Vm> vm, replication::node_addresses addresses,
                           std::uint64_t now_ms) {
  update_clock(now_ms);
  if (vm_.wanted && vm->generation() < vm_.wanted->generation()) return;
  const bool is_new = !vm_.wanted && !vm_.is_migrating_in;
  store_desired(std::move(vm), std::move(addresses));
  if (vm_.is_migrating_in) {
    migration_target_.on_assignment_changed(true);
    return process_actions();
  }
  const auto end = is_new ? load_last_run(*vm_.wanted) : std::nullopt;
  // The VM was handed over to another node and has been assigned here again: kill the old QEMU.
  if (vm_.state.is_migrating_out && vm_.plan.placed != vm_.wanted->placed_index())
    vm_.lifecycle_state.replace(vm_.now_ms);
  update_placement();
  guard_.send_decision();
  update_lease();
  // Handle an exit that no supervisor observed as if it had been observed.
  if (end)
    vm_.lifecycle_state.adopt({condition::running, vm_.plan.restarts, vm_.plan.failures},
                              vm_.now_ms);
  vm_.lifecycle_state.set_desired(desired_of(*vm_.wanted), vm_.now_ms);
  if (end) {
    (void)vm_.lifecycle_state.take_actions();
    vm_.lifecycle_state.exited(*end, vm_.now_ms);
  }
  process_actions();
}

void vm_entry::store_desired(std::shared_ptr<const pb::Vm> vm,
                             replication::node_addresses addresses) {
  vm_.replica_addresses = std::move(addresses);
  vm_.files = files_of(*vm, vm_.environment.cluster());
  vm_.environment.store().hold(vm_id{vm_.id}, &vm_.files);
  if (vm_.is_migrating_in) vm_.info = vm_.environment.store().info_of(vm_.files);
  vm_.wanted = std::move(vm);
}

void vm_entry::expect(std::shared_ptr<const pb::Vm> vm, replication::node_addresses addresses,
                      std::uint64_t now_ms) {
  update_clock(now_ms);
  store_desired(std::move(vm), std::move(addresses));
  migration_target_.on_assignment_changed(false);
  process_actions();
}

void vm_entry::handle_migration_request(const migration_request& request,
                                        migration_target_hook::responder answer,
                                        std::uint64_t now_ms) {
  update_clock(now_ms);
  migration_target_.handle_request(request, std::move(answer));
  process_actions();
}

void vm_entry::await_confirmation(std::uint64_t now_ms) {
  update_clock(now_ms);
  migration_target_.await_confirmation();
}

void vm_entry::run(const std::function<void()>& work, std::uint64_t now_ms) {
  update_clock(now_ms);
  work();
  process_actions();
}

/// Records the current placed_index in the plan. This is safe while the lease is valid, because the
/// VM cannot have been placed elsewhere in the meantime.
void vm_entry::update_placement() {
  const auto placed = vm_.wanted->placed_index();
  if (placed == 0 || vm_.plan.placed == placed || !vm_.is_alive() || vm_.plan.vm == 0 ||
      !vm_.environment.lease_is_valid())
    return;
  vm_.plan.placed = placed;
  vm_.save_plan();
}

void vm_entry::check_placement(std::uint64_t placed, std::uint64_t now_ms) {
  update_clock(now_ms);
  if (vm_.is_migrating_in && !awaits_handover() && vm_.plan.placed != placed) {
    stale_ = true;
    return migration_target_.abort_migration("it was assigned to another node in the meantime");
  }
  if (!vm_.is_alive() || (placed != 0 && vm_.plan.placed == placed)) return;
  stale_ = true;
  vm_.log().warn(
      "it was assigned to another node in the meantime: stopping its remaining processes on "
      "this node");
  if (vm_.lifecycle_state.now() == condition::stopping) guard_.kill();
  vm_.lifecycle_state.replace(vm_.now_ms);
  process_actions();
}

/// Loads what an earlier supervisor left of the VM, when the first desired state arrives. Returns
/// how the last run exited, if that exit still applies to this desired state.
std::optional<exit_info> vm_entry::load_last_run(const pb::Vm& vm) {
  auto& store = vm_.environment.store();
  if (store.is_taken(vm_.files)) {
    // A restored cluster reuses VM ids, and the directory belongs to the id's previous VM.
    vm_.lifecycle_state.replace(vm_.now_ms);
    return std::nullopt;
  }
  if (auto adopted = store.adopt(vm_.files); !adopted) vm_.log().warn(adopted.error().message);
  vm_.info = store.info_of(vm_.files);
  // If the VM is alive, adopt() has already read its plan.
  const bool is_alive = vm_.lifecycle_state.now() != condition::absent;
  if (!is_alive) {
    auto plan = read_plan(vm_.directory);
    if (!plan) return std::nullopt;
    vm_.plan = std::move(*plan);
  }
  if (!vm_.info.opened) recover_disk_info(vm_.info, vm_.plan, vm);
  if (is_alive) return std::nullopt;
  const auto state = read_state(vm_.directory);
  if (state) vm_.state.drained_opener = state->drained_opener;
  if (!exit_applies(vm_.plan, state ? &*state : nullptr, vm)) return std::nullopt;
  return read_exit_info(vm_.directory, vm_.plan.backend);
}

void vm_entry::on_disks_claimed(const std::vector<std::string>& disks, claimed_disks locks,
                                std::uint64_t now_ms) {
  update_clock(now_ms);
  if (post_migration_.is_claiming())
    post_migration_.on_disks_claimed(locks);
  else if (disks_.is_claiming())
    disks_.on_disks_claimed(disks, std::move(locks));
  else
    start_.on_disks_claimed(disks, std::move(locks));
  process_actions();
}

void vm_entry::on_disk_progress(const disk_progress& updates, std::uint64_t now_ms) {
  update_clock(now_ms);
  updates.is_for_media ? devices_.on_media_progress(updates) : start_.on_disk_progress(updates);
  process_actions();
}

void vm_entry::snapshot(snapshot_request order, std::uint64_t now_ms) {
  update_clock(now_ms);
  if (!disks_.is_busy() || waiting_snapshot_) return begin_snapshot(std::move(order));
  waiting_snapshot_ = std::move(order);
  snapshot_due_ms_ = vm_.now_ms + snapshot_wait_ms;
}

void vm_entry::begin_snapshot(snapshot_request order) {
  const char* busy = "";
  if (vm_.is_up() && disks_.is_in_progress()) busy = "is having its disks changed";
  if (order.memory && resize_.is_in_progress()) busy = "is having vCPUs or memory added";
  if (order.memory && backup_disk_.is_plugged()) busy = "has a backup attached";
  if (vm_.is_migrating_out) busy = "is migrating to another node";
  if (start_.is_in_progress()) busy = "is starting";
  if (vm_.is_alive() && vm_.wanted->has_suspension()) busy = "is being suspended or resumed";
  snapshots_.handle_request(std::move(order), busy);
}

void vm_entry::attach_backup(backup_disk_request request, std::uint64_t now_ms) {
  update_clock(now_ms);
  backup_disk_.handle_request(std::move(request), is_being_changed() || vm_.is_migrating_out);
}

void vm_entry::handle_guest_request(guest_request request, std::uint64_t now_ms) {
  update_clock(now_ms);
  if (request.query.has_screen())
    screen_.handle_request(std::move(request));
  else
    guest_.handle_request(std::move(request));
}

void vm_entry::forget(std::uint64_t now_ms) {
  update_clock(now_ms);
  if (vm_.is_migrating_in) {
    migration_target_.await_confirmation();
    stale_ = true;
    return migration_target_.abort_migration("the VM is not expected on this node any more");
  }
  desired_state d;
  if (vm_.lifecycle_state.has_desired_state()) d = vm_.lifecycle_state.desired();
  d.state = want::elsewhere;
  d.force = true;
  stale_ = true;
  vm_.lifecycle_state.set_desired(d, vm_.now_ms);
  process_actions();
}

void vm_entry::on_host_stop(std::uint64_t now_ms) {
  update_clock(now_ms);
  if (!vm_.is_alive()) return;
  vm_.state.stopping = true;
  vm_.state.reason = "asked to stop, because its host is shutting down";
  if (!vm_.plan.suspends_with_host) windows_.shut_down();
  reports_.reconcile();
}

void vm_entry::on_event(fd_role role, std::uint64_t now_ms) {
  update_clock(now_ms);
  for (auto* hook : vm_.hooks) hook->on_event(role);
  process_actions();
}

void vm_entry::on_time(std::uint64_t now_ms) {
  update_clock(now_ms);
  for (auto* hook : vm_.hooks) hook->on_time();
  vm_.lifecycle_state.tick(vm_.now_ms);
  process_actions();
}

std::optional<std::uint64_t> vm_entry::deadline() const {
  auto result =
      vm_.lifecycle_state.has_desired_state() ? vm_.lifecycle_state.deadline() : std::nullopt;
  for (const auto* hook : vm_.hooks) result = soonest({result, hook->deadline()});
  if (waiting_snapshot_) result = soonest({result, snapshot_due_ms_});
  return clock_.when(soonest({result, pause_due_ms_}));
}

// ------------------------------------------------------------------ actions

void vm_entry::update_lease() {
  if (vm_.environment.options().use_lease)
    vm_.lifecycle_state.lease(vm_.environment.lease_is_valid(), vm_.now_ms);
}

void vm_entry::process_actions() {
  update_lease();
  for (auto actions = vm_.lifecycle_state.take_actions(); !actions.empty();
       actions = vm_.lifecycle_state.take_actions())
    for (const action a : actions) run_action(a);
  pause_when_thawed();
  for (; crashes_seen_ < vm_.lifecycle_state.crashes(); ++crashes_seen_) {
    vm_.environment.count(vm_environment::counter::crash);
    vm_.log().warn(vm_.lifecycle_state.reason());
  }
  for (auto* hook : vm_.hooks) hook->reconcile();
  if (waiting_snapshot_ && (!disks_.is_busy() || vm_.now_ms >= snapshot_due_ms_))
    begin_snapshot(*std::exchange(waiting_snapshot_, std::nullopt));
  stale_ = stale_ && (vm_.is_alive() || vm_.is_migrating_in);
  clock_.run(!vm_.state.frozen, real_ms_);
}

void vm_entry::run_action(action a) {
  switch (a) {
    case action::start:
      job_.on_start_attempt();
      vm_.state = {};  // a start may wait; do not report the previous run meanwhile
      start_.begin();
      return;
    case action::power_down:
      power_down();
      return;
    case action::repeat_power_down:
      // Many programs treat a second SIGTERM as "exit immediately".
      if (!vm_.is_qemu()) return;
      pause_or_resume(false);  // a paused guest does not notice the power button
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
  // Without a QMP connection, the guard presses the power button through its own monitor.
  if (!vm_.is_qemu() || !qemu_.is_ready()) return guard_.send(guard_commands::terminate{});
  qemu_.press_power_button();
  windows_.shut_down();
}

void vm_entry::pause_or_resume(bool pause) {
  if (!vm_.is_qemu()) return guard_.set_paused(pause);
  pause_due_ms_ = pause ? std::optional{vm_.now_ms + thaw_wait_ms} : std::nullopt;
  if (!pause) qemu_.resume();
}

/// A paused guest cannot answer its agent, so its file systems would stay frozen until it resumes.
void vm_entry::pause_when_thawed() {
  if (!pause_due_ms_ || (agent_.channel().holds_guest() && vm_.now_ms < *pause_due_ms_)) return;
  pause_due_ms_.reset();
  const auto& state = vm_.lifecycle_state;
  if (state.now() == condition::running && state.desired().state == want::paused) qemu_.pause();
}

void vm_entry::kill() {
  if (!start_.cancel()) return guard_.kill();
  vm_.lifecycle_state.exited({ended_by::command, {}, {}, false}, vm_.now_ms);
}

void vm_entry::remove() {
  job_.on_remove();
  if (auto removed = vm_.environment.store().remove(vm_.files); !removed)
    vm_.log().warn(removed.error().message);
}

}  // namespace blixard::vm

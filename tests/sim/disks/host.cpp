#include "tests/sim/disks/host.hpp"

#include <algorithm>

#include "messages/domain/vm_replicas.hpp"
#include "runtime/disks/replication/entries.hpp"
#include "runtime/state/core/replicas.hpp"
#include "tests/sim/disks/guard.hpp"

namespace blixard::sim::disks {

host::host(world& w, node_id n) : id(n), file(w.cells), world_(w) {}
host::~host() = default;

// --- processes

bool host::lives(process p) const {
  return p != 0 && powered && (p == daemon || (vm && p == vm->number()));
}

void host::later(process p, us delay, task what) {
  world_.after(delay, [this, p, what = std::move(what)]() mutable {
    if (!lives(p)) return;
    if (p == daemon ? suspended : is_stalled())
      waiting_.push_back({p, std::move(what)});
    else
      what();
  });
}

void host::start_daemon(std::size_t applied_at_most) {
  if (!powered || daemon != 0) return;
  daemon = ++world_.last_process;
  applied = std::min(applied, applied_at_most);
  registered_ = 0;
  forwarded_.reset();
  starting_ = false;
  apply_log();
}

void host::kill_daemon() {
  if (daemon == 0) return;
  daemon = 0;
  in_flight = 0;
  if (writer && writer->is_taken) send_back(world_, writer, writer->lost);
  writer.reset();
}

void host::kill_all() {
  kill_daemon();
  if (vm) vm->die();
  vm.reset();
  suspended = false;
  waiting_.clear();
}

void host::lose_power() {
  const bool wrote = (vm && !vm->is_arriving()) || world_.acknowledged.ran_on() == id;
  if (vm) vm->drop_links();
  writer.reset();
  kill_all();
  powered = false;
  power_lost = world_.now();
  file.lose_power(world_.chance);
  const auto good = world_.proven_replicas();
  if (world_.lag != 0 && !wrote && std::ranges::count(good, this) != 0)
    world_.acknowledged.check_late(file);
}

void host::suspend(us time) {
  if (suspended || !powered) return;
  suspended = true;
  world_.after(time, [this] { resume(); });
}

void host::resume() {
  if (!suspended) return;
  suspended = false;
  check_lease();
  run_waiting();
}

void host::run_waiting() {
  for (auto& w : std::exchange(waiting_, {})) {
    if (!lives(w.who)) continue;
    if (w.who != daemon && is_stalled())
      waiting_.push_back(std::move(w));
    else
      w.what();
  }
}

bool host::is_stalled() const { return suspended || (vm && vm->is_frozen()); }

void host::check_lease() {
  if (!vm || vm->is_frozen() || world_.now() < lease_until ||
      world_.o.environment_bug == mutant::lease_outlived)
    return;
  world_.note("host %d: no lease, the VM is frozen", int(id.value()));
  vm->freeze();
}

// --- backups of the data directory

void host::back_up() { backup_ = {file, applied}; }

void host::put_back() {
  file = backup_->file;
  file.sync();
  file.is_original = false;
  file.kept.clear();
  file.periods.clear();  // the map names the file that it describes
  file.map.reset();
  applied = std::min(applied, backup_->applied);
}

/// Removes a replica that was dropped in generation `since`. A file with a newer stamp is kept: it
/// is a new replica that this node has not learned of yet.
void host::remove_file(std::uint64_t since) {
  if (file.stamp.generation > since || drive_failed) return;
  if (writer && std::exchange(writer->is_taken, false)) send_back(world_, writer, writer->lost);
  if (in_flight != 0) return;  // try again later
  writer.reset();
  file = replica_file(world_.cells);
}

void host::lose_directory() {
  file = replica_file(world_.cells);
  applied = 0;
}

// --- the replica, written by another host's guard

void host::when_written(task then) {
  if (in_flight == 0) return then();
  later(daemon, 1 * ms, [this, then = std::move(then)] { when_written(then); });
}

void host::accept(const std::shared_ptr<connection>& c, task accepted) {
  const bool is_newer_there = writer && writer->is_taken && writer->generation > c->generation;
  if (daemon == 0 || drive_failed || (vm && vm->has_locks()) || starting_ || is_newer_there)
    return send_back(world_, c, c->lost);
  const auto former = std::exchange(writer, c);
  c->receiver = daemon;
  if (world_.o.environment_bug == mutant::old_writer_stays) return accepted();
  if (former && std::exchange(former->is_taken, false)) send_back(world_, former, former->lost);
  when_written(std::move(accepted));
}

// --- the node process

void host::apply_log() {
  later(daemon, world_.chance.between(5, 60) * ms, [this] { apply_log(); });
  if (!world_.state.reaches_leader(*this)) return;
  if (vm && world_.state.give_back(*this, vm->assignment())) registered_ = 0;
  const auto newest = world_.state.index();
  if (registered_ == 0) registered_ = newest;
  if (world_.now() >= lags_until)
    applied = world_.chance.one_in(8) ? world_.chance.between(applied, newest) : newest;
  reconcile();
}

void host::reconcile() {
  const auto& v = world_.state.at(applied);
  const bool is_sure = applied >= registered_;
  const bool is_mine = v.vm.node() == id.value();
  if (vm) {
    if (is_mine) vm->learn_placement(v.vm);
    // The migration state machines decide the outcome for a guest that is arriving, or that is
    // leaving while the node has its lease.
    const bool is_migration_pending =
        vm->assignment() == 0 || (is_mine && vm->is_leaving() && !vm->is_frozen());
    if (is_sure && !is_migration_pending && (!is_mine || v.vm.placed_index() != vm->assignment())) {
      world_.note("host %d: the VM is no longer placed here", int(id.value()));
      vm->die();
      vm.reset();
      return;
    }
    if (vm->is_frozen()) {
      if (!is_sure || world_.now() >= lease_until) return;
      world_.note("host %d: the VM resumes", int(id.value()));
      ++world_.counts.thaws;
      vm->thaw();
      run_waiting();
    }
    return supervise_guard(v);
  }
  reconcile_without_guard(v, is_sure);
}

void host::reconcile_without_guard(const view& v, bool is_sure) {
  const bool is_mine = v.vm.node() == id.value();
  if (is_mine && is_sure) report_without_guest(v.vm);
  const bool waits =
      v.leaving || is_leaving(v.vm) ||
      (may_be_handed_over(v.vm) && world_.o.environment_bug != mutant::started_while_moving);
  if (is_mine && !waits && world_.now() < lease_until &&
      (is_sure || world_.o.environment_bug == mutant::started_early))
    return start_guard(v.vm.placed_index());
  if (is_mine && v.leaving && is_sure)
    world_.state.propose(*this, [of = v.vm.generation()](view& next) {
      if (next.vm.generation() != of || !next.leaving) return false;
      next.vm.set_node(0);
      next.vm.clear_move_to();
      next.leaving = false;
      return true;
    });
  if (is_sure && replica_on(v.vm, id) == nullptr) remove_file(v.vm.copies_generation());
}

void host::supervise_guard(const view& v) {
  auto decided = replication::decision_of(v.vm);
  // For half of the seeds, turns come and go at any point of a copy.
  for (auto& replica : decided.replicas)
    if (replica.state != replication::replica_state::in_sync)
      replica.turn = world_.o.seed % 2 != 0
                         ? replication::turn_state::full_copy
                         : static_cast<replication::turn_state>(
                               (world_.now() / (300 * ms) + replica.node.value()) % 4);
  vm->decide(decided);
  if (v.vm.node() == id.value() && (v.leaving || is_leaving(v.vm))) vm->shut_down();
  if (vm->is_finished()) {
    world_.note("host %d: the VM has ended", int(id.value()));
    vm.reset();
    return;
  }
  forward_proposal();
  supervise_migration(v.vm);
}

void host::start_guard(std::uint64_t assignment) {
  claim_disk([this, assignment] {
    if (world_.now() >= lease_until) return;
    world_.note("host %d: starts the VM", int(id.value()));
    vm = std::make_shared<guard>(world_, *this, assignment);
    reconcile();
  });
}

void host::claim_disk(task then) {
  if (starting_) return;
  starting_ = true;
  const auto claimed = [this, then = std::move(then)] {
    starting_ = false;
    then();
  };
  if (world_.o.environment_bug == mutant::old_writer_starts) return claimed();
  const auto former = std::exchange(writer, nullptr);
  if (former && std::exchange(former->is_taken, false)) send_back(world_, former, former->lost);
  when_written(claimed);
}

void host::forward_proposal() {
  const auto proposal = vm->wanted();
  if (!proposal) return forwarded_.reset();
  if (forwarded_ == proposal &&
      (replication::is_progress(*proposal) || world_.now() < forwarded_at_ + 300 * ms))
    return;
  forwarded_ = proposal;
  forwarded_at_ = world_.now();
  world_.state.propose(*this, *proposal);
}

}  // namespace blixard::sim::disks

// The guard's role in a live migration. It executes the steps of the source and target state
// machines (runtime/disks/replication/migration.hpp) and simulates QEMU's memory transfer.
#include <algorithm>
#include <memory>
#include <utility>

#include "tests/sim/disks/guard.hpp"
#include "tests/sim/disks/host.hpp"
#include "tests/sim/failure.hpp"

namespace blixard::sim::disks {
namespace {

using replication::migration_step;

constexpr std::uint64_t memory_chunks = 8;
constexpr std::uint64_t chunk_bytes = std::uint64_t{1} << 20U;

/// Returns QEMU's statistics after `chunks` of a guest that dirties all its memory in each pass.
replication::transfer_progress progress_after(std::uint64_t chunks) {
  const auto rounds = static_cast<std::uint32_t>(chunks / memory_chunks + 1);
  return {.sent_bytes = chunks * chunk_bytes,
          .total_bytes = memory_chunks * chunk_bytes,
          .left_bytes = (memory_chunks - chunks % memory_chunks) * chunk_bytes,
          .rounds = rounds,
          .throttle_percent =
              rounds < 3 ? 0 : std::min(20 * rounds - 30, replication::throttle_max_percent)};
}

}  // namespace

bool guard::may_leave() const noexcept {
  return guest_.runs() && !hot_plugging_ && !closing_ && !is_leaving() && !is_arriving();
}

void guard::learn_placement(const pb::Vm& vm) {
  if (assignment_ == 0 && vm.generation() > awaits_) assignment_ = vm.placed_index();
}

void guard::leave_for(host& target, std::uint64_t generation) {
  const auto needed = world_.chance.between(1, 2) * memory_chunks;
  auto way = std::make_shared<stream>(stream{.to = &target,
                                             .target = target.vm->number(),
                                             .from_node = host_.daemon,
                                             .to_node = target.daemon,
                                             .converges_at = needed});
  // Some guests dirty their memory faster than it is sent, and some even when throttled fully.
  if (world_.chance.one_in(3))
    way->needed_throttle_percent = static_cast<std::uint32_t>(world_.chance.between(30, 99));
  if (!world_.is_healed && world_.chance.one_in(6)) way->needed_throttle_percent = 100;
  // QEMU's estimate of the last pass can be far too low.
  if (!world_.is_healed && world_.chance.one_in(8)) way->last_pass_chunks = 10 * memory_chunks;
  target.vm->in_ = way;
  if (!source_.begin(generation, now_ms())) return;
  world_.note("host %d: sends the memory to host %d, attempt %d", int(host_.id.value()),
              int(target.id.value()), int(generation));
  out_ = std::move(way);
  has_sent_ = false;
  act();
}

void guard::got_locks() {
  has_locks_ = true;
  wants_locks_ = closing_ = false;
  change_relay();
}

void guard::move() {
  if (is_dead_) return;
  if (world_.has_disk) {
    const auto are = closing_ && core_->is_finished() ? replication::disk_status::closed
                     : lets_run_ && !closing_         ? replication::disk_status::open
                                                      : replication::disk_status::busy;
    source_.disks(are, now_ms());
    if (target_) target_->disks(are, now_ms());
  }
  auto steps = source_.take_steps();
  if (steps.empty() && target_) steps = target_->take_steps();
  for (const auto step : steps) execute(step);
  if (!steps.empty()) act();
}

void guard::execute(migration_step step) {
  switch (step) {
    case migration_step::suppress_pauses:
      return core_->suppress_pauses(true, now_ms());
    case migration_step::hold_guest:
      if (must_keep_downtime_limit() && out_ && !out_->is_loaded)
        throw failure("the downtime limit holds", "the guest is paused for the rest of its memory");
      return guest_.hold(true);
    case migration_step::send:
      return send_memory();
    case migration_step::cancel:
      check_cancellation();
      out_->is_closed = true;
      return;
    case migration_step::compare:
      return later(world_.takes(200 * ms), [this, way = out_] {
        if (way != out_) return;
        source_.compared(!world_.is_healed && world_.chance.one_in(4) ? "in 2 pages" : "",
                         now_ms());
        act();
      });
    case migration_step::close_disks:
      closing_ = true;
      return core_->quiesce(now_ms());
    case migration_step::release_locks:
      has_locks_ = false;
      host_.file.map.reset();
      return;
    case migration_step::open_disks:
      wants_locks_ = true;
      return;
    case migration_step::release_guest:
      return release_guest();
    case migration_step::end:
      world_.note("host %d: discards the obsolete memory", int(host_.id.value()));
      is_dead_ = true;
      guest_.die();
      return core_->ended(false, now_ms());
  }
}

void guard::release_guest() {
  if (!out_) return guest_.arrive();
  world_.note("host %d: the guest stays on the source", int(host_.id.value()));
  world_.counts.stays += has_sent_ ? 1 : 0;
  out_.reset();
  core_->suppress_pauses(false, now_ms());
  guest_.hold(false);
}

bool guard::must_keep_downtime_limit() const noexcept {
  return !world_.o.emulates() && location_.max_downtime_ms != 0 && !location_.may_exceed_downtime;
}

void guard::check_cancellation() const {
  const auto& failed = source_.failure();
  if (!failed || failed->why != replication::migration_failure::cause::downtime) return;
  if (!must_keep_downtime_limit())
    throw failure("a drain keeps a busy guest", "the migration fails because of its downtime");
  if (failed->needed_downtime_ms != 0 &&
      out_->needed_throttle_percent <= replication::throttle_max_percent)
    throw failure("a busy guest is throttled", "the migration fails before full throttle");
}

// --- QEMU's migration

bool guard::is_broken(const stream& s) const {
  return s.is_closed || !s.to->lives(s.target) || s.to->vm->is_dead_ ||
         host_.daemon != s.from_node || s.to->daemon != s.to_node || !world_.reach(host_, *s.to);
}

/// Each side detects the loss of the other independently, and possibly never.
void guard::watch_stream() {
  if (!world_.o.moves) return;
  source_.tick(now_ms());
  if (out_ && is_broken(*out_) && world_.chance.one_in(8)) source_.lost("it is gone", now_ms());
  if (target_ && in_.expired()) target_->failed();
  act();
}

void guard::send_memory() {
  later(world_.takes(40 * ms), [this, way = out_] {
    if (is_dead_ || !guest_.runs() || way != out_) return;
    auto& s = *out_;
    if (is_broken(s)) return end_sending(false);
    // The target confirms that it has loaded all memory, and that confirmation can be lost too.
    if (s.is_loaded) return end_sending(true);
    send_memory();
    if (s.to->is_stalled()) return;
    const bool has_converged = s.sent >= s.converges_at &&
                               progress_after(s.sent).throttle_percent >= s.needed_throttle_percent;
    if (guest_.is_held() ? s.sent < memory_chunks : !has_converged) {
      source_.sent(progress_after(++s.sent), now_ms());
      return act();
    }
    guest_.switch_over(true);
    if (!s.paused_ms) source_.stopped(s.paused_ms.emplace(now_ms()));
    source_.tick(now_ms());
    act();
    if (s.is_closed || is_dead_) return;
    if (must_keep_downtime_limit() && !guest_.is_held() &&
        now_ms() > *s.paused_ms + location_.max_downtime_ms)
      throw failure("the downtime limit holds", "the last pass continues beyond the limit");
    if (s.last_pass_chunks > 0) {
      --s.last_pass_chunks;
      return;
    }
    if (!guest_.is_idle()) return;
    s.is_loaded = true;
    auto& there = *s.to->vm;
    there.guest_.load(guest_);
    there.later(world_.takes(20 * ms), [&there] {
      there.target_->loaded(there.now_ms());
      there.act();
    });
  });
}

void guard::end_sending(bool completed) {
  world_.note("host %d: QEMU reports %s", int(host_.id.value()),
              completed ? "completed" : "failed");
  has_sent_ = completed;
  for (auto* h : {&host_, out_->to}) world_.maybe_strike(*h, 4);
  guest_.switch_over(false);
  if (completed) guest_.hold(true);
  completed ? source_.completed(now_ms()) : source_.failed("the stream has ended", now_ms());
  act();
}

}  // namespace blixard::sim::disks

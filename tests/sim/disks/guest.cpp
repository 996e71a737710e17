#include "tests/sim/disks/guest.hpp"

#include <algorithm>

#include "tests/sim/disks/guard.hpp"
#include "tests/sim/disks/host.hpp"
#include "tests/sim/failure.hpp"

namespace blixard::sim::disks {

void guest::begin() {
  world_.note("host %d: the guest boots", int(host_.id.value()));
  ++world_.counts.starts;
  runs_ = true;
  check_alone();
  last_step_ = ++world_.last_step;
  world_.acknowledged.check(host_.file, host_.power_lost, host_.id);
  world_.acknowledged.restart(host_.file, world_.now(), host_.id);
  next();
}

void guest::check_alone() const {
  for (const auto& h : world_.hosts)
    if (h.get() != &host_ && h->vm && h->vm->machine().runs() && !h->vm->machine().is_held() &&
        !h->is_stalled())
      throw failure("one writer at a time", "hosts " + std::to_string(host_.id.value()) + " and " +
                                                std::to_string(h->id.value()) + " run the VM");
}

// --- live migration

void guest::load(const guest& from) noexcept {
  last_step_ = from.last_step_;
  runs_ = held_ = true;
}

/// Resumes the guest on the target. It expects every acknowledged write, and has none in flight.
void guest::arrive() {
  world_.note("host %d: the guest resumes from the migrated memory", int(host_.id.value()));
  ++world_.counts.arrivals;
  held_ = false;
  step();
  if (!world_.has_disk) return next();
  const auto& vm = world_.state.latest().vm;
  if (vm.node() == host_.id.value() && !vm.disks_open())
    throw failure("a guest runs on open disks", "on host " + std::to_string(host_.id.value()));
  const auto done = world_.acknowledged.all_done();
  for (std::size_t i = 0; i < done.size(); ++i)
    if (host_.file.cached[i] != done[i])
      throw failure("no write is lost", "cell " + std::to_string(i) + " has write " +
                                            std::to_string(host_.file.cached[i]) +
                                            " after a live migration, but the guest expects " +
                                            std::to_string(done[i]));
  world_.acknowledged.restart(host_.file, world_.now(), host_.id);
}

/// Any step of a guest may be visible outside, so no other instance of the guest may have taken a
/// step since this one's last.
void guest::step() {
  if (!world_.o.moves) return;
  check_alone();
  if (last_step_ != world_.last_step)
    throw failure("stale memory never resumes", "on host " + std::to_string(host_.id.value()));
  last_step_ = ++world_.last_step;
}

// --- requests

bool guest::is_idle() const { return std::ranges::none_of(requests_, &request::used); }

bool guest::is_written(std::size_t first, std::size_t count) const {
  return std::ranges::any_of(requests_, [&](const request& r) {
    return r.used && !r.is_flush && r.first < first + count && first < r.first + r.count;
  });
}

replication::range_run guest::ranges_of(const request& r) const {
  const auto first = r.first / cells_per_range;
  const auto end = (r.first + r.count - 1) / cells_per_range + 1;
  return {first, static_cast<std::uint32_t>(end - first)};
}

std::vector<replication::range_run> guest::local_writes() const {
  std::vector<replication::range_run> out;
  for (const auto& r : requests_)
    if (r.used && r.given && !r.here && !r.is_flush) out.push_back(ranges_of(r));
  return out;
}

void guest::next() {
  const bool pauses = !world_.guest_is_fast && world_.chance.one_in(60);
  const auto usual = world_.guest_is_fast ? 500 : 6 * ms;
  guard_.later(pauses ? world_.chance.between(100, 1'500) * ms : world_.takes(usual), [this] {
    if (!runs_) return;
    issue();
    next();
  });
}

void guest::issue() {
  if (pausing_ || held_ || switches_) return;
  step();
  if (ends_ || !world_.guest_writes) return;
  const auto free = std::ranges::find(requests_, false, &request::used);
  if (free == requests_.end()) return;
  check_alone();
  // In two of five seeds the flushes mostly have a rhythm, so that the relay predicts them.
  const auto rhythm = world_.o.seed % 5 + 1;
  const bool keeps_rhythm = rhythm <= 2 && !world_.chance.one_in(10);
  request r{.used = true,
            .is_flush = keeps_rhythm ? unflushed_ >= rhythm : world_.chance.one_in(5)};
  if (!r.is_flush) {
    // Half of the writes go to a hot region, as in real guests.
    const bool anywhere = world_.guest_is_fast || world_.chance.one_in(2);
    const auto span = anywhere ? world_.cells : world_.cells / 8;
    r.count = world_.guest_is_fast ? 1 : 1 + world_.chance.below(world_.chance.one_in(10) ? 24 : 3);
    r.first = world_.chance.below(std::max(span, r.count + 1) - r.count);
    if (is_written(r.first, r.count)) return;
    r.what = world_.acknowledged.begins(r.first, r.count);
    ++world_.counts.writes;
  }
  unflushed_ = r.is_flush ? 0 : unflushed_ + 1;
  *free = std::move(r);
  start(static_cast<std::uint32_t>(free - requests_.begin()));
}

void guest::start(std::uint32_t op) {
  auto& r = requests_[op];
  r.number = ++last_;
  r.since = world_.now();
  if (r.is_flush) r.covers = world_.acknowledged.all_done();
  const auto mine = [this, op, number = r.number] {
    return requests_[op].used && requests_[op].number == number;
  };
  const bool is_slow = world_.now() < host_.slow_until;
  const us to_file = is_slow ? world_.chance.between(1, 500) * ms : world_.takes(300);
  const auto write_file = [this, op, mine, to_file] {
    if (!mine()) return;
    requests_[op].is_allowed = true;
    guard_.later(to_file, [this, op, mine] {
      if (mine()) reach_file(op);
    });
  };
  const bool needs_intent = world_.o.marks && !r.is_flush;
  r.is_allowed = false;
  if (!needs_intent) write_file();
  guard_.later(world_.takes(300), [this, op, mine, needs_intent, write_file] {
    if (!mine()) return;
    if (needs_intent) guard_.when_announced(ranges_of(requests_[op]), write_file);
    reach_relay(op);
  });
}

void guest::reach_file(std::uint32_t op) {
  auto& r = requests_[op];
  const auto on_error = [this, op, number = r.number] {
    if (!guard_.has_lost_drive()) return guard_.on_guest_error();
    if (requests_[op].used && requests_[op].number == number) reach_file(op);
  };
  if (!guard_.has_lost_drive() && guard_.fails(on_error)) return;
  r.here = true;
  r.there = r.there && guard_.may_acknowledge(op);
  if (guard_.has_lost_drive()) return end_if_done(op);
  if (r.is_flush) host_.file.sync();
  for (auto i = r.first; i < r.first + r.count; ++i) host_.file.cached[i] = r.what;
  end_if_done(op);
}

void guest::reach_relay(std::uint32_t op) {
  auto& r = requests_[op];
  r.given = true;
  world_.acknowledged.given(r.is_flush ? 0 : r.what);
  r.is_flush ? guard_.flush(op) : guard_.write(op, ranges_of(r));
}

void guest::answered(std::uint32_t op) {
  requests_[op].there = true;
  end_if_done(op);
}

void guest::release_requests() {
  for (std::uint32_t op = 0; op < requests_.size(); ++op) end_if_done(op);
}

void guest::end_if_done(std::uint32_t op) {
  auto& r = requests_[op];
  if (!r.used || !r.here || !r.there || guard_.is_holding()) return;
  check_replicas(r);
  if (r.is_flush)
    world_.acknowledged.synced(r.covers, world_.now());
  else
    world_.acknowledged.done(r.first, r.count, r.what, r.since, world_.now());
  r.used = false;
  if (is_idle()) finish_quiescing();
}

/// Checks that a request that is being acknowledged has reached every in-sync replica.
void guest::check_replicas(const request& r) const {
  if (world_.lag != 0) return;  // lagging replicas are checked when a VM starts from them
  for (const auto* h : world_.proven_replicas()) {
    const auto report_error = [&](std::size_t cell, record there, record acknowledged) {
      if (world_.inherits_lost_write(h->id, cell, acknowledged)) return;
      throw failure("acknowledged writes are replicated",
                    "host " + std::to_string(h->id.value()) + " has write " +
                        std::to_string(there) + " in cell " + std::to_string(cell) +
                        ", but the guest expects " + std::to_string(acknowledged));
    };
    for (std::size_t i = 0; i < r.covers.size(); ++i)
      if (h->file.durable[i] < r.covers[i]) report_error(i, h->file.durable[i], r.covers[i]);
    for (auto i = r.first; i < r.first + r.count; ++i)
      if (h->file.cached[i] < r.what && h->power_lost < r.since)
        report_error(i, h->file.cached[i], r.what);
  }
}

// --- pausing and shutting down

void guest::pause_guest() {
  copied_ = 0;
  pausing_ = true;
  last_flush_ = false;
  if (is_idle()) finish_quiescing();
}

void guest::resume_guest() {
  pausing_ = false;
  is_paused_ = false;
}

void guest::change_relay() {
  for (auto& r : requests_) r.used = false;  // only a flush can be pending
  last_flush_ = false;
}

void guest::resume_with_new_relay() {
  world_.acknowledged.reopened();
  resume_guest();
  next();
  if (ends_ && is_idle()) finish_quiescing();
}

void guest::shut_down() {
  if (!runs_ || ends_) {
    if (!runs_ && !ends_) guard_.ended(true);
    ends_ = true;
    return;
  }
  ends_ = true;
  last_flush_ = false;
  if (is_idle()) finish_quiescing();
}

/// Checks that a pause copies little more than the guest had in flight.
void guest::count_copied_ranges(std::uint64_t ranges) {
  copied_ += is_paused_ ? ranges : 0;
  const auto widest = world_.guest_is_fast ? 1 : 13;
  if (copied_ > 3 * (16 + 2 * requests_.size() * widest))
    throw failure("pauses are short", std::to_string(copied_) + " ranges are copied in one pause");
}

void guest::finish_quiescing() {
  if (!runs_ || (!pausing_ && !ends_) || (is_paused_ && !ends_)) return;
  if (!std::exchange(last_flush_, true)) {
    requests_[0] = {.used = true, .is_flush = true};
    return start(0);
  }
  if (ends_) {
    runs_ = false;
    return guard_.ended(true);
  }
  is_paused_ = true;
  guard_.paused();
}

void guest::die() {
  for (const auto& r : requests_)
    if (r.used && r.is_allowed && !r.here && !r.is_flush && !host_.drive_failed &&
        !guard_.has_lost_drive() && world_.chance.one_in(2))
      for (auto i = r.first; i < r.first + r.count; ++i) host_.file.cached[i] = r.what;
  runs_ = false;
}

void guest::submit_pending() {
  for (std::uint32_t op = 0; op < requests_.size(); ++op) {
    const auto& r = requests_[op];
    if (r.used && !r.given && world_.chance.one_in(2)) reach_relay(op);
  }
  for (auto& r : requests_) r.used = false;
}

}  // namespace blixard::sim::disks

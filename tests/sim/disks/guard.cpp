#include "tests/sim/disks/guard.hpp"

#include <algorithm>
#include <utility>

#include "tests/sim/disks/guard_requests.hpp"
#include "tests/sim/disks/host.hpp"
#include "tests/sim/failure.hpp"

namespace blixard::sim::disks {
namespace {

using kind = replication::action::kind;

constexpr us dial_timeout = 2 * second;

std::uint64_t differences(const std::vector<record>& here, const std::vector<record>& there) {
  std::uint64_t differ = 0;
  for (std::size_t i = 0; i < there.size(); ++i)
    if (there[i] != here[i]) differ |= std::uint64_t{1} << (i / cells_per_range);
  return differ;
}

void check_equal_outside(const replication::range_runs& runs, const std::vector<record>& here,
                         const std::vector<record>& there) {
  for (std::size_t cell = 0; cell < here.size(); ++cell) {
    const auto has_cell = [range = cell / cells_per_range](const replication::range_run& run) {
      return range >= run.first && range < run.end();
    };
    if (here[cell] != there[cell] && std::ranges::none_of(runs, has_cell))
      throw failure("change maps miss nothing", "cell " + std::to_string(cell) + " has write " +
                                                    std::to_string(here[cell]) + " and write " +
                                                    std::to_string(there[cell]));
  }
}

bool cannot_read(const host& h, replication::range_run ranges) {
  return !h.can_read(ranges) ||
         (h.unreadable && *h.unreadable >= ranges.first && *h.unreadable < ranges.end());
}

}  // namespace

guard::guard(world& w, host& on, std::uint64_t assignment, std::uint64_t awaits)
    : world_(w),
      host_(on),
      number_(++w.last_process),
      assignment_(assignment),
      guest_(w, on, *this),
      source_(on.id, w.o.emulates()),
      awaits_(awaits) {
  begin_relay();
  if (awaits == 0 && w.o.marks) on.file.load_map();
  if (awaits == 0) return;
  target_.emplace(on.id, awaits, w.has_disk);
  has_locks_ = false;
  closing_ = w.has_disk;
  if (closing_) core_->quiesce(now_ms());
}

std::optional<replication::proposal> guard::wanted() const {
  if (hot_plug_) return hot_plug_;
  return core_->wanted() ? core_->wanted() : source_.wanted();
}

bool guard::is_finished() const {
  return !hot_plugging_ && (!closing_ || is_dead_) && core_->is_finished();
}

/// Shuts the guest down cleanly. A guest that is being migrated ignores the request.
void guard::shut_down() {
  if (!is_leaving() && !is_arriving() && !closing_) guest_.shut_down();
}

void guard::begin_relay() {
  core_ = std::make_unique<replication::relay>(replication::relay::settings{
      .self = host_.id,
      .ranges = world_.cells / cells_per_range,
      .ops_max = 8,
      .own = host_.file.trusted_stamp(world_.o.environment_bug == mutant::copy_is_original),
      .opener = world_.chance.next() | 1,
      .lag_ms = world_.lag / ms});
  // Deferred, because the host only refers to this guard after the constructor has returned.
  world_.after(0, [this, &on = host_, number = number_] {
    if (on.lives(number)) tick();
  });
}

// --- disk hot-plug

void guard::refit() {
  if (!world_.has_disk || !may_leave()) return;
  hot_plugging_ = true;
  core_->quiesce(now_ms());
  act();
}

/// Once the disks are closed, the cluster may or may not change them. The guest then continues with
/// a new relay.
void guard::advance_hot_plug() {
  if (!hot_plugging_) return;
  if (!guest_.runs()) {
    hot_plugging_ = false;
    return hot_plug_.reset();
  }
  // also if the relay learns late that it had opened the disks
  if (!core_->is_finished()) return hot_plug_.reset();
  if (!hot_plug_) {
    hot_plug_ = {.what = replication::change::refit, .generation = core_->decided().generation};
    hot_plug_until_ = world_.now() + world_.chance.between(0, 1'500) * ms;
  }
  if (core_->decided().generation == hot_plug_->generation && world_.now() < hot_plug_until_)
    return;
  world_.note("host %d: the guest continues with a new relay", int(host_.id.value()));
  hot_plug_.reset();
  hot_plugging_ = false;
  change_relay();
}

void guard::change_relay() {
  if (has_lost_drive_) {
    (void)core_->drive_failed({}, true, now_ms());
    return act();
  }
  lets_run_ = false;
  for (const auto& [node, c] : links_) c->is_open = false;
  links_.clear();
  late_.clear();
  repair_link_.reset();
  number_ = ++world_.last_process;  // discards the replies to earlier requests
  guest_.change_relay();
  if (world_.o.marks) host_.file.load_map();
  begin_relay();
}

std::uint64_t guard::now_ms() const { return (world_.now() - frozen_for_) / ms; }

void guard::later(us delay, task what) { host_.later(number_, delay, std::move(what)); }

void guard::tick() {
  host_.check_lease();
  later(50 * ms, [this] { tick(); });
  if (is_frozen()) return;
  advance_hot_plug();
  watch_stream();
  if (world_.o.marks && world_.chance.one_in(2)) checkpoint();
  if (world_.o.drives && world_.chance.one_in(20)) read_bad_cell();
  if (core_->wake_ms() > now_ms()) return;
  core_->tick(now_ms());
  act();
}

void guard::decide(const replication::decision& d) {
  if (d.generation >= last_decision_.generation) last_decision_ = d;
  if (d.vm.generation >= location_.generation) location_ = d.vm;
  source_.decide(d.vm, now_ms());
  if (target_) target_->decide(d.vm, now_ms());
  if (world_.has_disk)
    core_->decide(d, now_ms());
  else if (!target_ && !std::exchange(lets_run_, true))
    guest_.begin();
  act();
}

// --- calls from the guest

void guard::write(std::uint32_t op, replication::range_run ranges) {
  core_->write(op, ranges, now_ms());
  act();
}

void guard::flush(std::uint32_t op) {
  core_->flush(op, now_ms());
  act();
}

void guard::paused() {
  core_->paused(now_ms());
  act();
}

void guard::ended(bool clean) {
  core_->ended(clean, now_ms());
  act();
}

void guard::kill_guest() {
  if (!guest_.runs()) return;
  is_dead_ = true;
  guest_.die();
  guest_.submit_pending();
  ended(false);
}

void guard::freeze() {
  frozen_at_ = world_.now();
  for (const auto& [node, c] : links_) c->is_open = false;
}

void guard::thaw() {
  frozen_for_ += world_.now() - *std::exchange(frozen_at_, std::nullopt);
  for (const auto& [node, c] : std::map{links_})
    link_lost(node, c.get(), "this node was cut off from the cluster");
}

void guard::drop_links() {
  for (const auto& [node, c] : links_) drop(*c);
}

// --- the relay's actions

void guard::act() {
  const auto take = [this] {
    end_cancelled_repair();
    core_->take_actions(actions_);
  };
  for (take(); !actions_.empty(); take())
    for (const auto& a : std::exchange(actions_, {})) execute(a);
  if (world_.o.drives) share_kept_marks();
  if (world_.o.moves) move();
}

void guard::execute(const replication::action& a) {
  switch (a.what) {
    case kind::forward:
    case kind::flush:
      return forward(a);
    case kind::answer:
      return later(world_.takes(20), [this, op = a.op] { guest_.answered(op); });
    case kind::dial:
      return dial(a.replica);
    case kind::hang_up:
      for (const auto& s : core_->replica_statuses())
        if (s.node == a.replica)
          world_.note("host %d: disconnects from %d: %s", int(host_.id.value()),
                      int(a.replica.value()), s.why.c_str());
      if (const auto it = links_.find(a.replica); it != links_.end()) {
        it->second->is_open = false;
        links_.erase(it);
        late_.erase(a.replica);
      }
      return;
    case kind::list_changes:
      return list_changes(a);
    case kind::compare:
      return is_unreadable(a) ? void() : compare(a);
    case kind::verify:
      return verify(a);
    case kind::check_ranges:
    case kind::send_checksums:
      return run_checksums_job(a);
    case kind::copy_ranges:
      return is_unreadable(a) ? void() : replica(a);
    case kind::sync:
    case kind::write_stamp:
      return a.replica == host_.id ? write_own_stamp(a) : sync_or_stamp(a);
    case kind::mark_changed:
      return host_.file.announce(a.ranges);
    case kind::go_diskless:
      world_.note("host %d: the guest continues without its drive", int(host_.id.value()));
      ++world_.counts.diskless;
      is_holding_ = false;
      return later(1, [this] { guest_.release_requests(); });
    case kind::kill_guest:
      is_holding_ = true;
      return later(world_.takes(20 * ms), [this] {
        is_dead_ = true;
        guest_.runs() ? kill_guest() : ended(false);
      });
    case kind::begin_checksums:
      return begin_checksums();
    case kind::keep_checksums:
      host_.file.checksums = new_checksums_;
      return;
    case kind::look_up:
      return look_up(a);
    case kind::repair_local:
    case kind::repair_remote:
      return repair(a);
    case kind::pause_guest:
      check_no_writes_held();
      lets_run_ = false;
      return queue_qemu_command([this] { guest_.pause_guest(); });
    case kind::resume_guest:
      lets_run_ = true;
      return queue_qemu_command([this] { guest_.resume_guest(); });
    case kind::begin:
      lets_run_ = true;
      return queue_qemu_command(
          [this] { guest_.runs() || target_ ? guest_.resume_with_new_relay() : guest_.begin(); });
  }
}

/// Pausing QEMU now would block on a flush that is itself waiting for the cluster.
void guard::check_no_writes_held() const {
  for (const auto& s : core_->replica_statuses())
    if (s.status == replication::replica_status::mode::held)
      throw failure("no pause while writes wait", "for host " + std::to_string(s.node.value()));
}

/// QEMU executes its commands in order.
void guard::queue_qemu_command(task what) {
  const us takes = world_.guest_is_fast ? 500 : world_.takes(500);
  qemu_busy_until_ = std::max(qemu_busy_until_, world_.now() + takes);
  later(qemu_busy_until_ - world_.now(), std::move(what));
}

// --- connections

void guard::dial(node_id to) {
  auto c = std::make_shared<connection>();
  world_.connections.push_back(c);
  c->from = &host_;
  c->to = &world_.at(to);
  c->sender = number_;
  c->generation = core_->decided().generation;
  c->lost = [this, &on = host_, number = number_, to, which = c.get()] {
    if (on.lives(number)) link_lost(to, which, "the connection was closed");
  };
  links_[to] = c;
  const auto welcome = [this, &w = world_, c, &on = host_, number = number_, to] {
    if (w.o.marks && c->is_taken) c->to->file.load_map();
    const auto remote_stamp =
        c->to->file.trusted_stamp(w.o.environment_bug == mutant::copy_is_original);
    send_back(w, c, [this, c, &on, number, to, remote_stamp] {
      if (!on.lives(number) || !c->is_open) return;
      c->is_greeted = true;
      world_.note("host %d: connected to %d (stamp %d, %d)", int(on.id.value()), int(to.value()),
                  int(remote_stamp.generation), int(remote_stamp.status));
      core_->connected(to, remote_stamp, now_ms());
      act();
    });
  };
  send_there(world_, c, [c, welcome] { c->to->accept(c, welcome); });
  later(dial_timeout, [this, c, to] {
    if (!c->is_greeted) link_lost(to, c.get(), "it cannot be reached");
  });
}

void guard::link_lost(node_id to, const connection* which, const std::string& why) {
  const auto it = links_.find(to);
  if (is_frozen() || it == links_.end() || it->second.get() != which) return;
  it->second->is_open = false;
  links_.erase(it);
  late_.erase(to);
  core_->lost(to, why, now_ms());
  act();
}

void guard::send_keep_alive(world& w, const link& c, us until) {
  c->to->later(c->receiver, 500 * ms, [this, &w, c, until] {
    if (w.now() >= until) return;
    send_back(w, c, [this, c] {
      if (c->from->lives(c->sender) && c->is_open) core_->keepalive(c->to->id, now_ms());
    });
    send_keep_alive(w, c, until);
  });
}

us guard::sync_takes(const host& h) {
  return world_.now() < h.slow_until ? world_.chance.between(100 * ms, 5 * second)
                                     : world_.takes(3 * ms);
}

// --- jobs

std::vector<record> guard::read(replication::range_run ranges) const { return host_.read(ranges); }

replication::block_sum guard::sum_at(const cell_values& ranges, std::uint32_t index) const {
  const auto first = ranges.begin() + std::ptrdiff_t(index * cells_per_range);
  return world_.sum_of({first, first + cells_per_range});
}

/// A copy must not silently replace an intact range with the damage that was reported for it.
void guard::check_is_saved(const replication::action& a, const cell_values& data) const {
  const auto is_new = [&](const auto& r) { return r.node == a.replica && r.stamp == 0; };
  if (std::ranges::any_of(core_->decided().replicas, is_new) &&
      world_.at(a.replica).read(a.ranges) == cell_values(data.size()))
    return;  // it has nothing to lose
  for (const auto& d : core_->decided().differences)
    if (!a.saves && d.block - a.ranges.first < a.ranges.count && host_.file.has_flaw_in(d.block) &&
        !world_.at(a.replica).file.has_flaw_in(d.block) &&
        data != world_.at(a.replica).read(a.ranges))
      throw failure("the last good copy stays", "range " + std::to_string(d.block) + " on host " +
                                                    std::to_string(a.replica.value()));
}

void guard::forward(const replication::action& a) {
  if (a.what == kind::flush)
    return ask_for_flush(links_[a.replica],
                         [this, a](bool) { core_->flushed(a.replica, a.last_write, now_ms()); });
  const auto& r = guest_.at(a.op);
  const auto back = [this, a, is_flush = r.is_flush](bool) {
    if (!a.late) return core_->answered(a.replica, a.op, now_ms());
    if (is_flush) late_[a.replica].flushed();
    core_->arrived(a.replica, a.job, now_ms());
    send_late(a.replica);
  };
  task send = [this, a, back, c = links_[a.replica], first = r.first, count = r.count,
               what = r.what, ranges = guest_.ranges_of(r)] {
    ask(
        c, world_.takes(100),
        [first, count, what, ranges](host& h) {
          h.file.announce(ranges);
          for (auto i = first; i < first + count; ++i) h.file.cached[i] = what;
          return true;
        },
        back, a.late ? order::before_later_ones : order::any);
  };
  if (r.is_flush) send = [this, back, c = links_[a.replica]] { ask_for_flush(c, back); };
  if (!a.late) return send();
  late_[a.replica].put(std::move(send), r.is_flush);
  send_late(a.replica);
}

void guard::send_late(node_id to) {
  while (const auto next = late_[to].next()) (*next)();
}

// --- change maps

void guard::when_announced(replication::range_run ranges, task then) {
  host_.file.keep_change(ranges);
  if (host_.file.map->record(ranges)) return then();
  host_.save_intents(number_, [this, ranges, then] { when_announced(ranges, then); });
}

void guard::checkpoint() {
  if (!world_.has_disk || closing_ || hot_plugging_ || is_dead_ || host_.drive_failed ||
      has_lost_drive_ || host_.file.map->is_saving_periods)
    return;
  const replication::mark_id mark = core_->may_set_mark() ? world_.chance.next() | 1 : 0;
  if (mark != 0) host_.file.map->set_mark(mark);
  if (world_.o.environment_bug != mutant::mark_passes_writes)
    for (const auto ranges : guest_.local_writes()) (void)host_.file.map->record(ranges);
  host_.checkpoint(number_);
  // A real server performs writes in order. This one need not, so it ignores a mark that would pass
  // a write.
  const auto set_mark = [mark](host& h) {
    if (mark != 0 && h.in_flight == 1) h.file.map->set_mark(mark);
    h.checkpoint(h.daemon);
    return true;
  };
  for (const auto& [node, c] : links_) {
    if (!c->is_greeted) continue;
    late_[node].put(
        [this, to = c, set_mark] {
          ask(
              to, 1, set_mark, [](bool) {}, order::before_later_ones);
        },
        false);
    send_late(node);
  }
}

void guard::list_changes(const replication::action& a) {
  if (!world_.o.marks) return core_->finished(a.job, 0, now_ms());
  struct reply {
    replication::mark_id mark = 0;
    replication::range_runs runs;
    std::vector<record> contents;
  };
  ask(
      links_[a.replica], world_.takes(1 * ms),
      [marks = host_.file.map->marks()](host& h) {
        for (const auto mark : marks)
          if (auto runs = h.file.map->changes_since(mark)) return reply{mark, *runs, h.file.cached};
        return reply{};
      },
      [this, job = a.job](const reply& there) {
        if (auto runs = host_.file.map ? host_.file.map->changes_since(there.mark) : std::nullopt) {
          if (world_.o.environment_bug != mutant::one_sided_changes)
            runs = replication::merged(*runs, there.runs);
          check_equal_outside(*runs, host_.file.cached, there.contents);
          core_->narrow(job, *runs);
        }
        core_->finished(job, 0, now_ms());
      });
}

// --- comparing and copying

/// The local and the remote file are read at different moments.
void guard::compare(const replication::action& a) {
  const bool reads_first = world_.chance.one_in(2);
  ask(
      links_[a.replica], world_.takes(2 * ms),
      [ranges = a.ranges](host& h) { return h.can_read(ranges) ? h.read(ranges) : cell_values{}; },
      [this, a, reads_first, before = read(a.ranges)](const cell_values& there) {
        if (there.empty())
          return core_->finished(a.job, ~std::uint64_t{0} >> (64 - a.ranges.count), now_ms());
        const auto here = reads_first || host_.drive_failed ? before : read(a.ranges);
        const auto anomalies = check(a, here);
        auto differ = differences(here, there);
        for (std::uint32_t i = 0; i < a.ranges.count; ++i)
          if ((differ >> i & 1) != 0 &&
              !core_->found_difference(a.job, a.ranges.first + i, sum_at(here, i), sum_at(there, i),
                                       expectation_of(anomalies, a.ranges.first + i)))
            differ &= ~(std::uint64_t{1} << i);
        core_->finished(a.job, differ, now_ms());
        world_.maybe_strike(world_.at(a.replica));
      });
}

/// Like compare(), but the local read may take longer than the timeout for a silent replica.
void guard::verify(const replication::action& a) {
  if (!lets_run_)  // otherwise a guest that is still paused does not wait for this read
    guest_.count_copied_ranges(a.ranges.count);
  const bool reads_first = world_.chance.one_in(2);
  const bool is_slow = world_.reads_slowly && world_.chance.one_in(8);
  const us takes_here = is_slow ? world_.chance.between(1, 25) * second : world_.takes(1 * ms);
  const auto c = links_[a.replica];
  ask(
      c, world_.takes(2 * ms),
      [ranges = a.ranges](host& h) {
        return std::pair{h.read(ranges), cannot_read(h, ranges)};
      },
      [this, a, c, reads_first, takes_here, before = read(a.ranges)](const auto& there) {
        later(takes_here, [this, a, c, reads_first, before, there] {
          if (!c->is_open) return;
          const auto here = reads_first ? before : read(a.ranges);
          const replication::verify_result seen{.differ = differences(here, there.first),
                                                .unreadable_locally = cannot_read(host_, a.ranges),
                                                .unreadable_remotely = there.second,
                                                .local = sum_at(here, 0),
                                                .remote = sum_at(there.first, 0)};
          check(a, here);
          const bool records = a.records && !seen.unreadable_locally && !there.second;
          for (std::uint32_t i = 0; records && i < a.ranges.count; ++i)
            if (const auto kept = required_sum(a.ranges.first + i);
                kept != 0 && !last_decision_.chosen)
              new_checksums_.sums[a.ranges.first + i] = kept;
            else if ((seen.differ >> i & 1) == 0)
              new_checksums_.sums[a.ranges.first + i] = sum_at(here, i);
          core_->verify_finished(a.job, seen, now_ms());
          act();
          world_.maybe_strike(world_.at(a.replica));
        });
      });
}

/// The guest may write during the read, so the first half of the data is older than the second.
void guard::replica(const replication::action& a) {
  guest_.count_copied_ranges(a.ranges.count);
  later(world_.takes(world_.guest_is_fast ? 10 * ms : 500), [this, a, c = links_[a.replica],
                                                             before = read(a.ranges)] {
    if (!c->is_open) return;
    if (is_unreadable(a)) return;
    auto data = read(a.ranges);
    check_is_saved(a, data);
    std::copy(before.begin(), before.begin() + std::ptrdiff_t(before.size() / 2), data.begin());
    ask(
        c, world_.takes(1 * ms),
        [ranges = a.ranges, data](host& h) {
          if (h.file.stamp.status == replication::stamp::condition::complete)
            throw failure("partial replicas are marked", "on host " + std::to_string(h.id.value()));
          h.file.announce(ranges);
          h.file.write(ranges.first * cells_per_range, data);
          return true;
        },
        [this, a, data](bool) {
          check(a, data);
          core_->finished(a.job, 0, now_ms());
        });
  });
}

void guard::sync_or_stamp(const replication::action& a) {
  ask(
      links_[a.replica], sync_takes(world_.at(a.replica)),
      [a](host& h) {
        h.file.sync();
        if (a.what == kind::write_stamp) {
          h.file.stamp = a.mark;
          h.file.is_original = true;
        }
        return true;
      },
      [this, job = a.job](bool) { core_->finished(job, 0, now_ms()); });
}

void guard::write_own_stamp(const replication::action& a) {
  later(sync_takes(host_), [this, a] {
    if (fails([this] { core_->failed(host_.id, "input/output error", now_ms()); })) return;
    if (host_.file.stamp.generation != a.mark.generation) host_.file.sync();
    host_.file.stamp = a.mark;
    host_.file.is_original = true;
    core_->finished(a.job, 0, now_ms());
    act();
  });
}

}  // namespace blixard::sim::disks

// The nemesis injects faults: every 20 virtual milliseconds, it draws each fault with that fault's
// probability.
#include <algorithm>
#include <cerrno>

#include "tests/sim/world.hpp"

namespace blixard::sim {

// A VM keeps running and writing until its node's lease expires, even if the node's process is
// gone.
void world::let_guests_write() {
  for (auto& [id, m] : members_) {
    m.where.expire(now_);
    for (const auto vm : m.where.writing)
      if (m.where.running.contains(vm)) vm_data_.writes(vm, m.where.files);
  }
}

void world::nemesis() {
  if (healing_) return;
  let_guests_write();
  if (now_ >= cut_until_) cuts_.clear();
  constexpr std::array rounds{
      fault::partition, fault::oneway,       fault::ring,       fault::bridge,
      fault::flapping,  fault::crash,        fault::power_call, fault::kill,
      fault::power_cut, fault::pause,        fault::sync_error, fault::disk_full,
      fault::rot_log,   fault::rot_snapshot, fault::lost_write, fault::misdirected,
      fault::transfer,  fault::membership,   fault::clock_jump, fault::stall,
      fault::lost_disk, fault::lease_edge,   fault::comeback};
  for (const auto f : rounds)
    if (dice_.chance(probability(f))) strike(f);
  for (const auto f :
       {fault::planned_stop, fault::old_copy, fault::all_copies, fault::recover, fault::restore,
        fault::moved, fault::all_moved, fault::update, fault::failover, fault::wrong_clock})
    if (probability(f) != 0 && dice_.chance(probability(f))) strike(f);
  if (comeback_.now != comeback::stage::none) advance_comeback();
  for (auto& [id, m] : members_)
    if (m.process && m.process->gone() && !is_other_damaged(m)) stop(m, false);
  if (settings_.core.reads == raft::read_mode::lease) probe_reads();
  later(20 * ms, [this] { nemesis(); });
}

// Sends a read to every node that considers itself the leader. This exposes a lease that is trusted
// for too long, even if no client happens to read there.
void world::probe_reads() {
  for (auto& [id, m] : members_)
    if (m.process && m.process->core().is_leader() && now_ >= m.paused_until)
      run_now(id, [](driver& d) { d.probe_read(); });
}

void world::probe_often(std::uint64_t until) {
  if (healing_ || now_ >= until) return;
  probe_reads();
  later(1 * ms, [this, until] { probe_often(until); });
}

// The worst case for clock drift: a leader with a slow clock is cut off from followers with fast
// clocks. They elect a new leader as early as they can, while clients still reach the old one.
void world::isolate_slowest_leader() {
  auto* lead = leader();
  if (!slowest_ || lead == nullptr) return;
  if (lead->core().id() != slowest_)
    return run_now(lead->core().id(), [to = slowest_](driver& d) { d.transfer(to); });
  cuts_.clear();
  isolate(slowest_);
  cut_until_ = now_ + 300 * ms;
  later(80 * ms, [this, until = cut_until_] { probe_often(until); });
}

void world::cut_power() {
  for (auto& [id, each] : members_)
    if (each.process) stop(each, true);
}

void world::cut_links(fault f) {
  if (f == fault::oneway) return cut_one_way();
  if (f == fault::ring) return cut_ring();
  if (f == fault::bridge) return cut_bridge();
  if (f == fault::flapping) return flap();
  split();
}

/// Injects a fault that loses a disk or reverts to older data. If the fault needs a copy or backup,
/// one occurrence creates it and a later one uses it.
void world::inject_data_loss(member& m, fault f) {
  if (f == fault::lost_disk) return lose_disk();
  if (f == fault::recover) return recover();
  if (f == fault::restore) return backup_.file.empty() ? take_backup() : restore();
  if (!m.older) return save_disk_copy(m);
  f == fault::old_copy ? restore_older_copy(m) : restore_all_from_copies(m);
}

/// Injects a fault that is an operator's action.
void world::operate(member& m, fault f) {
  if (f == fault::planned_stop) return stop_soon(m);
  if (f == fault::failover) return change_failover(m);
  if (f == fault::moved) return change_address(m);
  if (f == fault::all_moved) return change_all_addresses();
  if (f == fault::update) return update();
  if (f == fault::comeback) return begin_comeback();
  f == fault::transfer ? transfer_leadership() : change_membership();
}

void world::hit_disk(member& m, fault f) {
  if (f == fault::sync_error) return fail_sync(m);
  if (f == fault::disk_full) return fill_disk(m);
  if (f != fault::power_call) return corrupt_disk(m, f);
  if (!m.where.corrupted) m.where.disk.lose_power_in(1 + dice_.below(10));
}

void world::strike(fault f) {
  auto* m = random_running_member();
  if (m == nullptr) return;
  switch (f) {
    case fault::partition:
    case fault::oneway:
    case fault::ring:
    case fault::bridge:
    case fault::flapping:
    case fault::lease_edge:
      return f == fault::lease_edge ? isolate_slowest_leader() : cut_links(f);
    case fault::power_call:
    case fault::sync_error:
    case fault::disk_full:
    case fault::rot_log:
    case fault::rot_snapshot:
    case fault::lost_write:
    case fault::misdirected:
      return hit_disk(*m, f);
    case fault::clock_jump:
    case fault::wrong_clock:
      return f == fault::clock_jump ? jump_clock(*m) : step_wall_clock();
    case fault::crash:
    case fault::kill:
      // Every second kill is a clean exit, in which the log thread flushes its hints.
      if (f == fault::kill && m->where.starts % 2 == 0) m->process->flush_hints();
      return stop(*m, f == fault::crash);
    case fault::power_cut:
    case fault::pause:
    case fault::stall:
      return f == fault::power_cut ? cut_power() : f == fault::pause ? pause(*m) : stall(*m);
    case fault::lost_disk:
    case fault::old_copy:
    case fault::all_copies:
    case fault::recover:
    case fault::restore:
      return inject_data_loss(*m, f);
    case fault::planned_stop:
    case fault::failover:
    case fault::moved:
    case fault::all_moved:
    case fault::update:
    case fault::comeback:
    case fault::transfer:
    case fault::membership:
      return operate(*m, f);
    case fault::loss:
    case fault::duplicate:
    case fault::delay:
    case fault::slow_disk:
    case fault::torn:
    case fault::drift:
    case fault::lease_reads:
    case fault::ranks:
    case fault::reorder:
    case fault::short_reign:
    case fault::split_change:
    case fault::snapshots:
    case fault::chunk_loss:
    case fault::chunk_stop:
    case fault::witnesses:
    case fault::returned_to:
    case fault::hardware:
    case fault::permissions:
    case fault::policies:
    case fault::tasks:
    case fault::suspends:
    case fault::jobs:
      return;  // these are injected elsewhere, or chosen once per seed
  }
}

// Stops a node and schedules its restart. If `power` is true, the host loses power, and with it its
// VMs and some unsynced writes: either all after some point, or arbitrary sectors. Otherwise only
// the process exits.
//
// A corrupted disk always loses power, because the corruption only shows afterwards. Its hints are
// flushed first, since the log marks its last entry as durable up to half a second late
// (runtime/consensus/storage/README.md, "Known limit").
void world::stop(member& m, bool power) {
  const auto id = m.where.id;
  // A removed node is restarted while another disk is lost, because a majority may need it.
  const bool gone = m.process && m.process->gone() && !is_other_damaged(m);
  m.where.disk.lose_write(0);
  m.where.disk.misdirect_write(0);
  m.where.disk.fail_sync(0, 0);
  if (m.where.corrupted) {
    power = true;
    if (m.process && m.where.disk.has_power()) m.process->flush_hints();
  }
  trace(power ? "crash" : "kill", id, m.where.disk.pending(), now_);
  ++counts_.crashes;
  ++m.incarnation;
  m.process.reset();  // removes an unfinished file, during which the power may fail
  m.held.clear();
  if (power || !m.where.disk.has_power()) {
    m.where.stop_vms();
    if (dice_.chance(probability(fault::torn)))
      m.where.disk.crash();
    else
      m.where.disk.crash_keeping_first(dice_.below(m.where.disk.pending() + 1));
  } else {
    m.where.disk.kill_process();
  }
  m.left = gone;
  if (gone) return;  // a removed node stays down, as in the product
  later(dice_.below(dice_.one_in(4) ? 1500 * ms : 200 * ms),
        [this, id, incarnation = m.incarnation] {
          if (members_.at(id).incarnation == incarnation) start(id);
        });
}

// A planned stop: the node requests a longer lease, and then stops whether or not it was granted.
void world::stop_soon(member& m) {
  trace("plan", m.where.id, 0, 0);
  run_now(m.where.id, [](driver& d) { d.ask_for_longer_lease(); });
  later(dice_.below(200 * ms), [this, &m, incarnation = m.incarnation] {
    if (m.incarnation == incarnation && m.process && !healing_) stop(m, false);
  });
}

// Lengthens or shortens the leases. They are shortened while a node is down, as operators tend to
// do, so that the node restarts without knowing of the change.
void world::change_failover(member& m) {
  auto* lead = leader();
  if (lead == nullptr) return;
  const bool shortens = lead->machine().usual_lease_seconds() != 0;
  if (shortens && !dice_.one_in(3)) return;
  trace("failover", m.where.id, shortens ? 0 : 1, 0);
  const auto at = lead->core().id();
  if (shortens && m.where.id != at) stop(m, false);
  run_now(at, [shortens](driver& d) { d.set_failover(shortens ? 8 : 9); });
}

// Tries to have a VM placed on a returning node before that node has applied its own registration.
// The node then learns of both together, and must not mistake its frozen run of the VM for the new
// one.
void world::registers(const site& where) {
  const auto how_often = probability(fault::returned_to);
  if (how_often == 0 || where.frozen.empty() || !dice_.chance(how_often)) return;
  later(0, [this, &m = members_.at(where.id)] {
    auto* lead = leader();
    if (healing_ || lead == nullptr || !m.process) return;
    const auto at = lead->core().id();
    for (auto& [id, successor] : members_) {
      const auto node = lead->machine().node(id);
      const auto runs_there = [&there = successor.where](auto vm) { return there.runs(vm); };
      if (id == at || id == m.where.id || !node || !successor.process ||
          std::ranges::none_of(m.where.frozen, runs_there))
        continue;
      pause(m);
      stop(successor, true);
      return run_now(at, [node](driver& d) { d.report_down(*node); });
    }
  });
}

void world::end_process(member& m) {
  trace("end", m.where.id, m.where.disk.has_power() ? 1 : 0, 0);
  stop(m, !m.where.disk.has_power());
}

bool world::is_other_damaged(const member& m) const {
  return std::ranges::any_of(members_, [&](const auto& each) {
    const auto& [id, o] = each;
    return id != m.where.id && o.where.generation == m.where.generation &&
           (o.where.corrupted || o.where.lost || (o.left && is_voter_anywhere(id)) ||
            (o.process && o.process->core().recovering()));
  });
}

// Returns true if some running node still counts this node as a voter.
bool world::is_voter_anywhere(node_id id) const {
  return std::ranges::any_of(members_, [&](const auto& each) {
    return each.second.process && each.second.process->core().configuration().is_voter(id);
  });
}

// With witnesses, only a witness may be damaged, because the leader's disk can be the only one with
// the data of a committed entry. With one or two voters, no disk may be damaged.
bool world::may_be_damaged(const member& m) const {
  const auto is_small = [](const auto& each) {
    if (!each.second.process) return false;
    const auto voters = each.second.process->core().configuration().voters.size();
    return voters == 1 || voters == 2;
  };
  return (!witnesses_ || m.where.witness) && std::ranges::none_of(members_, is_small);
}

// Corrupts a disk. No other disk is damaged until a restart has repaired this one.
void world::corrupt_disk(member& m, fault how) {
  if (is_other_damaged(m) || !may_be_damaged(m)) return;
  auto& disk = m.where.disk;
  if (how == fault::rot_log && !disk.rot("/data/wal")) return;
  if (how == fault::rot_snapshot && !disk.rot("/data/snap")) return;
  if (how == fault::lost_write) disk.lose_write(1 + dice_.below(20));
  if (how == fault::misdirected) disk.misdirect_write(1 + dice_.below(20));
  m.where.corrupted = true;
  disk.lose_power_in(0);
  trace(to_string(how).data(), m.where.id, 0, 0);
}

void world::fail_sync(member& m) {
  auto forgetful = settings_.disk;
  forgetful.failed_sync_forgets = dice_.one_in(2);
  m.where.disk.set_faults(forgetful);
  m.where.disk.fail_sync(1 + dice_.below(3), EIO);
}

void world::fill_disk(member& m) {
  auto full = settings_.disk;
  const auto left = dice_.below(4096);
  if (full.capacity_bytes == 0) full.capacity_bytes = m.where.disk.used() + left;
  full.taken_bytes = full.capacity_bytes - m.where.disk.used() - left;
  m.where.disk.set_faults(full);
  // A node with reserved space can recover unaided, so its disk may stay full for longer.
  const auto length = dice_.below((settings_.reserve_bytes != 0 ? 8000 : 800) * ms);
  trace("full", m.where.id, length, 0);
  later(length, [this, &m] { m.where.disk.set_faults(settings_.disk); });
}

// Allows at most one jump per second, because node leases assume a bound on clock differences.
void world::jump_clock(member& m) {
  if (now_ < jumped_at_ + 1000 * ms) return;
  jumped_at_ = now_;
  const auto length = dice_.below(40 * ms);
  m.where.clock.base += length;
  trace("jump", m.where.id, length, 0);
}

void world::cut_between(node_id a, node_id b) {
  cuts_.insert({a, b});
  cuts_.insert({b, a});
}

void world::cut_ring() {
  cuts_.clear();
  std::vector<node_id> order;
  for (const auto& [id, m] : members_)
    order.insert(order.begin() + static_cast<std::ptrdiff_t>(dice_.below(order.size() + 1)), id);
  const auto n = order.size();
  for (std::size_t i = 0; i < n; ++i)
    for (std::size_t j = i + 1; j < n; ++j)
      if (j != i + 1 && !(n > 3 && i == 0 && j + 1 == n)) cut_between(order[i], order[j]);
  cut_until_ = now_ + dice_.below(2000 * ms);
  trace("ring", order.front(), n, cut_until_);
}

void world::cut_bridge() {
  cuts_.clear();
  const auto bridge = random_running_member()->where.id;
  std::vector<node_id> halves[2];
  for (const auto& [id, m] : members_)
    if (id != bridge) halves[dice_.below(2)].push_back(id);
  for (const auto a : halves[0])
    for (const auto b : halves[1]) cut_between(a, b);
  cut_until_ = now_ + dice_.below(2000 * ms);
  trace("bridge", bridge, halves[0].size(), cut_until_);
}

void world::flap() {
  const auto* a = random_running_member();
  const auto* b = random_running_member();
  if (a == b) return;
  flapping_ = {a->where.id, b->where.id, dice_.between(10 * ms, 150 * ms),
               now_ + dice_.below(2000 * ms)};
  trace("flapping", flapping_.a, flapping_.b.value(), flapping_.until);
}

void world::split() {
  cuts_.clear();
  std::vector<node_id> left;
  std::vector<node_id> right;
  const auto* lead = dice_.one_in(2) ? leader() : nullptr;  // often isolate the leader,
  // sometimes with one other node
  const auto* companion = dice_.one_in(3) ? random_running_member() : nullptr;
  for (const auto& [id, m] : members_) {
    const bool is_left =
        lead != nullptr ? lead->core().id() == id || companion == &m : dice_.one_in(2);
    (is_left ? left : right).push_back(id);
  }
  for (const auto a : left)
    for (const auto b : right) cut_between(a, b);
  cut_until_ = now_ + dice_.below(2000 * ms);
  trace("split", {}, left.size(), right.size());
}

void world::cut_one_way() {
  const auto* a = random_running_member();
  const auto* b = random_running_member();
  if (a == b) return;
  cuts_.insert({a->where.id, b->where.id});
  cut_until_ = std::max(cut_until_, now_ + dice_.below(1500 * ms));
  trace("oneway", a->where.id, b->where.id.value(), cut_until_);
}

bool world::is_cut(node_id from, node_id to) const {
  const auto& f = flapping_;
  const bool on_it = (from == f.a && to == f.b) || (from == f.b && to == f.a);
  if (on_it && now_ < f.until && now_ / f.period % 2 == 0) return true;
  return is_isolated_for_comeback(from) != is_isolated_for_comeback(to) ||
         cuts_.contains({from, to});
}

void world::pause(member& m) {
  if (now_ < m.paused_until) return;
  const auto length = dice_.below(1000 * ms);
  m.paused_until = now_ + length;
  trace("pause", m.where.id, length, 0);
  later(length, [&m, incarnation = m.incarnation] {
    if (m.incarnation != incarnation) return;
    for (auto held = std::exchange(m.held, {}); auto& what : held) what();
  });
}

void world::isolate(node_id id) {
  for (const auto& [other, m] : members_)
    if (other != id) cut_between(id, other);
  cut_until_ = std::max(cut_until_, now_ + dice_.below(1500 * ms));
  trace("isolate", id, cut_until_, 0);
}

// Stalls the state machine, as a large backlog or a snapshot would.
void world::stall(member& m) {
  m.stalled_until = now_ + dice_.below(2000 * ms);
  trace("stall", m.where.id, m.stalled_until, 0);
}

// Transfers leadership. Sometimes the old leader is cut off before it learns of its successor.
void world::transfer_leadership() {
  auto* lead = leader();
  const auto* to = random_running_member();
  if (lead == nullptr || to == nullptr) return;
  trace("transfer", lead->core().id(), to->where.id.value(), 0);
  const auto from = lead->core().id();
  run_now(from, [to = to->where.id](driver& d) { d.transfer(to); });
  if (dice_.one_in(4))
    later(dice_.below(2 * ms), [this, from] { healing_ ? void() : isolate(from); });
}

// Grows or shrinks the cluster between three and seven members, one node at a time or by joint
// consensus (Raft thesis, section 4.3). New nodes have new ids and empty disks.
void world::change_membership() {
  auto* lead = leader();
  if (lead == nullptr) return;
  const auto from = lead->core().id();
  const auto& conf = lead->core().configuration();
  const auto size = conf.voters.size() + conf.learners.size();
  ++counts_.members_changed;
  if (dice_.one_in(4)) return replace_members(from, conf.voters);
  if (size < 7 && (size <= 3 || dice_.one_in(2))) {
    const bool witness = witnesses_ && dice_.one_in(3) && count_witnesses(conf.voters) < size / 2;
    const auto id = new_member(witness);
    return ask_change(
        from, {.changes = {{witness ? raft::conf_op::witness : raft::conf_op::learner, id}}});
  }
  if (conf.voters.size() <= 3) return;
  const auto victim = conf.voters[dice_.below(conf.voters.size())];
  trace("remove", victim, size, 0);
  run_now(from, [victim](driver& d) { d.remove(victim); });
  split_after_change();
}

std::size_t world::count_witnesses(const std::vector<node_id>& ids) const {
  return static_cast<std::size_t>(
      std::ranges::count_if(ids, [&](node_id id) { return members_.at(id).where.witness; }));
}

// Replaces one or two voters with new nodes of the same kind, in a single change.
void world::replace_members(node_id lead, const std::vector<node_id>& voters) {
  auto left = voters;
  std::vector<raft::conf_change::single> changes;
  for (auto n = dice_.between(1, 2); n > 0 && left.size() > 1; --n) {
    const auto at = left.begin() + static_cast<std::ptrdiff_t>(dice_.below(left.size()));
    const bool witness = members_.at(*at).where.witness;
    changes.push_back({raft::conf_op::remove, *at});
    changes.push_back(
        {witness ? raft::conf_op::witness : raft::conf_op::voter, new_member(witness)});
    left.erase(at);
  }
  if (changes.empty()) return;
  trace("replace", lead, changes.size(), 0);
  ask_change(lead, {.changes = std::move(changes)});
}

// Creates a node with a new, empty disk and starts it immediately.
node_id world::new_member(bool witness) {
  const node_id id{next_id_++};
  const bool old = are_programs_old();
  auto& m = members_.add(id, id, dice_.next());
  m.where.disk.set_faults(settings_.disk);
  m.where.clock.base = 1'000'000 * ms + dice_.below(1'000'000) * ms;
  if (drifts_) m.where.clock.rate_ppm = draw_rate(id);
  m.where.witness = witness;
  if (!witness && old) m.where.level = m.where.announced_level = limits::level_min;
  assign_to_newest_cluster(m.where);
  m.where.ticket = admission{};
  start(id);
  trace("new", id, witness ? 1 : 0, 0);
  return id;
}

// Proposes a membership change. The state machine learns only the address of the last new node.
void world::ask_change(node_id lead, raft::conf_change change) {
  const auto newest = change.changes.back();
  if (newest.op != raft::conf_op::remove) change.context = context_of(newest.node);
  run_now(lead, [c = std::move(change)](driver& d) { d.change_membership(c); });
  split_after_change();
}

void world::split_after_change() {
  if (dice_.chance(probability(fault::split_change)))
    later(dice_.below(30 * ms), [this] { healing_ ? void() : split(); });
}

world::member* world::random_running_member() {
  std::vector<member*> up;
  for (auto& [id, m] : members_)
    if (m.process) up.push_back(&m);
  return up.empty() ? nullptr : up[dice_.below(up.size())];
}

}  // namespace blixard::sim

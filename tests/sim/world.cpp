#include "tests/sim/world.hpp"

#include <algorithm>
#include <cstring>

#include "messages/check.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/net/transport/handshake.hpp"
#include "tests/sim/models/clock_model.hpp"
#include "tests/sim/models/hardware_model.hpp"
#include "tests/sim/models/policy_model.hpp"
#include "tests/sim/models/task_model.hpp"

namespace blixard::sim {
namespace {

constexpr std::uint32_t client_count = 6;
constexpr std::uint64_t time_limit = 20'000 * ms;

}  // namespace

world::world(const options& o) : options_(o), dice_(o.seed), probabilities_(draw_probabilities(o)) {
  recent_.resize(options_.events);
  choose_parameters();
  if (o.lasting) use_real_timings();
  bootstrap_cluster();
  clients_ = std::make_unique<clients>(dice_.next(), client_count, o.ops, initial_nodes_);
  client_wakes_.resize(client_count, 0);
  for (std::uint32_t c = 0; c < client_count; ++c)
    later(dice_.below(500 * ms), [this, c] { run_client(c); });
  if (!o.lasting) later(20 * ms, [this] { nemesis(); });
  if (addresses_change_) search_for_peers();
  if (settings_.permissions) begin_with_permissions();
  if (settings_.tasks != 0) tasks_ = std::make_shared<task_model>();
}

// ---------------------------------------------------------------- the start

void world::choose_parameters() {
  auto& c = settings_.core;
  settings_.driver_bug = options_.driver_bug;
  c.election_min_ticks = 15;
  c.election_max_ticks = 30;
  c.heartbeat_ticks = 5;
  c.forward = false;
  c.check_quorum = !dice_.one_in(4);
  // With neither of the two, a removed node can keep disrupting the others (Raft thesis, 4.2.3).
  c.prevote = !c.check_quorum || !dice_.one_in(4);
  c.max_inflight_msgs = dice_.one_in(4) ? 2 : 64;
  c.max_inflight_bytes = dice_.one_in(4) ? 256 : 0;
  c.max_msg_bytes = dice_.one_in(3) ? (dice_.one_in(2) ? 1 : dice_.between(20, 100)) : 0;
  c.max_committed_bytes = dice_.one_in(4) ? 200 : 0;
  c.max_uncommitted_bytes = dice_.one_in(8) ? 500 : 0;
  // These depend on the seed's value instead of a random draw, so that adding one leaves the
  // histories of all other seeds unchanged.
  c.awaits_syncs = options_.seed % 5 != 0;  // as in the product; raftlab runs without it
  c.quorum_loss_ticks = options_.seed % 3 == 0 ? 0 : 45;
  if (options_.seed % 16 == 10) c.max_unsynced_bytes = 200;
  if (options_.seed % 16 == 11) settings_.snapshot_log_bytes = 1'000;
  choose_snapshot_settings();
  settings_.segment_bytes = dice_.one_in(2) ? 4096 : 32'768;
  settings_.disk.pads_appends = options_.seed % 7 < 4;  // with or without direct I/O
  if (options_.seed % 16 == 12) choose_small_disks();
  settings_.ranks = dice_.chance(probability(fault::ranks));
  if (dice_.chance(probability(fault::lease_reads))) {
    c.check_quorum = c.prevote = true;
    c.reads = raft::read_mode::lease;
    c.clock_drift_percent = 25;  // covers clocks that are up to 10 % fast or slow
    c.promise_ticks = c.election_min_ticks;
    // One tick can come immediately, and a clock jump can bring a second one forward.
    c.promise_slack_ticks = 2;
  }
  addresses_change_ = probability(fault::moved) != 0 || probability(fault::all_moved) != 0;
  settings_.permissions = probability(fault::permissions) != 0;
  settings_.tasks = probability(fault::tasks);
  settings_.policies = probability(fault::policies);
  // The permissions and task models do not handle policies.
  if (settings_.policies != 0 && settings_.tasks == 0 && !settings_.permissions)
    settings_.policy_checks = std::make_shared<policy_model>();
  // They do not handle CDs either.
  settings_.hardware = probability(fault::hardware);
  if (settings_.hardware != 0 && settings_.tasks == 0 && !settings_.permissions)
    settings_.hardware_checks = std::make_shared<hardware_model>();
  settings_.suspends = probability(fault::suspends);
  // Nor do they handle steps of the time.
  settings_.jobs = settings_.permissions ? 0 : probability(fault::jobs);
  if (settings_.policy_checks || settings_.jobs != 0)
    settings_.clock_checks = std::make_shared<clock_model>();
  settings_.adaptive_window = options_.seed % 2 == 0;
  c.learner_ticks = options_.seed % 4 < 2 ? c.heartbeat_ticks : 0;
  settings_.voters = options_.seed % 4 == 1 ? 3 : 5;
  initial_nodes_ = options_.nodes != 0 ? options_.nodes : dice_.one_in(3) ? 5 : 3;
  if (options_.lasting && options_.nodes == 0 && options_.seed % 4 == 3)
    initial_nodes_ = dice_.between(3, 5);  // for bad links between an even number of voters too
}

// Makes the disks so small that the log alone fills them, and only lack of space triggers a
// snapshot. Healing does not enlarge them.
void world::choose_small_disks() {
  auto& s = settings_;
  s.segment_bytes = 4096;
  s.snapshot_entries = 1'000'000;
  s.reserve_bytes = 24 * 1024;
  s.disk.capacity_bytes = 1024 * 1024;
  s.disk.taken_bytes = s.disk.capacity_bytes - dice_.between(128, 256) * 1024;
}

// Without the `snapshots` fault, snapshots are rare and have few chunks, as on a quiet node. With
// it they are frequent, almost none of the log is kept, and each has many chunks, several of which
// are in flight together.
void world::choose_snapshot_settings() {
  const bool often = dice_.chance(probability(fault::snapshots));
  auto& s = settings_;
  s.snapshot_entries = often ? dice_.between(5, 30) : dice_.between(30, 150);
  s.packed_snapshots = dice_.one_in(8);
  s.snapshot_rate = dice_.one_in(3) ? dice_.between(10'000, 100'000) : 0;
  s.silent_ns = dice_.between(300, 1000) * ms;
  const auto kept = often ? dice_.below(5) : dice_.below(40);
  s.log = {.keep = {.always = kept, .most = kept + dice_.below(200)},
           .most_bytes = dice_.between(1'000, 30'000),
           .least_bytes = dice_.below(1'000)};
  s.chunks = {.chunk_bytes = often ? dice_.between(64, 512) : dice_.between(256, 4096),
              .window_bytes = 0,
              .repeat_ns = dice_.between(30, 150) * ms,
              .stalled_ns = dice_.between(600, 2000) * ms};
  s.chunks.window_bytes = s.chunks.chunk_bytes * dice_.between(1, 8);
}

// Every initial node starts with the same snapshot: an empty state at index 1.
void world::bootstrap_cluster() {
  constexpr std::uint64_t initial_voters_max = 9;  // further nodes start as learners
  add_cluster(cluster_id{1}, {}, false);
  state::machine empty;
  empty.apply(entry{.term = term{1}, .index = log_index{1}});
  snapshot first{.index = log_index{1}, .term = term{1}};
  const auto voting = std::min<std::uint64_t>(initial_nodes_, initial_voters_max);
  for (std::uint64_t id = 1; id <= initial_nodes_; ++id)
    (id <= voting ? first.conf.voters : first.conf.learners).emplace_back(id);
  first.data = empty.view().encode({cluster_id{1}, first.conf});
  witnesses_ = dice_.chance(probability(fault::witnesses));
  // The last nodes become witnesses. They are a minority, so that (nearly) every majority includes
  // a node with data.
  const auto without_data = !witnesses_ ? 0 : dice_.between(1, voting / 2);
  for (auto id = voting - without_data + 1; id <= voting; ++id)
    first.conf.witnesses.emplace_back(id);
  const hard_state hard{term{1}, {}, log_index{1}};
  drifts_ = dice_.chance(probability(fault::drift));
  if (drifts_ && settings_.core.reads == raft::read_mode::lease && dice_.one_in(2))
    slowest_ = node_id{1 + dice_.below(2)};  // node 3 does not use lease reads
  for (std::uint64_t id = 1; id <= initial_nodes_; ++id) {
    auto& m = members_.add(node_id{id}, node_id{id}, dice_.next());
    m.where.disk.set_faults(settings_.disk);
    m.where.clock.base = 1'000'000 * ms + dice_.below(1'000'000) * ms;
    if (drifts_) m.where.clock.rate_ppm = draw_rate(node_id{id});
    // Syncs of a tick or more enable further election rules.
    if (!options_.lasting && options_.seed % 7 == 3) m.where.sync_ns = tick_ns;
    m.where.eager = slowest_ && node_id{id} != slowest_;
    m.where.witness = first.conf.is_witness(node_id{id});
    if (probability(fault::update) != 0 && !m.where.witness)
      m.where.level = m.where.announced_level = limits::level_min;
    assign_to_newest_cluster(m.where);
    auto opened = storage::store::open(m.where.disk, "/data",
                                       {.owner = {node_id{id}, cluster_id{1}},
                                        .segment_bytes = settings_.segment_bytes,
                                        .reserve_bytes = settings_.reserve_bytes});
    if (!opened) throw failure("storage", opened.error().message);
    const storage::persist_batch batch{
        .seq = persist_seq{1}, .snap = &first, .entries = {}, .hard = hard};
    if (!opened->disk->write({&batch, 1}) || !opened->disk->sync())
      throw failure("storage", "the first snapshot cannot be written");
    m.where.durable.take(batch);
    opened->disk.reset();
    start(node_id{id});
  }
  next_id_ = initial_nodes_ + 1;
}

// Chooses a clock rate, often at the limit of the allowed drift. In some seeds one clock is as slow
// as allowed and all others are as fast as allowed.
std::uint64_t world::draw_rate(node_id id) {
  constexpr std::uint64_t slow = 900'000;
  constexpr std::uint64_t fast = 1'100'000;
  if (slowest_) return id == slowest_ ? slow : fast;
  if (dice_.one_in(2)) return dice_.between(slow, fast);
  return dice_.one_in(2) ? slow : fast;
}

void world::start(node_id id) {
  auto& m = members_.at(id);
  ++m.incarnation;
  m.paused_until = 0;
  m.depose_after_index = log_index{UINT64_MAX};
  m.held.clear();
  m.links.clear();
  m.must_end = false;
  m.where.announced_level = std::max(m.where.announced_level, m.where.level);
  checks(m.where).started(id);
  try {
    m.process = std::make_unique<driver>(m.where, *this);
  } catch (const process_ended&) {
    return end_process(m);
  } catch (const not_admitted&) {
    m.where.disk.kill_process();
    return start_joining(m);
  } catch (const half_recovered&) {
    // The first snapshot of a recovered cluster is damaged, and the previous snapshot belongs to
    // the former cluster. The product exits with code 6, and an operator rejoins the node.
    m.where.disk.kill_process();
    return join_newest_cluster(m);
  }
  // The restart has read the disk and found no damage that still needs repair.
  if (!m.process->core().status().recovering) m.where.corrupted = m.where.lost = false;
  trace("start", id, m.process->core().current_term().value(),
        m.process->core().log().last().value());
  schedule_tick(id, m.incarnation);
}

// ---------------------------------------------------------------- time

// Reserves the slot for an event. Most new events are due before most queued ones, so a sorted list
// is faster than a heap. Events that are due at the same time run in insertion order.
action& world::place(std::uint64_t time) {
  if (free_runs_.empty()) {
    free_runs_.push_back(static_cast<std::uint32_t>(runs_.size()));
    runs_.emplace_back();
  }
  const auto slot = free_runs_.back();
  free_runs_.pop_back();
  auto at = events_.size();
  events_.emplace_back();
  for (; at > 0 && events_[at - 1].time <= time; --at) events_[at] = events_[at - 1];
  events_[at] = {time, slot};
  return runs_[slot];
}

void world::step() {
  const auto e = events_.back();
  events_.pop_back();
  now_ = e.time;
  ++counts_.events;
  auto& run = runs_[e.slot];
  run();
  run.clear();
  free_runs_.push_back(e.slot);
}

void world::depose_after_commit(member& m) {
  m.depose_after_index = log_index{UINT64_MAX};
  if (!healing_ && m.process->core().is_leader()) depose(m);
}

// A tick that falls into a pause is dropped, as with a timer that does not catch up.
void world::schedule_tick(node_id id, std::uint64_t incarnation) {
  auto& m = members_.at(id);
  const auto period = tick_ns / 1000 * 1'000'000 / m.where.clock.rate_ppm * 1000;
  later(period, [this, &m, id, incarnation] {
    if (m.incarnation != incarnation || !m.process) return;
    if (now_ >= m.paused_until) guarded(m, incarnation, [](driver& d) { d.tick(); });
    if (m.incarnation == incarnation) schedule_tick(id, incarnation);
  });
}

void world::wake(node_id id, turn what) {
  std::uint64_t delay = dice_.below(what == turn::machine ? 500 * us : 3 * ms);
  if (what != turn::machine && !healing_ && dice_.chance(probability(fault::slow_disk)))
    delay = dice_.below(100 * ms);
  if (const auto until = members_.at(id).stalled_until; what == turn::machine && now_ < until)
    delay = until - now_;
  on_node(id, delay, [what](driver& d) { d.on_turn(what); });
}

// ---------------------------------------------------------------- network

void world::transmit(node_id from, node_id to, bool bulk) {
  auto& pumping = members_.at(from).pumping;
  const auto at = 2 * to.value() + (bulk ? 1 : 0);
  if (pumping.size() <= at) pumping.resize(at + 2);
  if (std::exchange(pumping[at], 1) != 0) return;
  later(dice_.below(100 * us), [this, from, to, bulk] { pump(from, to, bulk); });
}

// Sends up to four frames of a lane, the most urgent first.
void world::pump(node_id from, node_id to, bool bulk) {
  auto& m = members_.at(from);
  m.pumping[2 * to.value() + (bulk ? 1 : 0)] = 0;
  if (!m.process || now_ < m.paused_until) return;
  auto& lane = m.process->lane(to, bulk);
  for (int n = 0; n < 4; ++n) {
    auto item = lane.pop();
    if (!item) return;
    deliver(std::move(item->value));
  }
  if (!lane.empty()) transmit(from, to, bulk);
}

// Sometimes stops the sender or the receiver right after a snapshot chunk.
void world::chunk_arrived(node_id from, node_id to) {
  if (healing_ || !dice_.chance(probability(fault::chunk_stop))) return;
  auto& m = members_.at(dice_.one_in(2) ? from : to);
  if (m.process) stop(m, dice_.one_in(2));
}

void world::deliver(wire&& w) {
  auto* to = members_.find(w.to);
  if (to == nullptr || (addresses_change_ && !can_reach(members_.at(w.from), *to))) return;
  if (!to->process || is_cut(w.from, w.to)) return;
  int copies = 1;
  std::uint64_t delay = 100 * us + dice_.below(dice_.one_in(8) ? 5 * ms : 500 * us);
  if (!healing_) {
    if (dice_.chance(probability(fault::loss))) return;
    if (w.bulk && dice_.chance(probability(fault::chunk_loss))) return;
    if (dice_.chance(probability(fault::duplicate))) copies = 2;
    if (dice_.chance(probability(fault::delay)))
      delay = dice_.below(dice_.one_in(4) ? 1000 * ms : 300 * ms);
    if (dice_.chance(probability(fault::reorder))) delay += dice_.below(20 * ms);
  }
  if (w.bulk) bulk_bytes_ += w.frame->body().size();
  // Bulk frames on one connection stay in order, unless a fault above has delayed them.
  if (w.bulk && delay < 6 * ms) {
    auto& last = bulk_arrival_[{w.from, w.to}];
    delay = std::max(now_ + delay, last + 1) - now_;
    last = now_ + delay;
  }
  for (; copies > 0; --copies) {
    // Only the last iteration moves `w`. NOLINTNEXTLINE(bugprone-use-after-move)
    later(delay, [this, w = copies > 1 ? w : std::move(w)]() mutable { arrive(std::move(w)); });
    delay += dice_.below(50 * ms);
  }
}

// A delayed frame may arrive after its receiver has restarted, which Raft must tolerate.
void world::arrive(wire&& w) {
  auto& m = members_.at(w.to);
  const auto from = w.from;
  const bool bulk = w.bulk;
  if (!passes_handshake(w, m.where)) return;
  guarded(m, m.incarnation, [w = std::move(w)](driver& d) { d.receive(w); });
  if (bulk) chunk_arrived(from, m.where.id);
}

// Returns true if the receiver would accept a handshake from the frame's sender.
bool world::passes_handshake(const wire& w, const site& to) const {
  const net::hello who{.role = net::peer_role::peer,
                       .cluster = clusters_[w.generation].id,
                       .node = w.from,
                       .expected_node = w.to,
                       .level = members_.at(w.from).where.level};
  const auto* process = members_.at(to.id).process.get();
  const auto level = process == nullptr ? 0 : process->machine().inventory()->level;
  if (net::check_dialler(who, {to.id, to.cluster, level})) return false;
  if (w.generation != to.generation)
    throw failure("clusters stay apart", "node " + to_string(to.id) +
                                             " receives a frame from node " + to_string(w.from) +
                                             " of another cluster");
  return true;
}

// ---------------------------------------------------------------- clients

void world::run_client(std::uint32_t client) {
  if (client_wakes_[client] > now_) return;  // a later timer was set
  const auto a = clients_->on_time(client, now_);
  if (a.wake_at != 0) {
    client_wakes_[client] = a.wake_at;
    later(a.wake_at - now_, [this, client] { run_client(client); });
  }
  if (!a.send || !members_.contains(a.to)) return;
  trace("request", a.to, client, a.request.attempt);
  if (!healing_ && dice_.chance(probability(fault::loss))) return;
  on_node(a.to, 50 * us + dice_.below(300 * us), [r = a.request](driver& d) { d.request(r); });
}

void world::reply(client_reply r) {
  if (!healing_ && dice_.chance(probability(fault::loss))) return;
  later(50 * us + dice_.below(300 * us), [this, r = std::move(r)] {
    if (r.client == admission_client) return admission_answered(r);
    if (r.client == official_client) return official_answered(r);
    trace("reply", r.leader, r.client, r.attempt * 4 + static_cast<std::uint64_t>(r.kind));
    if (!clients_->on_reply(r, now_)) return;
    const auto think = 5 * ms + dice_.below((options_.lasting ? 5000 : 10) * ms);
    client_wakes_[r.client] = now_ + think;
    later(think, [this, c = r.client] { run_client(c); });
  });
}

// ---------------------------------------------------------------- calls from drivers

bool world::is_up(node_id id) const {
  const auto* m = members_.find(id);
  return m != nullptr && m->process;
}

void world::exits_as_removed(node_id id) {
  if (!removed_.contains(id))
    throw failure("membership",
                  "node " + to_string(id) + " exits as removed, but was never removed");
}

// Sometimes deposes a new leader right away: after a few milliseconds, or on its first commit,
// before any other node learns of that commit.
void world::leads(node_id id) {
  ++counts_.elections;
  if (members_.at(id).where.generation != generation()) return on_obsolete_leader(members_.at(id));
  if (healing_ || !dice_.chance(probability(fault::short_reign))) return;
  auto& m = members_.at(id);
  if (dice_.one_in(2)) {
    m.depose_after_index = m.process->core().commit();
    return;
  }
  later(dice_.below(dice_.one_in(2) ? 10 * ms : 100 * ms), [this, &m, incarnation = m.incarnation] {
    if (!healing_ && m.incarnation == incarnation && m.process) depose(m);
  });
}

// Stops or isolates a leader. Isolating it reconnects all other nodes, so that earlier leaders
// return with uncommitted entries that the others have not seen (Raft paper, figure 8).
void world::depose(member& m) {
  if (dice_.one_in(4)) return stop(m, dice_.one_in(2));
  cuts_.clear();
  isolate(m.where.id);
}

void world::on_vm_changed(const site& where, const pb::Vm& vm) {
  if (vm.created_index() <= clusters_[where.generation].first_index.value()) return;
  const auto [birth, is_new] = vm_created_at_.try_emplace(vm.id(), vm.created_index());
  if (birth->second != vm.created_index())
    throw failure(
        "numbers are not reused",
        "VM " + std::to_string(vm.id()) + " has the id of a different VM of a former cluster");
}

std::uint64_t world::vm_starts(const site& where, std::uint64_t vm) {
  ++counts_.vm_starts;
  expect_single_instance(where, vm);
  return ++vm_runs_[vm];
}

void world::vm_resumes(const site& where, std::uint64_t vm) {
  expect_single_instance(where, vm);
  if (where.runs_of.at(vm).number != vm_runs_[vm])
    throw failure("one node per VM", "VM " + std::to_string(vm) + " resumes on node " +
                                         to_string(where.id) +
                                         " although it has been started again since");
}

void world::expect_single_instance(const site& where, std::uint64_t vm) {
  for (auto& [id, m] : members_) {
    m.where.expire(now_);
    if (id == where.id ? !where.orphans.contains(vm) : !m.where.runs(vm)) continue;
    throw failure("one node per VM", "VM " + std::to_string(vm) + " runs on node " +
                                         to_string(where.id) + " and on node " + to_string(id));
  }
}

void world::misses_disk(const site& where, std::uint64_t vm, std::string_view disk) {
  for (const auto& [id, m] : members_)
    if (id != where.id) vm_data_.misses(vm, disk, m.where.files);
}

void world::trace(const char* what, node_id id, std::uint64_t a, std::uint64_t b) {
  const auto mix = [this](std::uint64_t v) {
    hash_ = (hash_ ^ v) * 0x100000001B3ULL;
    hash_ ^= hash_ >> 29;
  };
  for (const char* c = what; *c != '\0'; ++c) mix(static_cast<unsigned char>(*c));
  for (const auto v : {now_, id.value(), a, b}) mix(v);
  recent_[recorded_++ % recent_.size()] = {now_, what, id.value(), a, b};
  const std::string_view name{what};
  if (name == "install") ++counts_.installs;
  if (name == "down") ++counts_.downs;
  if (name == "snapshot_to") ++counts_.transfers;
  if (name == "goes_on") ++counts_.resumed;
}

driver* world::leader() {
  driver* best = nullptr;
  for (auto& [id, m] : members_)
    if (m.process && m.where.generation == generation() && m.process->core().is_leader() &&
        (best == nullptr || best->core().current_term() < m.process->core().current_term()))
      best = m.process.get();
  return best;
}

// ---------------------------------------------------------------- the run

outcome world::run() {
  try {
    if (options_.lasting) {
      run_with_lasting_faults();
    } else {
      while (!clients_->done() && now_ < time_limit) step();
      end();
    }
  } catch (const failure& f) {
    counts_.failed = true;
    counts_.check = f.check();
    counts_.what = f.what();
  }
  return result();
}

outcome simulate(const options& o) {
  inject(o.core_bug);
  inject(o.recovery);
  inject(o.permissions);
  inject(o.policies);
  set_check_handler([](const std::string& what) { throw failure("CHECK", what); });
  try {
    return std::make_unique<world>(o)->run();
  } catch (const failure& f) {  // thrown before the first event
    return {.failed = true, .check = f.check(), .what = f.what()};
  }
}

}  // namespace blixard::sim

// Clusters that are made of each other, with what `blixard recover` and `blixard restore` do
// (runtime/consensus/member/recovery.hpp).
//
//   A B C D E    all end. C, D and E are lost for good; somebody recovers A
//   A | B C      some come back as they were, maybe a majority: whoever meets one of A's cluster
//                ends before it leads
//   A B C D E    all join A's cluster, B and C with the disks of their VMs, the others with empty
//                ones
//
// Where A is cut off from them, or down, they may elect a leader: no program can exclude that. Then
// somebody switches them off before it has committed anything.
//
// With a backup A's disk is lost, too. Only one comes back as it was, since nobody tells it to end:
// a backup may be tried while the cluster that it is of goes on.
//
// What others had acknowledged and A never got is lost, so clients begin a new history. What A had
// must be there.
#include <algorithm>

#include "messages/schema/cluster.pb.h"
#include "runtime/consensus/member/recovery.hpp"
#include "runtime/consensus/storage/compression.hpp"
#include "runtime/consensus/storage/snapshots.hpp"
#include "runtime/net/transport/handshake.hpp"
#include "tests/sim/models/events_model.hpp"
#include "tests/sim/world.hpp"

namespace blixard::sim {
namespace {

constexpr std::size_t clusters_max = 4;
constexpr const char* data_dir = "/data";
constexpr const char* backup_dir = "/elsewhere";
constexpr const char* backup_file = "/elsewhere/backup";

template <class T>
T expect(storage::result<T> r, const char* what) {
  if (!r) throw failure("founding", std::string{what} + ": " + r.error().message);
  if constexpr (!std::is_void_v<T>) return std::move(*r);
}

consensus::remains remains_on(storage::sim_disk& disk) {
  auto left =
      consensus::replay(expect(storage::store::examine(disk, data_dir), "nothing is found"));
  if (!left) throw failure("founding", left.error());
  return std::move(*left);
}

/// What the process had applied, and what its log has behind that.
state::machine all_of(const slice& applied, storage::sim_disk& disk) {
  state::machine out;
  if (!out.load(applied.bytes())) throw failure("founding", "a state cannot be read");
  const auto found = expect(storage::store::examine(disk, data_dir), "nothing is found");
  // It may have applied what the others had on their disks and its own not yet, or not loaded what
  // it had got.
  if (found.last_index < out.applied_index() || found.snap.index > out.applied_index())
    return std::move(remains_on(disk).machine);
  for (const auto& e : found.entries)
    if (e.index > out.applied_index()) out.apply(e);
  return out;
}

pb::Answer look_up(const state::machine& machine, std::uint64_t key) {
  pb::Query q;
  q.mutable_kv_get()->set_key(clients::key_name(key));
  auto a = machine.answer(q);
  a.clear_index();
  a.clear_term();
  return a;
}

state::applied_result repeat(state::machine& machine, const slice& command) {
  return machine.apply(
      {machine.applied_term(), machine.applied_index().next(), entry_kind::normal, command});
}

}  // namespace

// ---------------------------------------------------------------- which cluster a node is of

void world::add_cluster(cluster_id id, log_index founded, bool ends_former) {
  const auto of = static_cast<std::uint32_t>(clusters_.size());
  const auto durable = [this, of](node_id node) -> const durable_log* {
    const auto* m = members_.find(node);
    if (m == nullptr) return nullptr;
    if (m->where.generation == of) return &m->where.durable;
    const auto former = m->where.former.find(of);
    return former == m->where.former.end() ? nullptr : &former->second;
  };
  clusters_.push_back({id, checker{durable}, founded, ends_former});
}

void world::take_in(site& where) {
  auto& newest = clusters_.back();
  if (where.generation != generation()) where.change_generation(generation());
  where.cluster = newest.id;
  if (where.witness) newest.checks.is_witness(where.id);
}

// ---------------------------------------------------------------- the end of one

/// Somebody with data, to whom no harm was done, and who needs others to go on.
world::member* world::survivor() {
  auto* m = anybody_up();
  if (m == nullptr || clusters_.size() == clusters_max || settings_.reserve_bytes != 0)
    return nullptr;
  const auto& where = m->where;
  const auto& core = m->process->core();
  const auto is_other = [&](node_id id) { return id != where.id; };
  const bool fits = where.generation == generation() && !where.witness && !where.spoiled &&
                    !where.lost && !core.recovering() && where.disk.has_power() &&
                    core.configuration().contains(where.id) &&
                    std::ranges::any_of(core.configuration().voters, is_other);
  return fits ? m : nullptr;
}

// Some with their power, some without: VMs go on where only the process ends.
void world::end_all() {
  comeback_ = {};
  for (auto& [id, m] : members_) {
    m.older.reset();
    if (m.process) stop(m, dice_.one_in(2));
  }
}

/// Who will come back as it was: with an own disk, and not a majority by itself.
std::set<node_id> world::choose_left(const member& survivor, std::size_t most) {
  std::set<node_id> out;
  for (auto n = dice_.below(most + 1); n > 0; --n) {
    const auto* m = anybody_up();
    if (m != &survivor && m->where.generation == generation() && !m->where.witness &&
        !m->where.lost && !m->where.spoiled && m->process->core().configuration().voters.size() > 1)
      out.insert(m->where.id);
  }
  return out;
}

// A host without data has nothing to come back with: it may as well get some, or be a witness
// again.
void world::lose_all_but(const member& survivor, const std::set<node_id>& left) {
  for (auto& each : members_) {
    auto& m = each.second;
    if (&m == &survivor || m.left || m.where.generation != generation()) continue;
    if (!left.contains(each.first)) {
      if (dice_.one_in(2)) m.where.witness = false;
      lose_disk_of(m);
      continue;
    }
    later(dice_.between(500 * ms, 4000 * ms), [this, &m, of = generation()] {
      if (!healing_ && m.where.generation == of && !m.where.lost) come_over(m);
    });
    later(1, [this, &m, of = generation()] { dial_others(m, of); });
  }
}

// As the transport does it: everybody, again and again.
void world::dial_others(member& m, std::uint32_t of) {
  if (m.where.generation != of) return;
  later(dice_.between(1 * ms, 20 * ms), [this, &m, of] { dial_others(m, of); });
  if (!m.process || now_ < m.paused_until) return;
  for (auto& each : members_) {
    const auto id = each.first;
    const auto& other = each.second;
    if (!other.process || now_ < other.paused_until || other.where.generation != generation() ||
        other.where.witness || is_cut(m.where.id, id) || is_cut(id, m.where.id) ||
        other.process->machine().applied_index() < clusters_.back().founded)
      continue;
    return meet(m, other);
  }
}

void world::meet(member& m, const member& other) {
  const auto ended = state::ended_clusters(*other.process->machine().inventory());
  const net::local_identity self{m.where.id, m.where.cluster};
  const net::hello ours{.role = net::peer_role::peer,
                        .cluster = self.cluster,
                        .node = self.self,
                        .expected_node = other.where.id};
  const net::local_identity them{other.where.id, other.where.cluster, 0, ended};
  const auto refusal = net::judge_dialler(ours, them);
  const net::hello theirs{.role = net::peer_role::peer,
                          .cluster = them.cluster,
                          .node = them.self,
                          .refusal = refusal ? refusal->code : errc::ok};
  const auto verdict = net::judge_listener(theirs, self, them.self);
  const bool ends = verdict && verdict->code == errc::conflict;
  m.must_end = std::all_of(clusters_.begin() + m.where.generation + 1, clusters_.end(),
                           [](const cluster& c) { return c.ends_former; });
  if (ends && !m.must_end)
    throw failure("clusters stay apart", "a backup ends the cluster that it is of");
  if (ends && settings_.driver_bug != mutant::end_unheard) end_former(m);
}

void world::end_former(member& m) {
  trace("over", m.where.id, m.where.generation, 0);
  healing_ ? stop(m, false) : come_over(m);
}

void world::leads_former(member& m) {
  if (m.must_end)
    throw failure("clusters stay apart",
                  "node " + to_string(m.where.id) + " leads a cluster that is over");
  for (auto& each : members_)
    later(0, [this, &who = each.second, of = m.where.generation] {
      if (who.process && who.where.generation == of) end_former(who);
    });
}

// As the product says it: all of its data directory is deleted but the disks of its VMs, and it
// joins. What it started may still run until its lease ends, and write.
void world::come_over(member& m) {
  trace("comes_over", m.where.id, m.where.files.size(), 0);
  const auto files = m.where.files;
  const auto writing = m.where.writing;
  lose_disk_of(m);
  m.where.files = files;
  m.where.writing = writing;
}

// ---------------------------------------------------------------- recover

void world::recover() {
  auto* m = survivor();
  if (m == nullptr) return;
  trace("recover", m->where.id, m->process->machine().applied_index().value(), 0);
  const auto applied =
      m->process->machine().view().encode({m->where.cluster, m->process->core().configuration()});
  heritage left{{}, m->process->machine().applied_index(), clients_->last_writes()};
  auto some = choose_left(*m, voters_);
  end_all();
  m->where.lease_end = 0;  // as apps/admin/recover.cpp does it
  m->where.expire(now_);
  const auto id = recover_disk(*m, applied, left.state);
  left.committed = std::min(left.committed, left.state.applied_index());
  // Whose members the survivor has not in its state, that cluster has not ended for it. In a
  // running one they are there from their admission on; here all begin at once.
  std::erase_if(some, [&](node_id other) {
    const auto known = left.state.node(other);
    return !known || known->removed() || known->state() == pb::NODE_LEFT;
  });
  lose_all_but(*m, some);
  go_on_as(*m, id, left, true);
}

consensus::recovery_info world::info() {
  return {.random = dice_.next(),
          .salt = 0,
          .unix_ms = state::first_ms + static_cast<std::int64_t>(now_ / ms)};
}

// As apps/admin/recover.cpp does it. The power may fail meanwhile: then it is called once more.
// `applied`: by the last process; `all`: what is to be there.
cluster_id world::recover_disk(member& m, const slice& applied, state::machine& all) {
  auto& disk = m.where.disk;
  disk.set_faults(settings_.disk);
  if (dice_.one_in(2)) disk.lose_power_in(1 + dice_.below(30));
  while (true) {
    const auto left = remains_on(disk);
    const bool is_half = consensus::is_half_recovered(left);
    if (is_half)
      expect_no_start(m);
    else
      all = all_of(applied, disk);
    const auto now = is_half ? consensus::finish_recovery(disk, data_dir, left)
                             : consensus::recover(disk, data_dir, left.owner, info());
    if (now) {
      disk.lose_power_in(0);
      return now->cluster;
    }
    if (disk.has_power()) expect(now, "a recovery");
    disk.crash_keeping_first(dice_.below(disk.pending() + 1));
  }
}

void world::expect_no_start(member& m) {
  m.where.durable = {};
  try {
    driver{m.where, *this};
  } catch (const half_recovered&) {
    return m.where.disk.kill_process();
  }
  throw failure("clusters stay apart", "a node starts on what is half of another cluster");
}

// ---------------------------------------------------------------- backup and restore

// As actors/node_state/backup.cpp, of a state that has all that was committed when it was asked
// for.
void world::keep_backup() {
  const auto* from = leader();
  if (from == nullptr || from->machine().applied_index() < clusters_.back().checks.newest_commit())
    return;
  const auto view = from->machine().view();
  storage::snapshot_encoder file{1, [this](std::span<const std::byte> bytes) {
                                   backup_.file.insert(backup_.file.end(), bytes.begin(),
                                                       bytes.end());
                                   return storage::result<void>{};
                                 }};
  expect(file.start({.index = view.index(), .term = view.term()}), "a backup");
  (void)view.write({clusters_.back().id, {}}, [&](std::span<const std::byte> bytes) {
    expect(file.append(bytes), "a backup");
    return true;
  });
  expect(file.finish(), "a backup");
  backup_.writes = clients_->last_writes();
  trace("backup", from->core().id(), view.index().value(), backup_.file.size());
}

void world::restore() {
  auto* m = survivor();
  if (m == nullptr) return;
  trace("restore", m->where.id, 0, 0);
  const auto one = choose_left(*m, 1);
  end_all();
  come_over(*m);
  const auto id = restore_disk(*m);
  heritage left{expect(consensus::read_backup(m->where.disk, backup_file), "a backup").machine,
                {},
                backup_.writes};
  left.committed = left.state.applied_index();
  lose_all_but(*m, one);
  m->where.lost = false;
  go_on_as(*m, id, left, false);
}

// As apps/admin/restore.cpp.
cluster_id world::restore_disk(member& m) {
  auto& disk = m.where.disk;
  disk.set_faults(settings_.disk);
  expect(disk.make_dir(backup_dir), "a folder");
  auto file = expect(disk.open(backup_file, storage::open_mode::create_new), "a file");
  expect(file->pwrite(backup_.file, 0), "a file");
  auto from = expect(consensus::read_backup(disk, backup_file), "a backup");
  auto opened = expect(storage::store::open(disk, data_dir,
                                            {.owner = {m.where.id, cluster_id{}},
                                             .segment_bytes = settings_.segment_bytes}),
                       "an empty disk");
  return expect(consensus::restore(*opened.disk, m.where.id, std::move(from), info()), "a restore");
}

// ---------------------------------------------------------------- the beginning of the next one

void world::go_on_as(member& m, cluster_id id, const heritage& left, bool ends_former) {
  const auto found = expect(storage::store::examine(m.where.disk, data_dir), "nothing is found");
  state::machine now;
  if (!now.load(expect(storage::unpack(found.snap.data), "a snapshot").bytes()))
    throw failure("founding", "the first snapshot cannot be read");
  for (auto& each : members_)  // by today's program, which who joins has to have
    each.second.where.level = each.second.where.said_level = limits::level;
  clients_->close();
  check_acknowledged();
  check_histories();
  end_long_leases_unknown_to(left.state);
  go_on_with_vms(now);
  clients_->begin_again({m.where.id, left.committed, values_in(now)}, now_);
  for (const auto& former : clusters_)
    if (found.snap.index <= former.checks.newest_commit())
      throw failure("no number comes again", "a cluster begins at " + to_string(found.snap.index) +
                                                 ", and one before had " +
                                                 to_string(former.checks.newest_commit()));
  add_cluster(id, found.snap.index, ends_former);
  take_in(m.where);
  if (dice_.one_in(2)) backup_ = {};  // else it may be used again, or for the first time
  ++counts_.recoveries;
  trace("founded", m.where.id, id.value(), found.snap.index.value());
  expect_kept(left, now);
}

// Keys with their versions, VMs, and the first answer to whoever asks again.
void world::expect_kept(const heritage& left, state::machine& now) const {
  const auto fail = [](const std::string& what) {
    throw failure("a new cluster has what was there", what);
  };
  expect_events_kept(left.state, now);
  for (std::uint64_t key = 0; key < clients_->keys(); ++key)
    if (look_up(left.state, key).SerializeAsString() != look_up(now, key).SerializeAsString())
      fail("key " + clients::key_name(key) + " has changed");
  for (const auto& vm : left.state.vms_after({}, SIZE_MAX)) {
    const auto kept = now.vm(vm_id{vm->id()});
    if (!kept || kept->spec().name() != vm->spec().name() || kept->desired() != vm->desired())
      fail("VM " + std::to_string(vm->id()) + " is not the same");
  }
  for (const auto& write : left.writes) {
    if (write.index > left.committed) continue;
    const auto again = repeat(now, write.command);
    if (!again.duplicate || again.answer->index() != write.index.value())
      fail("the write at " + to_string(write.index) + " is carried out once more");
  }
}

// The new cluster waits for all leases of the usual length, and for the longer ones that it knows
// of. Whoever recovers makes sure that hosts which were about to stop for a moment are off.
void world::end_long_leases_unknown_to(const state::machine& left) {
  for (auto& each : members_) {
    auto& where = each.second.where;
    const auto node = left.node(each.first);
    const bool may_hold = node && node->state() != pb::NODE_DOWN && node->state() != pb::NODE_LEFT;
    const auto known = may_hold ? node->lease_seconds() * 1000 * ms : 0;
    const auto longest = where.clock.at(now_) + std::max(known, lease_duration_ns);
    if (where.lease_end > longest) where.running.clear();
    std::erase_if(where.orphans, [&](const auto& o) { return o.second > longest; });
    where.expire(now_);
  }
}

void world::go_on_with_vms(const state::machine& now) {
  auto all = now.vms_after({}, SIZE_MAX);
  for (const auto& deleted : now.trash_after({}, SIZE_MAX))
    all.emplace_back(deleted, &deleted->vm());
  for (const auto& vm : all) {
    if (vm->disks().empty()) continue;
    const auto& disk = vm->disks(0);
    if (disk.format().empty()) {
      vm_data_.goes_on_unused(vm->id());
      continue;
    }
    const vm_data::files* there = nullptr;
    for (const auto& [id, m] : members_)
      if (m.where.files.contains(disk.id())) there = &m.where.files;
    vm_data_.goes_on(vm->id(), disk.id(), there);
  }
}

}  // namespace blixard::sim

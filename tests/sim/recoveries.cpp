// Creates new clusters from old ones with the code of `blixard recover` and `blixard restore`
// (runtime/consensus/member/recovery.hpp).
//
//   A B C D E    all stop. C, D and E are lost permanently; an operator recovers A
//   A | B C      some old members restart unchanged, possibly a majority. One that reaches a node
//                of A's cluster must exit before it becomes leader
//   A B C D E    all join A's cluster: B and C with their VMs' disks, the others with empty disks
//
// If A is down or unreachable, the old members can elect a leader; no software can prevent that.
// The simulated operator then switches them off before they commit anything.
//
// In a restore, A's disk is lost too. At most one old member restarts unchanged, because nothing
// makes it exit: it must be possible to test a backup while the original cluster keeps running.
//
// Writes that other nodes acknowledged but A never received are lost, so the clients start a new
// history. Everything that A had must survive.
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
  if (!r) throw failure("cluster recovery", std::string{what} + ": " + r.error().message);
  if constexpr (!std::is_void_v<T>) return std::move(*r);
}

consensus::surviving_state remains_on(storage::sim_disk& disk) {
  auto left =
      consensus::replay(expect(storage::store::examine(disk, data_dir), "examining the disk"));
  if (!left) throw failure("cluster recovery", left.error());
  return std::move(*left);
}

/// Returns the state that the process had applied, plus the later entries of its log.
state::machine all_of(const slice& applied, storage::sim_disk& disk) {
  state::machine out;
  if (!out.load(applied.bytes()))
    throw failure("cluster recovery", "the applied state cannot be read");
  const auto found = expect(storage::store::examine(disk, data_dir), "examining the disk");
  // Replay the disk instead if the process had applied entries that only other nodes had stored, or
  // had received a snapshot that it had not loaded yet.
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

// ---------------------------------------------------------------- cluster membership

void world::add_cluster(cluster_id id, log_index first_index, bool ends_former) {
  const auto of = static_cast<std::uint32_t>(clusters_.size());
  const auto durable = [this, of](node_id node) -> const durable_log* {
    const auto* m = members_.find(node);
    if (m == nullptr) return nullptr;
    if (m->where.generation == of) return &m->where.durable;
    const auto former = m->where.former.find(of);
    return former == m->where.former.end() ? nullptr : &former->second;
  };
  clusters_.push_back({id, checker{durable}, first_index, ends_former});
}

void world::assign_to_newest_cluster(site& where) {
  auto& newest = clusters_.back();
  if (where.generation != generation()) where.change_generation(generation());
  where.cluster = newest.id;
  if (where.witness) newest.checks.is_witness(where.id);
}

// ---------------------------------------------------------------- stopping the old cluster

/// Picks a node to recover from: one with data, an intact disk and at least one other voter.
/// Returns null if the randomly chosen node is unsuitable.
world::member* world::survivor() {
  auto* m = random_running_member();
  if (m == nullptr || clusters_.size() == clusters_max || settings_.reserve_bytes != 0)
    return nullptr;
  const auto& where = m->where;
  const auto& core = m->process->core();
  const auto is_other = [&](node_id id) { return id != where.id; };
  const bool fits = where.generation == generation() && !where.witness && !where.corrupted &&
                    !where.lost && !core.recovering() && where.disk.has_power() &&
                    core.configuration().contains(where.id) &&
                    std::ranges::any_of(core.configuration().voters, is_other);
  return fits ? m : nullptr;
}

// Stops all nodes. About half of them lose power; on the others the VMs keep running.
void world::stop_all() {
  comeback_ = {};
  for (auto& [id, m] : members_) {
    m.older.reset();
    if (m.process) stop(m, dice_.one_in(2));
  }
}

/// Chooses up to `most` old members that will restart unchanged. Each has an intact disk with data
/// and is not a majority by itself.
std::set<node_id> world::choose_returning(const member& survivor, std::size_t most) {
  std::set<node_id> out;
  for (auto n = dice_.below(most + 1); n > 0; --n) {
    const auto* m = random_running_member();
    if (m != &survivor && m->where.generation == generation() && !m->where.witness &&
        !m->where.lost && !m->where.corrupted &&
        m->process->core().configuration().voters.size() > 1)
      out.insert(m->where.id);
  }
  return out;
}

// Erases the disks of all nodes except the survivor and those in `left`. A witness has no data to
// come back with, so it rejoins either as a witness or as a full member.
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
      if (!healing_ && m.where.generation == of && !m.where.lost) join_newest_cluster(m);
    });
    later(1, [this, &m, of = generation()] { dial_others(m, of); });
  }
}

// Keeps dialling all other nodes, as the transport does.
void world::dial_others(member& m, std::uint32_t of) {
  if (m.where.generation != of) return;
  later(dice_.between(1 * ms, 20 * ms), [this, &m, of] { dial_others(m, of); });
  if (!m.process || now_ < m.paused_until) return;
  for (auto& each : members_) {
    const auto id = each.first;
    const auto& other = each.second;
    if (!other.process || now_ < other.paused_until || other.where.generation != generation() ||
        other.where.witness || is_cut(m.where.id, id) || is_cut(id, m.where.id) ||
        other.process->machine().applied_index() < clusters_.back().first_index)
      continue;
    return meet(m, other);
  }
}

void world::meet(member& m, const member& other) {
  const auto ended = state::replaced_clusters(*other.process->machine().inventory());
  const net::local_identity self{m.where.id, m.where.cluster};
  const net::hello ours{.role = net::peer_role::peer,
                        .cluster = self.cluster,
                        .node = self.self,
                        .expected_node = other.where.id};
  const net::local_identity them{other.where.id, other.where.cluster, 0, ended};
  const auto refusal = net::check_dialler(ours, them);
  const net::hello theirs{.role = net::peer_role::peer,
                          .cluster = them.cluster,
                          .node = them.self,
                          .refusal = refusal ? refusal->code : errc::ok};
  const auto verdict = net::check_listener(theirs, self, them.self);
  const bool ends = verdict && verdict->code == errc::conflict;
  m.must_end = std::all_of(clusters_.begin() + m.where.generation + 1, clusters_.end(),
                           [](const cluster& c) { return c.ends_former; });
  if (ends && !m.must_end)
    throw failure("clusters stay apart", "a restored backup stops its original cluster");
  if (ends && settings_.driver_bug != mutant::end_unheard) stop_obsolete_member(m);
}

void world::stop_obsolete_member(member& m) {
  trace("over", m.where.id, m.where.generation, 0);
  healing_ ? stop(m, false) : join_newest_cluster(m);
}

void world::on_obsolete_leader(member& m) {
  if (m.must_end)
    throw failure("clusters stay apart",
                  "node " + to_string(m.where.id) + " leads a cluster that was replaced");
  for (auto& each : members_)
    later(0, [this, &who = each.second, of = m.where.generation] {
      if (who.process && who.where.generation == of) stop_obsolete_member(who);
    });
}

// Follows the product's instructions: deletes the data directory except for the VMs' disks, and
// joins the new cluster. The node's VMs may keep running and writing until its lease expires.
void world::join_newest_cluster(member& m) {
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
  inherited_state left{{}, m->process->machine().applied_index(), clients_->last_writes()};
  auto some = choose_returning(*m, initial_nodes_);
  stop_all();
  m->where.lease_end = 0;  // as in apps/admin/recover.cpp
  m->where.expire(now_);
  const auto id = recover_disk(*m, applied, left.state);
  left.committed = std::min(left.committed, left.state.applied_index());
  // The new cluster can only stop old members that are in the survivor's state. In the product
  // every member is there from its admission on, but here all nodes start together.
  std::erase_if(some, [&](node_id other) {
    const auto known = left.state.node(other);
    return !known || known->removed() || known->state() == pb::NODE_LEFT;
  });
  lose_all_but(*m, some);
  start_new_cluster(*m, id, left, true);
}

consensus::recovery_info world::info() {
  return {.random = dice_.next(),
          .salt = 0,
          .unix_ms = state::first_ms + static_cast<std::int64_t>(now_ / ms)};
}

// Recovers a disk as apps/admin/recover.cpp does, and tries again if the power fails meanwhile.
// `applied` is the state of the last process; `all` receives the state that must survive.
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
  throw failure("clusters stay apart", "a node starts on a half-recovered disk");
}

// ---------------------------------------------------------------- backup and restore

// Takes a backup as actors/node_state/cluster_backup.cpp does, from a state that includes every
// entry committed so far.
void world::take_backup() {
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
  const auto one = choose_returning(*m, 1);
  stop_all();
  join_newest_cluster(*m);
  const auto id = restore_disk(*m);
  inherited_state left{
      expect(consensus::read_backup(m->where.disk, backup_file), "a backup").machine,
      {},
      backup_.writes};
  left.committed = left.state.applied_index();
  lose_all_but(*m, one);
  m->where.lost = false;
  start_new_cluster(*m, id, left, false);
}

// Restores the backup as apps/admin/restore.cpp does.
cluster_id world::restore_disk(member& m) {
  auto& disk = m.where.disk;
  disk.set_faults(settings_.disk);
  expect(disk.make_dir(backup_dir), "a directory");
  auto file = expect(disk.open(backup_file, storage::open_mode::create_new), "a file");
  expect(file->pwrite(backup_.file, 0), "a file");
  auto from = expect(consensus::read_backup(disk, backup_file), "a backup");
  auto opened = expect(storage::store::open(disk, data_dir,
                                            {.owner = {m.where.id, cluster_id{}},
                                             .segment_bytes = settings_.segment_bytes}),
                       "an empty disk");
  return expect(consensus::restore(*opened.disk, m.where.id, std::move(from), info()), "a restore");
}

// ---------------------------------------------------------------- starting the cluster

void world::start_new_cluster(member& m, cluster_id id, const inherited_state& left,
                              bool ends_former) {
  const auto found = expect(storage::store::examine(m.where.disk, data_dir), "examining the disk");
  state::machine now;
  if (!now.load(expect(storage::unpack(found.snap.data), "a snapshot").bytes()))
    throw failure("cluster recovery", "the first snapshot cannot be read");
  for (auto& each : members_)  // recovery uses the current version, so joining nodes need it too
    each.second.where.level = each.second.where.announced_level = limits::level;
  clients_->close();
  check_acknowledged();
  check_histories();
  end_long_leases_unknown_to(left.state);
  carry_over_vms(now);
  clients_->switch_cluster({m.where.id, left.committed, values_in(now)}, now_);
  for (const auto& former : clusters_)
    if (found.snap.index <= former.checks.newest_commit())
      throw failure("numbers are not reused", "a cluster begins at " + to_string(found.snap.index) +
                                                  ", but an earlier cluster reached " +
                                                  to_string(former.checks.newest_commit()));
  add_cluster(id, found.snap.index, ends_former);
  assign_to_newest_cluster(m.where);
  if (dice_.one_in(2)) backup_ = {};  // otherwise a later restore may use it
  ++counts_.recoveries;
  trace("founded", m.where.id, id.value(), found.snap.index.value());
  expect_kept(left, now);
}

// Checks that the new cluster has the old events, the keys with their versions and the VMs, and
// that a retried write gets its original answer.
void world::expect_kept(const inherited_state& left, state::machine& now) const {
  const auto fail = [](const std::string& what) {
    throw failure("recovery keeps the state", what);
  };
  expect_events_kept(left.state, now);
  for (std::uint64_t key = 0; key < clients_->keys(); ++key)
    if (look_up(left.state, key).SerializeAsString() != look_up(now, key).SerializeAsString())
      fail("key " + clients::key_name(key) + " has changed");
  for (const auto& vm : left.state.vms_after({}, SIZE_MAX)) {
    const auto kept = now.vm(vm_id{vm->id()});
    if (!kept || kept->spec().name() != vm->spec().name() || kept->desired() != vm->desired())
      fail("VM " + std::to_string(vm->id()) + " is missing or has changed");
  }
  for (const auto& write : left.writes) {
    if (write.index > left.committed) continue;
    const auto again = repeat(now, write.command);
    if (!again.duplicate || again.answer->index() != write.index.value())
      fail("the write at " + to_string(write.index) + " is executed again");
  }
}

// The new cluster waits for all leases of the usual length, and for the longer ones that it knows
// of. This models the operator's duty to switch off hosts that have any other longer lease.
void world::end_long_leases_unknown_to(const state::machine& left) {
  for (auto& each : members_) {
    auto& where = each.second.where;
    const auto node = left.node(each.first);
    const bool may_hold = node && node->state() != pb::NODE_DOWN && node->state() != pb::NODE_LEFT;
    const auto known = may_hold ? node->lease_seconds() * 1000 * ms : 0;
    const auto longest = where.clock.at(now_) + std::max(known, settings_.times.lease_ns);
    if (where.lease_end > longest) where.running.clear();
    std::erase_if(where.orphans, [&](const auto& o) { return o.second > longest; });
    where.expire(now_);
  }
}

void world::carry_over_vms(const state::machine& now) {
  auto all = now.vms_after({}, SIZE_MAX);
  for (const auto& deleted : now.trash_after({}, SIZE_MAX))
    all.emplace_back(deleted, &deleted->vm());
  for (const auto& vm : all) {
    if (vm->disks().empty()) continue;
    const auto& disk = vm->disks(0);
    if (disk.format().empty()) {
      vm_data_.continues_unused(vm->id());
      continue;
    }
    const vm_data::files* there = nullptr;
    for (const auto& [id, m] : members_)
      if (m.where.files.contains(disk.id())) there = &m.where.files;
    vm_data_.continues_with(vm->id(), disk.id(), there);
  }
}

}  // namespace blixard::sim

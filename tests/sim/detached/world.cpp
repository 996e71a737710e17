#include "tests/sim/detached/world.hpp"

#include <algorithm>

#include "messages/domain/removals.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/uuid.hpp"
#include "runtime/disks/replication/detached.hpp"
#include "runtime/state/placement/replica_placement.hpp"
#include "runtime/state/rules/data/detached_replicas.hpp"
#include "runtime/state/rules/data/trash.hpp"
#include "tests/sim/failure.hpp"

namespace blixard::sim::detached {
namespace {

constexpr std::uint64_t host_count = 4;
constexpr std::uint64_t timeout = 40;  // steps until a down host's replicas are replaced
constexpr std::uint64_t lease = 8;     // steps until the cluster declares a host down
constexpr std::size_t event_log_lines = 80;
using condition = replication::stamp::condition;

constexpr std::array<std::string_view, 5> mutants{"none", "any_removal", "old_writer_stays",
                                                  "nobody_looks", "drops_unchecked"};
constexpr std::array<std::pair<std::string_view, replication_bug>, 2> bugs{
    {{"detached_any_generation", replication_bug::detached_any_generation},
     {"detached_unstamped", replication_bug::detached_unstamped}}};

}  // namespace

std::vector<std::string_view> injectable_bugs() {
  std::vector<std::string_view> all{mutants.begin() + 1, mutants.end()};
  if (bugs_can_be_injected)
    for (const auto& [name, bug] : bugs) all.push_back(name);
  return all;
}

bool inject_by_name(options& o, std::string_view name) {
  const auto around = std::ranges::find(mutants, name);
  const auto inside =
      std::ranges::find(bugs, name, &std::pair<std::string_view, replication_bug>::first);
  if (around != mutants.end())
    o.environment_bug = static_cast<mutant>(around - mutants.begin());
  else if (inside != bugs.end() && bugs_can_be_injected)
    o.decisions = inside->second;
  else
    return false;
  return true;
}

std::string_view injected_in(const options& o) noexcept {
  if (o.environment_bug != mutant::none)
    return mutants.at(static_cast<std::size_t>(o.environment_bug));
  for (const auto& [name, bug] : bugs)
    if (o.decisions == bug) return name;
  return {};
}

world::world(const options& o, bool keeps_log)
    : chance_(o.seed), o_(o), keeps_log_(keeps_log), is_own_disk_(o.seed % 2 == 1) {
  for (std::uint64_t id = 1; id <= host_count; ++id) {
    hosts_.push_back({.id = id});
    register_host(hosts_.back(), true);
  }
  pb::Command c;
  c.mutable_cluster_level()->set_level(limits::level);
  f_.run(c);
  const auto copies = static_cast<std::uint32_t>(chance_.between(2, 3));
  auto spec = state::testing::fixture::spec_of("db");
  spec.set_backend(pb::BACKEND_QEMU);
  spec.set_desired(pb::DESIRED_STOPPED);
  if (is_own_disk_) {
    spec.set_disk_bytes(state::testing::GiB);
    spec.set_copies(copies);
    auto& required = *spec.mutable_placement()->add_constraints();
    required.set_key("suitable");
    required.set_exists(true);
  } else {
    pb::Command create;
    create.mutable_disk_create()->set_name("data");
    create.mutable_disk_create()->set_bytes(state::testing::GiB);
    create.mutable_disk_create()->set_copies(copies);
    f_.run(create);
  }
  auto create = state::testing::fixture::create_command(spec);
  create.mutable_vm_create()->set_uuid(std::string(uuid_bytes, 'v'));
  create.mutable_vm_create()->set_disk_id(std::string(uuid_bytes, 'd'));
  f_.run(create);
}

/// A VM with its own disk cannot start on a host that is not suitable.
void world::register_host(const host& h, bool is_suitable) {
  auto n = state::testing::fixture::node_of(h.id);
  n.set_level(limits::level);
  n.set_incarnation(h.incarnation);
  if (is_suitable) n.add_labels()->set_key("suitable");
  f_.register_node(n);
}

std::shared_ptr<const pb::DeletedVm> world::deleted() const {
  const auto all = f_.sm.trash_after({}, 1);
  return all.empty() ? nullptr : all.front();
}

pb::Vm world::owner() const {
  const auto row = deleted();
  return row ? state::as_stopped_vm(*row) : *f_.sm.vm("default", "db");
}

std::shared_ptr<const pb::NamedDisk> world::disk() const {
  if (!is_own_disk_) return f_.sm.disk("default/data");
  const auto vm = owner();
  auto out = std::make_shared<pb::NamedDisk>();
  *out->mutable_disk() = vm.disks(0);
  out->set_generation(vm.copies_generation());
  out->set_open(vm.disks_open());
  out->set_copies(vm.spec().copies());
  out->set_node(vm.resync_node());
  return out;
}

void world::note(const std::string& what) {
  if (!keeps_log_) return;
  if (counts_.event_log.size() == event_log_lines)
    counts_.event_log.erase(counts_.event_log.begin());
  counts_.event_log.push_back(std::to_string(step_) + "  " + what);
}

outcome world::run() {
  try {
    use();
    for (; step_ < o_.steps; ++step_) step();
    heal();
  } catch (const failure& broken) {
    counts_.failed = true;
    counts_.check = broken.check();
    counts_.what = broken.what();
  }
  return std::move(counts_);
}

void world::step() {
  f_.clock_ms += 1000;
  auto& h = hosts_[chance_.below(hosts_.size())];
  if (chance_.one_in(12) && h.up) go_down(h, chance_.one_in(2));
  if (!h.up && chance_.one_in(h.down_since + 2 * timeout > step_ ? 20 : 3)) come_back(h);
  if (!h.up && step_ > h.down_since + lease && chance_.one_in(40)) remove_host(h);
  if (chance_.one_in(30) && h.up) h.backup = h.now;
  if (chance_.one_in(60) && h.up) lose_file(h);
  if (chance_.one_in(100) && is_own_disk_) change_replica_count();
  if (chance_.one_in(15)) use();
  run_nodes();
  deliver_late_command();
  check_proven_replicas();
  for (const auto& each : hosts_)
    for (const auto cell : each.now.data) counts_.hash = (counts_.hash ^ cell) * 0x100000001B3ULL;
}

// ---------------------------------------------------------------- node behaviour

void world::submit(const pb::Command& c) {
  if (!is_healed_ && chance_.one_in(6)) late_.push_back(c);  // a duplicate will arrive late
  if (is_healed_ || !chance_.one_in(8)) apply(c);
}

void world::apply(const pb::Command& c) {
  const auto before = disk();
  const bool had_data = !proven_replicas().empty();
  f_.run(c);
  if (c.copy_place().drop() != 0 && had_data && proven_replicas().empty())
    throw failure("the last good copy stays",
                  "host " + std::to_string(c.copy_place().drop()) + " had it" + describe_state());
  if (c.copies_change().what() != pb::CopiesChange::IN_SYNC || !before) return;
  const auto target = c.copies_change().copy();
  if (disk()->generation() != before->generation() && at(target).received != before->generation())
    throw failure("in sync follows a transfer",
                  "host " + std::to_string(target) + " has not received the current data");
}

void world::deliver_late_command() {
  if (late_.empty() || !chance_.one_in(10)) return;
  const auto i = static_cast<std::ptrdiff_t>(chance_.below(late_.size()));
  apply(late_[static_cast<std::size_t>(i)]);
  late_.erase(late_.begin() + i);
}

void world::run_nodes() {
  lead();
  for (auto& h : hosts_)
    if (h.up) follow_plan(h);
  advance_transfers();
  remove_files();
}

/// Models the replica controller and the disk controller (runtime/consensus/controllers).
std::optional<pb::CopyPlace> world::leader_request() {
  const auto in = f_.sm.inventory();
  const auto is_long_down = [this](node_id node) {
    const auto& h = at(node.value());
    return !h.up && step_ > h.down_since + timeout;
  };
  const state::patience limits{f_.clock_ms, timeout * 1000, is_long_down};
  if (!is_own_disk_) return state::next_detached_replica_change(*in, *disk(), nullptr, limits);
  const auto vm = owner();
  const auto row = deleted();
  auto request = state::replicas_wanted(*in, vm, limits);
  if (o_.environment_bug != mutant::drops_unchecked)
    request = state::with_check_first(*in, vm, request);
  if (!request && !row) request = state::replica_relocation(*in, vm);
  if (request && row) request->set_deleted(row->key());
  return request;
}

void world::lead() {
  for (auto& h : hosts_)
    if (!h.up && step_ == h.down_since + lease) f_.node_down(h.id, h.incarnation);
  const auto wanted = leader_request();
  if (!wanted) return;
  note("the leader asks for +" + std::to_string(wanted->add()) + " -" +
       std::to_string(wanted->drop()));
  pb::Command c;
  *c.mutable_copy_place() = *wanted;
  submit(c);
}

/// Models actors/host/idle_disks.hpp and runtime/disks/io/detached_replicator.hpp: the node, whose
/// state may lag, proposes the changes in its plan and starts the first task.
void world::follow_plan(host& h) {
  if (is_healed_ || !chance_.one_in(3)) {
    h.idle.put("default/data", f_.sm.disk("default/data"));
    h.idle.put(vm_id{1}, f_.sm.vm(vm_id{1}));
    h.idle.put(f_.sm.trash_on(node_id{h.id}));
  }
  const auto in = f_.sm.inventory();
  auto plan = h.idle.next([&](node_id id) {
    const auto& node = *in->find(id)->info;
    return state::is_healthy(node) ? &node.address() : nullptr;
  });
  for (const auto& change : plan.changes) {
    note("host " + std::to_string(h.id) + " proposes " +
         pb::CopiesChange::What_Name(change.what()) + " for " + std::to_string(change.copy()) +
         " at " + std::to_string(change.generation()));
    pb::Command c;
    *c.mutable_copies_change() = change;
    c.mutable_copies_change()->set_incarnation(h.incarnation);
    submit(c);
  }
  h.tasks = std::move(plan.tasks);
  if (h.tasks.empty() || std::ranges::count(transfers_, h.id, &transfer::from) != 0) return;
  const auto& task = h.tasks.front();
  const bool unfit = (task.to || o_.environment_bug != mutant::nobody_looks) &&
                     (!h.now.there ||
                      replication::why_unusable_as_source(h.now.file_stamp, task.stamp) != nullptr);
  if (!unfit && task.rules.verify != 0) {  // the files have no damage
    replication::proposal result{.verify = task.rules.verify,
                                 .judged = replication::judged_blocks{}};
    for (const auto& c : task.rules.replicas)
      if (c.node.value() != h.id && c.state == replication::replica_state::in_sync &&
          at(c.node.value()).up)
        result.found.push_back({.node = c.node});
    (void)h.idle.report(task, {.result = result});
  }
  if (unfit || !task.to || task.only_reads) return h.idle.finish(task, unfit);
  transfers_.push_back({.from = h.id, .task = task, .mark = h.now.file_stamp});
}

void world::advance_transfers() {
  std::erase_if(transfers_, [&](transfer& c) {
    auto& from = at(c.from);
    auto& to = at(c.task.to.value());
    const auto generation = c.task.generation;
    if (!from.up || !to.up) return true;
    // A frozen sender continues without noticing that its transfer was cancelled.
    if (!is_healed_ && c.stalled_until == 0 && chance_.one_in(8))
      c.stalled_until = step_ + chance_.between(1, 2 * timeout);
    if (step_ < c.stalled_until) return false;
    // Cancelling a transfer takes a moment.
    if (std::ranges::count(from.tasks, c.task) == 0 && chance_.one_in(2)) return true;
    const bool is_first = !std::exchange(c.marked, true);
    if (to.writer > generation && o_.environment_bug != mutant::old_writer_stays) return true;
    if (std::ranges::count(proven_replicas(), to.id) != 0)
      throw failure("in-sync replicas are left alone",
                    "host " + std::to_string(c.from) + " overwrites the replica on host " +
                        std::to_string(to.id) + describe_state());
    to.writer = std::max(to.writer, generation);
    to.now.there = true;
    if (is_first) {
      to.now.file_stamp = {generation + 1, condition::inconsistent, 0};
      to.synced = to.now;
    }
    for (auto some = chance_.between(1, 4); some > 0 && c.next < to.now.data.size(); --some) {
      to.now.data.at(c.next) = from.now.data.at(c.next);
      ++c.next;
    }
    if (c.next < to.now.data.size()) return false;
    to.now.file_stamp = c.mark;
    to.now.writer = generation;
    to.synced = to.now;
    to.received = generation;
    ++counts_.made;
    note("host " + std::to_string(to.id) + " has received a replica from host " +
         std::to_string(c.from));
    from.idle.finish(c.task, false);
    return true;
  });
}

void world::remove_files() {
  for (auto& h : hosts_) {
    if (!h.up || !chance_.one_in(4)) continue;
    // The node acts on the removal requests that it saw in an earlier step.
    const auto is_newer = [&](const std::string& removal) {
      return o_.environment_bug != mutant::any_removal &&
             std::max(h.now.file_stamp.generation, h.now.writer) > removal_max_stamp(removal);
    };
    for (const auto& removal : h.removals)
      if (h.now.there && removal.size() == replica_removal_bytes && !is_newer(removal)) {
        note("host " + std::to_string(h.id) + " removes its file");
        h.now = h.synced = {};
      }
    const auto node = f_.sm.node(node_id{h.id});
    h.removals.assign(node->removals().begin(), node->removals().end());
  }
}

// ---------------------------------------------------------------- faults

void world::go_down(host& h, bool loses_power) {
  note("host " + std::to_string(h.id) + (loses_power ? " loses power" : " is killed"));
  h.up = false;
  h.down_since = step_;
  std::erase_if(transfers_,
                [&](const transfer& c) { return c.from == h.id || c.task.to == node_id{h.id}; });
  if (!loses_power) return;
  for (std::size_t i = 0; i < h.now.data.size(); ++i)
    if (chance_.one_in(2)) h.now.data.at(i) = h.synced.data.at(i);
  h.now.file_stamp = h.synced.file_stamp;
}

void world::come_back(host& h) {
  if (h.removed) return;
  note("host " + std::to_string(h.id) + " comes back");
  if (!is_healed_ && chance_.one_in(3)) revert_file(h);
  h.up = true;
  h.idle = replication::idle_replicas{node_id{h.id}};
  ++h.incarnation;
  register_host(h, is_healed_ || !chance_.one_in(4));
}

/// The file disappears while its node runs, so nothing makes the node look at it. No check can
/// cover the moment between a check and a removal.
void world::lose_file(host& h) {
  const bool is_transferring = std::ranges::any_of(
      transfers_, [&](const transfer& c) { return c.from == h.id || c.task.to == node_id{h.id}; });
  if (is_transferring || disk()->disk().check() == disk()->generation()) return;
  note("host " + std::to_string(h.id) + " loses its file");
  revert_file(h);
}

void world::change_replica_count() {
  pb::Command c;
  auto& set = *c.mutable_vm_set();
  set.set_name("db");
  set.add_fields(pb::VmSpec::kCopiesFieldNumber);
  set.mutable_spec()->set_copies(static_cast<std::uint32_t>(chance_.between(1, 3)));
  note("the VM asks for " + std::to_string(set.spec().copies()) + " replicas");
  f_.run(c);
}

/// Removes at most one host from the cluster, and only if another has the data.
void world::remove_host(host& h) {
  const auto has_data = [&](std::uint64_t id) { return id != h.id; };
  if (std::ranges::any_of(hosts_, &host::removed) ||
      std::ranges::none_of(proven_replicas(), has_data))
    return;
  note("host " + std::to_string(h.id) + " is removed");
  h.removed = true;
  pb::ConfChange change;
  change.add_changes()->set_op(pb::CONF_REMOVE);
  change.mutable_changes(0)->set_node(h.id);
  f_.apply_bytes(change.SerializeAsString(), entry_kind::conf);
}

/// Replaces the host's file with an older one or with none. This needs another in-sync replica,
/// because no design survives the loss of all replicas.
void world::revert_file(host& h) {
  const auto others = proven_replicas();
  if (std::ranges::none_of(others, [&](std::uint64_t id) { return id != h.id && at(id).up; }))
    return;
  note("... with an older disk");
  h.now = h.backup && chance_.one_in(2) ? *h.backup : file{};
  h.now.file_stamp = {};
  h.synced = h.now;
}

// ---------------------------------------------------------------- checks

bool world::proves(const host& h, std::uint64_t stamp) const {
  return h.now.there && h.now.file_stamp.status == condition::complete &&
         h.now.file_stamp.generation >= stamp;
}

std::string world::describe_state() const {
  const auto detached = disk();
  std::string out = ": generation " + std::to_string(detached->generation()) + ", source host " +
                    std::to_string(detached->node()) + (detached->open() ? ", open" : "");
  for (const auto& c : detached->disk().copies()) {
    const auto& file_stamp = hosts_[c.node() - 1].now.file_stamp;
    out += "; " + std::to_string(c.node()) + " " + pb::Disk::CopyState_Name(c.state()) + " " +
           std::to_string(c.stamp()) + " file stamp " + std::to_string(file_stamp.generation) +
           " " + std::to_string(static_cast<int>(file_stamp.status));
  }
  return out;
}

bool world::has_all(const host& h) const {
  for (std::size_t i = 0; i < truth_.size(); ++i)
    if (h.now.data.at(i) != truth_.at(i) && !unsure_.contains(i)) return false;
  return true;
}

/// Returns the hosts whose replicas are in sync according to both the cluster and the file's stamp.
std::vector<std::uint64_t> world::proven_replicas() const {
  std::vector<std::uint64_t> out;
  const auto detached = disk();
  if (!detached) return out;
  for (const auto& c : detached->disk().copies())
    if (const auto& h = hosts_[c.node() - 1]; is_in_sync(c) && !h.removed && proves(h, c.stamp()))
      out.push_back(h.id);
  return out;
}

void world::check_proven_replicas() const {
  for (const auto id : proven_replicas())
    if (!has_all(hosts_[id - 1]))
      throw failure("in-sync replicas are complete", "the replica on host " + std::to_string(id) +
                                                         " lacks a write" + describe_state());
}

void world::heal() {
  is_healed_ = true;
  note("all faults are healed");
  late_.clear();
  for (auto& h : hosts_) {
    if (!h.up) come_back(h);
    if (o_.environment_bug != mutant::nobody_looks)
      h.idle = replication::idle_replicas{node_id{h.id}};
  }
  const auto may_wait = [this] { return proven_replicas().empty(); };
  constexpr int enough = 300;
  std::uint64_t settled = 0;
  for (int i = 0; i < enough; ++i, ++step_) {
    if (i == enough / 2) settled = disk()->generation();
    run_nodes();
    check_proven_replicas();
  }
  if (may_wait()) return;  // no file is provably up to date, so an operator must decide
  const auto detached = disk();
  if (detached->generation() != settled || leader_request())
    throw failure("repairs come to an end", "the replicas keep changing" + describe_state());
  const auto wanted = std::max<std::size_t>(detached->copies(), 1);
  if (proven_replicas().size() != wanted)
    throw failure("lost replicas are replaced", std::to_string(proven_replicas().size()) +
                                                    " in-sync replicas of " +
                                                    std::to_string(wanted) + describe_state());
  use();
}

}  // namespace blixard::sim::detached

#include "tests/sim/detached/world.hpp"

#include <algorithm>

#include "messages/domain/removals.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/disks/replication/detached.hpp"
#include "runtime/state/rules/data/detached_replicas.hpp"
#include "tests/sim/failure.hpp"

namespace blixard::sim::detached {
namespace {

constexpr std::uint64_t host_count = 4;
constexpr std::uint64_t timeout = 40;  // steps until a down host's replicas are replaced
constexpr std::uint64_t lease = 8;     // steps until the cluster declares a host down
constexpr std::size_t event_log_lines = 80;
using condition = replication::stamp::condition;

constexpr std::array<std::string_view, 4> mutants{"none", "any_removal", "old_writer_stays",
                                                  "nobody_looks"};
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

world::world(const options& o, bool keeps_log) : chance_(o.seed), o_(o), keeps_log_(keeps_log) {
  for (std::uint64_t id = 1; id <= host_count; ++id) {
    hosts_.push_back({.id = id});
    auto n = state::testing::fixture::node_of(id);
    n.set_level(1);
    f_.register_node(n);
  }
  pb::Command c;
  c.mutable_cluster_level()->set_level(1);
  f_.run(c);
  pb::Command create;
  create.mutable_disk_create()->set_name("data");
  create.mutable_disk_create()->set_bytes(state::testing::GiB);
  create.mutable_disk_create()->set_copies(static_cast<std::uint32_t>(chance_.between(2, 3)));
  f_.run(create);
  auto spec = state::testing::fixture::spec_of("db");
  spec.set_backend(pb::BACKEND_QEMU);
  spec.set_desired(pb::DESIRED_STOPPED);
  f_.create(spec);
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
  if (chance_.one_in(30) && h.up) h.backup = h.now;
  if (chance_.one_in(15)) use();
  lead();
  start_transfers();
  advance_transfers();
  remove_files();
  deliver_late_command();
  check_proven_replicas();
  for (const auto& each : hosts_)
    for (const auto cell : each.now.data) counts_.hash = (counts_.hash ^ cell) * 0x100000001B3ULL;
}

// ---------------------------------------------------------------- node behaviour

void world::submit(const pb::Command& c) {
  if (!is_healed_ && chance_.one_in(6)) late_.push_back(c);  // a duplicate will arrive late
  if (is_healed_ || !chance_.one_in(8)) f_.run(c);
}

void world::deliver_late_command() {
  if (late_.empty() || !chance_.one_in(10)) return;
  const auto i = static_cast<std::ptrdiff_t>(chance_.below(late_.size()));
  f_.run(late_[static_cast<std::size_t>(i)]);
  late_.erase(late_.begin() + i);
}

void world::lead() {
  for (auto& h : hosts_)
    if (!h.up && step_ == h.down_since + lease) f_.node_down(h.id, h.incarnation);
  const auto detached = disk();
  if (!detached) return;
  const auto wanted = state::next_detached_replica_change(
      *f_.sm.inventory(), *detached, nullptr, [this](node_id node) {
        const auto& h = at(node.value());
        return !h.up && step_ > h.down_since + timeout;
      });
  if (!wanted) return;
  note("the leader asks for +" + std::to_string(wanted->add()) + " -" +
       std::to_string(wanted->drop()));
  pb::Command c;
  *c.mutable_copy_place() = *wanted;
  submit(c);
}

/// Models actors/host/detached_disks.hpp and runtime/disks/io/detached_replicator.hpp: the node
/// that is responsible for the disk starts creating one missing replica.
void world::start_transfers() {
  for (auto& h : hosts_)
    if (h.up && h.must_check_file) check_file(h);
  const auto detached = disk();
  if (!detached || detached->node() == 0 || !at(detached->node()).up) return;
  auto& from = at(detached->node());
  if (std::ranges::any_of(transfers_, [&](const transfer& c) {
        return c.from == from.id && c.generation == detached->generation();
      }))
    return;
  const auto& all = detached->disk().copies();
  const auto* own = replica_on(all, node_id{from.id});
  const auto* why =
      replication::why_unusable_as_source(from.now.file_stamp, own == nullptr ? 0 : own->stamp());
  if ((why != nullptr || !from.now.there)) {
    const bool is_elsewhere = std::ranges::any_of(
        all, [&](const auto& c) { return is_in_sync(c) && c.node() != from.id; });
    if (!is_elsewhere) return;
    return report_out_of_date(from);
  }
  for (const auto& c : all) {
    if (is_in_sync(c) || !at(c.node()).up) continue;
    const auto made = std::ranges::find_if(finished_, [&](const transfer& m) {
      return m.to == c.node() && m.from == from.id && m.generation == detached->generation() &&
             m.incarnation == from.incarnation;
    });
    if (made != finished_.end()) return report_in_sync(*made);
    transfers_.push_back({.from = from.id,
                          .to = c.node(),
                          .generation = detached->generation(),
                          .mark = from.now.file_stamp,
                          .incarnation = from.incarnation});
    return;
  }
}

/// Checks a host's file after a restart, because the host may have come back with a different one.
void world::check_file(host& h) {
  const auto detached = disk();
  if (!detached || o_.environment_bug == mutant::nobody_looks) return;
  const auto* own = replica_on(detached->disk().copies(), node_id{h.id});
  h.must_check_file =
      own != nullptr && is_in_sync(*own) && own->stamp() != 0 && !proves(h, own->stamp());
  if (h.must_check_file) report_out_of_date(h);
}

void world::report_out_of_date(const host& h) {
  note("host " + std::to_string(h.id) + " reports that its replica is not in sync");
  const auto detached = disk();
  pb::Command c;
  auto& out = *c.mutable_copies_change();
  out.set_disk(detached->key());
  out.set_node(h.id);
  out.set_copy(h.id);
  out.set_generation(detached->generation());
  out.set_what(pb::CopiesChange::OUT);
  out.set_incarnation(h.incarnation);
  submit(c);
}

void world::advance_transfers() {
  const auto detached = disk();
  std::erase_if(transfers_, [&](transfer& c) {
    auto& from = at(c.from);
    auto& to = at(c.to);
    if (!from.up || !to.up) return true;
    // The node learns with some delay that the transfer is obsolete.
    const bool is_wanted = detached && detached->generation() == c.generation;
    if (!is_wanted && chance_.one_in(3)) return true;
    const bool is_first = !std::exchange(c.marked, true);
    if (to.writer > c.generation && o_.environment_bug != mutant::old_writer_stays) return true;
    to.writer = std::max(to.writer, c.generation);
    to.now.there = true;
    if (is_first) {
      to.now.file_stamp = {c.generation + 1, condition::inconsistent, 0};
      to.synced = to.now;
    }
    for (auto some = chance_.between(1, 4); some > 0 && c.next < to.now.data.size(); --some) {
      to.now.data.at(c.next) = from.now.data.at(c.next);
      ++c.next;
    }
    if (c.next < to.now.data.size()) return false;
    to.now.file_stamp = c.mark;
    to.now.writer = c.generation;
    to.synced = to.now;
    ++counts_.made;
    note("host " + std::to_string(c.to) + " has received a replica from host " +
         std::to_string(c.from));
    finished_.push_back(c);
    report_in_sync(c);
    return true;
  });
}

void world::report_in_sync(const transfer& c) {
  pb::Command done;
  auto& in = *done.mutable_copies_change();
  in.set_disk("default/data");
  in.set_node(c.from);
  in.set_copy(c.to);
  in.set_generation(c.generation);
  in.set_what(pb::CopiesChange::IN_SYNC);
  in.set_incarnation(c.incarnation);
  submit(done);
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
  std::erase_if(transfers_, [&](const transfer& c) { return c.from == h.id || c.to == h.id; });
  if (!loses_power) return;
  for (std::size_t i = 0; i < h.now.data.size(); ++i)
    if (chance_.one_in(2)) h.now.data.at(i) = h.synced.data.at(i);
  h.now.file_stamp = h.synced.file_stamp;
}

void world::come_back(host& h) {
  note("host " + std::to_string(h.id) + " comes back");
  if (!is_healed_ && chance_.one_in(3)) revert_file(h);
  h.up = true;
  h.must_check_file = true;
  auto n = state::testing::fixture::node_of(h.id);
  n.set_level(1);
  n.set_incarnation(++h.incarnation);
  f_.register_node(n);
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
    if (is_in_sync(c) && proves(hosts_[c.node() - 1], c.stamp())) out.push_back(c.node());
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
  for (auto& h : hosts_)
    if (!h.up) come_back(h);
  const auto may_wait = [this] { return proven_replicas().empty(); };
  constexpr int enough = 300;
  for (int i = 0; i < enough; ++i, ++step_) {
    lead();
    start_transfers();
    advance_transfers();
    remove_files();
    check_proven_replicas();
  }
  if (may_wait()) return;  // no file is provably up to date, so an operator must decide
  const auto detached = disk();
  const auto wanted = std::max<std::size_t>(detached->copies(), 1);
  if (proven_replicas().size() < wanted)
    throw failure("lost replicas are replaced", std::to_string(proven_replicas().size()) +
                                                    " in-sync replicas of " +
                                                    std::to_string(wanted) + describe_state());
  use();
}

}  // namespace blixard::sim::detached

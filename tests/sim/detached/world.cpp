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
constexpr std::uint64_t timeout = 40;  // steps that a host may be away before others get its copies
constexpr std::uint64_t lease = 8;     // ... before the cluster knows that it is
constexpr std::size_t story_lines = 80;
using word = replication::stamp::word;

constexpr std::array<std::string_view, 4> mutants{"none", "any_removal", "old_writer_stays",
                                                  "nobody_looks"};
constexpr std::array<std::pair<std::string_view, replication_bug>, 2> bugs{
    {{"resting_any_generation", replication_bug::detached_any_generation},
     {"resting_unstamped", replication_bug::detached_unstamped}}};

}  // namespace

std::vector<std::string_view> plantable() {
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
    o.member_environment = static_cast<mutant>(around - mutants.begin());
  else if (inside != bugs.end() && bugs_can_be_injected)
    o.decisions = inside->second;
  else
    return false;
  return true;
}

std::string_view injected_in(const options& o) noexcept {
  if (o.member_environment != mutant::none)
    return mutants.at(static_cast<std::size_t>(o.member_environment));
  for (const auto& [name, bug] : bugs)
    if (o.decisions == bug) return name;
  return {};
}

world::world(const options& o, bool tells) : chance_(o.seed), o_(o), tells_(tells) {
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
  if (!tells_) return;
  if (counts_.story.size() == story_lines) counts_.story.erase(counts_.story.begin());
  counts_.story.push_back(std::to_string(step_) + "  " + what);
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
  look_for_work();
  copy_some();
  remove_files();
  some_comes_late();
  check_good_ones();
  for (const auto& each : hosts_)
    for (const auto cell : each.now.data) counts_.hash = (counts_.hash ^ cell) * 0x100000001B3ULL;
}

// ---------------------------------------------------------------- what nodes do about it

void world::say(const pb::Command& c) {
  if (!is_well_ && chance_.one_in(6)) late_.push_back(c);  // it comes, and comes again
  if (is_well_ || !chance_.one_in(8)) f_.run(c);
}

void world::some_comes_late() {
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
  const auto wanted =
      state::detached_copies_wanted(*f_.sm.inventory(), *detached, nullptr, [this](node_id node) {
        const auto& h = at(node.value());
        return !h.up && step_ > h.down_since + timeout;
      });
  if (!wanted) return;
  note("the leader asks for +" + std::to_string(wanted->add()) + " -" +
       std::to_string(wanted->drop()));
  pb::Command c;
  *c.mutable_copy_place() = *wanted;
  say(c);
}

/// As actors/host/detached_disks.hpp and disks::resting_copies: who is to make copies begins with
/// one.
void world::look_for_work() {
  for (auto& h : hosts_)
    if (h.up && h.looks) look_at_file(h);
  const auto detached = disk();
  if (!detached || detached->node() == 0 || !at(detached->node()).up) return;
  auto& from = at(detached->node());
  if (std::ranges::any_of(under_way_, [&](const copying& c) {
        return c.from == from.id && c.generation == detached->generation();
      }))
    return;
  const auto& all = detached->disk().copies();
  const auto* own = copy_on(all, node_id{from.id});
  const auto* why = replication::why_unfit(from.now.says, own == nullptr ? 0 : own->stamp());
  if ((why != nullptr || !from.now.there)) {
    const bool is_elsewhere =
        std::ranges::any_of(all, [&](const auto& c) { return is_good(c) && c.node() != from.id; });
    if (!is_elsewhere) return;
    return give_up(from);
  }
  for (const auto& c : all) {
    if (is_good(c) || !at(c.node()).up) continue;
    const auto made = std::ranges::find_if(made_, [&](const copying& m) {
      return m.to == c.node() && m.from == from.id && m.generation == detached->generation() &&
             m.incarnation == from.incarnation;
    });
    if (made != made_.end()) return say_made(*made);
    under_way_.push_back({.from = from.id,
                          .to = c.node(),
                          .generation = detached->generation(),
                          .mark = from.now.says,
                          .incarnation = from.incarnation});
    return;
  }
}

/// Once, when it has come back: maybe with another file than it had.
void world::look_at_file(host& h) {
  const auto detached = disk();
  if (!detached || o_.member_environment == mutant::nobody_looks) return;
  const auto* own = copy_on(detached->disk().copies(), node_id{h.id});
  h.looks = own != nullptr && is_good(*own) && own->stamp() != 0 && !proves(h, own->stamp());
  if (h.looks) give_up(h);
}

void world::give_up(const host& h) {
  note("host " + std::to_string(h.id) + " has not what it is taken for");
  const auto detached = disk();
  pb::Command c;
  auto& out = *c.mutable_copies_change();
  out.set_disk(detached->key());
  out.set_node(h.id);
  out.set_copy(h.id);
  out.set_generation(detached->generation());
  out.set_what(pb::CopiesChange::OUT);
  out.set_incarnation(h.incarnation);
  say(c);
}

void world::copy_some() {
  const auto detached = disk();
  std::erase_if(under_way_, [&](copying& c) {
    auto& from = at(c.from);
    auto& to = at(c.to);
    if (!from.up || !to.up) return true;
    // It hears a little later that it is not wanted any more.
    const bool is_wanted = detached && detached->generation() == c.generation;
    if (!is_wanted && chance_.one_in(3)) return true;
    const bool is_first = !std::exchange(c.marked, true);
    if (to.writer > c.generation && o_.member_environment != mutant::old_writer_stays) return true;
    to.writer = std::max(to.writer, c.generation);
    to.now.there = true;
    if (is_first) {
      to.now.says = {c.generation + 1, word::mixture, 0};
      to.synced = to.now;
    }
    for (auto some = chance_.between(1, 4); some > 0 && c.next < to.now.data.size(); --some) {
      to.now.data.at(c.next) = from.now.data.at(c.next);
      ++c.next;
    }
    if (c.next < to.now.data.size()) return false;
    to.now.says = c.mark;
    to.now.writer = c.generation;
    to.synced = to.now;
    ++counts_.made;
    note("host " + std::to_string(c.to) + " has what host " + std::to_string(c.from) + " has");
    made_.push_back(c);
    say_made(c);
    return true;
  });
}

void world::say_made(const copying& c) {
  pb::Command done;
  auto& in = *done.mutable_copies_change();
  in.set_disk("default/data");
  in.set_node(c.from);
  in.set_copy(c.to);
  in.set_generation(c.generation);
  in.set_what(pb::CopiesChange::IN_SYNC);
  in.set_incarnation(c.incarnation);
  say(done);
}

void world::remove_files() {
  for (auto& h : hosts_) {
    if (!h.up || !chance_.one_in(4)) continue;
    // By what it knew a while ago.
    const auto is_newer = [&](const std::string& removal) {
      return o_.member_environment != mutant::any_removal &&
             std::max(h.now.says.generation, h.now.writer) > newest_of_removal(removal);
    };
    for (const auto& removal : h.removals)
      if (h.now.there && removal.size() == copy_removal_bytes && !is_newer(removal)) {
        note("host " + std::to_string(h.id) + " removes its file");
        h.now = h.synced = {};
      }
    const auto node = f_.sm.node(node_id{h.id});
    h.removals.assign(node->removals().begin(), node->removals().end());
  }
}

// ---------------------------------------------------------------- what goes wrong

void world::go_down(host& h, bool loses_power) {
  note("host " + std::to_string(h.id) + (loses_power ? " loses power" : " is killed"));
  h.up = false;
  h.down_since = step_;
  std::erase_if(under_way_, [&](const copying& c) { return c.from == h.id || c.to == h.id; });
  if (!loses_power) return;
  for (std::size_t i = 0; i < h.now.data.size(); ++i)
    if (chance_.one_in(2)) h.now.data.at(i) = h.synced.data.at(i);
  h.now.says = h.synced.says;
}

void world::come_back(host& h) {
  note("host " + std::to_string(h.id) + " comes back");
  if (!is_well_ && chance_.one_in(3)) put_back(h);
  h.up = true;
  h.looks = true;
  auto n = state::testing::fixture::node_of(h.id);
  n.set_level(1);
  n.set_incarnation(++h.incarnation);
  f_.register_node(n);
}

/// An older file, or none, where another good copy is there: nobody survives the loss of all.
void world::put_back(host& h) {
  const auto others = good();
  if (std::ranges::none_of(others, [&](std::uint64_t id) { return id != h.id && at(id).up; }))
    return;
  note("... with an older disk");
  h.now = h.backup && chance_.one_in(2) ? *h.backup : file{};
  h.now.says = {};
  h.synced = h.now;
}

// ---------------------------------------------------------------- what has to be true

bool world::proves(const host& h, std::uint64_t stamp) const {
  return h.now.there && h.now.says.is == word::whole && h.now.says.generation >= stamp;
}

std::string world::situation() const {
  const auto detached = disk();
  std::string out = ": generation " + std::to_string(detached->generation()) + ", made by host " +
                    std::to_string(detached->node()) + (detached->open() ? ", open" : "");
  for (const auto& c : detached->disk().copies()) {
    const auto& says = hosts_[c.node() - 1].now.says;
    out += "; " + std::to_string(c.node()) + " " + pb::Disk::CopyState_Name(c.state()) + " " +
           std::to_string(c.stamp()) + " says " + std::to_string(says.generation) + " " +
           std::to_string(static_cast<int>(says.is));
  }
  return out;
}

bool world::has_all(const host& h) const {
  for (std::size_t i = 0; i < truth_.size(); ++i)
    if (h.now.data.at(i) != truth_.at(i) && !unsure_.contains(i)) return false;
  return true;
}

/// Copies that the cluster has for good, and whose files prove it.
std::vector<std::uint64_t> world::good() const {
  std::vector<std::uint64_t> out;
  const auto detached = disk();
  if (!detached) return out;
  for (const auto& c : detached->disk().copies())
    if (is_good(c) && proves(hosts_[c.node() - 1], c.stamp())) out.push_back(c.node());
  return out;
}

void world::check_good_ones() const {
  for (const auto id : good())
    if (!has_all(hosts_[id - 1]))
      throw failure("a good copy has everything",
                    "that of host " + std::to_string(id) + " has not" + situation());
}

void world::heal() {
  is_well_ = true;
  note("everything is well again");
  late_.clear();
  for (auto& h : hosts_)
    if (!h.up) come_back(h);
  const auto may_wait = [this] { return good().empty(); };
  constexpr int enough = 300;
  for (int i = 0; i < enough; ++i, ++step_) {
    lead();
    look_for_work();
    copy_some();
    remove_files();
    check_good_ones();
  }
  if (may_wait()) return;  // no file is left that proves to be what it was: people decide
  const auto detached = disk();
  const auto wanted = std::max<std::size_t>(detached->copies(), 1);
  if (good().size() < wanted)
    throw failure("copies come back", std::to_string(good().size()) + " good ones of " +
                                          std::to_string(wanted) + situation());
  use();
}

}  // namespace blixard::sim::detached

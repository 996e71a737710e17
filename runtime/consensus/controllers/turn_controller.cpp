#include "runtime/consensus/controllers/turn_controller.hpp"

#include <algorithm>
#include <array>
#include <bit>
#include <utility>

#include "messages/domain/idle_disks.hpp"
#include "messages/domain/rebuild_turns.hpp"
#include "messages/limits.hpp"
#include "runtime/consensus/controllers/stamped.hpp"
#include "runtime/consensus/controllers/turn_rank.hpp"
#include "runtime/state/core/usability.hpp"
#include "runtime/state/rules/data/detached_replicas.hpp"
#include "runtime/state/rules/data/trash.hpp"
#include "runtime/state/tables/machine.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::consensus {
namespace {

bool has_turns(const pb::Disk& disk) {
  return std::ranges::any_of(disk.copies(), &pb::Disk::Copy::has_turn);
}
bool has_turns(const pb::Vm& vm) { return !vm.disks().empty() && has_turns(vm.disks(0)); }

}  // namespace

struct turn_controller::candidate {
  pb::CopyPlace place;
  pb::Disk::Copy replica;
  std::ptrdiff_t usable = 0;  // replicas of its disks
  std::uint32_t priority = 0;
  bool is_idle = false;
  bool is_for_migration = false;  // may exceed the limit by one, so that no drain waits for hours
  bool can_run = false;
  bool is_stalled = false;
  bool has_used_turn = false;

  [[nodiscard]] turn_rank rank() const {
    const bool is_waiting = waits_for_turn(replica);
    return {.is_troubled = is_stalled || replica.failing_ms() != 0,
            .has_used_turn = has_used_turn,
            .is_in_trash = !place.deleted().empty(),
            .usable_replicas = usable,
            .is_large = replica.turn().bytes() > 1024 * limits::MiB && (!is_idle || is_waiting),
            .is_waiting = is_waiting,
            .negated_priority = -std::int64_t{priority},
            .is_idle = is_idle,
            .since_ms = replica.since_ms()};
  }
};

void turn_controller::changed(const vm_update& u) {
  for (const auto& one : u.list)
    if (one.vm && has_turns(*one.vm)) vms_.emplace(one.id);
  for (const auto& [key, disk] : u.disks)
    if (disk && has_turns(disk->disk())) disks_.insert(key);
}

/// Changes in the trash are not announced, so it is searched in batches.
void turn_controller::scan(const state::machine& m) {
  constexpr std::size_t trash_per_tick = 256;
  const auto trash = m.trash_after(trash_position_, trash_per_tick);
  trash_position_ = trash.size() < trash_per_tick ? std::string{} : trash.back()->key();
  for (const auto& deleted : trash)
    if (has_turns(deleted->vm())) trash_.insert(deleted->key());
  if (std::exchange(has_scanned_, true)) return;
  for (const auto& vm : m.vms_after({}, limits::vms_max))
    if (has_turns(*vm)) vms_.emplace(vm->id());
  for (const auto& disk : m.disks_after({}, limits::vms_max))
    if (has_turns(disk->disk())) disks_.insert(disk->key());
}

std::vector<turn_controller::candidate> turn_controller::candidates(const state::machine& m) {
  std::vector<candidate> out;
  const auto in = m.inventory();
  const auto add = [&](const pb::Vm& vm, const std::string& disk, const std::string& deleted) {
    if (!has_turns(vm)) return false;
    const auto usability = [&](std::uint64_t node) {
      return state::usability_of(*in, vm, node_id{node});
    };
    const auto is_readable = [&](std::uint64_t node) {
      return state::is_readable(usability(node));
    };
    const bool has_guest = vm.phase() == pb::PHASE_RUNNING || vm.phase() == pb::PHASE_PAUSED ||
                           vm.phase() == pb::PHASE_STARTING;
    for (const auto& c : vm.disks(0).copies()) {
      if (!c.has_turn()) continue;
      auto& one = out.emplace_back();
      one.place.set_vm(vm.id());
      one.place.set_disk(disk);
      one.place.set_deleted(deleted);
      one.place.set_turn_of(c.node());
      one.replica = c;
      one.usable = std::ranges::count_if(vm.disks(0).copies(), is_readable, &pb::Disk::Copy::node);
      one.priority = vm.spec().priority();
      one.is_idle = !disk.empty() || has_idle_disks(vm, in->level);
      one.is_for_migration = vm.move_to() == c.node();
      one.can_run = (has_guest || one.is_idle) && is_readable(c.turn().source()) &&
                    usability(c.node()) < pb::Disk::POOL_UNAVAILABLE;
    }
    return true;
  };
  std::erase_if(vms_, [&](vm_id id) { return !m.vm(id) || !add(*m.vm(id), {}, {}); });
  std::erase_if(disks_, [&](const auto& key) {
    return !m.disk(key) || !add(state::as_vm(*m.disk(key)), key, {});
  });
  std::erase_if(trash_, [&](const auto& key) {
    const auto* row = std::get<state::trash_table>(m.contents().all).find(key);
    return row == nullptr || !add(state::as_stopped_vm(*row), {}, key);
  });
  return out;
}

void turn_controller::find_stalled(std::vector<candidate>& all, std::uint64_t now_ns) {
  auto before = std::exchange(progress_, {});
  for (auto& one : all) {
    const std::tuple key{one.place.vm(), one.place.disk(), one.place.turn_of()};
    auto& p = progress_[key] = before.try_emplace(key, progress{.since_ns = now_ns}).first->second;
    const auto reported = std::uint64_t{one.replica.seconds_left()} << 8 | one.replica.percent();
    if (waits_for_turn(one.replica))
      p = {reported, now_ns, p.is_stalled};
    else if (reported != p.reported)
      p = {reported, now_ns, false};
    one.has_used_turn = now_ns - p.since_ns >= stalled_ns;
    one.is_stalled = p.is_stalled = p.is_stalled || one.has_used_turn;
  }
}

std::vector<slice> turn_controller::due(const state::machine& m, std::int64_t unix_ms,
                                        std::uint64_t now_ns) {
  scan(m);
  auto all = candidates(m);
  find_stalled(all, now_ns);
  std::ranges::stable_sort(all, {}, &candidate::rank);
  struct load {
    std::uint32_t copies = 0;
    std::uint32_t full_copies = 0;
    std::array<bool, 2> sends_idle{};  // a node has one thread for each kind of such copy
  };
  std::map<std::uint64_t, load> loads;
  std::set<std::uint64_t> copying_vms;  // a relay copies to one replica at a time
  for (auto& one : all) {
    auto& turn = *one.place.mutable_turn() = one.replica.turn();
    auto& from = loads[turn.source()];
    auto& to = loads[one.replica.node()];
    const auto full = is_full_copy(turn) ? 1U : 0U;
    const bool has_room = std::max(from.full_copies, to.full_copies) <
                          full_copies_max + (one.is_for_migration ? 1 : 0);
    const bool is_busy =
        one.is_idle ? from.sends_idle[full] : full != 0 && copying_vms.contains(one.place.vm());
    turn.set_is_granted(one.can_run && !is_busy && (full == 0 || has_room));
    if (!turn.is_granted()) continue;
    from.sends_idle[full] = from.sends_idle[full] || one.is_idle;
    if (full != 0) copying_vms.insert(one.place.vm());
    for (auto* end : {&from, &to}) {
      ++end->copies;
      end->full_copies += full;
    }
  }
  std::vector<slice> out;
  rebuilding_.clear();
  const auto limit = m.settings().node_bandwidth();
  for (auto& one : all) {
    auto& turn = *one.place.mutable_turn();
    const auto& was = one.replica.turn();
    if (was.is_granted()) rebuilding_.insert({node_id{turn.source()}, node_id{one.replica.node()}});
    // Rounded up, so that the shares of many catch-ups seldom change.
    const auto parts =
        std::bit_ceil(std::max(loads[turn.source()].copies, loads[one.replica.node()].copies));
    turn.set_bandwidth(turn.is_granted() ? (limit - image_share_of(limit)) / parts : 0);
    if (turn.is_granted() == was.is_granted() && turn.bandwidth() == was.bandwidth()) continue;
    pb::Command c;
    *c.mutable_copy_place() = one.place;
    out.insert(turn.is_granted() ? out.end() : out.begin(), stamped(std::move(c), unix_ms));
  }
  return out;
}

}  // namespace blixard::consensus

#include "runtime/disks/replication/entries.hpp"

#include <algorithm>
#include <iterator>
#include <limits>

#include "messages/domain/newest_replica.hpp"
#include "messages/domain/rebuild_turns.hpp"
#include "messages/domain/verification.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/disks/replication/relay.hpp"

namespace blixard::replication {

static_assert(static_cast<int>(replica_state::out) == pb::Disk::COPY_OUT);
static_assert(static_cast<int>(replica_state::rewritten) == pb::Disk::COPY_REWRITTEN);
static_assert(static_cast<int>(change::open) == pb::CopiesChange::OPEN);
static_assert(any_may_be_newest == former_cluster);
static_assert(static_cast<int>(change::in_sync) == pb::CopiesChange::IN_SYNC);
static_assert(static_cast<int>(change::refit) == pb::CopiesChange::REFIT);
static_assert(static_cast<int>(change::verify) == pb::CopiesChange::VERIFY);
static_assert(static_cast<int>(change::hand_over) == pb::CopiesChange::HAND_OVER);

namespace {

/// Returns the lowest recorded stamp among the VM's replicas on `node`, or 0 if there is none.
std::uint64_t stamp_on(const pb::Vm& vm, std::uint64_t node) {
  constexpr auto none = std::numeric_limits<std::uint64_t>::max();
  auto least = none;
  for (const auto& disk : vm.disks())
    if (const auto* c = replica_on(disk.copies(), node_id{node});
        c != nullptr && !is_unstamped(disk))
      least = std::min(least, c->stamp());
  return least == none ? 0 : least;
}

replica replica_of(const pb::Disk& disk, const pb::Disk::Copy& c) {
  replica out{.node = node_id{c.node()},
              .state = static_cast<replica_state>(c.state()),
              .stamp = c.stamp(),
              .placed = c.placed()};
  for (const auto node : sources_of(disk, c)) out.sources.emplace_back(node);
  return out;
}

void add_recorded(const pb::Disk& disk, std::uint32_t index, decision& to) {
  for (const auto& one : disk.differences())
    if (disk.differs())
      to.differences.push_back({index, one.block(), one.first(), one.second(),
                                node_id{one.damaged()}, one.is_outvoted()});
  to.has_more_differences = to.has_more_differences || disk.has_more_differences();
  to.is_rolled_back = to.is_rolled_back || disk.has_rollback();
}

decision request_of(const pb::Verifying& wanted) {
  return {.verify = wanted.id(),
          .repair_from = node_id{wanted.repair_from()},
          .uses_checksums = wanted.uses_checksums(),
          .repairs_damage = wanted.repairs_damage(),
          .is_scheduled = wanted.scheduled(),
          .may_be_alone = wanted.may_be_alone(),
          .chosen = node_id{wanted.chosen()}};
}

void write_judged(const judged_blocks& from, pb::Judged& to) {
  to.set_by_majority(from.by_majority);
  to.set_by_default(from.by_default);
  to.set_need_choice(from.need_choice);
  to.set_need_stop(from.need_stop);
  to.set_lost(from.lost);
}

}  // namespace

turn_state turn_of(const pb::Disk::Copy& c, node_id source) {
  if (!c.has_turn() || c.turn().source() != source.value()) return turn_state::none;
  if (waits_for_turn(c)) return turn_state::waiting;
  return is_full_copy(c.turn()) ? turn_state::full_copy : turn_state::catch_up;
}

decision decision_of(const pb::Disk& disk, std::uint32_t index, const pb::Verifying& wanted) {
  auto d = request_of(wanted);
  add_recorded(disk, index, d);
  for (const auto& c : disk.copies()) d.replicas.push_back(replica_of(disk, c));
  return d;
}

decision decision_of(const pb::Vm& vm, const node_addresses& where) {
  auto d = request_of(vm.verifying());
  d.generation = vm.copies_generation();
  d.open = vm.disks_open();
  d.opener = vm.disks_opener();
  d.vm = {.generation = vm.generation(),
          .node = node_id{vm.node()},
          .placed = vm.placed_index(),
          .to = node_id{is_migrating_live(vm) ? vm.move_to() : 0},
          .verify = vm.moving().verify(),
          .arrived_attempt = vm.arrival().generation(),
          .max_downtime_ms = vm.moving().max_downtime_ms(),
          .may_exceed_downtime = vm.moving().else_cold() || vm.moving().urgent(),
          .is_urgent = vm.moving().urgent(),
          .bandwidth = vm.moving().bandwidth()};
  d.resync_bandwidth = vm.resync_bandwidth();
  d.is_ending = vm.move_to() != 0 || vm.desired() == pb::DESIRED_STOPPED;
  for (std::uint32_t index = 0; const auto& disk : vm.disks()) add_recorded(disk, index++, d);
  if (vm.disks().empty()) return d;
  for (const auto& c : vm.disks(0).copies()) {
    auto& one = d.replicas.emplace_back(replica_of(vm.disks(0), c));
    one.stamp = stamp_on(vm, c.node());
    one.is_failing = c.failing_ms() != 0;
    one.turn = turn_of(c, d.vm.node);
    one.bandwidth = c.turn().bandwidth();
    if (const auto address = where.find(one.node); address != where.end())
      one.address = address->second;
  }
  return d;
}

void write_difference(const difference& from, pb::Difference& to) {
  to.set_disk(from.disk);
  to.set_block(from.block);
  to.set_first(from.first);
  to.set_second(from.second);
  to.set_damaged(from.damaged.value());
  to.set_is_outvoted(from.is_outvoted);
}

pb::CopiesChange change_of(const proposal& w, vm_id vm, node_id self) {
  pb::CopiesChange out;
  out.set_vm(vm.value());
  out.set_node(self.value());
  out.set_generation(w.generation);
  out.set_what(static_cast<pb::CopiesChange::What>(w.what));
  out.set_copy(w.replica.value());
  out.set_percent(w.percent);
  out.set_seconds_left(w.seconds_left);
  out.set_discarded_map(w.discarded_map);
  out.set_failure(w.failure);
  out.set_diskless(w.diskless);
  out.set_opener(w.opener);
  out.set_disks(w.disks);
  out.set_differed(w.differed);
  out.set_vm_generation(w.vm_generation);
  out.set_still_ms(w.still_ms);
  for (const auto node : w.stamped) out.add_stamped(node.value());
  out.set_has_more_damage(w.has_more_damage);
  out.set_has_doubts(w.has_doubts);
  if (w.turn.bytes != 0) {
    out.mutable_turn()->set_bytes(w.turn.bytes);
    out.mutable_turn()->set_is_catch_up(w.turn.is_catch_up);
  }
  if (w.rewritten != 0) out.mutable_verified()->set_rewritten(w.rewritten);
  for (const auto& one : w.differences)
    write_difference(one, w.what == change::verify ? *out.mutable_verified()->add_differences()
                                                   : *out.add_damage());
  if (w.what != change::verify) return out;
  auto& verified = *out.mutable_verified();
  verified.set_id(w.verify);
  verified.set_unreadable(w.unreadable);
  for (const auto& found : w.found) {
    auto& one = *verified.add_copies();
    one.set_node(found.node.value());
    one.set_differing(found.differing);
    one.set_more(found.more);
    one.set_first_block(found.first);
    one.set_unreadable(found.unreadable);
    one.set_repaired(found.repaired);
    one.set_damaged(found.damaged);
    one.set_intact(found.intact);
    one.set_unsettled(found.unsettled);
  }
  if (w.judged) write_judged(*w.judged, *verified.mutable_judged());
  return out;
}

pb::Why why_of(const migration_failure& f) {
  pb::Why out;
  out.set_said(f.message);
  switch (f.why) {
    case migration_failure::cause::message:
      out.set_code(pb::Why::SAID);
      break;
    case migration_failure::cause::stalled:
      out.set_code(pb::Why::MOVE_STALLED);
      out.add_n(migration_timeout_ms);
      break;
    case migration_failure::cause::differs:
      out.set_code(pb::Why::MEMORY_DIFFERS);
      break;
    case migration_failure::cause::replica_out:
      out.set_code(pb::Why::TARGET_COPY_OUT);
      out.add_n(f.to.value());
      break;
    case migration_failure::cause::downtime:
      out.set_code(pb::Why::DOWNTIME_TOO_LONG);
      out.add_n(f.max_downtime_ms);
      out.add_n(f.needed_downtime_ms);
      break;
  }
  return out;
}

}  // namespace blixard::replication

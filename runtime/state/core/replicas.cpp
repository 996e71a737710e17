#include "runtime/state/core/replicas.hpp"

#include <algorithm>
#include <string>
#include <utility>

#include "messages/domain/idle_disks.hpp"
#include "messages/domain/newest_replica.hpp"
#include "messages/domain/rebuild_turns.hpp"
#include "messages/domain/verification.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/base/faults/injected_replication_bugs.hpp"
#include "runtime/state/core/replica_gate.hpp"
#include "runtime/state/core/text.hpp"

namespace blixard::state {
namespace {

using copy = pb::Disk::Copy;

tl::unexpected<error> replica_error(errc code, std::string why) {
  return tl::unexpected(make_error(code, std::move(why)));
}

std::string replica_label(std::uint64_t node) { return "the copy on node " + std::to_string(node); }

/// All disks of a VM have their replicas on the same nodes and in the same state.
template <class Change>
void update_replicas_on(pb::Vm& vm, std::uint64_t node, Change&& change) {
  for (auto& disk : *vm.mutable_disks())
    for (auto& c : *disk.mutable_copies())
      if (c.node() == node) change(c);
}

constexpr std::size_t resync_text_max_bytes = 256;

/// After a failure, the next attempt has made progress only once it gets further.
void record_progress(copy& c, const pb::CopiesChange& change, std::int64_t now_ms) {
  if (!change.failure().empty()) {
    if (is_in_sync(c)) return;
    if (c.failing_ms() == 0) c.set_failing_ms(std::max<std::int64_t>(now_ms, 1));
    return c.set_failure(bounded(change.failure(), resync_text_max_bytes));
  }
  if (c.failing_ms() != 0 && change.percent() <= c.percent()) return;
  c.clear_failing_ms();
  c.clear_failure();
  c.set_percent(std::min(change.percent(), std::uint32_t{100}));
}

/// Returns true if a node other than `node` has an in-sync replica.
bool has_other_in_sync_replica(const pb::Vm& vm, std::uint64_t node) {
  return !vm.disks().empty() && std::ranges::any_of(vm.disks(0).copies(), [node](const copy& c) {
    return c.node() != node && is_in_sync(c);
  });
}

/// Starts a new generation, and records which replica files were stamped with it.
void raise_generation(pb::Vm& vm, const pb::CopiesChange& change) {
  vm.set_copies_generation(vm.copies_generation() + 1);
  for (const auto node : change.stamped())
    update_replicas_on(vm, node, [&](copy& c) {
      if (is_in_sync(c)) c.set_stamp(vm.copies_generation());
    });
}

/// If the disks were not closed cleanly, the last writes may have reached only some replicas. The
/// replica that the VM starts from then becomes the only one in sync.
tl::expected<void, error> open(pb::Vm& vm, const pb::CopiesChange& change, std::int64_t now_ms) {
  const bool was_rolled_back = std::ranges::any_of(vm.disks(), &pb::Disk::has_rollback);
  if ((vm.disks_open() || was_rolled_back) && !injected(replication_bug::open_keeps_replicas))
    for (const auto& c : vm.disks(0).copies())
      if (c.node() != change.node() && is_in_sync(c))
        update_replicas_on(vm, c.node(), [&](copy& one) {
          set_replica_state(one, replica_step::outdate, now_ms);
        });
  // The guest may write from now on, so no other replica may be rolled back instead.
  for (auto& disk : *vm.mutable_disks())
    if (disk.has_rollback()) {
      disk.clear_rollback();
      disk.set_format("raw");
    }
  vm.set_disks_open(true);
  vm.set_disks_opener(change.opener());
  return {};
}

tl::expected<void, error> mark_replica_out(pb::Vm& vm, std::uint64_t node, std::int64_t now_ms) {
  if (!has_other_in_sync_replica(vm, node))
    return replica_error(errc::invalid_state, replica_label(node) + " is the only good one");
  update_replicas_on(vm, node,
                     [&](copy& c) { set_replica_state(c, replica_step::outdate, now_ms); });
  return {};
}

/// Advances the state of a replica that is not in sync.
tl::expected<void, error> advance_replica(pb::Vm& vm, std::uint64_t node, replica_step to,
                                          std::int64_t now_ms) {
  if (is_in_sync(*replica_on(vm, node_id{node})))
    return replica_error(errc::invalid_state, replica_label(node) + " is in sync");
  update_replicas_on(vm, node, [&](copy& c) { set_replica_state(c, to, now_ms); });
  return {};
}

/// The set of disks changes between two relays of the same guest. The old relay must have closed
/// the disks, so that its reports cannot be mistaken for reports about the new set. A VM without
/// replication has no relay.
tl::expected<void, error> check_refit(const pb::Vm& vm) {
  const bool has_relay = !vm.disks().empty() && vm.disks(0).image().empty() &&
                         (is_replicated(vm) || !can_be_replicated(vm));
  if (vm.disks_open() && has_relay) return replica_error(errc::invalid_state, "its disks are open");
  return {};
}

tl::expected<void, error> apply_replica_change(pb::Vm& vm, const pb::CopiesChange& change,
                                               std::int64_t now_ms) {
  switch (change.what()) {
    case pb::CopiesChange::OPEN:
      return open(vm, change, now_ms);
    case pb::CopiesChange::CLOSE:
      vm.set_disks_open(false);
      return {};
    case pb::CopiesChange::OUT:
      return mark_replica_out(vm, change.copy(), now_ms);
    case pb::CopiesChange::REWRITE:
      return advance_replica(vm, change.copy(), replica_step::rewrite, now_ms);
    case pb::CopiesChange::IN_SYNC:
      return advance_replica(vm, change.copy(), replica_step::catch_up, now_ms);
    case pb::CopiesChange::REFIT:
      return check_refit(vm);
    case pb::CopiesChange::PROGRESS:
    case pb::CopiesChange::VERIFY:
    case pb::CopiesChange::HAND_OVER:
    case pb::CopiesChange::CHECKED:
    case pb::CopiesChange::DAMAGE:
    case pb::CopiesChange_What_CopiesChange_What_INT_MIN_SENTINEL_DO_NOT_USE_:
    case pb::CopiesChange_What_CopiesChange_What_INT_MAX_SENTINEL_DO_NOT_USE_:
      break;
  }
  return replica_error(errc::unsupported, "this change of copies is not known to this version");
}

bool is_about_one_replica(pb::CopiesChange::What what) noexcept {
  return what != pb::CopiesChange::OPEN && what != pb::CopiesChange::CLOSE &&
         what != pb::CopiesChange::REFIT;
}

/// Keeps the problems found in a replica while later verifications skip that replica.
/// Resynchronisation does not fix them, because it sends only the missed writes.
void keep_unresolved_findings(const pb::Vm& vm, const pb::Verified& before, pb::Verified& now) {
  const auto is_left_out = [&](std::uint64_t node) {
    return node != now.node() && replica_on(vm, node_id{node}) != nullptr &&
           std::ranges::count(now.copies(), node, &pb::Verified::Copy::node) == 0;
  };
  const auto keep = [&](pb::Verified::Copy found, std::uint64_t node, std::uint64_t other) {
    found.set_node(node);
    found.set_earlier_node(other);
    if (found.earlier_ms() == 0) found.set_earlier_ms(std::max<std::int64_t>(before.time_ms(), 1));
    *now.add_copies() = std::move(found);
  };
  if (std::ranges::find_first_of(before.disks(), now.disks()) == before.disks().end()) return;
  for (auto found : before.copies()) {
    if (!is_flawed(found) || found.repaired()) continue;
    const auto other = found.earlier_ms() != 0 ? found.earlier_node() : before.node();
    if (is_left_out(found.node())) {
      keep(found, found.node(), other);
    } else if (found.node() == now.node() && found.differing() != 0 && is_left_out(other)) {
      found.clear_unreadable();  // the VM has migrated to the replica that differed
      const auto damaged = found.damaged();
      found.set_damaged(found.intact());
      found.set_intact(damaged);
      keep(found, other, now.node());
    }
  }
  if (before.unreadable() == 0 || !is_left_out(before.node())) return;
  pb::Verified::Copy unread;
  unread.set_unreadable(before.unreadable());
  keep(unread, before.node(), 0);
}

/// Like record_verdicts(), for the results of earlier releases. The differences of a replica that
/// was skipped stay.
void record_damage(pb::Vm& vm) {
  auto& found = *vm.mutable_verified();
  const bool has_skipped = std::ranges::any_of(found.copies(), &pb::Verified::Copy::earlier_ms);
  const bool has_more =
      std::ranges::any_of(found.copies(), [](const auto& c) { return c.more() && !c.repaired(); });
  for (std::uint32_t index = 0; auto& disk : *vm.mutable_disks()) {
    if (!has_skipped) disk.clear_differences();
    disk.set_has_more_differences(has_more);
    for (auto one : found.differences()) {
      if (one.disk() != index) continue;
      one.clear_disk();
      if (disk.differences_size() < listed_differences_max)
        *disk.add_differences() = std::move(one);
      else
        disk.set_has_more_differences(true);
    }
    disk.set_differs(needs_attention(found, disk));
    for (auto& c : *disk.mutable_copies())
      c.set_damaged(is_known_to_be_flawed(vm, c.node()) || (has_skipped && c.damaged()));
    ++index;
  }
  found.clear_differences();
}

/// Makes `source` the node that overwrites the replica on `target`.
void begin_idle_resync(pb::Vm& vm, std::uint64_t source, std::uint64_t target,
                       std::int64_t now_ms) {
  update_replicas_on(vm, target, [&](copy& c) {
    set_replica_state(c, replica_step::rewrite, now_ms);
    c.clear_stamp();
  });
  vm.set_resync_node(source);
  // A frozen guest would continue without opening its disks, and the target would miss its writes.
  if (vm.has_left_behind()) vm.mutable_left_behind()->clear_generation();
}

/// The replica on `target` has all the data of its source, and the same stamps.
void end_idle_resync(pb::Vm& vm, std::uint64_t target, std::int64_t now_ms) {
  for (auto& disk : *vm.mutable_disks()) {
    const auto* source = replica_on(disk.copies(), node_id{vm.resync_node()});
    for (auto& c : *disk.mutable_copies()) {
      if (c.node() != target) continue;
      set_replica_state(c, replica_step::catch_up, now_ms);
      if (source != nullptr && !injected(replication_bug::detached_unstamped))
        c.set_stamp(source->stamp());
    }
  }
  if (std::ranges::all_of(vm.disks(0).copies(), is_in_sync)) vm.clear_resync_node();
  // Only the node that starts the VM creates a disk from its image. Because the disks count as
  // open, that start marks the other replicas as out of date.
  if (std::ranges::any_of(vm.disks(), awaits_its_image)) vm.set_disks_open(true);
}

tl::expected<void, error> check_generation(const pb::Vm& vm, std::uint64_t generation) {
  if (vm.copies_generation() == generation || injected(replication_bug::any_generation)) return {};
  return replica_error(errc::conflict, "its copies have generation " +
                                           std::to_string(vm.copies_generation()) + ", not " +
                                           std::to_string(generation));
}

}  // namespace

/// This changes no replica, so the generation is not checked.
tl::expected<void, error> record_verification(pb::Vm& vm, const pb::CopiesChange& change,
                                              std::int64_t now_ms) {
  const auto& updates = change.verified();
  if (vm.verifying().id() != updates.id())
    return replica_error(errc::conflict, "that verification of the VM's replicas has ended");
  if (static_cast<std::uint32_t>(updates.copies_size()) > replicas_max)
    return replica_error(errc::invalid_argument, "the result lists too many replicas");
  if (updates.copies().empty() && !updates.has_judged()) {
    vm.mutable_verifying()->set_begun(true);
    vm.mutable_verifying()->set_percent(std::min(change.percent(), std::uint32_t{100}));
    return {};
  }
  const bool uses_checksums = vm.verifying().uses_checksums();
  vm.clear_verifying();
  auto& found = *vm.mutable_verified();
  const auto before = std::exchange(found, updates);
  found.set_time_ms(now_ms);
  found.set_node(change.node());
  found.set_has_doubts(change.has_doubts());
  found.clear_disks();
  for (const auto& disk : vm.disks()) found.add_disks(disk.id());
  keep_unresolved_findings(vm, before, found);
  if (!uses_checksums) return {};
  found.set_repaired_ms(has_repaired_damage(found) ? now_ms : before.repaired_ms());
  found.has_judged() ? record_verdicts(vm) : record_damage(vm);
  return {};
}

tl::expected<void, error> change_replicas(pb::Vm& vm, const pb::CopiesChange& change,
                                          std::int64_t now_ms) {
  if (vm.node() == 0 || vm.node() != change.node())
    return replica_error(errc::conflict,
                         "node " + std::to_string(change.node()) + " does not run it");
  if (change.what() == pb::CopiesChange::VERIFY && vm.has_verifying())
    return record_verification(vm, change, now_ms);
  if (auto current = check_generation(vm, change.generation()); !current) return current;
  if (change.disks() != 0 && change.disks() != static_cast<std::uint32_t>(vm.disks_size()))
    return replica_error(errc::conflict, "it has " + std::to_string(vm.disks_size()) +
                                             " disks, not " + std::to_string(change.disks()));
  const auto* own = replica_on(vm, node_id{change.node()});
  const bool is_first = change.what() == pb::CopiesChange::REFIT && vm.disks().empty();
  const bool gives_up = change.what() == pb::CopiesChange::OUT && change.copy() == change.node();
  const bool is_diskless = change.diskless() && (change.what() == pb::CopiesChange::OUT ||
                                                 change.what() == pb::CopiesChange::CLOSE);
  if (!is_first && (own == nullptr || (!is_in_sync(*own) && !gives_up && !is_diskless)))
    return replica_error(errc::invalid_state,
                         replica_label(change.node()) + " is not in sync itself");
  if (is_about_one_replica(change.what()) && replica_on(vm, node_id{change.copy()}) == nullptr)
    return replica_error(errc::conflict, "node " + std::to_string(change.copy()) + " has no copy");
  if (change.what() == pb::CopiesChange::PROGRESS) {
    update_replicas_on(vm, change.copy(), [&](copy& c) { record_progress(c, change, now_ms); });
    return {};
  }
  if (auto done = apply_replica_change(vm, change, now_ms); !done) return done;
  raise_generation(vm, change);
  return {};
}

tl::expected<void, error> change_idle_replicas(pb::Vm& vm, const pb::CopiesChange& change,
                                               std::int64_t now_ms, std::uint32_t level) {
  if (auto current = check_generation(vm, change.generation());
      !current && !injected(replication_bug::detached_any_generation))
    return current;
  const auto* target = replica_on(vm, node_id{change.copy()});
  const bool verifies =
      change.what() == pb::CopiesChange::VERIFY && vm.verifying().uses_checksums();
  if (!has_idle_disks(vm, level) || (target == nullptr && !verifies) ||
      !is_in_sync_on(vm, node_id{change.node()}))
    return replica_error(errc::conflict, "the VM or its replicas have changed in the meantime");
  if (verifies) return record_verification(vm, change, now_ms);
  if (change.what() == pb::CopiesChange::CHECKED) {
    update_replicas_on(vm, change.node(), [&](copy& c) { c.set_checked(change.generation()); });
    return {};
  }
  if (change.what() == pb::CopiesChange::PROGRESS && !is_in_sync(*target) &&
      (vm.resync_node() == change.node() || change.has_turn() || target->has_turn()))
    return {};  // see record_resync_details()
  if (change.what() == pb::CopiesChange::OUT && change.copy() == change.node()) {
    if (auto done = mark_replica_out(vm, change.node(), now_ms); !done) return done;
  } else if (change.what() == pb::CopiesChange::REWRITE && !is_in_sync(*target)) {
    begin_idle_resync(vm, change.node(), change.copy(), now_ms);
  } else if (change.what() == pb::CopiesChange::IN_SYNC && vm.resync_node() == change.node() &&
             target->state() == pb::Disk::COPY_REWRITTEN) {
    end_idle_resync(vm, change.copy(), now_ms);
  } else {
    return replica_error(errc::invalid_state, "the replica is not in the state for this change");
  }
  vm.set_copies_generation(vm.copies_generation() + 1);
  return {};
}

bool record_resync_details(pb::Disk& disk, const pb::CopiesChange& change, std::int64_t now_ms) {
  bool is_new = false;
  for (auto& c : *disk.mutable_copies()) {
    if (c.node() != change.copy() || is_in_sync(c)) continue;
    if (change.what() == pb::CopiesChange::PROGRESS) {
      record_progress(c, change, now_ms);
      c.set_seconds_left(change.seconds_left());
    }
    const bool has_grown = is_full_copy(change.turn()) && !is_full_copy(c.turn());
    if (change.has_turn() && (c.turn().source() != change.node() || has_grown)) {
      (*c.mutable_turn() = change.turn()).set_source(change.node());
      c.clear_failing_ms();
      c.clear_failure();
    }
    is_new = c.discarded_map().empty() && !change.discarded_map().empty();
    if (is_new) c.set_discarded_map(bounded(change.discarded_map(), resync_text_max_bytes));
  }
  return is_new;
}

/// The time that a replica has waited does not count as that of a failure.
void record_turn(pb::Disk& disk, const pb::CopyPlace& request, std::int64_t now_ms) {
  for (auto& c : *disk.mutable_copies()) {
    if (c.node() != request.turn_of() || !c.has_turn() ||
        c.turn().source() != request.turn().source() || c.turn().bytes() != request.turn().bytes())
      continue;
    if (waits_for_turn(c) && c.failing_ms() != 0) c.set_failing_ms(now_ms);
    *c.mutable_turn() = request.turn();
    if (waits_for_turn(c)) c.clear_seconds_left();
  }
}

bool mark_replica_lost(pb::Vm& vm, node_id node, std::int64_t now_ms) {
  if (is_newest_replica_unknown(vm))
    return false;  // the replica's file decides whether it is valid
  if (!mark_replica_out(vm, node.value(), now_ms)) return false;
  // Invalidates entries in flight about that replica, which refer to the lost file.
  vm.set_copies_generation(vm.copies_generation() + 1);
  return true;
}

void mark_replicas_uncertain(pb::Vm& vm, std::uint64_t generation) {
  vm.set_copies_generation(generation);
  vm.set_disks_open(true);
  vm.set_disks_opener(former_cluster);
  for (auto& disk : *vm.mutable_disks())
    for (auto& c : *disk.mutable_copies())
      // If the VM is configured with one replica, a second one belongs to a migration. It must not
      // be marked in sync: if it were the only one left, the VM would start from it without any
      // check of its file.
      if (vm.spec().copies() > 1 || is_in_sync(c)) set_replica_state(c, replica_step::doubt, 0);
}

void forget_settled_differences(const pb::Verified& found, pb::Disk& disk, std::uint32_t level) {
  if (level >= evidence_level) return forget_damage_of_dropped(disk);
  const bool is_verified = std::ranges::count(found.disks(), disk.id()) != 0;
  if (!disk.differs() || (is_verified ? needs_attention(found, disk) : disk.copies_size() > 1))
    return;
  disk.clear_differs();
  disk.clear_differences();
  disk.clear_has_more_differences();
}

tl::expected<void, error> place_replica(pb::Vm& vm, const pb::CopyPlace& request,
                                        std::int64_t now_ms, const inventory& in) {
  if (auto current = check_generation(vm, request.generation()); !current) return current;
  if (vm.disks().empty()) return replica_error(errc::invalid_state, "it has no disk");
  const auto drop = request.drop();
  if (drop != 0 && (drop == vm.node() || !has_other_in_sync_replica(vm, drop)))
    return replica_error(errc::invalid_state, replica_label(drop) + " is needed");
  const bool adds = request.add() != 0 && replica_on(vm, node_id{request.add()}) == nullptr;
  if (adds && static_cast<std::uint32_t>(vm.disks(0).copies_size()) > replicas_max)
    return replica_error(errc::invalid_state, "it has enough copies");
  if (auto allowed = check_gate(in, vm, request); !allowed) return allowed;
  // Entries about a removed replica must not apply to one that replaces it. The stamps are
  // unchanged.
  if (!injected(replication_bug::place_keeps_generation))
    vm.set_copies_generation(vm.copies_generation() + 1);
  for (auto& disk : *vm.mutable_disks()) {
    forget_replicas(disk, [drop](std::uint64_t node) { return drop != 0 && node == drop; });
    if (request.check()) disk.set_check(vm.copies_generation());
    if (drop != 0) forget_settled_differences(vm.verified(), disk, in.level);
    if (!adds) continue;
    disk.clear_is_read();
    auto& fresh = add_replica(disk, request.add(), pb::Disk::COPY_OUT);
    fresh.set_since_ms(now_ms);
    fresh.set_placed(vm.copies_generation());
  }
  return {};
}

}  // namespace blixard::state

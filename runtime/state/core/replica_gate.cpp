#include "runtime/state/core/replica_gate.hpp"

#include <algorithm>
#include <array>

#include "messages/check.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/newest_replica.hpp"
#include "messages/domain/removals.hpp"
#include "messages/domain/verification.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/limits.hpp"
#include "runtime/base/faults/injected_replication_bugs.hpp"
#include "runtime/state/core/usability.hpp"

namespace blixard::state {
namespace {

struct replica_transition {
  std::array<bool, pb::Disk::CopyState_ARRAYSIZE> from;  // in sync, out, rewritten
  pb::Disk::CopyState to;
};
constexpr auto replica_transitions = std::to_array<replica_transition>({
    {{true, true, true}, pb::Disk::COPY_OUT},         // outdate
    {{false, true, true}, pb::Disk::COPY_REWRITTEN},  // rewrite: never what a VM may start from
    {{true, true, true}, pb::Disk::COPY_IN_SYNC},     // catch_up
    {{true, true, true}, pb::Disk::COPY_IN_SYNC},     // doubt
    {{true, true, false}, pb::Disk::COPY_IN_SYNC},    // rescue: never a mix of old and new blocks
});

bool has_disk_with_id(const pb::Vm& vm, const std::string& id) {
  return std::ranges::count(vm.disks(), id, &pb::Disk::id) != 0;
}

/// If the node's list is full, a file may be missing from it; any node on which the VM once ran is
/// then assumed to have one. Disks are listed before directories.
bool keeps_file_of(const pb::Node& node, const pb::Vm& vm, std::uint32_t level) {
  if (static_cast<std::size_t>(node.kept_size()) >= limits::kept_files_max &&
      (level < rescue_level || node.kept().rbegin()->disk()) &&
      std::ranges::count(vm.traces(), node.id()) != 0)
    return true;
  return std::ranges::any_of(node.kept(), [&](const pb::KeptFiles& files) {
    return has_disk_with_id(vm, files.id()) &&
           (level < rescue_level || !awaits_removal(node, files.id()));
  });
}

/// An idle replica loses its stamp while it is resynchronised, but keeps most of its blocks.
bool has_own_blocks(const pb::Disk::Copy& c) { return was_complete(c) || !c.sources().empty(); }

/// Returns true if the replica may have the only good version of a block that a verification has
/// left different or could not read elsewhere.
bool may_have_last_good_block(const pb::Vm& vm, std::uint64_t node) {
  return std::ranges::any_of(vm.disks(), [node](const pb::Disk& disk) {
    const auto* own = replica_on(disk.copies(), node_id{node});
    if (!disk.differs() || own == nullptr || !has_own_blocks(*own) ||
        injected(replication_bug::differences_forgotten))
      return false;
    const auto is_elsewhere = [node](const pb::Difference& d) { return d.damaged() != node; };
    return !own->damaged() || disk.has_more_differences() ||
           std::ranges::count_if(disk.copies(), &pb::Disk::Copy::damaged) > 1 ||
           std::ranges::any_of(disk.differences(), is_elsewhere);
  });
}

/// Returns true if the data of the replica has been read in the others.
bool is_read_elsewhere(const pb::Vm& vm, node_id node) {
  return injected(replication_bug::dropped_unread) ||
         std::ranges::all_of(vm.disks(), [node](const pb::Disk& disk) {
           const auto* own = replica_on(disk.copies(), node);
           return disk.is_read() || disk.format().empty() || own == nullptr ||
                  !has_own_blocks(*own) || has_lost_file(*own);
         });
}

/// Returns true if the last verification has skipped the replica, and has found blocks that lack an
/// uncertain checksum. That is usual after a crash, so it keeps an out-of-date replica only if a
/// single one would remain.
bool may_settle_doubts(const pb::Vm& vm, node_id node) {
  const auto* own = replica_on(vm, node);
  return vm.verified().has_doubts() && !was_compared(vm.verified(), node.value()) &&
         own != nullptr && has_own_blocks(*own) && !has_lost_file(*own) &&
         (is_in_sync(*own) || vm.disks(0).copies_size() == 2);
}

bool is_in_same_history(std::uint64_t earlier, std::uint64_t later) {
  return earlier <= later && later - earlier < recovery_step;
}

bool is_provably_earlier(const pb::HeldDisk& file, const pb::DiskOrigin& origin) {
  if (file.condition() == pb::HeldDisk::INCONSISTENT) return true;
  if (file.generation() == 0) return !file.has_data();
  return is_in_same_history(file.generation(), origin.newest()) ||
         is_in_same_history(origin.resumed(), file.generation());
}

error hindrance_error(hindrance why, std::uint64_t node) {
  const auto where = "node " + std::to_string(node);
  if (why == hindrance::unlisted)
    return make_error(errc::invalid_state, where + " is still listing its disks",
                      "try again in a few seconds, or when its pools are available");
  if (why == hindrance::may_be_newest)
    return make_error(errc::invalid_state, where + " keeps a copy of the disk that may be newer",
                      "recover or delete that copy first: see `disk recover`");
  return make_error(errc::invalid_state,
                    "the replica on " + where + " may have the only good data");
}

}  // namespace

bool may_take_step(pb::Disk::CopyState from, replica_step step) noexcept {
  return pb::Disk::CopyState_IsValid(from) &&
         replica_transitions[static_cast<std::size_t>(step)].from[static_cast<std::size_t>(from)];
}

void set_replica_state(pb::Disk::Copy& c, replica_step step) {
  CHECK(may_take_step(c.state(), step));
  c.set_state(replica_transitions[static_cast<std::size_t>(step)].to);
  if (step == replica_step::catch_up) c.clear_file();
  if (is_in_sync(c)) c.clear_turn();
}

void set_replica_state(pb::Disk::Copy& c, replica_step step, std::int64_t now_ms) {
  const auto before = c.state();
  set_replica_state(c, step);
  if (c.state() == before) return;
  c.set_since_ms(now_ms);
  c.clear_percent();
  c.clear_seconds_left();
  if (c.state() != pb::Disk::COPY_REWRITTEN) c.clear_discarded_map();
  if (!is_in_sync(c)) return;
  c.clear_failing_ms();
  c.clear_failure();
}

pb::Disk::Copy& add_replica(pb::Disk& disk, std::uint64_t node, pb::Disk::CopyState state) {
  auto& out = *disk.add_copies();
  out.set_node(node);
  out.set_state(state);
  return out;
}

void add_blank_replicas(pb::Disk& blank, const pb::Disk& other) {
  *blank.mutable_copies() = other.copies();
  for (auto& c : *blank.mutable_copies()) {
    c.clear_stamp();
    c.clear_move();
    c.clear_file();
  }
}

void forget_replicas(pb::Disk& disk, const std::function<bool(std::uint64_t node)>& is_on) {
  auto& all = *disk.mutable_copies();
  const auto goes = [&](const pb::Disk::Copy& c) { return !is_on || is_on(c.node()); };
  all.erase(std::remove_if(all.begin(), all.end(), goes), all.end());
}

hindrance hindrance_to_destroy(const copy_facts& facts) noexcept {
  if (facts.is_unlisted) return hindrance::unlisted;
  if (facts.may_be_newest) return hindrance::may_be_newest;
  if (facts.may_have_last_good_block) return hindrance::last_good_block;
  if (!facts.has_other_in_sync) return hindrance::last_in_sync;
  if (!facts.has_other_readable) return hindrance::last_readable;
  return facts.is_replaced ? hindrance::none : hindrance::not_replaced;
}

hindrance hindrance_to_add(const inventory& in, const pb::Vm& vm, node_id node) {
  const auto* n = in.find(node);
  if (n == nullptr || replica_on(vm, node) != nullptr ||
      injected(replication_bug::kept_copy_overwritten))
    return hindrance::none;
  const auto is_its_file = [&](const pb::HeldDisk& f) { return has_disk_with_id(vm, f.id()); };
  const bool is_renaming =
      in.level >= rescue_level && std::ranges::any_of(n->info->survey().diverged(), is_its_file);
  return hindrance_to_destroy({.is_unlisted = is_renaming || may_hold_diverged_file(*n->info, vm),
                               .may_be_newest = keeps_file_of(*n->info, vm, in.level)});
}

hindrance hindrance_to_drop(const inventory& in, const pb::Vm& vm, node_id node) {
  const auto* n = in.find(node);
  const bool can_return = n != nullptr && n->info->state() != pb::NODE_LEFT;
  const auto is_other = [&](const auto& c) { return c.node() != node.value() && is_in_sync(c); };
  const bool is_checked = !vm.has_trashing() || in.level >= trash_promise_level;
  const bool must_compare = is_checked && may_settle_doubts(vm, node);
  const bool must_wait = must_compare && !is_readable(usability_of(in, vm, node));
  return hindrance_to_destroy(
      {.may_have_last_good_block =
           can_return && (must_wait || may_have_last_good_block(vm, node.value())),
       .has_other_in_sync =
           !vm.disks().empty() && std::ranges::any_of(vm.disks(0).copies(), is_other),
       .has_other_readable = has_readable_replica(in, vm, node),
       .is_replaced = !can_return || in.level < evidence_level || !is_checked ||
                      (!must_compare && is_read_elsewhere(vm, node))});
}

hindrance hindrance_to_reuse(const pb::HeldDisk& file, const pb::DiskOrigin& origin) {
  return hindrance_to_destroy({.may_be_newest = !is_provably_earlier(file, origin)});
}

hindrance hindrance_to_drop_former(const pb::Disk& disk) {
  return hindrance_to_destroy({.is_replaced = !disk.format().empty()});
}

tl::expected<void, error> check_gate(const inventory& in, const pb::Vm& vm,
                                     const pb::CopyPlace& request) {
  if (in.level < rescue_level) return {};
  if (const auto why = hindrance_to_add(in, vm, node_id{request.add()}); why != hindrance::none)
    return tl::unexpected(hindrance_error(why, request.add()));
  if (request.drop() == 0) return {};
  if (const auto why = hindrance_to_drop(in, vm, node_id{request.drop()}); why != hindrance::none)
    return tl::unexpected(hindrance_error(why, request.drop()));
  return {};
}

/// `--accept-loss` clears the stamps of complete replicas.
bool was_complete(const pb::Disk::Copy& c) noexcept {
  return is_in_sync(c) || c.stamp() != 0 ||
         (c.state() == pb::Disk::COPY_OUT && !c.sources().empty());
}

bool awaits_removal(const pb::Node& node, const std::string& id) {
  return std::ranges::any_of(node.removals(),
                             [&](const std::string& r) { return removal_file_id(r) == id; });
}

}  // namespace blixard::state

#include "runtime/state/rules/data/saved_blocks.hpp"

#include <algorithm>
#include <string>
#include <utility>

#include "messages/domain/error_details.hpp"
#include "messages/domain/idle_disks.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/pools.hpp"
#include "messages/domain/saved_blocks.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/replica_gate.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/usability.hpp"
#include "runtime/state/rules/cluster/tasks.hpp"
#include "runtime/state/rules/data/disk_attachment.hpp"
#include "runtime/state/rules/data/disks.hpp"
#include "runtime/state/rules/data/pools.hpp"

namespace blixard::state {
namespace {

constexpr int listed_sets_max = 8 * (saved_sets_max + 1);  // the oldest give way

/// Returns null and sets the error in `answer` if the set cannot be used now.
const pb::SavedBlocks* set_to_undo(const command_context& w, const pb::Disk& disk,
                                   const pb::DiskUndo& request, pb::Answer& answer) {
  const auto sets = saved_sets_of(disk);
  const auto number = std::max(request.set(), 1U);
  if (number > sets.size()) {
    refuse(answer, errc::not_found,
           "disk " + quote(request.name()) + " has " +
               (sets.empty() ? "no saved blocks" : "no set " + std::to_string(number)),
           "`disk show " + request.name() + "` lists them, within seconds of a repair");
    return nullptr;
  }
  const auto* set = sets[number - 1];
  const auto* replica = replica_on(disk.copies(), node_id{set->node()});
  if (replica != nullptr && is_readable(usability_of(w.vms_and_nodes.inventory(), disk, *replica)))
    return set;
  const auto node = std::to_string(set->node());
  refuse(
      answer, errc::invalid_state,
      "those blocks are on node " + node + ", which has no usable replica of the disk",
      replica == nullptr
          ? "to create one, migrate a VM with this disk there: `vm migrate NAME --to " + node + "`"
          : "wait until `disk list` shows it as in sync");
  return nullptr;
}

}  // namespace

void record_saved_blocks(const command_context& w, pb::Disk& disk, const pb::CopiesChange& report,
                         std::string_view tenant, const std::string& name) {
  auto& all = *disk.mutable_saved();
  const auto count = [&](bool is_unsaved) {
    return std::ranges::count_if(all, [&](const pb::SavedBlocks& one) {
      return one.node() == report.node() && (one.unsaved() != 0) == is_unsaved;
    });
  };
  const auto sets_before = count(false);
  const bool was_full = count(true) != 0;
  const auto is_outdated = [&](const pb::SavedBlocks& one) {
    const auto since_ms = one.reported_ms() != 0 ? one.reported_ms() : one.time_ms();
    return one.node() == report.node() ||
           (replica_on(disk.copies(), node_id{one.node()}) == nullptr &&
            w.time_ms - since_ms > saved_blocks_expire_ms);
  };
  all.erase(std::remove_if(all.begin(), all.end(), is_outdated), all.end());
  std::uint64_t blocks = 0;
  std::uint64_t unsaved = 0;
  for (const auto& one : report.saved()) {
    if (all.size() >= listed_sets_max) all.erase(all.begin());
    auto& added = *all.Add() = one;
    added.set_node(report.node());
    if (w.level() >= one_clock_level) added.set_reported_ms(w.time_ms);
    (one.unsaved() != 0 ? unsaved : blocks) = one.blocks() + one.unsaved();
  }
  const auto emit = [&](reason::Code code, std::uint64_t n) {
    emit_event(w, {"disk", tenant, name, report.node()},
               make_reason(code, {report.node(), n}, {name}));
  };
  if (count(false) > sets_before) emit(reason::BLOCKS_SAVED, blocks);
  if (unsaved != 0 && !was_full) emit(reason::BLOCKS_NOT_SAVED, unsaved);
}

void undo_disk(const command_context& w, const pb::DiskUndo& request, pb::Answer& answer) {
  auto& all = w.vms_and_nodes;
  const std::string tenant{tenant_or_default(request.tenant())};
  const auto* detached = all.detached_disks().find(disk_key(tenant, request.name()));
  const auto vm = detached != nullptr ? nullptr : all.vm_with_disk(tenant, request.name());
  if (detached == nullptr && !vm) return refuse_unknown_disk(tenant, request.name(), answer);
  const pb::Disk from = vm ? vm->disks(index_of_disk(*vm, request.name())) : detached->disk();
  const auto* set = set_to_undo(w, from, request, answer);
  if (set == nullptr) return;
  if (vm && !has_idle_disks(*vm, w.level()))
    return refuse(
        answer, errc::invalid_state,
        "disk " + quote(request.name()) + " cannot be copied while a guest may write to it",
        "`vm stop " + vm->spec().name() + "` first");
  pb::Disk placed;
  add_replica(placed, set->node(), pb::Disk::COPY_IN_SYNC);
  if (!check_disk_space(w, placed.copies(), from.pool(), from.bytes(), answer)) return;
  pb::Command c;
  auto& create = *c.mutable_disk_create();
  create.set_tenant(tenant);
  create.set_name(request.new_name());
  create.set_bytes(from.bytes());
  create.set_copies(vm ? vm->spec().copies() : detached->copies());
  create.set_pool(shown_pool(from.pool()));
  if (const auto made = apply_nested_command(w, c); made.error() != 0)
    return set_error(answer, error_in(made));
  auto out = *all.detached_disks().find(disk_key(tenant, request.new_name()));
  auto& disk = *out.mutable_disk();
  add_replica(disk, set->node(), pb::Disk::COPY_IN_SYNC);
  disk.set_undone_from(from.id());
  *disk.add_saved() = *set;
  out.set_generation(1);
  disk.set_check(out.generation());
  *answer.mutable_disks()->add_items() = out;
  all.put_disk(std::move(out));
}

}  // namespace blixard::state

#include "runtime/consensus/controllers/housekeeping_controller.hpp"

#include <algorithm>
#include <utility>

#include "messages/domain/kept_states.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/object_keys.hpp"
#include "messages/domain/trash.hpp"
#include "messages/domain/verification.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/consensus/controllers/stamped.hpp"
#include "runtime/state/rules/data/trash.hpp"
#include "runtime/state/rules/data/verify.hpp"
#include "runtime/state/rules/vm/power_off.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::consensus {
namespace {

/// A verification that has not started within this time stops blocking others. The VM's guard may
/// be from an earlier release.
constexpr std::int64_t start_timeout_ms = 60'000;

}  // namespace

void housekeeping_controller::expire_trash(const state::machine& m, std::int64_t unix_ms,
                                           std::vector<pb::Command>& out) {
  const auto batch = m.trash_after(last_deleted_, scan_batch_size);
  for (const auto& deleted : batch)
    if (const auto until_ms = kept_until_ms(*deleted); until_ms != 0 && until_ms <= unix_ms)
      out.emplace_back().mutable_trash_expire()->set_key(deleted->key());
  last_deleted_ = batch.size() < scan_batch_size ? std::string{} : batch.back()->key();
}

void housekeeping_controller::expire_kept_states(const state::machine& m, std::int64_t unix_ms,
                                                 std::vector<pb::Command>& out) {
  const auto batch = m.images_after(last_image_, scan_batch_size);
  for (const auto& image : batch) {
    const auto& source = image->source();
    const bool is_over =
        source.has_kept() && (source.kept().is_superseded() || expiry_ms_of(*image) <= unix_ms);
    if (!is_over || m.is_only_source_of_a_disk(*image)) continue;
    auto& expire = *out.emplace_back().mutable_trash_expire();
    expire.set_key(key_of_image(*image));
    expire.set_snapshot(image->created_index());
  }
  last_image_ = batch.size() < scan_batch_size ? std::string{} : key_of_image(*batch.back());
}

void housekeeping_controller::power_on(const state::machine& m, std::uint64_t now_ns,
                                       std::vector<pb::Command>& out) {
  const auto hosts = state::power_on_state_of(*m.inventory());
  if (hosts == state::power_on_state::not_begun) return power_on_ns_.reset();
  if (!power_on_ns_)
    power_on_ns_ = now_ns + std::uint64_t{state::power_on_wait_seconds} * 1'000'000'000;
  if (hosts == state::power_on_state::complete || now_ns >= *power_on_ns_)
    out.emplace_back().mutable_power_on();
}

/// Also notes the nodes that are busy with the verification of this disk.
bool housekeeping_controller::may_begin_verifying(const pb::Disk& disk,
                                                  const pb::Verifying& running, bool is_due,
                                                  std::int64_t unix_ms) {
  const auto& copies = disk.copies();
  const auto is_busy = [this](const auto& c) { return busy_.contains(node_id{c.node()}); };
  const bool reads = running.id() != 0 &&
                     (std::ranges::count_if(copies, is_in_sync) > 1 || running.may_be_alone()) &&
                     (running.begun() || unix_ms - running.since_ms() < start_timeout_ms);
  // The first pass only finds out which nodes are busy.
  const bool begins = pass_ != 0 && is_due && std::ranges::none_of(copies, is_busy);
  if (reads || begins)
    for (const auto& c : copies) busy_[node_id{c.node()}] = pass_;
  return begins;
}

void housekeeping_controller::verify_replicas(const state::machine& m, std::int64_t unix_ms,
                                              std::vector<pb::Command>& out) {
  const auto every_seconds = m.verify_every_seconds();
  const auto level = m.inventory()->level;
  const auto vms = m.vms_after(last_vm_, last_disk_.empty() ? scan_batch_size : 0);
  for (const auto& vm : vms) {
    if (!can_be_verified(*vm, level)) {
      if (vm->has_verifying()) out.emplace_back().set_verify_due(vm->id());
      continue;
    }
    const bool waits_for_node = vm->node() == 0 && vm->desired() != pb::DESIRED_STOPPED;
    const bool is_due = state::is_due_to_verify(*vm, every_seconds, unix_ms, level);
    if (!waits_for_node && may_begin_verifying(vm->disks(0), vm->verifying(), is_due, unix_ms))
      out.emplace_back().set_verify_due(vm->id());
  }
  last_vm_ = vms.size() < scan_batch_size ? vm_id{} : vm_id{vms.back()->id()};
  if (last_vm_) return;
  const auto disks = m.disks_after(last_disk_, scan_batch_size);
  for (const auto& disk : disks)
    if (may_begin_verifying(disk->disk(), disk->verifying(),
                            state::is_due_to_verify(*disk, every_seconds, unix_ms, level), unix_ms))
      out.emplace_back().set_disk_verify_due(disk->key());
  last_disk_ = disks.size() < scan_batch_size ? std::string{} : disks.back()->key();
  if (!last_disk_.empty()) return;
  std::erase_if(busy_, [this](const auto& node) { return node.second < pass_; });
  ++pass_;
}

std::vector<slice> housekeeping_controller::due(const state::machine& m, std::int64_t unix_ms,
                                                std::uint64_t now_ns) {
  if (now_ns < next_ns_) return {};
  next_ns_ = now_ns + scan_interval_ns;
  std::vector<pb::Command> commands;
  power_on(m, now_ns, commands);
  if (m.inventory()->level >= one_clock_level) {
    expire_trash(m, unix_ms, commands);
    expire_kept_states(m, unix_ms, commands);
  }
  verify_replicas(m, unix_ms, commands);
  return stamped(std::move(commands), unix_ms);
}

}  // namespace blixard::consensus

#include "runtime/consensus/controllers/maintenance_controller.hpp"

#include <algorithm>
#include <utility>

#include "messages/domain/trash.hpp"
#include "messages/domain/verification.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/consensus/controllers/stamped.hpp"
#include "runtime/state/rules/data/verify.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::consensus {
namespace {

/// A verification that has not started within this time stops blocking others. The VM's guard may
/// be from an earlier release.
constexpr std::int64_t start_timeout_ms = 60'000;

}  // namespace

void maintenance_controller::empty_trash(const state::machine& m, std::int64_t unix_ms,
                                         std::vector<pb::Command>& out) {
  const auto batch = m.trash_after(last_deleted_, scan_batch_size);
  if (batch.empty() && last_deleted_.empty()) return;
  last_deleted_ = batch.size() < scan_batch_size ? std::string{} : batch.back()->key();
  for (const auto& deleted : batch)
    if (const auto until_ms = kept_until_ms(*deleted); until_ms != 0 && until_ms <= unix_ms)
      out.emplace_back().mutable_trash_expire()->set_key(deleted->key());
  m.inventory()->nodes.for_each([&](const state::node_usage& n) {
    const auto* oldest = first_to_evict(*n.info);
    if (oldest == nullptr || !state::is_healthy(*n.info) || n.capacity.disk_bytes == 0 ||
        n.allocated.disk_bytes + trash_bytes_of(*n.info) <= n.capacity.disk_bytes)
      return;
    auto& expire = *out.emplace_back().mutable_trash_expire();
    expire.set_key(oldest->key());
    expire.set_room(n.id.value());
  });
}

void maintenance_controller::verify_replicas(const state::machine& m, std::int64_t unix_ms,
                                             std::vector<pb::Command>& out) {
  const auto every_seconds = m.verify_every_seconds();
  const auto vms = m.vms_after(last_vm_, scan_batch_size);
  const auto is_busy = [this](const pb::Disk::Copy& c) {
    return busy_.contains(node_id{c.node()});
  };
  for (const auto& vm : vms) {
    if (!can_be_verified(*vm)) {
      if (vm->has_verifying()) out.emplace_back().set_verify_due(vm->id());
      continue;
    }
    const auto& copies = vm->disks(0).copies();
    const auto& asked = vm->verifying();
    const auto in_sync_count =
        std::ranges::count_if(copies, [](const auto& c) { return is_in_sync(c); });
    const bool reads = vm->has_verifying() && vm->node() != 0 && in_sync_count > 1 &&
                       (asked.begun() || unix_ms - asked.since_ms() < start_timeout_ms);
    // The first pass only finds out which nodes are busy.
    const bool begins = pass_ != 0 && state::is_due_to_verify(*vm, every_seconds, unix_ms) &&
                        std::ranges::none_of(copies, is_busy);
    if (begins) out.emplace_back().set_verify_due(vm->id());
    if (reads || begins)
      for (const auto& c : copies) busy_[node_id{c.node()}] = pass_;
  }
  last_vm_ = vms.size() < scan_batch_size ? vm_id{} : vm_id{vms.back()->id()};
  if (last_vm_) return;
  std::erase_if(busy_, [this](const auto& node) { return node.second < pass_; });
  ++pass_;
}

std::vector<slice> maintenance_controller::due(const state::machine& m, std::int64_t unix_ms,
                                               std::uint64_t now_ns) {
  if (now_ns < next_ns_ || m.inventory()->level < state::verify_level) return {};
  next_ns_ = now_ns + scan_interval_ns;
  std::vector<pb::Command> commands;
  empty_trash(m, unix_ms, commands);
  verify_replicas(m, unix_ms, commands);
  return stamped(std::move(commands), unix_ms);
}

}  // namespace blixard::consensus

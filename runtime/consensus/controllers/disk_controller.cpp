#include "runtime/consensus/controllers/disk_controller.hpp"

#include <algorithm>

#include "messages/domain/vm_replicas.hpp"
#include "messages/proto.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/rules/data/detached_replicas.hpp"
#include "runtime/state/rules/data/disk_attachment.hpp"
#include "runtime/state/rules/data/survey.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::consensus {
namespace {

constexpr std::uint64_t disk_retry_ns = 2'000'000'000;

}  // namespace

slice disk_controller::command_for(const state::machine& m, const pb::NamedDisk& disk,
                                   std::int64_t unix_ms) const {
  const auto inventory = m.inventory();
  const auto is_unavailable = [this](node_id node) { return outages_.is_long_down(node); };
  const std::string tenant = tenant_of_disk(disk);
  const auto vm = disk.waits_for().empty() ? nullptr : m.vm(tenant, disk.waits_for());
  pb::Command c;
  c.set_time_ms(unix_ms);
  if (disk.disk().has_survey()) {
    const auto why = state::survey_waits_for(*inventory, state::as_vm(disk),
                                             {unix_ms, m.former_nodes_may_run()});
    c.mutable_survey_end()->set_disk(disk.key());
    return why.code() == pb::Why::NOTHING ? to_slice(c) : slice{};
  }
  if (!disk.waits_for().empty() && !vm) {
    c.mutable_disk_detach()->set_tenant(tenant);
    c.mutable_disk_detach()->set_name(disk.disk().name());
    return to_slice(c);
  }
  if (vm && state::is_ready_to_attach(*vm, disk)) {
    c.mutable_disk_attach()->set_tenant(tenant);
    c.mutable_disk_attach()->set_name(disk.disk().name());
    c.mutable_disk_attach()->set_vm(disk.waits_for());
    return to_slice(c);
  }
  const auto wanted = state::next_detached_replica_change(*inventory, disk, vm.get(),
                                                          {unix_ms, timeout_ms_, is_unavailable});
  if (!wanted) return {};
  *c.mutable_copy_place() = *wanted;
  return to_slice(c);
}

std::vector<slice> disk_controller::due(const state::machine& m, std::int64_t unix_ms,
                                        std::uint64_t now_ns) {
  std::vector<slice> out;
  outages_.update(m.inventory(), unix_ms, now_ns);
  std::erase_if(proposed_,
                [now_ns](const auto& asked) { return now_ns - asked.second >= disk_retry_ns; });
  const auto disks = m.disks_after(scan_position_, per_tick);
  scan_position_ = disks.size() < per_tick ? std::string{} : disks.back()->key();
  for (const auto& disk : disks) {
    if (proposed_.contains(disk->key())) continue;
    auto command = command_for(m, *disk, unix_ms);
    if (command.empty()) continue;
    proposed_[disk->key()] = now_ns;
    out.push_back(std::move(command));
  }
  return out;
}

}  // namespace blixard::consensus

#include "actors/host/trash_monitor.hpp"

#include <algorithm>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "messages/domain/trash.hpp"
#include "messages/domain/verification.hpp"
#include "messages/uuid.hpp"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/state/core/vm_files.hpp"

namespace blixard::actors {

trash_monitor::trash_monitor(const shared_info& info, vm::supervisor& supervisor)
    : info_(info),
      supervisor_(supervisor),
      verifications_(info.registry->counter<metrics::metric::vm_verifications>()),
      replicas_differing_(info.registry->gauge<metrics::metric::vm_replicas_differing>()),
      trash_bytes_(info.registry->gauge<metrics::metric::vm_trash>()),
      migrations_completed_(info.registry->counter<metrics::metric::vm_migrations_arrived>()),
      migrations_failed_(info.registry->counter<metrics::metric::vm_migrations_failed>()),
      downtime_(info.registry->histogram<metrics::metric::vm_migration_downtime>()) {}

void trash_monitor::update_node(const pb::Node& node) {
  const auto text = [this](const std::string& id) {
    return id.empty() ? id : uuid_text(state::id_of_removal(id, info_.cluster));
  };
  std::vector<vm::trashed_files> all;
  all.reserve(static_cast<std::size_t>(node.trash_size()));
  for (const auto& files : node.trash()) {
    vm::trashed_files one{
        .key = files.key(), .vm = vm_id{files.vm()}, .directory = text(files.folder())};
    for (const auto& id : files.disks()) one.disks.push_back(text(id));
    for (const auto& id : files.needed()) one.needed.push_back(text(id));
    all.push_back(std::move(one));
  }
  supervisor_.set_trash(std::move(all));
  trash_bytes_.set(trash_bytes_of(node));
}

/// A migration is counted by the node that has the VM when the migration finishes.
void trash_monitor::count_migration(vm_id id, const pb::Vm* vm) {
  const auto previous = migrating_.extract(id);
  if (vm == nullptr) return;
  if (vm->has_arrival())
    migrating_[id] = vm->arrival().moved().index();
  else if (vm->has_move())
    migrating_[id] = vm->move().index();
  if (previous.empty() || previous.mapped() != vm->moved().index()) return;
  if (vm->moved().outcome() != pb::Moved::ARRIVED) return migrations_failed_.add();
  migrations_completed_.add();
  downtime_.observe(vm->moved().still_ms() * 1'000'000);
}

void trash_monitor::update_vm(vm_id id, const pb::Vm* vm) {
  count_migration(id, vm);
  const auto previous = verifying_.extract(id);
  if (vm != nullptr && !previous.empty() && previous.mapped() == vm->verified().id())
    verifications_.add();
  if (vm != nullptr && vm->has_verifying()) verifying_[id] = vm->verifying().id();
  if (vm != nullptr && has_known_damage(*vm))
    differing_.insert(id);
  else
    differing_.erase(id);
  replicas_differing_.set(differing_.size());
}

void trash_monitor::forget_vms() {
  verifying_.clear();
  migrating_.clear();
  differing_.clear();
  replicas_differing_.set(differing_.size());
}

void trash_monitor::add_updates(const vm::set_aside_files& found, const pb::Node& node,
                                pb::NodeFiles& to) {
  std::map<std::string_view, const vm::trash_scan_result*> by_key;
  for (const auto& one : found.trash) by_key[one.key] = &one;
  for (const auto& known : node.trash()) {
    const auto it = by_key.find(known.key());
    if (it == by_key.end()) continue;
    const auto seen = it->second->whole ? pb::TrashedFiles::THERE : pb::TrashedFiles::MISSING;
    if (seen == known.seen() && it->second->bytes == known.bytes()) continue;
    auto& updates = *to.add_trash();
    updates.set_key(known.key());
    updates.set_seen(seen);
    updates.set_bytes(it->second->bytes);
    updates.set_pooled_bytes(it->second->pooled_bytes);
  }
}

/// Purges one VM at a time: the next one only after the previous one's files are deleted and space
/// is still low.
std::optional<pb::Command> trash_monitor::purge_command(const vm::set_aside_files& found,
                                                        const pb::Node& node) {
  const bool is_current = std::ranges::equal(found.trash, node.trash(), {},
                                             &vm::trash_scan_result::key, &pb::TrashedFiles::key);
  if (!is_current || !node.removals().empty()) return std::nullopt;
  auto oldest = node.trash().begin();
  for (const auto& scanned : found.trash) {
    if (scanned.needs_space && !oldest->held() && oldest->bytes() != 0) break;
    ++oldest;
  }
  if (oldest == node.trash().end()) return std::nullopt;
  pb::Command c;
  c.set_time_ms(unix_time_ms());
  c.mutable_trash_expire()->set_key(oldest->key());
  c.mutable_trash_expire()->set_room(node.id());
  return c;
}

}  // namespace blixard::actors

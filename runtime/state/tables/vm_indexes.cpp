#include "runtime/state/tables/vm_indexes.hpp"

#include <algorithm>
#include <vector>

#include "messages/domain/firmware.hpp"
#include "runtime/base/text/hash_text.hpp"
#include "runtime/state/tables/fleet.hpp"

namespace blixard::state {
namespace {

std::vector<std::string_view> file_ids_of(const pb::Vm* vm) {
  std::vector<std::string_view> out;
  if (vm == nullptr || vm->disks().empty()) return out;
  out.emplace_back(vm->uuid());
  for (const auto& disk : vm->disks()) out.emplace_back(disk.id());
  return out;
}

/// Returns the UUID of a VM without a disk, or an empty string for any other VM.
std::string_view diskless_vm_uuid(const pb::Vm* vm) {
  return vm != nullptr && vm->disks().empty() ? std::string_view{vm->uuid()} : std::string_view{};
}

std::vector<std::string> attached_disk_keys(const pb::Vm* vm) {
  std::vector<std::string> out;
  if (vm == nullptr) return out;
  for (const auto& disk : vm->disks())
    if (!disk.name().empty() && !is_firmware(disk))
      out.push_back(disk_key(vm->spec().tenant(), disk.name()));
  return out;
}

/// Returns the nodes of the VM's replicas and traces. A node may occur several times.
std::vector<std::uint64_t> nodes_with_files_of(const pb::Vm* vm) {
  if (vm == nullptr) return {};
  std::vector<std::uint64_t> out{vm->traces().begin(), vm->traces().end()};
  for (const auto& disk : vm->disks())
    for (const auto& copy : disk.copies()) out.push_back(copy.node());
  return out;
}

/// The tenant has the low bits of a label's hash, so that all tenants' entries are adjacent.
constexpr std::uint64_t label_tenant_bits = 0xff'ffff;

template <class Label>
std::uint64_t label_hash(std::string_view tenant, const Label& label) {
  const auto of_label = 3 * hash_text(label.key()) + 5 * hash_text(label.value());
  return of_label * (label_tenant_bits + 1) + (hash_text(tenant) & label_tenant_bits);
}

/// Returns the hashes of the names that mention_index describes.
std::vector<std::uint64_t> mentions_of(const pb::Vm* vm) {
  std::vector<std::uint64_t> out;
  if (vm == nullptr) return out;
  const auto add = [&](std::string_view name) {
    if (!name.empty()) out.push_back(hash_text(name.substr(name.find('/') + 1)));  // TENANT/STACK
  };
  add(vm->spec().name());
  add(vm->meta().stack());
  std::ranges::for_each(vm->spec().after(), add);
  for (const auto& disk : vm->disks()) {
    add(disk.name());
    add(disk.meta().stack());
  }
  return out;
}

std::vector<vm_id> ids_with_hash(const cow_set<std::pair<std::uint64_t, vm_id>>& all,
                                 std::uint64_t hash, std::uint64_t ignored_low_bits = 0) {
  std::vector<vm_id> out;
  for (auto it = all.lower_bound(std::pair{hash & ~ignored_low_bits, vm_id{}});
       it != all.end() && it->first <= (hash | ignored_low_bits); ++it)
    out.push_back(it->second);
  return out;
}

std::string origin_key_of(const pb::Vm* vm) {
  return vm != nullptr && vm->has_origin() ? disk_key(vm->spec().tenant(), vm->origin().identity())
                                           : std::string{};
}

}  // namespace

void mention_index::update(const pb::Vm* old, const pb::Vm* now) {
  const auto before = mentions_of(old);
  const auto after = mentions_of(now);
  if (before == after) return;
  for (const auto hash : before) by_hash_.erase(std::pair{hash, vm_id{old->id()}});
  for (const auto hash : after) by_hash_.put({hash, vm_id{now->id()}});
}

std::vector<vm_id> mention_index::candidates(std::string_view name) const {
  return ids_with_hash(by_hash_, hash_text(name));
}

void label_index::update(const pb::Vm* old, const pb::Vm* now) {
  const auto is_same = [](const pb::Label& a, const pb::Label& b) {
    return a.key() == b.key() && a.value() == b.value();
  };
  if (old != nullptr && now != nullptr && old->spec().tenant() == now->spec().tenant() &&
      std::ranges::equal(old->spec().labels(), now->spec().labels(), is_same))
    return;
  if (old != nullptr)
    for (const auto& label : old->spec().labels())
      by_hash_.erase(std::pair{label_hash(old->spec().tenant(), label), vm_id{old->id()}});
  if (now != nullptr)
    for (const auto& label : now->spec().labels())
      by_hash_.put({label_hash(now->spec().tenant(), label), vm_id{now->id()}});
}

std::vector<vm_id> label_index::candidates(std::string_view tenant,
                                           const pb::LabelMatch& label) const {
  return ids_with_hash(by_hash_, label_hash(tenant, label), tenant.empty() ? label_tenant_bits : 0);
}

pending_position pending_position::of(const pb::Vm& vm) noexcept {
  return {-std::int64_t{vm.spec().priority()}, vm_id{vm.id()}};
}

void node_index::update(const pb::Vm* old, const pb::Vm* now) {
  const auto node_of = [](const pb::Vm* vm) { return node_id{vm == nullptr ? 0 : vm->node()}; };
  if (const auto before = node_of(old), after = node_of(now); before != after) {
    if (before) by_node_.update(before, [&](vm_ids& ids) { ids.erase(vm_id{old->id()}); });
    if (after) by_node_.update(after, [&](vm_ids& ids) { ids.put(vm_id{now->id()}); });
  }
  if (const auto had = nodes_with_files_of(old), has = nodes_with_files_of(now); had != has) {
    for (const auto node : had)
      by_files_.update(node_id{node}, [&](vm_ids& ids) { ids.erase(vm_id{old->id()}); });
    for (const auto node : has)
      by_files_.update(node_id{node}, [&](vm_ids& ids) { ids.put(vm_id{now->id()}); });
  }
  if (old != nullptr && is_pending(*old)) pending_.erase(pending_position::of(*old));
  if (now != nullptr && is_pending(*now)) pending_.put(pending_position::of(*now));
}

vm_ids node_index::on(node_id node) const { return by_node_.get(node); }

vm_ids node_index::with_files_on(node_id node) const { return by_files_.get(node); }

/// Ids are random, so two VMs can share one only in a fabricated log. The first VM then keeps it.
void disk_index::update(const pb::Vm* old, const pb::Vm* now) {
  const auto before = file_ids_of(old);
  const auto after = file_ids_of(now);
  if (const auto was = diskless_vm_uuid(old), is = diskless_vm_uuid(now); was != is) {
    if (!was.empty()) diskless_.erase(was);
    if (!is.empty()) diskless_.add(std::string{is}, vm_id{now->id()});
  }
  if (const auto was = origin_key_of(old), is = origin_key_of(now); was != is) {
    if (!was.empty()) by_origin_.update(was, [&](vm_ids& ids) { ids.erase(vm_id{old->id()}); });
    if (!is.empty()) by_origin_.update(is, [&](vm_ids& ids) { ids.put(vm_id{now->id()}); });
  }
  if (before == after) return;
  for (const auto id : before) by_file_.remove(id, vm_id{old->id()});
  for (const auto id : after)
    if (!id.empty()) by_file_.add(std::string{id}, vm_id{now->id()});
  for (const auto& key : attached_disk_keys(old)) attached_.erase(key);
  for (auto& key : attached_disk_keys(now)) attached_.add(std::move(key), vm_id{now->id()});
}

vm_id disk_index::with_files(std::string_view id) const { return by_file_.get(id); }

vm_id disk_index::with_uuid(std::string_view uuid) const {
  const auto id = with_files(uuid);
  return id ? id : diskless_.get(uuid);
}

vm_id disk_index::with_attached(std::string_view key) const { return attached_.get(key); }

vm_id disk_index::with_origin(std::string_view tenant, std::string_view identity) const {
  const auto ids = by_origin_.get(disk_key(tenant, identity));
  return ids.empty() ? vm_id{} : *ids.begin();
}

void task_index::update(const pb::Vm* old, const pb::Vm* now) {
  if (old != nullptr && old->has_move()) by_task_.erase(old->move().index());
  if (old != nullptr && old->has_verifying()) by_task_.erase(old->verifying().id());
  if (old != nullptr && old->suspension().has_begun())
    by_task_.erase(old->suspension().begun().index());
  if (now != nullptr && now->suspension().has_begun())
    by_task_.add(now->suspension().begun().index(), vm_id{now->id()});
  if (now != nullptr && now->has_move()) by_task_.add(now->move().index(), vm_id{now->id()});
  if (now != nullptr && now->has_verifying()) by_task_.add(now->verifying().id(), vm_id{now->id()});
}

vm_id task_index::with_task(std::uint64_t id) const { return by_task_.get(id); }

void image_index::update(const pb::Vm* old, const pb::Vm* now) {
  const auto each = [this](const pb::Vm* vm, const auto& f) {
    if (vm == nullptr) return;
    if (!vm->spec().image().empty()) f(by_name_, vm->spec().image());
    for (const auto& medium : vm->media()) f(by_medium_, medium.image() + medium.hash());
    for (const auto& disk : vm->disks())
      if (!disk.base().empty()) f(disk.format().empty() ? by_base_ : by_former_base_, disk.base());
  };
  each(old, [old](users& all, const std::string& key) {
    all.update(key, [old](vm_ids& ids) { ids.erase(vm_id{old->id()}); });
  });
  each(now, [now](users& all, const std::string& key) {
    all.update(key, [now](vm_ids& ids) { ids.put(vm_id{now->id()}); });
  });
}

vm_ids image_index::named(std::string_view image) const { return by_name_.get(image); }

vm_ids image_index::in_drive(const pb::Image& image) const {
  return by_medium_.get(image.name() + image.files(0).hash());
}

vm_ids image_index::unwritten_from_base(std::string_view hash) const { return by_base_.get(hash); }

vm_ids image_index::written_from_base(std::string_view hash) const {
  return by_former_base_.get(hash);
}

}  // namespace blixard::state

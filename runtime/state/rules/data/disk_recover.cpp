// `disk recover`: recreates a VM, or a detached disk, from files that the nodes have found and that
// the cluster does not know. The new disks are surveyed (survey.hpp), which finds the newest
// replica.
#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "messages/domain/disk_description.hpp"
#include "messages/domain/firmware.hpp"
#include "messages/domain/newest_replica.hpp"
#include "messages/domain/pools.hpp"
#include "runtime/base/text/derived_name.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/state/core/replica_gate.hpp"
#include "runtime/state/core/replicas.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/placement.hpp"
#include "runtime/state/rules/cluster/events.hpp"
#include "runtime/state/rules/cluster/revisions.hpp"
#include "runtime/state/rules/data/disk_attachment.hpp"
#include "runtime/state/rules/data/disks.hpp"
#include "runtime/state/rules/data/survey.hpp"
#include "runtime/state/rules/data/trash.hpp"
#include "runtime/state/rules/vm/spec.hpp"

namespace blixard::state {
namespace {

struct found_file {
  node_id node;
  pb::FoundDisk disk;
  bool is_in_former_root = false;
};

class disk_recovery : command_context {
 public:
  disk_recovery(const command_context& w, const pb::DiskRecover& request, pb::Answer& answer)
      : command_context(w), request_(request), answer_(answer) {}

  void run();

 private:
  [[nodiscard]] std::vector<found_file> files_of(const std::string& id) const;
  [[nodiscard]] std::string owner_of(const std::string& id) const;
  [[nodiscard]] bool is_sought(const std::string& id) const;
  [[nodiscard]] bool claim(const std::string& id);
  [[nodiscard]] bool choose_disks(pb::Vm& vm);
  void survey(pb::Disk& disk) const;
  void recover_vm(pb::Vm vm);
  void recover_disk(const pb::FoundDisk& found);
  void recover_beside(const found_file& file);
  [[nodiscard]] bool is_kept_for_rollback() const;
  void release_given_up() const;
  void recover_unknown(const pb::FoundDisk& found);
  bool reject(errc code, std::string why, std::string hint = {}) {
    refuse(answer_, code, std::move(why), std::move(hint));
    return false;
  }

  const pb::DiskRecover& request_;
  pb::Answer& answer_;
  std::vector<found_file> claimed_;
};

/// Returns the files on the nodes that are up, the one with the newest description first.
std::vector<found_file> disk_recovery::files_of(const std::string& id) const {
  std::vector<found_file> out;
  vms_and_nodes.inventory().nodes.for_each([&](const node_usage& n) {
    if (!is_healthy(*n.info) || std::ranges::count(n.info->removals(), id) != 0) return;
    for (const auto& files : n.info->kept())
      if (files.id() == id && files.has_found()) out.push_back({n.id, files.found()});
    for (const auto& pool : n.info->pools())
      for (const auto& found : pool.found())
        if (found.id() == id) out.push_back({n.id, found, true});
  });
  std::ranges::stable_sort(out, std::greater{}, [](auto& f) { return f.disk.described_ms(); });
  return out;
}

/// Names what has this id in the cluster, or returns an empty string.
std::string disk_recovery::owner_of(const std::string& id) const {
  if (const auto vm = vms_and_nodes.owner_of(id)) return vm_label(*vm);
  if (const auto* disk = vms_and_nodes.detached_disk_of(id))
    return "disk " + quote(disk->disk().name());
  const auto* deleted = deleted_with_files(tables, id);
  return deleted == nullptr ? "" : vm_label(deleted->vm()) + " in the trash";
}

bool disk_recovery::claim(const std::string& id) {
  for (auto& file : files_of(id)) {
    if (file.disk.is_locked())
      return reject(errc::invalid_state,
                    uuid_text(id) + " is in use by a process on node " + to_string(file.node),
                    "its VM may still be running there: stop it first");
    claimed_.push_back(std::move(file));
  }
  return true;
}

/// Leaves out the attached disks that have gone to another owner since the description was written,
/// or whose name another disk has. Those can then be recovered by themselves.
bool disk_recovery::choose_disks(pb::Vm& vm) {
  auto described = std::move(*vm.mutable_disks());
  vm.clear_disks();
  vm.mutable_spec()->clear_disk_bytes();
  vm.mutable_spec()->clear_attached_bytes();
  for (auto& disk : described) {
    const auto files = files_of(disk.id());
    const auto its_own = files.empty() ? std::nullopt : described_vm(files.front().disk);
    const auto owner = owner_of(disk.id());
    const bool is_attached = !disk.name().empty() && !is_firmware(disk);
    const bool has_left = !files.empty() && (!its_own || its_own->uuid() != vm.uuid());
    pb::Answer unused;
    const bool is_name_taken =
        level() >= rescue_level &&
        !is_disk_name_free(vms_and_nodes, vm.spec().tenant(), disk.name(), unused);
    if (is_attached && (has_left || !owner.empty() || is_name_taken)) {
      emit_event(vm, now(), make_reason(reason::BACK_WITHOUT_DISK, {}, {disk.name()}));
      continue;
    }
    if (!owner.empty())
      return reject(errc::already_exists,
                    "its disk " + uuid_text(disk.id()) + " belongs to " + owner);
    if (disk.id().size() != uuid_bytes || disk.bytes() > spec_limits::disk_max ||
        std::ranges::count(vm.disks(), disk.id(), &pb::Disk::id) != 0 ||
        (is_attached && !is_dns_label(disk.name())))
      return reject(errc::invalid_argument, "its description is damaged");
    if (!claim(disk.id())) return false;
    auto& spec = *vm.mutable_spec();
    if (disk.name().empty()) spec.set_disk_bytes(disk.bytes());
    if (is_attached) spec.set_attached_bytes(spec.attached_bytes() + disk.bytes());
    *vm.add_disks() = std::move(disk);
  }
  for (auto& disk : *vm.mutable_disks()) survey(disk);
  update_pools_in_spec(vm);
  return true;
}

void disk_recovery::survey(pb::Disk& disk) const {
  disk.mutable_survey()->set_skips_others(true);
  for (const auto& file : claimed_) {
    if (file.disk.id() == disk.id()) disk.set_pool(file.disk.pool());
    if (replica_on(disk.copies(), file.node) == nullptr &&
        std::cmp_less_equal(disk.copies_size(), replicas_max))
      add_replica(disk, file.node.value(), pb::Disk::COPY_IN_SYNC);
  }
}

void disk_recovery::recover_vm(pb::Vm vm) {
  auto& spec = *vm.mutable_spec();
  if (!request_.tenant().empty()) spec.set_tenant(request_.tenant());
  if (!request_.network().empty()) {
    for (auto& nic : *spec.mutable_nics()) {
      nic.set_network(request_.network());
      nic.clear_address();
      nic.clear_address6();
    }
    for (auto& nic : *vm.mutable_nics()) {  // it keeps only its MAC addresses
      nic.set_network(request_.network());
      nic.clear_address();
      nic.clear_address6();
    }
  }
  if (!choose_disks(vm)) return;
  auto settings = spec;
  settings.clear_attached_bytes();
  if (const auto ok = validate(settings, level()); !ok)
    return (void)reject(ok.error().code, "its settings are invalid: " + ok.error().message);
  if (!tables.has_capacity(vm.ByteSizeLong(), answer_)) return;
  vm.set_id(tables.next_vm_id);
  vm.set_created_index(applied.value());
  vm.set_created_ms(time_ms);
  bring_back_vm(*this, std::move(vm), request_.name(), answer_);
  if (answer_.error() == 0) ++tables.next_vm_id;
}

void disk_recovery::recover_disk(const pb::FoundDisk& found) {
  const std::string tenant{
      tenant_or_default(request_.tenant().empty() ? found.tenant() : request_.tenant())};
  auto name = request_.name().empty() ? found.name() : request_.name();
  if (pb::Answer taken;
      level() >= rescue_level && request_.name().empty() &&
      (!is_dns_label(name) || !is_disk_name_free(vms_and_nodes, tenant, name, taken)))
    name = derived_name(is_dns_label(name) ? name : "disk", uuid_text(found.id()).substr(0, 8));
  for (const auto* text : {&std::as_const(name), &tenant})
    if (!is_dns_label(*text))
      return (void)reject(errc::invalid_argument, quote(*text) + name_rule, "name it with --as");
  if (!is_disk_name_free(vms_and_nodes, tenant, name, answer_))
    return answer_.set_hint("choose another name with --as");
  if (found.bytes() == 0 || found.bytes() > spec_limits::disk_max)
    return (void)reject(errc::invalid_state, "its file is empty or too large");
  if (!claim(found.id())) return;
  pb::NamedDisk out;
  out.set_key(disk_key(tenant, name));
  out.set_since_ms(time_ms);
  out.set_doubted(true);
  auto& disk = *out.mutable_disk();
  disk.set_id(found.id());
  disk.set_name(name);
  disk.set_bytes(found.bytes());
  disk.set_format(std::string{raw_format});
  survey(disk);
  record_change(*this, disk);
  if (!tables.has_capacity(out.ByteSizeLong(), answer_) ||
      !check_quotas(*this, {tenant, 0, resources::of_disk(disk.pool(), disk.bytes())}, answer_))
    return;
  emit_event(*this, {"disk", tenant, name}, make_reason(reason::FROM_ITS_DISKS));
  *answer_.mutable_disks()->add_items() = out;
  vms_and_nodes.put_disk(std::move(out));
}

/// Returns true if the cluster has the disk and still looks for its files.
bool disk_recovery::is_sought(const std::string& id) const {
  const auto vm = vms_and_nodes.owner_of(id);
  const auto* disk = vms_and_nodes.detached_disk_of(id);
  return vm ? is_surveyed(*vm) : disk != nullptr && disk->disk().has_survey();
}

void disk_recovery::recover_unknown(const pb::FoundDisk& found) {
  const auto vm = described_vm(found);
  if (!vm) return recover_disk(found);
  const auto system_disk = system_disk_of(*vm);
  if ((!system_disk.empty() && !owner_of(system_disk).empty()) ||
      (level() >= rescue_level && !owner_of(vm->uuid()).empty()))
    return recover_disk(without_its_vm(found, *vm));
  recover_vm(description_of(*vm));
}

/// The file has the id of a disk that the cluster still uses, so its node gives it a new one.
void disk_recovery::recover_beside(const found_file& file) {
  pb::Node node = *vms_and_nodes.node(file.node);
  const bool is_busy = file.disk.is_locked() || awaits_new_id(node, file.disk.id());
  const auto vm = described_vm(file.disk);
  auto renamed = vm ? without_its_vm(file.disk, *vm) : file.disk;
  renamed.set_id(request_new_id(*this, node, file.disk.id()));
  if (is_busy || renamed.id().empty())
    return (void)reject(errc::invalid_state,
                        "node " + to_string(file.node) + " is busy with that file",
                        "run `disk recover` again in a few seconds");
  auto& renaming = *node.mutable_survey()->mutable_diverged()->rbegin();
  renaming.set_is_in_former_root(file.is_in_former_root);
  renaming.set_pool(file.disk.pool());
  claimed_.push_back({file.node, renamed});
  recover_disk(renamed);
  if (answer_.error() == 0) vms_and_nodes.put_node(std::move(node));
}

bool disk_recovery::is_kept_for_rollback() const {
  bool out = false;
  const auto check = [&](const pb::Disk& disk) {
    out = out || (disk.has_former() && disk.former().id() == request_.id());
  };
  vms_and_nodes.vms().for_each(
      [&](const vm_item& i) { std::ranges::for_each(i.vm->disks(), check); });
  vms_and_nodes.detached_disks().items().for_each([&](const auto& i) { check(i.message->disk()); });
  return out;
}

/// Otherwise the recovered disk would be deleted with the VM that gave it up.
void disk_recovery::release_given_up() const {
  vm_tree{vms_and_nodes.vms()}.for_each([&](const vm_item& i) {
    if (std::ranges::count(i.vm->given_up_files(), request_.id()) == 0) return;
    pb::Vm vm = *i.vm;
    vm.mutable_given_up_files()->erase(std::ranges::find(vm.given_up_files(), request_.id()));
    vms_and_nodes.put_vm(std::move(vm));
  });
}

void disk_recovery::run() {
  const auto id = uuid_text(request_.id());
  const auto files = files_of(request_.id());
  const auto owner = owner_of(request_.id());
  const auto* disk = living_disk(vms_and_nodes, request_.id());
  const auto is_no_replica = [&](const found_file& f) {
    return f.is_in_former_root ||
           (disk != nullptr && !disk->has_survey() && !disk->format().empty() &&
            replica_on(disk->copies(), f.node) == nullptr);
  };
  if (is_sought(request_.id()) && std::ranges::any_of(files, &found_file::is_in_former_root)) {
    if (claim(request_.id())) answer_.mutable_done();
  } else if (const auto other = std::ranges::find_if(files, is_no_replica);
             level() >= rescue_level && !owner.empty() && other != files.end()) {
    recover_beside(*other);
  } else if (is_kept_for_rollback()) {
    reject(errc::invalid_state, id + " is kept until a rollback has replaced it",
           "deleting a damaged snapshot cancels the rollback");
  } else if (!owner.empty()) {
    reject(errc::already_exists, id + " belongs to " + owner,
           "only disks that this cluster does not know can be recovered");
  } else if (files.empty()) {
    reject(errc::not_found, "no node that is up has found a disk with the id " + id,
           "`disk recover` lists what can be recovered");
  } else {
    recover_unknown(files.front().disk);
  }
  if (answer_.error() != 0) return;
  if (level() >= rescue_level) release_given_up();
  for (const auto& file : claimed_) {
    pb::Node node = *vms_and_nodes.node(file.node);
    if (file.is_in_former_root) node.mutable_survey()->add_adopted(file.disk.id());
    request_listing(node, applied, time_ms);
    vms_and_nodes.put_node(std::move(node));
  }
}

}  // namespace

void recover_from_disks(const command_context& w, const pb::DiskRecover& request,
                        pb::Answer& answer) {
  disk_recovery{w, request, answer}.run();
}

}  // namespace blixard::state

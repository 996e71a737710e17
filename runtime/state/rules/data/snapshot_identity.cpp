// See snapshot_identity.hpp.
#include "runtime/state/rules/data/snapshot_identity.hpp"

#include <algorithm>
#include <map>
#include <string>
#include <utility>

#include "messages/domain/firmware.hpp"
#include "messages/domain/identity.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/pci_layout.hpp"
#include "runtime/base/text/derived_name.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/rules/data/trash.hpp"

namespace blixard::state {
namespace {

std::string name_in_clone(const command_context& w, const std::string& disk,
                          const std::string& vm) {
  return w.level() >= derived_names_level ? derived_name(disk, vm) : disk + "-" + vm;
}

/// Returns true if the snapshot was taken from another VM that had this VM's name. A VM that was
/// created from the snapshot continues that VM, and does not count.
bool is_of_namesake(const command_context& w, const pb::Image& image, const pb::Vm& vm) {
  const auto& source = image.source();
  const bool is_clone =
      vm.spec().image() == image.name() && image.created_index() < vm.created_index();
  return source.vm_id() != 0 && !is_snapshot_of(w, image, vm) && source.vm() == vm.spec().name() &&
         tenant_or_default(source.tenant()) == vm.spec().tenant() && !is_clone;
}

int highest_disk_number(const command_context& w) {
  return w.level() >= derived_names_level ? disk_number_max : 1;
}

std::string numbered_disk(const std::string& name, int number) {
  return number == 1 ? name : derived_name(name, std::to_string(number));
}

const image_table& all_images(const command_context& w) {
  return std::get<image_table>(w.tables.all);
}

std::string command_in(const std::string& tenant, const std::string& words) {
  return "`" + words + (tenant == default_tenant ? "" : " --tenant " + tenant) + "`";
}

/// Backups do not record lineages, so a restored disk continues the one in the newest snapshot.
void inherit_lineages(const command_context& w, pb::Vm& vm) {
  if (vm.disks_size() < 2) return;
  all_images(w).items().for_each([&](const image_table::item& i) {
    const auto& source = i.message->source();
    if (source.identity() != identity_of(vm) ||
        tenant_or_default(source.tenant()) != vm.spec().tenant())
      return;
    for (auto& disk : *vm.mutable_disks())
      if (const auto* file = file_for(w, *i.message, vm, disk))
        disk.set_lineage(std::max(disk.lineage(), file->lineage()));
  });
}

}  // namespace

const pb::Vm* snapshot_owners::with_id(vm_id id) const {
  const auto* found = vms_.find(id);
  return found != nullptr ? found->vm.get() : nullptr;
}

const pb::Vm* snapshot_owners::with_identity(std::string_view tenant,
                                             const std::string& identity) const {
  if (identity.empty()) return nullptr;
  for (const auto id : {index_.with_origin(tenant, identity), index_.with_uuid(identity)})
    if (const auto* vm = with_id(id);
        vm != nullptr && vm->spec().tenant() == tenant && identity_of(*vm) == identity)
      return vm;
  return nullptr;
}

const pb::Vm* snapshot_owners::owner_of(const pb::Image& image) const {
  const auto& source = image.source();
  const auto* same = with_id(vm_id{source.vm_id()});
  return same != nullptr ? same
                         : with_identity(tenant_or_default(source.tenant()), source.identity());
}

pb::Image snapshot_owners::with_status(pb::Image image) const {
  if (image.source().vm_id() == 0) return image;
  auto& source = *image.mutable_source();
  if (const auto* vm = owner_of(image)) {
    source.set_vm(vm->spec().name());
    return image;
  }
  source.set_vm_deleted(true);
  source.set_is_of_earlier_vm(
      names_.find(vm_name{tenant_or_default(source.tenant()), source.vm()}) != nullptr);
  return image;
}

bool is_snapshot_of(const command_context& w, const pb::Image& image, const pb::Vm& vm) {
  const auto* owner = snapshot_owners{w.vms_and_nodes}.owner_of(image);
  return owner != nullptr && owner->id() == vm.id();
}

void record_origin(const command_context& w, const pb::Restored& previous,
                   const std::string& new_identity, pb::Vm& vm) {
  constexpr std::size_t text_max_bytes = 512;
  const auto& identity = identity_of(previous);
  if (w.level() < origin_level || identity.size() != uuid_bytes) return;
  const bool has_new_name = !previous.beside().empty() && previous.beside() != vm.spec().name();
  if (has_new_name ||
      snapshot_owners{w.vms_and_nodes}.with_identity(vm.spec().tenant(), identity) != nullptr) {
    if (vm.uuid() == identity) vm.mutable_origin()->set_identity(new_identity);
    return;
  }
  const auto& wanted = previous.origin();
  auto& origin = *vm.mutable_origin();
  origin.set_identity(identity);
  inherit_lineages(w, vm);
  if (std::max(wanted.url().size(), wanted.store().size()) > text_max_bytes) return;
  origin.set_url(wanted.url());
  origin.set_store(wanted.store());
  origin.set_taken_ms(std::min(wanted.taken_ms(), w.time_ms));
  origin.set_is_local(wanted.is_local());
}

void record_identities_in_snapshots(const command_context& w) {
  std::map<std::uint64_t, std::string> in_trash;
  std::get<trash_table>(w.tables.all).items().for_each([&](const auto& i) {
    in_trash.emplace(i.message->vm().id(), identity_of(i.message->vm()));
  });
  auto& images = std::get<image_table>(w.tables.all);
  images.frozen().items.for_each([&](const image_table::item& i) {
    const auto id = i.message->source().vm_id();
    const auto vm = w.vms_and_nodes.vm(vm_id{id});
    if (!vm && !in_trash.contains(id)) return;
    pb::Image image = *i.message;
    image.mutable_source()->set_identity(vm ? identity_of(*vm) : in_trash.at(id));
    images.put(std::move(image));
  });
}

const pb::Image* snapshot_of_renamed_vm(const command_context& w,
                                        const pb::SnapshotRestore& request) {
  const std::string tenant{tenant_or_default(request.tenant())};
  const auto vm = w.vms_and_nodes.vm(tenant, request.vm());
  const auto wanted = snapshot_name::parse(request.image())
                          .value_or(snapshot_name{tenant, request.vm(), request.image()});
  if (w.level() < origin_level || !vm || wanted.tenant != tenant || wanted.vm != request.vm())
    return nullptr;
  std::vector<const pb::Image*> found;
  all_images(w).items().for_each([&](const image_table::item& i) {
    if (const auto name = snapshot_name::parse(i.message->name());
        name && name->name == wanted.name && is_snapshot_of(w, *i.message, *vm))
      found.push_back(i.message.get());
  });
  return found.size() == 1 ? found.front() : nullptr;
}

void hint_at_renamed_vm(const command_context& w, const pb::SnapshotRestore& request,
                        pb::Answer& answer) {
  const auto* image = w.level() >= origin_level ? all_images(w).find(request.image()) : nullptr;
  const auto* vm = image != nullptr ? snapshot_owners{w.vms_and_nodes}.owner_of(*image) : nullptr;
  if (vm == nullptr || vm->spec().tenant() != tenant_or_default(request.tenant())) return;
  const auto& name = vm->spec().name();
  answer.set_hint(
      "the snapshot's VM is called " + name + ": " +
      command_in(vm->spec().tenant(), "snapshot restore " + name + " " + image->name()) +
      " rolls it back");
}

std::vector<std::string> disk_names_for(const command_context& w, const pb::Image& image,
                                        const pb::VmSpec& vm) {
  std::vector<std::string> out;
  const auto tenant = tenant_or_default(vm.tenant());
  const auto is_taken = [&](const std::string& name) {
    const bool is_in_new_vm = name == vm.name() || std::ranges::find(out, name) != out.end();
    return (is_in_new_vm && w.level() >= derived_names_level) ||
           w.vms_and_nodes.vm_with_disk(tenant, name) ||
           w.vms_and_nodes.detached_disks().find(disk_key(tenant, name)) != nullptr;
  };
  for (const auto& file : image.files()) {
    // A restore keeps a name that is free, or that its client has derived already.
    const bool is_kept = image.passing() && w.level() >= restored_identity_level &&
                         (!is_taken(file.disk()) || file.disk().ends_with("-" + vm.name()));
    const auto name = is_kept ? file.disk() : name_in_clone(w, file.disk(), vm.name());
    int number = 1;
    while (number < highest_disk_number(w) && is_taken(numbered_disk(name, number))) ++number;
    out.push_back(numbered_disk(name, number));
  }
  return out;
}

const pb::ImageFile* file_for(const command_context& w, const pb::Image& image, const pb::Vm& vm,
                              const pb::Disk& disk) {
  if (disk.name().empty()) return &image.files(0);
  for (int number = 1; number <= highest_disk_number(w); ++number)
    for (const auto& file : image.files()) {
      const auto in_clone = name_in_clone(w, file.disk(), vm.spec().name());
      if (file.disk() == disk.name() || numbered_disk(in_clone, number) == disk.name())
        return &file;
    }
  return nullptr;
}

void record_source(const command_context& w, pb::SnapshotSource& source) {
  const auto vm = w.vms_and_nodes.vm(vm_id{source.vm_id()});
  if (!vm) return;
  if (w.level() >= origin_level) source.set_identity(identity_of(*vm));
  source.set_tpm(vm->spec().tpm());
  source.set_os(vm->spec().os());
  source.set_hardware(vm->spec().hardware());
  if (vm->unaccepted().empty()) {  // or else a clone would get these files
    source.set_kernel(vm->spec().qemu().kernel());
    source.set_initrd(vm->spec().qemu().initrd());
  }
  source.set_append(vm->spec().qemu().append());
  source.set_firmware(vm->spec().firmware());
  if (w.level() >= pci_layout_level) *source.mutable_layout() = pci_layout_of(*vm);
  if (w.level() < rollback_level) return;
  const auto replicas = locations_of(*vm, w.level());
  source.mutable_replicas()->Assign(replicas.begin(), replicas.end());
}

void record_lineage(const command_context& w, pb::Image& image) {
  const auto source = w.vms_and_nodes.vm(vm_id{image.source().vm_id()});
  if (w.level() < snapshot_identity_level || !source) return;
  pb::Vm vm = *source;
  bool has_new_lineage = false;
  for (auto& file : *image.mutable_files())
    for (auto& disk : *vm.mutable_disks()) {
      if (file.disk().empty() || disk.name() != file.disk() || is_firmware(disk)) continue;
      if (disk.lineage() == 0) {
        disk.set_lineage(w.applied.value());
        has_new_lineage = true;
      }
      file.set_lineage(disk.lineage());
    }
  if (has_new_lineage) w.vms_and_nodes.put_vm(std::move(vm));
}

bool check_snapshot_identity(const command_context& w, const pb::SnapshotRestore& request,
                             const pb::Vm& vm, const pb::Image& image, pb::Answer& answer) {
  if (w.level() < snapshot_identity_level || request.force()) return true;
  const auto reject = [&](std::string why, std::string hint) {
    refuse(answer, errc::conflict, std::move(why), std::move(hint));
    return false;
  };
  const auto& name = vm.spec().name();
  const auto& tenant = vm.spec().tenant();
  const auto command = [&](const std::string& words) { return command_in(tenant, words); };
  const auto own = snapshot_name{tenant, name, image.name()}.text();
  if (!is_snapshot_of(w, image, vm) && all_images(w).find(own) != nullptr)
    return reject(
        quote(image.name()) + " was not taken from VM " + quote(name) +
            ", which has its own snapshot with that name",
        command("snapshot restore " + own) + " restores the VM's own; --force uses the other");
  if (is_of_namesake(w, image, vm)) {
    const auto* renamed = snapshot_owners{w.vms_and_nodes}.owner_of(image);
    return reject(
        "snapshot " + quote(image.name()) + " was taken from an earlier VM called " + quote(name),
        (renamed != nullptr
             ? command("snapshot restore " + renamed->spec().name() + " " + image.name()) +
                   " rolls back that VM"
             : command("vm create " + derived_name(name, "old") + " --image " + image.name()) +
                   " creates a VM from the snapshot") +
            "; --force replaces the disks of the current VM");
  }
  for (const auto& disk : vm.disks())
    if (const auto* file = file_for(w, image, vm, disk);
        file != nullptr && file->lineage() != 0 && file->lineage() != disk.lineage())
      return reject("snapshot " + quote(image.name()) + " contains an earlier disk called " +
                        quote(disk.name()) + ", not the one that VM " + quote(name) + " has",
                    command("disk detach " + disk.name()) +
                        " first keeps the current disk; --force replaces its content");
  return true;
}

void report_omitted_disks(const command_context& w, pb::Vm& vm, const pb::Image& image) {
  if (w.level() < snapshot_identity_level) return;
  auto omitted = make_reason(reason::BACK_WITHOUT_DISK);
  for (const auto& file : image.files()) {
    const auto uses_file = [&](const pb::Disk& disk) {
      return file_for(w, image, vm, disk) == &file;
    };
    if (!is_firmware(file) && std::ranges::none_of(vm.disks(), uses_file))
      omitted.add_names(file.disk());
  }
  if (!omitted.names().empty()) emit_event(vm, w.now(), std::move(omitted));
}

}  // namespace blixard::state

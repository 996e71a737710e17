// See snapshot_identity.hpp.
#include "runtime/state/rules/data/snapshot_identity.hpp"

#include <algorithm>
#include <string>
#include <utility>

#include "messages/domain/firmware.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/pci_layout.hpp"
#include "runtime/base/text/derived_name.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/vm_files.hpp"

namespace blixard::state {
namespace {

std::string name_in_clone(const command_context& w, const std::string& disk,
                          const std::string& vm) {
  return w.level() >= derived_names_level ? derived_name(disk, vm) : disk + "-" + vm;
}

/// Returns true if the snapshot was taken from another VM that had this VM's name. A VM that was
/// created from the snapshot continues that VM, and does not count.
bool is_of_namesake(const pb::Image& image, const pb::Vm& vm) {
  const auto& source = image.source();
  const bool is_clone =
      vm.spec().image() == image.name() && image.created_index() < vm.created_index();
  return source.vm_id() != 0 && source.vm_id() != vm.id() && source.vm() == vm.spec().name() &&
         tenant_or_default(source.tenant()) == vm.spec().tenant() && !is_clone;
}

int highest_disk_number(const command_context& w) {
  return w.level() >= derived_names_level ? disk_number_max : 1;
}

std::string numbered_disk(const std::string& name, int number) {
  return number == 1 ? name : derived_name(name, std::to_string(number));
}

}  // namespace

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
  const auto command = [&](const std::string& words) {
    return "`" + words + (tenant == default_tenant ? "" : " --tenant " + tenant) + "`";
  };
  const auto own = snapshot_name{tenant, name, image.name()}.text();
  if (image.source().vm_id() != vm.id() && std::get<image_table>(w.tables.all).find(own) != nullptr)
    return reject(
        quote(image.name()) + " was not taken from VM " + quote(name) +
            ", which has its own snapshot with that name",
        command("snapshot restore " + own) + " restores the VM's own; --force uses the other");
  if (is_of_namesake(image, vm)) {
    const auto renamed = w.vms_and_nodes.vm(vm_id{image.source().vm_id()});
    return reject(
        "snapshot " + quote(image.name()) + " was taken from an earlier VM called " + quote(name),
        (renamed ? command("snapshot restore " + renamed->spec().name() + " " + image.name()) +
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

// See firmware.hpp.
#include "runtime/state/rules/vm/firmware.hpp"

#include <algorithm>
#include <string>
#include <utility>

#include "messages/domain/firmware.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/newest_replica.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/limits.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/state/core/history.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/replica_gate.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/mobility.hpp"
#include "runtime/state/rules/data/disk_attachment.hpp"
#include "runtime/state/rules/data/disks.hpp"
#include "runtime/state/rules/data/images.hpp"
#include "runtime/state/rules/vm/allowed.hpp"
#include "runtime/state/rules/vm/suspension.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

/// With less memory, OVMF stops before it prints anything.
constexpr std::uint64_t uefi_memory_min_bytes = 128 * limits::MiB;

bool refuse_firmware(pb::Answer& answer, errc code, std::string why, std::string hint = {}) {
  refuse(answer, code, std::move(why), std::move(hint));
  return false;
}

/// Returns true if the system on the image boots only with the other kind of firmware. A snapshot
/// is always accepted with the kind of firmware that its source VM had.
bool is_for_other_firmware(const pb::Image& image, const pb::VmSpec& spec) {
  if (!spec.boots_own_disk() || !spec.qemu().kernel().empty() || spec.cdrom_first()) return false;
  pb::VmSpec source_spec;
  source_spec.set_firmware(image.source().firmware());
  if (image.has_source() && is_uefi(source_spec) == is_uefi(spec)) return false;
  return image.firmware() == (is_uefi(spec) ? pb::FIRMWARE_BIOS : pb::FIRMWARE_UEFI);
}

std::string required_firmware_text(const pb::Image& image) {
  return image_label(image) + (image.firmware() == pb::FIRMWARE_UEFI
                                   ? " boots only with UEFI"
                                   : " boots only with a BIOS: it has no EFI partition");
}

/// Checks that the firmware can be changed now. The VM must be stopped, because the firmware reads
/// its keys and variables only at startup.
bool can_change_now(const command_context& w, const pb::Vm& old, const pb::Vm& next,
                    pb::Answer& answer) {
  const auto vm_text = "VM " + quote(old.spec().name());
  if (old.backend() == pb::BACKEND_PROCESS)
    return refuse_firmware(answer, errc::invalid_state,
                           vm_text + " is a process, which has no firmware");
  if (!check_allowed(operation::set_firmware, old, w.level(), answer)) return false;
  if (is_newest_replica_unknown(old))
    return refuse_firmware(
        answer, errc::invalid_state,
        "the newest replica of the disks of " + vm_text + " is not known until the VM starts",
        "`vm start " + old.spec().name() + "` first");
  if (firmware_disk_of(old) == nullptr && old.disks_size() >= vm_disks_max)
    return refuse_firmware(answer, errc::invalid_state,
                           vm_text + " has " + std::to_string(vm_disks_max) +
                               " disks, the maximum, and its firmware needs another one",
                           "see `help disk detach`");
  const auto node = w.vms_and_nodes.node(node_id{old.node()});
  if (!node || has_firmware(*node, next.spec())) return true;
  const bool is_secure = next.spec().firmware() == pb::FIRMWARE_SECURE;
  return refuse_firmware(
      answer, errc::unplaceable,
      "node " + std::to_string(node->id()) + " " +
          describe::sentence_for(make_reason(reason::LACKS_FIRMWARE, {is_secure ? 1U : 0U})),
      "install the ovmf package on that host, and restart Blixard");
}

/// Checks that the VM's current node has swtpm, because the VM stays on that node when it starts.
bool can_get_tpm(const command_context& w, const pb::Vm& vm, pb::Answer& answer) {
  const auto node = w.vms_and_nodes.node(node_id{vm.node()});
  if (!node || node->qemu().swtpm()) return true;
  return refuse_firmware(answer, errc::unplaceable,
                         "node " + std::to_string(node->id()) + " " +
                             describe::sentence_for(make_reason(reason::LACKS_SWTPM)),
                         "install the swtpm package on that host, and restart Blixard");
}

}  // namespace

bool wants_firmware_disk(const pb::VmSpec& spec) noexcept { return is_uefi(spec) || spec.tpm(); }

bool has_any_disk(const pb::Vm& vm) noexcept {
  return has_disk(vm.spec()) || firmware_disk_of(vm) != nullptr;
}

tl::expected<void, error> check_firmware(const pb::VmSpec& spec) {
  const auto invalid = [](std::string why, std::string hint) {
    return tl::unexpected(make_error(errc::invalid_argument, std::move(why), std::move(hint)));
  };
  if (spec.firmware() == pb::FIRMWARE_UNKNOWN) return {};
  if (spec.firmware() != pb::FIRMWARE_BIOS && !is_uefi(spec))
    return invalid("unknown firmware", "use bios, uefi or secure");
  if (spec.backend() == pb::BACKEND_PROCESS)
    return invalid("a process has no firmware", "omit --firmware");
  if (is_uefi(spec) && spec.memory_bytes() < uefi_memory_min_bytes)
    return invalid("memory is " + format_size(spec.memory_bytes()) + ", but UEFI needs at least " +
                       format_size(uefi_memory_min_bytes),
                   "use --memory 128M or more");
  return {};
}

bool decide_firmware(const command_context& w, pb::VmSpec& spec, const pb::Image& image,
                     pb::Answer& answer) {
  if (w.level() < firmware_level) return true;
  if (!spec.image().empty() && !image.passing()) {  // a restored VM keeps its firmware
    const bool needs_uefi = image.firmware() == pb::FIRMWARE_UEFI;
    if (spec.firmware() == pb::FIRMWARE_UNKNOWN && image.has_source())
      spec.set_firmware(image.source().firmware());
    else if (spec.firmware() == pb::FIRMWARE_UNKNOWN && needs_uefi && spec.qemu().kernel().empty())
      spec.set_firmware(pb::FIRMWARE_UEFI);
    // UEFI searches more partitions than image inspection does, and reports an error itself if it
    // finds nothing to boot.
    if (is_uefi(spec) && (needs_uefi || !image.has_source())) spec.set_boots_own_disk(true);
    if (is_for_other_firmware(image, spec))
      return refuse_firmware(answer, errc::unsupported, required_firmware_text(image),
                             needs_uefi ? "use --firmware uefi" : "use --firmware bios");
  }
  const auto firmware_file =
      std::ranges::find(image.files(), firmware_disk_name, &pb::ImageFile::disk);
  if (firmware_file != image.files().end() && firmware_file->disk_bytes() > firmware_disk_bytes)
    return refuse_firmware(answer, errc::invalid_argument,
                           "the firmware disk of " + image_label(image) + " is larger than " +
                               format_size(firmware_disk_bytes));
  if (firmware_file == image.files().end() && wants_firmware_disk(spec) &&
      image.files_size() >= vm_disks_max)
    return refuse_firmware(answer, errc::invalid_argument,
                           image_label(image) + " has " + std::to_string(vm_disks_max) +
                               " disks, the maximum, and the VM's firmware needs another one");
  return true;
}

bool check_firmware_for_restore(const command_context& w, const pb::Vm& vm, const pb::Image& image,
                                pb::Answer& answer) {
  if (w.level() < firmware_level || !is_for_other_firmware(image, vm.spec())) return true;
  const auto& name = vm.spec().name();
  return refuse_firmware(answer, errc::unsupported, required_firmware_text(image),
                         is_uefi(vm.spec()) ? "`vm set " + name + " --firmware bios` first"
                                            : "`vm set " + name + " --firmware uefi` first");
}

void add_firmware_disk(const command_context& w, pb::Vm& vm) {
  if (w.level() < firmware_level || !wants_firmware_disk(vm.spec()) ||
      firmware_disk_of(vm) != nullptr)
    return;
  pb::Disk disk;
  disk.set_name(std::string{firmware_disk_name});
  disk.set_bytes(firmware_disk_bytes);
  disk.set_id(derive_disk_id(w.applied, w.time_ms, firmware_disk_name));
  // All disks of a VM have their replicas on the same nodes. The new disk is empty on all of them.
  if (!vm.disks().empty()) {
    add_blank_replicas(disk, vm.disks(0));
    disk.set_pool(vm.disks(0).pool());
  }
  *vm.add_disks() = std::move(disk);
}

bool change_firmware(const command_context& w, const pb::VmSet& request, const pb::Vm& old,
                     pb::Vm& next, pb::Answer& answer) {
  if (w.level() < firmware_level) return true;
  const auto& spec = next.spec();
  if (request.renew_keys() && spec.firmware() != pb::FIRMWARE_SECURE)
    return refuse_firmware(
        answer, errc::invalid_state,
        "VM " + quote(spec.name()) + " does not use secure boot, so it has no keys",
        "`vm set " + spec.name() + " --firmware secure` enables secure boot");
  if (request.reset_variables() && !is_uefi(spec))
    return refuse_firmware(
        answer, errc::invalid_state,
        "VM " + quote(spec.name()) + " uses a BIOS, so it has no UEFI variables");
  if (spec.tpm() && !old.spec().tpm() && !can_get_tpm(w, old, answer)) return false;
  const bool gets_disk = wants_firmware_disk(spec) && firmware_disk_of(old) == nullptr;
  if (!request.renew_keys() && !request.reset_variables() && !gets_disk &&
      firmware_name(spec) == firmware_name(old.spec()))
    return true;
  if (!can_change_now(w, old, next, answer)) return false;
  add_firmware_disk(w, next);
  next.set_generation(old.generation() + 1);
  next.set_copies_generation(old.copies_generation() + 1);
  if (is_uefi(spec) && can_be_replicated(next) && next.disks(0).copies_size() > 1) {
    next.set_disks_open(true);
    next.clear_disks_opener();
  }
  if (request.renew_keys()) {
    next.set_keys_index(w.applied.value());
    emit_event(next, w.now(), reason::RENEWS_KEYS);
  }
  if (request.reset_variables()) {
    next.set_variables_index(w.applied.value());
    emit_event(next, w.now(), reason::RESETS_VARIABLES);
  }
  return true;
}

}  // namespace blixard::state

#include "runtime/state/rules/vm/tpm_and_windows.hpp"

#include <algorithm>
#include <cstdint>
#include <string>
#include <utility>

#include "messages/domain/firmware.hpp"
#include "messages/domain/vm_defaults.hpp"
#include "messages/domain/vm_windows.hpp"

namespace blixard::state {
namespace {

tl::unexpected<error> invalid_tpm_or_os(std::string message, std::string hint = {}) {
  return tl::unexpected(make_error(errc::invalid_argument, std::move(message), std::move(hint)));
}

tl::expected<void, error> check_windows(const pb::VmSpec& s) {
  if (!s.qemu().disk_image().empty())
    return invalid_tpm_or_os("Windows must boot from the VM's own disk, not from a --disk-image",
                             "add the file as an image: see `help image add`");
  if (s.disk_bytes() == 0 && s.image().empty())
    return invalid_tpm_or_os("Windows needs a disk", "add --disk SIZE or --image IMAGE");
  if (!s.first_boot().password_hash().empty() || !s.first_boot().user().empty())
    return invalid_tpm_or_os(
        "cloudbase-init, which configures Windows, does not support --user or --password-hash",
        "use --ssh-key FILE or --user-data FILE");
  return {};
}

}  // namespace

void fill_tpm_and_windows(pb::VmSpec& s) {
  const bool is_windows = s.os() == pb::OS_WINDOWS;
  if (is_windows && s.stop_timeout_seconds() == 0) s.set_stop_timeout_seconds(windows_stop_seconds);
  if ((is_windows || s.tpm()) && s.backend() == pb::BACKEND_AUTO && s.process().argv().empty())
    s.set_backend(pb::BACKEND_QEMU);
}

tl::expected<void, error> check_tpm_and_windows(const pb::VmSpec& s) {
  if (!pb::GuestOs_IsValid(s.os()) || !pb::Hardware_IsValid(s.hardware()))
    return invalid_tpm_or_os("unknown --os or --hardware");
  const bool is_windows = s.os() == pb::OS_WINDOWS;
  if (s.backend() == pb::BACKEND_PROCESS && (s.tpm() || is_windows))
    return invalid_tpm_or_os("a process has no TPM and no guest operating system",
                             "--tpm and --os require the qemu backend");
  if (s.new_tpm() && !s.tpm())
    return invalid_tpm_or_os("--new-tpm requires a VM with a TPM", "add --tpm");
  if (s.hardware() != pb::HARDWARE_AUTO && !is_windows)
    return invalid_tpm_or_os("--hardware applies only to Windows: other guests always use virtio",
                             "add --os windows, or omit --hardware");
  return is_windows ? check_windows(s) : tl::expected<void, error>{};
}

void inherit_tpm_and_windows(pb::VmSpec& spec, const pb::SnapshotSource& source) {
  if (source.tpm()) spec.set_tpm(true);
  if (source.os() != pb::OS_WINDOWS) return;
  spec.set_os(pb::OS_WINDOWS);
  if (spec.hardware() == pb::HARDWARE_AUTO) spec.set_hardware(source.hardware());
}

bool changes_tpm_or_os(const pb::VmSpec& before, const pb::VmSpec& next) {
  return before.tpm() != next.tpm() || before.new_tpm() != next.new_tpm() ||
         before.os() != next.os();
}

void apply_tpm_and_windows_report(pb::Vm& vm, const moment& now, const pb::VmReport::One& report) {
  if (report.tpm_kept() && vm.spec().tpm()) {
    if (const auto* disk = firmware_disk_of(vm)) vm.set_tpm_disk(disk->id());
    if (vm.spec().new_tpm()) emit_event(vm, now, describe::reason::GOT_NEW_TPM);
    vm.mutable_spec()->clear_new_tpm();
  }
  if (!report.has_windows() || vm.spec().os() != pb::OS_WINDOWS) return;
  const auto& run = report.windows();
  auto& last = *vm.mutable_windows()->mutable_last();
  if (run.has_clock_offset_seconds()) last.set_clock_offset_seconds(run.clock_offset_seconds());
  last.set_emulated_disk(run.emulated_disk());
  last.set_emulated_links(run.emulated_links());
  if (!run.has_virtio_driver()) return;
  const bool was_emulated = starts_with_emulated_disk(vm);
  vm.mutable_windows()->set_virtio_disk(own_disk_id(vm));
  if (was_emulated && !starts_with_emulated_disk(vm))
    emit_event(vm, now, describe::reason::HAS_VIRTIO_DRIVER);
}

bool same_tpm_and_windows(const pb::Vm& a, const pb::Vm& b) {
  return a.tpm_disk() == b.tpm_disk() && a.spec().new_tpm() == b.spec().new_tpm() &&
         a.windows().SerializeAsString() == b.windows().SerializeAsString();
}

}  // namespace blixard::state

#include "runtime/cli/commands/vm/vm_windows.hpp"

#include <cstdint>
#include <cstdlib>
#include <string_view>

#include "messages/domain/firmware.hpp"
#include "messages/domain/vm_windows.hpp"
#include "messages/limits.hpp"

namespace blixard::cli {
namespace {

// The minimum requirements of the Windows 11 installer. Windows Server needs less.
constexpr std::uint32_t windows_vcpus = 2;
constexpr std::uint64_t windows_memory_bytes = 4 * limits::GiB;
constexpr std::uint64_t windows_disk_bytes = 64 * limits::GiB;

const char* hardware_name(pb::Hardware hardware) {
  if (hardware == pb::HARDWARE_AUTO) return "auto";
  return hardware == pb::HARDWARE_VIRTIO ? "virtio" : "emulated";
}

struct windows_devices {
  std::string disk;
  std::string nics;
  windows_devices(bool emulated_disk, bool emulated_links)
      : disk(emulated_disk ? "sata" : "virtio"), nics(emulated_links ? "e1000e" : "virtio") {}
  [[nodiscard]] std::string text() const { return "disk " + disk + ", NICs " + nics; }
};

windows_devices devices_at_next_start(const pb::Vm& vm) {
  return {starts_with_emulated_disk(vm), starts_with_emulated_nics(vm)};
}

windows_devices devices_now(const pb::Vm& vm) {
  const auto& last = vm.windows().last();
  if (!vm.windows().has_last() || (vm.pid() == 0 && !vm.has_suspension()))
    return devices_at_next_start(vm);
  return {last.emulated_disk(), last.emulated_links()};
}

/// Formats a UTC offset, such as "UTC+5:30".
std::string zone_text(std::int32_t offset_seconds) {
  const auto minutes = std::abs(offset_seconds / 60);
  if (minutes == 0) return "UTC";
  const auto hours = (offset_seconds < 0 ? "UTC-" : "UTC+") + std::to_string(minutes / 60);
  return minutes % 60 == 0 ? hours : hours + ":" + std::to_string(minutes % 60);
}

/// Applies the defaults for Windows. With --image, the image determines the firmware and disk size,
/// because its Windows may have been installed with BIOS.
void fill_for_windows(const invocation& i, pb::VmSpec& spec) {
  if (!i.has("--no-tpm")) spec.set_tpm(true);
  if (spec.vcpus() == 0) spec.set_vcpus(windows_vcpus);
  if (spec.memory_bytes() == 0) spec.set_memory_bytes(windows_memory_bytes);
  if (!spec.image().empty()) return;
  if (spec.firmware() == pb::FIRMWARE_UNKNOWN) spec.set_firmware(pb::FIRMWARE_SECURE);
  if (spec.disk_bytes() == 0) spec.set_disk_bytes(windows_disk_bytes);
}

}  // namespace

build::checked fill_windows_defaults(const invocation& i, pb::VmSpec& spec) {
  if (spec.image().empty() && spec.cdroms().empty() && !i.has("--kernel") && !i.has("--like"))
    return build::refuse(
        "--os windows needs a Windows installer or image to boot from",
        "use --cdrom IMAGE for an installer, or --image IMAGE; see `help image add`");
  fill_for_windows(i, spec);
  return {};
}

const char* tpm_name(const pb::Vm& vm) {
  if (!vm.spec().tpm()) return "none";
  const auto* disk = firmware_disk_of(vm);
  if (vm.spec().new_tpm()) return "new";
  return disk != nullptr && disk->id() == vm.tpm_disk() ? "kept" : "unseen";
}

std::string tpm_text(const pb::Vm& vm) {
  if (!vm.spec().tpm()) return {};
  return vm.spec().new_tpm() ? "2.0; an empty TPM is created at the next start"
                             : "2.0, stored with the VM's disks";
}

std::string windows_text(const pb::Vm& vm) {
  if (vm.spec().os() != pb::OS_WINDOWS) return {};
  auto out = devices_now(vm).text();
  if (const auto next = devices_at_next_start(vm).text(); next != out)
    out += " (at the next start: " + next + ")";
  const auto& last = vm.windows().last();
  return last.has_clock_offset_seconds() ? out + "; clock " + zone_text(last.clock_offset_seconds())
                                         : out;
}

json windows_json(const pb::Vm& vm) {
  if (vm.spec().os() != pb::OS_WINDOWS) return nullptr;
  const auto now = devices_now(vm);
  const auto next = devices_at_next_start(vm);
  return {{"hardware", hardware_name(vm.spec().hardware())},
          {"disk", now.disk},
          {"links", now.nics},
          {"next_disk", next.disk},
          {"next_links", next.nics},
          {"clock_offset_seconds", vm.windows().last().clock_offset_seconds()}};
}

std::string too_small_for_windows_text(const pb::VmSpec& spec) {
  if (spec.os() != pb::OS_WINDOWS || spec.cdroms().empty()) return {};
  std::string out;
  const auto lacks = [&out](bool is_lacking, std::string_view flag) {
    if (is_lacking) out.append(out.empty() ? "installing Windows 11 requires " : " ").append(flag);
  };
  lacks(spec.vcpus() < windows_vcpus, "--vcpus 2");
  lacks(spec.memory_bytes() < windows_memory_bytes, "--memory 4G");
  lacks(spec.disk_bytes() < windows_disk_bytes, "--disk 64G");
  lacks(spec.firmware() != pb::FIRMWARE_SECURE, "--firmware secure");
  lacks(!spec.tpm(), "--tpm");
  return out;
}

}  // namespace blixard::cli

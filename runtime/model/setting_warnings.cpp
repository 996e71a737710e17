#include "runtime/model/setting_warnings.hpp"

#include <algorithm>
#include <cstdint>
#include <string_view>

#include "messages/domain/firmware.hpp"
#include "messages/domain/vm_devices.hpp"
#include "messages/domain/vm_pending.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/model/known_images.hpp"

namespace blixard::model {
namespace {

constexpr std::uint32_t qemu_vcpus_max = 255;

/// These are the only models below x86-64-v3 that nodes offer
/// (runtime/vm/qemu/qemu_capabilities.cpp).
bool is_below_x86_64_v3(std::string_view model) {
  const auto family = model.substr(0, model.find('-'));
  return family == "Nehalem" || family == "Westmere" || family == "SandyBridge" ||
         family == "IvyBridge";
}

void add_image_warnings(const pb::Vm& vm, std::vector<std::string>& out) {
  const auto& spec = vm.spec();
  const auto* image = find_known_image(spec.image());
  if (image == nullptr) return;
  const auto check = [&](const char* flag, std::uint64_t has, std::uint64_t needs) {
    if (has < needs)
      out.push_back(spec.image() + " needs at least " + flag + " " + format_size(needs));
  };
  check("--memory", spec.memory_bytes(), image->memory_min_bytes);
  check("--disk", spec.disk_bytes(), image->disk_min_bytes);
  const auto& cpu = spec.cpu().empty() ? vm.machine().cpu() : spec.cpu();
  if (image->needs_x86_64_v3 && is_below_x86_64_v3(cpu))
    out.push_back(spec.image() + " needs an x86-64-v3 processor, but the VM has " + cpu +
                  "; choose a newer --cpu, or --cpu host");
}

}  // namespace

std::vector<std::string> setting_warnings(pb::Vm vm) {
  apply_pending_settings(vm);
  const auto& spec = vm.spec();
  const bool has_kernel = !spec.qemu().kernel().empty();
  const bool has_disk = spec.disk_bytes() != 0 || !spec.qemu().disk_image().empty() ||
                        std::ranges::any_of(vm.disks(), [](auto& d) { return !is_firmware(d); });
  std::vector<std::string> out;
  if (spec.cdrom_first() && has_kernel)
    out.emplace_back("--boot cdrom has no effect, because the VM boots its --kernel");
  else if (spec.cdrom_first() && spec.cdroms().empty())
    out.emplace_back("--boot cdrom has no effect, because the VM has no --cdrom");
  if (!spec.qemu().append().empty() && !has_kernel && (spec.boots_own_disk() || may_boot_cd(spec)))
    out.emplace_back("--append has no effect, because the guest's boot loader starts its kernel");
  if (is_limited(spec.io()) && !has_disk)
    out.emplace_back("--iops and --bandwidth have no effect, because the VM has no disk");
  if (spec.os() == pb::OS_WINDOWS &&
      !std::ranges::all_of(spec.nics(), &std::string::empty, &pb::NicSpec::name))
    out.emplace_back("--nic-name has no effect, because Windows names its NICs itself");
  if (spec.vcpus() > qemu_vcpus_max && !spec.has_process())
    out.push_back("QEMU cannot start a VM with more than " + std::to_string(qemu_vcpus_max) +
                  " --vcpus");
  if (spec.not_preemptible())
    out.emplace_back("--no-preempt has no effect, because VMs are never preempted");
  add_image_warnings(vm, out);
  return out;
}

}  // namespace blixard::model

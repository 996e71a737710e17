#include "runtime/model/idle_settings.hpp"

#include <algorithm>

#include "messages/domain/firmware.hpp"
#include "messages/domain/vm_devices.hpp"
#include "messages/domain/vm_pending.hpp"

namespace blixard::model {

std::vector<std::string> idle_setting_warnings(pb::Vm vm) {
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
  if (spec.not_preemptible())
    out.emplace_back("--no-preempt has no effect, because VMs are never preempted");
  return out;
}

}  // namespace blixard::model

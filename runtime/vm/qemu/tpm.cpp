#include "runtime/vm/qemu/tpm.hpp"

#include <algorithm>

#include "messages/domain/firmware.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard::vm {

tl::expected<tpm_plan, error> plan_tpm(const pb::Vm& vm, const qemu_request& r,
                                       const std::string& swtpm) {
  if (swtpm.empty())
    return tl::unexpected(make_error(errc::unsupported,
                                     "its TPM needs swtpm, which this node lacks",
                                     "install the package swtpm, and restart the node"));
  const auto* disk = firmware_disk_of(vm);
  const auto file = std::ranges::find(r.disks, firmware_disk_name, &qemu_disk::name);
  if (disk == nullptr || file == r.disks.end())
    return tl::unexpected(
        make_error(errc::unsupported, "it has no disk that could store its TPM state"));
  return tpm_plan{.program = swtpm,
                  .disk = file->path,
                  .was_stored = disk->id() == vm.tpm_disk(),
                  .is_new = vm.spec().new_tpm()};
}

/// With `shutdown=pause`, QEMU waits after a guest shutdown, so that the guard can save the last
/// TPM state.
void add_tpm(std::vector<std::string>& argv, const qemu_request& r) {
  if (!r.tpm) return;
  argv.insert(argv.end(), {"-chardev", "socket,id=tpm,fd=" + std::to_string(tpm_fd), "-tpmdev",
                           "emulator,id=tpm,chardev=tpm", "-device", "tpm-crb,tpmdev=tpm",
                           "-action", "shutdown=pause"});
}

}  // namespace blixard::vm

#include "runtime/vm/qemu/ovmf.hpp"

#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <filesystem>

#include "messages/domain/firmware.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/env_value.hpp"
#include "runtime/vm/qemu/firmware_disk.hpp"
#include "runtime/vm/qemu/qemu.hpp"
#include "runtime/vm/qemu/uefi_variables.hpp"

namespace blixard::vm {

ovmf_files find_ovmf() {
  const char* named = ::getenv("BLIXARD_OVMF_DIR");  // NOLINT(concurrency-mt-unsafe): none is set
  const auto given = trim_and_unquote(named == nullptr ? "" : named);
  const auto directory = std::filesystem::absolute(given.empty() ? "/usr/share/OVMF" : given);
  const auto found = [&](const char* name) {
    const auto path = (directory / name).string();
    return ::access(path.c_str(), R_OK) == 0 ? path : std::string{};
  };
  return {found("OVMF_CODE_4M.fd"), found("OVMF_CODE_4M.secboot.fd"), found("OVMF_VARS_4M.ms.fd")};
}

tl::expected<void, error> choose_firmware(const pb::Vm& vm, qemu_request& r) {
  if (!is_uefi(vm.spec())) return {};
  const auto files = find_ovmf();
  r.secure_boot = vm.spec().firmware() == pb::FIRMWARE_SECURE;
  r.uefi_code = r.secure_boot ? files.secure_code : files.code;
  if (r.secure_boot ? files.has_secure_boot() : !files.code.empty()) return {};
  return tl::unexpected(make_error(errc::unsupported, "this node has no UEFI firmware for VMs",
                                   "install the package ovmf"));
}

tl::expected<void, error> prepare_variables(const pb::Vm& vm, const qemu_request& r) {
  if (r.uefi_code.empty()) return {};
  const auto disk = std::ranges::find(r.disks, firmware_disk_name, &qemu_disk::name);
  if (disk == r.disks.end())
    return tl::unexpected(make_error(errc::unsupported,
                                     "it has no disk for UEFI variables, because a node ran an "
                                     "older version when the VM was created"));
  auto done = update_firmware_disk(
      disk->path, {r.secure_boot, vm.keys_index(), vm.variables_index()}, find_ovmf().keys);
  if (!done && done.error().code == errc::invalid_state)
    done.error().hint = "see --reset-variables in `help vm set`";
  return done;
}

void add_uefi(std::vector<std::string>& argv, const qemu_request& r) {
  if (r.uefi_code.empty()) return;
  argv.insert(
      argv.end(),
      {"-blockdev",
       "driver=file,node-name=uefi-code,read-only=on,filename=" + escape_option(r.uefi_code),
       "-blockdev",
       "driver=raw,node-name=uefi-variables,offset=0,size=" + std::to_string(uefi_flash_bytes) +
           ",file=" + firmware_node,
       "-machine", "pflash0=uefi-code,pflash1=uefi-variables"});
  // Only the firmware may write the keys.
  if (r.secure_boot)
    argv.insert(argv.end(),
                {"-machine", "smm=on", "-global", "driver=cfi.pflash01,property=secure,value=on"});
}

}  // namespace blixard::vm

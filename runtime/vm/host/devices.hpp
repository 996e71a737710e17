// Translates a VM's desired devices into QEMU devices, at start and at run time. QEMU's current
// devices are always queried (`query-block`) and never cached, so a supervisor needs no saved state
// to adopt a VM or to finish an interrupted change.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "runtime/guard/shared/passed_files.hpp"
#include "runtime/vm/host/launch.hpp"
#include "runtime/vm/qemu/qemu_devices.hpp"

namespace blixard::vm {

/// Returns the path at which runtime/images stores the file with this SHA-256 hash.
[[nodiscard]] std::string path_of_medium(const std::string& data_dir, std::string_view hash);

/// Returns the devices for a start. Fails, with a hint, if a passthrough device is missing or
/// inaccessible.
[[nodiscard]] tl::expected<qemu_devices, error> devices_of(const pb::Vm& vm,
                                                           const launch_context& context);

/// Checks that QEMU can open a passthrough device, because QEMU does not always report a failure.
/// An absent USB device passes, since it may be plugged in later. `root` is prepended to /sys and
/// /dev.
[[nodiscard]] tl::expected<void, error> check_host_device(const std::string& name,
                                                          const std::string& address,
                                                          const std::string& root = {});

/// Adds what QEMU needs for the passthrough device at `address` to `plan`. `root` is as above.
void allow_host_device(confinement_plan& plan, const std::string& address,
                       const std::string& root = {});

/// The desired block device settings that can change while a guest runs.
struct desired_block_state {
  struct limit {
    std::uint64_t iops = 0;  // 0 means unlimited
    std::uint64_t bandwidth = 0;
  };
  /// The file for each CD drive. An empty string means no CD; nullopt leaves the drive unchanged.
  std::vector<std::optional<std::string>> drives;
  limit shared;                      // for the disks without a limit of their own
  std::map<std::string, limit> own;  // by the disk's device id
};
/// Returns the desired settings, or nullopt if the VM has no CD drive and has never had a limit, so
/// that QEMU need not be queried. Pure.
[[nodiscard]] std::optional<desired_block_state> desired_block_state_of(
    const pb::Vm& vm, const std::string& data_dir);

/// Returns the commands that apply `desired` to a QEMU whose `query-block` response is `blocks`.
/// Pure.
[[nodiscard]] std::vector<file_command> steps_to_apply(const desired_block_state& desired,
                                                       std::string_view blocks);

}  // namespace blixard::vm

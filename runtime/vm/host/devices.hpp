// From the devices that the cluster wants of a VM to those of its QEMU: at its start, and while it
// runs. What QEMU has is asked (`query-block`) and never remembered, so a supervisor that adopts
// the VM, or that ended halfway, needs nothing more.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "runtime/vm/host/launch.hpp"
#include "runtime/vm/qemu/qemu_devices.hpp"

namespace blixard::vm {

/// Where runtime/images keeps the file with that sha256.
[[nodiscard]] std::string path_of_medium(const std::string& data_dir, std::string_view hash);

/// For a start. Errors: a device of the host is not there, or not to be had, with what helps.
[[nodiscard]] tl::expected<qemu_devices, error> devices_of(const pb::Vm& vm,
                                                           const launch_context& context);

/// Whether QEMU could open the device, which it does not always say itself. A USB device that is
/// not plugged in may come later. `root` is in front of /sys and /dev.
[[nodiscard]] tl::expected<void, error> check_host_device(const std::string& name,
                                                          const std::string& address,
                                                          const std::string& root = {});

/// What can change while a guest runs.
struct block_wishes {
  struct limit {
    std::uint64_t iops = 0;  // 0: any
    std::uint64_t bandwidth = 0;
  };
  /// For each drive its file; empty: none; nothing: it stays as it is.
  std::vector<std::optional<std::string>> drives;
  limit shared;                      // by the disks that have none of their own
  std::map<std::string, limit> own;  // by the id of the disk's device
};
/// Pure. Nothing: it has no drive and has never had a limit, so its QEMU need not be asked.
[[nodiscard]] std::optional<block_wishes> block_wishes_of(const pb::Vm& vm,
                                                          const std::string& data_dir);

struct block_step {
  const char* command;  // of QMP
  std::string arguments;
};
/// What makes it so in a QEMU that has answered `query-block` with `blocks`. Pure.
[[nodiscard]] std::vector<block_step> steps_to(const block_wishes& wishes, std::string_view blocks);

}  // namespace blixard::vm

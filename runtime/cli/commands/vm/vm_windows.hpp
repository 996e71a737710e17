// The flags for Windows guests and the TPM, and the related lines of `vm show` (internal to the
// CLI).
#pragma once

#include <string>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/commands/vm/vm_flags.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/commands.hpp"
#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

inline constexpr flag_spec os_flag{.name = "--os",
                                   .value = "OS",
                                   .help =
                                       "guest OS; windows sets up hardware for Windows, but has "
                                       "not been tested with Windows [other]",
                                   .kind = completes::choice,
                                   .choices = "windows|other"};
inline constexpr flag_spec hardware_flag{
    .name = "--hardware",
    .value = "KIND",
    .help =
        "disk and NIC type for a Windows guest; emulated is SATA and e1000e, and auto switches the "
        "disk to virtio once the guest has the driver [auto]",
    .kind = completes::choice,
    .choices = "auto|emulated|virtio"};
inline constexpr flag_spec tpm_flag{
    .name = "--tpm", .help = "add a TPM 2.0, whose state is stored with the VM's disks"};
inline constexpr flag_spec no_tpm_flag{.name = "--no-tpm", .help = "run the VM without a TPM"};
inline constexpr flag_spec new_tpm_flag{
    .name = "--new-tpm",
    .help = "start the VM with an empty TPM; all keys in the previous TPM are lost"};

namespace build {

/// Parses the TPM flags, --os and --hardware. Call this after the resource and disk flags are
/// parsed: a new Windows VM gets Windows 11's minimum requirements for every setting that is still
/// unset.
[[nodiscard]] checked fill_tpm_and_os(const invocation& i, pb::VmSpec& spec, spec_kind what);

}  // namespace build

/// Returns an empty string if the VM has no TPM.
[[nodiscard]] std::string tpm_text(const pb::Vm& vm);
/// Returns the TPM state for JSON: "none", "new" (created at the next start), "kept", or "unseen"
/// (the VM has not run with this firmware disk yet).
[[nodiscard]] const char* tpm_name(const pb::Vm& vm);
/// These return an empty string or null if the guest is not Windows.
[[nodiscard]] std::string windows_text(const pb::Vm& vm);
[[nodiscard]] json windows_json(const pb::Vm& vm);
/// Lists the flags that the VM needs to meet Windows 11's installation requirements. Empty if it
/// meets them.
[[nodiscard]] std::string too_small_for_windows_text(const pb::VmSpec& spec);

}  // namespace blixard::cli

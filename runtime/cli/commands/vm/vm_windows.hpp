// The defaults for Windows guests, and the lines about Windows and the TPM of `vm show` (internal
// to the CLI).
#pragma once

#include <string>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/commands.hpp"
#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

/// Gives a new Windows VM the minimum requirements of Windows 11 for every setting that is still
/// unset. Fails if the VM has nothing to boot from.
[[nodiscard]] build::checked fill_windows_defaults(const invocation& i, pb::VmSpec& spec);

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

// `--tpm` and `--os windows`: their flags, and what `vm show` says of them (INTERNAL).
#pragma once

#include <string>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/commands/vm/vm_flags.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/commands.hpp"
#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

inline constexpr flag_spec os_flag{
    .name = "--os",
    .value = "OS",
    .help = "windows: a machine for it; no Windows was tried with it [other]",
    .kind = completes::choice,
    .choices = "windows|other"};
inline constexpr flag_spec hardware_flag{
    .name = "--hardware",
    .value = "KIND",
    .help = "disk and links of Windows: emulated (SATA, e1000e) or virtio [auto]",
    .kind = completes::choice,
    .choices = "auto|emulated|virtio"};
inline constexpr flag_spec tpm_flag{.name = "--tpm",
                                    .help = "give it a TPM 2.0, which is kept with its disks"};
inline constexpr flag_spec no_tpm_flag{.name = "--no-tpm", .help = "run it without a TPM"};
inline constexpr flag_spec new_tpm_flag{
    .name = "--new-tpm", .help = "start it with an empty TPM: the keys of the former one are lost"};

namespace build {

/// Behind the other flags: a new VM gets what Windows 11 needs, where nothing else was said.
[[nodiscard]] checked fill_tpm_and_os(const invocation& i, pb::VmSpec& spec, spec_of what);

}  // namespace build

/// Empty: it has none.
[[nodiscard]] std::string tpm_text(const pb::Vm& vm);
/// "none"; "new": its next start makes one; "kept"; "unseen": no run has had this disk yet.
[[nodiscard]] const char* tpm_name(const pb::Vm& vm);
/// Empty, or null: its guest is another one.
[[nodiscard]] std::string windows_text(const pb::Vm& vm);
[[nodiscard]] json windows_json(const pb::Vm& vm);
/// What it has less of than Windows 11 asks for; empty: nothing.
[[nodiscard]] std::string too_small_for_windows_text(const pb::VmSpec& spec);

}  // namespace blixard::cli

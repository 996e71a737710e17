// The flags of `vm create` and `vm set`, and their translation into a VM spec (internal to the
// CLI). Both come from the table of settings (runtime/model/vm_settings.hpp).
//
// Only the fields whose flags are given are written. The state machine supplies the defaults, and
// `vm create --like` starts from another VM's spec.
#pragma once

#include <cstdint>
#include <span>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/commands.hpp"
#include "runtime/model/vm_settings.hpp"

namespace blixard::cli {

[[nodiscard]] std::span<const flag_spec> create_flags();
[[nodiscard]] std::span<const flag_spec> set_flags();

/// Whether a spec holds only the changes to an existing VM, or describes a new VM completely. A
/// change may rely on settings that the VM already has.
enum class spec_kind : bool { change, new_vm };

namespace build {

/// Parses all flags into `spec`, and checks that they fit together. Errors mention the flag.
[[nodiscard]] checked fill_spec(const invocation& i, pb::VmSpec& spec, spec_kind what);

/// Parses the values of one given flag into `spec` (vm_values.cpp).
[[nodiscard]] checked parse_setting(const invocation& i, const model::vm_setting& setting,
                                    pb::VmSpec& spec);
/// Parses the values of the setting's `remove` flag into the items that they name (vm_values.cpp).
[[nodiscard]] checked parse_removals(const invocation& i, const model::vm_setting& setting,
                                     pb::VmSpec& removed);

}  // namespace build
}  // namespace blixard::cli

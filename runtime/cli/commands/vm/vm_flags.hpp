// The flags of `vm create` and `vm set`, and their translation into a VM spec (internal to the
// CLI).
//
// Only the fields whose flags are given are written. The state machine supplies the defaults
// (runtime/state/rules/vm/spec.cpp), and `vm create --like` starts from another VM's spec.
#pragma once

#include <span>
#include <string_view>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/commands.hpp"

namespace blixard::cli {

[[nodiscard]] std::span<const flag_spec> create_flags();
[[nodiscard]] std::span<const flag_spec> set_flags();

namespace build {

/// Whether a spec holds only the changes to an existing VM, or describes a new VM completely. A
/// change may rely on settings that the VM already has.
enum class spec_kind : bool { change, new_vm };

/// Parses all flags into `spec`, except the first-boot flags (first_boot.hpp). Errors mention the
/// flag.
[[nodiscard]] checked fill_spec(const invocation& i, pb::VmSpec& spec, spec_kind what);

}  // namespace build
}  // namespace blixard::cli

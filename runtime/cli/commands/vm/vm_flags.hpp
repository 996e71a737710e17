// What `vm create` and `vm set` take, as flags, and what becomes of them in a VM's spec (INTERNAL
// to the two).
//
// Only what is given is written: the defaults are the state machine's
// (runtime/state/rules/vm/spec.cpp), and `vm create --like` begins with what another VM has.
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

/// Whether the spec is all that a new VM is to be, or what changes of one that is there: then it
/// may lack what the VM has.
enum class spec_of : bool { change, new_vm };

/// All but what is for the first boot (first_boot.hpp). Errors name the flag.
[[nodiscard]] checked fill_spec(const invocation& i, pb::VmSpec& spec, spec_of what);

}  // namespace build
}  // namespace blixard::cli

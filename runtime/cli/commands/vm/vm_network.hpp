// The flag `vm explain --reach`, and the formatting of a VM's
// addresses and published ports (internal to the CLI).
#pragma once

#include <string>

#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/commands.hpp"
#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

/// A flag of `vm explain`.
inline constexpr flag_spec reach{
    .name = "--reach",
    .value = "VM:PORT",
    .help = "explain whether the VM can connect to this port of another VM; also TENANT/VM:PORT"};

namespace build {
/// Parses --reach into a reachability query.
[[nodiscard]] checked fill_reach(const invocation& i, pb::VmReach& query);
}  // namespace build

/// Returns text such as "10.77.0.5" or "10.77.0.5, 10.88.0.5 (shop)".
[[nodiscard]] std::string addresses_text(const pb::Vm& vm);
/// Returns the address line of `vm show`: the VM's addresses, or why the guest does not have them
/// yet.
[[nodiscard]] std::string address_line(const pb::Vm& vm);
/// Returns true if the guest has the NICs to which the VM's addresses belong.
[[nodiscard]] bool guest_has_nics(const pb::Vm& vm);
[[nodiscard]] std::string addresses6_text(const pb::Vm& vm);
/// Lists the MAC addresses of all NICs if the user chose at least one of them. Otherwise empty.
[[nodiscard]] std::string given_macs_text(const pb::Vm& vm);
[[nodiscard]] std::string published_text(const pb::VmSpec& spec);
[[nodiscard]] json nics_json(const pb::Vm& vm);
[[nodiscard]] json published_json(const pb::VmSpec& spec);

}  // namespace blixard::cli

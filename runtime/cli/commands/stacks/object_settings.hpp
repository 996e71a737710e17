// Turns a stored object back into its settings, in one canonical spelling. Pure.
//
// `diff` compares these for the existing object and for the one that the file would create, so
// "2048M" equals "2G", and the order of labels does not matter. `export` and `show` print them. A
// setting at its default is left out, except for a VM's numbers.
#pragma once

#include <cstdint>
#include <string>

#include "runtime/cli/commands/stacks/sections.hpp"

namespace blixard::cli {

/// Includes secrets, and the changes that wait for the next start.
[[nodiscard]] settings settings_of(const pb::Vm& vm);
/// Returns the value as it is typed, "on" for a switch, or nothing if the setting has its default.
[[nodiscard]] std::string setting_text(const model::vm_setting& setting, const pb::VmSpec& spec);
/// Returns the stored value. A choice is its word, or a boolean if that is "on" or "off".
[[nodiscard]] json setting_json(const model::vm_setting& setting, const pb::VmSpec& spec);
/// Returns `ip` and `mac` with the addresses that the cluster has chosen, too.
[[nodiscard]] settings assigned_addresses_of(const pb::Vm& vm);
[[nodiscard]] settings settings_of(const pb::Disk& disk);
[[nodiscard]] settings settings_of(const pb::Image& image);
[[nodiscard]] settings settings_of(const pb::Network& network);
[[nodiscard]] settings settings_of(const pb::Rule& rule);
[[nodiscard]] settings settings_of(const pb::Service& service);
[[nodiscard]] settings settings_of(const pb::Policy& policy);  // in policy_show.cpp
[[nodiscard]] settings settings_of(const pb::Quota& quota);
[[nodiscard]] settings settings_of(const pb::Access::Grant& grant);

/// Returns two members of a `show` answer. `settings` has those that `set` accepts, without
/// secrets. `secret_settings` names the secrets that are set, each with its keys if it consists of
/// pairs. Returns null for other kinds of objects.
[[nodiscard]] json changeable_settings_json(const pb::Answer& answer);

/// Returns why the rules or policies in an answer do not do what they seem to.
[[nodiscard]] std::vector<std::string> object_warnings(const pb::Answer& answer);
[[nodiscard]] std::string warnings_of(
    const pb::Policy& policy);  // one per line; in policy_show.cpp
[[nodiscard]] std::string warning_of(const pb::Rule& rule);

/// Removes the settings that are empty or have key_spec::by_default.
[[nodiscard]] settings without_defaults(object_kind kind, settings all);
/// Unlike format_size(), this never rounds.
[[nodiscard]] std::string size_setting(std::uint64_t bytes);
[[nodiscard]] std::string seconds_setting(std::uint64_t seconds);

}  // namespace blixard::cli

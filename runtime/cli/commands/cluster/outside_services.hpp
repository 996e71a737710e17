// The flags that describe a service outside the cluster: its URL, its CA and its secret (INTERNAL
// to the resources).
#pragma once

#include <initializer_list>
#include <string>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/domain/levels.hpp"
#include "runtime/base/text/url.hpp"
#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

inline constexpr flag_spec ca_file_flag{
    .name = "--ca-file",
    .value = "FILE",
    .help = "local file with the CA certificate to trust for this server",
    .kind = completes::file,
    .by_default = "the hosts' CAs"};

constexpr flag_spec removal_flag(std::string_view name, std::string_view help) {
  return {.name = name, .help = help, .level = edited_settings_level};
}
inline constexpr auto no_ca_file_flag = removal_flag("--no-ca-file", "trust the hosts' CAs again");
inline constexpr auto no_secret_file_flag = removal_flag("--no-secret-file", "remove the secret");

/// Refuses a flag that is given together with its removal, such as --user with --no-user.
[[nodiscard]] tl::expected<void, error> check_removals(const invocation& i);

/// Adds `settings` and `secret_settings` to an object (changeable_settings_json() describes them).
/// Leaves out the settings that are empty, and the secrets that are false.
void add_changeable_settings(json& object, const json& settings, const json& secrets);

/// Parses the URL in `flag`. An error never quotes it, because it may contain a secret. The result
/// points into the invocation.
[[nodiscard]] tl::expected<url_parts, error> url_flag(
    const invocation& i, std::string_view flag, std::initializer_list<std::string_view> schemes);
/// These return an empty string if their flag is not given.
[[nodiscard]] tl::expected<std::string, error> ca_certificates_of(const invocation& i);
/// Reads the one line in the file that the flag names.
[[nodiscard]] tl::expected<std::string, error> secret_of(const invocation& i,
                                                         const std::string& flag = "--secret-file");

}  // namespace blixard::cli

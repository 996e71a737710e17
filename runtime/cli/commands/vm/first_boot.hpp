// The cloud-init flags of `vm create` and `vm set`: reads SSH keys and user data from local files,
// validates them, and formats the resulting first-boot settings (internal to the CLI).
#pragma once

#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

/// These parse --ssh-key and --user-data, and read the files that the flag names.
[[nodiscard]] build::checked put_ssh_keys(const invocation& i, pb::FirstBoot& to);
[[nodiscard]] build::checked put_user_data(const invocation& i, pb::FirstBoot& to);
[[nodiscard]] build::checked put_network_config(const invocation& i, pb::FirstBoot& to);

/// Reads a local file and normalises it with plain_text(). Errors mention `flag`. If the invocation
/// already contains the file's contents (invocation::texts), the file is not opened.
[[nodiscard]] tl::expected<std::string, error> text_of_file(const invocation& i,
                                                            std::string_view flag,
                                                            const std::string& name);

/// Returns file contents with Unix line endings and no byte-order mark. Fails with
/// errc::invalid_argument if they are not UTF-8. Does no I/O.
[[nodiscard]] tl::expected<std::string, error> plain_text(std::string_view bytes);

/// Parses public keys in the format of ~/.ssh/authorized_keys: one per line, with optional options
/// and comments. Fails with errc::invalid_argument if there is no key, or if a key is private,
/// truncated or in another format. Does no I/O.
[[nodiscard]] tl::expected<std::vector<std::string>, error> public_keys(std::string_view text);

/// Rejects user data that cloud-init would silently ignore: data of an unknown type, and a
/// #cloud-config that is not valid YAML. Does no I/O.
[[nodiscard]] build::checked check_user_data(std::string_view text);

/// Returns text such as "host web, user alice, 2 keys". Empty if there are no first-boot settings.
[[nodiscard]] std::string first_boot_text(const pb::VmSpec& spec);
/// Returns null if there are no first-boot settings. Omits the password hash and the user data,
/// which may be secret.
[[nodiscard]] json first_boot_json(const pb::VmSpec& spec);

}  // namespace blixard::cli

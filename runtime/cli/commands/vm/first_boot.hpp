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
#include "runtime/model/vm_settings.hpp"

namespace blixard::cli {

/// It is not stored, because only new and changed files are checked.
inline constexpr flag_spec skip_cloud_init_check{
    .name = "--skip-cloud-init-check",
    .help = "pass on --user-data and --network-config unchecked, as for Talos or Ignition",
    .group = model::groups::login};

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

[[nodiscard]] bool has_cloud_init_file(const invocation& i);

/// Refuses the files of --user-data and --network-config if the guest would drop them
/// (user_data.hpp). `given` has their contents. A file that `before` has already is accepted.
[[nodiscard]] build::checked check_cloud_init_files(const invocation& i, const pb::VmSpec& given,
                                                    const pb::VmSpec& before = {});

/// Returns text such as "host web, user alice, 2 keys". Empty if there are no first-boot settings.
[[nodiscard]] std::string first_boot_text(const pb::VmSpec& spec);
/// Returns null if there are no first-boot settings. Omits the password hash and the user data,
/// which may be secret.
[[nodiscard]] json first_boot_json(const pb::VmSpec& spec);

}  // namespace blixard::cli

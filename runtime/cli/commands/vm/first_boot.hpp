// What a guest with cloud-init is to find at its first boot, from files as people have them
// (INTERNAL to `vm create`, whose flags these are).
#pragma once

#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

/// Reads --hostname, --user, --ssh-key, --password-hash, --ssh-password and --user-data, and the
/// files they name. Writes what is given.
[[nodiscard]] build::checked fill_first_boot(const invocation& i, pb::VmSpec& spec);

/// The text of a file on this side, as plain_text(). Errors name the flag that names the file.
/// One that the invocation carries is not opened.
[[nodiscard]] tl::expected<std::string, error> text_of_file(const invocation& i,
                                                            std::string_view flag,
                                                            const std::string& name);

/// Text of a file in UTF-8: without a byte-order mark, with line ends of this system. UTF-16 is
/// read where its mark says so. Errors: errc::invalid_argument (another encoding). Pure.
[[nodiscard]] tl::expected<std::string, error> plain_text(std::string_view bytes);

/// The public keys of a text as in ~/.ssh/authorized_keys: one a line, with or without options and
/// comments. Errors: errc::invalid_argument (none, a private one, another form, one that is not
/// whole). Pure.
[[nodiscard]] tl::expected<std::vector<std::string>, error> public_keys(std::string_view text);

/// Refuses what cloud-init would leave out without a word that anybody sees: data of no kind that
/// it knows, and a #cloud-config that is no YAML. Pure.
[[nodiscard]] build::checked check_user_data(std::string_view text);

/// "host web, user alice, 2 keys"; empty: nothing was given.
[[nodiscard]] std::string first_boot_text(const pb::VmSpec& spec);
/// Null where nothing was given. A password's hash and user data may be secrets.
[[nodiscard]] json first_boot_json(const pb::VmSpec& spec);

}  // namespace blixard::cli

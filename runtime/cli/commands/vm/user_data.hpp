// Decides whether a guest would drop its user data or its network configuration. Pure.
//
// The readers are cloud-init and, on Windows, cloudbase-init. Both only log that they drop a file,
// so the user finds a guest that nobody can log in to. Only what is certainly dropped is refused:
// the meaning of the settings, downloads and the results of templates are not judged.
//
// Clients check new and changed data. The state machine never does, because its verdict would have
// to stay the same in all releases, and because restored and copied VMs keep what they had.
// The data may be secret, so no message quotes it.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "runtime/cli/core/build_helpers.hpp"

namespace blixard::cli {

/// An image of unknown origin can have `either` reader, even without --os windows.
enum class seed_reader : std::uint8_t { cloud_init, cloudbase_init, either };

[[nodiscard]] seed_reader seed_reader_of(bool is_windows, std::string_view image);

/// Returns what the guest gets for a file. Base64 of a known format is decoded, because JSON and
/// Terraform cannot carry gzip otherwise. A known format loses its byte-order mark, and gets Unix
/// line endings unless it is a Windows script. Anything else stays as it is.
[[nodiscard]] std::string stored_user_data(std::string_view bytes);

/// Returns true if a text without a line break is user data, and not the name of a file.
[[nodiscard]] bool is_inline_user_data(std::string_view text);

/// These take stored data. A message is the rest of a sentence that begins with the file's name.
[[nodiscard]] build::checked check_user_data(std::string_view data, seed_reader reader);
[[nodiscard]] build::checked check_network_config(std::string_view text, seed_reader reader);

}  // namespace blixard::cli

// What the system says when it refuses, as errors, and small files that are read and replaced as a
// whole. The log and its snapshots have their own (runtime/consensus/storage), which simulations
// can break.
#pragma once

#include <cerrno>
#include <cstddef>
#include <string>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/unique_fd.hpp"

namespace blixard {

/// The system's words for an error number.
[[nodiscard]] std::string system_text(int code = errno);
/// ENOENT is not_found, ENOSPC and EDQUOT disk_full, EACCES and EPERM permission_denied, the rest
/// internal.
[[nodiscard]] errc errc_of_system(int code) noexcept;
/// `what` with both.
[[nodiscard]] error system_error(const std::string& what, int code = errno);

/// Room for every record of a VM (runtime/guard/shared/record.hpp): a command has up to 2 MiB of
/// arguments and environment (Linux), and a byte of them takes up to six in JSON.
inline constexpr std::size_t file_max_bytes = std::size_t{16} << 20U;

/// The file's text, at most `max_bytes` of it. Errors: as system_error.
[[nodiscard]] tl::expected<std::string, error> read_file(const std::string& path,
                                                         std::size_t max_bytes = file_max_bytes);
/// Replaces the file as a whole (PATH.tmp, rename). `durable`: on return it survives a power cut.
[[nodiscard]] tl::expected<void, error> write_file(const std::string& path, std::string_view text,
                                                   bool durable);
/// Writes over the file as it stands, for a disk that has no room for another one: a reader may see
/// half of it, and a text that grows beyond the file's last block fails, too. What is left of a
/// longer text becomes blanks. `durable`: as above.
[[nodiscard]] tl::expected<void, error> overwrite_file(const std::string& path,
                                                       std::string_view text, bool durable);

/// For this user alone, where it is missing; not durable yet.
[[nodiscard]] tl::expected<void, error> make_directory(const std::string& path);
/// What is in the file, or which names are in the folder, survives a power cut.
[[nodiscard]] tl::expected<void, error> sync_path(const std::string& path);

/// Opens (makes) a lock file and locks it without waiting. Errors: errc::conflict when another
/// holds it; as system_error.
[[nodiscard]] tl::expected<unique_fd, error> take_lock(const std::string& path);

}  // namespace blixard

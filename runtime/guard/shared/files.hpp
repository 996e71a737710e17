// Helpers for guards and supervisors: passing file descriptors over Unix sockets, and generating
// ids.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "messages/unique_fd.hpp"

namespace blixard::vm {

/// Duplicates `fd` to a number above those that a child process reassigns, with close-on-exec set.
[[nodiscard]] unique_fd duplicate(int fd) noexcept;
/// Sends a line with descriptors over a Unix socket, without blocking. Returns false unless the
/// whole line was sent.
[[nodiscard]] bool send_with_files(int socket, std::string_view line, std::span<const int> files);
/// Like a non-blocking recv(2). Descriptors that arrive with the data are appended to `files`.
[[nodiscard]] ssize_t receive_with_files(int socket, std::span<char> into,
                                         std::vector<unique_fd>& files);

/// Returns a hash of the kernel's boot id, which changes at every reboot.
[[nodiscard]] std::uint64_t boot_id_hash();
/// Returns a random version 4 UUID as text.
[[nodiscard]] std::string random_uuid();

}  // namespace blixard::vm

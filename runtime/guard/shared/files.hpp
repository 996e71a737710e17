// Descriptors that travel over unix sockets, and ids of a guard's files.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "messages/unique_fd.hpp"

namespace blixard::vm {

/// Above those that a child gives a meaning, closed on exec.
[[nodiscard]] unique_fd duplicate(int fd) noexcept;
/// Sends a line with descriptors over a unix socket, all or nothing, without waiting.
[[nodiscard]] bool send_with_files(int socket, std::string_view line, std::span<const int> files);
/// As recv(2) without waiting; descriptors that come with the bytes go into `files`.
[[nodiscard]] ssize_t receive_with_files(int socket, std::span<char> into,
                                         std::vector<unique_fd>& files);

/// A number that is another one after a reboot (from the kernel's boot id).
[[nodiscard]] std::uint64_t boot_id_hash();
/// A random version 4 UUID in text.
[[nodiscard]] std::string random_uuid();

}  // namespace blixard::vm

// Limits on the data that one request carries into or out of a guest. Both nodes and clients use
// them.
#pragma once

#include <cstddef>
#include <cstdint>

namespace blixard::guest_limits {

/// The limit for each of a command's standard output and standard error. The rest is dropped.
inline constexpr std::size_t output_bytes = std::size_t{1024} * 1024;
/// The limit for a command's arguments and standard input together.
inline constexpr std::size_t input_bytes = std::size_t{512} * 1024;
/// The maximum size of one file chunk.
inline constexpr std::size_t chunk_bytes = std::size_t{256} * 1024;
inline constexpr std::size_t path_bytes = 4096;
/// The maximum run time of a command.
inline constexpr std::uint32_t command_ms = 86'400'000;
/// The retry interval while a guest or its agent is starting.
inline constexpr std::uint32_t ask_again_ms = 50;

}  // namespace blixard::guest_limits

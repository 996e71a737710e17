// How much one question carries into a guest and out of it, for nodes and clients alike.
#pragma once

#include <cstddef>
#include <cstdint>

namespace blixard::guest_limits {

/// Of the standard output of a command, and again of its standard error. The rest is dropped.
inline constexpr std::size_t output_bytes = std::size_t{1024} * 1024;
/// Of its arguments and its standard input together.
inline constexpr std::size_t input_bytes = std::size_t{512} * 1024;
/// Of a piece of a file.
inline constexpr std::size_t chunk_bytes = std::size_t{256} * 1024;
inline constexpr std::size_t path_bytes = 4096;
/// That a command may run.
inline constexpr std::uint32_t command_ms = 86'400'000;
/// While a guest, or its agent, is on its way up.
inline constexpr std::uint32_t ask_again_ms = 50;

}  // namespace blixard::guest_limits

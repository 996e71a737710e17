// Encodes and decodes a response that carries a file chunk (a pb::Answer with a FilePiece) without
// copying the data. These responses are most of the image traffic between nodes, and allocating
// memory for each would dominate the transfer time.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string_view>

#include "messages/buffer.hpp"
#include "messages/ids.hpp"

namespace blixard::images {

/// A view with the fields of pb::FilePiece.
struct chunk_view {
  std::uint64_t offset = 0;
  std::uint64_t total = 0;
  std::string_view data;
};

/// The space that is reserved for the encoded header. The data starts at this offset in the buffer.
inline constexpr std::size_t chunk_head_max = 128;

/// Encodes the response in place. The chunk's data must already be in `memory` at offset
/// chunk_head_max.
[[nodiscard]] slice encode_chunk(const chunk_view& chunk, node_id from, ref<buffer> memory);

/// Returns a view into `answer`, or nullopt if the response does not contain a chunk.
[[nodiscard]] std::optional<chunk_view> chunk_in(std::span<const std::byte> answer);

}  // namespace blixard::images

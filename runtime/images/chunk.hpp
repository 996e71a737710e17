// A piece of a file as an answer (pb::Answer with a FilePiece), without a copy of its data on
// either side: these are most of what nodes send each other for images, and new memory for each of
// them takes longer than all the rest.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string_view>

#include "messages/buffer.hpp"
#include "messages/ids.hpp"

namespace blixard::images {

/// As pb::FilePiece.
struct chunk_view {
  std::uint64_t offset = 0;
  std::uint64_t total = 0;
  std::string_view data;
};

/// What an answer needs beside the data, which begin there in its memory.
inline constexpr std::size_t chunk_head_max = 128;

/// `data` of the piece stand in `memory` from chunk_head_max on.
[[nodiscard]] slice answer_with(const chunk_view& piece, node_id from, ref<buffer> memory);

/// Of an answer that has one; refers to it. Nothing: it says something else.
[[nodiscard]] std::optional<chunk_view> chunk_in(std::span<const std::byte> answer);

}  // namespace blixard::images

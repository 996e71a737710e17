// Converts between Protobuf messages and slices.
#pragma once

#include <google/protobuf/message_lite.h>

#include <climits>

#include "messages/buffer.hpp"

namespace blixard {

/// Serialises the message into a buffer allocated by `make`.
[[nodiscard]] inline slice to_slice(const google::protobuf::MessageLite& m,
                                    ref<buffer> (*make)(std::size_t) = buffer::make) {
  const auto size = m.ByteSizeLong();
  if (size == 0) return {};
  auto b = make(size);
  m.SerializeWithCachedSizesToArray(reinterpret_cast<std::uint8_t*>(b->data()));
  const auto* p = b->data();
  return {std::move(b), p, size};
}

/// Returns false if the bytes are not a valid message of that type.
[[nodiscard]] inline bool parse(google::protobuf::MessageLite& m, const slice& bytes) {
  return bytes.size() <= INT_MAX && m.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()));
}

}  // namespace blixard

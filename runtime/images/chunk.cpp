#include "runtime/images/chunk.hpp"

#include <google/protobuf/io/coded_stream.h>
#include <google/protobuf/wire_format_lite.h>

#include <cstring>
#include <string>

#include "messages/check.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard::images {
namespace {

using google::protobuf::internal::WireFormatLite;
using google::protobuf::io::CodedInputStream;
using google::protobuf::io::CodedOutputStream;

constexpr std::uint32_t tag_of(int field) {
  return WireFormatLite::MakeTag(field, WireFormatLite::WIRETYPE_LENGTH_DELIMITED);
}

void add_length(std::string& out, int field, std::size_t bytes) {
  std::uint8_t text[2 * 5];  // two 32-bit varints
  auto* end = CodedOutputStream::WriteVarint32ToArray(tag_of(field), text);
  end = CodedOutputStream::WriteVarint32ToArray(static_cast<std::uint32_t>(bytes), end);
  out.append(reinterpret_cast<const char*>(text), static_cast<std::size_t>(end - text));
}

/// Reads the fields of a FilePiece into `out`, up to the stream's current limit.
bool read_chunk(CodedInputStream& in, chunk_view& out) {
  while (const auto tag = in.ReadTag()) {
    switch (WireFormatLite::GetTagFieldNumber(tag)) {
      case pb::FilePiece::kOffsetFieldNumber:
        if (!in.ReadVarint64(&out.offset)) return false;
        break;
      case pb::FilePiece::kTotalFieldNumber:
        if (!in.ReadVarint64(&out.total)) return false;
        break;
      case pb::FilePiece::kDataFieldNumber: {
        std::uint32_t length = 0;
        const void* data = nullptr;
        int available = 0;
        if (!in.ReadVarint32(&length)) return false;
        if (length == 0) break;
        if (!in.GetDirectBufferPointer(&data, &available) || available < static_cast<int>(length) ||
            !in.Skip(static_cast<int>(length)))
          return false;
        out.data = {static_cast<const char*>(data), length};
        break;
      }
      default:
        if (!WireFormatLite::SkipField(&in, tag)) return false;
    }
  }
  return true;
}

}  // namespace

slice encode_chunk(const chunk_view& chunk, node_id from, ref<buffer> memory) {
  // Protobuf merges repeated occurrences of a message field, so the data can be appended
  // separately.
  pb::Answer about;
  about.set_node(from.value());
  about.mutable_piece()->set_offset(chunk.offset);
  about.mutable_piece()->set_total(chunk.total);
  std::string head = about.SerializeAsString();
  std::string inner;
  add_length(inner, pb::FilePiece::kDataFieldNumber, chunk.data.size());
  add_length(head, pb::Answer::kPieceFieldNumber, inner.size() + chunk.data.size());
  head += inner;
  CHECK_LE(head.size(), chunk_head_max);
  CHECK_LE(chunk_head_max + chunk.data.size(), memory->capacity());
  auto* begin = memory->data() + chunk_head_max - head.size();
  std::memcpy(begin, head.data(), head.size());
  return {std::move(memory), begin, head.size() + chunk.data.size()};
}

std::optional<chunk_view> chunk_in(std::span<const std::byte> answer) {
  CodedInputStream in(reinterpret_cast<const std::uint8_t*>(answer.data()),
                      static_cast<int>(answer.size()));
  chunk_view out;
  bool found = false;
  while (const auto tag = in.ReadTag()) {
    if (WireFormatLite::GetTagFieldNumber(tag) == pb::Answer::kErrorFieldNumber) return {};
    if (tag != tag_of(pb::Answer::kPieceFieldNumber)) {
      if (!WireFormatLite::SkipField(&in, tag)) return {};
      continue;
    }
    std::uint32_t length = 0;
    if (!in.ReadVarint32(&length)) return {};
    const auto limit = in.PushLimit(static_cast<int>(length));
    if (!read_chunk(in, out) || in.BytesUntilLimit() != 0) return {};
    in.PopLimit(limit);
    found = true;
  }
  return found ? std::optional{out} : std::nullopt;
}

}  // namespace blixard::images

// See key_batches.hpp. This library does not link Protobuf, so key_batches_test.cpp compares the
// field numbers with the schema.
#include "messages/key_batches.hpp"

#include <array>

namespace blixard::batches {
namespace {

using wire::tag;

constexpr int stale_field = 1;     // of Query
constexpr int time_field = 3;      // of Command
constexpr int lone_field = 10;     // Command.kv_put, Query.kv_get and Answer.kv
constexpr int gets_field = 12;     // Query.kv_gets
constexpr int puts_field = 13;     // Command.kv_puts
constexpr int answers_field = 12;  // Answer.kv_answers
constexpr int member_field = 1;    // the list in KvPuts, KvGets and KvAnswers
constexpr int key_field = 1;       // of KvPut, KvGet and KvItem
constexpr int value_field = 2;
constexpr int version_field = 3;
constexpr int error_field = 1;  // of Answer
constexpr int index_field = 5;
constexpr int term_field = 6;
constexpr int node_field = 7;

int batch_field_of(frame_kind kind) noexcept {
  return kind == frame_kind::command ? puts_field : gets_field;
}

struct request_view {
  form shape = form::other;
  std::string_view content;
};

/// A put ignores the command's time, and `stale` matters only to metrics.
request_view view_of(frame_kind kind, std::string_view request) noexcept {
  if (kind != frame_kind::command && kind != frame_kind::query && kind != frame_kind::local)
    return {};
  wire::reader r{request};
  auto t = r.next_tag();
  if (t == tag(kind == frame_kind::command ? time_field : stale_field, wire::varint)) {
    (void)r.number();
    t = r.next_tag();
  }
  const bool is_lone = t == tag(lone_field, wire::bytes);
  if (!is_lone && t != tag(batch_field_of(kind), wire::bytes)) return {};
  const auto content = r.text();
  if (!r.ok() || r.more()) return {};
  return {is_lone ? form::lone : form::batch, content};
}

bool read_operation(std::string_view encoded, std::vector<operation>& out) {
  auto& one = out.emplace_back(encoded);
  wire::reader r{encoded};
  if (!r.more()) return true;
  auto t = r.next_tag();
  if (t == tag(key_field, wire::bytes)) {
    one.key = r.text();
    if (!r.more()) return r.ok();
    t = r.next_tag();
  }
  if (t != tag(value_field, wire::bytes)) return false;
  one.value = r.text();
  return r.ok() && !r.more();
}

bool read_members(std::string_view content, std::vector<operation>& out) {
  wire::reader r{content};
  for (std::size_t n = 0; n < operations_max; ++n) {
    if (r.next_tag() != tag(member_field, wire::bytes) || !read_operation(r.text(), out))
      return false;
    if (!r.more()) return r.ok();
  }
  return false;
}

/// Returns `size` bytes, which `write(std::uint8_t*)` fills.
template <class Write>
slice encoded_by(ref<buffer> memory, std::size_t size, const Write& write) {
  auto* const begin = memory->data();
  write(reinterpret_cast<std::uint8_t*>(begin));
  return {std::move(memory), begin, size};
}

/// Encodes the answer of one operation.
class outcome_writer {
 public:
  explicit outcome_writer(const answer_head& head) noexcept {
    auto* to = wire::write_varint(index_field, head.index.value(), head_.data());
    to = wire::write_varint(term_field, head.term.value(), to);
    to = wire::write_varint(node_field, head.node.value(), to);
    head_size_ = static_cast<std::size_t>(to - head_.data());
  }

  [[nodiscard]] std::string_view head() const noexcept {
    return {reinterpret_cast<const char*>(head_.data()), head_size_};
  }
  [[nodiscard]] std::size_t size_of(const key_outcome& o) const noexcept {
    if (o.version != 0) return head_size_ + wire::size_of_bytes(lone_field, size_of_item(o));
    return o.refusal.empty() ? 0 : o.refusal.size() + head_size_;
  }
  /// An error comes first, where clients and routers look for it without parsing.
  std::uint8_t* write(const key_outcome& o, std::uint8_t* to) const noexcept {
    if (o.version == 0)
      return o.refusal.empty() ? to : wire::write_raw(head(), wire::write_raw(o.refusal, to));
    to = wire::write_length(lone_field, size_of_item(o), wire::write_raw(head(), to));
    to = wire::write_bytes(key_field, o.key, to);
    if (!o.value.empty()) to = wire::write_bytes(value_field, o.value, to);
    return wire::write_varint(version_field, o.version, to);
  }

 private:
  static std::size_t size_of_item(const key_outcome& o) noexcept {
    return wire::size_of_bytes(key_field, o.key.size()) +
           (o.value.empty() ? 0 : wire::size_of_bytes(value_field, o.value.size())) +
           wire::size_of_varint(version_field, o.version);
  }

  std::array<std::uint8_t, 3 * wire::size_of_varint(node_field, UINT64_MAX)> head_{};
  std::size_t head_size_ = 0;
};

}  // namespace

form read(frame_kind kind, std::string_view request, std::vector<operation>& out) {
  const auto [shape, content] = view_of(kind, request);
  if (shape == form::other) return shape;
  const auto before = out.size();
  if (shape == form::lone ? read_operation(content, out) : read_members(content, out)) return shape;
  out.resize(before);
  return form::other;
}

std::size_t size_of(frame_kind kind, std::string_view request) noexcept {
  const auto [shape, content] = view_of(kind, request);
  if (shape != form::batch) return 0;
  std::size_t count = 0;
  for (wire::reader r{content}; r.more() && count <= operations_max; ++count) {
    (void)r.next_tag();
    (void)r.text();
  }
  return count;
}

bool is_stale(std::string_view query) noexcept {
  wire::reader r{query};
  return r.next_tag() == tag(stale_field, wire::varint) && r.number() != 0;
}

slice encode(frame_kind kind, std::span<const operation> all) {
  std::size_t content = 0;
  for (const auto& one : all) content += wire::size_of_bytes(member_field, one.encoded.size());
  const auto size = wire::size_of_bytes(batch_field_of(kind), content);
  return encoded_by(buffer::make(size), size, [&](std::uint8_t* to) {
    to = wire::write_length(batch_field_of(kind), content, to);
    for (const auto& one : all) to = wire::write_bytes(member_field, one.encoded, to);
  });
}

slice encode_answer(form asked, const answer_head& head, std::span<const key_outcome> all) {
  const outcome_writer writer{head};
  if (asked == form::lone) {
    const auto size = writer.size_of(all[0]);
    return encoded_by(buffer::make_pooled(size), size,
                      [&](std::uint8_t* to) { writer.write(all[0], to); });
  }
  std::size_t content = 0;
  for (const auto& one : all) content += wire::size_of_bytes(member_field, writer.size_of(one));
  const auto size = writer.head().size() + wire::size_of_bytes(answers_field, content);
  return encoded_by(buffer::make_pooled(size), size, [&](std::uint8_t* to) {
    to = wire::write_length(answers_field, content, wire::write_raw(writer.head(), to));
    for (const auto& one : all)
      to = writer.write(one, wire::write_length(member_field, writer.size_of(one), to));
  });
}

answer_reader::answer_reader(std::string_view answer) noexcept {
  wire::reader r{answer};
  auto t = r.next_tag();
  if (t == tag(error_field, wire::varint)) {
    refusal_ = answer;
    return;
  }
  for (; r.ok() && (t & 7U) == wire::varint; t = r.next_tag()) (void)r.number();
  if (t == tag(answers_field, wire::bytes)) answers_ = wire::reader{r.text()};
}

std::optional<std::string_view> answer_reader::next() noexcept {
  if (!refusal_.empty()) return refusal_;
  if (answers_.next_tag() != tag(member_field, wire::bytes)) return std::nullopt;
  const auto one = answers_.text();
  return answers_.ok() ? std::optional{one} : std::nullopt;
}

}  // namespace blixard::batches

#include "runtime/net/io/frame_reader.hpp"

#include <algorithm>
#include <cstring>
#include <utility>

#include "messages/check.hpp"

namespace blixard::net {
namespace {

/// Returns true for the start of a TLS record of type handshake, version 3.x.
bool begins_tls(const std::byte* at) { return at[0] == std::byte{22} && at[1] == std::byte{3}; }

}  // namespace

read_arena::read_arena(routing::buffer_pool& pool, std::size_t chunk_bytes)
    : pool_(pool), chunk_bytes_(chunk_bytes) {
  CHECK_GE(chunk_bytes, min_free_bytes);
}

std::span<std::byte> read_arena::free_space() {
  if (chunk_ && used_ > 0 && chunk_->unique()) used_ = 0;
  if (!chunk_ || chunk_->capacity() - used_ < min_free_bytes) {
    chunk_ = pool_.acquire(chunk_bytes_);
    used_ = 0;
  }
  return {chunk_->data() + used_, chunk_->capacity() - used_};
}

void read_arena::mark_used_until(const std::byte* end) noexcept {
  CHECK_LE(end, chunk_end());
  used_ = static_cast<std::size_t>(end - chunk_->data());
}

frame_reader::frame_reader(read_arena& arena, transport_counters& counters, bounds b,
                           routing::inbound_budget* budget) noexcept
    : arena_(arena), counters_(counters), bounds_(b), budget_(budget) {}

void frame_reader::stop_charging() noexcept {
  release_charge();
  budget_ = nullptr;
}

bool frame_reader::charge(std::size_t bytes) noexcept {
  // The hello is not charged: it is short, and the sender's role is unknown until it is complete.
  if (budget_ == nullptr || frames_ == 0) return true;
  if (!budget_->take(routing::inbound_use::partial_frames, bytes)) return false;
  charged_ = bytes;
  return true;
}

void frame_reader::release_charge() noexcept {
  if (const auto bytes = std::exchange(charged_, 0); bytes > 0)
    budget_->give_back(routing::inbound_use::partial_frames, bytes);
}

std::size_t frame_reader::prepare(regions& out) {
  std::size_t n = 0;
  if (body_.owner) out[n++] = {body_.begin + body_.have, body_.header.length - body_.have};
  const auto free_space = arena_.free_space();
  free_begin_ = free_space.data();
  out[n++] = {free_space.data(), free_space.size()};
  return n;
}

std::optional<close_reason> frame_reader::consume(std::size_t bytes, std::vector<frame_ptr>& out) {
  std::byte* at = free_begin_;
  if (shed_left_ > 0) {
    const auto discarded = discard_body(bytes, out);
    at += discarded;
    bytes -= discarded;
  }
  if (body_.owner) {
    const auto taken = std::min<std::size_t>(bytes, body_.header.length - body_.have);
    body_.have += taken;
    bytes -= taken;
    if (body_.have == body_.header.length) {
      release_charge();
      emit(body_.header, slice{std::move(body_.owner), body_.begin, body_.have}, out);
      body_ = {};
    }
  }
  if (bytes == 0) return std::nullopt;
  return parse(at, at + bytes, out);
}

// Discards the newly read bytes that belong to a shed body, and returns their number.
std::size_t frame_reader::discard_body(std::size_t bytes, std::vector<frame_ptr>& out) {
  const auto discarded = std::min(bytes, shed_left_);
  shed_left_ -= discarded;
  if (shed_left_ == 0) emit(shed_, slice{}, out);
  return discarded;
}

std::optional<close_reason> frame_reader::parse(std::byte* at, std::byte* end,
                                                std::vector<frame_ptr>& out) {
  while (at != end) {
    std::optional<frame_header> h;
    const std::byte* header = at;
    if (header_have_ == 0 && static_cast<std::size_t>(end - at) >= frame_header_bytes) {
      h = decode_header({at, end});
      at += frame_header_bytes;
    } else {
      std::byte* const from = at;
      at += take_header({at, end});
      if (header_have_ < frame_header_bytes) {
        arena_.mark_used_until(from);  // the remaining bytes were copied to header_
        return std::nullopt;
      }
      h = decode_header(header_);
      header = header_.data();
      header_have_ = 0;
    }
    if (!h) {
      saw_tls_ = first_ && begins_tls(header);
      return close_reason::bad_frame;
    }
    if (h->length > (first_ ? bounds_.first_frame_max_bytes : bounds_.frame_max_bytes))
      return close_reason::oversized;
    first_ = false;
    if (h->length == 0) {
      emit(*h, slice{}, out);
    } else if (static_cast<std::size_t>(end - at) >= h->length) {
      emit(*h, slice{arena_.chunk(), at, h->length}, out);
      at += h->length;
    } else if (charge(h->length)) {
      arena_.mark_used_until(begin_body(*h, at, end));
      return std::nullopt;
    } else {
      arena_.mark_used_until(at);  // the bytes after `at` may be overwritten
      shed_left_ = h->length - static_cast<std::size_t>(end - at);
      shed_ = *h;
      shed_.flags |= frame_shed;
      shed_.length = 0;
      return std::nullopt;
    }
  }
  arena_.mark_used_until(end);
  return std::nullopt;
}

// Appends to the partial header and returns the number of bytes consumed.
std::size_t frame_reader::take_header(std::span<const std::byte> bytes) noexcept {
  const auto n = std::min(bytes.size(), frame_header_bytes - header_have_);
  std::memcpy(header_.data() + header_have_, bytes.data(), n);
  header_have_ += n;
  return n;
}

// Reserves space for a body whose first bytes are [at, end), and returns the end of the used part
// of the chunk. A client may stall mid-frame, so its body gets a separate buffer and does not pin
// the chunk.
std::byte* frame_reader::begin_body(const frame_header& h, std::byte* at, std::byte* end) {
  const auto have = static_cast<std::size_t>(end - at);
  const bool is_client = budget_ != nullptr;
  if (!is_client && static_cast<std::size_t>(arena_.chunk_end() - at) >= h.length) {
    body_ = {h, arena_.chunk(), at, have};
    return at + h.length;
  }
  const bool is_small = h.length < limits::large_buffer_bytes / 2;
  auto own = is_client && is_small ? buffer::make(h.length) : arena_.own_buffer(h.length);
  std::memcpy(own->data(), at, have);
  counters_.copied_in_bytes.add(have);
  auto* begin = own->data();
  body_ = {h, std::move(own), begin, have};
  return at;
}

void frame_reader::emit(const frame_header& h, slice body, std::vector<frame_ptr>& out) {
  ++frames_;
  auto& c = counters_.of(h.cls);
  c.received_frames.add();
  c.received_bytes.add(frame_header_bytes + h.length);
  out.push_back(frame::make(h, std::move(body)));
}

}  // namespace blixard::net

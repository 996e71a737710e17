#include "runtime/consensus/raft/chunks.hpp"

#include <algorithm>
#include <cstring>

#include "messages/check.hpp"
#include "runtime/base/faults/injected_bugs.hpp"

namespace blixard::raft {
namespace {

constexpr std::uint64_t ns_per_second = 1'000'000'000;
// After a pause, the sender may catch up by at most this much time. A longer burst would defeat the
// rate limit.
constexpr std::uint64_t burst_ns = 20'000'000;

constexpr std::size_t samples = 64;
constexpr std::size_t sample_bytes = 1 * limits::KiB;

// FNV-1a over 8 bytes at a time, with an extra mixing step. Detects accidental differences only.
std::uint64_t mix(std::uint64_t h, std::span<const std::byte> bytes) noexcept {
  while (!bytes.empty()) {
    std::uint64_t word = 0;
    const auto n = std::min(sizeof word, bytes.size());
    std::memcpy(&word, bytes.data(), n);
    h = (h ^ word ^ n) * 0x100000001B3ULL;
    h ^= h >> 29;
    bytes = bytes.subspan(n);
  }
  return h;
}

}  // namespace

snapshot_name name_of(const snapshot& s) noexcept {
  const auto all = s.data.bytes();
  std::uint64_t h = 0xCBF29CE484222325ULL;
  if (all.size() <= samples * sample_bytes) {
    h = mix(h, all);
  } else {
    const auto step = (all.size() - sample_bytes) / (samples - 1);
    for (std::size_t i = 0; i + 1 < samples; ++i) h = mix(h, all.subspan(i * step, sample_bytes));
    h = mix(h, all.last(sample_bytes));
  }
  return {s.index, s.term, all.size(), h};
}

void byte_rate::spend(std::uint64_t bytes, std::uint64_t now_ns) noexcept {
  if (per_second_ == 0) return;
  const auto earliest = now_ns - std::min(now_ns, burst_ns);
  // `bytes` is the size of one chunk, so the product cannot overflow.
  free_at_ns_ = std::max(free_at_ns_, earliest) + bytes * ns_per_second / per_second_;
}

// ---------------------------------------------------------------- sender

snapshot_sender::snapshot_sender(std::shared_ptr<const snapshot> what, std::uint64_t now_ns,
                                 const chunk_limits& limits)
    : snapshot_(std::move(what)),
      limits_(limits),
      name_(name_of(*snapshot_)),
      last_progress_ns_(now_ns) {}

std::optional<snapshot_chunk> snapshot_sender::next(std::uint64_t now_ns) {
  if (complete_) return std::nullopt;
  if (awaiting_response_ &&
      now_ns - std::min(now_ns, std::max(last_sent_ns_, last_progress_ns_)) > limits_.repeat_ns) {
    sent_ = acked_;
    awaiting_response_ = window_open_ = false;
  }
  const bool may_send = window_open_ ? sent_ - acked_ < limits_.window_bytes : !awaiting_response_;
  if (!may_send || (awaiting_response_ && sent_ == name_.total)) return std::nullopt;
  const auto size = std::min(limits_.chunk_bytes, name_.total - sent_);
  snapshot_chunk chunk{sent_, name_.total, snapshot_->data.sub(sent_, size)};
  sent_ += size;
  awaiting_response_ = true;
  last_sent_ns_ = now_ns;
  return chunk;
}

void snapshot_sender::answered(std::uint64_t received, bool gap, std::uint64_t now_ns) {
  if (received > name_.total) return;
  if (gap) {
    // The other chunks that were in flight report the same gap. A chunk that closes it has already
    // been sent.
    if (!window_open_ && received == acked_) return;
    acked_ = sent_ = received;
    awaiting_response_ = window_open_ = false;
    return;
  }
  if (received > acked_) last_progress_ns_ = now_ns;
  window_open_ = true;
  acked_ = received;
  sent_ = std::max(sent_, received);
  awaiting_response_ = sent_ != acked_;
  complete_ = received == name_.total;
}

// ---------------------------------------------------------------- receiver

snapshot_receiver::answer snapshot_receiver::take(const snapshot_name& name,
                                                  const snapshot_chunk& chunk) {
  CHECK_LE(chunk.data.size(), name.total);
  CHECK_LE(chunk.offset, name.total - chunk.data.size());
  const bool fits = data_ && chunk.offset + chunk.data.size() <= name_.total;
  if (!data_ || (name != name_ && !(fits && injected(bug::chunk_of_another)))) {
    if (chunk.offset != 0) return {.received = 0, .gap = true, .fresh = {}};
    name_ = name;
    data_ = buffer::make(std::max<std::uint64_t>(name.total, 1));
    received_ = 0;
  }
  if (chunk.offset > received_ && !injected(bug::chunk_behind_a_gap))
    return {.received = received_, .gap = true, .fresh = {}};
  const auto known = received_ - std::min(received_, chunk.offset);
  if (known >= chunk.data.size()) return {.received = received_, .gap = false, .fresh = {}};
  auto fresh = chunk.data.sub(known, chunk.data.size() - known);
  std::memcpy(data_->data() + received_, fresh.data(), fresh.size());
  received_ += fresh.size();
  return {.received = received_, .gap = false, .fresh = std::move(fresh)};
}

void snapshot_receiver::resume(const snapshot_name& name, ref<buffer> data,
                               std::uint64_t received) {
  CHECK_LE(received, name.total);
  name_ = name;
  data_ = std::move(data);
  received_ = received;
}

slice snapshot_receiver::finish() {
  CHECK(complete());
  const auto* bytes = data_->data();
  slice all{std::move(data_), bytes, name_.total};
  data_ = nullptr;
  received_ = 0;
  name_ = {};
  return all;
}

}  // namespace blixard::raft

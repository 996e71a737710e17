#include "apps/cli/load.hpp"

#include <algorithm>
#include <array>
#include <charconv>
#include <chrono>
#include <cstring>
#include <random>
#include <string>
#include <utility>

#include "messages/check.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/os/clocks.hpp"
#include "runtime/base/os/durations.hpp"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/client/client.hpp"

namespace blixard::apps {
namespace {

constexpr std::uint64_t progress_every_ns = 200 * ns_per_ms;
constexpr std::uint64_t pause_after_error_ns = 10 * ns_per_ms;
constexpr std::uint64_t drain_ns = 1'000 * ns_per_ms;  // to wait for the last replies
constexpr std::size_t open_outstanding_max = 4096;

void set_key(std::string& key, std::size_t number) {
  constexpr std::string_view prefix = "bench/";
  std::array<char, 32> text{};
  auto* const digits = std::ranges::copy(prefix, text.data()).out;
  key.assign(text.data(),
             std::to_chars(digits, text.data() + text.size(), number).ptr - text.data());
}

/// Returns the error code of a reply. `scratch` is reused for decoding. An answer without an error
/// starts with its index, and is not decoded.
errc code_of(const client::reply& r, pb::Answer& scratch) {
  if (!r) return r.error().code;
  if (!r->empty() && r->front() == std::byte{pb::Answer::kIndexFieldNumber << 3}) return errc::ok;
  if (!scratch.ParseFromArray(r->data(), static_cast<int>(r->size()))) return errc::internal;
  const auto number = scratch.error();
  return number < static_cast<std::uint32_t>(errc_count) ? static_cast<errc>(number)
                                                         : errc::internal;
}

class load {
 public:
  load(const load_options& o, const load_progress& progress)
      : options_(o), progress_(progress), client_(client_options(o)), random_(o.seed) {
    prepare();
    paused_.reserve(o.clients);
  }

  load_result run() {
    begin_ = monotonic_ns();
    last_success_ns_ = begin_;
    end_ = begin_ + options_.duration_ms * ns_per_ms;
    if (options_.rate > 0)
      run_open();
    else
      run_closed();
    drain();
    result_.unfinished = client_.outstanding();
    result_.seconds = static_cast<double>(std::max(last_answer_, begin_ + 1) - begin_) / 1e9;
    return std::move(result_);
  }

 private:
  static client::options client_options(const load_options& o) {
    auto out = o.connect_options;
    out.addresses = o.addresses;
    out.lanes = std::max<std::size_t>(1, o.connections);
    return out;
  }

  /// Prepares the fields that all requests share.
  void prepare() {
    std::mt19937_64 bytes(options_.seed ^ 0x9E3779B97F4A7C15ULL);
    put_.set_time_ms(unix_time_ms());
    letters_.resize(options_.value_bytes_max);
    for (auto& c : letters_) c = static_cast<char>('a' + bytes() % 26);
    get_.set_stale(options_.stale);
  }

  /// Builds each request when it is due. Building ten thousand in advance is slower, because they
  /// would no longer be in the CPU cache when they are sent.
  client::request make_request(bool read) {
    const auto key = options_.fill ? puts_ : random_() % options_.keys;
    if (read) {
      set_key(*get_.mutable_kv_get()->mutable_key(), key);
      return {.kind = options_.stale ? frame_kind::local : frame_kind::query,
              .body = encode(get_),
              .target = {},
              .timeout_ms = options_.timeout_ms};
    }
    auto& put = *put_.mutable_kv_put();
    set_key(*put.mutable_key(), key);
    set_next_value(*put.mutable_value());
    return {.kind = frame_kind::command,
            .body = encode(put_),
            .target = {},
            .timeout_ms = options_.timeout_ms};
  }

  /// Gives the previous put's value its new size, and a unique counter at its start.
  void set_next_value(std::string& value) {
    const auto spread = options_.value_bytes_max - options_.value_bytes_min;
    const auto size = options_.value_bytes_min + (spread > 0 ? random_() % (spread + 1) : 0);
    if (value.size() != size) value.assign(letters_, 0, size);
    ++puts_;
    std::memcpy(value.data(), &puts_, std::min(size, sizeof puts_));
  }

  [[nodiscard]] bool has_started_last_key() const {
    return options_.fill && puts_ == options_.keys;
  }

  static slice encode(const google::protobuf::MessageLite& m) {
    const auto size = m.ByteSizeLong();
    auto bytes = buffer::make_pooled(std::max<std::size_t>(size, 1));
    auto* to = bytes->data();
    m.SerializeWithCachedSizesToArray(reinterpret_cast<std::uint8_t*>(to));
    return slice{std::move(bytes), to, size};
  }

  void run_closed() {
    for (std::uint32_t c = 0; c < options_.clients; ++c) start(c, monotonic_ns());
    while (true) {
      const auto now = monotonic_ns();
      if (now >= end_ || (has_started_last_key() && client_.outstanding() == 0)) return;
      wake_paused(now);
      report(now);
      client_.poll(paused_.empty() ? 50 : 5);
    }
  }

  void run_open() {
    const double interval = 1e9 / options_.rate;
    std::uint64_t n = 0;
    while (true) {
      const auto now = monotonic_ns();
      if (now >= end_) return;
      while (scheduled_ns(n, interval) <= now && scheduled_ns(n, interval) < end_) {
        if (client_.outstanding() < open_outstanding_max)
          start(static_cast<std::uint32_t>(n % options_.clients), scheduled_ns(n, interval));
        else
          ++result_.late_starts;
        ++n;
      }
      report(now);
      const auto next = scheduled_ns(n, interval);
      client_.poll(next > now + ns_per_ms ? 1 : 0);
    }
  }

  [[nodiscard]] std::uint64_t scheduled_ns(std::uint64_t n, double interval) const {
    return begin_ + static_cast<std::uint64_t>(static_cast<double>(n) * interval);
  }

  /// Waits for the outstanding requests without starting new ones. Their replies still count.
  void drain() {
    draining_ = true;
    const auto until = monotonic_ns() + drain_ns;
    while (client_.outstanding() > 0 && monotonic_ns() < until) client_.poll(10);
  }

  void start(std::uint32_t client_index, std::uint64_t scheduled_start_ns) {
    if (has_started_last_key()) return;
    const bool read = options_.reads > 0 && read_distribution_(random_) < options_.reads;
    const auto slot = allocate_slot();
    operations_[slot] = {scheduled_start_ns, client_index, read};
    // The capture is two machine words, so std::function stores it without allocating.
    client_.submit(make_request(read), client_index,
                   [this, slot](const client::reply& r) { finish(slot, r); });
  }

  std::uint32_t allocate_slot() {
    if (free_slots_.empty()) {
      operations_.emplace_back();
      return static_cast<std::uint32_t>(operations_.size() - 1);
    }
    const auto slot = free_slots_.back();
    free_slots_.pop_back();
    return slot;
  }

  /// An operation in flight.
  struct operation {
    std::uint64_t at_ns = 0;
    std::uint32_t client_index = 0;
    bool read = false;
  };

  void finish(std::uint32_t slot, const client::reply& r) {
    const auto s = operations_[slot];
    free_slots_.push_back(slot);
    auto code = code_of(r, scratch_);
    if (s.read && code == errc::not_found) code = errc::ok;  // the key has not been written yet
    const auto now = monotonic_ns();
    last_answer_ = now;
    if (code == errc::ok) {
      (s.read ? result_.gets : result_.puts).add(now - s.at_ns);
      result_.longest_gap_ns = std::max(result_.longest_gap_ns, now - last_success_ns_);
      last_success_ns_ = now;
    } else {
      ++result_.errors;
      ++result_.errors_by_code[code];
    }
    if (draining_ || options_.rate > 0) return;
    if (code == errc::ok)
      start(s.client_index, now);
    else
      paused_.push_back({now + pause_after_error_ns, s.client_index});
  }

  void wake_paused(std::uint64_t now) {
    std::erase_if(paused_, [&](const std::pair<std::uint64_t, std::uint32_t>& p) {
      if (p.first > now) return false;
      start(p.second, now);
      return true;
    });
  }

  void report(std::uint64_t now) {
    if (!progress_ || now - last_report_ < progress_every_ns) return;
    last_report_ = now;
    progress_((now - begin_) / ns_per_ms, result_.operations());
  }

  const load_options& options_;
  const load_progress& progress_;
  client::client client_;
  std::mt19937_64 random_;
  std::uniform_real_distribution<double> read_distribution_{0, 1};
  pb::Command put_;
  pb::Query get_;
  std::string letters_;                                          // the longest value
  std::uint64_t puts_ = 0;                                       // started so far
  std::vector<std::pair<std::uint64_t, std::uint32_t>> paused_;  // resume time and client
  std::vector<operation> operations_;
  std::vector<std::uint32_t> free_slots_;
  pb::Answer scratch_;
  load_result result_;
  bool draining_ = false;
  std::uint64_t begin_ = 0;
  std::uint64_t end_ = 0;
  std::uint64_t last_answer_ = 0;
  std::uint64_t last_success_ns_ = 0;
  std::uint64_t last_report_ = 0;
};

}  // namespace

load_result run_load(const load_options& options, const load_progress& progress) {
  return load(options, progress).run();
}

}  // namespace blixard::apps

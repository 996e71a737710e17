// Tracks requests until they are answered or reach their deadline.
//
//   add ──► open ──┬─ close (answered) ──► returns the value
//                  ├─ expire (deadline passed) ──► passes the value to a callback
//                  └─ drop_if (the caller has disconnected)
//
// Resources held for a request, such as a credit or a map entry, must be released even if the node
// that handles it hangs or an actor drops it. The owner therefore stores the request here and
// releases the resources when the value is removed, which happens exactly once. An answer that
// arrives after the deadline finds no entry for its ticket.
//
// The caller supplies monotonic time in nanoseconds. Slots are reused, so the steady state does not
// allocate. `add` and `close` are O(1). `expire` scans all slots, but only after the earliest
// recorded deadline has passed. Owner thread only.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <utility>
#include <vector>

#include "messages/check.hpp"
#include "messages/ids.hpp"

namespace blixard::routing {

/// Identifies an open request; 0 means none.
using request_ticket = strong_id<struct request_ticket_tag>;

template <class T>
class open_requests {
 public:
  [[nodiscard]] request_ticket add(T value, std::uint64_t deadline_ns) {
    if (free_.empty()) {
      CHECK_LT(slots_.size(), std::size_t{1} << slot_bits);
      free_.push_back(slots_.size());
      slots_.emplace_back();
    }
    const auto index = free_.back();
    free_.pop_back();
    auto& p = slots_[index];
    p.value.emplace(std::move(value));
    p.deadline_ns = deadline_ns;
    p.ticket = request_ticket{++p.uses << slot_bits | index};
    earliest_ns_ = std::min(earliest_ns_, deadline_ns);
    return p.ticket;
  }

  /// Removes the request and returns its value, or nullopt if it was already closed, expired or
  /// dropped.
  std::optional<T> close(request_ticket ticket) {
    const auto index = ticket.value() & ((std::uint64_t{1} << slot_bits) - 1);
    if (!ticket || index >= slots_.size() || slots_[index].ticket != ticket) return {};
    return remove_slot(index);
  }

  /// Returns true if a request may have expired.
  [[nodiscard]] bool due(std::uint64_t now_ns) const noexcept { return now_ns >= earliest_ns_; }

  /// Removes all requests whose deadline is `now_ns` or earlier, and passes each to
  /// `on_expired(T)`, which must not use this object.
  template <class F>
  void expire(std::uint64_t now_ns, F on_expired) {
    if (!due(now_ns)) return;
    earliest_ns_ = UINT64_MAX;
    for (std::size_t i = 0; i < slots_.size(); ++i) {
      if (!slots_[i].ticket) continue;
      if (slots_[i].deadline_ns <= now_ns)
        on_expired(*remove_slot(i));
      else
        earliest_ns_ = std::min(earliest_ns_, slots_[i].deadline_ns);
    }
  }

  /// Removes the requests for which `should_drop(const T&)` is true. O(n).
  template <class P>
  void drop_if(P should_drop) {
    for (std::size_t i = 0; i < slots_.size(); ++i)
      if (slots_[i].ticket && should_drop(*slots_[i].value)) (void)remove_slot(i);
  }

  [[nodiscard]] std::size_t size() const noexcept { return slots_.size() - free_.size(); }

 private:
  /// The low bits of a ticket are the slot index; the high bits count the uses of that slot.
  static constexpr unsigned slot_bits = 24;

  struct slot {
    std::optional<T> value;
    std::uint64_t deadline_ns = 0;
    std::uint64_t uses = 0;
    request_ticket ticket;  // 0 if the slot is free
  };

  std::optional<T> remove_slot(std::size_t index) {
    auto& p = slots_[index];
    p.ticket = {};
    free_.push_back(index);
    return std::exchange(p.value, std::nullopt);
  }

  std::vector<slot> slots_;
  std::vector<std::size_t> free_;
  std::uint64_t earliest_ns_ = UINT64_MAX;  // lower bound of all open deadlines
};

}  // namespace blixard::routing

// Orders the requests to an asynchronous replica (relay::settings::lag_ms). Nothing that follows a
// flush is sent until that flush has completed. The replica is therefore always crash-consistent,
// and a VM can start from it at any moment.
//
//   write write flush │ write flush │ write ...
#pragma once

#include <deque>
#include <optional>
#include <utility>

#include "runtime/base/faults/injected_replication_bugs.hpp"

namespace blixard::replication {

template <class Item>
class send_order {
 public:
  void put(Item item, bool is_flush) { waiting_.emplace_back(std::move(item), is_flush); }
  /// Returns the next item to send, or nothing if the queue is empty or a flush is pending.
  [[nodiscard]] std::optional<Item> next() {
    if (waiting_.empty() || flushing_) return std::nullopt;
    auto [item, is_flush] = std::move(waiting_.front());
    waiting_.pop_front();
    flushing_ = is_flush && !injected(replication_bug::late_out_of_order);
    return std::optional<Item>{std::move(item)};
  }
  /// Reports that the pending flush has completed.
  void flushed() noexcept { flushing_ = false; }
  /// Discards the queue. Call this when the replica is lost.
  void clear() noexcept {
    waiting_.clear();
    flushing_ = false;
  }

 private:
  std::deque<std::pair<Item, bool>> waiting_;
  bool flushing_ = false;
};

}  // namespace blixard::replication

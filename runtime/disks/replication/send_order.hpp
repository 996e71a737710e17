// What a copy gets later than the guest hears that it is done (relay::settings::lag_ms), in an
// order in which a VM can start from it at any moment, as from a disk after a loss of power:
//
//   write write flush │ write flush │ write ...     nothing behind a flush leaves before that is
//                                                   answered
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
  /// The next one to be sent; nothing: not now.
  [[nodiscard]] std::optional<Item> next() {
    if (waiting_.empty() || flushing_) return std::nullopt;
    auto [item, is_flush] = std::move(waiting_.front());
    waiting_.pop_front();
    flushing_ = is_flush && !injected(replication_bug::late_out_of_order);
    return std::optional<Item>{std::move(item)};
  }
  /// The flush that was sent is done.
  void flushed() noexcept { flushing_ = false; }
  /// The copy is lost.
  void clear() noexcept {
    waiting_.clear();
    flushing_ = false;
  }

 private:
  std::deque<std::pair<Item, bool>> waiting_;
  bool flushing_ = false;
};

}  // namespace blixard::replication

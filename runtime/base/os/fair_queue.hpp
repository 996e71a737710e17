// A bounded queue that serves the owners of its items in round-robin order. A limit per owner keeps
// any one owner from filling the queue.
#pragma once

#include <cstddef>
#include <deque>
#include <map>
#include <string>
#include <utility>

namespace blixard {

template <class Item>
class fair_queue {
 public:
  fair_queue(std::size_t per_owner_max, std::size_t total_max)
      : per_owner_max_(per_owner_max), total_max_(total_max) {}

  [[nodiscard]] bool empty() const noexcept { return size_ == 0; }
  [[nodiscard]] bool has_capacity(const std::string& owner) const {
    const auto own = by_owner_.find(owner);
    return size_ < total_max_ && (own == by_owner_.end() || own->second.size() < per_owner_max_);
  }
  /// Appends an item. Precondition: the queue has capacity for another item from `owner`.
  void push(const std::string& owner, Item item) {
    by_owner_[owner].push_back(std::move(item));
    ++size_;
  }
  /// Removes and returns the next owner's oldest item. Precondition: the queue is not empty.
  [[nodiscard]] Item pop() {
    auto turn = by_owner_.upper_bound(served_last_);
    if (turn == by_owner_.end()) turn = by_owner_.begin();
    served_last_ = turn->first;
    auto first = std::move(turn->second.front());
    turn->second.pop_front();
    if (turn->second.empty()) by_owner_.erase(turn);
    --size_;
    return first;
  }

 private:
  std::size_t per_owner_max_;
  std::size_t total_max_;
  std::map<std::string, std::deque<Item>> by_owner_;
  std::string served_last_;
  std::size_t size_ = 0;
};

}  // namespace blixard

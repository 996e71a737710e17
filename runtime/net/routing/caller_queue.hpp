// A fair queue for requests that cannot be served yet. Callers are served round-robin, and each
// caller's requests stay in order.
//
//   add(a, 1) add(a, 2) add(b, 3) add(c, 4)      a: 1 2   b: 3   c: 4
//   serve: a is not ready; b ──► 3, then c ──► 4; the next call starts after c
//
// A caller that requests a lot and reads slowly delays only itself. Callers without waiting
// requests use no memory. Owner thread only.
#pragma once

#include <cstddef>
#include <deque>
#include <iterator>
#include <map>
#include <utility>

namespace blixard::routing {

template <class Caller, class T>
class caller_queue {
 public:
  void add(const Caller& caller, T request) {
    waiting_[caller].push_back(std::move(request));
    ++size_;
  }

  /// Passes the requests of each ready caller to `take(T&&)`, until `take` returns false because
  /// time is up. Visits each caller at most once, and calls `is_ready(caller)` once per visit.
  template <class IsReady, class Take>
  void serve(IsReady is_ready, Take take) {
    bool more = true;
    for (auto left = waiting_.size(); left > 0 && more; --left) {
      auto it = waiting_.upper_bound(last_);
      if (it == waiting_.end()) it = waiting_.begin();
      last_ = it->first;
      if (!is_ready(it->first)) continue;
      auto& list = it->second;
      while (more && !list.empty()) {
        T next = std::move(list.front());
        list.pop_front();
        --size_;
        more = take(std::move(next));
      }
      if (list.empty()) waiting_.erase(it);
    }
  }

  /// Removes the requests for which `should_drop(const T&)` is true. O(n).
  template <class P>
  void drop_if(P should_drop) {
    size_ = 0;
    for (auto it = waiting_.begin(); it != waiting_.end();) {
      std::erase_if(it->second, should_drop);
      size_ += it->second.size();
      it = it->second.empty() ? waiting_.erase(it) : std::next(it);
    }
  }

  [[nodiscard]] bool has(const Caller& caller) const { return waiting_.contains(caller); }
  [[nodiscard]] bool empty() const noexcept { return size_ == 0; }
  [[nodiscard]] std::size_t size() const noexcept { return size_; }

 private:
  std::map<Caller, std::deque<T>> waiting_;  // no list is empty
  Caller last_{};                            // the caller visited last
  std::size_t size_ = 0;
};

}  // namespace blixard::routing

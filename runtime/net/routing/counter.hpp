// A counter with one writer and any number of readers.
//
// The writer is the thread that owns the enclosing object, usually the event loop. A relaxed load
// and a relaxed store are enough: no second writer can lose an update, and readers (the metrics
// scrape) need no ordering between counters. It costs about as much as a plain integer.
#pragma once

#include <atomic>
#include <cstdint>

namespace blixard::routing {

class counter {
 public:
  void add(std::uint64_t n = 1) noexcept {
    value_.store(value_.load(std::memory_order_relaxed) + n, std::memory_order_relaxed);
  }
  void sub(std::uint64_t n) noexcept {
    value_.store(value_.load(std::memory_order_relaxed) - n, std::memory_order_relaxed);
  }
  void set(std::uint64_t n) noexcept { value_.store(n, std::memory_order_relaxed); }
  /// Any thread.
  [[nodiscard]] std::uint64_t get() const noexcept {
    return value_.load(std::memory_order_relaxed);
  }

 private:
  std::atomic<std::uint64_t> value_{0};
};

}  // namespace blixard::routing

// A lock-free holder for an immutable value: one thread replaces the value, and any thread can load
// it.
//
// It is used for data that is too large for the status page, such as the members with their roles
// and the connections to them. std::atomic<shared_ptr> does the same job, but libstdc++ 12
// implements it with a lock bit, so a reader spins whenever another thread is preempted while
// holding that bit. Here, no thread ever waits for another.
//
// One 64-bit word contains the address of the current holder (48 bits, the size of user-space
// addresses on x86-64) and the number of readers that are copying from it (16 bits):
//
//   load    word += one reader; copy the holder's shared_ptr; word -= one reader, or, if the
//           holder has been replaced in the meantime, holder.pins -= 1
//   store   old = exchange(word, new holder with no readers); old holder.pins += readers in old
//
// The thread that brings `pins` to zero deletes the holder. Readers that finish before the writer
// has added its count make `pins` negative, so it reaches zero only when the writer and all readers
// are done. A holder cannot be deleted while a reader is counted on it, so its address cannot be
// reused while that reader compares it: there is no ABA problem.
//
// Cost: a load takes two more atomic operations than copying a shared_ptr, and a store allocates
// once. Limits: one writer, and 65,535 concurrent calls to load().
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <utility>

#include "messages/check.hpp"

namespace blixard {

template <class T>
class atomic_value {
 public:
  using value = std::shared_ptr<const T>;

  atomic_value() = default;
  atomic_value(const atomic_value&) = delete;
  atomic_value& operator=(const atomic_value&) = delete;
  /// No thread may be inside load(). Values that were already loaded stay valid.
  ~atomic_value() { delete holder_in(word_.load(std::memory_order_relaxed)); }

  /// Replaces the value. Only one thread may call this.
  void store(value next) {
    const auto fresh = reinterpret_cast<std::uint64_t>(new holder{std::move(next)});
    CHECK_EQ(fresh & ~address_mask, std::uint64_t{0});
    // release: a reader that sees the address also sees the holder's contents. acquire: orders this
    // store after the readers' accesses to the old holder.
    const auto old = word_.exchange(fresh, std::memory_order_acq_rel);
    if (holder* h = holder_in(old); h != nullptr)
      add_pins(h, static_cast<std::int64_t>(old >> reader_shift));
  }

  /// Returns the most recently stored value, or null before the first store. Thread-safe.
  [[nodiscard]] value load() const {
    auto seen = word_.fetch_add(one_reader, std::memory_order_acquire) + one_reader;
    holder* const h = holder_in(seen);
    // This reader is counted, so the holder stays alive. There is no holder before the first store.
    value out = h != nullptr ? h->stored : value{};
    while (holder_in(seen) == h) {
      // release: the copy completes before the writer can see that the holder has no readers.
      if (word_.compare_exchange_weak(seen, seen - one_reader, std::memory_order_release,
                                      std::memory_order_relaxed))
        return out;
    }
    if (h != nullptr) add_pins(h, -1);
    return out;
  }

 private:
  struct holder {
    value stored;
    std::atomic<std::int64_t> pins{0};
  };
  static constexpr unsigned reader_shift = 48;
  static constexpr std::uint64_t one_reader = std::uint64_t{1} << reader_shift;
  static constexpr std::uint64_t address_mask = one_reader - 1;

  static holder* holder_in(std::uint64_t word) noexcept {
    return reinterpret_cast<holder*>(word & address_mask);
  }
  static void add_pins(holder* h, std::int64_t readers) noexcept {
    // acq_rel: the thread that deletes the holder sees all other threads' accesses to it.
    if (h->pins.fetch_add(readers, std::memory_order_acq_rel) + readers == 0) delete h;
  }

  mutable std::atomic<std::uint64_t> word_{0};
};

}  // namespace blixard

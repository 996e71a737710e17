// A bounded cache that cannot return a stale value.
//
// Every entry is tagged with the version (a log index) of the data that it was computed from. A
// lookup names the version that it needs. An entry of any other version is a miss, regardless of
// its age, and an older one is dropped. The TTL is only an additional limit. The cache is bounded
// by entries and by bytes, and evicts the least recently used entry first.
//
// If updating a value is cheaper than recomputing it, the owner passes a `renew` function. An older
// entry then counts as a hit too. Its TTL still runs from the time it was first computed.
//
// Single flight: the first miss gets a ticket and computes the value. Later lookups for the same
// key and version join that computation. Nothing blocks: `complete` returns the waiters' ids, and
// the owner answers them. If there are too many waiters, the next caller computes the value itself.
//
// One thread owns a cache. Any thread may read the counters, which are relaxed atomics: each is
// exact, but together they are not a consistent snapshot. Times are nanoseconds of one monotonic
// clock.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <list>
#include <map>
#include <optional>
#include <unordered_map>
#include <utility>
#include <variant>
#include <vector>

#include "messages/check.hpp"
#include "messages/ids.hpp"

namespace blixard::cache {

/// A counter with one writer (the cache's owner) and any number of readers. It uses relaxed
/// ordering.
class stat {
 public:
  void add(std::uint64_t n = 1) noexcept { set(get() + n); }
  void sub(std::uint64_t n = 1) noexcept { set(get() - n); }
  void set(std::uint64_t n) noexcept { value_.store(n, std::memory_order_relaxed); }
  [[nodiscard]] std::uint64_t get() const noexcept {
    return value_.load(std::memory_order_relaxed);
  }

 private:
  std::atomic<std::uint64_t> value_{0};
};

/// The statistics of a cache. All are monotonic except in_flight and size.
struct cache_stats {
  stat hits;
  stat renewals;       // hits whose value was first updated to a newer version
  stat misses;         // lookups whose value had to be computed
  stat evictions;      // entries removed because of a size limit
  stat invalidations;  // entries dropped as outdated, expired, or on request
  stat in_flight;      // computations in progress
  stat waited;         // lookups that joined a computation
  stat size;           // entries
};

/// Identifies a caller that waits for a computation. The owner chooses the ids.
using waiter_id = std::uint64_t;
/// Identifies a computation in progress; never 0, never reused.
using ticket = strong_id<struct ticket_tag>;

/// A miss: the caller computes the value and passes it to `complete` with the ticket. The ticket is
/// 0 if there are too many computations or waiters; the caller then stores the value with `put`.
struct miss_compute {
  cache::ticket ticket;
};
/// The value is already being computed, and `complete` will return this waiter.
struct joined {
  cache::ticket ticket;
};

struct cache_limits {
  std::size_t entries_max = 1;
  std::size_t bytes_max = SIZE_MAX;  // total of the sizes that callers report
  std::size_t waiters_max = 1;       // per computation
  std::size_t in_flight_max = 1;     // beyond this, a miss gets ticket 0
  std::uint64_t ttl_ns = 0;          // 0 means no TTL
};

template <class Key, class Value, class Hash = std::hash<Key>>
class versioned_cache {
 public:
  using result = std::variant<Value, miss_compute, joined>;

  explicit versioned_cache(cache_limits limits) : limits_(limits) {
    CHECK_GT(limits.entries_max, std::size_t{0});
  }

  /// Returns the value for the key at exactly that version, unless it has expired. Otherwise starts
  /// or joins a computation.
  [[nodiscard]] result lookup(const Key& key, log_index version, std::uint64_t now_ns,
                              waiter_id waiter) {
    return lookup(key, version, now_ns, waiter, never_renew);
  }
  template <class Renew>
  [[nodiscard]] result lookup(const Key& key, log_index version, std::uint64_t now_ns,
                              waiter_id waiter, Renew&& renew) {
    if (const Value* v = get(key, version, now_ns, renew)) return *v;
    if (const auto open = joinable_.find({key, version}); open != joinable_.end()) {
      auto& waiters = flights_.at(open->second).waiters;
      if (waiters.size() >= limits_.waiters_max) return miss();
      waiters.push_back(waiter);
      stats_.waited.add();
      return joined{open->second};
    }
    return start(key, version);
  }

  /// Returns the value and counts a hit, or returns null and counts nothing. The pointer is valid
  /// until the next call.
  [[nodiscard]] const Value* get(const Key& key, log_index version, std::uint64_t now_ns) {
    return get(key, version, now_ns, never_renew);
  }
  /// Like the overload above, but calls `renew(Value&)` to update an older value to this version.
  /// If that returns false, the entry is dropped.
  template <class Renew>
  [[nodiscard]] const Value* get(const Key& key, log_index version, std::uint64_t now_ns,
                                 Renew&& renew) {
    const auto it = index_.find(key);
    if (it == index_.end()) return nullptr;
    auto& found = *it->second;
    // An entry that is newer than the caller's version is kept for other callers.
    if (found.version > version) return nullptr;
    const bool is_outdated = found.version < version;
    if (expired(found, now_ns) || (is_outdated && !renew(found.value))) {
      drop(it);
      return nullptr;
    }
    if (is_outdated) stats_.renewals.add();
    found.version = version;
    lru_.splice(lru_.begin(), lru_, it->second);
    stats_.hits.add();
    return &it->second->value;
  }

  /// Finishes a computation: stores the value and returns the waiters. If the key was invalidated
  /// meanwhile, the value is discarded, but the waiters are still returned.
  std::vector<waiter_id> complete(ticket t, Value value, std::uint64_t now_ns,
                                  std::size_t bytes = 0) {
    auto ended = end(t);
    if (ended.key) put(*ended.key, ended.version, std::move(value), now_ns, bytes);
    return std::move(ended.waiters);
  }

  /// Stores a value that was computed without a ticket. An older version never replaces a newer
  /// one.
  void put(const Key& key, log_index version, Value value, std::uint64_t now_ns,
           std::size_t bytes = 0) {
    if (const auto it = index_.find(key); it != index_.end()) {
      auto& known = *it->second;
      if (known.version > version) return;
      bytes_ = bytes_ - known.bytes + bytes;
      known = item{key, version, now_ns, std::move(value), bytes};
      lru_.splice(lru_.begin(), lru_, it->second);
    } else {
      drop_expired(now_ns);
      lru_.push_front(item{key, version, now_ns, std::move(value), bytes});
      index_.emplace(key, lru_.begin());
      bytes_ += bytes;
    }
    while (index_.size() > limits_.entries_max || (bytes_ > limits_.bytes_max && index_.size() > 1))
      evict();
    stats_.size.set(index_.size());
  }

  /// Counts a miss of `get` whose value the caller computes immediately.
  void count_miss() noexcept { stats_.misses.add(); }

  /// Drops the key. The result of a computation in progress will not be stored.
  void invalidate(const Key& key) {
    if (const auto it = index_.find(key); it != index_.end()) drop(it);
    auto open = joinable_.lower_bound({key, log_index{}});
    while (open != joinable_.end() && open->first.first == key) open = joinable_.erase(open);
  }
  [[nodiscard]] const cache_stats& stats() const noexcept { return stats_; }
  [[nodiscard]] std::size_t size() const noexcept { return index_.size(); }
  [[nodiscard]] std::size_t capacity() const noexcept { return limits_.entries_max; }

 private:
  struct item {
    Key key;
    log_index version;
    std::uint64_t stored_ns;
    Value value;
    std::size_t bytes;
  };
  using target = std::pair<Key, log_index>;  // the key and version being computed
  struct flight {
    target what;
    std::vector<waiter_id> waiters;
  };
  struct ended_flight {
    std::optional<Key> key;  // unset if the value must not be stored
    log_index version;
    std::vector<waiter_id> waiters;
  };
  using list = std::list<item>;
  using index = std::unordered_map<Key, typename list::iterator, Hash>;

  static bool never_renew(const Value&) noexcept { return false; }
  // Each insertion removes up to two expired entries, least recently used first.
  void drop_expired(std::uint64_t now_ns) {
    for (int i = 0; i < 2 && !lru_.empty() && expired(lru_.back(), now_ns); ++i)
      drop(index_.find(lru_.back().key));
  }
  [[nodiscard]] bool expired(const item& i, std::uint64_t now_ns) const noexcept {
    return limits_.ttl_ns != 0 && now_ns - i.stored_ns >= limits_.ttl_ns;
  }
  result miss() {
    stats_.misses.add();
    return miss_compute{};
  }
  result start(const Key& key, log_index version) {
    if (flights_.size() >= limits_.in_flight_max) return miss();
    stats_.misses.add();
    const ticket t{++last_ticket_};
    flights_.emplace(t, flight{{key, version}, {}});
    joinable_.emplace(target{key, version}, t);
    stats_.in_flight.set(flights_.size());
    return miss_compute{t};
  }
  ended_flight end(ticket t) {
    const auto f = flights_.find(t);
    if (f == flights_.end()) return {};
    ended_flight out{std::nullopt, f->second.what.second, std::move(f->second.waiters)};
    const auto open = joinable_.find(f->second.what);
    if (open != joinable_.end() && open->second == t) {
      out.key = f->second.what.first;
      joinable_.erase(open);
    }
    flights_.erase(f);
    stats_.in_flight.set(flights_.size());
    return out;
  }
  void drop(typename index::iterator it) {
    bytes_ -= it->second->bytes;
    lru_.erase(it->second);
    index_.erase(it);
    stats_.invalidations.add();
    stats_.size.set(index_.size());
  }
  void evict() {
    bytes_ -= lru_.back().bytes;
    index_.erase(lru_.back().key);
    lru_.pop_back();
    stats_.evictions.add();
  }

  cache_limits limits_;
  cache_stats stats_;
  list lru_;  // most recently used first
  index index_;
  std::size_t bytes_ = 0;                       // total size of all entries
  std::unordered_map<ticket, flight> flights_;  // computations in progress
  std::map<target, ticket> joinable_;           // those that can be joined: not invalidated
  std::uint64_t last_ticket_ = 0;
};

}  // namespace blixard::cache

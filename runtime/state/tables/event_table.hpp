// Stores the cluster's event stream as pages of encoded events. The oldest page is dropped first.
//
//   [ full ][ full ][ full ][ open …        full pages are immutable and shared between copies
//     ▲ dropped at the limit                the open page is copied, and hashed on demand
//
// An event therefore costs only its encoding time and its encoded size. Page boundaries are part of
// the state, so every member drops the same events at the same entry.
#pragma once

#include <compare>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "messages/schema/events.pb.h"
#include "runtime/state/core/cow_tree.hpp"
#include "runtime/state/tables/table.hpp"

namespace blixard::state {

[[nodiscard]] const rule_set& event_rules();

class event_table {
 public:
  static constexpr std::size_t events_max = 100'000;
  static constexpr std::size_t bytes_max = std::size_t{32} << 20U;
  /// A page is closed after the entry that brings it to this size.
  static constexpr std::size_t page_bytes = std::size_t{16} << 10U;

  struct item {
    std::shared_ptr<const pb::EventPage> page;
    hash128 hash;
  };
  struct order {
    using key_type = std::uint64_t;
    static std::uint64_t key_of(const item& i) noexcept { return i.page->last(); }
    static std::strong_ordering compare(std::uint64_t a, std::uint64_t b) noexcept {
      return a <=> b;
    }
  };
  using tree = cow_tree<item, order>;

  /// Returns the buffer to which an entry appends its events, each as field 1 of pb::EventItems.
  [[nodiscard]] std::string& open_bytes() { return *open_.mutable_events(); }
  /// Must be called after an entry has appended `count` events, where `count` > 0.
  void end_entry(log_index index, std::int64_t time_ms, std::size_t count);

  /// Returns the log index of the newest event, or 0 if there has never been one.
  [[nodiscard]] log_index last_index() const noexcept { return log_index{open_.last()}; }
  [[nodiscard]] std::int64_t last_ms() const noexcept { return open_.last_ms(); }
  [[nodiscard]] std::size_t size() const noexcept { return full_count_ + open_.count(); }
  [[nodiscard]] std::size_t bytes() const noexcept { return full_bytes_ + open_.events().size(); }

  // The table interface (table.hpp).
  struct copy {
    tree full;
    pb::EventPage open;  // may be empty

    void write(record_writer& out) const;
    void dispose(const std::function<void()>& between) { full.dispose(between); }
  };
  [[nodiscard]] copy frozen() const { return {full_, open_}; }
  [[nodiscard]] restored restore(const pb::SnapshotRecord& record);
  [[nodiscard]] hash128 sum() const;
  [[nodiscard]] hash128 sum_from_scratch() const;
  [[nodiscard]] std::uint64_t stored_bytes() const noexcept { return 0; }
  [[nodiscard]] static std::vector<const rule_set*> rule_sets() { return {&event_rules()}; }

 private:
  void close_page();
  void forget_oldest();

  tree full_;
  pb::EventPage open_;
  std::size_t full_count_ = 0;
  std::size_t full_bytes_ = 0;
  hash128 full_sum_;
};

}  // namespace blixard::state

// Shared code for listings (listing.hpp): the limits on one answer and on one step, and the
// encoding of the answer. Internal to the state machine.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "messages/buffer.hpp"
#include "messages/limits.hpp"
#include "messages/schema/cluster.pb.h"
#include "messages/wire.hpp"
#include "runtime/state/core/listing.hpp"

namespace blixard::state {

// The approximate work limit of one step of a listing. Visiting an object costs one unit, and
// encoding costs one unit per 64 bytes. A unit takes a few tenths of a microsecond.
inline constexpr std::size_t units_per_step = 96;
inline constexpr std::size_t bytes_per_unit = 64;

using wire::size_of_bytes;
using wire::size_of_varint;
using wire::write_bytes;
using wire::write_length;
using wire::write_varint;

/// Appends encoded fields to a chain of buffers. Bytes that are already written never move.
class field_writer {
 public:
  /// Appends a length-delimited field. Returns the place where the caller must write `size` bytes.
  std::uint8_t* add(int field, std::size_t size);
  void add(int field, std::string_view bytes) {
    std::copy(bytes.begin(), bytes.end(), add(field, bytes.size()));
  }
  void add_varint(int field, std::uint64_t value);
  [[nodiscard]] std::size_t size() const noexcept { return size_; }
  /// Returns `first` followed by everything written so far, and empties the writer.
  [[nodiscard]] std::vector<slice> take(slice first);

 private:
  std::uint8_t* reserve(std::size_t bytes);
  void finish();

  std::vector<slice> done_;
  ref<buffer> open_;
  std::size_t used_ = 0;  // bytes used in open_
  std::size_t size_ = 0;
};

/// Base class for listings. Enforces the limits on an answer and on a step, and assembles the
/// answer.
class chunked_listing : public listing {
 public:
  [[nodiscard]] std::size_t bytes() const noexcept final { return out_.size(); }
  [[nodiscard]] std::vector<slice> take(const pb::Answer& head) final;

 protected:
  /// `result` is the field number in pb::Answer. `items` is the maximum number of items.
  chunked_listing(int result, std::size_t items) noexcept : result_(result), items_(items) {}

  /// Returns true if an item of this size fits into the answer. The first item always fits.
  [[nodiscard]] bool has_capacity(std::size_t bytes) const noexcept {
    return item_count_ == 0 ||
           (item_count_ < items_ && out_.size() + bytes <= limits::list_max_bytes);
  }
  [[nodiscard]] std::uint8_t* add_item(std::size_t bytes) {
    ++item_count_;
    done_ += bytes / bytes_per_unit;
    return out_.add(1, bytes);  // the items are field 1 of every list message
  }
  /// Must be called once before each object is visited. Returns false if this step has done enough
  /// work.
  [[nodiscard]] bool may_visit() noexcept { return done_++ < units_per_step; }
  void begin_step() noexcept { done_ = 0; }
  [[nodiscard]] field_writer& out() noexcept { return out_; }
  [[nodiscard]] std::size_t taken() const noexcept { return item_count_; }

 private:
  const int result_;
  const std::size_t items_;
  std::size_t item_count_ = 0;
  std::size_t done_ = 0;  // units of work done in this step
  field_writer out_;
};

/// Returns the maximum number of items for a query's limit; 0 means the largest allowed.
[[nodiscard]] std::size_t page_size_for(std::uint32_t limit) noexcept;

/// Lists names for shell completion. This base class returns an empty list.
class name_listing : public chunked_listing {
 public:
  explicit name_listing(std::string prefix)
      : chunked_listing(pb::Answer::kLinesFieldNumber, limits::complete_max_items),
        prefix_(std::move(prefix)) {}
  bool proceed() override { return false; }

 protected:
  /// Adds a name. Returns false if the list is full.
  bool offer(std::string_view name) {
    std::copy(name.begin(), name.end(), add_item(name.size()));
    return taken() < limits::complete_max_items;
  }

  const std::string prefix_;
};

}  // namespace blixard::state

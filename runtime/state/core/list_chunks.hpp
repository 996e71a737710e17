// What all listings have in common: the bounds of an answer and of a step, and how the bytes of the
// answer come together. Internal to the nouns of the state machine.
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
#include "runtime/state/core/listing.hpp"

namespace blixard::state {

// What go_on() does at most, and a little more: an object that is looked at is one unit, what is
// encoded one per 64 bytes. Each unit takes a few tenths of a microsecond.
inline constexpr std::size_t units_per_step = 96;
inline constexpr std::size_t bytes_per_unit = 64;

// Fields in their wire form: what they take, and written to where there is room. These return what
// is behind them.
[[nodiscard]] std::size_t size_of_bytes(int field, std::size_t size) noexcept;
[[nodiscard]] std::size_t size_of_varint(int field, std::uint64_t value) noexcept;
std::uint8_t* write_bytes(int field, std::string_view bytes, std::uint8_t* to) noexcept;
std::uint8_t* write_varint(int field, std::uint64_t value, std::uint8_t* to) noexcept;

/// Fields behind each other in buffers that stay where they are when there are more.
class field_writer {
 public:
  /// A length-delimited field: returns where its `size` bytes have to be written.
  std::uint8_t* add(int field, std::size_t size);
  void add(int field, std::string_view bytes) {
    std::copy(bytes.begin(), bytes.end(), add(field, bytes.size()));
  }
  void add_varint(int field, std::uint64_t value);
  [[nodiscard]] std::size_t size() const noexcept { return size_; }
  /// What was written, behind `first`. Nothing is left.
  [[nodiscard]] std::vector<slice> take(slice first);

 private:
  std::uint8_t* room_for(std::size_t bytes);
  void finish();

  std::vector<slice> done_;
  ref<buffer> open_;
  std::size_t used_ = 0;  // of open_
  std::size_t size_ = 0;
};

/// What all have in common: the bounds of an answer and of a step, and how the bytes come together.
class pieces : public listing {
 public:
  [[nodiscard]] std::size_t bytes() const noexcept final { return out_.size(); }
  [[nodiscard]] std::vector<slice> take(const pb::Answer& head) final;

 protected:
  /// `result`: the field of pb::Answer. `items`: how many there may be.
  pieces(int result, std::size_t items) noexcept : result_(result), items_(items) {}

  /// Whether this answer has room for one more; the first one always fits.
  [[nodiscard]] bool has_room(std::size_t bytes) const noexcept {
    return taken_ == 0 || (taken_ < items_ && out_.size() + bytes <= limits::list_max_bytes);
  }
  [[nodiscard]] std::uint8_t* add_item(std::size_t bytes) {
    ++taken_;
    done_ += bytes / bytes_per_unit;
    return out_.add(1, bytes);  // the items are the first field of every list
  }
  /// To be asked once per object, before it is looked at. False: enough for this step.
  [[nodiscard]] bool may_look() noexcept { return done_++ < units_per_step; }
  void begin_step() noexcept { done_ = 0; }
  [[nodiscard]] field_writer& out() noexcept { return out_; }
  [[nodiscard]] std::size_t taken() const noexcept { return taken_; }

 private:
  const int result_;
  const std::size_t items_;
  std::size_t taken_ = 0;
  std::size_t done_ = 0;  // units in this step
  field_writer out_;
};

/// How many items a question asks for; 0: as many as there may be.
[[nodiscard]] std::size_t items_of(std::uint32_t limit) noexcept;

/// Names for completion: none, unless somebody derives from it.
class name_listing : public pieces {
 public:
  explicit name_listing(std::string prefix)
      : pieces(pb::Answer::kLinesFieldNumber, limits::complete_max_items),
        prefix_(std::move(prefix)) {}
  bool go_on() override { return false; }

 protected:
  /// False: there is no room for more.
  bool offer(std::string_view name) {
    std::copy(name.begin(), name.end(), add_item(name.size()));
    return taken() < limits::complete_max_items;
  }

  const std::string prefix_;
};

}  // namespace blixard::state

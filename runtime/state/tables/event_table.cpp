// See event_table.hpp.
#include "runtime/state/tables/event_table.hpp"

#include <array>
#include <string_view>
#include <utility>

#include "messages/schema/cluster.pb.h"

namespace blixard::state {
namespace {

/// An empty page hashes to zero, so that digests at feature levels without events match those of
/// the released versions.
hash128 hash_of_page(const pb::EventPage& page) {
  if (page.count() == 0) return {};
  const std::array<std::uint64_t, 4> numbers{page.count(), page.before(), page.last(),
                                             static_cast<std::uint64_t>(page.last_ms())};
  auto out = hash_of(object_kind::named, pb::SnapshotRecord::kEventsFieldNumber, page.events());
  out += hash_of(object_kind::counters, pb::SnapshotRecord::kEventsFieldNumber,
                 {reinterpret_cast<const char*>(numbers.data()), sizeof numbers});
  return out;
}

}  // namespace

void event_table::end_entry(log_index index, std::int64_t time_ms, std::size_t count) {
  open_.set_count(open_.count() + static_cast<std::uint32_t>(count));
  open_.set_last(index.value());
  open_.set_last_ms(time_ms);
  if (open_.events().size() >= page_bytes) close_page();
  while (!full_.empty() && (size() > events_max || bytes() > bytes_max)) forget_oldest();
}

void event_table::close_page() {
  auto page = std::make_shared<const pb::EventPage>(open_);  // copying drops spare capacity
  const auto hash = hash_of_page(*page);
  full_count_ += page->count();
  full_bytes_ += page->events().size();
  full_sum_ += hash;
  full_.put({std::move(page), hash});
  open_.clear_events();
  open_.clear_count();
  open_.set_before(open_.last());
}

void event_table::forget_oldest() {
  item oldest;
  full_.for_each_from(std::uint64_t{0}, [&](const item& i) {
    oldest = i;
    return false;
  });
  full_.erase(oldest.page->last());
  full_count_ -= oldest.page->count();
  full_bytes_ -= oldest.page->events().size();
  full_sum_ -= oldest.hash;
}

void event_table::copy::write(record_writer& out) const {
  pb::SnapshotRecord record;
  const auto add = [&](const pb::EventPage& page) {
    *record.mutable_events() = page;
    out.add(record);
  };
  full.for_each([&](const item& i) { add(*i.page); });
  if (open.count() != 0) add(open);
}

restored event_table::restore(const pb::SnapshotRecord& record) {
  if (!record.has_events()) return restored::other_table;
  const auto& page = record.events();
  const bool follows = open_.count() == 0 && (full_.empty() || page.before() == open_.last());
  if (!follows || page.count() == 0 || page.last() <= page.before()) return restored::contradicts;
  open_ = page;
  if (open_.events().size() >= page_bytes) close_page();
  return restored::yes;
}

hash128 event_table::sum() const {
  hash128 out = full_sum_;
  out += hash_of_page(open_);
  return out;
}

hash128 event_table::sum_from_scratch() const {
  hash128 out = hash_of_page(open_);
  full_.for_each([&](const item& i) { out += hash_of_page(*i.page); });
  return out;
}

}  // namespace blixard::state

// A generic table of Protobuf messages, keyed by name. Most resources need nothing more.
//
//     using quota_table = named_table<pb::Quota, &pb::Quota::tenant, quota_rules>;
//
// The key is a field, or a function of the message. The message type must have its own field in
// pb::SnapshotRecord. Rows are immutable and shared, like all objects in the state.
#pragma once

#include <google/protobuf/descriptor.h>

#include <compare>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "messages/check.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/cow_tree.hpp"
#include "runtime/state/core/list_chunks.hpp"
#include "runtime/state/tables/table.hpp"

namespace blixard::state {

template <class Message, auto Name, const rule_set& (*Rules)()>
class named_table {
 public:
  struct item {
    std::shared_ptr<const Message> message;
    hash128 hash;
    std::uint64_t bytes = 0;  // encoded size
  };
  struct order {
    using key_type = std::string;
    static decltype(auto) key_of(const item& i) { return std::invoke(Name, *i.message); }
    static std::strong_ordering compare(std::string_view a, std::string_view b) noexcept {
      return a.compare(b) <=> 0;
    }
  };
  using tree = cow_tree<item, order>;

  /// Returns the message, or null. The pointer is valid until the row is replaced.
  [[nodiscard]] const Message* find(std::string_view name) const {
    const auto* i = tree_.find(name);
    return i == nullptr ? nullptr : i->message.get();
  }
  void put(Message message) {
    item now{std::make_shared<const Message>(std::move(message)), {}, 0};
    now.hash = hash(*now.message);
    now.bytes = now.message->ByteSizeLong();
    sum_ += now.hash;
    bytes_ += now.bytes;
    item old;
    if (!tree_.put(std::move(now), &old)) forget(old);
  }
  /// Returns false if there is no row with that name.
  bool erase(std::string_view name) {
    item old;
    if (!tree_.erase(name, &old)) return false;
    forget(old);
    return true;
  }
  [[nodiscard]] const tree& items() const noexcept { return tree_; }

  // The table interface (table.hpp).
  struct copy {
    tree items;

    void write(record_writer& out) const {
      pb::SnapshotRecord record;
      items.for_each([&](const item& i) {
        // The cast avoids a copy by reflection, which is several times slower.
        *static_cast<Message*>(record.GetReflection()->MutableMessage(&record, field())) =
            *i.message;
        out.add(record);
      });
    }
    void dispose(const std::function<void()>& between) { items.dispose(between); }
    /// Two copies are equal if nothing changed between them (cow_tree.hpp).
    friend bool operator==(const copy&, const copy&) = default;
  };
  [[nodiscard]] copy frozen() const { return {tree_}; }
  [[nodiscard]] restored restore(const pb::SnapshotRecord& record) {
    const auto& reflection = *record.GetReflection();
    if (!reflection.HasField(record, field())) return restored::other_table;
    const auto& message = static_cast<const Message&>(reflection.GetMessage(record, field()));
    if (find(std::invoke(Name, message)) != nullptr) return restored::contradicts;
    put(message);
    return restored::yes;
  }
  [[nodiscard]] hash128 sum() const noexcept { return sum_; }
  [[nodiscard]] hash128 sum_from_scratch() const {
    hash128 out;
    tree_.for_each([&](const item& i) { out += hash(*i.message); });
    return out;
  }
  [[nodiscard]] std::uint64_t stored_bytes() const noexcept { return bytes_; }
  [[nodiscard]] static std::vector<const rule_set*> rule_sets() { return {&Rules()}; }

 private:
  static const google::protobuf::FieldDescriptor* field() {
    static const auto* const found = [] {
      const auto& fields = *pb::SnapshotRecord::descriptor();
      const google::protobuf::FieldDescriptor* match = nullptr;
      for (int i = 0; i < fields.field_count(); ++i)
        if (fields.field(i)->message_type() == Message::descriptor()) match = fields.field(i);
      CHECK(match != nullptr);
      return match;
    }();
    return found;
  }
  static hash128 hash(const Message& message) {
    return hash_of(object_kind::named, static_cast<std::uint64_t>(field()->number()),
                   message.SerializeAsString());
  }
  void forget(const item& old) {
    sum_ -= old.hash;
    bytes_ -= old.bytes;
  }

  tree tree_;
  hash128 sum_;
  std::uint64_t bytes_ = 0;
};

/// A paginated listing of a table, in order of name. `Items` is the answer's list message, with the
/// same fields as pb::VmItems: items = 1, truncated = 2, next = 3.
template <class Table, class Items>
class named_listing final : public chunked_listing {
 public:
  /// Encodes a row for the answer. An empty result omits the row.
  using show = std::function<std::string(const typename Table::item&)>;

  named_listing(int result, const Table& table, std::uint32_t limit, std::string after, show shown)
      : chunked_listing(result, page_size_for(limit)),
        items_(table.items()),
        from_(after.empty() ? std::move(after) : std::move(after) + '\0'),
        shown_(std::move(shown)) {}

  bool proceed() override {
    begin_step();
    bool more = false;
    items_.for_each_from(std::string_view{from_}, [&](const typename Table::item& i) {
      const auto& name = Table::order::key_of(i);
      if (!may_visit()) {
        from_ = name;
        more = true;
        return false;
      }
      const auto encoded = shown_(i);
      if (encoded.empty()) return true;
      if (!has_capacity(encoded.size())) {
        out().add_varint(Items::kTruncatedFieldNumber, 1);
        out().add(Items::kNextFieldNumber, last_);
        return false;
      }
      std::copy(encoded.begin(), encoded.end(), add_item(encoded.size()));
      last_ = name;
      return true;
    });
    return more;
  }

 private:
  const typename Table::tree items_;
  std::string from_;  // the name at which the next step starts
  std::string last_;  // the last name in the answer
  const show shown_;
};

}  // namespace blixard::state

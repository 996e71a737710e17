// A set and a map that are copied in constant time (cow_tree.hpp), for keys with their natural
// order. Unlike those of std::map, their iterators and references last only until the next change.
// To change a set while visiting it, visit a copy.
#pragma once

#include <compare>
#include <utility>

#include "runtime/state/core/cow_tree.hpp"

namespace blixard::state {

template <class Key>
struct natural_order {
  using key_type = Key;
  static const Key& key_of(const Key& item) noexcept { return item; }
  template <class Value>
  static const Key& key_of(const std::pair<Key, Value>& item) noexcept {
    return item.first;
  }
  template <class Probe>
  static std::strong_ordering compare(const Probe& a, const Key& b) noexcept {
    return a <=> b;
  }
};

template <class Key>
using cow_set = cow_tree<Key, natural_order<Key>>;

template <class Key, class Value>
class cow_map : public cow_tree<std::pair<Key, Value>, natural_order<Key>> {
 public:
  /// Returns the key's value, or a default value if the key is missing.
  template <class Probe>
  [[nodiscard]] Value get(const Probe& key) const {
    const auto* item = this->find(key);
    return item == nullptr ? Value{} : item->second;
  }
  /// Inserts the value unless the key exists.
  void add(Key key, Value value) {
    if (!this->contains(key)) this->put({std::move(key), std::move(value)});
  }
  /// Removes the key if it has that value.
  template <class Probe>
  void remove(const Probe& key, const Value& value) {
    if (get(key) == value) this->erase(key);
  }
  /// Calls `change(Value&)`. A missing key counts as having a default value, and a key whose value
  /// becomes the default is removed.
  template <class Change>
  void update(const Key& key, Change&& change) {
    Value added{};
    auto* item = this->find_writable(key);
    change(item == nullptr ? added : item->second);
    if (item != nullptr && item->second == Value{}) this->erase(key);
    if (added != Value{}) this->put({key, std::move(added)});
  }
};

}  // namespace blixard::state

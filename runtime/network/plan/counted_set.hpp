// A set of strings that is copied in constant time, and compared with an earlier copy in the time
// of their difference (state/core/cow_tree.hpp). Several owners may add the same element, which
// stays until all have removed it.
#pragma once

#include <string>
#include <string_view>
#include <utility>

#include "runtime/state/core/cow_map.hpp"

namespace blixard::network {

class counted_set {
 public:
  /// Adds (1) or removes (-1) one owner of the element.
  void count(const std::string& element, int by) {
    owners_.update(element, [by](int& owners) { owners += by; });
  }
  /// Adds the element with one owner, unless it is there.
  void insert(std::string element) { owners_.add(std::move(element), 1); }

  [[nodiscard]] bool contains(std::string_view element) const { return owners_.contains(element); }
  [[nodiscard]] bool has_prefix(std::string_view prefix) const {
    const auto first = owners_.lower_bound(prefix);
    return first != owners_.end() && first->first.starts_with(prefix);
  }
  [[nodiscard]] std::string joined(std::string_view separator) const {
    std::string out;
    for (const auto& [element, owners] : owners_) (out += out.empty() ? "" : separator) += element;
    return out;
  }

  /// Calls `f(element, -1)` for what only `before` has, and `f(element, 1)` for what only `now`
  /// has.
  template <class F>
  static void compare(const counted_set& before, const counted_set& now, F&& f) {
    if (before.owners_ == now.owners_) return;
    decltype(owners_)::compare(before.owners_, now.owners_, [&](const auto* was, const auto* is) {
      if (is == nullptr) f(was->first, -1);
      if (was == nullptr) f(is->first, 1);
      return true;
    });
  }
  friend bool operator==(const counted_set& a, const counted_set& b) {
    bool is_same = true;
    compare(a, b, [&](const std::string& /*element*/, int /*by*/) { is_same = false; });
    return is_same;
  }

 private:
  state::cow_map<std::string, int> owners_;
};

}  // namespace blixard::network

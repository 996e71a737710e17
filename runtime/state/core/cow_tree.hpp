// An ordered map that is copied in constant time: a copy-on-write B+tree with reference-counted
// nodes.
//
// Copying a tree copies one pointer. A change walks from the root to a leaf. Nodes that only this
// tree refers to are changed in place; nodes shared with a copy are cloned first. So the owner pays
// nothing while no copy exists, and O(height) clones per change while one does. A consistent view
// of a million entries takes nanoseconds, and another thread can then write it to a snapshot.
//
//            [ 17 | 42 ]                 inner: separator i is <= every key of child i+1
//           /     |     \                and > every key of child i
//     [3 9 11] [17 20] [42 57 60]        leaves: items in order, no links between leaves
//
// Deletion frees a node when it is empty and does not merge half-empty nodes ("free-at-empty",
// Johnson & Shasha 1993). This is simpler, and as good for any workload with at least as many
// inserts as deletes.
//
// On cold memory, the cost of a search is the number of cache lines it touches. If `Order` supports
// it, leaves therefore store a one-byte tag of each key, and inner nodes store the first bytes of
// their separators (key_heads.hpp). Both are kept apart from the pointers to items and children.
// Nodes are neither aligned nor prefetched, because both make a put slower.
//
// Threads: a tree object has one owner. Copies may live on any thread, because shared nodes are
// never written.
#pragma once

#include <algorithm>
#include <array>
#include <atomic>
#include <compare>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <string_view>
#include <type_traits>
#include <utility>
#include <vector>

#include "messages/buffer.hpp"
#include "messages/check.hpp"
#include "runtime/state/core/key_heads.hpp"

namespace blixard::state {

/// `Order` must provide `key_type` (an owning key, stored in inner nodes), `key_of(item)`, and a
/// three-way `compare(probe, key)` for every probe type used.
///
/// If an item's key is behind a pointer, every step of a binary search in a leaf is a cache miss.
/// To avoid that, `Order` may also provide:
/// - `tag_of(probe)`: a byte that is equal for equal keys. A leaf stores the tags contiguously and
///   compares only the items whose tag matches.
/// - `fetch(item)`: prefetches the memory that a comparison or a reference count will touch.
/// - `text_of(probe or key)`: the key as a string, if keys are compared as unsigned bytes.
template <class Item, class Order>
class cow_tree {
  static constexpr std::size_t fanout = 32;
  using key_type = typename Order::key_type;

  static constexpr bool has_tags = requires(const Item& i) { Order::tag_of(Order::key_of(i)); };
  static constexpr bool has_heads = requires(const key_type& k) { Order::text_of(k); };
  struct nothing {};

  struct node {
    explicit node(bool is_leaf) noexcept : leaf(is_leaf) {}
    void add_ref() const noexcept { refs.fetch_add(1, std::memory_order_relaxed); }
    void release() const noexcept {
      // acq_rel: reads by other threads must complete before the node is freed or reused.
      if (refs.fetch_sub(1, std::memory_order_acq_rel) != 1) return;
      if (leaf)
        delete static_cast<const leaf_node*>(this);
      else
        delete static_cast<const inner_node*>(this);
    }
    [[nodiscard]] bool unique() const noexcept { return refs.load(std::memory_order_acquire) == 1; }

    mutable std::atomic<std::uint32_t> refs{1};
    std::uint16_t count = 0;  // number of items or children
    const bool leaf;
  };
  struct leaf_node : node {
    leaf_node() noexcept : node(true) {}
    [[no_unique_address]] std::array<std::uint8_t, has_tags ? fanout : 0> tags{};
    std::array<Item, fanout> items{};
  };
  struct inner_node : node {
    inner_node() noexcept : node(false) {}
    /// Must be called after the separators have changed.
    void rebuild_heads() {
      if constexpr (has_heads)
        heads.read(this->count - 1U, [&](std::size_t i) { return Order::text_of(keys[i + 1]); });
    }
    [[no_unique_address]] std::conditional_t<has_heads, key_heads<fanout>, nothing> heads{};
    std::array<ref<node>, fanout> children{};
    std::array<key_type, fanout>
        keys{};  // keys[i] separates child i-1 from child i; keys[0] unused
  };

 public:
  cow_tree() = default;

  [[nodiscard]] std::size_t size() const noexcept { return size_; }
  [[nodiscard]] bool empty() const noexcept { return size_ == 0; }
  void clear() noexcept {
    root_ = nullptr;
    size_ = 0;
  }

  /// Like clear(), but calls `between()` after each leaf that it frees. Freeing a large tree
  /// without pauses would take too long.
  template <class Between>
  void dispose(Between&& between) {
    release_below(root_, between);
    size_ = 0;
  }

  /// Returns the item with that key, or null. The pointer is valid until this tree is changed.
  template <class Probe>
  [[nodiscard]] const Item* find(const Probe& key) const {
    const node* n = root_.get();
    if (n == nullptr) return nullptr;
    const auto tag = tag_of(key);
    while (!n->leaf) {
      const auto& in = as_inner(*n);
      n = in.children[child_for(in, key)].get();
    }
    const auto& lf = as_leaf(*n);
    const auto [at, found] = position(lf, key, tag);
    return found ? &lf.items[at] : nullptr;
  }

  /// Like find(), for an item that the caller may change, except for its key.
  template <class Probe>
  [[nodiscard]] Item* find_writable(const Probe& key) {
    if (find(key) == nullptr) return nullptr;
    const auto where = descend(key);
    return &where.leaf_->items[position(*where.leaf_, key, where.tag_).at];
  }

  /// Visits the items in order. It is valid until the tree is changed, and equals the default
  /// iterator after the last item.
  class iterator {
   public:
    using value_type = Item;
    using difference_type = std::ptrdiff_t;

    const Item& operator*() const noexcept { return *item_; }
    const Item* operator->() const noexcept { return item_; }
    iterator& operator++() noexcept {
      ++path_[depth_ - 1].at;
      settle();
      return *this;
    }
    iterator operator++(int) noexcept {
      auto before = *this;
      ++*this;
      return before;
    }
    friend bool operator==(const iterator& a, const iterator& b) noexcept {
      return a.item_ == b.item_;
    }

   private:
    friend class cow_tree;
    /// Each level takes 16 times as many inserts as the one below it.
    static constexpr std::size_t height_max = 12;
    struct place {
      const node* in = nullptr;
      std::size_t at = 0;
    };

    /// Moves to the first item at or after the path's end.
    void settle() noexcept {
      item_ = nullptr;
      while (depth_ != 0 && item_ == nullptr) {
        const auto [in, at] = path_[depth_ - 1];
        if (at == in->count) {
          if (--depth_ != 0) ++path_[depth_ - 1].at;
        } else if (in->leaf) {
          item_ = &as_leaf(*in).items[at];
        } else {
          path_[depth_++] = {as_inner(*in).children[at].get(), 0};
        }
      }
    }

    std::array<place, height_max> path_{};
    std::size_t depth_ = 0;
    const Item* item_ = nullptr;
  };
  [[nodiscard]] iterator begin() const noexcept {
    iterator out;
    if (root_) out.path_[out.depth_++] = {root_.get(), 0};
    out.settle();
    return out;
  }
  [[nodiscard]] iterator end() const noexcept { return {}; }
  /// Returns the first item whose key is >= `key`.
  template <class Probe>
  [[nodiscard]] iterator lower_bound(const Probe& key) const {
    iterator out;
    for (const node* n = root_.get(); n != nullptr;) {
      const auto at = n->leaf ? binary_position(as_leaf(*n), key).at : child_for(as_inner(*n), key);
      out.path_[out.depth_++] = {n, at};
      n = n->leaf ? nullptr : as_inner(*n).children[at].get();
    }
    out.settle();
    return out;
  }
  /// Returns the first item whose key is > `key`.
  template <class Probe>
  [[nodiscard]] iterator upper_bound(const Probe& key) const {
    auto out = lower_bound(key);
    return out != end() && Order::compare(key, Order::key_of(*out)) == 0 ? ++out : out;
  }
  template <class Probe>
  [[nodiscard]] bool contains(const Probe& key) const {
    return find(key) != nullptr;
  }

  /// Inserts the item, or replaces the item with the same key and moves that one into `replaced`
  /// (may be null). Returns true if the key is new.
  bool put(Item item, Item* replaced = nullptr) {
    const auto& key = Order::key_of(item);
    const auto where = descend(key);
    return put_at(where, std::move(item), replaced);
  }

  /// The position of a put that is done in steps, so that the caller can do other work while memory
  /// is prefetched. descend() finds the leaf, prefetch_match() prefetches the item that may have
  /// the key, and put_at() stores the new item. The tree must not be used in between.
  class put_position {
    friend class cow_tree;
    leaf_node* leaf_ = nullptr;
    std::uint8_t tag_ = 0;
  };
  template <class Probe>
  [[nodiscard]] put_position descend(const Probe& key) {
    put_position out;
    out.tag_ = tag_of(key);
    if (!root_) root_ = ref<node>::adopt(new leaf_node);
    node* n = &make_writable(root_);
    while (!n->leaf) {
      auto& in = as_inner(*n);
      n = &make_writable(in.children[child_for(in, key)]);
    }
    out.leaf_ = &as_leaf(*n);
    return out;
  }
  void prefetch_match(const put_position& where) const {
    if constexpr (has_tags) {
      const std::size_t at = next_tagged(*where.leaf_, where.tag_, 0);
      if (at < where.leaf_->count) fetch_item(where.leaf_->items[at]);
    }
  }
  bool put_at(const put_position& where, Item item, Item* replaced = nullptr) {
    const auto& key = Order::key_of(item);
    leaf_node* lf = where.leaf_;
    auto [at, found] = position(*lf, key, where.tag_);
    if (found) {
      if (replaced != nullptr) *replaced = std::move(lf->items[at]);
      lf->items[at] = std::move(item);
      return false;
    }
    if (lf->count == fanout) {
      lf = &split_down_to(key);
      at = binary_position(*lf, key).at;
    }
    open_gap(lf->items, at, lf->count);
    lf->items[at] = std::move(item);
    if constexpr (has_tags) {
      open_gap(lf->tags, at, lf->count);
      lf->tags[at] = where.tag_;
    }
    ++lf->count;
    ++size_;
    return true;
  }

  /// Removes the item with that key and moves it into `removed` (may be null). Returns false,
  /// without changing or cloning anything, if the key does not exist.
  template <class Probe>
  bool erase(const Probe& key, Item* removed = nullptr) {
    if (find(key) == nullptr) return false;
    erase_below(root_, key, removed);
    --size_;
    while (root_ && !root_->leaf && root_->count == 1) {
      ref<node> only = as_inner(*root_).children[0];
      root_ = std::move(only);
    }
    return true;
  }

  /// Calls `f(item)` in order.
  template <class F>
  void for_each(F&& f) const {
    if (root_) visit(*root_, f);
  }

  /// Calls `f(item)` in order, starting at the first key that is >= `key`, until `f` returns false.
  template <class Probe, class F>
  void for_each_from(const Probe& key, F&& f) const {
    if (root_) (void)visit_from(*root_, key, f);
  }

  /// Compares by identity, in O(1): two copies of a tree are equal until either is changed. Trees
  /// that were built separately are never equal, even if they hold the same items.
  friend bool operator==(const cow_tree& a, const cow_tree& b) noexcept {
    return a.root_ == b.root_;
  }

  /// Compares two copies of one tree. Calls `f(old item, new item)` in key order until `f` returns
  /// false; an argument is null if that tree lacks the key. Shared nodes are skipped, so the time
  /// is proportional to the changes. Every item of an unshared leaf is reported, changed or not.
  template <class F>
  static void compare(const cow_tree& before, const cow_tree& now, F&& f) {
    cursor old_cursor{before.root_.get()};
    cursor new_cursor{now.root_.get()};
    while (!old_cursor.at_end() || !new_cursor.at_end()) {
      if (old_cursor == new_cursor) {
        old_cursor.skip_node();
        new_cursor.skip_node();
        continue;
      }
      const bool descended = old_cursor.descend();
      if (new_cursor.descend() || descended) continue;
      const Item* old = old_cursor.item();
      const Item* item = new_cursor.item();
      const auto order = old == nullptr ? std::strong_ordering::greater
                         : item == nullptr
                             ? std::strong_ordering::less
                             : Order::compare(Order::key_of(*old), Order::key_of(*item));
      if (!f(order <= 0 ? old : nullptr, order >= 0 ? item : nullptr)) return;
      if (order <= 0) old_cursor.skip_item();
      if (order >= 0) new_cursor.skip_item();
    }
  }

 private:
  /// A position in a tree, for compare().
  class cursor {
   public:
    explicit cursor(const node* root) {
      if (root != nullptr) nodes_.push_back(root);
    }
    [[nodiscard]] bool at_end() const noexcept { return nodes_.empty(); }
    /// Two cursors are equal if both are at the same position in the same node.
    friend bool operator==(const cursor& a, const cursor& b) noexcept {
      return !a.at_end() && !b.at_end() && a.nodes_.back() == b.nodes_.back() && a.at_ == b.at_;
    }
    /// Replaces the next node by its children. Returns false at a leaf or at the end.
    bool descend() {
      if (at_end() || nodes_.back()->leaf) return false;
      const auto& from = as_inner(*nodes_.back());
      nodes_.pop_back();
      for (std::size_t i = from.count; i-- > 0;) nodes_.push_back(from.children[i].get());
      return true;
    }
    /// Returns the current item, or null at the end. The next node must be a leaf.
    [[nodiscard]] const Item* item() const noexcept {
      return at_end() ? nullptr : &as_leaf(*nodes_.back()).items[at_];
    }
    void skip_item() {
      if (++at_ == nodes_.back()->count) skip_node();
    }
    void skip_node() {
      nodes_.pop_back();
      at_ = 0;
    }

   private:
    std::vector<const node*> nodes_;  // the remaining nodes; the next one is last
    std::size_t at_ = 0;              // index of the current item, if the next node is a leaf
  };

  static const leaf_node& as_leaf(const node& n) { return static_cast<const leaf_node&>(n); }
  static leaf_node& as_leaf(node& n) { return static_cast<leaf_node&>(n); }
  static const inner_node& as_inner(const node& n) { return static_cast<const inner_node&>(n); }
  static inner_node& as_inner(node& n) { return static_cast<inner_node&>(n); }

  template <class Probe>
  static std::uint8_t tag_of(const Probe& key) {
    if constexpr (has_tags)
      return Order::tag_of(key);
    else
      return 0;
  }

  static void fetch_item(const Item& i) noexcept {
    if constexpr (requires { Order::fetch(i); }) Order::fetch(i);
  }

  /// Returns the child that would hold `key`: the last one whose separator is <= `key`.
  template <class Probe>
  static std::size_t child_for(const inner_node& n, const Probe& key) {
    std::size_t lo = 0;
    std::size_t hi = n.count;
    if constexpr (has_heads) {
      const auto between = n.heads.find(Order::text_of(key));
      lo = between.first;
      hi = between.last + 1;
    }
    while (hi - lo > 1) {
      const std::size_t mid = (lo + hi) / 2;
      if (Order::compare(key, n.keys[mid]) < 0)
        hi = mid;
      else
        lo = mid;
    }
    return lo;
  }

  /// Returns the index of the first item at or after `at` that has the tag, or n.count.
  static std::size_t next_tagged(const leaf_node& n, std::uint8_t tag, std::size_t at) {
    const auto* from = n.tags.data();
    const auto* hit = std::memchr(from + at, tag, n.count - at);
    return hit == nullptr ? n.count
                          : static_cast<std::size_t>(static_cast<const std::uint8_t*>(hit) - from);
  }

  struct place {
    std::size_t at;  // index of the first item that is >= the key
    bool found;
  };
  template <class Probe>
  static place position(const leaf_node& n, const Probe& key, std::uint8_t tag) {
    if constexpr (has_tags) {
      for (auto i = next_tagged(n, tag, 0); i < n.count; i = next_tagged(n, tag, i + 1))
        if (Order::compare(key, Order::key_of(n.items[i])) == 0) return {i, true};
    }
    return binary_position(n, key);
  }
  template <class Probe>
  static place binary_position(const leaf_node& n, const Probe& key) {
    std::size_t lo = 0;
    std::size_t hi = n.count;
    while (lo < hi) {
      const std::size_t mid = (lo + hi) / 2;
      const auto c = Order::compare(key, Order::key_of(n.items[mid]));
      if (c == 0) return {mid, true};
      if (c < 0)
        hi = mid;
      else
        lo = mid + 1;
    }
    return {lo, false};
  }

  /// Returns the node that `r` points to, cloning it first if a copy of the tree shares it. Cloning
  /// increments the reference count of every item or child, so these are prefetched first.
  static node& make_writable(ref<node>& r) {
    if (r->unique()) return *r;
    if (r->leaf) {
      const auto& from = as_leaf(*r);
      for (std::size_t i = 0; i < from.count; ++i) fetch_item(from.items[i]);
      auto* copy = new leaf_node;
      std::copy_n(from.items.begin(), from.count, copy->items.begin());
      copy->tags = from.tags;
      copy->count = from.count;
      r = ref<node>::adopt(copy);
    } else {
      const auto& from = as_inner(*r);
      for (std::size_t i = 0; i < from.count; ++i) __builtin_prefetch(from.children[i].get());
      auto* copy = new inner_node;
      std::copy_n(from.keys.begin(), from.count, copy->keys.begin());
      std::copy_n(from.children.begin(), from.count, copy->children.begin());
      copy->heads = from.heads;
      copy->count = from.count;
      r = ref<node>::adopt(copy);
    }
    return *r;
  }

  /// Returns the leaf for a new key, with a free slot in it. Splits full nodes on the way down.
  template <class Probe>
  leaf_node& split_down_to(const Probe& key) {
    if (root_->count == fanout) grow_root();
    ref<node>* at = &root_;
    for (;;) {
      node& n = make_writable(*at);
      if (n.leaf) return as_leaf(n);
      auto& in = as_inner(n);
      std::size_t c = child_for(in, key);
      if (in.children[c]->count == fanout) {
        split_child(in, c);
        if (Order::compare(key, in.keys[c + 1]) >= 0) ++c;
      }
      at = &in.children[c];
    }
  }

  void grow_root() {
    auto* top = new inner_node;
    top->children[0] = std::move(root_);
    top->count = 1;
    root_ = ref<node>::adopt(top);
    split_child(*top, 0);
  }

  /// Splits the full child `c` of `parent`, which must be unshared and have a free slot.
  static void split_child(inner_node& parent, std::size_t c) {
    node& left = make_writable(parent.children[c]);
    key_type separator{};
    ref<node> right =
        left.leaf ? split_leaf(as_leaf(left), separator) : split_inner(as_inner(left), separator);
    open_gap(parent.keys, c + 1, parent.count);
    open_gap(parent.children, c + 1, parent.count);
    parent.keys[c + 1] = std::move(separator);
    parent.children[c + 1] = std::move(right);
    ++parent.count;
    parent.rebuild_heads();
  }
  static constexpr std::size_t half = fanout / 2;
  static ref<node> split_leaf(leaf_node& from, key_type& separator) {
    auto* n = new leaf_node;
    std::move(from.items.begin() + half, from.items.end(), n->items.begin());
    for (std::size_t i = half; i < fanout; ++i) from.items[i] = Item{};
    if constexpr (has_tags) std::copy(from.tags.begin() + half, from.tags.end(), n->tags.begin());
    n->count = fanout - half;
    from.count = half;
    separator = separator_of(from.items[half - 1], n->items[0]);
    return ref<node>::adopt(n);
  }
  /// Returns a key that is > `low` and <= `high`. For strings it is the shortest such key, which
  /// usually needs no heap allocation.
  static key_type separator_of(const Item& low, const Item& high) {
    if constexpr (has_heads) {
      const std::string_view a = Order::text_of(Order::key_of(low));
      const std::string_view b = Order::text_of(Order::key_of(high));
      const auto differ = std::mismatch(a.begin(), a.end(), b.begin(), b.end()).second;
      return key_type{b.begin(), differ + 1};
    } else {
      return key_type{Order::key_of(high)};
    }
  }
  static ref<node> split_inner(inner_node& from, key_type& separator) {
    auto* n = new inner_node;
    std::move(from.keys.begin() + half, from.keys.end(), n->keys.begin());
    std::move(from.children.begin() + half, from.children.end(), n->children.begin());
    n->count = fanout - half;
    from.count = half;
    separator = std::move(n->keys[0]);
    n->rebuild_heads();
    from.rebuild_heads();
    return ref<node>::adopt(n);
  }

  template <class Array>
  static void open_gap(Array& a, std::size_t at, std::size_t count) {
    std::move_backward(a.begin() + static_cast<std::ptrdiff_t>(at),
                       a.begin() + static_cast<std::ptrdiff_t>(count),
                       a.begin() + static_cast<std::ptrdiff_t>(count + 1));
  }
  template <class Array>
  static void close_gap(Array& a, std::size_t at, std::size_t count) {
    std::move(a.begin() + static_cast<std::ptrdiff_t>(at + 1),
              a.begin() + static_cast<std::ptrdiff_t>(count),
              a.begin() + static_cast<std::ptrdiff_t>(at));
    a[count - 1] = {};
  }

  /// Removes a key that exists. Resets `r` if its subtree becomes empty.
  template <class Probe>
  static void erase_below(ref<node>& r, const Probe& key, Item* removed) {
    node& n = make_writable(r);
    if (n.leaf) {
      auto& lf = as_leaf(n);
      const auto [at, found] = position(lf, key, tag_of(key));
      CHECK(found);
      if (removed != nullptr) *removed = std::move(lf.items[at]);
      close_gap(lf.items, at, lf.count);
      if constexpr (has_tags) close_gap(lf.tags, at, lf.count);
      if (--lf.count == 0) r = nullptr;
    } else {
      auto& in = as_inner(n);
      const std::size_t c = child_for(in, key);
      erase_below(in.children[c], key, removed);
      if (in.children[c]) return;
      close_gap(in.keys, c, in.count);
      close_gap(in.children, c, in.count);
      if (--in.count == 0)
        r = nullptr;
      else
        in.rebuild_heads();
    }
  }

  template <class Between>
  static void release_below(ref<node>& r, Between& between) {
    if (!r) return;
    const bool is_unshared = r->unique();  // no other thread can obtain a reference
    const bool leaf = r->leaf;
    if (is_unshared && !leaf)
      for (std::size_t i = 0; i < r->count; ++i) release_below(as_inner(*r).children[i], between);
    r = nullptr;
    if (is_unshared && leaf) between();
  }

  template <class F>
  static void visit(const node& n, F& f) {
    for (std::size_t i = 0; i < n.count; ++i) {
      if (n.leaf)
        f(as_leaf(n).items[i]);
      else
        visit(*as_inner(n).children[i], f);
    }
  }

  template <class Probe, class F>
  static bool visit_from(const node& n, const Probe& key, F& f) {
    if (n.leaf) {
      const auto& lf = as_leaf(n);
      for (std::size_t i = binary_position(lf, key).at; i < lf.count; ++i)
        if (!f(lf.items[i])) return false;
      return true;
    }
    const auto& in = as_inner(n);
    for (std::size_t c = child_for(in, key); c < in.count; ++c)
      if (!visit_from(*in.children[c], key, f)) return false;
    return true;
  }

  ref<node> root_;
  std::size_t size_ = 0;
};

}  // namespace blixard::state

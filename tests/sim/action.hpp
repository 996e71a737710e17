// A deferred call that runs once. Unlike std::function, it accepts move-only callables and stores
// them inline, so scheduling an event does not allocate.
#pragma once

#include <cstddef>
#include <new>
#include <type_traits>
#include <utility>

namespace blixard::sim {

class action {
 public:
  action() noexcept = default;
  action(action&& other) noexcept { take(other); }
  action& operator=(action&& other) noexcept {
    if (this == &other) return *this;
    clear();
    take(other);
    return *this;
  }
  ~action() { clear(); }

  /// Stores a callable. Precondition: the action is empty.
  template <class What>
  void put(What&& what) {
    using held = std::decay_t<What>;
    static_assert(sizeof(held) <= storage_bytes);
    static_assert(alignof(held) <= alignof(std::max_align_t));
    static_assert(std::is_nothrow_move_constructible_v<held>);
    new (storage_) held(std::forward<What>(what));
    kind_ = &kind_of<held>;
  }
  /// Precondition: the action is not empty.
  void operator()() { kind_->run(storage_); }
  void clear() noexcept {
    if (const auto* kind = std::exchange(kind_, nullptr)) kind->end(storage_);
  }

 private:
  static constexpr std::size_t storage_bytes = 96;
  struct operations {
    void (*run)(void*);
    void (*move)(void* from, void* to) noexcept;  // also destroys `from`
    void (*end)(void*) noexcept;
  };
  template <class Held>
  static constexpr operations kind_of{[](void* at) { (*static_cast<Held*>(at))(); },
                                      [](void* from, void* to) noexcept {
                                        new (to) Held(std::move(*static_cast<Held*>(from)));
                                        static_cast<Held*>(from)->~Held();
                                      },
                                      [](void* at) noexcept { static_cast<Held*>(at)->~Held(); }};

  void take(action& other) noexcept {
    kind_ = std::exchange(other.kind_, nullptr);
    if (kind_ != nullptr) kind_->move(other.storage_, storage_);
  }

  const operations* kind_ = nullptr;
  alignas(std::max_align_t) std::byte storage_[storage_bytes];
};

}  // namespace blixard::sim

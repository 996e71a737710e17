// Buffers and slices, which let data pass through a node without being copied.
//
//   buffer   one allocation: reference count, capacity, bytes; filled by one writer, then immutable
//   slice    a counted reference to part of a buffer; copying it costs one atomic increment
//
// A socket read fills a buffer. The command in it is a slice of that buffer, and Raft, the WAL and
// the state machine all use this same slice. When `release` drops the last reference, which can
// happen on any thread, a pooled buffer returns to its pool.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <new>
#include <span>
#include <string_view>
#include <utility>

#include "messages/check.hpp"
#include "messages/limits.hpp"

namespace blixard {

/// An intrusive smart pointer for types with `add_ref()` and `release()` (both const and
/// thread-safe).
template <class T>
class ref {
 public:
  constexpr ref() noexcept = default;
  constexpr ref(std::nullptr_t) noexcept {}  // NOLINT(google-explicit-constructor)
  /// Takes over one reference that the caller owns.
  [[nodiscard]] static ref adopt(T* p) noexcept {
    ref r;
    r.p_ = p;
    return r;
  }
  /// Adds a reference.
  explicit ref(T* p) noexcept : p_(p) {
    if (p_ != nullptr) p_->add_ref();
  }
  ref(const ref& o) noexcept : ref(o.p_) {}
  ref(ref&& o) noexcept : p_(std::exchange(o.p_, nullptr)) {}
  // Implicit, like the pointer conversion. NOLINTBEGIN(google-explicit-constructor)
  template <class U>
  requires std::is_convertible_v<U*, T*> ref(ref<U> o)
  noexcept : p_(o.detach()) {}
  // NOLINTEND(google-explicit-constructor)
  ref& operator=(ref o) noexcept {
    std::swap(p_, o.p_);
    return *this;
  }
  ~ref() {
    if (p_ != nullptr) p_->release();
  }
  [[nodiscard]] T* get() const noexcept { return p_; }
  [[nodiscard]] T* detach() noexcept { return std::exchange(p_, nullptr); }
  T* operator->() const noexcept { return p_; }
  T& operator*() const noexcept { return *p_; }
  explicit operator bool() const noexcept { return p_ != nullptr; }
  friend bool operator==(const ref& a, const ref& b) noexcept { return a.p_ == b.p_; }

 private:
  T* p_ = nullptr;
};

/// A block of bytes preceded by a reference count. Its creator may write to a region until a slice
/// of that region is shared; after that, the region is never written again.
class buffer {
 public:
  /// Receives a buffer when its last reference is dropped; typically a pool. Called on any thread.
  class recycler {
   public:
    virtual void recycle(buffer* b) noexcept = 0;

   protected:
    ~recycler() = default;
  };

  /// Buffers of at least this size are freed on a separate thread. The kernel takes 40 ms to free a
  /// 600 MiB snapshot, and the thread that drops the last reference may have requests to serve.
  static constexpr std::size_t huge_bytes = 16 * limits::MiB;

  /// Allocates a buffer on the heap. It is freed when the last reference is dropped.
  [[nodiscard]] static ref<buffer> make(std::size_t capacity) {
    return ref<buffer>::adopt(create(capacity, capacity < huge_bytes ? nullptr : huge_recycler()));
  }
  /// Like make(), but allocates from the block pool. Use it only for short-lived data such as an
  /// answer or a header, because block sizes are rounded up to powers of two.
  [[nodiscard]] static ref<buffer> make_pooled(std::size_t capacity);
  /// Allocates a buffer with one reference for a pool. It is returned to `home` instead of being
  /// freed.
  [[nodiscard]] static buffer* create(std::size_t capacity, recycler* home) {
    CHECK_LE(capacity, std::size_t{UINT32_MAX});
    void* memory = ::operator new(sizeof(buffer) + capacity);
    return new (memory) buffer(static_cast<std::uint32_t>(capacity), home);
  }
  /// Frees a buffer that a pool owns (its count must be zero).
  static void destroy(buffer* b) noexcept {
    b->~buffer();
    ::operator delete(b);
  }
  /// For pools: reactivates a recycled buffer, with one reference.
  static ref<buffer> revive(buffer* b) noexcept {
    b->count_.store(1, std::memory_order_relaxed);
    return ref<buffer>::adopt(b);
  }

  buffer(const buffer&) = delete;
  buffer& operator=(const buffer&) = delete;

  [[nodiscard]] std::byte* data() noexcept { return reinterpret_cast<std::byte*>(this + 1); }
  [[nodiscard]] const std::byte* data() const noexcept {
    return reinterpret_cast<const std::byte*>(this + 1);
  }
  [[nodiscard]] std::size_t capacity() const noexcept { return capacity_; }
  /// True when the caller holds the only reference, so that the bytes may be written again.
  [[nodiscard]] bool unique() const noexcept { return count_.load(std::memory_order_acquire) == 1; }

  void add_ref(std::uint32_t times = 1) const noexcept {
    count_.fetch_add(times, std::memory_order_relaxed);
  }
  void release(std::uint32_t times = 1) const noexcept {
    // acq_rel: the thread that recycles must see every write made through the other references.
    if (count_.fetch_sub(times, std::memory_order_acq_rel) != times) return;
    auto* self = const_cast<buffer*>(this);
    if (home_ != nullptr)
      home_->recycle(self);
    else
      destroy(self);
  }

 private:
  class block_pool_recycler;
  class background_recycler;
  static recycler* huge_recycler() noexcept;
  buffer(std::uint32_t capacity, recycler* home) noexcept : capacity_(capacity), home_(home) {}
  ~buffer() = default;

  mutable std::atomic<std::uint32_t> count_{1};
  std::uint32_t capacity_;
  recycler* home_;
};
static_assert(sizeof(buffer) == 16);

/// A reference-counted view of immutable bytes. An empty slice may have no owner.
class slice {
 public:
  slice() noexcept = default;
  slice(ref<buffer> owner, const std::byte* data, std::size_t size) noexcept
      : owner_(std::move(owner)), data_(data), size_(static_cast<std::uint32_t>(size)) {}

  /// Copies `bytes` into a new buffer and returns a slice of it.
  [[nodiscard]] static slice copy_of(std::span<const std::byte> bytes) {
    if (bytes.empty()) return {};
    auto b = buffer::make(bytes.size());
    std::memcpy(b->data(), bytes.data(), bytes.size());
    const auto* p = b->data();
    return {std::move(b), p, bytes.size()};
  }
  [[nodiscard]] static slice copy_of(std::string_view text) {
    return copy_of(std::as_bytes(std::span{text.data(), text.size()}));
  }

  [[nodiscard]] const std::byte* data() const noexcept { return data_; }
  [[nodiscard]] std::size_t size() const noexcept { return size_; }
  [[nodiscard]] bool empty() const noexcept { return size_ == 0; }
  [[nodiscard]] std::span<const std::byte> bytes() const noexcept { return {data_, size_}; }
  [[nodiscard]] std::string_view text() const noexcept {
    return {reinterpret_cast<const char*>(data_), size_};
  }
  /// Returns a sub-slice that shares the owner. Precondition: offset + size <= this->size().
  [[nodiscard]] slice sub(std::size_t offset, std::size_t size) const {
    CHECK_LE(offset + size, std::size_t{size_});
    return {owner_, data_ + offset, size};
  }
  [[nodiscard]] const ref<buffer>& owner() const noexcept { return owner_; }
  /// Empties the slice and transfers its reference to the caller.
  [[nodiscard]] const buffer* detach() noexcept {
    data_ = nullptr;
    size_ = 0;
    return owner_.detach();
  }

  friend bool operator==(const slice& a, const slice& b) noexcept { return a.text() == b.text(); }

 private:
  ref<buffer> owner_;
  const std::byte* data_ = nullptr;
  std::uint32_t size_ = 0;
};

/// Batches reference count updates: consecutive references to the same buffer become one atomic
/// operation, which matters because other threads often update the same counter. `Count` is
/// &buffer::release, or &buffer::add_ref for copies of slices that outlive this object.
template <auto Count>
class refcount_batch {
 public:
  refcount_batch() = default;
  refcount_batch(const refcount_batch&) = delete;
  refcount_batch& operator=(const refcount_batch&) = delete;
  ~refcount_batch() { count(); }

  void add(const buffer* b) noexcept {
    if (b != owner_) count();
    owner_ = b;
    ++times_;
  }

 private:
  void count() noexcept {
    if (owner_ != nullptr) (owner_->*Count)(times_);
    times_ = 0;
  }

  const buffer* owner_ = nullptr;
  std::uint32_t times_ = 0;
};

}  // namespace blixard

// Caches zstd contexts: each thread keeps one for compression and one for decompression.
//
// Creating a context for every snapshot is expensive if snapshots are only a few kilobytes. It
// allocates memory, clears tables and runs CPUID, which in a virtual machine traps to the host and
// takes tens of microseconds. A reused context avoids that and produces the same output. If the
// cached context is in use, a second one is created; it is cached on release if the cache is empty.
#pragma once

#include <zstd.h>

#include <memory>
#include <utility>

#include "messages/check.hpp"

namespace blixard::storage {

struct free_zstd {
  void operator()(ZSTD_CCtx* c) const noexcept { ZSTD_freeCCtx(c); }
  void operator()(ZSTD_DCtx* c) const noexcept { ZSTD_freeDCtx(c); }
};

/// Borrows a reset context. The destructor returns it to the cache of the thread that runs the
/// destructor.
template <class Context>
class pooled_context {
 public:
  pooled_context() : context_(std::exchange(spare(), nullptr)) {
    if (!context_) context_.reset(make(static_cast<Context*>(nullptr)));
    CHECK(context_ != nullptr);
  }
  pooled_context(const pooled_context&) = delete;
  pooled_context& operator=(const pooled_context&) = delete;
  ~pooled_context() {
    if (!spare() && renew(context_.get())) spare() = std::move(context_);
  }
  [[nodiscard]] Context* get() const noexcept { return context_.get(); }

 private:
  using owner = std::unique_ptr<Context, free_zstd>;
  static owner& spare() noexcept {
    thread_local owner one;
    return one;
  }
  static ZSTD_CCtx* make(ZSTD_CCtx*) { return ZSTD_createCCtx(); }
  static ZSTD_DCtx* make(ZSTD_DCtx*) { return ZSTD_createDCtx(); }
  static bool renew(ZSTD_CCtx* c) {
    return ZSTD_isError(ZSTD_CCtx_reset(c, ZSTD_reset_session_and_parameters)) == 0;
  }
  static bool renew(ZSTD_DCtx* c) {
    return ZSTD_isError(ZSTD_DCtx_reset(c, ZSTD_reset_session_and_parameters)) == 0;
  }

  owner context_;
};

using pooled_compressor = pooled_context<ZSTD_CCtx>;
using pooled_decompressor = pooled_context<ZSTD_DCtx>;

}  // namespace blixard::storage

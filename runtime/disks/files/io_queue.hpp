// Runs file operations concurrently, without blocking the thread that submits them.
//
// Reads, writes and syncs go to io_uring. Where the kernel has none or forbids it, they run on a
// pool of threads, as all other blocking work does. One thread calls all member functions. In a
// steady state, nothing is allocated.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <span>
#include <vector>
#include "runtime/base/os/worker.hpp"

struct io_uring;

namespace blixard::disks {

class io_queue {
 public:
  static constexpr std::size_t threads_max = 16;

  struct transfer {
    enum class kind : std::uint8_t { read, write, sync };
    kind what = kind::sync;
    int fd = -1;
    std::uint64_t offset = 0;
    std::span<std::byte> bytes = {};
  };
  struct result {
    std::uint32_t tag = 0;
    int code = 0;  // an errno value; 0 if all bytes were transferred
  };

  /// Each operation has a tag below `tags`, which is in use until its result is taken. `wake` is an
  /// eventfd, which is signalled when a thread has a result.
  io_queue(std::uint32_t tags, int wake, bool may_use_uring = true);
  /// Waits for the operations that have started, because they use the caller's buffers.
  ~io_queue();
  io_queue(const io_queue&) = delete;
  io_queue& operator=(const io_queue&) = delete;

  void submit(std::uint32_t tag, const transfer& what);
  /// Runs `work` on a thread, or here if none starts. It returns an errno value, or 0.
  void run(std::uint32_t tag, std::function<int()> work);
  /// Passes the submitted operations to the kernel. Returns false if the kernel is short of memory;
  /// call it again soon.
  bool flush();

  /// Becomes readable when io_uring has a result. -1 if io_uring is not used.
  [[nodiscard]] int fd() const noexcept;
  /// Returns the number of operations whose results have not been taken.
  [[nodiscard]] std::size_t in_flight() const noexcept { return in_flight_; }
  /// Replaces the contents of `into` with the results that have arrived.
  void take_results(std::vector<result>& into);

 private:
  void submit_to_uring(std::uint32_t tag);
  void take_from_uring(std::vector<result>& into);
  void run_task(std::uint32_t tag);

  const int wake_;
  std::vector<transfer> transfers_;  // by tag: what is left to transfer
  std::size_t in_flight_ = 0;
  std::unique_ptr<io_uring> uring_;
  std::size_t in_uring_ = 0;

  std::vector<std::function<int()>> tasks_;  // by tag, so that the worker's jobs stay small
  std::mutex mutex_;                         // protects results_
  std::vector<result> results_;
  worker worker_;
};

}  // namespace blixard::disks

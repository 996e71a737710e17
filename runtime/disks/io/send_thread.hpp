// Encrypts and sends large writes for one link, so that the relay's thread does not do that for
// each replica in turn. Small requests stay on that thread, because a handover costs more than they
// do.
//
//   owner's thread   lend() ─► send(), wake() ...    collect(), next() ...    owns the stream
//                      ▼         ▼                        ▲                     ▲
//   this thread      writes the queue, and reads the replies ─► all is sent, and a reply came
//
// A TLS stream cannot be used by two threads, so this one borrows it for both directions. It checks
// the fence before each `step_bytes`, and so stops even if the owner's thread is blocked.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <mutex>
#include <optional>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "messages/limits.hpp"
#include "messages/unique_fd.hpp"
#include "runtime/base/os/worker.hpp"
#include "runtime/disks/io/message_stream.hpp"

namespace blixard::disks {

/// Only the owner's thread may call the member functions.
class send_thread {
 public:
  static constexpr std::size_t step_bytes = 256 * limits::KiB;
  /// The stream goes back to its owner if this much of the replies has not been collected.
  static constexpr std::size_t uncollected_max_bytes = limits::MiB;

  /// `scratch` is that of the owner's thread. Nothing is sent while `is_frozen` is set.
  send_thread(message_stream& stream, net::tls_scratch& scratch,
              const std::atomic<bool>& is_frozen);
  ~send_thread();
  send_thread(const send_thread&) = delete;
  send_thread& operator=(const send_thread&) = delete;

  /// Passes the stream to the thread. Returns false if none is available. Precondition: all
  /// complete messages have been taken from the stream.
  [[nodiscard]] bool lend();
  /// While this is true, the owner must not use the stream.
  [[nodiscard]] bool has_stream() const noexcept { return has_stream_; }
  /// Queues a message behind the stream's, until wake(). Precondition: has_stream().
  void send(const message& m, slice body, std::optional<std::uint32_t> crc);
  [[nodiscard]] bool wants_wake() const noexcept { return wants_wake_; }
  void wake();
  /// Waits until the thread has ended its current step. The next collect() gets the stream back.
  void recall();

  /// Becomes readable when collect() has something to do.
  [[nodiscard]] int fd() const noexcept { return collectable_.get(); }
  /// Takes the replies, and the stream if the thread is done. Then call next() until it returns
  /// nothing. Errors: those of the stream.
  [[nodiscard]] tl::expected<void, error> collect();
  [[nodiscard]] std::optional<message_stream::received> next() noexcept;

 private:
  struct queued {
    message head;
    slice body;
    std::optional<std::uint32_t> crc;
  };

  void run();
  [[nodiscard]] tl::expected<bool, error> step();
  [[nodiscard]] tl::expected<bool, error> read_replies();
  void pass_requests_on();

  message_stream& stream_;
  net::tls_scratch& owners_scratch_;
  const std::atomic<bool>& is_frozen_;
  const unique_fd collectable_;
  net::tls_scratch scratch_;

  // Only the owner's thread uses these.
  bool has_stream_ = false;
  bool wants_wake_ = false;
  std::vector<queued> collected_;
  std::size_t next_ = 0;  // in collected_

  std::mutex mutex_;  // protects the members below
  std::vector<queued> requests_;
  std::vector<queued> replies_;
  std::size_t reply_bytes_ = 0;
  bool is_recalled_ = false;
  std::optional<tl::expected<void, error>> outcome_;  // set when the thread is done with the stream

  worker thread_{"blixard-send", {.queued = 1}};
};

}  // namespace blixard::disks

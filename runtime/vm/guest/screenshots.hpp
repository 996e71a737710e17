// Takes screenshots of one VM with QEMU's `screendump`, and returns the PNG files in chunks.
//
// A screenshot is never older than its request. The guest stalls while QEMU encodes one, so
// screenshots are at least pause_ms apart, and all requests in between share the next one. A
// screenshot that needs several chunks is kept for a while as an open, unlinked file. The caller
// supplies the time.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <string>
#include <tl/expected.hpp>
#include <utility>
#include <vector>

#include "messages/unique_fd.hpp"
#include "runtime/guard/shared/machine_shape.hpp"
#include "runtime/vm/guest/screen_budget.hpp"
#include "runtime/vm/guest/screen_viewers.hpp"

namespace blixard::vm {

class screenshots {
 public:
  static constexpr std::size_t waiting_max = 64;
  static constexpr std::size_t kept_max = 8;
  static constexpr std::uint64_t kept_ms = 30'000;  // counted from the last request for a chunk
  static constexpr std::uint64_t pause_ms = 250;
  /// Relative to QEMU's working directory, and in name_of::screenshots.
  static constexpr const char* file_name = "screenshots/screen.png";

  /// `directory` is QEMU's working directory. `execute` must call its handlers before this object
  /// is destroyed.
  screenshots(screen_budget& budget, std::string directory, qmp_execute execute)
      : budget_(budget), directory_(std::move(directory)), execute_(std::move(execute)) {}

  /// Handles a PICTURE request. Errors: overloaded, conflict (the screenshot has expired), and
  /// QEMU's errors.
  void handle_request(const pb::ScreenCall& call, screen_handler done, std::uint64_t now_ms);
  /// Call this after QEMU has responded, and at the deadline.
  void work(std::uint64_t now_ms);
  /// Fails all waiting requests and drops all screenshots.
  void close_all();
  /// Returns nullopt if nothing is scheduled.
  [[nodiscard]] std::optional<std::uint64_t> deadline() const;

 private:
  struct screenshot {
    std::uint64_t id = 0;
    unique_fd file;
    std::uint64_t bytes = 0;
    std::uint64_t expires_ms = 0;
  };

  [[nodiscard]] tl::expected<screenshot, error> open_dump() const;
  void deliver(tl::expected<screenshot, error> made, std::uint64_t now_ms);
  [[nodiscard]] tl::expected<pb::ScreenPiece, error> chunk_of(const screenshot& p,
                                                              std::uint64_t offset,
                                                              std::uint64_t now_ms);

  screen_budget& budget_;
  const std::string directory_;
  const qmp_execute execute_;
  std::vector<screen_handler> waiting_;  // requests for the next dump
  std::vector<screen_handler>
      in_progress_;  // requests for the dump in progress; empty if there is none
  /// The finished dump, until work() delivers it.
  std::optional<tl::expected<screenshot, error>> finished_dump_;
  std::uint64_t not_before_ms_ = 0;
  std::deque<screenshot> cached_;
};

}  // namespace blixard::vm

// Limits the screen data that all VMs of a node may have in flight together.
//
// Screen data shares a connection with heartbeats and leases. Those have priority, but cannot
// overtake data that the kernel or the network has already accepted, so that amount is kept small.
// Each chunk gets half of the remaining budget: a single viewer gets full chunks, and busy viewers
// converge on equal shares. No viewer waits for another. When the budget is used up, chunks become
// tiny, and their number is bounded. The caller supplies the time.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <tl/expected.hpp>
#include <vector>

#include "messages/domain/vm_screen.hpp"
#include "messages/errc.hpp"

namespace blixard::vm {

class screen_budget {
 public:
  /// This takes 52 ms at 20 Mbit/s; a heartbeat may be up to 100 ms late.
  static constexpr std::size_t bytes_max = 2 * screen_chunk_bytes;
  /// The smallest chunk size, which is granted even beyond `bytes_max`.
  static constexpr std::size_t chunk_min_bytes = 512;
  /// An unacknowledged chunk counts as in flight for this long. After that, it is assumed to have
  /// reached a slow client.
  static constexpr std::uint64_t in_flight_ms = 500;
  static constexpr std::size_t viewers_max = 32;
  /// New screenshots are rejected once the waiting requests and in-flight chunks reach this number.
  static constexpr std::size_t callers_max = 128;

  /// A slot stays taken until its last copy is destroyed. It may outlive the budget.
  using slot = std::shared_ptr<const void>;

  /// These two reserve a slot. Errors: overloaded.
  [[nodiscard]] tl::expected<slot, error> reserve_viewer_slot() const;
  [[nodiscard]] tl::expected<slot, error> reserve_screenshot_slot(std::uint64_t now_ms);

  /// Reserves budget for a request to send `wanted` bytes at `offset` of the viewer or screenshot
  /// `id`. Returns how many of them may be sent now, which is 0 only if `wanted` is 0.
  [[nodiscard]] std::size_t reserve(std::uint64_t id, std::uint64_t offset, std::size_t wanted,
                                    std::uint64_t now_ms);
  /// Records that a client has received the chunk that ends at `offset`.
  void acknowledge(std::uint64_t id, std::uint64_t offset);

 private:
  struct chunk {
    std::uint64_t id = 0;
    std::uint64_t end = 0;
    std::size_t bytes = 0;
    std::uint64_t sent_ms = 0;
  };

  void drop_expired_chunks(std::uint64_t now_ms);

  const slot viewers_ = std::make_shared<char>();  // each copy of the pointer is one viewer
  const slot waiting_ = std::make_shared<char>();  // each copy is one screenshot request
  std::vector<chunk> in_flight_;
};

}  // namespace blixard::vm

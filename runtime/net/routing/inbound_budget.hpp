// Limits the total memory held by client requests on this node. The budget is half of --memory-cap;
// the other half is for output queues. It has three uses:
//
//   partial_frames   partly received bodies, charged at their full size
//   requests      admitted and not yet answered: queued, waiting for a leader, or forwarded
//   held          requests forwarded by other nodes that are waiting here for a leader
//
// Credits, connection limits and lanes bound the number of items, but an item can be a few bytes or
// several megabytes, so a limit in bytes is needed too. Partial frames may use at most half of the
// budget, so that they cannot crowd out complete requests. A use that holds nothing is granted one
// item of any size, so that no item is refused forever.
//
// Raft traffic is not charged, so clients can never cause a peer to be refused.
//
// Owner thread only; any thread may read the counters.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>

#include "messages/check.hpp"
#include "runtime/net/routing/counter.hpp"

namespace blixard::routing {

enum class inbound_use : std::uint8_t { partial_frames, requests, held };
inline constexpr std::size_t inbound_use_count = 3;

class inbound_budget {
 public:
  explicit inbound_budget(std::size_t max_bytes) noexcept : max_bytes_(max_bytes) {}

  /// Charges `bytes` to a use. Returns false, and counts a refusal, if they do not fit.
  [[nodiscard]] bool take(inbound_use use, std::size_t bytes) noexcept {
    auto& u = of(use);
    const auto own_max = use == inbound_use::partial_frames ? max_bytes_ / 2 : max_bytes_;
    const auto own = u.bytes.get();
    const bool fits = own + bytes <= own_max && used_ + bytes <= max_bytes_;
    if (!fits && own != 0) {
      u.refused.add();
      return false;
    }
    u.bytes.add(bytes);
    used_ += bytes;
    return true;
  }
  /// Releases bytes charged by `take`. Call exactly once per successful `take`.
  void give_back(inbound_use use, std::size_t bytes) noexcept {
    CHECK_GE(of(use).bytes.get(), bytes);
    of(use).bytes.sub(bytes);
    used_ -= bytes;
  }

  [[nodiscard]] std::size_t max_bytes() const noexcept { return max_bytes_; }
  /// Any thread.
  [[nodiscard]] const counter& bytes(inbound_use use) const noexcept {
    return uses_[static_cast<std::size_t>(use)].bytes;
  }
  [[nodiscard]] const counter& refused(inbound_use use) const noexcept {
    return uses_[static_cast<std::size_t>(use)].refused;
  }

 private:
  struct account {
    counter bytes;
    counter refused;
  };
  [[nodiscard]] account& of(inbound_use use) noexcept {
    return uses_[static_cast<std::size_t>(use)];
  }

  const std::size_t max_bytes_;
  std::size_t used_ = 0;
  std::array<account, inbound_use_count> uses_;
};

}  // namespace blixard::routing

// What the screens of one node's VMs may have under way together.
//
// Their bytes share a connection with heartbeats and leases, which overtake all but what the kernel
// and the network have taken already. So that is kept small: each piece gets half of what is left
// of one budget. A lone viewer has whole pieces, and busy ones come to equal shares. Nobody waits
// for anybody: when the budget is spent, pieces are tiny, and their number has a bound. No clock:
// times are the owner's.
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
  /// 52 ms at 20 Mbit/s; a heartbeat may be 100 ms late.
  static constexpr std::size_t bytes_max = 2 * screen_chunk_bytes;
  /// Also beyond `bytes_max`.
  static constexpr std::size_t chunk_min_bytes = 512;
  /// A piece of which nothing is heard for so long lies with a slow client, not on the way.
  static constexpr std::uint64_t under_way_ms = 500;
  static constexpr std::size_t viewers_max = 32;
  /// No new picture beside so many requests that wait for one and pieces that are under way.
  static constexpr std::size_t callers_max = 128;

  /// Taken until its last copy is gone, which may be after the budget.
  using place = std::shared_ptr<const void>;

  /// Errors: overloaded.
  [[nodiscard]] tl::expected<place, error> admit_viewer() const;
  [[nodiscard]] tl::expected<place, error> admit_picture(std::uint64_t now_ms);

  /// How many of `wanted` bytes may be sent now, from `offset` of the viewer or picture `id`. More
  /// than 0, if `wanted` is.
  [[nodiscard]] std::size_t take(std::uint64_t id, std::uint64_t offset, std::size_t wanted,
                                 std::uint64_t now_ms);
  /// Somebody has what was sent up to there.
  void has_arrived(std::uint64_t id, std::uint64_t offset);

 private:
  struct piece {
    std::uint64_t id = 0;
    std::uint64_t end = 0;
    std::size_t bytes = 0;
    std::uint64_t sent_ms = 0;
  };

  void forget_old(std::uint64_t now_ms);

  const place viewers_ = std::make_shared<char>();  // each copy is one
  const place waiting_ = std::make_shared<char>();  // for pictures, likewise
  std::vector<piece> under_way_;
};

}  // namespace blixard::vm

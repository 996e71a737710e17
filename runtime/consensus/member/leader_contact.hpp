// Whether the leader answers this node's lease requests. A refusal is an answer too. Pure.
#pragma once

#include <cstdint>

namespace blixard::consensus {

/// The times that follow from the interval between two renewals of a lease.
struct contact_times {
  std::uint64_t renew_ns = 0;
  /// A longer silence is an interruption. It is shorter than a relay waits for a replica.
  [[nodiscard]] std::uint64_t gap_ns() const noexcept { return renew_ns * 8 / 5; }
  /// Contact is steady after this long without one.
  [[nodiscard]] std::uint64_t steady_ns() const noexcept { return 6 * renew_ns; }
};

class leader_contact {
 public:
  leader_contact(std::uint64_t renew_ns, std::uint64_t now_ns) noexcept
      : times_{renew_ns}, answered_ns_(now_ns) {}

  void answered(std::uint64_t now_ns) noexcept {
    if (is_silent(now_ns)) steady_from_ns_ = now_ns + times_.steady_ns();
    answered_ns_ = now_ns;
  }
  [[nodiscard]] bool is_unsteady(std::uint64_t now_ns) const noexcept {
    return is_silent(now_ns) || now_ns < steady_from_ns_;
  }
  /// Returns true if the node should send its report to the other voters now, which tells them that
  /// it is stranded (path_handover.hpp).
  [[nodiscard]] bool should_tell_voters(std::uint64_t now_ns) noexcept {
    if (!is_silent(now_ns) || now_ns - told_ns_ < times_.renew_ns / 2) return false;
    told_ns_ = now_ns;
    return true;
  }

 private:
  [[nodiscard]] bool is_silent(std::uint64_t now_ns) const noexcept {
    return now_ns - answered_ns_ > times_.gap_ns();
  }

  contact_times times_;
  std::uint64_t answered_ns_;
  std::uint64_t steady_from_ns_ = 0;
  std::uint64_t told_ns_ = 0;
};

}  // namespace blixard::consensus

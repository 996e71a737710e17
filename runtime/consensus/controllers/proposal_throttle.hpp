// Limits how often a node proposes entries about the same subject without a client request.
//
// A node reports its observations, and a leader proposes actions, until the state reflects them. If
// it never does (because two functions disagree, or a value keeps changing), the node would write
// several entries per second to every disk indefinitely. So every proposal that no client requested
// passes through this throttle. It allows a burst per subject and then backs off, until the subject
// has been idle for a while.
//
//   requested  |||||||||||||||||||||||||||||||||||||||||   each tick
//   written    ||||||||  |  |    |        |              |   burst_max, then 1 s, 2 s, ... apart
//
// A throttled caller retries on its next tick, as it would for a lost entry. A VM that a client has
// changed counts as a new subject, because it has a new generation.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <unordered_map>

namespace blixard::pb {
class Command;
class VmReport_One;
}  // namespace blixard::pb

namespace blixard::consensus {

/// The subject of an entry, and the maximum back-off between entries about it.
struct entry_subject {
  std::string name;
  std::uint64_t longest_ns = 0;
};
/// Returns the subject of a command that a node proposes.
[[nodiscard]] entry_subject subject_of(const pb::Command& c);
/// Returns the subject of one VM in a report, which can cover many VMs.
[[nodiscard]] entry_subject subject_of(const pb::VmReport_One& one);

class proposal_throttle {
 public:
  static constexpr std::uint32_t burst_max = 32;
  static constexpr std::uint64_t first_ns = 1'000'000'000;
  static constexpr std::uint64_t usual_ns = 10'000'000'000;        // default maximum back-off
  static constexpr std::uint64_t unplaceable_ns = 60'000'000'000;  // the same for failed placements
  static constexpr std::size_t subjects_max = 65'536;  // further subjects share one record

  /// Returns true if an entry may be written now, and counts it. `now_ns` can come from any
  /// monotonic clock.
  template <class What>
  [[nodiscard]] bool try_acquire(const What& what, std::uint64_t now_ns) {
    return try_acquire(subject_of(what), now_ns);
  }
  [[nodiscard]] bool try_acquire(const entry_subject& subject, std::uint64_t now_ns);
  /// Undoes try_acquire() for an entry that was not written because there was no leader.
  void undo_acquire(const entry_subject& subject);

 private:
  struct record {
    std::uint32_t written = 0;
    std::uint64_t longest_ns = 0;
    std::uint64_t pause_ns = 0;  // required delay after the last entry
    std::uint64_t written_ns = 0;
    std::uint64_t last_requested_ns = 0;
    /// Returns true if the subject has been idle long enough to be reset.
    [[nodiscard]] bool is_idle(std::uint64_t now_ns) const noexcept {
      return now_ns - last_requested_ns > 2 * longest_ns;
    }
  };
  record& find(const std::string& name, std::uint64_t now_ns);

  std::unordered_map<std::uint64_t, record> subjects_;  // keyed by the hash of the name
  std::uint64_t swept_ns_ = 0;
};

}  // namespace blixard::consensus

// How often a node writes into the log by itself, about one thing.
//
// A node says what it has seen, and a leader what is to be done, until the state agrees. Where it
// never does (two of our own functions differ, or something changes for ever) that would be
// several entries a second on all disks, for as long as it lasts. So whatever no client asked for
// passes here: some entries about one subject at once, then ever fewer, until nobody has wanted to
// write about it for a while.
//
//   wanted   |||||||||||||||||||||||||||||||||||||||||   each tick
//   written  ||||||||  |  |    |        |              |   at_once, then 1 s, 2 s, ... apart
//
// Who is refused asks again with its next tick, as for an entry that was lost. What a client's
// command has changed is another subject: the VM has a new generation.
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

/// What an entry is about, and how far apart such ones are at most.
struct entry_subject {
  std::string name;
  std::uint64_t longest_ns = 0;
};
/// Of a command that a node proposes.
[[nodiscard]] entry_subject subject_of(const pb::Command& c);
/// Of one VM in a report, which may have many.
[[nodiscard]] entry_subject subject_of(const pb::VmReport_One& one);

class proposal_throttle {
 public:
  static constexpr std::uint32_t at_once = 32;
  static constexpr std::uint64_t first_ns = 1'000'000'000;
  static constexpr std::uint64_t usual_ns = 10'000'000'000;    // longest between two entries
  static constexpr std::uint64_t verdict_ns = 60'000'000'000;  // of why a VM has no place
  static constexpr std::size_t subjects_max = 65'536;          // all others share one

  /// Whether an entry may be written now; then it counts. Times are of any monotonic clock.
  template <class What>
  [[nodiscard]] bool admits(const What& what, std::uint64_t now_ns) {
    return admits(subject_of(what), now_ns);
  }
  [[nodiscard]] bool admits(const entry_subject& subject, std::uint64_t now_ns);
  /// It was not written after all: there was no leader.
  void take_back(const entry_subject& subject);

 private:
  struct record {
    std::uint32_t written = 0;
    std::uint64_t longest_ns = 0;
    std::uint64_t pause_ns = 0;  // after the last one
    std::uint64_t written_ns = 0;
    std::uint64_t wanted_ns = 0;
    /// Nobody has wanted anything for a while.
    [[nodiscard]] bool is_over(std::uint64_t now_ns) const noexcept {
      return now_ns - wanted_ns > 2 * longest_ns;
    }
  };
  record& find(const std::string& name, std::uint64_t now_ns);

  std::unordered_map<std::uint64_t, record> subjects_;  // by the hash of their names
  std::uint64_t swept_ns_ = 0;
};

}  // namespace blixard::consensus

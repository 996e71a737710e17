// The leader's part in policies (runtime/state/rules/data/policies.hpp): it says when a date has
// come, has each sweep go on, and gives runs to nodes, for the oldest good backup first.
//
// It remembers nothing but how far it has looked. What is asked for is decided when it is applied,
// and asked for again while it is not.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "messages/buffer.hpp"
#include "runtime/state/core/hash.hpp"

namespace blixard::pb {
class Command;
}
namespace blixard::state {
class machine;
}

namespace blixard::consensus {

class policy_controller {
 public:
  static constexpr std::size_t per_look = 256;  // covers that wait for a run
  static constexpr std::uint64_t look_every_ns = 200'000'000;
  /// A clock that is put back by more was wrong. By less, the dates that it has seen do not come
  /// again.
  static constexpr std::int64_t wrong_clock_ms = 24 * std::int64_t{3'600'000};

  /// Encoded commands. To be called while this node leads.
  [[nodiscard]] std::vector<slice> due(const state::machine& m, std::int64_t unix_ms,
                                       std::uint64_t now_ns);

 private:
  void give_runs(const state::machine& m, std::int64_t unix_ms, std::vector<pb::Command>& out);

  std::uint64_t next_ns_ = 0;
  std::pair<std::int64_t, std::string> last_;  // in the line: the next look goes on behind it
  state::hash128 runs_;                        // that were under way then
};

}  // namespace blixard::consensus

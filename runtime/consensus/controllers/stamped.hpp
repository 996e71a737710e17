// Adds the time to the commands that controllers create, because the state machine reads no clock.
// From level 6 on, the leader's stamp replaces it (member/leader_clock.hpp).
#pragma once

#include <cstdint>
#include <utility>
#include <vector>

#include "messages/buffer.hpp"
#include "messages/proto.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard::consensus {

/// Sets the command's time and returns its encoding.
[[nodiscard]] inline slice stamped(pb::Command c, std::int64_t unix_ms) {
  c.set_time_ms(unix_ms);
  return to_slice(c);
}

[[nodiscard]] inline std::vector<slice> stamped(std::vector<pb::Command> all,
                                                std::int64_t unix_ms) {
  std::vector<slice> out;
  out.reserve(all.size());
  for (auto& c : all) out.push_back(stamped(std::move(c), unix_ms));
  return out;
}

}  // namespace blixard::consensus

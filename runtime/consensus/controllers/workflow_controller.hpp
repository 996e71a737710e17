// The leader's controller for workflows (runtime/state/rules/workflows/workflows.hpp). It proposes
// the beginning and the end of each step, and is the client of the steps' jobs. It remembers
// nothing that a new leader would need: starting a job again only finds the one that runs.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "messages/buffer.hpp"
#include "messages/frame.hpp"
#include "messages/ids.hpp"

namespace blixard::pb {
class Answer;
}
namespace blixard::state {
class machine;
}

namespace blixard::consensus {

/// A request to a node or to Raft. It may be lost.
struct step_request {
  request_id id;  // at least workflow_controller::first_request
  frame_kind kind;
  node_id target;  // 0 for the leader
  slice body;
};

class workflow_controller {
 public:
  /// A node's other requests have lower ids.
  static constexpr std::uint64_t first_request = 1'000;

  struct output {
    std::vector<slice> commands;
    std::vector<step_request> requests;
  };
  /// Call only on the leader.
  [[nodiscard]] output due(const state::machine& m, std::int64_t unix_ms, std::uint64_t now_ns);
  /// Returns the encoded command to propose, or an empty slice.
  [[nodiscard]] slice answered(const state::machine& m, request_id id, const pb::Answer& answer,
                               std::int64_t unix_ms);

 private:
  struct watched_step {
    std::uint32_t attempts = 0;
    std::uint64_t next_ns = 0;
    request_id request;  // the unanswered one, or 0
    std::uint64_t asked_ns = 0;
    std::optional<std::uint64_t> refused_ns;  // when Raft first refused a removal
    bool is_started = false;
  };

  std::map<std::string, watched_step> steps_;  // the active ones, by key
  std::uint64_t next_request_ = first_request;
};

}  // namespace blixard::consensus

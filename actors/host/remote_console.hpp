// Asks another node for the last that a VM printed there, for `vm logs`. A node that has gone
// silent holds nobody up for long. Ends with the answer, of which the router gives one in any case.
#pragma once

#include <caf/event_based_actor.hpp>
#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "actors/links.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard::actors {

/// Of `vm logs` without -n.
inline constexpr std::uint32_t usual_log_lines = 100;

/// The last `wanted` lines of a VM. `former` goes in front of the last start in `own`: the VM may
/// have been here before it was there. The last line of `former` says whose lines they are.
[[nodiscard]] std::vector<std::string> with_former_lines(std::vector<std::string> own,
                                                         const std::vector<std::string>& former,
                                                         std::size_t wanted);

class remote_console final : public caf::event_based_actor {
 public:
  /// Hears the lines, the oldest first; none: that node has nothing, or does not answer.
  using hearer = std::function<void(std::vector<std::string>)>;

  remote_console(caf::actor_config& config, const links& to, node_id there, pb::VmLogs wanted,
                 hearer then);

  caf::behavior make_behavior() override;

 private:
  static constexpr std::uint32_t deadline_ms = 1000;
  // Last words, and not a second console: together with what the VM prints now they fit an answer.
  static constexpr std::size_t most_bytes = 64 * 1024;

  [[nodiscard]] static std::vector<std::string> last_of(const pb::TextLines& lines);

  const links& to_;
  const node_id there_;
  const pb::VmLogs wanted_;
  const hearer then_;
};

}  // namespace blixard::actors

// A short-lived actor for `vm logs` that fetches a VM's last console output from another node. A
// short deadline limits the delay if that node is unresponsive. The router always delivers an
// answer or a timeout, and the actor then exits.
#pragma once

#include <caf/event_based_actor.hpp>
#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "actors/links.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard::actors {

/// The number of lines that `vm logs` prints without -n.
inline constexpr std::uint32_t default_log_lines = 100;

/// Merges a VM's local output (`own`) with its output from the previous node (`former`), and
/// returns the last `wanted` lines. `former` is inserted before the last start in `own`, because
/// the VM may also have run here earlier. The last line of `former` is a separator that names the
/// node.
[[nodiscard]] std::vector<std::string> merge_previous_output(std::vector<std::string> own,
                                                             const std::vector<std::string>& former,
                                                             std::size_t wanted);

class remote_console final : public caf::event_based_actor {
 public:
  /// Receives the lines, oldest first. The list is empty if that node has no output or does not
  /// respond.
  using lines_fn = std::function<void(std::vector<std::string>)>;

  remote_console(caf::actor_config& config, const links& to, node_id node, pb::VmLogs wanted,
                 lines_fn then);

  caf::behavior make_behavior() override;

 private:
  static constexpr std::uint32_t deadline_ms = 1000;
  // Only the end of the output is fetched, so that it fits into one answer together with the VM's
  // current output.
  static constexpr std::size_t max_bytes = 64 * 1024;

  [[nodiscard]] static std::vector<std::string> tail_lines(const pb::TextLines& lines);

  const links& to_;
  const node_id node_;
  const pb::VmLogs request_;
  const lines_fn on_lines_;
};

}  // namespace blixard::actors

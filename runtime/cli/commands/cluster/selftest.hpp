// `cluster selftest`: proves that the hosts work, with one small VM on each node.
//
// The test consists of ordinary commands, so it needs no support from the nodes and has only the
// caller's permissions. The VMs boot in parallel. The nodes are then tested one at a time, which
// keeps the load low. The VMs have a TTL, so the cluster deletes them even if the client is killed.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "runtime/cli/core/commands.hpp"
#include "runtime/cli/core/format.hpp"

namespace blixard::cli {

/// The I/O that the test needs.
class command_runner {
 public:
  enum class mode : std::uint8_t {
    interruptible,  // fails immediately once the user has interrupted the test
    to_the_end,     // for commands that create or delete something
  };

  virtual ~command_runner() = default;
  /// Runs a command and blocks until it has finished.
  [[nodiscard]] virtual command_result run(const invocation& command, mode how) = 0;
  [[nodiscard]] virtual bool is_interrupted() = 0;
  /// Replaces the progress line. An empty text clears it.
  virtual void show_progress(const std::string& text) = 0;
  virtual void pause_ms(std::uint32_t ms) = 0;
  [[nodiscard]] virtual std::int64_t unix_ms() = 0;
};

/// Runs the test and deletes what it has created. `run_id` makes the names of its VMs unique. The
/// result has a pb::SelftestReport, and fails with errc::invalid_state if any check has failed.
[[nodiscard]] command_result run_selftest(const invocation& inv, command_runner& runner,
                                          std::uint32_t run_id);

}  // namespace blixard::cli

// Runs renew.sh. The script is started in the source VM and waits for its input, so that no clone
// has to start a shell. If its input is closed without data, it exits without doing anything.
#pragma once

#include <span>

#include "runtime/vm/clone_tool/system.hpp"

namespace blixard::clone_tool {

inline constexpr const char* output_path = "/dev/.blixard/output";  // the script's output

/// Ignores SIGPIPE, so that a write to a closed pipe fails instead of killing this process.
void survive_broken_pipes();

class script {
 public:
  /// Starts a shell with the script text `source`, and returns once the script waits for input.
  [[nodiscard]] failure start(const char* source);
  /// Sends the input and waits for the script to exit. Works only once. On failure, returns the
  /// last line that the script printed.
  [[nodiscard]] failure run(std::span<const text> lines);

 private:
  long pid_ = -1;
  long input_ = -1;
};

}  // namespace blixard::clone_tool

// renew.sh as a process. It is started in the source and waits there for its input, so that no copy
// has to start a shell. Without input it ends, and has done nothing.
#pragma once

#include <span>

#include "runtime/vm/clone_tool/system.hpp"

namespace blixard::clone_tool {

inline constexpr const char* output_path = "/dev/.blixard/output";  // of the script

/// From now on a write to a closed pipe fails, and does not end this process.
void survive_broken_pipes();

class script {
 public:
  /// Returns when it waits.
  [[nodiscard]] failure start(const char* source);
  /// Returns when it has ended; once. Where it fails, the reason is the last line it has printed.
  [[nodiscard]] failure run(std::span<const text> lines);

 private:
  long pid_ = -1;
  long input_ = -1;
};

}  // namespace blixard::clone_tool

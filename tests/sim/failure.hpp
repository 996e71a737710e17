// The simulation's exceptions. `failure` is a violated invariant, with the name of the check and
// what it found. The others are expected ways for a node's process to stop.
#pragma once

#include <stdexcept>
#include <string>

namespace blixard::sim {

class failure : public std::runtime_error {
 public:
  failure(std::string check, const std::string& what)
      : std::runtime_error(what), check_(std::move(check)) {}
  [[nodiscard]] const std::string& check() const noexcept { return check_; }

 private:
  std::string check_;
};

/// The process exits for an expected reason, such as a disk error.
struct process_ended {
  std::string why;
};

/// The disk is empty, so the node must ask the cluster for admission before it starts.
struct not_admitted {};

/// The disk has data of two clusters, because a recovery was interrupted.
struct half_recovered {};

}  // namespace blixard::sim

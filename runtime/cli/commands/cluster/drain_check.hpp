// Whether other nodes could take VMs that are to leave theirs, and copies of disks (INTERNAL to the
// procedures).
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/procedure.hpp"

namespace blixard::cli {

class elsewhere {
 public:
  /// Of more than that the first are asked about.
  static constexpr std::size_t asked_max = 100;

  void add_vm(const pb::VmSpec& vm) { add(vm, false); }
  /// A copy of its disks, while it runs on another node.
  void add_copy(const pb::VmSpec& vm) { add(vm, true); }
  [[nodiscard]] bool empty() const noexcept { return asked_.empty(); }

  /// The next question. @pre there is one: not empty(), and take() said so.
  [[nodiscard]] task::step ask(std::uint32_t timeout_ms) const;
  /// Takes its answer. True: that was the last one.
  [[nodiscard]] bool take(const reply& r);

  /// Which of them no node can take, and why the first of them; empty: there is none.
  [[nodiscard]] std::string text() const;
  /// Nothing that was added can go.
  [[nodiscard]] bool is_stuck() const noexcept {
    return !asked_.empty() && stuck_ == asked_.size();
  }

 private:
  struct question {
    std::string tenant;
    std::string name;
    bool copy;
  };
  void add(const pb::VmSpec& vm, bool copy);

  std::vector<question> asked_;
  std::size_t answered_ = 0;
  std::size_t stuck_ = 0;
  name_list vms_;
  name_list copies_;
  std::string why_;
};

}  // namespace blixard::cli

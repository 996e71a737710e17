// What would become of VMs if nodes were added, were drained, or failed. Nothing is changed.
//
//   nodes are added ─► VMs that wait are placed ─► nodes are drained ─► nodes fail, all at once
//
// Or if a node got back the VMs that it had before its drain.
//
// VMs have their turns by priority, and each takes its room, as with the leader
// (simulated_nodes.hpp). It works on copies of the tables, in steps of one placement, so any thread
// can do it beside its other work. Disks that no VM has are looked at last, each by itself.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/condition.hpp"
#include "runtime/state/rules/cluster/simulated_nodes.hpp"

namespace blixard::state {

/// Nodes that one question adds, drains and lets fail, together.
inline constexpr int what_if_max_nodes = 1000;

/// Whether the VM, or its copy, gets where it is to be.
[[nodiscard]] bool gets_a_node(const pb::Fate& outcome) noexcept;

/// The members that vote, and whether each one answers.
class voters {
 public:
  /// O(nodes). Without eyes none is known.
  voters(const inventory& in, const eyes& see);
  [[nodiscard]] bool answers(node_id node) const;
  /// Says how many are left without the nodes of `out.off`, which names each once.
  void count(pb::Forecast& out) const;

 private:
  std::uint32_t all_ = 0;
  std::vector<node_id> answering_;  // ascending
};

class forecast {
 public:
  /// `vms`: all that concerns() is true of, or that are to come back. Precondition: the nodes that
  /// the question names are known.
  forecast(const inventory& nodes, pb::WhatIf question, std::vector<vm_ptr> vms);

  /// Whether anything can happen to the VM. The question's nodes are ascending.
  [[nodiscard]] static bool concerns(const pb::WhatIf& question, const pb::Vm& vm);

  /// One placement at most. False: that was all.
  [[nodiscard]] bool go_on();

  struct prediction {
    pb::Fate outcome;
    vm_ptr vm;  // as the state has it
  };
  /// Once, at the end: those that get no node first, then the others, each by priority.
  [[nodiscard]] std::vector<prediction> take();
  /// At the end, of a disk that no VM has. Nothing: a node that is left has it, or gets it.
  [[nodiscard]] std::optional<pb::Fate> outcome_of_disk(const pb::NamedDisk& disk) const;
  [[nodiscard]] std::span<const std::uint64_t> added() const noexcept { return added_; }

 private:
  enum class stage : std::uint8_t { back, add, wait, cordon, move, copy, fail, lose, start, done };
  struct subject {
    vm_ptr was;
    std::optional<pb::Vm> changed;
    std::optional<pb::Fate> outcome;
    bool lost_its_node = false;

    [[nodiscard]] const pb::Vm& now() const { return changed ? *changed : *was; }
    [[nodiscard]] pb::Vm& to_change() { return changed ? *changed : changed.emplace(*was); }
  };

  [[nodiscard]] std::size_t steps_of(stage s) const;
  void step(stage s, std::size_t n);
  void add(const pb::WhatIf::NewNode& node);
  void start(subject& vm);
  void move(subject& vm);
  void move_back(subject& vm);
  void move_to(subject& vm, node_id to);
  void move_copies(subject& vm);
  void lose(subject& vm);
  [[nodiscard]] pb::Fate without_node(const subject& vm, const pb::Decision& verdict) const;

  rehearsal play_;
  const pb::WhatIf question_;
  std::vector<subject> vms_;        // by priority
  std::vector<prediction> copies_;  // that stay
  std::vector<std::uint64_t> added_;
  stage stage_ = stage::back;
  std::size_t next_ = 0;  // step of the stage
};

}  // namespace blixard::state

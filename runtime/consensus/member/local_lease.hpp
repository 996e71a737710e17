// This node's side of its lease: until when it may run VMs. The leader's side, and why no VM runs
// twice, is in runtime/state/core/lease_table.hpp. Written once for the VM actor
// (actors/host/vm.hpp) and the simulator; times are by the clock of the lease page.
//
// The node asks the leader again and again; its VMs may run until the last grant's end. After it
// was declared down, what ran before must be gone before the next grant is asked for: another node
// may be running it by now.
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <optional>

#include "messages/ids.hpp"

namespace blixard::consensus {

class local_lease {
 public:
  struct pace {
    std::uint64_t usual_ns = 0;  // how long one lasts
    std::uint64_t renew_ns = 0;
  };
  /// What a leader answers.
  struct grant {
    node_id from;
    std::uint64_t incarnation = 0;
    std::uint64_t sent_ns = 0;  // as the node had asked
    std::uint64_t lease_ns = 0;
  };

  explicit local_lease(pace p) noexcept : pace_(p), least_ns_(p.usual_ns) {}

  /// What an administrator wants; 0: as long as ever.
  void usual_is(std::uint64_t ns) noexcept { pace_.usual_ns = std::max(ns, least_ns_); }

  /// The cluster has this life of the node as one that may run VMs. With a lease that still runs
  /// nothing of its own can have been placed elsewhere; without one it may.
  void begin(std::uint64_t incarnation, bool still_runs) noexcept;
  /// 0: none yet.
  [[nodiscard]] std::uint64_t incarnation() const noexcept { return incarnation_; }
  /// VMs may run here that another node has by now.
  [[nodiscard]] bool has_strangers() const noexcept { return has_strangers_; }
  void strangers_are_gone() noexcept { has_strangers_ = false; }

  /// Whether to ask `leader` now.
  [[nodiscard]] bool asks(node_id leader, std::uint64_t now_ns);
  /// Until when VMs may run; nothing where it is not for this life, or was not asked for.
  [[nodiscard]] std::optional<std::uint64_t> granted(const grant& g, std::uint64_t now_ns) const;
  /// The node stops for a moment: it takes as long a lease as it is given.
  void hold_longer() noexcept;
  [[nodiscard]] bool holds_longer() const noexcept { return stops_; }

 private:
  /// Only who was asked grants, and the lease counts from then. Those of the time that a lease
  /// lasts: an older one's grant would be over.
  struct question {
    node_id leader;
    std::uint64_t sent_ns = 0;
  };

  pace pace_;
  std::uint64_t least_ns_;
  std::uint64_t incarnation_ = 0;
  bool has_strangers_ = true;
  bool stops_ = false;
  std::uint64_t renewed_ns_ = 0;
  std::deque<question> asked_;
};

}  // namespace blixard::consensus

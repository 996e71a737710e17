// This node as one of those that the replicated state knows: what it tells the cluster about
// itself, and what a leader says for all of them. Pure: commands come out, encoded; what became of
// them shows in the state.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "messages/buffer.hpp"
#include "messages/failover.hpp"
#include "messages/ids.hpp"

namespace blixard::pb {
class Command;
class Node;
}  // namespace blixard::pb
namespace blixard::state {
class machine;
}

namespace blixard::consensus {

class registration {
 public:
  struct pace {
    std::uint64_t usual_lease_ns = 0;
    /// That a cluster may give whose settings nobody here knows.
    std::uint64_t longest_lease_ns =
        static_cast<std::uint64_t>(std::chrono::nanoseconds(limits::longest_lease).count());
    std::uint64_t register_ns = 2'000'000'000;  // what was not heard is said again after so long
    std::uint64_t report_ns = 1'000'000'000;
  };
  /// What the node finds around it.
  struct moment {
    std::uint64_t now_ns = 0;
    std::uint64_t boottime_ns = 0;
    std::int64_t unix_ms = 0;
    cluster_id cluster;
    std::uint64_t lease_ends_ns = 0;  // by boottime; 0: it has none
    bool disk_full = false;
    bool read_only = false;             // with disk_full: there is space, and it cannot be written
    std::int64_t certificate_ends = 0;  // unix time; 0: it has none
    std::string
        guest_missing;  // why VMs that name nothing to boot cannot run here; empty: they can
    std::string network_reason;                 // why its network is what it is
    std::vector<std::string> network_problems;  // what others on its host have in the way
  };

  /// `self`: id, name, address, capacity, backends, labels, version, disk.
  registration(std::shared_ptr<const pb::Node> self, pace p) : self_(std::move(self)), pace_(p) {}

  /// The state's nodes have changed. True: from now on it has this life of the node as one that can
  /// take VMs.
  bool follow(const state::machine& m);
  /// The state was replaced: follow() says anew how things are.
  void forget() noexcept { registered_ = false; }
  [[nodiscard]] bool registered() const noexcept { return registered_; }
  /// That the cluster knows this process by; 0: none yet.
  [[nodiscard]] std::uint64_t incarnation() const noexcept { return incarnation_; }

  // Each gives an encoded command; empty: there is nothing to say.
  [[nodiscard]] slice register_node(const state::machine& m, const moment& at);
  [[nodiscard]] slice disk_report(const state::machine& m, const moment& at);
  /// The node stops for a moment, and its VMs should outlive that. Only a life that the state knows
  /// may ask, and it registers no more: an entry on its way that says less would let others take
  /// its VMs too early (runtime/state/core/lease_table.hpp). `evacuate`: pb::Node.evacuating.
  [[nodiscard]] slice longer_lease(std::uint32_t seconds, const moment& at, bool evacuate = false);
  /// Nothing runs here any more: as a leader would say, once the lease has ended.
  [[nodiscard]] slice departure(const moment& at);
  /// For a leader: once all members' programs know them, the newer rules hold. `vouched`:
  /// witnesses, which do not register, of whom that is known.
  [[nodiscard]] slice level(const state::machine& m, std::span<const std::uint64_t> vouched,
                            const moment& at);

 private:
  [[nodiscard]] std::uint32_t former_lease_seconds(const moment& at,
                                                   std::uint32_t usual_seconds) const noexcept;

  std::shared_ptr<const pb::Node> self_;
  pace pace_;
  std::uint64_t incarnation_ = 0;
  bool registered_ = false;
  bool stops_ = false;
  std::uint64_t register_sent_ns_ = 0;
  std::uint64_t disk_sent_ns_ = 0;
  std::uint64_t level_sent_ns_ = 0;
};

}  // namespace blixard::consensus

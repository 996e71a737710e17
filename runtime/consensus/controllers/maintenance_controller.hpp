// What the leader sees to as time passes: VMs leave the trash, and copies of disks are compared.
//
// A VM leaves the trash when its time is over, or, the oldest first, when a node has promised the
// space that its files take to other VMs. A regular comparison begins only where no other one is
// under way on any node that it reads, so that it takes little from the guests.
//
// All are looked at in turns, so many at a time (replica_controller.hpp). What is asked for is
// decided when it is applied, and asked for again while it is not.
#pragma once

#include <cstdint>
#include <string>
#include <unordered_map>
#include <vector>

#include "messages/buffer.hpp"
#include "messages/ids.hpp"

namespace blixard::pb {
class Command;
}
namespace blixard::state {
class machine;
}

namespace blixard::consensus {

class maintenance_controller {
 public:
  static constexpr std::size_t per_look = 256;  // VMs, and VMs in the trash
  static constexpr std::uint64_t look_every_ns = 500'000'000;

  /// Encoded commands. To be called while this node leads.
  [[nodiscard]] std::vector<slice> due(const state::machine& m, std::int64_t unix_ms,
                                       std::uint64_t now_ns);

 private:
  void empty_trash(const state::machine& m, std::int64_t unix_ms, std::vector<pb::Command>& out);
  void compare_copies(const state::machine& m, std::int64_t unix_ms, std::vector<pb::Command>& out);

  std::uint64_t next_ns_ = 0;
  std::string last_deleted_;  // where the next look goes on
  vm_id last_vm_;
  std::uint64_t turn_ = 0;                           // through all VMs
  std::unordered_map<node_id, std::uint64_t> busy_;  // the last turn in which it compared
};

}  // namespace blixard::consensus

// May one host fail? For each node that has VMs, the forecast (forecast.hpp) that it alone fails.
//
// Each VM is on one node, so each is placed once: a survey costs one scan of the nodes per VM
// without a disk, and next to nothing per VM with one. It is made in steps, from copies of the
// tables, and can be shown for as long as there is no newer one.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/permissions.hpp"
#include "runtime/state/rules/cluster/forecast.hpp"
#include "runtime/state/tables/host_view.hpp"

namespace blixard::state {

class survey {
 public:
  /// Of the VMs that would wait: so many are remembered, and so many are named in one answer, of
  /// one node and of all.
  static constexpr std::size_t kept_max = 10'000;
  static constexpr int named_max_per_node = 20;
  static constexpr int named_max = 200;

  /// `index`: of that state.
  survey(const host_view& of, log_index index);

  /// One placement at most. False: it is whole.
  [[nodiscard]] bool go_on();

  /// Whether it would come out the same of that state. O(1).
  [[nodiscard]] bool is_of(const host_view& state) const noexcept;
  /// As pb::Reserve's.
  [[nodiscard]] std::uint64_t vms_without_reserve() const noexcept { return without_reserve_; }
  /// Of a whole one: for each node that is up in `now`, with the voters as they are seen now.
  [[nodiscard]] pb::Reserve shown(const host_view& now, const eyes& see,
                                  const permissions& caller) const;

 private:
  struct of_node {
    std::vector<vm_ptr> vms;  // until its turn
    std::array<std::uint64_t, pb::Fate::What_ARRAYSIZE> counts{};
    std::vector<pb::Fate> waiting;
    bool truncated = false;
  };

  void gather();
  void keep(of_node& to);

  const vm_tree vms_;
  const std::shared_ptr<const inventory> nodes_;
  const log_index index_;
  std::optional<vm_id> next_vm_ = vm_id{};  // where gather() goes on; nothing: it has all
  std::map<node_id, of_node> by_node_;
  node_id failing_;  // the node of the latest forecast
  std::optional<forecast> forecast_;
  std::size_t kept_ = 0;
  std::uint64_t without_reserve_ = 0;
};

}  // namespace blixard::state

// What hosts carry out of the replicated state: the VMs, the nodes, and what is between them.
//
// One immutable copy, taken in O(1): it shares everything with the machine until that is changed
// (cow_tree.hpp). What has changed since another copy is found by comparing the two.
#pragma once

#include <memory>
#include <tuple>

#include "runtime/state/tables/table_list.hpp"

namespace blixard::state {

struct host_view {
  std::shared_ptr<const inventory> nodes;  // null: nothing is known yet
  vm_tree vms;
  copies_of<host_tables>::type tables;

  /// As in `view.of<rule_table>().for_each(...)`.
  template <class Table>
  [[nodiscard]] const typename Table::tree& of() const noexcept {
    return std::get<typename Table::copy>(tables).items;
  }
  /// Nothing was changed in between: O(1).
  friend bool operator==(const host_view&, const host_view&) = default;
};

}  // namespace blixard::state

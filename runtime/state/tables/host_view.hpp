// The part of the replicated state that each node applies to its host: VMs, nodes, networks,
// firewall rules and services.
//
// A view is an immutable copy, taken in O(1), that shares its data with the state machine
// (cow_tree.hpp). To find out what has changed, compare two views.
#pragma once

#include <memory>
#include <tuple>

#include "runtime/state/tables/table_list.hpp"

namespace blixard::state {

struct host_view {
  std::shared_ptr<const inventory> nodes;  // null before the first state is available
  vm_tree vms;
  vm_name_tree names;
  label_index labels;
  copies_of<host_tables>::type tables;

  /// Returns the rows of one table, as in `view.of<rule_table>().for_each(...)`.
  template <class Table>
  [[nodiscard]] const typename Table::tree& of() const noexcept {
    return std::get<typename Table::copy>(tables).items;
  }
  /// Two views are equal if nothing changed between them. O(1).
  friend bool operator==(const host_view&, const host_view&) = default;
};

}  // namespace blixard::state

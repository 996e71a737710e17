// Shows and lists nodes, and completes their ids and names.
#pragma once

#include <memory>
#include <string>

#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

void query_node(const machine::tables& t, const pb::NodeRef& q, const permissions& caller,
                pb::Answer& out);
[[nodiscard]] std::unique_ptr<listing> list_nodes(const machine::tables& t, const pb::Query& query,
                                                  const list_options& options);
[[nodiscard]] std::unique_ptr<listing> complete_nodes(const machine::tables& t,
                                                      const std::string& prefix,
                                                      const permissions& caller);

}  // namespace blixard::state

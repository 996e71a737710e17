// Whether this node runs a second time.
//
// A copy of a running node's data directory, or a clone of its machine, has the same id. Two
// processes with one id would acknowledge for each other what only one of them has. So a node whose
// data is a copy, or whose address has changed, first asks where its id was before. Whoever answers
// says in its hello which node it is.
#pragma once

#include <string>
#include <vector>

#include "apps/node/node_disk.hpp"

namespace blixard::apps {

struct asks_as {
  cluster_id cluster;
  tls_ptr tls;
};

/// Which node of that cluster answers there within a second; 0: none.
[[nodiscard]] node_id who_is_at(const endpoint& where, const asks_as& as);

/// Before this node listens: where it is to be reached the original may be. Error: as below.
[[nodiscard]] start_result<void> check_own_place(const node_config& config, const node_disk& disk,
                                                 const tls_ptr& tls);

/// Before this node speaks to others. `members`: as last known, itself included; `own`: where it is
/// now. Error: a process with its id runs elsewhere (exit 6).
[[nodiscard]] start_result<void> check_is_alone(const node_config& config, const node_disk& disk,
                                                const std::vector<actors::member_address>& members,
                                                const std::string& own, const tls_ptr& tls);

}  // namespace blixard::apps

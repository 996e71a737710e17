// Connects the node-state actor to the node's backup service (runtime/backups/targets/service.hpp),
// which runs on its own threads and cannot read the state.
#pragma once

#include "actors/links.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/hash.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::actors {

/// Passes this node's current backup run to the service. Also passes the targets and copies if
/// their stamp differs from `sent_stamp`.
void sync_backup_runs(const state::machine& machine, const shared_info& info,
                      state::hash128& sent_stamp);

/// Returns the answer to a StoreErrand, without its header. Never blocks. Deleted backups are
/// recorded in an audit note, even if the client has disconnected by then.
[[nodiscard]] pb::Answer answer_store_request(const state::machine& machine,
                                              const shared_info& info, const links& to,
                                              const pb::Query& q);

/// Passes the current targets to the service. Call this before serving a client, which may have set
/// a target's secrets since the last tick.
void sync_backup_targets(const state::machine& machine, const shared_info& info);

}  // namespace blixard::actors

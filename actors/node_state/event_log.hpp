// Copies the cluster's events to this node's log, so that an operator can follow a VM's start,
// migration, backup or failover in the journal. A node logs the events that concern it, and the
// leader logs all.
#pragma once

#include <cstdint>

#include "messages/ids.hpp"
#include "runtime/base/os/log.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::actors {

class event_log {
 public:
  /// The rest of a burst is skipped, so that logging cannot slow the node down.
  static constexpr std::uint32_t events_per_tick_max = 50;

  event_log(node_id self, logger log) : self_(self), log_(std::move(log)) {}

  /// Logs the events since the last call. Those from before `is_current` was true are history.
  void tick(const state::machine& m, bool is_current, bool leads);

 private:
  const node_id self_;
  const logger log_;
  log_index last_;
};

}  // namespace blixard::actors

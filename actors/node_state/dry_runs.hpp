// Dry runs: computes the answer that a command would get by applying it to a copy of the state.
//
// A run can have many commands, so a single thread runs one at a time, off the I/O loop. The thread
// starts with the node, because the preview of a deletion must work on a host that has no more.
// Users are served round-robin.
#pragma once

#include <cstddef>
#include <mutex>
#include <optional>
#include <vector>

#include "actors/links.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/os/fair_queue.hpp"
#include "runtime/base/os/worker.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::actors {

class dry_runs {
 public:
  static constexpr std::size_t per_user_max = 64;  // enough for two multi-VM commands
  static constexpr std::size_t waiting_max = 4 * per_user_max;
  static constexpr std::size_t commands_max = 100'000;  // in all runs that are waiting

  dry_runs(const links& to, const shared_info& info) : to_(to), info_(info) {
    (void)worker_.post([] {});
  }
  /// Dry runs that are still queued get no answer.
  void stop() { worker_.stop(); }

  /// Queues the dry run in `q` (pb::Query.trial or trials); its answer is sent to the router later.
  /// Returns an error if the dry run is rejected immediately.
  [[nodiscard]] std::optional<error> begin(const origin& from, const pb::Query& q,
                                           const state::machine& machine);

 private:
  struct queued_run {
    origin from;
    std::vector<pb::Command> commands;
    bool is_list = false;  // from pb::Query.trials
    state::machine copy;
  };
  void run_next();

  const links& to_;
  const shared_info& info_;
  std::mutex lock_;
  fair_queue<queued_run> waiting_{per_user_max, waiting_max};  // guarded by lock_
  std::size_t waiting_commands_ = 0;                           // guarded by lock_
  worker worker_{"blixard-dry-run", {.queued = waiting_max + 1}};
};

}  // namespace blixard::actors

// Dry runs: what a command would be answered, found out by applying it to a copy of the state.
//
// The copy takes time and memory by the number of VMs, so one thread makes one at a time, away from
// the loop. It is started with the first dry run. Those who ask take turns.
#pragma once

#include <condition_variable>
#include <cstddef>
#include <mutex>
#include <optional>
#include <thread>

#include "actors/links.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/os/fair_queue.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::actors {

class dry_runs {
 public:
  static constexpr std::size_t of_one_name_max = 64;  // two commands for several VMs
  static constexpr std::size_t waiting_max = 4 * of_one_name_max;

  dry_runs(const links& to, const shared_info& info) : to_(to), info_(info) {}
  /// Those that wait get no answer.
  ~dry_runs();
  dry_runs(const dry_runs&) = delete;
  dry_runs& operator=(const dry_runs&) = delete;

  /// Why `q`, a pb::Query.trial, is refused at once; nothing: its answer will go to the router.
  [[nodiscard]] std::optional<error> begin(const origin& from, const pb::Query& q,
                                           const state::machine& machine);

 private:
  struct one {
    origin from;
    pb::Command command;
    state::snapshot_view view;
  };
  [[nodiscard]] std::optional<one> next();
  void work(const router_actor& router);

  const links& to_;
  const shared_info& info_;
  std::mutex lock_;
  std::condition_variable changed_;
  fair_queue<one> waiting_{of_one_name_max, waiting_max};  // under lock_
  bool ends_ = false;                                      // under lock_
  std::thread thread_;
};

}  // namespace blixard::actors

// Keeps this node's list of problems (runtime/state/rules/cluster/problems.hpp) up to date, counts
// it for Prometheus, and logs what begins and ends.
//
// A small cluster is searched on the I/O loop, also for each `cluster status`. A large one is
// searched by the planner, so that neither Raft nor the status waits for it. Searches run once a
// second, or less often if they would use more than 1 % of a CPU.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "actors/links.hpp"
#include "metrics/registry.hpp"
#include "runtime/state/rules/cluster/problems.hpp"

namespace blixard::actors {

/// One search. The node-state actor may read the results once `is_done` is set.
struct problem_job {
  problem_job(const state::machine& m, state::node_knowledge known);
  void run();

  state::problem_input input;
  std::shared_ptr<const state::problem_list> found;
  std::uint64_t spent_ns = 0;
  std::atomic<bool> is_done{false};  // writer: the thread that searches (release)
};

class problem_monitor {
 public:
  /// Problems are logged once they have lasted this long, and this many at a time.
  static constexpr std::int64_t logged_after_ms = 3000;
  static constexpr std::size_t logged_max = 50;

  problem_monitor(const links& to, const shared_info& info, const state::machine& machine);

  void tick(std::uint64_t vms_without_room);
  /// Returns null before the first search has ended, and on a witness.
  [[nodiscard]] const state::problem_list* latest() const noexcept { return latest_.get(); }
  /// Like latest(), but a small cluster's list reflects the preceding command.
  [[nodiscard]] const state::problem_list* for_status();

 private:
  void begin_search();
  void collect();
  void log_changes();

  const links& to_;
  const shared_info& info_;
  const state::machine& machine_;
  std::vector<metrics::gauge> gauges_;  // in the order of alert_kinds::all
  std::uint64_t vms_without_room_ = 0;
  std::shared_ptr<problem_job> job_;  // null unless the planner has one
  std::shared_ptr<const state::problem_list> latest_;
  bool is_small_ = true;
  std::uint64_t next_search_ns_ = 0;
  std::set<std::string> logged_;  // keys
};

}  // namespace blixard::actors

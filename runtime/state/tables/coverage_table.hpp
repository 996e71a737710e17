// The coverage table has one row for each pair of policy and VM, with the results of the policy's
// runs (policies.hpp). It also maintains the queue of pending runs, the set of VMs with problems
// and the counts per policy, so that callers need not scan the rows.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "runtime/state/core/cow_map.hpp"
#include "runtime/state/tables/named_table.hpp"

namespace blixard::state {

const rule_set& coverage_rules();

class coverage_table {
 public:
  using rows = named_table<pb::Cover, &pb::Cover::key, coverage_rules>;
  /// A position in the queue: the time of the last successful run, and the row's key. The VM that
  /// has waited longest comes first. VMs whose last attempt hit its time limit come last.
  using queue_key = std::pair<std::int64_t, std::string>;
  /// Totals over the VMs of one policy.
  struct tally {
    pb::Policy::Counts counts;
    cow_set<std::string> problem_rows;  // keys of the rows with a problem
  };

  [[nodiscard]] const pb::Cover* find(std::string_view key) const { return rows_.find(key); }
  [[nodiscard]] const rows::tree& items() const noexcept { return rows_.items(); }
  void put(pb::Cover row);
  void erase(const std::string& key);

  /// Returns the rows whose run is pending or in progress, in queue order.
  [[nodiscard]] const cow_set<queue_key>& queue() const noexcept { return queue_; }
  [[nodiscard]] const tally& of(std::string_view policy) const;

  // The table interface (table.hpp).
  using copy = rows::copy;
  [[nodiscard]] copy frozen() const { return rows_.frozen(); }
  [[nodiscard]] restored restore(const pb::SnapshotRecord& record);
  [[nodiscard]] hash128 sum() const noexcept { return rows_.sum(); }
  [[nodiscard]] hash128 sum_from_scratch() const { return rows_.sum_from_scratch(); }
  [[nodiscard]] std::uint64_t stored_bytes() const noexcept { return rows_.stored_bytes(); }
  [[nodiscard]] static std::vector<const rule_set*> rule_sets() { return rows::rule_sets(); }

 private:
  void count(const pb::Cover& row, bool is_added);

  rows rows_;
  cow_set<queue_key> queue_;
  std::map<std::string, tally, std::less<>> tallies_;
};

[[nodiscard]] std::string cover_key(std::string_view policy, std::uint64_t vm);
[[nodiscard]] pb::Cover::Standing status_of(const pb::Cover& row) noexcept;
/// Returns true if the row is late or failing, or its last test failed or could not be tried.
[[nodiscard]] bool has_problem(const pb::Cover& row) noexcept;

}  // namespace blixard::state

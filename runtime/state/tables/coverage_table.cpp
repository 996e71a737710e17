// See coverage_table.hpp.
#include "runtime/state/tables/coverage_table.hpp"
#include "messages/domain/object_keys.hpp"
#include "runtime/state/core/text.hpp"

#include <algorithm>
#include <limits>

namespace blixard::state {
namespace {

/// If rows were ordered only by their last successful run, a VM whose backup target hangs would be
/// first on its node every night.
coverage_table::queue_key queue_position(const pb::Cover& row) {
  constexpr auto behind_all = std::numeric_limits<std::int64_t>::max() / 2;
  if (row.failure().code() != pb::Why::RUN_OVERDUE) return {row.good_ms(), row.key()};
  return {behind_all + std::min(row.failed_ms(), behind_all), row.key()};
}

}  // namespace

std::string cover_key(std::string_view policy, std::uint64_t vm) {
  return std::string{policy} + '/' + task_key(vm);
}

pb::Cover::Standing status_of(const pb::Cover& row) noexcept {
  if (row.late_ms() != 0) return pb::Cover::LATE;
  if (row.has_failure()) return pb::Cover::FAILING;
  if (row.good_id() == 0 && row.good_ms() == 0) return pb::Cover::NEVER;
  return row.is_local() ? pb::Cover::LOCAL : pb::Cover::GOOD;
}

bool has_problem(const pb::Cover& row) noexcept {
  return row.late_ms() != 0 || row.has_failure() || row.has_untried() ||
         row.test().verdict() == pb::BackupTest::FAILED;
}

void coverage_table::put(pb::Cover row) {
  if (const auto* old = rows_.find(row.key())) count(*old, false);
  count(row, true);
  rows_.put(std::move(row));
}

void coverage_table::erase(const std::string& key) {
  if (const auto* old = rows_.find(key)) count(*old, false);
  rows_.erase(key);
}

const coverage_table::tally& coverage_table::of(std::string_view policy) const {
  static const tally none;
  const auto it = tallies_.find(policy);
  return it == tallies_.end() ? none : it->second;
}

restored coverage_table::restore(const pb::SnapshotRecord& record) {
  const auto outcome = rows_.restore(record);
  if (outcome == restored::yes) count(record.cover(), true);
  return outcome;
}

void coverage_table::count(const pb::Cover& row, bool is_added) {
  const auto update_set = [is_added](auto& set, const auto& item) {
    if (is_added)
      set.put(item);
    else
      set.erase(item);
  };
  const bool wants_run = row.owed() || row.asked() != 0;
  if (wants_run || row.test_owed()) update_set(queue_, queue_position(row));
  if (row.vm_id() == 0) return;

  const auto changed = [is_added](std::uint64_t n, bool counts) {
    return !counts ? n : is_added ? n + 1 : n - 1;
  };
  auto& [n, problem_rows] = tallies_[policy_key_of(row)];
  const auto standing = status_of(row);
  n.set_never(changed(n.never(), standing == pb::Cover::NEVER));
  n.set_good(changed(n.good(), standing == pb::Cover::GOOD));
  n.set_local(changed(n.local(), standing == pb::Cover::LOCAL));
  n.set_failing(changed(n.failing(), standing == pb::Cover::FAILING));
  n.set_late(changed(n.late(), standing == pb::Cover::LATE));
  n.set_failed_tests(changed(n.failed_tests(), row.test().verdict() == pb::BackupTest::FAILED));
  n.set_misfits(changed(n.misfits(), !row.followed().misfit().empty()));
  n.set_owed(changed(n.owed(), wants_run));
  if (has_problem(row)) update_set(problem_rows, row.key());
  if (n.never() + n.good() + n.local() + n.failing() + n.late() == 0)
    tallies_.erase(policy_key_of(row));
}

}  // namespace blixard::state

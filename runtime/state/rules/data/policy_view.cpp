// See policy_view.hpp.
#include "runtime/state/rules/data/policy_view.hpp"

#include "runtime/state/rules/cluster/tasks.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

policy_view machine::policies() const noexcept { return policy_view{*t_}; }

const pb::Run* policy_view::run_on(node_id node) const {
  return std::get<run_table>(t_.all).find(task_key(node.value()));
}

bool policy_view::is_cancelled(const pb::Run& run) const {
  const auto* task = std::get<task_table>(t_.all).find(task_key(run.id()));
  return run.cancelled() || (task != nullptr && task->cancelled());
}

const pb::BackupTarget* policy_view::target(std::string_view url) const {
  return std::get<target_table>(t_.all).find(url);
}

std::vector<pb::BackupTarget> policy_view::targets() const {
  std::vector<pb::BackupTarget> out;
  std::get<target_table>(t_.all).items().for_each(
      [&](const target_table::item& i) { out.push_back(*i.message); });
  return out;
}

hash128 policy_view::targets_stamp() const noexcept { return std::get<target_table>(t_.all).sum(); }

}  // namespace blixard::state

// Policies: scheduled backups, snapshots, starts and stops of VMs (apps/manual/how-to/backups.md).
//
// A *sweep* visits the VMs, a batch per log entry, to find those that a policy selects. A *coverage
// row* (pb::Cover) tracks one policy for one VM, or for the cluster state. A *run* is one attempt
// at a backup, a snapshot or a restore test.
//
//   leader ── PolicyDue ──► policy: a scheduled date is due
//   leader ── PolicySweep, repeated ──► each selected VM is started or stopped, or its coverage
//                                       row is marked as owing a run
//   leader ── RunBegin ──► run on one node ── RunEnd ──► coverage row: good or failing
//                            └─ the node is declared down or restarts ──► next attempt
//
// Only the leader reads a clock and resolves time zones; its entries carry the dates and times. It
// keeps no state of its own, so a new leader continues from the replicated state. Its proposals are
// validated when they are applied. A run's id is the log index of its RunBegin, so a late report
// from an older attempt matches nothing.
//
//   policies.cpp        client commands, permissions   policy_runs.cpp     runs
//   policy_sweep.cpp    due dates, VM selection        policy_answers.cpp  queries
//   policy_problems.cpp what has failed or was skipped
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "messages/domain/disk_as_vm.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

inline constexpr std::size_t policies_max = 100;
/// Limits for callers who are not admins of all tenants: the policies per tenant, and the number of
/// policies that stay reserved. Only such admins can create backup policies, so the others must not
/// use up the table.
inline constexpr std::size_t policies_of_a_tenant_max = 10;
inline constexpr std::size_t policies_for_admins = 20;
inline constexpr std::size_t targets_max = 100;
inline constexpr std::size_t runs_max = 256;  // concurrent runs in the whole cluster
inline constexpr std::uint32_t runs_of_a_target_max = 4;
inline constexpr std::size_t vms_of_a_sweep_max = 256;  // VMs per log entry
/// The VMs that are searched for one that a policy selects, to warn if there is none.
inline constexpr std::size_t selection_scan_max = 1024;

// ---------------------------------------------------------------- for other resources' rules

/// Runs after an entry that changed VMs, nodes, or the unattached disks with the keys `disks`.
/// Updates their coverage rows, and ends the runs of nodes that went down or restarted.
void update_policies(const command_context& w, const std::vector<std::string>& disks);
/// Withdraws the manual runs that the entry `index` has requested, and cancels those that have
/// begun. Returns false if there are none that the caller may cancel.
[[nodiscard]] bool withdraw_runs(const command_context& w, std::uint64_t index);
/// Removes all runs when a new cluster is recovered from this state, since no node is executing
/// them. They are still owed.
void end_all_runs(const command_context& w);
/// Records the result of the restore test `task` in the VM's coverage rows.
void record_test_result(const command_context& w, const pb::Task& task, const pb::BackupTest& test);
/// Moves pb::Cover.kept into the snapshots, when the level rises to retention_records_level.
void record_policies_in_snapshots(const command_context& w);
/// Extends the backup policies for all VMs to detached disks, when the level rises to
/// safe_backups_level.
void add_detached_disks_to_policies(const command_context& w);
/// Fills in pb::Vm.policies.
void show_coverage(const machine::tables& t, const permissions& caller, pb::Vm& vm);
/// Returns the unattached disk with that name as a VM (messages/domain/disk_as_vm.hpp), or null. A
/// disk that is being attached to a running VM does not count.
[[nodiscard]] vm_ptr unattached_disk(const fleet& all, std::string_view tenant,
                                     std::string_view name);
/// Returns the VM or unattached disk of a pb::Cover or a pb::Run, or null.
template <class Row>
[[nodiscard]] vm_ptr subject_of(const fleet& all, const Row& row) {
  if (!stands_for_disk(row.vm_id())) return all.vm(vm_id{row.vm_id()});
  const auto disk = unattached_disk(all, row.tenant(), row.vm());
  return disk && disk->id() == row.vm_id() ? disk : nullptr;
}

// ---------------------------------------------------------------- also used by the leader

/// Tracks which nodes, VMs and backup targets are busy with runs. The limits are one run per VM,
/// one per node and four per target.
class run_load {
 public:
  explicit run_load(const machine::tables& t);

  [[nodiscard]] bool is_full() const noexcept { return nodes_.size() >= runs_max; }
  [[nodiscard]] bool has_capacity(std::uint64_t node, std::uint64_t vm,
                                  const std::string& url) const;
  void add(std::uint64_t node, std::uint64_t vm, const std::string& url);

 private:
  std::set<std::uint64_t> nodes_;
  std::set<std::uint64_t> vms_;
  std::map<std::string, std::uint32_t> targets_;
};

/// The next run for a coverage row.
struct next_run {
  const pb::Policy* policy = nullptr;
  std::uint64_t node = 0;  // 0 if no run can start now
  pb::Run::Kind kind = pb::Run::BACKUP;
  bool is_owed = false;
  pb::Why::Code waits = pb::Why::NOTHING;  // why a run that is due cannot start
};
[[nodiscard]] next_run next_run_of(const machine::tables& t, const pb::Cover& row,
                                   const run_load& load, std::int64_t now_ms);

/// Returns the node that a run for the VM would read its disks on, or 0 if there is none.
[[nodiscard]] std::uint64_t node_for_vm(const inventory& in, const image_table& images,
                                        const pb::Vm& vm, const pb::Cover& row);

/// Returns the given secrets, completed by those that the policy would use for that target. The
/// policy need not exist yet. Errors: invalid_argument.
[[nodiscard]] tl::expected<std::string, error> merge_with_stored_secrets(
    const machine::tables& t, const std::string& policy_name, const pb::BackupTarget& given);
/// Returns the policy's target, whose secrets may be the policy's own. Null if there are none.
[[nodiscard]] const pb::BackupTarget* target_of_policy(const target_table& all,
                                                       const pb::Policy& policy);
[[nodiscard]] inline bool lacks_secrets(const target_table& all, const pb::Policy& policy) {
  return !policy.url().empty() && target_of_policy(all, policy) == nullptr;
}

/// Returns true if the policy starts or stops VMs. Such a policy has coverage rows only for the
/// VMs that it has had to skip.
[[nodiscard]] inline bool is_power_policy(const pb::Policy& policy) noexcept {
  return policy.action() == pb::Policy::START || policy.action() == pb::Policy::STOP;
}

// ---------------------------------------------------------------- internal to the policy files

/// Returns the policy's tenant as events record it: empty for a policy of all tenants.
[[nodiscard]] std::string_view tenant_of(const pb::Policy& policy) noexcept;
/// Returns the one policy with that name that the caller sees; `tenant` may be empty. Errors:
/// not_found, and invalid_argument if several other tenants than the default one have it.
[[nodiscard]] tl::expected<const pb::Policy*, error> find_policy(const machine::tables& t,
                                                                 std::string_view name,
                                                                 std::string_view tenant,
                                                                 const permissions& caller);
[[nodiscard]] bool policy_selects(const pb::Policy& policy, const pb::Vm& vm);
/// Returns true if the VM's disks are blank: no node has a replica yet, and none has an image.
[[nodiscard]] bool has_no_disk_data(const pb::Vm& vm, std::uint32_t level) noexcept;
/// Returns the warning of the row's last run, or else that its repository is not being pruned.
[[nodiscard]] std::string warning_of(const pb::Policy& policy, const pb::Cover& row);
/// Returns the policy with the response fields that tell why a part of it has no effect.
[[nodiscard]] pb::Policy with_warnings(const machine::tables& t, pb::Policy policy);
/// Returns the policy's coverage row for `vm`, or a new row that is not stored yet. A null `vm`
/// selects the row for the cluster state.
[[nodiscard]] pb::Cover coverage_row_for(const command_context& w, const pb::Policy& policy,
                                         const pb::Vm* vm);
/// Records an event about the row's VM, or about the cluster.
void emit_coverage_event(const command_context& w, const pb::Cover& row, std::uint64_t node,
                         describe::reason why);
/// Restarts the policy's sweep at the first VM. The pending work of a sweep in progress is kept.
pb::Policy::Sweep& begin_sweep(pb::Policy& policy);

void apply_policy_due(const command_context& w, const pb::PolicyDue& due, pb::Answer& answer);
void continue_sweep(const command_context& w, const pb::PolicySweep& request, pb::Answer& answer);
void update_coverage_rows(const command_context& w, const std::vector<std::string>& disks);
void begin_run(const command_context& w, const pb::RunBegin& request, pb::Answer& answer);
void end_run(const command_context& w, const pb::RunEnd& report, pb::Answer& answer);
void list_policies(const machine::tables& t, const pb::PolicyList& query, const permissions& caller,
                   pb::Answer& out);
void show_policy(const machine::tables& t, const pb::PolicyList& query, const permissions& caller,
                 pb::Answer& out);

/// Returns true if one policy starts VMs at the moment at which the other stops them.
[[nodiscard]] bool are_opposed(const pb::Policy& a, const pb::Policy& b);

}  // namespace blixard::state

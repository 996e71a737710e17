// Policies: what the cluster does to VMs by the clock. apps/manual/how-to/backups.md is the manual.
//
//   leader's clock ── PolicyDue ──► policy: a date has come
//   leader ── PolicySweep, again and again ──► each VM that it takes: started, stopped, or its
//                                              cover owes a run
//   leader ── RunBegin ──► run: that node, this attempt ── RunEnd ──► cover: good, or failing
//                            └─ its node is declared down, or is started again ──► next attempt
//
// Only the leader reads a clock and knows zones; its entries carry dates and instants. It keeps
// nothing of its own, so the next one goes on from the same state. What it proposes is decided when
// it is applied. A run is known by the index of its RunBegin, so the word of an older attempt finds
// nothing.
//
//   policies.cpp        commands of clients, rights      policy_runs.cpp     attempts
//   policy_sweep.cpp    dates, and which VMs are taken   policy_answers.cpp  queries
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <string_view>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

/// From there on a cluster has policies.
inline constexpr std::uint32_t policies_level = 2;

inline constexpr std::size_t policies_max = 100;
/// For who is no admin of all tenants, and so cannot make a policy of backups: room for those
/// stays.
inline constexpr std::size_t policies_of_a_tenant_max = 10;
inline constexpr std::size_t policies_for_admins = 20;
inline constexpr std::size_t targets_max = 100;
inline constexpr std::size_t runs_max = 256;  // of all nodes together
inline constexpr std::uint32_t runs_of_a_target_max = 4;
inline constexpr std::size_t vms_of_a_sweep_max = 256;  // in one entry

// ---------------------------------------------------------------- for the rules of other nouns

/// After an entry that has changed VMs or nodes: covers follow their VMs, runs end with their
/// nodes.
void follow_policies(const at_work& w);
/// The state becomes that of another cluster, in which nobody is at them. They are still owed.
void end_all_runs(const at_work& w);
/// What a test of that VM's backup has shown.
void note_test(const at_work& w, std::string_view tenant, std::string_view vm,
               const pb::BackupTest& test);
/// Fills in pb::Vm.policies.
void show_covers(const machine::tables& t, const permissions& caller, pb::Vm& vm);

// ---------------------------------------------------------------- for the leader, too

/// What is busy with runs. The bounds: one for a VM, one for a node, four for a target.
class run_load {
 public:
  explicit run_load(const machine::tables& t);

  [[nodiscard]] bool is_full() const noexcept { return nodes_.size() >= runs_max; }
  [[nodiscard]] bool has_room(std::uint64_t node, std::uint64_t vm, const std::string& url) const;
  void add(std::uint64_t node, std::uint64_t vm, const std::string& url);

 private:
  std::set<std::uint64_t> nodes_;
  std::set<std::uint64_t> vms_;
  std::map<std::string, std::uint32_t> targets_;
};

/// What comes next for a cover.
struct next_run {
  const pb::Policy* policy = nullptr;
  std::uint64_t node = 0;  // 0: nothing can begin now
  pb::Run::Kind kind = pb::Run::BACKUP;
  bool is_owed = false;
  pb::Why::Code waits = pb::Why::NOTHING;  // what stands against a run that should begin
};
[[nodiscard]] next_run next_run_of(const machine::tables& t, const pb::Cover& row,
                                   const run_load& load, std::int64_t now_ms);

/// It starts or stops VMs, and has no covers.
[[nodiscard]] inline bool is_switch(const pb::Policy& policy) noexcept {
  return policy.action() == pb::Policy::START || policy.action() == pb::Policy::STOP;
}

// ---------------------------------------------------------------- among the files of this noun

/// As events have it.
[[nodiscard]] std::string_view tenant_of(const pb::Policy& policy) noexcept;
[[nodiscard]] error no_such_policy(std::string_view name);
[[nodiscard]] bool takes(const pb::Policy& policy, const pb::Vm& vm);
/// No guest has written to its disks, and no node has them.
[[nodiscard]] bool is_unused(const pb::Vm& vm) noexcept;
/// The policy's cover of that VM, or a new one; null: of the cluster's state.
[[nodiscard]] pb::Cover cover_of(const at_work& w, const pb::Policy& policy, const pb::Vm* vm);
/// Leaves an event about its VM, or about the cluster.
void note_cover(const at_work& w, const pb::Cover& row, std::uint64_t node, describe::reason why);
/// It goes through all VMs from the first one on. What a sweep under way was to do stays.
pb::Policy::Sweep& begin_sweep(pb::Policy& policy);

void hear_due(const at_work& w, const pb::PolicyDue& due, pb::Answer& answer);
void sweep_on(const at_work& w, const pb::PolicySweep& request, pb::Answer& answer);
void follow_vms(const at_work& w);
void begin_run(const at_work& w, const pb::RunBegin& request, pb::Answer& answer);
void end_run(const at_work& w, const pb::RunEnd& updates, pb::Answer& answer);
void list_policies(const machine::tables& t, const pb::PolicyList& query, const permissions& caller,
                   pb::Answer& out);
void show_policy(const machine::tables& t, const pb::PolicyList& query, const permissions& caller,
                 pb::Answer& out);

}  // namespace blixard::state

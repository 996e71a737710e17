// Compares a stack with the cluster, and lists the requests that make them equal. Pure.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "runtime/cli/commands/stacks/cluster_objects.hpp"
#include "runtime/cli/commands/stacks/stack_file.hpp"
#include "runtime/cli/core/build_helpers.hpp"

namespace blixard::cli {

struct plan_options {
  bool prune = false;
  bool adopt = false;
  std::string adopt_from = {};
  bool restart = false;
  bool deletes_data = false;
  std::set<object_id> replace = {};
  bool compares = false;     // lists the differences, and plans no steps
  bool assumes_new = false;  // plans as if no declared object existed
  // These cost the safety of deleting last, so each is used only if the dry run fails without it.
  bool makes_room = false;     // frees addresses and ports before anything takes them
  bool deletes_first = false;  // also deletes all pruned VMs, for their quota and capacity
};

/// The order of a plan. What takes access away waits for no VM, the rules exist before the VMs that
/// they protect, and an object is deleted after its replacement works.
enum class plan_phase : std::uint8_t {
  adopt,
  grants,
  prepare,  // quotas, networks
  rules,
  revoke,  // deletes rules that allow
  images,
  delete_first,  // VMs that are replaced; what has to make room
  stop,
  release,   // what other objects are going to take
  networks,  // those that get the subnet of a deleted one
  detach,
  vms,  // in the order of `after`
  disks,
  start,
  services,  // and policies
  restart,
  await,
  delete_vms,    // and services and policies
  delete_rules,  // that deny
  delete_rest,
  own_grants,  // last, because they may take the caller's own role away
};

/// A stage begins when all steps of the one before have finished. Its own steps run in parallel.
struct plan_stage {
  plan_phase phase;
  int round = 0;
  int part = 0;
  friend std::strong_ordering operator<=>(const plan_stage&, const plan_stage&) = default;
};

/// What a step waits for. It reads the VM again until that is the case.
enum class vm_goal : std::uint8_t {
  none,
  deleted,
  stopped,
  running,  // and healthy
  updated,  // the node has applied the changes that need no restart
  has_disk,
  lacks_disk,
};

struct plan_step {
  object_id about;
  int change = -1;  // in pb::Plan.changes, if the step belongs to one
  /// A step that has no `goal` has one of these. A `command` needs several requests, and runs
  /// alone.
  std::optional<request> send = {};
  std::optional<invocation> command = {};
  /// The encoded pb::Command that stands for the step in the dry run. It is empty if the step
  /// depends on something that only a guest can do.
  std::string trial = {};
  vm_goal goal = vm_goal::none;
  std::string disk = {};  // for has_disk and lacks_disk
  bool creates = false;
  bool starts_vm = false;
  bool stops_guest = false;
  bool needs_deny_rules = false;  // it changes the labels or networks of a VM
  bool deletes = false;
  bool only_if_pending = false;  // skip it unless the VM had changes that wait for a start
};

struct stack_plan {
  pb::Plan summary;
  std::map<plan_stage, std::vector<plan_step>> stages;
};

struct plan_context;

/// Works in slices, because the API plans on the thread that serves all its connections.
class stack_planner {
 public:
  /// The arguments must outlive the planner.
  stack_planner(const stack_definition& stack, const cluster_objects& cluster,
                const plan_options& options);
  ~stack_planner();
  stack_planner(const stack_planner&) = delete;
  stack_planner& operator=(const stack_planner&) = delete;

  /// Returns the plan once it is complete. An error is the first reason to refuse the stack.
  [[nodiscard]] tl::expected<std::optional<stack_plan>, error> proceed();

 private:
  std::unique_ptr<plan_context> context_;
  std::size_t next_ = 0;
};

/// Adds a warning once, up to a limit.
void add_plan_warning(pb::Plan& plan, const object_id& about, const std::string& text);
/// The same for a warning that names its object.
void add_plan_warning(pb::Plan& plan, std::string line);

/// Returns true if the running VM has changes that take effect only at its next start.
[[nodiscard]] bool has_pending_changes(const pb::Vm& vm);

}  // namespace blixard::cli

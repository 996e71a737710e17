// The part of a plan that concerns one object (INTERNAL to planning).
#pragma once

#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "runtime/base/text/names.hpp"
#include "runtime/cli/commands/stacks/plan.hpp"

namespace blixard::cli {

/// What the plans of all objects share.
struct plan_context {
  const stack_definition& stack;
  const cluster_objects& cluster;
  const plan_options& options;
  stack_plan plan = {};

  std::map<object_id, const declaration*> declared = {};
  std::vector<const declared_object*> in_order = {};  // VMs come first
  std::set<object_id> vms_with_disks = {};  // they are created stopped, and get their disks first
  std::set<object_id> deleted_vms = {};     // including those that are replaced
  std::map<object_id, int> start_depths = {};
  bool changes_selected_vms = false;  // a VM is deleted, or gets other labels or networks
  std::set<std::string> networks_left_later = {};  // by a guest, when it restarts after this run
  // Only with plan_options::makes_room (room.cpp):
  name_list deleted_first = {};
  std::map<std::string, object_id> claims = {};   // declared addresses and host ports
  std::map<std::string, object_id> holders = {};  // the addresses that VMs have
  std::set<std::string> old_networks = {};        // pruned, and in the way of a new one
  std::set<std::string> late_networks = {};       // created after those
  /// For a rolling restart, by tenant and anti-affinity group:
  struct vm_group {
    int restarted = 0;
    std::vector<object_id> others;
  };
  std::map<std::pair<std::string, std::string>, vm_group> groups = {};
  name_list pending = {};  // VMs that keep changes for their next start
  /// The VM that was compared last. The next one often differs only in its name.
  struct compared_vm {
    std::string tenant;
    bool exists = false;
    const declaration* declared = nullptr;
    settings canonical;
  } previous_vm = {};
};

class object_plan {
 public:
  /// `declared` is null for an object that is pruned.
  object_plan(plan_context& context, const object_id& id, const declaration* declared);

  plan_context& context;
  const object_id& id;
  const declaration* const declared;
  const existing_object* existing;  // null if there is none, or if it is a VM that is being deleted
  /// Both are in the spelling of settings_of(). compare() sets them.
  settings wanted;
  settings current;
  pb::Plan::Change change;
  /// Cleared once the following steps depend on a guest, which the dry run cannot imitate.
  bool can_be_tried = true;

  /// Checks the declaration and the ownership, and lists the settings that differ in `change`.
  [[nodiscard]] build::checked compare();
  /// Lists `wanted` as the settings of a new object, or its differences from `current`.
  void list_settings();
  [[nodiscard]] bool changes(std::string_view key) const;
  /// Returns the flags that give the changed settings their new values.
  [[nodiscard]] settings changed_values() const;
  /// Returns the declared settings that the command for creating the object has flags for.
  [[nodiscard]] settings creation_values() const;

  /// Adds a command for the object. Errors: those of its flags.
  [[nodiscard]] build::checked run(plan_stage stage, std::string_view command,
                                   const settings& values = {}) {
    return run_on(id, stage, command, values);
  }
  /// The same for another object, whose command succeeds or fails as a part of this one's change.
  [[nodiscard]] build::checked run_on(const object_id& target, plan_stage stage,
                                      std::string_view command, const settings& values = {});
  /// Returns the step that run() has just added.
  [[nodiscard]] plan_step& last_step() { return *last_; }
  void await(plan_stage stage, const object_id& vm, vm_goal goal);
  [[nodiscard]] tl::unexpected<error> refusal(const std::string& message, std::string hint,
                                              errc code = errc::invalid_state) const;
  /// For a disk in use, or its VM: says how a new pool takes effect without a restart.
  void note_live_move();
  /// Adds `change` to the plan, or counts the object as unchanged.
  void finish();

 private:
  [[nodiscard]] tl::expected<settings, error> canonical_values() const;
  [[nodiscard]] tl::expected<settings, error> cached_canonical_values() const;
  /// `key` is "ip" or "mac".
  [[nodiscard]] bool has_wanted_addresses(std::string_view key) const;
  [[nodiscard]] bool may_adopt() const;
  [[nodiscard]] build::checked check_owner();
  [[nodiscard]] build::checked check_changed_files() const;
  [[nodiscard]] tl::expected<invocation, error> resolved(object_id target, std::string_view command,
                                                         const settings& values) const;

  std::optional<std::uint64_t> revision_;  // until a step has changed it
  plan_step* last_ = nullptr;
  bool has_commands_ = false;
};

/// Plans the creation, change or replacement of a VM, after compare() (vm_plan.cpp).
[[nodiscard]] build::checked plan_vm(object_plan& vm);
[[nodiscard]] build::checked plan_vm_deletion(object_plan& vm);
/// For plan_options::compares: completes the differences of an existing VM, after compare().
void compare_vm(object_plan& vm);

// For deny rules that change together with their VMs (kept_rules.cpp):
/// Adds to plan_context::networks_left_later, for a VM that keeps running.
void note_networks_left_later(const object_plan& plan, const pb::Vm& vm);
/// Returns true for a deny rule on one of those networks.
[[nodiscard]] bool waits_for_restart(const plan_context& context, const settings& rule);
/// Plans temporary copies of a rule that is going to change, if it needs them.
[[nodiscard]] build::checked keep_old_rule(object_plan& rule);
/// Returns true for such a copy of a declared rule.
[[nodiscard]] bool is_kept_rule(const plan_context& context, const object_id& id);

// For plan_options::makes_room (room.cpp):
/// Returns true if a pruned VM, service or policy is deleted before the new objects are created.
[[nodiscard]] bool has_to_go_first(const object_plan& pruned);
void find_contested(plan_context& context);
/// Returns the values of `publish` or `port` without those that go to another object.
[[nodiscard]] setting_values ports_that_stay(const object_plan& plan, std::string_view key);
/// Returns true if one of the VM's addresses goes to another VM.
[[nodiscard]] bool gives_address_away(const object_plan& vm);
/// Returns how many VMs have to give up an address, one after the other, before this one gets its
/// own.
[[nodiscard]] int address_round(const plan_context& context, const object_id& vm);

[[nodiscard]] const setting_values& values_in(const settings& all, std::string_view key);
/// Returns the number of bytes in a setting, or 0 if it is missing.
[[nodiscard]] std::uint64_t bytes_in(const settings& all, std::string_view key);
/// Returns the setting's first value, or an empty string.
[[nodiscard]] std::string value_in(const settings& all, std::string_view key);

}  // namespace blixard::cli

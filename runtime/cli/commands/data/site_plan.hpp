// Decides what `backup restore --all` brings back, and how (internal to the CLI). Pure.
//
//   a backup's VM                                  is
//   is missing                                     created, with its networks, rules and services
//   has lost disks                                 given those, with --replace
//   was left behind by the former cluster          brought back (state/rules/data/former_vms.hpp)
//   was deleted before that saved its state        skipped
//   is of another site on the same target          skipped, unless --cluster names that
//   exists, also under another name                skipped, except in a failback
//   has a newer backup under another name          skipped
//
// The third to fifth row need the saved state, which only --replace with --others-are-off reads.
// A failback (--replace without --accept-loss) gives the stopped VMs their backups' disks and
// settings, and refuses any backup that may lack a write.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "messages/domain/object_keys.hpp"
#include "runtime/cli/commands/data/restore_trial.hpp"
#include "runtime/cli/core/build_helpers.hpp"

namespace blixard::cli {

/// A VM or a detached disk to restore.
struct site_vm : chosen_backup {
  std::string tenant;
  std::string name;       // in the target's catalog
  std::string cluster;    // the prefix of the id whose backups count
  std::string disk;       // if set, only this disk of the VM's backup
  std::string new_name;   // of a detached disk whose name a restored VM's disk has
  bool replaces = false;  // the VM exists, but its disks are lost or stale
  /// Its manifest only shows how recent the target's backups are, and which disks it had.
  bool is_skipped = false;
  std::optional<pb::FormerObject> former;
  std::string former_name;      // as shown in the saved state
  std::set<std::string> disks;  // the names of the attached disks that it gets
  bool should_run = false;
  std::string missing_rule;  // a rule of its backup that this cluster does not get
  pb::BackupFetch fetch;
  std::optional<command_result> result;  // set once nothing is left to do

  [[nodiscard]] bool is_disk() const { return manifest.is_disk || !disk.empty(); }
  [[nodiscard]] std::string shown() const;
  [[nodiscard]] std::uint32_t priority() const;
  [[nodiscard]] bool is_soft() const { return manifest.spec.placement().soft(); }
};

/// Returns true if the VMs are restored even if this command of site_plan::settings fails.
[[nodiscard]] inline bool is_optional_setting(const pb::Command& c) {
  return c.has_service_create() || c.has_vm_set() || c.rule_create().host_access();
}

class site_plan {
 public:
  /// Precondition: the flags are valid.
  site_plan(invocation inv, pb::BackupTarget target);

  // What the cluster and the target have, in this order:
  void add_member(std::uint64_t node, bool is_up) { is_up_[node] = is_up; }
  void add_problems(const pb::ProblemList& problems);
  void set_saved_state(pb::SavedState saved) { saved_ = std::move(saved); }
  void add_existing(const pb::Vm& vm);
  /// Fills `vms`. Returns false if the target has no backup of any VM.
  [[nodiscard]] bool add_stores(const pb::StoreReport& report);
  [[nodiscard]] pb::StoreErrand listing_for(const site_vm* vm) const;
  void add_manifest(site_vm& vm, const command_result& listed);
  /// Call it when all have their manifests.
  void select(std::int64_t now_ms);
  void add_networks(const pb::NetworkItems& present);
  void add_rule(const pb::Rule& rule) { rules_[key_of_rule(rule)] = rule; }
  /// Completes `settings`, and sets the `fetch` of each VM. Orders `vms` by priority, but puts all
  /// strict members of an anti-affinity group before its soft ones.
  void finish();

  [[nodiscard]] bool is_failback() const {
    return inv_.has("--replace") && !inv_.has("--accept-loss");
  }
  /// Returns why a VM that was running is not started, or an empty string.
  [[nodiscard]] std::string why_stopped(const site_vm& vm) const;
  void add_note(const std::string& text);
  void add_warning(const std::string& text);

  std::vector<site_vm> vms;
  std::deque<std::pair<std::string, pb::Command>> settings;  // pins, networks, rules, services
  std::string notes;                                         // not yet shown
  std::vector<std::string> warnings;

 private:
  struct existing_vm {
    std::uint64_t id = 0;
    std::int64_t restored_ms = 0;
    std::string shown;
    std::string tenant;
    google::protobuf::RepeatedPtrField<pb::Label> labels;
    std::set<std::string> disks;
    bool should_run = false;
    bool has_lost_disks = false;
    bool is_former = false;
    bool is_claimed = false;  // by a backup
  };

  [[nodiscard]] bool has_lost_disks(const pb::Vm& vm) const;
  [[nodiscard]] bool is_of_another_site(const site_vm& vm) const;
  [[nodiscard]] bool is_newer(const site_vm& vm) const;
  [[nodiscard]] bool continues_saved_state(const site_vm& vm) const;
  [[nodiscard]] bool was_deleted(const site_vm& vm, const std::string& id) const;
  [[nodiscard]] bool is_outdated(const site_vm& vm) const;
  [[nodiscard]] bool may_run_elsewhere(const site_vm& vm) const;
  [[nodiscard]] bool brings_settings(const site_vm& vm) const;
  template <class Selector>
  [[nodiscard]] bool selects_existing(const std::string& tenant, const Selector& selector);
  void unpin_if_host_is_gone(const pb::Vm& vm);
  void claim(site_vm& vm, existing_vm& known) const;
  void match_for_failback(site_vm& vm);
  void match_existing();
  void skip_former_names();
  void add_detached_disks();
  void resolve_disk_names();
  [[nodiscard]] bool plan_rule(const site_vm& vm, const pb::Rule& rule);
  void plan_services();

  const invocation inv_;
  const pb::BackupTarget target_;  // empty for the cluster's own targets
  const pb::StoreErrand::Listing choice_;
  build::constraints labels_;
  std::optional<pb::SavedState> saved_;
  std::map<std::uint64_t, bool> is_up_;          // for each member
  std::map<std::string, existing_vm> existing_;  // by shown name
  std::map<std::string, std::string> names_;     // the same keys, by tenant and UUID
  /// The shown names of the VMs that exist or are being restored, by tenant and identity.
  std::map<std::string, std::string> identities_;
  std::map<std::string, pb::Rule> rules_;  // those that exist or are being created, by key
  std::set<std::string> unrestored_;  // the shown names of what the former cluster has left behind
  std::set<std::string> lans_;        // the networks on a bridge, here or in a backup
  std::map<std::vector<std::string>, bool> selections_;  // the answers of selects_existing()
  std::int64_t newest_ms_ = 0;
};

}  // namespace blixard::cli

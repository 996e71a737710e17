// `vm undelete`: restores a VM from the trash (trash.hpp) as a stopped VM, with its former id and
// disks.
//
// The VM released its name, quota, addresses and node capacity when it was deleted, and requests
// them again like a new VM. The command is refused unless a node that is up has an in-sync replica.
// With `force` the VM is restored anyway, and waits for its disk like any VM whose node is down.
#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "messages/domain/identity.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/newest_replica.hpp"
#include "messages/domain/pools.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/base/text/derived_name.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/replicas.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/placement.hpp"
#include "runtime/state/rules/cluster/revisions.hpp"
#include "runtime/state/rules/data/disk_attachment.hpp"
#include "runtime/state/rules/data/disks.hpp"
#include "runtime/state/rules/data/images.hpp"
#include "runtime/state/rules/data/policies.hpp"
#include "runtime/state/rules/data/snapshot_identity.hpp"
#include "runtime/state/rules/data/survey.hpp"
#include "runtime/state/rules/data/trash.hpp"
#include "runtime/state/rules/vm/devices.hpp"
#include "runtime/state/rules/vm/jobs.hpp"
#include "runtime/state/rules/vm/rename.hpp"
#include "runtime/state/rules/vm/spec.hpp"
#include "runtime/state/rules/vm/start_after.hpp"
#include "runtime/state/rules/vm/vm_create.hpp"

namespace blixard::state {
namespace {

/// One `vm undelete`. Stores nothing until every step has succeeded.
class undeletion : command_context {
 public:
  undeletion(const command_context& w, const pb::VmUndelete& request, const pb::DeletedVm& deleted,
             pb::Answer& answer)
      : command_context(w),
        request_(request),
        deleted_(deleted),
        vm_(deleted.vm()),
        answer_(answer) {}

  void run() {
    reset_to_stopped();
    clear_job_settings(vm_, now());
    if (!claim_name() ||
        !check_quotas(*this, {spec().tenant(), 1, needs_of(spec(), level())}, answer_) ||
        !find_data() || !find_images() || !claim_addresses())
      return;
    drop_start_order_cycles(vms_and_nodes, *vm_.mutable_spec());
    // Capacity is checked without the detached disks, which their nodes already count.
    const pb::VmSpec without_attached = spec();
    if (reattach_disks() && reserve_node(without_attached)) store();
  }

 private:
  [[nodiscard]] const pb::VmSpec& spec() const { return vm_.spec(); }
  [[nodiscard]] bool is_from_trash() const { return !deleted_.key().empty(); }
  [[nodiscard]] std::string label() const { return "VM " + quote(deleted_.vm().spec().name()); }
  /// Formats the same command with other flags, for a hint.
  [[nodiscard]] std::string command_hint(const std::string& as, bool force) const {
    if (!is_from_trash()) return "--as " + as;
    const auto id = request_.which().vm();
    return "`vm undelete " + deleted_.vm().spec().name() +
           (id == 0 ? "" : " --id " + std::to_string(id)) + (as.empty() ? "" : " --as " + as) +
           (force ? " --force`" : "`");
  }
  [[nodiscard]] std::string forced_command_hint() const {
    return command_hint(request_.name(), true);
  }
  /// Checks that attaching a disk, which gives `with`, loses no data. Attaching marks the VM's
  /// replica as out of date on every node that lacks the attached disk. At least one replica that
  /// was found must stay in sync. If none was found, all must, because any of them may be the last
  /// one.
  [[nodiscard]] bool keeps_data(const pb::Vm& with) const {
    const auto stays_in_sync = [&](std::uint64_t node) {
      return is_in_sync_on(with, node_id{node});
    };
    return ready_nodes_.empty() ? std::ranges::all_of(locations_of(vm_, level()), stays_in_sync)
                                : std::ranges::any_of(ready_nodes_, stays_in_sync);
  }
  bool reject(errc code, std::string why, std::string hint, const error_details& details = {}) {
    refuse(answer_, code, std::move(why), std::move(hint), details);
    return false;
  }

  void reset_to_stopped();
  [[nodiscard]] bool claim_name();
  [[nodiscard]] bool find_data();
  [[nodiscard]] bool refuse_without_data(node_id location);
  [[nodiscard]] bool find_images();
  [[nodiscard]] bool claim_addresses();
  [[nodiscard]] bool reattach_disks();
  [[nodiscard]] bool check_capacity_on(node_id node, const resources& needs);
  [[nodiscard]] bool reserve_node(const pb::VmSpec& without_attached);
  void claim_identity();
  void store();

  const pb::VmUndelete& request_;
  const pb::DeletedVm deleted_;
  pb::Vm vm_;
  pb::Answer& answer_;
  std::vector<std::uint64_t> ready_nodes_;  // nodes that have found the VM's disks
  std::vector<std::string> reattached_;     // keys of the detached disks that are reattached
  node_id target_node_;                     // the node that gets the VM, if one is up
};

/// Turns the VM into a stopped VM without a node, and clears all state from its last run.
void undeletion::reset_to_stopped() {
  if (vm_.node() != 0) leave_files(vm_, false);
  vm_.set_generation(vm_.generation() + 1);
  vm_.set_desired(pb::DESIRED_STOPPED);
  enter_phase(vm_, now(), pb::PHASE_STOPPED);
  vm_.set_node(0);
  vm_.set_pid(0);
  vm_.clear_force_stop();
  vm_.clear_accelerator();
  vm_.clear_move_to();
  vm_.clear_move();
  vm_.clear_joining();
  vm_.clear_disks_reason();
  vm_.clear_outgrown();
  vm_.clear_left_behind();
  vm_.clear_resync_node();
  vm_.clear_trashing();
  vm_.clear_meta();  // otherwise its stack's next `apply --prune` could delete it again
  record_change(*this, vm_);
  vm_.clear_health();
  vm_.clear_health_why();
  vm_.clear_health_ms();
  clear_why(vm_);
  reset_give_ups(vm_);
  auto back = make_reason(is_from_trash() ? reason::UNDELETED : reason::FROM_ITS_DISKS);
  if (!request_.name().empty() && request_.name() != spec().name()) back.add_names(spec().name());
  emit_event(vm_, now(), std::move(back));
  // If a VM restored from a backup has taken the UUID, generate a new one.
  if (!vm_.uuid().empty() && vms_and_nodes.by<disk_index>().with_uuid(vm_.uuid()))
    vm_.set_uuid(derive_disk_id(applied, time_ms, vm_.uuid()));
}

bool undeletion::claim_name() {
  if (!request_.name().empty()) change_name(*this, vm_, request_.name());
  const auto& name = spec().name();
  if (!is_dns_label(name)) return reject(errc::invalid_argument, quote(name) + name_rule, {});
  const auto hint =
      command_hint(derived_name(name, "old"), request_.force()) + " restores it under another name";
  if (vms_and_nodes.vm(spec().tenant(), name))
    return reject(errc::already_exists, "another VM is called " + quote(name), hint,
                  {.names = {std::string{name}}});
  if (vms_and_nodes.vms().size() >= limits::vms_max)
    return reject(errc::quota_exceeded, "the cluster holds 1000000 VMs, its limit", {});
  if (has_own_disk(vm_) && !is_disk_name_free(vms_and_nodes, spec().tenant(), name, answer_))
    return reject(errc::already_exists, "another disk is called " + quote(name), hint,
                  {.names = {std::string{name}}});
  return std::ranges::all_of(vm_.disks(), [&](const pb::Disk& disk) {
    if (disk.name() == name && has_own_disk(vm_))
      return reject(errc::already_exists, "one of its disks is called " + quote(name), hint);
    return disk.name().empty() ||
           is_disk_name_free(vms_and_nodes, spec().tenant(), disk.name(), answer_);
  });
}

bool undeletion::find_data() {
  const auto& in = vms_and_nodes.inventory();
  const auto locations = locations_of(vm_, level());
  ready_nodes_ = ready_nodes(in, deleted_);
  // Either the VM has no data on any node, or the survey will show where it is.
  if (locations.empty() || is_surveyed(vm_)) return true;
  if (ready_nodes_.empty() && !request_.force()) {
    // Prefer to report a node that may still have the disk.
    const auto unseen = std::ranges::find_if(locations, [&](std::uint64_t location) {
      return files_status_on(in, deleted_, node_id{location}) == pb::TrashedFiles::UNSEEN;
    });
    return refuse_without_data(node_id{unseen == locations.end() ? locations.front() : *unseen});
  }
  for (const auto location : locations)
    if (files_status_on(in, deleted_, node_id{location}) == pb::TrashedFiles::MISSING)
      mark_replica_lost(vm_, node_id{location}, time_ms);  // keeps the last in-sync replica
  if (!ready_nodes_.empty()) return true;
  auto unseen = make_reason(reason::BACK_UNSEEN);
  unseen.mutable_n()->Add(locations.begin(), locations.end());
  emit_event(vm_, now(), std::move(unseen));
  return true;
}

bool undeletion::refuse_without_data(node_id location) {
  const auto disk = "the disk of " + label();
  const auto node = "node " + to_string(location);
  if (!vms_and_nodes.is_present(location))
    return reject(
        errc::invalid_state, disk + " is on " + node + ", which is not up",
        forced_command_hint() + " restores the VM now; it can start when that node is back");
  if (files_status_on(vms_and_nodes.inventory(), deleted_, location) == pb::TrashedFiles::UNSEEN)
    return reject(errc::invalid_state, node + " has just started, and is still looking for " + disk,
                  "try again in a few seconds");
  for (const auto& pool : vms_and_nodes.node(location)->pools())
    if (!pool.problem().empty() && bytes_by_pool(vm_).contains(pool.name()))
      return reject(
          errc::invalid_state,
          disk + " is in pool " + quote(pool.name()) + ", which is unavailable on " + node,
          "see `pool list`");
  return reject(errc::invalid_state, disk + " is not on " + node + " any more",
                "put the disk files back; or " + forced_command_hint() +
                    " restores the VM without them, and it does not start automatically");
}

/// A disk that was never written to must still be created from its image, so the image must exist.
bool undeletion::find_images() {
  const auto is_gone = [&](const pb::Disk& disk) {
    bool gone = !disk.base().empty() && disk.format().empty();
    std::get<image_table>(tables.all).items().for_each([&](const image_table::item& i) {
      for (const auto& file : i.message->files()) gone = gone && file.hash() != disk.base();
    });
    return gone;
  };
  if (std::ranges::none_of(vm_.disks(), is_gone)) return true;
  return reject(
      errc::invalid_state,
      "the disk of " + label() + " has yet to be created from an image that has been deleted",
      "add the same file again: see `help image add`");
}

bool undeletion::claim_addresses() {
  auto without = make_reason(reason::BACK_WITHOUT);
  *without.mutable_names() = deleted_.secrets();
  const pb::Vm before = vm_;
  if (vm_.has_next()) {  // its pending addresses were not reserved
    vm_.mutable_next()->clear_nic_specs();
    vm_.mutable_next()->clear_nics();
  }
  if (!reclaim_addresses(*this, vm_, answer_)) return false;
  if (spec().publish_size() != before.spec().publish_size()) without.add_names("--publish");
  if (spec().ports_size() != before.spec().ports_size()) without.add_names("--port");
  const auto address = [](const pb::Nic& nic) { return nic.address(); };
  const bool same = std::ranges::equal(before.nics(), vm_.nics(), {}, address, address);
  const auto given = [](const pb::VmSpec& s) {
    return std::ranges::count_if(s.nics(), [](const auto& nic) { return !nic.mac().empty(); });
  };
  const bool has_macs = given(spec()) == given(before.spec());
  if (!has_macs) without.add_names("--mac");
  if (spec().uuid() != before.spec().uuid()) without.add_names("--uuid");
  if (same && has_macs) *vm_.mutable_spec()->mutable_nics() = before.spec().nics();
  if (eject_deleted_cds(*this, vm_)) without.add_names("--cdrom");
  if (!same && !before.nics().empty()) without.add_names("--ip");
  if (!before.next().nics().empty()) without.add_names("--network");
  if (!without.names().empty()) emit_event(vm_, now(), std::move(without));
  return true;
}

/// Reattaches the disks that outlived the VM, in their current state.
bool undeletion::reattach_disks() {
  for (const auto& was : deleted_.attached()) {
    const auto* disk = vms_and_nodes.detached_disk_of(was.id());
    const auto user = vms_and_nodes.owner_of(was.id());
    const bool is_free =
        disk != nullptr && disk->waits_for().empty() &&
        (!disk->doubted() || is_newest_replica_unknown(vm_) || vm_.disks().empty());
    if (pb::Vm with = vm_; is_free && add_disk_to_vm(*this, with, *disk) && keeps_data(with)) {
      vm_ = std::move(with);
      reattached_.push_back(disk->key());
      continue;
    }
    if (!request_.force())
      return reject(
          errc::invalid_state,
          label() + " had disk " + quote(was.name()) + ", which " +
              (user              ? "VM " + quote(user->spec().name()) + " has now"
               : disk == nullptr ? std::string{"has been deleted"}
               : is_free         ? std::string{"is not on a node where the VM's own disk was found"}
                                 : std::string{"cannot be attached to the VM now"}),
          forced_command_hint() + " restores the VM without that disk");
    emit_event(vm_, now(), make_reason(reason::BACK_WITHOUT_DISK, {}, {was.name()}));
  }
  return true;
}

bool undeletion::check_capacity_on(node_id node, const resources& needs) {
  const auto& n = *vms_and_nodes.inventory().find(node);
  const auto lacks = [](std::uint64_t more, std::uint64_t taken, std::uint64_t all) {
    return more != 0 && taken + more > all;
  };
  const char* what = nullptr;
  if (lacks(needs.vcpus, n.allocated.vcpus, n.capacity.vcpus)) what = "vcpus";
  if (lacks(needs.memory_bytes, n.allocated.memory_bytes, n.capacity.memory_bytes)) what = "memory";
  // New disks have left room only for the data in the trash, and not for the full size.
  const bool checks_disks = level() < trash_promise_level;
  if (checks_disks && n.capacity.disk_bytes != 0 &&
      lacks(needs.disk_bytes, n.allocated.disk_bytes, n.capacity.disk_bytes))
    what = "disk space";
  for (const auto& [pool, bytes] : needs.pools)
    if (checks_disks && n.capacity.in_pool(pool) != 0 &&
        lacks(bytes, n.allocated.in_pool(pool), n.capacity.in_pool(pool)))
      what = "disk space";
  return what == nullptr || n.info->state() == pb::NODE_LEFT ||
         reject(errc::unplaceable,
                "node " + to_string(node) + " has the disk of " + label() + ", but too little " +
                    what + " left for it",
                "migrate or delete another VM on that node: see `vm list --node " +
                    to_string(node) + "`");
}

/// Reserves capacity on a node with the VM's disk, which a VM holds even while it is stopped.
bool undeletion::reserve_node(const pb::VmSpec& without_attached) {
  auto locations = locations_of(vm_, level());
  if (locations.empty() || !is_from_trash()) return true;
  const bool has_own_files = !locations_of(deleted_.vm(), level()).empty();
  std::erase_if(locations, [&](std::uint64_t location) {
    return has_own_files ? std::ranges::find(ready_nodes_, location) == ready_nodes_.end()
                         : !vms_and_nodes.is_present(node_id{location});
  });
  if (!locations.empty() && !is_newest_replica_unknown(vm_)) {
    auto verdict =
        plan(vms_and_nodes.inventory(), without_attached,
             {.locations = locations, .listed_max = 1, .rejected_max = locations.size()});
    target_node_ = node_id{verdict.node()};
    if (!target_node_) {
      unplaceable(spec().name(), decision_at_level(std::move(verdict), level()), level(), answer_);
      return false;
    }
  } else if (!vm_.reserves_only_disks() &&
             !check_capacity_on(reserved_node_of(vm_), needs_of(without_attached, level()))) {
    return false;
  }
  return std::ranges::all_of(vm_.disks(0).copies(), [&](const pb::Disk::Copy& c) {
    return check_capacity_on(node_id{c.node()}, needs_of(without_attached, level()).only_disks());
  });
}

/// If a VM was restored from this one's backups meanwhile, that one keeps the identity. This one
/// gets a new identity and takes its own backups back, so the other stops counting them.
void undeletion::claim_identity() {
  const auto identity = identity_of(deleted_.vm());
  if (level() < origin_level || identity.empty()) return;
  vm_.mutable_origin()->set_identity(identity);  // see policy_view::renamed_vms()
  const auto* found = snapshot_owners{vms_and_nodes}.with_identity(spec().tenant(), identity);
  if (found == nullptr) return;
  vm_.clear_origin();
  vm_.mutable_origin()->set_identity(derive_disk_id(applied, time_ms, identity));
  pb::Vm restored = *found;
  restored.mutable_origin()->clear_url();
  auto& covers = std::get<coverage_table>(tables.all);
  std::get<policy_table>(tables.all).items().for_each([&](const policy_table::item& i) {
    const auto* known = covers.find(cover_key(key_of_policy(*i.message), restored.id()));
    if (known == nullptr || known->good_id() != 0) return;
    pb::Cover row = *known;
    row.clear_good_ms();
    row.clear_is_local();
    covers.put(std::move(row));
  });
  restored.mutable_origin()->set_identity(identity);
  vms_and_nodes.put_vm(std::move(restored));
}

void undeletion::store() {
  claim_identity();
  if (is_from_trash()) remove_from_trash(*this, deleted_.key());
  if (is_from_trash() && is_surveyed(vm_)) {
    // The trash records no files, and the surveys of the reattached disks may have ended.
    for (auto& disk : *vm_.mutable_disks()) begin_survey(disk, vm_.copies_generation());
    request_all_listings(*this);
  }
  for (const auto& key : reattached_) vms_and_nodes.remove_disk(key);
  if (target_node_) {
    assign(*this, vm_, target_node_);
    enter_phase(vm_, now(), pb::PHASE_STOPPED);
  }
  *answer_.mutable_vm() = vm_;
  vms_and_nodes.put_vm(std::move(vm_));
}

}  // namespace

void bring_back_vm(const command_context& w, pb::Vm vm, const std::string& name,
                   pb::Answer& answer) {
  pb::VmUndelete request;
  request.set_name(name);
  pb::DeletedVm found;
  *found.mutable_vm() = std::move(vm);
  undeletion{w, request, found, answer}.run();
}

void undelete_vm(const command_context& w, const pb::VmUndelete& request, pb::Answer& answer) {
  if (const auto* deleted = find_deleted(w.tables, request.which(), answer))
    undeletion{w, request, *deleted, answer}.run();
}

}  // namespace blixard::state

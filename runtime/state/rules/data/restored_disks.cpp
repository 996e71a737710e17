// See restored_disks.hpp.
#include "runtime/state/rules/data/restored_disks.hpp"

#include <algorithm>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "messages/domain/levels.hpp"
#include "messages/domain/pools.hpp"
#include "messages/domain/restores.hpp"
#include "messages/domain/saved_state.hpp"
#include "messages/domain/trash.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/uuid.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/state/core/history.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/replica_gate.hpp"
#include "runtime/state/core/replicas.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/replica_placement.hpp"
#include "runtime/state/rules/access/quotas.hpp"
#include "runtime/state/rules/cluster/revisions.hpp"
#include "runtime/state/rules/cluster/saved_state.hpp"
#include "runtime/state/rules/cluster/simulated_nodes.hpp"
#include "runtime/state/rules/cluster/tasks.hpp"
#include "runtime/state/rules/data/detached_replicas.hpp"
#include "runtime/state/rules/data/disks.hpp"
#include "runtime/state/rules/data/files.hpp"
#include "runtime/state/rules/data/former_vms.hpp"
#include "runtime/state/rules/data/images.hpp"
#include "runtime/state/rules/data/pools.hpp"
#include "runtime/state/rules/data/rescue.hpp"
#include "runtime/state/rules/data/restores.hpp"
#include "runtime/state/rules/data/snapshot_identity.hpp"
#include "runtime/state/rules/standby/host_access.hpp"
#include "runtime/state/rules/vm/spec.hpp"
#include "runtime/state/rules/vm/vm_create.hpp"
#include "runtime/state/tables/dry_run.hpp"

namespace blixard::state {
namespace {

/// Changes the state even if it fails.
class file_adoption : command_context {
 public:
  /// `node` has the files, and is 0 in a dry run.
  file_adoption(const command_context& w, const pb::BackupReturn& request, node_id node,
                pb::Answer& answer)
      : command_context(w),
        request_(request),
        wanted_(request.create().spec()),
        should_start_(wanted_.desired() == pb::DESIRED_RUNNING),
        node_(node),
        replica_nodes_(request.nodes().begin(), request.nodes().end()),
        answer_(answer) {}

  bool run() {
    if (request_.as_disk()) return restore_disk();
    const bool is_prepared = request_.has_former()    ? prepare_former()
                             : request_.has_replace() ? prepare_replacement()
                                                      : prepare_new();
    if (!is_prepared || !choose_node() || !give_files()) return false;
    if (replaced_ && hold_restored_vm(*this, request_.create().restored(), vm_, answer_))
      should_start_ = false;
    hold_until_accepted(*this, request_, vm_, answer_);
    store_vm();
    if (should_start_ && vm_.unaccepted().empty()) start_vm();
    *answer_.mutable_vm() = *vms_and_nodes.vm(vm_id{vm_.id()});
    return true;
  }

 private:
  [[nodiscard]] const inventory& nodes() const { return vms_and_nodes.inventory(); }
  [[nodiscard]] bool is_dry_run() const { return request_.tried_on() != 0; }
  [[nodiscard]] bool has_files() const { return !is_dry_run() && !request_.only_check(); }
  [[nodiscard]] bool overrides_pool() const {
    return insists_on(request_.create().restored(), pb::VmSpec::kPoolFieldNumber);
  }
  bool reject(errc code, std::string why, std::string hint = {}) {
    refuse(answer_, code, std::move(why), std::move(hint));
    return false;
  }

  bool prepare_new();
  bool prepare_former();
  bool prepare_replacement();
  bool take_settings();
  [[nodiscard]] pb::BackupReturn request_with_old_pools() const;
  bool restore_disk();
  void take_described_disks();
  bool match_existing_disks(const pb::Vm& before);
  bool delete_old_disks();
  [[nodiscard]] node_id node_at_work() const;
  [[nodiscard]] std::vector<std::uint64_t> nodes_with_old_disks() const;
  [[nodiscard]] std::map<std::string, std::uint64_t> bytes_by_pool() const;
  [[nodiscard]] bool has_free_space(const pb::Node& node) const;
  [[nodiscard]] inventory nodes_with_free_space() const;
  void use_free_space();
  [[nodiscard]] bool may_join_soft_members(node_id node) const;
  [[nodiscard]] node_id node_with_soft_members(const inventory& in) const;
  bool choose_any_node();
  bool choose_node();
  bool reject_for_room();
  bool give_files();
  void add_other_replicas();
  void store_vm();
  void start_vm();

  const pb::BackupReturn& request_;
  const pb::VmSpec& wanted_;
  bool should_start_;
  node_id node_;
  std::vector<std::uint64_t> replica_nodes_;  // in order of preference
  pb::Answer& answer_;
  pb::Vm vm_;
  vm_ptr replaced_;
  /// By the position of a disk that gets new content: its file, or null if it starts empty.
  std::map<int, const pb::ImageFile*> files_;
};

// ---------------------------------------------------------------- which disks get which files

/// For a VM that make_vm() has built, whose disks are in the order of the files.
void file_adoption::take_described_disks() {
  const auto& image = request_.image();
  for (int i = 0; i < vm_.disks_size(); ++i)
    files_[i] = i < image.files_size() ? &image.files(i) : nullptr;
  // Below that level, a lost disk would be made from this image whoever owns it.
  const auto& name = wanted_.image();
  const bool is_hidden =
      level() < data_flows_level && image_named(std::get<image_table>(tables.all), name, {}) !=
                                        find_readable_image(*this, name, {});
  if (!is_hidden && (name.empty() || is_dns_label(name) || snapshot_name::parse(name)))
    vm_.mutable_spec()->set_image(name);
  // As in the original, whose first start has chosen the backend.
  if (wanted_.backend() == pb::BACKEND_AUTO && request_.taken_ms() != 0 && !overrides_pool()) {
    vm_.mutable_spec()->set_backend(pb::BACKEND_AUTO);
    vm_.set_backend(pb::BACKEND_QEMU);
  }
  vm_.set_desired(pb::DESIRED_STOPPED);
  enter_phase(vm_, now(), pb::PHASE_STOPPED);
}

/// The disks whose ids differ from those in `before` get the backup's files.
bool file_adoption::match_existing_disks(const pb::Vm& before) {
  resources moved;
  for (int i = 0; i < vm_.disks_size(); ++i) {
    auto& disk = *vm_.mutable_disks(i);
    if (std::ranges::count(before.disks(), disk.id(), &pb::Disk::id) != 0) continue;
    const auto* file = files_[i] = file_for(*this, request_.image(), vm_, disk);
    if (file != nullptr && file->disk_bytes() > disk.bytes())
      return reject(errc::invalid_state, "the backup has a larger disk than " + vm_label(vm_),
                    "see `help disk set`");
    if (const auto pool = stored_pool(wanted_.pool()); overrides_pool() && pool != disk.pool()) {
      disk.set_pool(pool);
      moved += resources::of_disk(pool, disk.bytes());
      record_disk_change(*this, vm_, i);
    }
    if (!check_pool_exists(*this, disk.pool(), answer_)) return false;
    if (!is_firmware(disk)) continue;
    vm_.clear_keys_index();  // the UEFI variables and the TPM's state come from the backup
    vm_.clear_variables_index();
    vm_.mutable_spec()->clear_new_tpm();
  }
  update_pools_in_spec(vm_);
  report_omitted_disks(*this, vm_, request_.image());
  return moved == resources{} ||
         check_quotas(*this, {.tenant = wanted_.tenant(), .takes = moved, .is_move = true},
                      answer_);
}

bool file_adoption::prepare_new() {
  auto create = request_.create();
  create.mutable_spec()->set_image(request_.image().name());
  if (!make_vm(*this, create, &request_.image(), vm_, answer_)) return false;
  should_start_ = vm_.desired() == pb::DESIRED_RUNNING;
  take_described_disks();
  vm_.set_id(tables.next_vm_id++);
  // What a dry run has accepted may have to wait, because restores end in any order.
  const bool must_fit = is_dry_run() || (request_.only_check() && request_.nodes().empty());
  if (!must_fit || !should_start_) return true;
  return plan(nodes(), vm_.spec(), {.listed_max = 1, .rejected_max = 0}).node() != 0 ||
         node_with_soft_members(nodes()) || reject_for_room();
}

bool file_adoption::prepare_former() {
  if (!prepare_former_vm(*this, request_, vm_, answer_)) return false;
  if (!request_.former().redefines()) return match_existing_disks({});
  take_described_disks();
  return true;
}

/// The job has read this node's replica, and kept it as a snapshot. A file that may have something
/// which that lacks stays as a leftover.
bool file_adoption::delete_old_disks() {
  if (request_.replace().has_snapshot()) {
    pb::Command c;
    *c.mutable_image_add()->mutable_image() = request_.replace().snapshot();
    c.mutable_image_add()->set_node(node_.value());
    if (!nested_succeeded(apply_nested_command(*this, c), answer_)) return false;
    vm_ = *vms_and_nodes.vm(vm_id{vm_.id()});
  }
  if (vm_.node() != 0) leave_files(vm_, false);
  vm_.set_node(0);
  removal_lists lists;
  for (auto& disk : *vm_.mutable_disks()) {
    for (const auto& c : disk.copies()) {
      const node_id on{c.node()};
      const auto why = on == node_ ? hindrance::none : hindrance_to_drop(nodes(), *replaced_, on);
      if (why == hindrance::none || why == hindrance::not_replaced) lists[on].push_back(disk.id());
    }
    if (hindrance_to_drop_former(disk) == hindrance::none)
      for (const auto& c : disk.former().copies())
        lists[node_id{c.node()}].push_back(disk.former().id());
    blank_disk(*this, disk);
  }
  request_removals(vms_and_nodes, lists);
  return true;
}

bool file_adoption::prepare_replacement() {
  replaced_ = vms_and_nodes.vm(wanted_.tenant(), wanted_.name());
  if (!replaced_) {
    no_such_vm(tables, answer_, wanted_.tenant(), wanted_.name());
    return false;
  }
  vm_ = *replaced_;
  auto how = request_.replace();
  if (is_dry_run()) {
    how.set_vm(vm_.id());
    how.set_generation(vm_.generation());
  }
  if (!check_replacement(*this, how, vm_, request_.image(), answer_)) return false;
  if (!how.accept_loss()) {
    replica_nodes_ = healthy_idle_replicas(vm_, nodes());
    if (!delete_old_disks()) return false;
  } else if (vm_.disks(0).copies().empty()) {
    for (auto& disk : *vm_.mutable_disks()) blank_disk(*this, disk);
  }
  if (how.redefines()) return take_settings();
  if (!match_existing_disks(*replaced_)) return false;
  vms_and_nodes.put_vm(vm_);  // its old replicas no longer count
  return true;
}

/// The backup names the pools of the other site, or the one that holds its copy. Only a disk that
/// is new to the VM goes there.
pb::BackupReturn file_adoption::request_with_old_pools() const {
  auto out = request_;
  if (level() < failback_pools_level || overrides_pool()) return out;
  auto& disks = *out.mutable_create()->mutable_restored()->mutable_disks();
  const auto& files = request_.image().files();
  for (const auto& old : replaced_->disks()) {
    const auto file = std::ranges::find(files, old.name(), &pb::ImageFile::disk);
    if (file == files.begin())
      out.mutable_create()->mutable_spec()->set_pool(old.pool());
    else if (file != files.end() && disks.size() == files.size())
      disks[static_cast<int>(file - files.begin())].set_pool(old.pool());
  }
  return out;
}

/// For a failback. The snapshot keeps the disks that the backup lacks.
bool file_adoption::take_settings() {
  if (vm_.uuid() != request_.create().restored().uuid())
    return reject(errc::conflict, vm_label(vm_) + " only has the same name as the backup's VM",
                  "rename it, and run the command again");
  vms_and_nodes.put_vm(vm_);
  if (!redefine_vm(*this, request_with_old_pools(), vm_, answer_)) return false;
  take_described_disks();
  return true;
}

bool file_adoption::restore_disk() {
  const auto& files = request_.image().files();
  const auto& recorded = request_.create().restored().disks();
  if (files.size() != 1 || recorded.size() != 1)
    return reject(errc::invalid_argument, "the backup does not have exactly one disk");
  const auto user = vms_and_nodes.vm_with_disk(wanted_.tenant(), wanted_.name());
  const auto former = request_.has_former()
                          ? take_former_disk(*this, wanted_.tenant(), wanted_.name())
                          : pb::NamedDisk{};
  const bool keeps_settings = !former.key().empty() && !request_.former().redefines();
  if (keeps_settings && user)
    answer_.add_warnings("it is detached from " + vm_label(*user) +
                         ", because the backup lacks it");
  const auto& settings = keeps_settings ? former.disk() : recorded[0];
  pb::Command c;
  auto& create = *c.mutable_disk_create();
  create.set_tenant(wanted_.tenant());
  create.set_name(wanted_.name());
  create.set_bytes(std::max(files[0].disk_bytes(), keeps_settings ? settings.bytes() : 0));
  create.set_copies(keeps_settings ? former.copies() : wanted_.copies());
  create.set_pool(overrides_pool() ? wanted_.pool() : settings.pool());
  if (pb::Answer missing; !overrides_pool() && !request_.has_former() &&
                          !check_pool_exists(*this, create.pool(), missing))
    create.clear_pool();
  if (!nested_succeeded(apply_nested_command(*this, c), answer_)) return false;
  auto disk = *vms_and_nodes.detached_disks().find(disk_key(wanted_.tenant(), wanted_.name()));
  copy_disk_settings(*this, settings, *disk.mutable_disk());
  disk.mutable_disk()->mutable_meta()->set_stack(former.disk().meta().stack());
  if (!keeps_settings) restore_stack(*this, settings.meta().stack(), *disk.mutable_disk());
  vm_ = as_vm(disk);
  files_[0] = &files[0];
  if (!choose_node() || !give_files()) return false;
  vm_.set_copies_generation(former.generation() + 1);
  add_other_replicas();
  *disk.mutable_disk() = vm_.disks(0);
  disk.set_generation(vm_.copies_generation());
  *answer_.mutable_disks()->add_items() = disk;
  vms_and_nodes.put_disk(std::move(disk));
  return true;
}

// ---------------------------------------------------------------- the node

/// Returns the node that is restoring this VM already, so that a repeated command finds its job.
node_id file_adoption::node_at_work() const {
  node_id out;
  std::get<task_table>(tables.all).items().for_each([&](const task_table::item& i) {
    const pb::Task& task = *i.message;
    if (task.kind() == pb::Task::RESTORE && task.tenant() == wanted_.tenant() &&
        task.vm() == wanted_.name())
      out = node_id{task.node()};
  });
  return out;
}

/// A replacement saves the old disks first, so only these nodes accept its job.
std::vector<std::uint64_t> file_adoption::nodes_with_old_disks() const {
  if (!replaced_ || request_.replace().accept_loss()) return {};
  if (!replica_nodes_.empty()) return replica_nodes_;
  if (vms_and_nodes.is_present(node_id{replaced_->node()})) return {replaced_->node()};
  auto out = locations_of(*replaced_, level());
  std::erase_if(out, [this](auto node) { return !vms_and_nodes.is_present(node_id{node}); });
  return out;
}

bool file_adoption::reject_for_room() {
  if (request_.as_disk())
    return reject(errc::unplaceable,
                  "no node has room for disk " + quote(wanted_.name()) + " in pool " +
                      quote(shown_pool(vm_.disks(0).pool())),
                  "make room, or choose another pool with --pool");
  unplaceable(vm_.spec().name(),
              decision_at_level(plan(nodes(), vm_.spec(),
                                     {.listed_max = 1, .rejected_max = limits::reasons_max_nodes}),
                                level()),
              level(), answer_);
  return false;
}

/// Returns the space that the files take in a dry run, which is less than the disks' sizes.
std::map<std::string, std::uint64_t> file_adoption::bytes_by_pool() const {
  std::map<std::string, std::uint64_t> out;
  for (const auto& [place, file] : files_)
    if (file != nullptr && file->used_bytes() != 0 && is_dry_run() &&
        level() >= restore_placement_level)
      out[vm_.disks(place).pool()] += std::min(file->used_bytes(), file->disk_bytes());
  return out;
}

/// Returns false if the download would stop at the reserve of a pool. The node's last measurement
/// may include the files of disks that have been deleted since.
bool file_adoption::has_free_space(const pb::Node& node) const {
  return std::ranges::all_of(bytes_by_pool(), [&](const auto& needed) {
    const auto* pool = pool_on(node, needed.first);
    if (pool == nullptr || !pool->has_usable_bytes()) return true;
    auto staying = nodes().find(node_id{node.id()})->allocated.in_pool(needed.first) +
                   trash_bytes_in(node, needed.first);
    for (const auto& files : node.kept()) staying += files.bytes();
    const auto deleted = pool->used_bytes() - std::min(pool->used_bytes(), staying);
    return needed.second <= pool->usable_bytes() + deleted;
  });
}

/// Returns the nodes, of which those without free space accept nothing.
inventory file_adoption::nodes_with_free_space() const {
  if (bytes_by_pool().empty()) return nodes();
  simulated_nodes out{nodes()};
  const auto busy = node_at_work();  // its download has taken a part of the space already
  nodes().nodes.for_each([&](const node_usage& n) {
    if (n.id != busy && !has_free_space(*n.info)) out.drain(n.id);
  });
  return out.nodes();
}

/// Leaves less for the next restore of the same dry run.
void file_adoption::use_free_space() {
  for (const auto& [name, bytes] : bytes_by_pool())
    for (const auto& replica : vm_.disks(0).copies()) {
      pb::Node node = *vms_and_nodes.node(node_id{replica.node()});
      for (auto& pool : *node.mutable_pools())
        if (pool.name() == name && pool.has_usable_bytes())
          pool.set_usable_bytes(pool.usable_bytes() - std::min(pool.usable_bytes(), bytes));
      vms_and_nodes.put_node(std::move(node));
    }
}

/// Soft members of an anti-affinity group may share a strict one's node. That they were restored
/// first, because its restore had failed, must not keep it from running.
bool file_adoption::may_join_soft_members(node_id node) const {
  const auto& own = vm_.spec().placement();
  if (level() < restore_placement_level || own.soft() || own.anti_affinity_group().empty())
    return false;
  const auto soft = std::ranges::count_if(vms_and_nodes.vms_on(node), [&](vm_id id) {
    const auto other = vms_and_nodes.vm(id);
    return other->spec().tenant() == vm_.spec().tenant() && other->spec().placement().soft() &&
           other->spec().placement().anti_affinity_group() == own.anti_affinity_group();
  });
  const auto stored = vms_and_nodes.vm(vm_id{vm_.id()});
  const auto others =
      nodes().group_count(group_name(vm_.spec().tenant(), own.anti_affinity_group()), node) -
      (stored && reserved_node_of(*stored) == node ? 1U : 0U);
  return soft != 0 && others - soft < std::max(own.max_per_node(), 1U);
}

node_id file_adoption::node_with_soft_members(const inventory& in) const {
  auto lenient = vm_.spec();
  lenient.mutable_placement()->set_soft(true);
  node_id out;
  in.nodes.for_each([&](const node_usage& n) {
    if (!out && may_join_soft_members(n.id) && fits(in, lenient, n.id)) out = n.id;
  });
  return out;
}

bool file_adoption::choose_any_node() {
  const auto busy = node_at_work();
  const node_id first{replica_nodes_.empty() ? 0 : replica_nodes_.front()};
  const auto in = nodes_with_free_space();
  node_ = node_for_first_replica(in, vm_, busy ? busy : first);
  if (const auto shared = node_ && should_start_ && !fits(in, vm_.spec(), node_)
                              ? node_with_soft_members(in)
                              : node_id{})
    node_ = shared;
  if (node_) return true;
  if (!node_for_first_replica(nodes(), vm_, {})) return reject_for_room();
  name_list needed;
  for (const auto& [pool, bytes] : bytes_by_pool())
    needed.add(format_size(bytes) + " in pool " + quote(shown_pool(pool)));
  return reject(errc::unplaceable,
                "no node has " + needed.text() + " free for " + quote(wanted_.name()) +
                    ", beside the reserve of 5 % (at most 1 GiB)",
                "make room, or choose another pool with --pool");
}

bool file_adoption::choose_node() {
  if (const auto& left = vm_.disks(0).copies(); !left.empty()) {  // other disks have survived there
    if (is_dry_run()) node_ = node_id{left[0].node()};
    if (node_ != node_id{left[0].node()})
      return reject(
          errc::unplaceable,
          "the other disks of " + vm_label(vm_) + " are on node " + std::to_string(left[0].node()),
          "run the command again");
    return check_nodes_have_pools(*this, vm_, answer_);
  }
  if (has_files()) return true;
  // The new disks take the place of the old ones, even on a node that accepts nothing new.
  const bool stays = replaced_ && !request_.replace().accept_loss() && !overrides_pool();
  if (is_dry_run() && request_.has_copy()) {
    node_ = node_id{request_.copy().node()};
  } else if (auto near = nodes_with_old_disks(); is_dry_run() && !near.empty()) {
    std::ranges::stable_partition(
        near, [&](auto node) { return has_free_space(*vms_and_nodes.node(node_id{node})); });
    const auto found = std::ranges::find_if(near, [&](auto node) {
      return stays || has_room_for_replica(nodes(), vm_, node_id{node});
    });
    if (found != near.end()) node_ = node_id{*found};
    return node_ || reject(errc::unplaceable,
                           "no node with the disks of " + vm_label(vm_) + " has room in pool " +
                               quote(shown_pool(vm_.disks(0).pool())),
                           "restore it without --pool, and then see `help disk move`");
  } else if (is_dry_run()) {
    return choose_any_node();
  }
  if (stays && is_in_sync_on(*replaced_, node_)) return true;
  if (stays && request_.has_copy())
    return reject(
        errc::unplaceable,
        "the copy is on node " + to_string(node_) + ", which has no replica of " + vm_label(vm_),
        "`policy run NAME` fetches it to a node that has one");
  const bool suits = request_.nodes().empty() ? node_for_first_replica(nodes(), vm_, node_) == node_
                                              : has_room_for_replica(nodes(), vm_, node_);
  return suits || reject(errc::unplaceable,
                         "node " + to_string(node_) + " has no room for " + quote(wanted_.name()),
                         request_.has_copy() ? "make room there, because it has the copy"
                                             : "run the command again");
}

bool file_adoption::give_files() {
  const bool has_replicas = !vm_.disks(0).copies().empty();
  for (const auto& [place, file] : files_) {
    auto& disk = *vm_.mutable_disks(place);
    set_base_image(disk, {});
    if (!has_replicas) add_replica(disk, node_.value(), pb::Disk::COPY_IN_SYNC);
    if (file == nullptr) continue;
    if (file->disk_id().size() != uuid_bytes ||
        std::ranges::count(vm_.disks(), file->disk_id(), &pb::Disk::id) != 0 ||
        (has_files() && file->pool() != disk.pool()))
      return reject(
          errc::conflict,
          "the disks or pools of " + quote(wanted_.name()) + " have changed during the restore",
          "run the command again");
    disk.set_id(file->disk_id());
    disk.set_format(std::string{raw_format});
  }
  if (has_replicas) return true;
  vm_.clear_disks_open();
  vm_.clear_disks_opener();
  vm_.clear_verified();
  vm_.clear_verifying();
  // A dry run counts the stopped VMs too, so that they do not all go to one node.
  const bool had_reservation = replaced_ && reserved_node_of(*replaced_) == node_;
  vm_.set_reserves_only_disks(!had_reservation &&
                              !(is_dry_run() && fits(nodes(), vm_.spec(), node_)));
  return true;
}

// ---------------------------------------------------------------- the result

void file_adoption::add_other_replicas() {
  // In a dry run, a new VM's nodes are only a preference for its files.
  if (is_dry_run() && (!replaced_ || request_.replace().accept_loss())) replica_nodes_.clear();
  for (const auto node : replica_nodes_) {
    if (std::cmp_greater_equal(vm_.disks(0).copies_size(), vm_.spec().copies()) ||
        !has_room_for_replica(nodes(), vm_, node_id{node}))
      continue;
    pb::CopyPlace more;
    more.set_generation(vm_.copies_generation());
    more.set_add(node);
    (void)place_replica(vm_, more, time_ms, nodes());
  }
  add_replicas(nodes_with_free_space(), vm_, time_ms);
  use_free_space();
}

void file_adoption::store_vm() {
  if (replaced_ || request_.has_former()) vm_.set_generation(vm_.generation() + 1);
  vm_.set_copies_generation(vm_.copies_generation() + 1);
  vm_.clear_warm();
  if (request_.replace().accept_loss() && replaced_)
    *answer_.mutable_rescue() = conclude_rescue(*this, *replaced_, vm_, rescue_for::backup);
  add_other_replicas();
  if (request_.taken_ms() != 0) vm_.set_restored_ms(time_ms);
  if (request_.taken_ms() != 0)
    emit_event(vm_, now(),
               make_reason(reason::CAME_FROM_BACKUP,
                           {static_cast<std::uint64_t>(request_.taken_ms())}, {request_.of()}));
  vms_and_nodes.put_vm(vm_);
  if (replaced_) delete_temporary_image(*this, vm_.spec().image(), log_index{vm_.created_index()});
}

/// If that fails, a VM whose disks were replaced stays stopped, and any other waits for a node.
void file_adoption::start_vm() {
  pb::Command c;
  auto& start = *c.mutable_vm_action();
  start.set_tenant(vm_.spec().tenant());
  start.set_name(vm_.spec().name());
  start.set_action(pb::VM_START);
  auto started = apply_nested_command(*this, c);
  if (started.error() != 0 && may_join_soft_members(node_)) {
    const auto set_soft = [this](bool is_soft) {
      auto next = *vms_and_nodes.vm(vm_id{vm_.id()});
      next.mutable_spec()->mutable_placement()->set_soft(is_soft);
      vms_and_nodes.put_vm(std::move(next));
    };
    set_soft(true);
    started = apply_nested_command(*this, c);
    set_soft(false);
  }
  if (started.error() == 0) return;
  answer_.add_warnings("it cannot start yet: " +
                       (started.hint().empty() ? started.message() : started.hint()));
  if (replaced_) return;
  auto waiting = *vms_and_nodes.vm(vm_id{vm_.id()});
  waiting.set_desired(pb::DESIRED_RUNNING);
  enter_phase(waiting, now(), pb::PHASE_PENDING);
  vms_and_nodes.put_vm(std::move(waiting));
}

/// Answers with the object that has one of the files, if the command has been applied before.
bool is_adopted(const fleet& all, const pb::Image& image, pb::Answer& answer) {
  return std::ranges::any_of(image.files(), [&](const pb::ImageFile& file) {
    if (file.disk_id().empty()) return false;
    if (const auto vm = all.owner_of(file.disk_id())) *answer.mutable_vm() = *vm;
    if (const auto* disk = all.detached_disk_of(file.disk_id()))
      *answer.mutable_disks()->add_items() = *disk;
    return answer.has_vm() || answer.has_disks();
  });
}

/// Only the first file is that of the VM's own disk, and no two have one name.
bool has_usable_files(const pb::BackupReturn& request) {
  const auto& files = request.image().files();
  return !files.empty() && files.size() <= vm_disks_max &&
         (request.as_disk() || files[0].disk().empty()) &&
         std::ranges::all_of(files, [&](const pb::ImageFile& f) {
           return f.disk_bytes() != 0 && f.disk_bytes() <= spec_limits::disk_max &&
                  std::ranges::count(files, f.disk(), &pb::ImageFile::disk) == 1;
         });
}

/// Completes a request. A dry run comes from a client, so it gets new ids and no snapshot.
pb::BackupReturn completed_request(const command_context& w, pb::BackupReturn request,
                                   std::uint64_t node) {
  auto& create = *request.mutable_create();
  create.mutable_spec()->set_tenant(std::string{tenant_or_default(create.spec().tenant())});
  auto& image = *request.mutable_image();
  image.set_name(image_of_task(request.task()));
  image.set_passing(true);
  for (auto& file : *image.mutable_files()) {
    file.add_nodes(node);
    if (request.tried_on() != 0)
      file.set_disk_id(derive_disk_id(w.applied, w.time_ms, "file/" + file.disk()));
  }
  if (request.tried_on() == 0) return request;
  create.set_uuid(derive_disk_id(w.applied, w.time_ms, "/machine"));
  create.set_disk_id(derive_disk_id(w.applied, w.time_ms, "/disk"));
  if (request.has_replace()) request.mutable_replace()->clear_snapshot();
  return request;
}

}  // namespace

void show_node_for_files(const inventory& in, node_id client, bool counts_trash, pb::Vm& planned) {
  // Any node has the pool "default", so that upload need not be forwarded.
  const auto near = planned.spec().pool_bytes().empty() ? client : node_id{};
  if (const auto node = node_for_first_replica(in, planned, near, counts_trash))
    add_replica(*planned.mutable_disks(0), node.value(), pb::Disk::COPY_IN_SYNC);
}

void adopt_restored_files(const command_context& w, const pb::BackupReturn& request,
                          pb::Answer& answer) {
  if (!has_usable_files(request) || request.create().restored().has_test())
    return refuse(answer, errc::invalid_argument, "the backup has no disks, or unusable ones");
  node_id node;
  if (request.tried_on() == 0) {
    if (is_adopted(w.vms_and_nodes, request.image(), answer) ||
        !check_task_may_finish(w, request.task(), answer))
      return;
    const auto* task = std::get<task_table>(w.tables.all).find(task_key(request.task()));
    if (task == nullptr || task->tenant() != tenant_or_default(request.create().spec().tenant()) ||
        (task->kind() != pb::Task::RESTORE && task->kind() != pb::Task::IMPORT))
      return refuse(answer, errc::invalid_argument, "no task is restoring this backup");
    node = node_id{task->node()};
  }
  const auto whole = completed_request(w, request, node ? node.value() : request.tried_on());
  const auto copy = scratch_tables(w.tables);
  pb::Answer tried;
  if (!file_adoption{command_context{*copy}, whole, node, tried}.run() || request.only_check()) {
    if (tried.error() != 0) tried.clear_warnings();
    return answer.MergeFrom(tried);
  }
  if (!file_adoption{w, whole, node, answer}.run() || !node) return;
  finish_task(w, request.task());
  const auto& spec = whole.create().spec();
  // An attached disk does not stand for its VM.
  if (whole.as_disk() && !whole.create().restored().disks(0).name().empty()) return;
  const auto& name = whole.of().empty() ? spec.name() : whole.of();
  mark_set_up_again(w, std::string{omitted_backup_prefix} + spec.tenant() + "/" + name);
}

}  // namespace blixard::state

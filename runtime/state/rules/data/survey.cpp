// See survey.hpp.
#include "runtime/state/rules/data/survey.hpp"

#include <algorithm>
#include <cstdlib>
#include <tuple>
#include <utility>
#include <vector>

#include "messages/domain/firmware.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/newest_replica.hpp"
#include "messages/domain/pools.hpp"
#include "messages/domain/removals.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/uuid.hpp"
#include "runtime/base/faults/injected_replication_bugs.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/replica_gate.hpp"
#include "runtime/state/core/replicas.hpp"
#include "runtime/state/core/usability.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/rules/cluster/events.hpp"
#include "runtime/state/rules/cluster/recovery.hpp"
#include "runtime/state/rules/data/detached_replicas.hpp"
#include "runtime/state/rules/vm/spec.hpp"
#include "runtime/state/tables/required_permissions.hpp"

namespace blixard::state {
namespace {

using held_file = pb::HeldDisk;

constexpr int held_files_max = 16;       // per disk; the oldest give way
constexpr int diverged_files_max = 256;  // per listing; the next one finds the others
constexpr int reason_nodes_max = 8;
constexpr std::string_view old_replica_mark = "\x01old";  // the end of its new id

// ---------------------------------------------------------------- comparing files

bool is_current(const inventory& in, const held_file& file) {
  const auto* n = in.find(node_id{file.node()});
  return n != nullptr && !n->info->removed() && n->info->survey().index() == file.listing();
}

/// An empty file without a stamp has never been a replica: a writer has only opened it.
bool is_startable(const held_file& file) {
  return file.condition() <= held_file::COPIED && (file.generation() != 0 || file.has_data());
}

/// With equal generations, prefer what a rollback has left, and then the last writer's file.
auto age_of(const held_file& file, const pb::Disk& disk) {
  return std::tuple{file.generation(),
                    file.id() != disk.id(),
                    file.rollback(),
                    file.basis(),
                    file.condition() == held_file::COMPLETE,
                    replica_on(disk.copies(), node_id{file.node()}) != nullptr};
}

/// Returns the newest startable file of the disk, on `node` unless that is 0. Null if there is
/// none.
const held_file* newest_file(const inventory& in, const pb::Disk& disk, std::uint64_t node = 0) {
  const held_file* out = nullptr;
  for (const auto& file : disk.survey().held())
    if (is_current(in, file) && is_startable(file) && (node == 0 || file.node() == node) &&
        (out == nullptr || age_of(file, disk) > age_of(*out, disk)))
      out = &file;
  return out;
}

/// With the generation of the file that was chosen, a later one may be the writer's, and newer.
bool must_keep_late_file(const held_file& file, const pb::DiskOrigin& origin) {
  return hindrance_to_reuse(file, origin) != hindrance::none ||
         (file.generation() != 0 && file.generation() == origin.newest());
}

/// Depends on the time in any case, so that two recoveries of one state start different histories.
std::uint64_t resumed_generation(std::uint64_t known, std::int64_t now_ms) {
  constexpr std::uint64_t histories = 1 << 20;
  return first_number(known, now_ms) +
         static_cast<std::uint64_t>(now_ms) % histories * recovery_step;
}

/// Returns the node that has the newest version of all disks that were found, or 0. The first disk
/// decides between equals.
std::uint64_t node_with_newest(const inventory& in, const pb::Vm& vm) {
  const auto has_all = [&](const held_file& candidate) {
    return std::ranges::all_of(vm.disks(), [&](const pb::Disk& disk) {
      const auto* newest = newest_file(in, disk);
      const auto* own = newest_file(in, disk, candidate.node());
      return newest == nullptr || (own != nullptr && own->generation() == newest->generation() &&
                                   own->rollback() == newest->rollback());
    });
  };
  for (const auto& disk : vm.disks()) {
    const held_file* best = nullptr;
    for (const auto& file : disk.survey().held())
      if (is_current(in, file) && is_startable(file) && has_all(file) &&
          (best == nullptr || age_of(file, disk) > age_of(*best, disk)))
        best = &file;
    if (best != nullptr) return best->node();
  }
  return 0;
}

/// A guest can have opened the disk only after the rollback was completed or cancelled.
bool is_rollback_open(const pb::Disk& disk, const held_file* newest) {
  return disk.has_rollback() && newest != nullptr && newest->rollback() < disk.rollback().index() &&
         newest->generation() <= disk.survey().generation();
}

// ---------------------------------------------------------------- waiting

bool has_listed_all(const pb::Node& node) {
  return node.survey().index() != 0 && !node.survey().is_wanted() && !node.survey().is_partial();
}

void add_node(reason& to, std::uint64_t node) {
  if (to.n_size() < reason_nodes_max && std::ranges::count(to.n(), node) == 0) to.add_n(node);
}

reason missing_replicas(const inventory& in, const pb::Vm& vm) {
  auto out = make_reason(reason::AWAITS_REPLICAS);
  for (const auto& disk : vm.disks())
    for (const auto& replica : disk.copies()) {
      const auto* n = in.find(node_id{replica.node()});
      const auto is_there = [&](const held_file& file) {
        return file.node() == replica.node() && is_current(in, file);
      };
      if (disk.has_survey() && (n == nullptr || !has_listed_all(*n->info)) &&
          std::ranges::none_of(disk.survey().held(), is_there))
        add_node(out, replica.node());
    }
  return out;
}

reason unheard_nodes(const inventory& in, reason::Code code) {
  auto out = make_reason(code);
  in.nodes.for_each([&](const node_usage& n) {
    if (n.info->survey().index() != 0 && !has_listed_all(*n.info)) add_node(out, n.id.value());
  });
  return out;
}

bool has_waited_for_others(const inventory& in, survey_clock clock) {
  std::int64_t active_ms = 0;
  in.nodes.for_each(
      [&](const node_usage& n) { active_ms = std::max(active_ms, n.info->survey().active_ms()); });
  return !clock.former_nodes_may_run && active_ms != 0 &&
         std::abs(clock.now_ms - active_ms) >= other_nodes_timeout_ms;
}

const std::string& shown_name_of(const pb::Vm& vm, const pb::Disk& disk) {
  return disk.name().empty() ? vm.spec().name() : disk.name();
}

// ---------------------------------------------------------------- ending a survey

/// Has the node keep the file under a new id. The caller stores the node and requests a listing.
void keep_diverged(const command_context& w, pb::Node& node, held_file file,
                   std::string_view tenant, std::string_view name) {
  auto& all = *node.mutable_survey()->mutable_diverged();
  if (const auto known = std::ranges::find(all, file.id(), &held_file::id); known != all.end()) {
    file.set_new_id(known->new_id());
    *known = std::move(file);
  } else if (all.size() < diverged_files_max) {
    file.set_new_id(derive_disk_id(w.applied, w.time_ms, file.id() + std::to_string(node.id())));
    emit_event(w, {"disk", tenant, name, node.id()},
               make_reason(reason::FILE_DIVERGED, {node.id()}, {uuid_text(file.new_id())}));
    *all.Add() = std::move(file);
  }
}

/// Returns true if the file has the disk's id, but the cluster has no record of it and no plan for
/// it. A survey judges the files of a former cluster.
bool is_unknown_copy(const pb::Node& node, const pb::Disk& disk, const pb::KeptFiles& files) {
  const bool is_for_survey = disk.has_survey() || (disk.has_origin() && files.found().is_foreign());
  const bool is_replica = replica_on(disk.copies(), node_id{node.id()}) != nullptr;
  const bool is_handled = awaits_removal(node, files.id()) || awaits_new_id(node, files.id());
  return !disk.format().empty() && !is_for_survey && !is_replica && !is_handled;
}

/// The cluster keeps no record of a renamed file. It learns of that from its node's reports, which
/// have only the id, so the id itself has to say that the file is harmless.
std::string with_old_replica_mark(std::string id) {
  id.replace(uuid_bytes - old_replica_mark.size(), old_replica_mark.size(), old_replica_mark);
  return id;
}

/// Returns true if the file is a replica that was dropped while its node could not be told, as that
/// of a removed node is. Other replicas had all its writes, unless it was given up.
bool is_old_replica(const command_context& w, const pb::Node& node, const pb::Disk& disk,
                    const pb::KeptFiles& files) {
  return w.level() >= workflows_level && !disk.has_origin() && !files.found().is_foreign() &&
         !std::ranges::contains(node.survey().given_up(), disk.id()) &&
         std::ranges::any_of(disk.copies(), [&](const pb::Disk::Copy& c) {
           return usability_of(w.vms_and_nodes.inventory(), disk, c) == pb::Disk::USABLE;
         });
}

/// Makes the disk what `file` is. Without a file, it starts empty, or from its image.
void continue_from(const command_context& w, pb::Vm& vm, pb::Disk& disk, const held_file* file) {
  if (file == nullptr) {
    if (disk.format().empty() && !disk.has_rollback()) return;
    disk.set_id(derive_disk_id(w.applied, w.time_ms, disk.id()));
    disk.clear_format();
    return disk.clear_rollback();
  }
  auto& spec = *vm.mutable_spec();
  const auto growth = std::max(file->bytes(), disk.bytes()) - disk.bytes();
  if (disk.name().empty())
    spec.set_disk_bytes(spec.disk_bytes() + growth);
  else if (!is_firmware(disk))
    spec.set_attached_bytes(spec.attached_bytes() + growth);
  if (vm.tpm_disk() == disk.id()) vm.set_tpm_disk(file->id());
  disk.set_id(file->id());
  disk.set_bytes(disk.bytes() + growth);
  disk.clear_guest_bytes();
  disk.set_pool(file->pool());
  disk.set_format(std::string{raw_format});
  disk.clear_rollback();
  disk.mutable_origin()->set_newest(file->generation());
  if (file->generation() > disk.survey().generation()) vm.clear_warm();  // its memory is older
}

/// Returns the nodes whose files may be overwritten, and has the others keep theirs.
std::vector<std::uint64_t> sort_out_files(const command_context& w, const pb::Vm& vm,
                                          std::uint64_t newest_node) {
  auto& all = w.vms_and_nodes;
  std::vector<std::uint64_t> older;
  std::vector<std::uint64_t> excluded{newest_node};
  std::vector<std::pair<const held_file*, const pb::Disk*>> diverged;
  for (const auto& disk : vm.disks())
    for (const auto& file : disk.survey().held()) {
      if (file.id() != disk.id() || !is_current(all.inventory(), file)) continue;
      const bool is_chosen = file.node() == newest_node && is_startable(file);
      if (!is_chosen && hindrance_to_reuse(file, disk.origin()) != hindrance::none)
        diverged.emplace_back(&file, &disk);
      if (std::ranges::count(older, file.node()) == 0) older.push_back(file.node());
    }
  for (const auto& [file, disk] : diverged) {
    pb::Node node = *all.node(node_id{file->node()});
    keep_diverged(w, node, *file, vm.spec().tenant(), shown_name_of(vm, *disk));
    request_listing(node, w.applied, w.time_ms);
    all.put_node(std::move(node));
    excluded.push_back(file->node());
  }
  std::erase_if(older, [&](std::uint64_t node) { return std::ranges::count(excluded, node) != 0; });
  older.resize(std::min<std::size_t>(older.size(), replicas_max));
  return older;
}

void set_replicas(const command_context& w, pb::Vm& vm, std::uint64_t newest_node,
                  const std::vector<std::uint64_t>& older) {
  for (const auto& replica : vm.disks(0).copies()) remember_trace(vm, replica.node());
  for (auto& disk : *vm.mutable_disks()) {
    forget_replicas(disk);
    const auto add = [&](std::uint64_t node, pb::Disk::CopyState state) {
      const auto& held = disk.survey().held();
      const auto file = std::ranges::find_if(
          held, [&](const held_file& f) { return f.node() == node && f.id() == disk.id(); });
      auto& replica = add_replica(disk, node, state);
      replica.set_since_ms(w.time_ms);
      replica.set_placed(vm.copies_generation());
      if (file == held.end()) return;
      if (file->condition() == held_file::COMPLETE) replica.set_stamp(file->stamp());
      if (file->pool() != disk.pool()) replica.mutable_move()->set_from(file->pool());
    };
    add(newest_node, pb::Disk::COPY_IN_SYNC);
    for (const auto node : older) add(node, pb::Disk::COPY_OUT);
  }
  auto& traces = *vm.mutable_traces();
  const auto has_replica = [&](std::uint64_t node) { return replica_on(vm, node_id{node}); };
  traces.erase(std::remove_if(traces.begin(), traces.end(), has_replica), traces.end());
  vm.clear_disks_open();
}

/// If the disks are on different nodes, the first one that was found decides.
std::uint64_t node_to_continue_on(const inventory& in, const pb::Vm& vm) {
  if (const auto node = node_with_newest(in, vm); node != 0) return node;
  for (const auto& disk : vm.disks())
    if (const auto* file = newest_file(in, disk)) return file->node();
  return 0;
}

/// Returns true if the VM has got the file as a further disk since the state was saved.
bool is_attached_since(const pb::Vm& vm, const held_file& file) {
  return is_surveyed(vm) && is_dns_label(file.name()) &&
         std::ranges::count(vm.disks(), file.name(), &pb::Disk::name) == 0 &&
         file.generation() > vm.disks(0).survey().generation();
}

// ---------------------------------------------------------------- commands

class survey_commands : command_context {
 public:
  explicit survey_commands(const command_context& w) : command_context(w) {}

  void list(const pb::NodeDisks& page, pb::Answer& answer);
  void end(const pb::SurveyEnd& request, pb::Answer& answer);

 private:
  void record_file(const held_file& file, pb::Node& node);
  [[nodiscard]] bool continue_renaming(const held_file& file, pb::Node& node) const;
  [[nodiscard]] bool record_in(pb::Disk& disk, const held_file& file, pb::Node& node,
                               std::string_view tenant, std::string_view name) const;
  void keep_pools(const pb::NodeDisks& page, pb::Node& node) const;
  [[nodiscard]] bool conclude(pb::Vm& vm);
};

/// Returns true if the disk has changed.
bool survey_commands::record_in(pb::Disk& disk, const held_file& file, pb::Node& node,
                                std::string_view tenant, std::string_view name) const {
  if (!disk.has_survey()) {
    if (disk.has_origin() && must_keep_late_file(file, disk.origin()) &&
        replica_on(disk.copies(), node_id{node.id()}) == nullptr &&
        (level() < rescue_level || !awaits_removal(node, file.id())))
      keep_diverged(*this, node, file, tenant, name);
    return false;
  }
  auto& held = *disk.mutable_survey()->mutable_held();
  const auto is_replaced = [&](const held_file& f) {
    return f.node() == file.node() && (f.id() == file.id() || f.listing() != file.listing());
  };
  held.erase(std::remove_if(held.begin(), held.end(), is_replaced), held.end());
  *held.Add() = file;
  if (held.size() > held_files_max)
    held.erase(std::ranges::min_element(held, {}, &held_file::generation));
  return true;
}

/// A node renames only the version of a file that it has listed. Returns true if the file is to be
/// renamed, or deleted because it has never had any data.
bool survey_commands::continue_renaming(const held_file& file, pb::Node& node) const {
  auto& all = *node.mutable_survey()->mutable_diverged();
  const auto known = std::ranges::find_if(all, [&](const held_file& f) {
    return f.new_id() == file.id() || (f.id() == file.id() && !f.is_in_former_root());
  });
  if (known == all.end()) return false;
  const auto* disk = living_disk(vms_and_nodes, file.id());
  const bool is_settled =
      known->new_id() == file.id() ||
      (disk != nullptr && replica_on(disk->copies(), node_id{node.id()}) != nullptr);
  if (!is_settled && (file.generation() != 0 || file.has_data())) {
    keep_diverged(*this, node, file, {}, {});
    return true;
  }
  all.erase(known);
  if (!is_settled && std::cmp_less(node.removals_size(), limits::removals_max))
    node.add_removals(encode_replica_removal(file.id(), 0));
  return !is_settled;
}

/// A file with an unknown id counts for a disk that it has replaced since, by a rollback or a
/// restore.
void survey_commands::record_file(const held_file& file, pb::Node& node) {
  if (const auto* detached = vms_and_nodes.detached_disk_of(file.id())) {
    pb::NamedDisk next = *detached;
    if (record_in(*next.mutable_disk(), file, node, tenant_of_disk(next), next.disk().name()))
      vms_and_nodes.put_disk(std::move(next));
    return;
  }
  const auto owner = vms_and_nodes.owner_of(file.id());
  const auto vm = owner || file.vm().empty() ? owner : vms_and_nodes.owner_of(file.vm());
  if (!vm) return;
  const auto is_its_disk = [&](const pb::Disk& disk) {
    if (owner) return disk.id() == file.id();
    return disk.has_survey() && disk.name() == file.name() &&
           file.generation() > disk.survey().generation() &&
           std::ranges::count(vm->given_up_files(), file.id()) == 0;
  };
  pb::Vm next = *vm;
  const auto disk = std::ranges::find_if(*next.mutable_disks(), is_its_disk);
  if (disk == next.mutable_disks()->end()) {
    if (!is_attached_since(*vm, file)) return;
    emit_event(next, now(), make_reason(reason::BACK_WITHOUT_DISK, {}, {file.name()}));
  } else if (!record_in(*disk, file, node, next.spec().tenant(), shown_name_of(next, *disk))) {
    return;
  }
  vms_and_nodes.put_vm(std::move(next));
}

/// A size other than 0 keeps the node from creating the pool where its file system is not mounted.
void survey_commands::keep_pools(const pb::NodeDisks& page, pb::Node& node) const {
  for (const auto& linked : page.pools()) {
    if (pool_on(node, linked.name()) != nullptr || !is_dns_label(linked.name()) ||
        node.pools_size() > node_pools_max)
      continue;
    auto& pool = *node.add_pools();
    pool.set_name(linked.name());
    pool.set_directory(linked.directory());
    pool.set_size_bytes(1);
    pool.set_added_index(applied.value());
  }
  auto& pools = *node.mutable_pools();
  std::sort(pools.pointer_begin(), pools.pointer_end(),
            [](const auto* a, const auto* b) { return a->name() < b->name(); });
}

void survey_commands::list(const pb::NodeDisks& page, pb::Answer& answer) {
  const auto old = vms_and_nodes.node(node_id{page.node()});
  if (!old || old->incarnation() != page.incarnation() || !old->survey().is_wanted() ||
      old->survey().index() != page.index() || old->survey().after() != page.after())
    return refuse(answer, errc::conflict, "that part of the listing is not expected");
  pb::Node node = *old;
  keep_pools(page, node);
  auto& survey = *node.mutable_survey();
  for (auto file : page.held()) {
    survey.set_after(file.id());
    if (file.id().size() != uuid_bytes || file.bytes() > spec_limits::disk_max) continue;
    file.set_node(node.id());
    file.set_listing(survey.index());
    if (level() < rescue_level || !continue_renaming(file, node)) record_file(file, node);
  }
  survey.set_active_ms(time_ms);
  if (page.is_last()) {
    auto& diverged = *survey.mutable_diverged();
    const auto is_gone = [&](const held_file& f) { return f.listing() != survey.index(); };
    if (level() < rescue_level || !page.is_partial())  // otherwise they may be in the missing pool
      diverged.erase(std::remove_if(diverged.begin(), diverged.end(), is_gone), diverged.end());
    survey.clear_adopted();
    survey.set_is_wanted(false);
    survey.set_is_partial(page.is_partial());
    if (!std::ranges::all_of(diverged, is_gone)) request_listing(node, applied, time_ms);
  }
  vms_and_nodes.put_node(std::move(node));
  answer.mutable_done();
}

/// Returns false if the survey still waits. The VM's reason then says for what.
bool survey_commands::conclude(pb::Vm& vm) {
  const auto why =
      survey_waits_for(vms_and_nodes.inventory(), vm, {time_ms, may_former_nodes_run(tables)});
  if (why.code() != reason::NOTHING) {
    set_why(vm, now(), why);
    return false;
  }
  end_survey(*this, vm);
  return true;
}

void survey_commands::end(const pb::SurveyEnd& request, pb::Answer& answer) {
  const auto* detached = vms_and_nodes.detached_disks().find(request.disk());
  const auto old = vms_and_nodes.vm(vm_id{request.vm()});
  pb::Vm vm = detached != nullptr ? as_vm(*detached) : old ? *old : pb::Vm{};
  if (!is_surveyed(vm)) return refuse(answer, errc::conflict, "that survey has ended");
  answer.mutable_done();
  if (detached == nullptr) {
    (void)conclude(vm);
    return vms_and_nodes.put_vm(std::move(vm));
  }
  pb::NamedDisk next = *detached;
  vm.set_copies_generation(next.generation());
  if (!conclude(vm)) return;
  *next.mutable_disk() = vm.disks(0);
  next.set_generation(vm.copies_generation());
  next.clear_doubted();
  next.set_open(next.open() && next.disk().format().empty());
  vms_and_nodes.put_disk(std::move(next));
}

}  // namespace

void begin_survey(pb::Disk& disk, std::uint64_t generation) {
  if (!disk.has_survey()) disk.mutable_survey()->set_generation(generation);
  disk.clear_former();  // like any pending deletion
  disk.mutable_survey()->clear_held();
  disk.mutable_survey()->clear_skips_others();
}

void request_listing(pb::Node& node, log_index at, std::int64_t now_ms) {
  auto& survey = *node.mutable_survey();
  survey.set_index(at.value());
  survey.set_is_wanted(true);
  survey.clear_after();
  survey.clear_is_partial();
  survey.set_active_ms(now_ms);
}

std::string request_new_id(const command_context& w, pb::Node& node, const std::string& id) {
  auto& all = *node.mutable_survey()->mutable_diverged();
  if (node.state() == pb::NODE_LEFT) return {};
  request_listing(node, w.applied, w.time_ms);
  if (const auto known = std::ranges::find(all, id, &held_file::id); known != all.end())
    return known->new_id();
  if (all.size() >= diverged_files_max) return {};
  auto& file = *all.Add();
  file.set_id(id);
  file.set_generation(UINT64_MAX);  // no file has it, so the listing comes first
  file.set_new_id(derive_disk_id(w.applied, w.time_ms, id + std::to_string(node.id())));
  return file.new_id();
}

const pb::Disk* living_disk(const fleet& all, const std::string& id) {
  if (const auto* detached = all.detached_disk_of(id)) return &detached->disk();
  if (const auto vm = all.owner_of(id))
    for (const auto& disk : vm->disks())
      if (disk.id() == id) return &disk;
  return nullptr;
}

bool awaits_new_id(const pb::Node& node, const std::string& id) {
  return std::ranges::count(node.survey().diverged(), id, &held_file::id) != 0;
}

void rename_unknown_copies(const command_context& w, pb::Node& node) {
  if (w.level() < rescue_level || injected(replication_bug::kept_copy_overwritten)) return;
  for (const auto& files : node.kept()) {
    const auto* disk = files.has_found() ? living_disk(w.vms_and_nodes, files.id()) : nullptr;
    if (disk == nullptr || !is_unknown_copy(node, *disk, files)) continue;
    const auto new_id = request_new_id(w, node, files.id());
    if (!new_id.empty() && is_old_replica(w, node, *disk, files))
      node.mutable_survey()->mutable_diverged()->rbegin()->set_new_id(
          with_old_replica_mark(new_id));
  }
}

bool is_id_of_old_replica(std::string_view id) noexcept { return id.ends_with(old_replica_mark); }

void request_all_listings(const command_context& w) {
  std::vector<pb::Node> all;
  w.vms_and_nodes.inventory().nodes.for_each([&](const node_usage& n) {
    if (n.info->incarnation() != 0 && n.info->state() != pb::NODE_LEFT) all.push_back(*n.info);
  });
  for (auto& node : all) {
    request_listing(node, w.applied, w.time_ms);
    w.vms_and_nodes.put_node(std::move(node));
  }
}

bool has_had_survey(const inventory& in) {
  bool out = false;
  in.nodes.for_each([&](const node_usage& n) { out = out || n.info->has_survey(); });
  return out;
}

reason survey_waits_for(const inventory& in, const pb::Vm& vm, survey_clock clock) {
  if (auto missing = missing_replicas(in, vm); !missing.n().empty()) return missing;
  const bool skips_others = std::ranges::all_of(vm.disks(), [](const pb::Disk& disk) {
    return !disk.has_survey() || disk.survey().skips_others();
  });
  if (auto others = unheard_nodes(in, reason::AWAITS_OTHER_NODES);
      !others.n().empty() && !skips_others && !has_waited_for_others(in, clock))
    return others;
  bool has_any_file = false;
  for (const auto& disk : vm.disks()) {
    const auto* newest = newest_file(in, disk);
    has_any_file = has_any_file || newest != nullptr;
    if (newest == nullptr && disk.has_survey() && (!disk.format().empty() || disk.has_rollback()))
      return make_reason(reason::DISK_NOT_FOUND, {}, {shown_name_of(vm, disk)});
    if (is_rollback_open(disk, newest)) return make_reason(reason::ROLLBACK_UNDECIDED);
  }
  return has_any_file && node_with_newest(in, vm) == 0 ? make_reason(reason::DISKS_APART)
                                                       : reason{};
}

bool has_found_nothing(const fleet& all, const pb::Vm& vm) {
  const auto may_list_more = [&](const auto& replica) {
    const node_id id{replica.node()};
    return all.is_present(id) && !has_listed_all(*all.node(id)) &&
           !all.node(id)->survey().is_partial();
  };
  return is_surveyed(vm) && node_to_continue_on(all.inventory(), vm) == 0 &&
         std::ranges::none_of(vm.disks(0).copies(), may_list_more);
}

bool end_survey(const command_context& w, pb::Vm& vm) {
  const auto& in = w.vms_and_nodes.inventory();
  const auto node = node_to_continue_on(in, vm);
  auto found = unheard_nodes(in, reason::FOUND_NEWEST);
  found.add_n(node);
  auto generation = vm.copies_generation();
  for (auto& disk : *vm.mutable_disks()) {
    for (const auto& file : disk.survey().held())
      generation = std::max(generation, file.generation());
    disk.clear_origin();
    if (node != 0) continue_from(w, vm, disk, newest_file(in, disk, node));
  }
  vm.set_copies_generation(resumed_generation(generation, w.time_ms));
  for (auto& disk : *vm.mutable_disks()) disk.mutable_origin()->set_resumed(vm.copies_generation());
  if (node != 0) {
    set_replicas(w, vm, node, sort_out_files(w, vm, node));
    update_pools_in_spec(vm);
    emit_event(vm, w.now(), std::move(found));
  }
  if (node != 0 || std::ranges::all_of(vm.disks(), [](auto& d) { return d.format().empty(); }))
    vm.clear_disks_opener();
  for (auto& disk : *vm.mutable_disks()) disk.clear_survey();
  clear_why(vm);
  return node != 0;
}

const rule_set& survey_rules() {
  using c = pb::Command;
  static const rule_set all{
      .commands = {{c::kNodeDisksFieldNumber, survey_level, proposer::node, size_check::not_needed,
                    replica_effect::adopt, data_flow::none, needs::nodes_only,
                    run<&c::node_disks, &survey_commands::list>},
                   {c::kSurveyEndFieldNumber, survey_level, proposer::node, size_check::not_needed,
                    replica_effect::adopt, data_flow::none, needs::nodes_only,
                    run<&c::survey_end, &survey_commands::end>},
                   {c::kDiskRecoverFieldNumber, survey_level, proposer::client, size_check::asked,
                    replica_effect::adopt, data_flow::from_any_tenant, needs::admin_of_all,
                    run<&c::disk_recover, recover_from_disks>}}};
  return all;
}

}  // namespace blixard::state

// See files.hpp.
#include "runtime/state/rules/data/files.hpp"

#include <algorithm>
#include <set>

#include "messages/domain/levels.hpp"
#include "messages/domain/newest_replica.hpp"
#include "messages/domain/removals.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/uuid.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/rules/data/disk_attachment.hpp"
#include "runtime/state/rules/data/disks.hpp"
#include "runtime/state/rules/data/images.hpp"
#include "runtime/state/rules/data/survey.hpp"
#include "runtime/state/rules/data/trash.hpp"
#include "runtime/state/rules/vm/jobs.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {
namespace {

/// Returns the node's entry with its names cut to the allowed length.
pb::KeptFiles bounded_kept_files(const pb::KeptFiles& reported) {
  pb::KeptFiles out = reported;
  out.set_vm(bounded(reported.vm(), limits::name_max_bytes));
  out.set_tenant(bounded(reported.tenant(), limits::name_max_bytes));
  return out;
}

}  // namespace

void add_removals(const pb::Vm& vm, node_id except, removal_lists& lists) {
  const auto ids = file_ids(vm);
  for (const node_id node : nodes_with_files(vm, except)) {
    auto& list = lists[node];
    list.insert(list.end(), ids.begin(), ids.end());
  }
}

void request_removals(fleet& all, const removal_lists& lists) {
  for (const auto& [id, ids] : lists) {
    const auto old = all.node(id);
    if (!old || old->state() == pb::NODE_LEFT) continue;
    pb::Node now = *old;
    for (const auto& file : ids) {
      if (static_cast<std::size_t>(now.removals_size()) >= limits::removals_max) break;
      // A copy that was given up outlives its disk.
      if (all.inventory().level < rescue_level || !awaits_new_id(now, file)) now.add_removals(file);
    }
    if (now.removals_size() != old->removals_size()) all.put_node(std::move(now));
  }
}

void delete_vm(const command_context& w, const pb::Vm& vm, node_id clean, removal_lists& removals) {
  auto& all = w.vms_and_nodes;
  all.remove_vm(vm_id{vm.id()});
  if (all.inventory().level == 0) return;
  emit_job_deleted(w, vm);
  keep_disks(all, vm, w.time_ms);
  release_waiting_disks(all, vm);
  supersede(w, vm);
  if (vm.has_trashing())
    put_into_trash(w, vm, clean, removals);
  else
    add_removals(vm, clean, removals);
  delete_temporary_image(w, vm.spec().image(), log_index{vm.created_index()});
}

void delete_vm(const command_context& w, const pb::Vm& vm, node_id clean) {
  removal_lists removals;
  delete_vm(w, vm, clean, removals);
  request_removals(w.vms_and_nodes, removals);
}

void withdraw_removals(fleet& all, const pb::Vm& vm, node_id node) {
  const auto old = all.node(node);
  if (!old || old->removals().empty()) return;
  auto ids = file_ids(vm);
  if (vm.uuid().empty())
    for (const auto& kept : old->kept())
      if (kept.vm() == vm.spec().name() && kept.tenant() == vm.spec().tenant())
        ids.push_back(kept.id());
  pb::Node now = *old;
  auto& removals = *now.mutable_removals();
  removals.erase(std::remove_if(removals.begin(), removals.end(),
                                [&](const std::string& r) {
                                  return std::ranges::find(ids, removal_file_id(r)) != ids.end();
                                }),
                 removals.end());
  if (removals.size() != old->removals_size()) all.put_node(std::move(now));
}

void list_abandoned_disks(fleet& all, const pb::Vm& before, const pb::Vm& after) {
  const auto locations = locations_of(after, all.inventory().level);
  for (const auto id : locations_of(before, all.inventory().level)) {
    const auto old = all.node(node_id{id});
    if (!old || std::ranges::find(locations, id) != locations.end()) continue;
    pb::Node now = *old;
    const auto keep = [&](const std::string& file, std::uint64_t bytes, bool disk) {
      if (file.empty() || static_cast<std::size_t>(now.kept_size()) >= limits::kept_files_max)
        return;
      auto& kept = *now.add_kept();
      kept.set_id(file);
      kept.set_vm(before.spec().name());
      kept.set_tenant(before.spec().tenant());
      kept.set_bytes(bytes);
      kept.set_disk(disk);
    };
    if (before.uuid() != after.uuid()) keep(before.uuid(), 0, false);
    // The disk of a process only stands for its work directory.
    const bool has_disk_files =
        before.backend() != pb::BACKEND_PROCESS || all.inventory().level < process_files_level;
    for (const auto& disk : before.disks())
      if (disk.image().empty() && has_disk_files) keep(disk.id(), disk.bytes(), true);
    all.put_node(std::move(now));
  }
}

// ---------------------------------------------------------------- commands

namespace {

class file_commands : command_context {
 public:
  explicit file_commands(const command_context& w) : command_context(w) {}

  void node_files(const pb::NodeFiles& files, pb::Answer& answer);
  void disk_remove(const pb::DiskRemove& request, pb::Answer& answer);

 private:
  [[nodiscard]] vm_ptr user_of(node_id node, const pb::KeptFiles& files) const;
  void add_unlisted(const pb::DiskRemove& request, removal_lists& lists, vm_ptr& user) const;
  void refuse_unknown(const pb::DiskRemove& request, pb::Answer& answer) const;
};

/// Returns true if the node's list of set-aside files is full, so that it may have more.
bool has_full_kept_list(const pb::Node& node) {
  return static_cast<std::size_t>(node.kept_size()) >= limits::kept_files_max;
}

void file_commands::node_files(const pb::NodeFiles& files, pb::Answer& answer) {
  const node_id id{files.node()};
  const auto old = vms_and_nodes.node(id);
  if (!old || old->incarnation() != files.incarnation() || !is_healthy(*old))
    return refuse(answer, errc::conflict,
                  "node " + to_string(id) +
                      worded(" is not up as incarnation ", " is not there as incarnation ") +
                      std::to_string(files.incarnation()));
  pb::Node now = *old;
  now.clear_kept();
  for (const auto& one : files.kept())
    if (one.id().size() == uuid_bytes &&
        static_cast<std::size_t>(now.kept_size()) < limits::kept_files_max)
      *now.add_kept() = bounded_kept_files(one);
  const std::set<std::string_view> removed(files.removed().begin(), files.removed().end());
  auto& removals = *now.mutable_removals();
  removals.erase(std::remove_if(removals.begin(), removals.end(),
                                [&](const std::string& r) { return removed.contains(r); }),
                 removals.end());
  apply_trash_report(files, now);
  rename_unknown_copies(*this, now);
  vms_and_nodes.put_node(std::move(now));
  answer.mutable_done();
}

/// Returns the VM that uses these files on `node` or has its disk in them, or null.
vm_ptr file_commands::user_of(node_id node, const pb::KeptFiles& files) const {
  auto vm = vms_and_nodes.owner_of(files.id());
  if (!vm) {
    vm = vms_and_nodes.vm(tenant_or_default(files.tenant()), files.vm());
    // A VM from the first release has no ids in the state, so match the name that the node reports.
    if (!vm || (!vm->uuid().empty() && vm->uuid() != files.id())) return nullptr;
  }
  // The work directory holds no disk data, since disks have their own ids. The exception is a
  // process, whose work directory is its disk.
  const bool is_bare_directory = vm->uuid() == files.id() && vm->backend() != pb::BACKEND_PROCESS;
  if (is_bare_directory && level() >= left_directories_level)
    return vm->node() == node.value() ? vm : nullptr;
  const auto locations = locations_of(*vm, level());
  const bool used = is_surveyed(*vm) || may_hold_diverged_file(*vms_and_nodes.node(node), *vm) ||
                    vm->node() == node.value() || replica_on(*vm, node) != nullptr ||
                    std::ranges::find(locations, node.value()) != locations.end();
  return used ? vm : nullptr;
}

/// If the request names a node whose list is full, asks that node to delete the id even though it
/// is not listed. The node checks whether it has such files.
void file_commands::add_unlisted(const pb::DiskRemove& request, removal_lists& lists,
                                 vm_ptr& user) const {
  const auto node = vms_and_nodes.node(node_id{request.node()});
  if (!lists.empty() || !node || !has_full_kept_list(*node)) return;
  pb::KeptFiles files;
  files.set_id(request.id());
  user = user_of(node_id{request.node()}, files);
  if (user) return;
  auto& list = lists[node_id{request.node()}];
  if (std::ranges::find(node->removals(), request.id()) == node->removals().end())
    list.push_back(request.id());
}

void file_commands::refuse_unknown(const pb::DiskRemove& request, pb::Answer& answer) const {
  const std::string id = uuid_text(request.id());
  if (request.node() != 0)
    return refuse(answer, errc::not_found,
                  "node " + std::to_string(request.node()) + " keeps no files with the id " + id,
                  "see `disk list`");
  std::string full;
  vms_and_nodes.inventory().nodes.for_each([&](const node_usage& n) {
    if (full.empty() && has_full_kept_list(*n.info)) full = to_string(n.id);
  });
  if (full.empty())
    return refuse(answer, errc::not_found, "no node keeps files with the id " + id,
                  "see `disk list`");
  refuse(answer, errc::not_found, "no node lists files with the id " + id,
         "node " + full +
             worded(" has more files than it lists: run `disk delete ",
                    " keeps more than it lists: `disk delete ") +
             id + " --node " + full +
             worded("` if the files are on that node", "` if they are there"));
}

void file_commands::disk_remove(const pb::DiskRemove& request, pb::Answer& answer) {
  if (request.id().size() != uuid_bytes)
    return refuse(answer, errc::invalid_argument, "files are named by an id of 16 bytes",
                  "see `disk list`");
  removal_lists lists;
  vm_ptr user;
  const auto scan_node = [&](const node_usage& n) {
    for (const auto& files : n.info->kept()) {
      if (files.id() != request.id()) continue;
      auto& list = lists[n.id];
      const auto& asked = n.info->removals();
      if (std::ranges::find(asked, request.id()) == asked.end()) list.push_back(request.id());
      if (!user) user = user_of(n.id, files);
    }
  };
  const auto& nodes = vms_and_nodes.inventory().nodes;
  if (request.node() == 0)
    nodes.for_each(scan_node);
  else if (const auto* n = nodes.find(node_id{request.node()}))
    scan_node(*n);
  if (!user) add_unlisted(request, lists, user);
  if (!user && lists.empty()) user = vms_and_nodes.owner_of(request.id());
  const std::string id = uuid_text(request.id());
  if (const auto* disk = vms_and_nodes.detached_disk_of(request.id()))
    return refuse(answer, errc::invalid_state, id + " is disk " + quote(disk->disk().name()),
                  "`disk delete " + disk->disk().name() + "` deletes it everywhere");
  if (const auto* deleted = deleted_with_files(tables, request.id())) {
    const auto& name = deleted->vm().spec().name();
    return refuse(answer, errc::invalid_state,
                  id + " belongs to VM " + quote(name) + " in the trash",
                  "`trash delete " + name + " --id " + std::to_string(deleted->vm().id()) +
                      "` deletes it everywhere");
  }
  if (user && level() >= left_directories_level)
    return refuse(answer, errc::invalid_state,
                  id + " is in use: VM " + quote(user->spec().name()) + " has it",
                  "only set-aside files can be deleted: see `disk list`");
  if (user)
    return refuse(
        answer, errc::invalid_state,
        id + " belongs to VM " + quote(user->spec().name()) + ", which has its disk there",
        "deleting the VM deletes its disk");
  if (lists.empty()) return refuse_unknown(request, answer);
  request_removals(vms_and_nodes, lists);
  answer.mutable_done();
}

}  // namespace

const rule_set& file_rules() {
  using c = pb::Command;
  static const rule_set files{
      .commands = {{c::kNodeFilesFieldNumber, 1, proposer::node, size_check::not_needed,
                    replica_effect::none, data_flow::none, needs::nodes_only,
                    run<&c::node_files, &file_commands::node_files>},
                   {c::kDiskRemoveFieldNumber, 1, proposer::client, size_check::not_needed,
                    replica_effect::remove, data_flow::none, needs::operator_of_all,
                    run<&c::disk_remove, &file_commands::disk_remove>}}};
  return files;
}

}  // namespace blixard::state

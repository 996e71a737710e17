// The `trash` commands and `vm undelete`: definitions, requests and output. The trash holds deleted
// VMs that can still be restored.
#include "messages/domain/trash.hpp"

#include <algorithm>
#include <array>
#include <functional>
#include <vector>

#include "messages/domain/vm_replicas.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/data/data_safety.hpp"
#include "runtime/cli/commands/vm/vm.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/format_helpers.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {
namespace {

using namespace build;

constexpr std::array trash_list_flags{of_tenant, limit, after, stale};
constexpr std::array trash_delete_flags{deleted_id, yes, tenant};

checked fill_trash_ref(const invocation& i, pb::TrashRef& which) {
  if (auto ok = check_vm(i); !ok) return ok;
  const auto id = number_flag(i, "--id", {.min = 1}, 0);
  if (!id) return tl::unexpected(id.error());
  which.set_tenant(tenant_of(i));
  which.set_name(i.args[0]);
  which.set_vm(*id);
  return {};
}

result trash_delete(const invocation& i, const request_context& c) {
  pb::Command command;
  if (auto ok = fill_trash_ref(i, *command.mutable_trash_delete()); !ok)
    return tl::unexpected(ok.error());
  return propose(frame_kind::command, command, c);
}

result trash_list(const invocation& i, const request_context& c) {
  const auto most = limit_flag(i);
  if (!most) return tl::unexpected(most.error());
  pb::Query query;
  query.mutable_trash_list()->set_limit(*most);
  query.mutable_trash_list()->set_after(i.value("--after").value_or(""));
  return read_request(query, i, c);
}

// ---------------------------------------------------------------- output

/// Returns text such as "1 day", "36 hours" or "90 seconds".
std::string trash_period_text(std::uint32_t seconds) {
  constexpr std::array<std::pair<std::uint32_t, const char*>, 4> units{
      {{86'400, "day"}, {3'600, "hour"}, {60, "minute"}, {1, "second"}}};
  const auto& unit =
      *std::ranges::find_if(units, [seconds](const auto& u) { return seconds % u.first == 0; });
  const auto count = seconds / unit.first;
  return std::to_string(count) + " " + unit.second + (count == 1 ? "" : "s");
}

/// Returns the nodes that have an in-sync replica of the deleted VM's disks.
std::vector<std::uint64_t> locations_in_trash(const pb::DeletedVm& deleted) {
  std::vector<std::uint64_t> out;
  if (deleted.vm().disks().empty()) return out;
  for (const auto& replica : deleted.vm().disks(0).copies())
    if (is_in_sync(replica) && !replica.removed()) out.push_back(replica.node());
  return out;
}

/// Sorts the deleted VMs, most recently deleted first.
std::vector<const pb::DeletedVm*> newest_first(const pb::TrashItems& trash) {
  std::vector<const pb::DeletedVm*> out;
  out.reserve(static_cast<std::size_t>(trash.items_size()));
  for (const auto& deleted : trash.items()) out.push_back(&deleted);
  std::ranges::stable_sort(out, std::greater{}, &pb::DeletedVm::deleted_index);
  return out;
}

std::string trash_text(const pb::TrashItems& trash, const node_names& names) {
  if (trash.items().empty()) return "the trash is empty\n";
  text_table table({"VM", ">ID", ">DISK", "NODES", "DELETED", "BY", "KEPT UNTIL"});
  for (const auto* deleted : newest_first(trash)) {
    const auto& vm = deleted->vm();
    std::string nodes;
    for (const auto location : locations_in_trash(*deleted)) {
      const bool is_ready = std::ranges::find(deleted->ready(), location) != deleted->ready().end();
      nodes += (nodes.empty() ? "" : ", ") + names.of(location) + (is_ready ? "" : " (not found)");
    }
    const auto bytes = disk_bytes_of(vm.spec());
    const auto until_ms = kept_until_ms(*deleted);
    table.add({shown_name(vm.spec()), std::to_string(vm.id()),
               dash_if(bytes == 0, format_size(bytes)), dash_if(nodes.empty(), nodes),
               format_utc(deleted->deleted_ms()),
               dash_if(vm.trashing().by().empty(), printable(vm.trashing().by())),
               until_ms == 0 ? "deleted manually" : format_utc(until_ms)});
  }
  return table.str() + truncation_note(trash.truncated(), trash.next());
}

json deleted_json(const pb::DeletedVm* deleted) {
  const auto& vm = deleted->vm();
  json attached = json::array();
  for (const auto& disk : deleted->attached()) attached.push_back(disk.name());
  const auto until_ms = kept_until_ms(*deleted);
  return {{"name", vm.spec().name()},
          {"tenant", vm.spec().tenant()},
          {"id", vm.id()},
          {"disk_bytes", disk_bytes_of(vm.spec())},
          {"nodes", locations_in_trash(*deleted)},
          {"ready", std::vector(deleted->ready().begin(), deleted->ready().end())},
          {"attached", std::move(attached)},
          {"deleted_ms", deleted->deleted_ms()},
          {"by", vm.trashing().by()},
          {"kept_until_ms", until_ms == 0 ? json(nullptr) : json(until_ms)}};
}

}  // namespace

result build::vm_undelete(const invocation& i, const request_context& c) {
  pb::Command command;
  auto& undelete = *command.mutable_vm_undelete();
  if (auto ok = fill_trash_ref(i, *undelete.mutable_which()); !ok)
    return tl::unexpected(ok.error());
  if (const auto name = i.value("--as")) {
    if (!is_dns_label(*name))
      return refuse_value("--as", build::quoted(*name) + " is not a name", label_hint(*name));
    undelete.set_name(*name);
  }
  undelete.set_force(i.has("--force"));
  return propose(frame_kind::command, command, c);
}

std::string undelete_hint_text(const pb::Vm& vm) {
  const auto is_trashed = [](const pb::Disk& disk) {
    return disk.image().empty() && !disk.leaving();
  };
  if (!vm.has_trashing() || std::ranges::none_of(vm.disks(), is_trashed)) return {};
  return "; '" + command_about("vm undelete", vm.spec().tenant(), vm.spec().name()) +
         "' can restore it within " + trash_period_text(vm.trashing().seconds());
}

std::string undeleted_text(const command_result& r, const node_names& names) {
  const auto& vm = r.answer->vm();
  std::string out = vm_line(vm, names);
  for (const auto& event : vm.events())
    if (event.index() == r.index.value()) out += printable(event.text()) + "\n";
  return out + "'" + command_about("vm start", vm.spec().tenant(), vm.spec().name()) +
         "' starts the VM\n";
}

const resource& trash_resource() {
  static const resource all{
      .commands =
          {{"trash", "list", no_args, trash_list_flags,
            "list deleted VMs that can still be restored", "trash list",
            contract::read("TrashList"), action::request, trash_list},
           {"trash", "delete", deleted_vm_arg, trash_delete_flags,
            "permanently delete a VM and its disks from the trash", "trash delete db",
            contract::log_entry(destroys(
                "The VM and its disks are deleted permanently, so it cannot be undeleted.")),
            action::request, trash_delete}},
      .views = {{pb::Answer::kTrashFieldNumber,
                 [](const command_result& r, const invocation& inv, std::size_t) {
                   return trash_text(r.answer->trash(), inv.names());
                 },
                 [](const command_result& r, const invocation*) {
                   const auto& trash = r.answer->trash();
                   return page_json("vms", newest_first(trash), deleted_json, trash.truncated(),
                                    trash.next());
                 }}}};
  return all;
}

}  // namespace blixard::cli

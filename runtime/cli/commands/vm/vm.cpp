// The `vm` commands: definitions, requests and output. `vm create` is implemented in vm_create.cpp,
// and vm_show.cpp formats VMs.
#include "runtime/cli/commands/vm/vm.hpp"

#include <algorithm>
#include <array>
#include <charconv>

#include "messages/domain/labels.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/objects.hpp"
#include "messages/domain/vm_suspension.hpp"
#include "messages/limits.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/base/text/utf8.hpp"
#include "runtime/cli/commands/cluster/stats.hpp"
#include "runtime/cli/commands/cluster/top.hpp"
#include "runtime/cli/commands/data/data_safety.hpp"
#include "runtime/cli/commands/imports/vm_import.hpp"
#include "runtime/cli/commands/vm/vm_flags.hpp"
#include "runtime/cli/commands/vm/vm_migrate.hpp"
#include "runtime/cli/commands/vm/vm_network.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/format_helpers.hpp"
#include "runtime/cli/core/procedure.hpp"
#include "runtime/cli/core/shapes.hpp"
#include "runtime/cli/core/suspension.hpp"
#include "runtime/cli/core/waiting.hpp"

namespace blixard::cli {
namespace {

using namespace build;

constexpr std::array vm_arg{arg_spec{.name = "NAME", .kind = completes::vm}};
constexpr std::array vms_arg{arg_spec{.name = "NAME", .kind = completes::vm, .several = true}};
constexpr std::array new_vm_arg{arg_spec{.name = "NAME", .kind = completes::name, .several = true}};
constexpr std::string_view listed_phases =
    "pending|scheduled|starting|running|paused|stopping|stopped|suspended|failed|deleting";
constexpr flag_spec by_label{
    .name = "--label",
    .value = "K=V",
    .help = "select VMs by label instead of by name; also K (any value), !K and K!=V",
    .repeated = true};
constexpr std::array vm_flags{by_label, tenant};
constexpr flag_spec force{.name = "--force",
                          .help = "power off immediately, without shutting down the guest"};
constexpr std::array stop_flags{force, by_label, tenant};
constexpr std::array vm_delete_flags{
    flag_spec{.name = "--force", .help = "power off immediately, although a disk is kept"},
    flag_spec{.name = "--keep-disk",
              .help = "keep the VM's disks as detached disks; the VM does not go to the trash"},
    flag_spec{.name = "--now", .help = "delete permanently instead of moving the VM to the trash"},
    flag_spec{
        .name = "--trash-only",
        .help =
            "fail if the trash cannot keep the VM's data, also for a job or if the trash is off",
        .level = trash_promise_level},
    by_label,
    yes,
    tenant};
constexpr std::array start_flags{
    flag_spec{.name = "--accept-loss",
              .help = "accept data loss: if a host, drive or file is lost, start from an older "
                      "replica, or replace the lost disks by new ones"},
    flag_spec{.name = "--dry-run",
              .help = "change nothing; with --accept-loss, show what each disk would get",
              .offered = offered_in::terminals},
    flag_spec{
        .name = "--discard-memory",
        .help = "discard a suspended VM's saved memory and boot the VM, as after a power failure"},
    accept_host_flag,
    by_label,
    tenant};
constexpr std::array vm_list_flags{with_label,
                                   flag_spec{.name = "--node",
                                             .value = "NODE",
                                             .help = "list only VMs on this node",
                                             .kind = completes::node},
                                   flag_spec{.name = "--phase",
                                             .value = "PHASE",
                                             .help = "list only VMs in this phase",
                                             .kind = completes::choice,
                                             .repeated = true,
                                             .choices = listed_phases},
                                   flag_spec{.name = "--tenant",
                                             .value = "T",
                                             .help = "list only VMs of this tenant",
                                             .kind = completes::name,
                                             .by_default = "all tenants"},
                                   flag_spec{.name = "--sort",
                                             .value = "BY",
                                             .help = "property to sort by",
                                             .kind = completes::choice,
                                             .choices = "name|node|phase|created|vcpus|memory",
                                             .by_default = "name"},
                                   limit,
                                   after,
                                   stale};
constexpr std::size_t search_terms_max = 32;
constexpr std::string_view search_orders = "name|state|node|size|since";  // as pb::VmSearch::Order
constexpr std::array search_args{arg_spec{.name = "TERM", .optional = true, .several = true}};
constexpr std::array search_flags{flag_spec{.name = "--sort",
                                            .value = "BY",
                                            .help = "property to sort by",
                                            .kind = completes::choice,
                                            .choices = search_orders,
                                            .by_default = "name"},
                                  flag_spec{.name = "--reverse", .help = "reverse the order"},
                                  flag_spec{.name = "--offset",
                                            .value = "N",
                                            .help = "skip this many matches",
                                            .kind = completes::number,
                                            .by_default = "0"},
                                  limit, stale};
constexpr std::array rename_args{vm_arg[0], arg_spec{.name = "NEW_NAME", .kind = completes::name}};
constexpr std::array rename_flags{tenant};
constexpr std::array read_vm_flags{tenant, stale};
constexpr std::array explain_flags{reach, reach_from, reach_ipv6, tenant, stale};
constexpr std::array logs_flags{
    flag_spec{.name = "-n",
              .value = "N",
              .help = "number of lines to print",
              .kind = completes::number,
              .by_default = "100"},
    flag_spec{.name = "--follow",
              .help = "keep printing new lines until you press Ctrl-C",
              .offered = offered_in::terminals},
    flag_spec{
        .name = "--after",
        .value = "NEXT",
        .help = "print only lines after this cursor, the `next` value in the previous JSON output"},
    tenant, stale};

constexpr std::array console_flags{
    flag_spec{.name = "--read-only", .help = "show the console without sending keyboard input"},
    tenant};

template <pb::VmActionKind Kind>
result act(const invocation& i, const request_context& c) {
  if (auto ok = check_vm(i); !ok) return tl::unexpected(ok.error());
  pb::Command command;
  auto& action = *command.mutable_vm_action();
  action.set_tenant(tenant_of(i));
  action.set_name(i.args[0]);
  action.set_action(Kind);
  action.set_force(i.has("--force"));
  action.set_accept_loss(i.has("--accept-loss"));
  action.set_discard_memory(i.has("--discard-memory"));
  action.set_accepts_host(i.has(accept_host_flag.name));
  action.set_keep_disks(i.has("--keep-disk"));
  action.set_now(i.has("--now"));
  action.set_trash_only(i.has("--trash-only"));
  if (action.trash_only() && (action.now() || action.keep_disks()))
    return refuse_flag("--trash-only", "cannot be combined with --now or --keep-disk");
  if (i.has("--dry-run")) {
    if (i.has("--wait")) return refuse_flag("--dry-run", "starts nothing to wait for");
    command.set_time_ms(c.now_ms);
    pb::Query query;
    query.set_trial(command.SerializeAsString());
    return read_request(query, i, c);
  }
  return propose(frame_kind::command, command, c);
}

result vm_rename(const invocation& i, const request_context& c) {
  if (auto ok = check_vm(i); !ok) return tl::unexpected(ok.error());
  pb::Command command;
  command.mutable_vm_rename()->set_tenant(tenant_of(i));
  command.mutable_vm_rename()->set_name(i.args[0]);
  command.mutable_vm_rename()->set_new_name(i.args[1]);
  return propose(frame_kind::command, command, c);
}

checked fill_list(const invocation& i, pb::VmList& list) {
  list.set_tenant(i.value("--tenant").value_or(""));
  if (const auto text = i.value("--node")) {
    const auto node = node_number(*text);
    if (!node) return at_flag("--node", node.error());
    list.set_node(*node);
  }
  for (const auto& name : i.values("--phase")) {
    if (name == suspended_phase)
      list.set_suspended(true);
    else
      list.add_phases(phase_of_name(name));
  }
  if (auto ok = add_constraints(i, "--label", *list.mutable_labels()); !ok) return ok;
  const auto limit = limit_flag(i);
  if (!limit) return tl::unexpected(limit.error());
  list.set_limit(*limit);
  list.set_after(i.value("--after").value_or(""));
  return {};
}

result vm_search(const invocation& i, const request_context& c) {
  if (i.args.size() > search_terms_max)
    return refuse("a search can have at most " + std::to_string(search_terms_max) + " terms");
  const auto offset = number_flag(i, "--offset", {0, limits::vms_max}, 0);
  if (!offset) return tl::unexpected(offset.error());
  const auto limit = limit_flag(i);
  if (!limit) return tl::unexpected(limit.error());
  const auto orders = split_choices(search_orders);
  const auto order = std::ranges::find(orders, i.value("--sort").value_or("name")) - orders.begin();
  pb::Query query;
  auto& search = *query.mutable_vm_search();
  for (const auto& term : i.args) {
    if (!is_utf8(term)) return refuse("the term " + build::quoted(term) + " is not UTF-8");
    search.add_terms(term);
  }
  search.set_order(static_cast<pb::VmSearch::Order>(order));
  search.set_reverse(i.has("--reverse"));
  search.set_offset(static_cast<std::uint32_t>(*offset));
  search.set_limit(*limit);
  return read_request(query, i, c);
}

result vm_logs(const invocation& i, const request_context& c) {
  if (auto ok = check_vm(i); !ok) return tl::unexpected(ok.error());
  const auto lines = number_flag(i, "-n", {1, 100'000}, 100);
  if (!lines) return tl::unexpected(lines.error());
  pb::Query query;
  auto& logs = *query.mutable_vm_logs();
  logs.set_tenant(tenant_of(i));
  logs.set_name(i.args[0]);
  logs.set_lines(static_cast<std::uint32_t>(*lines));
  logs.set_after(i.value("--after").value_or(""));
  return read_request(query, i, c);
}

result vm_explain(const invocation& i, const request_context& c) {
  if (auto ok = check_vm(i); !ok) return tl::unexpected(ok.error());
  pb::Query query;
  if (i.has("--reach")) {
    if (auto ok = fill_reach(i, *query.mutable_vm_reach()); !ok) return tl::unexpected(ok.error());
    return read_request(query, i, c);
  }
  if (i.has("--from-address") || i.has("--ipv6"))
    return refuse("--from-address and --ipv6 need --reach", "such as --reach :443");
  query.mutable_vm_explain()->set_tenant(tenant_of(i));
  query.mutable_vm_explain()->set_name(i.args[0]);
  return read_request(query, i, c);
}

// ---------------------------------------------------------------- output

std::string three_decimals(double value) {
  std::array<char, 32> text{};
  const auto end = std::to_chars(text.begin(), text.end(), value, std::chars_format::fixed, 3).ptr;
  return {text.data(), end};
}

/// Formats one candidate node. The planner subtracts 1 from the score for each VM of the group in
/// the node's zone, which is added back here. A score that is still negative marks a last resort;
/// see "Placement" in runtime/state/README.md.
std::string candidate_text(const pb::Decision& d, const pb::NodeScore& c) {
  const auto own_score = c.score() + c.zone_vms();
  auto out =
      own_score < 0
          ? "last resort: the VM has failed on this node, or its anti-affinity group is full there"
          : "score " + three_decimals(own_score);
  if (d.spread().empty()) return out;
  const auto zone = c.zone().empty() ? "no " + d.spread() : d.spread() + " " + c.zone();
  const auto others = c.zone_vms() == 0   ? std::string{"no other VM"}
                      : c.zone_vms() == 1 ? std::string{"1 other VM"}
                                          : std::to_string(c.zone_vms()) + " other VMs";
  return printable(zone) + ", with " + others + " of its group; " + out;
}

/// Formats the output of `vm explain`: the VM's current or expected node, then all nodes, best
/// first.
std::string decision_text(const pb::Decision& d, const command_result& r, const invocation& inv) {
  const auto& names = inv.names();
  std::string out = std::string(inv.arg(0)) + ": ";
  out += d.node() == 0 ? "fits on no node" : "node " + names.of(d.node());
  out += " (at index " + to_string(r.index) + ")";
  const auto best = d.candidates_size() == 0 ? 0 : d.candidates(0).node();
  if (d.node() != 0 && best != 0 && best != d.node())
    out += "; a new placement would choose node " + names.of(best);
  out += "\n";
  for (const auto& c : d.candidates())
    out += "  node " + names.of(c.node()) + ": " + candidate_text(d, c) + "\n";
  out += rejected_text(d.rejected(), names);
  if (!d.fix().empty()) out += "fix: " + printable(d.fix()) + "\n";
  return out;
}

/// Joins console lines. With `continues`, an unterminated last line gets no newline, because the
/// next reply continues it.
std::string lines_text(const pb::TextLines& lines, bool continues) {
  std::string out;
  for (const auto& line : lines.lines()) out += line + "\n";
  if (continues && lines.partial() && !out.empty()) out.pop_back();
  return out;
}

json decision_json(const pb::Decision& d, std::string_view name, log_index index) {
  json candidates = json::array();
  for (const auto& c : d.candidates()) {
    candidates.push_back({{"node", c.node()}, {"score", c.score()}});
    if (!d.spread().empty())
      candidates.back().update(json{{"zone", c.zone()}, {"zone_vms", c.zone_vms()}});
  }
  return {{"name", name},
          {"node", d.node()},
          {"index", index.value()},
          {"candidates", std::move(candidates)},
          {"rejected", rejected_json(d.rejected())},
          {"fix", d.fix()}};
}

json vms_json(const pb::VmItems& items, const invocation* inv) {
  if (inv == nullptr || inv->spec->verb != "search")
    return page_json("vms", items.vms(), vm_renderer(inv), items.truncated(), items.next());
  auto out = list_json("vms", items.vms(), vm_renderer(inv));
  out["truncated"] = items.truncated();
  out["matching"] = items.counts().matching();
  out["states"] = json::array();
  for (const auto& one : items.counts().states())
    out["states"].push_back({{"state", one.state()}, {"count", one.count()}});
  out["degraded"] = items.counts().degraded();
  return out;
}

/// For a console, the JSON also contains `next`, the cursor for `vm logs --after`.
json lines_json(const command_result& r, const invocation* inv) {
  const auto& lines = r.answer->lines();
  auto out = list_json("lines", lines.lines(), [](const std::string& l) { return json(l); });
  if (lines.has_allowed()) out["allowed"] = lines.allowed();
  if (lines.next().empty()) return out;
  out["next"] = lines.next();
  out["skipped"] = lines.skipped();
  out["partial"] = lines.partial();
  out["truncated"] = inv != nullptr && is_log_truncated(r, *inv);
  return out;
}

}  // namespace

result build::vm_list(const invocation& i, const request_context& c) {
  pb::Query query;
  if (auto ok = fill_list(i, *query.mutable_vm_list()); !ok) return tl::unexpected(ok.error());
  return read_request(query, i, c);
}

result build::vm_show(const invocation& i, const request_context& c) {
  if (auto ok = check_vm(i); !ok) return tl::unexpected(ok.error());
  pb::Query query;
  query.mutable_vm_show()->set_tenant(tenant_of(i));
  query.mutable_vm_show()->set_name(i.args[0]);
  return read_request(query, i, c);
}

namespace {

std::vector<view> vm_views() {
  return {vm_top_view(),
          vm_stats_view(),
          import_report_view(),
          {pb::Answer::kVmFieldNumber,
           [](const command_result& r, const invocation& inv, std::size_t) {
             if (inv.spec->verb == "undelete" || inv.spec->verb == "recover")
               return undeleted_text(r, inv.names());
             const auto& vm = r.answer->vm();
             return inv.spec->verb == "show" ? vm_text(vm, inv.names()) : vm_change_text(vm, inv);
           },
           [](const command_result& r, const invocation*) { return vm_json(r.answer->vm()); }},
          {pb::Answer::kVmsFieldNumber,
           [](const command_result& r, const invocation& inv, std::size_t columns) {
             return vms_text(r.answer->vms(), inv, columns);
           },
           [](const command_result& r, const invocation* inv) {
             return vms_json(r.answer->vms(), inv);
           }},
          {pb::Answer::kDecisionFieldNumber,
           [](const command_result& r, const invocation& inv, std::size_t) {
             return decision_text(r.answer->decision(), r, inv);
           },
           [](const command_result& r, const invocation* inv) -> json {
             return decision_json(r.answer->decision(), inv == nullptr ? "" : inv->arg(0), r.index);
           }},
          {pb::Answer::kLinesFieldNumber,
           [](const command_result& r, const invocation& inv, std::size_t) {
             return lines_text(r.answer->lines(), inv.has("--follow"));
           },
           [](const command_result& r, const invocation* inv) { return lines_json(r, inv); }}};
}

std::vector<command_spec> vm_changes() {
  return {
      {"vm", "create", new_vm_arg, create_flags(),
       "create and start a VM, or several as in job-{1..50}",
       "vm create web --vcpus 2 --memory 512M",
       contract::log_entry(harmless, "Vm").with(vm_wait("running")), action::request, vm_create,
       make_vm_creation},
      {"vm", "start", vms_arg, start_flags, "start stopped VMs", "vm start web",
       contract::log_entry(destroys("With --accept-loss or --discard-memory, the VM gives up lost "
                                    "writes or its saved memory.")
                               .with("--accept-loss|--discard-memory"),
                           "Vm")
           .with(vm_wait("running")),
       action::several, act<pb::VM_START>},
      {"vm", "stop", vms_arg, stop_flags, "shut down VMs", "vm stop web db",
       contract::log_entry(stops("The guests stop, and stay stopped until they are started."), "Vm")
           .with(vm_wait("stopped")),
       action::several, act<pb::VM_STOP>},
      {"vm", "restart", vms_arg, vm_flags, "restart VMs", "vm restart web",
       contract::log_entry(stops("The guests are shut down and started again."), "Vm")
           .with(vm_wait("running")),
       action::several, act<pb::VM_RESTART>},
      {"vm", "pause", vms_arg, vm_flags, "pause VMs, keeping their memory in RAM", "vm pause web",
       contract::log_entry(stops("The guests do not run until they are resumed."), "Vm")
           .with(vm_wait("paused", long_work::waits)),
       action::several, act<pb::VM_PAUSE>},
      {"vm", "suspend", vms_arg, vm_flags, "save the memory of VMs to disk and stop them",
       "vm suspend web",
       contract::log_entry(
           stops("The guests stop, and continue from their saved memory when they are resumed."),
           "Vm")
           .with(vm_wait("suspended", long_work::waits)),
       action::several, act<pb::VM_SUSPEND>},
      {"vm", "resume", vms_arg, vm_flags, "resume paused or suspended VMs", "vm resume web",
       contract::log_entry(harmless, "Vm").with(vm_wait("running", long_work::waits)),
       action::several, act<pb::VM_RESUME>},
      {"vm", "set", vms_arg, set_flags(), "change VMs' settings; some apply only at the next start",
       "vm set db --memory 2G",
       contract::log_entry(destroys("With --new-tpm or --reset-variables, the VM loses its TPM's "
                                    "keys or its UEFI variables.")
                               .with("--new-tpm|--reset-variables"),
                           "Vm")
           .with(vm_wait({}, long_work::none)),
       action::request, vm_set, make_vm_update},
      {"vm", "rename", rename_args, rename_flags, "rename a VM, even while it runs",
       "vm rename web www", contract::log_entry(harmless, "Vm").with(vm_wait({}, long_work::none)),
       action::request, vm_rename},
      {"vm", "migrate", vm_arg, migrate_flags, "migrate a VM to another node, live if possible",
       "vm migrate db --to 2",
       contract::log_entry(
           stops("A guest that does not migrate live is shut down, and boots on the other node.")
               .unless("--abort|--live")
               .showing(migration_advice)
               .asked(asking::if_found),
           "Vm")
           .with(vm_wait({}, long_work::waits_on_terminals)),
       action::request, vm_migrate, make_migration},
      {"vm", "delete", vms_arg, vm_delete_flags,
       "delete VMs; attached disks are kept, and their guest is shut down first", "vm delete web",
       contract::log_entry(
           destroys("The VMs are deleted. Attached disks are kept.").asked(asking::if_found), "Vm")
           .with(vm_wait("deleted")),
       action::several, act<pb::VM_DELETE>},
      {"vm", "undelete", deleted_vm_arg, undelete_flags,
       "restore a deleted VM and its disks from the trash", "vm undelete db",
       contract::log_entry(harmless, "Vm").with(vm_wait({}, long_work::none)), action::request,
       vm_undelete},
      vm_import_command()};
}

std::vector<command_spec> vm_commands() {
  auto all = vm_changes();
  all.insert(
      all.end(),
      {{"vm", "list", no_args, vm_list_flags, "list all VMs", "vm list", contract::read("VmList"),
        action::request, vm_list, make_sorted_list},
       {"vm", "search", search_args, search_flags,
        "find VMs by name, tenant, state, node, label or address", "vm search web running app=shop",
        contract::read("VmSearch"), action::request, vm_search},
       {"vm", "show", vm_arg, read_vm_flags, "show a VM's settings, state and recent events",
        "vm show web", contract::read("Vm"), action::request, vm_show, make_vm_show_with_stats},
       vm_top_command(),
       vm_stats_command(),
       {"vm", "logs", vm_arg, logs_flags, "print the last lines of a VM's console",
        "vm logs web -n 20", contract::read("Lines"), action::follow, vm_logs},
       {"vm", "console", vm_arg, console_flags,
        "attach to a VM's serial console; press Ctrl-] to detach", "vm console web",
        contract::read(), action::console},
       {"vm", "explain", vm_arg, explain_flags,
        "explain which nodes can run a VM, and why others cannot", "vm explain web",
        contract::read("Explanation|Lines"), action::request, vm_explain}});
  return all;
}

}  // namespace

const resource& vm_resource() {
  static const resource all{.commands = vm_commands(), .views = vm_views()};
  return all;
}

}  // namespace blixard::cli

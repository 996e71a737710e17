// Renders a command's result as text: short, aligned, with units, and with problems easy to spot.
// Each resource defines the format of its own answers (resource.hpp).
#include <algorithm>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "runtime/base/text/names.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/vm/vm.hpp"
#include "runtime/cli/commands/vm/vm_migrate.hpp"
#include "runtime/cli/core/build.hpp"
#include "runtime/cli/core/confirmation.hpp"
#include "runtime/cli/core/format_helpers.hpp"
#include "runtime/cli/core/quantities.hpp"
#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {
namespace {

std::string node_warnings_text(const command_result& r) {
  std::string out;
  if (r.answer)
    for (const auto& warning : r.answer->warnings()) out += "warning: " + printable(warning) + "\n";
  return out;
}

std::string restore_plan_text(const command_result& r, const invocation& inv) {
  const auto& vm = r.answer->vm();
  const auto& disk = r.answer->has_vm() ? vm.disks(0) : r.answer->disks().items(0).disk();
  const auto& name = !r.about.empty()     ? r.about
                     : r.answer->has_vm() ? vm.spec().name()
                                          : disk.name();
  const char* state = !r.answer->has_vm() ? ", as a detached disk"
                      : vm.node() != 0    ? ", and start"
                                          : "";
  auto out = name + ": would be restored on node " + inv.names().of(disk.copies(0).node()) + state +
             (r.about.empty() ? " (dry run: nothing was changed)\n" : "\n");
  for (const auto& line : r.answer->warnings()) out += "  " + printable(line) + "\n";
  for (const auto& line : r.warnings) out += "  " + printable(line) + "\n";
  return out;
}

std::string dry_run_text(const command_result& r, const invocation& inv) {
  const auto& vm = r.answer->vm();
  if (inv.spec->verb == "restore") return restore_plan_text(r, inv);
  const auto node = vm.move_to() != 0 ? vm.move_to() : vm.node();
  return vm.spec().name() + ": would " +
         (node == 0 ? "wait for a node" : "run on node " + inv.names().of(node)) +
         " (dry run: nothing was changed)\n" + node_warnings_text(r);
}

bool is_dry_run(const command_result& r, const invocation& inv) {
  return r.ok() && r.answer && (r.answer->has_vm() || inv.spec->verb == "restore") &&
         inv.has("--dry-run");
}

/// A warning that several VMs share is shown once, below the first of them.
std::string without_repeated_warnings(std::string_view text) {
  std::set<std::string_view> seen;
  std::string out;
  while (!text.empty()) {
    const auto line = text.substr(0, std::min(text.find('\n'), text.size() - 1) + 1);
    if (!line.starts_with("warning: ") || seen.insert(line).second) out += line;
    text.remove_prefix(line.size());
  }
  return out;
}

/// Lists the VMs for which a command on several VMs succeeded.
std::string each_text(const std::vector<command_result>& each, const invocation& inv) {
  std::string out;
  for (const auto& r : each)
    if (is_dry_run(r, inv))
      out += dry_run_text(r, inv);
    else if (r.ok() && inv.spec->verb == "restore" && r.answer && r.answer->has_disks())
      out += r.about + ": a detached disk\n";
    else if (r.ok())
      out += (r.answer && r.answer->has_vm() ? vm_change_text(r.answer->vm(), inv)
                                             : r.about + ": ok\n") +
             node_warnings_text(r);
  if (inv.spec->verb == "create") out = without_repeated_warnings(out);
  return out.empty() && each.empty() ? "no VM has these labels\n" : out;
}

/// Describes a change whose answer has no result, such as "network shop: deleted".
std::string done_text(const command_result& r, const invocation& inv) {
  if (!r.text.empty()) return inv.names().in(r.text) + "\n";  // the node's message
  const auto& c = *inv.spec;
  std::string out{c.group == "kv" ? "key" : c.group};
  if (c.verb == "transfer")
    return "node " + inv.names().of(parse_unsigned(inv.arg(0)).value_or(0)) + " is the leader\n";
  if (!inv.args.empty()) out += " " + printable(inv.args[0]);
  const std::string verb{c.verb};
  out += ": " + (verb == "set"      ? verb
                 : verb == "cancel" ? "cancelled"
                 : verb == "forget" ? "forgotten"
                                    : verb + (verb.ends_with('e') ? "d" : "ed"));
  return out + given_flags_text(inv) + "\n";
}

/// Returns what failures of the same kind share: the code, and the message without the VM's name
/// and without numbers.
std::string kind_of_failure(const command_result& r) {
  auto text = " " + r.failure.message + " ";
  const auto name = r.about.substr(r.about.rfind('/') + 1);
  for (const auto& written : {"'" + name + "'", " " + name + " "})
    if (const auto at = text.find(written); at != std::string::npos) {
      text.erase(at, written.size());
      break;
    }
  std::erase_if(text, [](char c) { return c >= '0' && c <= '9'; });
  return std::string{to_string(r.failure.code)} + text;
}

/// Shows a few failures one by one, and of many the first of each kind.
std::string each_failure_text(const std::vector<command_result>& each, const invocation* inv) {
  constexpr std::size_t shown_max = 10;
  struct failure_kind {
    std::string key;
    const command_result* first;
    name_list others = {};
  };
  const auto failed =
      static_cast<std::size_t>(std::ranges::count(each, false, &command_result::ok));
  std::vector<failure_kind> kinds;
  name_list unshown;
  for (const auto& one : each) {
    if (one.ok()) continue;
    auto key = failed > shown_max ? kind_of_failure(one) : std::to_string(kinds.size());
    if (const auto same = std::ranges::find(kinds, key, &failure_kind::key); same != kinds.end())
      same->others.add(one.about);
    else if (kinds.size() < shown_max)
      kinds.push_back({std::move(key), &one});
    else
      unshown.add(one.about);
  }
  std::string out;
  for (const auto& [key, first, others] : kinds)
    out += render_failure(*first, inv) +
           (others.empty() ? "" : for_terminal("likewise: " + others.text() + "\n"));
  if (!unshown.empty()) out += for_terminal("other errors: " + unshown.text() + "\n");
  if (failed < 2) return out;
  return out + std::to_string(failed) + " of " + std::to_string(each.size()) + " failed" +
         (failed > shown_max ? "; -o json has the error of each\n" : "\n");
}

}  // namespace

std::string render_failure(const command_result& r, const invocation* inv) {
  const auto& e = r.failure;
  const auto& names = inv == nullptr ? invocation{}.names() : inv->names();
  if (r.each) return each_failure_text(*r.each, inv);
  // Do not replace node IDs with names in `kv` errors: a key may look like "node 3".
  const bool has_nodes = inv != nullptr && inv->spec->group != "kv";
  std::string out = "error: ";
  if (!r.about.empty()) out += r.about + ": ";
  out += e.message.empty() ? std::string(to_string(e.code))
         : has_nodes       ? names.in(e.message)
                           : e.message;
  out += " (" + std::string(to_string(e.code));
  if (e.retry_after_ms != 0) out += ", retry after " + std::to_string(e.retry_after_ms) + " ms";
  out += ")\n";
  if (r.answer && r.answer->has_decision())
    out += rejected_text(r.answer->decision().rejected(), names);
  if (r.answer && r.answer->has_vm()) out += rejected_text(r.answer->vm().rejected(), names);
  const bool may_have_happened = inv != nullptr && !r.index && build::changes_state(*inv);
  if (may_have_happened && outcome_of(e.code) == outcome::info)
    out += "note: the outcome is unknown; the command may have been applied\n";
  if (!e.hint.empty()) out += "hint: " + hint_of(e, inv) + "\n";
  return for_terminal(out);
}

namespace {

std::string result_text(const command_result& r, const invocation& inv, std::size_t columns) {
  if (r.each) return each_text(*r.each, inv) + r.footer;
  if (r.answer && r.answer->has_migration())
    return migration_preview_text(r.answer->migration(), inv);
  const bool has_report =
      r.answer && (r.answer->has_import_report() || r.answer->has_selftest() ||
                   r.answer->has_status() || r.answer->has_plan() || r.answer->has_backup_files());
  if (!r.ok() && !has_report) return {};
  if (is_dry_run(r, inv)) return dry_run_text(r, inv);
  if (r.disks) return disks_text(*r.disks, inv, columns);
  if (!r.answer) return r.text + r.footer;
  const auto* shown = view_of(static_cast<int>(r.answer->result_case()), &inv);
  return (shown == nullptr ? done_text(r, inv) : shown->text(r, inv, columns)) + r.footer +
         node_warnings_text(r);
}

}  // namespace

std::string render_text(const command_result& r, const invocation& inv, std::size_t columns) {
  const bool is_tried = r.ok() && inv.has("--dry-run");
  return (is_tried ? consequences_text(inv, r) : "") + result_text(r, inv, columns);
}

}  // namespace blixard::cli

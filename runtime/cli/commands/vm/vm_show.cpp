// Formats VMs as text, for `vm show`, `vm list` and the one-line output of other `vm`
// commands.
#include <algorithm>
#include <array>

#include "messages/domain/firmware.hpp"
#include "messages/domain/identity.hpp"
#include "messages/domain/newest_replica.hpp"
#include "messages/domain/pools.hpp"
#include "messages/domain/vm_defaults.hpp"
#include "messages/domain/vm_health.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/domain/vm_screen.hpp"
#include "messages/domain/vm_suspension.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/cluster/event_text.hpp"
#include "runtime/cli/commands/cluster/stats.hpp"
#include "runtime/cli/commands/data/data_safety.hpp"
#include "runtime/cli/commands/data/policy.hpp"
#include "runtime/cli/commands/stacks/object_settings.hpp"
#include "runtime/cli/commands/vm/firmware.hpp"
#include "runtime/cli/commands/vm/first_boot.hpp"
#include "runtime/cli/commands/vm/next_start.hpp"
#include "runtime/cli/commands/vm/vm.hpp"
#include "runtime/cli/commands/vm/vm_cpu.hpp"
#include "runtime/cli/commands/vm/vm_devices.hpp"
#include "runtime/cli/commands/vm/vm_health.hpp"
#include "runtime/cli/commands/vm/vm_job.hpp"
#include "runtime/cli/commands/vm/vm_migrate.hpp"
#include "runtime/cli/commands/vm/vm_network.hpp"
#include "runtime/cli/commands/vm/vm_windows.hpp"
#include "runtime/cli/commands/vm/warm.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/format_helpers.hpp"
#include "runtime/cli/core/shapes.hpp"
#include "runtime/cli/core/suspension.hpp"
#include "runtime/describe/reasons.hpp"
#include "runtime/model/setting_warnings.hpp"

namespace blixard::cli {
namespace {

std::string backend_text(const pb::Vm& vm) {
  auto out = backend_name(vm.backend() != pb::BACKEND_AUTO ? vm.backend() : vm.spec().backend());
  return vm.accelerator().empty() ? out : out + " (" + vm.accelerator() + ")";
}

/// Returns the text of the REASON column. If a node gave up on the VM, only the cause is shown, to
/// save space.
std::string reason_cell(const pb::Vm& vm) {
  if (vm.why().code() == pb::Why::NODE_GAVE_UP && vm.why().has_because())
    return describe::sentence_for(vm.why().because());
  return vm.reason().empty() ? vm.health_reason() : vm.reason();
}

/// The table of `vm list`, with one line per VM. Empty columns are omitted. If the terminal is too
/// narrow, further columns are dropped to leave space for REASON. `vm show` has the full details.
class vm_rows {
 public:
  vm_rows(const std::vector<const pb::Vm*>& vms, const node_names& names) {
    for (const auto* vm : vms) {
      const auto failures = vm->restarts() + vm->crashes();
      rows_.push_back({shown_name(vm->spec()), shown_phase(*vm),
                       dash_if(vm->health() == pb::HEALTH_UNKNOWN, health_label(vm->health())),
                       dash_if(vm->node() == 0, names.of(vm->node())),
                       dash_if(!guest_has_nics(*vm), address_cell(*vm)), backend_text(*vm),
                       std::to_string(vm->spec().vcpus()), format_size(vm->spec().memory_bytes()),
                       std::to_string(failures), dash_if(!vm->has_lifetime(), job_cell(*vm)),
                       printable(names.in(reason_cell(*vm)))});
      any_restarted_ = any_restarted_ || failures != 0;
      any_address_ = any_address_ || guest_has_nics(*vm);
      any_reason_ = any_reason_ || !reason_cell(*vm).empty();
      any_check_ = any_check_ || has_health_check(vm->spec());
      any_job_ = any_job_ || vm->has_lifetime();
    }
  }

  [[nodiscard]] std::string str(std::size_t columns) const {
    constexpr std::size_t reason_width = 36;
    constexpr std::size_t reason_width_min = 8;
    std::vector<std::size_t> shown_columns{name,    phase,   health, node,
                                           address, backend, vcpus,  memory};
    if (!any_check_) std::erase(shown_columns, health);
    if (!any_address_) std::erase(shown_columns, address);
    if (any_restarted_) shown_columns.push_back(restarts);
    if (any_job_) shown_columns.push_back(expires);
    const auto wanted = columns - (any_reason_ ? reason_width + 2 : 0);
    for (const auto optional_column : {backend, vcpus, memory, restarts, address, node, expires})
      if (width(shown_columns) > wanted) std::erase(shown_columns, optional_column);
    const auto available = columns - std::min(columns, width(shown_columns) + 2);
    if (any_reason_ && available >= reason_width_min) shown_columns.push_back(reason);
    std::vector<std::string> head;
    head.reserve(shown_columns.size());
    for (const auto i : shown_columns) head.emplace_back(titles[i]);
    text_table table(std::move(head));
    for (const auto& row : rows_) {
      std::vector<std::string> cells;
      cells.reserve(shown_columns.size());
      for (const auto i : shown_columns)
        cells.push_back(i == reason ? abridged(row[i], available) : row[i]);
      table.add(std::move(cells));
    }
    return table.str();
  }

 private:
  enum column : std::size_t {
    name,
    phase,
    health,
    node,
    address,
    backend,
    vcpus,
    memory,
    restarts,
    expires,
    reason
  };
  static constexpr std::array<std::string_view, 11> titles{
      "NAME",   "PHASE",   "HEALTH",    ">NODE",   "ADDRESS", "BACKEND",
      ">VCPUS", ">MEMORY", ">RESTARTS", "EXPIRES", "REASON"};

  /// Returns the width of a row that has these columns.
  [[nodiscard]] std::size_t width(const std::vector<std::size_t>& columns) const {
    std::size_t out = 0;
    for (const auto i : columns) {
      std::size_t widest = titles[i].size() - (titles[i].starts_with('>') ? 1 : 0);
      for (const auto& row : rows_) widest = std::max(widest, display_width(row[i]));
      out += widest + (out == 0 ? 0 : 2);
    }
    return out;
  }

  std::vector<std::array<std::string, 11>> rows_;
  bool any_check_ = false;
  bool any_job_ = false;
  bool any_address_ = false;
  bool any_restarted_ = false;
  bool any_reason_ = false;
};

std::string quoted_command(std::string_view command, const pb::VmSpec& vm) {
  return "'" + command_about(command, vm.tenant(), vm.name()) + "'";
}

/// Explains in one line why the VM is not running or not healthy. Empty if there is no such reason.
std::string vm_reason_text(const pb::Vm& vm) {
  if (!vm.reason().empty()) return vm.reason();
  if (!vm.health_reason().empty()) return vm.health_reason();
  if (vm.desired() == pb::DESIRED_RUNNING && vm.phase() == pb::PHASE_PENDING)
    return "no node has enough free capacity yet";
  if (is_suspended(vm))
    return "suspended on request; " + quoted_command("vm resume", vm.spec()) + " resumes the VM";
  if (vm.desired() == pb::DESIRED_STOPPED && vm.phase() == pb::PHASE_STOPPED)
    return "stopped on request; " + quoted_command("vm start", vm.spec()) + " starts the VM";
  if (vm.desired() == pb::DESIRED_PAUSED && vm.phase() == pb::PHASE_PAUSED)
    return "paused on request; " + quoted_command("vm resume", vm.spec()) + " resumes the VM";
  return {};
}

/// Describes the failover from which the VM runs, while the replica that it left is out of date.
std::string failover_text(const pb::Vm& vm, const node_names& names) {
  using why = pb::Why;
  for (int i = vm.events_size(); vm.phase() == pb::PHASE_RUNNING && i-- > 0;) {
    const auto& event = vm.events(i).why();
    const auto code = event.code();
    // Among them are all commands that accept a loss, or that change the replica lag.
    const bool is_command =
        code >= why::CREATED && code <= why::DISK_GIVEN_UP && code != why::PLACED;
    if (is_command || code == why::GOT_BACK || code == why::MOVED_LIVE || code == why::DISK_RESCUED)
      break;
    if (code != why::WAITS_FOR_OTHER || event.because().code() != why::NODE_DOWN ||
        event.because().n().empty())
      continue;
    const auto* left = replica_on(vm, node_id{event.because().n(0)});
    if (left == nullptr || is_in_sync(*left)) break;
    const auto out = "restarted here after node " + names.of(left->node()) + " went down";
    if (vm.spec().copy_lag_seconds() != 0)
      return out + "; with --replica-lag, its last writes may be lost";
    const bool ran_with_spec =
        vm.set_index() == 0 ||
        std::any_of(vm.events().begin(), vm.events().begin() + i, [&](const auto& e) {
          return e.why().code() == why::RUNS && e.index() > vm.set_index();
        });
    return out + (ran_with_spec ? "; no write was lost" : "");
  }
  return {};
}

std::string restart_text(const pb::RestartPolicy& p) {
  if (p.when() == pb::RESTART_NEVER) return "never";
  const std::string when = p.when() == pb::RESTART_ALWAYS ? "always" : "on failure";
  if (p.max_restarts() == 0) return when + ", on another node";
  return when + ", " + std::to_string(p.max_restarts()) + " times; delay " +
         std::to_string(p.backoff_seconds()) + " s, doubling up to " +
         std::to_string(p.backoff_max_seconds()) + " s";
}

/// Formats the VM's recent events, oldest first. They explain its placement and its restarts.
std::string history_text(const google::protobuf::RepeatedPtrField<pb::VmEvent>& events,
                         const node_names& names) {
  if (events.empty()) return {};
  std::string out = "history:\n";
  for (const auto& e : events)
    out += "  " + format_utc(e.time_ms()) + "  " + printable(event_text(e, names)) +
           (e.who().empty() ? "" : " (by " + printable(e.who()) + ")") + "\n";
  return out;
}

/// Adds the lines of the settings in these groups that have a label.
void add_labelled_settings(const pb::VmSpec& spec, std::initializer_list<std::string_view> groups,
                           text_fields& f) {
  for (const auto& setting : model::vm_settings())
    if (!setting.label.empty() && std::ranges::contains(groups, setting.group))
      f.add(std::string{setting.label}, setting_text(setting, spec));
}

void add_process_rows(const pb::VmSpec& spec, text_fields& f) {
  std::string command;
  for (const auto& word : spec.process().argv())
    command += (command.empty() ? "" : " ") + quote_word(word);
  f.add("command", command);
  std::string env;
  for (const auto& v : spec.process().env())
    env += (env.empty() ? "" : " ") + quote_word(v.key() + "=" + v.value());
  f.add("env", env);
}

std::string ports_text(const google::protobuf::RepeatedPtrField<pb::PortForward>& ports) {
  std::string out;
  for (const auto& p : ports)
    out +=
        (out.empty() ? "" : ", ") + std::to_string(p.host()) + " -> " + std::to_string(p.guest());
  return out;
}

void add_network_rows(const pb::Vm& vm, text_fields& f) {
  const auto& spec = vm.spec();
  f.add("address", address_line(vm));
  f.add("ipv6", addresses6_text(vm));
  f.add("guest reports", reported_addresses_text(vm));
  f.add("link down", down_links_text(vm));
  f.add("note", manual_address_note(vm));
  f.add("mac", macs_text(vm));
  f.add("nic name", nic_names_text(vm));
  f.add("ports", ports_text(spec.ports()));
  f.add("published", published_text(spec.publish()));
  add_labelled_settings(spec, {model::groups::networking}, f);
}

/// Adds the placement settings that differ from the defaults.
void add_placement(const pb::VmSpec& spec, const node_names& names, text_fields& f) {
  const auto& p = spec.placement();
  f.add("pinned to", p.node() == 0 ? "" : "node " + names.of(p.node()));
  std::string requires_text;
  for (const auto& c : p.constraints())
    requires_text += (requires_text.empty() ? "" : " ") + quote_word(constraint_text(c));
  f.add("requires", requires_text);
  if (const auto most = max_per_node_of(p); most != 0)
    f.add("anti-affinity", p.anti_affinity_group() + ", at most " + std::to_string(most) +
                               " per node" + (p.soft() ? ", if possible" : ""));
  add_labelled_settings(spec, {model::groups::placement}, f);
}

/// Lists the disks that are being attached to, detached from or enlarged in the running VM, and why
/// that is delayed. Empty if there are none.
std::string pending_disks_text(const pb::Vm& vm) {
  std::string out;
  const auto add = [&](const char* what, const std::string& disk) {
    out += (out.empty() ? "" : ", ") + std::string{what} + " " + disk;
  };
  for (const auto& name : vm.joining()) add("attaching", name);
  for (const auto& d : vm.disks())
    if (d.leaving()) add("detaching", d.name());
  for (const auto& d : vm.disks())
    if (d.guest_bytes() != 0)
      add("growing", (d.name().empty() ? vm.spec().name() : d.name()) + " from " +
                         format_size(d.guest_bytes()) + " to " + format_size(d.bytes()) +
                         " at the next start");
  if (!vm.disks_reason().empty()) out += (out.empty() ? "" : ": ") + printable(vm.disks_reason());
  return out;
}

/// Returns one line for each replica on a node where the VM cannot start.
std::string misplaced_text(const pb::Vm& vm, const node_names& names) {
  std::string out;
  for (const auto& node : vm.misplaced()) {
    out += "warning: " + shown_name(vm.spec()) + " cannot fail over to its replica on node " +
           names.of(node.node());
    for (const char* separator = ": "; const auto& reason : node.reasons())
      out += std::exchange(separator, "; ") + printable(reason);
    out += "\n";
  }
  return out;
}

std::string setting_warnings_text(const pb::Vm& vm) {
  std::string out;
  for (const auto& warning : model::setting_warnings(vm)) out += "warning: " + warning + "\n";
  return out;
}

/// Adds one line per disk, with its id, size, format and replicas.
void add_disks(const pb::Vm& vm, const node_names& names, text_fields& f) {
  for (const auto& d : vm.disks()) {
    if (is_firmware(d)) continue;
    std::string nodes;
    for (const auto& c : d.copies())
      nodes += (nodes.empty() ? " on node " : ", ") + replica_text(shown_replica(c), names);
    f.add(d.name().empty() ? "disk" : "disk " + d.name(),
          uuid_text(d.id()) + (d.bytes() == 0 ? "" : ", " + format_size(d.bytes())) +
              (vm.backend() == pb::BACKEND_PROCESS ? ", its working directory"
               : d.format().empty()                ? ""
                                                   : ", " + d.format()) +
              (d.pool().empty() ? "" : ", in pool " + d.pool()) +
              (nodes.empty() ? ", not used yet" : "," + nodes));
  }
  f.add("disks pending", pending_disks_text(vm));
  const auto replicas = vm.disks().empty() ? 0U : static_cast<unsigned>(vm.disks(0).copies_size());
  if (is_replicated(vm) && replicas != 0 && replicas < vm.spec().copies())
    f.add("replicas", std::to_string(replicas) + " of " + std::to_string(vm.spec().copies()) +
                          ": no other node has capacity for a replica");
  if (is_newest_replica_unknown(vm) && replicas > 1)
    f.add("newest replica",
          "unknown: the replicas are compared once all of their nodes are reachable");
  if (const auto lag = vm.spec().copy_lag_seconds(); lag != 0)
    f.add("replica lag",
          "up to " + std::to_string(lag) + " s; a failover can lose the writes of that period");
  if (vm.workflow() != 0) f.add("locked by", "task " + std::to_string(vm.workflow()));
  for (const auto& flag : vm.unaccepted()) f.add("not accepted", printable(flag));
  if (vm.disks().empty() && vm.spec().disk_bytes() != 0)
    f.add("disk", format_size(vm.spec().disk_bytes()));
  // Other nodes that the VM has left hold only its work directory.
  auto traces = vm.traces();
  const auto holds_no_old_disk = [&vm](std::uint64_t node) {
    return std::ranges::all_of(vm.disks(), [node](const pb::Disk& disk) {
      return std::ranges::any_of(disk.copies(), [node](const auto& c) { return c.node() == node; });
    });
  };
  traces.erase(std::remove_if(traces.begin(), traces.end(), holds_no_old_disk), traces.end());
  // The files of a process are in a work directory, which a plain `disk list` leaves out.
  const std::string list = vm.backend() == pb::BACKEND_PROCESS ? "disk list --wide" : "disk list";
  if (!traces.empty())
    f.add("leftover files", "on node " + names.of(traces) + "; see `" + list + "`");
}

/// Describes the pending action, for appending to the current phase. A command returns before the
/// node has acted on it.
std::string pending_action_text(const pb::Vm& vm, const node_names& names) {
  const bool placed = vm.node() != 0;
  if (vm.move_to() != 0)
    return (vm.moving().live() ? ", migrating live to node " : ", migrating to node ") +
           names.of(vm.move_to());
  if (should_be_suspended(vm) && !is_suspended(vm)) return ", to be suspended";
  if (vm.desired() == pb::DESIRED_PAUSED && vm.phase() != pb::PHASE_PAUSED) return ", to be paused";
  if (vm.desired() == pb::DESIRED_RUNNING && vm.phase() == pb::PHASE_PAUSED)
    return ", to be resumed";
  const bool starts = vm.phase() == pb::PHASE_SCHEDULED || vm.phase() == pb::PHASE_STARTING;
  if (vm.desired() != pb::DESIRED_RUNNING || !placed || !starts) return {};
  return "; " + quoted_command("wait vm", vm.spec()) + " waits until it runs";
}

}  // namespace

std::string vms_text(const pb::VmItems& items, const invocation& list, std::size_t columns) {
  const auto matching = items.counts().matching();
  if (items.vms().empty())
    return matching == 0 ? "no VMs\n"
                         : "no VMs at this offset; " + std::to_string(matching) + " in total\n";
  std::vector<const pb::Vm*> rows;
  for (const auto& vm : items.vms()) rows.push_back(&vm);
  if (items.has_counts())
    return vm_rows(rows, list.names()).str(columns) +
           (items.truncated() ? std::to_string(matching) + " VMs match; use --offset to see more\n"
                              : "");
  if (!list.has("--sort"))
    std::ranges::sort(rows, [](const pb::Vm* a, const pb::Vm* b) {
      if (a->spec().tenant() != b->spec().tenant()) return a->spec().tenant() < b->spec().tenant();
      return natural_less(a->spec().name(), b->spec().name());
    });
  return vm_rows(rows, list.names()).str(columns) +
         truncation_note(items.truncated(), items.next());
}

std::string vm_text(const pb::Vm& vm, const node_names& names) {
  const auto& spec = vm.spec();
  text_fields f;
  f.add("name", shown_name(spec));
  f.add("phase",
        shown_phase(vm) + (vm.phase_ms() == 0 ? "" : " since " + format_utc(vm.phase_ms())));
  if (vm.has_test())
    f.add("purpose", "tests the backup of " + vm.test().of() + ", and is deleted afterwards");
  f.add("health", health_text(vm));
  const auto failover = failover_text(vm, names);
  f.add("reason", failover);
  f.add(failover.empty() ? "reason" : "warning", names.in(vm_reason_text(vm)));
  f.add("desired", shown_desired(vm));
  f.add("auto-delete", job_text(vm));
  f.add("node", dash_if(vm.node() == 0, names.of(vm.node())));
  f.add("migration", migration_text(vm, names));
  f.add("last live migration", last_migration_text(vm, names));
  f.add("backend", backend_text(vm));
  f.add("pid", vm.pid() == 0 ? "" : std::to_string(vm.pid()));
  f.add("vcpus", std::to_string(spec.vcpus()));
  f.add("cpu", cpu_text(vm));
  f.add("firmware", firmware_text(vm, names));
  f.add("memory", format_size(spec.memory_bytes()));
  f.add("saved memory", suspension_text(vm));
  f.add("next start", next_start_text(vm));
  add_disks(vm, names, f);
  add_devices(vm, f);
  add_labelled_settings(spec, {model::groups::disks, model::groups::hardware}, f);
  add_policies(vm, names, f);
  add_labelled_settings(spec, {model::groups::host}, f);
  add_process_rows(spec, f);
  f.add("warm start", warm_text(vm));
  f.add("tpm", tpm_text(vm));
  f.add("windows", windows_text(vm));
  f.add("note", too_small_for_windows_text(spec));
  f.add("first boot", first_boot_text(spec));
  if (has_screen(spec))
    f.add("screen",
          "'" + command_about("vm screen", spec.tenant(), spec.name()) + "' takes a screenshot");
  add_network_rows(vm, f);
  f.add("labels", labels_text(spec.labels()));
  f.add("stack", vm.meta().stack());
  if (spec.out_of_services())
    f.add("services", "off; '" + command_about("vm set", spec.tenant(), spec.name()) +
                          " --services on' lets them select the VM");
  add_placement(spec, names, f);
  f.add("health check", health_check_text(spec));
  f.add("restart", spec.has_restart() ? restart_text(spec.restart()) : "");
  f.add("stop timeout", std::to_string(stop_timeout_of(spec)) + " s");
  add_labelled_settings(spec,
                        {model::groups::start, model::groups::health, model::groups::login, ""}, f);
  if (vm.restarts() + vm.crashes() != 0)
    f.add("restarts", std::to_string(vm.restarts()) + " requested; failed " +
                          std::to_string(vm.crashes()) + (vm.crashes() == 1 ? " time" : " times"));
  if (!vm.gave_up().empty())
    f.add("failed on", "node " + names.of(vm.gave_up()) + "; may run there again after " +
                           format_utc(vm.retry_ms()));
  f.add("id", std::to_string(vm.id()) + ", generation " + std::to_string(vm.generation()));
  f.add("uuid", guest_uuid(spec, uuid_text(vm.uuid())));
  auto out = f.str() + setting_warnings_text(vm) + misplaced_text(vm, names) +
             rejected_text(vm.rejected(), names);
  if (!vm.fix().empty()) out += "fix: " + printable(vm.fix()) + "\n";
  return out + last_day_text(vm.figures()) + history_text(vm.events(), names);
}

std::string vm_line(const pb::Vm& vm, const node_names& names) {
  std::string out = shown_name(vm.spec()) + ": " + shown_phase(vm);
  if (vm.node() != 0) out += " on node " + names.of(vm.node());
  out += pending_warm_text(vm);
  if (vm.health() != pb::HEALTH_UNKNOWN) out += ", " + health_label(vm.health());
  if (const auto& why = vm.reason().empty() ? vm.health_reason() : vm.reason(); !why.empty())
    out += " (" + printable(names.in(why)) + ")";
  if (const auto waits = next_start_text(vm); !waits.empty())
    out += "; at the next start: " + waits;
  if (const auto disks = pending_disks_text(vm); !disks.empty()) out += "; " + disks;
  if (const auto when = job_text(vm); !when.empty()) out += "; will be deleted " + when;
  const bool is_ending = vm.desired() == pb::DESIRED_DELETED || vm.phase() == pb::PHASE_STOPPING;
  out += pending_action_text(vm, names) + undelete_hint_text(vm) + "\n" +
         (is_ending ? "" : setting_warnings_text(vm)) + rejected_text(vm.rejected(), names);
  // Only `vm show` warns about a pinned VM, which is not expected to fail over.
  if (vm.spec().placement().node() == 0) out += misplaced_text(vm, names);
  if (!vm.fix().empty()) out += "fix: " + printable(vm.fix()) + "\n";
  return out;
}

}  // namespace blixard::cli

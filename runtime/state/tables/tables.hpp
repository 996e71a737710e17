// The internals of the state machine: its tables, and the context that commands run in.
//
// Commands and queries are implemented per resource, in runtime/state/rules and keys.cpp.
// machine.cpp dispatches to them through their rule sets (table.hpp).
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

#include "messages/domain/levels.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/names.hpp"
#include "runtime/describe/reasons.hpp"
#include "runtime/state/core/history.hpp"
#include "runtime/state/tables/command_view.hpp"
#include "runtime/state/tables/table_list.hpp"

namespace blixard::state {

struct machine::tables {
  log_index applied;
  blixard::term applied_term;
  std::int64_t time_ms = 0;        // the time of the command being applied
  pb::Who who;                     // its caller
  permissions caller_permissions;  // the caller's permissions
  bool has_pending_event =
      false;                   // `scratch` holds that command, and its event is not yet recorded
  missing_role denied_role;    // the missing role, if the command was refused for that
  std::uint64_t workflow = 0;  // the workflow of which the command is a step, or 0
  std::uint64_t next_vm_id = 1;
  all_tables all;
  key_table& kv = std::get<key_table>(all);
  fleet& vms_and_nodes = std::get<fleet>(all);
  session_table& sessions = std::get<session_table>(all);
  std::vector<pb::Event> pending_events;  // events of the entry being applied (events.hpp)
  pb::Event pending_changes;  // only `changes`, for the command's event (setting_changes.hpp)
  pb::Command scratch;        // reused for every command, to avoid allocations
  std::vector<batches::operation> plain_puts;  // likewise

  // --- machine.cpp
  void apply(const entry& e, applied_result& out);
  void answer(const pb::Query& query, pb::Answer& out) const;
  /// Returns null if the query has a short answer.
  [[nodiscard]] std::unique_ptr<listing> list(const pb::Query& query,
                                              const list_options& asked) const;
  [[nodiscard]] hash128 digest() const;
  [[nodiscard]] hash128 digest_from_scratch() const;
  /// Returns the total size of the data that clients have stored, such as keys and VMs.
  [[nodiscard]] std::uint64_t stored_bytes() const noexcept;
  /// Returns true if `bytes` more may be stored. Otherwise answers with quota_exceeded.
  [[nodiscard]] bool has_capacity(std::uint64_t bytes, pb::Answer& answer) const;
  /// Returns the feature level. Any behaviour that differs from level 0 must depend on it.
  [[nodiscard]] std::uint32_t level() const noexcept { return vms_and_nodes.inventory().level; }

  // --- access.cpp
  [[nodiscard]] permissions permissions_of(const pb::Who& caller) const;

  // --- snapshot.cpp
  [[nodiscard]] snapshot_view view() const;

  /// Checks the caller's permissions, and runs the command's rule.
  void dispatch(const pb::Command& command, applied_result& out);

 private:
  void execute(const entry& e, applied_result& out);
  template <class Run>  // void(pb::Answer&)
  void execute_once(std::string_view client, std::uint64_t seq, std::uint64_t caller,
                    const entry& e, applied_result& out, Run&& run);
  [[nodiscard]] hash128 counters_hash() const;
  void answer_with_full_list(const pb::Query& query, pb::Answer& out) const;
};

/// The context of the command being applied.
struct command_context {
  explicit command_context(machine::tables& t) noexcept
      : tables(t),
        kv(t.kv),
        vms_and_nodes(t.vms_and_nodes),
        applied(t.applied),
        time_ms(t.time_ms) {}

  machine::tables& tables;
  key_table& kv;
  fleet& vms_and_nodes;
  log_index applied;
  std::int64_t time_ms;  // the proposer's clock

  [[nodiscard]] std::uint32_t level() const noexcept { return tables.level(); }
  [[nodiscard]] moment now() const noexcept { return {applied, time_ms, level(), &tables.who}; }
  /// Chooses the text of an error: `today` is the current wording, `released` that of feature
  /// levels 0 and 1. At those levels the text is hashed with the client's session, so it must match
  /// the released versions byte for byte.
  [[nodiscard]] std::string worded(std::string today, std::string released) const {
    return level() < codes_level ? std::move(released) : std::move(today);
  }
};

// Adapters for rule sets (table.hpp). `run` passes one field of a command to its handler, which is
// a function or a member of a class that is constructed from the command's context. `reply` does
// the same for a query.
//     run<&pb::Command::vm_create, &vm_commands::create>
template <class Commands, class Part>
void call_handler(void (Commands::*what)(const Part&, pb::Answer&), const command_context& w,
                  const Part& part, pb::Answer& answer) {
  (Commands{w}.*what)(part, answer);
}
template <class Part>
void call_handler(void (*what)(const command_context&, const Part&, pb::Answer&),
                  const command_context& w, const Part& part, pb::Answer& answer) {
  what(w, part, answer);
}
template <auto Part, auto What>
void run(const command_context& w, const pb::Command& command, applied_result& out) {
  call_handler(What, w, (command.*Part)(), *out.answer);
}
template <auto Part, auto What>
void reply(const machine::tables& t, const pb::Query& query, pb::Answer& out) {
  What(t, (query.*Part)(), out);
}

/// Like `reply`, for an answer that omits what the caller may not see.
template <auto Part, auto What>
void reply_filtered(const machine::tables& t, const pb::Query& query, pb::Answer& out) {
  What(t, (query.*Part)(), t.permissions_of(query.who()), out);
}

/// The fast paths for puts, which read the entry's bytes directly. `source` contains the `puts`.
void put_keys(const command_context& w, std::span<const batches::operation> puts,
              const slice& source, applied_result& out);
void put_key(const command_context& w, const kv_put_view& put, applied_result& out);
/// See machine::former_nodes_may_run.
[[nodiscard]] bool may_former_nodes_run(const machine::tables& t);
/// Records that no VM of the former cluster can still be running (machine::former_nodes_may_run).
/// Returns false if that was already recorded.
[[nodiscard]] bool mark_former_nodes_stopped(const command_context& w, applied_result& out);
/// Updates the nodes from a Raft configuration change.
void apply_membership_change(const command_context& w, const pb::ConfChange& change);

/// Assigns the VM to the node, which starts it if it should be running.
void assign(const command_context& w, pb::Vm& vm, node_id node);

/// Starts a migration of the VM to another node.
void migrate_vm(const command_context& w, const pb::VmMove& request, pb::Answer& answer);

/// Returns the lease length if the cluster is configured with a longer one than the default, or 0.
[[nodiscard]] std::uint32_t usual_lease_seconds(const machine::tables& t);

/// Cordons or uncordons a node.
void cordon_node(const command_context& w, const pb::NodeCordon& cordon, pb::Answer& answer);

/// A hint about a VM: the command to run (`verb`) and its effect (`does`). At feature levels 0 and
/// 1 answers are part of the state, so the released wording (`former`) is used.
struct advice {
  std::string_view verb;
  std::string_view does;
  std::string_view former;
};
[[nodiscard]] std::string advise(const command_context& w, const pb::VmSpec& vm,
                                 const advice& what);

/// Turns the answer into an error and drops its result.
void refuse(pb::Answer& answer, errc code, std::string message, std::string hint = {},
            const error_details& details = {});
/// Answers with errc::not_found for a VM.
void no_such_vm(pb::Answer& answer, std::string_view tenant, std::string_view name);
/// Like the above, but tells the caller if the VM is in the trash.
void no_such_vm(const machine::tables& t, pb::Answer& answer, std::string_view tenant,
                std::string_view name);
/// Writes a node, including its allocated resources.
void write_node(const node_usage& n, pb::Node& out);

/// Applies a command as a part of the current one. It does not check the caller's permissions.
pb::Answer apply_nested_command(const command_context& w, const pb::Command& c);

}  // namespace blixard::state

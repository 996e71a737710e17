// The inside of the state machine: its tables, and what commands work with.
//
// Commands and queries stand with their nouns: keys.cpp, vms.cpp, vm_reports.cpp, nodes.cpp,
// files.cpp, cluster.cpp. machine.cpp finds them by the rules that these bring (table.hpp).
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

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
  std::int64_t time_ms = 0;  // of the command that is being applied
  pb::Who who;               // of that one
  permissions of_caller;     // the same
  bool is_judged = false;    // `scratch` is that command, and has yet to leave its event
  lacking_role lacked;       // where it was refused for that
  std::uint64_t next_vm_id = 1;
  all_tables all;
  key_table& kv = std::get<key_table>(all);
  fleet& vms_and_nodes = std::get<fleet>(all);
  session_table& sessions = std::get<session_table>(all);
  std::vector<pb::Event> noted;  // by the entry that is being applied (events.hpp)
  pb::Command scratch;           // parsed into again and again: keeps its memory

  // --- machine.cpp
  void apply(const entry& e, applied_result& out);
  void answer(const pb::Query& query, pb::Answer& out) const;
  /// Null where the query has a short answer.
  [[nodiscard]] std::unique_ptr<listing> list(const pb::Query& query,
                                              const list_options& asked) const;
  [[nodiscard]] hash128 digest() const;
  [[nodiscard]] hash128 digest_from_scratch() const;
  /// What clients have stored: keys, VMs, ...
  [[nodiscard]] std::uint64_t stored_bytes() const noexcept;
  /// Whether so many bytes more may be stored; otherwise the answer is quota_exceeded.
  [[nodiscard]] bool has_room(std::uint64_t bytes, pb::Answer& answer) const;
  /// Which rules hold: what apply does otherwise than the released program of level 0 asks this.
  [[nodiscard]] std::uint32_t level() const noexcept { return vms_and_nodes.inventory().level; }

  // --- access.cpp
  [[nodiscard]] permissions permissions_of(const pb::Who& caller) const;

  // --- snapshot.cpp
  [[nodiscard]] snapshot_view view() const;

 private:
  void execute(const entry& e, applied_result& out);
  template <class Run>  // void(pb::Answer&)
  void execute_once(std::string_view client, std::uint64_t seq, std::uint64_t caller,
                    const entry& e, applied_result& out, Run&& run);
  void dispatch(const pb::Command& command, applied_result& out);
  [[nodiscard]] hash128 counters_hash() const;
  void whole_list(const pb::Query& query, pb::Answer& out) const;
};

/// What a command works with.
struct at_work {
  explicit at_work(machine::tables& t) noexcept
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
  /// Below codes_level the words of a refusal are hashed with the client's session, so they have to
  /// be those that members of released versions write, byte for byte.
  [[nodiscard]] std::string worded(std::string today, std::string released) const {
    return level() < describe::codes_level ? std::move(released) : std::move(today);
  }
};

// For the rows of a noun (table.hpp): a part of a command goes to who carries it out, a function or
// a member of a class that is made of at_work; a part of a query to the function that answers it.
//     run<&pb::Command::vm_create, &vm_commands::create>
template <class Commands, class Part>
void carry_out(void (Commands::*what)(const Part&, pb::Answer&), const at_work& w, const Part& part,
               pb::Answer& answer) {
  (Commands{w}.*what)(part, answer);
}
template <class Part>
void carry_out(void (*what)(const at_work&, const Part&, pb::Answer&), const at_work& w,
               const Part& part, pb::Answer& answer) {
  what(w, part, answer);
}
template <auto Part, auto What>
void run(const at_work& w, const pb::Command& command, applied_result& out) {
  carry_out(What, w, (command.*Part)(), *out.answer);
}
template <auto Part, auto What>
void reply(const machine::tables& t, const pb::Query& query, pb::Answer& out) {
  What(t, (query.*Part)(), out);
}

/// The same for an answer that leaves out what who asks may not see.
template <auto Part, auto What>
void reply_as_seen(const machine::tables& t, const pb::Query& query, pb::Answer& out) {
  What(t, (query.*Part)(), t.permissions_of(query.who()), out);
}

/// The hot command, from the entry's own bytes.
void put_key(const at_work& w, const kv_put_view& put, applied_result& out);
/// Nothing that the former cluster's nodes ran can still run (machine::former_nodes_may_run).
/// False: that was known.
[[nodiscard]] bool former_nodes_ended(const at_work& w, applied_result& out);
/// What a configuration change tells about nodes.
void learn_members(const at_work& w, const pb::ConfChange& change);

/// The VM goes to that node, where it is to start if it should run.
void assign(const at_work& w, pb::Vm& vm, node_id node);

/// Somebody has it run on another node.
void move_vm(const at_work& w, const pb::VmMove& request, pb::Answer& answer);

/// How long leases last where an administrator wants them longer than usual; else 0.
[[nodiscard]] std::uint32_t usual_lease_seconds(const machine::tables& t);

/// Whether new VMs go to the node.
void cordon_node(const at_work& w, const pb::NodeCordon& cordon, pb::Answer& answer);

/// What to do about a VM: a command, and what it does. Answers of levels 0 and 1 are part of the
/// state: there it is `former`, as the released programs say it.
struct advice {
  std::string_view verb;
  std::string_view does;
  std::string_view former;
};
[[nodiscard]] std::string advise(const at_work& w, const pb::VmSpec& vm, const advice& what);

/// Turns the answer into an error; what was in it is dropped.
void refuse(pb::Answer& answer, errc code, std::string message, std::string hint = {});
/// errc::not_found for a VM.
void no_such_vm(pb::Answer& answer, std::string_view tenant, std::string_view name);
/// Writes a node with what is allocated on it.
void write_node(const node_usage& n, pb::Node& out);

}  // namespace blixard::state

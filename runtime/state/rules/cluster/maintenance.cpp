// See maintenance.hpp.
#include "runtime/state/rules/cluster/maintenance.hpp"

#include <algorithm>
#include <set>
#include <string>
#include <utility>

#include "messages/domain/drains.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/vm_health.hpp"
#include "runtime/describe/maintenance.hpp"
#include "runtime/state/core/node_names.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/rules/cluster/drains.hpp"
#include "runtime/state/rules/cluster/events.hpp"
#include "runtime/state/rules/cluster/tasks.hpp"
#include "runtime/state/tables/required_permissions.hpp"

namespace blixard::state {
namespace {

constexpr std::string_view maintenance_key = "cluster";
/// How much longer than a step's timeout the node's replicas are not rebuilt, so that a person can
/// react to a failure.
constexpr std::uint32_t reaction_seconds = 3600;
/// The timeout, the VM and its problem, around the VM's own reason.
constexpr int step_reason_wrappers = 3;

void store_maintenance(const command_context& w, pb::Maintenance m) {
  std::get<maintenance_table>(w.tables.all).put(std::move(m));
}

bool is_up_and_healthy(const vm_ptr& vm) {
  return vm && (is_running_healthy(*vm) || vm->phase() == pb::PHASE_PAUSED);
}

/// Drains the current node, or ends its drain. Does nothing if the node was removed.
void change_drain(const command_context& w, const pb::Maintenance& m, pb::NodeDrain request) {
  const node_id id{current_node_of(m)};
  request.set_node(id.value());
  pb::Answer answer;
  drain_node(w, request, answer);
  if (answer.error() != 0) return;
  pb::Node node = *w.vms_and_nodes.node(id);
  node.set_live_only(!m.allow_restarts() && (node.draining() || node.returning()));
  if (node.has_drain()) {
    node.mutable_drain()->set_part_of(m.begun().index());
    node.mutable_drain()->set_by(m.begun().by());
  }
  w.vms_and_nodes.put_node(std::move(node));
}

void begin_draining(const command_context& w, pb::Maintenance& m) {
  auto& all = w.vms_and_nodes;
  const node_id id{current_node_of(m)};
  const auto before = all.node(id);
  pb::NodeDrain request;
  request.set_drain(true);
  request.set_keep_replicas_seconds(m.step_timeout_seconds() + reaction_seconds);
  change_drain(w, m, request);
  if (!before) return;
  // The VMs that left in an attempt that was stopped have yet to return.
  pb::Node node = *all.node(id);
  std::set<std::uint64_t> drained{node.drained().begin(), node.drained().end()};
  for (const auto vm : before->drained())
    if (std::binary_search(m.vms().begin(), m.vms().end(), vm)) drained.insert(vm);
  node.mutable_drained()->Assign(drained.begin(), drained.end());
  all.put_node(std::move(node));
  m.clear_vms();
  for (const auto vm : drained)
    if (is_up_and_healthy(all.vm(vm_id{vm}))) m.add_vms(vm);
}

void keep_replicas_longer(const command_context& w, const pb::Maintenance& m) {
  const auto old = w.vms_and_nodes.node(node_id{current_node_of(m)});
  if (!old || !is_draining_only_vms(*old)) return;
  pb::Node node = *old;
  node.set_awaited_until_ms(w.time_ms +
                            std::int64_t{m.step_timeout_seconds() + reaction_seconds} * 1000);
  w.vms_and_nodes.put_node(std::move(node));
}

void begin_step(const command_context& w, pb::Maintenance& m, pb::Maintenance::Step step) {
  m.set_step(step);
  m.set_step_index(w.applied.value());
  m.clear_host();
  m.clear_waits();
  emit_event(w, {"node", {}, {}, current_node_of(m)},
             make_reason(reason::MAINTENANCE_STEP, {static_cast<std::uint64_t>(step)}));
  if (step == pb::Maintenance::DRAINING) {
    begin_draining(w, m);
  } else if (step == pb::Maintenance::RETURNING) {
    pb::NodeDrain request;
    request.set_back(true);
    change_drain(w, m, request);
  } else {
    keep_replicas_longer(w, m);
  }
}

void complete_step(const command_context& w, pb::Maintenance& m) {
  using steps = pb::Maintenance;
  if (m.step() == steps::REBOOTING) m.add_rebooted(current_node_of(m));
  if (m.step() == steps::RUNNING_HOOK && m.host() != steps::NEEDS_REBOOT)
    return begin_step(w, m, steps::SYNCING);
  if (m.step() != steps::RETURNING) return begin_step(w, m, static_cast<steps::Step>(m.step() + 1));
  m.set_done(m.done() + 1);
  if (current_node_of(m) != 0) return begin_step(w, m, steps::CHECKING);
  m.set_status(steps::DONE);
  m.clear_waits();
  m.clear_vms();
  emit_task_event(w, maintenance_task_of(m), reason::TASK_DONE);
}

bool validate_maintained_nodes(const fleet& all, const pb::MaintenanceStart& request,
                               pb::Answer& answer) {
  std::set<std::uint64_t> seen;
  if (request.nodes().empty()) refuse(answer, errc::invalid_argument, "no node is given");
  for (const auto id : request.nodes()) {
    const auto node = all.node(node_id{id});
    const auto name = "node " + std::to_string(id);
    if (!node || node->removed())
      refuse(answer, errc::not_found, "there is no " + name, "see `node list`");
    else if (!seen.insert(id).second)
      refuse(answer, errc::invalid_argument, name + " is given twice");
    else if (node->state() != pb::NODE_READY)
      refuse(answer, errc::invalid_state, name + " is not ready",
             "a node that is down, cordoned or a witness cannot be maintained; see `node list`");
    else if (!node->has_maintenance_hook())
      refuse(answer, errc::invalid_state,
             describe::sentence_for(make_reason(reason::HAS_NO_HOOK, {id})),
             "copy /usr/share/blixard/maintenance-hook there, or write your own; "
             "the node notices it within seconds");
    if (answer.error() != 0) break;
  }
  return answer.error() == 0;
}

/// Whoever resumes has accepted the VMs that are failing by now.
pb::Maintenance resumed(const fleet& all, pb::Maintenance m) {
  auto& vms = *m.mutable_vms();
  const auto is_accepted = [&](std::uint64_t id) { return !is_up_and_healthy(all.vm(vm_id{id})); };
  vms.erase(std::remove_if(vms.begin(), vms.end(), is_accepted), vms.end());
  m.set_status(pb::Maintenance::RUNNING);
  m.clear_failure();
  return m;
}

void start_maintenance(const command_context& w, const pb::MaintenanceStart& request,
                       pb::Answer& answer) {
  const auto* last = last_maintenance(w.tables);
  if (const auto* running = running_maintenance(w.tables))
    return refuse(answer, errc::conflict, "a maintenance is already running",
                  "see `task show " + std::to_string(running->begun().index()) + "`");
  if (request.step_timeout_seconds() > step_timeout_max_seconds)
    return refuse(answer, errc::invalid_argument, "--step-timeout must be at most 1d", {},
                  {.flag = "--step-timeout"});
  if (request.resume() && (last == nullptr || last->status() == pb::Maintenance::DONE))
    return refuse(answer, errc::invalid_state, "there is no maintenance to resume",
                  "`cluster maintain` starts one");
  if (!request.resume() && !validate_maintained_nodes(w.vms_and_nodes, request, answer)) return;
  pb::Maintenance m;
  if (request.resume()) {
    m = resumed(w.vms_and_nodes, *last);
  } else {
    m.set_name(std::string{maintenance_key});
    *m.mutable_nodes() = request.nodes();
    m.set_step_timeout_seconds(default_step_timeout_seconds);
  }
  if (request.allow_restarts()) m.set_allow_restarts(true);
  if (request.step_timeout_seconds() != 0)
    m.set_step_timeout_seconds(request.step_timeout_seconds());
  *m.mutable_begun() = current_task_origin(w);
  emit_task_event(w, maintenance_task_of(m), reason::TASK_BEGUN);
  // The hook runs again unless the host has finished.
  begin_step(
      w, m,
      m.step() >= pb::Maintenance::SYNCING ? pb::Maintenance::SYNCING : pb::Maintenance::CHECKING);
  *answer.mutable_maintenance() = m;
  answer.mutable_maintenance()->clear_vms();
  store_maintenance(w, std::move(m));
}

void update_maintenance(const command_context& w, const pb::MaintenanceUpdate& update,
                        pb::Answer& answer) {
  answer.mutable_done();
  const auto* running = running_maintenance(w.tables);
  if (running == nullptr || running->step_index() != update.step_index()) return;
  if (update.has_failure())
    return stop_maintenance(w, bounded_reason(update.failure(), step_reason_wrappers));
  pb::Maintenance m = *running;
  if (update.host() != pb::Maintenance::NO_REPORT) {
    m.set_host(update.host());
  } else if (update.waits().empty()) {
    complete_step(w, m);
  } else {
    m.clear_waits();
    for (int i = 0; i < std::min(update.waits_size(), maintenance_waits_max); ++i)
      *m.add_waits() = bounded_reason(update.waits(i), step_reason_wrappers);
  }
  store_maintenance(w, std::move(m));
}

}  // namespace

const pb::Maintenance* last_maintenance(const machine::tables& t) {
  return std::get<maintenance_table>(t.all).find(maintenance_key);
}

const pb::Maintenance* running_maintenance(const machine::tables& t) {
  const auto* last = last_maintenance(t);
  return last != nullptr && last->status() == pb::Maintenance::RUNNING ? last : nullptr;
}

pb::Task maintenance_task_of(const pb::Maintenance& m) {
  pb::Task out;
  out.set_id(m.begun().index());
  out.set_key(task_key(out.id()));
  out.set_kind(pb::Task::MAINTENANCE);
  out.set_by(m.begun().by());
  out.set_since_ms(m.begun().time_ms());
  out.set_node(current_node_of(m));
  out.set_percent(m.done() * 100 / static_cast<std::uint32_t>(std::max(m.nodes_size(), 1)));
  *out.mutable_waits() = m.waits();
  return out;
}

pb::Maintenance shown_maintenance(const machine::tables& t, pb::Maintenance m) {
  m.clear_vms();
  describe::annotate(m, names_of(t.vms_and_nodes.inventory()));
  return m;
}

void stop_maintenance(const command_context& w, const reason& failure) {
  const auto* running = running_maintenance(w.tables);
  if (running == nullptr) return;
  pb::Maintenance m = *running;
  const bool has_failed = failure.code() != reason::NOTHING;
  const auto node = w.vms_and_nodes.node(node_id{current_node_of(m)});
  const bool is_own_drain = node && (node->returning() || is_draining_only_vms(*node));
  if (is_own_drain &&
      (m.step() == pb::Maintenance::DRAINING || m.step() == pb::Maintenance::RETURNING))
    change_drain(w, m, {});
  m.set_status(has_failed ? pb::Maintenance::FAILED : pb::Maintenance::CANCELLED);
  if (has_failed) *m.mutable_failure() = failure;
  m.clear_waits();
  emit_task_event(w, maintenance_task_of(m),
                  has_failed ? reason::TASK_FAILED : reason::TASK_CANCELLED, failure);
  store_maintenance(w, std::move(m));
}

void dismiss_failed_maintenance(const command_context& w, node_id node) {
  const auto* last = last_maintenance(w.tables);
  if (last == nullptr || last->status() != pb::Maintenance::FAILED ||
      current_node_of(*last) != node.value())
    return;
  pb::Maintenance m = *last;
  m.set_status(pb::Maintenance::CANCELLED);
  store_maintenance(w, std::move(m));
}

const rule_set& maintenance_rules() {
  using c = pb::Command;
  static const rule_set all{
      .commands = {{c::kMaintenanceStartFieldNumber, maintenance_level, proposer::client,
                    size_check::not_needed, replica_effect::migrate, data_flow::none,
                    needs::admin_of_all, run<&c::maintenance_start, start_maintenance>},
                   {c::kMaintenanceUpdateFieldNumber, maintenance_level, proposer::node,
                    size_check::not_needed, replica_effect::migrate, data_flow::none,
                    needs::nodes_only, run<&c::maintenance_update, update_maintenance>}}};
  return all;
}

}  // namespace blixard::state

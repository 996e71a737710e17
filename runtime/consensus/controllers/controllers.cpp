#include "runtime/consensus/controllers/controllers.hpp"

#include <utility>

#include "messages/domain/levels.hpp"
#include "messages/domain/rebuild_turns.hpp"
#include "messages/proto.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/consensus/controllers/clock_controller.hpp"
#include "runtime/state/rules/cluster/hung_drives.hpp"

namespace blixard::consensus {
namespace {

constexpr std::uint64_t retry_ticks = 20;
constexpr std::uint64_t hung_drive_ticks = 4;

}  // namespace

void controllers::tick(const role& r, const registration::moment& at) {
  const auto& state = replica_.state();
  auto& self = replica_.registration();
  if (r.leads)
    submit(proposal_purpose::raise_level, self.level(state, r.upgraded_witnesses, at), at);
  if (state.inventory()->level < limits::level_min) return;
  if (++ticks_ % retry_ticks == 0) placement_.retry_all();
  if (!r.witness && r.leader) {
    submit(proposal_purpose::registers, self.register_node(state, at), at);
    submit(proposal_purpose::report_disk, self.disk_report(state, at), at);
  }
  expiries_.update(state);
  if (ticks_ % hung_drive_ticks == 0) {
    auto nodes = r.leads ? state::nodes_to_fail_over(state, r.observer) : std::vector<node_id>{};
    if (std::exchange(withheld_, nodes) != nodes) listener_.withhold_leases(std::move(nodes));
  }
  auto turns = turns_.due(state, at.unix_ms, at.now_ns);
  if (!r.leads) return;
  for (auto& command : turns) submit(proposal_purpose::reconcile, std::move(command), at);
  submit(proposal_purpose::reconcile,
         links_.due(*state.inventory(), r.observer, at.unix_ms, at.now_ns), at);
  if (auto vms = placement_.due(state, at.unix_ms, at.now_ns); !vms.empty()) {
    const auto slow_nodes = state::nodes_to_avoid(*state.inventory(), r.observer);
    for (auto& vm : vms) vm.slow_nodes = slow_nodes;
    listener_.place(std::move(vms));
  }
  for (auto& command : replicas_.due(state, at.unix_ms, at.now_ns))
    submit(proposal_purpose::reconcile, std::move(command), at);
  for (auto& command : housekeeping_.due(state, at.unix_ms, at.now_ns))
    submit(proposal_purpose::reconcile, std::move(command), at);
  const auto& clock = state::clock_of(state.contents());
  const bool has_one_clock = state.inventory()->level >= one_clock_level;
  if (has_one_clock) {
    submit(proposal_purpose::reconcile, clock_update(clock, r.clock, at.unix_ms), at);
    for (auto& command : expiries_.due(state, at.unix_ms))
      submit(proposal_purpose::reconcile, std::move(command), at);
  }
  if (!has_one_clock || !is_time_in_doubt(clock, r.clock))
    for (auto& command : policies_.due(state, at.unix_ms, at.now_ns))
      submit(proposal_purpose::reconcile, std::move(command), at);
  for (auto& command : disks_.due(state, at.unix_ms, at.now_ns))
    submit(proposal_purpose::reconcile, std::move(command), at);
  submit(proposal_purpose::reconcile, maintenance_.due(state, r.observer, at.unix_ms, at.now_ns),
         at);
  auto steps = workflows_.due(state, at.unix_ms, at.now_ns);
  for (auto& command : steps.commands) submit(proposal_purpose::reconcile, std::move(command), at);
  for (auto& request : steps.requests) listener_.ask(std::move(request));
  if (r.problems != nullptr)
    submit(proposal_purpose::reconcile, alerts_.due(state, *r.problems, at.unix_ms, at.now_ns), at);
}

void controllers::answered(request_id id, const pb::Answer& answer,
                           const registration::moment& at) {
  submit(proposal_purpose::reconcile, workflows_.answered(replica_.state(), id, answer, at.unix_ms),
         at);
}

std::uint64_t controllers::image_bandwidth_of(node_id node) const {
  const auto limit = replica_.state().settings().node_bandwidth();
  return turns_.is_rebuilding(node) ? image_share_of(limit) : limit;
}

void controllers::changed(const vm_update& vms) {
  turns_.changed(vms);
  for (const auto& vm : vms.list) {
    placement_.changed(vm_id{vm.id});
    expiries_.changed(vm_id{vm.id});
  }
  if (vms.nodes) placement_.restart_scan();
}

void controllers::submit(proposal_purpose why, slice command, const registration::moment& at) {
  pb::Command parsed;
  if (!command.empty() && parse(parsed, command) && throttle_.try_acquire(parsed, at.now_ns))
    listener_.propose(why, std::move(command));
}

}  // namespace blixard::consensus

#include "runtime/consensus/controllers/workflow_controller.hpp"

#include <utility>
#include <variant>

#include "runtime/consensus/controllers/stamped.hpp"
#include "runtime/state/rules/workflows/step_checks.hpp"

namespace blixard::consensus {
namespace {

constexpr std::uint64_t step_check_ns = 40'000'000;
/// For a step whose check visits all VMs.
constexpr std::uint64_t step_scan_ns = 400'000'000;
/// After this time, an entry or a request counts as lost.
constexpr std::uint64_t step_entry_timeout_ns = 500'000'000;
constexpr std::uint64_t step_request_timeout_ns = 3'000'000'000;
/// Raft refuses a removal while another voter is away, which may only be restarting. The step
/// cannot be cancelled, so it does not wait for longer.
constexpr std::uint64_t removal_patience_ns = 30'000'000'000;

slice advance_command(pb::WorkflowAdvance entry, std::int64_t unix_ms) {
  pb::Command c;
  *c.mutable_workflow_advance() = std::move(entry);
  return stamped(std::move(c), unix_ms);
}

bool needs_scan(const pb::TaskStep& step) {
  return step.kind() == pb::TaskStep::DRAIN || step.kind() == pb::TaskStep::LEAVE ||
         step.kind() == pb::TaskStep::POWER_OFF;
}

}  // namespace

workflow_controller::output workflow_controller::due(const state::machine& m, std::int64_t unix_ms,
                                                     std::uint64_t now_ns) {
  output out;
  auto before = std::exchange(steps_, {});
  for (const auto& at : state::active_steps(m.contents())) {
    auto& known = steps_[at.step->key()] = before[at.step->key()];
    if (known.attempts != at.step->attempts()) known = {.attempts = at.step->attempts()};
    if (now_ns < known.next_ns) continue;
    known.next_ns = now_ns + (needs_scan(*at.step) ? step_scan_ns : step_check_ns);
    auto action = state::action_for(m.contents(), at, known.is_started);
    if (auto* entry = std::get_if<pb::WorkflowAdvance>(&action)) {
      known.next_ns = now_ns + step_entry_timeout_ns;
      out.commands.push_back(advance_command(std::move(*entry), unix_ms));
      continue;
    }
    if (std::holds_alternative<std::monostate>(action) ||
        (known.request && now_ns - known.asked_ns < step_request_timeout_ns))
      continue;
    known.request = request_id{next_request_++};
    known.asked_ns = now_ns;
    if (const auto* query = std::get_if<pb::Query>(&action))
      out.requests.push_back(
          {known.request, frame_kind::local, node_id{at.step->node()}, to_slice(*query)});
    else
      out.requests.push_back(
          {known.request, frame_kind::admin, {}, to_slice(std::get<pb::AdminRequest>(action))});
  }
  return out;
}

slice workflow_controller::answered(const state::machine& m, request_id id,
                                    const pb::Answer& answer, std::int64_t unix_ms) {
  for (const auto& at : state::active_steps(m.contents())) {
    const auto known = steps_.find(at.step->key());
    if (known == steps_.end() || known->second.request != id ||
        known->second.attempts != at.step->attempts())
      continue;
    auto& step = known->second;
    step.request = {};
    if (answer.has_job()) step.is_started = true;
    if (static_cast<errc>(answer.error()) == errc::not_found) step.is_started = false;
    auto entry = state::outcome_of_request(m.contents(), at, answer);
    if (at.step->kind() == pb::TaskStep::LEAVE &&
        static_cast<errc>(answer.error()) == errc::invalid_state) {
      if (!step.refused_ns) step.refused_ns = step.asked_ns;
      if (step.asked_ns - *step.refused_ns < removal_patience_ns) entry.reset();
    }
    if (entry || answer.error() != 0) step.next_ns += step_entry_timeout_ns;
    return entry ? advance_command(std::move(*entry), unix_ms) : slice{};
  }
  return {};
}

}  // namespace blixard::consensus

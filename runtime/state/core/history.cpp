// See history.hpp.
#include "runtime/state/core/history.hpp"

#include <algorithm>
#include <utility>

#include "messages/domain/levels.hpp"
#include "messages/limits.hpp"
#include "runtime/state/core/health.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/permissions.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/text_events.hpp"

namespace blixard::state {
namespace {

std::uint64_t back_off_ms(const pb::RestartPolicy& policy, std::uint32_t doublings) {
  const std::uint64_t most = std::uint64_t{policy.backoff_max_seconds()} * 1000;
  std::uint64_t wait = std::uint64_t{policy.backoff_seconds()} * 1000;
  for (doublings = std::min(doublings, 32U); doublings > 0 && wait < most; --doublings) wait *= 2;
  return std::min(wait, most);
}

/// Encodes a score as hundredths plus one. Returns 0 for an out-of-range score, which is possible
/// because the score comes from a log entry.
std::uint64_t score_number(double score) {
  constexpr double most = 1e9;
  return score >= 0 && score < most ? static_cast<std::uint64_t>(score * 100 + 0.5) + 1 : 0;
}

pb::VmEvent& add_event(pb::Vm& vm, const moment& now) {
  auto& events = *vm.mutable_events();
  if (static_cast<std::size_t>(events.size()) >= limits::vm_events_max)
    events.DeleteSubrange(0, events.size() - static_cast<int>(limits::vm_events_max) + 1);
  auto& e = *events.Add();
  e.set_index(now.index.value());
  e.set_time_ms(now.time_ms);
  return e;
}

/// Truncates text quoted from other programs, which may be long.
void shorten(reason& why) {
  if (why.said().size() > limits::vm_event_max_bytes)
    why.set_said(bounded(why.said(), limits::vm_event_max_bytes));
  if (why.has_because()) shorten(*why.mutable_because());
}

/// Returns true for a command or a placement: repeats are not merged across these. The same applies
/// to a text-only event from an earlier feature level.
bool is_merge_boundary(const pb::VmEvent& event) noexcept {
  const auto code = event.why().code();
  return code == reason::NOTHING || code == reason::PLACED || code == reason::TOLD_TO_MOVE_LIVE ||
         (code >= reason::CREATED && code <= reason::TOLD_TO_MOVE);
}

/// Strips the details that differ between repeats: the process id and the node's next step.
reason kind_of(reason why) {
  why.clear_then();
  if (why.has_because()) why.mutable_because()->clear_then();
  if (why.code() == reason::RUNS && why.n_size() > 1) why.set_n(1, 0);
  if (why.code() == reason::INTERRUPTED) why.clear_n();
  return why;
}

bool is_wanted(const pb::Vm& vm) noexcept {
  return vm.desired() == pb::DESIRED_RUNNING || vm.desired() == pb::DESIRED_PAUSED;
}

bool is_in_outage(const pb::Vm& vm) noexcept {
  return vm.has_outage() && vm.outage().until_ms() == 0;
}

}  // namespace

void emit_event(pb::Vm& vm, const moment& now, reason why) {
  auto& event = add_event(vm, now);
  if (now.level < codes_level)
    return event.set_text(
        bounded(describe::sentence_for(why, now.level), limits::vm_event_max_bytes));
  shorten(why);
  *event.mutable_why() = std::move(why);
  // Only an entry's first event names the caller. Later ones, such as placement, are the cluster's
  // own actions.
  const int count = vm.events_size();
  const bool is_first = count == 1 || vm.events(count - 2).index() != now.index.value();
  if (!is_first || now.who == nullptr) return;
  if (now.who->node() != 0)
    event.set_who(name_of(*now.who));
  else if (!now.who->name().empty())
    event.set_who(bounded(now.who->name(), limits::name_max_bytes));
}

void emit_event(pb::Vm& vm, const moment& now, reason::Code code) {
  emit_event(vm, now, make_reason(code));
}

void emit_observation(pb::Vm& vm, const moment& now, reason why) {
  auto& events = *vm.mutable_events();
  if (now.level == 0) return emit_event(vm, now, std::move(why));
  if (now.level < codes_level) {
    const auto text = describe::sentence_for(why, now.level);
    const int same = find_same_text(vm, text);
    if (same < 0) return emit_event(vm, now, std::move(why));
    auto again = with_next_count(events[same], text);
    events.DeleteSubrange(same, 1);
    return add_event(vm, now).set_text(std::move(again));
  }
  shorten(why);
  const auto kind = kind_of(why);
  std::uint32_t times = 1;
  for (int i = events.size() - 1; i >= 0 && !is_merge_boundary(events[i]); --i) {
    if (!is_same(kind_of(events[i].why()), kind)) continue;
    times += std::max(events[i].times(), 1U);
    events.DeleteSubrange(i, 1);
    break;
  }
  emit_event(vm, now, std::move(why));
  if (times > 1) events.rbegin()->set_times(times);
}

void begin_outage(pb::Vm& vm, const moment& now, reason why, std::int64_t since_ms) {
  const bool runs = vm.phase() == pb::PHASE_RUNNING || vm.phase() == pb::PHASE_PAUSED;
  if (now.level < problems_level || !runs || !is_wanted(vm) || is_in_outage(vm) || vm.has_test())
    return;
  auto& outage = *vm.mutable_outage();
  if (outage.times() == 0 || since_ms > outage.until_ms() + outage_series_gap_ms ||
      why.code() != outage.why().code()) {
    outage.set_series_ms(since_ms);
    outage.clear_times();
  }
  for (auto* part = &why; part != nullptr;
       part = part->has_because() ? part->mutable_because() : nullptr) {
    part->clear_then();
    part->set_said(
        bounded(part->said().substr(0, part->said().find('\n')), limits::vm_event_max_bytes));
  }
  *outage.mutable_why() = std::move(why);
  outage.set_since_ms(since_ms);
  outage.clear_until_ms();
  outage.set_times(outage.times() + 1);
}

void end_outage(pb::Vm& vm, const moment& now, std::int64_t until_ms) {
  if (!is_in_outage(vm)) return;
  auto& outage = *vm.mutable_outage();
  outage.set_until_ms(std::max({until_ms, outage.since_ms() + 1, std::int64_t{1}}));
  if (outage.until_ms() - outage.since_ms() > outage_series_gap_ms) {
    outage.set_series_ms(outage.since_ms());
    outage.set_times(1);
  }
  auto event =
      because(make_reason(reason::INTERRUPTED,
                          {static_cast<std::uint64_t>(outage.since_ms()),
                           static_cast<std::uint64_t>(outage.until_ms() - outage.since_ms())}),
              outage.why());
  outage.times() == 1 ? emit_event(vm, now, std::move(event))
                      : emit_observation(vm, now, std::move(event));
}

bool was_told_to_end(const pb::Vm& vm) noexcept {
  for (int i = vm.events_size(); i-- > 0;) {
    const auto code = vm.events(i).why().code();
    if (code == reason::RUNS || code == reason::MOVED_LIVE || code == reason::RESUMED_FROM_MEMORY)
      break;
    if (code == reason::TOLD_TO_STOP || code == reason::TOLD_TO_STOP_NOW ||
        code == reason::TOLD_TO_RESTART)
      return true;
  }
  return vm.has_suspension() || (vm.move_to() != 0 && !vm.moving().live());
}

void enter_phase(pb::Vm& vm, const moment& now, pb::Phase phase) {
  if (phase == pb::PHASE_RUNNING) end_outage(vm, now, now.time_ms);
  if (!is_wanted(vm) && is_in_outage(vm)) vm.clear_outage();
  const bool has_no_guest = phase == pb::PHASE_STOPPED || phase == pb::PHASE_PENDING ||
                            phase == pb::PHASE_FAILED || phase == pb::PHASE_DELETING;
  if (has_no_guest && !vm.has_suspension())  // the next guest gets the full sizes
    for (auto& disk : *vm.mutable_disks()) disk.clear_guest_bytes();
  if (vm.phase() == phase && vm.phase_ms() != 0) return;
  vm.set_phase(phase);
  vm.set_phase_ms(now.time_ms);
  update_health_for_phase(vm);
  const bool runs_again = phase == pb::PHASE_SCHEDULED || phase == pb::PHASE_STARTING;
  if (runs_again && vm.has_lifetime()) vm.mutable_lifetime()->clear_end();
}

void count_give_up(pb::Vm& vm, const moment& now) {
  auto& nodes = *vm.mutable_gave_up();
  nodes.erase(std::remove(nodes.begin(), nodes.end(), vm.node()), nodes.end());
  if (static_cast<std::size_t>(nodes.size()) >= limits::gave_up_max_nodes)
    nodes.erase(nodes.begin());
  nodes.Add(vm.node());
  vm.set_give_ups(vm.give_ups() + 1);
  const auto again = vm.give_ups() - static_cast<std::uint32_t>(nodes.size());
  vm.set_retry_ms(now.time_ms + static_cast<std::int64_t>(back_off_ms(vm.spec().restart(), again)));
}

void reset_give_ups(pb::Vm& vm) {
  vm.clear_gave_up();
  vm.clear_give_ups();
  vm.clear_retry_ms();
}

reason placed(const pb::VmSpec& spec, const pb::Decision& decision, node_id chosen) {
  const bool pinned = spec.placement().node() != 0;
  std::uint64_t score = 0;
  for (const auto& c : decision.candidates())
    if (c.node() == chosen.value()) score = score_number(c.score());
  return make_reason(
      reason::PLACED,
      {chosen.value(),
       pinned ? describe::is_pinned : static_cast<std::uint64_t>(spec.placement().strategy()),
       score, decision.fitting()});
}

reason running_reason(const pb::Vm& vm) {
  auto out = make_reason(reason::RUNS, {vm.node(), vm.pid()});
  if (vm.backend() == pb::BACKEND_PROCESS) return out;
  out.add_names(std::string{backend_name(vm.backend())});
  if (!vm.accelerator().empty()) out.add_names(vm.accelerator());
  return out;
}

reason observed(const pb::Vm& before, const pb::Vm& now) {
  const auto why = why_of(now);
  // After a live migration the process id changes, but the guest is the same.
  const bool was_migrated_live = before.pid() == 0 && !before.events().empty() &&
                                 before.events().rbegin()->why().code() == reason::MOVED_LIVE;
  const bool entered =
      before.phase() != now.phase() || (before.pid() != now.pid() && !was_migrated_live);
  const bool has_new_reason = why.code() != reason::NOTHING && !is_same(why_of(before), why);
  if (!entered && !has_new_reason) return {};
  switch (now.phase()) {
    case pb::PHASE_RUNNING:
      if (has_new_reason) return why;
      return before.phase() == pb::PHASE_PAUSED ? make_reason(reason::RESUMED)
                                                : running_reason(now);
    case pb::PHASE_PAUSED:
      return because(make_reason(reason::PAUSED), why);
    case pb::PHASE_STOPPED:
      return because(make_reason(reason::STOPPED), why);
    case pb::PHASE_FAILED:
      return because(make_reason(reason::FAILED), why);
    case pb::PHASE_SCHEDULED:  // recorded only with a new reason; a normal start has none
    case pb::PHASE_STOPPING:
      return has_new_reason ? why : reason{};
    case pb::PHASE_STARTING:
    case pb::PHASE_DELETING:
    case pb::PHASE_PENDING:
    case pb::Phase_INT_MIN_SENTINEL_DO_NOT_USE_:
    case pb::Phase_INT_MAX_SENTINEL_DO_NOT_USE_:
      break;
  }
  return {};
}

}  // namespace blixard::state

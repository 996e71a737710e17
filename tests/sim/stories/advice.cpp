// The user at the end of a story, who does what the list of problems says.
#include <algorithm>
#include <set>

#include "runtime/state/rules/cluster/problems.hpp"
#include "tests/sim/failure.hpp"
#include "tests/sim/stories/story.hpp"

namespace blixard::sim::stories {
namespace {

/// Returns nothing if the advice is impossible, or only says to look or to wait.
std::vector<event> steps_of(world& w, const pb::Advice& advice, bool hosts_return) {
  std::vector<event> out;
  for (const auto& step : advice.steps()) {
    const node_id node{step.node()};
    if (step.action() == pb::Advice::MOUNT_POOL ||  // no drive that has left comes back
        step.action() == pb::Advice::JOIN_NODE ||
        (step.action() == pb::Advice::START_NODE &&
         (!hosts_return || w.at(node).is_up || w.sm.node(node)->removed())))
      return {};
    if (step.action() == pb::Advice::START_NODE) out.push_back(host_returns(node));
    if (step.action() == pb::Advice::REPLACE_DRIVE)
      out.push_back(drive_is_replaced(node, pool_number(step.pool())));
    if (step.action() != pb::Advice::RUN) continue;
    auto& line = out.emplace_back().name;
    for (const auto& word : step.command()) line += (line.empty() ? "" : " ") + word;
    if (line.starts_with("vm create")) return {};  // the model runs only one VM
  }
  return out;
}

/// Follows the first advice that has not been tried in this state. Returns false if there is none.
bool follow_next(world& w, bool hosts_return, bool removes, std::set<std::string>& tried) {
  const auto list = [&w] { return state::find_problems({w.sm.contents(), {.now_ms = w.now_ms}}); };
  const auto problems = list();
  for (const auto& [key, problem] : problems.all)
    for (const auto& advice : problem.advice()) {
      const auto steps = steps_of(w, advice, hosts_return);
      if (steps.empty() || (!removes && steps[0].name.starts_with(removal_command))) continue;
      if (!tried.insert(key + w.summary()).second) break;
      w.note([&alert = problem] { return "! " + alert.text() + ": " + alert.fix(); });
      // What a person does to a host can reveal more, and the next advice then differs. A
      // start may lack a node, which is a problem with its own advice.
      const bool must_work = std::ranges::none_of(steps, [](const event& e) { return !!e.happen; });
      for (const auto& step : steps)
        if (!play(w, step) && must_work && !step.name.starts_with("vm start") &&
            list().all.contains(key))
          throw failure("advice is not refused", step.name);
      return true;
    }
  return false;
}

/// A node is removed only if nothing else helps, because it then never returns with its files.
void follow_advice(world& w, bool hosts_return) {
  constexpr std::size_t advice_max = 40;
  std::set<std::string> tried;
  do {
    if (w.vm()->desired() != pb::DESIRED_RUNNING) play(w, {"vm start v"});
    if (tried.size() > advice_max) throw failure("the advice ends", "");
  } while (follow_next(w, hosts_return, false, tried) ||
           (!w.running && follow_next(w, hosts_return, true, tried)));
}

}  // namespace

void end_story(world& w, bool hosts_return) {
  for (const auto& h : w.hosts)
    if (h.is_away_briefly) play(w, host_returns(h.id));
  for (const auto& h : w.hosts)
    if (w.sm.node(h.id)->cordoned()) play(w, {"node undrain n" + to_string(h.id)});
  play(w, {"disk verify v"});
  follow_advice(w, hosts_return);
  const auto must_run = [&w] {
    if (std::ranges::none_of(w.hosts, &host::is_up)) return;
    if (w.vm()->phase() != pb::PHASE_RUNNING || !w.running)
      throw failure("the advice ends with a running VM", pb::Phase_Name(w.vm()->phase()));
  };
  must_run();
  for (const auto& h : w.hosts)
    if (!h.is_up && !w.sm.node(h.id)->removed()) play(w, host_returns(h.id));
  play(w, {"disk verify v"});
  follow_advice(w, true);
  must_run();
}

}  // namespace blixard::sim::stories

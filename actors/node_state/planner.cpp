#include "actors/node_state/planner.hpp"

#include <utility>

#include "actors/frames.hpp"
#include "actors/node_state/problem_monitor.hpp"
#include "actors/watchdog.hpp"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/consensus/controllers/place_command.hpp"
#include "runtime/net/io/loop.hpp"
#include "runtime/state/cache/caches.hpp"

namespace blixard::actors {

planner::planner(caf::actor_config& config, const links& to, const shared_info& info)
    : planner_actor::base(config),
      to_(to),
      itself_(principal::of_node(info.self)),
      encodes_(info.registry->counter<metrics::metric::raft_command_encodes>()),
      reserve_(*info.registry) {
  set_exception_handler(must_not_throw("planner"));
}

planner::behavior_type planner::make_behavior() {
  return {
      [this](const plan_request& w) {
        send(to_.cache, plan_result{w.job, w.job->run()});
      },
      [this](const placement_request& w) { place(w); },
      [this](const survey_request& w) {
        reserve_.request(*w.question);
        schedule_survey_slice();
      },
      [](const problems_request& w) { w.job->run(); },
      [this](poll_atom) {
        is_slice_scheduled_ = false;
        reserve_.run_slice();
        schedule_survey_slice();
      },
      [](const heartbeat& h) { beat(h); },
  };
}

void planner::place(const placement_request& wanted) {
  proposals out;
  for (auto& c : consensus::place_commands(*wanted.inventory, wanted.vms)) {
    if (!throttle_.try_acquire(c, net::monotonic_ns())) continue;
    c.set_time_ms(unix_time_ms());
    out.list.push_back(
        {origin{}, frame::make({.kind = frame_kind::command},
                               encode_command(itself_.signs(std::move(c)), encodes_))});
  }
  if (!out.list.empty()) send(to_.raft, std::move(out));
}

/// Queues the next slice behind the messages that are already in the mailbox.
void planner::schedule_survey_slice() {
  if (reserve_.is_surveying() && !std::exchange(is_slice_scheduled_, true))
    send(this, poll_atom::value);
}

}  // namespace blixard::actors

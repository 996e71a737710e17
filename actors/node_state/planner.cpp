#include "actors/node_state/planner.hpp"

#include <utility>

#include "actors/frames.hpp"
#include "actors/watchdog.hpp"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/consensus/controllers/place_command.hpp"
#include "runtime/net/io/loop.hpp"
#include "runtime/state/cache/caches.hpp"

namespace blixard::actors {

planner::planner(caf::actor_config& config, const links& to, const shared_info& info)
    : planner_actor::base(config),
      to_(to),
      encodes_(info.registry->counter<metrics::metric::raft_command_encodes>()),
      reserve_(*info.registry) {
  set_exception_handler(must_not_throw("planner"));
}

planner::behavior_type planner::make_behavior() {
  return {
      [this](const plan_wanted& w) {
        send(to_.cache, plan_found{w.job, w.job->run()});
      },
      [this](const places_wanted& w) { place(w); },
      [this](const reserve_wanted& w) {
        reserve_.request(*w.question);
        survey_soon();
      },
      [this](look_atom) {
        surveys_soon_ = false;
        reserve_.run_slice();
        survey_soon();
      },
      [](const heartbeat& h) { beat(h); },
  };
}

void planner::place(const places_wanted& wanted) {
  proposals out;
  for (auto& c : consensus::place_commands(*wanted.inventory, wanted.vms)) {
    if (!pace_.admits(c, net::monotonic_ns())) continue;
    c.set_time_ms(unix_time_ms());
    out.list.push_back(
        {origin{}, frame::make({.kind = frame_kind::command}, encode_command(c, encodes_))});
  }
  if (!out.list.empty()) send(to_.raft, std::move(out));
}

/// Queues the next slice behind the messages that are already in the mailbox.
void planner::survey_soon() {
  if (reserve_.is_surveying() && !std::exchange(surveys_soon_, true)) send(this, look_atom::value);
}

}  // namespace blixard::actors

#include "actors/node_state/event_log.hpp"

#include <utility>

#include "messages/schema/cluster.pb.h"

namespace blixard::actors {

void event_log::tick(const state::machine& m, bool is_current, bool leads) {
  const auto after = std::exchange(last_, m.last_event_index());
  if (after >= last_ || !is_current || !is_logged(log_level::info)) return;
  pb::Query q;
  auto& wanted = *q.mutable_event_list();
  wanted.set_after(after.value());
  wanted.set_limit(events_per_tick_max);
  if (!leads) wanted.set_node(self_.value());
  const auto answer = m.answer_own(q);
  for (const auto& event : answer.events().items()) log_.about(event.kind()).info(event.text());
  if (answer.events().truncated()) log_.info("further events are only in `event list`");
}

}  // namespace blixard::actors

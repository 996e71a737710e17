// What the transport would measure: it pings each peer every second, and a connection times out
// after two. The verdicts are the product's.
#include "messages/schema/cluster.pb.h"
#include "tests/sim/driver/driver.hpp"

namespace blixard::sim {

void driver::measure_paths() {
  if (!common_.measures_paths || ticks_ % 10 != 0) return;
  const auto now = now_ns();
  const auto& conf = core().configuration();
  for (const auto* members : {&conf.voters, &conf.learners})
    for (const auto id : *members) {
      if (id == where_.id) continue;
      auto& p = paths_[id];
      if (p.ping_ns == 0 && (ticks_ + 30 * where_.id.value()) % 100 == 0) p.ping_ns = now;
      const bool works = world_.can_connect(where_.id, id);
      const bool is_late =
          p.is_connected && p.ping_ns != 0 && now - p.ping_ns >= (works ? 1000 : 2000) * ms;
      if (is_late) p.meter.interrupted(now);
      if (works) p.ping_ns = 0;
      if (works || is_late) p.meter.set_connected(p.is_connected = works);
    }
}

path_report driver::report_paths() const {
  path_report out{.peers = static_cast<std::uint32_t>(paths_.size()),
                  .is_unsteady = contact_.is_unsteady(now_ns()),
                  .stranded = member_->hosts().stranded()};
  for (const auto& [id, p] : paths_)
    if (const auto v = p.meter.verdict(now_ns());
        v != path_verdict::sound && !has(mutant::paths_unreported))
      out.faults.push_back({id, false, v});
  return out;
}

void driver::ask_to_drop(node_id replica) {
  pb::Command c;
  auto& change = *c.mutable_copies_change();
  change.set_what(pb::CopiesChange::OUT);
  change.set_node(where_.id.value());
  change.set_copy(replica.value());
  change.add_stamped(where_.id.value());
  send_command(c);
  flush();
}

}  // namespace blixard::sim

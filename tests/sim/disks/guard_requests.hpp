// How the guard sends a request to another host's replica.
#pragma once

#include <algorithm>
#include <optional>
#include <utility>

#include "tests/sim/disks/guard.hpp"
#include "tests/sim/disks/host.hpp"

namespace blixard::sim::disks {

template <class There, class Back>
void guard::ask(const link& c, us usual, There there, Back back, order when) {
  send_there(world_, c, [this, &w = world_, c, usual, there, back, when] {
    host& h = *c->to;
    if (c->receiver != h.daemon) return send_back(w, c, c->lost);
    if (!c->is_taken) return;
    ++h.in_flight;
    const bool is_dead = h.drive_failed;
    us takes = is_dead && h.hangs ? 30 * second : usual;
    const bool waits = when == order::after_earlier_ones && c->busy_until >= w.now();
    if (waits) takes += c->busy_until - w.now() + 1;
    if (when == order::any) c->busy_until = std::max(c->busy_until, w.now() + takes);
    if (takes > second) send_keep_alive(w, c, w.now() + takes);
    // Overlapping requests take effect in any order: each one either at its start or at its end.
    std::optional<decltype(there(h))> early;
    if (!is_dead && !waits && (when == order::before_later_ones || w.chance.one_in(2)))
      early = there(h);
    h.later(h.daemon, takes, [this, &w, c, there, back, early] {
      --c->to->in_flight;
      const bool breaks = w.now() < c->to->broken_until || c->to->drive_failed;
      auto result = early || c->to->drive_failed ? early : there(*c->to);
      send_back(w, c, [this, c, back, breaks, result = std::move(result)] {
        if (!c->from->lives(c->sender) || !c->is_open) return;
        if (breaks)
          core_->failed(c->to->id, "its disk is full", now_ms());
        else
          back(*result);
        act();
      });
    });
  });
}

template <class Back>
void guard::ask_for_flush(const link& c, Back back) {
  const auto sync = [](host& h) {
    h.file.sync();
    return true;
  };
  const bool passes = world_.o.environment_bug == mutant::flush_passes_writes;
  ask(c, sync_takes(*c->to), sync, back, passes ? order::any : order::after_earlier_ones);
}

}  // namespace blixard::sim::disks

// Seeds with rights: officials give their commands, nodes sign their own, and nobody listens to a
// node that he knows to be removed, as the product's router does it.
#include <utility>

#include "messages/proto.hpp"
#include "runtime/state/core/inventory.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/tables/command_view.hpp"
#include "tests/sim/models/events_model.hpp"
#include "tests/sim/models/permissions_model.hpp"
#include "tests/sim/models/policy_model.hpp"
#include "tests/sim/models/task_model.hpp"
#include "tests/sim/officials.hpp"
#include "tests/sim/world.hpp"

namespace blixard::sim {

/// Of the first cluster: the model does not follow into those that are made of it.
struct world::permissions_work {
  officials people;
  permissions_model model;
  events_model events;
};

void world::begin_with_permissions() {
  permissions_ =
      std::make_shared<permissions_work>(permissions_work{officials{dice_.next()}, {}, {}});
  run_officials();
}

void world::run_officials() {
  if (healing_ || generation() != 0) return;
  later(dice_.below(10 * ms), [this] { run_officials(); });
  const auto* lead = leader();
  const auto* door = anybody_up();
  if (!dice_.chance(dial(fault::permissions)) || lead == nullptr || door == nullptr ||
      lead->machine().inventory()->level < state::permissions_level)
    return;
  const client_request r{
      .client = official_client,
      .body = permissions_->people.next(door->where.id, static_cast<std::int64_t>(now_ / ms))};
  on_node(lead->core().id(), dice_.below(300 * us), [r](driver& d) { d.request(r); });
}

void world::official_answered(const client_reply& r) const {
  if (r.kind == reply_kind::answered && r.generation == 0) permissions_->model.answered(*r.answer);
}

void world::applied(const site& where, const entry& e, const pb::Answer& answer,
                    const state::machine& after) {
  if (tasks_ && where.generation == 0) tasks_->applied(e, answer, after);
  if (settings_.policy_checks && where.generation == 0)
    settings_.policy_checks->applied(e, answer, after);
  if (!permissions_ || where.generation != 0) return;
  permissions_->model.applied(e, answer, after);
  permissions_->events.applied(e, answer, after);
}

// ---------------------------------------------------------------- the router's part

slice driver::signed_by_this_node(const slice& command) const {
  if (!common_.permissions || has(mutant::own_commands_unsigned)) return command;
  const auto is_for_clients = [&](frame_kind kind) {
    return state::judge_client_command(kind, command, limits::level) == errc::ok;
  };
  pb::Command c;
  if (!(is_for_clients(frame_kind::command) || is_for_clients(frame_kind::planned)) ||
      !parse(c, command))
    return command;
  c.mutable_who()->set_node(where_.id.value());
  return to_slice(c);
}

void driver::note_removals() {
  if (!common_.permissions) return;
  routing::peer_keys::notes all;
  machine().inventory()->nodes.for_each([&](const state::node_usage& n) {
    all[n.id].removed = n.info->removed() || n.info->state() == pb::NODE_LEFT;
  });
  keys_.hear_all(machine().applied_index(), std::move(all));
}

// Nobody is asked here: an id that has joined again is heard when the log says so, or when patience
// ends. And the nemesis removes nodes through joint configurations, too, which the product does
// not.
bool driver::ignores(node_id peer) const {
  return keys_.standing_of(peer, {}) == routing::peer_standing::removed &&
         !core().configuration().contains(peer) && !keys_.follows(peer, core().lead());
}

}  // namespace blixard::sim

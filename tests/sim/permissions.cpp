// Seeds with the `rights` fault. Named users (officials.hpp) send commands, nodes sign their own
// commands, and a node ignores peers that it knows are removed, as the product's router does.
#include <utility>

#include "messages/domain/levels.hpp"
#include "messages/domain/principal.hpp"
#include "messages/proto.hpp"
#include "runtime/state/core/inventory.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/tables/command_view.hpp"
#include "tests/sim/models/clock_model.hpp"
#include "tests/sim/models/events_model.hpp"
#include "tests/sim/models/permissions_model.hpp"
#include "tests/sim/models/policy_model.hpp"
#include "tests/sim/models/task_model.hpp"
#include "tests/sim/officials.hpp"
#include "tests/sim/world.hpp"

namespace blixard::sim {

/// Covers only the first cluster: the models do not follow a recovery or restore.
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
  const auto* via = random_running_member();
  if (!dice_.chance(probability(fault::permissions)) || lead == nullptr || via == nullptr ||
      lead->machine().inventory()->level < permissions_level)
    return;
  const client_request r{
      .client = official_client,
      .body = permissions_->people.next(via->where.id, static_cast<std::int64_t>(now_ / ms))};
  on_node(lead->core().id(), dice_.below(300 * us), [r](driver& d) { d.request(r); });
}

void world::official_answered(const client_reply& r) const {
  if (r.kind == reply_kind::answered && r.generation == 0) permissions_->model.answered(*r.answer);
}

void world::applied(const site& where, const entry& e, const pb::Answer& answer,
                    const state::machine& after) {
  if (pb::Command c; options_.lasting && parse(c, e.data) && c.has_copies_change())
    has_dropped_replica_ = true;
  if (tasks_ && where.generation == 0) tasks_->applied(e, answer, after);
  if (settings_.policy_checks && where.generation == 0)
    settings_.policy_checks->applied(e, answer, after);
  if (settings_.clock_checks && where.generation == 0)
    settings_.clock_checks->applied(e, answer, after);
  if (!permissions_ || where.generation != 0) return;
  permissions_->model.applied(e, answer, after);
  permissions_->events.applied(e, answer, after);
}

// ---------------------------------------------------------------- the router

slice driver::signed_by_this_node(const slice& command) const {
  pb::Command c;
  if (has(mutant::own_commands_unsigned) || !parse(c, command) ||
      state::subject_of(frame_kind::command, command) != state::subject::other)
    return command;
  return to_slice(principal::of_node(where_.id).signs(c));
}

void driver::note_removals() {
  if (!common_.permissions) return;
  routing::peer_keys::key_records all;
  machine().inventory()->nodes.for_each([&](const state::node_usage& n) {
    all[n.id].removed = n.info->removed() || n.info->state() == pb::NODE_LEFT;
  });
  keys_.apply_node_list(machine().applied_index(), std::move(all));
}

// Unlike the product, the driver does not query other nodes: it accepts a node that has rejoined
// once the log shows that, or after a timeout. It also checks the configuration, because the
// nemesis, unlike the product, removes nodes through joint configurations too.
bool driver::ignores(node_id peer) const {
  return keys_.trust_of(peer, {}) == routing::peer_trust::removed &&
         !core().configuration().contains(peer) &&
         !keys_.accepts_raft_messages_from(peer, core().lead());
}

}  // namespace blixard::sim

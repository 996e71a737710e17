// `cluster rebalance`: shows the cluster's plan and, with --apply, carries out one move after the
// other. Each move relies on the room that the earlier ones have made. After an interruption the
// current move completes, and running the command again plans the rest.
#include "runtime/cli/commands/cluster/rebalance.hpp"

#include <array>
#include <utility>

#include "messages/domain/drains.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/cluster/drains.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/format_helpers.hpp"

namespace blixard::cli {
namespace {

using namespace build;

constexpr std::array rebalance_flags{
    flag_spec{.name = "--apply", .help = "carry out the moves, one at a time"},
    flag_spec{.name = "--limit",
              .value = "N",
              .help = "plan at most N moves, up to 100",
              .kind = completes::number,
              .by_default = "20"},
    flag_spec{.name = "--timeout",
              .value = "S",
              .help = "with --apply: give up on a move after S seconds",
              .by_default = "1d",
              .offered = offered_in::calls}};

result cluster_rebalance(const invocation& i, const request_context& c) {
  const auto most = number_flag(i, "--limit", {1, 100}, 20);
  if (!most) return tl::unexpected(most.error());
  pb::Query query;
  query.set_rebalance_plan(static_cast<std::uint32_t>(*most));
  return read_request(query, i, c);
}

std::string rebalance_move_text(const pb::RebalancePlan::Move& move, const node_names& names) {
  return std::string{move.is_replica() ? "move a replica of " : "migrate "} +
         printable(shown_name(move.tenant(), move.name())) + " from node " + names.of(move.from()) +
         " to node " + names.of(move.to());
}

class rebalance_procedure final : public procedure {
 public:
  explicit rebalance_procedure(const procedure_plan& plan)
      : inv_(plan.inv), move_timeout_ms_(plan.inv.has("--timeout") ? plan.timeout_ms : day_ms) {}

  task::step start(task_clock now) override {
    return send_one(cluster_rebalance(inv_, {.now_ms = now.wall_ms}));
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t /*which*/) override {
    auto got = result_of(r);
    if (!got.ok() && is_polling_ && is_worth_polling_again(got)) return poll_later(now);
    if (!got.ok())
      return plan_.ok() && plan_.answer ? stop(got.failure) : finish_with(std::move(got));
    if (!plan_.answer) {
      plan_ = std::move(got);
      return begin_move(now);
    }
    if (!std::exchange(is_polling_, true)) return poll_later(now);
    return check_move(got.answer->vm(), now);
  }

  task::step on_timer(task_clock /*now*/) override {
    pb::Query q;
    q.mutable_vm_show()->set_tenant(current().tenant());
    q.mutable_vm_show()->set_name(current().name());
    return send_poll(q);
  }

  [[nodiscard]] std::string background_hint() const override {
    return is_polling_ ? "the current move continues; the others were not started" : "";
  }

 private:
  static constexpr std::uint32_t day_ms = 86'400'000;

  [[nodiscard]] const pb::RebalancePlan::Move& current() const {
    return plan_.answer->rebalance().moves(done_);
  }

  task::step begin_move(task_clock now) {
    is_polling_ = false;
    if (done_ == plan_.answer->rebalance().moves_size()) {
      auto applied = std::make_shared<pb::Answer>(*plan_.answer);
      applied->mutable_rebalance()->set_is_applied(true);
      plan_.answer = std::move(applied);
      return finish_with(plan_);
    }
    const auto& move = current();
    const auto fill = [&](auto& to) -> auto& {
      to.set_tenant(move.tenant());
      to.set_name(move.name());
      to.set_to(move.to());
      return to;
    };
    pb::Command command;
    if (move.is_replica())
      fill(*command.mutable_replica_move()).set_from(move.from());
    else
      fill(*command.mutable_vm_move()).set_only_live(true);
    until_ = deadline{now, move_timeout_ms_};
    auto next = send_one(propose(frame_kind::command, command, {.now_ms = now.wall_ms}));
    next.note = rebalance_move_text(move, inv_.names());
    return next;
  }

  task::step check_move(const pb::Vm& vm, task_clock now) {
    if (vm.move_to() != 0 || vm.has_arrival()) return poll_later(now);
    const node_id to{current().to()};
    if (current().is_replica() ? replica_on(vm, to) == nullptr : vm.node() != to.value())
      return stop(
          make_error(errc::invalid_state, !current().is_replica() && !vm.moved().reason().empty()
                                              ? printable(vm.moved().reason())
                                              : "it was undone"));
    if (!vm.disks().empty() && std::cmp_greater(vm.disks(0).copies_size(), vm.spec().copies()))
      return poll_later(now);
    ++done_;
    return begin_move(now);
  }

  [[nodiscard]] task::step poll_later(task_clock now) const {
    if (until_.passed(now)) return stop(make_error(errc::timeout, "timed out; it continues"));
    return {.what = task::step::kind::wait, .wait_ms = 300};
  }

  [[nodiscard]] task::step stop(error why) const {
    why.message = "could not " + rebalance_move_text(current(), inv_.names()) + ": " + why.message;
    why.hint = "earlier moves are complete; `cluster rebalance` shows what remains";
    return finish_with(why);
  }

  const invocation inv_;
  const std::uint32_t move_timeout_ms_;
  command_result plan_;
  int done_ = 0;  // the number of completed moves
  bool is_polling_ = false;
  deadline until_;
};

std::unique_ptr<procedure> make_rebalance(const procedure_plan& plan) {
  return plan.inv.has("--apply") ? std::make_unique<rebalance_procedure>(plan) : nullptr;
}

std::string before_and_after(std::uint64_t before, std::uint64_t after, const std::string& unit) {
  return (before == after ? "" : std::to_string(before) + " -> ") + std::to_string(after) + unit;
}

std::string rebalance_text(const command_result& r, const invocation& inv,
                           std::size_t /*columns*/) {
  const auto& plan = r.answer->rebalance();
  text_table moves({"VM", "MOVE", "FROM", "TO", ">COPIES"});
  for (const auto& m : plan.moves())
    moves.add({printable(shown_name(m.tenant(), m.name())),
               m.is_replica() ? "replica" : "migrate live", inv.names().of(m.from()),
               inv.names().of(m.to()), dash_if(m.disk_bytes() == 0, format_size(m.disk_bytes()))});
  text_table nodes({"NODE", ">MEMORY", ">DISK"});
  for (const auto& n : plan.nodes())
    nodes.add({inv.names().of(n.node()),
               before_and_after(n.memory_before(), n.memory_after(), " %"),
               before_and_after(n.disk_before(), n.disk_after(), " %")});
  auto out = (moves.empty() ? "" : moves.str() + "\n") + nodes.str() + "\n";
  if (plan.at_risk_before() + plan.at_risk_after() != 0)
    out += "VMs that fit nowhere if their node fails: " +
           before_and_after(plan.at_risk_before(), plan.at_risk_after(), "\n");
  if (moves.empty()) return out + "no live migration or replica move would help\n";
  if (plan.truncated()) out += "further moves would help; run the command again afterwards\n";
  return out + (plan.is_applied() ? "all moves are complete\n"
                                  : "nothing was moved; --apply carries out these moves\n");
}

json rebalance_json(const command_result& r, const invocation* /*inv*/) {
  const auto& plan = r.answer->rebalance();
  auto out = list_json("moves", plan.moves(), [](const pb::RebalancePlan::Move& m) {
    return json{{"name", m.name()},
                {"tenant", m.tenant()},
                {"what", m.is_replica() ? "replica" : "migration"},
                {"from", m.from()},
                {"to", m.to()},
                {"disk_bytes", m.disk_bytes()}};
  });
  out.update(list_json("nodes", plan.nodes(), [](const pb::RebalancePlan::Load& n) {
    return json{{"node", n.node()},
                {"memory_percent_before", n.memory_before()},
                {"memory_percent_after", n.memory_after()},
                {"disk_percent_before", n.disk_before()},
                {"disk_percent_after", n.disk_after()}};
  }));
  out["at_risk_before"] = plan.at_risk_before();
  out["at_risk_after"] = plan.at_risk_after();
  out["truncated"] = plan.truncated();
  out["applied"] = plan.is_applied();
  return out;
}

}  // namespace

command_spec cluster_rebalance_command() {
  return {"cluster",
          "rebalance",
          no_args,
          rebalance_flags,
          "plan or make the moves that even out the nodes",
          "cluster rebalance --apply",
          contract::change(harmless, "RebalancePlan"),
          action::request,
          cluster_rebalance,
          make_rebalance};
}

view rebalance_view() {
  return {pb::Answer::kRebalanceFieldNumber, rebalance_text, rebalance_json};
}

}  // namespace blixard::cli

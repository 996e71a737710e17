// `cluster rebalance`: shows the cluster's plan and, with --apply, has the cluster carry out one
// move after the other. Each move relies on the room that the earlier ones have made.
#include "runtime/cli/commands/cluster/rebalance.hpp"

#include <array>
#include <optional>
#include <utility>

#include "messages/domain/levels.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/format_helpers.hpp"
#include "runtime/cli/core/task_follower.hpp"

namespace blixard::cli {
namespace {

using namespace build;

constexpr std::array rebalance_flags{
    flag_spec{
        .name = "--apply", .help = "carry out the moves, one at a time", .level = workflows_level},
    flag_spec{.name = "--limit",
              .value = "N",
              .help = "plan at most N moves, up to 100",
              .kind = completes::number,
              .by_default = "20"},
    flag_spec{.name = "--timeout",
              .value = "S",
              .help = "with --apply: stop waiting after S seconds; the moves continue",
              .by_default = "no limit",
              .offered = offered_in::calls}};

result cluster_rebalance(const invocation& i, const request_context& c) {
  const auto most = number_flag(i, "--limit", {1, 100}, 20);
  if (!most) return tl::unexpected(most.error());
  pb::Query query;
  query.set_rebalance_plan(static_cast<std::uint32_t>(*most));
  return read_request(query, i, c);
}

class rebalance_procedure final : public workflow_procedure {
 public:
  using workflow_procedure::workflow_procedure;

  task::step start(task_clock now) override {
    plan_.reset();
    return send_one(cluster_rebalance(inv_, {.now_ms = now.wall_ms}));
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t which) override {
    if (plan_) return workflow_procedure::on_reply(r, now, which);
    auto got = result_of(r);
    if (!got.ok()) return finish_with(std::move(got));
    auto& plan = *plan_.emplace(*got.answer).mutable_rebalance();
    pb::WorkflowStart moves;
    *moves.mutable_rebalance()->mutable_moves() = plan.moves();
    plan.set_is_applied(true);
    if (!plan.moves().empty())
      return follower_.start(workflow_request(moves, {.now_ms = now.wall_ms}), now);
    got.answer = std::make_shared<const pb::Answer>(*plan_);
    return finish_with(std::move(got));
  }

 private:
  /// A rebalance that was already running has made other moves than those of this plan.
  task::step on_success(task_clock now) override {
    return follower_.was_running() ? start(now) : finish_with_answer(*plan_);
  }

  std::optional<pb::Answer> plan_;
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
  if (!plan.blocked().empty()) {
    name_list names;
    for (const auto& m : plan.blocked()) names.add(printable(shown_name(m.tenant(), m.name())));
    out += "the nodes stay uneven, because " + std::to_string(plan.blocked_count()) +
           (plan.blocked_count() == 1 ? " VM" : " VMs") + " cannot migrate live (" + names.text() +
           "); `vm migrate NAME --to " + inv.names().of(plan.blocked(0).to()) +
           "` also moves a VM that is stopped or has to restart\n";
  }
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
  out["blocked"] = plan.blocked_count();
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
          contract::change(harmless, "RebalancePlan|StartedTask").waits(),
          action::request,
          cluster_rebalance,
          make_rebalance};
}

view rebalance_view() {
  return {pb::Answer::kRebalanceFieldNumber, rebalance_text, rebalance_json};
}

}  // namespace blixard::cli

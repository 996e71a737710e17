// `cluster remove`: follows the task that drains a node and removes it.
//
// A removed node no longer hears from the leader. If the client is connected to that node, it
// therefore learns the outcome from the node's own view of the members.
#include <algorithm>
#include <utility>

#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/cluster/drains.hpp"
#include "runtime/cli/core/build_helpers.hpp"

namespace blixard::cli {
namespace {

class removal final : public workflow_procedure {
 public:
  using workflow_procedure::workflow_procedure;

  task::step on_timer(task_clock now) override {
    reads_members_ = follower_.is_out_of_contact() && !reads_members_;
    return reads_members_ ? on_success(now) : follower_.on_timer();
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t which) override {
    if (!reads_members_ || follower_.has_ended())
      return workflow_procedure::on_reply(r, now, which);
    auto got = result_of(r);
    return got.ok() && is_removed(got.answer->status()) ? on_result(std::move(got)) : on_timer(now);
  }

 private:
  [[nodiscard]] bool is_removed(const pb::ClusterStatus& status) const {
    return !status.members().empty() &&
           std::ranges::none_of(status.members(), [this](const pb::MemberStatus& m) {
             return m.id() == parse_unsigned(inv_.args[0]) && m.role() != "none";
           });
  }

  task::step on_success(task_clock /*now*/) override {
    return send_one(build::local_status(timeout_ms_));
  }

  task::step on_result(command_result got) override {
    if (!got.ok()) return workflow_procedure::on_result(std::move(got));
    pb::Answer answer;
    auto& joined = *answer.mutable_joined();
    joined.set_cluster_id(got.answer->status().cluster_id());
    for (const auto& m : got.answer->status().members()) {
      if (m.role() == "none" || m.id() == parse_unsigned(inv_.args[0])) continue;
      auto& member = *joined.add_members();
      member.set_node(m.id());
      member.set_address(m.address());
    }
    return finish_with_answer(std::move(answer));
  }

  bool reads_members_ = false;
};

}  // namespace

std::unique_ptr<procedure> make_removal(const procedure_plan& plan) {
  return plan.inv.has("--no-drain") ? nullptr : std::make_unique<removal>(plan);
}

}  // namespace blixard::cli

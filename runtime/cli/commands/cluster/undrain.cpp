// `node undrain N --back`: sends the command, then follows the task that brings the VMs back.
//
//  forecast restarts ─► undrain ─► task show, ... ─► node show ─► [vm list: VMs that stayed away]
//
// The cluster performs the migrations, so interrupting this command does not stop them.
#include <algorithm>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/cluster/drains.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/node_job.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {
namespace {

class undrain_procedure final : public procedure {
 public:
  explicit undrain_procedure(const procedure_plan& plan)
      : node_(plan.inv.args[0]), timeout_ms_(plan.timeout_ms), inv_(plan.inv), op_(plan.op) {}

  task::step start(task_clock now) override {
    until_ = deadline(now, std::max(timeout_ms_, timeout_ms));
    pb::Query q;
    q.mutable_cluster_plan()->set_back(parse_unsigned(node_).value_or(0));
    return send_poll(q);
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t /*which*/) override {
    switch (stage_) {
      case stage::forecast:
        return send_undrain(cold_migrations_text(result_of(r)), now);
      case stage::started:
        return on_started(finish_with(result_of(r)));
      case stage::task:
        return on_task(result_of(r), now);
      case stage::node:
        return on_node(result_of(r), now);
      case stage::names:
        return on_names(r, now);
    }
    return finish_with(result_of(r));
  }

  task::step on_timer(task_clock now) override {
    if (!until_.passed(now)) return poll_task(task_id_);
    return finish_with(make_error(errc::timeout, "timed out: " + last_status_, background_hint()));
  }

  [[nodiscard]] std::uint64_t background_task() const override { return task_id_; }
  [[nodiscard]] std::string background_hint() const override {
    return task_id_ == 0 ? std::string{} : background_task_hint("the return of the VMs", task_id_);
  }

 private:
  enum class stage : std::uint8_t { forecast, started, task, node, names };
  static constexpr std::uint32_t timeout_ms = 3'600'000;
  static constexpr std::uint32_t failure_grace_ms =
      30'000;  // time for a restart to fix a failing VM

  static task::step poll_later() { return {.what = task::step::kind::wait, .wait_ms = 1'000}; }

  task::step send_undrain(std::string cold, task_clock now) {
    stage_ = stage::started;
    auto out = send_one(inv_.spec->build(inv_, {now.wall_ms, op_.client, op_.seq, timeout_ms_}));
    out.note = std::move(cold);
    return out;
  }

  task::step on_started(task::step step) {
    if (!step.result->ok()) return step;
    undrain_result_ = *step.result;
    if (undrain_result_.answer->nodes().nodes().empty()) return step;
    task_id_ = undrain_result_.answer->nodes().nodes(0).drain().index();
    stage_ = stage::task;
    if (task_id_ != 0) return poll_task(task_id_);
    step.note = "there are no VMs to bring back from the last drain of node " + node_;
    return step;
  }

  task::step on_task(const command_result& r, task_clock now) {
    if (r.failure.code == errc::not_found) {
      stage_ = stage::node;
      pb::Query q;
      q.mutable_node_show()->set_id(undrain_result_.answer->nodes().nodes(0).id());
      return send_poll(q);
    }
    if (!r.ok() || r.answer->tasks().items().empty()) return poll_later();  // usually no leader
    const auto& return_task = r.answer->tasks().items(0);
    if (const auto failure_text = failing_vm_text(return_task, now); !failure_text.empty())
      return finish_with(make_error(errc::invalid_state, failure_text, background_hint()));
    auto out = poll_later();
    if (auto text = waits_text(return_task); text != last_status_)
      out.note = last_status_ = std::move(text);
    return out;
  }

  /// Returns the wait reason of a VM that has returned and keeps failing, or an empty string.
  /// Between two failures the VM is starting, so it counts as failing until the task stops waiting
  /// for it.
  std::string failing_vm_text(const pb::Task& return_task, task_clock now) {
    const auto& waits = return_task.waits();
    const auto name_in = [](const pb::Why& why) {
      return why.names_size() < 2 ? std::string{} : shown_name(why.names(0), why.names(1));
    };
    if (std::ranges::none_of(waits, [&](const auto& why) { return name_in(why) == failing_vm_; }))
      failing_vm_.clear();
    for (int i = 0; i < std::min(waits.size(), return_task.waiting_size()); ++i) {
      const auto& why = waits[i].because();
      if (why.code() != pb::Why::HAS_LEFT || why.n_size() < 2 || why.n(1) == 0) continue;
      if (failing_vm_.empty()) {
        failing_vm_ = name_in(waits[i]);
        failing_until_ = deadline(now, failure_grace_ms);
      }
      if (name_in(waits[i]) == failing_vm_ && failing_until_.passed(now))
        return printable(return_task.waiting(i));
    }
    return {};
  }

  task::step on_node(command_result r, task_clock now) {
    if (!r.ok() || r.answer->nodes().nodes().empty()) return finish_with(std::move(r));
    undrain_result_ = std::move(r);
    if (undrain_result_.answer->nodes().nodes(0).drained().empty())
      return finish_with(undrain_result_);
    stage_ = stage::names;
    return vms_.ask(now, timeout_ms_);
  }

  task::step on_names(const reply& r, task_clock now) {
    const bool done = vms_.take(r);
    if (!vms_.page().ok()) return finish_with(vms_.page());
    const auto& ids = undrain_result_.answer->nodes().nodes(0).drained();
    for (const auto& vm : vms_.page().answer->vms().vms())
      if (std::binary_search(ids.begin(), ids.end(), vm.id()))
        not_returned_.add(shown_name(vm.spec()));
    if (!done) return vms_.ask(now, timeout_ms_);
    return finish_with(make_error(
        errc::invalid_state, "not returned to node " + node_ + ": " + not_returned_.text(),
        "`vm migrate NAME --to " + node_ + "` migrates a VM back, or shows why it cannot"));
  }

  const std::string node_;
  const std::uint32_t timeout_ms_;
  const invocation inv_;
  const operation_id op_;
  stage stage_ = stage::forecast;
  deadline until_;
  std::uint64_t task_id_ = 0;
  command_result undrain_result_;
  std::string last_status_;
  std::string failing_vm_;  // the first VM that failed after returning
  deadline failing_until_;
  pages vms_{node_id{parse_unsigned(node_).value_or(0)}};
  name_list not_returned_;
};

}  // namespace

task::step send_poll(const pb::Query& query) {
  request_context c;
  c.timeout_ms = 5'000;
  return send_one(build::make_request(frame_kind::query, query, c));
}

task::step poll_task(std::uint64_t id) {
  pb::Query q;
  q.set_task_show(id);
  return send_poll(q);
}

bool is_worth_polling_again(const command_result& r) {
  const auto code = r.failure.code;
  return is_transient_failure(r) || code == errc::no_leader || code == errc::not_leader ||
         code == errc::leadership_lost;
}

std::string waits_text(const pb::Task& task) {
  std::string out;
  for (const auto& one : task.waiting()) out += (out.empty() ? "" : "; ") + printable(one);
  return task.more_waits() == 0 ? out
                                : out + "; and " + std::to_string(task.more_waits()) + " more";
}

std::unique_ptr<procedure> make_undrain(const procedure_plan& plan) {
  if (!plan.inv.has("--back") || plan.who != caller::person) return nullptr;
  return std::make_unique<undrain_procedure>(plan);
}

}  // namespace blixard::cli

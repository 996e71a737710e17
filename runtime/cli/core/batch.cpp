// Runs one command for several VMs, as in `vm stop a b c`, `vm delete --label tier=test` or
// `vm create job-{1..50}`.
//
//   [list, page by page] ─► names ─► [a confirmation]   ─► one task per VM ─► combined result
//                                                          up to 32 in parallel
//
// Every VM is attempted, even if others fail. If any VM fails, the command fails with the first
// VM's error. A task that has not started when the timeout expires is never sent, so it has no
// effect. The default timeout starts anew whenever the cluster has answered for a VM.
#include <algorithm>
#include <limits>
#include <map>
#include <unordered_set>
#include <utility>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/build.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/confirmation.hpp"
#include "runtime/cli/core/procedure.hpp"
#include "runtime/cli/core/shapes.hpp"
#include "runtime/cli/core/task_follower.hpp"
#include "runtime/cli/core/tenant_names.hpp"
#include "runtime/describe/consequence_limit.hpp"

namespace blixard::cli {
namespace {

constexpr std::size_t parallel_tasks_max = 32;
constexpr std::uint64_t never = std::numeric_limits<std::uint64_t>::max();

using kind = task::step::kind;

/// Builds the `vm list` command that resolves --label to names, within one tenant.
std::vector<std::string> label_query(const invocation& inv) {
  std::vector<std::string> out{"vm", "list", "--tenant=" + build::tenant_of(inv)};
  for (const auto& l : inv.values(selector_flag(inv))) out.push_back("--label=" + l);
  return out;
}

class vm_batch final : public procedure {
 public:
  explicit vm_batch(const procedure_plan& plan)
      : inv_(plan.inv), timeout_ms_(plan.timeout_ms), caller_(plan.who) {
    std::unordered_set<std::string_view> seen;
    for (const auto& name : inv_.args)
      if (seen.insert(name).second) names_.push_back(name);
    if (selects_by_label(inv_)) label_pages_.emplace(label_query(inv_));
    per_vm_.spec = inv_.spec;
    per_vm_.flags = inv_.flags;
    per_vm_.nodes = inv_.nodes;
    per_vm_.texts = inv_.texts;
    if (label_pages_) per_vm_.flags.erase(std::string{selector_flag(inv_)});
    per_vm_.flags.erase("--timeout");
    per_vm_.flags.erase("--wait");
    per_vm_.is_level_checked = true;
    per_vm_.is_confirmed = true;
  }

  task::step start(task_clock now) override {
    deadline_ = deadline(now, timeout_ms_, inv_);
    return label_pages_ ? request_page(now) : confirm(now);
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t which) override {
    if (confirmation_) return confirming(confirmation_->on_reply(r, now, 0), now);
    if (!label_pages_) {
      const auto [vm_task, task_request] = requests_.at(which);
      task::step out{.what = kind::send};
      if (const auto at = running_.find(vm_task); at != running_.end())
        take(vm_task, at->second.work->on_reply(r, now, task_request), now, out);
      return start_more_tasks(std::move(out), now);
    }
    const bool done = label_pages_->take(r);
    const auto& found = label_pages_->page();
    if (!found.ok()) return finish_with(found);
    deadline_.on_progress(now);
    for (const auto& vm : found.answer->vms().vms()) names_.push_back(vm.spec().name());
    if (names_.size() > items_max) return finish_with(too_many_vms_error());
    if (!done) return request_page(now);
    label_pages_.reset();
    return confirm(now);
  }

  task::step on_timer(task_clock now) override {
    task::step out{.what = kind::send};
    std::vector<std::size_t> due;
    for (const auto& [i, vm_task] : running_)
      if (vm_task.timer_ms <= now.mono_ms) due.push_back(i);
    for (const auto i : due) {
      auto& vm_task = running_.at(i);
      vm_task.timer_ms = never;
      take(i, vm_task.work->on_timer(now), now, out);
    }
    return start_more_tasks(std::move(out), now);
  }

  task::step on_confirmation(bool yes, task_clock now) override {
    return confirming(confirmation_->on_confirmation(yes, now), now);
  }

 private:
  /// The task for one VM. It is destroyed as soon as it finishes, because a batch may have
  /// thousands of VMs.
  struct running_task {
    std::unique_ptr<task> work;
    std::uint64_t timer_ms = never;
    std::size_t requests_sent = 0;  // number of requests that the task has sent
  };

  task::step request_page(task_clock now) {
    requests_.emplace_back();  // no task owns this request
    return label_pages_->ask(now, deadline_.left_ms(now));
  }

  /// Returns the error for a --label that matches too many VMs. None of the VMs is changed.
  [[nodiscard]] error too_many_vms_error() const {
    const auto limit_text = std::to_string(items_max);
    return make_error(errc::too_large, "more than " + limit_text + " VMs have these labels",
                      "specify the VMs by name, or add another --label");
  }

  task::step confirm(task_clock now) {
    if (!needs_confirmation(inv_) || names_.empty())
      return start_more_tasks({.what = kind::send}, now);
    name_list listed_names;
    std::vector<invocation> tried;
    for (const auto& name : names_) {
      listed_names.add(name);
      if (std::cmp_less(tried.size(), consequences_max)) tried.push_back(command_for(name));
    }
    confirmation_ = make_confirmation({inv_, timeout_ms_}, std::move(tried), listed_names.text());
    return confirming(confirmation_->start(now), now);
  }

  task::step confirming(task::step next, task_clock now) {
    requests_.resize(requests_.size() + next.send.size());  // no task owns these
    if (next.what != kind::finish || !next.result->ok()) return next;
    confirmation_.reset();
    deadline_ = deadline(now, timeout_ms_, inv_);  // the wait for the answer does not count
    return start_more_tasks({.what = kind::send}, now);
  }

  /// Returns the command for a single VM of the batch.
  [[nodiscard]] invocation command_for(const std::string& name) const {
    auto out = per_vm_;
    const auto own_tenant = tenant_in(name);
    out.args.push_back(own_tenant.empty() ? name : name.substr(own_tenant.size() + 1));
    if (!own_tenant.empty()) out.flags["--tenant"] = {std::string{own_tenant}};
    return out;
  }

  /// Merges the next step of task `i` into `out`, the step of the whole batch.
  void take(std::size_t i, task::step s, task_clock now, task::step& out) {
    auto& vm_task = running_.at(i);
    for (auto& r : s.send) {
      requests_.emplace_back(i, vm_task.requests_sent++);
      out.send.push_back(std::move(r));
    }
    if (s.what == kind::wait || s.wait_ms != 0) vm_task.timer_ms = now.mono_ms + s.wait_ms;
    if (s.what != kind::finish) return;
    results_[i] = std::move(*s.result);
    if (results_[i].node && !is_worth_polling_again(results_[i])) deadline_.on_progress(now);
    results_[i].about = names_[i];
    results_[i].failure.hint = hint_of(results_[i].failure, &vm_task.work->shown());
    running_.erase(i);
  }

  task::step start_more_tasks(task::step out, task_clock now) {
    if (results_.empty()) results_.resize(names_.size());
    while (started_ < names_.size() && running_.size() < parallel_tasks_max) {
      const auto i = started_++;
      auto& work = running_[i].work;
      work = std::make_unique<task>(command_for(names_[i]), operation_id{}, deadline_.left_ms(now),
                                    caller_);
      if (deadline_.passed(now))
        take(i,
             finish_with(make_error(errc::cancelled, "not attempted: the timeout expired first")),
             now, out);
      else
        take(i, work->start(now), now, out);
    }
    if (running_.empty()) return finish_with(combined_result());
    std::uint64_t next = never;
    for (const auto& [i, vm_task] : running_) next = std::min(next, vm_task.timer_ms);
    if (next != never)
      out.wait_ms = static_cast<std::uint32_t>(next > now.mono_ms ? next - now.mono_ms : 1);
    return out;
  }

  /// Combines the results of all VMs.
  command_result combined_result() {
    if (inv_.args.size() == 1) {  // One name: return the same result as the plain command.
      results_[0].about.clear();
      return std::move(results_[0]);
    }
    return result_of_each(std::move(results_));
  }

  invocation inv_;
  invocation per_vm_;  // the per-VM command, without a VM name
  std::uint32_t timeout_ms_;
  caller caller_;
  deadline deadline_;
  std::optional<pages> label_pages_;  // set while --label is being resolved
  std::vector<std::string> names_;
  std::unique_ptr<procedure> confirmation_;
  std::map<std::size_t, running_task> running_;  // by index in names_
  std::size_t started_ = 0;
  std::vector<command_result> results_;  // by index in names_
  // For each request sent: the index of its task, and the request's number within that task.
  std::vector<std::pair<std::size_t, std::size_t>> requests_;
};

}  // namespace

tl::expected<bool, error> targets_several_vms(const invocation& inv) {
  const bool labels = inv.has("--label");
  if (labels && !inv.args.empty())
    return tl::unexpected(
        make_error(errc::invalid_argument, "specify either VM names or --label, not both"));
  return labels || inv.args.size() > 1;
}

bool takes_several_vms(const command_spec& command) {
  if (command.args.empty() || !command.args.back().several) return false;
  const auto kind = command.args.back().kind;
  return kind == completes::vm || kind == completes::name;
}

bool is_vm_batch(const invocation& inv) {
  return selects_by_label(inv) || (inv.args.size() > 1 && takes_several_vms(*inv.spec));
}

std::unique_ptr<procedure> make_several(const procedure_plan& plan) {
  return std::make_unique<vm_batch>(plan);
}

}  // namespace blixard::cli

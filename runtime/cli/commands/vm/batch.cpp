// Runs one command for several VMs, as in `vm stop a b c`, `vm delete --label tier=test` or
// `vm create job-{1..50}`.
//
//   [list, page by page] ─► names ─► [confirm deletion] ─► one task per VM ─► combined result
//                                                          up to 32 in parallel
//
// Every VM is attempted, even if others fail. If any VM fails, the command fails with the first
// VM's error. A task that has not started when the timeout expires is never sent, so it has no
// effect.
#include <algorithm>
#include <limits>
#include <map>
#include <unordered_set>

#include "messages/domain/firmware.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/build.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/procedure.hpp"

namespace blixard::cli {
namespace {

constexpr std::size_t at_once_max = 32;
constexpr std::uint64_t never = std::numeric_limits<std::uint64_t>::max();

using kind = task::step::kind;

/// Builds the `vm list` command that resolves --label to names, within one tenant.
std::vector<std::string> names_given(const invocation& inv) {
  std::vector<std::string> out{"vm", "list", "--tenant=" + build::tenant_of(inv)};
  for (const auto& l : inv.values("--label")) out.push_back("--label=" + l);
  return out;
}

class vm_batch final : public procedure {
 public:
  explicit vm_batch(const procedure_plan& plan)
      : inv_(plan.inv), timeout_ms_(plan.timeout_ms), who_(plan.who) {
    std::unordered_set<std::string_view> seen;
    for (const auto& name : inv_.args)
      if (seen.insert(name).second) names_.push_back(name);
    // With `vm create`, --label sets labels on the new VMs instead of selecting existing ones.
    const bool are_there = inv_.spec->act == action::several;
    if (are_there && inv_.has("--label")) list_.emplace(names_given(inv_));
    looks_ = are_there && !list_ && names_.size() == 1;
    one_.spec = inv_.spec;
    one_.flags = inv_.flags;
    one_.nodes = inv_.nodes;
    one_.texts = inv_.texts;
    if (are_there) one_.flags.erase("--label");
    one_.flags.erase("--timeout");
    // The batch is confirmed once, as a whole.
    if (inv_.spec->verb == "delete") one_.flags["--yes"] = {""};
  }

  task::step start(task_clock now) override {
    until_ = deadline(now, timeout_ms_);
    if (looks_) return look(now);
    return list_ ? ask_list(now) : confirm(now);
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t which) override {
    if (std::exchange(looks_, false)) return look_at_disks(result_of(r), now);
    if (std::exchange(asks_level_, false)) {
      const auto status = result_of(r);
      // From this feature level on, attached disks outlive their VM.
      constexpr std::uint32_t attached_stay = 2;
      const bool stay = status.ok() && status.answer->status().level() >= attached_stay;
      if (!stay) attached_.clear();
      has_disk_ = has_disk_ || !stay;
      return confirm(now);
    }
    if (!list_) {
      const auto [one, of_it] = asked_.at(which);
      task::step out{.what = kind::send};
      if (const auto at = running_.find(one); at != running_.end())
        take(one, at->second.work->on_reply(r, now, of_it), now, out);
      return begin_more(std::move(out), now);
    }
    const bool done = list_->take(r);
    const auto& found = list_->page();
    if (!found.ok()) return finish_with(found);
    for (const auto& vm : found.answer->vms().vms()) names_.push_back(vm.spec().name());
    if (names_.size() > items_max || list_->truncated()) return finish_with(too_many());
    if (!done) return ask_list(now);
    list_.reset();
    return confirm(now);
  }

  task::step on_timer(task_clock now) override {
    task::step out{.what = kind::send};
    std::vector<std::size_t> due;
    for (const auto& [i, one] : running_)
      if (one.timer_ms <= now.mono_ms) due.push_back(i);
    for (const auto i : due) {
      auto& one = running_.at(i);
      one.timer_ms = never;
      take(i, one.work->on_timer(now), now, out);
    }
    return begin_more(std::move(out), now);
  }

  task::step on_choice(bool yes, task_clock now) override {
    if (!yes) return finish_with(make_error(errc::cancelled, "nothing was done"));
    until_ = deadline(now, timeout_ms_);  // the wait for confirmation does not count
    return begin_more({.what = kind::send}, now);
  }

 private:
  /// The task for one VM. It is destroyed as soon as it finishes, because a batch may have
  /// thousands of VMs.
  struct running {
    std::unique_ptr<task> work;
    std::uint64_t timer_ms = never;
    std::size_t asked = 0;  // number of requests that the task has sent
  };

  /// Fetches the only named VM, to find out whether deleting it would lose data.
  task::step look(task_clock now) {
    asked_.emplace_back();  // keeps the request numbers aligned; no task owns this request
    request_context c;
    c.now_ms = now.wall_ms;
    c.timeout_ms = until_.left_ms(now);
    auto r = build::vm_show(command_for(names_[0]), c);
    return send_one(std::move(r));
  }

  /// Sorts the VM's disks into those that are deleted with the VM and attached disks. Attached
  /// disks are kept only if the cluster's feature level is high enough, so the level is queried
  /// next.
  task::step look_at_disks(const command_result& vm, task_clock now) {
    has_disk_ = false;
    for (int i = 0; vm.ok() && i < vm.answer->vm().disks_size(); ++i) {
      const auto& disk = vm.answer->vm().disks(i);
      if (is_firmware(disk)) continue;
      const bool is_still_an_image = !disk.base().empty() && disk.format().empty();
      if (!disk.name().empty() && !is_still_an_image)
        attached_.push_back(disk.name());
      else
        has_disk_ = has_disk_ || disk.image().empty();
    }
    if (attached_.empty() || inv_.has("--keep-disk")) return confirm(now);
    asks_level_ = true;
    asked_.emplace_back();  // no task owns this request
    return send_one(build::local_status(until_.left_ms(now)));
  }

  task::step ask_list(task_clock now) {
    asked_.emplace_back();  // no task owns this request
    return list_->ask(now, until_.left_ms(now));
  }

  /// Returns the error for a --label that matches too many VMs. None of the VMs is changed.
  [[nodiscard]] error too_many() const {
    const auto told = std::to_string(std::min(names_.size(), items_max));
    return make_error(errc::too_large, "more than " + told + " VMs have these labels",
                      "specify the VMs by name, or add another --label");
  }

  /// Asks the user to confirm a deletion, unless it affects only one VM that has no disk to lose.
  task::step confirm(task_clock now) {
    const bool asks = asks_first(inv_, who_) && !names_.empty() && has_disk_;
    if (!asks) return begin_more({.what = kind::send}, now);
    name_list some;
    for (const auto& name : names_) some.add(name);
    task::step out{.what = kind::ask};
    const std::string disks = names_.size() == 1 ? "its disk?" : "their disks?";
    std::string stay;
    for (const auto& name : attached_)
      stay += (stay.empty() ? " Attached disks are kept: " : ", ") + name;
    out.question = "Delete " + some.text() + (inv_.has("--now") ? " permanently" : "") +
                   (inv_.has("--keep-disk") ? ", and keep " : ", with ") + disks + stay;
    return out;
  }

  /// Returns the command for a single VM of the batch.
  [[nodiscard]] invocation command_for(const std::string& name) const {
    auto out = one_;
    out.args.push_back(name);
    return out;
  }

  /// Merges the next step of task `i` into `out`, the step of the whole batch.
  void take(std::size_t i, task::step s, task_clock now, task::step& out) {
    auto& one = running_.at(i);
    for (auto& r : s.send) {
      asked_.emplace_back(i, one.asked++);
      out.send.push_back(std::move(r));
    }
    if (s.what == kind::wait || s.wait_ms != 0) one.timer_ms = now.mono_ms + s.wait_ms;
    if (s.what != kind::finish) return;
    results_[i] = std::move(*s.result);
    results_[i].about = names_[i];
    running_.erase(i);
  }

  task::step begin_more(task::step out, task_clock now) {
    if (results_.empty()) results_.resize(names_.size());
    while (begun_ < names_.size() && running_.size() < at_once_max) {
      const auto i = begun_++;
      auto& work = running_[i].work;
      work =
          std::make_unique<task>(command_for(names_[i]), operation_id{}, until_.left_ms(now), who_);
      if (until_.passed(now))
        take(i,
             finish_with(make_error(errc::cancelled, "not attempted: the timeout expired first")),
             now, out);
      else
        take(i, work->start(now), now, out);
    }
    if (running_.empty()) return finish_with(whole());
    std::uint64_t next = never;
    for (const auto& [i, one] : running_) next = std::min(next, one.timer_ms);
    if (next != never)
      out.wait_ms = static_cast<std::uint32_t>(next > now.mono_ms ? next - now.mono_ms : 1);
    return out;
  }

  /// Combines the results of all VMs. The first failure becomes the error of the batch.
  command_result whole() {
    if (inv_.args.size() == 1) {  // One name: return the same result as the plain command.
      results_[0].about.clear();
      return std::move(results_[0]);
    }
    command_result out;
    std::size_t failed = 0;
    for (const auto& r : results_) {
      out.index = std::max(out.index, r.index);
      out.term = std::max(out.term, r.term);
      if (r.node) out.node = r.node;
      if (!r.ok() && failed++ == 0) out.failure = r.failure;
    }
    if (failed != 0)
      out.failure.message = std::to_string(failed) + " of " + std::to_string(results_.size()) +
                            " failed; first error: " + out.failure.message;
    out.each = std::make_shared<const std::vector<command_result>>(std::move(results_));
    return out;
  }

  invocation inv_;
  invocation one_;  // the per-VM command, without a VM name
  std::uint32_t timeout_ms_;
  caller who_;
  deadline until_;
  std::optional<pages> list_;  // set while --label is being resolved
  std::vector<std::string> names_;
  bool looks_ = false;                      // waiting for the details of the only named VM
  bool has_disk_ = true;                    // false once it is known that no disk would be lost
  bool asks_level_ = false;                 // waiting for the cluster's feature level
  std::vector<std::string> attached_;       // that VM's attached disks, which are kept
  std::map<std::size_t, running> running_;  // by index in names_
  std::size_t begun_ = 0;
  std::vector<command_result> results_;  // by index in names_
  // For each request sent: the index of its task, and the request's number within that task.
  std::vector<std::pair<std::size_t, std::size_t>> asked_;
};

}  // namespace

bool asks_first(const invocation& inv, caller who) {
  return who == caller::person && inv.spec->verb == "delete" && !inv.has("--yes");
}

tl::expected<bool, error> names_several(const invocation& inv) {
  const bool labels = inv.has("--label");
  if (labels && !inv.args.empty())
    return tl::unexpected(
        make_error(errc::invalid_argument, "specify either VM names or --label, not both"));
  return labels || inv.args.size() > 1;
}

bool creates_several(const invocation& inv) {
  return inv.spec->act != action::several && inv.args.size() > 1 && !inv.spec->args.empty() &&
         inv.spec->args.back().several;
}

std::unique_ptr<procedure> make_several(const procedure_plan& plan) {
  return std::make_unique<vm_batch>(plan);
}

}  // namespace blixard::cli

// One command for several VMs: `vm stop a b c`, `vm delete --label tier=test`,
// `vm create job-{1..50}`.
//
//   [list, page by page] ─► names ─► [delete these?] ─► a task each ─► all answers
//                                                        up to 32 under way
//
// Each is tried whatever becomes of the others, and a failure of one is a failure of the whole: the
// first one's. What is not begun when time is up surely did not happen.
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

/// The list that --label is looked up in: one tenant's.
std::vector<std::string> names_given(const invocation& inv) {
  std::vector<std::string> out{"vm", "list", "--tenant=" + build::tenant_of(inv)};
  for (const auto& l : inv.values("--label")) out.push_back("--label=" + l);
  return out;
}

class several final : public procedure {
 public:
  explicit several(const procedure_plan& plan)
      : inv_(plan.inv), timeout_ms_(plan.timeout_ms), who_(plan.who) {
    std::unordered_set<std::string_view> seen;
    for (const auto& name : inv_.args)
      if (seen.insert(name).second) names_.push_back(name);
    const bool are_there = inv_.spec->act == action::several;  // else --label is for the new ones
    if (are_there && inv_.has("--label")) list_.emplace(names_given(inv_));
    looks_ = are_there && !list_ && names_.size() == 1;
    one_.spec = inv_.spec;
    one_.flags = inv_.flags;
    one_.nodes = inv_.nodes;
    one_.texts = inv_.texts;
    if (are_there) one_.flags.erase("--label");
    one_.flags.erase("--timeout");
    if (inv_.spec->verb == "delete") one_.flags["--yes"] = {""};  // somebody was asked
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
      constexpr std::uint32_t attached_stay = 2;  // from that level of the cluster on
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
    until_ = deadline(now, timeout_ms_);  // however long the answer took
    return begin_more({.what = kind::send}, now);
  }

 private:
  /// What is under way. It goes when it has ended: there may be thousands.
  struct running {
    std::unique_ptr<task> work;
    std::uint64_t timer_ms = never;
    std::size_t asked = 0;  // how many requests it gave out
  };

  /// One VM that was named, by a person: is there anything to lose?
  task::step look(task_clock now) {
    asked_.emplace_back();  // nobody's
    request_context c;
    c.now_ms = now.wall_ms;
    c.timeout_ms = until_.left_ms(now);
    auto r = build::vm_show(command_for(names_[0]), c);
    return send_one(std::move(r));
  }

  /// Disks that were attached to it outlive it, once all members' programs know that.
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
    asked_.emplace_back();  // nobody's
    return send_one(build::local_status(until_.left_ms(now)));
  }

  task::step ask_list(task_clock now) {
    asked_.emplace_back();  // nobody's
    return list_->ask(now, until_.left_ms(now));
  }

  /// None of them is touched then.
  [[nodiscard]] error too_many() const {
    const auto told = std::to_string(std::min(names_.size(), items_max));
    return make_error(errc::too_large, "more than " + told + " VMs have these labels",
                      "give their names, or one more --label");
  }

  /// What is deleted is soon gone: a person is asked, unless it is one VM without a disk.
  task::step confirm(task_clock now) {
    const bool asks = asks_first(inv_, who_) && !names_.empty() && has_disk_;
    if (!asks) return begin_more({.what = kind::send}, now);
    name_list some;
    for (const auto& name : names_) some.add(name);
    task::step out{.what = kind::ask};
    const std::string disks = names_.size() == 1 ? "its disk?" : "their disks?";
    std::string stay;
    for (const auto& name : attached_) stay += (stay.empty() ? " Kept: disk " : ", ") + name;
    out.question = "Delete " + some.text() + (inv_.has("--now") ? " for good" : "") +
                   (inv_.has("--keep-disk") ? ", and keep " : ", with ") + disks + stay;
    return out;
  }

  /// The command for one of them, by its name alone.
  [[nodiscard]] invocation command_for(const std::string& name) const {
    auto out = one_;
    out.args.push_back(name);
    return out;
  }

  /// Adds what one of them wants to what all want.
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
        take(i, finish_with(make_error(errc::cancelled, "timed out before its turn")), now, out);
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

  /// The answers together; what failed first gives the whole its error.
  command_result whole() {
    if (inv_.args.size() == 1) {  // as if nobody had been asked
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
                            " failed, the first: " + out.failure.message;
    out.each = std::make_shared<const std::vector<command_result>>(std::move(results_));
    return out;
  }

  invocation inv_;
  invocation one_;  // for one of them, but for its name
  std::uint32_t timeout_ms_;
  caller who_;
  deadline until_;
  std::optional<pages> list_;  // while the names are looked up
  std::vector<std::string> names_;
  bool looks_ = false;                      // at the one VM that was named
  bool has_disk_ = true;                    // as far as is known
  bool asks_level_ = false;                 // whether that VM's attached disks stay
  std::vector<std::string> attached_;       // of it, which stay
  std::map<std::size_t, running> running_;  // by name
  std::size_t begun_ = 0;
  std::vector<command_result> results_;                     // of all names
  std::vector<std::pair<std::size_t, std::size_t>> asked_;  // by request: whose, which of its own
};

}  // namespace

bool asks_first(const invocation& inv, caller who) {
  return who == caller::person && inv.spec->verb == "delete" && !inv.has("--yes");
}

tl::expected<bool, error> names_several(const invocation& inv) {
  const bool labels = inv.has("--label");
  if (labels && !inv.args.empty())
    return tl::unexpected(make_error(errc::invalid_argument, "give names or --label, not both"));
  return labels || inv.args.size() > 1;
}

bool creates_several(const invocation& inv) {
  return inv.spec->act != action::several && inv.args.size() > 1 && !inv.spec->args.empty() &&
         inv.spec->args.back().several;
}

std::unique_ptr<procedure> make_several(const procedure_plan& plan) {
  return std::make_unique<several>(plan);
}

}  // namespace blixard::cli

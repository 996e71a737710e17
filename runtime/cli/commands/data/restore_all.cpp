// `backup restore --all`, `--label` and `--tenant`: brings back the VMs of a lost site.
//
//   cluster status ─► the saved state ─► vm list ─► the target's repositories ─► their manifests
//     ─► network list, rule list ─► the plan (site_plan.hpp) ─► dry runs (site_trial.hpp)
//     ─► one workflow: networks and rules, then one job per VM, by priority ─► what is left to do
//
// The client only reads until it sends the workflow. The command can be repeated at any time: it
// skips the VMs that exist, and follows the workflow if that is still running.
#include <algorithm>
#include <iterator>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "messages/domain/alerts.hpp"
#include "messages/domain/labels.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/data/site_trial.hpp"
#include "runtime/cli/commands/data/vm_backup.hpp"
#include "runtime/cli/core/confirmation.hpp"
#include "runtime/cli/core/shapes.hpp"
#include "runtime/cli/core/task_follower.hpp"

namespace blixard::cli {
namespace {

/// A node handles four requests for targets at a time.
constexpr std::size_t listings_at_once = 4;
constexpr std::size_t shows_at_once = 32;
constexpr std::uint32_t restore_poll_ms = 200;
/// The problems that a restore leaves to the user.
constexpr std::array unfinished_kinds{alert_kinds::restore_unfinished.name,
                                      alert_kinds::policy_broken.name, alert_kinds::image_lost.name,
                                      alert_kinds::disk_lost.name, alert_kinds::vm_pending.name};

/// The work in progress for one VM: reading its manifest, or showing the result.
struct site_worker {
  site_vm* vm = nullptr;
  std::optional<target_request> listing = {};
};

std::string subject_of_restore(const std::string& tenant, const std::string& vm,
                               const std::string& disk) {
  return tenant + "/" + vm + "/" + disk;
}

/// Names what the flags select. The cluster recognises a repeated command by it.
std::string site_selection_text(const invocation& i) {
  std::string out;
  if (const auto name = i.value("--tenant")) out += " of tenant " + *name;
  for (const auto& label : i.values("--label")) out += " with " + label;
  if (const auto id = i.value("--cluster")) out += " from cluster " + *id;
  if (const auto time = i.value("--before")) out += " before " + *time;
  for (const auto& pool : i.values("--pool")) out += " into pool " + pool;
  for (const std::string flag : {"--stopped", "--start", "--replace"})
    if (i.has(flag)) out += " with " + flag;
  return out.empty() ? out : "the VMs" + out;
}

class site_restore final : public procedure {
 public:
  explicit site_restore(const procedure_plan& plan)
      : inv_(plan.inv), timeout_ms_(plan.timeout_ms), stores_(plan.timeout_ms), follower_(plan) {
    follower_.on_step = [this](const pb::TaskStep& step) { on_step(step); };
  }

  task::step start(task_clock now) override {
    const auto target = build::restore_all(inv_, context(now)).and_then([this](const request&) {
      return target_of(inv_, from_flag.name);
    });
    if (!target) return finish_with(target.error());
    plan_ = std::make_unique<site_plan>(inv_, *target);
    return counted(ask_for(stage::status, &pb::Query::mutable_cluster_status));
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t which) override {
    return counted(take_reply(r, now, which));
  }

  task::step on_timer(task_clock now) override {
    if (stage_ == stage::workflow) return counted(follower_.on_timer());
    return counted(stage_ == stage::stores ? stores_.on_timer() : next_round(now));
  }

  task::step on_confirmation(bool yes_given, task_clock /*now*/) override {
    if (!yes_given) return finish_with(make_error(errc::cancelled, "nothing was restored"));
    return counted(ask_for(stage::networks, &pb::Query::mutable_network_list));
  }

  [[nodiscard]] std::string background_hint() const override { return follower_.background_hint(); }
  [[nodiscard]] std::uint64_t background_task() const override { return follower_.id(); }

 private:
  enum class stage : std::uint8_t {
    status,
    saved_state,
    vms,
    stores,
    manifests,
    networks,
    rules,
    trials,
    workflow,
    results,
    problems
  };

  [[nodiscard]] bool is_dry_run() const { return inv_.has("--dry-run"); }
  [[nodiscard]] request_context context(task_clock now) const {
    return {.now_ms = now.wall_ms, .timeout_ms = timeout_ms_};
  }

  template <class Part>
  task::step ask_for(stage next, Part* (pb::Query::*what)()) {
    stage_ = next;
    pb::Query q;
    (q.*what)();
    return send_one(build::make_request(frame_kind::query, q, context({})));
  }

  task::step counted(task::step next) {
    requests_sent_ += next.send.size();
    if (!plan_->notes.empty())
      next.note = std::exchange(plan_->notes, {}) + (next.note.empty() ? "" : "\n" + next.note);
    if (next.result) next.result->warnings = plan_->warnings;
    return next;
  }

  task::step take_reply(const reply& r, task_clock now, std::size_t which) {
    switch (stage_) {
      case stage::status:
        return on_status(result_of(r), now);
      case stage::saved_state:
        return on_saved_state(result_of(r), now);
      case stage::vms:
        return on_vms(r, now);
      case stage::stores:
        if (auto next = stores_.on_reply(r)) return std::move(*next);
        return on_stores(stores_.end(), now);
      case stage::networks:
        return on_networks(result_of(r), now);
      case stage::rules:
        return on_rules(r, now);
      case stage::workflow:
        if (auto next = follower_.on_reply(r, now)) return std::move(*next);
        return on_workflow_end(now);
      case stage::trials:
        return on_trial(result_of(r), now);
      case stage::problems:
        return finish_with(outcome(result_of(r)));
      case stage::manifests:
      case stage::results:
        break;
    }
    on_worker_reply(*std::next(workers_.begin(), static_cast<std::ptrdiff_t>(which - round_begin_)),
                    r);
    if (--round_replies_left_ != 0) return {.what = task::step::kind::send};
    if (stage_ == stage::results) return next_round(now);
    return {.what = task::step::kind::wait, .wait_ms = restore_poll_ms, .progress = progress()};
  }

  // ---------------------------------------------------------------- planning

  task::step on_status(const command_result& got, task_clock now) {
    if (!got.ok()) return finish_with(got);
    for (const auto& m : got.answer->status().members())
      plan_->add_member(m.id(), is_healthy_state(m.state()));
    plan_->add_problems(got.answer->status().problems());
    if (inv_.has("--accept-loss") && inv_.has("--others-are-off"))
      return ask_for(stage::saved_state, &pb::Query::mutable_saved_state);
    stage_ = stage::vms;
    return vm_pages_.ask(now, timeout_ms_);
  }

  /// Only an admin of all tenants can read it, and override protection.
  task::step on_saved_state(const command_result& got, task_clock now) {
    if (!got.ok() && got.failure.code != errc::permission_denied) return finish_with(got);
    restores_site_ = got.ok();
    if (got.ok()) plan_->set_saved_state(got.answer->saved_state());
    stage_ = stage::vms;
    return vm_pages_.ask(now, timeout_ms_);
  }

  task::step on_vms(const reply& r, task_clock now) {
    const bool is_last = vm_pages_.take(r);
    if (!vm_pages_.page().ok()) return finish_with(vm_pages_.page());
    for (const auto& vm : vm_pages_.page().answer->vms().vms()) plan_->add_existing(vm);
    if (!is_last) return vm_pages_.ask(now, timeout_ms_);
    stage_ = stage::stores;
    return stores_.start(plan_->listing_for(nullptr));
  }

  task::step on_stores(const command_result& got, task_clock now) {
    if (!got.ok()) return finish_with(got);
    if (!plan_->add_stores(got.answer->store_report()))
      return finish_with(make_error(
          errc::not_found, "there are no backups of VMs",
          inv_.has("--cluster") ? "check --cluster: see `policy list`" : "see `backup list`"));
    stage_ = stage::manifests;
    return next_round(now);
  }

  task::step on_all_manifests(task_clock now) {
    plan_->select(now.wall_ms);
    const auto has_newer = [](const site_vm& vm) { return !vm.newer.empty(); };
    if (may_ask(inv_) && !inv_.has("--cluster") && std::ranges::any_of(plan_->vms, has_newer))
      return ask_about(inv_, {});  // the plan's warnings name those backups, and come first
    return ask_for(stage::networks, &pb::Query::mutable_network_list);
  }

  task::step on_networks(const command_result& got, task_clock now) {
    if (!got.ok()) return finish_with(got);
    plan_->add_networks(got.answer->networks());
    stage_ = stage::rules;
    return rule_pages_.ask(now, timeout_ms_);
  }

  task::step on_rules(const reply& r, task_clock now) {
    const bool is_last = rule_pages_.take(r);
    if (!rule_pages_.page().ok()) return finish_with(rule_pages_.page());
    for (const auto& rule : rule_pages_.page().answer->rules().items()) plan_->add_rule(rule);
    if (!is_last) return rule_pages_.ask(now, timeout_ms_);
    plan_->finish();
    for (const auto& [what, command] : plan_->settings)
      if (is_dry_run() && !command.has_rule_delete()) plan_->add_note("would restore " + what);
    stage_ = stage::trials;
    trial_ = std::make_unique<site_trial>(*plan_);
    return send_one(trial_->next_request(context(now)));
  }

  task::step on_trial(command_result got, task_clock now) {
    if (!got.ok()) return finish_with(with_failed_setting(std::move(got)));
    if (trial_->take(got.answer->trials())) return send_one(trial_->next_request(context(now)));
    auto what = settings_to_restore();
    trial_->conclude(is_dry_run());
    add_restores(what);
    if (is_dry_run() || (what.site().settings().empty() && what.site().restores().empty()))
      return ask_for(stage::problems, &pb::Query::mutable_cluster_status);
    stage_ = stage::workflow;
    return follower_.start(workflow_request(std::move(what), context(now)), now);
  }

  /// A dry run ends at the first setting that fails.
  [[nodiscard]] error with_failed_setting(command_result got) const {
    auto left = got.answer && got.answer->has_trials() ? got.answer->trials().items_size() : -1;
    for (const auto& [what, command] : plan_->settings)
      if (!is_optional_setting(command) && left-- == 0)
        return make_error(got.failure.code,
                          "cannot restore " + printable(what) + ": " + got.failure.message,
                          "create it under that name, and run the command again");
    return std::move(got.failure);
  }

  // ---------------------------------------------------------------- the workflow

  pb::WorkflowStart settings_to_restore() {
    pb::WorkflowStart out;
    auto& site = *out.mutable_site();
    site.set_selection(site_selection_text(inv_));
    const auto add = [&site](const std::string& what, const pb::Command& command) {
      auto& setting = *site.add_settings();
      setting.set_what(what);
      setting.set_command(command.SerializeAsString());
      setting.set_is_optional(is_optional_setting(command));
    };
    if (restores_site_) {  // the cluster cannot tell that a VM newer than its state is missing
      pb::Command command;
      auto& backups = *command.mutable_restore_expect();
      for (const auto& vm : plan_->vms)
        if (vm.disk.empty() && vm.former_name.empty())
          backups.add_backups(vm.tenant + "/" + vm.name);
      add("the list of VMs that have backups", command);
    }
    for (const auto& [what, command] : plan_->settings) add(what, command);
    return out;
  }

  /// A soft member of an anti-affinity group waits for the strict ones. It can join their nodes,
  /// but they cannot join its node. Steps begin in order, so those that wait come last.
  void add_restores(pb::WorkflowStart& to) {
    const auto add = [&](site_vm & vm) -> auto& {
      restores_[subject_of_restore(vm.tenant, vm.name, vm.disk)] = &vm;
      if (vm.fetch.has_from()) *to.mutable_from() = vm.fetch.from();
      auto& one = *to.mutable_site()->add_restores();
      (*one.mutable_fetch() = vm.fetch).clear_from();
      return one;
    };
    std::map<std::string, std::uint32_t> after_strict;  // by tenant and group
    std::vector<std::pair<site_vm*, std::uint32_t>> waiting;
    for (auto& vm : plan_->vms) {
      if (vm.result) continue;
      const auto& group = vm.manifest.spec.placement().anti_affinity_group();
      auto& after = after_strict[vm.tenant + "/" + group];
      if (vm.is_soft() && after != 0) {
        waiting.emplace_back(&vm, after);
        continue;
      }
      add(vm);
      if (!vm.is_soft() && !group.empty())
        after = static_cast<std::uint32_t>(to.site().restores_size());
    }
    for (const auto& [vm, after] : waiting) add(*vm).set_after(after);
  }

  void on_step(const pb::TaskStep& step) {
    const auto& failure = step.failure();
    if (step.kind() == pb::TaskStep::SETTING) {
      const bool is_news = std::exchange(last_setting_, step.name()) != step.name() &&
                           !(restores_site_ && step.number() == 0);
      if (step.state() == pb::Task::DONE && is_news) plan_->add_note("restored " + step.name());
      if (step.state() == pb::Task::FAILED && step.is_optional())
        plan_->add_warning(step.name() + " is not restored: " + failure.message());
      if (step.state() == pb::Task::FAILED && !step.is_optional()) has_failed_setting_ = true;
      return;
    }
    const auto known = restores_.extract(subject_of_restore(step.tenant(), step.vm(), step.name()));
    if (!known) return;
    auto& vm = *known.mapped();
    if (!step.fetched().vm().empty()) vm.new_name = step.fetched().vm();
    if (step.state() == pb::Task::DONE)
      note_restore(vm, step.fetched());
    else if (static_cast<errc>(failure.code()) == errc::already_exists)
      plan_->add_note("skipped " + vm.shown() + ": " + failure.message());
    else
      vm.result = result_of(
          step.has_failure()
              ? make_error(static_cast<errc>(failure.code()), failure.message(), failure.hint())
              : make_error(errc::cancelled, "the task has ended before this restore"));
  }

  task::step on_workflow_end(task_clock now) {
    if (!follower_.has_ended() || has_failed_setting_ ||
        follower_.seen().state() == pb::Task::CANCELLED)
      return finish_with(follower_.end());
    for (const auto& [subject, vm] : restores_)
      vm->result = result_of(make_error(
          errc::conflict, "it is not part of the task that was running", "run the command again"));
    stage_ = stage::results;
    next_vm_ = 0;
    return next_round(now);
  }

  // ---------------------------------------------------------------- reading, for each VM

  [[nodiscard]] static const std::string& restored_name(const site_vm& vm) {
    return !vm.new_name.empty() ? vm.new_name : vm.disk.empty() ? vm.name : vm.disk;
  }

  task::step begin_work(site_worker& worker, task_clock now) {
    const auto& vm = *worker.vm;
    if (stage_ == stage::manifests)
      return worker.listing.emplace(timeout_ms_).start(plan_->listing_for(&vm));
    return send_one(
        build::show_vm_or_disk(vm.tenant, restored_name(vm), vm.is_disk(), context(now)));
  }

  /// Sends one request for each worker. The next round begins when all are answered.
  task::step next_round(task_clock now) {
    auto& vms = plan_->vms;
    std::erase_if(workers_, [](const site_worker& worker) { return worker.vm == nullptr; });
    task::step out{.what = task::step::kind::send};
    for (auto& worker : workers_)
      out.send.push_back(std::move(worker.listing->on_timer().send.front()));
    const auto most = stage_ == stage::manifests ? listings_at_once : shows_at_once;
    for (; workers_.size() < most && next_vm_ < vms.size(); ++next_vm_)
      if (!vms[next_vm_].result)
        out.send.push_back(std::move(
            begin_work(workers_.emplace_back(site_worker{&vms[next_vm_]}), now).send.front()));
    if (out.send.empty())
      return stage_ == stage::manifests
                 ? on_all_manifests(now)
                 : ask_for(stage::problems, &pb::Query::mutable_cluster_status);
    round_begin_ = requests_sent_;
    round_replies_left_ = out.send.size();
    return out;
  }

  void on_worker_reply(site_worker& worker, const reply& r) {
    if (!worker.listing)
      worker.vm->result = result_of(r);
    else if (worker.listing->on_reply(r))
      return;
    else
      plan_->add_manifest(*worker.vm, worker.listing->end());
    worker.vm = nullptr;
  }

  void note_restore(const site_vm& vm, const pb::BackupFetched& fetched) {
    const auto why = plan_->why_stopped(vm);
    const auto remarks = (fetched.note().empty() ? "" : "; " + fetched.note()) +
                         (why.empty() ? "" : "; not started, because " + why);
    const auto text =
        shown_name(vm.tenant, restored_name(vm)) + ": restored from the backup of " +
        format_utc(vm.backup.taken_ms()) + remarks +
        (fetched.snapshot().empty() ? "" : "; its old disks are in snapshot " + fetched.snapshot());
    remarks.empty() ? plan_->add_note(text) : plan_->add_warning(text);
  }

  [[nodiscard]] std::string progress() const {
    const auto is_busy = [](const site_worker& worker) { return worker.vm != nullptr; };
    const auto done = next_vm_ - static_cast<std::size_t>(std::ranges::count_if(workers_, is_busy));
    return "reading the backups: " + std::to_string(done) + " of " +
           std::to_string(plan_->vms.size());
  }

  // ---------------------------------------------------------------- what is left to do

  /// The list of problems may be from before the last restore, so it loses those of restored
  /// objects.
  std::string unfinished_text(const pb::ProblemList& problems) {
    std::set<std::string> settled;
    for (const auto& vm : plan_->vms) {
      if (!vm.result->ok()) continue;
      const auto& now = vm.result->answer->vm();
      if (!vm.is_disk() && now.phase() == pb::PHASE_PENDING && !is_dry_run()) continue;
      settled.insert({vm.shown(), vm.former_name, shown_name(now.spec())});
      for (const auto& disk : vm.disks) settled.insert(shown_name(vm.tenant, disk));
    }
    std::string out;
    for (const auto& one : problems.items()) {
      const bool is_about_data = one.kind() != alert_kinds::policy_broken.name &&
                                 one.kind() != alert_kinds::image_lost.name &&
                                 !one.tenant().empty();
      // One line is enough for a VM that waits because its disks are not back.
      const auto explains = [&one](const pb::Alert& other) {
        return one.kind() == alert_kinds::vm_pending.name &&
               other.kind() == alert_kinds::restore_unfinished.name &&
               other.tenant() == one.tenant() && other.name() == one.name();
      };
      if (one.has_silence() || std::ranges::count(unfinished_kinds, one.kind()) == 0 ||
          std::ranges::any_of(problems.items(), explains) ||
          (is_about_data && settled.contains(shown_name(one.tenant(), one.name()))))
        continue;
      plan_->warnings.push_back("left to do: " + one.text() + "; " + one.fix());
      out += "  " + printable(one.text()) + "\n    " + printable(one.fix()) + "\n";
    }
    if (problems.omitted() != 0) out += "  and more\n";
    return out.empty() ? "" : "\nLeft to do, as `problem list` shows until it is done:\n" + out;
  }

  /// Returns the steps after a failover or a failback, the most urgent first.
  std::string standby_text() {
    name_list unprotected;
    name_list unaccepted;
    name_list restored;
    std::string policy;
    for (const auto& vm : plan_->vms) {
      if (!vm.result->ok() || !vm.backup.copy().is_foreign()) continue;
      const auto& now = vm.result->answer->vm();
      policy = vm.backup.copy().key().substr(0, vm.backup.copy().key().find('/'));
      if (!vm.is_disk() && !needs_no_backup(now.spec()) &&
          std::ranges::count(now.policies(), pb::Policy::BACKUP, &pb::Cover::action) == 0)
        unprotected.add(vm.shown());
      restored.add(vm.shown());
      if (!now.unaccepted().empty()) unaccepted.add(vm.shown());
    }
    if (policy.empty() || is_dry_run()) return {};
    std::string out = "\nNext:\n";
    int number = 0;
    const auto add = [&](const std::string& step) {
      plan_->warnings.push_back("left to do: " + step);
      out += "  " + std::to_string(++number) + ". " + printable(step) + "\n";
    };
    add(unprotected.empty()
            ? "take backups here now, with `policy run NAME`"
            : "no policy backs up " + unprotected.text() + ": see `help policy create`");
    if (!unaccepted.empty())
      add("check " + unaccepted.text() +
          " with `vm show VM`, then `vm start VM --accept-host-access`");
    add(plan_->is_failback()
            ? "at the other site, delete only what was restored above: " + restored.text()
            : "keep the first site isolated: nothing stops it from starting its VMs");
    add("stop following, with `policy set " + policy + " --pause`");
    if (!plan_->is_failback())
      add("set up what no copy has: DNS and routes, users, quotas, images and notifications");
    return out;
  }

  command_result outcome(const command_result& status) {
    auto footer = standby_text();
    footer += status.ok() ? unfinished_text(status.answer->status().problems())
                          : "\nsee `problem list` for what is left to do\n";
    std::vector<command_result> all;
    bool has_foreign = false;
    for (auto& vm : plan_->vms) {
      has_foreign =
          has_foreign || (vm.result->ok() && !vm.backup.store().is_ours() && !vm.backup.has_copy());
      all.emplace_back(std::move(*vm.result)).about = vm.shown();
    }
    if (!is_dry_run() && !std::ranges::all_of(all, &command_result::ok))
      footer +=
          "\nSome restores have failed: run the command again when the cause is gone, or restore "
          "those VMs with --vm.\n";
    if (has_foreign)
      footer +=
          "\nThis cluster has another id, so its first backups are full, and go into new "
          "repositories.\n"
          "The old ones stay as they are; whatever copies or follows them needs the new ones "
          "too.\n";
    if (is_dry_run()) footer += "dry run: nothing was changed\n";
    auto out = all.empty() ? result_of_text("there is nothing to restore\n")
                           : result_of_each(std::move(all));
    out.footer = std::move(footer);
    if (out.each) out.task_id = follower_.id();
    return out;
  }

  const invocation inv_;
  const std::uint32_t timeout_ms_;
  std::unique_ptr<site_plan> plan_;
  std::unique_ptr<site_trial> trial_;
  stage stage_ = stage::status;
  bool restores_site_ = false;  // an admin has said that the former hosts are off
  pages vm_pages_{{"vm", "list"}};
  pages rule_pages_{{"rule", "list"}};
  target_request stores_;
  std::size_t next_vm_ = 0;
  std::list<site_worker> workers_;
  std::size_t requests_sent_ = 0;
  std::size_t round_begin_ = 0;  // the number of the round's first request
  std::size_t round_replies_left_ = 0;
  task_follower follower_;
  std::map<std::string, site_vm*> restores_;  // those that have not ended, by subject
  std::string last_setting_;
  bool has_failed_setting_ = false;
};

}  // namespace

bool restores_all(const invocation& i) {
  return i.has("--all") || i.has("--label") ||
         (i.has("--tenant") && !i.has("--vm") && i.args.empty());
}

build::result build::restore_all(const invocation& i, const request_context& c) {
  if (!i.args.empty()) return refuse("FILE cannot be combined with --all or --label");
  for (const std::string_view flag :
       {"--vm", "--as", "--ip", "--port", "--taken", "--disk", "--restart"})
    if (i.has(flag))
      return refuse(
          std::string{flag} + " is for a single VM, not for --all, --label or a whole --tenant",
          flag == "--taken" ? "--before TIME goes back to an earlier time" : "");
  if (const auto valid = backup_choice_of(i); !valid) return tl::unexpected(valid.error());
  if (const auto pool = i.value("--pool"); pool && !is_dns_label(*pool))
    return refuse_value("--pool", build::quoted(*pool) + " is not a name", "see `pool list`");
  if (i.has("--replace") ? !i.has("--accept-loss") && !i.has("--cluster") : i.has("--accept-loss"))
    return refuse("for several VMs, --replace and --accept-loss go together",
                  "they replace only the disks that are lost; --replace --cluster ID fails back");
  if (i.has("--start") && i.has("--stopped"))
    return refuse("--start and --stopped cannot be combined");
  if (const auto name = i.value("--tenant"); name && !is_dns_label(*name))
    return refuse(build::quoted(*name) + " is not a name", label_hint(*name));
  constraints labels;
  return add_constraints(i, "--label", labels).map([&] { return local_status(c.timeout_ms); });
}

std::unique_ptr<procedure> make_restore_all(const procedure_plan& plan) {
  return std::make_unique<site_restore>(plan);
}

}  // namespace blixard::cli

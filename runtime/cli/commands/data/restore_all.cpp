// `backup restore --all`, `--label` and `--tenant`: brings back the VMs of a lost site.
//
//   cluster status ─► the saved state ─► vm list ─► the target's repositories ─► their manifests
//     ─► network list, rule list ─► create networks and rules (site_plan.hpp)
//     ─► dry runs (site_trial.hpp) ─► one job per VM, by priority ─► what is left to do
//
// The nodes do the work, as for a single VM (backup_fetch.cpp). The command can be repeated at any
// time: it skips the VMs that exist, and sends each job to the same node again, which recognises
// it.
#include <algorithm>
#include <iterator>
#include <list>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "messages/domain/alerts.hpp"
#include "messages/domain/labels.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/data/site_trial.hpp"
#include "runtime/cli/commands/data/vm_backup.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {
namespace {

/// A node handles four requests for targets at a time.
constexpr std::size_t restores_at_once = 4;
constexpr std::uint32_t restore_poll_ms = 200;
/// The problems that a restore leaves to the user.
constexpr std::array unfinished_kinds{alert_kinds::restore_unfinished.name,
                                      alert_kinds::policy_broken.name, alert_kinds::image_lost.name,
                                      alert_kinds::disk_lost.name, alert_kinds::vm_pending.name};

/// The work in progress for one VM: reading its manifest, restoring it, or showing the result.
struct site_worker {
  site_vm* vm = nullptr;
  std::optional<target_request> listing = {};
  std::optional<node_job> job = {};
  std::string restored_name = {};
};

class site_restore final : public procedure {
 public:
  explicit site_restore(const procedure_plan& plan)
      : inv_(plan.inv), timeout_ms_(plan.timeout_ms), stores_(plan.timeout_ms) {}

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
    return counted(stage_ == stage::stores ? stores_.on_timer() : next_round(now));
  }

  task::step on_confirmation(bool yes_given, task_clock /*now*/) override {
    if (!yes_given) return finish_with(make_error(errc::cancelled, "nothing was restored"));
    return counted(ask_for(stage::networks, &pb::Query::mutable_network_list));
  }

  std::vector<request> cleanup_requests() override {
    std::vector<request> out;
    for (const auto& worker : workers_)
      if (worker.job) std::ranges::move(worker.job->cleanup_requests(), std::back_inserter(out));
    return out;
  }

  [[nodiscard]] std::string background_hint() const override {
    if (stage_ != stage::restores) return {};
    return "the restores that have begun continue: run the same command again for the others";
  }

 private:
  enum class stage : std::uint8_t {
    status,
    saved_state,
    vms,
    stores,
    manifests,
    networks,
    rules,
    expectation,
    settings,
    trials,
    restores,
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
      case stage::expectation:
        if (const auto got = result_of(r); !got.ok()) return finish_with(got.failure);
        return next_setting(now);
      case stage::settings:
        return on_setting(result_of(r), now);
      case stage::trials:
        return on_trial(result_of(r), now);
      case stage::problems:
        return finish_with(outcome(result_of(r)));
      case stage::manifests:
      case stage::restores:
        break;
    }
    on_worker_reply(*std::next(workers_.begin(), static_cast<std::ptrdiff_t>(which - round_begin_)),
                    r);
    if (--round_replies_left_ != 0) return {.what = task::step::kind::send};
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
    if (!is_dry_run() && !inv_.has("--cluster") && std::ranges::any_of(plan_->vms, has_newer))
      return {.what = task::step::kind::ask, .question = "Restore the older backups?"};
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
    if (!restores_site_ || is_dry_run()) return next_setting(now);
    return expect_restores(now);
  }

  /// The cluster cannot tell by itself that a VM which is newer than its state is missing.
  task::step expect_restores(task_clock now) {
    stage_ = stage::expectation;
    pb::Command command;
    auto& backups = *command.mutable_restore_expect();
    for (const auto& vm : plan_->vms)
      if (vm.disk.empty() && vm.former_name.empty()) backups.add_backups(vm.tenant + "/" + vm.name);
    return send_one(build::propose(frame_kind::command, command, context(now)));
  }

  task::step next_setting(task_clock now) {
    stage_ = stage::settings;
    if (!plan_->settings.empty() && !is_dry_run())
      return send_one(
          build::propose(frame_kind::command, plan_->settings.front().second, context(now)));
    stage_ = stage::trials;
    trial_ = std::make_unique<site_trial>(*plan_);
    return send_one(trial_->next_request(context(now)));
  }

  /// No VM is restored without its rules, which could leave it open to anyone.
  task::step on_setting(command_result got, task_clock now) {
    const auto [what, command] = std::move(plan_->settings.front());
    const bool may_fail = is_optional_setting(command);
    plan_->settings.pop_front();
    if (got.ok() && !command.has_rule_delete()) plan_->add_note("restored " + what);
    if (!got.ok() && may_fail)
      plan_->add_warning(what + " is not restored: " + got.failure.message);
    if (got.ok() || may_fail || got.failure.code == errc::already_exists) return next_setting(now);
    got.failure.message = "cannot restore " + printable(what) + ": " + got.failure.message;
    got.failure.hint = "create it under that name, and run the command again";
    return finish_with(got.failure);
  }

  task::step on_trial(const command_result& got, task_clock now) {
    if (!got.ok()) return finish_with(got.failure);
    if (trial_->take(got.answer->trials())) return send_one(trial_->next_request(context(now)));
    trial_->conclude(is_dry_run());
    return begin_restores(now);
  }

  // ---------------------------------------------------------------- the VMs

  task::step begin_restores(task_clock now) {
    stage_ = stage::restores;
    next_vm_ = 0;
    return next_round(now);
  }

  task::step begin_work(site_worker& worker) {
    const auto& vm = *worker.vm;
    if (stage_ != stage::restores)
      return worker.listing.emplace(timeout_ms_).start(plan_->listing_for(&vm));
    pb::JobStart what;
    what.set_lasts(true);
    *what.mutable_restore() = vm.fetch;
    const node_id node{vm.fetch.restore().nodes(0)};
    worker.restored_name = !vm.new_name.empty() ? vm.new_name : vm.disk.empty() ? vm.name : vm.disk;
    return worker.job.emplace("restore of " + vm.shown(), timeout_ms_).start(std::move(what), node);
  }

  task::step continue_work(site_worker& worker, task_clock now) const {
    if (worker.listing) return worker.listing->on_timer();
    if (worker.job) return worker.job->on_timer();
    return send_one(build::show_vm_or_disk(worker.vm->tenant, worker.restored_name,
                                           worker.vm->is_disk(), context(now)));
  }

  /// Moves the first VM that need not wait to `next_vm_`. Returns false if there is none.
  bool select_next_vm() {
    const auto rest = std::span{plan_->vms}.subspan(next_vm_);
    const auto ready = std::ranges::find_if(rest, [this](const site_vm& vm) {
      return std::ranges::none_of(workers_, [&](auto& worker) { return vm.waits_for(*worker.vm); });
    });
    if (ready == rest.end()) return false;
    std::rotate(rest.begin(), ready, ready + 1);
    return true;
  }

  /// Sends one request for each worker. The next round begins when all are answered.
  task::step next_round(task_clock now) {
    auto& vms = plan_->vms;
    std::erase_if(workers_, [](const site_worker& worker) { return worker.vm == nullptr; });
    task::step out{.what = task::step::kind::send};
    for (auto& worker : workers_)
      out.send.push_back(std::move(continue_work(worker, now).send.front()));
    for (; workers_.size() < restores_at_once && select_next_vm(); ++next_vm_)
      if (!vms[next_vm_].result)
        out.send.push_back(
            std::move(begin_work(workers_.emplace_back(site_worker{&vms[next_vm_]})).send.front()));
    if (out.send.empty())
      return stage_ == stage::manifests
                 ? on_all_manifests(now)
                 : ask_for(stage::problems, &pb::Query::mutable_cluster_status);
    round_begin_ = requests_sent_;
    round_replies_left_ = out.send.size();
    return out;
  }

  void on_worker_reply(site_worker& worker, const reply& r) {
    auto& vm = *worker.vm;
    if (worker.listing) {
      if (worker.listing->on_reply(r)) return;
      plan_->add_manifest(vm, worker.listing->end());
    } else if (!worker.job) {
      vm.result = result_of(r);
    } else if (const auto next = worker.job->on_reply(r)) {
      if (!next->progress.empty()) last_progress_ = next->progress;
      return;
    } else if (worker.job->end().failure.code == errc::already_exists) {
      // An interrupted run of this command may have finished it just now.
      plan_->add_note("skipped " + vm.shown() + ": " + worker.job->end().failure.message);
      return worker.job.reset();
    } else if (!worker.job->end().ok()) {
      vm.result = worker.job->end();
    } else {
      const auto& fetched = worker.job->end().answer->job().fetched();
      worker.restored_name = fetched.vm();
      note_restore(vm, fetched);
      return worker.job.reset();
    }
    worker.vm = nullptr;
  }

  void note_restore(const site_vm& vm, const pb::BackupFetched& fetched) {
    const auto why = plan_->why_stopped(vm);
    const auto remarks = (fetched.note().empty() ? "" : "; " + fetched.note()) +
                         (why.empty() ? "" : "; not started, because " + why);
    const auto text =
        shown_name(vm.tenant, fetched.vm()) + ": restored from the backup of " +
        format_utc(fetched.taken_ms()) + remarks +
        (fetched.snapshot().empty() ? "" : "; its old disks are in snapshot " + fetched.snapshot());
    remarks.empty() ? plan_->add_note(text) : plan_->add_warning(text);
    last_progress_.clear();
  }

  [[nodiscard]] std::string progress() const {
    const auto is_busy = [](const site_worker& worker) { return worker.vm != nullptr; };
    const auto done = next_vm_ - static_cast<std::size_t>(std::ranges::count_if(workers_, is_busy));
    const auto count = std::to_string(done) + " of " + std::to_string(plan_->vms.size());
    if (stage_ == stage::manifests) return "reading the backups: " + count;
    return count + " VMs done" + (last_progress_.empty() ? "" : "; " + last_progress_);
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
  std::string last_progress_;
};

}  // namespace

bool restores_all(const invocation& i) {
  return i.has("--all") || i.has("--label") ||
         (i.has("--tenant") && !i.has("--vm") && i.args.empty());
}

build::result build::restore_all(const invocation& i, const request_context& c) {
  if (!i.args.empty()) return refuse("FILE cannot be combined with --all or --label");
  if (i.has("--no-wait"))
    return refuse("--no-wait works only with --vm", "the client starts one restore after another");
  for (const std::string_view flag : {"--vm", "--as", "--ip", "--port", "--taken", "--disk"})
    if (i.has(flag))
      return refuse(
          std::string{flag} + " is for a single VM, not for --all, --label or a whole --tenant",
          flag == "--taken" ? "--before TIME goes back to an earlier time" : "");
  if (const auto valid = backup_choice_of(i); !valid) return tl::unexpected(valid.error());
  if (const auto pool = i.value("--pool"); pool && !is_dns_label(*pool))
    return refuse("--pool: " + build::quoted(*pool) + " is not a name", "see `pool list`");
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

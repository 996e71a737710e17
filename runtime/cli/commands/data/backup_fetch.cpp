// `backup restore --vm`, `backup test`, `backup attach` and `backup detach`. A node does all the
// work (runtime/images/job_restore.cpp), and continues if the client disconnects. For a restore,
// the client first finds the backup and the node for its disks (restore_trial.hpp). With --restart,
// the job is a step of a workflow, which also stops and starts the VM.
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "messages/domain/restores.hpp"
#include "messages/domain/standby.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/data/restore_trial.hpp"
#include "runtime/cli/commands/data/vm_backup.hpp"
#include "runtime/cli/core/build.hpp"
#include "runtime/cli/core/confirmation.hpp"
#include "runtime/cli/core/shapes.hpp"
#include "runtime/cli/core/task_follower.hpp"

namespace blixard::cli {
namespace {

constexpr const char* attached_device = "/dev/disk/by-id/virtio-backup";

tl::expected<pb::TestWishes, error> test_options_of(const invocation& i) {
  pb::TestWishes out;
  if (const auto text = i.value("--within")) {
    const auto ms = parse_duration_ms(*text);
    if (!ms) return build::at_flag("--within", ms.error());
    constexpr auto max_ms = std::uint64_t{test_limits::seconds} * 1000;
    if (*ms == 0 || *ms > max_ms)
      return build::refuse_flag("--within", "must be from 1s to " + format_duration_ms(max_ms));
    out.set_seconds(static_cast<std::uint32_t>((*ms + 999) / 1000));
  }
  out.set_expect(i.value("--expect").value_or(""));
  if (i.has("--expect") && (out.expect().empty() || !is_in_bounds(out)))
    return build::refuse_value(
        "--expect",
        "the text must have 1 to " + std::to_string(test_limits::expect_bytes) + " bytes");
  return out;
}

tl::expected<pb::BackupFetch, error> fetch_of(const invocation& i) {
  const bool is_test = i.spec->verb == "test";
  pb::BackupFetch out;
  out.set_tenant(build::tenant_of(i));
  const bool is_attach = i.spec->verb == "attach";
  out.set_vm(i.value(is_attach ? "--of" : "--vm").value_or(std::string{i.arg(0)}));
  if (is_attach) {
    out.mutable_attach()->set_vm(i.args[0]);
    out.mutable_attach()->set_disk(i.value("--disk").value_or(""));
  }
  for (const auto& name :
       {out.vm(), out.tenant(), target_vm_of(out), i.value("--disk").value_or(out.vm())})
    if (!is_dns_label(name))
      return build::refuse(build::quoted(name) + " is not a name", label_hint(name));
  out.set_taken(i.value("--taken").value_or(""));
  const auto parsed =
      is_attach ? build::checked{}
      : is_test ? test_options_of(i).map([&](const auto& as) { *out.mutable_test() = as; })
                : restore_options_of(i).map([&](const auto& as) { *out.mutable_restore() = as; });
  if (!parsed) return tl::unexpected(parsed.error());
  if (!i.has("--from") && !i.has("--secrets")) return out;
  return target_of(i, "--from").map([&](const pb::BackupTarget& from) {
    *out.mutable_from() = from;
    return out;
  });
}

class backup_fetch final : public procedure {
 public:
  explicit backup_fetch(const procedure_plan& plan)
      : inv_(plan.inv),
        timeout_ms_(plan.timeout_ms),
        listing_(timeout_ms_),
        job_(inv_.spec->verb == "test"     ? "test of the backup of " + inv_.args[0]
             : inv_.spec->verb == "attach" ? "attaching a backup to " + inv_.args[0]
                                           : "restore of " + inv_.value("--vm").value_or(""),
             timeout_ms_),
        follower_(plan) {}

  task::step start(task_clock now) override {
    now_ = now;
    auto wanted = fetch_of(inv_);
    if (!wanted) return finish_with(wanted.error());
    fetch_ = std::move(*wanted);
    if (!fetch_.has_restore() && !inv_.has("--cluster")) return start_job();
    const auto choice = backup_choice_of(inv_);
    return choice ? start_listing(*choice) : finish_with(choice.error());
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t /*which*/) override {
    now_ = now;
    switch (stage_) {
      case stage::listing:
        if (auto next = listing_.on_reply(r)) return std::move(*next);
        return on_listing(listing_.end());
      case stage::trial:
        return on_trial(result_of(r));
      case stage::job:
        if (auto next = job_.on_reply(r)) return std::move(*next);
        return on_job_end();
      case stage::workflow:
        if (auto next = follower_.on_reply(r, now)) return std::move(*next);
        return on_workflow_end();
      case stage::show:
        break;
    }
    auto shown = result_of(r);
    shown.task_id = follower_.id();
    for (const auto& warning : {newer_, fetched_.note()})
      if (!warning.empty()) shown.warnings.push_back(warning);
    return finish_with(std::move(shown));
  }

  task::step on_confirmation(bool yes_given, task_clock now) override {
    now_ = now;
    return yes_given ? start_job()
                     : finish_with(make_error(errc::cancelled, "nothing was restored"));
  }

  task::step on_timer(task_clock /*now*/) override {
    if (stage_ == stage::workflow) return follower_.on_timer();
    return stage_ == stage::listing ? listing_.on_timer() : job_.on_timer();
  }
  std::vector<request> cleanup_requests() override { return job_.cleanup_requests(); }
  [[nodiscard]] std::uint64_t background_task() const override {
    return restarts() ? follower_.id() : job_.task_id();
  }
  [[nodiscard]] std::string background_hint() const override {
    return restarts() ? follower_.background_hint() : job_.background_hint();
  }

 private:
  enum class stage : std::uint8_t { listing, trial, job, workflow, show };

  [[nodiscard]] bool is_dry_run() const { return inv_.has("--dry-run"); }
  [[nodiscard]] bool job_finds_the_same() const {
    return !is_dry_run() && !restarts() && !inv_.has("--before") && !inv_.has("--cluster");
  }
  [[nodiscard]] bool restarts() const { return inv_.has("--restart"); }

  task::step start_listing(const pb::StoreErrand::Listing& choice) {
    pb::StoreErrand wanted;
    if (fetch_.has_from()) *wanted.mutable_target() = fetch_.from();
    auto& list = *wanted.mutable_list() = choice;
    list.set_tenant(fetch_.tenant());
    list.set_vm(fetch_.vm());
    list.set_is_for_test(fetch_.has_test());
    auto first = listing_.start(std::move(wanted));
    first.note.clear();  // start_job() warns about the secrets
    return first;
  }

  task::step on_listing(const command_result& got) {
    const auto chosen = chosen_backup::of(got);
    if (is_transient_failure(got)) return finish_with(got);
    // The job ends with the errors that scripts know, and records any damage on the target.
    if (!chosen) return job_finds_the_same() ? start_job() : finish_with(chosen.error());
    newer_ = chosen->newer;
    if (fetch_.has_test()) return start_test(chosen->backup);
    auto wanted = fetch_;
    wanted.mutable_restore()->add_nodes(got.node.value());  // it is known to reach the target
    stage_ = stage::trial;
    return send_one(trial_.emplace(std::move(wanted), *chosen).command().map([this](const auto& c) {
      return dry_run_request({c}, {.timeout_ms = timeout_ms_});
    }));
  }

  task::step start_test(const pb::StoredBackup& backup) {
    if (backup.copy().is_selected()) {
      fetch_.set_tenant(std::string{standby_test_tenant});
      *fetch_.mutable_copy() = backup.copy();
    } else {
      fetch_.set_store(backup.store().path());
    }
    return start_job();
  }

  task::step on_trial(const command_result& got) {
    // If an equal task has locked the VM, the cluster answers with it. Otherwise it refuses too.
    if (got.failure.code == errc::invalid_state && restarts() && !is_dry_run()) {
      fetch_ = trial_->fetch();
      return start_job();
    }
    if (!got.ok()) return finish_with(got);
    auto planned = trial_->result_of(got.answer->trials().items().at(assumes_stop_ ? 1 : 0));
    if (planned.failure.code == errc::invalid_state && (is_dry_run() || restarts()) &&
        inv_.has("--replace") && !inv_.has("--accept-loss") && !std::exchange(assumes_stop_, true))
      return send_one(trial_after_stop());
    if (!newer_.empty()) planned.warnings.push_back(newer_);
    if (!planned.ok() || is_dry_run()) {
      auto end = finish_with(std::move(planned));
      if (assumes_stop_ && end.result->ok() && !restarts())
        end.note = "the VM must be stopped first, which --restart does";
      return end;
    }
    fetch_ = trial_->fetch_for(planned);
    if (newer_.empty()) return start_job();
    if (may_ask(inv_) && !inv_.has("--cluster")) return ask_about(inv_, {newer_});
    auto next = start_job();
    next.note = newer_;
    return next;
  }

  /// Checks a replacement while the VM still runs, so that nobody stops it in vain.
  [[nodiscard]] build::result trial_after_stop() const {
    return parse_command(std::vector<std::string>{"vm", "stop", target_vm_of(fetch_), "--tenant",
                                                  fetch_.tenant()})
        .and_then([](const invocation& stop) { return stop.spec->build(stop, {}); })
        .map([this](const request& stop) {
          pb::Query q;
          q.mutable_trials()->add_commands(std::string{stop.body.text()});
          q.mutable_trials()->add_commands(trial_->command()->SerializeAsString());
          return build::make_request(frame_kind::query, q, {.timeout_ms = timeout_ms_});
        });
  }

  task::step start_workflow() {
    stage_ = stage::workflow;
    pb::WorkflowStart what;
    if (fetch_.has_from()) *what.mutable_from() = fetch_.from();
    (*what.mutable_replace() = fetch_).clear_from();
    auto first = follower_.start(
        workflow_request(what, {.now_ms = now_.wall_ms, .timeout_ms = timeout_ms_}), now_);
    first.note = secrets_warning(fetch_.from());
    return first;
  }

  task::step on_workflow_end() {
    if (!follower_.end().ok()) return finish_with(follower_.end());
    fetched_.set_vm(target_vm_of(fetch_));
    for (const auto& step : follower_.seen().steps()) fetched_.MergeFrom(step.fetched());
    return show_result();
  }

  task::step start_job() {
    if (restarts()) return start_workflow();
    stage_ = stage::job;
    const auto& nodes = fetch_.restore().nodes();
    pb::JobStart what;
    *what.mutable_restore() = fetch_;
    what.set_lasts(true);
    auto first =
        job_.start(std::move(what), node_id{nodes.empty() ? fetch_.copy().node() : nodes[0]});
    first.note = secrets_warning(fetch_.from());
    return first;
  }

  task::step on_job_end() {
    if (!job_.end().ok() || !fetch_.has_restore()) return finish_with(job_.end());
    fetched_ = job_.end().answer->job().fetched();
    return show_result();
  }

  task::step show_result() {
    stage_ = stage::show;
    auto next = send_one(build::show_vm_or_disk(fetch_.tenant(), fetched_.vm(), fetched_.is_disk(),
                                                {.timeout_ms = timeout_ms_}));
    if (fetched_.taken_ms() == 0) return next;  // its node has failed just after the restore
    next.note = "the backup was taken " + format_utc(fetched_.taken_ms()) +
                (fetched_.note().empty() ? "" : "; " + fetched_.note()) +
                (fetched_.snapshot().empty()
                     ? ""
                     : "; the replaced disks are in snapshot " + fetched_.snapshot());
    return next;
  }

  const invocation inv_;
  const std::uint32_t timeout_ms_;
  pb::BackupFetch fetch_;
  stage stage_ = stage::listing;
  target_request listing_;
  std::optional<restore_trial> trial_;
  bool assumes_stop_ = false;
  std::string newer_;  // see chosen_backup
  node_job job_;
  task_follower follower_;
  task_clock now_;
  pb::BackupFetched fetched_;
};

/// Cancels the task that serves the disk, and waits until it has ended.
class backup_detach final : public procedure {
 public:
  explicit backup_detach(const procedure_plan& plan)
      : inv_(plan.inv), timeout_ms_(plan.timeout_ms) {}

  task::step start(task_clock now) override {
    until_ = deadline{now, timeout_ms_};
    return on_timer(now);
  }

  task::step on_timer(task_clock now) override {
    if (until_.passed(now))
      return finish_with(
          make_error(errc::timeout, "the backup is still attached", "see `task list`"));
    return send_one(build::find_attached_backup(inv_, context(now)));
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t which) override {
    auto got = result_of(r);
    if (!got.ok() && (which != 1 || got.failure.code != errc::not_found))
      return finish_with(std::move(got));
    if (which == 1) return on_timer(now);
    const auto& found = got.answer->tasks().items();
    if (found.empty() && which == 0)
      return finish_with(make_error(
          errc::not_found, "VM '" + inv_.args[0] + "' has no backup attached", "see `task list`"));
    if (found.empty()) {
      got.answer = nullptr;
      got.text = "the backup is detached from " + shown_name(build::tenant_of(inv_), inv_.args[0]) +
                 "; the disk disappears when the guest releases it\n";
      return finish_with(std::move(got));
    }
    if (which != 0) return {.what = task::step::kind::wait, .wait_ms = detach_poll_ms};
    pb::Command cancel;
    cancel.set_task_cancel(found[0].id());
    return send_one(build::propose(frame_kind::command, cancel, context(now)));
  }

 private:
  static constexpr std::uint32_t detach_poll_ms = 100;

  [[nodiscard]] request_context context(task_clock now) const {
    request_context c;
    c.now_ms = now.wall_ms;
    c.timeout_ms = until_.left_ms(now);
    return c;
  }

  const invocation inv_;
  const std::uint32_t timeout_ms_;
  deadline until_;
};

std::string attached_text(const pb::BackupFetched& fetched) {
  return fetched.vm() + " has the backup of " + format_utc(fetched.taken_ms()) +
         " as the read-only disk " + attached_device +
         (fetched.note().empty() ? "" : "; " + fetched.note()) + "\n";
}

json attached_json(const pb::BackupFetched& fetched, std::uint64_t task_id) {
  return {{"vm", fetched.vm()},
          {"taken_ms", fetched.taken_ms()},
          {"device", attached_device},
          {"task", task_id},
          {"note", fetched.note()}};
}

std::string test_job_text(const pb::Job& job) {
  const auto& fetched = job.fetched();
  return fetched.vm() + ": the backup of " + format_utc(fetched.taken_ms()) +
         " passed the test after " + std::to_string(fetched.test().seconds()) +
         " s: " + fetched.test().reason() + (fetched.note().empty() ? "" : "; " + fetched.note()) +
         "\n";
}

json test_job_json(const pb::Job& job) {
  const auto& fetched = job.fetched();
  return {{"vm", fetched.vm()},
          {"taken_ms", fetched.taken_ms()},
          {"seconds", fetched.test().seconds()},
          {"reason", fetched.test().reason()},
          {"note", fetched.note()}};
}

}  // namespace

build::result build::fetch_backup(const invocation& i, const request_context& c) {
  return fetch_of(i).map([&](const pb::BackupFetch& wanted) {
    pb::Query q;
    *q.mutable_job_start()->mutable_restore() = wanted;
    return make_request(frame_kind::local, q, c);
  });
}

request build::show_vm_or_disk(const std::string& tenant, const std::string& name, bool is_disk,
                               const request_context& c) {
  pb::Query q;
  const auto fill = [&](auto* ref) {
    ref->set_tenant(tenant);
    ref->set_name(name);
  };
  is_disk ? fill(q.mutable_disk_show()) : fill(q.mutable_vm_show());
  return make_request(frame_kind::query, q, c);
}

std::unique_ptr<procedure> make_backup_fetch(const procedure_plan& plan) {
  auto work = std::make_unique<backup_fetch>(plan);
  return plan.inv.has("--restart") ? std::move(work) : within_time_limit(plan, std::move(work));
}

build::result build::find_attached_backup(const invocation& i, const request_context& c) {
  return check_vm(i).map([&] {
    pb::Query q;
    auto& list = *q.mutable_task_list();
    list.set_tenant(tenant_of(i));
    list.set_vm(i.args[0]);
    list.add_kinds(pb::Task::ATTACH);
    list.set_only_jobs(true);
    return make_request(frame_kind::query, q, c);
  });
}

std::unique_ptr<procedure> make_backup_detach(const procedure_plan& plan) {
  return std::make_unique<backup_detach>(plan);
}

view fetch_view() {
  return {pb::Answer::kJobFieldNumber,
          [](const command_result& r, const invocation& inv, std::size_t) {
            const auto& job = r.answer->job();
            return inv.spec->verb == "attach" ? attached_text(job.fetched()) : test_job_text(job);
          },
          [](const command_result& r, const invocation* inv) {
            const auto& job = r.answer->job();
            return inv != nullptr && inv->spec->verb == "attach"
                       ? attached_json(job.fetched(), job.task())
                       : test_job_json(job);
          }};
}

}  // namespace blixard::cli

// See rollback.hpp.
#include "runtime/cli/commands/data/rollback.hpp"

#include <algorithm>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "messages/check.hpp"
#include "messages/domain/firmware.hpp"
#include "messages/proto.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/cli/commands/data/vm_backup.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/node_job.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {
namespace {

/// Builds a dry run of the commands, in which a rollback discards the VM's state or does not.
request rollback_trial(std::vector<pb::Command> commands, bool discards, std::uint32_t timeout_ms) {
  pb::Query q;
  for (auto& c : commands) {
    if (c.has_snapshot_restore()) c.mutable_snapshot_restore()->set_discard(discards);
    q.mutable_trials()->add_commands(c.SerializeAsString());
  }
  return build::make_request(frame_kind::query, q, {.timeout_ms = timeout_ms});
}

/// Interprets the dry run that does not discard, after the one that does has succeeded.
bool lacks_snapshot(const command_result& trial) {
  return trial.failure.code == errc::invalid_state;
}

std::string fate_of_state(bool is_kept) {
  return is_kept ? "The present state is kept as a snapshot, for as long as the trash keeps VMs. "
                 : "No snapshot is taken of the present state. ";
}

class keeping_rollback final : public procedure {
 public:
  keeping_rollback(const procedure_plan& plan, pb::SnapshotRestore wanted)
      : asks_(plan.who == caller::person && !plan.inv.has("--yes")),
        timeout_ms_(plan.timeout_ms),
        op_(plan.op),
        job_("keeping the present state", timeout_ms_) {
    *command_.mutable_snapshot_restore() = std::move(wanted);
  }

  task::step start(task_clock now) override {
    command_.set_time_ms(now.wall_ms);
    return send_one(rollback_trial({command_}, true, timeout_ms_));
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t /*which*/) override {
    if (stage_ == stage::snapshot) {
      auto next = job_.on_reply(r);
      return next ? std::move(*next) : on_job_end(now);
    }
    auto got = result_of(r);
    if (stage_ == stage::rollback || is_transient_failure(got)) return finish_with(std::move(got));
    if (stage_ == stage::trial && !got.ok())  // a retry must get the answer to its first attempt
      return op_.client.empty() ? finish_with(std::move(got)) : roll_back(now);
    if (stage_ == stage::trial) {
      index_ = got.index;
      stage_ = stage::need;
      return send_one(rollback_trial({command_}, false, timeout_ms_));
    }
    keeps_ = lacks_snapshot(got);
    if (!asks_) return on_confirmation(true, now);
    return {.what = task::step::kind::ask,
            .question = fate_of_state(keeps_) + "Roll back " +
                        printable(shown_name(wanted().tenant(), wanted().vm())) + "?"};
  }

  task::step on_confirmation(bool agreed, task_clock now) override {
    if (!agreed) return finish_with(make_error(errc::cancelled, "nothing was done"));
    if (!keeps_) return roll_back(now);
    stage_ = stage::snapshot;
    pb::JobStart what;
    auto& take = *what.mutable_snapshot();
    take.set_tenant(wanted().tenant());
    take.set_vm(wanted().vm());
    take.set_name(
        snapshot_name{take.tenant(), take.vm(), "before-rollback-" + to_string(index_)}.text());
    take.set_before_rollback(true);
    return job_.start(std::move(what), {});
  }

  task::step on_timer(task_clock /*now*/) override { return job_.on_timer(); }
  std::vector<request> cleanup_requests() override { return job_.cleanup_requests(); }

 private:
  enum class stage : std::uint8_t { trial, need, snapshot, rollback };

  [[nodiscard]] const pb::SnapshotRestore& wanted() const { return command_.snapshot_restore(); }

  task::step on_job_end(task_clock now) {
    if (job_.end().ok()) return roll_back(now);
    auto failure = job_.end().failure;
    failure.message.insert(0,
                           "nothing was rolled back, because the present state cannot be kept: ");
    failure.hint +=
        (failure.hint.empty() ? "" : "; ") + std::string{"--discard gives that state up"};
    return finish_with(failure);
  }

  task::step roll_back(task_clock now) {
    stage_ = stage::rollback;
    return send_one(build::propose(
        frame_kind::command, command_,
        {.now_ms = now.wall_ms, .client = op_.client, .seq = op_.seq, .timeout_ms = timeout_ms_}));
  }

  const bool asks_;
  const std::uint32_t timeout_ms_;
  const operation_id op_;
  node_job job_;
  pb::Command command_;
  stage stage_ = stage::trial;
  log_index index_;  // makes the name of the snapshot unique
  bool keeps_ = false;
};

class guided_rollback final : public procedure {
 public:
  guided_rollback(const procedure_plan& plan, pb::SnapshotRestore wanted)
      : inv_(plan.inv), timeout_ms_(plan.timeout_ms), op_(plan.op), wanted_(std::move(wanted)) {}

  task::step start(task_clock /*now*/) override {
    return send_one(
        build::show_vm_or_disk(wanted_.tenant(), wanted_.vm(), false, {.timeout_ms = timeout_ms_}));
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t which) override {
    if (running_) return forward(running_->on_reply(r, now, which - first_request_), now);
    sent_ = which + 1;
    auto got = result_of(r);
    if (stage_ == stage::snapshot) return on_snapshot(got);
    if (stage_ == stage::free_name) return on_free_name(std::move(got));
    if (stage_ == stage::need && (got.ok() || lacks_snapshot(got)))
      return ask(fate_of_state(!got.ok()));
    if (!got.ok()) return finish_with(got.failure);
    if (stage_ == stage::trial) return on_trial(now);
    shown_ = std::move(got);
    stage_ = stage::snapshot;
    return show_image(is_dns_label(wanted_.image()) ? own_snapshot(wanted_.image())
                                                    : wanted_.image());
  }

  task::step on_timer(task_clock now) override { return forward(running_->on_timer(now), now); }

  task::step on_confirmation(bool agreed, task_clock now) override {
    return agreed ? run_next(now) : finish_with(make_error(errc::cancelled, "nothing was done"));
  }

  std::vector<request> cleanup_requests() override {
    return running_ ? running_->cleanup_requests() : std::vector<request>{};
  }

  [[nodiscard]] std::string background_hint() const override {
    std::string out;
    for (auto i = next_; running_ && i < lines_.size(); ++i)
      if (lines_[i].undoes && *lines_[i].undoes < next_)
        out += (out.empty() ? "to bring the VM back, run `" : ", then `") + lines_[i].text + "`";
    return out;
  }

 private:
  enum class stage : std::uint8_t { vm, snapshot, free_name, trial, need };
  struct line {
    std::string text;
    std::optional<std::size_t> undoes;  // the index of an earlier line
  };

  [[nodiscard]] const pb::Vm& vm() const { return shown_.answer->vm(); }
  [[nodiscard]] bool restarts() const {
    return inv_.has("--restart") && vm().desired() != pb::DESIRED_STOPPED;
  }
  [[nodiscard]] std::string own_snapshot(const std::string& name) const {
    return snapshot_name{wanted_.tenant(), wanted_.vm(), name}.text();
  }

  [[nodiscard]] task::step show_image(const std::string& name) const {
    pb::Query q;
    q.set_image_show(name);
    q.set_tenant(wanted_.tenant());
    return send_one(build::make_request(frame_kind::query, q, {.timeout_ms = timeout_ms_}));
  }

  /// If the snapshot cannot be read, the dry run says why.
  task::step on_snapshot(const command_result& got) {
    if (!got.ok() && is_dns_label(wanted_.image()) && !std::exchange(has_tried_plain_name_, true))
      return show_image(wanted_.image());
    if (got.ok() && inv_.has("--restart"))
      for (const auto& image : got.answer->images().items())
        for (const auto& disk : vm().disks())
          if (image.source().vm_id() == vm().id() && !disk.name().empty() && !is_firmware(disk) &&
              std::ranges::count(image.files(), disk.name(), &pb::ImageFile::disk) == 0)
            newer_disks_.push_back(disk.name());
    if (!inv_.has("--save-as")) return try_all();
    stage_ = stage::free_name;
    return show_image(own_snapshot(*inv_.value("--save-as")));
  }

  task::step on_free_name(command_result got) {
    if (got.ok())
      return finish_with(make_error(errc::already_exists,
                                    "--save-as: the VM already has a snapshot with this name"));
    return got.failure.code == errc::not_found ? try_all() : finish_with(std::move(got));
  }

  void plan_lines() {
    const auto add = [this](const std::string& words, std::optional<std::size_t> undoes = {}) {
      lines_.push_back({words + " --tenant " + wanted_.tenant(), undoes});
    };
    const auto& name = wanted_.vm();
    if (restarts()) add("vm stop " + name);
    // The VM's own --stop-timeout ends this wait.
    if (inv_.has("--restart")) add("wait vm " + name + " --for stopped --timeout 1d");
    if (const auto saved = inv_.value("--save-as")) add("snapshot create " + name + "@" + *saved);
    auto detached = lines_.size();
    for (const auto& disk : newer_disks_) add("disk detach " + disk);
    // After a detachment, the cluster would not recognise the saved snapshot as the present state.
    const bool discards = inv_.has("--discard") || (inv_.has("--save-as") && !newer_disks_.empty());
    add("snapshot restore " + name + " " + wanted_.image() + (wanted_.cold() ? " --cold" : "") +
        (wanted_.force() ? " --force" : "") + (discards ? " --discard" : ""));
    for (const auto& disk : newer_disks_) add("disk attach " + disk + " " + name, detached++);
    if (restarts()) add("vm start " + name, 0);
    add("vm show " + name);
  }

  static tl::expected<invocation, error> parsed(const line& one) {
    return split_words(one.text).and_then([](const auto& words) { return parse_command(words); });
  }

  task::step try_all() {
    stage_ = stage::trial;
    plan_lines();
    for (const auto& one : lines_) {
      const auto built =
          parsed(one).and_then([](const invocation& i) { return i.spec->build(i, {}); });
      if (!built) return finish_with(built.error());
      if (build::appends_to_log(*built)) CHECK(parse(commands_.emplace_back(), built->body));
    }
    return send_one(rollback_trial(commands_, true, timeout_ms_));
  }

  task::step on_trial(task_clock now) {
    if (inv_.has("--dry-run")) return finish_with(shown_);
    if (inv_.has("--yes")) return run_next(now);
    if (inv_.has("--save-as")) return ask({});
    if (inv_.has("--discard")) return ask("What was written since the snapshot is lost. ");
    stage_ = stage::need;
    return send_one(rollback_trial(commands_, false, timeout_ms_));
  }

  [[nodiscard]] task::step ask(const std::string& fate) const {
    std::string kept;
    for (const auto& disk : newer_disks_)
      kept += "Disk " + disk + " is not in the snapshot, and stays as it is. ";
    const auto name = shown_name(wanted_.tenant(), wanted_.vm());
    return {.what = task::step::kind::ask,
            .question = kept + fate +
                        (restarts() ? "Shut down " + name + ", roll it back and start it again?"
                                    : "Roll back " + name + "?")};
  }

  task::step run_next(task_clock now) {
    first_request_ = sent_;
    const auto command = *parsed(lines_[next_]);
    running_.emplace(command, command.spec->verb == "restore" ? op_ : operation_id{}, timeout_ms_,
                     caller::program);
    auto first = forward(running_->start(now), now);
    if (first.what == task::step::kind::send) first.progress = lines_[next_].text;
    return first;
  }

  task::step forward(task::step s, task_clock now) {
    sent_ += s.send.size();
    if (s.what != task::step::kind::finish) return s;
    if (s.result->ok() && running_->shown().spec->verb == "restore") restored_ = s.result->index;
    if (!s.result->ok()) return on_failure(*s.result, now);
    if (next_ + 1 < lines_.size()) {
      ++next_;
      return run_next(now);
    }
    if (refusal_) return finish_with(*refusal_);
    s.result->index = restored_;  // the output names the disks that this entry left out
    return s;
  }

  /// Only the lines that undo earlier ones remain after a refusal, such as one for lack of space.
  task::step on_failure(const command_result& failed, task_clock now) {
    auto failure = failed.failure;
    failure.message.insert(0, "`" + lines_[next_].text + "` failed: ");
    if (refusal_) failure.message.insert(0, refusal_->message + "; then ");
    const auto back = background_hint();
    if (back.empty()) return finish_with(failure);
    if (lines_[next_].undoes || is_transient_failure(failed)) {
      failure.hint += (failure.hint.empty() ? "" : "; ") + back;
      return finish_with(failure);
    }
    refusal_ = std::move(failure);
    const auto is_moot = [this](const line& one) { return !one.undoes || *one.undoes >= next_; };
    const auto rest = lines_.begin() + static_cast<std::ptrdiff_t>(next_);
    lines_.erase(std::remove_if(rest, lines_.end(), is_moot), lines_.end());
    return run_next(now);
  }

  const invocation inv_;
  const std::uint32_t timeout_ms_;
  const operation_id op_;  // for the rollback itself, which a retry must not repeat
  const pb::SnapshotRestore wanted_;
  stage stage_ = stage::vm;
  command_result shown_;
  bool has_tried_plain_name_ = false;
  std::vector<std::string> newer_disks_;
  std::vector<line> lines_;
  std::vector<pb::Command> commands_;  // of the lines that change the state
  std::optional<error> refusal_;       // set while the VM is brought back
  std::size_t next_ = 0;
  std::optional<task> running_;
  std::size_t sent_ = 0;
  std::size_t first_request_ = 0;  // of running_
  log_index restored_;
};

}  // namespace

std::unique_ptr<procedure> make_keeping_rollback(const procedure_plan& plan,
                                                 pb::SnapshotRestore wanted) {
  return std::make_unique<keeping_rollback>(plan, std::move(wanted));
}

std::unique_ptr<procedure> make_rollback(const procedure_plan& plan, pb::SnapshotRestore wanted) {
  return std::make_unique<guided_rollback>(plan, std::move(wanted));
}

}  // namespace blixard::cli

// See rollback.hpp.
#include "runtime/cli/commands/data/rollback.hpp"

#include <algorithm>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "messages/domain/firmware.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/cli/commands/data/vm_backup.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {
namespace {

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

  [[nodiscard]] std::string background_hint() const override {
    std::string out;
    for (auto i = next_; running_ && i < lines_.size(); ++i)
      if (lines_[i].undoes && *lines_[i].undoes < next_)
        out += (out.empty() ? "to bring the VM back, run `" : ", then `") + lines_[i].text + "`";
    return out;
  }

 private:
  enum class stage : std::uint8_t { vm, snapshot, free_name, trial };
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
    add("snapshot restore " + name + " " + wanted_.image() + (wanted_.cold() ? " --cold" : "") +
        (wanted_.force() ? " --force" : ""));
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
    pb::Query q;
    for (const auto& one : lines_) {
      const auto built =
          parsed(one).and_then([](const invocation& i) { return i.spec->build(i, {}); });
      if (!built) return finish_with(built.error());
      if (build::appends_to_log(*built))
        q.mutable_trials()->add_commands(std::string{built->body.text()});
    }
    return send_one(build::make_request(frame_kind::query, q, {.timeout_ms = timeout_ms_}));
  }

  task::step on_trial(task_clock now) {
    if (inv_.has("--dry-run")) return finish_with(shown_);
    if (inv_.has("--yes")) return run_next(now);
    std::string kept;
    for (const auto& disk : newer_disks_)
      kept += "Disk " + disk + " is not in the snapshot, and stays as it is. ";
    const auto name = shown_name(wanted_.tenant(), wanted_.vm());
    return {.what = task::step::kind::ask,
            .question = kept +
                        (inv_.has("--save-as")
                             ? ""
                             : "Without --save-as, what was written since the snapshot is lost. ") +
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
    if (s.result->ok() && next_ + 1 < lines_.size()) {
      ++next_;
      return run_next(now);
    }
    if (s.result->ok()) {
      s.result->index = restored_;  // the output names the disks that this entry left out
      return s;
    }
    auto failure = s.result->failure;
    failure.message.insert(0, "`" + lines_[next_].text + "` failed: ");
    if (const auto back = background_hint(); !back.empty())
      failure.hint += (failure.hint.empty() ? "" : "; ") + back;
    return finish_with(failure);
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
  std::size_t next_ = 0;
  std::optional<task> running_;
  std::size_t sent_ = 0;
  std::size_t first_request_ = 0;  // of running_
  log_index restored_;
};

}  // namespace

std::unique_ptr<procedure> make_rollback(const procedure_plan& plan, pb::SnapshotRestore wanted) {
  return std::make_unique<guided_rollback>(plan, std::move(wanted));
}

}  // namespace blixard::cli

// `node drain` and `node undrain --back`: sends the command, follows its task, and watches the VMs
// that have moved. Waiting ensures that draining the next node does not take down a second VM of
// the same service.
//
//   cluster status ─► forecast ─► the command ─► task show, vm list, ... ─► node show
//
// The cluster decides whether the node can be drained, and does the work. Only while it is being
// updated to level 6 does the client judge the forecast itself.
//
// A VM with its own operating system is `running` before its guest has booted, so after a cold
// migration it must keep running for a while (--settle). If a VM was healthy before the drain and
// keeps failing on its new node, the wait ends with an error.
#include <algorithm>
#include <map>
#include <optional>
#include <utility>

#include "messages/domain/levels.hpp"
#include "messages/domain/vm_health.hpp"
#include "messages/proto.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/cluster/drains.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/node_job.hpp"
#include "runtime/cli/core/shapes.hpp"
#include "runtime/describe/drains.hpp"

namespace blixard::cli {
namespace {

constexpr std::uint32_t drain_poll_ms = 500;
constexpr int stuck_polls_max = 10;  // capacity may be short only for a moment
constexpr std::uint64_t default_settle_ms = 10'000;
constexpr std::uint64_t failure_grace_ms = 30'000;  // time for a restart to fix a failing VM

bool boots_its_own_system(const pb::VmSpec& spec) {
  return !spec.image().empty() || !spec.qemu().kernel().empty() ||
         !spec.qemu().disk_image().empty();
}

bool is_starting(const pb::Vm& vm) {
  return vm.phase() == pb::PHASE_PENDING || vm.phase() == pb::PHASE_SCHEDULED ||
         vm.phase() == pb::PHASE_STARTING || vm.health() == pb::HEALTH_STARTING;
}

/// Returns true if a VM is on its way to another node, or is starting there.
bool is_moving_vm(const pb::Why& wait) {
  const auto code = wait.because().code();
  return code == pb::Why::IS_MOVING || code == pb::Why::HAS_ITS_TURN ||
         code == pb::Why::IS_ENDING || code == pb::Why::HAS_LEFT;
}

/// Tracks one VM that is leaving the node. Times are on the client's clock.
class departure {
 public:
  /// `was_healthy` is true if the VM was not failing before the drain.
  departure(const pb::Vm& vm, bool was_healthy)
      : was_healthy_(was_healthy), crashes_(vm.crashes()) {}

  void update_on_source(const pb::Vm& vm) { crashes_ = vm.crashes(); }

  /// Handles one poll of the VM after it has left. Returns true if the drain can stop waiting for
  /// it.
  bool has_arrived(const pb::Vm& vm, std::uint64_t now_ms, std::uint64_t settle_ms) {
    if (!was_healthy_) return !is_starting(vm);
    if (vm.has_arrival()) return false;  // its memory is still being transferred
    const bool runs = is_running_healthy(vm);
    const bool has_crashed = vm.crashes() > crashes_;  // possibly between two polls
    crashes_ = vm.crashes();
    const bool stays_unhealthy =
        vm.health() == pb::HEALTH_UNWELL && vm.spec().restart().when() == pb::RESTART_NEVER;
    if (has_crashed || stays_unhealthy || vm.phase() == pb::PHASE_FAILED)
      record_failure(vm, now_ms);
    if (!runs || has_crashed) runs_since_ms_.reset();
    if (!runs) return false;
    if (!runs_since_ms_) runs_since_ms_ = now_ms;
    if (now_ms - *runs_since_ms_ < settle_ms) return false;
    fails_since_ms_.reset();
    has_failed_ = false;
    return true;
  }

  /// Returns true if the VM has failed permanently or keeps failing.
  [[nodiscard]] bool has_failed() const noexcept { return has_failed_; }
  /// Returns, for example, " on node 2: exited with 1".
  [[nodiscard]] std::string failure_text() const {
    return (node_ == 0 ? "" : " on node " + std::to_string(node_)) + ": " + failure_reason_;
  }

 private:
  void record_failure(const pb::Vm& vm, std::uint64_t now_ms) {
    if (!fails_since_ms_) fails_since_ms_ = now_ms;
    if (vm.node() != 0) node_ = vm.node();
    if (!vm.health_reason().empty()) failure_reason_ = printable(vm.health_reason());
    if (!vm.reason().empty()) failure_reason_ = printable(vm.reason());
    has_failed_ = vm.spec().restart().when() == pb::RESTART_NEVER ||
                  now_ms - *fails_since_ms_ >= failure_grace_ms;
  }

  bool was_healthy_;
  std::uint32_t crashes_;
  bool has_failed_ = false;
  std::optional<std::uint64_t> runs_since_ms_;
  std::optional<std::uint64_t> fails_since_ms_;
  std::uint64_t node_ = 0;  // the node on which the VM last failed
  std::string failure_reason_ = "it keeps exiting";
};

class drain final : public procedure {
 public:
  explicit drain(const procedure_plan& plan)
      : inv_(plan.inv),
        op_(plan.op),
        timeout_ms_(plan.timeout_ms),
        waits_(plan.who == caller::person),
        is_return_(inv_.has("--back")),
        node_(parse_unsigned(inv_.args[0]).value_or(0)),
        follower_(plan) {}

  task::step start(task_clock now) override {
    const auto built = inv_.spec->build(inv_, context(now));
    if (!built) return finish_with(built.error());
    CHECK(parse(command_, built->body));
    if (const auto text = inv_.value("--settle")) settle_ms_ = parse_duration_ms(*text).value_or(0);
    if (!is_return_) return ask(stage::status, &pb::Query::mutable_cluster_status);
    settle_ms_ = 0;
    return ask_forecast();
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t /*which*/) override {
    if (stage_ == stage::task) return on_task(r, now);
    if (stage_ == stage::vms) return on_vms(r, now);
    auto got = result_of(r);
    if (!got.ok()) return finish_with(std::move(got));
    if (stage_ == stage::status) return on_status(got.answer->status(), now);
    if (stage_ == stage::forecast) return on_forecast(got, now);
    return stage_ == stage::command ? on_started(std::move(got), now) : on_final_node(got);
  }

  task::step on_timer(task_clock now) override {
    if (follower_.has_ended()) return poll_vms(now);
    stage_ = stage::task;
    return follower_.on_timer();
  }

  [[nodiscard]] std::uint64_t background_task() const override { return follower_.id(); }
  [[nodiscard]] std::string background_hint() const override {
    if (follower_.id() == 0 || follower_.has_ended()) return {};
    return background_task_hint(is_return_ ? "the return of the VMs" : "the drain", follower_.id());
  }

 private:
  enum class stage : std::uint8_t { status, forecast, command, task, vms, node };

  [[nodiscard]] request_context context(task_clock now) const {
    return {now.wall_ms, op_.client, op_.seq, timeout_ms_};
  }
  [[nodiscard]] const pb::Node& node() const { return result_.answer->nodes().nodes(0); }
  [[nodiscard]] bool keeps_replicas() const { return inv_.has("--keep-replicas"); }

  task::step ask(stage next, const pb::Query& q) {
    stage_ = next;
    return send_one(build::make_request(frame_kind::query, q, {.timeout_ms = timeout_ms_}));
  }
  template <class Part>
  task::step ask(stage next, Part* (pb::Query::*what)()) {
    pb::Query q;
    (q.*what)();
    return ask(next, q);
  }

  // ---------------------------------------------------------------- starting

  task::step on_status(const pb::ClusterStatus& status, task_clock now) {
    is_judged_here_ = status.level() < workflows_level;
    for (const auto& m : status.members())
      if (m.id() != node_ && m.state() == "draining" && m.role() != "learner") ++drained_voters_;
    return is_judged_here_ || waits_ ? ask_forecast() : send_command({}, now);
  }

  task::step ask_forecast() {
    pb::Query q;
    auto& plan = *q.mutable_cluster_plan();
    is_return_ ? plan.set_back(node_) : plan.add_drain(node_);
    plan.set_keep_replicas(keeps_replicas());
    return ask(stage::forecast, q);
  }

  task::step on_forecast(const command_result& got, task_clock now) {
    auto forecast = got.answer->forecast();
    if (forecast.needs_drained().empty())  // a leader of the previous release does not tell
      forecast.set_voters_left(forecast.voters_left() -
                               std::min(forecast.voters_left(), drained_voters_));
    if (const auto why = describe::refusal_of_drain(command_.checked_drain(), forecast);
        why && is_judged_here_)
      return finish_with(*why);
    std::string note;
    for (const auto& part : {inv_.has("--leave") ? printable(describe::staying_text(forecast)) : "",
                             cold_migrations_text(got), degraded_vms_text(forecast)})
      if (!part.empty()) note += (note.empty() ? "" : "; ") + part;
    return send_command(std::move(note), now);
  }

  task::step send_command(std::string note, task_clock now) {
    stage_ = stage::command;
    note_ = std::move(note);
    if (!is_judged_here_) return send_one(inv_.spec->build(inv_, context(now)));
    pb::Command unchecked;
    *unchecked.mutable_node_drain() = command_.checked_drain().drain();
    return send_one(build::propose(frame_kind::command, unchecked, context(now)));
  }

  task::step on_started(command_result got, task_clock now) {
    result_ = std::move(got);
    if (!waits_ || result_.answer->nodes().nodes().empty()) return finish_with(result_);
    const auto id = node().drain().index();
    stage_ = stage::task;
    auto next = id == 0 ? finish_with(result_) : follower_.follow(id, now);
    if (id == 0)
      note_ = "there are no VMs to bring back from the last drain of node " + inv_.args[0];
    if (keeps_replicas())
      note_ += (note_.empty() ? "" : "\n") + ("the replicas on node " + inv_.args[0]) +
               " are not rebuilt elsewhere before " + format_utc(node().awaited_until_ms());
    next.note = std::exchange(note_, {});
    return next;
  }

  // ---------------------------------------------------------------- waiting

  task::step on_task(const reply& r, task_clock now) {
    if (follower_.on_reply(r, now) || follower_.has_ended()) return poll_vms(now);
    auto end = follower_.end();
    end.failure.hint = background_hint();
    return finish_with(std::move(end));
  }

  task::step poll_vms(task_clock now) {
    stage_ = stage::vms;
    starting_ = away_ = {};
    return vms_.emplace(node_id{node_}).ask(now, timeout_ms_);
  }

  task::step on_vms(const reply& r, task_clock now) {
    const bool is_last = vms_->take(r);
    const auto& page = vms_->page();
    if (!page.ok() && is_worth_polling_again(page) && !follower_.has_ended())
      return {.what = task::step::kind::wait, .wait_ms = drain_poll_ms};
    if (!page.ok()) return finish_with(page);
    for (const auto& vm : page.answer->vms().vms())
      if (const auto failure = watch(vm, now)) return finish_with(*failure);
    return is_last ? check_progress(now) : vms_->ask(now, timeout_ms_);
  }

  /// Returns an error if the VM keeps failing on its new node.
  std::optional<error> watch(const pb::Vm& vm, task_clock now) {
    if (!std::ranges::binary_search(node().drained(), vm.id())) return std::nullopt;
    const auto name = shown_name(vm.spec());
    const bool was_healthy = !std::ranges::binary_search(node().drained_down(), vm.id());
    auto& seen = departures_.try_emplace(vm.id(), vm, was_healthy).first->second;
    if (vm.node() != 0 && (vm.node() == node_) != is_return_) {
      away_.add(name);
      seen.update_on_source(vm);
      return std::nullopt;
    }
    const bool has_booted =
        vm.moved().index() < follower_.id() || vm.moved().outcome() != pb::Moved::ARRIVED;
    const bool may_fail_soon =
        has_booted && boots_its_own_system(vm.spec()) && vm.health() != pb::HEALTH_WELL;
    if (vm.desired() != pb::DESIRED_RUNNING ||
        seen.has_arrived(vm, now.mono_ms,
                         settle_ms_.value_or(may_fail_soon ? default_settle_ms : 0)))
      return std::nullopt;
    starting_.add(name);
    if (!seen.has_failed()) return std::nullopt;
    const auto continues = background_hint();
    return make_error(errc::invalid_state, name + " is not running" + seen.failure_text(),
                      "`" + command_about("vm show", vm.spec().tenant(), vm.spec().name()) +
                          "` shows details" + (continues.empty() ? "" : "; " + continues));
  }

  /// With --leave, the replicas of VMs on other nodes are not awaited. A node of the previous
  /// release does not tell whether a detached disk can leave.
  [[nodiscard]] bool is_stuck() const {
    const auto& task = follower_.seen();
    const auto is_awaited = [this](const pb::Why& wait) {
      return is_moving_vm(wait) || wait.code() == pb::Why::RELEASES_ADDRESS ||
             (wait.code() == pb::Why::WAITS_FOR_DISK && !is_judged_here_);
    };
    if (is_return_ || follower_.is_out_of_contact() || !starting_.empty()) return false;
    return task.is_stuck() ||
           (inv_.has("--leave") && !task.waits().empty() && task.more_waits() == 0 &&
            std::ranges::none_of(task.waits(), is_awaited));
  }

  task::step check_progress(task_clock now) {
    const auto& task = follower_.seen();
    const bool has_ended = follower_.has_ended();
    if (has_ended && (starting_.empty() || task.state() != pb::Task::DONE)) return read_node();
    auto text = has_ended ? "starting on other nodes: " + starting_.text() : waits_text(task);
    stuck_polls_ = !has_ended && is_stuck() ? stuck_polls_ + 1 : 0;
    if (stuck_polls_ != 0 && inv_.has("--leave")) return read_node();
    if (stuck_polls_ == stuck_polls_max)
      return finish_with(make_error(
          errc::unplaceable, text,
          "the drain continues: free up capacity, or cancel it with `node undrain " + inv_.args[0] +
              "`; --leave skips VMs and disks that fit on no other node"));
    if (follower_.has_timed_out(now))
      return finish_with(make_error(errc::timeout, "timed out: " + text, background_hint()));
    task::step next{.what = task::step::kind::wait, .wait_ms = drain_poll_ms};
    if (!has_ended && !is_return_ && !text.empty())
      text.insert(0, "still on node " + inv_.args[0] + ": ");
    if (text != note_) next.note = note_ = std::move(text);
    return next;
  }

  /// The command's answer shows the node before it was emptied.
  task::step read_node() {
    pb::Query q;
    q.mutable_node_show()->set_id(node_);
    return ask(stage::node, q);
  }

  task::step on_final_node(const command_result& got) {
    result_.answer = got.answer;
    if (is_return_ && !node().drained().empty())
      return finish_with(make_error(
          errc::invalid_state, "not returned to node " + inv_.args[0] + ": " + not_returned_text(),
          "`vm migrate NAME --to " + inv_.args[0] +
              "` migrates a VM back, or shows why it cannot"));
    if (!is_return_ && (!node().draining() || follower_.seen().state() == pb::Task::CANCELLED))
      return finish_with(make_error(
          errc::cancelled,
          "the drain was cancelled" +
              (away_.empty() ? "" : "; still on node " + inv_.args[0] + ": " + away_.text()),
          "`event list --from " + std::to_string(follower_.id()) + "` shows who cancelled it"));
    auto end = finish_with(result_);
    if (!is_return_)
      end.note = follower_.has_ended() ? "node " + inv_.args[0] + " is drained"
                                       : waits_text(follower_.seen());
    return end;
  }

  [[nodiscard]] std::string not_returned_text() const {
    return away_.empty() ? printable(follower_.seen().failure().message()) : away_.text();
  }

  const invocation inv_;
  const operation_id op_;
  const std::uint32_t timeout_ms_;
  const bool waits_;
  const bool is_return_;
  const std::uint64_t node_;
  task_follower follower_;
  stage stage_ = stage::status;
  pb::Command command_;
  bool is_judged_here_ = false;
  std::uint32_t drained_voters_ = 0;
  command_result result_;
  std::optional<pages> vms_;
  std::optional<std::uint64_t> settle_ms_;
  std::map<std::uint64_t, departure> departures_;  // by VM id
  name_list starting_;                             // VMs that have moved, but are not running yet
  name_list away_;                                 // VMs that have yet to move
  int stuck_polls_ = 0;
  std::string note_;  // the next or the last one
};

}  // namespace

std::string cold_migrations_text(const command_result& forecast) {
  if (!forecast.ok()) return {};
  std::map<std::string, name_list> by_reason;
  for (const auto& outcome : forecast.answer->forecast().vms())
    if (outcome.what() == pb::Fate::MOVES && !outcome.live() && !outcome.note().empty())
      by_reason[printable(outcome.note())].add(shown_name(outcome.tenant(), outcome.name()));
  std::string out;
  for (const auto& [why, names] : by_reason)
    out +=
        (out.empty() ? "will restart on another node: " : "; ") + names.text() + " (" + why + ")";
  return out;
}

std::unique_ptr<procedure> make_drain(const procedure_plan& plan) {
  const bool is_undrain = plan.inv.spec->verb == "undrain";
  if (is_undrain && (!plan.inv.has("--back") || plan.who != caller::person)) return nullptr;
  return std::make_unique<drain>(plan);
}

}  // namespace blixard::cli

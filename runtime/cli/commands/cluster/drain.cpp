// `node drain`: reports what cannot leave the node, starts the drain, and waits until the node is
// empty and its VMs run on other nodes. Waiting ensures that draining the next node does not take
// down a second VM of the same service.
//
// A VM with its own operating system is `running` before its guest has booted, so after a cold
// migration it must keep running for a while (--settle). If a VM was healthy before the drain and
// keeps failing on its new node, the wait ends with an error.
//
//  cluster status ─► vm list ─► capacity check ─► [refuse] ─► drain ─► vm list, ... ─► done
//                                     ▲                                    │
//                                     └────── no progress for a while ─────┘
//
// Unattached disks also leave: a node that has a disk's only in-sync replica is not empty until
// another node has one too. So do snapshots. The cluster performs the drain, so interrupting this
// command does not stop it; `node undrain` does.
//
// With --keep-replicas only running VMs leave, and the cluster's forecast tells which of them can.
#include <algorithm>
#include <map>
#include <optional>
#include <set>

#include "messages/domain/drains.hpp"
#include "messages/domain/idle_disks.hpp"
#include "messages/domain/image_holders.hpp"
#include "messages/domain/vm_health.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/limits.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/cluster/drain_check.hpp"
#include "runtime/cli/commands/cluster/drains.hpp"
#include "runtime/cli/core/node_job.hpp"
#include "runtime/cli/core/procedure.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {
namespace {

using kind = task::step::kind;

constexpr std::uint32_t timeout_ms = 3'600'000;  // VMs may take long to shut down
constexpr std::uint32_t drain_poll_ms = 1'000;
constexpr int stalled_polls_max = 10;  // polls without progress before looking for the cause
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

bool is_failing(const pb::Vm& vm) {
  return vm.phase() == pb::PHASE_FAILED || vm.health() == pb::HEALTH_UNWELL;
}

/// Returns true if the drain is blocked: a stopped VM fits only on nodes that lack its disk, and
/// nothing else can make progress.
bool is_blocked_by_replicas(const pb::Task& task) {
  const auto lacks_capacity = [](const pb::Why& w) {
    return w.because().code() == pb::Why::NO_ROOM_BY_COPY;
  };
  const auto stays = [&](const pb::Why& w) {
    const auto& why = w.because();
    return lacks_capacity(w) || why.code() == pb::Why::IS_BOUND ||
           why.code() == pb::Why::FITS_NOWHERE ||
           (why.code() == pb::Why::COPY_IS_HERE && why.n_size() != 0 && why.n(0) == 1);
  };
  return task.more_waits() == 0 && std::ranges::any_of(task.waits(), lacks_capacity) &&
         std::ranges::all_of(task.waits(), stays);
}

/// Tracks one VM that is leaving the node. Times are on the client's clock.
class departure {
 public:
  /// `was_healthy` is true if the VM was not failing before the drain.
  departure(const pb::Vm& vm, bool was_healthy)
      : was_healthy_(was_healthy), crashes_(vm.crashes()), last_migration_(vm.moved().index()) {}

  void update_on_source(const pb::Vm& vm) {
    crashes_ = vm.crashes();
    last_migration_ = vm.moved().index();
  }
  /// Returns true if the VM migrated live, so its guest did not boot on the new node.
  [[nodiscard]] bool has_migrated_live(const pb::Vm& vm) const {
    return vm.moved().index() != last_migration_ && vm.moved().outcome() == pb::Moved::ARRIVED;
  }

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
  std::uint64_t last_migration_;  // pb::Moved.index before the VM left
  bool has_failed_ = false;
  std::optional<std::uint64_t> runs_since_ms_;
  std::optional<std::uint64_t> fails_since_ms_;
  std::uint64_t node_ = 0;  // the node on which the VM last failed
  std::string failure_reason_ = "it keeps exiting";
};

class drain final : public procedure {
 public:
  drain(const procedure_plan& plan, bool waits_for_replicas)
      : inv_(plan.inv),
        timeout_ms_(plan.timeout_ms),
        has_strict_timeout_(plan.who == caller::program),
        keeps_replicas_(plan.inv.has("--keep-replicas")),
        waits_for_replicas_(waits_for_replicas && !keeps_replicas_) {}

  task::step start(task_clock now) override {
    const auto checked = inv_.spec->build(inv_, {});
    if (!checked) return finish_with(checked.error());
    node_ = parse_unsigned(inv_.args[0]).value_or(0);
    if (const auto text = inv_.value("--settle")) settle_ms_ = parse_duration_ms(*text).value_or(0);
    const auto default_ms =
        std::min<std::uint64_t>(timeout_ms + settle_ms_.value_or(default_settle_ms), UINT32_MAX);
    until_ = deadline(now, has_strict_timeout_
                               ? timeout_ms_
                               : std::max(timeout_ms_, static_cast<std::uint32_t>(default_ms)));
    return send(parse_command(std::vector<std::string>{"cluster", "status"}), now);
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t /*which*/) override {
    switch (stage_) {
      case stage::votes:
        return check_majority(result_of(r), now);
      case stage::initial_vms:
      case stage::polling_vms:
        return on_list(r, now);
      case stage::disks:
      case stage::detached:
        return on_disks(r, now);
      case stage::capacity:
      case stage::stalled:
        return on_capacity(r, now);
      case stage::forecast:
        return on_forecast(result_of(r), now);
      case stage::why:
        return on_task(result_of(r));
      case stage::snapshots:
        return on_snapshots(result_of(r));
      case stage::done:
        return on_final_node(result_of(r));
      case stage::drain_sent:
        drain_result_ = result_of(r);
        if (!drain_result_.ok()) return finish_with(drain_result_);
        stage_ = stage::polling_vms;
        return with_kept_note(poll_vms(now));
    }
    return finish_with(result_of(r));
  }

  task::step on_timer(task_clock now) override { return poll_vms(now); }

  [[nodiscard]] std::uint64_t background_task() const override {
    return drain_result_.answer ? task_id() : 0;
  }
  [[nodiscard]] std::string background_hint() const override {
    if (!drain_result_.answer) return {};
    const auto id = task_id();
    return id != 0 ? background_task_hint("the drain", id)
                   : "the drain continues: `node undrain " + inv_.args[0] + "` cancels it";
  }

 private:
  enum class stage : std::uint8_t {
    votes,
    initial_vms,
    disks,
    capacity,
    forecast,
    drain_sent,
    polling_vms,
    detached,
    stalled,
    why,
    snapshots,
    done
  };

  /// Returns 0 if the drain has not started yet, or has no task.
  [[nodiscard]] std::uint64_t task_id() const {
    if (!drain_result_.answer || drain_result_.answer->nodes().nodes().empty()) return 0;
    return drain_result_.answer->nodes().nodes(0).drain().index();
  }

  task::step send(const tl::expected<invocation, error>& what, task_clock now) const {
    request_context c;
    c.now_ms = now.wall_ms;
    c.timeout_ms = std::min(until_.left_ms(now), std::uint32_t{5'000});
    auto r = what.and_then([&](const invocation& i) { return i.spec->build(i, c); });
    return send_one(std::move(r));
  }

  /// Checks that the other nodes form a majority, because a drained node is usually powered off
  /// next.
  task::step check_majority(const command_result& r, task_clock now) {
    if (!r.ok()) return finish_with(r);
    for (const auto& m : r.answer->status().members()) {
      if (m.id() != node_ && m.role() != "witness" && m.state() == "ready")
        other_ready_nodes_.insert(m.id());
      if (m.id() == node_) was_draining_ = m.state() == "draining";
    }
    if (inv_.has("--force")) return poll_vms(now);
    std::size_t voters = 0;
    std::size_t left = 0;
    for (const auto& m : r.answer->status().members()) {
      const bool votes = m.role() == "leader" || m.role() == "follower" || m.role() == "witness";
      if (votes) ++voters;
      const bool may_reboot = keeps_replicas_ && m.state() == "draining";
      if (votes && is_healthy_state(m.state()) && m.id() != node_ && !may_reboot) ++left;
    }
    if (voters > 1 && left <= voters / 2)
      return finish_with(make_error(errc::invalid_state,
                                    "without node " + inv_.args[0] + ", only " +
                                        std::to_string(left) + " of " + std::to_string(voters) +
                                        " voting nodes are available, which is not a majority",
                                    "bring the other nodes back first, or add --force"));
    return poll_vms(now);
  }

  task::step poll_vms(task_clock now) {
    if (stage_ == stage::votes) stage_ = stage::initial_vms;
    if (until_.passed(now))
      return finish_with(result_of(make_error(
          errc::timeout, "timed out: " + last_status_,
          task_id() != 0 ? background_hint()
                         : "the drain continues; see `node show " + inv_.args[0] + "`")));
    vms_.emplace(node_id{node_});
    remaining_ = stuck_ = suspended_ = replicas_ = stuck_replicas_ = unreplicated_disks_ =
        replicating_disks_ = starting_ = name_list{};
    capacity_ = capacity_check{};
    vm_failure_.reset();
    return vms_->ask(now, until_.left_ms(now));
  }

  task::step on_list(const reply& r, task_clock now) {
    const bool done = vms_->take(r);
    if (!vms_->page().ok()) {
      if (stage_ == stage::initial_vms) return finish_with(vms_->page());
      return {.what = kind::wait, .wait_ms = drain_poll_ms};  // there may be an election
    }
    for (const auto& vm : vms_->page().answer->vms().vms()) take(vm, now);
    if (!done) return vms_->ask(now, until_.left_ms(now));
    if (keeps_replicas_) return stage_ == stage::initial_vms ? ask_forecast() : check_progress(now);
    stage_ = stage_ == stage::initial_vms ? stage::disks : stage::detached;
    return detached_.ask(inv_, now, until_.left_ms(now));
  }

  task::step on_disks(const reply& r, task_clock now) {
    const bool done = detached_.take(r);
    const bool leaves = stage_ == stage::detached;
    if (!detached_.page().ok()) {
      if (!leaves) return finish_with(detached_.page());
      detached_ = detached_disks{};
      stage_ = stage::polling_vms;
      return {.what = kind::wait, .wait_ms = drain_poll_ms};
    }
    if (other_ready_nodes_.empty())
      detached_.collect_sole_replicas(node_, stuck_, stuck_);
    else
      detached_.collect_sole_replicas(node_, unreplicated_disks_, replicating_disks_);
    if (!done) return detached_.ask(inv_, now, until_.left_ms(now));
    if (leaves) {
      stage_ = stage::polling_vms;
      return check_progress(now);
    }
    if (capacity_.empty()) return begin(now);
    stage_ = stage::capacity;
    return capacity_.ask(until_.left_ms(now));
  }

  task::step on_capacity(const reply& r, task_clock now) {
    if (const auto got = result_of(r);
        stage_ == stage::capacity && !got.ok() && got.failure.code != errc::not_found)
      return finish_with(got);
    if (!capacity_.take(r)) return capacity_.ask(until_.left_ms(now));
    if (stage_ == stage::capacity) return begin(now);
    stage_ = stage::polling_vms;
    return !capacity_.is_stuck() || !replicating_disks_.empty() ? fetch_wait_reasons()
                                                                : finish_blocked(capacity_.text());
  }

  /// Fetches the drain's task to find out why there has been no progress.
  task::step fetch_wait_reasons() {
    stalled_polls_ = 0;
    if (task_id() == 0) return {.what = kind::wait, .wait_ms = drain_poll_ms};
    stage_ = stage::why;
    return poll_task(task_id());
  }

  task::step on_task(const command_result& r) {
    stage_ = stage::polling_vms;
    task::step out{.what = kind::wait, .wait_ms = drain_poll_ms};
    task_has_ended_ = r.failure.code == errc::not_found;
    if (!r.ok() || r.answer->tasks().items().empty()) return out;
    const auto& seen = r.answer->tasks().items(0);
    auto why = waits_text(seen);
    if (is_blocked_by_replicas(seen)) return finish_blocked(why);
    if (why != last_wait_reason_) out.note = last_wait_reason_ = std::move(why);
    return out;
  }

  /// Only the cluster knows whether the node's snapshots have been copied.
  task::step on_snapshots(const command_result& r) {
    const auto is_snapshot = [](const pb::Why& w) {
      return w.code() == pb::Why::WAITS_FOR_SNAPSHOT;
    };
    const bool is_waiting =
        r.ok() ? !r.answer->tasks().items().empty() &&
                     std::ranges::any_of(r.answer->tasks().items(0).waits(), is_snapshot)
               : is_transient_failure(r);
    if (!is_waiting) return fetch_final_node();
    last_status_ = "snapshots are being copied from node " + inv_.args[0];
    return on_task(r);
  }

  /// Ends the wait because the remaining VMs and disks fit on no other node.
  [[nodiscard]] task::step finish_blocked(const std::string& why) {
    if (!inv_.has("--leave"))
      return finish_with(result_of(make_error(
          errc::unplaceable, why,
          "the drain continues: free up capacity, or cancel it with `node undrain " + inv_.args[0] +
              "`; --leave skips VMs and disks that fit on no other node")));
    return fetch_final_node(why);
  }

  /// Fetches the node again for the final output, because the drain command's answer shows the node
  /// before it was emptied.
  [[nodiscard]] task::step fetch_final_node(std::string note = {}) {
    stage_ = stage::done;
    last_note_ = std::move(note);
    pb::Query q;
    q.mutable_node_show()->set_id(node_);
    return send_poll(q);
  }

  [[nodiscard]] task::step on_final_node(const command_result& node) {
    if (node.ok() && node.answer->has_nodes()) drain_result_.answer = node.answer;
    auto out = finish_with(drain_result_);
    out.note = last_note_.empty() && !inv_.has("--leave") ? "node " + inv_.args[0] + " is drained"
                                                          : last_note_;
    return out;
  }

  void take(const pb::Vm& vm, task_clock now) {
    const auto name = shown_name(vm.spec());
    if (vm.node() != node_) {
      if (stage_ == stage::polling_vms && is_still_starting(vm, name, now)) {
        starting_.add(name);
        if (vm.node() == 0) capacity_.add_vm(vm.spec());
      }
      if (keeps_replicas_ || replica_on(vm, node_id{node_}) == nullptr) return;
      const bool can_leave = can_replica_leave(vm);
      (can_leave ? replicas_ : stuck_replicas_).add(name);
      if (can_leave && !has_spare_replicas(vm)) capacity_.add_replica(vm.spec());
      return;
    }
    if (keeps_replicas_ && (!needs_its_host(vm) || staying_.contains(name))) return;
    const bool is_being_deleted = vm.desired() == pb::DESIRED_DELETED || vm.has_test();
    const bool leaves =
        is_being_deleted || keeps_replicas_ ||
        (!other_ready_nodes_.empty() && node_binding_text(vm, limits::level).empty());
    (leaves ? remaining_ : vm.has_suspension() ? suspended_ : stuck_).add(name);
    if (leaves && departures_.size() < items_max)
      departures_.try_emplace(name, vm, !is_failing(vm)).first->second.update_on_source(vm);
    if (leaves && !is_being_deleted) capacity_.add_vm(vm.spec());
  }

  /// Returns true if the VM has left the node and is still starting on another node.
  bool is_still_starting(const pb::Vm& vm, const std::string& name, task_clock now) {
    if (vm.desired() != pb::DESIRED_RUNNING) return false;
    auto known = departures_.find(name);
    if (known == departures_.end()) {
      // The VM left before this command started. Track it only if an earlier drain was under way.
      if (vm.traces().empty() || *vm.traces().rbegin() != node_) return false;
      if (!was_draining_ || departures_.size() >= items_max) return is_starting(vm);
      known = departures_.try_emplace(name, vm, true).first;
    }
    auto& seen = known->second;
    const bool has_booted = !seen.has_migrated_live(vm);
    const bool may_fail_soon =
        has_booted && boots_its_own_system(vm.spec()) && vm.health() != pb::HEALTH_WELL;
    const auto default_ms = may_fail_soon ? default_settle_ms : 0;
    if (seen.has_arrived(vm, now.mono_ms, settle_ms_.value_or(default_ms))) return false;
    if (seen.has_failed() && !vm_failure_)
      vm_failure_ = make_error(errc::invalid_state, name + " is not running" + seen.failure_text(),
                               "the drain continues; `" +
                                   command_about("vm show", vm.spec().tenant(), vm.spec().name()) +
                                   "` shows details");
    return true;
  }

  static bool has_spare_replicas(const pb::Vm& vm) {
    return static_cast<std::uint32_t>(vm.disks(0).copies_size()) > vm.spec().copies();
  }

  /// The replicas of a failed VM do not move. If no other node can take a new replica, the
  /// remaining replicas must be enough.
  [[nodiscard]] bool can_replica_leave(const pb::Vm& vm) const {
    const bool stays_down =
        vm.phase() == pb::PHASE_FAILED && vm.spec().restart().when() == pb::RESTART_NEVER;
    const bool is_idle = vm.desired() == pb::DESIRED_STOPPED || vm.has_suspension();
    if (is_idle ? !can_copy_disks(vm) : stays_down) return false;
    const auto has_none = [&](std::uint64_t n) { return replica_on(vm, node_id{n}) == nullptr; };
    return has_spare_replicas(vm) || std::ranges::any_of(other_ready_nodes_, has_none);
  }

  /// Describes what cannot leave the node, and why. Returns an empty string if everything can
  /// leave.
  [[nodiscard]] std::string stuck_text() const {
    const std::string from = " cannot leave node " + inv_.args[0];
    std::string out;
    if (!stuck_.empty())
      out = stuck_.text() + from +
            (other_ready_nodes_.empty()
                 ? ": no other node is available"
                 : ": pinned to that node, or the only replica of a disk is there and "
                   "cannot be replicated now");
    if (!suspended_.empty())
      out += (out.empty() ? "" : "; ") + suspended_.text() + from +
             " while suspended: run `vm resume NAME` first";
    if (!stuck_replicas_.empty())
      out += (out.empty() ? "disk replicas of " : "; disk replicas of ") + stuck_replicas_.text() +
             from +
             ": the VM has failed, or must first start to create or roll back its disks, or no "
             "other node can store a replica";
    if (const auto full = capacity_.text(); !full.empty()) out += (out.empty() ? "" : "; ") + full;
    return out;
  }

  task::step begin(task_clock now) {
    const auto stays = stuck_text();
    if (!stays.empty() && !inv_.has("--leave"))
      return finish_with(
          make_error(errc::invalid_state, stays,
                     "`vm explain NAME` shows details; --leave drains everything else"));
    if (remaining_.empty()) return send_drain({}, now);
    return ask_forecast();
  }

  task::step ask_forecast() {
    stage_ = stage::forecast;
    pb::Query q;
    q.mutable_cluster_plan()->add_drain(node_);
    q.mutable_cluster_plan()->set_keep_replicas(keeps_replicas_);
    return send_poll(q);
  }

  task::step on_forecast(const command_result& r, task_clock now) {
    auto plan = cold_migrations_text(r);
    if (!keeps_replicas_) return send_drain(plan, now);
    if (!r.ok()) return finish_with(r);
    const auto& forecast = r.answer->forecast();
    const auto stays = staying_vms_text(forecast);
    if (!stays.empty() && !inv_.has("--leave"))
      return finish_with(
          make_error(errc::invalid_state, stays,
                     "stop or migrate these VMs first; --leave lets them shut down with the host"));
    for (const auto& vm : forecast.vms())
      if (vm.what() == pb::Fate::STAYS) staying_.insert(shown_name(vm.tenant(), vm.name()));
    for (const auto& part : {stays, degraded_vms_text(forecast)})
      if (!part.empty()) plan += (plan.empty() ? "" : "; ") + part;
    return send_drain(plan, now);
  }

  [[nodiscard]] task::step with_kept_note(task::step next) const {
    const auto& nodes = drain_result_.answer->nodes().nodes();
    if (keeps_replicas_ && !nodes.empty())
      next.note = "the replicas on node " + inv_.args[0] + " are not rebuilt elsewhere before " +
                  format_utc(nodes[0].awaited_until_ms());
    return next;
  }

  task::step send_drain(const std::string& cold, task_clock now) {
    stage_ = stage::drain_sent;
    auto out = send(inv_, now);
    out.note = stuck_text();
    out.note += (out.note.empty() || cold.empty() ? "" : "; ") + cold;
    return out;
  }

  [[nodiscard]] std::string remaining_text() const {
    std::string out;
    const auto add = [&out](const char* what, const name_list& names) {
      if (!names.empty()) out += (out.empty() ? "" : ", and ") + std::string{what} + names.text();
    };
    add("", remaining_);
    add("", unreplicated_disks_);
    add("", replicating_disks_);
    add("disk replicas of ", replicas_);
    if (!out.empty()) out = "still on node " + inv_.args[0] + ": " + out;
    if (starting_.empty()) return out;
    return out + (out.empty() ? "" : "; ") + "starting on other nodes: " + starting_.text();
  }

  task::step check_progress(task_clock now) {
    if (vm_failure_) return finish_with(*vm_failure_);
    const bool has_remaining =
        !remaining_.empty() || !unreplicated_disks_.empty() || !replicating_disks_.empty();
    if (!has_remaining && starting_.empty() && (replicas_.empty() || !waits_for_replicas_)) {
      if (!waits_for_replicas_ || task_id() == 0) return fetch_final_node();
      stage_ = stage::snapshots;
      return poll_task(task_id());
    }
    task::step out{.what = kind::wait, .wait_ms = drain_poll_ms};
    const auto text = remaining_text();
    if (task_has_ended_ && (has_remaining || !replicas_.empty()))
      return finish_with(make_error(
          errc::cancelled, "the drain was cancelled; " + text,
          "`event list --from " + std::to_string(task_id()) + "` shows who cancelled it"));
    if (text != last_status_) {
      out.note = last_status_ = text;
      stalled_polls_ = 0;
      return out;
    }
    if (++stalled_polls_ < stalled_polls_max) return out;
    if (!capacity_.empty()) {
      stalled_polls_ = 0;
      stage_ = stage::stalled;
      return capacity_.ask(until_.left_ms(now));
    }
    if (!unreplicated_disks_.empty() && remaining_.empty() && replicating_disks_.empty())
      return finish_blocked("no other node can store a replica of " + unreplicated_disks_.text());
    return fetch_wait_reasons();
  }

  const invocation inv_;
  const std::uint32_t timeout_ms_;
  const bool has_strict_timeout_;  // waits only for `timeout_ms_`
  const bool keeps_replicas_;
  const bool waits_for_replicas_;
  std::uint64_t node_ = 0;
  deadline until_;
  stage stage_ = stage::votes;
  std::optional<pages> vms_;
  detached_disks detached_;
  name_list remaining_;  // VMs on the node that can leave
  name_list stuck_;
  name_list suspended_;  // suspended VMs, which cannot leave
  name_list replicas_;   // VMs on other nodes that have a replica on this node
  name_list stuck_replicas_;
  std::optional<std::uint64_t> settle_ms_;  // the value of --settle
  bool was_draining_ = false;
  bool task_has_ended_ = false;                  // before the latest poll
  std::map<std::string, departure> departures_;  // VMs that were on the node and could leave
  std::optional<error> vm_failure_;              // for the first VM that failed after leaving
  name_list starting_;                           // VMs that have left but are not running yet
  name_list unreplicated_disks_;                 // unattached disks with no other replica
  name_list replicating_disks_;                  // unattached disks that are being replicated
  capacity_check capacity_;                      // for the VMs and replicas that must leave
  int stalled_polls_ = 0;                        // consecutive polls without progress
  std::set<std::string> staying_;                // with --keep-replicas: the VMs that cannot leave
  std::set<std::uint64_t> other_ready_nodes_;    // the other nodes that are ready
  std::string last_status_;
  std::string last_wait_reason_;  // the last reported reason why the task is waiting
  std::string last_note_;
  command_result drain_result_;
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

std::string staying_vms_text(const pb::Forecast& forecast) {
  std::map<std::string, name_list> by_reason;
  for (const auto& outcome : forecast.vms())
    if (outcome.what() == pb::Fate::STAYS)
      by_reason[printable(outcome.note())].add(shown_name(outcome.tenant(), outcome.name()));
  std::string out;
  for (const auto& [why, names] : by_reason)
    out += (out.empty() ? "cannot leave: " : "; ") + names.text() + " (" + why + ")";
  return out;
}

std::unique_ptr<procedure> make_drain(const procedure_plan& plan) {
  if (plan.who != caller::person) return nullptr;
  return std::make_unique<drain>(plan, !plan.inv.has("--leave"));
}

std::unique_ptr<procedure> make_drain_before_removal(const procedure_plan& plan) {
  return std::make_unique<drain>(plan, true);
}

}  // namespace blixard::cli

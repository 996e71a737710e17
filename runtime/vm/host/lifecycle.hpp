// A pure state machine that decides when to start, stop, kill and restart one VM.
//
//            ┌──────────────── exited as requested ─────────────┐
//            ▼                                                  │
//   ┌─► absent ── start ──► starting ── up ──► running ⇄ paused ─┴─ stop, restart ─► stopping
//   │     │  └─ delete ─► gone    │               │                                     │
//   │     │                      deadline,       exit, crash                        deadline: kill
//   │  waiting ◄── back-off ──────┴───────────────┤
//   │     └─► gave_up (restarts used up)          └─► finished (clean exit)
//   └── a new generation starts over
//
// The inputs are the desired state, observations and the time. The outputs are actions for vm_entry
// and the state to report. The class never blocks and has no knowledge of processes. Times are
// milliseconds of any monotonic clock. After each input, the caller takes the actions and reports
// the state.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "runtime/describe/reasons.hpp"
#include "runtime/guard/shared/record.hpp"

namespace blixard::vm {

enum class want : std::uint8_t {
  running,
  stopped,
  paused,
  deleted,
  elsewhere,  // assigned to another node: kill it immediately and keep its files
};

/// Which unrequested exits cause a restart.
enum class restart_when : std::uint8_t { failed, always, never };

/// How often and after what delay a VM that exited on its own is restarted (pb::RestartPolicy).
struct restart_policy {
  std::uint32_t max_restarts = 3;
  std::uint64_t backoff_ms = 5000;  // doubled with each failure
  std::uint64_t backoff_max_ms = 300'000;
  restart_when when = restart_when::failed;
  friend bool operator==(const restart_policy&, const restart_policy&) = default;
};

/// The part of the VM's desired state that the lifecycle needs.
struct desired_state {
  want state = want::running;
  std::uint64_t generation = 0;
  std::uint64_t restarts = 0;  // incremented by each `vm restart`
  bool force = false;          // kill instead of shutting down
  /// Time from the shutdown request to the kill; 0 means the node's default.
  std::uint64_t stop_timeout_ms = 0;
  restart_policy policy;
  /// A VM that must start first and is not running yet; empty if there is none.
  std::string waits_for = {};
  bool suspends = false;  // with want::stopped: the guard saves the memory and then stops the VM
  std::uint64_t extra_start_ms = 0;  // added to lifecycle_limits::start_deadline_ms
  bool shuts_down_first = false;     // with want::deleted: unless it is paused or stalled
};

enum class condition : std::uint8_t {
  absent,    // the VM has no processes
  starting,  // the guard or QEMU is starting, or the guest is booting
  running,
  paused,
  stalled,  // paused by an error; a resume is attempted every few seconds
  stopping,
  waiting,          // failed, and waiting for the next attempt
  restart_pending,  // waiting for a restart after an exit that was not a failure
  finished,         // exited cleanly on its own; nothing more to do
  failed,           // failed, and the policy forbids a restart on any node
  gave_up,
  gone,  // the final state; for a deleted VM it follows action::remove
};

enum class action : std::uint8_t {
  start,
  power_down,
  repeat_power_down,  // press the power button again, because a booting guest ignores it
  kill,
  pause,
  resume,
  remove,
};

struct lifecycle_limits {
  std::uint64_t start_deadline_ms = 30'000;
  std::uint64_t stop_deadline_ms = 90'000;
  std::uint64_t kill_again_ms = 5'000;
  std::uint64_t boot_deadline_ms = 120'000;
  std::uint64_t press_every_ms = 5'000;
  std::uint64_t resume_every_ms = 5'000;
  /// How long a stop waits for a guest that an error keeps paused.
  std::uint64_t stalled_stop_ms = 10'000;
  /// Restart delay after a host shutdown signal; the node process exits within it.
  std::uint64_t host_stop_ms = 10'000;
  std::uint64_t waits_for_ms = 300'000;  // longest wait for the VMs that must start first
};

/// Describes how a VM exited.
struct exit_info {
  ended_by by = ended_by::itself;
  std::string reason;
  std::string tail;  // its last output (console or stderr), or empty
  /// A retry on this node cannot succeed, for example because a file is missing.
  bool is_permanent = false;
  bool finished = false;    // it exited cleanly on its own
  bool host_stops = false;  // its guard received SIGTERM, as in a host shutdown
  bool has_memory = false;  // its memory was saved, or could not be loaded; neither is a failure
};

/// A VM that was already running when the node process started.
struct adopted_state {
  condition now = condition::running;  // starting, running or paused
  std::uint64_t restarts = 0;          // desired_state::restarts when the run was started
  std::uint32_t failures = 0;
};

class lifecycle {
 public:
  explicit lifecycle(lifecycle_limits limits) : limits_(limits) {}

  /// Sets the desired state. A generation older than the last one is ignored.
  void set_desired(const desired_state& d, std::uint64_t now_ms);
  /// Sets whether the node holds its lease. No VM is started without it.
  void lease(bool valid, std::uint64_t now_ms);
  /// Takes over a running VM. Precondition: the condition is `absent`.
  void adopt(const adopted_state& found, std::uint64_t now_ms);
  /// Reports progress in preparing the start, such as creating disks. Resets the start deadline.
  void preparing(const std::string& progress_text, std::uint64_t now_ms);
  /// Reports that QEMU responds but the guest is still booting. Starts the boot deadline.
  void booting(std::uint64_t now_ms);
  /// Kills the current run, which is not the desired one, and then starts the VM again.
  void replace(std::uint64_t now_ms);
  /// Reports that the VM is up: its process runs, or QEMU responds and the guest has booted (if
  /// that can be observed).
  void started(std::uint64_t now_ms);
  void paused(std::uint64_t now_ms);
  void resumed(std::uint64_t now_ms);
  /// Reports that the guest cannot continue for now, for example because the host's disk is full.
  /// Such a guest cannot shut down, so a stop kills it unless it soon continues.
  void stalled(const std::string& what, std::uint64_t now_ms);
  /// Reports that the VM is permanently stuck. It is killed, which counts as a failure.
  void broken(const std::string& what, std::uint64_t now_ms);
  /// Reports a failed health check. The VM is shut down, which counts as a failure. Only the time
  /// for which it was healthy in this run can reset the failure count.
  void unhealthy(describe::reason why, std::uint64_t healthy_for_ms, std::uint64_t now_ms);
  /// Sets the reported reason of a VM that is up, such as an unresponsive QEMU or a failed pause or
  /// resume (which is not retried until a new generation). An empty text clears the reason.
  void remark(const std::string& what, std::uint64_t now_ms);
  /// Reports that all processes of the VM have exited.
  void exited(const exit_info& info, std::uint64_t now_ms);
  /// Processes expired deadlines.
  void tick(std::uint64_t now_ms);

  /// Returns the latest time at which tick() must be called, or nullopt if no deadline is set.
  [[nodiscard]] std::optional<std::uint64_t> deadline() const { return deadline_; }
  /// Returns true if only the missing lease keeps the VM from starting.
  [[nodiscard]] bool waits_for_lease() const;
  /// Returns the actions since the last call, in order.
  [[nodiscard]] std::vector<action> take_actions();

  [[nodiscard]] condition now() const noexcept { return condition_; }
  /// Returns true while an error keeps the guest paused, also during a stop.
  [[nodiscard]] bool is_stalled() const noexcept {
    return condition_ == condition::stalled || (condition_ == condition::stopping && stall_);
  }
  [[nodiscard]] bool has_desired_state() const noexcept { return desired_.has_value(); }
  [[nodiscard]] const desired_state& desired() const { return *desired_; }
  [[nodiscard]] const describe::reason& why() const noexcept { return why_; }
  /// Returns why() as a sentence.
  [[nodiscard]] std::string reason() const { return describe::sentence_for(why_); }
  [[nodiscard]] std::uint32_t failures() const noexcept { return failures_; }
  /// Returns the value of desired_state::restarts at the last start.
  [[nodiscard]] std::uint64_t honoured_restarts() const noexcept { return honoured_restarts_; }
  /// Returns the total number of failures.
  [[nodiscard]] std::uint64_t crashes() const noexcept { return crashes_; }

 private:
  void settle(std::uint64_t now_ms);
  bool step(std::uint64_t now_ms);
  bool step_absent(std::uint64_t now_ms);
  [[nodiscard]] bool waits_for_others(std::uint64_t now_ms);
  bool step_up(std::uint64_t now_ms);
  bool step_stalled(std::uint64_t now_ms);
  bool step_stopping(std::uint64_t now_ms);
  bool step_ended();
  void begin_stop(action how, std::uint64_t now_ms);
  void stall_stop(const std::string& what, std::uint64_t now_ms);
  [[nodiscard]] std::uint64_t kill_at_ms() const;
  void enter(condition c) { condition_ = c; }
  void act(action a) { actions_.push_back(a); }
  void ended(const exit_info& info, std::uint64_t now_ms);
  void fail(describe::reason why, bool is_permanent, std::uint64_t now_ms);
  void schedule_restart(describe::reason why, std::uint64_t wait_ms, std::uint64_t now_ms);
  [[nodiscard]] bool is_up() const {
    return condition_ == condition::running || condition_ == condition::paused ||
           condition_ == condition::stalled;
  }
  [[nodiscard]] std::uint64_t stop_timeout_ms() const {
    const bool own = desired_ && desired_->stop_timeout_ms != 0;
    return own ? desired_->stop_timeout_ms : limits_.stop_deadline_ms;
  }
  [[nodiscard]] bool wants_up() const {
    return desired_->state == want::running || desired_->state == want::paused;
  }
  [[nodiscard]] bool wants_removal() const {
    return desired_->state == want::deleted || desired_->state == want::elsewhere;
  }
  [[nodiscard]] bool must_end_at_once() const;

  [[nodiscard]] std::uint64_t start_timeout_ms() const noexcept {
    return limits_.start_deadline_ms + (desired_ ? desired_->extra_start_ms : 0);
  }

  lifecycle_limits limits_;
  std::optional<desired_state> desired_;
  std::optional<exit_info> early_exit_;  // an adopted VM exited before its restart policy was known
  condition condition_ = condition::absent;
  bool booting_ = false;   // while starting: the boot deadline is running
  bool adopting_ = false;  // while starting: the VM was adopted and its state is not known yet
  bool lease_valid_ = true;
  bool outlived_lease_ = false;    // while absent: the VM exited because the lease expired
  bool killed_ = false;            // while stopping: a kill was sent
  bool stop_timed_out_ = false;    // the last stop timed out and became a kill
  bool pause_pending_ = false;     // a pause or resume is in progress or was rejected
  describe::reason stop_failure_;  // while stopping: the failure that caused the stop
  std::uint64_t stop_by_ms_ = 0;   // while stopping: when to kill the VM
  struct stall {
    std::string what;
    std::uint64_t since_ms = 0;
  };
  std::optional<stall> stall_;  // while stopping: the error that keeps the guest paused
  describe::reason why_;
  std::uint32_t failures_ = 0;  // consecutive failures
  std::uint64_t honoured_restarts_ = 0;
  std::uint64_t up_since_ms_ = 0;
  std::uint64_t crashes_ = 0;
  /// While absent: when to stop waiting for other VMs.
  std::optional<std::uint64_t> others_deadline_ms_;
  std::optional<std::uint64_t> deadline_;
  std::vector<action> actions_;
};

}  // namespace blixard::vm

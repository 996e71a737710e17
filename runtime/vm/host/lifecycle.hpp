// What is to be done with one VM: a pure state machine.
//
//            ┌──────────────── exited, asked for ───────────────┐
//            ▼                                                  │
//   ┌─► absent ── start ──► starting ── up ──► running ⇄ paused ─┴─ stop, restart ─► stopping
//   │     │  └─ delete ─► gone    │               │                                     │
//   │     │                      deadline,       exit, crash                        deadline: kill
//   │  waiting ◄── back-off ──────┴───────────────┤
//   │     └─► gave_up (restarts used up)          └─► finished (in good order)
//   └── a new generation starts over
//
// Inputs are what the cluster wants, what was observed and the time; outputs are actions for the
// shell and the report for the cluster. It never waits and does not know about processes. Times are
// milliseconds of any monotonic clock. The shell feeds one input, then takes actions and report.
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
  elsewhere,  // it is not this node's any more: ends at once, and its files stay
};

/// After which ends a VM is started again that nobody has stopped.
enum class restart_when : std::uint8_t { failed, always, never };

/// How often and how late a VM that ended by itself is started again (pb::RestartPolicy).
struct restart_policy {
  std::uint32_t max_restarts = 3;
  std::uint64_t backoff_ms = 5000;  // doubled with each failure
  std::uint64_t backoff_max_ms = 300'000;
  restart_when when = restart_when::failed;
  friend bool operator==(const restart_policy&, const restart_policy&) = default;
};

/// What the cluster wants of the VM.
struct desired_state {
  want state = want::running;
  std::uint64_t generation = 0;
  std::uint64_t restarts = 0;         // grows with each `vm restart`
  bool force = false;                 // stop without asking the guest
  std::uint64_t stop_timeout_ms = 0;  // between asking and killing; 0: the node's default
  restart_policy policy;
  std::string waits_for = {};  // a VM that starts before it, and does not run yet; empty: none
  bool suspends = false;       // with want::stopped: its guard ends it, once its memory is saved
};

enum class condition : std::uint8_t {
  absent,    // nothing of it runs
  starting,  // the guard is on its way, QEMU does not answer yet, or its guest boots
  running,
  paused,
  stalled,  // it stands still though it should run, and is told to go on every few seconds
  stopping,
  waiting,   // for the next try
  detached,  // until it is started again, though it has not failed
  finished,  // by itself and in good order: nothing more to do
  failed,    // and nobody wants it tried again, here or elsewhere
  gave_up,
  gone,  // the end; where it was deleted, after action::remove
};

enum class action : std::uint8_t {
  start,
  power_down,
  ask_again,  // a guest that was still booting has not heard the power button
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
  std::uint64_t go_on_every_ms = 5'000;
  std::uint64_t host_stop_ms = 10'000;   // a daemon that was told to end, too, is gone by then
  std::uint64_t waits_for_ms = 300'000;  // for other VMs, before it starts all the same
};

/// How a VM ended.
struct exit_info {
  ended_by by = ended_by::itself;
  std::string reason;
  std::string tail;         // its last words (console, stderr), or empty
  bool hopeless = false;    // another try here cannot succeed (a file is missing)
  bool finished = false;    // by itself and in good order
  bool host_stops = false;  // its guard was told to end, as all processes of a host that shuts down
  bool has_memory = false;  // that was saved, or could not be loaded: it has not failed
};

/// A VM that was found running when the daemon started.
struct found_state {
  condition now = condition::running;  // starting, running or paused
  std::uint64_t restarts = 0;          // that its start honoured
  std::uint32_t failures = 0;
};

class lifecycle {
 public:
  explicit lifecycle(lifecycle_limits limits) : limits_(limits) {}

  /// A new wish. Older generations than the last are ignored.
  void desire(const desired_state& d, std::uint64_t now_ms);
  /// Whether the node holds its lease: without it nothing is started.
  void lease(bool valid, std::uint64_t now_ms);
  /// Takes over a running VM. Only while absent.
  void adopt(const found_state& found, std::uint64_t now_ms);
  /// Its disks are still being made, and that goes on: the deadline of a start begins anew.
  void prepares(const std::string& how_far, std::uint64_t now_ms);
  /// QEMU answers, its guest is not up yet: the deadline of a boot begins.
  void boots(std::uint64_t now_ms);
  /// What runs is not this VM: it is killed, and the VM started.
  void replace(std::uint64_t now_ms);
  /// The VM is up (the process runs; QEMU answers and the guest, where that can be seen, is up).
  void started(std::uint64_t now_ms);
  void paused(std::uint64_t now_ms);
  void resumed(std::uint64_t now_ms);
  /// It cannot go on for now (the host's disk is full).
  void stalled(const std::string& what, std::uint64_t now_ms);
  /// It is up and will never do anything again: it is killed, and that counts as a failure.
  void broken(const std::string& what, std::uint64_t now_ms);
  /// It runs and fails its health check: it is shut down, and that counts as a failure. Only the
  /// time for which it was well in this run can make up for earlier ones.
  void unhealthy(describe::reason why, std::uint64_t well_for_ms, std::uint64_t now_ms);
  /// Something about a VM that is up: pause or resume did not work (it is not tried again before a
  /// new generation), QEMU does not answer. Empty: all is well again.
  void remark(const std::string& what, std::uint64_t now_ms);
  /// Nothing of the VM is left.
  void exited(const exit_info& info, std::uint64_t now_ms);
  /// Time has passed.
  void tick(std::uint64_t now_ms);

  /// When tick() is needed at the latest; nothing: no deadline is running.
  [[nodiscard]] std::optional<std::uint64_t> deadline() const { return deadline_; }
  /// True while the VM would start if only the node had its lease.
  [[nodiscard]] bool waits_for_lease() const;
  /// Actions since the last call, in order.
  [[nodiscard]] std::vector<action> take_actions();

  [[nodiscard]] condition now() const noexcept { return condition_; }
  [[nodiscard]] bool has_desire() const noexcept { return desired_.has_value(); }
  [[nodiscard]] const desired_state& wish() const { return *desired_; }
  [[nodiscard]] const describe::reason& why() const noexcept { return why_; }
  /// The same as a sentence.
  [[nodiscard]] std::string reason() const { return describe::say(why_); }
  [[nodiscard]] std::uint32_t failures() const noexcept { return failures_; }
  /// Value of `restarts` that the last start honoured.
  [[nodiscard]] std::uint64_t honoured_restarts() const noexcept { return honoured_; }
  /// Exits that nobody asked for, since the beginning.
  [[nodiscard]] std::uint64_t crashes() const noexcept { return crashes_; }

 private:
  void settle(std::uint64_t now_ms);
  bool step(std::uint64_t now_ms);
  bool step_absent(std::uint64_t now_ms);
  [[nodiscard]] bool waits_its_turn(std::uint64_t now_ms);
  bool step_up(std::uint64_t now_ms);
  bool step_stalled(std::uint64_t now_ms);
  bool step_stopping(std::uint64_t now_ms);
  bool step_ended();
  void begin_stop(action how, std::uint64_t now_ms);
  void enter(condition c) { condition_ = c; }
  void act(action a) { actions_.push_back(a); }
  void ended(const exit_info& info, std::uint64_t now_ms);
  void fail(describe::reason why, bool hopeless, std::uint64_t now_ms);
  void rest(describe::reason why, std::uint64_t wait_ms, std::uint64_t now_ms);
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
  [[nodiscard]] bool wants_end() const {
    return desired_->state == want::deleted || desired_->state == want::elsewhere;
  }

  lifecycle_limits limits_;
  std::optional<desired_state> desired_;
  condition condition_ = condition::absent;
  bool booting_ = false;  // while starting
  bool meeting_ = false;  // while starting: it was found, and has not said yet how far it is
  bool lease_valid_ = true;
  bool outlived_lease_ = false;   // while absent: that is why it is
  bool killed_ = false;           // while stopping: kill was sent
  bool overdue_ = false;          // the last stop became a kill because its time was up
  bool asked_ = false;            // pause or resume is under way, or was refused
  describe::reason failing_;      // while stopping: the failure that made us stop it
  std::uint64_t stop_by_ms_ = 0;  // while stopping: then it is killed
  describe::reason why_;
  std::uint32_t failures_ = 0;  // in a row
  std::uint64_t honoured_ = 0;
  std::uint64_t up_since_ms_ = 0;
  std::uint64_t crashes_ = 0;
  std::optional<std::uint64_t> turn_ms_;  // while absent: then it waits for no other VM any more
  std::optional<std::uint64_t> deadline_;
  std::vector<action> actions_;
};

}  // namespace blixard::vm

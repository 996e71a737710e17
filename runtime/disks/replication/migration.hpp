// The state machines of a VM's live migration, one for the source node and one for the target. They
// migrate the running VM, not a disk; they are in this directory because they must stay in step
// with the relay, which replicates the VM's disks.
//
// They decide when memory is sent, when the disks are closed, and where the guest may run. Like the
// relay, they are pure: the owner passes in events and calls take_steps() after each one.
//
//   source:  send ─► (compare) ─► close the disks ─► propose hand_over ──► killed by its node
//                                                         │ the cluster
//   target:  load ────────────────────────────────────────┴─► open the disks ─► resume
//
// QEMU does not prevent a guest from running on both hosts, so these classes must. An attempt is
// identified by the VM's generation and has one memory stream. Every log entry that ends an
// attempt, including the handover, increments the generation, so only the first such entry takes
// effect. Once the source has proposed the handover, it resumes its guest only after a different
// entry has ended the attempt. The target resumes its guest only after the handover.
//
// Under KVM the guest runs while its memory is sent. QEMU pauses it once the rest can be sent in
// switchover_ms(), and throttles it more and more until then. If that does not happen:
//
//   no downtime limit, or urgent   pause the guest after sent_memory_multiple_max
//   the limit may be exceeded      pause the guest once the throttling has failed
//   otherwise                      fail once the throttling has failed, or if QEMU's pause
//                                  reaches the limit
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "messages/ids.hpp"
#include "runtime/disks/replication/decision.hpp"

namespace blixard::replication {

/// An attempt fails if it makes no progress for this long.
inline constexpr std::uint64_t migration_timeout_ms = 60'000;
/// Without a downtime limit, the guest is paused once this multiple of its memory size has been
/// sent.
inline constexpr std::uint64_t sent_memory_multiple_max = 3;
/// QEMU withholds at most this share of a guest's processor time.
inline constexpr std::uint32_t throttle_max_percent = 99;
/// The throttling has failed once this multiple of the memory size has been sent at full throttle.
inline constexpr std::uint64_t throttled_multiple_max = 2;
/// It has also failed, whatever QEMU reports, once this multiple has been sent in total and
/// migration_timeout_ms has passed. QEMU needs about ten passes, and ten seconds, for full
/// throttle.
inline constexpr std::uint64_t total_multiple_max = 30;
/// The share of the downtime limit for the last pass. The rest is for devices and the handover.
inline constexpr std::uint64_t switchover_percent = 70;

/// QEMU's statistics of a transfer.
struct transfer_progress {
  std::uint64_t sent_bytes = 0;
  std::uint64_t total_bytes = 0;  // the memory size; 0 if unknown
  std::uint64_t left_bytes = 0;   // of the current pass
  std::uint32_t rounds = 0;
  std::uint32_t throttle_percent = 0;
};

/// The state of the VM's relay; `none` if the VM has no replicated disks.
enum class disk_status : std::uint8_t {
  none,
  open,    // the relay allows the guest to run
  busy,    // the relay keeps the guest waiting or paused
  closed,  // relay::is_finished() after quiesce()
};

/// A step for the owner to perform. Steps must be performed in order, and each may be repeated.
enum class migration_step : std::uint8_t {
  suppress_pauses,  // call relay::suppress_pauses(true)
  hold_guest,       // send QMP stop; the guest stays paused until release_guest
  // Send QMP migrate. From now until release_guest, never send `cont`, for any reason. Always
  // report QEMU's final status with completed() or failed().
  send,
  cancel,         // send QMP migrate_cancel and close the stream
  compare,        // compare the memory on both hosts, then call compared() or lost()
  close_disks,    // call relay::quiesce
  release_locks,  // unlock the disks, because the target is about to write to them
  open_disks,     // lock the disks if needed, start a new relay and call its decide()
  // The attempt is over on this host. Call relay::suppress_pauses(false), close the stream, and
  // send QMP cont unless something else holds the guest, as the relay does until the disks are
  // open.
  release_guest,
  end,  // kill QEMU, because its memory is out of date
};

/// Why an attempt has failed. It is reported until the cluster increments the generation.
struct migration_failure {
  enum class cause : std::uint8_t { message, stalled, differs, replica_out, downtime };
  std::uint64_t generation = 0;
  cause why = cause::message;
  node_id to;
  std::string message;
  // For cause::downtime: the limit, and the limit that the guest would need. The latter is 0 if
  // only the last pass was too slow, so that another attempt may succeed.
  std::uint64_t max_downtime_ms = 0;
  std::uint64_t needed_downtime_ms = 0;
  friend bool operator==(const migration_failure&, const migration_failure&) = default;
};

/// The source of a live migration. A guard has one for its whole lifetime.
class migration_source {
 public:
  /// Set `pauses_first` for an emulated guest, which loses pages if it runs while its memory is
  /// sent.
  migration_source(node_id self, bool pauses_first) noexcept
      : self_(self), pauses_first_(pauses_first) {}

  /// Passes the VM's location as applied on this node. Older generations are ignored.
  void decide(const vm_location& vm, std::uint64_t now_ms);
  void disks(disk_status now, std::uint64_t now_ms);

  /// Starts an attempt, once there is a stream to a target QEMU that waits for it. Returns false
  /// and does nothing if `generation` is not the requested attempt or was already started.
  [[nodiscard]] bool begin(std::uint64_t generation, std::uint64_t now_ms);
  void sent(const transfer_progress& progress, std::uint64_t now_ms);
  /// These report QEMU's STOP and RESUME events.
  void stopped(std::uint64_t now_ms) noexcept { stopped_ms_ = now_ms; }
  void resumed() noexcept { stopped_ms_ = 0; }
  /// Reports QEMU's final status `completed`: the guest is paused and the target has all its
  /// memory.
  void completed(std::uint64_t now_ms);
  /// Reports any other final status, including after `cancel` or if QEMU refused to start.
  void failed(std::string why, std::uint64_t now_ms);
  /// Reports the result of the memory comparison. `differences` is a description for the user, or
  /// empty if the memory is identical.
  void compared(std::string differences, std::uint64_t now_ms);
  /// Reports that the target or the connection to it is lost. May be called at any time.
  void lost(std::string why, std::uint64_t now_ms);

  void tick(std::uint64_t now_ms);
  /// Returns when tick() must be called next, or nothing if no timer is running.
  [[nodiscard]] std::optional<std::uint64_t> wake_ms() const noexcept;

  [[nodiscard]] std::vector<migration_step> take_steps() noexcept {
    return std::exchange(steps_, {});
  }
  /// Returns the handover proposal, which the caller must resend while it is set. The relay has no
  /// proposal during that time.
  [[nodiscard]] std::optional<proposal> wanted() const;
  /// Returns QEMU's `downtime-limit`. It starts low, so that an idle guest gets a short pause.
  [[nodiscard]] std::uint64_t switchover_ms() const noexcept;
  /// Returns the limit for the transfer in bytes per second, or 0.
  [[nodiscard]] std::uint64_t bandwidth() const noexcept { return vm_.bandwidth; }
  /// The failure to report to the cluster, if any.
  [[nodiscard]] const std::optional<migration_failure>& failure() const noexcept {
    return failure_;
  }
  /// While this is true, the guest's disks, processors and memory must not change, and no snapshot
  /// may be taken.
  [[nodiscard]] bool is_in_progress() const noexcept { return stage_ != stage::idle; }

 private:
  enum class stage : std::uint8_t {
    idle,
    waiting,
    sending,
    comparing,
    closing,
    handing_over,
    ended
  };

  void settle(std::uint64_t now_ms);
  void fail(migration_failure::cause why, std::string message = {});
  void fail_downtime(std::uint64_t needed_ms);
  void limit_transfer(std::uint64_t now_ms);
  [[nodiscard]] bool has_sent(std::uint64_t multiple, std::uint64_t since_bytes = 0) const noexcept;
  [[nodiscard]] std::optional<std::uint64_t> pause_deadline_ms() const noexcept;
  void enter(stage next, std::uint64_t now_ms) noexcept;
  void close(std::uint64_t now_ms);
  void hold();
  void keep_guest_on_source();
  [[nodiscard]] bool is_aborted() const noexcept {
    return failure_ || vm_.generation != attempt_.generation;
  }

  node_id self_;
  bool pauses_first_;
  vm_location vm_;
  vm_location attempt_;  // vm_ when the last attempt began
  disk_status disks_ = disk_status::none;
  stage stage_ = stage::idle;
  bool holds_guest_ = false;
  bool cancelled_ = false;
  transfer_progress progress_;
  std::uint64_t throttled_at_bytes_ = 0;  // bytes sent before full throttle under the current limit
  std::uint64_t dirty_bytes_ = 0;         // the largest pass since then
  std::uint64_t began_ms_ = 0;
  std::uint64_t progress_ms_ = 0;  // the time of the last progress
  std::uint64_t stopped_ms_ = 0;
  std::uint64_t downtime_ms_ = 0;
  std::optional<migration_failure> failure_;
  std::vector<migration_step> steps_;
};

/// The target of a live migration, in a guard whose QEMU waits for the memory of one attempt.
/// Initially the relay is closed and the guest is paused. Produces the steps open_disks,
/// release_guest and end.
class migration_target {
 public:
  migration_target(node_id self, std::uint64_t generation, bool has_disks) noexcept
      : self_(self), generation_(generation), has_disks_(has_disks) {}

  void decide(const vm_location& vm, std::uint64_t now_ms);
  void disks(disk_status now, std::uint64_t now_ms);
  /// Reports that QEMU has loaded all of the memory.
  void loaded(std::uint64_t now_ms);
  /// Reports that QEMU has failed to load the memory.
  void failed();

  [[nodiscard]] std::vector<migration_step> take_steps() noexcept {
    return std::exchange(steps_, {});
  }
  /// The target's share of the downtime, from loaded() to release_guest; nothing until the guest
  /// has resumed. The node does not report the VM's status until then, unless QEMU exits.
  [[nodiscard]] std::optional<std::uint64_t> still_ms() const noexcept { return downtime_ms_; }

 private:
  void settle(std::uint64_t now_ms);

  node_id self_;
  std::uint64_t generation_;
  bool has_disks_;
  vm_location vm_;
  disk_status disks_ = disk_status::closed;
  bool open_requested_ = false;
  bool is_finished_ = false;
  std::optional<std::uint64_t> loaded_ms_;
  std::optional<std::uint64_t> downtime_ms_;
  std::vector<migration_step> steps_;
};

}  // namespace blixard::replication

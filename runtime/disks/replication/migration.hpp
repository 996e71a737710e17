// The two ends of a live move: when memory goes, when the disks are closed, and where the guest may
// run. Pure, as the relay is: what happens is handed in, steps are taken out after each input.
//
//   source:  send ─► (compare) ─► close the disks ─► wish hand_over ──► killed by its node
//                                                         │ the cluster
//   target:  load ────────────────────────────────────────┴─► open the disks ─► go on
//
// QEMU keeps no guest from running twice, so these do. A try is named by the VM's generation, and
// has one stream of memory. The hand-over names it and raises it, as does whatever else ends a try:
// the first of these entries holds. Once the source has wished for the hand-over, its guest goes on
// only after it has seen another one of them. The target's goes on only after that very one.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "messages/ids.hpp"
#include "runtime/disks/replication/decision.hpp"

namespace blixard::replication {

/// A try in which nothing happens for so long has failed.
inline constexpr std::uint64_t move_timeout_ms = 60'000;
/// A guest that changes its memory faster than that is sent is stopped after so many times its
/// size.
inline constexpr std::uint64_t sent_times_max = 3;

/// What the relay says. Of a VM without disks: `none`.
enum class disks_are : std::uint8_t {
  none,
  open,    // it lets the guest run
  busy,    // it has the guest wait, or stand still
  closed,  // relay::is_finished() after rest()
};

/// For whoever owns a mover to do, in this order. Each may come again.
enum class move_step : std::uint8_t {
  spare_guest,  // relay::spare_guest(true)
  hold_guest,   // QMP stop; it stands still until let_go
  // QMP migrate. From here until let_go QEMU is told no `cont`, for whatever cause. Then always
  // QEMU's last word: completed() or failed()
  send,
  cancel,         // QMP migrate_cancel, and the stream is closed
  compare,        // the memory of both sides: then compared(), or lost()
  close_disks,    // relay::rest
  release_locks,  // of the disks' folders: the target is about to write to this copy
  open_disks,     // with their locks, which may have to be claimed: another relay, and decide()
  // The try is over here: relay::spare_guest(false), the stream is closed, and QMP cont unless
  // something else holds the guest, as the relay does until its disks are open
  let_go,
  end,  // QEMU is killed: its memory is worth nothing
};

/// Why a try has failed. It stands until the cluster has raised the generation for it.
struct move_failure {
  enum class cause : std::uint8_t { said, stalled, differs, copy_out };
  std::uint64_t generation = 0;
  cause why = cause::said;
  node_id to;
  std::string said;
  friend bool operator==(const move_failure&, const move_failure&) = default;
};

/// One for the life of a guard.
class move_source {
 public:
  /// `stops_first`: an emulated guest loses pages if its memory moves while it runs.
  move_source(node_id self, bool stops_first) noexcept : self_(self), stops_first_(stops_first) {}

  /// As applied on this node. Older generations than the last are ignored.
  void decide(const vm_location& vm, std::uint64_t now_ms);
  void disks(disks_are now, std::uint64_t now_ms);

  /// There is a stream to a QEMU that waits for the memory of that try. False, and nothing happens:
  /// that is not the try to be made, or it has been made.
  [[nodiscard]] bool begin(std::uint64_t generation, std::uint64_t now_ms);
  /// As QEMU counts them.
  void sent(std::uint64_t bytes, std::uint64_t of_bytes, std::uint64_t now_ms);
  /// QEMU's event STOP.
  void stopped(std::uint64_t now_ms) noexcept { stopped_ms_ = now_ms; }
  /// QEMU's last word: the guest is stopped, and the target has loaded all of it.
  void completed(std::uint64_t now_ms);
  /// The other one: also after `cancel`, and where it has refused to begin.
  void failed(std::string why, std::uint64_t now_ms);
  /// `differences`: for a person; empty: there are none.
  void compared(std::string differences, std::uint64_t now_ms);
  /// The target is gone, or the way there. At any time.
  void lost(std::string why, std::uint64_t now_ms);

  void tick(std::uint64_t now_ms);
  /// When tick() has something to do; none: never.
  [[nodiscard]] std::optional<std::uint64_t> wake_ms() const noexcept;

  [[nodiscard]] std::vector<move_step> take() noexcept { return std::exchange(steps_, {}); }
  /// The hand-over, to be carried to the cluster again and again. The relay has no wish meanwhile.
  [[nodiscard]] std::optional<wish> wanted() const;
  /// To be reported.
  [[nodiscard]] const std::optional<move_failure>& failure() const noexcept { return failure_; }
  /// Meanwhile the guest gets no other disks, processors or memory, and no snapshot is taken.
  [[nodiscard]] bool is_under_way() const noexcept { return at_ != stage::idle; }

 private:
  enum class stage : std::uint8_t { idle, waits, sends, compares, closes, hands_over, ended };

  void settle(std::uint64_t now_ms);
  void fail(move_failure::cause why, std::string said = {});
  void enter(stage next, std::uint64_t now_ms) noexcept;
  void close(std::uint64_t now_ms);
  void hold();
  void stay();
  [[nodiscard]] bool is_off() const noexcept {
    return failure_ || vm_.generation != try_.generation;
  }

  node_id self_;
  bool stops_first_;
  vm_location vm_;
  vm_location try_;  // as the last one began
  disks_are disks_ = disks_are::none;
  stage at_ = stage::idle;
  bool holds_ = false;
  bool cancelled_ = false;
  std::uint64_t sent_bytes_ = 0;
  std::uint64_t moved_ms_ = 0;  // when something has happened last
  std::uint64_t stopped_ms_ = 0;
  std::uint64_t still_ms_ = 0;
  std::optional<move_failure> failure_;
  std::vector<move_step> steps_;
};

/// Of a guard whose QEMU waits for the memory of one try. Its relay begins closed, and its guest
/// held. Steps: open_disks, let_go, end.
class move_target {
 public:
  move_target(node_id self, std::uint64_t generation, bool has_disks) noexcept
      : self_(self), generation_(generation), has_disks_(has_disks) {}

  void decide(const vm_location& vm, std::uint64_t now_ms);
  void disks(disks_are now, std::uint64_t now_ms);
  /// QEMU has all of the memory.
  void loaded(std::uint64_t now_ms);
  /// It has not, and will not.
  void failed();

  [[nodiscard]] std::vector<move_step> take() noexcept { return std::exchange(steps_, {}); }
  /// From loaded() to let_go; none: the guest has not gone on. Until it has, or QEMU has ended, the
  /// node reports nothing of the VM.
  [[nodiscard]] std::optional<std::uint64_t> still_ms() const noexcept { return still_ms_; }

 private:
  void settle(std::uint64_t now_ms);

  node_id self_;
  std::uint64_t generation_;
  bool has_disks_;
  vm_location vm_;
  disks_are disks_ = disks_are::closed;
  bool opens_ = false;
  bool is_over_ = false;
  std::optional<std::uint64_t> loaded_ms_;
  std::optional<std::uint64_t> still_ms_;
  std::vector<move_step> steps_;
};

}  // namespace blixard::replication

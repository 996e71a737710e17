// A pure state machine that derives a VM's health from the results of its checks.
//
//   starting ── a check passes ──► healthy ── `threshold` fail in a row ──► unhealthy
//       │                             ▲                                         │
//       │                             └─ as many pass in a row, after a delay ──┤
//       └─────────────────────── the boot time has expired ─────────────────────┘
//
// A failed check is ignored if the guest or its node was paused during the check, and that time
// does not count as boot time. The delay doubles with each relapse, so a flapping guest settles at
// two changes per five minutes at most.
#pragma once

#include <cstdint>

#include "messages/schema/guest.pb.h"
#include "messages/schema/reasons.pb.h"

namespace blixard::vm {

struct health_rules {
  std::uint64_t interval_ms = 0;
  std::uint64_t timeout_ms = 0;
  std::uint32_t threshold = 0;
  std::uint64_t boot_ms = 0;
};
[[nodiscard]] health_rules rules_of(pb::HealthCheck check);

class health_tracker {
 public:
  /// The check interval until the VM first becomes healthy. Short, because a client may be waiting.
  static constexpr std::uint64_t starting_every_ms = 1000;
  /// If the VM is still starting after this time, why() is set once to the cause.
  static constexpr std::uint64_t report_cause_after_ms = 30'000;
  static constexpr std::uint64_t pause_max_ms = 300'000;

  /// `first` is HEALTH_STARTING for a booting guest, HEALTH_WELL for a guest that is known to be
  /// healthy, and HEALTH_UNKNOWN if the check was added while the guest was running.
  health_tracker(health_rules rules, pb::Health first, std::uint64_t now_ms);

  void set_rules(health_rules rules) noexcept { rules_ = rules; }

  /// Starts a check. Finish it with one of the next four functions.
  void begin_check() noexcept { ignore_failure_ = false; }
  void passed(std::uint64_t now_ms);
  void failed(const pb::Why& cause, std::uint64_t now_ms);
  /// The check was inconclusive, for example because the agent was busy or the node had no socket.
  void inconclusive(std::uint64_t now_ms);
  /// This node cannot check this VM at all.
  void cannot_check(const pb::Why& why, std::uint64_t now_ms);

  /// Records that the guest or its node was paused for a while.
  void paused(std::uint64_t now_ms) noexcept;
  /// Records a reboot. Only a healthy guest gets new boot time; any other may be in a reboot loop.
  void on_reboot(std::uint64_t now_ms);

  [[nodiscard]] std::uint64_t next_check_ms() const noexcept { return last_ms_ + wait_ms(); }
  [[nodiscard]] const health_rules& rules() const noexcept { return rules_; }
  [[nodiscard]] pb::Health health() const noexcept { return health_; }
  /// Returns why the VM is not healthy. Changes only with health(), and once at
  /// report_cause_after_ms.
  [[nodiscard]] const pb::Why& why() const noexcept { return why_; }
  /// For an unhealthy VM, returns how long it was healthy before.
  [[nodiscard]] std::uint64_t was_healthy_ms() const noexcept { return was_healthy_ms_; }

 private:
  [[nodiscard]] std::uint64_t wait_ms() const noexcept;
  void on_failure_while_starting(const pb::Why& cause, std::uint64_t took_ms, std::uint64_t now_ms);
  void set_health(pb::Health health, pb::Why why, std::uint64_t now_ms);

  health_rules rules_;
  pb::Health health_;
  pb::Why why_;
  std::uint64_t since_ms_;              // when health_ last changed
  std::uint64_t last_ms_;               // when the last check finished
  bool has_result_ = false;             // at least one check has finished
  bool ignore_failure_ = false;         // a failure of the current check is ignored
  std::uint32_t contrary_results_ = 0;  // consecutive results that contradict health_
  std::uint64_t booted_ms_ = 0;
  std::uint64_t was_healthy_ms_ = 0;
  std::uint64_t recovery_delay_ms_ = 0;  // minimum time for which the VM stays unhealthy
};

}  // namespace blixard::vm

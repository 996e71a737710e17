// Whether a VM is well, from the results of its checks: a pure state machine.
//
//   starting ── a check passes ──► well ── `threshold` fail in a row ──► unwell
//       │                           ▲                                      │
//       │                           └─ as many pass in a row, after a pause┤
//       └─────────────── its time to boot is used up ──────────────────────┘
//
// A guest is blamed only for what it could help: a check during which the guest or its node stood
// still does not count, nor does that time count as time to boot. The pause doubles with each
// relapse, so a guest that flaps causes two changes in five minutes at most.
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

class health_judge {
 public:
  /// Between checks of a VM that has not been well yet: somebody may wait for it.
  static constexpr std::uint64_t starting_every_ms = 1000;
  /// Then it is said once what keeps such a VM from being well.
  static constexpr std::uint64_t explains_after_ms = 30'000;
  static constexpr std::uint64_t pause_max_ms = 300'000;

  /// `first`: HEALTH_STARTING of a guest that boots, HEALTH_WELL of one that is known to be,
  /// HEALTH_UNKNOWN of one that gets the check while it runs.
  health_judge(health_rules rules, pb::Health first, std::uint64_t now_ms);

  void follow(health_rules rules) noexcept { rules_ = rules; }

  /// A check begins. One of the next four ends it.
  void asks() noexcept { excused_ = false; }
  void passed(std::uint64_t now_ms);
  void failed(const pb::Why& cause, std::uint64_t now_ms);
  /// It says nothing about the guest: others kept its agent busy, the node had no socket.
  void was_void(std::uint64_t now_ms);
  /// This node cannot check this VM at all.
  void is_impossible(const pb::Why& why, std::uint64_t now_ms);

  /// The guest, or its node, has not run for a while.
  void paused(std::uint64_t now_ms) noexcept;
  /// The guest boots again. Only one that was well gets time for that: another may do nothing else.
  void reboots(std::uint64_t now_ms);

  [[nodiscard]] std::uint64_t next_check_ms() const noexcept { return last_ms_ + wait_ms(); }
  [[nodiscard]] const health_rules& rules() const noexcept { return rules_; }
  [[nodiscard]] pb::Health health() const noexcept { return health_; }
  /// Why it is not well. The same for as long as health() is, but for explains_after_ms.
  [[nodiscard]] const pb::Why& why() const noexcept { return why_; }
  /// Of one that is unwell: how long it was well before.
  [[nodiscard]] std::uint64_t was_well_ms() const noexcept { return was_well_ms_; }

 private:
  [[nodiscard]] std::uint64_t wait_ms() const noexcept;
  void fails_to_start(const pb::Why& cause, std::uint64_t took_ms, std::uint64_t now_ms);
  void become(pb::Health health, pb::Why why, std::uint64_t now_ms);

  health_rules rules_;
  pb::Health health_;
  pb::Why why_;
  std::uint64_t since_ms_;      // that it has this health
  std::uint64_t last_ms_;       // when the last check ended
  bool has_result_ = false;     // of any check
  bool excused_ = false;        // the check that is under way
  std::uint32_t in_a_row_ = 0;  // results that speak against its health
  std::uint64_t booted_ms_ = 0;
  std::uint64_t was_well_ms_ = 0;
  std::uint64_t pause_ms_ = 0;  // for which it stays unwell
};

}  // namespace blixard::vm

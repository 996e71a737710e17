// The true time of the seeds that have wall clocks, in which a day lasts two seconds. It checks
// that the trash keeps each VM for its whole time, and counts the work that wrong clocks cause.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "messages/entry.hpp"
#include "runtime/consensus/member/running_clock.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::sim {

class clock_model {
 public:
  static constexpr std::int64_t start_ms = 1'800'000'000'000;
  [[nodiscard]] static std::int64_t elapsed_ms(std::uint64_t now_ns) noexcept {
    return static_cast<std::int64_t>(now_ns / 1000 * 432 / 10);
  }

  void leads_with(const consensus::running_clock& clock) {
    epochs_[clock.epoch] = clock.at_boot_ms;
  }
  /// Called when any node has applied an entry; only the first call per index counts. Throws
  /// `failure` on a violation.
  void applied(const entry& e, const pb::Answer& answer, const state::machine& after);

  /// Steps of the time, rewinds of schedules, and handovers because of a clock.
  std::uint64_t corrections = 0;

 private:
  log_index last_;
  std::int64_t offset_ms_ = 0;
  std::map<std::uint64_t, std::int64_t> epochs_;
  std::map<std::string, std::int64_t> kept_until_ms_;  // in elapsed time, by the key in the trash
};

}  // namespace blixard::sim

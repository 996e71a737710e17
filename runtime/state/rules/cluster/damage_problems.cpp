// Finds the disks that are damaged, or were (problems.hpp).
#include "runtime/state/rules/cluster/problem_search.hpp"

namespace blixard::state {

/// Repaired damage is a problem for a day, because the drive that caused it is still in use.
void problem_search::check_damage(const char* noun, const subject& about, bool differs,
                                  const pb::Verified& found) {
  constexpr std::int64_t listed_ms = 86'400'000;
  if (!differs && (found.repaired_ms() == 0 || now_ms_ - found.repaired_ms() >= listed_ms)) return;
  add(alert_kinds::disk_damaged, "damage/" + about.tenant + "/" + about.name, about,
      noun + about.text() +
          (differs ? " has replicas that differ or cannot be read"
                   : " had damage in a replica, which was repaired"),
      {advice_of({differs ? run_step({"disk", "verify", about.text(), "--repair"})
                          : manual_step(pb::Advice::CHECK_DRIVE)})});
}

}  // namespace blixard::state

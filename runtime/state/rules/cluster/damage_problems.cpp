// Finds the disks that are damaged, or were (problems.hpp).
#include <algorithm>

#include "runtime/describe/repair_advice.hpp"
#include "runtime/state/rules/cluster/problem_search.hpp"

namespace blixard::state {

/// Repaired damage is a problem for a day, because the drive that caused it is still in use.
void problem_search::check_damage(const char* noun, const subject& about, bool differs,
                                  const pb::Vm& vm) {
  const auto is_recent = [this](std::int64_t time_ms) {
    constexpr std::int64_t listed_ms = 86'400'000;
    return time_ms != 0 && now_ms_ - time_ms < listed_ms;
  };
  const auto report = [&](const char* what, const advice_list& ways) {
    add(alert_kinds::disk_damaged, "damage/" + about.tenant + "/" + about.name, about,
        noun + about.text() + what, ways);
  };
  if (differs) {
    const auto found = std::ranges::find_if(vm.disks(), &pb::Disk::differs);
    const auto& disk = found != vm.disks().end() ? *found : vm.disks(0);
    const bool has_guest =
        vm.desired() == pb::DESIRED_RUNNING || vm.desired() == pb::DESIRED_PAUSED;
    return report(" has replicas that differ or cannot be read",
                  describe::repair_advice(
                      {disk, vm.verified(), about.text(), has_guest ? about.text() : ""}, names_));
  }
  const bool has_unsaved = std::ranges::any_of(vm.disks(), [&](const pb::Disk& disk) {
    return std::ranges::any_of(disk.saved(), [&](const pb::SavedBlocks& set) {
      return set.unsaved() != 0 && is_recent(set.time_ms());
    });
  });
  if (has_unsaved || is_recent(vm.verified().repaired_ms()))
    report(has_unsaved ? " had more blocks overwritten than could be saved"
                       : " had damage in a replica, which was repaired",
           {advice_of({manual_step(pb::Advice::CHECK_DRIVE)})});
}

}  // namespace blixard::state

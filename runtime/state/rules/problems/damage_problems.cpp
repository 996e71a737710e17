// Finds the disks that are damaged, were damaged, or have not been verified (problems.hpp).
#include <algorithm>

#include "messages/domain/idle_disks.hpp"
#include "runtime/describe/repair_advice.hpp"
#include "runtime/state/core/usability.hpp"
#include "runtime/state/rules/cluster/problem_search.hpp"
#include "runtime/state/rules/data/verify.hpp"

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
    constexpr const char* differ = " has replicas that differ or cannot be read";
    std::vector<std::uint64_t> unusable;
    for (const auto& c : disk.copies())
      if (!is_readable(usability_of(nodes_, vm, node_id{c.node()}))) unusable.push_back(c.node());
    if (!has_replicas_to_compare(nodes_, vm) || vm.move_to() != 0 || disk.has_rollback()) {
      auto ways = ways_back(vm, false);
      ways.push_back(
          advice_of({inspect_step({"disk", "show", about.text()})}, "until they can be compared"));
      return report(differ, ways);
    }
    const bool has_guest =
        vm.id() != 0 && (vm.desired() == pb::DESIRED_RUNNING || vm.desired() == pb::DESIRED_PAUSED);
    return report(differ, describe::repair_advice({disk, vm.verified(), about.text(),
                                                   has_guest ? about.text() : "", unusable},
                                                  names_));
  }
  const bool has_unsaved = std::ranges::any_of(vm.disks(), [&](const pb::Disk& disk) {
    return std::ranges::any_of(disk.saved(), [&](const pb::SavedBlocks& set) {
      return set.unsaved() != 0 && is_recent(set.time_ms());
    });
  });
  if (has_unsaved || is_recent(vm.verified().repaired_ms()) ||
      std::ranges::any_of(vm.disks(), is_recent, &pb::Disk::damage_reported_ms))
    report(has_unsaved ? " had more blocks overwritten than could be saved"
                       : " had damage in a replica, which was repaired",
           {advice_of({manual_step(pb::Advice::CHECK_DRIVE)})});
}

/// `disk undo` can read its source only while that exists and no guest uses it.
void problem_search::check_undo(const pb::Disk& disk, const subject& about) {
  if (disk.undone_from().empty()) return;
  bool has_source = false;
  advice_list ways;
  in_.disks.items().for_each([&](const disk_table::item& i) {
    has_source = has_source || i.message->disk().id() == disk.undone_from();
  });
  in_.vms.for_each([&](const vm_ptr& vm) {
    if (std::ranges::count(vm->disks(), disk.undone_from(), &pb::Disk::id) == 0) return;
    has_source = has_idle_disks(*vm, nodes_.level);
    ways.push_back(
        advice_of({run_step({"vm", "stop", subject{about.tenant, vm->spec().name()}.text()})}));
  });
  if (has_source) return;
  const char* why = ways.empty() ? "has been deleted" : "is in use";
  ways.push_back(advice_of({run_step({"disk", "delete", about.text()})}, "to give it up"));
  add(alert_kinds::disk_damaged, "undo/" + about.tenant + "/" + about.name, about,
      "disk " + about.text() + " is incomplete: the disk that it is copied from " + why, ways);
}

void problem_search::note_unverified(const subject& about, std::string_view why) {
  if (why.empty()) return;
  const auto entry = unverified_.try_emplace(about.tenant, unverified_disks{{}, about.text(), why});
  entry.first->second.names.add(about.text());
}

/// A tenant has one problem, because verifications take turns and so fall behind together.
void problem_search::report_unverified() {
  for (const auto& [tenant, disks] : unverified_)
    add(alert_kinds::disk_unverified, "unverified/" + tenant, {tenant},
        {"the verification of " + disks.names.text() + " is overdue: " + disks.first + " " +
             std::string{disks.why},
         "remove the cause, then run `disk verify " + disks.first + "`",
         {"disk", "verify", disks.first}});
}

}  // namespace blixard::state

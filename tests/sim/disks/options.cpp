#include "tests/sim/disks/options.hpp"

#include <algorithm>

namespace blixard::sim::disks {
namespace {

constexpr std::array<std::string_view, fault_count> faults{
    "daemon_killed", "host_killed",  "power_lost",   "suspended",    "cut_off",
    "put_back",      "disk_error",   "slow_disk",    "guest_killed", "moved",
    "replaced",      "refitted",     "cluster_lost", "verified",     "rotted",
    "moved_live",    "told_to_stay", "lags",         "drive_dies",   "drive_hangs",
    "drive_full",    "sync_fails",   "bad_block",    "write_lost",   "truncated"};

constexpr std::array<std::string_view, mutant_count> mutants{"none",
                                                             "copy_is_original",
                                                             "old_writer_stays",
                                                             "old_writer_starts",
                                                             "lease_outlived",
                                                             "started_early",
                                                             "back_after_use",
                                                             "started_while_moving",
                                                             "mark_before_sync",
                                                             "mark_passes_writes",
                                                             "one_sided_changes",
                                                             "checksums_outlive_writes",
                                                             "flush_passes_writes"};

constexpr std::array<std::string_view, replication_bug_count> bugs{
    "none",
    "lost_is_out",
    "proposed_is_decided",
    "in_sync_proposal_is_void",
    "unsynced_forgotten",
    "unanswered_forgotten",
    "flush_covers_later_writes",
    "flush_shared_too_early",
    "silence_ignored",
    "late_out_of_order",
    "late_without_end",
    "late_is_closed",
    "claim_believed",
    "compare_skipped",
    "compared_in_cache",
    "compared_at_once",
    "rewrite_undecided",
    "no_pause",
    "remembered_too_late",
    "pause_while_held",
    "never_slower",
    "write_overtakes_copy",
    "copy_overtakes_write",
    "forwarded_is_synced",
    "written_before_intent",
    "intents_cleared_early",
    "intents_ignored",
    "marked_out_of_date",
    "begins_undecided",
    "any_opener",
    "old_file_starts",
    "first_is_newest",
    "killed_is_closed",
    "not_stamped",
    "rests_while_it_runs",
    "verified_while_it_runs",
    "verified_while_late",
    "verify_repairs",
    "shortened_starts",
    "fails_over_while_it_runs",
    "fails_over_while_late",
    "never_fails_over",
    "diskless_undecided",
    "basis_on_dead_drive",
    "repairs_from_stale",
    "repairs_while_it_runs",
    "differences_forgotten",
    "pool_ignored",
    "failing_is_kept",
    "spoils_before_reading",
    "copies_unchecked",
    "doubts_not_saved",
    "verdict_ignored",
    "majority_ignored",
    "related_replicas_vote",
    "dropped_unread",
    "healthy_disks_reset",
    "lost_drive_ignored",
    "kept_copy_overwritten",
    "deleted_before_rollback",
    "any_generation",
    "open_keeps_replicas",
    "stamps_compete",
    "place_keeps_generation",
    "handed_over_early",
    "handed_over_open",
    "closed_while_it_may_run",
    "handed_to_old_replica",
    "handed_over_late",
    "source_resumes_early",
    "source_of_another_stay",
    "source_keeps_locks",
    "resumes_unopened",
    "any_memory_resumes",
    "pauses_despite_limit",
    "last_pass_unbounded",
    "drain_gives_up",
    "gives_up_unthrottled",
    "detached_any_generation",
    "detached_unstamped",
};

}  // namespace

std::string_view to_string(fault f) noexcept { return faults[static_cast<std::size_t>(f)]; }

std::vector<std::string_view> injectable_bugs() {
  std::vector<std::string_view> all{mutants.begin() + 1, mutants.end()};
  if (bugs_can_be_injected) all.insert(all.end(), bugs.begin() + 1, bugs.end());
  return all;
}

bool inject_by_name(options& o, std::string_view name) {
  const auto around = std::ranges::find(mutants, name);
  const auto inside = std::ranges::find(bugs, name);
  if (around != mutants.end())
    o.environment_bug = static_cast<mutant>(around - mutants.begin());
  else if (inside != bugs.end() && bugs_can_be_injected)
    o.decisions = static_cast<replication_bug>(inside - bugs.begin());
  else
    return false;
  return true;
}

bool leave_out(options& o, std::string_view name) {
  const auto it = std::ranges::find(faults, name);
  if (it == faults.end()) return false;
  o.without[static_cast<std::size_t>(it - faults.begin())] = true;
  return true;
}

std::string_view injected_in(const options& o) noexcept {
  if (o.environment_bug != mutant::none)
    return mutants[static_cast<std::size_t>(o.environment_bug)];
  if (o.decisions != replication_bug::none) return bugs[static_cast<std::size_t>(o.decisions)];
  return {};
}

std::string replay_command(const options& o) {
  std::string command = "blixard-disks-sim --seed " + std::to_string(o.seed) + " --faults " +
                        std::to_string(o.faults);
  for (std::size_t i = 0; i < fault_count; ++i)
    if (o.without[i]) command += " --without " + std::string{faults[i]};
  if (o.verifies) command += " --verify";
  if (o.moves) command += " --moves";
  if (o.drives) command += " --drives";
  if (o.marks) command += " --marks";
  if (const auto name = injected_in(o); !name.empty()) command += " --mutant " + std::string{name};
  return command;
}

}  // namespace blixard::sim::disks

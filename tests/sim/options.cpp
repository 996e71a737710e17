#include "tests/sim/options.hpp"

#include <algorithm>
#include <cstdio>
#include <cstdlib>

namespace blixard::sim {
namespace {

struct fault_default {
  std::string_view name;
  ppm usual;
};

constexpr std::array<fault_default, fault_count> fault_defaults{{{"loss", 20'000},
                                                                 {"duplicate", 20'000},
                                                                 {"delay", 20'000},
                                                                 {"partition", 15'000},
                                                                 {"oneway", 15'000},
                                                                 {"ring", 8'000},
                                                                 {"bridge", 8'000},
                                                                 {"flapping", 8'000},
                                                                 {"crash", 8'000},
                                                                 {"torn", 500'000},
                                                                 {"power_call", 4'000},
                                                                 {"kill", 8'000},
                                                                 {"power_cut", 3'000},
                                                                 {"pause", 10'000},
                                                                 {"slow_disk", 50'000},
                                                                 {"sync_error", 4'000},
                                                                 {"disk_full", 4'000},
                                                                 {"rot_log", 5'000},
                                                                 {"rot_snapshot", 5'000},
                                                                 {"lost_write", 5'000},
                                                                 {"misdirected", 5'000},
                                                                 {"membership", 20'000},
                                                                 {"transfer", 15'000},
                                                                 {"drift", 500'000},
                                                                 {"clock_jump", 10'000},
                                                                 {"lease_reads", 500'000},
                                                                 {"ranks", 250'000},
                                                                 {"reorder", 20'000},
                                                                 {"stall", 10'000},
                                                                 {"short_reign", 350'000},
                                                                 {"split_change", 300'000},
                                                                 {"snapshots", 600'000},
                                                                 {"chunk_loss", 50'000},
                                                                 {"lease_edge", 30'000},
                                                                 {"lost_disk", 8'000},
                                                                 {"witnesses", 300'000},
                                                                 {"chunk_stop", 12'000},
                                                                 {"comeback", 10'000},
                                                                 {"planned_stop", 8'000},
                                                                 {"old_copy", 0},
                                                                 {"all_copies", 0},
                                                                 {"recover", 0},
                                                                 {"restore", 0},
                                                                 {"moved", 0},
                                                                 {"all_moved", 0},
                                                                 {"update", 0},
                                                                 {"failover", 0},
                                                                 {"returned_to", 0},
                                                                 {"rights", 0},
                                                                 {"tasks", 0},
                                                                 {"policies", 0},
                                                                 {"suspends", 0},
                                                                 {"jobs", 0},
                                                                 {"hardware", 0},
                                                                 {"wrong_clock", 0}}};

constexpr std::array<std::string_view, mutant_count> mutants{
    "none",
    "retry_without_session",
    "empty_disk_votes",
    "removed_id_is_new",
    "end_unheard",
    "absent_know_all",
    "own_commands_unsigned",
    "task_begun_twice",
    "image_without_task",
    "memory_used_twice",
    "gone_too_early",
    "election_ignores_syncs",
    "lease_waits_for_drive",
    "hung_node_keeps_lease",
    "slow_drive_unreported",
    "idle_drive_unprobed",
    "drop_not_delayed",
    "stranded_node_is_silent",
    "paths_unreported",
};

constexpr std::array<std::string_view, bug_count> bugs{
    "none",
    "vote_request_not_gated",
    "vote_not_gated",
    "two_votes_per_term",
    "election_restriction",
    "term_not_persisted",
    "damaged_node_votes",
    "campaign_guard",
    "vote_by_one_side",
    "old_term_committed",
    "commit_by_one_side",
    "own_log_not_gated",
    "heartbeat_commit",
    "stale_append_truncates",
    "persist_aba",
    "change_while_pending",
    "read_without_quorum",
    "read_before_commit",
    "read_by_old_answers",
    "lease_without_drift",
    "lease_after_transfer",
    "ack_before_sync",
    "vote_not_synced",
    "snapshot_without_dir_sync",
    "refused_segment_forgotten",
    "reorder_applied",
    "read_misses_answered_puts",
    "skip_after_install",
    "sessions_lost",
    "applied_twice",
    "leases_forgotten",
    "long_lease_forgotten",
    "lowered_lease_forgotten",
    "lease_from_arrival",
    "condemned_gets_lease",
    "other_disk_takes_over",
    "lease_despite_unknown_vms",
    "stay_keeps_its_number",
    "placed_by_id",
    "capacity_given_twice",
    "drain_ends_early",
    "drain_without_bound",
    "drain_asks_once",
    "forecast_ignores_paths",
    "chunk_of_another",
    "chunk_behind_a_gap",
    "incoming_unchecked",
    "leader_unknown",
    "repair_forgotten",
    "repair_by_old_append",
    "copy_is_original",
    "majority_of_copies",
    "witness_has_data",
    "witness_leads",
    "gate_ignored",
    "hard_state_not_written",
    "ack_before_commit",
    "fail_when_unknown",
    "lease_without_quorum",
    "lease_without_margin",
    "everybody_votes",
    "removal_reported_by_one",
    "disk_binds_nobody",
    "lost_disk_comes_back",
    "discard_keeps_memory",
    "expires_by_calendar",
    "stamped_by_proposer",
    "leader_trusts_its_clock",
    "schedule_never_rewinds",
    "hands_over_to_any_clock",
    "old_limit_counts",
    "trash_keeps_nothing",
    "trash_outlives_files",
};

constexpr std::array<std::string_view, recovery_bug_count> recovery_bugs{
    "none",
    "unknown_peers_accepted",
    "new_cluster_keeps_id",
    "former_leases_forgotten",
    "unknown_leases_forgotten",
    "vm_numbers_again",
    "numbers_by_state",
    "witness_beside_one",
    "recovers_committed_only",
    "moved_peer_unheard",
    "ack_newest_sequence",
    "restart_forgets_vote",
    "restart_loses_tail",
};

constexpr std::array<std::string_view, access_bug_count> access_bugs{
    "none",
    "revoked_token_counts",
    "empty_row_is_anybody",
    "permissions_of_last_caller",
    "checked_before_repeat",
    "who_in_fingerprint",
    "repeat_by_any_name",
    "caller_not_in_snapshot",
    "event_for_repeat",
    "events_not_in_backup",
    "page_ends_in_entry",
    "token_used_twice",
    "token_never_expires",
    "claim_gives_new_id",
    "id_given_again",
};

constexpr std::array<std::string_view, policy_bug_count> policy_bugs{
    "none",           "two_runs_of_a_vm", "old_attempt_counts",   "run_outlives_its_node",
    "date_due_twice", "lost_run_is_done", "cover_outlives_label", "backup_of_old_replica",
};

}  // namespace

std::string_view to_string(fault f) noexcept {
  return fault_defaults[static_cast<std::size_t>(f)].name;
}

std::vector<std::string_view> injectable_bugs() {
  std::vector<std::string_view> all{mutants.begin() + 1, mutants.end()};
  if (!bugs_can_be_injected) return all;
  all.insert(all.end(), bugs.begin() + 1, bugs.end());
  all.insert(all.end(), recovery_bugs.begin() + 1, recovery_bugs.end());
  all.insert(all.end(), access_bugs.begin() + 1, access_bugs.end());
  all.insert(all.end(), policy_bugs.begin() + 1, policy_bugs.end());
  return all;
}

bool inject_by_name(options& o, std::string_view name) {
  const auto driver = std::ranges::find(mutants, name);
  const auto core = std::ranges::find(bugs, name);
  const auto recovery = std::ranges::find(recovery_bugs, name);
  const auto permissions = std::ranges::find(access_bugs, name);
  const auto policies = std::ranges::find(policy_bugs, name);
  if (driver != mutants.end())
    o.driver_bug = static_cast<mutant>(driver - mutants.begin());
  else if (core != bugs.end() && bugs_can_be_injected)
    o.core_bug = static_cast<bug>(core - bugs.begin());
  else if (recovery != recovery_bugs.end() && bugs_can_be_injected)
    o.recovery = static_cast<recovery_bug>(recovery - recovery_bugs.begin());
  else if (permissions != access_bugs.end() && bugs_can_be_injected)
    o.permissions = static_cast<access_bug>(permissions - access_bugs.begin());
  else if (policies != policy_bugs.end() && bugs_can_be_injected)
    o.policies = static_cast<policy_bug>(policies - policy_bugs.begin());
  else
    return false;
  return true;
}

std::string_view injected_in(const options& o) noexcept {
  if (o.driver_bug != mutant::none) return mutants[static_cast<std::size_t>(o.driver_bug)];
  if (o.core_bug != bug::none) return bugs[static_cast<std::size_t>(o.core_bug)];
  if (o.recovery != recovery_bug::none) return recovery_bugs[static_cast<std::size_t>(o.recovery)];
  if (o.permissions != access_bug::none)
    return access_bugs[static_cast<std::size_t>(o.permissions)];
  if (o.policies != policy_bug::none) return policy_bugs[static_cast<std::size_t>(o.policies)];
  return {};
}

bool set_probability(options& o, std::string_view text) {
  const auto eq = text.find('=');
  if (eq == std::string_view::npos) return false;
  const std::string number{text.substr(eq + 1)};
  char* end = nullptr;
  const double p = std::strtod(number.c_str(), &end);
  if (number.empty() || *end != '\0' || !(p >= 0 && p <= 1)) return false;
  const auto name = text.substr(0, eq);
  bool is_known = false;
  for (std::size_t i = 0; i < fault_count; ++i) {
    if (name != "all" && name != fault_defaults[i].name) continue;
    o.fixed[i] = static_cast<ppm>(p * 1e6 + 0.5);
    is_known = true;
  }
  return is_known;
}

// Each run enables only some faults, because a history with few kinds of fault explores each more
// deeply (Groce et al. 2012, "Swarm testing").
std::array<ppm, fault_count> draw_probabilities(const options& o) {
  dice d{o.seed ^ 0xD1A15};
  std::array<ppm, fault_count> out{};
  for (std::size_t i = 0; i < fault_count; ++i) {
    const auto how = d.below(8);
    const ppm drawn = how < 4 ? 0 : how < 7 ? fault_defaults[i].usual : 2 * fault_defaults[i].usual;
    out[i] = o.fixed[i].value_or(o.lasting ? 0 : drawn);
  }
  if (o.lasting) return out;
  // These faults depend on the seed's value instead of a random draw, so that adding one leaves the
  // histories of all other seeds unchanged.
  if (o.seed % 16 == 9) {
    const auto at = static_cast<std::size_t>(fault::update);
    out[at] = o.fixed[at].value_or(80'000);
  }
  if (o.seed % 16 == 4) {
    const auto at = static_cast<std::size_t>(fault::policies);
    out[at] = o.fixed[at].value_or(250'000);
  }
  if (o.seed % 16 == 5) {
    const auto at = static_cast<std::size_t>(fault::tasks);
    out[at] = o.fixed[at].value_or(300'000);
  }
  if (o.seed % 16 == 3) {
    const auto at = static_cast<std::size_t>(fault::suspends);
    out[at] = o.fixed[at].value_or(o.seed / 16 % 2 == 0 ? 400'000 : 20'000);
  }
  if (o.seed % 64 == 2 && injected_in(o).empty()) {  // so that it does not delay finding other bugs
    const auto at = static_cast<std::size_t>(fault::hardware);
    out[at] = o.fixed[at].value_or(300'000);
  } else if (o.seed % 16 == 2) {
    const auto at = static_cast<std::size_t>(fault::jobs);
    out[at] = o.fixed[at].value_or(30'000);
  }
  if (o.seed % 32 == 18 || o.seed % 32 == 20) {  // half of those with jobs or policies
    const auto at = static_cast<std::size_t>(fault::wrong_clock);
    out[at] = o.fixed[at].value_or(20'000);
  }
  if (o.seed % 16 == 6) {
    const auto at = static_cast<std::size_t>(fault::permissions);
    out[at] = o.fixed[at].value_or(700'000);
  }
  if (o.seed % 16 == 7) {
    const auto at = static_cast<std::size_t>(fault::returned_to);
    out[at] = o.fixed[at].value_or(700'000);
  }
  if (o.seed % 16 == 8) {
    const auto at = static_cast<std::size_t>(fault::failover);
    out[at] = o.fixed[at].value_or(30'000);
  }
  if (o.seed % 16 == 13) {
    const auto which = o.seed / 16 % 2 == 0 ? fault::old_copy : fault::all_copies;
    const auto at = static_cast<std::size_t>(which);
    out[at] = o.fixed[at].value_or(10'000);
  }
  if (o.seed % 16 == 14) {
    const auto which = o.seed / 16 % 2 == 0 ? fault::recover : fault::restore;
    const auto at = static_cast<std::size_t>(which);
    out[at] = o.fixed[at].value_or(10'000);
  }
  if (o.seed % 16 == 15)
    for (const auto which : {fault::moved, fault::all_moved}) {
      const auto at = static_cast<std::size_t>(which);
      out[at] = o.fixed[at].value_or(which == fault::moved ? 15'000 : 5'000);
    }
  return out;
}

std::string replay_command(const options& o) {
  std::string out = "blixard-sim --seed " + std::to_string(o.seed) + " --ops " +
                    std::to_string(o.ops) + (o.lasting ? " --lasting" : "") +
                    (o.nodes != 0 ? " --nodes " + std::to_string(o.nodes) : "");
  for (std::size_t i = 0; i < fault_count; ++i) {
    if (!o.fixed[i]) continue;
    char text[32];
    std::snprintf(text, sizeof text, "=%u.%06u", *o.fixed[i] / 1'000'000, *o.fixed[i] % 1'000'000);
    out += " --fault " + std::string{fault_defaults[i].name} + text;
  }
  if (const auto name = injected_in(o); !name.empty()) out += " --mutant " + std::string{name};
  return out;
}

}  // namespace blixard::sim

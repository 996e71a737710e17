// The one list of what is degraded in a cluster. `cluster status`, the web UI, notifications and
// the gauge blixard_problems all show it (apps/manual/how-to/problems.md).
//
// Each node derives the list from a copy of its state and its view of the other nodes. That happens
// outside `apply`, so this code may change between versions, but kinds and keys may not.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/condition.hpp"
#include "runtime/state/rules/network/services.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

struct problem_list {
  std::map<std::string, pb::Alert> all;  // by key
  /// Keys that matter only to notifications: incidents that are over, and the earlier troubles of a
  /// VM that has another one now.
  std::set<std::string> unlisted;
  std::vector<pb::Silence> silences;  // those in force
  /// Since when each node has been down in `term`. A new leader counts from its election.
  std::map<std::uint64_t, std::int64_t> down_since_ms;
  std::uint64_t term = 0;
};

/// What a node knows besides the replicated state.
struct node_knowledge {
  node_observer observer = {};
  node_id self = {};
  bool has_leader = true;
  bool has_tls = false;
  std::int64_t ca_ends = 0;            // when the first of this node's CAs expires, in Unix seconds
  std::uint64_t vms_without_room = 0;  // from the failover survey
  std::int64_t replicas_after_ms = 0;  // this node's setting, which stands for the leader's
  std::int64_t now_ms = 0;
  std::shared_ptr<const problem_list> previous = nullptr;
};

/// A copy of the state that any thread may search. Taking it does not depend on the number of VMs.
struct problem_input {
  problem_input(const machine::tables& t, node_knowledge k);

  /// Returns true if a search costs about as little as `cluster status` itself.
  [[nodiscard]] bool is_small() const noexcept;

  node_knowledge known;
  std::shared_ptr<const inventory> nodes;
  vm_name_tree vms;
  service_search backends;
  disk_table disks;
  coverage_table::copy covers;
  policy_table policies;
  target_table targets;
  image_table images;
  trash_table trash;
  network_table networks;
  rule_table rules;
  service_table services;
  token_table tokens;
  notifier_table notifiers;
  alert_table open;
  silence_table silences;
  settings_table settings;
  finished_table finished_tasks;
  step_table steps;
  pb::Maintenance maintenance;
  std::vector<std::string> full_networks;
  std::vector<pb::Quota> quotas;  // with their usage
  bool is_anyone_admin = false;
  std::uint32_t notify_after_seconds = 0;
  std::uint32_t verify_every_seconds = 0;
  std::uint64_t term = 0;
};

/// A node that is expected back from a planned reboot is no problem, and neither are its replicas.
/// O(VMs).
[[nodiscard]] problem_list find_problems(const problem_input& in);

/// Returns the problems that the caller may see. O(problems).
[[nodiscard]] pb::ProblemList shown_problems(const problem_list& found, const permissions& caller);

}  // namespace blixard::state

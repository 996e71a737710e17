// The search behind find_problems() (INTERNAL). node_problems.cpp checks the hosts,
// link_problems.cpp their links, clock_problems.cpp their clocks, disk_problems.cpp and
// damage_problems.cpp the disks, restore_problems.cpp what a restored cluster lacks,
// policy_problems.cpp the policies, standby_problems.cpp the copies, task_problems.cpp the
// workflows, and problems.cpp everything else.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "messages/domain/alerts.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/describe/advice.hpp"
#include "runtime/describe/reasons.hpp"
#include "runtime/state/rules/cluster/links.hpp"
#include "runtime/state/rules/cluster/problems.hpp"

namespace blixard::state {

using describe::advice_of;
using describe::advice_steps;
using describe::inspect_step;
using describe::lossy_advice_of;
using describe::manual_step;
using describe::run_step;
using advice_list = std::vector<pb::Advice>;  // alternatives, the best first

struct rescue_plan;

class problem_search {
 public:
  explicit problem_search(const problem_input& in);
  [[nodiscard]] problem_list run();

 private:
  struct subject {
    std::string tenant = {};
    std::string name = {};
    std::uint64_t node = 0;

    [[nodiscard]] std::string text() const;
  };
  struct wording {
    std::string text;
    std::string fix;
    std::vector<std::string> command = {};  // the one that `fix` says to run
  };
  struct kept_copy {
    const pb::Node* node;
    const pb::FoundDisk* file;
    bool is_in_former_root;
  };
  struct unverified_disks {
    name_list names;
    std::string first;
    std::string_view why;  // applies to `first`
  };
  /// What the best node can do, against which the others are judged.
  struct best_host {
    bool has_kvm = false;
    pb::Node::Reach reach = pb::Node::REACH_NONE;
  };

  pb::Alert& add(const alert_kind& kind, const std::string& key, const subject& about,
                 wording says);
  pb::Alert& add(const alert_kind& kind, const std::string& key, const subject& about,
                 std::string text, const advice_list& ways);
  [[nodiscard]] std::string with_cause(const std::string& text, const describe::reason& why) const;
  /// Returns true if the problem has been reported, or was in the previous list.
  [[nodiscard]] bool is_known(const std::string& key) const;
  [[nodiscard]] bool is_excused(const pb::Node& node) const;

  [[nodiscard]] std::string rebuild_text(const pb::Node& node);

  [[nodiscard]] advice_list ways_back(const pb::Vm& vm, bool only_in_sync) const;
  [[nodiscard]] advice_list ways_to_rejoin(const pb::Vm& vm) const;
  [[nodiscard]] advice_list pool_advice(const pb::Node& node, const pb::Pool& pool) const;
  [[nodiscard]] static advice_steps protection_steps(const pb::Vm& vm, const subject& about,
                                                     const char* to);
  [[nodiscard]] advice_steps before_rescue(const pb::Vm& vm, const subject& about,
                                           const rescue_plan& plan, bool must_stop) const;
  [[nodiscard]] advice_list rescue_advice(const pb::Vm& vm, const subject& about,
                                          const rescue_plan& plan);
  [[nodiscard]] advice_list vm_advice(const pb::Vm& vm, const subject& about, const char* verb);

  void check_cluster();
  void check_drains();
  void check_links(std::size_t members);
  [[nodiscard]] bool has_link_fault(const pb::Node& node) const;
  void check_node(const pb::Node& node, const node_observation& seen);
  void check_drive(const pb::Node& node, const drive_status& drive);
  void check_clock(const pb::Node& node, std::int64_t error_ms);
  void check_held_deletions();
  void check_workers(const pb::Node& node, const stuck_worker& stuck);
  void check_purges(const pb::Node& node);
  void check_host(const pb::Node& node, const best_host& best);
  void check_bridges(const pb::Node& node);

  void check_vm(const pb::Vm& vm);
  void check_serials(const pb::Vm& vm, const subject& about);
  void check_guest(const pb::Vm& vm, const subject& about);
  void check_outage(const pb::Vm& vm, const subject& about);
  void check_replicas(const char* noun, const subject& about, const pb::Vm& vm);
  void check_loss(const pb::Vm& vm, const subject& about);
  void check_kept_copies();
  void report_kept_copy(const kept_copy& one);
  void check_damage(const char* noun, const subject& about, bool differs, const pb::Vm& vm);
  void check_undo(const pb::Disk& disk, const subject& about);
  /// Does nothing if `why` is empty.
  void note_unverified(const subject& about, std::string_view why);
  void report_unverified();
  void check_images();
  /// Returns true if the VM or disk waits for its backup, which explains its other troubles.
  bool check_unrestored(const pb::Vm& vm, const subject& about);
  void check_omitted_settings();
  void check_lost_images();
  void check_authority();
  void check_failed_tasks();
  void check_policies();
  void check_backup(const pb::Policy& policy, const pb::Cover& row);
  void check_waiting_run(const pb::Cover& row, const std::string& what);
  void check_skipped_switch(const pb::Cover& row);
  void check_standby();
  void check_acceptance(const pb::Vm& vm, const subject& about);
  void check_rival(const pb::Cover& row);
  void check_unprotected();
  void report_local_target(const pb::Policy& policy);
  void check_policy(const pb::Policy& policy);
  void check_networks();
  void check_access();

  const problem_input& in_;
  const inventory& nodes_;
  const describe::namer names_;
  const std::int64_t now_ms_;
  const link_diagnosis link_faults_ = recorded_link_faults(nodes_);
  std::uint32_t qemu_nodes_ = 0;                               // members that could hold a replica
  std::map<std::string, std::set<std::string_view>> covered_;  // the names of VMs, by policy
  std::map<std::string, std::string> bridges_;  // by the networks that VMs use; empty unless a LAN
  std::multimap<const pb::Pool*, std::string> pool_users_;  // VMs that run from unavailable pools
  std::map<std::string, std::string> damaged_files_;  // the names of unusable snapshots, by hash
  std::set<std::pair<std::uint64_t, std::string>>
      stalled_pools_;                                   // of paused guests, with the node
  std::map<std::string, unverified_disks> unverified_;  // by tenant
  int restore_searches_ = 0;
  problem_list out_;
};

}  // namespace blixard::state

// The search behind find_problems() (INTERNAL). node_problems.cpp checks the hosts, and
// problems.cpp everything else.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <string_view>

#include "messages/domain/alerts.hpp"
#include "runtime/describe/reasons.hpp"
#include "runtime/state/rules/cluster/problems.hpp"

namespace blixard::state {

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
  };
  /// What the best node can do, against which the others are judged.
  struct best_host {
    bool has_kvm = false;
    pb::Node::Reach reach = pb::Node::REACH_NONE;
  };

  pb::Alert& add(const alert_kind& kind, const std::string& key, const subject& about,
                 wording says);
  [[nodiscard]] std::string with_cause(const std::string& text, const describe::reason& why) const;
  /// Returns true if the problem has been reported, or was in the previous list.
  [[nodiscard]] bool is_known(const std::string& key) const;
  [[nodiscard]] bool is_excused(const pb::Node& node) const;

  [[nodiscard]] std::string rebuild_text(const pb::Node& node);

  void check_cluster();
  void check_node(const pb::Node& node, const node_observation& seen);
  void check_drive(const pb::Node& node, const drive_status& drive);
  void check_old_guards(const std::set<std::uint64_t>& vms);
  void check_host(const pb::Node& node, const best_host& best);
  void check_bridges(const pb::Node& node);

  void check_vm(const pb::Vm& vm);
  void check_guest(const pb::Vm& vm, const subject& about);
  void check_outage(const pb::Vm& vm, const subject& about);
  void check_replicas(const char* noun, const subject& about, const pb::Disk& disk,
                      std::uint32_t configured);
  void check_damage(const char* noun, const subject& about, bool differs,
                    const pb::Verified& found);
  void check_images();
  void check_backup(const pb::Cover& row);
  void check_policy(const pb::Policy& policy);
  void check_networks();
  void check_access();

  const problem_input& in_;
  const inventory& nodes_;
  const describe::namer names_;
  const std::int64_t now_ms_;
  std::uint32_t qemu_nodes_ = 0;                               // members that could hold a replica
  std::map<std::string, std::set<std::string_view>> covered_;  // the names of VMs, by policy
  std::map<std::string, std::string> bridges_;  // by the networks that VMs use; empty unless a LAN
  problem_list out_;
};

}  // namespace blixard::state

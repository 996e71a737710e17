// Words and small shapes that text and JSON share (INTERNAL to formatting).
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "messages/uuid.hpp"
#include "runtime/cli/core/format.hpp"
#include "runtime/cli/core/node_names.hpp"

namespace blixard::cli {

[[nodiscard]] std::string phase_name(pb::Phase p);      // "running"
[[nodiscard]] std::string desired_name(pb::Desired d);  // "stopped"
[[nodiscard]] std::string backend_name(pb::Backend b);  // "qemu", "process", "auto"
[[nodiscard]] std::string state_name(pb::NodeState s);  // "ready"
/// Whether a node that is said to be so takes part in everything.
[[nodiscard]] bool is_healthy_state(std::string_view state);
/// What a node is, in the words that programs know from the first releases.
[[nodiscard]] std::string state_for_programs(const std::string& state);
[[nodiscard]] std::string strategy_name(pb::Strategy s);
[[nodiscard]] std::string restart_name(pb::RestartWhen w);  // "on-failure"

/// "web", or "acme/web" of another tenant than `default`.
[[nodiscard]] std::string shown_name(std::string_view tenant, std::string_view name);
[[nodiscard]] std::string shown_name(const pb::VmSpec& spec);
/// What to type about that VM: "vm show web", or "vm show web --tenant acme".
[[nodiscard]] std::string command_about(std::string_view command, std::string_view tenant,
                                        std::string_view name);

/// What an error advises. Who asked about a tenant is told commands that are about it, too: nodes
/// name VMs and disks alone. `inv` may be null.
[[nodiscard]] std::string hint_of(const error& e, const invocation* inv);

/// A disk, or a work folder that was set aside, and where it is: what `disk list` has.
struct disk_row {
  struct copy {
    std::uint64_t node = 0;
    std::string state;          // sync | out | resync | set aside
    std::uint32_t percent = 0;  // of what it had missed, while it is brought up to date
    std::int64_t since_ms = 0;  // that it is in this state; 0: from the beginning
    [[nodiscard]] bool set_aside() const { return state == "set aside"; }
  };
  std::string id;
  std::string name;  // by which commands know it; empty: by its id alone
  std::string vm;    // that has it, or had it when it was set aside; empty: no VM
  std::string tenant;
  std::uint64_t bytes = 0;
  std::string format;
  std::string image;
  bool disk = true;
  bool kept = false;  // set aside by a node
  std::vector<copy> copies;
  std::string waits_for;  // a VM that is to get it while it runs
  bool leaving = false;   // its VM is to give it away while it runs
};
struct disk_items {
  std::vector<disk_row> rows;
  bool truncated = false;
  std::string next;  // goes into --after; empty: that was all
};

/// Whether the node may have set aside more than it lists.
[[nodiscard]] bool lists_some_kept(const pb::Node& n);

[[nodiscard]] disk_row::copy shown_copy(const pb::Disk::Copy& c);
/// `vm`: that has it.
[[nodiscard]] disk_row shown_disk(const pb::Disk& d, std::string_view tenant, std::string_view vm);
/// As the answers about disks have it.
[[nodiscard]] disk_row shown_disk(const pb::NamedDisk& d);
/// "2", "2 (out since 2026-12-21 10:05:11Z)" or "2 (catching up, 43 %)".
[[nodiscard]] std::string copy_text(const disk_row::copy& c, const node_names& names);

/// "zone=a", "gpu", "!gpu" or "disk!=hdd": what --require took.
[[nodiscard]] std::string constraint_text(const pb::Constraint& c);
/// Of its anti-affinity group, on one node; 0: it is in none.
[[nodiscard]] std::uint32_t max_per_node_of(const pb::Placement& p);

/// Seconds from "shut down" to the power cord.
[[nodiscard]] std::uint32_t stop_timeout_of(const pb::VmSpec& spec);

/// The phase of that name. @pre there is one.
[[nodiscard]] pb::Phase phase_of_name(const std::string& name);

}  // namespace blixard::cli

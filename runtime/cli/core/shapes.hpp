// Names and small data types that the text and JSON output share (INTERNAL to formatting).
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
/// Returns true if a node in this state is a fully working member of the cluster.
[[nodiscard]] bool is_healthy_state(std::string_view state);
/// Maps a node state to its JSON value, which keeps the state names of the first releases.
[[nodiscard]] std::string json_node_state(const std::string& state);
[[nodiscard]] std::string strategy_name(pb::Strategy s);
[[nodiscard]] std::string restart_name(pb::RestartWhen w);  // "on-failure"

/// Returns "web", or "acme/web" if the tenant is not `default`.
[[nodiscard]] std::string shown_name(std::string_view tenant, std::string_view name);
[[nodiscard]] std::string shown_name(const pb::VmSpec& spec);
/// Returns a command line for that VM: "vm show web", or "vm show web --tenant acme".
[[nodiscard]] std::string command_about(std::string_view command, std::string_view tenant,
                                        std::string_view name);

/// Returns the error's hint. Nodes omit the tenant from the commands that they suggest, so this
/// adds the user's --tenant to each of them. `inv` may be null.
[[nodiscard]] std::string hint_of(const error& e, const invocation* inv);

/// One row of `disk list`, with the nodes that store it. A row is either a disk or a leftover:
/// unused files (a disk or a work directory) of a VM that now runs on another node.
struct disk_row {
  struct replica {
    std::uint64_t node = 0;
    std::string state;          // sync | out | resync | set aside
    std::uint32_t percent = 0;  // resynchronisation progress
    std::int64_t since_ms = 0;  // when the replica entered this state; 0: at creation
    std::uint32_t seconds_left = 0;
    std::optional<pb::PoolMove> move = {};
    std::string problem = {};  // why it cannot be used, or cannot be resynchronised
    [[nodiscard]] bool set_aside() const { return state == "set aside"; }
  };
  std::string id;
  std::string name;  // the name for commands; empty if the disk has only an ID
  std::string vm;    // the VM that has (or, for a leftover, had) the disk; may be empty
  std::string tenant;
  std::uint64_t bytes = 0;
  std::string format;
  std::string image;
  bool disk = true;
  bool is_leftover = false;  // true for a leftover
  std::vector<replica> replicas;
  std::string waits_for;          // the running VM to which the disk is being attached
  bool leaving = false;           // the disk is being detached from its running VM
  std::uint64_t guest_bytes = 0;  // pb::Disk.guest_bytes
  std::string pool = {};          // empty for a leftover and for a user's image file
  pb::ObjectMeta meta = {};
  bool is_surveyed = false;  // the cluster still looks for its newest replica
  bool is_protected = false;
  bool skips_backup = false;
  std::optional<pb::LiveMove> live_move = {};
};
/// A VM or a disk whose files the nodes have found, and for which no replica accounts.
struct found_row {
  std::vector<std::string> ids = {};  // of its disks
  std::string name = {};
  std::string tenant = {};
  bool is_vm = false;
  std::vector<std::string> networks = {};
  std::uint64_t bytes = 0;
  std::vector<std::uint64_t> nodes = {};
  std::size_t nodes_up = 0;  // only their files are recovered
  bool is_locked = false;
  bool is_foreign = false;      // otherwise it is also listed as a leftover
  bool is_old_replica = false;  // of a disk of the cluster
  bool is_sought = false;       // the cluster has the disk, and looks for its files
};
struct disk_items {
  std::vector<disk_row> rows;
  std::vector<found_row> found;
  bool has_only_found = false;  // for `disk recover`
  bool truncated = false;
  std::string next;  // the value for --after; empty on the last page
};

/// Returns true if the node may have more leftovers than it reports.
[[nodiscard]] bool has_more_leftovers(const pb::Node& n);

/// Returns ", 5m left", or nothing if `seconds` is 0.
[[nodiscard]] std::string time_left_text(std::uint32_t seconds);
[[nodiscard]] disk_row::replica shown_replica(const pb::Disk::Copy& c);
/// `vm` is the VM to which the disk is attached.
[[nodiscard]] disk_row shown_disk(const pb::Disk& d, std::string_view tenant, std::string_view vm);
[[nodiscard]] disk_row shown_disk(const pb::Disk& d, const pb::Vm& vm);
/// Converts a disk from the answer to a `disk` command.
[[nodiscard]] disk_row shown_disk(const pb::NamedDisk& d);
/// Returns "2", "2 (out of date since 2026-12-21 10:05:11Z)" or "2 (resyncing, 43 %)".
[[nodiscard]] std::string replica_text(const disk_row::replica& c, const node_names& names);

/// Formats a constraint as --require accepts it: "zone=a", "gpu", "!gpu" or "disk!=hdd".
[[nodiscard]] std::string constraint_text(const pb::Constraint& c);
/// Returns how many VMs of the anti-affinity group may share a node, or 0 if there is no group.
[[nodiscard]] std::uint32_t max_per_node_of(const pb::Placement& p);

/// Returns the seconds between the shutdown request and a forced power-off.
[[nodiscard]] std::uint32_t stop_timeout_of(const pb::VmSpec& spec);
/// Returns the stop timeout if the guest has been asked to shut down, and otherwise 0. A wait
/// without --timeout lasts that much longer.
[[nodiscard]] std::uint32_t shutdown_allowance_ms(const pb::Vm& vm);

/// Returns the phase with that name. @pre the name is valid.
[[nodiscard]] pb::Phase phase_of_name(const std::string& name);

}  // namespace blixard::cli

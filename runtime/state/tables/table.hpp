// The interface of a replicated table, and the rule sets that define its commands and queries.
//
// All tables are in one list (table_list.hpp). The digest, snapshots, the storage limit and command
// dispatch all iterate over that list. A table that lacks part of the interface does not compile,
// and no table can be left out by mistake.
#pragma once

#include <concepts>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/hash.hpp"
#include "runtime/state/core/inventory.hpp"
#include "runtime/state/core/listing.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::state {

/// Collects the records of a snapshot and passes them to the sink in chunks.
class record_writer {
 public:
  explicit record_writer(const byte_sink& sink) : sink_(sink) {}

  /// Returns false once the sink has stopped the writing.
  bool add(const pb::SnapshotRecord& record);
  bool flush();

 private:
  const byte_sink& sink_;
  std::string chunk_;
  bool stopped_ = false;
};

/// The result of restoring a snapshot record: it belongs to another table, was restored, or
/// contradicts earlier records.
enum class restored : std::uint8_t { other_table, yes, contradicts };

struct rule_set;

template <class T>
concept replicated_table = requires(T table, const T& same, const typename T::copy& copy,
                                    typename T::copy& last, const pb::SnapshotRecord& record,
                                    record_writer& out, const std::function<void()>& between) {
  /// Returns an immutable copy in O(1), which any thread may read.
  { same.frozen() } -> std::same_as<typename T::copy>;
  /// Writes each object as a record. Equal tables write them in the same order.
  { copy.write(out) } -> std::same_as<void>;
  /// Frees the objects that only this copy holds, and calls `between` after every few dozen.
  { last.dispose(between) } -> std::same_as<void>;
  { table.restore(record) } -> std::same_as<restored>;
  /// The sum of the hashes of all objects: maintained incrementally, and recomputed.
  { same.sum() } -> std::same_as<hash128>;
  { same.sum_from_scratch() } -> std::same_as<hash128>;
  /// Returns an upper bound on the snapshot size of the data that clients have stored in the table,
  /// or 0 if the table has its own limit.
  { same.stored_bytes() } -> std::same_as<std::uint64_t>;
  /// Returns the table's commands and queries.
  { T::rule_sets() } -> std::same_as<std::vector<const rule_set*>>;
};

struct command_context;  // tables.hpp

/// Who may propose a command. Clients cannot propose node reports, node status or placements.
enum class proposer : std::uint8_t {
  client,
  planned,  // a client, through the leader's planner
  node
};

/// Whether a command checks the state's size limit (machine::tables::has_capacity) before it stores
/// a client's data.
enum class size_check : std::uint8_t {
  asked,
  not_needed  // it stores no client data, or so little that a limit on the count is enough
};

/// What a command can do to disk replicas, also through the commands that it applies. Test builds
/// check this after every entry (replica_invariants.hpp).
enum class replica_effect : std::uint8_t {
  none,
  run,       // starts, stops, fails over or deletes VMs; a first start creates the replicas
  rescue,    // like `run`, and can give replicas up
  sync,      // records which replicas are in sync
  place,     // adds or drops replicas
  migrate,   // moves VMs, or begins or ends a drain
  attach,    // changes the set of a VM's disks
  reshape,   // has the nodes grow the files, or move them to another pool
  verify,    // has the nodes compare or repair the files
  lose,      // records that files are gone
  rollback,  // returns disks to a snapshot or backup, or cancels that
  adopt,     // makes existing files the replicas of a disk
  remove,    // deletes disks or files
};

/// Whose guest data a command reads, and where that goes. Guest data is what disks, images, saved
/// memory and backups contain. data_flows_test.cpp checks the declarations.
enum class data_flow : std::uint8_t {
  none,
  within_tenant,    // that of the tenant on which it acts; it stays there, or in its backups
  from_images,      // into that tenant, also from the images and snapshots that the command names
  from_any_tenant,  // into any tenant, from the files that nodes have found
};

/// Declares the permissions that a command requires (required_permissions.hpp). It is a reference,
/// so a rule cannot be written without one.
using command_authorizer = void (&)(const machine::tables&, const pb::Command&, permission_check&);

/// One command. The fields are ordered so that an initializer cannot omit any.
struct command_rule {
  int field;            // field number in pb::Command
  std::uint32_t level;  // the first feature level that has the command (level.hpp)
  proposer from;
  state::size_check size_check;
  replica_effect effect;
  data_flow flow;
  command_authorizer needs;
  /// Changes the tables and fills in the answer. A refused command must change nothing.
  void (*run)(const command_context&, const pb::Command&, applied_result&);
};

/// One query. It sets `answer` if its answer is short, or `list` if the answer may be long.
struct query_rule {
  int field;  // field number in pb::Query
  query_authorizer needs;
  void (*answer)(const machine::tables&, const pb::Query&, pb::Answer&) = nullptr;
  std::unique_ptr<listing> (*list)(const machine::tables&, const pb::Query&,
                                   const list_options&) = nullptr;
};

/// Lists one kind of name for shell completion.
struct names_rule {
  int what;  // pb::Complete::What
  std::unique_ptr<listing> (*list)(const machine::tables&, const std::string& prefix,
                                   const permissions& caller_permissions);
};

/// The additional resources that a command wants to charge to a tenant, for a VM or a disk.
struct demand {
  std::string_view tenant;
  std::uint64_t vms = 0;
  resources takes;
  bool is_move = false;  // the disk space only changes its pool
};

struct rule_set {
  std::vector<command_rule> commands;
  std::vector<query_rule> queries;
  std::vector<names_rule> names;
  /// Optional quota check. Returns true if the tenant may have these resources. Otherwise writes
  /// the error to the answer.
  bool (*check_quota)(const command_context&, const demand&, pb::Answer&) = nullptr;
};

/// Runs the `check_quota` function of every rule set that has one (rules/access/quotas.cpp).
/// Returns false and sets the error in `answer` if the tenant would exceed its quota.
[[nodiscard]] bool check_quotas(const command_context& w, const demand& more, pb::Answer& answer);

/// These return null if this version has no such rule.
[[nodiscard]] const command_rule* rule_of_command(std::uint32_t field) noexcept;
[[nodiscard]] const query_rule* rule_of_query(std::uint32_t field) noexcept;
[[nodiscard]] const names_rule* rule_of_names(std::uint32_t what) noexcept;

}  // namespace blixard::state

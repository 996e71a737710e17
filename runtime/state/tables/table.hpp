// What a replicated table has, and what a noun says of its commands and queries.
//
// The tables are one list (table_list.hpp). Digest, snapshot, the bytes that clients may store and
// who may propose what fold over it: a table that lacks one of these does not compile, and none can
// be left out of one of them.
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

/// Collects the records of a snapshot and hands them on in pieces.
class record_writer {
 public:
  explicit record_writer(const byte_sink& sink) : sink_(sink) {}

  /// False once the sink stopped it.
  bool add(const pb::SnapshotRecord& record);
  bool flush();

 private:
  const byte_sink& sink_;
  std::string chunk_;
  bool stopped_ = false;
};

/// Whose record of a snapshot it is, and whether it agrees with those before.
enum class restored : std::uint8_t { others, yes, contradicts };

struct rule_set;

template <class T>
concept replicated_table = requires(T table, const T& same, const typename T::copy& copy,
                                    typename T::copy& last, const pb::SnapshotRecord& record,
                                    record_writer& out, const std::function<void()>& between) {
  /// All of it as it is now, in O(1); any thread may read it.
  { same.frozen() } -> std::same_as<typename T::copy>;
  /// Each object as a record, equal tables in equal order.
  { copy.write(out) } -> std::same_as<void>;
  /// Frees what only this copy holds, with a call of `between` after each few dozen objects.
  { last.let_go(between) } -> std::same_as<void>;
  { table.restore(record) } -> std::same_as<restored>;
  /// Of the hashes of all objects: kept up to date, and computed anew.
  { same.sum() } -> std::same_as<hash128>;
  { same.sum_from_scratch() } -> std::same_as<hash128>;
  /// What clients have stored in it, in bytes, no fewer than a snapshot has of it; 0 where
  /// something else bounds it.
  { same.stored_bytes() } -> std::same_as<std::uint64_t>;
  /// What can be done with it.
  { T::rule_sets() } -> std::same_as<std::vector<const rule_set*>>;
};

struct at_work;  // tables.hpp

/// Who may propose a command. What nodes say of themselves and of each other, and where a VM goes,
/// is not a client's to say.
enum class proposer : std::uint8_t {
  client,
  planned,  // a client, by way of the leader's planner
  node
};

/// Whether a command asks for room (machine::tables::has_room) before it stores what a client sent.
enum class room : std::uint8_t {
  asked,
  not_needed  // it stores no such thing, or so little that a number is limit enough
};

/// Tells the judge what it takes (required_permissions.hpp). References: no rule can be written
/// without one.
using command_needs = void (&)(const machine::tables&, const pb::Command&, judge&);

/// In an order in which none can be left out.
struct command_rule {
  int field;            // of pb::Command
  std::uint32_t level;  // of the cluster, from which on all members know it (level.hpp)
  proposer from;
  state::room room;
  command_needs needs;
  /// Fills in the answer and changes the tables; one that refuses changes nothing.
  void (*run)(const at_work&, const pb::Command&, applied_result&);
};

/// A query is answered at once, or by a listing where the answer may be long.
struct query_rule {
  int field;  // of pb::Query
  query_needs needs;
  void (*answer)(const machine::tables&, const pb::Query&, pb::Answer&) = nullptr;
  std::unique_ptr<listing> (*list)(const machine::tables&, const pb::Query&,
                                   const list_options&) = nullptr;
};

/// Names for completion.
struct names_rule {
  int what;  // pb::Complete::What
  std::unique_ptr<listing> (*list)(const machine::tables&, const std::string& prefix,
                                   const permissions& of_caller);
};

/// What somebody is about to get: a VM, a disk.
struct demand {
  std::string_view tenant;
  std::uint64_t vms = 0;
  resources takes;
};

struct rule_set {
  std::vector<command_rule> commands;
  std::vector<query_rule> queries;
  std::vector<names_rule> names;
  /// Whether a tenant may have that; otherwise the answer says why not.
  bool (*admits)(const at_work&, const demand&, pb::Answer&) = nullptr;
};

/// What all nouns say of it.
[[nodiscard]] bool all_admit(const at_work& w, const demand& more, pb::Answer& answer);

/// Null: this program does not know it.
[[nodiscard]] const command_rule* rule_of_command(std::uint32_t field) noexcept;
[[nodiscard]] const query_rule* rule_of_query(std::uint32_t field) noexcept;
[[nodiscard]] const names_rule* rule_of_names(std::uint32_t what) noexcept;

}  // namespace blixard::state

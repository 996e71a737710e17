// The gate in front of a disk's data: one table of the changes of a replica's state, and one
// function that decides whether a copy may be overwritten or deleted.
//
// Planners ask before they propose, and `apply` asks again, because a drive may have failed in
// between. Only a user's deletion of a disk does not ask. scripts/rules rejects code that changes
// replicas in another way, and test builds check each entry (tables/replica_invariants.hpp).
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/core/inventory.hpp"

namespace blixard::state {

// ---------------------------------------------------------------- states

enum class replica_step : std::uint8_t {
  outdate,   // it misses writes, or its file is not the expected one
  rewrite,   // a resynchronisation is about to overwrite it
  catch_up,  // it has all the data of an in-sync replica
  doubt,     // any replica may be the newest, so their files decide
  rescue,    // a user accepts the loss of the writes that it has missed
};

[[nodiscard]] bool may_take_step(pb::Disk::CopyState from, replica_step step) noexcept;
/// Changes only the state. Precondition: may_take_step().
void set_replica_state(pb::Disk::Copy& c, replica_step step);
/// If the state changes, also records the time, and clears what described the former state.
void set_replica_state(pb::Disk::Copy& c, replica_step step, std::int64_t now_ms);

pb::Disk::Copy& add_replica(pb::Disk& disk, std::uint64_t node, pb::Disk::CopyState state);
/// Gives a blank disk, which is equal on all nodes, the replicas of another disk of its VM.
void add_blank_replicas(pb::Disk& blank, const pb::Disk& other);
/// Removes the records, and leaves the files alone. Without `is_on`, it removes all.
void forget_replicas(pb::Disk& disk, const std::function<bool(std::uint64_t node)>& is_on = {});

// ---------------------------------------------------------------- overwriting and deleting

/// Each cluster starts one above a multiple of this value.
inline constexpr std::uint64_t recovery_step = 1 << 16;

/// Why a copy must stay as it is. If several apply, the first is given.
enum class hindrance : std::uint8_t {
  none,
  unlisted,         // its node has yet to list its files, or to rename one
  may_be_newest,    // it is no replica, and not provably an earlier version
  last_good_block,  // a verification has left a block different, or could not read it elsewhere
  last_in_sync,
  last_readable,  // the other in-sync replicas cannot be read now
  not_replaced,   // what replaces it has yet to be read, or to be created by a rollback
};

/// What is known about the copy. The defaults describe a node that has none.
struct copy_facts {
  bool is_unlisted = false;
  bool may_be_newest = false;
  bool may_have_last_good_block = false;
  bool has_other_in_sync = true;
  bool has_other_readable = true;
  bool is_replaced = true;
};

/// Decides whether the copy may be overwritten or deleted. The functions below gather its facts.
[[nodiscard]] hindrance hindrance_to_destroy(const copy_facts& facts) noexcept;

/// A new replica overwrites whatever the node has under the ids of the VM's disks.
[[nodiscard]] hindrance hindrance_to_add(const inventory& in, const pb::Vm& vm, node_id node);
[[nodiscard]] hindrance hindrance_to_drop(const inventory& in, const pb::Vm& vm, node_id node);
/// For a file that a node has listed (rules/data/survey.hpp).
[[nodiscard]] hindrance hindrance_to_reuse(const pb::HeldDisk& file, const pb::DiskOrigin& origin);
/// For the files of pb::Disk.former.
[[nodiscard]] hindrance hindrance_to_drop_former(const pb::Disk& disk);

/// The check in `apply`. It refuses nothing below rescue_level. Errors: invalid_state.
[[nodiscard]] tl::expected<void, error> check_gate(const inventory& in, const pb::Vm& vm,
                                                   const pb::CopyPlace& request);

/// Returns true if the replica is in sync, or has been.
[[nodiscard]] bool was_complete(const pb::Disk::Copy& c) noexcept;
/// Returns true if the node has been told to delete its files with that id.
[[nodiscard]] bool awaits_removal(const pb::Node& node, const std::string& id);

}  // namespace blixard::state

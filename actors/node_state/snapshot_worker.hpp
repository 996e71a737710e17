// Runs the two slow state machine operations on separate threads: encoding a snapshot (including
// writing its file), and building a state machine from a snapshot. They never block the applying of
// entries, the I/O loop or the log, and they run at low priority when CPUs are scarce.
#pragma once

#include "actors/links.hpp"
#include "runtime/base/os/background.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::actors {

/// Starts a detached actor that encodes and compresses `view`, gets a file from the WAL actor,
/// writes the file, returns it to the WAL actor, and exits. If the process is exiting, the actor
/// stops early and frees nothing. `info` must outlive the actor.
void spawn_snapshot_encoder(caf::actor_system& system, const shared_info& info, const wal_actor& to,
                            state::snapshot_view view, state::snapshot_context context);

/// Starts a detached actor that builds a state machine from a snapshot and sends it to `to` as
/// `machine_loaded`. The actor gets the old state machine in return, frees it (which is equally
/// slow), and exits. If a snapshot with valid checksums cannot be loaded, the process exits,
/// because a node must never continue with a state that differs from the cluster's.
void spawn_snapshot_loader(caf::actor_system& system, const shared_info& info,
                           const state_actor& to, slice bytes);

/// Frees a view on a background thread, with pauses unless the process is exiting.
void release_view(state::snapshot_view view, background& pace, const shared_info& info);

}  // namespace blixard::actors

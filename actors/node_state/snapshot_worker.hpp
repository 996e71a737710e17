// Runs the two slow state machine operations on separate threads: encoding a snapshot (including
// writing its file), and building a state machine from a snapshot. They never block the applying of
// entries, the I/O loop or the log, and they run at low priority when CPUs are scarce.
#pragma once

#include "actors/links.hpp"
#include "runtime/base/os/background.hpp"
#include "runtime/base/os/worker.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::actors {

/// The Raft actor asks for one snapshot at a time, but a loader may still be freeing the old state.
inline constexpr worker_bounds snapshot_threads{.threads = 4};

// These two start a job of `on`, as soon as the host has a thread for it. Stop `on` before `system`
// or `info` is destroyed.

/// Encodes and compresses `view`, gets a file from the WAL actor, writes the file, and returns it
/// to the WAL actor. If the process is exiting, the job stops early and frees nothing.
void start_snapshot_encoder(worker& on, caf::actor_system& system, const shared_info& info,
                            const wal_actor& to, state::snapshot_view view,
                            state::snapshot_context context);

/// Builds a state machine from a snapshot and sends it to `to` as `machine_loaded`. The job gets
/// the old state machine in return, and frees it, which is equally slow. If a snapshot with valid
/// checksums cannot be loaded, the process exits, because a node must never continue with a state
/// that differs from the cluster's.
void start_snapshot_loader(worker& on, caf::actor_system& system, const shared_info& info,
                           const state_actor& to, slice bytes);

/// Frees a view on a background thread, with pauses unless the process is exiting.
void release_view(state::snapshot_view view, background& pace, const shared_info& info);

}  // namespace blixard::actors

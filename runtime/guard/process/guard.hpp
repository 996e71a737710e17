// The guard: a small process that is the parent of one VM and outlives the node process.
//
//   node ────spawn──► guard (own session) ──fork──► qemu | process     (own session, PDEATHSIG)
//      │                │  ▲ lease page (mapped file)
//      └─ guard.sock ───┘  └ console pipes, exit status
//
// The guard holds the VM's lock, stores the VM's process identity on disk, and writes its console
// to size-limited files. It freezes the VM when the node's lease expires, and records how the VM
// exited. If the guard is killed, the kernel kills the VM too. Both guard and VM inherit the lock
// (flock on vms/<id>/lock), so the lock is free exactly when none of their processes is left.
//
// On guard.sock, the supervisor sends one command per line (shared/commands.hpp). The guard sends
// one JSON object per line, with the same contents as state.json (README.md).
#pragma once

namespace blixard::vm {

/// Implements `blixard guard DIR [--no-lease]`: runs the VM described by DIR/spec.json until it
/// exits. argv[0] is the first argument after "guard". The supervisor must pass the listening
/// control socket as fd 3 and the locked lock file as fd 4. The main thread forks the VM, because
/// PDEATHSIG is tied to the forking thread.
///
/// Exit codes: 0 if the VM has exited and that is recorded; 2 for a usage error; 1 for any other
/// error, with a message on stderr.
int guard_main(int argc, char** argv);

}  // namespace blixard::vm

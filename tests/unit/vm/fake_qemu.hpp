// A fake QEMU: accepts QEMU's arguments and implements its control protocol (QMP), but runs no
// guest.
//
// The VM's name selects the behaviour:
//   full            reports that the host disk is full, and again after each "cont", until a file
//                   named `space` exists in the VM's directory
//   internal-error, guest-panicked   enters that run state
//   booting         ignores the first press of the power button
//   asleep          suspends itself and ignores commands until it is woken; waking creates a file
//                   named `woken` in the VM's directory
//   restless        suspends and wakes hundreds of times per second
//   anything else   runs, and powers off on request
#pragma once

namespace blixard::vm::test {

/// The pb::Vm.placed_index of the VM that `vm_test_helper daemon` runs.
inline constexpr unsigned daemon_placed = 11;

/// Runs the fake QEMU with QEMU's command line. Also handles "--version".
int fake_qemu_main(int argc, char** argv);

}  // namespace blixard::vm::test

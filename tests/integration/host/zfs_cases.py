#!/usr/bin/env python3
"""The cases that zfs_test.py runs inside the emulated host. They need its OpenZFS, and change its kernel's tracing."""
import pathlib
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "disks"))
from file_system_scenario import FILE_SYSTEM_MIB, Scenario  # noqa: E402
from harness import main  # noqa: E402

TRACING = pathlib.Path("/sys/kernel/tracing")


def setUpModule():
    subprocess.run(["modprobe", "zfs"], check=True)
    if not (TRACING / "events/kprobes/commit").exists():
        (TRACING / "kprobe_events").write_text("p:commit txg_wait_synced")
        (TRACING / "events/kprobes/commit/enable").write_text("1")


class Zfs(Scenario):
    env = {"BLIXARD_ACCEL": "kvm"}  # an emulator within the emulator would almost stop the host's clock
    ticks = 9  # a write is costly to emulate, and two a second keep the file changing in every transaction group

    def mount(self):
        """Returns a pool with compression, as Proxmox makes it. The storage pool is a dataset of its own."""
        root, device = self.directory / "zfs", self.directory / "zfs.img"
        with open(device, "wb") as file:
            file.truncate(FILE_SYSTEM_MIB << 20)
        subprocess.run(["zpool", "create", "-o", "ashift=12", "-O", "compression=on", "-m", root, "test", device],
                       check=True)
        self.addCleanup(subprocess.run, ["zpool", "destroy", "-f", "test"], check=True)
        subprocess.run(["zfs", "create", "test/tank"], check=True)
        return root

    def forced_commits(self):
        return int((TRACING / "kprobe_profile").read_text().split()[1])

    def test_a_disk_that_qemu_writes_itself(self):
        self.run_scenario(1)

    def test_a_replicated_disk(self):
        self.run_scenario(2)


if __name__ == "__main__":
    main()

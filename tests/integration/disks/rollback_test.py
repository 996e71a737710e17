#!/usr/bin/env python3
"""Tests, with the default settings, that rot survives neither a verification nor a rollback, and that a rollback can
be undone."""
import os
import pathlib
import shutil
import sys
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import disk  # noqa: E402
from harness import TIMEOUT, Case, eventually, full, main, run  # noqa: E402

HALTS = b"\xf4\xeb\xfd".ljust(510, b"\0") + b"\x55\xaa"  # a boot sector
MIB = 1 << 20


def rot(file, offset):
    """Changes the file as a drive does, without a new modification time."""
    status = file.stat()
    with open(file, "r+b") as data:
        os.pwrite(data.fileno(), b"rot", offset)
        os.fsync(data.fileno())
    os.utime(file, ns=(status.st_atime_ns, status.st_mtime_ns))


@unittest.skipIf(shutil.which("qemu-system-x86_64") is None, "qemu-system-x86_64 is not installed")
class Rollbacks(Case):
    def start(self, size, *flags, pool=None):
        self.nodes = self.cluster(size, "--backend", "qemu")
        self.ok = self.nodes.ok
        self.content = HALTS + os.urandom(8 * MIB - len(HALTS))
        (self.directory / "halts.raw").write_bytes(self.content)
        self.ok("image", "add", "halts", str(self.directory / "halts.raw"))
        if pool:
            self.ok("pool", "add", "small", str(pool))
        self.ok("vm", "create", "db", "--image", "halts", "--memory", "32M", "--stop-timeout", "1", *flags)
        self.wait_until_in_sync()

    def wait_until_in_sync(self):
        self.ok("wait", "vm", "db", timeout=TIMEOUT)
        eventually("the replicas are in sync", lambda: [
            c["state"] for c in self.ok("disk", "show", "db")["copies"]] == ["sync"] * len(self.nodes.nodes))

    def replicas(self):
        """The first one is on the VM's node."""
        vm = self.ok("vm", "show", "db")
        return [node.data / "disks" / vm["disks"][0]["id"] / "data"
                for node in sorted(self.nodes, key=lambda node: node.number != vm["node"])]

    def assert_replicas_have(self, content):
        self.assertEqual([file.read_bytes() == content for file in self.replicas()], [True] * len(self.nodes.nodes))

    def roll_back(self, *words):
        self.ok("snapshot", "restore", *words, "--restart", "--yes", timeout=2 * TIMEOUT)
        self.wait_until_in_sync()

    def kept(self):
        return [one["name"] for one in self.ok("snapshot", "list")["snapshots"] if one["expires_ms"]]

    def test_a_rollback_leaves_no_rot_and_can_be_undone_at_the_limit_of_the_quota(self):
        self.start(2)
        self.ok("snapshot", "create", "db@good")
        self.ok("quota", "set", "default", "--disk", "16M")
        own, other = self.replicas()
        rot(own, 3 * MIB)
        rot(other, 5 * MIB)
        self.roll_back("db@good")
        self.assert_replicas_have(self.content)

        # Without a guest that writes, another program stands in for it.
        self.ok("vm", "stop", "db", "--force", "--wait")
        later = self.content[:MIB] + b"later" + self.content[MIB + 5:]
        with self.replicas()[0].open("r+b") as file:  # a truncated replica could drop out of sync
            file.write(later)
        (first,) = self.kept()
        code, text, err = run("ctl", "--connect", self.nodes[0].address, "snapshot", "restore", "db@good",
                              env=self.nodes.client_env)
        (second,) = self.kept()
        self.assertEqual((code, first == second), (0, False), err)
        self.assertIn(f"kept as the snapshot {second} until", text)
        self.ok("vm", "start", "db")
        self.wait_until_in_sync()
        self.assert_replicas_have(self.content)
        self.roll_back(second)
        self.assert_replicas_have(later)
        eventually("only the latest state is kept", lambda: len(kept := self.kept()) == 1 and kept != [second])

    def test_without_room_a_rollback_is_refused_and_the_vm_runs_again(self):
        pool = disk.mount_ext4(self, "small", 64)
        self.start(1, "--pool", "small", pool=pool)
        self.ok("snapshot", "create", "db@good")
        rot(*self.replicas(), 3 * MIB)
        present = self.replicas()[0].read_bytes()
        disk.leave_room(pool, 6 * MIB)
        refusal = self.nodes.ctl("snapshot", "restore", "db@good", "--restart", "--yes",
                                 timeout=2 * TIMEOUT)[1]["error"]
        self.assertIn("not enough free space", refusal["message"])
        self.assertIn("--discard", refusal["hint"])
        self.wait_until_in_sync()
        self.assert_replicas_have(present)
        self.roll_back("db@good", "--discard")
        self.assert_replicas_have(self.content)
        self.assertEqual(self.kept(), [])

    @full
    def test_the_kept_state_expires_with_the_trash_and_a_saved_one_does_not(self):
        self.start(1)
        self.ok("cluster", "set", "--keep-deleted", "5s")
        self.ok("snapshot", "create", "db@good")
        self.ok("disk", "create", "newer", "--size", "1M")
        self.ok("disk", "attach", "newer", "db")
        eventually("it is attached", lambda: len(self.ok("vm", "show", "db")["disks"]) == 2)
        self.roll_back("db@good", "--save-as", "saved")
        self.roll_back("db@good")
        eventually("the kept state expires", lambda: self.ok("event", "list", "--kind", "snapshot.expired")["events"])
        self.assertEqual([one["name"] for one in self.ok("snapshot", "list")["snapshots"]], ["db@good", "db@saved"])
        self.assertEqual(len(self.ok("event", "list", "--kind", "snapshot.create")["events"]), 3)

    @full
    def test_a_new_disk_gets_checksums_by_which_a_plain_verification_repairs_it(self):
        self.start(2)
        eventually("the disk is verified", lambda: self.ok("disk", "show", "db")["verified"], 2 * TIMEOUT)
        for number, file in enumerate(self.replicas(), 1):
            rot(file, number * MIB)
        self.assertTrue(self.ok("disk", "verify", "db")["verified"]["ok"])
        self.assert_replicas_have(self.content)


if __name__ == "__main__":
    main()

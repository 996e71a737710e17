#!/usr/bin/env python3
"""Tests nodes that have no space for a guest's writes or for a replica of its disk. The guest sees no I/O error, and
`vm show` reports the problem.
"""
import os
import pathlib
import shutil
import signal
import sys
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import recording_disk  # noqa: E402
from disk import fill  # noqa: E402
from harness import Case, eventually, full, main, run  # noqa: E402
from power import Power  # noqa: E402

SMALL = ("--image", "records", "--memory", "32M", "--vcpus", "1")


def setUpModule():
    if shutil.which("qemu-system-x86_64") is None:
        raise unittest.SkipTest("qemu-system-x86_64 is not installed")


class Full(Case):
    def start(self, nodes, *flags, each=(), more=()):
        self.nodes = self.cluster(nodes, "--backend", "qemu", *flags, each=each)
        disk = self.directory / "disk.raw"
        disk.write_bytes(recording_disk.image())
        self.nodes.ok("image", "add", "records", str(disk))
        vm = self.nodes.ok("vm", "create", "db", *SMALL, *more)
        self.records = recording_disk.Records(self.nodes, {"db": vm["id"]})
        self.wait_for_writes()

    def show(self):
        return self.nodes.ok("vm", "show", "db")

    def states(self):
        return sorted(c["state"] for c in self.show()["disks"][0]["copies"])

    def wait_until(self, what, condition):
        return eventually(lambda: f"{what}: {self.show()}", condition)

    def wait_for_writes(self):
        """Waits for 20 more records, and asserts that none was lost and that the guest saw no error."""
        goal = self.records.done("db") + 20

        def has_written():
            self.assertEqual(self.records.check(), [])
            return self.records.done("db") >= goal

        self.wait_until(f"the guest writes beyond {goal}", has_written)

    def test_a_guest_pauses_when_its_node_is_full_and_continues_when_only_a_replica_is(self):
        if not Power(self, 3).is_real:
            self.skipTest("the nodes have no file systems of their own")
        self.start(3, "--disk", "900M")
        self.wait_until("the disk has two in-sync replicas", lambda: self.states() == ["sync"] * 2)
        vm_node = self.show()["node"]
        replica_node = next(c["node"] for c in self.show()["disks"][0]["copies"] if c["node"] != vm_node)

        ballast = fill(self.nodes.node(replica_node).data)
        self.wait_until("the replica is out of date", lambda: self.states() == ["out", "sync"])
        self.wait_until("the VM reports why", lambda: f"on node {replica_node}: " in (reason := self.show()["reason"])
                        and "No space left" in reason)
        self.wait_for_writes()
        os.truncate(ballast, 0)
        self.wait_until("the replica is in sync again", lambda: self.states() == ["sync"] * 2)

        ballast = fill(self.nodes.node(vm_node).data)
        self.wait_until("the VM is paused", lambda: self.show()["phase"] == "paused")
        self.assertIn("host disk full", self.show()["reason"])
        self.assertIn("cannot shut down while it is paused", str(self.nodes.ctl("vm", "migrate", "db")[1]))
        os.truncate(ballast, 0)
        self.wait_until("the VM resumes", lambda: self.show()["phase"] == "running")
        self.wait_for_writes()
        self.wait_until("both replicas are in sync", lambda: self.states() == ["sync"] * 2)

    @full
    def test_a_guest_that_a_full_node_has_paused_migrates_without_waiting_for_its_stop_timeout(self):
        if not Power(self, 3).is_real:
            self.skipTest("the nodes have no file systems of their own")
        self.start(3, "--disk", "900M", more=("--stop-timeout", "1h", "--replica-lag", "5s"))
        self.wait_until("the disk has two in-sync replicas", lambda: self.states() == ["sync"] * 2)
        source = self.show()["node"]
        fill(self.nodes.node(source).data)
        self.wait_until("the VM is paused", lambda: self.show()["phase"] == "paused")
        _, migrated = self.nodes.ctl("vm", "migrate", "db", "--cold", "--until-done")
        self.assertIn("did not shut down, and was killed", str(migrated))
        self.wait_until("the VM runs elsewhere", lambda: (vm := self.show())["node"] != source and vm["pid"])
        self.assertIn("could not shut down: host disk full", str(self.show()["events"]))
        self.wait_for_writes()

    @full
    def test_a_host_shutdown_does_not_wait_for_a_guest_that_its_full_disk_has_paused(self):
        if not Power(self, 3).is_real:
            self.skipTest("the nodes have no file systems of their own")
        self.start(3, "--disk", "900M", more=("--stop-timeout", "1h"))
        qemu = pathlib.Path(f"/proc/{self.show()['pid']}")
        guard = int((qemu / "stat").read_text().rpartition(")")[2].split()[1])
        ballast = fill(self.nodes.node(self.show()["node"]).data)
        self.wait_until("the VM is paused", lambda: self.show()["phase"] == "paused")
        os.kill(guard, signal.SIGTERM)
        eventually("the guest is killed", lambda: not qemu.exists())
        os.truncate(ballast, 0)
        self.wait_for_writes()

    @full
    def test_without_space_for_a_second_replica_it_runs_with_one_and_reports_it(self):
        self.start(2, each=(("--disk", "1G"), ("--disk", "16M")))
        self.assertEqual(self.states(), ["sync"])
        _, text, _ = run("ctl", "--connect", self.nodes[0].address, "vm", "show", "db")
        self.assertIn("1 of 2: no other node has capacity for a replica", text)


if __name__ == "__main__":
    main()

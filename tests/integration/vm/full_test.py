#!/usr/bin/env python3
"""Nodes without room for a guest's writes, or for a copy of its disk: the guest hears of no error, and
`vm show` says what is the matter."""
import os
import pathlib
import shutil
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
    def start(self, nodes, *flags, each=()):
        self.nodes = self.cluster(nodes, "--backend", "qemu", *flags, each=each)
        disk = self.directory / "disk.raw"
        disk.write_bytes(recording_disk.image())
        self.nodes.ok("image", "add", "records", str(disk))
        vm = self.nodes.ok("vm", "create", "db", *SMALL)
        self.records = recording_disk.Records(self.nodes, {"db": vm["id"]})
        self.writes_more()

    def show(self):
        return self.nodes.ok("vm", "show", "db")

    def states(self):
        return sorted(c["state"] for c in self.show()["disks"][0]["copies"])

    def becomes(self, what, holds):
        return eventually(lambda: f"{what}: {self.show()}", holds)

    def writes_more(self):
        """And has lost nothing, nor heard of an error."""
        goal = self.records.done("db") + 20

        def does():
            self.assertEqual(self.records.look(), [])
            return self.records.done("db") >= goal

        self.becomes(f"it writes beyond {goal}", does)

    def test_a_guest_waits_for_room_on_its_node_and_goes_on_without_a_copy_that_has_none(self):
        if not Power(self, 3).is_real:
            self.skipTest("the nodes have no file systems of their own")
        self.start(3, "--disk", "900M")
        self.becomes("it has two copies", lambda: self.states() == ["sync"] * 2)
        home = self.show()["node"]
        there = next(c["node"] for c in self.show()["disks"][0]["copies"] if c["node"] != home)

        ballast = fill(self.nodes.node(there).data)
        self.becomes("the copy is out", lambda: self.states() == ["out", "sync"])
        self.assertIn(f"on node {there}: ", self.show()["reason"])
        self.assertIn("No space left", self.show()["reason"])
        self.writes_more()
        os.truncate(ballast, 0)
        self.becomes("it is good again", lambda: self.states() == ["sync"] * 2)

        ballast = fill(self.nodes.node(home).data)
        self.becomes("it waits", lambda: self.show()["phase"] == "paused")
        self.assertIn("host disk full", self.show()["reason"])
        os.truncate(ballast, 0)
        self.becomes("it goes on", lambda: self.show()["phase"] == "running")
        self.writes_more()
        self.becomes("with both copies", lambda: self.states() == ["sync"] * 2)

    @full
    def test_without_room_for_a_second_copy_it_runs_with_one_and_says_so(self):
        self.start(2, each=(("--disk", "1G"), ("--disk", "16M")))
        self.assertEqual(self.states(), ["sync"])
        _, text, _ = run("ctl", "--connect", self.nodes[0].address, "vm", "show", "db")
        self.assertIn("1 of 2: no other node has room for one", text)


if __name__ == "__main__":
    main()

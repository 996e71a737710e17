#!/usr/bin/env python3
"""The node with the other copy of a disk dies, hangs or is cut off: the guest goes on, the cluster says
how its copies are, and a node that comes back gets what has changed and no more.

The hosts are network namespaces, so that a cut is one, and what a node gets is counted.
"""
import os
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import lan  # noqa: E402
import recording_disk  # noqa: E402
from harness import Case, Cluster, eventually, main  # noqa: E402

DATA_BYTES = 64 << 20  # on the disk, besides records
CHANGED_BYTES_MAX = 8 << 20  # with all that the cluster says meanwhile


def setUpModule():
    lan.require("qemu-system-x86_64")
    lan.enter()


class Away(Case):
    def setUp(self):
        super().setUp()
        self.nodes = Cluster(self.directory, ["--backend", "qemu", "--disk", "10G", "--network", "off"])
        self.clusters.append(self.nodes)
        for _ in range(3):
            lan.add_node(self, self.nodes)
        self.nodes.wait_ready().wait_voters()
        disk = self.directory / "disk.raw"
        disk.write_bytes(recording_disk.image() + os.urandom(DATA_BYTES))
        self.nodes.ok("image", "add", "records", str(disk))
        self.nodes.ok(
            "vm", "create", "db", "--image", "records", "--memory", "32M", "--vcpus", "1"
        )
        self.are("sync", "sync")
        self.writes_more()

    def show(self):
        return self.nodes.ok("vm", "show", "db")

    def copies(self):
        return self.show()["disks"][0]["copies"]

    def are(self, *states):
        """Waits until the copies, the writer's first, are thus."""
        home = self.show()["node"]
        eventually(
            lambda: f"the copies are {states}: {self.show()}",
            lambda: [
                c["state"] for c in sorted(self.copies(), key=lambda c: c["node"] != home)
            ] == list(states),
        )

    def console(self):
        vm = self.show()
        log = self.nodes.node(vm["node"]).data / "vms" / str(vm["id"]) / "console.log"
        return log.read_text(errors="replace")

    def writes_more(self, records=20):
        goal = recording_disk.last(self.console(), "done") + records
        eventually(
            lambda: f"it writes beyond {goal}: {self.show()}",
            lambda: recording_disk.last(self.console(), "done") >= goal,
        )

    def says(self, beginning):
        """What is told of a VM may come some seconds later. "": nothing."""
        eventually(
            lambda: f"'{beginning}' is what it says: {self.show()}",
            lambda: self.show()["reason"][: len(beginning) or None] == beginning,
        )

    def test_the_guest_goes_on_and_a_node_that_comes_back_gets_what_has_changed(self):
        vm = self.show()
        there = next(c["node"] for c in self.copies() if c["node"] != vm["node"])
        node = self.nodes.node(there)
        faults = {
            "killed": (node.kill, node.start),
            "suspended": (node.suspend, node.resume),
            "cut off": (lambda: lan.cut(there), lambda: lan.heal(there)),
        }
        for what, (begin, end) in faults.items():
            with self.subTest(what):
                begin()
                self.writes_more()
                self.are("sync", "out")
                self.says(f"the copy of its disk on node {there}: ")
                self.writes_more()
                before = lan.bytes_sent_to(there)
                end()
                self.are("sync", "sync")
                got = lan.bytes_sent_to(there) - before
                self.assertLess(got, CHANGED_BYTES_MAX)
                self.says("")
                upto = recording_disk.last(self.console(), "done")
                file = node.data / "disks" / vm["disks"][0]["id"] / "data"
                self.assertEqual(recording_disk.missing(file, upto), [])
        self.assertEqual(recording_disk.last(self.console(), "failed"), 0)
        self.assertEqual(self.show()["pid"], vm["pid"], "it never ended")


if __name__ == "__main__":
    main()

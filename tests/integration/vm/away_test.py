#!/usr/bin/env python3
"""Tests a disk whose second replica is on a node that dies, hangs or is partitioned. The guest keeps running, the
cluster reports the state of the replicas, and a returning node receives only the blocks that changed.

The hosts are network namespaces, so that a partition is real and the traffic to a node can be counted.
"""
import os
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import lan  # noqa: E402
import recording_disk  # noqa: E402
from harness import Case, Cluster, eventually, main  # noqa: E402

DATA_BYTES = 64 << 20  # data on the disk in addition to the records
CHANGED_BYTES_MAX = 8 << 20  # includes all other cluster traffic in that time


def setUpModule():
    lan.require("qemu-system-x86_64")
    lan.enter()


class ReplicaOutage(Case):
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
        self.wait_for_replicas("sync", "sync")
        self.wait_for_writes()

    def show(self):
        return self.nodes.ok("vm", "show", "db")

    def replicas(self):
        return self.show()["disks"][0]["copies"]

    def wait_for_replicas(self, *states):
        """Waits until the replicas have these states. The first is the replica on the VM's node."""
        vm_node = self.show()["node"]
        eventually(
            lambda: f"the replicas are {states}: {self.show()}",
            lambda: [
                c["state"] for c in sorted(self.replicas(), key=lambda c: c["node"] != vm_node)
            ] == list(states),
        )

    def console(self):
        vm = self.show()
        log = self.nodes.node(vm["node"]).data / "vms" / str(vm["id"]) / "console.log"
        return log.read_text(errors="replace")

    def wait_for_writes(self, records=20):
        goal = recording_disk.last(self.console(), "done") + records
        eventually(
            lambda: f"the guest writes beyond {goal}: {self.show()}",
            lambda: recording_disk.last(self.console(), "done") >= goal,
        )

    def wait_for_reason(self, beginning):
        """Waits until the VM's reason starts with `beginning`, which may take some seconds. "" means no reason."""
        eventually(
            lambda: f"the reason starts with '{beginning}': {self.show()}",
            lambda: self.show()["reason"][: len(beginning) or None] == beginning,
        )

    def test_the_guest_keeps_running_and_a_returning_node_receives_only_the_changes(self):
        vm = self.show()
        replica_node = next(c["node"] for c in self.replicas() if c["node"] != vm["node"])
        node = self.nodes.node(replica_node)
        faults = {
            "killed": (node.kill, node.start),
            "suspended": (node.suspend, node.resume),
            "cut off": (lambda: lan.cut(replica_node), lambda: lan.heal(replica_node)),
        }
        for what, (begin, end) in faults.items():
            with self.subTest(what):
                begin()
                self.wait_for_writes()
                self.wait_for_replicas("sync", "out")
                self.wait_for_reason(f"the replica on node {replica_node}: ")
                self.wait_for_writes()
                before = lan.bytes_sent_to(replica_node)
                end()
                self.wait_for_replicas("sync", "sync")
                got = lan.bytes_sent_to(replica_node) - before
                self.assertLess(got, CHANGED_BYTES_MAX)
                self.wait_for_reason("")
                upto = recording_disk.last(self.console(), "done")
                file = node.data / "disks" / vm["disks"][0]["id"] / "data"
                self.assertEqual(recording_disk.missing(file, upto), [])
        self.assertEqual(recording_disk.last(self.console(), "failed"), 0)
        self.assertEqual(self.show()["pid"], vm["pid"], "the VM must not have restarted")


if __name__ == "__main__":
    main()

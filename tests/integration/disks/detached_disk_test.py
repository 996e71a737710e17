#!/usr/bin/env python3
"""Tests the replicas of disks that no guest uses. They are copied to the node where a VM waits for the disk, and are
recreated elsewhere when a node stays down or is drained.
"""
import pathlib
import shutil
import sys
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import recording_disk  # noqa: E402
import writing_guest  # noqa: E402
from harness import Case, eventually, main  # noqa: E402

BOOT_SECONDS = 240  # the guest is emulated, and the machine may be busy


def setUpModule():
    if shutil.which("qemu-system-x86_64") is None:
        raise unittest.SkipTest("qemu-system-x86_64 is not installed")


class DetachedDisk(Case):
    def last(self, node, vm, word):
        code, answer = node.ctl("vm", "logs", vm, "-n", "100000")
        return writing_guest.last("\n".join(answer["result"]["lines"]), word) if code == 0 else 0

    def wait_for_writes(self, node, vm, beyond):
        return eventually(
            lambda: f"{vm} writes beyond {beyond}: {node.ok('vm', 'show', vm)}",
            lambda: (done := self.last(node, vm, "done")) > beyond and done,
            BOOT_SECONDS,
        )

    def wait_for_replicas_on(self, node, *places):
        """Waits until exactly these nodes have a replica, and all replicas are in sync."""
        wanted = [(place, "sync") for place in places]
        eventually(
            lambda: f"data is on {places}: {node.ok('disk', 'show', 'data')}",
            lambda: sorted(
                (c["node"], c["state"]) for c in node.ok("disk", "show", "data")["copies"]
            )
            == wanted,
            BOOT_SECONDS,
        )

    def other_replica_node(self, node, without=0):
        """Waits until only node 1 and one other node have replicas, both in sync. Returns the other node's id."""

        def check():
            replicas = node.ok("disk", "show", "data")["copies"]
            places = {c["node"] for c in replicas if c["state"] == "sync"}
            two = len(replicas) == 2 and len(places) == 2 and 1 in places
            return two and without not in places and (places - {1}).pop()

        return eventually(
            lambda: f"two nodes have replicas: {node.ok('disk', 'show', 'data')}", check, BOOT_SECONDS
        )

    def missing_records(self, cluster, place, upto):
        disk = cluster.node(1).ok("disk", "show", "data")["id"]
        return writing_guest.records(cluster.node(place).data / "disks" / disk / "data", upto)

    def test_the_disk_follows_a_vm_to_another_node_and_survives_the_loss_of_a_node(self):
        cluster = self.cluster(
            3, "--backend", "qemu", "--disk", "10G", "--memory", "4G", "--replicas-after", "5s"
        )
        first = cluster.node(1)
        cluster.wait_voters()
        guest = writing_guest.flags(self.directory, {"writer": writing_guest.PLUGGED.encode()})
        cluster.ok("disk", "create", "data", "--size", "64M", "--replicas", "1")
        cluster.ok("vm", "create", "old", "--node", "3", "--stopped", *guest)
        cluster.ok("disk", "attach", "data", "old")
        cluster.ok("vm", "start", "old")
        done = self.wait_for_writes(first, "old", 5)
        cluster.ok("vm", "stop", "old", "--force")
        cluster.ok("wait", "vm", "old", "--for", "stopped")
        done = max(done, self.last(first, "old", "done"))
        cluster.ok("vm", "delete", "old", "--keep-disk")
        self.wait_for_replicas_on(first, 3)

        # Attach the disk to a running VM whose own replicas are on other nodes.
        cluster.ok("node", "cordon", "3")
        cluster.ok("vm", "create", "db", "--node", "1", "--disk", "64M", *guest)
        cluster.ok("disk", "attach", "data", "db")
        now = self.wait_for_writes(first, "db", done)
        self.assertGreaterEqual(self.last(first, "db", "found"), done, "acknowledged records are lost")
        self.other_replica_node(first)

        cluster.ok("node", "uncordon", "3")
        cluster.ok("disk", "detach", "data")
        eventually("the disk is detached", lambda: first.ok("disk", "show", "data")["vm"] == "")
        now = max(now, self.last(first, "db", "done"))
        second = cluster.node(self.other_replica_node(first))
        second.end()
        third = self.other_replica_node(first, without=second.number)
        self.assertEqual([self.missing_records(cluster, place, now) for place in (1, third)], [[], []])
        second.start()
        disk = first.ok("disk", "show", "data")["id"]
        eventually(
            "the replaced node deletes its replica",
            lambda: not (second.data / "disks" / disk / "data").exists(),
        )

        # Replace the replica's file. Its node detects that at startup and resynchronises it.
        holder = cluster.node(third)
        file = holder.data / "disks" / disk / "data"
        holder.end()
        file.unlink()
        file.write_bytes(bytes(64 << 20))
        holder.start()
        eventually(
            lambda: f"the replica on node {third} is in sync again: {first.ok('disk', 'show', 'data')}",
            lambda: file.exists() and self.missing_records(cluster, third, now) == [],
            BOOT_SECONDS,
        )

    def test_a_suspended_or_deleted_vm_replaces_a_replica_and_starts_from_the_new_one(self):
        cluster = self.cluster(3, "--backend", "qemu", "--disk", "10G", "--memory", "4G")
        cluster.wait_voters()
        first = cluster.node(1)
        image = self.directory / "disk.raw"
        image.write_bytes(recording_disk.image())
        cluster.ok("image", "add", "records", str(image))
        cluster.ok("vm", "create", "data", "--image", "records", "--memory", "32M", "--node", "1")
        done = self.wait_for_writes(first, "data", 5)
        second = self.other_replica_node(first)
        replica = pathlib.Path("disks", cluster.ok("disk", "show", "data")["id"], "data")
        cluster.ok("vm", "suspend", "data")
        cluster.ok("wait", "vm", "data", "--for", "suspended")

        cluster.ok("node", "drain", str(second))
        third = self.other_replica_node(first, without=second)
        self.assertEqual(recording_disk.missing(cluster.node(third).data / replica, done), [])
        cluster.ok("node", "undrain", str(second))
        cluster.ok("vm", "resume", "data")
        done = self.wait_for_writes(first, "data", self.last(first, "data", "done"))
        self.other_replica_node(first, without=second)
        cluster.ok("vm", "stop", "data", "--force")
        cluster.ok("wait", "vm", "data", "--for", "stopped")

        cluster.ok("vm", "set", "data", "--node", "any")
        cluster.ok("vm", "delete", "data")
        cluster.ok("wait", "vm", "data", "--for", "deleted")
        cluster.ok("node", "drain", "1")
        eventually(lambda: f"the replica has left node 1: {cluster.ok('trash', 'list')}",
                   lambda: sorted(cluster.ok("trash", "list")["vms"][0]["nodes"]) == [2, 3])
        cluster.ok("node", "cordon", str(third))
        cluster.ok("vm", "undelete", "data")
        cluster.ok("vm", "migrate", "data", "--to", str(second))
        eventually("the VM is on the new replica", lambda: cluster.ok("vm", "show", "data")["node"] == second)
        cluster.ok("vm", "start", "data")
        self.wait_for_writes(first, "data", done)
        self.assertEqual(recording_disk.missing(cluster.node(second).data / replica, done), [])
        events = [event["text"] for event in cluster.ok("vm", "show", "data")["events"]]
        self.assertFalse([text for text in events if "older" in text], events)


if __name__ == "__main__":
    main()

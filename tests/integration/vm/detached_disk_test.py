#!/usr/bin/env python3
"""Copies of a disk that no VM has: they come to where a VM waits for it, and to others when a node stays
away."""
import pathlib
import shutil
import sys
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import writing_guest  # noqa: E402
from harness import Case, eventually, main  # noqa: E402

BOOT_SECONDS = 240  # emulated, on a machine that does other things too


def setUpModule():
    if shutil.which("qemu-system-x86_64") is None:
        raise unittest.SkipTest("qemu-system-x86_64 is not installed")


class LooseDisk(Case):
    def last(self, node, vm, word):
        code, answer = node.ctl("vm", "logs", vm, "-n", "100000")
        return writing_guest.last("\n".join(answer["result"]["lines"]), word) if code == 0 else 0

    def writes(self, node, vm, beyond):
        return eventually(
            lambda: f"{vm} writes beyond {beyond}: {node.ok('vm', 'show', vm)}",
            lambda: (done := self.last(node, vm, "done")) > beyond and done,
            BOOT_SECONDS,
        )

    def is_on(self, node, *places):
        """Waits until good copies are on these nodes, and nothing elsewhere."""
        wanted = [(place, "sync") for place in places]
        eventually(
            lambda: f"data is on {places}: {node.ok('disk', 'show', 'data')}",
            lambda: sorted(
                (c["node"], c["state"]) for c in node.ok("disk", "show", "data")["copies"]
            )
            == wanted,
            BOOT_SECONDS,
        )

    def other_place(self, node, without=0):
        """Waits until node 1 and one other have good copies, and nobody else one: the other."""

        def look():
            copies = node.ok("disk", "show", "data")["copies"]
            places = {c["node"] for c in copies if c["state"] == "sync"}
            two = len(copies) == 2 and len(places) == 2 and 1 in places
            return two and without not in places and (places - {1}).pop()

        return eventually(
            lambda: f"two have copies: {node.ok('disk', 'show', 'data')}", look, BOOT_SECONDS
        )

    def lacks(self, cluster, place, upto):
        disk = cluster.node(1).ok("disk", "show", "data")["id"]
        return writing_guest.records(cluster.node(place).data / "disks" / disk / "data", upto)

    def test_it_goes_to_a_vm_elsewhere_and_outlives_a_node(self):
        cluster = self.cluster(
            3, "--backend", "qemu", "--disk", "10G", "--memory", "4G", "--copies-after", "5s"
        )
        first = cluster.node(1)
        cluster.wait_voters()
        guest = writing_guest.flags(self.directory, {"writer": writing_guest.PLUGGED.encode()})
        cluster.ok("disk", "create", "data", "--size", "64M", "--copies", "1")
        cluster.ok("vm", "create", "old", "--node", "3", "--stopped", *guest)
        cluster.ok("disk", "attach", "data", "old")
        cluster.ok("vm", "start", "old")
        done = self.writes(first, "old", 5)
        cluster.ok("vm", "stop", "old", "--force")
        cluster.ok("wait", "vm", "old", "--for", "stopped")
        done = max(done, self.last(first, "old", "done"))
        cluster.ok("vm", "delete", "old", "--keep-disk")
        self.is_on(first, 3)

        # To one that runs, and has its disks on other nodes.
        cluster.ok("node", "cordon", "3")
        cluster.ok("vm", "create", "db", "--node", "1", "--disk", "64M", *guest)
        cluster.ok("disk", "attach", "data", "db")
        now = self.writes(first, "db", done)
        self.assertGreaterEqual(self.last(first, "db", "found"), done, "acknowledged records are gone")
        self.other_place(first)

        cluster.ok("node", "uncordon", "3")
        cluster.ok("disk", "detach", "data")
        eventually("no VM has it", lambda: first.ok("disk", "show", "data")["vm"] == "")
        now = max(now, self.last(first, "db", "done"))
        second = cluster.node(self.other_place(first))
        second.end()
        third = self.other_place(first, without=second.number)
        self.assertEqual([self.lacks(cluster, place, now) for place in (1, third)], [[], []])
        second.start()
        disk = first.ok("disk", "show", "data")["id"]
        eventually(
            "who was replaced gives its copy up",
            lambda: not (second.data / "disks" / disk / "data").exists(),
        )

        # An older file is put back: its node notices when it starts, and gets a good one.
        holder = cluster.node(third)
        file = holder.data / "disks" / disk / "data"
        holder.end()
        file.unlink()
        file.write_bytes(bytes(64 << 20))
        holder.start()
        eventually(
            lambda: f"node {third} has everything again: {first.ok('disk', 'show', 'data')}",
            lambda: file.exists() and self.lacks(cluster, third, now) == [],
            BOOT_SECONDS,
        )


if __name__ == "__main__":
    main()

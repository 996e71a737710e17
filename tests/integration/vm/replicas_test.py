#!/usr/bin/env python3
"""Disks with copies under real guests, which write and sync: moved, drained, attached, recovered."""
import os
import pathlib
import shutil
import signal
import sys
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import recording_disk  # noqa: E402
import writing_guest  # noqa: E402
from harness import Case, eventually, full, main, run  # noqa: E402

BOOT_SECONDS = 180  # emulated, on a machine that does other things too


def setUpModule():
    if shutil.which("qemu-system-x86_64") is None:
        raise unittest.SkipTest("qemu-system-x86_64 is not installed")


class Copies(Case):
    def start(self, nodes, *names, copies="2", more=(), is_shut_down=True):
        """A guest that nobody is to shut down needs no kernel: it is up in a moment, and writes the same."""
        cluster = self.cluster(nodes, "--backend", "qemu", "--disk", "10G", "--memory", "4G")
        if is_shut_down:
            guest = ("--disk", "64M", *writing_guest.flags(self.directory))
        else:
            disk = self.directory / "disk.raw"
            disk.write_bytes(recording_disk.image())
            cluster.ok("image", "add", "records", str(disk))
            guest = ("--image", "records", "--memory", "32M", "--vcpus", "1")
        for name in names:
            cluster.ok("vm", "create", name, "--copies", copies, *more, *guest)
        for name in names:
            self.writes(cluster, name)
            self.has_copies(cluster, name, int(copies))
        return cluster

    def console(self, cluster, name):
        """Of its last run: after a move what it printed before comes first."""
        code, answer = cluster.ctl("vm", "logs", name, "-n", "100000")
        text = "\n".join(answer["result"]["lines"]) if code == 0 else ""
        return text.rpartition("[blixard] start of")[2]

    def done(self, cluster, name):
        return writing_guest.last(self.console(cluster, name), "done")

    def writes(self, cluster, name, beyond=0):
        """Waits until the guest has more than so many records."""
        return eventually(
            lambda: f"{name} writes beyond {beyond}: {cluster.ctl('vm', 'show', name)}"
            f"{self.console(cluster, name)[-1000:]}",
            lambda: self.done(cluster, name) > beyond and self.done(cluster, name),
            BOOT_SECONDS,
        )

    def finds(self, cluster, name, upto):
        """Waits until a guest has come up that finds so many records, and returns how many."""
        return eventually(
            lambda: f"{name} finds {upto}: {self.console(cluster, name)[-1000:]}",
            lambda: (found := writing_guest.last(self.console(cluster, name), "found")) >= upto
            and found,
            BOOT_SECONDS,
        )

    def disk(self, cluster, name):
        return cluster.ok("vm", "show", name)["disks"][0]

    def good(self, cluster, name):
        return sorted(
            c["node"] for c in self.disk(cluster, name)["copies"] if c["state"] == "sync"
        )

    def has_copies(self, cluster, name, count):
        return eventually(
            lambda: f"{name} has {count} good copies: {cluster.ok('vm', 'show', name)}",
            lambda: len(self.good(cluster, name)) == count and self.good(cluster, name),
            BOOT_SECONDS,
        )

    def missing(self, cluster, name, node, upto):
        disk = self.disk(cluster, name)["id"]
        return writing_guest.records(cluster.node(node).data / "disks" / disk / "data", upto)

    @full
    def test_a_vm_moves_with_its_disk(self):
        self.moves(copies=2)

    @full
    def test_so_does_one_whose_disk_is_on_one_node(self):
        self.moves(copies=1)

    def moves(self, copies):
        cluster = self.start(3, "db", copies=str(copies))
        vm = cluster.ok("vm", "show", "db")
        done = self.done(cluster, "db")
        to = ({1, 2, 3} - set(self.good(cluster, "db"))).pop()
        cluster.ok("vm", "move", "db", "--to", str(to), "--cold")
        eventually(
            lambda: f"it runs there: {cluster.ok('vm', 'show', 'db')}",
            lambda: (now := cluster.ok("vm", "show", "db"))["node"] == to
            and now["phase"] == "running",
            BOOT_SECONDS,
        )
        self.writes(cluster, "db", self.finds(cluster, "db", done))
        eventually(
            lambda: f"the copy that it has left goes: {cluster.ok('vm', 'show', 'db')}",
            lambda: vm["node"] not in [c["node"] for c in self.disk(cluster, "db")["copies"]],
        )
        self.has_copies(cluster, "db", copies)

    @full
    def test_a_node_is_drained_with_its_vms_and_its_copies(self):
        cluster = self.start(4, "db")
        cluster.wait_voters()
        node = cluster.ok("vm", "show", "db")["node"]
        other = next(n for n in self.good(cluster, "db") if n != node)
        cluster.ok("vm", "create", "stays", "--node", str(node), "--memory", "192M")
        code, refused = cluster.ctl("node", "drain", str(node))
        self.assertEqual((code, refused["error"]["code"]), (6, "invalid_state"))
        self.assertIn("stays cannot leave", refused["error"]["message"])
        cluster.ok("vm", "delete", "stays")
        for drained in (node, other):
            cluster.ok("node", "drain", str(drained), "--settle", "0", timeout=BOOT_SECONDS)
            eventually(
                lambda n=drained: f"node {n} keeps nothing: {cluster.ok('vm', 'show', 'db')}",
                lambda n=drained: n not in [c["node"] for c in self.disk(cluster, "db")["copies"]]
                and len(self.good(cluster, "db")) == 2,
                BOOT_SECONDS,
            )
        self.assertEqual(cluster.ok("vm", "show", "db")["last_move"]["outcome"], "arrived")
        self.writes(cluster, "db", self.done(cluster, "db"))
        self.assertEqual(writing_guest.last(self.console(cluster, "db"), "failed"), 0)

    @full
    def test_a_disk_outlives_its_vm(self):
        cluster = self.cluster(3, "--backend", "qemu", "--disk", "10G", "--memory", "4G")
        guest = writing_guest.flags(self.directory)
        cluster.ok("disk", "create", "data", "--size", "64M")
        done = 0
        for name in ("db", "web"):
            cluster.ok("vm", "create", name, "--stopped", *guest)
            cluster.ok("disk", "attach", "data", name)
            cluster.ok("vm", "start", name)
            self.writes(cluster, name, done)
            found = writing_guest.last(self.console(cluster, name), "found")
            self.assertGreaterEqual(found, done, "acknowledged records are gone")
            self.has_copies(cluster, name, 2)
            if name == "db":
                cluster.ok("vm", "stop", name, "--force")
                cluster.ok("wait", "vm", name, "--for", "stopped")
                done = self.done(cluster, name)
                cluster.ok("disk", "detach", "data")
                cluster.ok("vm", "delete", name)
        cluster.ok("vm", "delete", "web", "--force", "--keep-disk")
        disk = eventually(
            "no VM has it",
            lambda: (d := cluster.ok("disk", "show", "data"))["vm"] == "" and d,
        )
        files = [cluster.node(n).data / "disks" / disk["id"] / "data" for n in (1, 2, 3)]
        self.assertEqual(len([f for f in files if f.exists()]), 2)
        cluster.ok("disk", "delete", "data")
        eventually("its files are gone", lambda: not any(f.exists() for f in files))

    @full
    def test_in_a_cluster_made_of_the_host_with_the_older_copy_a_vm_waits_for_the_newer_one(self):
        cluster = self.start(3, "db", is_shut_down=False)
        lost = cluster.ok("cluster", "status")["cluster_id"]
        first = cluster.node(cluster.ok("vm", "show", "db")["node"])
        newer = cluster.node(next(n for n in self.good(cluster, "db") if n != first.number))
        done = self.done(cluster, "db")
        first.end()
        self.writes(newer, "db", done + 5)
        done = self.done(newer, "db")
        for node in cluster:
            node.end()
        code, _, err = run(
            "recover", "--data-dir", str(first.data), "--cluster-id", lost, "--others-are-off"
        )
        self.assertEqual(code, 0, err)
        first.start()
        eventually(
            lambda: f"it waits: {first.ok('vm', 'show', 'db')}",
            lambda: "may be the newest" in first.ok("vm", "show", "db")["reason"],
        )
        for path in newer.data.iterdir():
            if path.name not in ("disks", "vms"):
                shutil.rmtree(path) if path.is_dir() else path.unlink()
        newer.start("--join", first.address)
        self.finds(first, "db", done)

    def test_a_copy_that_may_be_behind_has_all_up_to_some_moment(self):
        cluster = self.start(3, "db", more=("--copy-lag", "10s"))
        other = next(
            n for n in self.good(cluster, "db") if n != cluster.ok("vm", "show", "db")["node"]
        )
        done = self.writes(cluster, "db", self.done(cluster, "db") + 5)
        cluster.ok("vm", "move", "db", "--to", str(other), "--cold")
        found = self.finds(cluster, "db", done)  # a move loses nothing
        self.assertEqual(cluster.ok("vm", "show", "db")["node"], other)
        self.has_copies(cluster, "db", 2)
        cluster.node(other).end()
        found = self.finds(cluster, "db", found)
        there = cluster.ok("vm", "show", "db")["node"]
        self.assertNotEqual(there, other)
        self.assertEqual(self.missing(cluster, "db", there, found), [])

    def test_a_killed_qemu_starts_again_with_its_disk_and_brings_the_copy_up(self):
        cluster = self.start(2, "db", is_shut_down=False)
        vm = cluster.ok("vm", "show", "db")
        before = self.done(cluster, "db")
        os.kill(vm["pid"], signal.SIGKILL)
        eventually(
            "it runs again",
            lambda: writing_guest.last(self.console(cluster, "db"), "found") >= before,
            BOOT_SECONDS,
        )
        self.has_copies(cluster, "db", 2)


if __name__ == "__main__":
    main()

#!/usr/bin/env python3
"""Tests replicated disks under real guests that write and sync: migration, drain, attach and recovery."""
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

BOOT_SECONDS = 180  # the guest is emulated, and the machine may be busy


def setUpModule():
    if shutil.which("qemu-system-x86_64") is None:
        raise unittest.SkipTest("qemu-system-x86_64 is not installed")


class Replicas(Case):
    def start(self, nodes, *names, replicas="2", more=(), is_shut_down=True):
        """Starts a cluster and the VMs. If the test never shuts the guests down (`is_shut_down` is false), they need no
        kernel, and a boot sector that writes the same records starts much faster.
        """
        cluster = self.cluster(nodes, "--backend", "qemu", "--disk", "10G", "--memory", "4G")
        if is_shut_down:
            guest = ("--disk", "64M", *writing_guest.flags(self.directory))
        else:
            disk = self.directory / "disk.raw"
            disk.write_bytes(recording_disk.image())
            cluster.ok("image", "add", "records", str(disk))
            guest = ("--image", "records", "--memory", "32M", "--vcpus", "1")
        for name in names:
            cluster.ok("vm", "create", name, "--replicas", replicas, *more, *guest)
        for name in names:
            self.wait_for_writes(cluster, name)
            self.wait_for_replicas(cluster, name, int(replicas))
        return cluster

    def console(self, cluster, name):
        """Returns the console output of the VM's latest run. After a migration the log starts with earlier runs."""
        code, answer = cluster.ctl("vm", "logs", name, "-n", "100000")
        text = "\n".join(answer["result"]["lines"]) if code == 0 else ""
        return text.rpartition("[blixard] start of")[2]

    def done(self, cluster, name):
        return writing_guest.last(self.console(cluster, name), "done")

    def wait_for_writes(self, cluster, name, beyond=0):
        """Waits until the guest has written more than `beyond` records."""
        return eventually(
            lambda: f"{name} writes beyond {beyond}: {cluster.ctl('vm', 'show', name)}"
            f"{self.console(cluster, name)[-1000:]}",
            lambda: self.done(cluster, name) > beyond and self.done(cluster, name),
            BOOT_SECONDS,
        )

    def wait_for_found(self, cluster, name, upto):
        """Waits until a guest has booted and found at least `upto` records. Returns how many it found."""
        return eventually(
            lambda: f"{name} finds {upto}: {self.console(cluster, name)[-1000:]}",
            lambda: (found := writing_guest.last(self.console(cluster, name), "found")) >= upto
            and found,
            BOOT_SECONDS,
        )

    def disk(self, cluster, name):
        return cluster.ok("vm", "show", name)["disks"][0]

    def in_sync_nodes(self, cluster, name):
        return sorted(
            c["node"] for c in self.disk(cluster, name)["copies"] if c["state"] == "sync"
        )

    def wait_for_replicas(self, cluster, name, count):
        return eventually(
            lambda: f"{name} has {count} in-sync replicas: {cluster.ok('vm', 'show', name)}",
            lambda: len(self.in_sync_nodes(cluster, name)) == count and self.in_sync_nodes(cluster, name),
            BOOT_SECONDS,
        )

    def missing(self, cluster, name, node, upto):
        disk = self.disk(cluster, name)["id"]
        return writing_guest.records(cluster.node(node).data / "disks" / disk / "data", upto)

    @full
    def test_a_vm_migrates_with_its_replicated_disk(self):
        self.check_cold_migration(replicas=2)

    @full
    def test_a_vm_migrates_with_a_disk_that_has_one_replica(self):
        self.check_cold_migration(replicas=1)

    def check_cold_migration(self, replicas):
        cluster = self.start(3, "db", replicas=str(replicas))
        vm = cluster.ok("vm", "show", "db")
        done = self.done(cluster, "db")
        to = ({1, 2, 3} - set(self.in_sync_nodes(cluster, "db"))).pop()
        cluster.ok("vm", "migrate", "db", "--to", str(to), "--cold")
        eventually(
            lambda: f"the VM runs on the target: {cluster.ok('vm', 'show', 'db')}",
            lambda: (now := cluster.ok("vm", "show", "db"))["node"] == to
            and now["phase"] == "running",
            BOOT_SECONDS,
        )
        self.wait_for_writes(cluster, "db", self.wait_for_found(cluster, "db", done))
        eventually(
            lambda: f"the replica on the source is deleted: {cluster.ok('vm', 'show', 'db')}",
            lambda: vm["node"] not in [c["node"] for c in self.disk(cluster, "db")["copies"]],
        )
        self.wait_for_replicas(cluster, "db", replicas)

    @full
    def test_a_drain_evacuates_vms_and_replicas(self):
        cluster = self.start(4, "db")
        cluster.wait_voters()
        node = cluster.ok("vm", "show", "db")["node"]
        other = next(n for n in self.in_sync_nodes(cluster, "db") if n != node)
        cluster.ok("vm", "create", "stays", "--node", str(node), "--memory", "192M")
        code, refused = cluster.ctl("node", "drain", str(node))
        self.assertEqual((code, refused["error"]["code"]), (6, "invalid_state"))
        self.assertIn("stays cannot leave", refused["error"]["message"])
        cluster.ok("vm", "delete", "stays")
        for drained in (node, other):
            cluster.ok("node", "drain", str(drained), "--settle", "0", timeout=BOOT_SECONDS)
            eventually(
                lambda n=drained: f"node {n} has no replica: {cluster.ok('vm', 'show', 'db')}",
                lambda n=drained: n not in [c["node"] for c in self.disk(cluster, "db")["copies"]]
                and len(self.in_sync_nodes(cluster, "db")) == 2,
                BOOT_SECONDS,
            )
        self.assertEqual(cluster.ok("vm", "show", "db")["last_move"]["outcome"], "arrived")
        self.wait_for_writes(cluster, "db", self.done(cluster, "db"))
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
            self.wait_for_writes(cluster, name, done)
            found = writing_guest.last(self.console(cluster, name), "found")
            self.assertGreaterEqual(found, done, "acknowledged records are lost")
            self.wait_for_replicas(cluster, name, 2)
            if name == "db":
                cluster.ok("vm", "stop", name, "--force")
                cluster.ok("wait", "vm", name, "--for", "stopped")
                done = self.done(cluster, name)
                cluster.ok("disk", "detach", "data")
                cluster.ok("vm", "delete", name)
        cluster.ok("vm", "delete", "web", "--force", "--keep-disk")
        disk = eventually(
            "the disk is detached",
            lambda: (d := cluster.ok("disk", "show", "data"))["vm"] == "" and d,
        )
        files = [cluster.node(n).data / "disks" / disk["id"] / "data" for n in (1, 2, 3)]
        self.assertEqual(len([f for f in files if f.exists()]), 2)
        cluster.ok("disk", "delete", "data")
        eventually("its files are gone", lambda: not any(f.exists() for f in files))

    @full
    def test_after_recovery_from_the_node_with_the_older_replica_a_vm_waits_for_the_newer_one(self):
        cluster = self.start(3, "db", is_shut_down=False)
        lost = cluster.ok("cluster", "status")["cluster_id"]
        first = cluster.node(cluster.ok("vm", "show", "db")["node"])
        newer = cluster.node(next(n for n in self.in_sync_nodes(cluster, "db") if n != first.number))
        done = self.done(cluster, "db")
        first.end()
        self.wait_for_writes(newer, "db", done + 5)
        done = self.done(newer, "db")
        for node in cluster:
            node.end()
        code, _, err = run(
            "recover", "--data-dir", str(first.data), "--cluster-id", lost, "--others-are-off"
        )
        self.assertEqual(code, 0, err)
        first.start()
        eventually(
            lambda: f"the VM is waiting: {first.ok('vm', 'show', 'db')}",
            lambda: f"node {newer.number}, which may have the newest" in first.ok("vm", "show", "db")["reason"],
        )
        for path in newer.data.iterdir():
            if path.name not in ("disks", "vms"):
                shutil.rmtree(path) if path.is_dir() else path.unlink()
        newer.start("--join", first.address)
        self.wait_for_found(first, "db", done)

    def test_a_lagging_replica_has_all_writes_up_to_some_point(self):
        cluster = self.start(3, "db", more=("--replica-lag", "10s"))
        other = next(
            n for n in self.in_sync_nodes(cluster, "db") if n != cluster.ok("vm", "show", "db")["node"]
        )
        done = self.wait_for_writes(cluster, "db", self.done(cluster, "db") + 5)
        cluster.ok("vm", "migrate", "db", "--to", str(other), "--cold")
        found = self.wait_for_found(cluster, "db", done)  # a cold migration loses nothing
        self.assertEqual(cluster.ok("vm", "show", "db")["node"], other)
        self.wait_for_replicas(cluster, "db", 2)
        cluster.node(other).end()
        found = self.wait_for_found(cluster, "db", found)
        new_node = cluster.ok("vm", "show", "db")["node"]
        self.assertNotEqual(new_node, other)
        self.assertEqual(self.missing(cluster, "db", new_node, found), [])

    def test_a_killed_qemu_restarts_with_its_disk_and_resynchronises_the_replica(self):
        cluster = self.start(2, "db", is_shut_down=False)
        vm = cluster.ok("vm", "show", "db")
        before = self.done(cluster, "db")
        os.kill(vm["pid"], signal.SIGKILL)
        eventually(
            "the VM is running again",
            lambda: writing_guest.last(self.console(cluster, "db"), "found") >= before,
            BOOT_SECONDS,
        )
        self.wait_for_replicas(cluster, "db", 2)


if __name__ == "__main__":
    main()

#!/usr/bin/env python3
"""Tests attaching disks to a running VM and detaching them. Real guests find the disk, write to it, and release it."""
import os
import pathlib
import shutil
import sys
import time
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import writing_guest  # noqa: E402
from harness import Case, eventually, full, main  # noqa: E402

BOOT_SECONDS = 180  # the guest is emulated, and the machine may be busy


def setUpModule():
    if shutil.which("qemu-system-x86_64") is None:
        raise unittest.SkipTest("qemu-system-x86_64 is not installed")


class HotPlug(Case):
    def start(self, *more):
        cluster = self.cluster(3, "--backend", "qemu", "--disk", "10G", "--memory", "4G")
        guest = writing_guest.flags(self.directory, {"writer": writing_guest.PLUGGED.encode()})
        cluster.ok("vm", "create", "db", *more, *guest)
        self.wait_for_line(cluster, "without")
        return cluster

    def console(self, cluster):
        code, answer = cluster.ctl("vm", "logs", "db", "-n", "100000")
        return answer["result"]["lines"] if code == 0 else []

    def last(self, cluster, word):
        return writing_guest.last("\n".join(self.console(cluster)), word)

    def wait_for_line(self, cluster, line):
        """Waits until `line` is the last line on the guest's console."""
        eventually(
            lambda: f"the guest prints {line}: {self.console(cluster)[-5:]} {self.show(cluster)}",
            lambda: self.console(cluster)[-1:] == [line],
            BOOT_SECONDS,
        )

    def wait_for_writes(self, cluster, beyond):
        return eventually(
            lambda: f"the guest writes beyond {beyond}: {self.console(cluster)[-5:]}"
            f" {self.show(cluster)}",
            lambda: (done := self.last(cluster, "done")) > beyond and done,
            BOOT_SECONDS,
        )

    def show(self, cluster):
        return cluster.ok("vm", "show", "db")

    def disk(self, cluster):
        return cluster.ok("disk", "show", "data")

    def in_sync_nodes(self, cluster):
        return sorted(c["node"] for c in self.disk(cluster)["copies"] if c["state"] == "sync")

    def test_a_replicated_disk_is_attached_and_detached_while_the_guest_runs(self):
        cluster = self.start("--disk", "64M")
        pid = self.show(cluster)["pid"]
        eventually("the VM's disk has two replicas", lambda: len(self.show(cluster)["disks"][0]["copies"]) == 2)
        cluster.ok("disk", "create", "data", "--size", "64M")
        done = 0
        for _ in range(2):
            cluster.ok("disk", "attach", "data", "db")
            done = self.wait_for_writes(cluster, done + 5)
            self.wait_until_attached(cluster)
            eventually("the attached disk has two in-sync replicas", lambda: len(self.in_sync_nodes(cluster)) == 2)
            cluster.ok("disk", "detach", "data")
            eventually(
                lambda: f"the disk is detached: {self.disk(cluster)} {self.show(cluster)}",
                lambda: self.disk(cluster)["vm"] == "",
            )
            self.wait_for_line(cluster, "without")
            done = self.last(cluster, "done")
            for node in self.in_sync_nodes(cluster):
                file = cluster.node(node).data / "disks" / self.disk(cluster)["id"] / "data"
                self.assertEqual(writing_guest.records(file, done), [])
        self.assertEqual(self.show(cluster)["pid"], pid, "the VM must not have restarted")
        texts = [event["text"] for event in self.show(cluster)["events"]]
        self.assertNotIn("paused", texts, "brief pauses for a hot-plug must not be events")

    def wait_until_attached(self, cluster):
        eventually(
            lambda: f"all disks are attached: {self.show(cluster)}",
            lambda: (vm := self.show(cluster))["joining"] == [] and vm["disks_reason"] == "",
        )

    @full
    def test_writes_to_a_hot_plugged_disk_survive_the_loss_of_the_host(self):
        cluster = self.start("--disk", "64M")
        cluster.ok("disk", "create", "data", "--size", "64M")
        cluster.ok("disk", "attach", "data", "db")
        self.wait_for_writes(cluster, 5)
        eventually("the attached disk has two in-sync replicas", lambda: len(self.in_sync_nodes(cluster)) == 2)
        done = self.wait_for_writes(cluster, 10)
        host = cluster.node(self.show(cluster)["node"])
        host.end()
        self.wait_for_writes(cluster, done)
        self.assertGreaterEqual(self.last(cluster, "found"), done, "acknowledged records are lost")

    @full
    def test_nothing_is_lost_when_the_host_or_node_dies_during_an_attach(self):
        cluster = self.start("--disk", "64M")
        eventually("the VM's disk has two replicas", lambda: len(self.show(cluster)["disks"][0]["copies"]) == 2)
        cluster.ok("disk", "create", "data", "--size", "64M")
        done = 0
        for dies in ("kill", "end"):  # first only the node process, then every process on the host
            host = cluster.node(self.show(cluster)["node"])
            cluster.ok("disk", "attach", "data", "db")
            time.sleep(float(os.environ.get("STOP_AFTER", "0.3")))
            getattr(host, dies)()
            if dies == "kill":
                host.start()
            before = done
            done = self.wait_for_writes(cluster, done + 5)
            self.assertGreaterEqual(self.last(cluster, "found"), before, "acknowledged records are lost")
            if dies == "kill":
                cluster.ok("disk", "detach", "data")
                eventually("the disk is detached", lambda: self.disk(cluster)["vm"] == "")
                self.wait_for_line(cluster, "without")
                eventually("both replicas are in sync", lambda: len(self.in_sync_nodes(cluster)) == 2)

    @full
    def test_attaching_a_new_disk_does_not_hide_that_a_replica_was_restored_from_a_copy(self):
        cluster = self.start("--disk", "64M")
        eventually(
            lambda: f"both replicas are in sync: {self.show(cluster)}",
            lambda: [c["state"] for c in self.show(cluster)["disks"][0]["copies"]] == ["sync"] * 2,
        )
        cluster.ok("vm", "stop", "db", "--force")
        cluster.ok("wait", "vm", "db", "--for=stopped")
        vm = self.show(cluster)
        file = cluster.node(vm["node"]).data / "disks" / vm["disks"][0]["id"] / "data"
        shutil.copy(file, self.directory / "backup")
        file.unlink()
        shutil.copy(self.directory / "backup", file)
        cluster.ok("disk", "create", "data", "--size", "64M")
        cluster.ok("disk", "attach", "data", "db")
        cluster.ok("vm", "start", "db")
        self.wait_for_writes(cluster, 5)
        self.assertNotEqual(self.show(cluster)["node"], vm["node"], self.show(cluster)["events"])

    def test_a_vm_without_disks_gets_its_first_one(self):
        cluster = self.start()
        cluster.ok("disk", "create", "data", "--size", "64M")
        cluster.ok("disk", "attach", "data", "db")
        self.wait_for_writes(cluster, 5)
        eventually("the disk has two in-sync replicas", lambda: len(self.in_sync_nodes(cluster)) == 2)

    @full
    def test_a_vm_that_is_stopped_during_an_attach_shuts_down(self):
        cluster = self.start("--disk", "64M")
        eventually("the VM's disk has two replicas", lambda: len(self.show(cluster)["disks"][0]["copies"]) == 2)
        cluster.ok("disk", "create", "data", "--size", "64M")
        cluster.ok("disk", "attach", "data", "db")
        time.sleep(float(os.environ.get("STOP_AFTER", "0.3")))  # about when its disks are closed for the attach
        cluster.ok("vm", "stop", "db")
        cluster.ok("wait", "vm", "db", "--for=stopped", "--timeout", "180")
        self.assertNotIn("was killed", str(self.show(cluster)))
        self.assertEqual(self.disk(cluster)["vm"], "db")

    @full
    def test_a_guest_that_does_not_answer_keeps_its_disk_until_it_does(self):
        cluster = self.start("--disk", "64M", "--replicas", "1")
        cluster.ok("disk", "create", "data", "--size", "64M")
        cluster.ok("disk", "attach", "data", "db")
        self.wait_for_writes(cluster, 5)
        cluster.ok("vm", "pause", "db")
        cluster.ok("disk", "detach", "data")
        eventually(
            lambda: f"the VM reports why the disk is still attached: {self.show(cluster)}",
            lambda: "does not release" in self.show(cluster)["disks_reason"],
        )
        self.assertEqual(self.disk(cluster)["vm"], "db")
        cluster.ok("vm", "resume", "db")
        eventually("the disk is detached", lambda: self.disk(cluster)["vm"] == "")


if __name__ == "__main__":
    main()

#!/usr/bin/env python3
"""Tests that a drive can die, hang or be slow below a guest that is writing, and that it can be replaced.

Each node has the pool `ssd` on an XFS file system of its own. A drive dies by a shutdown of that file system, which is
what the kernel does when the device fails.
"""
import pathlib
import shutil
import subprocess
import sys
import time
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import disk  # noqa: E402
import writing_guest  # noqa: E402
from harness import TIMEOUT, Case, Cluster, eventually, full, main  # noqa: E402


def shut_down(mount):
    subprocess.run(["xfs_io", "-x", "-c", "shutdown", mount], check=True)


@unittest.skipIf(shutil.which("qemu-system-x86_64") is None, "qemu-system-x86_64 is not installed")
class Drives(Case):
    def start(self, *flags, logs_too=False, node_flags=()):
        """Starts the VM `db`, and sets `own` and `other` to the nodes of its replicas."""
        self.failing = disk.FailingFiles(self.directory)
        self.drives = {n: disk.mount_image(self, "xfs", 400 + n) for n in (1, 2, 3)}
        self.addCleanup(self.end_and_unmount)
        self.nodes = Cluster(self.directory, ["--backend", "qemu", "--disk", "10G", "--memory", "4G", *node_flags],
                             self.failing.env)
        self.clusters.append(self.nodes)
        for number, drive in self.drives.items():
            if logs_too:
                (self.directory / f"node{number}").symlink_to(drive)
            self.nodes.add()
        self.nodes.wait_ready().wait_voters()
        for number, drive in {} if logs_too else self.drives.items():
            self.nodes.ok("pool", "add", "ssd", str(drive), "--node", str(number))
        self.nodes.ok("vm", "create", "db", "--disk", "64M", "--stop-timeout", "1", *flags,
                      *(() if logs_too else ("--pool", "ssd")), *writing_guest.flags(self.directory))
        self.wait_for_writes()
        self.own = self.vm()["node"]
        (self.other,) = self.wait_for_replicas(2) - {self.own}

    def end_and_unmount(self):
        """Empties the dead drives' mount points first, because the logs are searched for below them."""
        for drive in self.drives.values():
            subprocess.run(["mount", "-t", "tmpfs", "tmpfs", drive], check=True)
            self.addCleanup(subprocess.run, ["umount", "--lazy", drive], check=True)
        self._end_all()

    def vm(self):
        return eventually("the cluster answers", lambda: self.nodes.ctl("vm", "show", "db")[1].get("result"))

    def console(self):
        code, answer = self.nodes.ctl("vm", "logs", "db", "-n", "100000")
        return "\n".join(answer["result"]["lines"]) if code == 0 else ""

    def file_on(self, node):
        return self.nodes.node(node).data / "disks" / self.vm()["disks"][0]["id"] / "data"

    def last_record(self, node):
        with open(self.file_on(node), "rb") as file:
            return int(file.read(512).strip(b" \0") or 0)

    def wait_for_writes(self):
        """Returns the last record that the guest has reported as durable, once there are new ones."""
        before = writing_guest.last(self.console(), "done")
        eventually("the guest writes", lambda: writing_guest.last(self.console(), "done") > before + 3, 3 * TIMEOUT)
        return writing_guest.last(self.console(), "done")

    def wait_for_replicas(self, count, without=0):
        def usable():
            copies = self.vm()["disks"][0]["copies"]
            nodes = {c["node"] for c in copies if c["state"] == "sync" and "problem" not in c}
            return len(nodes) == len(copies) == count and without not in nodes and nodes

        return eventually(lambda: f"{count} replicas are usable: {self.vm()['disks']}", usable, 2 * TIMEOUT)

    def wait_until_it_runs_on(self, node):
        eventually(lambda: f"the VM runs on node {node}: {self.vm()}",
                   lambda: (vm := self.vm())["node"] == node and vm["phase"] == "running", 3 * TIMEOUT)

    def assert_nothing_is_lost(self, nodes, acknowledged):
        self.assertGreater(last := self.wait_for_writes(), acknowledged)
        self.assertNotRegex(self.console(), r"failed \d|I/O error")
        for node in nodes:
            eventually("the replica has all records", lambda n=node: not writing_guest.records(self.file_on(n), last))

    def assert_has_rebooted(self, acknowledged):
        eventually("the guest finds its records", lambda: writing_guest.last(self.console(), "found") >= acknowledged,
                   3 * TIMEOUT)

    def test_the_guest_continues_without_its_drive_which_is_then_replaced(self):
        self.start()
        acknowledged = self.wait_for_writes()
        shut_down(self.drives[self.own])
        died, last = time.monotonic(), self.last_record(self.other)
        eventually("writes arrive again", lambda: self.last_record(self.other) > last + 2)
        print(f"longest wait for a write: {time.monotonic() - died:.1f} s")
        self.wait_until_it_runs_on(self.other)
        self.assert_nothing_is_lost([self.other], acknowledged)
        self.assertEqual(writing_guest.last(self.console(), "found"), 0, "the guest has not booted again")
        (event,) = self.nodes.ok("event", "list", "--kind", "vm.drive_failed")["events"]
        self.assertIn("Input/output error", event["text"])

        # These are the manual's steps.
        drive = self.drives[self.own]
        subprocess.run(["umount", drive], check=True)
        eventually("the pool is unavailable", lambda: any(
            (pool["node"], pool["state"]) == (self.own, "unavailable")
            for pool in self.nodes.ok("pool", "list")["pools"]))
        subprocess.run(["mkfs.xfs", "-qf", f"{drive}.img"], check=True)
        subprocess.run(["mount", "-o", "loop", f"{drive}.img", drive], check=True)
        self.nodes.ok("pool", "add", "ssd", str(drive), "--node", str(self.own), "--replace")
        self.assert_nothing_is_lost(self.wait_for_replicas(2), acknowledged)
        self.assertTrue(self.nodes.ok("disk", "verify", "db")["verified"]["ok"])

    def test_a_lagging_replica_gets_every_write_and_the_dead_one_is_replaced(self):
        self.start("--replica-lag", "5", node_flags=("--replicas-after", "5s"))
        acknowledged = self.wait_for_writes()
        shut_down(self.drives[self.own])
        self.wait_until_it_runs_on(self.other)
        self.assert_nothing_is_lost(self.wait_for_replicas(2, without=self.own), acknowledged)

    def test_the_vm_fails_over_if_it_cannot_migrate(self):
        self.start()
        acknowledged = self.wait_for_writes()
        self.nodes.ok("vm", "set", "db", "--node", str(self.own))
        shut_down(self.drives[self.own])
        eventually("the VM has left its node", lambda: self.vm()["node"] != self.own)
        self.nodes.ok("vm", "set", "db", "--node", "any")
        self.wait_until_it_runs_on(self.other)
        self.assert_has_rebooted(acknowledged)
        self.assert_nothing_is_lost([self.other], acknowledged)

    def test_the_replica_of_a_stopped_vm_is_replaced_from_the_other_one(self):
        self.start(node_flags=("--replicas-after", "8s"))
        acknowledged = self.wait_for_writes()
        self.nodes.ok("vm", "stop", "db", "--force")
        self.nodes.ok("wait", "vm", "db", "--for=stopped", timeout=TIMEOUT)
        shut_down(self.drives[self.own])
        eventually("the plan relies on the other replica",
                   lambda: "waits_for_disk" in str(self.nodes.ok("cluster", "plan", "--fail", str(self.other))["vms"]))
        for node in self.wait_for_replicas(2, without=self.own):
            self.assertEqual(writing_guest.records(self.file_on(node), acknowledged), [])

    def test_a_snapshot_is_not_taken_from_the_dead_drive(self):
        self.start()
        shut_down(self.drives[self.own])
        acknowledged = self.wait_for_writes()
        (file,) = self.nodes.ok("snapshot", "create", "db@after")["files"]
        path = self.nodes.node(self.other).data / "images" / file["sha256"]
        self.assertEqual(writing_guest.records(path, acknowledged), [])

    @full
    def test_the_node_fails_as_a_whole_if_the_drive_holds_its_log(self):
        self.start(logs_too=True)
        acknowledged = self.wait_for_writes()
        self.nodes.node(self.own).is_expected_to_crash = True
        shut_down(self.drives[self.own])
        self.wait_until_it_runs_on(self.other)
        self.assertFalse(self.nodes.node(self.own).is_running())
        self.assert_has_rebooted(acknowledged)
        self.assert_nothing_is_lost([self.other], acknowledged)

    @full
    def test_the_vm_fails_over_if_its_drive_hangs(self):
        self.start()
        acknowledged = self.wait_for_writes()
        subprocess.run(["fsfreeze", "--freeze", self.drives[self.own]], check=True)
        try:
            self.wait_until_it_runs_on(self.other)
            self.assert_has_rebooted(acknowledged)
        finally:
            subprocess.run(["fsfreeze", "--unfreeze", self.drives[self.own]], check=True)
        self.assert_nothing_is_lost(self.wait_for_replicas(2), acknowledged)

    def test_a_slow_drive_is_reported_and_stays_in_sync(self):
        self.start()
        if not self.nodes[0].ready["fault_points"]:
            self.skipTest("this build has no fault points")
        with self.failing.below(self.file_on(self.other), ["slow"]):
            eventually("the drive is reported", lambda: f"the drive on node {self.other} is slow" in str(self.vm()))
            acknowledged = self.wait_for_writes()
        self.assertNotIn("is out of sync", str(self.vm()["events"]))
        self.assert_nothing_is_lost(self.wait_for_replicas(2), acknowledged)


if __name__ == "__main__":
    main()

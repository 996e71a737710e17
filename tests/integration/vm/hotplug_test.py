#!/usr/bin/env python3
"""Disks come to a VM, and leave it, while it runs: real guests find them, write, and let go."""
import os
import pathlib
import shutil
import sys
import time
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import writing_guest  # noqa: E402
from harness import Case, eventually, full, main  # noqa: E402

BOOT_SECONDS = 180  # emulated, on a machine that does other things too


def setUpModule():
    if shutil.which("qemu-system-x86_64") is None:
        raise unittest.SkipTest("qemu-system-x86_64 is not installed")


class Plugs(Case):
    def start(self, *more):
        cluster = self.cluster(3, "--backend", "qemu", "--disk", "10G", "--memory", "4G")
        guest = writing_guest.flags(self.directory, {"writer": writing_guest.PLUGGED.encode()})
        cluster.ok("vm", "create", "db", *more, *guest)
        self.says(cluster, "without")
        return cluster

    def console(self, cluster):
        code, answer = cluster.ctl("vm", "logs", "db", "-n", "100000")
        return answer["result"]["lines"] if code == 0 else []

    def last(self, cluster, word):
        return writing_guest.last("\n".join(self.console(cluster)), word)

    def says(self, cluster, line):
        """Waits until the guest has said so last."""
        eventually(
            lambda: f"the guest says {line}: {self.console(cluster)[-5:]} {self.show(cluster)}",
            lambda: self.console(cluster)[-1:] == [line],
            BOOT_SECONDS,
        )

    def writes(self, cluster, beyond):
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

    def good(self, cluster):
        return sorted(c["node"] for c in self.disk(cluster)["copies"] if c["state"] == "sync")

    def test_a_guest_gets_a_disk_with_copies_and_gives_it_away(self):
        cluster = self.start("--disk", "64M")
        pid = self.show(cluster)["pid"]
        eventually("two copies", lambda: len(self.show(cluster)["disks"][0]["copies"]) == 2)
        cluster.ok("disk", "create", "data", "--size", "64M")
        done = 0
        for _ in range(2):
            cluster.ok("disk", "attach", "data", "db")
            done = self.writes(cluster, done + 5)
            self.says_nothing_is_to_come(cluster)
            eventually("two copies of both", lambda: len(self.good(cluster)) == 2)
            cluster.ok("disk", "detach", "data")
            eventually(
                lambda: f"no VM has it: {self.disk(cluster)} {self.show(cluster)}",
                lambda: self.disk(cluster)["vm"] == "",
            )
            self.says(cluster, "without")
            done = self.last(cluster, "done")
            for node in self.good(cluster):
                file = cluster.node(node).data / "disks" / self.disk(cluster)["id"] / "data"
                self.assertEqual(writing_guest.records(file, done), [])
        self.assertEqual(self.show(cluster)["pid"], pid, "it never ended")
        told = [event["text"] for event in self.show(cluster)["events"]]
        self.assertNotIn("paused", told, "of moments in which its guest stands still")

    def says_nothing_is_to_come(self, cluster):
        eventually(
            lambda: f"all disks are there: {self.show(cluster)}",
            lambda: (vm := self.show(cluster))["joining"] == [] and vm["disks_reason"] == "",
        )

    @full
    def test_what_was_written_to_it_is_there_when_its_host_is_gone(self):
        cluster = self.start("--disk", "64M")
        cluster.ok("disk", "create", "data", "--size", "64M")
        cluster.ok("disk", "attach", "data", "db")
        self.writes(cluster, 5)
        eventually("two copies of both", lambda: len(self.good(cluster)) == 2)
        done = self.writes(cluster, 10)
        host = cluster.node(self.show(cluster)["node"])
        host.end()
        self.writes(cluster, done)
        self.assertGreaterEqual(self.last(cluster, "found"), done, "acknowledged records are gone")

    @full
    def test_nothing_is_lost_when_its_host_or_daemon_dies_while_it_gets_one(self):
        cluster = self.start("--disk", "64M")
        eventually("two copies", lambda: len(self.show(cluster)["disks"][0]["copies"]) == 2)
        cluster.ok("disk", "create", "data", "--size", "64M")
        done = 0
        for dies in ("kill", "end"):  # the daemon alone, and all that runs on the host
            host = cluster.node(self.show(cluster)["node"])
            cluster.ok("disk", "attach", "data", "db")
            time.sleep(float(os.environ.get("STOP_AFTER", "0.3")))
            getattr(host, dies)()
            if dies == "kill":
                host.start()
            before = done
            done = self.writes(cluster, done + 5)
            self.assertGreaterEqual(self.last(cluster, "found"), before, "records are gone")
            if dies == "kill":
                cluster.ok("disk", "detach", "data")
                eventually("no VM has it", lambda: self.disk(cluster)["vm"] == "")
                self.says(cluster, "without")
                eventually("both copies are good", lambda: len(self.good(cluster)) == 2)

    @full
    def test_a_new_disk_hides_no_old_one_that_was_put_back(self):
        cluster = self.start("--disk", "64M")
        eventually(
            lambda: f"two good copies: {self.show(cluster)}",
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
        self.writes(cluster, 5)
        self.assertNotEqual(self.show(cluster)["node"], vm["node"], self.show(cluster)["events"])

    def test_a_vm_without_disks_gets_its_first_one(self):
        cluster = self.start()
        cluster.ok("disk", "create", "data", "--size", "64M")
        cluster.ok("disk", "attach", "data", "db")
        self.writes(cluster, 5)
        eventually("it has two copies", lambda: len(self.good(cluster)) == 2)

    @full
    def test_a_vm_that_is_stopped_while_it_gets_a_disk_shuts_down(self):
        cluster = self.start("--disk", "64M")
        eventually("two copies", lambda: len(self.show(cluster)["disks"][0]["copies"]) == 2)
        cluster.ok("disk", "create", "data", "--size", "64M")
        cluster.ok("disk", "attach", "data", "db")
        time.sleep(float(os.environ.get("STOP_AFTER", "0.3")))  # about when its disks are closed
        cluster.ok("vm", "stop", "db")
        cluster.ok("wait", "vm", "db", "--for=stopped", "--timeout", "180")
        self.assertNotIn("was killed", str(self.show(cluster)))
        self.assertEqual(self.disk(cluster)["vm"], "db")

    @full
    def test_a_guest_that_does_not_answer_keeps_its_disk_until_it_does(self):
        cluster = self.start("--disk", "64M", "--copies", "1")
        cluster.ok("disk", "create", "data", "--size", "64M")
        cluster.ok("disk", "attach", "data", "db")
        self.writes(cluster, 5)
        cluster.ok("vm", "pause", "db")
        cluster.ok("disk", "detach", "data")
        eventually(
            lambda: f"it says why: {self.show(cluster)}",
            lambda: "does not release" in self.show(cluster)["disks_reason"],
        )
        self.assertEqual(self.disk(cluster)["vm"], "db")
        cluster.ok("vm", "resume", "db")
        eventually("it goes", lambda: self.disk(cluster)["vm"] == "")


if __name__ == "__main__":
    main()

#!/usr/bin/env python3
"""Tests that every kind of snapshot and backup of a writing guest holds one instant of its disk."""
import re

from busy_vm import BusyVm, scattering_disk
import disk
from harness import TIMEOUT, full, main, run


class OneInstant(BusyVm):
    def check_all_copies(self, *flags):
        nodes, file = self.nodes, self.directory / "web.qcow2"
        self.start_vm(*flags)
        nodes.ok(*self.policy("--cluster-state", "off"))
        written = {}  # before each copy
        for name, command in (("file", ("backup", "create", "web", str(file))),
                              ("first", ("backup", "run", "web")),
                              ("snapshot", ("snapshot", "create", "web@snapshot")),
                              ("memory", ("snapshot", "create", "web@memory", "--memory")),
                              ("second", ("backup", "run", "web"))):
            written[name] = self.writes()
            nodes.ok(*command, timeout=2 * TIMEOUT)
            if command[1] == "run":
                nodes.ok("backup", "restore", "--vm", "web", "--as", name, "--stopped", timeout=2 * TIMEOUT)
        self.stop_vm()
        for name in ("snapshot", "memory"):
            nodes.ok("vm", "create", name, "--image", f"web@{name}", "--memory", "32M", "--stopped", "--cold")
        nodes.ok("snapshot", "restore", "web@snapshot", "--discard")
        written["web"] = written["snapshot"]
        for name, before in written.items():
            with self.subTest(name):
                copy = self.disk_in_file(file) if name == "file" else self.disk_of(name)
                self.assertEqual(scattering_disk.wrong_sectors(copy)[:5], [])
                self.assertGreaterEqual(scattering_disk.writes_in(copy), before)

    def test_with_two_replicas_and_each_copy_records_what_made_it(self):
        self.start_nodes(2)
        self.check_all_copies()
        version = run("version")[1].split()[1]
        copies = self.nodes.ok("snapshot", "list")["snapshots"] + self.nodes.ok("backup", "list", "web")["backups"]
        self.assertEqual([(c["blixard_version"], c["vm_stopped"], c["suspect"]) for c in copies],
                         [(version, False, False)] * 4)
        self.assertEqual([c for c in copies if not re.fullmatch(r"\d+\.\d+\.\d+", c["qemu_version"])], [])
        self.assertNotIn("warnings", self.nodes.ctl("backup", "restore", str(self.directory / "web.qcow2"), "filed",
                                                    "--stopped", timeout=TIMEOUT)[1])

    @full
    def test_with_one_replica(self):
        self.start_nodes(1)
        self.check_all_copies("--replicas", "1")

    def check_with_reflinks(self, replicas):
        self.start_nodes(replicas, directory=disk.mount_image(self, "xfs", 8000))
        self.check_all_copies("--replicas", str(replicas))

    @full
    def test_with_reflinks_and_one_replica(self):
        self.check_with_reflinks(1)

    def test_with_reflinks_and_two_replicas(self):
        self.check_with_reflinks(2)


if __name__ == "__main__":
    main()

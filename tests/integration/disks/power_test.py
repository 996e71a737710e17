#!/usr/bin/env python3
"""Tests host crashes and power failures while guests write and sync numbered records. Every acknowledged write must
still exist wherever the guest restarts.

KILLS sets the number of failures (4 in the test suite; `scripts/soak disks` runs more).
"""
import os
import pathlib
import shutil
import sys
import time
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import recording_disk  # noqa: E402
from harness import Case, eventually, full, main  # noqa: E402
from power import Power  # noqa: E402

KILLS = int(os.environ.get("KILLS", "4"))
REPORT_EVERY = 10
NAMES = ("db", "mail")
SETTLED_SECONDS = 300  # the machine may be busy
MORE = 10  # records that a guest has to write before the next fault


def setUpModule():
    if shutil.which("qemu-system-x86_64") is None:
        raise unittest.SkipTest("qemu-system-x86_64 is not installed")


class Outage(Case):
    def setUp(self):
        super().setUp()
        self.power = Power(self, 3)
        self.nodes = self.cluster(3, "--backend", "qemu", "--disk", "900M", "--memory", "4G")
        disk = self.directory / "disk.raw"
        disk.write_bytes(recording_disk.image())
        self.nodes.ok("image", "add", "records", str(disk))
        small = ("--image", "records", "--memory", "32M", "--vcpus", "1")
        ids = {name: self.nodes.ok("vm", "create", name, *small)["id"] for name in NAMES}
        self.records = recording_disk.Records(self.nodes, ids)
        self.wait_for_writes()

    def show(self, name):
        return self.nodes.ok("vm", "show", name)

    def wait_for_writes(self):
        """Waits until all guests are writing, and asserts that none of them has lost or repeated a record."""
        done = {name: self.records.done(name) for name in NAMES}

        def all_write():
            self.assertEqual(self.records.check(), [])
            return all(self.records.done(name) >= done[name] + MORE for name in NAMES)

        eventually(lambda: f"all guests write beyond {done}: {[self.show(n) for n in NAMES]}", all_write,
                   SETTLED_SECONDS)
        for name in NAMES:
            vm = self.show(name)
            file = self.nodes.node(vm["node"]).data / "disks" / vm["disks"][0]["id"] / "data"
            self.assertEqual(recording_disk.missing(file, done[name]), [], name)

    def wait_until_in_sync(self):
        for name in NAMES:
            eventually(
                lambda n=name: f"{n} has two in-sync replicas: {self.show(n)}",
                lambda n=name: [c["state"] for c in self.show(n)["disks"][0]["copies"]]
                == ["sync"] * 2,
                SETTLED_SECONDS,
            )

    def verify_replicas(self):
        """Compares the replicas in full, which shows that their change maps missed nothing."""
        self.wait_until_in_sync()
        for name in NAMES:
            self.assertTrue(self.nodes.ok("disk", "verify", name, timeout=SETTLED_SECONDS)["verified"]["ok"], name)

    def test_no_write_is_lost_when_one_host_fails(self):
        begin = time.monotonic()
        self.wait_until_in_sync()
        for number in range(1, KILLS + 1):
            host = self.nodes.node(self.show(self.random.choice(NAMES))["node"])
            fail_host = self.power.cut if number % 2 == 0 else self.power.kill
            self.assertEqual(fail_host(host, observe=self.records.check), [])
            self.wait_for_writes()
            host.start()
            self.nodes.wait_ready()
            self.verify_replicas()
            if number % REPORT_EVERY == 0:
                print(
                    f"{number} host failures, {self.power.losses} of which lost unsynced data: "
                    f"{[self.records.done(n) for n in NAMES]} records done and none missing, in "
                    f"{time.monotonic() - begin:.0f} s",
                    file=sys.stderr,
                    flush=True,
                )
        self.assertTrue(self.power.losses or not self.power.is_real or KILLS < 2)

    @full
    def test_no_write_is_lost_when_all_hosts_fail(self):
        for fail_host in (self.power.cut, self.power.kill):
            self.wait_until_in_sync()
            self.assertEqual(fail_host(*self.nodes, observe=self.records.check), [])
            for node in self.nodes:
                node.start()
            self.nodes.wait_ready()
            self.wait_for_writes()
            self.verify_replicas()


if __name__ == "__main__":
    main()

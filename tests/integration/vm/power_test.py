#!/usr/bin/env python3
"""Hosts die, or lose their power, under guests that write and sync numbered records: what a guest was
told is done is there where it goes on. KILLS says how often (4 in the test suite; `scripts/soak disks`
does more)."""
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
SETTLED_SECONDS = 300  # on a machine that does other things too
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
        self.go_on()

    def show(self, name):
        return self.nodes.ok("vm", "show", name)

    def go_on(self):
        """Waits until all guests write. None of them has to do again what it had done."""
        done = {name: self.records.done(name) for name in NAMES}

        def all_write():
            self.assertEqual(self.records.look(), [])
            return all(self.records.done(name) >= done[name] + MORE for name in NAMES)

        eventually(lambda: f"all write beyond {done}: {[self.show(n) for n in NAMES]}", all_write,
                   SETTLED_SECONDS)
        for name in NAMES:
            vm = self.show(name)
            file = self.nodes.node(vm["node"]).data / "disks" / vm["disks"][0]["id"] / "data"
            self.assertEqual(recording_disk.missing(file, done[name]), [], name)

    def have_two_copies(self):
        for name in NAMES:
            eventually(
                lambda n=name: f"two good copies of {n}: {self.show(n)}",
                lambda n=name: [c["state"] for c in self.show(n)["disks"][0]["copies"]]
                == ["sync"] * 2,
                SETTLED_SECONDS,
            )

    def test_of_one_host(self):
        begin = time.monotonic()
        for number in range(1, KILLS + 1):
            self.have_two_copies()
            host = self.nodes.node(self.show(self.random.choice(NAMES))["node"])
            ends = self.power.cut if number % 2 == 0 else self.power.kill
            self.assertEqual(ends(host, look=self.records.look), [])
            self.go_on()
            host.start()
            self.nodes.wait_ready()
            if number % REPORT_EVERY == 0:
                print(
                    f"{number} hosts ended, {self.power.losses} of them without what was not synced: "
                    f"{[self.records.done(n) for n in NAMES]} records done and none missing, in "
                    f"{time.monotonic() - begin:.0f} s",
                    file=sys.stderr,
                    flush=True,
                )
        self.assertTrue(self.power.losses or not self.power.is_real or KILLS < 2)

    @full
    def test_of_all_hosts(self):
        for ends in (self.power.cut, self.power.kill):
            self.have_two_copies()
            self.assertEqual(ends(*self.nodes, look=self.records.look), [])
            for node in self.nodes:
                node.start()
            self.nodes.wait_ready()
            self.go_on()


if __name__ == "__main__":
    main()

#!/usr/bin/env python3
"""Kills and suspends nodes, guards (with their relays), QEMUs and whole hosts in random order, one or two at a time,
while guests continuously write and sync numbered records. No acknowledged record may be lost or written twice, no
guest may see an I/O error, and in-sync replicas must be identical.

FAULTS sets the number of faults (4 in the test suite; `scripts/soak storm` runs more).
"""
import collections
import contextlib
import os
import pathlib
import shutil
import signal
import sys
import time
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import recording_disk  # noqa: E402
from harness import Case, eventually, main, start_ticks  # noqa: E402
from power import Power  # noqa: E402

FAULTS = int(os.environ.get("FAULTS", "4"))
NAMES = ("db", "mail", "web")
REPORT_EVERY = 10
SETTLED_SECONDS = 300  # the machine may be busy
MORE = 20
LEASE_SECONDS = 8  # a dead node's VMs may fail over after this: 6 s plus margins


def setUpModule():
    if shutil.which("qemu-system-x86_64") is None:
        raise unittest.SkipTest("qemu-system-x86_64 is not installed")


def send(process, number):
    with contextlib.suppress(ProcessLookupError):  # an overlapping fault has ended it
        os.kill(process, number)


class Storm(Case):
    def setUp(self):
        super().setUp()
        self.power = Power(self, 3)
        self.nodes = self.cluster(3, "--backend", "qemu", "--disk", "900M", "--memory", "4G")
        disk = self.directory / "disk.raw"
        disk.write_bytes(recording_disk.image(records_per_tick=4))
        self.nodes.ok("image", "add", "records", str(disk))
        small = ("--image", "records", "--memory", "32M", "--vcpus", "1", "--backoff", "1")
        ids = {name: self.nodes.ok("vm", "create", name, *small)["id"] for name in NAMES}
        self.records = recording_disk.Records(self.nodes, ids)
        self.wait_until_settled()

    # --- faults; each returns a function that undoes it

    def suspend(self, processes):
        alive = [(p, start_ticks(p)) for p in processes]
        for process, _ in alive:
            send(process, signal.SIGSTOP)

        def resume():
            for process, began in alive:
                if began is not None and start_ticks(process) == began:
                    send(process, signal.SIGCONT)

        return resume

    def process_of(self, what):
        """Returns the pid of the guard or QEMU of a random running VM, or None."""
        found = [p for n in self.nodes.running() for p in self.power.vm_processes(n, what)]
        return self.random.choice(found) if found else None

    def kill_one(self, what):
        if process := self.process_of(what):
            send(process, signal.SIGKILL)
        return lambda: None

    def suspend_one(self, what):
        process = self.process_of(what)
        return self.suspend([process] if process else [])

    def end_host(self, node, ends):
        problems = ends(node, observe=self.records.check)
        self.assertEqual(problems, [])
        return node.start

    def kill_daemon(self, node):
        node.kill()
        return node.start

    def fault(self):
        """Injects a random fault. Returns its name and a function that undoes it."""
        node = self.random.choice(self.nodes.running())
        faults = {
            "daemon killed": lambda: self.kill_daemon(node),
            "daemon suspended": lambda: self.suspend([node.pid]),
            "guard killed": lambda: self.kill_one("guard_pid"),
            "guard suspended": lambda: self.suspend_one("guard_pid"),
            "QEMU killed": lambda: self.kill_one("pid"),
            "QEMU suspended": lambda: self.suspend_one("pid"),
            "host killed": lambda: self.end_host(node, self.power.kill),
            "host without power": lambda: self.end_host(node, self.power.cut),
            "host suspended": lambda: self.suspend(self.power.processes(node)),
        }
        name = self.random.choice(list(faults))
        return name, faults[name]()

    def some_faults(self):
        """Injects one fault or two overlapping ones, undoes them, and returns their names."""
        names, ends = [], []
        for _ in range(self.random.choice((1, 1, 2))):
            if self.nodes.running():
                name, end = self.fault()
                names.append(name)
                ends.append(end)
                time.sleep(self.random.choice((0, self.random.uniform(0, 3), LEASE_SECONDS)))
        time.sleep(self.random.choice((0, self.random.uniform(0, 3), LEASE_SECONDS + 2)))
        self.random.shuffle(ends)
        for end in ends:
            end()
        return names

    # --- checks after the faults

    def is_healthy(self, name, beyond):
        code, vm = self.nodes.ctl("vm", "show", name)
        if code != 0 or self.records.done(name) < beyond:
            return False
        vm = vm["result"]
        return vm["phase"] == "running" and [
            c["state"] for c in vm["disks"][0]["copies"]
        ] == ["sync"] * 2

    def wait_until_settled(self):
        """Waits until all guests write again to two in-sync replicas, and asserts that both have every record."""
        self.nodes.wait_ready()
        self.assertEqual(self.records.check(), [])
        beyond = {name: self.records.done(name) + MORE for name in NAMES}

        def all_healthy():
            self.assertEqual(self.records.check(), [])
            return all(self.is_healthy(name, beyond[name]) for name in NAMES)

        eventually(
            lambda: f"all write beyond {beyond}: "
            + "\n".join(str(self.nodes.ctl("vm", "show", name)) for name in NAMES),
            all_healthy,
            SETTLED_SECONDS,
        )
        for name in NAMES:
            for file in self.files(name):
                self.assertEqual(recording_disk.missing(file, beyond[name]), [], f"{name} {file}")

    def files(self, name):
        disk = self.nodes.ok("vm", "show", name)["disks"][0]
        return [
            self.nodes.node(c["node"]).data / "disks" / disk["id"] / "data" for c in disk["copies"]
        ]

    def test_no_acknowledged_record_is_lost_whichever_process_dies_or_hangs(self):
        kinds, begin, number = collections.Counter(), time.monotonic(), 0
        while number < FAULTS:
            names = self.some_faults()
            kinds.update(names)
            self.wait_until_settled()
            number += len(names)
            if number // REPORT_EVERY != (number - len(names)) // REPORT_EVERY:
                done = {name: self.records.done(name) for name in NAMES}
                print(
                    f"{number} faults in {time.monotonic() - begin:.0f} s, {dict(kinds)}: records "
                    f"done {done}, in {sum(map(len, self.records.runs.values()))} runs; none missing",
                    file=sys.stderr,
                    flush=True,
                )
        for name in NAMES:
            self.nodes.ok("vm", "pause", name)
            one, two = (file.read_bytes() for file in self.files(name))
            self.assertTrue(one == two, f"the replicas of {name} differ")


if __name__ == "__main__":
    main()

#!/usr/bin/env python3
"""Tests live migration between hosts with TLS and VM networking.

The guest writes and syncs numbered records, and echoes on two TCP connections: one from a host and one through a
published port. Nodes, leaders, QEMUs and guards (with their relays) are killed or suspended at each step of a
migration. The guest must never run twice, never get stuck, and never lose a record. Its connections may break only
if its QEMU or guard was killed, or if its host was unresponsive for longer than a lease.

    MOVES=200 python3 tests/integration/vm/live_migration_test.py Storm    (scripts/soak migrations)
"""
import collections
import concurrent.futures
import json
import os
import pathlib
import re
import signal
import socket
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import guests  # noqa: E402
import hosts  # noqa: E402
import lan  # noqa: E402
import writing_guest  # noqa: E402
from harness import Case, eventually, full, is_alive, main, run, start_ticks  # noqa: E402
from power import Power  # noqa: E402
from vm_watch import VmWatch  # noqa: E402
from writing_guest import Caller  # noqa: E402

MIGRATIONS = int(os.environ.get("MOVES", "0"))
SETTLED_SECONDS = 300  # the machine may be busy
PUBLISHED = 7007
LEASE_SECONDS = 10  # after this, an unresponsive node's VMs run elsewhere
ECHO = "nc -ll -p 7 -e cat &\nuntil netstat -ltn | grep -q ':7 '; do usleep 50000; done\n"

# Each step is recognised from the states of both guards. If the test misses a step, the fault is injected after it.
STEPS = {
    "the target waits": lambda source, target: target.get("is_arriving"),
    "memory is being sent": lambda source, target: source.get("memory", {}).get("is") == "flowing",
    "memory is complete": lambda source, target: source.get("memory", {}).get("is") == "whole",
    "disks are closed": lambda source, target: source.get("closed"),
    "the VM is handed over": lambda source, target: target.get("memory", {}).get("is") == "whole"
    and (target.get("wants_locks") or target.get("wish")),
}
VICTIMS = ("source's node", "target's node", "leader", "source's QEMU", "target's QEMU", "source's guard",
           "target's guard", "source's host", "target's host")
Fault = collections.namedtuple("Fault", "who what step")

# The ten migrations of the regular test suite. Only the last one makes the guest lose its memory.
SUITE = (
    None,
    Fault("target's QEMU", "killed", "the target waits"),
    Fault("source's node", "killed", "memory is being sent"),
    Fault("target's node", "killed", "memory is complete"),
    None,
    Fault("leader", "suspended", "memory is complete"),
    Fault("target's guard", "suspended", "memory is being sent"),
    Fault("source's guard", "suspended", "disks are closed"),
    None,
    Fault("source's QEMU", "killed", "the target waits"),
)


def setUpModule():
    lan.require(*hosts.TOOLS)
    Machines.guest = guests.with_agent()  # first, because it may need Internet access
    hosts.enter()


class MigrationCase(Case):
    """Shared helpers for a VM `web` on `self.nodes`."""

    def vm(self):
        return eventually("the cluster answers", lambda: self.nodes.ctl("vm", "show", "web")[1].get("result"))

    def directory_on(self, number):
        return self.nodes.node(number).data / "vms" / str(self.vm_id)

    def guard_on(self, number):
        """Returns the state of the VM's guard on that node, or {} if there is no guard or it has not started QEMU."""
        try:
            state = json.loads((self.directory_on(number) / "state.json").read_text())
        except (OSError, ValueError):
            return {}
        return state if state["phase"] == "running" and is_alive(state["guard_pid"]) else {}

    def migrate(self, to, *flags):
        """Runs a live migration, waits until it ends, and returns its outcome."""
        self.nodes.ok("vm", "migrate", "web", "--to", str(to), "--live", *flags)
        vm = eventually("the migration ends", lambda: (lambda v: v["move"] is None and v)(self.vm()), SETTLED_SECONDS)
        return vm["last_move"]

    def assert_migrates(self, to, *flags):
        migration = self.migrate(to, *flags)
        self.assertEqual((migration["outcome"], migration["to"], migration["reason"]), ("arrived", to, ""))
        return migration

    def await_step(self, step, source, target):
        """Waits until the migration reaches `step`. Returns False if the attempt ended before the step was seen."""
        deadline = time.monotonic() + SETTLED_SECONDS
        has_started = False
        while time.monotonic() < deadline:
            here, there = self.guard_on(source), self.guard_on(target)
            if STEPS[step](here, there):
                return True
            if (there and not there["is_arriving"]) or (has_started and not there):
                return False
            has_started = has_started or bool(there)
            time.sleep(0.002)
        self.fail(f"the migration did not reach the step '{step}'")

    def wait_for_phase(self, phase="running"):
        eventually(lambda: f"the VM is {phase}: {self.vm()}", lambda: self.vm()["phase"] == phase, SETTLED_SECONDS)


class Storm(MigrationCase):
    def setUp(self):
        super().setUp()
        self.nodes = hosts.Hosts(self.directory)
        self.clusters.append(self.nodes)
        self.nodes.start(3)
        guest = writing_guest.flags(self.directory, {"writer": (ECHO + writing_guest.WRITER).encode()})
        self.vm_id = self.nodes.ok("vm", "create", "web", "--disk", "1G", "--replicas", "3", "--backoff", "1",
                                   "--restarts", "1000", "--publish", f"{PUBLISHED}:7", *guest)["id"]
        self.watch = VmWatch(self.directory)
        self.addCleanup(self.watch.stop)
        self.callers, self.boots, self.hits = [], 0, 0
        self.wait_until_settled(may_have_ended=True)

    # --- invariants

    def consoles(self):
        logs = [log for node in self.nodes for log in self.directory_on(node.number).glob("console.log*")]
        return b"\n".join(log.read_bytes() for log in logs if ".at" not in log.suffixes).decode(errors="replace")

    def done(self):
        """Returns the record numbers from the consoles of all nodes, except a line that a migration split in two."""
        return [int(n) for n in re.findall(r"^done (\d+)\r", self.consoles(), re.M)]

    def is_settled(self, beyond):
        vm = self.vm()
        in_sync = [c["state"] for c in vm["disks"][0]["copies"]] == ["sync"] * 3
        alone = [node for node, _ in self.watch.alive().get(self.vm_id, [])] == [vm["node"]]
        return vm["phase"] == "running" and vm["move"] is None and in_sync and alone and max(
            self.done(), default=0) > beyond and vm

    def wait_until_settled(self, may_have_ended):
        self.nodes.wait_ready()
        beyond = max(self.done(), default=0) + 2
        vm = eventually(lambda: f"the guest writes beyond {beyond} on one node: {self.vm()}",
                        lambda: self.is_settled(beyond), SETTLED_SECONDS)
        done = self.done()
        self.assertEqual([n for n, times in collections.Counter(done).items() if times > 1], [],
                         "records were written twice: by two guests, or because they were lost")
        self.assertNotRegex(self.consoles(), r"(?m)^failed \d|Kernel panic")
        self.assertEqual(self.watch.overlaps(), [])
        for node in self.nodes:
            file = node.data / "disks" / vm["disks"][0]["id"] / "data"
            self.assertEqual(writing_guest.records(file, max(done)), [], file)
        boots = self.consoles().count("guest ready")
        if boots > self.boots:
            self.assertTrue(may_have_ended, "the guest was booted again")
            self.connect_clients(vm)
        self.boots = boots
        for caller in self.callers:
            answered = caller.last
            eventually("the guest answers", lambda: caller.last > answered or caller.broken, SETTLED_SECONDS)
            self.assertIsNone(caller.broken, "a connection was broken")

    def connect_clients(self, vm):
        for caller in self.callers:
            caller.hang_up()
        other = vm["node"] % 3 + 1
        address = vm["nics"][0]["address"]

        def connect(where):
            try:
                return socket.create_connection(where, 5)
            except OSError:
                return None

        from_host = eventually("a host connects", lambda: lan.on_host(other, lambda: connect((address, 7))))
        published = eventually("the LAN connects", lambda: connect((f"{lan.PREFIX}{other}", PUBLISHED)))
        self.callers = [Caller(from_host), Caller(published)]

    # --- faults

    def inject(self, fault, source, target, leader):
        """Injects the fault and undoes it. Returns whether the guest may have lost its memory as a result."""
        whose, _, part = fault.who.partition("'s ")
        node = self.nodes.node({"source": source, "target": target, "leader": leader}[whose])
        processes = {"": [node.pid], "node": [node.pid], "host": Power.processes(node),
                     "QEMU": Power.vm_processes(node, "pid"), "guard": Power.vm_processes(node, "guard_pid")}[part]
        began = [(pid, start_ticks(pid)) for pid in processes]

        def send(what):
            for pid, ticks in began:
                if ticks is not None and start_ticks(pid) == ticks:
                    try:
                        os.kill(pid, what)
                    except ProcessLookupError:
                        pass

        # No guarantee covers a guard that is suspended for longer than a lease.
        stops_guard = fault.what == "suspended" and part in ("guard", "host")
        is_long = MIGRATIONS and not stops_guard and self.random.random() < 0.2
        send(signal.SIGKILL if fault.what == "killed" else signal.SIGSTOP)
        time.sleep(LEASE_SECONDS if is_long else self.random.uniform(0, 1))
        if fault.what == "suspended":
            send(signal.SIGCONT)
        elif node.pid in processes:
            node.process.wait()
            node.start()
        return bool(is_long) or (fault.what == "killed" and part in ("QEMU", "guard", "host"))

    def one_migration(self, fault, verifies):
        source = self.vm()["node"]
        # In the regular suite the guest visits the nodes in turn, including the one through which its clients connect.
        target = (source + (self.random.randrange(2) if MIGRATIONS else 0)) % 3 + 1
        flags = ("--verify",) if verifies else ()
        may_have_ended = False
        if fault is None:
            self.assertEqual(self.assert_migrates(target, *flags)["verified"], verifies)
        else:
            leader = self.nodes.leader().number
            with concurrent.futures.ThreadPoolExecutor(1) as background:
                request = background.submit(self.nodes.ctl, "vm", "migrate", "web", "--to", str(target), "--live",
                                            *flags)
                self.hits += self.await_step(fault.step, source, target)
                may_have_ended = self.inject(fault, source, target, leader)
                request.result()
        self.wait_until_settled(may_have_ended)
        return self.vm()["node"] == target

    @full
    def test_a_guest_under_load_migrates_whichever_process_dies_or_hangs(self):
        def any_fault():
            if self.random.random() < 0.25:
                return None
            return Fault(self.random.choice(VICTIMS), self.random.choice(("killed", "suspended")),
                         self.random.choice(list(STEPS)))

        begin, arrived = time.monotonic(), 0
        for number, fault in enumerate([any_fault() for _ in range(MIGRATIONS)] or SUITE, 1):
            arrived += self.one_migration(fault, verifies=number % 4 == 1)
            print(f"migration {number} after {time.monotonic() - begin:.0f} s, "
                  f"{'%s %s when %s' % fault if fault else 'no fault'}: {arrived} at their target, "
                  f"{self.hits} faults at their step, {self.boots} boots, {max(self.done())} records; none missing",
                  file=sys.stderr, flush=True)
        self.assertTrue(self.hits or 0 < MIGRATIONS < 10, "no fault was injected at its intended step")
        self.assertIn("[blixard] start of web (qemu), by live migration from another node", self.consoles())


class Machines(MigrationCase):
    """Migrations without TLS or VM networking."""

    guest = ()

    def start(self, *flags):
        self.nodes = self.cluster(2, "--backend", "qemu", "--network", "off", "--memory", "8G")
        self.vm_id = self.nodes.ok("vm", "create", "web", *self.guest, *flags)["id"]
        self.wait_for_phase()
        source = self.vm()["node"]
        return source, 3 - source

    def test_hot_plugged_devices_are_migrated_and_a_paused_guest_stays_paused(self):
        source, target = self.start("--memory", "2816M", "--vcpus", "1", "--disk", "64M", "--replicas", "2")
        self.nodes.ok("disk", "create", "data", "--size", "32M")
        self.nodes.ok("disk", "attach", "data", "web")
        vcpus = min(2, os.cpu_count())
        self.nodes.ok("vm", "set", "web", "--memory", "2944M", "--vcpus", str(vcpus))
        plan = lambda number: json.loads((self.directory_on(number) / "spec.json").read_text())  # noqa: E731
        eventually("the disk, vCPUs and memory are hot-plugged", lambda: len(self.guard_on(source)["disks"]) == 2
                   and plan(source)["set_index"] != 0 and self.vm()["runs_as"] is None)
        self.nodes.ok("vm", "pause", "web")
        self.wait_for_phase("paused")
        self.assert_migrates(target)
        self.wait_for_phase("paused")
        self.assertEqual((plan(target)["vcpus"], plan(target)["memory_bytes"]), (vcpus, 2944 << 20))
        self.assertEqual(self.guard_on(target)["ports"], plan(target)["ports"])
        self.assertEqual(len(self.guard_on(target)["disks"]), 2)
        self.nodes.ok("vm", "resume", "web")
        self.wait_for_phase()
        self.assert_migrates(source)
        self.assertIsNone(self.vm()["runs_as"])

    @full
    def test_a_migration_stays_below_its_bandwidth_limit(self):
        _, target = self.start("--memory", "160M")
        eventually("the agent answers", lambda: self.nodes.ctl("vm", "exec", "web", "true")[0] == 0, SETTLED_SECONDS)
        self.nodes.ok("cluster", "set", "--migration-bandwidth", "8M/s")
        began = time.monotonic()
        sent = self.assert_migrates(target)["sent_bytes"]
        self.assertGreater(sent, 40 << 20)
        self.assertLess(sent / (time.monotonic() - began), 10 << 20)  # a slow machine only lowers the rate

    def in_guest(self, script):
        code, out, err = run("ctl", "--connect", self.nodes[0].address, "vm", "exec", "web", "--", "sh", "-c", script)
        self.assertEqual(code, 0, err)
        return out

    def test_a_diskless_guest_stays_healthy_gets_its_clock_set_and_a_migration_can_be_aborted(self):
        source, target = self.start("--memory", "160M", "--health", "agent", "--health-interval", "1")
        eventually("the VM is healthy", lambda: self.vm()["health"]["state"] == "well", SETTLED_SECONDS)
        health = self.vm()["health"]
        self.in_guest("touch /tmp/kept; date -s 2001-01-01")
        self.assertTrue(self.assert_migrates(target, "--verify")["verified"])
        eventually("its clock is set", lambda: abs(int(self.in_guest("date +%s")) - time.time()) < 3600)
        self.assertEqual(self.vm()["health"], health)
        lines = run("ctl", "--connect", self.nodes[0].address, "vm", "logs", "web")[1]
        self.assertRegex(lines, rf"(?s)node {source}.*by live migration from another node")

        self.nodes.ok("vm", "pause", "web")
        self.wait_for_phase("paused")
        pid = self.vm()["pid"]
        self.nodes.ok("vm", "migrate", "web", "--to", str(source), "--verify")
        self.await_step("memory is complete", target, source)
        self.nodes.ctl("vm", "migrate", "web", "--abort")  # during the memory comparison, or too late
        vm = eventually("the migration ends", lambda: (lambda v: v["move"] is None and v)(self.vm()))
        self.assertEqual(vm["pid"] == pid, vm["node"] == target)
        print("the migration was aborted" if vm["pid"] == pid else "the abort came too late", file=sys.stderr)
        self.assert_migrates(3 - vm["node"])
        self.nodes.ok("vm", "resume", "web")
        self.wait_for_phase()
        self.assertEqual((self.in_guest("ls /tmp/kept"), self.vm()["crashes"]), ("/tmp/kept\n", 0))


if __name__ == "__main__":
    main()

#!/usr/bin/env python3
"""Tests temporary network outages of one host or all hosts. VMs that no other node could run are frozen, and then
resume with the same memory, disk and connections.

    OUTAGES=20 LONGEST=60 python3 tests/integration/vm/outage_test.py    (scripts/soak outages)

Outages are simulated with SIGSTOP. To make a node receive nothing, its peers are stopped; to make it send nothing,
the node itself is stopped.
"""
import os
import pathlib
import random
import shlex
import shutil
import socket
import socketserver
import sys
import threading
import time
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import writing_guest  # noqa: E402
from harness import Case, Cluster, is_executing, eventually, free_port, main  # noqa: E402

OUTAGES = int(os.environ.get("OUTAGES", "3"))
LONGEST = float(os.environ.get("LONGEST", "11"))
SHORTEST = 3
LEASE_SECONDS = 6
BOOT_SECONDS = 180

# Sends increasing numbers over one connection, and exits if the connection breaks or an echo is wrong.
TALKER = """
import socket, sys, time
line = socket.create_connection(("127.0.0.1", int(sys.argv[1]))).makefile("rw")
for n in range(1 << 60):
    print(n, file=line, flush=True)
    if int(line.readline()) != n:
        sys.exit("another answer")
    time.sleep(0.02)
"""

# Starts an echo server in the guest before it begins to write. The server accepts only one connection.
ECHO = """
nc -l -p 7 -e cat &
until netstat -ltn | grep -q ':7 '; do usleep 50000; done
"""


class Listener(socketserver.ThreadingTCPServer):
    """An echo server."""

    daemon_threads = True

    def __init__(self):
        self.connections, self.last = 0, 0
        super().__init__(("127.0.0.1", 0), EchoHandler)
        threading.Thread(target=self.serve_forever, daemon=True).start()


class EchoHandler(socketserver.StreamRequestHandler):
    def handle(self):
        self.server.connections += 1
        for line in self.rfile:
            self.server.last = int(line)
            self.wfile.write(line)


@unittest.skipUnless(
    shutil.which("qemu-system-x86_64"), "qemu-system-x86_64 is not installed"
)
class Outages(Case):
    def setUp(self):
        super().setUp()
        self.nodes = Cluster(
            self.directory, ["--backend", "qemu", "--backend", "process", "--network", "off"]
        )
        self.clusters.append(self.nodes)
        for _ in range(3):
            self.nodes.add()
        self.nodes.wait_ready().wait_voters()
        self.listener = Listener()
        self.addCleanup(self.listener.server_close)
        self.addCleanup(self.listener.shutdown)
        script = self.directory / "talker.py"
        script.write_text(TALKER)
        port = self.listener.server_address[1]
        command = shlex.join(["/usr/bin/python3", str(script), str(port)])
        self.nodes.ok(
            "vm", "create", "talker", "--node", "1", "--backend", "process", "--command", command
        )
        guest = writing_guest.flags(self.directory, {"writer": (ECHO + writing_guest.WRITER).encode()})
        port = free_port()
        self.nodes.ok(
            "vm", "create", "writer", "--node", "1", "--disk", "1G", "--replicas", "2",
            "--port", f"{port}:7", *guest,
        )
        self.pids = {}
        for name in ("talker", "writer"):
            words = ("wait", "vm", name, "--timeout", str(BOOT_SECONDS))
            self.pids[name] = self.nodes.ok(*words, timeout=BOOT_SECONDS + 5)["pid"]
        eventually("the guest listens and writes", self.written, BOOT_SECONDS)
        self.caller = writing_guest.Caller(socket.create_connection(("127.0.0.1", port)))
        self.assert_both_progress()
        self.replicas_in_sync()

    def replicas_in_sync(self):
        """Waits until both replicas are in sync and returns their files."""

        def files():
            [disk] = self.nodes.ok("vm", "show", "writer")["disks"]
            in_sync = [self.nodes.node(c["node"]) for c in disk["copies"] if c["state"] == "sync"]
            return len(in_sync) == 2 and [node.data / "disks" / disk["id"] / "data" for node in in_sync]

        return eventually("the disk has two in-sync replicas", files)

    def console(self):
        vm = self.nodes.ok("vm", "show", "writer")
        log = self.nodes.node(1).data / "vms" / str(vm["id"]) / "console.log"
        return log.read_text(errors="replace")

    def written(self):
        return writing_guest.last(self.console(), "done")

    def assert_both_progress(self):
        sent, written, answered = self.listener.last, self.written(), self.caller.last
        eventually("the process VM keeps sending", lambda: self.listener.last > sent)
        eventually("the guest keeps writing", lambda: self.written() > written, BOOT_SECONDS)
        eventually("the guest answers", lambda: self.caller.last > answered or self.caller.broken)
        self.assertIsNone(self.caller.broken, "the guest's connection was broken")

    def outage(self, who, seconds):
        """Suspends all nodes ("all"), all but the VMs' node ("others"), or only that node ("one")."""
        out = {"all": [1, 2, 3], "others": [2, 3], "one": [1]}[who]
        for number in out:
            self.nodes.node(number).suspend()
        time.sleep(seconds)
        runs = [name for name, pid in self.pids.items() if is_executing(pid)]
        for number in out:
            self.nodes.node(number).resume()
        if seconds > LEASE_SECONDS + 2:
            self.assertEqual(runs, [], "VMs were running without a lease")

    def test_vms_that_cannot_fail_over_resume_after_each_outage(self):
        rng = random.Random(OUTAGES)
        for i in range(OUTAGES):
            who = ("others", "one", "all")[i % 3]
            seconds = LONGEST if i == 0 else rng.uniform(SHORTEST, LONGEST)
            with self.subTest(outage=i, of=who, seconds=round(seconds, 1)):
                self.outage(who, seconds)
                for pid in self.pids.values():
                    eventually("the VM is executing again", lambda p=pid: is_executing(p))
                self.assert_both_progress()
                self.nodes.wait_ready()
        for name, pid in self.pids.items():
            eventually("the VM is running with its old pid", lambda n=name, p=pid: (
                lambda vm: vm["phase"] == "running" and vm["pid"] == p
            )(self.nodes.ok("vm", "show", n)))
        self.assertEqual(self.listener.connections, 1, "the process VM had to reconnect")
        self.assertEqual(self.console().count("guest ready"), 1, "the guest was booted again")
        written = self.written()
        for file in self.replicas_in_sync():
            self.assertEqual(writing_guest.records(file, written), [], file)


if __name__ == "__main__":
    main()

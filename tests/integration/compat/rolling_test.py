#!/usr/bin/env python3
"""Hosts are updated one after the other, from the released program, while the cluster is used: every
write is acknowledged and no VM restarts, on the way there, half way back, and there again.
"""
import pathlib
import shutil
import sys
import threading

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "tests/integration/lib"))
import guests  # noqa: E402
from harness import BIN, Case, Cluster, eventually, main, start_ticks  # noqa: E402
from released import RELEASED, needs_release  # noqa: E402
from session import Session  # noqa: E402

TODAY = BIN
WRITE_EVERY = 0.1  # seconds
BOOT_SECONDS = 180  # emulated, on a machine that does other things too


class Writer(threading.Thread):
    """Puts w/0, w/1, ... until it is stopped, and remembers what was not acknowledged.

    The released program closes connections without a word on what it has passed on. While one
    ends, such an outcome is `unknown`, as it is for every client.
    """

    def __init__(self, nodes):
        super().__init__(daemon=True)
        self.session, self.done, self.refused = Session(list(nodes)), 0, []
        self.unknown, self.released_ends = set(), False
        self.stopping = threading.Event()
        self.start()

    def run(self):
        while not self.stopping.wait(WRITE_EVERY):
            answer = self.session.ask(["kv", "put", f"w/{self.done:06}", str(self.done)])
            if answer["op"] == "info" and self.released_ends:
                self.unknown.add(str(self.done))
            elif answer["op"] != "ok":
                self.refused.append(answer)
            self.done += 1

    def stop(self):
        self.stopping.set()
        self.join()
        self.session.close()


@needs_release
class RollingUpdate(Case):
    def start(self):
        cluster = Cluster(self.directory, ["--vcpus", "8", "--backend", "process", "--backend", "qemu"])
        self.clusters.append(cluster)
        cluster.program = RELEASED
        for _ in range(3):
            cluster.add()
        return cluster.wait_ready().wait_voters()

    def run_vms(self, cluster):
        """One on each host, and a guest of QEMU where there is one: their names."""
        names = []
        for node in cluster:
            names.append(f"on-{node.number}")
            sleeps = ("--backend", "process", "--memory", "32M", "--command", "sleep 100000")
            cluster.ok("vm", "create", names[-1], *sleeps, "--anti-affinity", "one-each")
        if shutil.which("qemu-system-x86_64"):
            guests.make()
            names.append("guest")
            cluster.ok("vm", "create", "guest", "--backend", "qemu", "--memory", "192M")
        for name in names:
            wait = ("wait", "vm", name, "--timeout", str(BOOT_SECONDS))
            cluster.ok(*wait, timeout=BOOT_SECONDS + 5)
        return names

    @staticmethod
    def lives(cluster, names):
        """Which process each VM is, and where."""
        vms = {name: cluster.ok("vm", "show", name) for name in names}
        return {n: (v["phase"], v["node"], v["pid"], start_ticks(v["pid"])) for n, v in vms.items()}

    def update(self, cluster, writer, number, program):
        """As an updater does it: the program is in place before the node ends."""
        node = cluster.node(number)
        writer.released_ends = node.program == RELEASED
        self.assertEqual(node.terminate()[0], 0)
        node.program = program
        node.start()
        cluster.wait_ready().wait_voters()

    def test_writes_and_vms_go_on_there_and_half_way_back(self):
        cluster = self.start()
        names = self.run_vms(cluster)
        before = self.lives(cluster, names)
        writer = Writer(cluster)
        for number, program in (
            *((1, TODAY), (2, TODAY)),
            *((2, RELEASED), (1, RELEASED)),
            *((3, TODAY), (1, TODAY), (2, TODAY)),
        ):
            self.update(cluster, writer, number, program)
            self.assertEqual(self.lives(cluster, names), before, f"after node {number}")
            seen = writer.done
            eventually("writes go on", lambda goal=seen + 3: writer.done >= goal)
            old = cluster.node(number).ok("cluster", "status").get("level", 0)
            if number != 2 and program == TODAY and old == 0:
                code, answer = cluster.node(number).ctl("quota", "set", "default", "--vms", "9")
                self.assertEqual((code, answer["error"]["code"]), (1, "unsupported"))
        eventually("new commands work", lambda: cluster.ctl("quota", "set", "default", "--vms", "9")[0] == 0)
        today = cluster.ok("node", "show", "1")["level"]
        eventually("all is new", lambda: cluster.ok("cluster", "status")["level"] == today)
        self.assertEqual(self.lives(cluster, names), before)
        writer.stop()
        self.assertEqual(writer.refused, [])
        for node in cluster:
            there = {i["value"] for i in node.ok("kv", "list", "w/")["items"]}
            self.assertEqual(there | writer.unknown, {str(i) for i in range(writer.done)})


if __name__ == "__main__":
    main()

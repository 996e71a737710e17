#!/usr/bin/env python3
"""Tests a rolling upgrade from a release, by default the newest, while the cluster is in use: a partial upgrade, a
rollback, and then a full upgrade. Every write must be acknowledged and no VM may restart.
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

CURRENT = BIN
NEW_COMMAND = ("vm", "set", "on-1", "--protection", "on")
NEW_COMMAND_LEVEL = 4
WRITE_EVERY = 0.1  # seconds
BOOT_SECONDS = 180  # the guest is emulated, and the machine may be busy


class Writer(threading.Thread):
    """Writes w/0, w/1, ... until it is stopped, and records the writes that were not acknowledged.

    The released version closes connections at shutdown without answering forwarded requests. While such a node is
    stopping, an unknown outcome is therefore expected and is recorded in `unknown`.
    """

    def __init__(self, nodes):
        super().__init__(daemon=True)
        self.session, self.done, self.refused = Session(list(nodes)), 0, []
        self.unknown, self.is_released_stopping = set(), False
        self.stopping = threading.Event()
        self.start()

    def run(self):
        while not self.stopping.wait(WRITE_EVERY):
            answer = self.session.ask(["kv", "put", f"w/{self.done:06}", str(self.done)])
            if answer["op"] == "info" and self.is_released_stopping:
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
        """Starts one process VM per node, plus a QEMU guest if QEMU is installed. Returns their names."""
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
    def vm_processes(cluster, names):
        """Returns each VM's phase, node, pid and process start time."""
        vms = {name: cluster.ok("vm", "show", name) for name in names}
        return {n: (v["phase"], v["node"], v["pid"], start_ticks(v["pid"])) for n, v in vms.items()}

    def update(self, cluster, writer, number, program):
        """Restarts a node with another binary, as a package upgrade does."""
        node = cluster.node(number)
        writer.is_released_stopping = node.program == RELEASED
        self.assertEqual(node.terminate()[0], 0)
        node.program = program
        node.start()
        cluster.wait_ready().wait_voters()

    def test_writes_and_vms_are_unaffected_by_an_upgrade_and_a_partial_rollback(self):
        cluster = self.start()
        names = self.run_vms(cluster)
        before = self.vm_processes(cluster, names)
        released_level = cluster.ok("cluster", "status").get("level", 0)
        writer = Writer(cluster)
        for number, program in (
            *((1, CURRENT), (2, CURRENT)),
            *((2, RELEASED), (1, RELEASED)),
            *((3, CURRENT), (1, CURRENT), (2, CURRENT)),
        ):
            self.update(cluster, writer, number, program)
            self.assertEqual(self.vm_processes(cluster, names), before, f"after node {number}")
            seen = writer.done
            eventually("writes succeed", lambda goal=seen + 3: writer.done >= goal)
            old = cluster.node(number).ok("cluster", "status").get("level", 0)
            if number != 2 and program == CURRENT and old == 0:
                code, answer = cluster.node(number).ctl("quota", "set", "default", "--vms", "9")
                self.assertEqual((code, answer["error"]["code"]), (1, "unsupported"))
            if number != 2 and program == CURRENT and released_level < NEW_COMMAND_LEVEL:
                code, answer = cluster.node(number).ctl(*NEW_COMMAND)
                self.assertEqual((code, answer["error"]["code"]), (1, "unsupported"))
        eventually("new commands work", lambda: cluster.ctl("quota", "set", "default", "--vms", "9")[0] == 0)
        current_level = cluster.ok("node", "show", "1")["level"]
        eventually("the cluster has the current feature level",
                   lambda: cluster.ok("cluster", "status")["level"] == current_level)
        cluster.ok(*NEW_COMMAND)
        self.assertEqual(self.vm_processes(cluster, names), before)
        writer.stop()
        self.assertEqual(writer.refused, [])
        for node in cluster:
            stored = {i["value"] for i in node.ok("kv", "list", "w/")["items"]}
            self.assertEqual(stored | writer.unknown, {str(i) for i in range(writer.done)})
        self.replace_old_guards(cluster, names)

    def replace_old_guards(self, cluster, names):
        def listed():
            problems = cluster.ok("cluster", "status")["problems"]
            return [p["text"].rpartition(": ")[2].split(", ") for p in problems if p["kind"] == "vm.old_guard"]

        eventually(lambda: f"one problem lists all VMs: {listed()}", lambda: listed() == [sorted(names)])
        cluster.ok("vm", "restart", names[0])
        eventually("it omits the restarted VM", lambda: listed() == [sorted(names[1:])])


if __name__ == "__main__":
    main()

#!/usr/bin/env python3
"""Tests a rolling update from the previous release while the cluster is in use. Every write to the state and to a
guest's disk must be acknowledged and kept, and no VM may restart.
"""
import pathlib
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import recording_disk  # noqa: E402
from harness import BIN, TIMEOUT, Case, Cluster, eventually, main, run, start_ticks  # noqa: E402
from released import LEVEL_MIN, RELEASED, needs_release  # noqa: E402
from session import Session  # noqa: E402

WRITE_EVERY = 0.1  # seconds


class Writer(threading.Thread):
    """Writes w/0, w/1, ... until it is stopped, and records the writes that were not acknowledged."""

    def __init__(self, nodes):
        super().__init__(daemon=True)
        self.session, self.done, self.refused = Session(list(nodes)), 0, []
        self.stopping = threading.Event()
        self.start()

    def run(self):
        while not self.stopping.wait(WRITE_EVERY):
            answer = self.session.ask(["kv", "put", f"w/{self.done:06}", str(self.done)], client="w", seq=self.done + 1)
            if answer["op"] != "ok":
                self.refused.append(answer)
            self.done += 1

    def stop(self):
        self.stopping.set()
        self.join()
        self.session.close()


@needs_release
class RollingUpdate(Case):
    def setUp(self):
        super().setUp()
        self.nodes = Cluster(self.directory, ["--vcpus", "8", "--backend", "process", "--backend", "qemu"])
        self.clusters.append(self.nodes)
        self.nodes.program = RELEASED
        for _ in range(3):
            self.nodes.add()
        self.nodes.wait_ready().wait_voters()
        eventually("the release has its level", lambda: self.nodes.ok("cluster", "status")["level"] == LEVEL_MIN)

    def run_vms(self):
        """Starts one process VM per node, and the guest `db`, which writes to a replica on each node."""
        sleeps = ("--backend", "process", "--memory", "32M", "--command", "sleep 100000", "--anti-affinity", "one-each")
        for node in self.nodes:
            self.nodes.ok("vm", "create", f"on-{node.number}", *sleeps, "--wait")
        (self.directory / "disk.raw").write_bytes(recording_disk.image())
        self.nodes.ok("image", "add", "records", str(self.directory / "disk.raw"))
        vm = self.nodes.ok("vm", "create", "db", "--image", "records", "--memory", "32M", "--replicas", "3", "--wait")
        self.records = recording_disk.Records(self.nodes, {"db": vm["id"]})
        self.check_guest()

    def vm_processes(self):
        """Returns each VM's phase, node, pid and process start time."""
        vms = [self.nodes.ok("vm", "show", vm["name"]) for vm in self.nodes.ok("vm", "list")["vms"]]
        return {v["name"]: (v["phase"], v["node"], v["pid"], start_ticks(v["pid"])) for v in vms}

    def check_guest(self):
        """Checks that the guest still writes, and that every replica has all that it has written."""
        def done():
            self.assertEqual(self.records.check(), [])
            return self.records.done("db")

        before = done()
        eventually("the guest writes", lambda: done() > before + 3)
        self.check_replicas(done())

    def check_replicas(self, written):
        eventually("all replicas are in sync",
                   lambda: [c["state"] for c in self.nodes.ok("disk", "show", "db")["copies"]] == ["sync"] * 3)
        disk = self.nodes.ok("disk", "show", "db")["id"]
        for node in self.nodes:
            self.assertEqual(recording_disk.missing(node.data / "disks" / disk / "data", written), [])

    def update(self, node):
        """Restarts a node with the current program, as the package does."""
        node.program = BIN
        self.assertEqual(run(*node.command("--check")[1:], env={"BLIXARD_HTTP": node.http})[0], 0)
        self.assertEqual(node.terminate()[0], 0)
        node.start()
        self.nodes.wait_ready().wait_voters()

    def test_writes_and_vms_are_unaffected_and_the_old_guard_hands_its_guest_to_a_new_one(self):
        self.run_vms()
        before = self.vm_processes()
        writer = Writer(self.nodes)
        for node in self.nodes:
            self.assertEqual(self.nodes.ok("cluster", "status")["level"], LEVEL_MIN)
            self.update(node)
            self.assertEqual(self.vm_processes(), before, f"after node {node.number}")
            self.check_guest()
        current_level = self.nodes.ok("node", "show", "1")["level"]
        eventually("the level has risen", lambda: self.nodes.ok("cluster", "status")["level"] == current_level)
        writer.stop()
        self.assertEqual(writer.refused, [])
        for node in self.nodes:
            self.assertEqual({i["value"] for i in node.ok("kv", "list", "w/")["items"]},
                             {str(i) for i in range(writer.done)})
        self.assertEqual(list(self.directory.glob("node*/vms/*/disk.raw")), [])
        for line in ("vm pause db --wait", "vm resume db --wait", "snapshot create db@updated", "disk verify db",
                     "vm migrate db --live --until-done"):
            self.nodes.ok(*line.split(), timeout=TIMEOUT)
        target = self.nodes.node(self.nodes.ok("vm", "show", "db")["node"])
        self.assertNotEqual(target.number, before["db"][1])
        written = eventually("the guest writes there",
                             lambda: recording_disk.last(self.records.console(target, "db"), "done"))
        self.assertNotIn("found", self.records.console(target, "db"), "the guest has booted again")
        self.check_replicas(written)


if __name__ == "__main__":
    main()

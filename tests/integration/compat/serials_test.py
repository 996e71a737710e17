#!/usr/bin/env python3
"""Tests a VM to which 0.10.0 has attached two disks with one serial number."""
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
from harness import BIN, Case, Cluster, eventually, main  # noqa: E402
from released import needs, program  # noqa: E402

DATA, WAL, LOGS = ("postgres-production-" + name for name in ("data", "wal", "logs"))


@needs("8cf9d70")
class Serials(Case):
    def test_the_collision_becomes_a_problem_and_the_vm_still_rolls_back(self):
        cluster = Cluster(self.directory, ["--backend", "qemu"])
        self.clusters.append(cluster)
        cluster.program = program("8cf9d70")
        node = cluster.add()
        cluster.wait_ready()
        halting = self.directory / "halting.raw"
        halting.write_bytes(b"\xf4\xeb\xfd".ljust(510, b"\0") + b"\x55\xaa".ljust(2**20 - 510, b"\0"))
        node.ok("image", "add", "halting", str(halting))
        node.ok("vm", "create", "db", "--image", "halting", "--memory", "32M", "--wait")
        node.ok("vm", "stop", "db", "--force", "--wait")
        node.ok("snapshot", "create", "db@early")
        for name in (DATA, WAL, LOGS):
            node.ok("disk", "create", name, "--size", "1M")
        for name in (DATA, WAL):
            node.ok("disk", "attach", name, "db")
        node.terminate()
        node.program = BIN
        node.start()
        cluster.wait_ready()
        eventually("the level rises", lambda: node.ok("cluster", "status")["level"] >= 6)

        def problems():
            return [p["text"] for p in node.ok("problem", "list")["problems"] if p["kind"] == "vm.degraded"]

        self.assertEqual(problems(),
                         [f"VM db has two disks with the serial number postgres-production-: {DATA} and {WAL}"])
        self.assertIn("serial number", node.ctl("disk", "attach", LOGS, "db")[1]["error"]["message"])
        node.ok("snapshot", "restore", "db@early", "--discard", "--restart")
        self.assertEqual([node.ok("disk", "show", name)["vm"] for name in (DATA, WAL)], ["db", "db"])
        node.ok("disk", "detach", WAL)
        self.assertEqual(problems(), [])


if __name__ == "__main__":
    main()

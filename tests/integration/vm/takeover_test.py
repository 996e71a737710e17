#!/usr/bin/env python3
"""Tests upgrading a node from the first release. The disk that was stored in the VM's directory becomes a regular disk
that is independent of that directory.
"""
import pathlib
import shutil
import sys
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "tests/integration/lib"))
import guests  # noqa: E402
from harness import BIN, Case, Cluster, eventually, main, without_init  # noqa: E402
from released import needs, program  # noqa: E402

BOOT_SECONDS = 180


@unittest.skipUnless(
    shutil.which("qemu-system-x86_64"), "qemu-system-x86_64 is not installed"
)
@without_init("the first release has no `init`")
@needs("d13cc1e")
class Takeover(Case):
    def wait_until_running(self, cluster):
        words = ("wait", "vm", "db", "--timeout", str(BOOT_SECONDS))
        return cluster.ok(*words, timeout=BOOT_SECONDS + 5)

    def test_a_stopped_guest_keeps_its_disk(self):
        guests.make()
        cluster = Cluster(self.directory, ["--backend", "qemu", "--backend", "process"])
        self.clusters.append(cluster)
        cluster.program = program("d13cc1e")
        node = cluster.add()
        cluster.wait_ready()
        eventually("the node is registered", lambda: node.ok("node", "list")["nodes"])
        cluster.ok("vm", "create", "db", "--memory", "192M", "--disk", "4M")
        before = self.wait_until_running(cluster)
        old = node.data / "vms" / str(before["id"]) / "disk.raw"
        cluster.ok("vm", "stop", "db", "--force")
        cluster.ok("wait", "vm", "db", "--for=stopped")
        with open(old, "r+b") as disk:
            disk.seek(1 << 20)
            disk.write(b"rows of a database")
        node.terminate()
        node.program = BIN
        node.start()
        cluster.wait_ready()
        cluster.ok("vm", "start", "db")
        self.wait_until_running(cluster)
        [new] = node.data.glob("disks/*/data")
        self.assertFalse(old.exists())
        with open(new, "rb") as disk:
            disk.seek(1 << 20)
            self.assertEqual(disk.read(18), b"rows of a database")
        command = pathlib.Path(f"/proc/{self.wait_until_running(cluster)['pid']}/cmdline").read_bytes()
        self.assertIn(str(new).encode(), command)


if __name__ == "__main__":
    main()

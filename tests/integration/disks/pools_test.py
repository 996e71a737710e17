#!/usr/bin/env python3
"""Tests storage pools on real nodes, with a guest that writes all the time and checks what it has written."""
import os
import pathlib
import shutil
import subprocess
import sys
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import recording_disk  # noqa: E402
from disk import fill, mount  # noqa: E402
from harness import Case, eventually, fetch, full, main  # noqa: E402

MIB = 1 << 20


def setUpModule():
    if shutil.which("qemu-system-x86_64") is None:
        raise unittest.SkipTest("qemu-system-x86_64 is not installed")


class Pools(Case):
    def start(self, size, pool_size="256m", env=None):
        """All nodes get the same directory, on another file system than their data directories."""
        self.ssd = mount(self, pool_size)
        self.nodes = self.cluster(size, "--backend", "qemu", env=env)
        (self.directory / "disk.raw").write_bytes(recording_disk.image())
        self.nodes.ok("image", "add", "records", str(self.directory / "disk.raw"))

    def create(self, *flags):
        vm = self.nodes.ok("vm", "create", "db", "--image", "records", "--memory", "32M", *flags)
        self.records = recording_disk.Records(self.nodes, {"db": vm["id"]})
        self.wait_for_writes()

    def bind(self, source, mount_point):
        subprocess.run(["mount", "--bind", source, mount_point], check=True)
        self.addCleanup(subprocess.run, ["umount", "--quiet", "--lazy", mount_point], check=False)

    def unbind(self, mount_point):
        subprocess.run(["umount", "--lazy", mount_point], check=True)

    def vm(self):
        return self.nodes.ok("vm", "show", "db")

    def wait_for_writes(self):
        goal = self.records.done("db") + 20

        def has_written():
            self.assertEqual(self.records.check(), [])
            return self.records.done("db") >= goal

        eventually(lambda: f"the guest writes: {self.vm()}", has_written)

    def wait_until_settled(self, name="db"):
        """Waits until all replicas are in sync and in the disk's pool, and returns the disk."""
        def settled():
            disk = self.nodes.ok("disk", "show", name)
            return all(c["state"] == "sync" and "move" not in c for c in disk["copies"]) and disk

        return eventually(lambda: f"the replicas settle: {self.nodes.ok('disk', 'show', name)}", settled)

    def files_of(self, disk):
        return [(self.nodes.node(c["node"]).data / "disks" / disk["id"] / "data").resolve() for c in disk["copies"]]

    def pool(self, node, name="ssd"):
        return next(p for p in self.nodes.ok("pool", "list", "--node", str(node))["pools"] if p["name"] == name)

    def kinds(self):
        return [event["kind"] for event in self.nodes.ok("event", "list", "-n", "500")["events"]]

    def error_of(self, *words):
        code, answer = self.nodes.ctl(*words)
        self.assertNotEqual(code, 0, answer)
        return f"{answer['error']['message']}; {answer['error'].get('hint')}"

    def test_a_pool_is_not_removed_while_it_has_the_only_copy_of_an_imported_vm(self):
        self.start(1)
        self.nodes.ok("pool", "add", "ssd", str(self.ssd))
        (self.directory / "old.raw").write_bytes(b"the only copy" * 100_000)
        self.nodes.ok("vm", "import", str(self.directory / "old.raw"), "db", "--pool", "ssd")
        [copy] = self.ssd.glob("*/disks/*/data")
        self.assertTrue(copy.read_bytes().startswith(b"the only copy"))
        self.assertIn("uses pool", self.error_of("pool", "remove", "ssd"))
        self.nodes.ok("vm", "delete", "db", "--now", "--yes", "--wait")
        self.nodes.ok("pool", "remove", "ssd")

    def test_a_vm_lives_in_its_pool_and_moves_to_another(self):
        self.start(3)
        self.assertIn("No such file", self.error_of("pool", "add", "ssd", "/no/such/directory"))
        added = self.nodes.ok("pool", "add", "ssd", str(self.ssd), "--node", "1", "--node", "3")["pools"]
        self.assertEqual([(p["node"], p["state"], p["file_system"]) for p in added],
                         [(1, "ok", "tmpfs"), (3, "ok", "tmpfs")])
        self.nodes.ok("pool", "remove", "ssd", "--node", "2")
        self.create("--pool", "ssd")
        disk = self.wait_until_settled()
        self.assertEqual((disk["pool"], {c["node"] for c in disk["copies"]}), ("ssd", {1, 3}))
        self.assertEqual(sorted(self.files_of(disk)), sorted(self.ssd.glob("*/disks/*/data")))
        self.assertEqual(self.pool(1)["allocated_bytes"], disk["bytes"])
        self.assertIn("has no pool 'ssd'", str(self.nodes.ctl("vm", "migrate", "db", "--to", "2")))
        self.assertIn("VM 'db' uses pool 'ssd'", self.error_of("pool", "remove", "ssd"))

        self.nodes.ok("disk", "create", "data", "--size", "8M", "--pool", "ssd")
        self.nodes.ok("disk", "attach", "data", "db")
        eventually("the disk is in the pool on both nodes", lambda: len(list(self.ssd.glob("*/disks/*/data"))) == 4)

        pending = self.nodes.ok("disk", "move", "db", "--pool", "default")
        self.assertEqual([c["move"]["from"] for c in pending["copies"]], ["ssd", "ssd"])
        self.wait_for_writes()
        self.assertEqual(len(list(self.ssd.glob("*/disks/*/data"))), 4)
        outdated = self.kinds().count("vm.copy_out")
        self.nodes.ok("vm", "set", "db", "--stop-timeout", "1")
        self.nodes.ok("vm", "restart", "db")
        disk = self.wait_until_settled()
        self.wait_for_writes()
        self.assertEqual([self.ssd in file.parents for file in self.files_of(disk)], [False, False])
        self.assertEqual((self.kinds().count("disk.moved"), self.kinds().count("vm.copy_out")), (2, outdated))
        self.assertTrue(self.nodes.ok("disk", "verify", "db")["verified"]["ok"])
        self.nodes.ok("vm", "migrate", "db", "--until-done")

        self.nodes.ok("vm", "delete", "db", "--now", "--yes")
        eventually("the disk is detached", lambda: self.nodes.ok("disk", "show", "data")["vm"] == "")
        self.nodes.ok("disk", "delete", "data")
        self.nodes.ok("pool", "remove", "ssd")
        eventually(lambda: f"the pool is empty: {list(self.ssd.rglob('*'))}", lambda: not list(self.ssd.iterdir()))

    def test_a_disk_moves_to_a_pool_and_to_a_vm_on_another_node_with_its_data(self):
        self.start(2)
        self.nodes.ok("pool", "add", "ssd", str(self.ssd))
        self.create("--replicas", "1", "--node", "1")
        self.nodes.ok("policy", "create", "nightly", "--do", "snapshot", "--vm", "db")
        self.nodes.ok("policy", "run", "nightly", "--wait")
        self.assertEqual(len(self.nodes.ok("snapshot", "list")["snapshots"]), 1)
        self.nodes.ok("vm", "stop", "db", "--force", "--wait")
        data = self.files_of(self.vm()["disks"][0])[0].read_bytes()
        self.nodes.ok("vm", "delete", "db", "--force", "--keep-disk", "--wait")
        moved = self.nodes.ok("disk", "move", "db", "--pool", "ssd", "--wait")
        self.assertTrue(self.files_of(moved)[0].is_relative_to(self.ssd), moved)

        self.nodes.ok("vm", "create", "other", "--image", "records", "--memory", "32M", "--replicas", "1",
                      "--node", "2", "--wait")
        self.nodes.ok("vm", "pause", "other")
        self.nodes.ok("disk", "move", "db", "--pool", "default")
        self.nodes.ok("disk", "attach", "db", "other")
        eventually("the VM has the disk", lambda: len(self.nodes.ok("vm", "show", "other")["disks"]) == 2)
        self.assertTrue(self.files_of(self.wait_until_settled())[0].read_bytes() == data)

    def test_a_missing_mount_is_reported_and_never_filled(self):
        self.start(2)
        directory = self.directory / "mnt"
        self.assertIn("No such file", self.error_of("pool", "add", "ssd", str(directory)))
        directory.mkdir()
        self.create()  # meanwhile, no node may set the pool up on the bare mount point
        self.nodes.ok("vm", "delete", "db", "--now", "--yes")
        self.nodes.ok("wait", "vm", "db", "--for", "deleted")
        self.bind(self.ssd, directory)
        self.nodes.ok("pool", "add", "ssd", str(directory))
        self.create("--pool", "ssd", "--stop-timeout", "1")
        self.wait_until_settled()
        self.nodes.ok("vm", "stop", "db")
        self.nodes.ok("wait", "vm", "db", "--for", "stopped")
        self.unbind(directory)
        restarted = self.nodes.node(2)
        restarted.terminate()
        restarted.start()
        eventually("both nodes miss the pool", lambda: all(self.pool(n)["state"] == "unavailable" for n in (1, 2)))
        self.assertIn("is its file system mounted?", self.pool(2)["problem"])
        eventually("the metric is set",
                   lambda: "blixard_pools_unavailable 1" in fetch(restarted.metrics, "/metrics")[1])
        self.assertIn("pool.unavailable", self.kinds())
        refusal = self.error_of("vm", "create", "new", "--disk", "1M", "--pool", "ssd")
        self.assertIn("make pool 'ssd' available", refusal)
        self.assertIn("mounted", self.error_of("pool", "add", "ssd", str(directory)))
        self.nodes.ctl("vm", "start", "db")
        eventually(lambda: f"the start fails: {self.vm()}", lambda: "'ssd'" in self.vm()["reason"])
        self.assertEqual(list(directory.iterdir()), [])

        self.bind(self.ssd, directory)
        self.wait_for_writes()
        self.wait_until_settled()

    def test_a_replaced_drive_gets_its_replicas_back(self):
        self.start(2)
        for name in ("drive1", "drive2", "new"):
            (self.ssd / name).mkdir()
        for node in "12":
            (self.directory / node).mkdir()
            self.bind(self.ssd / f"drive{node}", self.directory / node)
            self.nodes.ok("pool", "add", "ssd", str(self.directory / node), "--node", node)
        self.create("--pool", "ssd")
        self.nodes.ok("vm", "create", "idle", "--image", "records", "--memory", "32M", "--pool", "ssd")
        self.nodes.ok("disk", "create", "data", "--size", "8M", "--pool", "ssd")
        self.nodes.ok("wait", "vm", "idle")
        self.nodes.ok("vm", "stop", "idle", "--force")
        self.nodes.ok("wait", "vm", "idle", "--for", "stopped")
        self.nodes.ok("disk", "attach", "data", "idle")
        self.nodes.ok("vm", "start", "idle")
        self.nodes.ok("wait", "vm", "idle")
        self.wait_until_settled("data")
        self.nodes.ok("vm", "stop", "idle", "--force")
        self.nodes.ok("wait", "vm", "idle", "--for", "stopped")
        self.nodes.ok("disk", "detach", "data")
        self.wait_until_settled()

        home = self.vm()["node"]
        other = 3 - home
        replace = ("pool", "add", "ssd", str(self.directory / str(other)), "--node", str(other), "--replace")
        self.assertIn("is available", self.error_of(*replace))
        self.unbind(self.directory / str(other))
        self.bind(self.ssd / "new", self.directory / str(other))
        eventually("the pool is unavailable", lambda: self.pool(other)["state"] == "unavailable")
        self.nodes.ok(*replace)
        for name in ("db", "idle", "data"):
            files = self.files_of(self.wait_until_settled(name))
            self.assertEqual([file.exists() for file in files], [True, True], name)
        self.nodes.ok("vm", "migrate", "db", "--to", str(other), "--until-done")
        self.wait_for_writes()

    def test_a_pool_that_fills_up_raises_an_event_and_refuses_a_move(self):
        self.start(1, "64m")
        self.nodes.ok("pool", "add", "ssd", str(self.ssd))
        self.create("--replicas", "1", "--stop-timeout", "1")
        ballast = fill(self.ssd)
        eventually("the pool is filling", lambda: self.pool(1)["state"] == "filling")
        self.assertIn("pool.filling", self.kinds())
        eventually("the metric is set",
                   lambda: "blixard_pools_filling 0" not in fetch(self.nodes.node(1).metrics, "/metrics")[1])
        self.assertIn("left in pool 'ssd'", self.error_of("disk", "move", "db", "--pool", "ssd"))
        ballast.unlink()
        eventually("the pool has space", lambda: self.pool(1)["state"] == "ok")

        self.nodes.ok("disk", "move", "db", "--pool", "ssd")
        ballast = fill(self.ssd)
        self.nodes.ok("vm", "restart", "db")
        eventually("the move fails", lambda: "disk.move_failed" in self.kinds())
        self.wait_for_writes()
        ballast.unlink()
        self.nodes.ok("vm", "restart", "db")
        self.assertIn(self.ssd, self.files_of(self.wait_until_settled())[0].parents)
        self.wait_for_writes()
        data = self.nodes.node(1).data
        eventually("the old file is deleted", lambda: not [*data.glob("trash/*")])

    @full
    def test_a_failed_move_is_not_tried_again_before_a_guest_resumes_with_its_host(self):
        systemctl = self.directory / "systemctl"  # makes the node treat SIGTERM as a host shutdown
        systemctl.write_text("#!/bin/sh\necho stopping\nexit 1\n")
        systemctl.chmod(0o755)
        self.start(2, "64m", {"PATH": f"{self.directory}:{os.environ['PATH']}"})
        self.nodes.ok("pool", "add", "ssd", str(self.ssd))
        self.create("--replicas", "1", "--stop-timeout", "1", "--on-host-stop", "suspend", "--node", "1")
        self.nodes.ok("disk", "move", "db", "--pool", "ssd")
        ballast = fill(self.ssd)
        self.nodes.ok("vm", "restart", "db")
        eventually("the move fails", lambda: "disk.move_failed" in self.kinds())
        self.wait_for_writes()
        self.nodes.node(2).end()  # without a majority, the cluster does not learn of the shutdown
        self.nodes.node(1).terminate()
        self.assertTrue(any(self.nodes.node(1).data.glob("vms/*/memory")))
        ballast.unlink()
        for node in self.nodes:
            node.start()
        self.nodes.wait_ready()
        self.wait_for_writes()
        self.nodes.ok("wait", "vm", "db")
        self.assertEqual({"vm.memory_lost", "disk.moved"} & set(self.kinds()), set())

    @full
    def test_snapshots_the_trash_and_a_failover_keep_the_pool(self):
        self.start(3)
        self.nodes.ok("pool", "add", "ssd", str(self.ssd))
        self.create("--pool", "ssd", "--stop-timeout", "1")
        self.wait_until_settled()
        self.nodes.node(self.vm()["node"]).end()
        self.wait_for_writes()
        self.nodes.ok("snapshot", "create", "db@before")
        self.nodes.ok("vm", "delete", "db", "--yes")
        self.nodes.ok("wait", "vm", "db", "--for", "deleted")
        self.assertIn("in the trash uses pool", self.error_of("pool", "remove", "ssd"))
        eventually("the VM is undeleted", lambda: self.nodes.ctl("vm", "undelete", "db")[0] == 0)
        self.nodes.ok("snapshot", "restore", "db@before")
        self.nodes.ok("vm", "start", "db")
        self.nodes.ok("wait", "vm", "db")
        disk = self.nodes.ok("disk", "show", "db")
        own = self.nodes.node(self.vm()["node"]).data / "disks" / disk["id"] / "data"
        self.assertEqual((disk["pool"], self.ssd in own.resolve().parents), ("ssd", True))


if __name__ == "__main__":
    main()

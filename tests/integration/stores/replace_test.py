#!/usr/bin/env python3
"""Tests that `backup restore --replace` runs where the old data is, and keeps it whole if a replica has rotted."""
import os

from restored_disks_test import MIB, RESTORE, Restores  # adds lib/ to sys.path
import disk
from harness import BIN, eventually, main

DATA_MIB = 24


class Replacement(Restores):
    def test_old_files_do_not_become_the_snapshot_while_another_replica_is_better(self):
        pools = [disk.mount_ext4(self, f"ssd{n}", 5 * DATA_MIB) for n in (1, 2)]
        for node, pool in zip(self.start_nodes(BIN, BIN), pools):
            self.ok("pool", "add", "ssd", pool, "--node", node.number)
        self.create(DATA_MIB, "ssd")
        self.ok("disk", "verify", "web")  # stores the checksums
        for n, (pool, path) in enumerate(zip(pools, self.replicas("web")), 1):
            eventually("the backup has left no files", lambda pool=pool: not list(pool.glob("*/images/*")))
            disk.leave_room(pool, (DATA_MIB + 14) * MIB)  # too little for a copy
            times = path.stat()
            with path.open("r+b") as file:
                file.seek(4 * n * MIB)
                file.write(b"rot")
            os.utime(path, ns=(times.st_atime_ns, times.st_mtime_ns))
        self.assertIn("damage on this node", self.refusal(self.nodes, *RESTORE, "--replace"))
        self.assertEqual(self.ok("snapshot", "list")["snapshots"], [])
        self.ok("disk", "verify", "web", "--repair")
        self.ok(*RESTORE, "--replace", "--stopped")
        (snapshot,) = self.ok("snapshot", "list")["snapshots"]
        self.ok("vm", "create", "old", "--image", snapshot["name"], "--memory", "32M", "--wait")
        self.assert_disk("old", self.content)

    def test_a_vm_that_has_not_started_since_a_rollback_is_replaced_on_either_node(self):
        self.start_nodes(BIN, BIN)
        self.create(1)
        for number in (2, 1):
            rolled_back = self.overwrite("web")
            self.ok("snapshot", "create", "web@s")
            self.overwrite("web")
            self.ok("snapshot", "restore", "web@s")
            if self.ok("vm", "show", "web")["node"] != number:
                self.ok("vm", "migrate", "web", "--to", number, "--cold")
            self.ok(*RESTORE, "--replace", "--stopped")
            self.assert_disk("web", self.content)
            (kept,) = [one["name"] for one in self.ok("snapshot", "list")["snapshots"]
                       if "@before-restore" in one["name"]]
            self.ok("vm", "create", f"old{number}", "--image", kept, "--memory", "32M", "--wait")
            self.assert_disk(f"old{number}", rolled_back)
            for name in ("web@s", kept):
                self.ok("snapshot", "delete", name)
            self.run_and_stop("web")

    def test_a_new_pool_must_be_on_a_node_that_has_the_old_disks(self):
        self.start_nodes(BIN)
        self.create(1)
        self.ok("vm", "set", "web", "--replicas", "1")
        self.nodes.add()
        self.nodes.wait_ready()
        self.ok("pool", "add", "ssd", disk.mount_ext4(self, "ssd", 64), "--node", 2)
        self.assertIn("has room in pool 'ssd'", self.refusal(self.nodes, *RESTORE, "--replace", "--pool", "ssd"))


if __name__ == "__main__":
    main()

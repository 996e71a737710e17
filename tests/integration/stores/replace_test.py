#!/usr/bin/env python3
"""Tests that `backup restore --replace` keeps the old data whole when one of its replicas has rotted."""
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


if __name__ == "__main__":
    main()

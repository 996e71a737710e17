#!/usr/bin/env python3
"""Tests that snapshots and backups cost what has changed, and that each equals the disk at its moment."""
import os
import pathlib
import shutil
import sys
import time

from modelled_vm import BLOCK, MIB, ModelledVm, disk, restic
from harness import BACKGROUND_TIMEOUT, eventually, full, main


def used_bytes(path):
    os.sync()
    status = os.statvfs(path)
    return (status.f_blocks - status.f_bfree) * status.f_frsize


def written_bytes(path):
    """Returns what has been written to the device of a file system so far, including its journal."""
    os.sync()
    device = os.stat(path).st_dev
    return int(pathlib.Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").read_text().split()[6]) * 512


class Incremental(ModelledVm):
    def share_read(self):
        run = self.back_up(self.nodes)
        self.assertEqual(run["why_full"], "")
        return run["read_bytes"] / self.data_bytes

    def change_one_place(self):
        self.write((self.random.randrange(100), self.data_bytes // 100 // BLOCK))

    def report(self, what, share, target):
        print(f"{what}: {share:.3f} of the data (target {target})", file=sys.stderr)
        self.assertLessEqual(share, target, what)

    def test_a_backup_reads_what_has_changed_and_one_file_comes_back(self):
        self.start_on("ext4", 2, 24)
        self.nodes.ok(*self.policy("--cluster-state", "off"))
        self.assertIn("first backup", self.back_up(self.nodes)["why_full"])
        self.write((5, 2), (70_000, 1))
        self.assertEqual(self.share_read() * self.data_bytes, 2 * 65536)
        self.assert_backup(self.backups()[-1], self.model)

        # Only the freeze writes the file to the disk.
        self.nodes.ok("disk", "create", "data", "--size", "16M")
        self.nodes.ok("disk", "attach", "data", "web")
        data = eventually("the guest has the disk", lambda: self.device("data"))
        self.shell(f"mke2fs {data}; mkdir /m /old; mount {data} /m; echo precious >/m/file")
        self.assertEqual(self.back_up(self.nodes)["why_full"], "disk 'data' is new")
        self.assertEqual([b["consistency"] for b in self.backups()], ["crash", "crash", "application"])
        self.shell("rm /m/file")
        self.nodes.ok("backup", "attach", "web", "--disk", "data")
        self.assertEqual(len(self.nodes.ok("task", "list", "--kind", "attach")["tasks"]), 1)
        backup = eventually("the guest has the backup", lambda: self.device("backup"))
        self.nodes.ok("backup", "protect", "web")  # this changes the id by which restic knows it
        self.assertEqual(self.shell(f"blockdev --getro {backup}"), "1\n")
        self.assertEqual(self.shell(f"mount -o ro {backup} /old; cat /old/file; umount /old"), "precious\n")
        self.nodes.ok("backup", "detach", "web")
        eventually("the guest has lost the backup", lambda: not self.device("backup"))
        self.assertIn("has no backup attached", self.refusal(self.nodes, "backup", "detach", "web"))

    @full
    def test_the_cost_of_backups_after_each_kind_of_interruption(self):
        self.start_on("xfs", 3, 192)
        self.nodes.ok(*self.policy("--cluster-state", "off"))
        before = used_bytes(self.mount)
        self.restic.hold("backup")
        first = self.background.submit(self.back_up, self.nodes)
        self.restic.held()
        self.report("scratch space", (used_bytes(self.mount) - before) / self.data_bytes, 0.02)
        self.restic.release()
        first.result()
        self.change_one_place()
        self.report("read after changes in one place", self.share_read(), 0.02)
        pages = self.random.sample([n for n in self.model if n % 2 == 0], self.data_bytes // 100 // (2 * BLOCK))
        for begin in range(0, len(pages), 40):
            self.write(*((page, 2) for page in pages[begin:begin + 40]))
        self.report("read after changes in random pages", self.share_read(), 0.1)
        for what, interrupt in (("a restart", lambda: (self.stop(), self.boot())), ("a migration", self.migrate),
                                ("a failover", self.fail_over)):
            self.change_one_place()
            interrupt()
            self.report(f"read after {what}", self.share_read(), 0.1)
        self.assert_backup(self.backups()[-1], self.model)

        self.nodes.ok("backup", "restore", "--vm", "web", "--as", "copy")
        self.wait_for_guest("copy")
        for file in self.replica_files("copy"):
            self.assert_content(file, self.model, "the restored disk")
            self.assertLessEqual(file.stat().st_blocks * 512, 1.01 * self.data_bytes)

    @full
    def test_a_snapshot_shares_its_blocks_on_both_replicas_and_a_rollback_writes_what_differs(self):
        self.start_on("xfs", 3, 192)
        before = used_bytes(self.mount)
        self.nodes.ok("snapshot", "create", "web@good")
        good = dict(self.model)
        self.change_one_place()
        files = self.snapshot_files("web@good")
        self.assertEqual({f.parents[1] for f in files}, {f.parents[2] for f in self.replica_files()})
        self.stop()
        self.report("space of a snapshot", (used_bytes(self.mount) - before) / 2 / self.data_bytes, 0.02)
        eventually("the list shows the space", lambda: MIB < self.nodes.ok(
            "snapshot", "list")["snapshots"][0]["space_bytes"] < 0.02 * self.data_bytes)
        before = written_bytes(self.mount)
        self.nodes.ok("snapshot", "restore", "web@good")
        self.boot()
        self.report("written by a rollback", (written_bytes(self.mount) - before) / 2 / self.data_bytes, 0.02)
        for file in files + self.replica_files():
            self.assert_content(file, good, "after the rollback")

        # It outlives its VM, leaves a draining node, and is cloned anywhere.
        self.nodes.ok("vm", "delete", "web", "--now", "--force")
        holder, other = self.nodes.ok("image", "show", "web@good")["files"][0]["nodes"]
        self.nodes.ok("node", "drain", str(holder))
        eventually("the snapshot is on the other two nodes", lambda: sorted(
            self.nodes.ok("image", "show", "web@good")["files"][0]["nodes"]) == sorted((other, 6 - holder - other)))
        self.nodes.ok("vm", "create", "clone", "--image", "web@good", *self.pool, "--memory", "192M",
                      "--node", str(6 - holder - other))
        self.wait_for_guest("clone")
        self.assert_content(self.replica_files("clone")[0], good, "the clone")

    @full
    def test_without_reflinks_a_backup_needs_space_for_one_batch(self):
        self.start_on("ext4", 1, 96, size_mib=1200, flags=("--replicas", "1"))
        self.nodes.ok(*self.policy("--cluster-state", "off"))
        ballast = disk.fill(self.mount)

        def make_room(mib):
            """A node leaves the last 5 % alone."""
            while shutil.disk_usage(self.mount).free < (60 + mib) * MIB:
                os.truncate(ballast, ballast.stat().st_size - MIB)

        make_room(40)
        self.assertRegex(self.refusal(self.nodes), "not enough free space in .* the backup needs")
        make_room(90)  # less than the data
        self.back_up(self.nodes)
        self.assertIn("has one replica", self.back_up(self.nodes)["why_full"])
        self.assertEqual([b["good"] for b in self.backups()], [True, True])
        self.assert_backup(self.backups()[-1], self.model)
        self.assertFalse((self.nodes[0].data / "backup").exists())

    @full
    def test_a_restore_replaces_the_disks_of_a_stopped_vm_and_keeps_the_old_ones(self):
        self.start_on("ext4", 2, 24)
        self.nodes.ok(*self.policy("--cluster-state", "off", "--keep", "1"))
        first, backed_up = self.back_up(self.nodes), dict(self.model)
        self.assertTrue(self.nodes.ok("backup", "protect", "web")["backups"][0]["protected"])
        for _ in range(2):
            self.change_one_place()
            self.back_up(self.nodes)
        self.assertEqual([b["protected"] for b in self.backups()], [True, False])
        taken = ("--taken", time.strftime("%FT%T", time.gmtime(first["taken_ms"] / 1000)))
        self.assertIn("protected", self.refusal(self.nodes, "backup", "delete", "web", "--yes", *taken))

        replace = ("backup", "restore", "--vm", "web", "--replace", *taken)
        self.assertIn("is running", self.refusal(self.nodes, *replace))
        self.stop()
        self.assertIn("are not lost", self.refusal(self.nodes, *replace, "--accept-loss"))
        self.nodes.ok("quota", "set", "default", "--disk", f"{self.disk_mib + 12}M")  # not for both versions
        self.assertIn("may have", self.refusal(self.nodes, *replace))
        eventually("the failed restore leaves no snapshot", lambda: not self.nodes.ok("snapshot", "list")["snapshots"])
        self.nodes.ok("quota", "delete", "default")
        self.nodes.ok(*replace)
        self.wait_for_guest()
        for file in self.replica_files():
            self.assert_content(file, backed_up, "the replaced disk")
        (snapshot,) = self.nodes.ok("snapshot", "list")["snapshots"]
        self.assert_content(self.snapshot_files(snapshot["name"])[1], self.model, "the snapshot of the old disk")
        self.nodes.ok("backup", "unprotect", "web", *taken)
        self.assertEqual(self.back_up(self.nodes)["why_full"], "its disk is new")
        self.assertLess(self.share_read(), 0.1)
        (only,) = self.backups()
        self.assert_backup(only, backed_up)
        self.nodes.ok("backup", "restore", "--vm", "web", "--as", "copy", "--stopped")
        self.assertEqual(self.nodes.ok("image", "list")["images"], [])

    @full
    def test_an_attached_backup_gives_way_to_a_migration_and_to_a_stop(self):
        self.start_on("ext4", 2, 6)
        self.nodes.ok(*self.policy("--cluster-state", "off"))
        self.back_up(self.nodes)
        self.assertIn("has no such disk", self.refusal(self.nodes, "backup", "attach", "web", "--disk", "logs"))
        for interrupt in (self.migrate, self.stop):
            self.nodes.ok("backup", "attach", "web")
            eventually("the guest has the disk", lambda: self.device("backup"))
            self.assertIn("has a backup attached", self.refusal(self.nodes, "backup", "attach", "web", "--taken", "2"))
            self.back_up(self.nodes)
            interrupt()
            eventually("the task has ended", lambda: not self.nodes.ok("task", "list", "--kind", "attach")["tasks"])
        self.assertIn("is not a running", self.refusal(self.nodes, "backup", "attach", "web"))


@full
class RandomHistory(ModelledVm):
    """Changes the disk and the cluster at random. At the end, every kept backup and snapshot must equal its model."""

    STEPS = int(os.environ.get("HISTORY_STEPS", "30"))

    def change(self):
        for _ in range(self.random.randint(1, 3)):
            begin = self.random.choice([*self.EXTENTS_MIB, 255, self.disk_mib - 2]) * MIB // BLOCK
            first, count = begin + self.random.randrange(400), self.random.randint(1, 60)
            if self.random.random() < 0.3:
                self.trim(first, count)
            else:
                self.write((first, count))

    def grow(self):
        self.disk_mib += self.random.choice((3, 300))
        self.nodes.ok("vm", "set", "web", "--disk", f"{self.disk_mib}M")
        eventually("the guest sees it", lambda: int(self.shell("cat /sys/block/vda/size")) == self.disk_mib * 2048)
        self.wait_for_replicas()

    def take_backup(self):
        run = self.back_up(self.nodes)
        print(f"  read {run['read_bytes']} {run['why_full']}", file=sys.stderr)
        self.backup_models[run["taken_ms"]] = dict(self.model)

    def take_snapshot(self):
        name = f"web@s{len(self.snapshot_models)}"

        def is_taken():
            code, answer = self.nodes.ctl("snapshot", "create", name, timeout=BACKGROUND_TIMEOUT)
            if code != 0:  # only a restore that is still being written may refuse it
                self.assertIn("still being created from its image", answer["error"]["message"])
            return code == 0

        eventually(f"{name} is taken", is_taken, BACKGROUND_TIMEOUT)
        self.snapshot_models[name] = dict(self.model)

    def while_stopped(self):
        self.stop()
        if self.snapshot_models and self.random.random() < 0.6:
            name = self.random.choice(sorted(self.snapshot_models))
            print(f"  back to {name}", file=sys.stderr)
            self.nodes.ok("snapshot", "restore", name)
            self.model = dict(self.snapshot_models[name])
        for take in self.random.sample([self.take_backup, self.take_snapshot], self.random.randint(0, 2)):
            take()
        self.boot()

    def prune(self):
        if len(kept := self.backups()) > 1:
            doomed = self.random.choice(kept[:-1])
            restic.run_restic(self.target / doomed["store"]["path"], "forget", "--prune", doomed["id"])

    def walk(self, file_system):
        self.start_on(file_system, 3, 24)
        self.nodes.ok(*self.policy("--cluster-state", "off", "--keep", "100"))
        self.backup_models, self.snapshot_models = {}, {}
        steps = {self.take_backup: 8, self.take_snapshot: 3, self.while_stopped: 3, self.migrate: 2, self.fail_over: 1,
                 self.grow: 1, self.prune: 1}
        for step in [self.take_backup, *self.random.choices(list(steps), list(steps.values()), k=self.STEPS)]:
            print(step.__name__, file=sys.stderr)
            self.change()
            step()
        for backup in self.backups():
            self.assert_backup(backup, self.backup_models[backup["taken_ms"]])
        for name, model in self.snapshot_models.items():
            for file in self.snapshot_files(name):
                self.assert_content(file, model, name)
        self.stop()
        for file in self.replica_files():
            self.assert_content(file, self.model, "a replica")

    def test_on_xfs(self):
        self.walk("xfs")

    def test_on_ext4(self):
        self.walk("ext4")


if __name__ == "__main__":
    main()

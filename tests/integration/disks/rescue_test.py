#!/usr/bin/env python3
"""Loses files, drives and hosts, follows the advice of the problems, and checks that nothing else is lost."""
import os
import pathlib
import shutil
import subprocess
import sys
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import disk  # noqa: E402
from harness import TIMEOUT, Case, eventually, full, main, run  # noqa: E402
from restic import Restic  # noqa: E402

HALTS = b"\xf4\xeb\xfd".ljust(510, b"\0") + b"\x55\xaa"  # a boot sector
AT = 1 << 19


def put(file, text):
    with open(file, "r+b") as data:
        data.seek(AT)
        data.write(text.encode().ljust(32, b"\0"))
        os.fsync(data.fileno())


def text_in(file):
    return file.read_bytes()[AT:AT + 32].rstrip(b"\0").decode()


@unittest.skipIf(shutil.which("qemu-system-x86_64") is None, "qemu-system-x86_64 is not installed")
class Rescue(Case):
    def start(self, size=1, pool=None):
        """Leaves the VM `db` stopped after its first run. It also has the disk `data`, in `pool` if that is given."""
        self.nodes = self.cluster(size, "--backend", "qemu")
        self.ok = self.nodes.ok
        (self.directory / "halts.raw").write_bytes(HALTS.ljust(2 << 20, b"\0"))
        self.ok("image", "add", "halts", str(self.directory / "halts.raw"))
        if pool:
            self.ok("pool", "add", "ssd", str(pool))
        self.ok("vm", "create", "db", "--image", "halts", "--memory", "32M", "--replicas", str(min(size, 2)),
                "--stopped")
        self.ok("disk", "create", "data", "--size", "2M", "--pool", "ssd" if pool else "default")
        self.ok("disk", "attach", "data", "db")
        self.ok("vm", "start", "db", "--wait")
        self.wait_for_replicas(min(size, 2))
        self.stop()

    def stop(self):
        self.ok("vm", "stop", "db", "--force", "--wait")

    def wait_until_it_runs(self):
        eventually(lambda: f"the VM runs: {self.ok('vm', 'show', 'db')}",
                   lambda: self.ok("vm", "show", "db")["phase"] == "running", 2 * TIMEOUT)

    def wait_for_replicas(self, count):
        eventually(lambda: f"the replicas are in sync: {self.ok('disk', 'list')}",
                   lambda: [c["state"] for c in self.ok("disk", "show", "db")["copies"]] == ["sync"] * count)

    def file_of(self, name, node=1):
        return self.nodes.node(node).data / "disks" / self.ok("disk", "show", name)["id"] / "data"

    def problems(self, kind):
        return [p for p in self.ok("problem", "list")["problems"] if p["kind"] == kind]

    def problem(self, kind):
        return eventually(lambda: f"{kind} is listed: {self.ok('problem', 'list')}", lambda: self.problems(kind))[0]

    def follow(self, problem, choice=0, **by_hand):
        """Returns the result of the last command."""
        for step in problem["advice"][choice]["steps"]:
            if step["command"]:
                self.assertIn(" ".join(step["command"]), problem["fix"])
            result = self.ok(*step["command"]) if step["command"] else by_hand[step["action"]]()
        return result

    def recover(self, problem):
        """Returns the text in the recovered disk."""
        name = self.follow(problem)["name"]
        eventually("its file is found", lambda: "seeking" not in run(
            "ctl", "--connect", self.nodes[0].address, "disk", "show", name)[1])
        return text_in(self.file_of(name, problem["node"]))

    def bind(self, source, mount_point):
        subprocess.run(["umount", "--quiet", "--lazy", mount_point], check=False)
        for directory in (source, mount_point):
            directory.mkdir(exist_ok=True)
        subprocess.run(["mount", "--bind", source, mount_point], check=True)
        self.addCleanup(subprocess.run, ["umount", "--quiet", "--lazy", mount_point], check=False)

    def test_a_lost_file_and_a_shortened_one_cost_nothing_else(self):
        self.start()
        put(self.file_of("db"), "work")
        shutil.rmtree(self.file_of("data").parent)
        lost = self.problem("disk.lost")
        planned = self.nodes.ctl("vm", "start", "db", "--accept-loss", "--dry-run")[1]
        self.assertTrue(planned["dry_run"])
        self.assertEqual([(d["name"], d["source"]) for d in planned["rescue"]["disks"]],
                         [("db", "current"), ("data", "empty")])
        self.assertEqual(self.ok("vm", "show", "db")["phase"], "stopped")
        self.follow(lost)
        self.wait_until_it_runs()
        self.stop()

        os.truncate(self.file_of("db"), 1 << 20)
        self.ok("vm", "start", "db")
        eventually("the start waits", lambda: "has lost its end" in self.ok("vm", "show", "db")["reason"])
        self.assertEqual(self.file_of("db").stat().st_size, 1 << 20)
        answer = self.nodes.ctl("vm", "start", "db", "--accept-loss", "--wait")[1]
        self.assertEqual([d["source"] for d in answer["rescue"]["disks"]], ["shortened", "current"])
        self.wait_until_it_runs()
        self.assertEqual(text_in(self.file_of("db")), "work")
        self.assertEqual(self.problems("disk.lost") + self.problems("disk.copy_kept"), [])

    @full
    def test_a_new_replica_does_not_hide_the_loss_of_the_only_one(self):
        self.start(3)
        self.ok("vm", "set", "db", "--replicas", "1")
        self.wait_for_replicas(1)
        self.ok("vm", "start", "db", "--wait")
        self.ok("vm", "set", "db", "--replicas", "2")  # takes effect when the VM stops
        put(self.file_of("db", node := self.ok("vm", "show", "db")["node"]), "work")
        shutil.rmtree(self.file_of("data", node).parent)
        self.stop()
        self.follow(self.problem("disk.lost"))
        self.wait_until_it_runs()
        self.wait_for_replicas(2)
        self.stop()
        self.assertEqual([text_in(self.file_of("db", c["node"])) for c in self.ok("disk", "show", "db")["copies"]],
                         ["work"] * 2)

    @full
    def test_the_advised_rollback_keeps_the_healthy_disk_in_a_snapshot(self):
        self.start()
        put(self.file_of("data"), "saved")
        self.ok("snapshot", "create", "db@old")
        put(self.file_of("db"), "since then")
        shutil.rmtree(self.file_of("data").parent)
        self.follow(self.problem("disk.lost"), 1)
        self.wait_until_it_runs()
        self.assertEqual([text_in(self.file_of(name)) for name in ("db", "data")], ["", "saved"])
        self.assertIn("since then", [text_in(file) for file in (self.nodes[0].data / "images").iterdir()
                                     if file.is_file()])

    @full
    def test_an_unmounted_pool_is_not_lost_and_a_drive_that_returns_is_recovered(self):
        disk.mount(self, "1m")  # skips the test without the right to mount
        pool, old, new = (self.directory / name for name in ("ssd", "old", "new"))
        self.bind(old, pool)
        self.start(pool=pool)
        put(self.file_of("data"), "newest")
        self.bind(new, pool)
        unavailable = self.problem("pool.unavailable")
        self.assertIn("are not lost", self.nodes.ctl("vm", "start", "db", "--accept-loss")[1]["error"]["message"])
        self.follow(unavailable, 1, replace_drive=lambda: None)
        self.follow(self.problem("disk.lost"))
        self.wait_until_it_runs()
        self.stop()
        subprocess.run(["umount", "--lazy", pool], check=True)
        self.problem("pool.unavailable")
        self.bind(old, pool)
        self.assertEqual(self.recover(self.problem("disk.copy_kept")), "newest")

    @full
    def test_a_backup_replaces_only_the_disk_on_the_dead_drive(self):
        drive = disk.mount_image(self, "xfs", 400)
        restic = Restic(self.directory)
        self.start(pool=drive)
        put(self.file_of("data"), "backed up")
        (self.directory / "target").mkdir()
        self.ok("policy", "create", "nightly", "--all", "--to", str(self.directory / "target"), "--secrets",
                str(restic.secrets), "--test", "off", "--cluster-state", "off")
        self.ok("backup", "run", "db")
        put(self.file_of("db"), "since then")
        subprocess.run(["xfs_io", "-x", "-c", "shutdown", drive], check=True)

        def replace_drive():
            subprocess.run(["umount", drive], check=True)
            os.unlink(f"{drive}.img")  # another mount namespace may keep its dead file system alive
            subprocess.run(["mkfs.xfs", "-q", "-d", f"file,name={drive}.img,size=400m"], check=True)
            subprocess.run(["mount", "-o", "loop", f"{drive}.img", drive], check=True)

        lost = self.problem("disk.lost")
        before = self.ok("disk", "show", "data")["id"]
        restore = lost["advice"][0]["steps"].pop()["command"]
        self.follow(lost, replace_drive=replace_drive)
        _, plan, error = run("ctl", "--connect", self.nodes[0].address, *restore, "--dry-run")
        self.assertRegex(plan, "(?s)nothing was changed.*was taken 2.*'db' keeps its current.*'data' is lost", error)
        self.assertEqual(self.ok("disk", "show", "data")["id"], before)
        self.assertNotIn("restore of db is done", str(self.ok("event", "list")))
        self.ok(*restore)
        self.wait_until_it_runs()
        self.assertEqual([text_in(self.file_of(name)) for name in ("db", "data")], ["since then", "backed up"])

    @full
    def test_the_replica_that_was_given_up_survives_a_migration_to_its_node(self):
        self.start(3)
        own = self.nodes.node(self.ok("vm", "show", "db")["node"])
        (other,) = (self.nodes.node(c["node"]) for c in self.ok("disk", "show", "db")["copies"]
                    if c["node"] != own.number)
        other.kill()
        self.problem("node.down")
        self.ok("vm", "start", "db", "--wait")
        self.stop()
        put(self.file_of("db", own.number), "newest")
        own.kill()
        other.start()
        eventually("the VM could start from the older replica", lambda: "older" in str(
            self.nodes.ctl("vm", "start", "db", "--accept-loss", "--dry-run")[1].get("rescue")), 2 * TIMEOUT)
        self.ok("vm", "start", "db", "--accept-loss", "--wait")
        own.start()
        eventually("the VM migrates", lambda: self.nodes.ctl(
            "vm", "migrate", "db", "--to", str(own.number), "--wait")[0] == 0, 2 * TIMEOUT)
        self.assertEqual(text_in(self.file_of("db", own.number)), "")
        eventually("both disks are listed", lambda: len(self.problems("disk.copy_kept")) == 2)
        self.ok("vm", "delete", "db", "--force", "--now", "--yes", "--wait")
        self.assertEqual(sorted(map(self.recover, self.problems("disk.copy_kept"))), ["", "newest"])
        eventually("the problems are over", lambda: not self.problems("disk.copy_kept"))

    def check_rollback_to_damage(self, before_start):
        self.start()
        put(self.file_of("db"), "snapshot")
        self.ok("vm", "start", "db", "--wait")
        self.ok("snapshot", "create", "db@old", "--memory")
        eventually("it has checksums", lambda: all(
            file["has_checksum"] for file in self.ok("image", "show", "db@old")["files"]))
        self.stop()
        put(self.file_of("db"), "since then")
        (file,) = (f for f in (self.nodes[0].data / "images").iterdir()
                   if f.is_file() and f.read_bytes()[AT:AT + 8] == b"snapshot")
        put(file, "rot")
        self.ok("snapshot", "restore", "db@old")
        before_start()
        self.ok("vm", "start", "db")
        self.follow(eventually("the advice is to cancel", lambda: [
            p for p in self.ok("problem", "list")["problems"] if "cancel the rollback" in p["fix"]])[0])
        self.wait_until_it_runs()
        self.assertEqual(text_in(self.file_of("db")), "since then")

    def test_a_damaged_snapshot_with_memory_does_not_cost_the_disk(self):
        self.check_rollback_to_damage(lambda: None)

    def check_drain_before_first_start(self, replicas):
        self.start(3)
        self.ok("vm", "create", "new", "--image", "halts", "--memory", "32M", "--replicas", str(replicas), "--stopped")

        def holders(name):
            return {c["node"] for c in self.ok("disk", "show", name)["copies"]}

        for node in holders("data"):
            put(self.file_of("data", node), "kept")
        self.ok("disk", "detach", "data")
        self.ok("vm", "delete", "db", "--now")
        self.ok("disk", "attach", "data", "new")
        eventually("the surplus replica goes", lambda: len(holders("data")) == replicas)
        for _ in range(replicas):  # until the first start uses a copy
            drained = min(holders("data"))
            self.assertTrue(self.ok("cluster", "plan", "--drain", str(drained))["ok"])
            self.ok("node", "drain", str(drained))
            self.assertNotIn(drained, holders("data") | holders("new"))
            self.ok("node", "undrain", str(drained))
        self.ok("vm", "start", "new", "--wait")
        eventually(lambda: f"the replicas are in sync: {self.ok('disk', 'list')}",
                   lambda: [c["state"] for c in self.ok("disk", "show", "new")["copies"]] == ["sync"] * replicas)
        for node in holders("new"):
            self.assertEqual(self.file_of("new", node).read_bytes()[:512], HALTS)
            self.assertEqual(text_in(self.file_of("data", node)), "kept")

    def test_a_drain_moves_the_data_of_a_vm_whose_system_disk_does_not_exist_yet(self):
        self.check_drain_before_first_start(2)

    @full
    def test_a_drain_moves_the_only_replica_of_a_vm_whose_system_disk_does_not_exist_yet(self):
        self.check_drain_before_first_start(1)

    @full
    def test_a_damaged_snapshot_does_not_cost_the_disk_that_a_drain_has_released(self):
        def drain():
            before = self.file_of("db")
            self.ok("node", "drain", "1", "--leave", "--no-wait")
            self.ok("node", "undrain", "1")
            self.assertNotEqual(self.file_of("db"), before)

        self.check_rollback_to_damage(drain)

    @full
    def test_a_rollback_in_place_resumes_from_the_memory(self):
        self.start(2)
        self.ok("vm", "start", "db", "--wait")
        self.ok("snapshot", "create", "db@warm", "--memory")
        before = self.file_of("db")
        for _ in range(2):
            self.stop()
            self.ok("snapshot", "restore", "db@warm")
            self.ok("vm", "start", "db", "--wait")
            self.assertEqual(self.ok("vm", "show", "db")["warm"]["state"], "warm")
            self.wait_for_replicas(2)
        self.assertEqual(self.file_of("db"), before)

    @full
    def test_a_lost_file_is_replaced_at_rest_and_a_detached_disk_is_rescued(self):
        self.start(2)
        put(self.file_of("data", 1), "kept")
        self.ok("disk", "detach", "data")
        shutil.rmtree((second := self.file_of("data", 2)).parent)
        eventually("the file is copied again", lambda: second.exists() and text_in(second) == "kept" and all(
            c["state"] == "sync" for c in self.ok("disk", "show", "data")["copies"]))
        for file in (self.file_of("data", 1), second):
            os.truncate(file, 1 << 20)
        self.follow(self.problem("disk.lost"))
        eventually("the loss is accepted", lambda: not self.problems("disk.lost"))
        self.assertEqual(text_in(self.file_of("data", self.ok("vm", "show", "data-rescue")["node"])), "kept")

    def test_a_snapshot_does_not_wait_for_a_pending_rollback(self):
        self.start()
        put(self.file_of("db"), "first")
        self.ok("snapshot", "create", "db@first")
        put(self.file_of("db"), "second")
        self.ok("snapshot", "restore", "db@first")
        self.ok("snapshot", "create", "db@again")
        self.assertEqual(text_in(self.file_of("db")), "second")
        self.ok("snapshot", "restore", "db@again")
        self.ok("vm", "start", "db", "--wait")
        self.assertEqual(text_in(self.file_of("db")), "first")


if __name__ == "__main__":
    main()

#!/usr/bin/env python3
"""Tests a standby site: its copies, a failover and a failback, and what a broken or hostile target can do to them."""
import json
import pathlib
import shutil
import subprocess
import sys
import tempfile
import time

from two_sites import MIB, TwoSites, counting_disk, digest_of, never  # adds lib/ to sys.path
import disk
import lan
import released
import restic
from harness import eventually, fetch, full, main

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "walk"))
from task_faults import FAULTS, TaskRun  # noqa: E402


def setUpModule():
    lan.require()
    lan.enter()


class Standby(TwoSites):
    def two_sites(self, *flags, nodes=1, mib=4):
        self.a, self.b = self.site("a"), self.site("b", nodes)
        self.add_counter(self.a, "web", mib=mib)
        self.back_up_to_target(self.a)
        self.follow(self.b, self.a, *flags)

    def refresh(self, *flags):
        self.a.ok("backup", "run", "web", *flags)
        self.b.ok("policy", "run", "site-a", "--wait")
        self.assert_copy_is_whole()
        return self.b.rows()["web"]

    def assert_copy_is_whole(self):
        self.assertEqual(self.digests_in(self.b.copies()[-1]), self.restored_by_restic(self.a, "web"))

    def listed_copies(self):
        return self.b.ok("backup", "list", "web", "--cluster", self.a.id)["backups"]

    def failed_refresh(self):
        self.assertIn("the run failed", self.refusal(self.b, "policy", "run", "site-a", "--wait"))
        return self.b.rows()["web"]["trouble"]

    def count_of(self, site):
        with open(site.replica("web"), "rb") as file:
            return counting_disk.stored_count(file.read(1024))

    def forge(self, change, taken_ms=None):
        """Adds a backup as an intruder would: the newest one, after `change` has edited its files."""
        backup = self.a.ok("backup", "list", "web")["backups"][-1]
        store = self.target / backup["store"]["path"]
        with tempfile.TemporaryDirectory(dir=self.directory) as files:
            restic.run_restic(store, "restore", backup["id"], "--target", files)
            change(pathlib.Path(files))
            now = int(time.time() * 1000)
            subprocess.run([restic.PROGRAM, "--no-cache", "-q", "-r", store, "backup", "--force", "--tag",
                            f"good,layers,taken={taken_ms or now},run={now}", "."],
                           cwd=files, env={"RESTIC_PASSWORD": restic.PASSPHRASE}, check=True)

    def test_a_site_fails_over_and_back_by_the_manual(self):
        a, b = self.site("a"), self.site("b")
        self.a, self.b, self.examples = a, b, {"1f3a9c02e5b7d846": a.id, "7c20e1aa94d3b5f0": b.id}
        a.ok("network", "create", "backend", "--subnet", "10.20.0.0/24")
        a.ok("rule", "create", "to-web", "--to", "tier=web", "--port", 80, "--network", "backend")
        self.add_counter(a, "web", "--label", "tier=web", "--network", "backend", "--ip", "10.20.0.9")
        self.manual(a, "Set it up")
        a.ok("policy", "run", "dr", "--wait")
        self.assertTrue(self.manual(b, "Set it up", 1)["standby"]["fits"])
        self.assert_copy_is_whole()
        row = self.refresh()
        self.assertEqual((row["state"], row["standby"]["copies"]), ("good", 2))
        self.assertLess(row["standby"]["fetched_bytes"], MIB / 4)
        b.ok("policy", "set", "site-a", "--expect", "done")
        self.manual(b, "Test it")
        self.assertEqual(b.rows()["web"]["test"]["result"], "passed")
        eventually("the metrics show it", lambda: sum(
            line.startswith("blixard_standby_") for line in fetch(b[0].metrics, "/metrics/vms")[1].splitlines()) == 3)
        self.assertIn("still has copies", self.refusal(b, "policy", "delete", "site-a"))

        copied = counting_disk.stored_count((b.copies()[-1] / "disk").read_bytes())
        content = self.digests_in(b.copies()[-1])
        a[0].end()
        (self.target / "clusters").rename(self.directory / "away")
        self.manual(b, "Fail over")
        (self.directory / "away").rename(self.target / "clusters")
        vm = b.ok("wait", "vm", "web", "--for=running")
        self.assertEqual((vm["nics"][0]["address"], vm["disks"][0]["pool"]), ("10.20.0.9", "ssd"))
        self.assertEqual([rule["name"] for rule in b.ok("rule", "list")["rules"]], ["to-web"])
        eventually("it goes on counting", lambda: self.count_of(b) > copied)
        self.assertEqual(self.digests_in(b.copies()[-1]), content)
        self.manual(b, "Fail over", 1)
        b.ok("vm", "set", "web", "--label", "moved=yes")
        b.ok("disk", "set", "web", "--size", "8M")
        b.ok("policy", "run", "dr", "--wait")
        listed = b.ok("backup", "list", "web")["backups"]
        self.assertEqual({(one["store"]["ours"], one["earlier_vm"]) for one in listed},
                         {(False, False), (True, False)}, "the VM has kept the backups of the other site")

        a[0].start()
        a.wait_ready().ok("wait", "vm", "web", "--for=running")
        a.ok("policy", "run", "dr", "--wait")
        self.assertEqual(eventually("A notices", lambda: a.problems("standby.split_brain"))[0]["severity"], "critical")
        for site in a, b:
            site.ok("vm", "set", "web", "--stop-timeout", 1)
        self.manual(a, "Fail back")
        self.assertIn("while it ran", self.failback_refusal())
        b.ok("vm", "suspend", "web", "--wait")
        b.ok("policy", "run", "dr", "--wait")
        a.ok("policy", "run", "site-b", "--wait")
        self.assertIn("was suspended", self.failback_refusal())
        b.ok("vm", "resume", "web", "--wait")
        self.manual(b, "Fail back", 1)
        a.ok("policy", "run", "site-b", "--wait")
        b.ok("policy", "run", "dr", "--wait")
        self.assertIn("newer backup", self.failback_refusal())
        self.manual(a, "Fail back", 2)
        vm = a.ok("wait", "vm", "web", "--for=running")
        self.assertEqual((vm["labels"]["moved"], vm["disks"][0]["bytes"]), ("yes", 8 * MIB))
        self.assertEqual(vm["disks"][0]["pool"], "default", "the pool of the copies is not the VM's")
        eventually("it goes on counting", lambda: self.count_of(a) > self.count_of(b))
        self.assertEqual(a.replica("web").read_bytes()[MIB:], b.replica("web").read_bytes()[MIB:])
        self.assertEqual(len(a.ok("snapshot", "list")["snapshots"]), 1)
        eventually("the problem is gone", lambda: not a.problems("standby.split_brain"))
        a.stop("web")
        before = digest_of(a.replica("web"))
        b.ok("policy", "run", "dr", "--wait")
        self.manual(a, "Fail back", 2)
        self.assertEqual(digest_of(a.replica("web")), before, "a repeated failback changes nothing")

    def failback_refusal(self):
        code, answer = self.a.ctl("backup", "restore", "--all", "--cluster", self.b.id, "--replace", "--start")
        self.assertNotEqual(code, 0, answer)
        return json.dumps(answer)

    def switch_with_fault(self, site, fault, names, *flags):
        """Returns true if the fault has met the task. If that has not switched all VMs, the same command must."""
        words = ("backup", "restore", "--all", *flags)
        node = site.rows("site-a" if site is self.b else "site-b")[names[0]]["standby"]["node"]
        task = TaskRun(site, "site-restore", words, node).meet(fault, self.random)
        self.assertIsNone(task.refusal)
        site.wait_ready().wait_voters()
        if task.end["state"] != "done":
            site.ok(*words)
        return task.has_met_fault

    def assert_continues(self, site, name, data, count, stale=0):
        """The guest must count on from `count`, and not from `stale`. Returns its count after it has stopped."""
        def printed():
            lines = site.ctl("vm", "logs", name, "-n", "10000")[1].get("result", {}).get("lines", [])
            numbers = counting_disk.printed_numbers(lines)
            return max(numbers, default=0) > max(count, stale) + 10 and numbers

        self.assertEqual([n for n in eventually(f"{name} counts on", printed, 90) if stale + 1 < n < count], [])
        site.stop(name)
        content = site.replica(name).read_bytes()
        self.assertTrue(content[MIB:] == data, f"{name} has other data")
        return counting_disk.stored_count(content)

    @full
    def test_a_failover_and_a_failback_survive_each_fault(self):
        names = ("one", "two")
        a, b = self.a, self.b = self.site("a", 3), self.site("b", 3)
        for name in names:
            self.add_counter(a, name, "--stop-timeout", 1)
            a.stop(name)
        data = {name: a.replica(name).read_bytes()[MIB:] for name in names}
        at_a = {name: counting_disk.stored_count(a.replica(name).read_bytes()) for name in names}
        self.back_up_to_target(a)
        self.follow(b, a)
        for kind, fault in FAULTS.items():
            missed = {"failover", "failback"}
            for _ in range(8):
                if self.switch_with_fault(b, fault, names, "--cluster", a.id, "--others-are-off", "--start"):
                    missed.discard("failover")
                at_b = {name: self.assert_continues(b, name, data[name], at_a[name]) for name in names}
                if len(a.ok("policy", "list")["policies"]) == 1:
                    self.back_up_to_target(b)
                    self.follow(a, b, name="site-b")
                else:
                    b.ok("policy", "run", "dr", "--wait")
                    a.ok("policy", "run", "site-b", "--wait")
                if self.switch_with_fault(a, fault, names, "--cluster", b.id, "--replace", "--start"):
                    missed.discard("failback")
                at_a = {name: self.assert_continues(a, name, data[name], at_b[name], at_a[name]) for name in names}
                b.ok("vm", "delete", *names, "--now", "--wait")
                a.ok("policy", "run", "dr", "--wait")
                b.ok("policy", "run", "site-a", "--wait")
                if not missed:
                    break
            self.assertFalse(missed, f"the fault `{kind}` has always come too late")

    @full
    def test_a_hostile_target_harms_neither_the_copies_nor_the_host(self):
        self.two_sites("--keep", "3,7d")
        first, honest = self.b.copies()[0], self.restored_by_restic(self.a, "web")
        second = int(time.time()) + 1
        eventually("the next second has begun", lambda: time.time() > second)

        def edit_manifest(files, **spec):
            manifest = json.loads((files / "manifest.json").read_text())
            manifest["spec"].update(spec)
            (files / "manifest.json").write_text(json.dumps(manifest))

        self.forge(lambda files: edit_manifest(files, qemu={"kernel": "/etc/passwd"}), taken_ms=4_000_000_000_000)
        self.b.ok("policy", "run", "site-a", "--wait")
        self.assertLess(self.b.rows()["web"]["good_ms"], time.time() * 1000)
        self.b.ok("backup", "restore", "--all", "--cluster", self.a.id, "--others-are-off")
        vm = self.b.ok("vm", "show", "web")
        self.assertEqual((vm["desired"], vm["unaccepted"]), ("stopped", ["--kernel"]))
        self.assertIn("--kernel", self.refusal(self.b, "vm", "start", "web"))
        eventually("it is left to do", lambda: self.b.problems("restore.unfinished"))
        self.b.ok("vm", "delete", "web", "--now", "--wait")

        def add_link(files):
            layer = next(path for path in (files / "disk").rglob("*") if path.is_file())
            layer.unlink()
            layer.symlink_to(self.restic.secrets)

        for change, cause in ((add_link, "do not match its index"),
                              (lambda files: (files / "index").write_bytes(b"junk"), "index of its backup is damaged"),
                              (lambda files: edit_manifest(files, junk="x" * MIB), "larger than expected")):
            self.forge(change)
            self.refusal(self.b, "policy", "run", "site-a", "--full", "--wait")
            self.assertIn(cause, self.b.rows()["web"]["trouble"])
        eventually("that is a problem", lambda: self.b.problems("policy.broken"))
        shutil.rmtree(self.target / "default")
        self.assertIn("has no backup", self.failed_refresh())
        eventually("nothing else is left", lambda: len(self.b.copies()) == 2)
        self.assertEqual(self.digests_in(first), honest)
        self.b.ok("backup", "restore", "--all", "--cluster", self.a.id, "--others-are-off", "--before",
                  time.strftime("%F %TZ", time.gmtime(second)))
        self.b.ok("wait", "vm", "web", "--for=running")

    @full
    def test_a_crash_a_full_pool_and_a_lost_pack_leave_the_previous_copy(self):
        self.two_sites("--keep", "1", mib=40)
        (previous,) = self.b.copies()
        content = self.digests_in(previous)

        def assert_unchanged():
            eventually("only the previous copy is left", lambda: self.b.copies() == [previous])
            self.assertEqual((self.digests_in(previous), len(self.listed_copies())), (content, 1))

        self.a.ok("backup", "run", "web", "--full")
        disk.leave_room(self.b.pools[0], 300 * MIB)
        self.assertIn("too full", self.failed_refresh())
        assert_unchanged()
        disk.leave_room(self.b.pools[0])

        pack = max((path for path in self.target.glob("default/*/data/*/*")), key=lambda path: path.stat().st_size)
        pack.rename(self.directory / "pack")
        self.failed_refresh()
        assert_unchanged()
        (self.directory / "pack").rename(pack)

        self.restic.hold("restore")
        self.b.ok("policy", "run", "site-a")
        self.restic.held()
        self.assertEqual(len(self.b.copies()), 2)
        self.b[0].kill()
        self.assertEqual(self.digests_in(previous), content)
        self.restic.release()
        self.b[0].start()
        self.b.wait_ready()
        eventually("the refresh is repeated", lambda: len(self.b.copies()) == 1 and not previous.exists())
        self.assert_copy_is_whole()

    @full
    def test_a_full_backup_takes_no_space_and_rot_is_repaired(self):
        self.two_sites(mib=40)
        used = shutil.disk_usage(self.b.pools[0]).used
        self.assertFalse(self.refresh("--full")["standby"]["always_full"])
        self.assertTrue(self.refresh("--full")["standby"]["always_full"])
        self.assertLess(shutil.disk_usage(self.b.pools[0]).used - used, 8 * MIB)
        self.assertFalse(self.refresh()["standby"]["always_full"])
        with open(self.b.copies()[-1] / "disk", "r+b") as file:
            file.seek(20 * MIB)
            file.write(b"rot")
        self.b.ok("policy", "run", "site-a", "--full-check", "--wait")
        self.assert_copy_is_whole()
        self.assertEqual([copy["damaged"] for copy in self.listed_copies()], [False] * 3 + [True, False])
        shutil.rmtree(self.b.copies()[-1])
        self.b.ok("policy", "run", "site-a", "--wait")
        self.assert_copy_is_whole()
        self.b.ok("policy", "clear", "site-a", "--yes")
        eventually("the files are deleted", lambda: not self.b.copies())
        self.b.ok("policy", "delete", "site-a")

    @full
    def test_copies_go_where_their_vms_can_start_and_leave_a_drained_node(self):
        self.a, self.b = self.site("a", 2), self.site("b", 2)
        self.a.ok("network", "create", "backend", "--subnet", "10.20.0.0/24")
        self.b.ok("network", "create", "spare", "--subnet", "10.30.0.0/24")
        for name in "one", "two":
            self.add_counter(self.a, name, "--network", "backend")
            self.a.stop(name)
            self.a.ok("vm", "set", name, "--memory", "600M")
            self.a.ok("vm", "start", name)
        self.a.ok("disk", "create", "loose", "--size", "1M")
        self.back_up_to_target(self.a)
        self.follow(self.b, self.a, "--map-network", "backend=spare", "--late-after", "1s")
        nodes = {name: row["standby"]["node"] for name, row in self.b.rows().items()}
        self.assertEqual(sorted(nodes.values()), [1, 2])
        self.b.ok("policy", "run", "site-a", "--wait")
        self.assertEqual(eventually("they are late", lambda: self.b.problems("standby"))[0]["kind"], "standby.late")

        self.b.ok("node", "drain", 2, "--force")
        self.b.ok("policy", "run", "site-a", "--wait")
        self.assertEqual([row["standby"]["node"] for row in self.b.rows().values()], [1, 1])
        self.assertFalse(self.b.ok("policy", "show", "site-a")["standby"]["fits"])
        eventually("that is a problem", lambda: self.b.problems("standby.does_not_fit"))
        self.b.ok("node", "uncordon", 2)
        self.b.ok("policy", "clear", "site-a", "--vm", "two", "--yes")
        self.b.ok("policy", "run", "site-a", "--wait")
        self.assertTrue(self.b.ok("policy", "show", "site-a")["standby"]["fits"])
        self.b.ok("backup", "restore", "--all", "--cluster", self.a.id, "--others-are-off")
        for name in nodes:
            (nic,) = self.b.ok("wait", "vm", name, "--for=running")["nics"]
            self.assertEqual((nic["network"], nic["address"][:6]), ("spare", "10.30."))

    @full
    def test_a_reused_name_a_vm_without_a_copy_and_a_lost_target(self):
        self.two_sites("--expect", "done")
        (former_store,) = self.target.glob("default/web.*")
        self.a.ok("vm", "delete", "web", "--now", "--wait")
        self.a.ok("image", "delete", "image-web")
        self.add_counter(self.a, "web")
        self.add_counter(self.a, "big", mib=40)
        self.a.ok("policy", "run", "dr", "--wait")
        pack = max(self.target.glob("default/big.*/data/*/*"), key=lambda path: path.stat().st_size)
        with open(pack, "r+b") as file:
            file.seek(4 * MIB)
            file.write(b"rot")
        self.assertNotEqual(self.b.ctl("policy", "run", "site-a", "--wait", timeout=300)[0], 0)
        shown = self.b.ok("policy", "show", "site-a")
        self.assertTrue(shown["standby"]["fits"])
        self.assertEqual(sorted((row["vm"], row["standby"]["outdated"], row["standby"]["copies"])
                                for row in shown["covers"]), [("big", False, 0), ("web", False, 1), ("web", True, 1)])
        shutil.rmtree(former_store)  # as when its backups expire
        _, answer = self.b.ctl("policy", "run", "site-a", "--wait", timeout=300)
        self.assertEqual(answer["error"]["message"], "the run failed for big")
        self.b.ok("policy", "clear", "site-a", "--vm", "web", "--yes")
        eventually("only the former VM's copy is deleted", lambda: len(self.b.copies()) == 1)
        self.assert_copy_is_whole()

        shutil.rmtree(self.target / "default")
        self.b.ok("policy", "set", "site-a", "--every", "1m")
        eventually("a scheduled refresh fails", lambda: any(
            row["vm"] == "web" and row["standby"]["copies"] and row["trouble"]
            for row in self.b.ok("policy", "show", "site-a")["covers"]), 150)
        self.b.ctl("policy", "run", "site-a", "--test")
        eventually("the copy is tested all the same", lambda: any(
            row["test"] for row in self.b.ok("policy", "show", "site-a")["covers"]))
        code, answer = self.b.ctl("backup", "restore", "--all", "--cluster", self.a.id, "--others-are-off")
        self.assertNotEqual(code, 0)
        self.assertIn("big has no copy", json.dumps(answer))
        self.b.ok("wait", "vm", "web", "--for=running")

    @full
    def test_a_restore_of_its_own_backup_downloads_nothing(self):
        self.a = self.b = self.site("a")
        self.add_counter(self.a, "web", "--pool", "ssd")
        self.a.stop("web")
        self.back_up_to_target(self.a)
        self.a.ok("policy", "create", "near", "--do", "follow", "--from", self.target, *never())
        self.a.ok("policy", "run", "near", "--wait")
        self.restic.hold("download")
        self.a.ok("backup", "restore", "--vm", "web", "--as", "again", "--stopped", timeout=60)
        self.assertEqual(digest_of(self.a.replica("again")), digest_of(self.a.replica("web")))

    @full
    @released.needs("69aca02")
    def test_the_backups_of_0_9_0_are_fetched_in_full(self):
        self.a, self.b = self.site("a", program=released.program("69aca02")), self.site("b")
        self.add_counter(self.a, "web")
        self.back_up_to_target(self.a)
        self.follow(self.b, self.a)
        for flags in ((), ("--full",), ()):
            row = self.refresh(*flags)
        self.assertIn("0.9.0", row["standby"]["note"])


if __name__ == "__main__":
    main()

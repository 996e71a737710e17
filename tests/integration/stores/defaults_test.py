#!/usr/bin/env python3
"""Tests that backups are safe without any flag: what they cover, which one a restore uses, a target beside the disks,
and others that work on the target at the same time.
"""
import getpass
import os
import re
import shutil
import tempfile
import time

from backed_up import BackedUp  # adds lib/ to sys.path
import restic
import target_servers
from harness import BACKGROUND_TIMEOUT, TIMEOUT, eventually, full, main

MIB = 1 << 20
# Passes on the first bytes of the first download of a disk, and the rest once `go` exists.
SLOW_DOWNLOAD = """#!/bin/bash
[[ " $* " == *" dump "*" disk "* && ! -e {directory}/go ]] || exec {inner} "$@"
set -o pipefail
{inner} "$@" | {{
  dd bs=4k count=1 status=none; touch {directory}/begun
  until [ -e {directory}/go ]; do sleep 0.1; done; cat
}}
"""


def time_of(run):
    return time.strftime("%FT%TZ", time.gmtime(run["taken_ms"] // 1000))


class Defaults(BackedUp):
    def of_all(self, *flags, name="nightly", **more):
        return "policy", "create", name, "--all", "--cluster-state", "off", *self.policy(*flags, **more)[5:]

    def start_and_stop(self, cluster, vm="web"):
        cluster.ok("vm", "start", vm)
        cluster.ok("wait", "vm", vm, "--for=running", timeout=TIMEOUT)
        cluster.ok("vm", "stop", vm, "--force")
        cluster.ok("wait", "vm", vm, "--for=stopped", timeout=TIMEOUT)

    def file_of(self, cluster, name):
        return cluster[0].data / "disks" / cluster.ok("disk", "show", name)["id"] / "data"

    def overwrite(self, cluster, name, offset, size):
        """Stands in for the guest. A disk with one replica is read in full by each backup."""
        with open(self.file_of(cluster, name), "r+b") as file:
            os.pwrite(file.fileno(), self.random.randbytes(size), offset)
        return self.file_of(cluster, name).read_bytes()

    def assert_restores(self, cluster, content, *flags, of="web"):
        cluster.ok("backup", "restore", "--vm", of, "--disk", of, "--as", "back", *flags, timeout=BACKGROUND_TIMEOUT)
        self.assertTrue(self.file_of(cluster, "back").read_bytes() == content, "the restored disk differs")
        cluster.ok("disk", "delete", "back", "--yes")

    def choices(self, cluster, *words):
        """Returns the refusal of a command, and the times that it offers."""
        code, answer = cluster.ctl(*words)
        self.assertNotEqual(code, 0, answer)
        return answer["error"]["message"], re.findall(r"--taken (\S+Z)", answer["error"]["hint"])


class Coverage(Defaults):
    def test_all_includes_detached_disks_and_a_disk_is_left_out_only_on_purpose(self):
        cluster = self.stopped()
        for name in ("archive", "scratch"):
            cluster.ok("disk", "create", name, "--size", "1M")
            cluster.ok("disk", "attach", name, "web")
        self.start_and_stop(cluster)
        cluster.ok("disk", "detach", "archive")
        archive = self.overwrite(cluster, "archive", 4096, 8192)
        self.assertFalse(cluster.ok("disk", "set", "scratch", "--backup", "off")["backup"])
        cluster.ok(*self.of_all())
        cluster.ok("policy", "run", "nightly", "--wait", timeout=BACKGROUND_TIMEOUT)
        self.assert_restores(cluster, archive, of="archive")

        listed = cluster.ok("backup", "list", "web")
        self.assertEqual([b["omitted_disks"] for b in listed["backups"]], [["scratch"]])
        self.assertIn("disk scratch had --backup off", listed["notes"][0])
        with restic.unpacked(self.target / listed["backups"][0]["store"]["path"]) as directory:
            self.assertEqual([file.name for file in directory.glob("*.raw")], ["disk.raw"])
        _, answer = cluster.ctl("backup", "restore", "--vm", "web", "--as", "copy", "--stopped")
        self.assertIn("disk scratch is not restored, because it had --backup off", answer["warnings"][0])
        self.assertEqual(len(answer["result"]["disks"]), 1)
        self.start_and_stop(cluster, "copy")
        self.assertIn("does not contain disk 'scratch'",
                      self.refusal(cluster, "backup", "restore", "--vm", "web", "--replace"))

        cluster.ok("disk", "set", "scratch", "--backup", "on")
        scratch = self.overwrite(cluster, "scratch", 0, 4096)
        with restic.unpacked(self.target / self.back_up(cluster)["path"]) as directory:
            self.assertEqual((directory / "disk-scratch.raw").read_bytes(), scratch)

    def test_a_stack_settles_on_the_defaults_and_on_their_exceptions(self):
        cluster = self.start("--stopped")
        file = self.directory / "stack.yaml"

        def applied(policy, disk=""):
            file.write_text(f"stack: s\ndisks:\n  d: {{size: 1M{disk}}}\npolicies:\n  p: {{to: {self.target}, secrets: "
                            f"RESTIC_PASSWORD={restic.PASSPHRASE}, test: off, cluster_state: off, {policy}}}\n")
            cluster.ok("apply", str(file))
            self.assertEqual(cluster.ok("diff", str(file))["changes"], [])
            shown = cluster.ok("policy", "show", "p")
            return shown["unattached_disks"], shown["keep"], cluster.ok("disk", "show", "d")["backup"]

        self.assertEqual(applied("all: true", ", backup: off"), (True, "7d,4w,6m", False))
        self.assertEqual(applied("vm: other, every: 12h"), (False, "24,7d,4w,6m", True))
        self.assertEqual(applied("all: true, unattached_disks: off"), (False, "7d,4w,6m", True))
        self.assertEqual(applied("all: true"), (True, "7d,4w,6m", True))

    def test_a_target_beside_the_disks_is_a_problem_until_it_is_accepted(self):
        cluster = self.stopped()

        def problems():
            return [one["text"] for one in cluster.ok("problem", "list")["problems"] if one["kind"] == "backup.local"]

        def states():
            return (cluster.ok("policy", "show", "nightly")["covers"][0]["state"],
                    cluster.ok("backup", "list", "web")["backups"][-1]["local"])

        self.assertIn("is a mount missing?", cluster.ok(*self.of_all(local=()))["warnings"][0])
        self.assertIn(str(self.target), eventually("it is a problem before the first backup", problems)[0])
        self.assertTrue(self.back_up(cluster)["local"])
        self.assertEqual((states(), len(problems())), (("local", True), 1))
        cluster.ok("policy", "set", "nightly", "--local-target", "on")
        eventually("it is accepted", lambda: not problems() and states() == ("good", False))

        elsewhere = self.enterContext(tempfile.TemporaryDirectory(dir="/dev/shm", prefix="blixard-test."))
        if os.stat(elsewhere).st_dev != os.stat(self.target).st_dev:
            moved = cluster.ok("policy", "set", "nightly", "--to", elsewhere, "--secrets", str(self.restic.secrets))
            self.assertEqual((moved["local_target"], moved["warnings"]), (False, []))
            self.back_up(cluster)
            self.assertEqual((states(), problems()), (("good", False), []))


class Choice(Defaults):
    def test_a_bad_backup_is_restored_only_by_name_and_does_not_hold_up_a_site(self):
        cluster = self.stopped()
        cluster.ok("vm", "create", "db", "--image", "counter", "--memory", "32M", "--stopped")
        cluster.ok(*self.of_all())
        cluster.ok("backup", "run", "db")
        old, sound = self.file_of(cluster, "web").read_bytes(), self.back_up(cluster)
        eventually("the next backup has another time", lambda: time.time() > sound["taken_ms"] // 1000 + 1)
        new, bad = self.overwrite(cluster, "web", 4096, 512), self.back_up(cluster)
        restic.run_restic(self.target / bad["path"], "tag", "--add", "unequal", "--tag", f"taken={bad['taken_ms']}")

        for words in (("restore", "--vm", "web", "--replace"), ("restore", "--vm", "web", "--as", "x", "--dry-run"),
                      ("files", "web"), ("attach", "web")):
            message, times = self.choices(cluster, "backup", *words)
            self.assertIn("taken from damaged replicas", message)
            self.assertEqual(times, [time_of(sound), time_of(bad)])
        self.assert_restores(cluster, old, "--taken", time_of(sound))
        self.assert_restores(cluster, new, "--taken", time_of(bad))

        for vm in ("web", "db"):
            cluster.ok("vm", "delete", vm, "--now", "--force", "--wait")
        code, answer = cluster.ctl("backup", "restore", "--all")
        self.assertNotEqual(code, 0)
        self.assertIn(f"--taken {time_of(sound)}", str(answer))
        self.assertEqual([vm["name"] for vm in cluster.ok("vm", "list")["vms"]], ["db"])

    def test_an_older_backup_is_not_restored_because_the_newest_cannot_be_listed(self):
        cluster = self.stopped()
        cluster.ok(*self.of_all())
        old, first = self.file_of(cluster, "web").read_bytes(), self.back_up(cluster)
        snapshots = self.target / first["path"] / "snapshots"
        eventually("the next backup has another time", lambda: time.time() > first["taken_ms"] // 1000 + 1)
        self.overwrite(cluster, "web", 4096, 512)
        before = set(snapshots.iterdir())
        self.back_up(cluster)
        (newest,) = set(snapshots.iterdir()) - before
        newest.chmod(0o600)
        newest.write_bytes(newest.read_bytes()[::-1])
        message, times = self.choices(cluster, "backup", "restore", "--vm", "web", "--replace")
        self.assertIn("there may be a newer backup", message)
        self.assertEqual(times, [time_of(first)])
        self.assert_restores(cluster, old, "--taken", time_of(first))

    def test_an_older_backup_is_not_restored_because_a_target_is_missing(self):
        cluster = self.stopped()
        second = self.directory / "second"
        second.mkdir()
        cluster.ok(*self.of_all())
        old, first = self.file_of(cluster, "web").read_bytes(), self.back_up(cluster)
        new = self.overwrite(cluster, "web", 4096, 512)
        cluster.ok(*self.of_all(name="offsite", to=second))
        cluster.ok("backup", "run", "web", "--policy", "offsite")
        unmounted = second.rename(self.directory / "unmounted")
        message, times = self.choices(cluster, "backup", "restore", "--vm", "web", "--replace")
        self.assertIn(f"the target {second} is empty, or not mounted", message)
        self.assertEqual(times, [time_of(first)])
        self.assert_restores(cluster, old, "--taken", time_of(first))
        self.assert_restores(cluster, old, "--from", str(self.target))
        unmounted.rename(second)
        foreign = self.directory / "foreign"
        foreign.mkdir()
        cluster.ok(*self.of_all("--tenant", "shop", name="shop", to=foreign))
        shutil.rmtree(foreign)
        self.assert_restores(cluster, new)

    @full
    def test_a_lost_disk_that_was_left_out_does_not_hold_up_a_rescue(self):
        cluster = self.stopped()
        cluster.ok("disk", "create", "scratch", "--size", "1M")
        cluster.ok("disk", "attach", "scratch", "web")
        cluster.ok("disk", "set", "scratch", "--backup", "off")
        self.start_and_stop(cluster)
        cluster.ok(*self.of_all())
        content = self.overwrite(cluster, "web", 4096, 512)
        self.back_up(cluster)
        for name in ("web", "scratch"):
            self.file_of(cluster, name).unlink()
        cluster.ok("vm", "start", "web")
        eventually("the loss is known", lambda: "--accept-loss" in str(cluster.ok("vm", "show", "web")))
        cluster.ok("backup", "restore", "--vm", "web", "--replace", "--accept-loss", timeout=BACKGROUND_TIMEOUT)
        self.start_and_stop(cluster)
        self.assertEqual(self.file_of(cluster, "web").read_bytes()[4096:], content[4096:])
        self.assertEqual(self.file_of(cluster, "scratch").read_bytes(), bytes(MIB))


class Prunes(Defaults):
    def begin_slow_restore(self, changed_mib, of_mib):
        """Takes two backups that share packs, and begins to restore the second. Returns that work, and the content."""
        slow = self.directory / "slow"
        slow.mkdir()
        (slow / "restic").write_text(SLOW_DOWNLOAD.format(directory=slow, inner=self.restic.directory / "restic"))
        (slow / "restic").chmod(0o755)
        self.restic.env["PATH"] = f"{slow}:{self.restic.env['PATH']}"
        self.nodes = self.stopped(self.random.randbytes(of_mib * MIB))
        self.nodes.ok(*self.of_all("--keep", "9"))
        self.back_up(self.nodes)
        for at in range(1, of_mib - changed_mib, 2 * changed_mib):
            content = self.overwrite(self.nodes, "web", at * MIB, changed_mib * MIB)
        self.store = self.target / self.back_up(self.nodes)["path"]
        restore = self.background.submit(self.assert_restores, self.nodes, content)
        eventually("the download has begun", (slow / "begun").exists, BACKGROUND_TIMEOUT)
        return lambda: ((slow / "go").touch(), restore.result())

    def test_a_run_deletes_nothing_while_a_backup_is_being_restored(self):
        finish = self.begin_slow_restore(1, 4)
        self.nodes.ok("policy", "set", "nightly", "--keep", "1")
        run = self.back_up(self.nodes)
        self.assertEqual((run["deleted"], run["warning"]), (0, ""))
        finish()
        self.assertEqual(self.back_up(self.nodes)["deleted"], 3)

    @full
    def test_a_restore_continues_after_somebody_else_has_pruned(self):
        finish = self.begin_slow_restore(4, 96)
        packs = set(self.store.glob("data/*/*"))
        restic.run_restic(self.store, "forget", self.nodes.ok("backup", "list", "web")["backups"][0]["id"])
        restic.run_restic(self.store, "prune", "--max-unused", "0")
        self.assertGreater(len(packs - set(self.store.glob("data/*/*"))), 2, "the prune has moved no data")
        finish()
        self.assertEqual([good for _, good in self.listed(self.nodes)], [True])


class FirstContact(Defaults):
    def setUp(self):
        super().setUp()
        self.restic.env = {}  # the wrapper gives all repositories the same key

    def check_race(self, url, secrets, directory, policies=("a", "b")):
        clusters = [self.start("--stopped") for _ in range(2)]
        creations = [self.background.submit(cluster.ok, *self.of_all(name=name, to=url, secrets=secrets),
                                            timeout=BACKGROUND_TIMEOUT)
                     for name in policies for cluster in clusters]
        for one in creations:
            one.result()
        self.assertEqual([one.name for one in (directory / "clusters").iterdir()], ["catalog"])
        restic.run_restic(directory / "clusters/catalog", "check")
        for cluster in clusters:
            self.assertEqual(cluster.ok("backup", "list")["stores"], [])
        return clusters

    def test_two_clusters_share_a_new_directory_and_one_with_two_keys_names_its_cure(self):
        cluster, _ = self.check_race(self.target, None, self.target)
        keys = self.target / "clusters/catalog/keys"
        (right,) = keys.iterdir()
        aside = right.rename(self.directory / right.name)
        (wrong,) = (self.restic.directory / "empty/keys").iterdir()
        shutil.copy(wrong, keys)
        _, answer = cluster.ctl("backup", "list")
        self.assertIn("does not open its catalog", answer["error"]["message"])
        self.assertIn("clusters/catalog/keys: move them away", answer["error"]["hint"])
        self.assertIn("clusters/catalog/keys", self.refusal(cluster, "backup", "run", "web", "--policy", "a"))
        (keys / wrong.name).unlink()
        aside.rename(right)
        cluster.ok("backup", "list")

    def with_secrets(self, *parts):
        file = self.directory / "secrets"
        file.write_text(self.restic.secrets.read_text() + "".join(parts))
        return file

    @full
    def test_two_clusters_share_a_new_sftp_target(self):
        _, port, private, public = target_servers.sftp(self)
        self.check_race(f"sftp://{getpass.getuser()}@127.0.0.1:{port}{self.target}",
                        self.with_secrets(private["client"], "127.0.0.1 " + public["host"]), self.target)

    @full
    def test_two_clusters_share_a_new_bucket_with_more_policies_than_a_node_handles_at_once(self):
        (self.target / "bucket").mkdir()
        _, port, trusted = target_servers.s3(self, self.target, "its-key,its-secret")
        secrets = self.with_secrets("AWS_ACCESS_KEY_ID=its-key\nAWS_SECRET_ACCESS_KEY=its-secret\n", trusted)
        self.check_race(f"s3://127.0.0.1:{port}/bucket", secrets, self.target / "bucket", "abcde")


if __name__ == "__main__":
    main()

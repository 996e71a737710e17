#!/usr/bin/env python3
"""Tests backups to a directory: their content, and the outcome of a run when the target, restic or a node fails."""
import json
import os
import pathlib
import re
import shutil
import signal
import socket
import subprocess

from backed_up import BackedUp  # adds lib/ to sys.path
import counting_disk
import disk
import restic
from harness import TIMEOUT, eventually, full, is_alive, main, run


class Stores(BackedUp):
    def wait_for_count(self, cluster, beyond=0):
        def last_number():
            code, answer = cluster.ctl("vm", "logs", "web", "-n", "100000")
            last = max(counting_disk.printed_numbers(answer["result"]["lines"]), default=0) if code == 0 else 0
            return last > beyond and last

        return eventually("the guest counts", last_number)

    def largest_pack(self, store):
        return max((self.target / store / "data").glob("*/*"), key=lambda pack: pack.stat().st_size)

    def test_a_backup_has_all_disks_of_a_running_vm_and_is_readable_without_blixard(self):
        cluster = self.start("--stopped")
        cluster.ok("disk", "create", "data", "--size", "64M")
        cluster.ok("disk", "attach", "data", "web")
        cluster.ok("vm", "start", "web")
        cluster.ok(*self.policy("--keep", "1"))
        before = self.wait_for_count(cluster, 3)
        self.restic.hold("backup")
        running = self.background.submit(self.back_up, cluster)
        process = pathlib.Path(f"/proc/{self.restic.held()}")
        shown = [(process / part).read_text() for part in ("cmdline", "environ")]
        self.assertEqual([t["kind"] for t in cluster.ok("task", "list")["tasks"]], ["backup"])
        self.restic.release()
        first = running.result()
        self.assertRegex(first["path"], r"^default/web\.[0-9a-f]{8}$")

        with restic.unpacked(self.target / first["path"]) as out:
            self.assertLessEqual(before, counting_disk.stored_count((out / "disk.raw").read_bytes()))
            self.assertEqual((out / "disk-data.raw").stat().st_size, 64 << 20)
            shown.append((out / "manifest.json").read_text())

        cluster.ok("policy", "run", "nightly")  # also backs up the cluster state
        self.wait_for_state_backup(cluster)
        eventually("the policy has run", lambda: cluster.ok("policy", "show", "nightly")["counts"]["owed"] == 0)
        stores = cluster.ok("backup", "list")["stores"]
        self.assertEqual([(s["vm"], s["ours"]) for s in stores], [("", True), ("web", True)])
        ((second, good),) = self.listed(cluster)
        self.assertTrue(good and second > first["taken_ms"])
        state = restic.run_restic(self.target / stores[0]["path"], "dump", "latest", "cluster.backup")
        out = self.directory
        (out / "state").write_bytes(state)
        code, _, err = run("restore", str(out / "state"), "--data-dir", str(out / "node"), "--others-are-off")
        self.assertEqual(code, 0, err)

        shown += [cluster[0].log(), state.decode("latin-1")]
        for words in ("event list", "policy list", "policy show nightly", "vm show web", "backup list web", "metrics"):
            shown.append(json.dumps(cluster.ok(*words.split())))
        self.assertEqual([text for text in shown if restic.PASSPHRASE in text], [])

    @full
    def test_two_clusters_share_a_target_and_each_deletes_its_own(self):
        one, other = self.stopped(), self.stopped()
        self.assertIn("does not exist", self.refusal(one, *self.policy(to=self.target / "typo")))
        one.ok(*self.policy())
        wrong = self.directory / "wrong"
        wrong.write_text("RESTIC_PASSWORD=another\n")
        self.assertIn("wrong passphrase for", self.refusal(other, *self.policy(secrets=wrong)))
        ours = self.back_up(one)
        named = ("--from", str(self.target), "--secrets", str(self.restic.secrets))
        self.assertEqual(self.listed(other, *named), [(ours["taken_ms"], True)])
        other.ok(*self.policy())
        theirs = self.back_up(other)
        self.assertNotEqual(ours["path"], theirs["path"])

        delete = ("backup", "delete", "web", "--all", "--yes")
        self.assertIn("the newest good backup is kept", self.refusal(one, *delete))
        one.ok("vm", "delete", "web", "--now")
        one.ok("policy", "delete", "nightly")
        self.assertEqual(len(self.listed(one)), 2)
        self.assertEqual([b["taken_ms"] for b in one.ok(*delete)["backups"]], [ours["taken_ms"]])
        (event,) = eventually("the event is recorded",
                              lambda: one.ok("event", "list", "--kind", "backup.delete")["events"])
        self.assertIn(f"was deleted from {self.target}", event["text"])
        self.assertEqual([f for f in (self.target / ours["path"] / "data").rglob("*") if f.is_file()], [])
        self.assertEqual([s["path"] for s in other.ok("backup", "list")["stores"]], [theirs["path"]])

    @full
    def test_a_full_read_only_or_unmounted_target_is_reported_and_loses_nothing(self):
        self.target = disk.mount(self, "16m")
        cluster = self.stopped()
        cluster.ok(*self.policy())
        kept = [(self.back_up(cluster)["taken_ms"], True)]

        ballast = disk.fill(self.target)
        self.assertIn(f"the target {self.target} is full", self.refusal(cluster))
        self.assertEqual(self.listed(cluster), kept)
        ballast.unlink()

        subprocess.run(["mount", "-o", "remount,ro", self.target], check=True)
        self.assertIn(f"the target {self.target} is read-only", self.refusal(cluster))
        self.assertEqual(self.listed(cluster), kept)
        subprocess.run(["mount", "-o", "remount,rw", self.target], check=True)

        subprocess.run(["mount", "-t", "tmpfs", "tmpfs", self.target], check=True)  # looks like an empty mount point
        try:
            self.assertIn("is empty, or not mounted", self.refusal(cluster))
            self.assertEqual(list(self.target.iterdir()), [])
        finally:
            subprocess.run(["umount", self.target], check=True)
        self.assertEqual(self.back_up(cluster)["warning"], "")

    @full
    def test_the_commands_in_the_error_for_a_full_target_make_room(self):
        self.target = disk.mount(self, "22m")
        cluster = self.stopped(more=bytes(7 << 20))
        cluster.ok(*self.policy("--keep", "7", "--cluster-state", "off"))
        (data,) = cluster[0].data.glob("disks/*/data")
        for count in range(4):
            with open(data, "r+b") as file:
                file.seek(-(6 << 20), os.SEEK_END)
                file.write(self.random.randbytes(6 << 20))
            if count < 3:
                self.back_up(cluster)
        hinted = re.findall("`(.*?)`", self.refusal(cluster))
        self.assertEqual(hinted, ["policy set nightly --keep 1", "policy run nightly"])
        for command in hinted:
            cluster.ok(*command.split())
        eventually("the backup is good", lambda: cluster.ok("policy", "show", "nightly")["counts"]["good"], 4 * TIMEOUT)
        self.assertEqual(len(self.listed(cluster)), 1)
        self.assertIn("3 of its backups were deleted",
                      cluster.ok("event", "list", "--kind", "backup.delete")["events"][0]["text"])

    def test_a_vm_that_never_started_is_backed_up_and_an_emptied_target_can_start_over(self):
        cluster = self.start("--stopped")
        for_shell = self.directory / "for-shell"
        for_shell.write_text("RESTIC_PASSWORD=$(cat passphrase)\n")
        self.assertIn("shell syntax", self.refusal(cluster, *self.policy(secrets=for_shell)))
        self.assertEqual(list(self.target.iterdir()), [])
        cluster.ok(*self.policy())
        shutil.rmtree(self.target / "clusters")
        (hinted,) = re.findall("`(.*?)`", self.refusal(cluster))
        cluster.ok(*hinted.split())
        stored = restic.disk_in(self.target / self.back_up(cluster)["path"])
        self.assertIn(counting_disk.image()[:512], stored)

    @full
    def test_a_server_that_never_responds_is_reported(self):
        cluster = self.cluster(1)
        secrets = self.directory / "s3-secrets"
        secrets.write_text("RESTIC_PASSWORD=hush\nAWS_ACCESS_KEY_ID=test\nAWS_SECRET_ACCESS_KEY=test\n")
        with socket.create_server(("127.0.0.1", 0)) as silent:
            to = f"s3+http://127.0.0.1:{silent.getsockname()[1]}/bucket"
            self.assertIn("it does not respond", self.refusal(cluster, *self.policy(to=to, secrets=secrets)))

    @full
    def test_a_store_with_lost_or_corrupt_data_is_replaced_by_a_new_one(self):
        data = self.random.randbytes(1 << 20)
        cluster = self.stopped(more=data)
        cluster.ok(*self.policy())
        first = self.back_up(cluster)["path"]
        # Delete a pack, as `prune` does while a writer holds no lock. The next `restic backup` still exits with 0.
        self.largest_pack(first).unlink()
        second = self.back_up(cluster)
        self.assertEqual(second["path"], first + "-2")
        self.assertIn("is damaged", second["warning"])
        self.assertIn(data[-4096:], restic.disk_in(self.target / second["path"]))
        third = self.back_up(cluster)
        self.assertEqual((third["path"], third["warning"]), (second["path"], ""))
        self.assertLess(third["added_bytes"], 10_000)

        pack = self.largest_pack(third["path"])
        content = bytearray(pack.read_bytes())
        content[len(content) // 2] ^= 1
        pack.chmod(0o600)
        pack.write_bytes(content)
        self.restic.read_all()
        fourth = self.back_up(cluster)
        self.assertEqual(fourth["path"], first + "-3")
        self.assertIn("is damaged", fourth["warning"])

    def test_no_backup_builds_on_one_that_a_test_could_not_read(self):
        data = self.random.randbytes(1 << 20)
        cluster = self.stopped(more=data)
        cluster.ok(*self.policy("--cluster-state", "off", "--keep", "1"))
        first = self.back_up(cluster)["path"]
        pack = self.largest_pack(first)
        pack.chmod(0o600)
        with open(pack, "r+b") as file:
            file.seek(200_000)
            file.write(b"rotten")

        def states():
            return [(b["good"], b["damaged"]) for b in cluster.ok("backup", "list", "web")["backups"]]

        self.assertEqual(states(), [(True, False)])
        self.assertIn("damaged", self.refusal(cluster, "backup", "test", "web"))
        self.assertEqual(states(), [(False, True)])
        second = self.back_up(cluster)
        self.assertEqual((second["path"], second["deleted"]), (first + "-2", 0))
        self.assertEqual(restic.disk_in(self.target / second["path"])[-len(data):], data)
        cluster.ok("vm", "delete", "web", "--now")
        self.assertEqual(states(), [(False, True), (False, True), (True, False)], "the second is the failed attempt")

    @full
    def test_an_unchanged_disk_is_not_read_again_unless_its_store_has_lost_track_of_it(self):
        data = self.random.randbytes(1 << 20)
        cluster = self.stopped(more=data)
        cluster.ok(*self.policy("--keep", "1"))
        store = self.target / self.back_up(cluster)["path"]

        def newest():
            (snapshot,) = json.loads(restic.run_restic(store, "snapshots", "--json", "--tag", "good"))
            return "parent" in snapshot, restic.disk_in(store, snapshot["id"])

        _, first = newest()
        self.assertIn(data[-4096:], first)
        for _ in range(2):  # by the second run, the backup that read the disk has been deleted
            self.back_up(cluster)
            self.assertEqual(newest(), (True, first))
        self.largest_pack(store).unlink()
        restic.run_restic(store, "rebuild-index")
        store = self.target / self.back_up(cluster)["path"]
        self.assertEqual(newest(), (False, first))

    @full
    def test_a_hung_run_stops_at_its_time_limit_and_a_run_survives_the_deletion_of_its_vm(self):
        cluster = self.stopped()
        cluster.ok(*self.policy("--time-limit", "1s"))
        self.restic.hold("snapshots")
        self.assertIn("it was aborted at its time limit of 1s", self.refusal(cluster))
        self.restic.release()
        cluster.ok("policy", "set", "nightly", "--time-limit", "1h")
        self.assertEqual(cluster.ok("policy", "show", "nightly")["time_limit_seconds"], 3600)

        self.restic.hold("backup")
        running = self.background.submit(cluster.ctl, "backup", "run", "web")
        self.restic.held()
        cluster.ok("vm", "delete", "web", "--now")
        cluster.ok("wait", "vm", "web", "--for", "deleted")
        self.restic.release()
        running.result()
        eventually("the event is recorded", lambda: cluster.ok("event", "list", "--kind", "backup.done")["events"])
        self.assertEqual([good for _, good in self.listed(cluster)], [True])

    @full
    def test_restic_and_its_node_may_be_killed_at_each_step(self):
        cluster = self.stopped()
        cluster.ok(*self.policy("--keep", "1"))
        for step in ("snapshots", "init", "backup", "check", "tag"):
            self.restic.hold(step)
            running = self.background.submit(self.refusal, cluster)
            os.kill(self.restic.held(), signal.SIGKILL)
            self.assertIn("restic was killed", running.result(), step)
            self.restic.release()
        self.assertEqual([good for _, good in self.listed(cluster)], [False, False])

        self.restic.hold("forget")
        running = self.background.submit(cluster.ctl, "backup", "run", "web")
        pid = self.restic.held()
        cluster[0].kill()
        eventually("restic dies with its node", lambda: not is_alive(pid))
        self.restic.release()
        self.assertTrue((cluster[0].data / "backup").exists())
        cluster[0].start()
        eventually("the files are deleted", lambda: not (cluster[0].data / "backup").exists())
        cluster.wait_ready()
        running.result()

        (store,) = self.target.glob("default/*")
        with subprocess.Popen([restic.PROGRAM, "--no-cache", "-q", "-r", store, "backup", "--stdin"],
                              stdin=subprocess.PIPE, env={"RESTIC_PASSWORD": restic.PASSPHRASE}) as writer:
            eventually("the other restic holds its lock",
                       lambda: [f for f in (store / "locks").iterdir() if "tmp" not in f.name])
            self.assertIn("another restic is working", self.refusal(cluster))
            writer.kill()
        last = self.back_up(cluster)
        self.assertEqual(self.listed(cluster), [(last["taken_ms"], True)])

    @full
    def test_a_run_outlives_the_leader_but_not_the_lease_of_its_node(self):
        cluster = self.start("--node", "2", nodes=3)
        cluster.ok(*self.policy("--cluster-state", "off"))
        self.wait_for_count(cluster)
        node, others = cluster[1], [cluster[0], cluster[2]]
        self.restic.hold("check")
        running = self.background.submit(self.back_up, node)
        self.restic.held()
        leader = next((n for n in others if n is cluster.leader()), others[0])
        leader.kill()
        cluster.leader()
        self.restic.release()
        kept = running.result()["taken_ms"]

        self.restic.hold("check")
        node.ok("policy", "run", "nightly")
        pid = self.restic.held()
        next(n for n in others if n is not leader).kill()
        eventually("restic is killed", lambda: not is_alive(pid))
        self.assertEqual([b for b in self.listed(node) if b[1]], [(kept, True)])

    @full
    def test_another_node_takes_over_from_one_that_hangs_past_its_lease(self):
        cluster = self.start("--node", "2", nodes=3)
        node, other = cluster[1], cluster[0]
        cluster.ok("wait", "vm", "web", "--for=running", timeout=TIMEOUT)
        eventually("the disk has two in-sync replicas",
                   lambda: [c["state"] for c in cluster.ok("disk", "show", "web")["copies"]] == ["sync"] * 2)
        cluster.ok("vm", "stop", "web", "--force")
        cluster.ok("wait", "vm", "web", "--for=stopped", timeout=TIMEOUT)
        cluster.ok(*self.policy("--cluster-state", "off"))
        self.restic.hold("tag")
        other.ok("policy", "run", "nightly")
        pid = self.restic.held()
        node.suspend()
        try:
            eventually("another node has reached the same step", lambda: self.restic.held() != pid)
            eventually("the first restic was killed when the lease expired", lambda: not is_alive(pid))
        finally:
            node.resume()
        self.restic.release()
        good_ms = eventually("the VM has a good backup",
                             lambda: cluster.ok("vm", "show", "web")["policies"][0]["good_ms"])
        self.assertEqual(self.listed(other), [(good_ms, True)])


if __name__ == "__main__":
    main()

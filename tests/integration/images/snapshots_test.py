#!/usr/bin/env python3
"""Tests capturing a running guest's disk as a snapshot, as a clone, and as a backup file."""
import contextlib
import hashlib
import io
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tarfile
import tempfile
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import counting_disk  # noqa: E402
from api import Api  # noqa: E402
from harness import BIN, TIMEOUT, Case, environment, eventually, full, main, run  # noqa: E402
from partition import Link  # noqa: E402

SMALL = ("--memory", "32M", "--vcpus", "1")


def setUpModule():
    if shutil.which("qemu-system-x86_64") is None:
        raise unittest.SkipTest("qemu-system-x86_64 is not installed")


class Snapshots(Case):
    def start(self, nodes):
        cluster = self.cluster(nodes, "--backend", "qemu", "--disk", "10G", "--memory", "4G")
        disk = self.directory / "disk.raw"
        disk.write_bytes(counting_disk.image())
        cluster[0].ok("image", "add", "counter", str(disk))
        cluster.ok("vm", "create", "web", "--image", "counter", *SMALL)
        return cluster

    def large(self):
        """Returns a cluster whose VM has more data than a stalled client can transfer."""
        disk = self.directory / "large.raw"
        disk.write_bytes(counting_disk.image() + os.urandom(64 << 20))
        cluster = self.cluster(1, "--backend", "qemu", "--disk", "10G", "--memory", "4G")
        cluster.ok("image", "add", "large", str(disk))
        cluster.ok("vm", "create", "web", "--image", "large", *SMALL)
        self.wait_for_count(cluster, "web")
        return cluster

    def printed(self, cluster, name):
        code, answer = cluster.ctl("vm", "logs", name, "-n", "100000")
        return counting_disk.printed_numbers(answer["result"]["lines"]) if code == 0 else []

    def wait_for_count(self, cluster, name, beyond=0):
        return eventually(
            lambda: f"{name} counts: {cluster.ctl('vm', 'show', name)}",
            lambda: max(self.printed(cluster, name), default=0) > beyond and self.printed(cluster, name),
        )

    def wait_until_in_sync(self, cluster, name):
        eventually(
            lambda: f"both replicas are in sync: {cluster.ok('vm', 'show', name)}",
            lambda: [c["state"] for c in cluster.ok("vm", "show", name)["disks"][0]["copies"]]
            == ["sync", "sync"],
        )

    def refused(self, cluster, *words):
        code, answer = cluster.ctl(*words)
        self.assertNotEqual(code, 0, answer)
        return answer["error"]

    def client(self, address, *words):
        client = subprocess.Popen(
            [BIN, "ctl", "--connect", address, "--timeout", str(TIMEOUT), *words],
            env=environment(), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
        )  # fmt: skip
        self.addCleanup(client.wait)
        self.addCleanup(client.kill)
        return client

    def stalled_client(self, node, files, *words):
        """Returns a client and its link, which is cut in the middle of a transfer of `files` in the node's images."""
        link = Link()
        self.addCleanup(link.close)
        link.target, link.bytes_left = node.address, 8 << 20
        client = self.client(link.address, *words)
        eventually("the transfer has stalled",
                   lambda: not link.is_open.is_set() and list((node.data / "images").glob(files)))
        return client, link

    def test_a_snapshot_has_the_guests_writes_and_can_be_cloned_and_restored(self):
        cluster = self.start(2)
        self.wait_until_in_sync(cluster, "web")
        before = self.wait_for_count(cluster, "web", 3)[-1]
        taken = cluster.ok("snapshot", "create", "web", "good")
        after = self.printed(cluster, "web")[-1]
        self.assertEqual((taken["snapshot_of"], taken["files"][0]["disk"]), ("web", ""))
        self.wait_for_count(cluster, "web", after + 3)  # the guest keeps running

        cluster.ok("vm", "create", "clone", "--image", "good", *SMALL)
        first = self.wait_for_count(cluster, "clone")[0]
        self.assertTrue(before < first <= after + 2, (before, first, after))

        cluster.ok("vm", "stop", "web", "--force")
        cluster.ok("wait", "vm", "web", "--for=stopped")
        earlier = self.printed(cluster, "web")
        old = cluster.ok("vm", "show", "web")["disks"][0]["id"]
        cluster.ok("snapshot", "restore", "web", "good")
        cluster.ok("vm", "start", "web")

        def counted_since():
            """Returns the numbers printed since the restore. On another node, the log lacks the earlier ones."""
            numbers = self.printed(cluster, "web")
            return numbers[len(earlier) :] if numbers[: len(earlier)] == earlier else numbers

        again = eventually("the guest counts after the restore", counted_since)
        self.assertIn(first, again)
        self.assertEqual(cluster.ok("vm", "show", "web")["disks"][0]["id"], old, "it was rolled back in place")
        names = [s["name"] for s in cluster.ok("snapshot", "list")["snapshots"] if not s["expires_ms"]]
        self.assertEqual(names, ["good"])
        cluster.ok("snapshot", "delete", "good")  # the clone's disk does not depend on the snapshot
        self.wait_for_count(cluster, "clone", self.printed(cluster, "clone")[-1])

    def test_a_thin_disk_takes_the_time_of_its_data(self):
        """Any step that reads, sends or hashes the holes of these disks would outlast the test's timeouts."""
        cluster = self.cluster(2, "--backend", "qemu", "--disk", "8T", "--memory", "4G")
        disk = self.directory / "thin.raw"
        disk.write_bytes(counting_disk.image())
        os.truncate(disk, min(100 << 30, shutil.disk_usage(self.directory).total))
        self.assertTrue(cluster.ok("image", "add", "thin", str(disk))["files"][0]["sparse_digest"])
        cluster.ok("vm", "create", "web", "--image", "thin", "--disk", "2T", *SMALL)
        self.wait_until_in_sync(cluster, "web")
        before = self.wait_for_count(cluster, "web", 3)[-1]
        cluster.ok("disk", "verify", "web")
        cluster.ok("snapshot", "create", "web@thin")
        eventually("both nodes have the snapshot",
                   lambda: len(cluster.ok("image", "show", "web@thin")["files"][0]["nodes"]) == 2)
        cluster.ok("vm", "create", "clone", "--image", "web@thin", *SMALL)
        self.assertGreater(self.wait_for_count(cluster, "clone")[0], before)
        _, refused = cluster.ctl("backup", "create", "web", str(self.directory / "missing/web.qcow2"))
        self.assertEqual(refused["error"]["message"], f"the directory {self.directory}/missing does not exist")
        cluster.ok("backup", "create", "web", str(self.directory / "web.qcow2"))

    def test_a_snapshot_has_the_new_size_of_a_disk_that_has_just_grown(self):
        cluster = self.start(2)

        def attach(disk):
            cluster.ok("disk", "create", disk, "--size", "2M")
            cluster.ok("disk", "attach", disk, "web")
            eventually(f"{disk} is in sync", lambda: [
                c["state"] for c in cluster.ok("disk", "show", disk)["copies"]] == ["sync"] * 2)

        def sizes_in_snapshot(name):
            return [f["disk_bytes"] >> 20 for f in cluster.ok("snapshot", "create", f"web@{name}")["files"][1:]]

        self.wait_until_in_sync(cluster, "web")
        attach("first")
        cluster.ok("disk", "set", "first", "--size", "3M")
        attach("second")
        self.assertEqual(sizes_in_snapshot("attached"), [3, 2])
        cluster.ok("vm", "migrate", "web", "--until-done")
        cluster.ok("disk", "set", "second", "--size", "4M")
        self.assertEqual(sizes_in_snapshot("migrated"), [3, 4])

    def test_a_backup_over_http_is_an_archive_of_the_files_that_the_cli_writes(self):
        cluster = self.start(2)
        cluster.ok("disk", "create", "data", "--size", "16M")
        cluster.ok("vm", "stop", "web", "--force")
        cluster.ok("wait", "vm", "web", "--for=stopped")
        cluster.ok("disk", "attach", "data", "web")
        cluster.ok("vm", "start", "web")
        cluster.ok("wait", "vm", "web")
        before = self.wait_for_count(cluster, "web", 3)[-1]
        api = Api(next(n for n in cluster if n.number != cluster.ok("vm", "show", "web")["node"]).url)
        self.addCleanup(api.close)
        self.assertEqual(api.raw("GET", "/v1/backup/create?vm=nobody").status, 404)
        got = eventually("the backup is downloaded",
                         lambda: (a := api.raw("GET", "/v1/backup/create?vm=web")).status == 200 and a)
        self.assertEqual(got.headers["Content-Disposition"], "attachment; filename=web.tar")
        eventually("no node keeps the snapshot", lambda: not cluster.ok("task", "list")["tasks"])
        subprocess.run(["tar", "-x"], input=got.body, cwd=self.directory, check=True)
        manifest = json.loads((self.directory / "web.qcow2.json").read_text())
        disks = [manifest, *manifest["attached"]]
        self.assertEqual([disk["disk_bytes"] for disk in disks[1:]], [16 << 20])
        for disk in disks:
            subprocess.run(["qemu-img", "check", "-q", self.directory / disk["disk"]], check=True)
            self.assertEqual(hashlib.sha256((self.directory / disk["disk"]).read_bytes()).hexdigest(), disk["sha256"])
        cluster.ok("backup", "restore", str(self.directory / "web.qcow2"), "unpacked", "--stopped")

        def restore(name, body):
            return api.checked("backup/restore", "put", api.raw("PUT", f"/v1/backup/restore?vm={name}", body))
        self.assertEqual(restore("copy", got.body).body["result"]["name"], "copy")
        self.assertGreater(self.wait_for_count(cluster, "copy")[0], before)
        packed = io.BytesIO()
        with tarfile.open(fileobj=packed, mode="w") as archive:
            for name in ("web.qcow2.json", *(disk["disk"] for disk in disks)):
                archive.add(self.directory / name, name)
        self.assertEqual(restore("packed&stopped", packed.getvalue()).status, 200)

        damaged = got.body.replace(counting_disk.image()[:64], bytes(64))
        self.assertIn("sha256", restore("damaged", damaged).body["error"]["message"])
        self.assertIn("not a complete tar archive", restore("cut", got.body[:-2048]).body["error"]["message"])
        eventually("no upload files remain",
                   lambda: not any(list((n.data / "images").glob("upload-*")) for n in cluster))

    def test_a_backup_is_an_ordinary_qcow2_file_and_can_be_restored(self):
        cluster = self.start(1)
        before = self.wait_for_count(cluster, "web", 3)[-1]
        file = self.directory / "web.qcow2"
        cluster.ok("backup", "create", "web", str(file))
        after = self.printed(cluster, "web")[-1]
        subprocess.run(["qemu-img", "check", "-q", file], check=True)
        raw = self.directory / "web.raw"
        subprocess.run(["qemu-img", "convert", "-O", "raw", file, raw], check=True)
        backed_up = counting_disk.stored_count(raw.read_bytes())
        self.assertTrue(before <= backed_up <= after + 2, (before, backed_up, after))
        manifest = json.loads((self.directory / "web.qcow2.json").read_text())
        self.assertEqual((manifest["vm"], manifest["spec"]["memory_bytes"]), ("web", str(32 << 20)))
        self.assertEqual(cluster.ok("snapshot", "list")["snapshots"], [],
                         "the backup's temporary snapshot must be deleted")

        cluster.ok("backup", "restore", str(file), "again")
        self.assertEqual(self.wait_for_count(cluster, "again")[0], backed_up + 1)

    def test_snapshots_and_backups_include_attached_disks(self):
        cluster = self.start(1)
        node = cluster[0]
        other = self.directory / "other.raw"
        other.write_bytes(counting_disk.image(500))
        cluster.ok("image", "add", "other", str(other))
        cluster.ok("vm", "stop", "web", "--force")
        cluster.ok("vm", "create", "data", "--image", "other", "--stopped", *SMALL)
        cluster.ok("vm", "delete", "data", "--keep-disk")
        self.assertEqual(cluster.ctl("image", "delete", "other")[0], 6, "the disk still depends on the image")
        cluster.ok("wait", "vm", "web", "--for=stopped")
        cluster.ok("disk", "attach", "data", "web")
        cluster.ok("vm", "start", "web")
        self.wait_for_count(cluster, "web", max(self.printed(cluster, "web"), default=0) + 2)
        taken = cluster.ok("snapshot", "create", "web@both")
        self.assertEqual([f["disk"] for f in taken["files"]], ["", "data"])
        cluster.ok("vm", "create", "clone", "--image", "web@both", *SMALL)

        def content(disk):
            disk_id = cluster.ok("disk", "show", disk)["id"]
            return counting_disk.stored_count((node.data / "disks" / disk_id / "data").read_bytes())

        cluster.ok("vm", "stop", "web", "--force")
        cluster.ok("wait", "vm", "web", "--for=stopped")
        disk_id = cluster.ok("disk", "show", "data")["id"]
        with open(node.data / "disks" / disk_id / "data", "r+b") as file:
            file.write(counting_disk.image(900))
        self.assertEqual(content("data"), 900)
        self.wait_for_count(cluster, "clone")
        self.assertEqual(content("data-clone"), 500, "the clone must have the snapshot's data")
        cluster.ok("disk", "set", "data", "--size", "3M")
        grown = cluster.ok("snapshot", "create", "web@grown")
        self.assertEqual(grown["files"][1]["disk_bytes"], 3 << 20)
        cluster.ok("snapshot", "restore", "web", "both")
        again = cluster.ok("snapshot", "create", "web@again")
        self.assertEqual(again["files"][0]["sha256"], taken["files"][0]["sha256"])
        cluster.ok("vm", "start", "web")
        cluster.ok("wait", "vm", "web")  # the restored disks get their files when the VM starts
        self.wait_for_count(cluster, "web")
        self.assertEqual(content("data"), 500)

        file = self.directory / "web.qcow2"
        cluster.ok("backup", "create", "web", str(file))
        self.assertEqual(len(list(self.directory.glob("web.data.*.qcow2"))), 1)
        # They are removed once QEMU has closed them, which may be after the client has its answer.
        eventually("the removal of the temporary files", lambda: not list((node.data / "images").glob("*-*")))
        taken = self.refused(cluster, "backup", "restore", str(file))
        self.assertEqual(taken["code"], "already_exists")
        images = len(cluster.ok("image", "list")["images"])
        cluster.ok("disk", "create", "again", "--size", "1M")
        self.refused(cluster, "backup", "restore", str(file), "again")
        self.assertEqual(len(cluster.ok("image", "list")["images"]), images, "the failed restore must leave no image")
        self.assertEqual(cluster.ctl("vm", "show", "again")[0], 3)
        cluster.ok("disk", "delete", "again")
        cluster.ok("disk", "create", "data-again", "--size", "1M")
        cluster.ok("backup", "restore", str(file), "again")
        self.wait_for_count(cluster, "again")
        self.assertEqual(content("data-again-2"), 500)

    def test_a_backup_does_not_undo_a_pause_or_a_resume_that_is_in_progress(self):
        cluster = self.start(2)
        cluster.ok("disk", "create", "more", "--size", "3M")
        cluster.ok("vm", "create", "db", "--image", "counter", "--replicas", "2", "--stopped", *SMALL)
        cluster.ok("disk", "attach", "more", "db")  # a backup of several disks pauses the guest itself
        cluster.ok("vm", "start", "db")
        self.wait_for_count(cluster, "db")
        for turn in range(2):
            cluster.ok("vm", "pause", "db", "--no-wait")
            cluster.ok("backup", "create", "db", str(self.directory / f"paused{turn}.qcow2"))
            cluster.ok("wait", "vm", "db", "--for=paused")
            count = max(self.printed(cluster, "db"))
            cluster.ok("vm", "resume", "db", "--no-wait")
            cluster.ok("backup", "create", "db", str(self.directory / f"resumed{turn}.qcow2"))
            cluster.ok("wait", "vm", "db", "--for=running")
            self.wait_for_count(cluster, "db", count + 1)
        kinds = [event["kind"] for event in cluster.ok("event", "list", "--vm", "db")["events"]]
        self.assertEqual([kind for kind in kinds if kind in ("vm.paused", "vm.resumed")],
                         ["vm.paused", "vm.resumed"] * 2, "neither a start nor a backup is reported as a pause")

    def test_a_stopped_vm_with_a_new_disk_can_be_snapshotted_and_backed_up(self):
        cluster = self.start(1)
        self.wait_for_count(cluster, "web")
        cluster.ok("vm", "stop", "web", "--force")
        cluster.ok("wait", "vm", "web", "--for=stopped")
        cluster.ok("disk", "create", "more", "--size", "3M")
        cluster.ok("disk", "attach", "more", "web")
        taken = cluster.ok("snapshot", "create", "web", "both")
        self.assertEqual([f["disk_bytes"] for f in taken["files"]][1], 3 << 20)
        cluster.ok("backup", "create", "web", str(self.directory / "web.qcow2"))
        new = next(self.directory.glob("web.more.*.qcow2"))
        subprocess.run(["qemu-img", "convert", "-O", "raw", new, self.directory / "more"], check=True)
        self.assertEqual((self.directory / "more").read_bytes(), bytes(3 << 20))

    def test_the_commands_in_the_hints_of_a_rollback_and_a_quota_work(self):
        cluster = self.start(1)
        tenant = ("--tenant", "acme")

        def follow_hint(text):
            cluster.ok(*re.search("`(.*?)`", text)[1].split())

        cluster.ok("vm", "create", "db", "--image", "counter", "--stopped", *SMALL, *tenant)
        cluster.ok("disk", "create", "ledger", "--size", "1M", *tenant)
        cluster.ok("disk", "attach", "ledger", "db", *tenant)
        cluster.ok("snapshot", "create", "acme/db@good")
        cluster.ok("disk", "detach", "ledger", *tenant)
        restore = ("ctl", "--connect", cluster[0].address, "snapshot", "restore", "acme/db@good")
        follow_hint(run(*restore, env=cluster[0].client_env)[1])
        self.assertEqual(run(*restore, env=cluster[0].client_env)[:2], (0, "acme/db: stopped\n"))

        cluster.ok("vm", "delete", "db", "--now", *tenant)
        cluster.ok("wait", "vm", "db", "--for=deleted", *tenant)
        cluster.ok("vm", "create", "db", "--image", "counter", "--stopped", *SMALL, *tenant)
        follow_hint(self.refused(cluster, "snapshot", "restore", "acme/db@good")["hint"])
        self.assertIn("acme/db-old", cluster.ok("image", "show", "acme/db@good")["used_by"])

        cluster.ok("quota", "set", "lab", "--disk", "3M")
        for name in "ab":
            (self.directory / name).write_bytes(os.urandom(2 << 20))
        cluster.ok("image", "add", "a", str(self.directory / "a"), "--tenant", "lab")
        second = ("image", "add", "b", str(self.directory / "b"), "--tenant", "lab")
        shown, images, snapshots = (cluster.ok(*command.split())
                                    for command in re.findall("`(.*?)`", self.refused(cluster, *second)["hint"]))
        self.assertEqual(shown["used"]["image_bytes"], 2 << 20)
        self.assertIn("a", [image["name"] for image in images["images"]])
        self.assertEqual(snapshots["snapshots"], [])
        self.assertEqual([one["vm_deleted"] for one in cluster.ok("snapshot", "list", *tenant)["snapshots"]], [True])
        cluster.ok("image", "delete", "a")
        cluster.ok(*second)

    @full
    def test_an_unplaced_vm_can_be_snapshotted_and_backed_up(self):
        cluster = self.start(3)
        self.wait_for_count(cluster, "web", 3)
        cluster.ok("vm", "stop", "web", "--force")
        cluster.ok("wait", "vm", "web", "--for=stopped")

        def backed_up(name, by=cluster):
            """Backs up the VM and returns the content of each disk, the VM's own disk first."""
            directory = pathlib.Path(tempfile.mkdtemp(dir=self.directory))
            by.ok("backup", "create", name, str(directory / "vm.qcow2"))
            out = []
            for file in (directory / "vm.qcow2", *directory.glob("vm.*.qcow2")):
                subprocess.run(["qemu-img", "convert", "-O", "raw", file, directory / "raw"], check=True)
                out.append((directory / "raw").read_bytes())
            return out

        [used] = backed_up("web")
        self.assertGreater(counting_disk.stored_count(used), 3)
        cluster.ok("snapshot", "create", "web", "good")
        cluster.ok("vm", "create", "blank", "--stopped", "--disk", "2M", *SMALL)
        self.assertEqual(backed_up("blank"), [bytes(2 << 20)])

        cluster.ok("vm", "create", "clone", "--stopped", "--image", "good", "--disk", "4M", *SMALL)
        cluster.ok("disk", "detach", "web")
        cluster.ok("disk", "attach", "web", "clone")
        for node in cluster:  # one node has no replica of the used disk
            self.assertEqual(backed_up("clone", node), [used.ljust(4 << 20, b"\0"), used])

        cluster.ok("snapshot", "create", "clone", "both")
        cluster.ok("snapshot", "restore", "clone", "both")
        for node in cluster:  # one node must fetch the snapshot
            self.assertEqual(backed_up("clone", node), [used.ljust(4 << 20, b"\0"), used])
        self.assertFalse(cluster.ok("vm", "show", "clone")["node"], "the VM must stay unplaced")

        cluster.ok("vm", "create", "bare", "--stopped", *SMALL)
        refused = self.refused(cluster, "snapshot", "create", "bare", "none")
        self.assertIn("has no disk of its own", refused["message"])

    def test_a_stopped_vm_is_snapshotted_only_from_a_replica_that_it_could_start_from(self):
        cluster = self.start(3)
        self.wait_for_count(cluster, "web", 3)
        self.wait_until_in_sync(cluster, "web")
        cluster.ok("vm", "stop", "web", "--force")
        cluster.ok("wait", "vm", "web", "--for=stopped")
        own = cluster.node(cluster.ok("vm", "show", "web")["node"])
        good = cluster.ok("snapshot", "create", "web", "good")["files"][0]["sha256"]

        [file] = (self.directory / f"node{own.number}").glob("disks/*/data")
        os.replace(shutil.copy(file, self.directory / "saved"), file)
        refused = self.refused(cluster, "snapshot", "create", "web", "old")
        self.assertIn("older than expected: was it restored from a backup?", refused["message"])

        own.kill()
        for node in (n for n in cluster if n is not own):  # one of these nodes has no replica
            taken = eventually(
                "the snapshot is taken from the other replica",
                lambda n=node: n.ctl("snapshot", "create", "web", f"by{n.number}")[1].get("result"),
            )
            self.assertEqual(taken["files"][0]["sha256"], good)

    @full
    def test_an_interrupted_client_leaves_no_files(self):
        cluster = self.large()
        node = cluster[0]
        images = node.data / "images"

        def interrupted(files, *words):
            client, link = self.stalled_client(node, files, *words)
            client.send_signal(signal.SIGINT)
            link.heal()
            self.assertEqual(client.wait(10), -signal.SIGINT, "the client must die of SIGINT, as shells expect")

        file = self.directory / "web.qcow2"
        interrupted("backup-*", "backup", "create", "web", str(file))
        self.assertEqual(list(self.directory.glob("web.*")), [])
        eventually("the node deletes the backup files", lambda: not list(images.glob("backup-*")))
        cluster.ok("backup", "create", "web", str(file))
        interrupted("upload-*", "backup", "restore", str(file), "copy")
        eventually("the node deletes the upload files", lambda: not list(images.glob("upload-*")))
        self.assertEqual(cluster.ctl("vm", "show", "copy")[0], 3)

    def test_qemu_releases_the_snapshot_file_if_the_node_dies_during_a_snapshot(self):
        cluster = self.start(1)
        node = cluster[0]
        self.wait_for_count(cluster, "web")
        pid = cluster.ok("wait", "vm", "web")["pid"]

        def files():
            names = []
            for descriptor in pathlib.Path(f"/proc/{pid}/fd").iterdir():
                with contextlib.suppress(FileNotFoundError):  # closed in the meantime
                    names.append(os.readlink(descriptor))
            return names

        # The node opens the disk's file to find its holes. A pipe in its place blocks the node there, so the snapshot
        # cannot finish. QEMU already has the real file open.
        [disk] = node.data.glob("disks/*/data")
        aside = disk.rename(self.directory / "aside")
        os.mkfifo(disk)
        self.client(node.address, "snapshot", "create", "web", "late")
        # QEMU keeps the file only once it has a block node for it. The socket is created after that.
        eventually("the snapshot has begun",
                   lambda: any(node.data.glob("vms/*/snapshot.sock")) and any("/images/saved-" in f for f in files()))
        node.kill()
        aside.replace(disk)
        self.assertTrue(any("/images/saved-" in f for f in files()), "QEMU must still have the file open")
        node.start()
        eventually(files, lambda: not any("/images/" in f for f in files()))
        self.wait_for_count(cluster, "web", self.printed(cluster, "web")[-1] + 3)
        cluster.ok("snapshot", "create", "web", "again")

    @full
    def test_a_guest_never_waits_for_the_target_of_a_backup(self):
        cluster = self.large()
        node = cluster[0]
        gone = self.refused(cluster, "backup", "create", "web", str(self.directory / "no" / "file"))
        self.assertEqual(gone["code"], "not_found")

        client, _ = self.stalled_client(node, "backup-*", "backup", "create", "web", self.directory / "a")
        self.wait_for_count(cluster, "web", self.printed(cluster, "web")[-1] + 3)
        client.kill()
        self.assertFalse((self.directory / "a").exists())
        self.assertEqual(cluster.ok("snapshot", "list")["snapshots"], [])

        full = self.directory / "full"
        full.mkdir()
        mount = ["mount", "-t", "tmpfs", "-o", "size=1M", "none", full]
        if subprocess.run(mount, capture_output=True, check=False).returncode != 0:
            return  # mounting is not permitted
        self.addCleanup(subprocess.run, ["umount", "--lazy", full], check=False)
        refused = self.refused(cluster, "backup", "create", "web", str(full / "web.qcow2"))
        self.assertEqual(refused["code"], "disk_full", refused)
        self.assertEqual(list(full.iterdir()), [])
        self.wait_for_count(cluster, "web", self.printed(cluster, "web")[-1] + 3)


if __name__ == "__main__":
    main()

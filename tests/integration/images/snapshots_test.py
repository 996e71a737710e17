#!/usr/bin/env python3
"""A running guest's disk is kept as it was: as a snapshot, as another VM, as a file elsewhere."""
import contextlib
import hashlib
import io
import json
import os
import pathlib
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
from harness import BIN, Case, environment, eventually, full, main  # noqa: E402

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
        """A VM with so much on its disk that keeping it takes a moment."""
        disk = self.directory / "large.raw"
        disk.write_bytes(counting_disk.image() + os.urandom(64 << 20))
        cluster = self.cluster(1, "--backend", "qemu", "--disk", "10G", "--memory", "4G")
        cluster.ok("image", "add", "large", str(disk))
        cluster.ok("vm", "create", "web", "--image", "large", *SMALL)
        self.counts(cluster, "web")
        return cluster

    def said(self, cluster, name):
        code, answer = cluster.ctl("vm", "logs", name, "-n", "100000")
        return counting_disk.printed_numbers(answer["result"]["lines"]) if code == 0 else []

    def counts(self, cluster, name, beyond=0):
        return eventually(
            lambda: f"{name} counts: {cluster.ctl('vm', 'show', name)}",
            lambda: max(self.said(cluster, name), default=0) > beyond and self.said(cluster, name),
        )

    def has_a_copy(self, cluster, name):
        eventually(
            lambda: f"its disk has a copy: {cluster.ok('vm', 'show', name)}",
            lambda: [c["state"] for c in cluster.ok("vm", "show", name)["disks"][0]["copies"]]
            == ["sync", "sync"],
        )

    def refused(self, cluster, *words):
        code, answer = cluster.ctl(*words)
        self.assertNotEqual(code, 0, answer)
        return answer["error"]

    def test_a_snapshot_is_what_the_guest_had_written_and_begins_other_vms(self):
        cluster = self.start(2)
        self.has_a_copy(cluster, "web")
        before = self.counts(cluster, "web", 3)[-1]
        taken = cluster.ok("snapshot", "create", "web", "good")
        after = self.said(cluster, "web")[-1]
        self.assertEqual((taken["snapshot_of"], taken["files"][0]["disk"]), ("web", ""))
        self.counts(cluster, "web", after + 3)  # it goes on as if nothing were

        cluster.ok("vm", "create", "clone", "--image", "good", *SMALL)
        first = self.counts(cluster, "clone")[0]
        self.assertTrue(before < first <= after + 2, (before, first, after))

        cluster.ok("vm", "stop", "web", "--force")
        cluster.ok("wait", "vm", "web", "--for=stopped")
        last = self.said(cluster, "web")[-1]
        old = cluster.ok("vm", "show", "web")["disks"][0]["id"]
        cluster.ok("snapshot", "restore", "web", "good")
        cluster.ok("vm", "start", "web")

        def counted_since():
            """After what it had printed before, maybe on another host."""
            said = self.said(cluster, "web")
            return said[said.index(last) + 1 :] if last in said else said

        again = eventually("it counts anew", counted_since)
        self.assertIn(first, again)
        eventually(
            "its former disk goes",
            lambda: not any((n.data / "disks" / old).exists() for n in cluster),
        )
        names = [s["name"] for s in cluster.ok("snapshot", "list")["snapshots"]]
        self.assertEqual(names, ["good"])
        cluster.ok("snapshot", "delete", "good")  # the clone has a disk of its own
        self.counts(cluster, "clone", self.said(cluster, "clone")[-1])

    def test_a_backup_over_http_is_an_archive_of_the_files_of_the_command_line(self):
        cluster = self.start(2)
        cluster.ok("disk", "create", "data", "--size", "16M")
        cluster.ok("vm", "stop", "web", "--force")
        cluster.ok("wait", "vm", "web", "--for=stopped")
        cluster.ok("disk", "attach", "data", "web")
        cluster.ok("vm", "start", "web")
        cluster.ok("wait", "vm", "web")
        before = self.counts(cluster, "web", 3)[-1]
        api = Api(next(n for n in cluster if n.number != cluster.ok("vm", "show", "web")["node"]).url)
        self.addCleanup(api.close)
        self.assertEqual(api.raw("GET", "/v1/backup/create?vm=nobody").status, 404)
        got = eventually("it is saved", lambda: (a := api.raw("GET", "/v1/backup/create?vm=web")).status == 200 and a)
        self.assertEqual(got.headers["Content-Disposition"], "attachment; filename=web.tar")
        eventually("no node keeps the snapshot", lambda: not cluster.ok("task", "list")["tasks"])
        subprocess.run(["tar", "-x"], input=got.body, cwd=self.directory, check=True)
        about = json.loads((self.directory / "web.qcow2.json").read_text())
        disks = [about, *about["attached"]]
        self.assertEqual([disk["disk_bytes"] for disk in disks[1:]], [16 << 20])
        for disk in disks:
            subprocess.run(["qemu-img", "check", "-q", self.directory / disk["disk"]], check=True)
            self.assertEqual(hashlib.sha256((self.directory / disk["disk"]).read_bytes()).hexdigest(), disk["sha256"])
        cluster.ok("backup", "restore", str(self.directory / "web.qcow2"), "unpacked", "--stopped")

        def restore(name, body):
            return api.checked("backup/restore", "put", api.raw("PUT", f"/v1/backup/restore?vm={name}", body))
        self.assertEqual(restore("copy", got.body).body["result"]["name"], "copy")
        self.assertGreater(self.counts(cluster, "copy")[0], before)
        packed = io.BytesIO()
        with tarfile.open(fileobj=packed, mode="w") as archive:
            for name in ("web.qcow2.json", *(disk["disk"] for disk in disks)):
                archive.add(self.directory / name, name)
        self.assertEqual(restore("packed&stopped", packed.getvalue()).status, 200)

        damaged = got.body.replace(counting_disk.image()[:64], bytes(64))
        self.assertIn("sha256", restore("damaged", damaged).body["error"]["message"])
        self.assertIn("no whole tar archive", restore("cut", got.body[:-2048]).body["error"]["message"])
        eventually("nothing stays", lambda: not any(list((n.data / "images").glob("upload-*")) for n in cluster))

    def test_a_backup_is_an_ordinary_file_and_becomes_a_vm_again(self):
        cluster = self.start(1)
        before = self.counts(cluster, "web", 3)[-1]
        file = self.directory / "web.qcow2"
        cluster.ok("backup", "create", "web", str(file))
        after = self.said(cluster, "web")[-1]
        subprocess.run(["qemu-img", "check", "-q", file], check=True)
        raw = self.directory / "web.raw"
        subprocess.run(["qemu-img", "convert", "-O", "raw", file, raw], check=True)
        kept = counting_disk.stored_count(raw.read_bytes())
        self.assertTrue(before <= kept <= after + 2, (before, kept, after))
        manifest = json.loads((self.directory / "web.qcow2.json").read_text())
        self.assertEqual((manifest["vm"], manifest["spec"]["memory_bytes"]), ("web", str(32 << 20)))
        self.assertEqual(cluster.ok("snapshot", "list")["snapshots"], [], "it was for the backup")

        cluster.ok("backup", "restore", str(file), "again")
        self.assertEqual(self.counts(cluster, "again")[0], kept + 1)

    def test_attached_disks_belong_to_snapshots_and_backups(self):
        cluster = self.start(1)
        node = cluster[0]
        other = self.directory / "other.raw"
        other.write_bytes(counting_disk.image(500))
        cluster.ok("image", "add", "other", str(other))
        cluster.ok("vm", "stop", "web", "--force")
        cluster.ok("vm", "create", "data", "--image", "other", "--stopped", *SMALL)
        cluster.ok("vm", "delete", "data", "--keep-disk")
        self.assertEqual(cluster.ctl("image", "delete", "other")[0], 6, "the disk begins as it")
        cluster.ok("wait", "vm", "web", "--for=stopped")
        cluster.ok("disk", "attach", "data", "web")
        cluster.ok("vm", "start", "web")
        self.counts(cluster, "web", max(self.said(cluster, "web"), default=0) + 2)
        taken = cluster.ok("snapshot", "create", "web@both")
        self.assertEqual([f["disk"] for f in taken["files"]], ["", "data"])
        cluster.ok("vm", "create", "clone", "--image", "web@both", *SMALL)

        def content(disk):
            held = cluster.ok("disk", "show", disk)["id"]
            return counting_disk.stored_count((node.data / "disks" / held / "data").read_bytes())

        cluster.ok("vm", "stop", "web", "--force")
        cluster.ok("wait", "vm", "web", "--for=stopped")
        held = cluster.ok("disk", "show", "data")["id"]
        with open(node.data / "disks" / held / "data", "r+b") as file:
            file.write(counting_disk.image(900))
        self.assertEqual(content("data"), 900)
        self.counts(cluster, "clone")
        self.assertEqual(content("data-clone"), 500, "as it was when the snapshot was taken")
        cluster.ok("disk", "set", "data", "--size", "3M")
        grown = cluster.ok("snapshot", "create", "web@grown")
        self.assertEqual(grown["files"][1]["disk_bytes"], 3 << 20)
        cluster.ok("snapshot", "restore", "web", "both")
        again = cluster.ok("snapshot", "create", "web@again")
        self.assertEqual(again["files"][0]["sha256"], taken["files"][0]["sha256"])
        cluster.ok("vm", "start", "web")
        self.counts(cluster, "web")
        self.assertEqual(content("data"), 500)

        file = self.directory / "web.qcow2"
        cluster.ok("backup", "create", "web", str(file))
        self.assertEqual(len(list(self.directory.glob("web.data.*.qcow2"))), 1)
        self.assertEqual(list((node.data / "images").glob("*-*")), [], "it has read all of it")
        taken = self.refused(cluster, "backup", "restore", str(file))
        self.assertEqual(taken["code"], "already_exists")
        images = len(cluster.ok("image", "list")["images"])
        cluster.ok("disk", "create", "data-again", "--size", "1M")
        self.refused(cluster, "backup", "restore", str(file), "again")
        self.assertEqual(len(cluster.ok("image", "list")["images"]), images, "it left nothing")
        self.assertEqual(cluster.ctl("vm", "show", "again")[0], 3)
        cluster.ok("disk", "delete", "data-again")
        cluster.ok("backup", "restore", str(file), "again")
        self.counts(cluster, "again")
        self.assertEqual(content("data-again"), 500)

    def test_a_stopped_vm_with_a_new_disk_can_be_kept(self):
        cluster = self.start(1)
        self.counts(cluster, "web")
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

    @full
    def test_a_vm_that_is_on_no_node_can_be_kept(self):
        cluster = self.start(3)
        self.counts(cluster, "web", 3)
        cluster.ok("vm", "stop", "web", "--force")
        cluster.ok("wait", "vm", "web", "--for=stopped")

        def kept(name, by=cluster):
            """The disks in its backup, its own first."""
            directory = pathlib.Path(tempfile.mkdtemp(dir=self.directory))
            by.ok("backup", "create", name, str(directory / "vm.qcow2"))
            out = []
            for file in (directory / "vm.qcow2", *directory.glob("vm.*.qcow2")):
                subprocess.run(["qemu-img", "convert", "-O", "raw", file, directory / "raw"], check=True)
                out.append((directory / "raw").read_bytes())
            return out

        [used] = kept("web")
        self.assertGreater(counting_disk.stored_count(used), 3)
        cluster.ok("snapshot", "create", "web", "good")
        cluster.ok("vm", "create", "blank", "--stopped", "--disk", "2M", *SMALL)
        self.assertEqual(kept("blank"), [bytes(2 << 20)])

        cluster.ok("vm", "create", "clone", "--stopped", "--image", "good", "--disk", "4M", *SMALL)
        cluster.ok("disk", "detach", "web")
        cluster.ok("disk", "attach", "web", "clone")
        for node in cluster:  # one of them has no copy of the used disk
            self.assertEqual(kept("clone", node), [used.ljust(4 << 20, b"\0"), used])

        cluster.ok("snapshot", "create", "clone", "both")
        cluster.ok("snapshot", "restore", "clone", "both")
        for node in cluster:  # one of them has to fetch the snapshot
            self.assertEqual(kept("clone", node), [used.ljust(4 << 20, b"\0"), used])
        self.assertFalse(cluster.ok("vm", "show", "clone")["node"], "it was given a node")

        cluster.ok("vm", "create", "bare", "--stopped", *SMALL)
        refused = self.refused(cluster, "snapshot", "create", "bare", "none")
        self.assertIn("has no disk of its own", refused["message"])

    def test_a_stopped_vm_is_kept_from_a_copy_that_a_start_would_take(self):
        cluster = self.start(3)
        self.counts(cluster, "web", 3)
        self.has_a_copy(cluster, "web")
        cluster.ok("vm", "stop", "web", "--force")
        cluster.ok("wait", "vm", "web", "--for=stopped")
        own = cluster.node(cluster.ok("vm", "show", "web")["node"])
        good = cluster.ok("snapshot", "create", "web", "good")["files"][0]["sha256"]

        [file] = (self.directory / f"node{own.number}").glob("disks/*/data")
        os.replace(shutil.copy(file, self.directory / "saved"), file)
        refused = self.refused(cluster, "snapshot", "create", "web", "old")
        self.assertIn("older than expected: was it restored from a backup?", refused["message"])

        own.kill()
        for node in (n for n in cluster if n is not own):  # one of them has no copy
            taken = eventually(
                "the other copy is taken",
                lambda n=node: n.ctl("snapshot", "create", "web", f"by{n.number}")[1].get("result"),
            )
            self.assertEqual(taken["files"][0]["sha256"], good)

    @full
    def test_a_client_that_is_interrupted_leaves_nothing(self):
        cluster = self.large()
        node = cluster[0]
        images = node.data / "images"

        def interrupted(begun, *words):
            client = subprocess.Popen(
                [BIN, "ctl", "--connect", node.address, *words],
                env=environment(), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
            )  # fmt: skip
            self.addCleanup(client.wait)
            self.addCleanup(client.kill)
            while not begun():
                self.assertIsNone(client.poll(), "it is under way")
            client.send_signal(signal.SIGINT)
            self.assertEqual(client.wait(10), -signal.SIGINT, "as a shell expects it")

        file = self.directory / "web.qcow2"
        interrupted(lambda: list(images.glob("backup-*")), "backup", "create", "web", str(file))
        self.assertEqual(list(self.directory.glob("web.*")), [])
        eventually("the node forgets it", lambda: not list(images.glob("backup-*")))
        cluster.ok("backup", "create", "web", str(file))
        interrupted(lambda: list(images.glob("upload-*")), "backup", "restore", str(file), "copy")
        eventually("the node forgets that, too", lambda: not list(images.glob("upload-*")))
        self.assertEqual(cluster.ctl("vm", "show", "copy")[0], 3)

    def test_a_node_that_ends_in_a_snapshot_leaves_nothing_of_it_in_the_vm(self):
        cluster = self.large()
        node = cluster[0]
        pid = cluster.ok("vm", "show", "web")["pid"]

        def files():
            names = []
            for descriptor in pathlib.Path(f"/proc/{pid}/fd").iterdir():
                with contextlib.suppress(FileNotFoundError):  # closed meanwhile
                    names.append(os.readlink(descriptor))
            return names

        client = subprocess.Popen(
            [BIN, "ctl", "--connect", node.address, "snapshot", "create", "web", "late"],
            env=environment(), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
        )  # fmt: skip
        self.addCleanup(client.wait)
        self.addCleanup(client.kill)
        while not any("/images/saved-" in f for f in files()):
            self.assertIsNone(client.poll(), "it is being taken")
        node.kill()
        self.assertTrue(any("/images/saved-" in f for f in files()), "QEMU has it still")
        node.start()
        eventually(files, lambda: not any("/images/" in f for f in files()))
        self.counts(cluster, "web", self.said(cluster, "web")[-1] + 3)
        cluster.ok("snapshot", "create", "web", "again")

    @full
    def test_no_guest_waits_for_the_target_of_a_backup(self):
        cluster = self.large()
        node = cluster[0]
        gone = self.refused(cluster, "backup", "create", "web", str(self.directory / "no" / "file"))
        self.assertEqual(gone["code"], "not_found")

        client = subprocess.Popen(
            [BIN, "ctl", "--connect", node.address, "backup", "create", "web", self.directory / "a"],
            env=environment(), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
        )  # fmt: skip
        self.addCleanup(client.wait)
        self.addCleanup(client.kill)
        while not list((node.data / "images").glob("backup-*")):
            self.assertIsNone(client.poll(), "it is being backed up")
        client.send_signal(signal.SIGSTOP)
        self.counts(cluster, "web", self.said(cluster, "web")[-1] + 3)
        client.kill()
        self.assertFalse((self.directory / "a").exists())
        self.assertEqual(cluster.ok("snapshot", "list")["snapshots"], [])

        full = self.directory / "full"
        full.mkdir()
        mount = ["mount", "-t", "tmpfs", "-o", "size=1M", "none", full]
        if subprocess.run(mount, capture_output=True, check=False).returncode != 0:
            return  # not permitted
        self.addCleanup(subprocess.run, ["umount", "--lazy", full], check=False)
        refused = self.refused(cluster, "backup", "create", "web", str(full / "web.qcow2"))
        self.assertEqual(refused["code"], "disk_full", refused)
        self.assertEqual(list(full.iterdir()), [])
        self.counts(cluster, "web", self.said(cluster, "web")[-1] + 3)


if __name__ == "__main__":
    main()

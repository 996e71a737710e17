#!/usr/bin/env python3
"""Tests that replicas can be verified while the guest writes, and that a deleted VM can be restored with its data."""
import pathlib
import shutil
import sys
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import recording_disk  # noqa: E402
import writing_guest  # noqa: E402
from harness import Case, eventually, main  # noqa: E402

SECONDS = 180  # the guest is emulated, and the machine may be busy
CONFLICT = 6
CORRUPT_AT = 60 << 20  # beyond everything that the guest writes


def secrets_in(node):
    try:
        files = [p for p in (node.data / "vms").rglob("*") if p.is_file()]
        return [p.name for p in files if b"hunter2" in p.read_bytes()]
    except FileNotFoundError:
        return ["a file that is being deleted"]


class DataSafety(Case):
    def delete(self, cluster, *words):
        cluster.ok("vm", "delete", "db", "--force", *words)
        cluster.ok("wait", "vm", "db", "--for", "deleted", "--timeout", str(SECONDS), timeout=SECONDS)

    def ready(self, cluster):
        return [vm["ready"] for vm in cluster.ok("trash", "list")["vms"]]

    def test_a_process_vm_is_undeleted_only_if_its_files_exist(self):
        cluster = self.cluster(1)
        node = cluster[0]
        command = "sh -c 'echo once >>data; cat data; exec sleep 600'"
        cluster.ok("vm", "create", "db", "--disk", "1M", "--env", "KEY=hunter2", "--command", command)

        def starts():
            return [p.read_text().count("once") for p in node.data.glob("vms/**/data")]

        eventually("the VM has written its file", lambda: starts() == [1])
        self.assertNotEqual(secrets_in(node), [])
        self.delete(cluster)
        eventually(lambda: f"the VM's secret is erased: {secrets_in(node)}", lambda: not secrets_in(node))
        self.assertEqual(cluster.ok("disk", "list")["disks"], [])

        eventually("the node has seen the files", lambda: self.ready(cluster) == [[1]])
        (directory,) = node.data.glob("vms/*")
        directory.rename(self.directory / "away")
        eventually("the node reports the files as missing", lambda: self.ready(cluster) == [[]])
        code, refused = cluster.ctl("vm", "undelete", "db")
        self.assertEqual(code, CONFLICT)
        self.assertIn("is not on node 1 any more", refused["error"]["message"])
        (self.directory / "away").rename(directory)
        eventually("the node finds the files again", lambda: self.ready(cluster) == [[1]])

        restored = cluster.ok("vm", "undelete", "db")
        self.assertEqual((restored["phase"], restored["env"]), ("stopped", {}))
        cluster.ok("vm", "start", "db")
        eventually("the VM finds its data", lambda: starts() == [2])

        cluster.ok("cluster", "set", "--keep-deleted", "1s")
        settings = cluster.ok("cluster", "status")["settings"]
        self.assertEqual((settings["keep_deleted_seconds"], settings["shutdown_drain_seconds"]), (1, 120))
        self.delete(cluster)
        eventually("the trash entry has expired", lambda: not list(node.data.glob("vms/*")))
        self.assertEqual(cluster.ctl("vm", "undelete", "db")[1]["error"]["code"], "not_found")

    def count(self, cluster, word):
        code, answer = cluster.ctl("vm", "logs", "db", "-n", "100000")
        text = "\n".join(answer["result"]["lines"]) if code == 0 else ""
        return writing_guest.last(text.rpartition("[blixard] start of")[2], word)

    def verify(self, cluster, *words):
        code, answer = cluster.ctl("disk", "verify", "db", "--timeout", str(SECONDS), *words, timeout=SECONDS)
        self.assertIn("result", answer, answer)
        (replica,) = answer["result"]["verified"]["copies"]
        return code, replica["differing_blocks"], replica["repaired"]

    @unittest.skipIf(shutil.which("qemu-system-x86_64") is None, "qemu-system-x86_64 is not installed")
    def test_corruption_is_found_and_repaired_and_the_guest_is_restored_from_the_trash(self):
        cluster = self.cluster(2, "--backend", "qemu", "--disk", "10G", "--memory", "4G")
        image = self.directory / "disk.raw"
        image.write_bytes(recording_disk.image())
        cluster.ok("cluster", "set", "--verify-every", "0")  # so that there are no checksums at first
        cluster.ok("image", "add", "records", str(image))
        cluster.ok("vm", "create", "db", "--image", "records", "--disk", "64M", "--memory", "32M")

        def in_sync():
            return [c["state"] for c in cluster.ok("disk", "show", "db")["copies"]] == ["sync"] * 2

        eventually("the guest writes to both replicas", lambda: self.count(cluster, "done") > 0 and in_sync(), SECONDS)

        vm = cluster.ok("vm", "show", "db")
        files = {n.number: n.data / "disks" / vm["disks"][0]["id"] / "data" for n in cluster}
        with open(files[3 - vm["node"]], "r+b") as other:
            other.seek(CORRUPT_AT)
            other.write(b"!")

        def is_corrupt():
            return files[3 - vm["node"]].read_bytes()[CORRUPT_AT] != 0

        def metric():
            return cluster.node(vm["node"]).ok("metrics", "blixard_vm_copies_differing")["lines"][-1]

        self.assertEqual(self.verify(cluster), (CONFLICT, 1, False))
        self.assertTrue(is_corrupt() and in_sync(), "without evidence, verifying must change nothing")
        self.assertIn("in 1 block of 64K", cluster.ok("vm", "show", "db")["events"][-1]["text"])
        hint = cluster.ctl("disk", "verify", "db", timeout=SECONDS)[1]["error"]["hint"]
        self.assertIn("run `disk verify db --repair`", hint)
        eventually(metric, lambda: metric() == "blixard_vm_copies_differing 1")
        self.assertEqual(self.verify(cluster, "--repair"), (0, 1, True))
        eventually("the replica is repaired", lambda: not is_corrupt() and in_sync(), SECONDS)
        self.assertEqual(self.verify(cluster), (0, 0, False))

        done = self.count(cluster, "done")
        self.delete(cluster)
        cluster.ok("vm", "undelete", "db")
        cluster.ok("vm", "start", "db")
        eventually("the guest finds its records", lambda: self.count(cluster, "found") >= done, SECONDS)
        self.delete(cluster, "--now")
        eventually("the files are deleted", lambda: not any(f.exists() for f in files.values()))
        self.assertEqual(self.ready(cluster), [])


if __name__ == "__main__":
    main()

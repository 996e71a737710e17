#!/usr/bin/env python3
"""Tests that a deletion loses nothing by default: a kept disk has the guest's data, and the trash keeps its promise."""
import json
import os
import pathlib
import shutil
import sys
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import caching_guest  # noqa: E402
from api import Api  # noqa: E402
from disk import mount  # noqa: E402
from harness import Case, eventually, full, main  # noqa: E402
from power import Power  # noqa: E402

CONFLICT, UNPLACEABLE = 6, 8


class DeletionCase(Case):
    def api_of(self, node):
        api = Api(node.url)
        self.addCleanup(api.close)
        return api


@unittest.skipIf(shutil.which("qemu-system-x86_64") is None, "qemu-system-x86_64 is not installed")
class KeptDisks(DeletionCase):
    def start(self, size):
        self.nodes = self.cluster(size, "--backend", "qemu")
        self.ok = self.nodes.ok
        self.ok("image", "add", "guest", caching_guest.image_file(self.directory))

    def boot(self, name, *flags):
        """Boots a VM with the named disk NAME-data."""
        self.ok("vm", "create", name, "--image", "guest", "--memory", "32M", "--stopped", *flags)
        self.ok("disk", "create", f"{name}-data", "--size", "4M")
        self.ok("disk", "attach", f"{name}-data", name)
        self.ok("vm", "start", name)
        self.wait_until_ready(name)

    def wait_until_ready(self, name):
        caching_guest.wait_until_ready(self.nodes, name)
        eventually("the replicas are in sync", lambda: [c["state"] for c in self.ok("disk", "show", name)["copies"]]
                   == ["sync"] * min(2, len(self.nodes.nodes)))

    def marked(self, disk):
        return caching_guest.marked_replicas(self.nodes, disk)

    def test_a_guest_shuts_down_before_a_deletion_that_keeps_a_disk(self):
        self.start(2)
        self.boot("db")
        self.assertEqual(self.marked("db-data"), [False, False])
        self.ok("vm", "delete", "db", "--wait")
        self.assertEqual(self.marked("db-data"), [True, True])

        self.ok("vm", "create", "own", "--image", "guest", "--memory", "32M")
        self.wait_until_ready("own")
        self.api_of(self.nodes[0]).ok("vm/delete", name="own", keep_disk=True, wait="deleted")
        self.assertEqual(self.marked("own"), [True, True])

    @full
    def test_force_a_job_and_a_paused_vm_end_at_once(self):
        self.start(1)
        for name, *flags in (("forced",), ("job", "--ttl", "1h"), ("paused",)):
            self.boot(name, *flags)
        self.ok("vm", "pause", "paused")
        self.ok("vm", "delete", "forced", "--force", "--wait")
        self.ok("vm", "delete", "job", "paused", "--wait")
        self.assertEqual([self.marked(f"{name}-data") for name in ("forced", "job", "paused")], [[False]] * 3)

    @full
    def test_a_stack_shuts_down_the_vms_that_it_replaces_or_prunes(self):
        self.start(1)
        file = self.directory / "stack.json"
        vm, disk = {"image": "guest", "memory": "32M"}, {"size": "4M"}
        file.write_text(json.dumps({"stack": "s", "vms": {"a": vm, "b": vm},
                                    "disks": {"a-data": {**disk, "vm": "a"}, "b-data": {**disk, "vm": "b"}}}))
        self.ok("apply", str(file))
        for name in "ab":
            self.wait_until_ready(name)
        file.write_text(json.dumps({"stack": "s", "vms": {"a": {**vm, "user_data": "#!/bin/sh\n"}},
                                    "disks": {"a-data": {**disk, "vm": "a"}, "b-data": disk}}))
        self.ok("apply", str(file), "--replace", "a", "--prune")
        self.assertEqual([self.marked("a-data"), self.marked("b-data")], [[True], [True]])

    @full
    def test_a_guest_shuts_down_although_it_is_migrating_or_its_node_restarts(self):
        self.start(3)
        for name in ("moves", "waits"):
            self.boot(name)
        self.ok("vm", "migrate", "moves", "--no-wait")
        self.ok("vm", "delete", "moves", "--wait")
        self.assertEqual(set(self.marked("moves-data")[:2]), {True})

        host = self.nodes.node(self.ok("vm", "show", "waits")["node"])
        host.kill()
        other = next(node for node in self.nodes if node is not host)
        eventually("the deletion is accepted", lambda: other.ctl("vm", "delete", "waits")[0] == 0)
        host.start()
        self.ok("wait", "vm", "waits", "--for", "deleted")
        self.assertEqual(self.marked("waits-data"), [True, True])

    @full
    def test_neither_an_import_nor_a_disk_in_another_pool_displaces_a_deleted_vm(self):
        self.start(1)
        self.ok("pool", "add", "small", str(mount(self, "256m")))
        file = self.directory / "big.raw"
        file.write_bytes(pathlib.Path(caching_guest.image_file(self.directory)).read_bytes().ljust(90 << 20, b"x"))
        in_pool = ("--pool", "small", "--memory", "32M")
        self.ok("vm", "import", str(file), "old", *in_pool)
        eventually("the node reports the data",
                   lambda: any(pool["used_bytes"] >= 89 << 20 for pool in self.ok("pool", "list")["pools"]))
        self.ok("vm", "delete", "old", "--wait")
        os.truncate(file, 190 << 20)
        for words in (("import", str(file), "new"), ("create", "new", "--image", "guest", "--disk", "190M")):
            code, refused = self.nodes.ctl("vm", *words, *in_pool)
            self.assertEqual(code, UNPLACEABLE, refused)
            self.assertIn("`trash delete NAME`", refused["error"]["hint"])
        self.ok("vm", "undelete", "old")


class Trash(DeletionCase):
    def fill_vm(self, node, name, mib, *flags):
        command = f"sh -c 'test -e data || {{ fallocate -l {mib}M data; echo precious >note; }}; exec sleep 600'"
        vm = node.ok("vm", "create", name, "--disk", "100M", "--memory", "32M", "--command", command, *flags)
        eventually("the VM has written its files", lambda: list(node.data.glob(f"vms/{vm['id']}/work/note")))
        return node.data / f"vms/{vm['id']}/work/note"

    def test_another_tenants_disk_is_refused_and_the_deleted_vm_comes_back(self):
        node = self.cluster(1, "--disk", "200M")[0]
        note = self.fill_vm(node, "db", 30)
        node.ok("vm", "delete", "db", "--wait")
        create = ("vm", "create", "big", "--tenant", "other", "--command", "sleep 600", "--memory", "32M", "--disk")
        api = self.api_of(node)
        eventually("the node has measured the trash", lambda: "beside 30" in str(
            api.post("vm/create", name="big", command="true", disk="190M", dry_run=True).body))
        code, refused = node.ctl(*create, "190M")
        self.assertEqual(code, UNPLACEABLE)
        self.assertIn("`trash delete NAME", refused["error"]["hint"])
        node.ok(*create, "100M")
        code, refused = node.ctl("disk", "set", "big", "--tenant", "other", "--size", "190M")
        self.assertEqual(code, UNPLACEABLE)
        self.assertRegex(refused["error"]["message"], r"beside 30(\.\d+)?M of deleted VMs in the trash")
        node.ok("vm", "undelete", "db")
        self.assertEqual(note.read_text(), "precious\n")

    def test_a_drive_that_is_about_to_fill_purges_the_oldest_vm_and_keeps_no_other(self):
        if not Power(self, 1).is_real:
            self.skipTest("the node has no file system of its own")
        node = self.cluster(1, "--disk", "900M")[0]
        notes = {name: self.fill_vm(node, name, 60) for name in ("oldest", "newer", "live")}
        for name in ("oldest", "newer"):
            node.ok("vm", "delete", name, "--wait")

        def leave_free(mib):
            free = os.statvfs(node.data)
            with open(node.data / "ballast", "ab") as ballast:
                os.posix_fallocate(ballast.fileno(), ballast.tell(), free.f_bavail * free.f_frsize - (mib << 20))

        def problems():
            return [p["text"] for p in node.ok("problem", "list")["problems"] if p["kind"] == "trash.purged_early"]

        leave_free(70)  # less than a tenth
        eventually("the oldest VM is purged", lambda: not notes["oldest"].exists())
        eventually("that is a problem", problems)
        self.assertRegex(problems()[0], "VM oldest was purged from the trash early, because a drive of node .* fill")
        self.assertEqual([e["name"] for e in node.ok("event", "list", "--kind", "trash.expired")["events"]], ["oldest"])
        node.ok("vm", "undelete", "newer")
        self.assertEqual(notes["newer"].read_text(), "precious\n")

        leave_free(70)
        api = self.api_of(node)
        eventually("the node reports its drive", lambda: api.post("vm/delete", name="live", dry_run=True).status == 409)
        code, refused = node.ctl("vm", "delete", "live")
        self.assertEqual((code, node.ok("vm", "show", "live")["phase"]), (CONFLICT, "running"))
        self.assertIn("`vm delete live --now`", refused["error"]["hint"])
        self.assertEqual(api.post("vm/delete", name="live").status, 409)
        api.ok("vm/delete", name="live", now=True, wait="deleted")
        eventually("its files are deleted", lambda: not notes["live"].exists())


if __name__ == "__main__":
    main()

#!/usr/bin/env python3
"""Tests a warm-start template in a cluster. Its files are fetched by other nodes and verified, and the template can be
deleted while its clones are running.
"""
import os
import pathlib
import shutil
import sys
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import guests  # noqa: E402
from harness import Case, eventually, main  # noqa: E402

BOOT_SECONDS = 180  # the guest is emulated, and the machine may be busy
RAM, DEVICES = 0, 1  # indexes of the files of a memory snapshot


def setUpModule():
    if shutil.which("qemu-system-x86_64") is None:
        raise unittest.SkipTest("qemu-system-x86_64 is not installed")
    Templates.boot_flags = guests.with_agent()


class Templates(Case):
    boot_flags = ()

    def setUp(self):
        super().setUp()
        self.nodes = self.cluster(3, "--backend", "qemu", "--disk", "10G", "--memory", "512M", "--vcpus", "16")

    def wait_for_phase(self, name, phase="running"):
        return self.nodes.ok("wait", "vm", name, f"--for={phase}", "--timeout", str(BOOT_SECONDS))

    def guest_exec(self, name, script="cat /tmp/word"):
        """Runs a script in the guest and returns its output. The guest's files exist only in memory, so a cold boot
        would lose them.
        """
        self.wait_for_phase(name)
        eventually(f"{name} has an agent", lambda: self.nodes.ctl("vm", "exec", name, "true")[0] == 0, BOOT_SECONDS)
        return self.nodes.ok("vm", "exec", name, "--timeout", str(BOOT_SECONDS), "--", "sh", "-c", script)["stdout"]

    def memory(self):
        return self.nodes.ok("image", "show", "base@warm")["memory"]

    def wait_for_holders(self, count):
        return eventually(f"{count} nodes have the memory",
                          lambda: len(nodes := self.memory()["nodes"]) == count and nodes, BOOT_SECONDS)

    def clone(self, name):
        """Starts a clone on the node that initially lacked the files, and returns its warm-start status."""
        self.nodes.ok("vm", "create", name, "--image", "base@warm", "--node", str(self.other.number))
        return self.wait_for_phase(name)["warm"]

    def damage(self, node, which):
        """Corrupts a memory file by replacing it, because running clones have the current one open."""
        path = node.data / "images" / self.memory()["files"][which]["sha256"]
        corrupt = self.directory / "wrong"
        content = bytearray(path.read_bytes())
        content[len(content) // 2] ^= 1
        corrupt.write_bytes(content)
        os.replace(corrupt, path)

    def test_a_template_works_from_its_snapshot_to_its_deletion(self):
        self.nodes.ok("vm", "create", "base", "--memory", "128M", "--disk", "16M", "--replicas", "1", "--stopped",
                      *self.boot_flags)
        take = ("snapshot", "create", "base", "warm", "--memory")
        self.assertIn("so its memory cannot be saved", self.nodes.ctl(*take)[1]["error"]["message"])
        self.nodes.ok("vm", "start", "base")
        self.guest_exec("base", "printf remembered >/tmp/word")
        self.assertTrue(self.nodes.ok(*take, timeout=BOOT_SECONDS)["memory"]["for_copies"])
        holders = self.wait_for_holders(2)
        self.other = next(node for node in self.nodes if node.number not in holders)
        self.check_another_node_fetches_it()
        self.check_source_vm_is_restored()
        self.check_clones_are_limited_by_capacity()
        self.check_damaged_file_is_never_used()
        self.nodes.ok("snapshot", "delete", "base@warm")
        self.assertEqual(self.guest_exec("job-1"), "remembered")

    def check_another_node_fetches_it(self):
        self.assertEqual(self.clone("job-1"), {"state": "warm", "snapshot": "base@warm", "reason": ""})
        self.assertEqual(self.guest_exec("job-1"), "remembered")
        self.assertIn("vm.warm", [event["kind"] for event in self.nodes.ok("event", "list", "--vm", "job-1")["events"]])
        self.wait_for_holders(3)

    def check_source_vm_is_restored(self):
        self.guest_exec("base", "printf later >/tmp/word")
        self.nodes.ok("vm", "stop", "base", "--force")
        self.wait_for_phase("base", "stopped")
        self.assertEqual(self.nodes.ok("snapshot", "restore", "base@warm")["warm"]["state"], "planned")
        self.nodes.ok("vm", "start", "base")
        self.assertEqual(self.guest_exec("base"), "remembered")
        self.nodes.ok("vm", "delete", "base", "--force", "--now", "--yes")
        self.wait_for_phase("base", "deleted")

    def check_clones_are_limited_by_capacity(self):
        code, answer = self.nodes.ctl("vm", "create", "job-{2..5}", "--image", "base@warm", "--node",
                                      str(self.other.number))
        self.assertEqual((code != 0, answer["error"]["code"]), (True, "unplaceable"))
        created = [one["name"] for one in answer["result"]["vms"] if one["op"] == "ok"]
        self.assertEqual([self.wait_for_phase(name)["warm"]["state"] for name in created], ["warm"] * 3)
        self.nodes.ok("vm", "delete", *created, "--force", "--now", "--yes")
        for name in created:
            self.wait_for_phase(name, "deleted")

    def check_damaged_file_is_never_used(self):
        self.damage(self.other, DEVICES)
        self.assertEqual(self.clone("mended")["state"], "warm")
        eventually("the node logs the damaged file", lambda: "had the wrong sha256 and was deleted" in self.other.log())
        for node in self.nodes:
            self.damage(node, RAM)
        cold = self.clone("booted")
        self.assertEqual(cold["state"], "cold")
        self.assertIn("the memory file was damaged", cold["reason"])


if __name__ == "__main__":
    main()

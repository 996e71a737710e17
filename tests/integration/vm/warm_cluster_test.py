#!/usr/bin/env python3
"""A template in a cluster: its files travel, are checked, and may go while its copies live."""
import os
import pathlib
import shutil
import sys
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import guests  # noqa: E402
from harness import Case, eventually, main  # noqa: E402

BOOT_SECONDS = 180  # emulated, on a machine that does other things too
RAM, DEVICES = 0, 1  # the files of a memory


def setUpModule():
    if shutil.which("qemu-system-x86_64") is None:
        raise unittest.SkipTest("qemu-system-x86_64 is not installed")
    Templates.boots = guests.with_agent()


class Templates(Case):
    boots = ()

    def setUp(self):
        super().setUp()
        self.nodes = self.cluster(3, "--backend", "qemu", "--disk", "10G", "--memory", "512M", "--vcpus", "16")
        eventually("level 2", lambda: self.nodes.ok("cluster", "status")["level"] >= 2)

    def becomes(self, name, phase="running"):
        return self.nodes.ok("wait", "vm", name, f"--for={phase}", "--timeout", str(BOOT_SECONDS))

    def says(self, name, script="cat /tmp/word"):
        """The guest's files are in its memory: a boot has none of them."""
        self.becomes(name)
        eventually(f"{name} has an agent", lambda: self.nodes.ctl("vm", "exec", name, "true")[0] == 0, BOOT_SECONDS)
        return self.nodes.ok("vm", "exec", name, "--timeout", str(BOOT_SECONDS), "--", "sh", "-c", script)["stdout"]

    def memory(self):
        return self.nodes.ok("image", "show", "base@warm")["memory"]

    def memory_is_on(self, count):
        return eventually(f"{count} nodes have the memory",
                          lambda: len(nodes := self.memory()["nodes"]) == count and nodes, BOOT_SECONDS)

    def copy(self, name):
        """How it has started, on the node that had no files at first."""
        self.nodes.ok("vm", "create", name, "--image", "base@warm", "--node", str(self.other.number))
        return self.becomes(name)["warm"]

    def damage(self, node, which):
        """As another file: copies that live have the present one open."""
        path = node.data / "images" / self.memory()["files"][which]["sha256"]
        wrong = self.directory / "wrong"
        content = bytearray(path.read_bytes())
        content[len(content) // 2] ^= 1
        wrong.write_bytes(content)
        os.replace(wrong, path)

    def test_a_template_from_its_snapshot_to_its_deletion(self):
        self.nodes.ok("vm", "create", "base", "--memory", "128M", "--disk", "16M", "--copies", "1", "--stopped",
                      *self.boots)
        take = ("snapshot", "create", "base", "warm", "--memory")
        self.assertIn("only the memory of a running guest", self.nodes.ctl(*take)[1]["error"]["message"])
        self.nodes.ok("vm", "start", "base")
        self.says("base", "printf remembered >/tmp/word")
        self.assertTrue(self.nodes.ok(*take, timeout=BOOT_SECONDS)["memory"]["for_copies"])
        holders = self.memory_is_on(2)
        self.other = next(node for node in self.nodes if node.number not in holders)
        self.another_node_fetches_it()
        self.the_vm_itself_goes_back_to_it()
        self.a_host_takes_as_many_as_it_has_room_for()
        self.a_damaged_file_is_never_run()
        self.nodes.ok("snapshot", "delete", "base@warm")
        self.assertEqual(self.says("job-1"), "remembered")

    def another_node_fetches_it(self):
        self.assertEqual(self.copy("job-1"), {"state": "warm", "snapshot": "base@warm", "reason": ""})
        self.assertEqual(self.says("job-1"), "remembered")
        self.assertIn("vm.warm", [event["kind"] for event in self.nodes.ok("event", "list", "--vm", "job-1")["events"]])
        self.memory_is_on(3)

    def the_vm_itself_goes_back_to_it(self):
        self.says("base", "printf later >/tmp/word")
        self.nodes.ok("vm", "stop", "base", "--force")
        self.becomes("base", "stopped")
        self.assertEqual(self.nodes.ok("snapshot", "restore", "base@warm")["warm"]["state"], "planned")
        self.nodes.ok("vm", "start", "base")
        self.assertEqual(self.says("base"), "remembered")
        self.nodes.ok("vm", "delete", "base", "--force", "--now", "--yes")
        self.becomes("base", "deleted")

    def a_host_takes_as_many_as_it_has_room_for(self):
        code, answer = self.nodes.ctl("vm", "create", "job-{2..5}", "--image", "base@warm", "--node",
                                      str(self.other.number))
        self.assertEqual((code != 0, answer["error"]["code"]), (True, "unplaceable"))
        made = [one["name"] for one in answer["result"]["vms"] if one["op"] == "ok"]
        self.assertEqual([self.becomes(name)["warm"]["state"] for name in made], ["warm"] * 3)
        self.nodes.ok("vm", "delete", *made, "--force", "--now", "--yes")
        for name in made:
            self.becomes(name, "deleted")

    def a_damaged_file_is_never_run(self):
        self.damage(self.other, DEVICES)
        self.assertEqual(self.copy("mended")["state"], "warm")
        eventually("it says so", lambda: "has the wrong sha256, and is deleted" in self.other.log())
        for node in self.nodes:
            self.damage(node, RAM)
        cold = self.copy("booted")
        self.assertEqual(cold["state"], "cold")
        self.assertIn("the memory file was damaged", cold["reason"])


if __name__ == "__main__":
    main()
